//! The number formats of a vector's elements.

/// The option TYPE. All formats are little-endian.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ElementType {
    Float32,
    Float64,
    Float16,
    BFloat16,
    Int8,
    Uint8,
}

impl ElementType {
    pub(crate) const ALL: [Self; 6] =
        [Self::Float32, Self::Float64, Self::Float16, Self::BFloat16, Self::Int8, Self::Uint8];

    pub(crate) fn name(self) -> &'static str {
        ["FLOAT32", "FLOAT64", "FLOAT16", "BFLOAT16", "INT8", "UINT8"][self as usize]
    }

    /// The size of one element.
    pub(crate) fn bytes(self) -> usize {
        [4, 8, 2, 2, 1, 1][self as usize]
    }

    /// Rounds each number to the nearest element. Integers saturate, and floats overflow to infinity.
    pub(super) fn encode(self, numbers: &[f64]) -> Vec<u8> {
        let numbers = numbers.iter().copied();
        match self {
            Self::Float32 => numbers.flat_map(|number| (number as f32).to_le_bytes()).collect(),
            Self::Float64 => numbers.flat_map(f64::to_le_bytes).collect(),
            Self::Float16 => numbers.flat_map(|number| to_16_bits(number, 10).to_le_bytes()).collect(),
            Self::BFloat16 => numbers.flat_map(|number| to_16_bits(number, 7).to_le_bytes()).collect(),
            Self::Int8 => numbers.map(|number| (number.round() as i8).cast_unsigned()).collect(),
            Self::Uint8 => numbers.map(|number| number.round() as u8).collect(),
        }
    }
}

/// Decodes an IEEE 754 half-precision float, in a form that the compiler turns into SIMD instructions.
#[inline(always)]
pub(super) fn from_float16(bytes: [u8; 2]) -> f32 {
    /// 2 to the power of 112, the difference between the biases of the two exponents.
    const REBIAS: f32 = f32::from_bits((127 + 112) << 23);
    let bits = u32::from(u16::from_le_bytes(bytes));
    let magnitude = f32::from_bits((bits & 0x7fff) << 13) * REBIAS;
    let not_finite = if magnitude >= 65536.0 { f32::INFINITY.to_bits() } else { 0 };
    f32::from_bits(magnitude.to_bits() | not_finite | (bits & 0x8000) << 16)
}

/// Decodes a bfloat16, which is the upper half of an `f32`.
#[inline(always)]
pub(super) fn from_bfloat16(bytes: [u8; 2]) -> f32 {
    f32::from_bits(u32::from(u16::from_le_bytes(bytes)) << 16)
}

/// Rounds to a float of 16 bits that has so many bits of fraction. Ties go to the even one.
fn to_16_bits(number: f64, fraction_bits: i64) -> u16 {
    if number.is_nan() {
        return 0x7fff;
    }
    let bias = (1 << (14 - fraction_bits)) - 1;
    let infinity = (2 * bias + 1) << fraction_bits;
    let exponent = ((number.abs().to_bits() >> 52).cast_signed() - 1023).clamp(1 - bias, bias);
    let scale = f64::from_bits((1023 + fraction_bits - exponent).cast_unsigned() << 52);
    // The leading 1 of the significand carries into the exponent.
    let significand = (number.abs() * scale).round_ties_even() as i64;
    let magnitude = significand.saturating_add((exponent + bias - 1) << fraction_bits).min(infinity);
    magnitude as u16 | u16::from(number.is_sign_negative()) << 15
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn floats_of_16_bits_survive_a_round_trip_and_round_to_even() {
        for bits in 0..=u16::MAX {
            for (number, fraction_bits) in
                [(from_float16(bits.to_le_bytes()), 10), (from_bfloat16(bits.to_le_bytes()), 7)]
            {
                assert!(number.is_nan() || to_16_bits(number.into(), fraction_bits) == bits, "{bits:x}");
            }
        }
        let rounded = [1.0, 2049.0, 2051.0, 65519.0, 65520.0, -1e300, 1e-300].map(|number| to_16_bits(number, 10));
        assert_eq!(rounded, [0x3c00, 0x6800, 0x6802, 0x7bff, 0x7c00, 0xfc00, 0]);
    }
}

//! The float formats of `JSON.SET ... FPHA`, and of the typed arrays in Redis's dumps.

/// A binary floating-point format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Precision {
    F16,
    Bf16,
    F32,
    F64,
}

#[expect(clippy::cast_possible_truncation, reason = "rounding is the purpose")]
pub(crate) fn to_f32(number: f64) -> f32 {
    number as f32
}

/// Decodes an IEEE 754 half-precision float.
pub(crate) fn of_f16_bits(bits: u16) -> f64 {
    let (exponent, fraction) = (i32::from(bits >> 10 & 0x1f), f64::from(bits & 0x3ff));
    let magnitude = match exponent {
        0 => libm::ldexp(fraction, -24),
        31 => f64::INFINITY,
        _ => libm::ldexp(1024.0 + fraction, exponent - 25),
    };
    if bits >> 15 == 0 { magnitude } else { -magnitude }
}

impl Precision {
    pub(crate) fn named(name: &str) -> Option<Self> {
        let all = [("FP16", Self::F16), ("BF16", Self::Bf16), ("FP32", Self::F32), ("FP64", Self::F64)];
        all.into_iter().find(|(known, _)| known.eq_ignore_ascii_case(name)).map(|(_, precision)| precision)
    }

    /// Rounds a number to this format, and returns the shortest decimal that has the same rounding. That decimal is what
    /// Redis prints, except for whole numbers of the 16-bit formats.
    pub(crate) fn round(self, number: f64) -> Result<f64, String> {
        let nearest = self.nearest(number);
        if !nearest.is_finite() {
            return Err(format!("value out of range for {}", format!("{self:?}").to_ascii_uppercase()));
        }
        let decimal = |text: &str| text.parse().expect("a float was printed");
        Ok(match self {
            Self::F64 => nearest,
            Self::F16 | Self::Bf16 if nearest.fract() == 0.0 => nearest,
            Self::F32 => decimal(ryu::Buffer::new().format_finite(to_f32(nearest))),
            Self::F16 | Self::Bf16 => {
                let mut decimals = (0..8).map(|digits| decimal(&format!("{nearest:.digits$e}")));
                decimals.find(|shorter| self.nearest(*shorter) == nearest).unwrap_or(nearest)
            }
        })
    }

    /// The nearest number of this format, with ties to even; infinite on overflow.
    fn nearest(self, number: f64) -> f64 {
        // The significant bits, and the exponents of the smallest step and of the overflow.
        let (bits, step_min, overflow) = match self {
            Self::F64 => return number,
            Self::F32 => return to_f32(number).into(),
            Self::F16 => (11, -24, 16),
            Self::Bf16 => (8, -133, 128),
        };
        let number = f64::from(to_f32(number));
        let step = (libm::frexp(number).1 - bits).max(step_min);
        let rounded = libm::ldexp(libm::ldexp(number, -step).round_ties_even(), step);
        if rounded.abs() < libm::ldexp(1.0, overflow) { rounded } else { f64::INFINITY }
    }
}

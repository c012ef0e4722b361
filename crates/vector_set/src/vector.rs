//! A vector of length 1 in the quantized forms of Redis, and the cosine distance between two such vectors.
//!
//! Sums of floats have a fixed order, so every processor computes the same bits.

use std::sync::Arc;

pub(crate) const DIMENSIONS_MAX: usize = 1 << 16;
/// Independent sums, which the compiler keeps in SIMD registers.
const LANES: usize = 16;

/// The numbers are those of RDB.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Quantization {
    /// Little-endian `f32`.
    None,
    /// `i8`, where 127 stands for the largest component.
    Int8,
    /// The signs, in little-endian words of 64 bits.
    Binary,
}

impl Quantization {
    pub(crate) const ALL: [Self; 3] = [Self::None, Self::Int8, Self::Binary];

    pub(crate) fn name(self) -> &'static str {
        ["f32", "int8", "bin"][self as usize]
    }
}

#[derive(Clone)]
pub(crate) struct Vector {
    pub(crate) bytes: Arc<[u8]>,
    /// The length that the vector had.
    pub(crate) norm: f32,
    /// With [`Quantization::Int8`]: the magnitude of the largest component.
    pub(crate) range: f32,
}

/// What all vectors of a set have in common.
#[derive(Clone, Copy)]
pub(crate) struct Space {
    /// At most [`DIMENSIONS_MAX`].
    pub(crate) dimensions: usize,
    pub(crate) quantization: Quantization,
}

impl Space {
    pub(crate) fn vector_bytes(self) -> usize {
        [4 * self.dimensions, self.dimensions, self.dimensions.div_ceil(64) * 8][self.quantization as usize]
    }

    /// `None` if the length of the vector is not finite.
    pub(crate) fn quantize(self, components: &[f32]) -> Option<Vector> {
        let wide_norm = || components.iter().fold(0.0, |sum, x| sum + f64::from(*x) * f64::from(*x)).sqrt() as f32;
        let norm = Some(norm(components)).filter(|norm| norm.is_finite()).unwrap_or_else(wide_norm);
        norm.is_finite().then_some(())?;
        let norm = if norm == 0.0 { 1.0 } else { norm };
        let (unit, mut range) = (components.iter().map(|component| component / norm), 0.0);
        let bytes = match self.quantization {
            Quantization::None => unit.flat_map(f32::to_le_bytes).collect(),
            Quantization::Int8 => {
                range = unit.clone().map(f32::abs).fold(0.0, f32::max);
                unit.map(|component| ((component * (127.0 / range)).round() as i8).cast_unsigned()).collect()
            }
            Quantization::Binary => {
                let mut bytes = vec![0; self.vector_bytes()];
                unit.enumerate().for_each(|(at, component)| bytes[at / 8] |= u8::from(component > 0.0) << (at % 8));
                bytes.into()
            }
        };
        Some(Vector { bytes, norm, range })
    }

    /// The components, as far as the quantization has kept them.
    pub(crate) fn components(self, vector: &Vector) -> impl Iterator<Item = f32> {
        let Vector { bytes, norm, range } = vector;
        (0..self.dimensions).map(move |at| match self.quantization {
            Quantization::None => f32::from_le_bytes(bytes.as_chunks().0[at]) * norm,
            Quantization::Int8 => f32::from(bytes[at].cast_signed()) * range / 127.0 * norm,
            Quantization::Binary => [-1.0, 1.0][usize::from(bytes[at / 8] >> (at % 8) & 1)],
        })
    }

    /// From 0 for the same direction to 2 for the opposite one. It is symmetric, and never NaN.
    pub(crate) fn distance(self, one: &Vector, other: &Vector) -> f32 {
        let distance = match self.quantization {
            Quantization::None => 1.0 - dot_of_floats(one.bytes.as_chunks().0, other.bytes.as_chunks().0),
            Quantization::Int8 => {
                1.0 - dot_of_bytes(&one.bytes, &other.bytes) as f32 * ((one.range / 127.0) * (other.range / 127.0))
            }
            Quantization::Binary => {
                let words = one.bytes.as_chunks().0.iter().zip(other.bytes.as_chunks().0);
                let differing = words.map(|(x, y)| (u64::from_le_bytes(*x) ^ u64::from_le_bytes(*y)).count_ones());
                differing.sum::<u32>() as f32 * 2.0 / self.dimensions as f32
            }
        };
        // Only a vector from Redis can have NaN. It has no direction, like a vector of zeros.
        match distance {
            ..=0.0 => 0.0,
            0.0.. => distance.min(2.0),
            _ => 1.0,
        }
    }
}

impl hnsw::Space for Space {
    type Vector = Vector;

    fn distance(&self, _: hnsw::Origin, one: &Vector, other: &Vector) -> f32 {
        Self::distance(*self, one, other)
    }

    fn vector_bytes(&self) -> usize {
        Self::vector_bytes(*self)
    }

    fn elements<'a>(&self, vector: &'a Vector) -> &'a [u8] {
        &vector.bytes
    }

    fn is_equal(&self, one: &Vector, other: &Vector) -> bool {
        let [floats, others] = [one, other].map(|of| of.bytes.as_chunks().0.iter().copied().map(f32::from_le_bytes));
        match self.quantization {
            // Zeros may differ in their signs.
            Quantization::None => floats.eq(others),
            Quantization::Int8 | Quantization::Binary => one.range == other.range && one.bytes == other.bytes,
        }
    }
}

/// Sums in Redis's order, so that both servers store the same bytes.
fn norm(components: &[f32]) -> f32 {
    let (fours, rest) = components.as_chunks::<4>();
    let fours = fours.iter().map(|[a, b, c, d]| a * a + b * b + c * c + d * d);
    fours.chain(rest.iter().map(|x| x * x)).fold(0.0, |sum: f32, part| sum + part).sqrt()
}

fn dot_of_floats(one: &[[u8; 4]], other: &[[u8; 4]]) -> f32 {
    let product = |x: &[u8; 4], y: &[u8; 4]| f32::from_le_bytes(*x) * f32::from_le_bytes(*y);
    let ((one, one_rest), (other, other_rest)) = (one.as_chunks::<LANES>(), other.as_chunks::<LANES>());
    let mut sums = [0.0; LANES];
    for (one, other) in one.iter().zip(other) {
        (0..LANES).for_each(|lane| sums[lane] += product(&one[lane], &other[lane]));
    }
    let rest = one_rest.iter().zip(other_rest).map(|(x, y)| product(x, y));
    sums.into_iter().chain(rest).fold(0.0, |sum, part| sum + part)
}

/// The sum of [`DIMENSIONS_MAX`] products fits. Wrapping only spares the checks, which would prevent SIMD.
fn dot_of_bytes(one: &[u8], other: &[u8]) -> i32 {
    let product = |(x, y): (&u8, &u8)| i32::from(x.cast_signed()).wrapping_mul(y.cast_signed().into());
    one.iter().zip(other).map(product).fold(0, i32::wrapping_add)
}

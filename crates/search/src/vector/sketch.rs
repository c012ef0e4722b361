//! An 8-bit copy of a FLOAT32 vector, which bounds its dot products.
//!
//! ```text
//! scale: f32 | error: f32 | an i8 for each element
//! ```
//!
//! A search mostly waits for memory, and most vectors that it meets are too far away. Their sketches prove that with
//! a quarter of the reads. A sketch never changes a result, because the search measures all other vectors exactly.

use super::sums::{RUN_LEN, int8_dot_product};

const HEAD_BYTES: usize = 8;
/// Below this, a vector fills so few cache lines that a sketch saves nothing.
pub(super) const DIMENSIONS_MIN: usize = 96;
/// Up to this, [`ROUNDING`] holds.
pub(super) const DIMENSIONS_MAX: usize = RUN_LEN;
/// More than the relative error of a sum of `f32`.
pub(super) const ROUNDING: f64 = 5e-4;

/// The size of a sketch.
pub(super) fn bytes(dimensions: usize) -> usize {
    HEAD_BYTES + dimensions
}

/// The sketch of little-endian `f32`. Its error is the distance between the vector and its copy.
pub(super) fn encode(blob: &[u8]) -> Vec<u8> {
    let elements = blob.as_chunks().0.iter().map(|bytes| f32::from_le_bytes(*bytes));
    let scale = f32::from_bits(elements.clone().map(|x| x.abs().to_bits()).max().unwrap_or(0)) / 127.0;
    let (mut sketch, mut squared_error) = (vec![0; bytes(elements.len())], 0.0);
    for (byte, x) in sketch[HEAD_BYTES..].iter_mut().zip(elements) {
        let rounded = ((x / scale + 0.5f32.copysign(x)) as i8).max(-127);
        let error = f64::from(x) - f64::from(rounded) * f64::from(scale);
        (*byte, squared_error) = (rounded.cast_unsigned(), squared_error + error * error);
    }
    sketch[..HEAD_BYTES].copy_from_slice([scale, squared_error.sqrt() as f32].map(f32::to_le_bytes).as_flattened());
    sketch
}

/// An upper bound of the dot product of two vectors, from their sketches and norms (by Cauchy and Schwarz).
pub(super) fn dot_product_max(sketches: [&[u8]; 2], [one_norm, other_norm]: [f64; 2]) -> f64 {
    let head = |at: usize| sketches.map(|sketch| f64::from(f32::from_le_bytes(sketch.as_chunks().0[at])));
    let ([one_scale, other_scale], [one_error, other_error]) = (head(0), head(1));
    let sum = f64::from(int8_dot_product(&sketches[0][HEAD_BYTES..], &sketches[1][HEAD_BYTES..]));
    let error = (one_norm + one_error) * other_error + one_error * other_norm;
    sum * one_scale * other_scale + error + ROUNDING * (one_norm * other_norm + error)
}

//! The inner loops of distances: the dot product and the squared Euclidean distance.
//!
//! Sums of floats have a fixed order, so every processor computes the same bits.

use std::ops::{Add, Mul, Sub};

use multiversion::multiversion;

use super::element::{ElementType, from_bfloat16, from_float16};

/// Independent sums, which the compiler keeps in SIMD registers.
const LANES: usize = 16;
/// How many 8-bit elements are summed at once. With a fixed number the compiler finds the best instructions.
const BLOCK_LEN: usize = 32;
/// The sum of so many terms of 8-bit elements fits into an `i32`.
pub(super) const RUN_LEN: usize = 1 << 15;

pub(super) fn dot_product(element_type: ElementType, one: &[u8], other: &[u8]) -> f64 {
    sum::<false>(element_type, one, other)
}

/// The exact dot product of at most [`RUN_LEN`] elements.
#[multiversion(targets("x86_64+avx2"))]
#[inline(never)]
pub(super) fn int8_dot_product(one: &[u8], other: &[u8]) -> i32 {
    let products = one.iter().zip(other).map(|(x, y)| i32::from(x.cast_signed()).wrapping_mul(y.cast_signed().into()));
    products.fold(0, i32::wrapping_add)
}

pub(super) fn squared_distance(element_type: ElementType, one: &[u8], other: &[u8]) -> f64 {
    sum::<true>(element_type, one, other)
}

/// Sums the squares of the differences, or else the products. Only FLOAT64 has more precision than `f32`.
#[multiversion(targets("x86_64+avx2"))]
fn sum<const OF_DIFFERENCES: bool>(element_type: ElementType, one: &[u8], other: &[u8]) -> f64 {
    match element_type {
        ElementType::Float32 => sum_floats::<OF_DIFFERENCES, _, _>(one, other, f32::from_le_bytes).into(),
        ElementType::Float64 => sum_floats::<OF_DIFFERENCES, _, _>(one, other, f64::from_le_bytes),
        ElementType::Float16 => sum_floats::<OF_DIFFERENCES, _, _>(one, other, from_float16).into(),
        ElementType::BFloat16 => sum_floats::<OF_DIFFERENCES, _, _>(one, other, from_bfloat16).into(),
        ElementType::Int8 => sum_integers::<OF_DIFFERENCES>(one, other, |byte| byte.cast_signed().into()).into(),
        ElementType::Uint8 => sum_integers::<OF_DIFFERENCES>(one, other, i16::from).into(),
    }
}

#[inline(always)]
fn sum_floats<const OF_DIFFERENCES: bool, const BYTES: usize, F>(
    one: &[u8],
    other: &[u8],
    decode: impl Fn([u8; BYTES]) -> F,
) -> F
where
    F: Copy + Default + Add<Output = F> + Sub<Output = F> + Mul<Output = F>,
{
    let term = |x: F, y: F| if OF_DIFFERENCES { (x - y) * (x - y) } else { x * y };
    let (one, one_rest) = one.as_chunks().0.as_chunks::<LANES>();
    let (other, other_rest) = other.as_chunks().0.as_chunks::<LANES>();
    let mut sums = [F::default(); LANES];
    for (one, other) in one.iter().zip(other) {
        (0..LANES).for_each(|lane| sums[lane] = sums[lane] + term(decode(one[lane]), decode(other[lane])));
    }
    let rest = one_rest.iter().zip(other_rest).map(|(x, y)| term(decode(*x), decode(*y)));
    sums.into_iter().chain(rest).fold(F::default(), Add::add)
}

fn sum_integers<const OF_DIFFERENCES: bool>(one: &[u8], other: &[u8], decode: impl Fn(u8) -> i16 + Copy) -> f32 {
    let runs = one.chunks(RUN_LEN).zip(other.chunks(RUN_LEN));
    runs.map(|(one, other)| i64::from(sum_run::<OF_DIFFERENCES>(one, other, decode))).sum::<i64>() as f32
}

/// Nothing overflows. Wrapping only spares the checks, which would prevent SIMD. Inlining would prevent it too.
#[multiversion(targets("x86_64+avx2"))]
#[inline(never)]
fn sum_run<const OF_DIFFERENCES: bool>(one: &[u8], other: &[u8], decode: impl Fn(u8) -> i16) -> i32 {
    let add_term = |sum: i32, x: u8, y: u8| {
        let (x, y) = (decode(x), decode(y));
        let (x, y) = if OF_DIFFERENCES { (x.wrapping_sub(y), x.wrapping_sub(y)) } else { (x, y) };
        sum.wrapping_add(i32::from(x).wrapping_mul(y.into()))
    };
    let ((one, one_rest), (other, other_rest)) = (one.as_chunks::<BLOCK_LEN>(), other.as_chunks::<BLOCK_LEN>());
    let mut sum = 0i32;
    for (one, other) in one.iter().zip(other) {
        sum = sum.wrapping_add((0..BLOCK_LEN).fold(0, |sum, at| add_term(sum, one[at], other[at])));
    }
    one_rest.iter().zip(other_rest).fold(sum, |sum, (x, y)| add_term(sum, *x, *y))
}

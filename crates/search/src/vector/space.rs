//! Vectors, and the distances between them.

use std::cmp::Ordering;
use std::sync::Arc;

use hnsw::{Origin, Space as _};
use keyspace::murmur64;

use super::element::ElementType;
use super::sketch;
use super::sums::{dot_product, squared_distance};

/// Between these norms, the distances of the graph neither overflow nor vanish in an `f32`.
const NORM_MIN: f32 = 1e-15;
const NORM_MAX: f32 = 1e15;

/// The option DISTANCE_METRIC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Metric {
    /// The square of the Euclidean distance.
    L2,
    /// 1 minus the dot product.
    InnerProduct,
    /// 1 minus the cosine. It is NaN for a vector of zeros.
    Cosine,
}

impl Metric {
    pub(crate) const ALL: [Self; 3] = [Self::L2, Self::InnerProduct, Self::Cosine];

    pub(crate) fn name(self) -> &'static str {
        ["L2", "IP", "COSINE"][self as usize]
    }
}

/// A vector of a [`Space`]. It is cheap to clone. Vectors are equal if their bits are, and their order is arbitrary.
#[derive(Clone)]
pub(crate) struct Vector {
    bytes: Arc<[u8]>,
    /// Empty unless the space has sketches. It is an allocation of its own, so that sketches lie close together.
    sketch: Arc<[u8]>,
    /// Spares most comparisons a read of the bytes.
    hash: u32,
    /// The Euclidean length.
    norm: f32,
}

impl Ord for Vector {
    fn cmp(&self, other: &Self) -> Ordering {
        self.hash.cmp(&other.hash).then_with(|| self.bytes.cmp(&other.bytes))
    }
}

impl PartialOrd for Vector {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Vector {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Vector {}

/// What all vectors of a field have in common.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Space {
    pub(crate) element_type: ElementType,
    pub(crate) dimensions: usize,
    pub(crate) metric: Metric,
}

impl Space {
    /// The length of a vector's blob.
    pub(crate) fn blob_bytes(&self) -> usize {
        self.dimensions.saturating_mul(self.element_type.bytes())
    }

    /// Reads little-endian elements. `None` if the length is wrong.
    pub(crate) fn of_blob(&self, blob: &[u8]) -> Option<Vector> {
        (blob.len() == self.blob_bytes()).then_some(())?;
        let (bytes, norm): (Arc<[u8]>, f32) = match (self.metric, self.element_type) {
            // As Redis does, COSINE scales these types to length 1. Narrower types would lose precision.
            (Metric::Cosine, ElementType::Float32) => {
                let elements = blob.as_chunks().0.iter().map(|bytes| f32::from_le_bytes(*bytes));
                let norm = elements.clone().map(|x| f64::from(x) * f64::from(x)).sum::<f64>().sqrt() as f32;
                let unit: Vec<_> = elements.map(|x| (x / norm).to_le_bytes()).collect();
                (unit.as_flattened().into(), unit_norm(norm.into()))
            }
            (Metric::Cosine, ElementType::Float64) => {
                let norm = dot_product(self.element_type, blob, blob).sqrt();
                let elements = blob.as_chunks().0.iter().map(|bytes| f64::from_le_bytes(*bytes));
                let unit: Vec<_> = elements.map(|x| (x / norm).to_le_bytes()).collect();
                (unit.as_flattened().into(), unit_norm(norm))
            }
            _ => (blob.into(), dot_product(self.element_type, blob, blob).sqrt() as f32),
        };
        let hash = murmur64(&bytes, 0) as u32;
        let sketch = if self.sketch_bytes() == 0 { Arc::default() } else { sketch::encode(&bytes).into() };
        Some(Vector { bytes, sketch, hash, norm })
    }

    /// Whether a number is in the range of the element type, if that is an integer.
    pub(crate) fn holds(&self, number: f64) -> bool {
        match self.element_type {
            ElementType::Int8 => (-128.0..=127.0).contains(&number.round()),
            ElementType::Uint8 => (0.0..=255.0).contains(&number.round()),
            _ => true,
        }
    }

    /// Rounds numbers to the element type. `None` if their count is wrong.
    pub(crate) fn of_numbers(&self, numbers: &[f64]) -> Option<Vector> {
        (numbers.len() == self.dimensions).then(|| self.of_blob(&self.element_type.encode(numbers)))?
    }

    /// The distance by the metric. A NaN is positive, so that `total_cmp` puts it last.
    pub(super) fn measure(&self, one: &Vector, other: &Vector) -> f64 {
        let dot = || dot_product(self.element_type, self.elements(one), self.elements(other));
        let distance = match (self.metric, self.element_type) {
            (Metric::L2, _) => squared_distance(self.element_type, self.elements(one), self.elements(other)),
            (Metric::InnerProduct, ElementType::Float64) => 1.0 - dot(),
            (Metric::InnerProduct, _) => (1.0 - dot() as f32).into(),
            (Metric::Cosine, ElementType::Float64) => 1.0 - dot() / f64::from(one.norm * other.norm),
            (Metric::Cosine, _) => (1.0 - dot() as f32 / (one.norm * other.norm)).into(),
        };
        if distance.is_nan() { f64::NAN.abs() } else { distance }
    }

    /// A cheap number that is at most the distance by the metric, and not NaN.
    pub(super) fn measure_min(&self, one: &Vector, other: &Vector) -> f64 {
        self.bound(self.metric, one, other)
    }

    /// Whether a vector has meaningful, finite distances from others. Only such a vector becomes a node of the graph,
    /// or guides a search in it.
    pub(super) fn is_navigable(&self, vector: &Vector) -> bool {
        (NORM_MIN..=NORM_MAX).contains(&vector.norm)
            || self.metric == Metric::L2 && self.elements(vector).iter().all(|byte| *byte == 0)
    }

    /// The steps of a budget that one distance costs, with the wait for memory.
    pub(super) fn distance_steps(&self) -> usize {
        2 + self.blob_bytes() / 256
    }

    /// The heap memory of one vector.
    pub(super) fn allocated_bytes(&self) -> usize {
        self.vector_bytes() + 2 * size_of::<[usize; 2]>()
    }

    fn sketch_bytes(&self) -> usize {
        let is_worthwhile = (sketch::DIMENSIONS_MIN..=sketch::DIMENSIONS_MAX).contains(&self.dimensions);
        if is_worthwhile && self.element_type == ElementType::Float32 { sketch::bytes(self.dimensions) } else { 0 }
    }

    /// A lower bound of the distance by a metric.
    fn bound(&self, metric: Metric, one: &Vector, other: &Vector) -> f64 {
        let is_usual = |vector: &Vector| (NORM_MIN..=NORM_MAX).contains(&vector.norm);
        if self.sketch_bytes() == 0 || !is_usual(one) || !is_usual(other) {
            return f64::NEG_INFINITY;
        }
        let norms = [one.norm, other.norm].map(f64::from);
        let dot = sketch::dot_product_max([self.sketch(one), self.sketch(other)], norms);
        match metric {
            Metric::L2 => (norms[0] * norms[0] + norms[1] * norms[1]) * (1.0 - 2.0 * sketch::ROUNDING) - 2.0 * dot,
            // COSINE has scaled both vectors to length 1.
            Metric::InnerProduct | Metric::Cosine => (1.0 - dot as f32).into(),
        }
    }
}

/// The inner product is no metric: every node would link to the few longest vectors. So its graph links the vectors
/// that are near each other after the inversion `x / |x|²` (Zhou and others, "Möbius Transformation for Fast Inner
/// Product Search on Graph", 2019).
impl hnsw::Space for Space {
    type Vector = Vector;

    fn distance(&self, origin: Origin, from: &Vector, node: &Vector) -> f32 {
        if (origin, self.metric) == (Origin::Node, Metric::InnerProduct) {
            return inverted(squared_distance(self.element_type, self.elements(from), self.elements(node)), from, node);
        }
        self.measure(from, node) as f32
    }

    fn lower_bound(&self, origin: Origin, from: &Vector, node: &Vector) -> f32 {
        if (origin, self.metric) == (Origin::Node, Metric::InnerProduct) {
            return inverted(self.bound(Metric::L2, from, node), from, node);
        }
        self.measure_min(from, node) as f32
    }

    fn vector_bytes(&self) -> usize {
        self.sketch_bytes() + self.blob_bytes()
    }

    fn elements<'a>(&self, vector: &'a Vector) -> &'a [u8] {
        &vector.bytes
    }

    fn sketch<'a>(&self, vector: &'a Vector) -> &'a [u8] {
        &vector.sketch
    }
}

/// Turns the squared distance of two vectors into that of their inversions.
fn inverted(squared_distance: f64, one: &Vector, other: &Vector) -> f32 {
    let norms = f64::from(one.norm) * f64::from(other.norm);
    (squared_distance / (norms * norms)) as f32
}

/// The length of a vector after its division by `norm`.
fn unit_norm(norm: f64) -> f32 {
    if norm > 0.0 && norm.is_finite() { 1.0 } else { f32::NAN }
}

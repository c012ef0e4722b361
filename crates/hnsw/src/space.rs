//! What a graph needs to know about its vectors.

/// What a distance is measured from. A space may link its nodes by one distance and rank them by another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// Another node. This distance must be symmetric.
    Node,
    /// The query of a search.
    Query,
}

/// What all vectors of a graph have in common.
pub trait Space {
    /// A vector. It must be cheap to clone.
    type Vector: Clone;

    /// The distance of a node. It may be negative, but never NaN.
    fn distance(&self, origin: Origin, from: &Self::Vector, node: &Self::Vector) -> f32;

    /// The heap memory of one vector.
    fn vector_bytes(&self) -> usize;

    /// The memory that [`Self::distance`] reads. It has the same length for all vectors.
    fn elements<'a>(&self, vector: &'a Self::Vector) -> &'a [u8];

    /// Whether two vectors have the same distance from every vector.
    fn is_equal(&self, one: &Self::Vector, other: &Self::Vector) -> bool {
        self.elements(one) == self.elements(other)
    }

    /// A cheap number that is at most the distance, and not NaN. A search skips the nodes that it rules out.
    fn lower_bound(&self, _origin: Origin, _from: &Self::Vector, _node: &Self::Vector) -> f32 {
        f32::NEG_INFINITY
    }

    /// The memory that [`Self::lower_bound`] reads. It has the same length for all vectors.
    fn sketch<'a>(&self, _vector: &'a Self::Vector) -> &'a [u8] {
        &[]
    }
}

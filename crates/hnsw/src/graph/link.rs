//! A reference to a node, ordered by distance.

use std::cmp::Ordering;

const SIGN: u32 = 1 << 31;

/// The position of a node.
pub type Slot = u32;

/// A node, and its distance from another node or from a query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Link {
    /// The bits of the distance, changed so that they sort as the distances do.
    distance_key: u32,
    /// The node.
    pub slot: Slot,
}

impl Link {
    #[inline]
    pub(super) fn new(distance: f32, slot: Slot) -> Self {
        let bits = distance.to_bits();
        Self { distance_key: if bits & SIGN == 0 { bits | SIGN } else { !bits }, slot }
    }

    /// A link of the same length to another node.
    #[must_use]
    pub fn with_slot(self, slot: Slot) -> Self {
        Self { slot, ..self }
    }

    /// The distance of the node.
    #[inline]
    pub fn distance(self) -> f32 {
        let key = self.distance_key;
        f32::from_bits(if key & SIGN == 0 { !key } else { key ^ SIGN })
    }
}

impl Ord for Link {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        let key = |link: &Self| u64::from(link.distance_key) << 32 | u64::from(link.slot);
        key(self).cmp(&key(other))
    }
}

impl PartialOrd for Link {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_keep_their_distances_and_sort_by_them() {
        let distances = [f32::NEG_INFINITY, -2.5, -1e-40, 0.0, 1e-40, 1.0, f32::INFINITY];
        let links = distances.map(|distance| Link::new(distance, 0));
        assert!(links.is_sorted_by(|one, next| one < next));
        assert_eq!(links.map(Link::distance), distances);
    }
}

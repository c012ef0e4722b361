//! The Bloom filter of a cold chunk. It stays in memory, so that a search for an element loads few other chunks.

use std::cell::OnceCell;

use twox_hash::XxHash3_64;

/// About 0.3 % of the searches load a chunk in vain. That rises for chunks of more than 64 elements.
const BYTES_PER_ELEMENT: usize = 2;
const BYTES: std::ops::RangeInclusive<usize> = 8..=128;
/// Each probe uses its own 16 bits of the hash.
const PROBE_COUNT: u32 = 4;

/// An element that is searched for. It is hashed when it meets the first filter.
pub(super) struct Wanted<'a> {
    pub(super) element: &'a [u8],
    hash: OnceCell<u64>,
}

impl<'a> Wanted<'a> {
    pub(super) const fn new(element: &'a [u8]) -> Self {
        Self { element, hash: OnceCell::new() }
    }

    /// False if no element that the filter was built from is equal to this one.
    pub(super) fn may_be_in(&self, filter: &[u8]) -> bool {
        let hash = *self.hash.get_or_init(|| XxHash3_64::oneshot(self.element));
        bits(hash, filter.len()).all(|(byte, mask)| filter[byte] & mask != 0)
    }
}

/// The bits of a filter that stand for an element, each as the index of a byte and a mask.
fn bits(hash: u64, filter_bytes: usize) -> impl Iterator<Item = (usize, u8)> {
    let bit = move |probe| (hash >> (16 * probe) & 0xffff) as usize % (8 * filter_bytes);
    (0..PROBE_COUNT).map(bit).map(|bit| (bit / 8, 1 << (bit % 8)))
}

/// Builds the filter of `count` elements.
pub(super) fn build<'a>(count: usize, elements: impl Iterator<Item = &'a [u8]>) -> Vec<u8> {
    let length = (BYTES_PER_ELEMENT * count).clamp(*BYTES.start(), *BYTES.end());
    let mut filter = vec![0; length];
    for (byte, mask) in elements.flat_map(|element| bits(XxHash3_64::oneshot(element), length)) {
        filter[byte] |= mask;
    }
    filter
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_has_its_elements_and_few_others() {
        let elements: Vec<_> = (0..10_000).map(|number| format!("job {number}").into_bytes()).collect();
        for count in [1, 7, 64] {
            let (own, others) = elements.split_at(count);
            let filter = build(count, own.iter().map(Vec::as_slice));
            let found = |all: &[Vec<u8>]| all.iter().filter(|element| Wanted::new(element).may_be_in(&filter)).count();
            assert_eq!(found(own), count);
            assert!(found(others) < 100, "{count}: {}", found(others));
        }
    }
}

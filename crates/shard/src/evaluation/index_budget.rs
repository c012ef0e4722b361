//! What the writes of an evaluated batch will add to the search indexes.

use keyspace::Keyspace;
use search::IndexGrowth;

use crate::limits::headroom::Headroom;

/// The first writes of a batch are not examined while they certainly need less than this share of the free memory.
const UNEXAMINED_SHARE: u64 = 32;

/// Estimates the growth of the indexes, once that may matter.
pub(super) struct IndexBudget<'a> {
    headroom: &'a Headroom,
    free_bytes: u64,
    /// The most that the writes which were not examined can add.
    unexamined_bytes: u64,
    growth: IndexGrowth,
}

impl<'a> IndexBudget<'a> {
    pub(super) fn new(headroom: &'a Headroom, free_bytes: u64) -> Self {
        Self { headroom, free_bytes, unexamined_bytes: 0, growth: IndexGrowth::default() }
    }

    /// Whether a write of this length needs [`Self::examine`]. Otherwise it needs [`Self::pass`].
    pub(super) fn must_examine(&self, length: usize) -> bool {
        let bytes = self.headroom.index_bytes_max(length);
        bytes > 0 && self.unexamined_bytes.saturating_add(bytes) > self.free_bytes / UNEXAMINED_SHARE
    }

    pub(super) fn pass(&mut self, length: usize) {
        self.unexamined_bytes += self.headroom.index_bytes_max(length);
    }

    /// Returns how much more memory the indexes of `data` need, now that `written` has the key's new value.
    pub(super) fn examine(&mut self, data: &Keyspace, written: &Keyspace, key: &[u8]) -> u64 {
        let before = self.growth.bytes();
        self.growth.add(data, written, key, usize::try_from(self.free_bytes).unwrap_or(usize::MAX));
        self.growth.bytes().saturating_sub(before) as u64
    }

    /// Begins a new estimate, because writes were undone. Their terms must count again if a later write adds them.
    pub(super) fn forget_writes(&mut self) {
        self.growth = IndexGrowth::default();
    }
}

//! Estimates what a sequence of writes will add to the indexes, so that the leader can refuse the writes before it logs
//! them.

use std::collections::BTreeMap;

use keyspace::Keyspace;

use super::Indexes;
use crate::index::PlannedTerms;

/// The memory that the indexes of a keyspace need to follow some writes.
#[derive(Default)]
pub struct IndexGrowth {
    terms: PlannedTerms,
    /// Each key's part of `kept_bytes`.
    keys: BTreeMap<Box<[u8]>, usize>,
    kept_bytes: usize,
    peak_bytes: usize,
}

impl IndexGrowth {
    /// The most memory that the indexes need on their way through the writes so far.
    pub fn bytes(&self) -> usize {
        self.peak_bytes.max(self.kept_bytes)
    }

    /// Adds a write after which `written` has the key's value. `indexed` is the keyspace before all writes. The
    /// estimate stops once [`Self::bytes`] exceeds `bytes_max`, which also bounds its own memory and time.
    pub fn add(&mut self, indexed: &Keyspace, written: &Keyspace, key: &[u8], bytes_max: usize) {
        let Some(indexes) = indexed.indexes::<Indexes>() else { return };
        let mut names = indexes.prefixes.indexes_of(key).peekable();
        let Some(stored) = names.peek().and_then(|_| written.key_to_index(key)) else { return };
        let mut key_bytes = self.keys.get(key).copied().unwrap_or(0);
        let (others_bytes, mut added_bytes, mut key_bytes_max) = (self.kept_bytes - key_bytes, 0, 0);
        for name in names {
            let room_bytes = bytes_max.saturating_sub(others_bytes + added_bytes);
            let index = &indexes.entries[name].index;
            let needs = index.needs_of(key, &stored, written.clock_ms(), room_bytes, &mut self.terms);
            self.peak_bytes = self.peak_bytes.max(others_bytes + added_bytes + needs.peak_bytes);
            if self.peak_bytes > bytes_max {
                return;
            }
            added_bytes += needs.kept_bytes;
            key_bytes_max += needs.peak_bytes.max(needs.kept_bytes);
        }
        // A write may replace what the key's earlier writes have added.
        key_bytes = (key_bytes + added_bytes).min(key_bytes_max);
        self.kept_bytes = others_bytes + key_bytes;
        self.keys.insert(key.into(), key_bytes);
    }
}

//! The expiry index: finds the key of a database, or the field of a hash, that expires next.

use std::collections::BTreeMap;
use std::ops::Bound;

/// The keys of a database that have a TTL, ordered by expiry time, then by slot and hash.
///
/// A key is identified by its slot and hash. Keys with the same expiry time, slot and hash share one index entry, which
/// counts them.
#[derive(Clone, Default)]
#[cfg_attr(test, derive(Debug, PartialEq))]
pub(crate) struct ExpiryIndex {
    positions: BTreeMap<ExpiryKey, u16>,
    count: usize,
    sum_ms: u128,
    /// The index belongs to a private copy of the keyspace, and has only the totals.
    has_only_totals: bool,
}

/// The sort key of an index entry. The fields are big-endian bytes, which sort like the numbers and need no padding.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[cfg_attr(test, derive(Debug))]
struct ExpiryKey {
    expires_at_ms: [u8; 8],
    slot: [u8; 2],
    hash: [u8; 8],
}

impl ExpiryKey {
    fn new(expires_at_ms: u64, slot: u16, hash: u64) -> Self {
        Self { expires_at_ms: expires_at_ms.to_be_bytes(), slot: slot.to_be_bytes(), hash: hash.to_be_bytes() }
    }

    fn parts(&self) -> (u64, u16, u64) {
        (u64::from_be_bytes(self.expires_at_ms), u16::from_be_bytes(self.slot), u64::from_be_bytes(self.hash))
    }
}

impl ExpiryIndex {
    /// The memory for one index entry. On average the nodes of the B-tree are three fifths full.
    pub(crate) const EXPIRY_BYTES: usize = size_of::<(ExpiryKey, u16)>() * 5 / 3;

    /// Returns a copy without entries that still knows their count and mean, for a private copy of the keyspace.
    pub(crate) fn totals(&self) -> Self {
        Self { positions: BTreeMap::new(), count: self.count, sum_ms: self.sum_ms, has_only_totals: true }
    }

    /// Changes the expiry time of a key; `None` means that the key has no TTL. An index with only the totals ignores this.
    pub(crate) fn change(&mut self, before_ms: Option<u64>, after_ms: Option<u64>, slot: u16, hash: u64) {
        if before_ms != after_ms && !self.has_only_totals {
            before_ms.inspect(|&expires_at_ms| self.remove(expires_at_ms, slot, hash));
            after_ms.inspect(|&expires_at_ms| self.insert(expires_at_ms, slot, hash));
        }
    }

    fn insert(&mut self, expires_at_ms: u64, slot: u16, hash: u64) {
        let entry = ExpiryKey::new(expires_at_ms, slot, hash);
        let keys = self.positions.entry(entry).or_insert(0);
        *keys = keys.checked_add(1).expect("the hash key is secret: no 65,536 keys share a hash of 64 bits");
        self.count += 1;
        self.sum_ms += u128::from(expires_at_ms);
    }

    fn remove(&mut self, expires_at_ms: u64, slot: u16, hash: u64) {
        let entry = ExpiryKey::new(expires_at_ms, slot, hash);
        let keys = self.positions.get_mut(&entry).expect("every key's expiry time is in the index");
        *keys -= 1;
        if *keys == 0 {
            self.positions.remove(&entry);
        }
        self.count -= 1;
        self.sum_ms -= u128::from(expires_at_ms);
    }

    /// The earliest expiry time, with the slot and the hash of its key or keys.
    pub(crate) fn first(&self) -> Option<(u64, u16, u64)> {
        self.positions.first_key_value().map(|(entry, _)| entry.parts())
    }

    /// The first index entry after `last`, or the very first if `last` is `None`.
    pub(crate) fn next_after(&self, last: Option<(u64, u16, u64)>) -> Option<(u64, u16, u64)> {
        let Some((expires_at_ms, slot, hash)) = last else { return self.first() };
        let behind = (Bound::Excluded(ExpiryKey::new(expires_at_ms, slot, hash)), Bound::Unbounded);
        self.positions.range(behind).next().map(|(entry, _)| entry.parts())
    }

    /// The number of keys that expire.
    pub(crate) fn count(&self) -> usize {
        self.count
    }

    /// The mean of all expiry times.
    pub(crate) fn mean_ms(&self) -> Option<u64> {
        self.sum_ms.checked_div(self.count as u128).and_then(|mean| u64::try_from(mean).ok())
    }
}

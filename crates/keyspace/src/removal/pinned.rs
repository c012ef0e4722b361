//! Pinned keys, which active expiry skips. A transaction pins the keys that it has locked.

use std::collections::BTreeSet;

use crate::layout::expiry_index::ExpiryIndex;

/// The pinned keys, by slot and hash. A pin applies to the key's name in every database.
#[derive(Default)]
pub(crate) struct PinnedKeys {
    pub(super) is_all: bool,
    pub(super) keys: BTreeSet<(u16, u64)>,
}

impl PinnedKeys {
    /// The first entry of an expiry index whose key is not pinned.
    pub(crate) fn first_unpinned(&self, expiries: &ExpiryIndex) -> Option<(u64, u16, u64)> {
        let first = expiries.first().filter(|_| !self.is_all);
        let mut entries = std::iter::successors(first, |last| expiries.next_after(Some(*last)));
        if self.keys.is_empty() { first } else { entries.find(|&(_, slot, hash)| !self.keys.contains(&(slot, hash))) }
    }

    /// All entries of an index whose keys are not pinned, the earliest first.
    pub(crate) fn unpinned(&self, expiries: &ExpiryIndex) -> impl Iterator<Item = (u64, u16, u64)> {
        let first = expiries.first().filter(|_| !self.is_all);
        let entries = std::iter::successors(first, |last| expiries.next_after(Some(*last)));
        entries.filter(|&(_, slot, hash)| !self.keys.contains(&(slot, hash)))
    }
}

#[cfg(test)]
mod tests {
    use crate::{Context, Keyspace, Settings, Value};

    #[test]
    fn active_expiry_skips_a_key_while_it_is_pinned() {
        let (mut keyspace, context) = (Keyspace::new(Settings::new([1, 2])), Context::of_entry(0, 0, 0));
        for (key, expires_at_ms) in [("first", 10), ("second", 20), ("third", 99)] {
            keyspace.put(&context, key.as_bytes(), Value::String(b"v".to_vec(), false), Some(expires_at_ms));
        }
        keyspace.set_pinned(b"first", true);
        assert_eq!(keyspace.remove_expired(50, 64), 1);
        assert_eq!(keyspace.next_expiry_ms(), Some(99));
        keyspace.set_pinned(b"first", false);
        keyspace.set_all_pinned(true);
        assert_eq!((keyspace.remove_expired(50, 64), keyspace.next_expiry_ms()), (0, None));
        keyspace.set_all_pinned(false);
        assert_eq!(keyspace.remove_expired(50, 64), 1);
    }
}

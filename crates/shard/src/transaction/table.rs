//! The transaction table: the transactions that a shard has prepared, with their locks, and the commits that it has
//! decided. Only apply changes the table.
//!
//! ```text
//! in a snapshot:   list of (id, timeout u64, part) | list of (id, time u64, list of participants)
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use commands::Spec;
use keyspace::Keyspace;
use resp::Arguments;
use slot::{Slot, SlotSet};

use super::codec::Field;
use super::part::Part;
use super::{KeySet, TransactionId, visit_keys};

/// The most bytes of prepared parts. Beyond it, a PREPARE fails like a conflict.
const PREPARED_BYTES_MAX: usize = 1 << 30;
/// The most commits that wait for participants. Beyond it, a COMMIT fails like a conflict.
const COMMITS_MAX: usize = 1 << 20;

/// The transactions that a shard has not finished.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TransactionTable {
    prepared: BTreeMap<TransactionId, Arc<Prepared>>,
    prepared_bytes: usize,
    /// The keys of all prepared transactions.
    locked: BTreeSet<Bytes>,
    is_all_locked: bool,
    commits: BTreeMap<TransactionId, Commit>,
}

#[derive(Debug, PartialEq, Eq)]
struct Prepared {
    timeout_ms: u64,
    part: Part,
    /// The length of the encoded step.
    bytes: usize,
}

/// A commit that its participants may not have finished yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Commit {
    /// The log clock of the decision.
    pub time_ms: u64,
    /// The shards that have prepared the transaction.
    pub participants: Vec<u128>,
}

impl TransactionTable {
    /// Whether any key is locked.
    #[inline]
    pub fn has_locks(&self) -> bool {
        !self.prepared.is_empty()
    }

    /// Whether this key is locked; with `None`, whether any key is.
    pub fn is_locked(&self, key: Option<&[u8]>) -> bool {
        self.has_locks() && key.is_none_or(|key| self.is_all_locked || self.locked.contains(key))
    }

    /// Whether one of these keys is locked.
    pub fn locks_any(&self, keys: &KeySet) -> bool {
        match keys {
            KeySet::Named(keys) => keys.iter().any(|key| self.is_locked(Some(key))),
            KeySet::All => self.has_locks(),
        }
    }

    /// The keys of a command, if one of them is locked.
    #[inline]
    pub fn blocks(&self, spec: &Spec, arguments: Arguments<'_>) -> Option<KeySet> {
        let mut is_locked = false;
        if self.has_locks() {
            visit_keys(spec, arguments, &mut |key| is_locked |= self.is_locked(key));
        }
        is_locked.then(|| KeySet::of_command(spec, arguments))
    }

    /// Whether these slots may be closed for a migration, if the shard serves `served`. A shard without slots may be
    /// dissolved, so its last slots also wait until it has forgotten its commits.
    pub(crate) fn may_close(&self, slots: &SlotSet, served: &SlotSet) -> bool {
        let has_locks = self.is_all_locked || self.locked.iter().any(|key| slots.contains(Slot::of_key(key)));
        !has_locks && (self.commits.is_empty() || !slots.contains_all(served))
    }

    /// The prepared transactions, each with the time after which its outcome is overdue, in ms.
    pub fn prepared(&self) -> impl Iterator<Item = (TransactionId, u64)> {
        self.prepared.iter().map(|(id, prepared)| (*id, prepared.timeout_ms))
    }

    /// The commits that this shard has decided and not yet forgotten.
    pub fn commits(&self) -> &BTreeMap<TransactionId, Commit> {
        &self.commits
    }

    /// The keys of each prepared transaction.
    pub(crate) fn locks(&self) -> impl Iterator<Item = (TransactionId, KeySet)> {
        self.prepared.iter().map(|(id, prepared)| (*id, prepared.part.keys()))
    }

    /// Whether a transaction with a part of this length may be prepared.
    pub(crate) fn has_capacity_to_prepare(&self, id: TransactionId, bytes: usize) -> bool {
        self.prepared_bytes + bytes <= PREPARED_BYTES_MAX && !self.prepared.contains_key(&id)
    }

    /// Stores a part that is valid, and locks its keys. The keys do not expire until [`Self::finish`].
    pub(crate) fn prepare(&mut self, id: TransactionId, timeout_ms: u64, part: Part, keyspace: &mut Keyspace) {
        self.set_locked(part.keys(), true, keyspace);
        let bytes = part.writes.iter().map(|(_, write)| write.raw.len()).sum();
        self.prepared_bytes += bytes;
        self.prepared.insert(id, Arc::new(Prepared { timeout_ms, part, bytes }));
    }

    /// Unlocks the keys of a transaction, and returns its part; `None` if the transaction is not prepared.
    pub(crate) fn finish(&mut self, id: TransactionId, keyspace: &mut Keyspace) -> Option<Part> {
        let prepared = self.prepared.remove(&id)?;
        self.prepared_bytes -= prepared.bytes;
        self.set_locked(prepared.part.keys(), false, keyspace);
        Some(Arc::try_unwrap(prepared).map_or_else(|shared| shared.part.clone(), |prepared| prepared.part))
    }

    fn set_locked(&mut self, keys: KeySet, is_locked: bool, keyspace: &mut Keyspace) {
        let KeySet::Named(keys) = keys else {
            self.is_all_locked = is_locked;
            return keyspace.set_all_pinned(is_locked);
        };
        for key in keys {
            keyspace.set_pinned(&key, is_locked);
            let has_changed = if is_locked { self.locked.insert(key) } else { self.locked.remove(&key) };
            assert!(has_changed, "a key is locked by one transaction at a time");
        }
    }

    pub(crate) fn has_capacity_to_commit(&self) -> bool {
        self.commits.len() < COMMITS_MAX
    }

    /// Records a commit, unless no other shard participates.
    pub(crate) fn commit(&mut self, id: TransactionId, commit: Commit) {
        if !commit.participants.is_empty() {
            self.commits.insert(id, commit);
        }
    }

    pub(crate) fn forget(&mut self, finished: &[TransactionId]) {
        finished.iter().for_each(|id| drop(self.commits.remove(id)));
    }

    /// Encodes the table for a snapshot. An empty table has no bytes.
    pub(crate) fn encode(&self) -> Vec<u8> {
        if self.prepared.is_empty() && self.commits.is_empty() {
            return Vec::new();
        }
        let prepared = self.prepared.iter().map(|(id, prepared)| ((*id, prepared.timeout_ms), prepared.part.clone()));
        let commits = self.commits.iter().map(|(id, commit)| ((*id, commit.time_ms), commit.participants.clone()));
        (prepared.collect::<Vec<_>>(), commits.collect::<Vec<_>>()).encode()
    }

    /// The inverse of [`Self::encode`]. Pins the locked keys in `keyspace`. `None` if the bytes are malformed.
    pub(crate) fn decode(encoded: &[u8], keyspace: &mut Keyspace) -> Option<Self> {
        let (prepared, commits): (Vec<_>, Vec<_>) = Field::decode(Bytes::copy_from_slice(encoded))?;
        let mut table = Self::default();
        for ((id, timeout_ms), part) in prepared {
            (!table.locks_any(&Part::keys(&part)) && table.has_capacity_to_prepare(id, 0)).then_some(())?;
            table.prepare(id, timeout_ms, part, keyspace);
        }
        commits
            .into_iter()
            .for_each(|((id, time_ms), participants)| table.commit(id, Commit { time_ms, participants }));
        Some(table)
    }
}

//! The log thread's state for one Raft group: where its log begins and ends, and which sled keys hold its entries.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::ops::Range;

use bytes::Bytes;
use raft::{GroupId, GroupLog, LogId, StoredEntry};

use crate::journal::Record;
use crate::keys::{self, KeyKind};
use crate::marks::{Mark, VOTE_BYTES_MAX};

/// The state of one group after all changes that the log thread has taken from the queue.
#[derive(Clone, Debug, Default)]
pub(crate) struct GroupState {
    vote: Option<Bytes>,
    vote_sequence: u64,
    committed: Option<LogId>,
    /// True if the stored commit index is older than `committed`. The new one is written with the next journal record.
    committed_is_stale: bool,
    purged: Option<LogId>,
    pub(crate) snapshot: Option<LogId>,
    /// The last entry, or the last purged one if the log is empty.
    last: Option<LogId>,
    /// For `LogStore::synced`: the value of `last` at this process's latest sync.
    pub(crate) synced: Option<LogId>,
    /// The first index after the purged entries.
    first: u64,
    /// The terms of the entries, run-length encoded: (first index, term) for each range of entries with the same term.
    terms: VecDeque<(u64, u64)>,
    /// For each entry that is split over several sled values: the number of those values (parts), by log index.
    parts: BTreeMap<u64, u32>,
    /// True if acknowledged entries may be missing; see [`GroupLog::may_be_truncated`].
    pub(crate) may_be_truncated: bool,
    /// Ranges of purged entries whose keys were not removed yet, oldest first.
    unswept_ranges: VecDeque<Range<u64>>,
}

/// Collects the key writes and removals for the next journal record, which is applied atomically. The last change of a
/// key wins.
pub(crate) struct Plan {
    record: Record,
    scratch: Vec<u8>,
    /// Whether the payloads of large entries may stay in the journal.
    pub(crate) uses_pointers: bool,
}

impl Plan {
    /// An empty plan.
    pub(crate) fn new() -> Self {
        Self { record: Record::new(), scratch: Vec::new(), uses_pointers: false }
    }

    /// Whether the plan has no change.
    pub(crate) fn is_empty(&self) -> bool {
        self.record.is_empty()
    }

    /// Returns the planned record and leaves an empty plan.
    pub(crate) fn take(&mut self) -> Record {
        std::mem::replace(&mut self.record, Record::new())
    }

    /// Undoes [`Self::take`].
    pub(crate) fn put_back(&mut self, record: Record) {
        debug_assert!(self.is_empty());
        self.record = record;
    }

    /// Sets a key.
    pub(crate) fn insert(&mut self, key: &[u8], value: &[u8]) {
        self.record.insert(key, value);
    }

    /// Removes a key.
    pub(crate) fn remove(&mut self, key: &[u8]) {
        self.record.remove(key);
    }

    /// Sets the keys of an entry, and returns their number.
    pub(crate) fn insert_entry(&mut self, group: GroupId, entry: &StoredEntry) -> u32 {
        if self.uses_pointers && keys::is_worth_a_pointer(entry) {
            self.record.insert_pointer(group, entry);
            return 1;
        }
        let parts = keys::part_count(entry.bytes.len());
        if parts > 1 {
            // Reserve the full size first. Otherwise the record grows step by step, and each step copies the large
            // entry again.
            self.record.reserve(entry.bytes.len() + parts as usize * PART_HEAD_BYTES_MAX);
        }
        for part in 0..parts {
            let key = keys::entry_key(group, entry.id.index, part);
            keys::encode_part(&key, entry.id, &entry.bytes, part, &mut self.scratch);
            self.record.insert(&key, &self.scratch);
        }
        parts
    }
}

/// The most overhead (key and headers) that one fragment of a log entry adds to a journal record.
const PART_HEAD_BYTES_MAX: usize = 64;

/// Builds the error for a change that is invalid for the log, for example one that leaves a gap. Such a change is a bug
/// in the caller and must not reach the disk.
fn invalid_change(group: GroupId, what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, format!("group {group}: {what}"))
}

impl GroupState {
    /// The state of the log, as `LogStore::load` returns it.
    pub(crate) fn log(&self) -> GroupLog {
        GroupLog {
            vote: self.vote.clone(),
            committed: self.committed,
            purged: self.purged,
            last: self.last,
            may_be_truncated: self.may_be_truncated,
        }
    }

    /// Builds this group's record for the `marks` file: the vote and the last entry that the log must hold once all
    /// written changes are durable.
    pub(crate) fn mark(&self) -> Mark {
        Mark {
            vote_sequence: self.vote_sequence,
            vote: self.vote.clone().unwrap_or_default(),
            durable: self.last,
            is_relaxed: false,
            may_be_truncated: self.may_be_truncated,
        }
    }

    /// The index of the next entry.
    fn next_index(&self) -> u64 {
        self.last.map_or(0, |last| last.index + 1)
    }

    /// The indexes of the entries that can be read.
    pub(crate) fn range(&self) -> Range<u64> {
        self.first..self.next_index()
    }

    /// The term of the entry at `index`; `None` unless that entry is in the log or is the last purged one.
    pub(crate) fn term_at(&self, index: u64) -> Option<u64> {
        if self.purged.is_some_and(|purged| purged.index == index) {
            return self.purged.map(|purged| purged.term);
        }
        if !self.range().contains(&index) {
            return None;
        }
        let after = self.terms.partition_point(|(from, _)| *from <= index);
        after.checked_sub(1).map(|run| self.terms[run].1)
    }

    /// Updates the in-memory state for a new last entry, which is stored in `parts` sled values.
    pub(crate) fn push(&mut self, id: LogId, parts: u32) {
        if self.terms.back().is_none_or(|(_, term)| *term != id.term) {
            self.terms.push_back((id.index, id.term));
        }
        if parts > 1 {
            self.parts.insert(id.index, parts);
        }
        self.last = Some(id);
    }

    /// Appends entries to the log.
    pub(crate) fn append(&mut self, group: GroupId, entries: &[StoredEntry], plan: &mut Plan) -> io::Result<()> {
        for entry in entries {
            let expected = self.next_index();
            if entry.id.index != expected {
                return Err(invalid_change(
                    group,
                    &format!("entry {} was appended where {expected} follows", entry.id),
                ));
            }
            let parts = plan.insert_entry(group, entry);
            self.push(entry.id, parts);
        }
        Ok(())
    }

    /// Replaces the vote.
    pub(crate) fn set_vote(&mut self, group: GroupId, vote: Bytes, plan: &mut Plan) -> io::Result<()> {
        if vote.len() > VOTE_BYTES_MAX {
            return Err(invalid_change(group, &format!("a vote of {} bytes", vote.len())));
        }
        let key = keys::group_key(KeyKind::Vote, group);
        self.vote_sequence += 1;
        plan.insert(&key, &keys::encode_vote(&key, self.vote_sequence, &vote));
        self.vote = Some(vote);
        Ok(())
    }

    /// Remembers the commit index; [`GroupState::write_committed`] writes it.
    pub(crate) fn set_committed(&mut self, committed: LogId) {
        self.committed_is_stale |= self.committed != Some(committed);
        self.committed = Some(committed);
    }

    /// Adds the commit index to the next journal record, if the stored commit index is older.
    pub(crate) fn write_committed(&mut self, group: GroupId, plan: &mut Plan) {
        if let (true, Some(committed)) = (self.committed_is_stale, self.committed) {
            let key = keys::group_key(KeyKind::Committed, group);
            plan.insert(&key, &keys::encode_id(&key, committed));
            self.committed_is_stale = false;
        }
    }

    /// Records which snapshot is the newest complete one.
    pub(crate) fn set_snapshot(&mut self, group: GroupId, last: LogId, plan: &mut Plan) {
        if self.snapshot.is_some_and(|newest| newest.index >= last.index) {
            return;
        }
        let key = keys::group_key(KeyKind::Snapshot, group);
        plan.insert(&key, &keys::encode_id(&key, last));
        self.snapshot = Some(last);
    }

    /// Removes the entries with an index `> keep`. The order of the removals does not matter, because a journal record
    /// is atomic.
    pub(crate) fn truncate(&mut self, group: GroupId, keep: Option<u64>, plan: &mut Plan) {
        let end = self.next_index();
        let from = keep.map_or(0, |keep| keep.saturating_add(1)).max(self.first);
        if from >= end {
            return;
        }
        self.remove_keys(group, from..end, plan);
        self.last = match from.checked_sub(1) {
            Some(index) => self.term_at(index).map(|term| LogId { term, index }).or(self.purged),
            None => None,
        };
        if self.synced > self.last {
            self.synced = self.last;
        }
        while self.terms.back().is_some_and(|(first, _)| *first >= from) {
            self.terms.pop_back();
        }
    }

    /// Makes the entries up to `id` unreadable; [`GroupState::sweep`] removes their keys later.
    pub(crate) fn purge(&mut self, group: GroupId, id: LogId, plan: &mut Plan) {
        if self.purged.is_some_and(|purged| purged.index >= id.index) {
            return;
        }
        let key = keys::group_key(KeyKind::Purged, group);
        plan.insert(&key, &keys::encode_id(&key, id));
        self.hide(id);
    }

    /// Moves the beginning of the log to the entry after `id`.
    fn hide(&mut self, id: LogId) {
        let end = self.next_index().min(id.index + 1);
        if self.first < end {
            self.unswept_ranges.push_back(self.first..end);
        }
        self.purged = Some(id);
        self.first = id.index + 1;
        if self.last.is_none_or(|last| last.index <= id.index) {
            self.last = Some(id);
            self.terms.clear();
        }
        while self.terms.get(1).is_some_and(|(from, _)| *from <= self.first) {
            self.terms.pop_front();
        }
    }

    /// Whether the keys of some purged entries still have to be removed from sled.
    pub(crate) fn has_unswept_keys(&self) -> bool {
        !self.unswept_ranges.is_empty()
    }

    /// Removes about `count` keys of purged entries.
    pub(crate) fn sweep(&mut self, group: GroupId, count: usize, plan: &mut Plan) {
        let mut removed = 0;
        while removed < count {
            let Some(range) = self.unswept_ranges.front_mut() else { return };
            let Some(index) = range.next() else {
                self.unswept_ranges.pop_front();
                continue;
            };
            removed += self.remove_keys(group, index..index + 1, plan);
        }
    }

    fn remove_keys(&mut self, group: GroupId, indexes: Range<u64>, plan: &mut Plan) -> usize {
        let mut removed = 0;
        for index in indexes {
            let parts = self.parts.remove(&index).unwrap_or(1);
            for part in 0..parts {
                plan.remove(&keys::entry_key(group, index, part));
            }
            removed += parts as usize;
        }
        removed
    }

    /// Decodes a per-group value that was read from sled at the start, such as the vote, and stores it in this state.
    pub(crate) fn restore_value(&mut self, kind: KeyKind, body: &[u8]) -> Option<()> {
        match kind {
            KeyKind::Vote => {
                let (sequence, vote) = keys::decode_vote(body)?;
                (self.vote_sequence, self.vote) = (sequence, Some(vote));
            }
            KeyKind::Committed => self.committed = Some(keys::decode_id(body)?),
            KeyKind::Snapshot => self.snapshot = Some(keys::decode_id(body)?),
            KeyKind::Purged => {
                let id = keys::decode_id(body)?;
                (self.purged, self.last, self.first) = (Some(id), Some(id), id.index + 1);
            }
            KeyKind::Entry => return None,
        }
        Some(())
    }

    /// Registers an entry that was read from sled at the start. Returns an error if the entries before it are missing.
    pub(crate) fn restore_entry(&mut self, id: LogId, parts: u32) -> Result<(), String> {
        if id.index < self.first {
            if parts > 1 {
                self.parts.insert(id.index, parts);
            }
            match self.unswept_ranges.back_mut() {
                Some(range) if range.end == id.index => range.end += 1,
                _ => self.unswept_ranges.push_back(id.index..id.index + 1),
            }
            return Ok(());
        }
        let expected = self.next_index();
        if id.index != expected {
            return Err(format!("entries {expected} to {} are not there", id.index - 1));
        }
        self.push(id, parts);
        Ok(())
    }

    /// Checks that the log holds the vote and the entry that the `marks` file records as durable. The error says what
    /// is missing.
    pub(crate) fn check(&self, mark: &Mark) -> Result<(), String> {
        if self.vote_sequence < mark.vote_sequence {
            return Err(format!("vote {} was saved, it holds {}", mark.vote_sequence, self.vote_sequence));
        }
        let Some(durable) = mark.durable else { return Ok(()) };
        if self.purged.is_some_and(|purged| purged.index > durable.index) {
            return Ok(());
        }
        match self.term_at(durable.index) {
            Some(term) if term == durable.term => Ok(()),
            Some(term) => Err(format!("entry {durable} was durable, it holds one of term {term} there")),
            None => {
                let last = self.last.map_or_else(|| "nothing".to_owned(), |last| format!("up to {last}"));
                Err(format!("entries up to {durable} were durable, it holds {last}"))
            }
        }
    }
}

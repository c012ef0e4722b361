//! Implements openraft's log storage with a [`LogStore`], and caches the tail of the log in memory.
//!
//! An append returns at once, and gets a sequence number. The store reports the number of the newest durable append
//! from its own thread. [`LogState::report`] passes it on to openraft from the raft thread, because a call from another
//! thread costs a millisecond of sleep in openraft. Only the newest append is reported, because openraft then treats
//! all earlier ones as durable too.
//!
//! Invariants: `tail` holds all entries from `tail_first` to the last one, without a gap. The store holds the earlier
//! ones, including those that are still queued there, so entries may be dropped from the front of `tail` at any time.

mod reader;

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use openraft::LogState as RaftLogState;
use openraft::storage::{IOFlushed, RaftLogStorage};
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::bindings::entry::Entry;
use crate::bindings::types::{RaftLogId, RaftVote, Types, log_id, raft_log_id};
use crate::erased::DynLogStore;
use crate::ids::{GroupId, LogId};
use crate::log_store::{Durability, GroupLog, LogChange, LogStore};
use crate::protocol::codec::{decode_vote, encode_vote};

/// The error message of a replica that stops because its group has lost entries that the replica has applied. At the
/// next start, a new replica must replace the stopped one.
pub const COMMITTED_ENTRIES_LOST: &str =
    "a majority of voters lost entries that this replica has applied in a power cut: restart it to take a fresh copy";

/// The most bytes that one read for a follower returns; a single larger entry is still returned.
const READ_BYTES_MAX: usize = 1 << 20;

/// The state that the log, its readers and the task that runs [`LogState::report`] share.
pub(crate) struct LogState {
    inner: Mutex<Inner>,
    /// The sequence number of the newest durable append.
    durable: AtomicU64,
    failed: AtomicBool,
    /// True until openraft has replayed the log. No entry is sent to a peer before that.
    is_opening: AtomicBool,
    /// The index of an entry that a follower needs, and that could not be read; `u64::MAX` if there is none.
    unreadable_index: AtomicU64,
    changed: Notify,
}

struct Inner {
    tail: VecDeque<Entry>,
    tail_first: u64,
    tail_bytes: usize,
    tail_bytes_max: usize,
    last: Option<LogId>,
    purged: Option<LogId>,
    vote: Option<RaftVote>,
    committed: Option<LogId>,
    /// The sequence number of the newest append. `flushes` has openraft's callback for each append that is not durable
    /// yet.
    appends: u64,
    flushes: VecDeque<(u64, IOFlushed<Types>)>,
    error: Option<String>,
}

impl LogState {
    fn new(loaded: &GroupLog, vote: Option<RaftVote>, tail_bytes_max: usize) -> Self {
        Self {
            inner: Mutex::new(Inner {
                tail: VecDeque::new(),
                tail_first: loaded.last.map_or(0, |last| last.index + 1),
                tail_bytes: 0,
                tail_bytes_max,
                last: loaded.last,
                purged: loaded.purged,
                vote,
                committed: loaded.committed,
                appends: 0,
                flushes: VecDeque::new(),
                error: None,
            }),
            durable: AtomicU64::new(0),
            failed: AtomicBool::new(false),
            is_opening: AtomicBool::new(true),
            unreadable_index: AtomicU64::new(u64::MAX),
            changed: Notify::new(),
        }
    }

    pub(crate) fn is_opening(&self) -> bool {
        self.is_opening.load(Ordering::Relaxed)
    }

    /// Records that openraft has replayed the log.
    pub(crate) fn record_opened(&self) {
        self.is_opening.store(false, Ordering::Relaxed);
    }

    /// The first log index that is cached in memory. A purge after a snapshot stops before this index, so that
    /// followers that lag a little need no snapshot.
    pub(crate) fn tail_first(&self) -> u64 {
        self.inner.lock().tail_first
    }

    /// Reads the entries `from..to` from memory, as many as fit into `bytes_max` but at least one. `None` if entry
    /// `from` is only in the store.
    pub(crate) fn tail(&self, from: u64, to: u64, bytes_max: usize) -> Option<Vec<Entry>> {
        self.inner.lock().read(from, to, bytes_max)
    }

    /// Drops the entries `<= index` from memory. Call it when no follower needs them any more.
    pub(crate) fn release(&self, index: u64) {
        let mut inner = self.inner.lock();
        while inner.tail.front().is_some_and(|entry| entry.id.index() <= index) {
            inner.drop_front();
        }
        if inner.tail.len() < inner.tail.capacity() / 4 {
            inner.tail.shrink_to_fit();
        }
    }

    /// Whether the last read for a follower has found damage at this index.
    pub(crate) fn is_unreadable(&self, index: u64) -> bool {
        self.unreadable_index.load(Ordering::Relaxed) == index
    }

    /// The last entry, durable or not.
    pub(crate) fn last(&self) -> Option<LogId> {
        self.inner.lock().last
    }

    /// The last entry that openraft has committed on this replica. It is set before the entry is applied.
    pub(crate) fn committed(&self) -> Option<LogId> {
        self.inner.lock().committed
    }

    /// Whether a leader with these entries lacks one that is committed here. Its terms never fall, so an entry of a later
    /// term at or before the commit index proves that.
    pub(crate) fn is_contradicted(&self, leader: &RaftVote, ids: impl Iterator<Item = LogId>) -> bool {
        let inner = self.inner.lock();
        // RAFT: a deposed leader may have such an entry (figure 8 of the paper).
        let is_current = inner.vote.as_ref().is_none_or(|vote| vote.leader_id.term <= leader.leader_id.term);
        inner.committed.filter(|_| is_current).is_some_and(|committed| {
            ids.take_while(|id| id.index <= committed.index).any(|id| id.term > committed.term)
        })
    }

    /// Whether the store has made this vote durable.
    pub(crate) fn has_saved(&self, vote: &RaftVote) -> bool {
        self.inner.lock().vote.as_ref() == Some(vote)
    }

    /// Sets the last log id. For tests that need no entries.
    #[cfg(test)]
    pub(crate) fn set_last(&self, last: LogId) {
        self.inner.lock().last = Some(last);
    }

    /// Records that all appends with a sequence number `<= number` are durable, or have failed. Called on the store's
    /// thread.
    fn completed(&self, number: u64, result: io::Result<()>) {
        match result {
            Ok(()) => {
                self.durable.fetch_max(number, Ordering::AcqRel);
            }
            Err(error) => self.fail(&error),
        }
        self.changed.notify_one();
    }

    fn fail(&self, error: &io::Error) {
        self.inner.lock().error.get_or_insert_with(|| error.to_string());
        self.failed.store(true, Ordering::Release);
    }

    /// Waits for completed appends and reports them to openraft, until the future is dropped.
    pub(crate) async fn report(&self) {
        loop {
            self.changed.notified().await;
            let durable = self.durable.load(Ordering::Acquire);
            let mut newest = None;
            {
                let mut inner = self.inner.lock();
                while inner.flushes.front().is_some_and(|(number, _)| *number <= durable) {
                    newest = inner.flushes.pop_front();
                }
            }
            if let Some((_, flushed)) = newest {
                flushed.io_completed(Ok(()));
            }
            if self.failed.load(Ordering::Acquire) {
                let (text, lost) = {
                    let mut inner = self.inner.lock();
                    (inner.error.clone(), std::mem::take(&mut inner.flushes))
                };
                for (_, flushed) in lost {
                    flushed.io_completed(Err(io::Error::other(text.clone().unwrap_or_default())));
                }
            }
        }
    }

    /// Drops openraft's callbacks, because the group is stopping.
    pub(crate) fn clear(&self) {
        let dropped = std::mem::take(&mut self.inner.lock().flushes);
        drop(dropped);
    }
}

impl Inner {
    fn check(&self) -> io::Result<()> {
        match &self.error {
            Some(text) => Err(io::Error::other(text.clone())),
            None => Ok(()),
        }
    }

    fn push(&mut self, entry: Entry) {
        debug_assert_eq!(self.tail_first + self.tail.len() as u64, entry.id.index(), "the log has no gaps");
        self.last = Some(log_id(&entry.id));
        self.tail_bytes += entry.weight_bytes();
        self.tail.push_back(entry);
        while self.tail_bytes > self.tail_bytes_max && self.tail.len() > 1 {
            self.drop_front();
        }
    }

    fn drop_front(&mut self) {
        if let Some(entry) = self.tail.pop_front() {
            self.tail_bytes -= entry.weight_bytes();
            self.tail_first += 1;
        }
    }

    /// Removes the cached entries with an index `>= end`.
    fn truncate(&mut self, end: u64) {
        while self.tail.back().is_some_and(|entry| entry.id.index() >= end) {
            let entry = self.tail.pop_back().expect("the entry was just checked");
            self.tail_bytes -= entry.weight_bytes();
        }
        if self.tail.is_empty() {
            self.tail_first = end;
        }
    }

    fn purge(&mut self, upto: LogId) {
        while self.tail.front().is_some_and(|entry| entry.id.index() <= upto.index) {
            self.drop_front();
        }
        if self.tail.is_empty() {
            self.tail_first = self.tail_first.max(upto.index + 1);
        }
        self.purged = self.purged.max(Some(upto));
        if self.last.is_none_or(|last| last.index <= upto.index) {
            self.last = Some(upto);
        }
    }

    /// Reads the cached entries `from..to`, as many as fit into `bytes_max` but at least one. `None` if entry `from` is
    /// only in the store.
    fn read(&self, from: u64, to: u64, bytes_max: usize) -> Option<Vec<Entry>> {
        let skip = from.checked_sub(self.tail_first)?;
        let count = to.saturating_sub(from);
        let mut entries = Vec::with_capacity(usize::try_from(count).unwrap_or(0).min(self.tail.len()).min(1024));
        let mut bytes = 0;
        let (skip, count) = (usize::try_from(skip).ok()?, usize::try_from(count).ok()?);
        for entry in self.tail.iter().skip(skip).take(count) {
            bytes += entry.weight_bytes();
            if bytes > bytes_max && !entries.is_empty() {
                break;
            }
            entries.push(entry.clone());
        }
        Some(entries)
    }
}

/// The log of one group, as openraft uses it. Clones of it serve as openraft's log readers.
#[derive(Clone)]
pub(crate) struct Log {
    group: GroupId,
    store: DynLogStore,
    state: Arc<LogState>,
}

impl Log {
    /// Loads the group's log state from the store.
    pub(crate) async fn open(store: DynLogStore, group: GroupId, tail_bytes_max: usize) -> io::Result<Self> {
        let mut loaded = store.load(group)?;
        let vote = match loaded.vote.take() {
            Some(bytes) => Some(decode_vote(bytes).ok_or_else(|| damaged(group, "the vote cannot be read"))?),
            None => None,
        };
        let snapshot = store.newest_snapshot(group)?.map(|(meta, _)| meta.last);
        if loaded.purged > snapshot {
            return Err(damaged(group, "the log was purged up to a snapshot that is not there"));
        }
        let log = Self { group, store, state: Arc::new(LogState::new(&loaded, vote, tail_bytes_max)) };
        if let Some(snapshot) = snapshot {
            log.reconcile(snapshot, &loaded).await?;
        }
        Ok(log)
    }

    /// Finishes the installation of a received snapshot. The snapshot is stored first, and the entries that conflict
    /// with it are removed afterwards. A crash in between leaves uncommitted entries at and after the snapshot's log
    /// id. This function removes them.
    async fn reconcile(&self, snapshot: LogId, loaded: &GroupLog) -> io::Result<()> {
        let purged = loaded.purged.map_or(0, |purged| purged.index + 1);
        let held = loaded.last.is_some_and(|last| last.index >= snapshot.index) && snapshot.index >= purged;
        if !held {
            return Ok(());
        }
        let found = self.store.read(self.group, snapshot.index, snapshot.index + 1, READ_BYTES_MAX).await?;
        if found.first().is_some_and(|entry| entry.id == snapshot) {
            return Ok(());
        }
        self.submit(LogChange::Truncate { keep: snapshot.index.checked_sub(1) });
        self.store.submit_and_wait(self.group, LogChange::Purge(snapshot)).await?;
        let mut inner = self.state.inner.lock();
        inner.last = Some(snapshot);
        inner.tail_first = snapshot.index + 1;
        inner.purged = Some(snapshot);
        Ok(())
    }

    /// Builds the error that stops this replica when the leader lacks entries that this replica has committed and
    /// applied. That means that a majority of the voters has lost them. The replica must stop, because otherwise its
    /// state would differ from the others permanently. If the group's durability allows such a loss after a power cut,
    /// this also marks the log as possibly truncated for the next start.
    async fn committed_entries_lost(&self) -> io::Error {
        if self.store.durability(self.group) == Durability::Always {
            return damaged(
                self.group,
                "the leader lacks entries that are committed here: a majority of voters has lost stored entries",
            );
        }
        match self.store.submit_and_wait(self.group, LogChange::Quarantine).await {
            Ok(()) => io::Error::other(COMMITTED_ENTRIES_LOST),
            Err(error) => error,
        }
    }

    pub(crate) fn state(&self) -> &Arc<LogState> {
        &self.state
    }

    /// Whether this replica has voted before. If so, it may have granted a lease that it no longer remembers.
    pub(crate) fn has_voted(&self) -> bool {
        self.state.inner.lock().vote.is_some()
    }

    /// Queues a change without waiting. A failure is remembered and stops the group.
    fn submit(&self, change: LogChange) {
        let state = self.state.clone();
        let done = move |result: io::Result<()>| {
            if let Err(error) = result {
                state.completed(0, Err(error));
            }
        };
        self.store.submit(self.group, change, Box::new(done));
    }
}

fn damaged(group: GroupId, what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("the log of group {group} is damaged: {what}"))
}

impl RaftLogStorage<Types> for Log {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<RaftLogState<Types>> {
        let inner = self.state.inner.lock();
        Ok(RaftLogState { last_purged_log_id: inner.purged.map(raft_log_id), last_log_id: inner.last.map(raft_log_id) })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &RaftVote) -> io::Result<()> {
        self.state.inner.lock().check()?;
        self.store.submit_and_wait(self.group, LogChange::Vote(encode_vote(vote))).await?;
        self.state.inner.lock().vote = Some(*vote);
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<RaftLogId>) -> io::Result<()> {
        let Some(committed) = committed else { return Ok(()) };
        let committed = log_id(&committed);
        self.state.inner.lock().committed = Some(committed);
        self.submit(LogChange::Committed(committed));
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<RaftLogId>> {
        Ok(self.state.inner.lock().committed.map(raft_log_id))
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + Send,
        I::IntoIter: Send,
    {
        let entries = entries.into_iter();
        let mut stored = Vec::with_capacity(entries.size_hint().0);
        let mut changes_members = false;
        let number = {
            let mut inner = self.state.inner.lock();
            inner.check()?;
            for entry in entries {
                changes_members |= entry.is_membership();
                stored.push(entry.to_stored());
                inner.push(entry);
            }
            inner.appends += 1;
            let number = inner.appends;
            // Register the callback BEFORE the store gets the append, because the append may complete before `submit`
            // returns.
            inner.flushes.push_back((number, callback));
            number
        };
        let state = self.state.clone();
        let done = move |result| state.completed(number, result);
        if changes_members && self.store.durability(self.group) != Durability::Always {
            // A membership change must be durable before it is acknowledged, even if the group acknowledges data
            // earlier.
            self.submit(LogChange::Append(stored));
            self.store.submit(self.group, LogChange::Sync, Box::new(done));
        } else {
            self.store.submit(self.group, LogChange::Append(stored), Box::new(done));
        }
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<RaftLogId>) -> io::Result<()> {
        let keep = last.as_ref().map(log_id);
        let committed = self.state.inner.lock().committed;
        if committed.is_some_and(|committed| keep.is_none_or(|keep| keep.index < committed.index)) {
            return Err(self.committed_entries_lost().await);
        }
        {
            let mut inner = self.state.inner.lock();
            inner.check()?;
            inner.truncate(keep.map_or(0, |keep| keep.index + 1));
            inner.last = keep;
        }
        self.submit(LogChange::Truncate { keep: keep.map(|keep| keep.index) });
        Ok(())
    }

    async fn purge(&mut self, upto: RaftLogId) -> io::Result<()> {
        let upto = log_id(&upto);
        {
            let mut inner = self.state.inner.lock();
            inner.check()?;
            inner.purge(upto);
        }
        self.submit(LogChange::Purge(upto));
        Ok(())
    }
}

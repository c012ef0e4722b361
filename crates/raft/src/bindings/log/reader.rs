//! Reads the log for openraft: from the cached tail, or else from the store.
//!
//! openraft reads entries by count, whatever their size. So wherever it keeps many, it gets a *stub* for a long entry,
//! and `state.rs` completes the stubs one by one as it applies them.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::atomic::Ordering;
use std::time::Duration;
use std::vec;

use futures_util::TryStreamExt;
use futures_util::stream::{self, Stream};
use openraft::RaftLogReader;

use super::{Log, READ_BYTES_MAX, damaged};
use crate::bindings::entry::Entry;
use crate::bindings::types::{RaftVote, Types};
use crate::ids::LogId;
use crate::log_store::LogStore;

/// While the group opens, longer entries are read as stubs.
const OPENING_ENTRY_BYTES_MAX: usize = 128 << 10;
/// openraft reads 1024 entries ahead of apply, whatever their size. Longer ones are read as stubs.
const PREFETCHED_ENTRY_BYTES_MAX: usize = 16 << 10;
/// It reads more entries if they are committed at once. Beyond this many bytes, all are read as stubs.
const PREFETCHED_BYTES_MAX: usize = 16 << 20;
/// The pause between two reads of a damaged entry.
const DAMAGE_PAUSE: Duration = Duration::from_millis(200);

impl Log {
    /// Returns the whole entry for a stub. `ahead` keeps the entries that follow it, for the next call.
    pub(crate) async fn complete(&self, stub: &Entry, ahead: &mut vec::IntoIter<Entry>) -> io::Result<Entry> {
        if let Some(entry) = ahead.find(|entry| entry.id == stub.id) {
            return Ok(entry);
        }
        let index = stub.id.index();
        let end = self.state.committed().map_or(0, |committed| committed.index).max(index) + 1;
        *ahead = self.read(index, end, READ_BYTES_MAX).await?.into_iter();
        ahead.next().filter(|entry| entry.id == stub.id).ok_or_else(|| damaged(self.group, "an entry is missing"))
    }

    /// Reads the entries `from..to`, at most `bytes_max` but at least one if there is one.
    async fn read(&self, from: u64, to: u64, bytes_max: usize) -> io::Result<Vec<Entry>> {
        let tail_first = {
            let inner = self.state.inner.lock();
            if let Some(entries) = inner.read(from, to, bytes_max) {
                return Ok(entries);
            }
            inner.tail_first
        };
        let stored = self.store.read(self.group, from, to.min(tail_first), bytes_max).await?;
        let mut entries = Vec::with_capacity(stored.len());
        for (at, stored) in stored.into_iter().enumerate() {
            if stored.id.index != from + at as u64 {
                return Err(damaged(self.group, "an entry is missing"));
            }
            entries.push(Entry::from_stored(stored).ok_or_else(|| damaged(self.group, "an entry cannot be read"))?);
        }
        Ok(entries)
    }
}

/// Converts a range of log indexes to half-open bounds `(from, to)`, clamped to the end of the log.
fn bounds(range: &impl RangeBounds<u64>, last: Option<LogId>) -> (u64, u64) {
    let from = match range.start_bound() {
        Bound::Included(&index) => index,
        Bound::Excluded(&index) => index + 1,
        Bound::Unbounded => 0,
    };
    let end = last.map_or(0, |last| last.index + 1);
    let to = match range.end_bound() {
        Bound::Included(&index) => end.min(index.saturating_add(1)),
        Bound::Excluded(&index) => end.min(index),
        Bound::Unbounded => end,
    };
    (from, to)
}

impl RaftLogReader<Types> for Log {
    /// While the group opens, openraft reads 64 entries at once whatever their size, to find the membership and to
    /// replay them. That could exceed the memory, so it gets stubs for long entries, which `state.rs` completes one by one.
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + Send>(
        &mut self,
        range: R,
    ) -> io::Result<Vec<Entry>> {
        let (mut from, to) = bounds(&range, self.state.last());
        let entry_bytes_max = if self.state.is_opening() { OPENING_ENTRY_BYTES_MAX } else { usize::MAX };
        let mut entries = Vec::new();
        while from < to {
            let more = self.read(from, to, READ_BYTES_MAX).await?;
            if more.is_empty() {
                break;
            }
            from += more.len() as u64;
            entries.extend(more.into_iter().map(|entry| entry.stub_if_longer(entry_bytes_max)));
        }
        Ok(entries)
    }

    async fn read_vote(&mut self) -> io::Result<Option<RaftVote>> {
        Ok(self.state.inner.lock().vote)
    }

    /// Reads entries for a follower. An error would stop the replica, which can still replace damaged entries with a
    /// snapshot. So this returns no entries instead, and the network fails the append. openraft purges the log only
    /// while no append is in flight.
    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        match self.read(start, end, READ_BYTES_MAX).await {
            Err(_) if self.store.damage(self.group).is_some_and(|damage| damage.log_index >= Some(start)) => {
                self.state.unreadable_index.store(start, Ordering::Relaxed);
                tokio::time::sleep(DAMAGE_PAUSE).await;
                Ok(Vec::new())
            }
            read => {
                let _other =
                    self.state.unreadable_index.compare_exchange(start, u64::MAX, Ordering::Relaxed, Ordering::Relaxed);
                read
            }
        }
    }

    /// Reads entries for apply. openraft holds the whole stream in memory, so it gets stubs for long entries.
    async fn entries_stream<R>(&mut self, range: R) -> impl Stream<Item = io::Result<Entry>> + Send
    where
        R: RangeBounds<u64> + Clone + Debug + Send,
    {
        let (from, to) = bounds(&range, self.state.last());
        let start = (self.clone(), from, to, Vec::new().into_iter());
        let entries = stream::unfold(start, |(log, mut from, to, mut ready)| async move {
            if let Some(entry) = ready.next() {
                return Some((Ok(entry), (log, from, to, ready)));
            }
            if from >= to {
                return None;
            }
            match log.read(from, to, READ_BYTES_MAX).await {
                Ok(entries) => {
                    from += entries.len() as u64;
                    ready = entries.into_iter();
                    let entry = ready.next()?;
                    Some((Ok(entry), (log, from, to, ready)))
                }
                Err(error) => Some((Err(error), (log, to, to, ready))),
            }
        });
        let mut kept_bytes = 0;
        entries.map_ok(move |entry| {
            let entry =
                entry.stub_if_longer(if kept_bytes < PREFETCHED_BYTES_MAX { PREFETCHED_ENTRY_BYTES_MAX } else { 0 });
            kept_bytes += entry.body.0.len();
            entry
        })
    }
}

//! A change stream: the recent changes of one replica, which nodes read for their proxy clients.
//!
//! ```text
//!             first                              end
//! records:  [ index 40 | index 43 | index 44 ]        one record for each log entry with events
//!                        ^ cursor of a reader
//! ```
//! All readers share the records, and the stream keeps nothing about a reader. It records only while readers renew its
//! lease. A cursor names a position in one stream, and a log index. All replicas of a shard report the same events for
//! an entry, so a reader continues by the log index on the next leader.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

/// How long a stream records after the last request of a reader.
const LEASE: Duration = Duration::from_secs(10);
/// How long a stream keeps a record.
const AGE_MAX: Duration = Duration::from_secs(30);
/// The most bytes in a stream. Beyond that, the oldest records are dropped.
const BYTES_MAX: usize = 32 << 20;
/// A read takes no further records once it has this size.
const BATCH_BYTES: usize = 1 << 20;

/// What a change stream carries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamKind {
    /// The events for keyspace notifications.
    Events,
    /// The changed keys, for client-side caching.
    Keys,
}

/// How far a reader has read the changes of a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StreamCursor {
    /// The position of the next record. It means nothing in another stream.
    pub position: u64,
    /// The reader has the changes of all log entries up to this one.
    pub index: u64,
}

/// The result of reading a change stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamBatch {
    /// Where the next read starts.
    pub cursor: StreamCursor,
    /// Whether the batch follows the reader's cursor without a gap.
    pub is_continued: bool,
    /// The encoded changes.
    pub changes: Vec<u8>,
}

/// The recent changes of one kind on a replica.
#[derive(Default)]
pub(crate) struct ChangeStream {
    /// Whether there is a buffer. Apply checks this without the lock.
    is_on: AtomicBool,
    buffer: Mutex<Option<Buffer>>,
    grown: watch::Sender<()>,
}

/// The records of a stream that is on.
pub(crate) struct Buffer {
    records: VecDeque<Record>,
    /// The position of the first record.
    first: u64,
    bytes: usize,
    /// The buffer has the changes of all entries after the first index, up to the second.
    covered: Option<(u64, u64)>,
    lease_until: Instant,
}

struct Record {
    /// The log index; 0 for changes that belong to no single entry.
    index: u64,
    changes: Vec<u8>,
    added_at: Instant,
}

impl ChangeStream {
    pub(crate) fn is_on(&self) -> bool {
        self.is_on.load(Ordering::SeqCst)
    }

    /// Starts the stream, or renews its lease. The positions of a new stream start at the random number `seed`.
    pub(crate) fn renew(&self, seed: u64, now: Instant) {
        let mut buffer = self.buffer.lock();
        let buffer = buffer.get_or_insert_with(|| Buffer::new(seed, now));
        buffer.lease_until = now + LEASE;
        buffer.trim(now);
        self.is_on.store(true, Ordering::SeqCst);
    }

    /// Stops the stream if its lease has expired. Only apply calls this, between two reports, so that no stream gets a
    /// part of an entry.
    pub(crate) fn maybe_stop(&self) {
        if self.is_on() {
            let mut buffer = self.buffer.lock();
            if buffer.take_if(|buffer| buffer.lease_until < Instant::now()).is_some() {
                self.is_on.store(false, Ordering::SeqCst);
            }
        }
    }

    /// Calls `add` if the stream is on, and wakes the readers if it has news for them.
    pub(crate) fn record(&self, add: impl FnOnce(&mut Buffer)) {
        if !self.is_on() {
            return;
        }
        let has_grown = self.buffer.lock().as_mut().is_some_and(|buffer| {
            let end = buffer.end();
            add(buffer);
            buffer.end() != end
        });
        if has_grown {
            self.grown.send_replace(());
        }
    }

    /// Subscribes to new records.
    pub(crate) fn watch(&self) -> watch::Receiver<()> {
        self.grown.subscribe()
    }

    /// The cursor of the oldest record that is at most this old; `None` if there is no such record.
    pub(crate) fn rewind(&self, age: Duration) -> Option<StreamCursor> {
        let buffer = self.buffer.lock();
        let Buffer { records, first, .. } = buffer.as_ref()?;
        let at = records.partition_point(|record| record.added_at.elapsed() > age);
        Some(StreamCursor { position: first + at as u64, index: records.get(at)?.index.saturating_sub(1) })
    }

    /// Reads from `cursor` on; a reader without one starts at the end. The stream must already have the changes up to
    /// the index `applied`. Returns `None` if the stream is off, or the replica is behind the reader.
    pub(crate) fn read(&self, cursor: Option<StreamCursor>, applied: u64) -> Option<StreamBatch> {
        self.buffer.lock().as_ref()?.read(cursor, applied)
    }
}

impl Buffer {
    fn new(seed: u64, now: Instant) -> Self {
        Self { records: VecDeque::new(), first: seed >> 1, bytes: 0, covered: None, lease_until: now }
    }

    fn end(&self) -> u64 {
        self.first + self.records.len() as u64
    }

    /// Adds all changes of the log entry at `index`.
    pub(crate) fn add_entry(&mut self, index: u64, changes: Vec<u8>) {
        match &mut self.covered {
            Some((_, last)) if *last + 1 == index => *last = index,
            // The replica has installed a snapshot.
            Some(_) => {
                self.lose(index.saturating_sub(1));
                return self.add_entry(index.max(1), changes);
            }
            None => self.covered = Some((index.saturating_sub(1), index)),
        }
        self.push(index, changes);
    }

    /// Adds changes that a reader can get only from this stream.
    pub(crate) fn add(&mut self, changes: Vec<u8>) {
        self.push(0, changes);
    }

    /// Records that changes up to the log entry at `index` are missing. Every reader then finds a gap.
    pub(crate) fn lose(&mut self, index: u64) {
        self.first = self.end() + 1;
        (self.records, self.bytes) = (VecDeque::new(), 0);
        self.covered = self.covered.map(|_| (index, index));
    }

    fn push(&mut self, index: u64, changes: Vec<u8>) {
        if changes.len() > BYTES_MAX {
            self.lose(self.covered.map_or(0, |(_, last)| last));
        } else if !changes.is_empty() {
            let record = Record { index, changes, added_at: Instant::now() };
            let now = record.added_at;
            self.bytes += record.weight();
            self.records.push_back(record);
            self.trim(now);
        }
    }

    fn trim(&mut self, now: Instant) {
        while let Some(dropped) =
            self.records.pop_front_if(|first| self.bytes > BYTES_MAX || first.added_at + AGE_MAX < now)
        {
            (self.first, self.bytes) = (self.first + 1, self.bytes - dropped.weight());
            self.covered = self.covered.map(|(after, last)| (after.max(dropped.index), last));
        }
    }

    fn read(&self, cursor: Option<StreamCursor>, applied: u64) -> Option<StreamBatch> {
        let applied = self.covered.map_or(applied, |(_, last)| last.max(applied));
        if cursor.is_some_and(|cursor| cursor.index > applied) {
            return None;
        }
        let at_end = StreamCursor { position: self.end(), index: applied };
        let Some((mut cursor, at)) = cursor.and_then(|cursor| Some((cursor, self.find(cursor)?))) else {
            return Some(StreamBatch { cursor: at_end, is_continued: false, changes: Vec::new() });
        };
        cursor.position = self.first + at as u64;
        let mut changes = Vec::new();
        for record in self.records.range(at..) {
            if changes.len() >= BATCH_BYTES {
                return Some(StreamBatch { cursor, is_continued: true, changes });
            }
            changes.extend_from_slice(&record.changes);
            cursor = StreamCursor { position: cursor.position + 1, index: cursor.index.max(record.index) };
        }
        Some(StreamBatch { cursor: at_end, is_continued: true, changes })
    }

    /// The offset of the first record that the reader lacks; `None` if the buffer does not have all that it lacks.
    fn find(&self, cursor: StreamCursor) -> Option<usize> {
        if (self.first..=self.end()).contains(&cursor.position) {
            return usize::try_from(cursor.position - self.first).ok();
        }
        self.covered.filter(|(after, _)| *after <= cursor.index)?;
        Some(self.records.iter().position(|record| record.index > cursor.index).unwrap_or(self.records.len()))
    }
}

impl Record {
    fn weight(&self) -> usize {
        size_of::<Self>() + self.changes.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A buffer in which each even entry has one change: its index.
    fn buffer(seed: u64, indexes: impl IntoIterator<Item = u8>) -> Buffer {
        let mut buffer = Buffer::new(seed, Instant::now());
        for index in indexes {
            buffer.add_entry(index.into(), if index % 2 == 0 { vec![index] } else { Vec::new() });
        }
        buffer
    }

    fn read(buffer: &Buffer, cursor: StreamCursor) -> Option<(bool, Vec<u8>)> {
        buffer.read(Some(cursor), 0).map(|batch| (batch.is_continued, batch.changes))
    }

    #[test]
    fn a_reader_continues_on_another_replica_unless_that_lacks_entries() {
        let mut leader = buffer(100, 3..=4);
        let start = leader.read(None, 4).unwrap().cursor;
        leader.add_entry(5, vec![5]);
        let batch = leader.read(Some(start), 4).unwrap();
        assert_eq!((batch.changes, batch.cursor.index), (vec![5], 5));
        assert_eq!(read(&leader, batch.cursor), Some((true, vec![])));
        assert_eq!(read(&buffer(900, 1..=9), batch.cursor), Some((true, vec![6, 8])));
        assert_eq!(read(&buffer(900, 6..=9), batch.cursor), Some((true, vec![6, 8])));
        assert_eq!(read(&buffer(900, 7..=9), batch.cursor), Some((false, vec![])), "it has started late");
        assert_eq!(read(&buffer(900, [4, 5, 8]), batch.cursor), Some((false, vec![])), "a snapshot");
        assert_eq!(read(&buffer(900, 1..=4), batch.cursor), None, "it is behind");
    }

    #[test]
    fn a_reader_that_falls_behind_finds_a_gap() {
        let mut buffer = buffer(100, [1]);
        let start = buffer.read(None, 1).unwrap().cursor;
        (2..5).for_each(|index| buffer.add_entry(index, vec![0; BATCH_BYTES]));
        assert_eq!(buffer.read(Some(start), 4).unwrap().cursor.index, 2);
        (5..40).for_each(|index| buffer.add_entry(index, vec![0; BATCH_BYTES]));
        assert!(buffer.bytes <= BYTES_MAX);
        assert_eq!(read(&buffer, start), Some((false, vec![])));
        let end = buffer.read(None, 39).unwrap().cursor;
        buffer.add_entry(40, vec![0; BYTES_MAX + 1]);
        assert_eq!(read(&buffer, end), Some((false, vec![])));
    }
}

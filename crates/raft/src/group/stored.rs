//! Reads the stored snapshot and log of a replica, for a backup and to find damage.

use std::io;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use openraft::Instant as _;

use super::Group;
use crate::bindings::entry::Entry;
use crate::bindings::runtime::LocalInstant;
use crate::erased::DynSnapshotReader;
use crate::ids::LogId;
use crate::log_store::{Damage, DiskFault, IndexVerdict, LogStore as _, SnapshotReader as _, StoredEntry};

/// How much of the log a verification reads at a time.
const VERIFY_BYTES: usize = 256 << 10;

/// The newest snapshot of a replica. It stays readable after a newer one has replaced it.
pub struct StoredSnapshot {
    /// The last entry that the snapshot covers.
    pub last: LogId,
    /// The length of its content in bytes.
    pub length_bytes: u64,
    source: DynSnapshotReader,
}

impl StoredSnapshot {
    /// Reads the next chunk, of at most 1 MiB; `None` at the end.
    ///
    /// # Errors
    /// If the snapshot is damaged or cannot be read.
    pub async fn read(&mut self) -> io::Result<Option<Bytes>> {
        self.source.read().await
    }
}

impl Group {
    /// Whether this voter would sync its vote too late: a candidate waits only for the shortest election timeout.
    pub fn is_too_slow_to_vote(&self) -> bool {
        // Leave a part for the network, and for a sync that is already running.
        let limit = Duration::from_millis(self.inner.config.election_timeout_ms.0) * 3 / 4;
        let status = self.status();
        let voters = &status.borrow().voters;
        voters.len() > 1 && voters.contains_key(&self.me().replica) && self.inner.store.sync_time() >= limit
    }

    /// What is wrong with the disk of this replica now.
    pub fn disk_fault(&self) -> Option<DiskFault> {
        self.inner.store.fault()
    }

    /// The known damage of this replica's files. The replica writes a snapshot from memory to replace them.
    pub fn damage(&self) -> Option<Damage> {
        self.inner.store.damage(self.id())
    }

    /// Reads the snapshot and the log from the disk, and calls `pace` after each piece. [`Self::damage`] then reports
    /// what could not be read.
    ///
    /// # Errors
    /// The first error of a read.
    pub async fn verify_files(&self, pace: impl AsyncFn()) -> io::Result<()> {
        if let Some(DiskFault::Moved(path)) = self.disk_fault() {
            return Err(io::Error::new(io::ErrorKind::NotFound, format!("{path} was moved, replaced or deleted")));
        }
        self.inner.store.begin_verification(self.id());
        let snapshot = async {
            let Some(mut snapshot) = self.stored_snapshot()? else { return Ok(()) };
            while snapshot.read().await?.is_some() {
                pace().await;
            }
            Ok(())
        };
        let snapshot = snapshot.await;
        let store = &self.inner.store;
        let first = || Ok::<_, io::Error>(store.load(self.id())?.purged.map_or(0, |purged| purged.index + 1));
        let (mut next, end) = (first()?, self.inner.progress.applied().map_or(0, |applied| applied.index + 1));
        while next < end {
            match store.read(self.id(), next, end, VERIFY_BYTES).await {
                Ok(entries) => next = entries.last().map_or(end, |last| last.id.index + 1),
                Err(_) if first()? > next => next = first()?,
                Err(error) => return snapshot.and(Err(error)),
            }
            pace().await;
        }
        snapshot
    }

    /// Verifies that the next start could open the store's index. That takes some tens of MB of memory.
    pub async fn verify_index(&self, free_memory_bytes: u64) -> IndexVerdict {
        let (sender, done) = tokio::sync::oneshot::channel();
        self.inner.store.verify_index(free_memory_bytes, Box::new(move |result| drop(sender.send(result))));
        done.await.unwrap_or_else(|_| IndexVerdict::Failed("the log store stopped".to_owned()))
    }

    /// Whether this replica holds committed entries that the leader has lost. It then refuses all messages of its
    /// group, so that an operator can save those writes.
    pub fn holds_lost_writes(&self) -> bool {
        self.inner.server.holds_lost_writes.load(Ordering::Relaxed)
    }

    /// Opens the newest snapshot of this replica; `None` if there is none yet.
    ///
    /// # Errors
    /// If the snapshot is damaged or cannot be read.
    pub fn stored_snapshot(&self) -> io::Result<Option<StoredSnapshot>> {
        let newest = self.inner.server.snapshots.newest()?;
        Ok(newest.map(|(meta, source)| StoredSnapshot { last: meta.last, length_bytes: meta.length_bytes, source }))
    }

    /// Reads the entries `from..to` of this replica's log, as many as fit into `bytes_max` but at least one. The caller
    /// must make sure that they are committed. Raft's internal entries are returned empty. The log from `from` on is
    /// then retained for a while, as for a member that lacks it.
    ///
    /// # Errors
    /// `NotFound` if the entries were purged. Any other error means that the log is damaged or cannot be read.
    pub async fn stored_entries(&self, from: u64, to: u64, bytes_max: usize) -> io::Result<Vec<StoredEntry>> {
        let entries = match self.inner.log.tail(from, to, bytes_max) {
            Some(entries) => entries.iter().map(Entry::to_stored).collect(),
            None => self.inner.store.read(self.id(), from, to.min(self.inner.log.tail_first()), bytes_max).await?,
        };
        self.inner.progress.log_readers.record(from, LocalInstant::now());
        Ok(entries.into_iter().map(crate::bindings::entry::without_membership).collect())
    }
}

//! Reads the stored snapshot and log of a replica, for a backup.

use std::io;

use bytes::Bytes;

use super::Group;
use crate::bindings::entry::Entry;
use crate::erased::DynSnapshotReader;
use crate::ids::LogId;
use crate::log_store::{LogStore as _, SnapshotReader as _, StoredEntry};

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
    /// Opens the newest snapshot of this replica; `None` if there is none yet.
    ///
    /// # Errors
    /// If the snapshot is damaged or cannot be read.
    pub fn stored_snapshot(&self) -> io::Result<Option<StoredSnapshot>> {
        let newest = self.inner.server.snapshots.newest()?;
        Ok(newest.map(|(meta, source)| StoredSnapshot { last: meta.last, length_bytes: meta.length_bytes, source }))
    }

    /// Reads the entries `from..to` of this replica's log, as many as fit into `bytes_max` but at least one. The caller
    /// must make sure that they are committed. Raft's internal entries are returned empty.
    ///
    /// # Errors
    /// `NotFound` if the entries were purged. Any other error means that the log is damaged or cannot be read.
    pub async fn stored_entries(&self, from: u64, to: u64, bytes_max: usize) -> io::Result<Vec<StoredEntry>> {
        let entries = match self.inner.log.tail(from, to, bytes_max) {
            Some(entries) => entries.iter().map(Entry::to_stored).collect(),
            None => self.inner.store.read(self.id(), from, to.min(self.inner.log.tail_first()), bytes_max).await?,
        };
        Ok(entries.into_iter().map(crate::bindings::entry::without_membership).collect())
    }
}

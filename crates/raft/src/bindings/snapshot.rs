//! The snapshots of one group in the log store.

use std::io;

use bytes::Bytes;

use crate::erased::{DynLogStore, DynSnapshotReader, DynSnapshotWriter};
use crate::ids::GroupId;
use crate::log_store::{LogStore, SnapshotMeta, SnapshotWriter};
use crate::state_machine::Frozen;

/// Writes a snapshot.
pub(crate) struct Sink {
    writer: DynSnapshotWriter,
    length_bytes: u64,
}

/// Creates and opens the snapshots of one Raft group.
#[derive(Clone)]
pub(crate) struct Snapshots {
    pub(crate) store: DynLogStore,
    pub(crate) group: GroupId,
}

/// The content of a snapshot, as openraft passes it around (its `SnapshotData` type).
pub(crate) enum SnapshotData {
    /// A complete snapshot in the store.
    Stored(DynSnapshotReader, SnapshotMeta),
    /// A snapshot that was received from the leader but is not visible in the store yet. Installing it makes it the
    /// newest one; if openraft rejects it, it is dropped.
    Received(Sink, SnapshotMeta),
    /// No data, because the snapshot could not be written.
    Abandoned,
}

impl Sink {
    /// How many bytes were written.
    pub(crate) fn length_bytes(&self) -> u64 {
        self.length_bytes
    }

    pub(crate) async fn write(&mut self, chunk: Bytes) -> io::Result<()> {
        self.length_bytes += chunk.len() as u64;
        self.writer.write(chunk).await
    }

    /// Completes the snapshot and makes it the newest one.
    pub(crate) async fn finish(self, meta: SnapshotMeta) -> io::Result<()> {
        debug_assert_eq!(meta.length_bytes, self.length_bytes, "the length is what was written");
        self.writer.finish(meta).await
    }

    /// Writes a whole frozen state. Yields to other tasks after every chunk.
    pub(crate) async fn write_all(&mut self, frozen: &mut dyn Frozen) -> io::Result<()> {
        while let Some(chunk) = std::future::poll_fn(|context| frozen.poll_chunk(context)).await? {
            self.write(chunk).await?;
            tokio::task::yield_now().await;
        }
        Ok(())
    }
}

impl Snapshots {
    pub(crate) async fn create(&self) -> io::Result<Sink> {
        Ok(Sink { writer: self.store.create_snapshot(self.group).await?, length_bytes: 0 })
    }

    pub(crate) fn newest(&self) -> io::Result<Option<(SnapshotMeta, DynSnapshotReader)>> {
        self.store.newest_snapshot(self.group)
    }
}

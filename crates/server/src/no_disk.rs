//! The storage of a proxy-only node, which has no data directory. The node opens no Raft group, so it has no reason to
//! store anything, and each attempt fails.

use std::future::ready;
use std::io;

use bytes::Bytes;
use node::{ManifestStore, Notes};
use raft::{
    Done, GroupId, GroupLog, LogChange, LogId, LogStore, NodeId, SnapshotMeta, SnapshotReader, SnapshotWriter,
    StoredEntry,
};

/// A store that holds nothing and accepts nothing.
#[derive(Clone, Copy)]
pub(crate) struct NoDisk;

/// The result of every operation.
pub(crate) fn refuse<T>() -> io::Result<T> {
    Err(io::Error::new(io::ErrorKind::Unsupported, "a proxy-only node has no data directory"))
}

impl LogStore for NoDisk {
    type SnapshotWriter = Self;
    type SnapshotReader = Self;

    fn load(&self, _: GroupId) -> io::Result<GroupLog> {
        refuse()
    }

    fn submit(&self, _: GroupId, _: LogChange, done: Done) {
        done(refuse());
    }

    fn synced(&self, _: GroupId) -> Option<LogId> {
        None
    }

    fn read(&self, _: GroupId, _: u64, _: u64, _: usize) -> impl Future<Output = io::Result<Vec<StoredEntry>>> + Send {
        ready(refuse())
    }

    fn create_snapshot(&self, _: GroupId) -> impl Future<Output = io::Result<Self>> + Send {
        ready(refuse())
    }

    fn newest_snapshot(&self, _: GroupId) -> io::Result<Option<(SnapshotMeta, Self)>> {
        refuse()
    }
}

impl SnapshotWriter for NoDisk {
    fn write(&mut self, _: Bytes) -> impl Future<Output = io::Result<()>> + Send {
        ready(refuse())
    }

    fn finish(self, _: SnapshotMeta) -> impl Future<Output = io::Result<()>> + Send {
        ready(refuse())
    }
}

impl SnapshotReader for NoDisk {
    fn read(&mut self) -> impl Future<Output = io::Result<Option<Bytes>>> + Send {
        ready(refuse())
    }
}

impl ManifestStore for NoDisk {
    fn load(&self) -> io::Result<Vec<u8>> {
        refuse()
    }

    fn save(&mut self, _: NodeId, _: &[u8]) -> io::Result<()> {
        refuse()
    }
}

impl Notes for NoDisk {
    fn load(&self) -> Vec<u8> {
        Vec::new()
    }

    fn save(&mut self, _: Vec<u8>) {}
}

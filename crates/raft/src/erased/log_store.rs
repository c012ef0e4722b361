//! The log store as a trait object.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;

use crate::ids::{GroupId, LogId};
use crate::log_store::{
    Damage, DiskFault, Done, Durability, GroupLog, LogChange, LogStore, OnIndexVerdict, SnapshotMeta, SnapshotReader,
    SnapshotWriter, StoredEntry,
};

/// Any [`LogStore`]. Cheap to clone.
#[derive(Clone)]
pub struct DynLogStore(Arc<dyn StoreObject>);

/// The [`SnapshotWriter`] of a [`DynLogStore`].
pub struct DynSnapshotWriter(Box<dyn WriterObject>);

/// The [`SnapshotReader`] of a [`DynLogStore`].
pub struct DynSnapshotReader(Box<dyn ReaderObject>);

impl DynLogStore {
    /// Erases the type of `store`.
    pub fn new(store: impl LogStore) -> Self {
        Self(Arc::new(Erased(store)))
    }
}

impl LogStore for DynLogStore {
    type SnapshotWriter = DynSnapshotWriter;
    type SnapshotReader = DynSnapshotReader;

    fn load(&self, group: GroupId) -> io::Result<GroupLog> {
        self.0.load(group)
    }

    fn submit(&self, group: GroupId, change: LogChange, done: Done) {
        self.0.submit(group, change, done);
    }

    fn set_durability(&self, group: GroupId, durability: Durability) {
        self.0.set_durability(group, durability);
    }

    fn durability(&self, group: GroupId) -> Durability {
        self.0.durability(group)
    }

    fn synced(&self, group: GroupId) -> Option<LogId> {
        self.0.synced(group)
    }

    fn allow_newest_format(&self) {
        self.0.allow_newest_format();
    }

    fn is_writing_large(&self) -> bool {
        self.0.is_writing_large()
    }

    fn sync_time(&self) -> Duration {
        self.0.sync_time()
    }

    fn fault(&self) -> Option<DiskFault> {
        self.0.fault()
    }

    fn damage(&self, group: GroupId) -> Option<Damage> {
        self.0.damage(group)
    }

    fn begin_verification(&self, group: GroupId) {
        self.0.begin_verification(group);
    }

    fn verify_index(&self, free_memory_bytes: u64, done: OnIndexVerdict) {
        self.0.verify_index(free_memory_bytes, done);
    }

    fn read(
        &self,
        group: GroupId,
        from: u64,
        to: u64,
        max_bytes: usize,
    ) -> impl Future<Output = io::Result<Vec<StoredEntry>>> + Send {
        self.0.read(group, from, to, max_bytes)
    }

    fn create_snapshot(&self, group: GroupId) -> impl Future<Output = io::Result<DynSnapshotWriter>> + Send {
        self.0.create_snapshot(group)
    }

    fn newest_snapshot(&self, group: GroupId) -> io::Result<Option<(SnapshotMeta, DynSnapshotReader)>> {
        self.0.newest_snapshot(group)
    }
}

impl SnapshotWriter for DynSnapshotWriter {
    fn write(&mut self, chunk: Bytes) -> impl Future<Output = io::Result<()>> + Send {
        self.0.write(chunk)
    }

    fn finish(self, meta: SnapshotMeta) -> impl Future<Output = io::Result<()>> + Send {
        self.0.finish(meta)
    }
}

impl SnapshotReader for DynSnapshotReader {
    fn read(&mut self) -> impl Future<Output = io::Result<Option<Bytes>>> + Send {
        self.0.read()
    }
}

/// The dyn-compatible form of [`LogStore`].
trait StoreObject: Send + Sync {
    fn load(&self, group: GroupId) -> io::Result<GroupLog>;
    fn submit(&self, group: GroupId, change: LogChange, done: Done);
    fn set_durability(&self, group: GroupId, durability: Durability);
    fn durability(&self, group: GroupId) -> Durability;
    fn synced(&self, group: GroupId) -> Option<LogId>;
    fn allow_newest_format(&self);
    fn is_writing_large(&self) -> bool;
    fn sync_time(&self) -> Duration;
    fn fault(&self) -> Option<DiskFault>;
    fn damage(&self, group: GroupId) -> Option<Damage>;
    fn begin_verification(&self, group: GroupId);
    fn verify_index(&self, free_memory_bytes: u64, done: OnIndexVerdict);
    fn read(&self, group: GroupId, from: u64, to: u64, max_bytes: usize)
    -> BoxFuture<'_, io::Result<Vec<StoredEntry>>>;
    fn create_snapshot(&self, group: GroupId) -> BoxFuture<'_, io::Result<DynSnapshotWriter>>;
    fn newest_snapshot(&self, group: GroupId) -> io::Result<Option<(SnapshotMeta, DynSnapshotReader)>>;
}

/// The dyn-compatible form of [`SnapshotWriter`].
trait WriterObject: Send {
    fn write(&mut self, chunk: Bytes) -> BoxFuture<'_, io::Result<()>>;
    fn finish(self: Box<Self>, meta: SnapshotMeta) -> BoxFuture<'static, io::Result<()>>;
}

/// The dyn-compatible form of [`SnapshotReader`].
trait ReaderObject: Send {
    fn read(&mut self) -> BoxFuture<'_, io::Result<Option<Bytes>>>;
}

struct Erased<T>(T);

impl<L: LogStore> StoreObject for Erased<L> {
    fn load(&self, group: GroupId) -> io::Result<GroupLog> {
        self.0.load(group)
    }

    fn submit(&self, group: GroupId, change: LogChange, done: Done) {
        self.0.submit(group, change, done);
    }

    fn set_durability(&self, group: GroupId, durability: Durability) {
        self.0.set_durability(group, durability);
    }

    fn durability(&self, group: GroupId) -> Durability {
        self.0.durability(group)
    }

    fn synced(&self, group: GroupId) -> Option<LogId> {
        self.0.synced(group)
    }

    fn allow_newest_format(&self) {
        self.0.allow_newest_format();
    }

    fn is_writing_large(&self) -> bool {
        self.0.is_writing_large()
    }

    fn sync_time(&self) -> Duration {
        self.0.sync_time()
    }

    fn fault(&self) -> Option<DiskFault> {
        self.0.fault()
    }

    fn damage(&self, group: GroupId) -> Option<Damage> {
        self.0.damage(group)
    }

    fn begin_verification(&self, group: GroupId) {
        self.0.begin_verification(group);
    }

    fn verify_index(&self, free_memory_bytes: u64, done: OnIndexVerdict) {
        self.0.verify_index(free_memory_bytes, done);
    }

    fn read(
        &self,
        group: GroupId,
        from: u64,
        to: u64,
        max_bytes: usize,
    ) -> BoxFuture<'_, io::Result<Vec<StoredEntry>>> {
        Box::pin(self.0.read(group, from, to, max_bytes))
    }

    fn create_snapshot(&self, group: GroupId) -> BoxFuture<'_, io::Result<DynSnapshotWriter>> {
        let creating = self.0.create_snapshot(group);
        Box::pin(async { Ok(DynSnapshotWriter(Box::new(Erased(creating.await?)))) })
    }

    fn newest_snapshot(&self, group: GroupId) -> io::Result<Option<(SnapshotMeta, DynSnapshotReader)>> {
        let newest = self.0.newest_snapshot(group)?;
        Ok(newest.map(|(meta, reader)| (meta, DynSnapshotReader(Box::new(Erased(reader))))))
    }
}

impl<W: SnapshotWriter> WriterObject for Erased<W> {
    fn write(&mut self, chunk: Bytes) -> BoxFuture<'_, io::Result<()>> {
        Box::pin(self.0.write(chunk))
    }

    fn finish(self: Box<Self>, meta: SnapshotMeta) -> BoxFuture<'static, io::Result<()>> {
        Box::pin(self.0.finish(meta))
    }
}

impl<R: SnapshotReader> ReaderObject for Erased<R> {
    fn read(&mut self) -> BoxFuture<'_, io::Result<Option<Bytes>>> {
        Box::pin(self.0.read())
    }
}

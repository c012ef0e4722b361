//! What apply publishes about a shard's data. Other threads read it without the data lock, also during a slow command.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use commands::ModuleTable;
use parking_lot::{Mutex, RwLock};
use tokio::sync::Notify;
use tokio::sync::futures::Notified;

use super::importing::ImportStatus;
use super::progress::Progress;
use super::summary::Summary;
use crate::fence::Fence;
use crate::scripts::Functions;
use crate::state::data::Data;

/// If a key still exists this long after its expiry time, the leader proposes empty entries until removal has caught
/// up.
const REMOVAL_BEHIND_MS: u64 = 50;

/// Copies of values in the data, as of the last applied entry. Its locks are leaves.
pub struct Applied {
    index: AtomicU64,
    advanced: Notify,
    revision: AtomicU64,
    clock_ms: AtomicU64,
    data_bytes: AtomicU64,
    next_expiry_ms: AtomicU64,
    expires_actively: AtomicBool,
    serves_any: AtomicBool,
    has_feed: AtomicBool,
    functions: RwLock<Functions>,
    pub(super) summary: Mutex<Summary>,
    /// Apply holds parts of a batch's effects, and waits for the batch's last entry.
    pub(crate) has_pending_parts: Arc<AtomicBool>,
    pub(crate) progress: Progress,
    /// The status of an import into this shard.
    pub import: ImportStatus,
}

impl Applied {
    pub(super) fn new(fence: Fence) -> Self {
        Self {
            index: AtomicU64::new(0),
            advanced: Notify::new(),
            revision: AtomicU64::new(0),
            clock_ms: AtomicU64::new(0),
            data_bytes: AtomicU64::new(0),
            next_expiry_ms: AtomicU64::new(u64::MAX),
            expires_actively: AtomicBool::new(true),
            serves_any: AtomicBool::new(fence == Fence::All),
            has_feed: AtomicBool::new(false),
            functions: RwLock::default(),
            summary: Mutex::new(Summary::empty(fence)),
            has_pending_parts: Arc::default(),
            progress: Progress::default(),
            import: ImportStatus::default(),
        }
    }

    /// Copies the values. Apply calls this BEFORE it advances the index, and before any client gets a reply.
    pub(crate) fn publish(&self, data: &Data) {
        let next_expiry_ms = data.next_expiry_ms().filter(|_| data.import.is_none());
        self.summary.lock().update(data);
        self.revision.store(data.revision(), Ordering::Relaxed);
        self.clock_ms.store(data.clock_ms(), Ordering::Relaxed);
        self.data_bytes.store(data.allocated_bytes() as u64, Ordering::Relaxed);
        self.next_expiry_ms.store(next_expiry_ms.unwrap_or(u64::MAX), Ordering::Relaxed);
        self.expires_actively.store(data.expires_actively(), Ordering::Relaxed);
        self.serves_any.store(data.serves_any(), Ordering::Relaxed);
        self.has_feed.store(data.feed.is_some(), Ordering::Relaxed);
        self.import.is_incomplete.store(data.is_incomplete(), Ordering::Relaxed);
        self.import.is_importing.store(data.import.is_some(), Ordering::Relaxed);
    }

    pub(super) fn advance(&self, index: u64) {
        let before = self.index.swap(index, Ordering::Release);
        debug_assert!(before <= index, "the applied index falls from {before} to {index}");
        self.advanced.notify_waiters();
    }

    /// Completes when apply has published further entries.
    pub fn advanced(&self) -> Notified<'_> {
        self.advanced.notified()
    }

    /// The index of the last entry whose effects readers see.
    pub fn index(&self) -> u64 {
        self.index.load(Ordering::Acquire)
    }

    /// Waits until the entry at `index` is applied.
    pub(crate) async fn reaches(&self, index: u64) {
        loop {
            let advanced = self.advanced.notified();
            tokio::pin!(advanced);
            advanced.as_mut().enable();
            if self.index() >= index {
                return;
            }
            advanced.await;
        }
    }

    /// Whether active expiry is lagging: a key that expired a while ago still exists. The entries of ordinary writes
    /// then do not remove expired keys fast enough.
    pub(crate) fn is_removal_behind(&self, now_ms: u64) -> bool {
        self.next_expiry_ms.load(Ordering::Relaxed).saturating_add(REMOVAL_BEHIND_MS) <= now_ms
    }

    /// The keyspace's count of writes.
    #[inline]
    pub fn revision(&self) -> u64 {
        self.revision.load(Ordering::Relaxed)
    }

    /// The log clock: the time of the last applied entry, in ms since 1970.
    #[inline]
    pub fn clock_ms(&self) -> u64 {
        self.clock_ms.load(Ordering::Relaxed)
    }

    /// The bytes of all keys and values.
    #[inline]
    pub fn data_bytes(&self) -> u64 {
        self.data_bytes.load(Ordering::Relaxed)
    }

    /// The earliest expiry time of any key; `u64::MAX` if there is none.
    #[inline]
    pub(crate) fn next_expiry_ms(&self) -> u64 {
        self.next_expiry_ms.load(Ordering::Relaxed)
    }

    /// Whether entries remove expired keys. If not, the read that finds an expired key removes it.
    #[inline]
    pub fn expires_actively(&self) -> bool {
        self.expires_actively.load(Ordering::Relaxed)
    }

    /// Whether any slot is served.
    #[inline]
    pub fn serves_any(&self) -> bool {
        self.serves_any.load(Ordering::Relaxed)
    }

    /// Whether the change feed is on.
    #[inline]
    pub(crate) fn has_feed(&self) -> bool {
        self.has_feed.load(Ordering::Relaxed)
    }

    /// The summary of the data. It needs no data lock.
    pub fn summary(&self) -> Summary {
        self.summary.lock().clone()
    }

    /// The version of the functions that this replica has applied, and their modules.
    pub fn modules(&self) -> (u64, ModuleTable) {
        let functions = self.functions.read();
        (functions.version, functions.modules.table().clone())
    }

    /// The function libraries, search indexes and modules that this replica has applied.
    pub fn functions(&self) -> Functions {
        self.functions.read().clone()
    }

    /// The version of [`Self::functions`].
    pub fn functions_version(&self) -> u64 {
        self.functions.read().version
    }

    pub(crate) fn publish_modules(&self, functions: &Functions) {
        self.functions.write().clone_from(functions);
    }
}

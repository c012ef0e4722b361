//! What the coordinators of one node share.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use parking_lot::Mutex;
use shard::{Functions, TransactionId};
use tokio::sync::Semaphore;

use crate::group::Lines;
use crate::predictor::Predictor;

/// The most scripts that run on this node's proxy at once. Each has its own VM.
pub(crate) const SCRIPTS_MAX: usize = 64;
/// The most finished commits that wait for one shard. The shard forgets any others by itself.
const FINISHED_MAX: usize = 1024;

/// The node-wide state of transactions across shards.
pub struct TransactionState {
    /// How many transactions this node has coordinated to their end.
    pub completed: AtomicU64,
    /// How many attempts have ended in a conflict.
    pub conflicts: AtomicU64,
    /// How many prepared transactions this node has finished without their coordinator.
    pub recovered: AtomicU64,
    /// How many transactions have committed in a group with others.
    pub grouped: AtomicU64,
    /// How many attempts have ended because a reply to a script was mispredicted.
    pub mispredictions: AtomicU64,
    pub(crate) lines: Arc<Lines>,
    pub(crate) predictor: Predictor,
    pub(crate) scripts: Semaphore,
    /// The function libraries that a shard has sent last.
    pub(crate) functions: Mutex<Option<Functions>>,
    /// For each deciding shard: the commits that all participants have finished, and the time of the last FINISH. The
    /// next COMMIT on that shard carries them, which saves an entry.
    finished: Mutex<BTreeMap<u128, (Vec<TransactionId>, u64)>>,
}

impl Default for TransactionState {
    fn default() -> Self {
        Self {
            completed: AtomicU64::new(0),
            conflicts: AtomicU64::new(0),
            recovered: AtomicU64::new(0),
            grouped: AtomicU64::new(0),
            mispredictions: AtomicU64::new(0),
            lines: Arc::default(),
            predictor: Predictor::default(),
            scripts: Semaphore::new(SCRIPTS_MAX),
            functions: Mutex::default(),
            finished: Mutex::default(),
        }
    }
}

impl TransactionState {
    pub(crate) fn record_finished(&self, id: TransactionId, time_ms: u64) {
        let mut finished = self.finished.lock();
        let (ids, latest_ms) = finished.entry(id.deciding_shard).or_default();
        if ids.len() < FINISHED_MAX {
            ids.push(id);
            *latest_ms = time_ms.max(*latest_ms);
        }
    }

    pub(crate) fn take_finished(&self, deciding_shard: u128) -> (Vec<TransactionId>, u64) {
        self.finished.lock().remove(&deciding_shard).unwrap_or_default()
    }
}

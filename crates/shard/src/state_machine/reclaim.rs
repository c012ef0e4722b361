//! Frees large values on another thread, so that they do not delay apply.

use std::any::Any;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::mpsc;

use crate::shard::Shard;

/// Values that wait to be freed may take `headroom / PENDING_SHARE`. A single one may take more.
const PENDING_SHARE: u64 = 8;

/// Something to be freed, with the number of values or keys that INFO counts for it.
pub(super) struct Garbage {
    pub(super) what: Box<dyn Any + Send>,
    pub(super) objects: u64,
}

/// Frees large values on another thread.
#[derive(Clone)]
pub(super) struct Reclaim {
    pub(super) queue: mpsc::Sender<Garbage>,
    pub(super) shard: Arc<Shard>,
    /// The size of the values that wait to be freed.
    pub(super) pending_bytes: Arc<AtomicU64>,
}

/// Counts as pending until it is dropped.
struct Pending(Arc<AtomicU64>, u64);

impl Drop for Pending {
    fn drop(&mut self) {
        self.0.fetch_sub(self.1, Ordering::Relaxed);
    }
}

impl Reclaim {
    /// Whether no value waits to be freed.
    pub(super) fn is_idle(&self) -> bool {
        self.queue.capacity() == self.queue.max_capacity() && self.pending_bytes.load(Ordering::Relaxed) == 0
    }

    /// As [`Self::free`], but frees the values at once if earlier ones take too much of the headroom.
    pub(super) fn free_values(&self, objects: usize, bytes: u64, what: impl Any + Send) {
        let earlier_bytes = self.pending_bytes.fetch_add(bytes, Ordering::Relaxed);
        let garbage = (what, Pending(Arc::clone(&self.pending_bytes), bytes));
        let bytes_max = self.shard.limits.headroom.local_free_bytes() / PENDING_SHARE;
        if earlier_bytes == 0 || bytes == 0 || earlier_bytes + bytes <= bytes_max {
            self.free(objects, garbage);
        }
    }

    pub(super) fn free(&self, objects: usize, what: impl Any + Send) {
        let objects = objects as u64;
        // Add the count BEFORE the value is sent, because the other thread subtracts it.
        self.shard.stats.freeing.fetch_add(objects, Ordering::Relaxed);
        if let Err(error) = self.queue.try_send(Garbage { what: Box::new(what), objects }) {
            // The queue is full. Freeing the value on this thread keeps memory bounded.
            drop(error);
            self.shard.stats.freeing.fetch_sub(objects, Ordering::Relaxed);
        }
    }
}

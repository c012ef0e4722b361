//! Frees large values on another thread, so that they do not delay apply.

use std::any::Any;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use tokio::sync::mpsc;

use crate::shard::Shard;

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
}

impl Reclaim {
    /// Whether no value waits to be freed.
    pub(super) fn is_idle(&self) -> bool {
        self.queue.capacity() == self.queue.max_capacity()
    }

    pub(super) fn free(&self, objects: usize, what: impl Any + Send) {
        let objects = objects as u64;
        // Add the count BEFORE the value is sent, because the other thread subtracts it.
        self.shard.freeing.fetch_add(objects, Ordering::Relaxed);
        if let Err(error) = self.queue.try_send(Garbage { what: Box::new(what), objects }) {
            // The queue is full. Freeing the value on this thread keeps memory bounded.
            drop(error);
            self.shard.freeing.fetch_sub(objects, Ordering::Relaxed);
        }
    }
}

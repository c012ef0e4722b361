//! What a shard does at its memory limit: connections reserve room for commands that add data, and evictions are proposed.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::Shard;
use crate::batch::Batch;
use crate::memory::{EMPTY_BYTES, Room};

impl Shard {
    /// What is compared with `maxmemory`: the data, and what a shard takes without any.
    pub fn used_bytes(&self) -> u64 {
        self.data_bytes.load(Ordering::Relaxed) + EMPTY_BYTES
    }

    /// Whether evictions can be proposed at the moment.
    pub(crate) fn takes_evictions(&self) -> bool {
        let open = self.open.lock();
        open.evictions.is_none() && open.held.is_empty() && !open.paused
    }

    /// CONFIG RESETSTAT.
    pub fn reset_stats(&self) {
        let counters =
            [&self.expired, &self.expired_fields, &self.freed, &self.popped_for_nobody, &self.memory.evicted];
        for counter in counters {
            counter.store(0, Ordering::Relaxed);
        }
    }

    /// Proposes evictions, before everything in the open batch.
    pub(crate) fn propose_evictions(&self, evictions: Batch) {
        self.open.lock().evictions = Some(evictions);
        self.due.notify_one();
    }
}

/// What a connection has reserved for commands that have no reply yet.
#[derive(Default)]
pub struct Reserved {
    shard: Option<Arc<Shard>>,
    bytes: u64,
}

impl Reserved {
    /// Asks whether a command of this length may add data, and reserves room for it. `used_before` is set once the
    /// command's wait has timed out: it is [`crate::MemoryGauge::used_bytes`] from when the wait began.
    pub fn ask(&mut self, shard: &Arc<Shard>, bytes: usize, used_before: Option<u64>) -> Room {
        if self.shard.as_ref().is_none_or(|known| !Arc::ptr_eq(known, shard)) {
            self.release();
            self.shard = Some(Arc::clone(shard));
        }
        let bytes = bytes as u64;
        let room = shard.memory.ask(bytes, used_before);
        match room {
            Room::Yes => self.bytes += bytes,
            // Without other entries, nobody would notice that something has to be evicted.
            Room::Soon => shard.due.notify_one(),
            Room::No => (),
        }
        room
    }

    /// Whether anything is reserved.
    pub fn is_any(&self) -> bool {
        self.shard.is_some()
    }

    /// Called when all commands have their replies.
    pub fn release(&mut self) {
        let Some(shard) = self.shard.take() else { return };
        let bytes = std::mem::take(&mut self.bytes);
        shard.memory.release(bytes);
    }
}

impl Drop for Reserved {
    fn drop(&mut self) {
        self.release();
    }
}

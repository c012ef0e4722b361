//! Enforces a shard's memory limit: connections reserve memory for commands that add data, and the leader proposes
//! evictions.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use raft::Clock;

use super::{Batches, HOLD_MAX_NS, STALLED_AFTER_NS, Shard};
use crate::batch::Batch;
use crate::limits::memory::{Admission, EMPTY_BYTES};
use crate::refusals::{NODE_OOM, OOM, WriteRefusal};

/// A command that waits for memory checks again at least this often.
const ASK_EVERY: Duration = Duration::from_millis(10);
/// If the log works but no memory is freed for this long, a waiting command assumes that nothing can be evicted. This
/// is longer than `STALLED_AFTER_NS`, so a stalled disk is reported first.
const NO_PROGRESS_MAX_NS: u64 = 2 * STALLED_AFTER_NS;
/// How often a node holds a command in flight: as input, in the entry, in buffers of the log or the network, and as a value.
const COPIES_IN_FLIGHT: u64 = 4;

impl Shard {
    /// The usage that is always compared with `maxmemory`: the data, plus the memory of an empty shard.
    pub fn used_bytes(&self) -> u64 {
        self.applied.data_bytes() + EMPTY_BYTES
    }

    /// Resets the shard's counters, for CONFIG RESETSTAT.
    pub fn reset_stats(&self) {
        self.stats.reset();
        self.limits.memory.evicted.store(0, Ordering::Relaxed);
    }
}

impl Batches {
    /// Whether evictions can be proposed at the moment.
    pub(crate) fn takes_evictions(&self) -> bool {
        let open = self.open.lock();
        open.evictions.is_none() && open.held.iter().all(Batch::had_roll_call) && !open.paused
    }

    /// Proposes evictions, ahead of the open batch.
    pub(crate) fn propose_evictions(&self, evictions: Batch) {
        self.open.lock().evictions = Some(evictions);
        self.due.notify_one();
    }
}

/// The memory that a connection has reserved for commands that have no reply yet.
#[derive(Default)]
pub struct MemoryReservation {
    shard: Option<Arc<Shard>>,
    /// What is reserved below `maxmemory`.
    bytes: u64,
    /// What is reserved of the headroom.
    headroom_bytes: u64,
    /// What a command is known to add beyond its length.
    growth_bytes: u64,
    /// Whether the headroom was too small for the last command.
    lacks_headroom: bool,
}

impl MemoryReservation {
    /// Creates an empty reservation for a command that is known to add `growth_bytes` beyond its length.
    pub fn with_growth(growth_bytes: u64) -> Self {
        Self { shard: None, bytes: 0, headroom_bytes: 0, growth_bytes, lacks_headroom: false }
    }

    /// The error for the command that has got [`Admission::No`].
    pub fn refusal(&self) -> &'static str {
        if self.lacks_headroom { NODE_OOM } else { OOM }
    }

    /// Reserves the most that a command may add, if that fits easily below `maxmemory` and into the headroom.
    pub fn reserve_if_ample(&mut self, shard: &Arc<Shard>, bytes: u64) -> bool {
        if !shard.limits.headroom.reserve_if_ample(bytes) {
            return false;
        }
        let fits = shard.limits.memory.reserve_if_ample(bytes);
        if fits {
            self.add(shard, bytes, bytes);
        } else {
            shard.limits.headroom.release(bytes);
        }
        fits
    }

    /// Reserves the most that search indexes need for a write of this length, if that fits easily into the headroom.
    /// Indexes do not count towards `maxmemory`.
    pub fn reserve_for_indexes(&mut self, shard: &Arc<Shard>, length: usize) -> bool {
        self.reserve_for_worst_case(shard, shard.limits.headroom.index_bytes_max(length))
    }

    /// Reserves what values may add by changing their encoding, if that fits below `maxmemory` and into the headroom.
    pub fn reserve_for_conversions(&mut self, shard: &Arc<Shard>, bytes: u64) -> bool {
        if bytes == 0 || !shard.limits.memory.is_limited() {
            return self.reserve_for_worst_case(shard, bytes);
        }
        let fits = self.reserve_for_worst_case(shard, bytes) && shard.limits.memory.reserve_for_worst_case(bytes);
        if fits {
            self.add(shard, bytes, 0);
        }
        fits
    }

    /// Reserves headroom that a write rarely needs, if that fits easily.
    pub fn reserve_for_worst_case(&mut self, shard: &Arc<Shard>, bytes: u64) -> bool {
        match bytes {
            0 => (),
            bytes if shard.limits.headroom.reserve_for_worst_case(bytes) => self.add(shard, 0, bytes),
            _ => return false,
        }
        true
    }

    /// Asks whether a command of this length may add data, and reserves memory for it.
    pub fn ask(&mut self, shard: &Arc<Shard>, bytes: usize) -> Admission {
        self.reserve(shard, bytes as u64, false)
    }

    /// Waits for memory for a command of this length, and reserves it. Gives up when nothing can be evicted. Returns
    /// [`Admission::Soon`] only if the shard stops accepting writes, or if `is_cancelled` returns true. The reservation
    /// must be empty before the call.
    ///
    /// # Errors
    /// If the log cannot commit evictions. The error is the reply that any write to such a shard gets.
    pub async fn wait(
        &mut self,
        shard: &Arc<Shard>,
        bytes: usize,
        clock: &impl Clock,
        holds_lease: impl Fn() -> bool,
        is_cancelled: impl Fn() -> bool,
    ) -> Result<Admission, WriteRefusal> {
        let began_ns = clock.monotonic_ns();
        let (mut claim, mut used, mut progress_ns) = (None, shard.limits.memory.used_bytes(), began_ns);
        while shard.refusal().is_none() && !is_cancelled() {
            claim = claim.or_else(|| shard.limits.memory.claim(bytes as u64 + self.growth_bytes));
            let changed = shard.limits.memory.changed();
            let admission = self.reserve(shard, bytes as u64, claim.is_some());
            if admission != Admission::Soon {
                return Ok(admission);
            }
            let now_ns = clock.monotonic_ns();
            if std::mem::replace(&mut used, shard.limits.memory.used_bytes()) > used {
                progress_ns = now_ns;
            }
            if shard.role.is_closing() {
                return Err(WriteRefusal::NoReplicas);
            }
            if now_ns.saturating_sub(began_ns) > HOLD_MAX_NS && !shard.batches.may_free_capacity(now_ns) {
                return Err(if holds_lease() { WriteRefusal::Stalled } else { WriteRefusal::NoReplicas });
            }
            if now_ns.saturating_sub(progress_ns) > NO_PROGRESS_MAX_NS {
                return Ok(Admission::No);
            }
            // Wake the sealer: the evictor runs only after an entry, and there may be no other entries.
            shard.batches.due.notify_one();
            // Ignore the result: the loop checks again after a notification and after a timeout alike.
            let _ = tokio::time::timeout(ASK_EVERY, changed).await;
        }
        Ok(Admission::Soon)
    }

    fn reserve(&mut self, shard: &Arc<Shard>, length: u64, has_claim: bool) -> Admission {
        let bytes = length + self.growth_bytes;
        let headroom_bytes = length * COPIES_IN_FLIGHT + self.growth_bytes;
        let admission = shard.limits.headroom.ask(headroom_bytes);
        self.lacks_headroom = admission != Admission::Yes;
        if self.lacks_headroom {
            return admission;
        }
        let admission = shard.limits.memory.ask(bytes, has_claim);
        if admission == Admission::Yes {
            self.add(shard, bytes, headroom_bytes);
        } else {
            shard.limits.headroom.release(headroom_bytes);
        }
        admission
    }

    fn add(&mut self, shard: &Arc<Shard>, bytes: u64, headroom_bytes: u64) {
        if self.shard.as_ref().is_none_or(|known| !Arc::ptr_eq(known, shard)) {
            self.release();
            self.shard = Some(Arc::clone(shard));
        }
        self.bytes += bytes;
        self.headroom_bytes += headroom_bytes;
    }

    /// Whether anything is reserved.
    pub fn is_any(&self) -> bool {
        self.shard.is_some()
    }

    /// Releases the reservation. Called when all commands have their replies.
    pub fn release(&mut self) {
        let Some(shard) = self.shard.take() else { return };
        let bytes = std::mem::take(&mut self.bytes);
        shard.limits.headroom.release(std::mem::take(&mut self.headroom_bytes));
        shard.limits.memory.release(bytes);
    }
}

impl Drop for MemoryReservation {
    fn drop(&mut self) {
        self.release();
    }
}

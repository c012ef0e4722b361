//! Keeps a shard within `maxmemory-resident`, and makes the values resident that reads have loaded.
//!
//! The apply thread does this after each job, so writes wait while the disk is behind. A step holds the data lock only
//! to encode a few values. The store is written after that.

use std::sync::atomic::Ordering;
use std::time::Duration;

use keyspace::{Keyspace, Spill, Spilled, Sweep};
use parking_lot::RwLockWriteGuard;
use tokio::time::{Instant, timeout};

use crate::limits::node_memory::NodeMemory;
use crate::limits::thrashing::CatchUp;
use crate::limits::tiering::{Residency, Tiering};
use crate::shard::{ServingState, Shard};

/// The most steps between two jobs.
const STEPS_MAX: usize = 256;
/// How often an idle shard with cold values looks for work.
const POLL_EVERY: Duration = Duration::from_millis(250);
/// The node keeps `limit / FREE_SHARE` of its memory free, and more while writes copy what frozen views hold.
const FREE_SHARE: u64 = 8;
const FREE_SHARE_WITH_VIEWS: u64 = 2;
/// With a low limit it still keeps this much free for large writes, or that share of its memory if it is less.
const FREE_BYTES_MIN: u64 = 32 << 20;
/// How often a node that may be short of memory is measured.
const MEASURE_EVERY: Duration = Duration::from_millis(5);
/// A shard that had nothing to spill tries again after this time, or when it has grown by `limit / GROWTH_SHARE`.
const EXHAUSTED_FOR: Duration = Duration::from_secs(1);
const GROWTH_SHARE: u64 = 64;
/// A job spills before its end when it has added `limit / JOB_SHARE` to the resident data, and at least `JOB_BYTES_MIN`.
const JOB_SHARE: u64 = 8;
const JOB_BYTES_MIN: u64 = 16 << 20;
const JOB_BYTES_WHILE_SHORT: u64 = 4 << 20;

#[derive(Default)]
pub(crate) struct Spiller {
    sweep: Sweep,
    /// When the shard had nothing to spill, and its resident size then.
    exhausted: Option<(Instant, u64)>,
    measured: Option<Instant>,
    is_tiered: bool,
    has_more_work: bool,
}

impl Spiller {
    /// Prepares the keyspace before the first job.
    pub(super) fn begin(&mut self, shard: &Shard) {
        let tiering = &shard.limits.residency.node;
        self.is_tiered = tiering.is_needed();
        if self.is_tiered {
            tiering.fit_to(&shard.stats.node.memory);
            shard.data.blocking().write().begin_tiering();
        }
    }

    /// Waits until [`Self::run`] may have work.
    pub(super) async fn due(&self, residency: &Residency) {
        match (self.has_more_work, self.is_tiered) {
            (true, _) => tokio::task::yield_now().await,
            (false, true) => drop(timeout(POLL_EVERY, residency.woken()).await),
            (false, false) => residency.woken().await,
        }
    }

    /// No entry may be applied meanwhile.
    pub(super) fn run(&mut self, shard: &Shard, now_ms: impl Fn() -> u64) {
        let residency = &shard.limits.residency;
        self.is_tiered |= residency.node.is_needed();
        let Some(spill) = residency.node.spill().filter(|_| self.is_tiered) else { return };
        renew_limit(shard, shard.applied.data_bytes());
        let lock = shard.data.blocking();
        let has_loaded = |keyspace: &Keyspace| keyspace.loaded_bytes() > 0 || !keyspace.is_tiered();
        if has_loaded(&lock.read()) {
            let mut data = lock.write();
            data.begin_tiering();
            residency.record((data.resident_bytes() - data.loaded_bytes()) as u64);
            // Reads may load faster than this thread spills.
            if residency.node.is_overrun() { drop(data.take_loaded()) } else { data.keep_loaded() }
        }
        residency.record_following(shard.role.serving_state() == ServingState::Following);
        residency.record(lock.read().resident_bytes() as u64);
        shard.limits.headroom.record_cold(lock.read().cold_bytes() as u64);
        self.maybe_measure(&residency.node, &shard.stats.node.memory);
        let has_more = self.give_way(residency, spill, |step| {
            let mut data = lock.write();
            let done = step(&mut data.keyspace, now_ms());
            RwLockWriteGuard::unlock_fair(data);
            shard.data.wake_readers();
            done
        });
        shard.limits.headroom.record_cold(lock.read().cold_bytes() as u64);
        shard.stats.node.memory.record_large_cold(&spill.large);
        self.has_more_work = residency.node.flush() && (spill.store.compact() || has_more);
    }

    /// Lowers the limit while the node is short of memory.
    fn maybe_measure(&mut self, tiering: &Tiering, memory: &NodeMemory) {
        let has_views = memory.has_lasting_views();
        let wanted_bytes = wanted_free_bytes(tiering, memory);
        // The copies that views cause do not show in the size of the data.
        let may_be_short = has_views || tiering.is_short() || memory.free_bytes() < wanted_bytes;
        if may_be_short && self.is_time_to_measure() {
            let free_bytes = memory.measure().map_or(i64::MAX, |sample| sample.free_bytes);
            tiering.record_spare(free_bytes.saturating_sub_unsigned(wanted_bytes));
        }
        self.sweep.skips_shared = has_views && tiering.is_short();
    }

    /// Returns true at most once in [`MEASURE_EVERY`].
    fn is_time_to_measure(&mut self) -> bool {
        let is_due = self.measured.is_none_or(|at| at.elapsed() >= MEASURE_EVERY);
        if is_due {
            self.measured = Some(Instant::now());
        }
        is_due
    }

    /// Spills under the caller's lock, if the running job has made much data resident.
    pub(super) fn run_within_job(&mut self, shard: &Shard, keyspace: &mut Keyspace) {
        let residency = &shard.limits.residency;
        let limit_bytes = residency.node.limit_bytes();
        let grown_bytes = (keyspace.resident_bytes() as u64).saturating_sub(residency.bytes());
        let grown_bytes_max = match residency.node.is_short() {
            true => JOB_BYTES_WHILE_SHORT,
            false => (limit_bytes / JOB_SHARE).max(JOB_BYTES_MIN),
        };
        let has_grown = limit_bytes > 0 && grown_bytes > grown_bytes_max;
        let Some(spill) = residency.node.spill().filter(|_| has_grown) else { return };
        keyspace.keep_loaded();
        renew_limit(shard, keyspace.allocated_bytes() as u64);
        residency.record(keyspace.resident_bytes() as u64);
        record_allocated(&residency.node, &shard.stats.node.memory);
        for _ in 0..STEPS_MAX {
            if !self.give_way(residency, spill, |step| step(keyspace, keyspace.clock_ms())) {
                break;
            }
        }
    }

    /// Spills keys of a snapshot that is being read.
    pub(crate) fn run_while_loading(&mut self, shard: &Shard, reader: &mut rdb::SnapshotReader) {
        let (residency, memory) = (&shard.limits.residency, &shard.stats.node.memory);
        let measures = self.is_time_to_measure();
        if measures {
            detect_exceeded_memory(&residency.node, memory);
        }
        residency.node.fit_to(memory);
        let Some(spill) = residency.node.spill().filter(|_| residency.node.limit_bytes() > 0) else { return };
        // First the key that is being read, which may be a queue of any length.
        let unfinished_bytes = reader.spill_unfinished(residency.node.is_over().then_some(&*spill.store));
        let Some(keyspace) = reader.keyspace_mut() else { return };
        keyspace.begin_tiering();
        residency.node.flush();
        residency.record((keyspace.resident_bytes() + unfinished_bytes) as u64);
        if measures {
            record_allocated(&residency.node, memory);
        }
        self.give_way(residency, spill, |step| {
            let (spilled, resident_bytes) = step(keyspace, keyspace.clock_ms());
            (spilled, resident_bytes + unfinished_bytes)
        });
    }

    /// Takes steps for as long as it is this shard's turn. `with_keyspace` runs one. Returns whether more are needed.
    fn give_way(
        &mut self,
        residency: &Residency,
        spill: &Spill,
        mut with_keyspace: impl FnMut(&mut dyn FnMut(&mut Keyspace, u64) -> (Spilled, usize)) -> (Spilled, usize),
    ) -> bool {
        let grown_bytes = residency.node.limit_bytes() / GROWTH_SHARE;
        self.exhausted.take_if(|(at, bytes)| at.elapsed() >= EXHAUSTED_FOR || residency.bytes() > *bytes + grown_bytes);
        residency.record_exhausted(self.exhausted.is_some());
        for _ in 0..STEPS_MAX {
            if !residency.must_give_way() {
                return false;
            }
            let (spilled, resident_bytes) = with_keyspace(&mut |keyspace, now_ms| {
                (keyspace.spill_some(&mut self.sweep, spill, now_ms), keyspace.resident_bytes())
            });
            residency.record_after_spill(resident_bytes as u64);
            match spilled {
                _ if !residency.node.flush() => return false,
                // The search must not hold up the next job, unless that could exhaust the memory.
                Spilled::Little if !residency.node.is_short() => break,
                Spilled::Little | Spilled::Enough => (),
                Spilled::Nothing => {
                    self.exhausted = Some((Instant::now(), resident_bytes as u64));
                    residency.record_exhausted(true);
                }
            }
        }
        true
    }
}

/// Sets the node's limit, which is higher while a shard thrashes as it catches up.
fn renew_limit(shard: &Shard, data_bytes: u64) {
    let residency = &shard.limits.residency;
    match shard.role.serving_state() {
        _ if !shard.health.is_warm.load(Ordering::Relaxed) => residency.watch_catch_up(CatchUp::Replay { data_bytes }),
        ServingState::Leaderless => residency.watch_catch_up(CatchUp::Takeover),
        ServingState::Following if residency.is_behind() => residency.watch_catch_up(CatchUp::Backlog),
        _ => residency.end_catch_up(),
    }
    residency.node.fit_to(&shard.stats.node.memory);
}

/// How much memory the node keeps free.
fn wanted_free_bytes(tiering: &Tiering, memory: &NodeMemory) -> u64 {
    let share = if memory.has_lasting_views() { FREE_SHARE_WITH_VIEWS } else { FREE_SHARE };
    let for_writes = (tiering.limit_bytes() / share).max(FREE_BYTES_MIN.min(memory.limit_bytes() / FREE_SHARE));
    for_writes + memory.large_cold_bytes()
}

/// Lets a node without a limit spill, once a snapshot has filled its memory.
fn detect_exceeded_memory(tiering: &Tiering, memory: &NodeMemory) {
    if tiering.limit_bytes() == 0 && memory.measure_allocated().is_some_and(|sample| sample.spare_bytes() < 0) {
        tracing::warn!("a snapshot exceeds the memory, so a part of it goes to the disk: set maxmemory-resident");
        tiering.record_exceeded_memory();
    }
}

/// Like [`Spiller::maybe_measure`], in the middle of a job.
fn record_allocated(tiering: &Tiering, memory: &NodeMemory) {
    if let Some(sample) = memory.measure_allocated() {
        tiering.record_spare(sample.free_bytes.saturating_sub_unsigned(wanted_free_bytes(tiering, memory)));
    }
}

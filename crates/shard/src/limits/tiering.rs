//! `maxmemory-resident`: the limit of the data that all shards of a node keep in memory, and which shard gives way.
//!
//! Followers give way before leaders, because they serve few reads. A follower that slows its leader down counts as a
//! leader (`flow_control.rs`). Among equals, the shard with the most resident data gives way. A shard spills on its own
//! apply thread (`state_machine/spiller.rs`), so the others only wake it.
//!
//! A node that is short of memory keeps less than its limit. That happens while a snapshot holds on to the values that
//! were resident at its start.
//!
//! Without the limit a node spills only what its memory cannot hold, and only if it has got more data than that: under
//! an earlier limit, in its previous process, or from a snapshot. Until it has started it keeps less, because the
//! commands in its log were admitted with the memory that the earlier limit left free.
//!
//! While a shard thrashes as it catches up (`thrashing.rs`), the node may fill half its memory, whatever the limit.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use keyspace::{Spill, SpillStats, SpillStore};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::flow_control::WriteQuota;
use super::load_timeout::LoadTimer;
use super::node_memory::NodeMemory;
use super::thrashing::{CatchUp, ThrashDetector};

/// Beyond `limit + limit / OVERRUN_SHARE` every shard gives way, so that its writes slow down.
const OVERRUN_SHARE: u64 = 16;
/// A follower keeps `limit / FOLLOWER_SHARE` for the keys that its leader writes most.
const FOLLOWER_SHARE: u64 = 16;
/// A node that is short of memory still keeps `limit / KEPT_SHARE` of its data there.
const KEPT_SHARE: u64 = 8;
/// A node without a limit starts with `memory / STARTING_SHARE`. With less, a replay would load hot values again and again.
const STARTING_SHARE: u64 = 4;
/// A transaction may load this much for each ms of `cold-load-timeout`, and at least the largest cold value. The
/// rate is that of a busy node under an rlimit, which spills as much as it loads and unmaps what it frees.
const LOADED_BYTES_PER_MS: u64 = 20_000;
const TRANSACTION_LOAD_BYTES_MIN: u64 = 32 << 20;

/// What the shards of a node share.
#[derive(Default)]
pub struct Tiering {
    spill: OnceLock<Spill>,
    /// `maxmemory-resident`; 0 means no limit.
    configured_bytes: AtomicU64,
    /// The limit that applies; see [`Tiering::fit_to`].
    limit_bytes: AtomicU64,
    /// `cold-load-timeout`.
    load_timeout_ms: AtomicU64,
    resident_bytes: AtomicU64,
    /// By how much the lack of memory lowers the limit.
    shortage_bytes: AtomicU64,
    /// See [`Tiering::is_short`].
    is_short: AtomicBool,
    /// The data may exceed the memory, even if no value is cold yet.
    may_exceed_memory: AtomicBool,
    /// See [`Tiering::record_started`].
    has_started: AtomicBool,
    /// How many shards thrash as they catch up.
    thrashing_count: AtomicU64,
    /// The last flush of the store has failed.
    is_failing: AtomicBool,
    /// How many reads of clients have found a cold value.
    pub cold_hit_count: AtomicU64,
    shares: Mutex<Vec<Weak<Share>>>,
}

#[derive(Default)]
struct Share {
    resident_bytes: AtomicU64,
    follows: AtomicBool,
    /// The follower sets a quota for its leader.
    sets_quota: AtomicBool,
    /// See [`WriteQuota::is_behind`].
    is_behind: AtomicBool,
    is_thrashing: AtomicBool,
    /// The shard has nothing to spill.
    is_exhausted: AtomicBool,
    wake: Notify,
}

impl Tiering {
    /// Sets where values are spilled. Without a store, the limit has no effect.
    pub fn set_store(&self, store: Arc<dyn SpillStore>) {
        self.may_exceed_memory.store(store.was_in_use(), Relaxed);
        assert!(self.spill.set(rdb::spill_to(store)).is_ok(), "a node has one store");
    }

    /// Sets `maxmemory-resident`.
    pub fn set_limit(&self, bytes: u64) {
        if self.spill.get().is_some() && self.configured_bytes.swap(bytes, Relaxed) != bytes {
            // Only `fit_to` knows whether the node can do without a limit.
            if bytes > 0 {
                self.limit_bytes.store(bytes, Relaxed);
            }
            self.shares.lock().iter().filter_map(Weak::upgrade).for_each(|share| share.wake.notify_one());
        }
    }

    /// Sets `cold-load-timeout`.
    pub fn set_load_timeout(&self, timeout_ms: u64) {
        self.load_timeout_ms.store(timeout_ms, Relaxed);
    }

    /// How much of whole values a transaction may load; `None` without `cold-load-timeout`.
    pub fn transaction_load_bytes_max(&self) -> Option<u64> {
        let timeout_ms = self.load_timeout_ms.load(Relaxed);
        (timeout_ms > 0).then(|| (timeout_ms * LOADED_BYTES_PER_MS).max(TRANSACTION_LOAD_BYTES_MIN))
    }

    /// The timer for the next write, transaction or script.
    pub fn load_timer(&self) -> LoadTimer {
        let timeout_ms = if self.limit_bytes() > 0 { self.load_timeout_ms.load(Relaxed) } else { 0 };
        LoadTimer::new(Duration::from_millis(timeout_ms))
    }

    /// The size of the largest cold value, rounded up to whole megabytes.
    pub fn largest_cold_bytes(&self) -> usize {
        self.spill.get().map_or(0, |spill| spill.large.largest_bytes() + (1 << 20))
    }

    /// Lets a node without a limit spill from now on.
    pub(crate) fn record_exceeded_memory(&self) {
        self.may_exceed_memory.store(self.spill.get().is_some(), Relaxed);
    }

    /// Records that the node has replayed its logs, and has caught up.
    pub fn record_started(&self) {
        self.has_started.store(true, Relaxed);
    }

    /// Whether the node may have to spill, now or when its data grows.
    pub(crate) fn is_needed(&self) -> bool {
        self.limit_bytes() > 0 || self.may_exceed_memory.load(Relaxed)
    }

    /// Keeps the limit within the node's memory. That also holds without `maxmemory-resident`, if the data may not fit.
    pub(crate) fn fit_to(&self, memory: &NodeMemory) {
        let may_exceed = self.may_exceed_memory.load(Relaxed);
        let bytes = match (self.configured_bytes.load(Relaxed), memory.limit_bytes()) {
            (0, memory_bytes) if may_exceed && !self.has_started.load(Relaxed) => memory_bytes / STARTING_SHARE,
            (0, memory_bytes) if may_exceed || memory.cold_bytes() > 0 => memory_bytes,
            (bytes, memory_bytes @ 1..) if bytes >= memory_bytes => memory_bytes / 2,
            (bytes, _) => bytes,
        };
        let least_bytes =
            if bytes > 0 && self.thrashing_count.load(Relaxed) > 0 { memory.limit_bytes() / 2 } else { 0 };
        self.limit_bytes.store(bytes.max(least_bytes), Relaxed);
    }

    /// The limit; 0 if there is none.
    #[inline]
    pub fn limit_bytes(&self) -> u64 {
        self.limit_bytes.load(Relaxed)
    }

    /// How much memory further data of this size would take on this node.
    pub fn memory_for(&self, bytes: u64) -> u64 {
        match self.limit_bytes() {
            0 => bytes,
            limit_bytes => bytes.min(limit_bytes.saturating_sub(self.resident_bytes.load(Relaxed))),
        }
    }

    /// The size and the counters of the store.
    pub fn stats(&self) -> SpillStats {
        self.spill.get().map(|spill| spill.store.stats()).unwrap_or_default()
    }

    /// Whether the data exceeds the limit, and the store cannot be written.
    pub fn is_stuck(&self) -> bool {
        self.is_failing.load(Relaxed) && self.is_over()
    }

    pub(crate) fn spill(&self) -> Option<&Spill> {
        self.spill.get()
    }

    /// Flushes the store, and returns whether that has worked.
    pub(crate) fn flush(&self) -> bool {
        let is_flushed = self.spill.get().is_none_or(|spill| spill.store.flush());
        self.is_failing.store(!is_flushed, Relaxed);
        is_flushed
    }

    /// Whether a lack of memory lowers the limit, or would if the data were within it.
    pub(crate) fn is_short(&self) -> bool {
        self.is_short.load(Relaxed)
    }

    /// Records how much more free memory the node has than it wants. Negative if it has less.
    pub(crate) fn record_spare(&self, spare_bytes: i64) {
        let limit_bytes = self.limit_bytes();
        let room_bytes = self.resident_bytes.load(Relaxed).saturating_add_signed(spare_bytes);
        let kept_bytes = room_bytes.clamp(limit_bytes / KEPT_SHARE, limit_bytes);
        self.shortage_bytes.store(limit_bytes - kept_bytes, Relaxed);
        self.is_short.store(spare_bytes < 0 || kept_bytes < limit_bytes, Relaxed);
    }

    /// Whether the data exceeds the limit.
    pub(crate) fn is_over(&self) -> bool {
        self.excess_bytes() > 0
    }

    /// Whether the data is well beyond the limit.
    pub(crate) fn is_overrun(&self) -> bool {
        self.excess_bytes() > self.limit_bytes() / OVERRUN_SHARE
    }

    fn excess_bytes(&self) -> u64 {
        match self.limit_bytes() {
            0 => 0,
            limit => (self.resident_bytes.load(Relaxed) + self.shortage_bytes.load(Relaxed)).saturating_sub(limit),
        }
    }

    /// The shard that should spill next.
    fn next_to_give_way(&self) -> Option<Arc<Share>> {
        let rank = |share: &Arc<Share>| {
            let bytes = share.resident_bytes.load(Relaxed);
            let is_first =
                share.follows.load(Relaxed) && !share.sets_quota.load(Relaxed) && !share.is_thrashing.load(Relaxed);
            (is_first && bytes > self.limit_bytes() / FOLLOWER_SHARE, bytes)
        };
        let shares = self.shares.lock();
        shares.iter().filter_map(Weak::upgrade).filter(|share| !share.is_exhausted.load(Relaxed)).max_by_key(rank)
    }
}

/// One shard's part of the node's resident data.
pub struct Residency {
    pub(crate) node: Arc<Tiering>,
    share: Arc<Share>,
    thrashing: Mutex<ThrashDetector>,
}

impl Residency {
    pub(crate) fn new(node: Arc<Tiering>) -> Self {
        let share = Arc::<Share>::default();
        let mut shares = node.shares.lock();
        shares.retain(|share| share.strong_count() > 0);
        shares.push(Arc::downgrade(&share));
        drop(shares);
        Self { node, share, thrashing: Mutex::default() }
    }

    /// How much of the shard's data is in memory.
    pub(crate) fn bytes(&self) -> u64 {
        self.share.resident_bytes.load(Relaxed)
    }

    /// Makes the apply thread look for work, such as values that reads have loaded.
    pub fn wake(&self) {
        self.share.wake.notify_one();
    }

    pub(crate) async fn woken(&self) {
        self.share.wake.notified().await;
    }

    /// Records how much of the shard's data is in memory. Returns whether the node exceeds its limit.
    #[inline]
    pub(crate) fn record(&self, bytes: u64) -> bool {
        let change = bytes.wrapping_sub(self.share.resident_bytes.swap(bytes, Relaxed));
        if change != 0 {
            self.node.resident_bytes.fetch_add(change, Relaxed);
        }
        self.node.is_over()
    }

    /// Records whether another replica leads. Without a leader, this one may have to catch up in order to take over.
    pub(crate) fn record_following(&self, follows: bool) {
        self.share.follows.store(follows, Relaxed);
    }

    /// Records how this follower limits the writes of its leader.
    pub(crate) fn record_quota(&self, quota: WriteQuota) {
        self.share.sets_quota.store(quota.bytes.is_some(), Relaxed);
        self.share.is_behind.store(quota.is_behind, Relaxed);
    }

    pub(crate) fn is_behind(&self) -> bool {
        self.share.is_behind.load(Relaxed)
    }

    /// Records the size after a step of spilling.
    pub(crate) fn record_after_spill(&self, bytes: u64) {
        self.thrashing.lock().record_spilled(self.bytes().saturating_sub(bytes));
        self.record(bytes);
    }

    /// Looks for thrashing in a shard that is still catching up. [`Tiering::fit_to`] must follow.
    pub(crate) fn watch_catch_up(&self, catch_up: CatchUp) {
        let is_thrashing = self.thrashing.lock().is_thrashing(catch_up, self.node.stats(), Instant::now());
        if is_thrashing && !self.share.is_thrashing.swap(true, Relaxed) {
            self.node.thrashing_count.fetch_add(1, Relaxed);
            tracing::warn!(
                "the values that the log writes exceed maxmemory-resident: until it has caught up, this node may fill \
                 half its memory"
            );
        }
    }

    /// Records that the shard has caught up.
    pub(crate) fn end_catch_up(&self) {
        *self.thrashing.lock() = ThrashDetector::default();
        if self.share.is_thrashing.swap(false, Relaxed) {
            self.node.thrashing_count.fetch_sub(1, Relaxed);
        }
    }

    pub(crate) fn record_exhausted(&self, is_exhausted: bool) {
        self.share.is_exhausted.store(is_exhausted, Relaxed);
    }

    /// Whether this shard has to spill now. If it is another one's turn, that is woken.
    pub(crate) fn must_give_way(&self) -> bool {
        let Some(next) = self.node.is_over().then(|| self.node.next_to_give_way()).flatten() else {
            return false;
        };
        if Arc::ptr_eq(&next, &self.share) {
            return true;
        }
        next.wake.notify_one();
        self.node.is_overrun() && !self.share.is_exhausted.load(Relaxed)
    }
}

impl Drop for Residency {
    fn drop(&mut self) {
        self.record(0);
        self.end_catch_up();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn followers_give_way_first_and_then_the_largest_leader() {
        let node = Arc::<Tiering>::default();
        node.set_store(Arc::new(rdb::SpillToMemory::default()));
        node.set_limit(1600);
        let shards = [true, true, false].map(|leads| {
            let shard = Residency::new(Arc::clone(&node));
            shard.record_following(!leads);
            shard
        });
        let give_way = |sizes: [u64; 3]| {
            shards.iter().zip(sizes).for_each(|(shard, bytes)| _ = shard.record(bytes));
            shards.each_ref().map(Residency::must_give_way)
        };
        assert_eq!(give_way([800, 600, 200]), [false; 3]);
        assert_eq!(give_way([800, 610, 200]), [false, false, true]);
        shards[2].record_quota(WriteQuota { bytes: Some(0), is_behind: false });
        assert_eq!(give_way([800, 610, 200]), [true, false, false]);
        shards[2].record_quota(WriteQuota::default());
        assert_eq!(give_way([800, 710, 100]), [true, false, false]);
        assert_eq!(give_way([800, 810, 100]), [true; 3]);
        give_way([800, 710, 100]);
        node.record_spare(-100);
        assert_eq!([give_way([800, 710, 100]), give_way([700, 710, 100])], [[true, false, false], [false; 3]]);
        node.record_spare(1000);
        shards[0].record_exhausted(true);
        assert_eq!(give_way([800, 710, 100]), [false, true, false]);
    }
}

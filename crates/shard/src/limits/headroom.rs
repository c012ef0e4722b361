//! The headroom of a shard: how much it may still allocate before the operating system would end one of its voters.
//!
//! ```text
//! |<----------------------------- the limit of the process ----------------------------->|
//! | indexes, buffers, log cache | data of all shards | headroom | for snapshots | margin |
//!                               |<---------- capacity --------->|
//! ```
//!
//! Measuring the process takes system calls. So a node measures its *capacity* every second, and whenever its data has
//! changed by a part of the headroom. In between, the headroom follows the size of the data.
//!
//! A follower reports how large its replica may become, and the leader compares that with its own replica. So entries
//! that the follower has not applied yet count too.
//!
//! The leaders of the shards on a node may be on different nodes, and none knows what the others are about to log. So
//! each admits at once only its *share*: the headroom divided by the number of these shards.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

use keyspace::Settings;
use parking_lot::Mutex;
use raft::DynClock;

use crate::limits::frozen_views::{FrozenViews, Spare, ViewGuard};
use crate::limits::memory::Admission;

/// The capacity and the headroom if no limit is known.
const UNKNOWN: u64 = u64::MAX;
/// The process is measured again when the data and the search indexes have changed by `headroom / DRIFT_SHARE`.
const DRIFT_SHARE: u64 = 64;
/// Reservations for search indexes and for conversions are made only up to `headroom / WORST_CASE_SHARE`. They are far
/// above the real need, and must leave room for other commands.
const WORST_CASE_SHARE: u64 = 8;
/// The safety margin has at least `limit / MARGIN_SHARE`.
const MARGIN_SHARE: u64 = 16;
/// How much of the safety margin scripts may fill.
const SCRIPT_MARGIN_BYTES: u64 = 4 << 20;
/// A smaller change of the data never causes a measurement.
const DRIFT_BYTES_MIN: u64 = 256 << 10;
/// The process is measured again before a reservation of this size is refused.
const LARGE_BYTES: u64 = 1 << 20;
/// The process is measured again before a buffer takes more than `headroom / BUFFER_SHARE`.
const BUFFER_SHARE: u64 = 8;

/// How many copies of the shard's metadata a node holds while it saves or loads a snapshot.
const METADATA_COPIES: u64 = 3;
/// So much metadata fits into the safety margin. A full node must still load the scripts that drain it.
const METADATA_BYTES_UNCOUNTED: u64 = 2 << 20;

/// What an element of a listpack, and one of an intset, adds at most when its value becomes a table.
const TABLE_BYTES_PER_ENTRY: u64 = 256;
const TABLE_BYTES_PER_INTEGER: u64 = 64;

/// The longest field of a module's value, such as the table of a filter.
const FIELD_BYTES_MAX: u64 = keyspace::STRING_BYTES_MAX as u64;

/// A measurement of the process against its tightest limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemorySample {
    /// What sets the limit, as INFO shows it.
    pub source: &'static str,
    /// The limit.
    pub limit_bytes: u64,
    /// What the process may still allocate. Negative if it uses a part of its safety margin.
    pub free_bytes: i64,
}

impl MemorySample {
    /// What client buffers and search indexes may still allocate. They may use a part of the safety margin, so that a
    /// full node can reply, and can build the indexes that it had before a restart.
    pub const fn spare_bytes(&self) -> i64 {
        self.free_bytes.saturating_add_unsigned(self.limit_bytes / MARGIN_SHARE / 2)
    }
}

/// The memory that all shards of a node share.
pub struct NodeMemory {
    probe: OnceLock<fn(u64) -> Option<MemorySample>>,
    /// Held during a measurement, so that an older one cannot replace a newer one.
    measuring: Mutex<()>,
    /// The capacity at the last measurement, with the memory for snapshots.
    measured_capacity_bytes: AtomicU64,
    snapshot_bytes: AtomicU64,
    limit_bytes: AtomicU64,
    data_bytes: AtomicU64,
    /// `data_bytes` at the last measurement.
    measured_data_bytes: AtomicU64,
    /// By how much search indexes have grown since the last measurement.
    index_growth_bytes: AtomicU64,
    /// What commands in flight have reserved.
    reserved_bytes: AtomicU64,
    /// What the evaluations of all shards hold for their writes, and what their VMs may take.
    pub(crate) evaluation_bytes: AtomicU64,
    pub(crate) vm_bytes: AtomicU64,
    /// The reply buffers that are being allocated, which a measurement may not see yet.
    allocating_bytes: AtomicU64,
    /// The claims of `transit.rs`, by direction.
    pub(super) transit_bytes: [AtomicU64; 5],
    /// The claims of `waiters.rs`.
    pub(super) waiter_bytes: AtomicU64,
    views: Arc<FrozenViews>,
}

impl Default for NodeMemory {
    fn default() -> Self {
        Self {
            probe: OnceLock::new(),
            measuring: Mutex::default(),
            measured_capacity_bytes: AtomicU64::new(UNKNOWN),
            snapshot_bytes: AtomicU64::new(0),
            limit_bytes: AtomicU64::new(0),
            data_bytes: AtomicU64::new(0),
            measured_data_bytes: AtomicU64::new(0),
            index_growth_bytes: AtomicU64::new(0),
            reserved_bytes: AtomicU64::new(0),
            evaluation_bytes: AtomicU64::new(0),
            vm_bytes: AtomicU64::new(0),
            allocating_bytes: AtomicU64::new(0),
            transit_bytes: Default::default(),
            waiter_bytes: AtomicU64::new(0),
            views: Arc::default(),
        }
    }
}

impl NodeMemory {
    /// Sets the function that measures the process, and calls it. Its argument is the size of all data.
    pub fn set_probe(&self, probe: fn(u64) -> Option<MemorySample>) {
        self.probe.get_or_init(|| probe);
        self.measure();
    }

    /// Measures the process, and updates the capacity. `None` if the platform cannot tell.
    pub fn measure(&self) -> Option<MemorySample> {
        let measuring = self.measuring.try_lock();
        let data_bytes = self.data_bytes.load(Relaxed);
        let sample = self.probe.get()?(data_bytes)?;
        if measuring.is_some() {
            self.limit_bytes.store(sample.limit_bytes, Relaxed);
            self.measured_data_bytes.store(data_bytes, Relaxed);
            self.index_growth_bytes.store(0, Relaxed);
            self.measured_capacity_bytes.store(data_bytes.saturating_add_signed(sample.free_bytes), Relaxed);
        }
        Some(sample)
    }

    /// What the node may still allocate; `u64::MAX` if that is unknown.
    #[inline]
    pub fn free_bytes(&self) -> u64 {
        remainder(self.capacity_bytes(), self.data_bytes.load(Relaxed))
    }

    #[inline]
    pub(super) fn reply_bytes(&self) -> u64 {
        self.free_bytes().max(self.limit_bytes.load(Relaxed) / MARGIN_SHARE)
    }

    /// Whether a client's buffers may grow by this much; see [`MemorySample::spare_bytes`].
    pub fn has_room_for_buffer(&self, bytes: usize) -> bool {
        let fits = |sample: MemorySample| usize::try_from(sample.spare_bytes()).is_ok_and(|spare| bytes <= spare);
        bytes as u64 <= self.free_bytes() / BUFFER_SHARE || self.measure().is_none_or(fits)
    }

    /// Registers a frozen view; see `frozen_views.rs`.
    pub fn open_view(&self) -> ViewGuard {
        self.views.open()
    }

    /// Whether the work on frozen views should stop, because the node has no memory for the copies that they cause.
    #[inline]
    pub fn is_short_for_views(&self) -> bool {
        self.views.is_short()
    }

    /// Called before each command of apply. Unless `may_wait`, this only records a shortage.
    #[inline]
    pub(crate) fn maybe_await_views(&self, clock: &DynClock, may_wait: bool) {
        if self.views.is_due(clock) {
            let spare = |sample: MemorySample| Spare { bytes: sample.spare_bytes(), limit_bytes: sample.limit_bytes };
            self.views.await_room(&|| self.measure().map(spare), clock, may_wait);
        }
    }

    /// What all shards keep free for saving and loading their snapshots.
    pub fn snapshot_bytes(&self) -> u64 {
        self.snapshot_bytes.load(Relaxed)
    }

    #[inline]
    fn capacity_bytes(&self) -> u64 {
        remainder(self.measured_capacity_bytes.load(Relaxed), self.snapshot_bytes.load(Relaxed))
    }
}

impl resp::BufferMemory for NodeMemory {
    fn try_allocate(&self, bytes: usize, allocate: &mut dyn FnMut() -> bool) -> bool {
        let all_bytes = self.allocating_bytes.fetch_add(bytes as u64, Relaxed) + bytes as u64;
        // Replies may use the safety margin, so that clients can drain a full node.
        let room = |sample: MemorySample| (sample.limit_bytes / MARGIN_SHARE).saturating_add_signed(sample.free_bytes);
        let is_allocated = self.measure().is_none_or(|sample| all_bytes <= room(sample)) && allocate();
        self.allocating_bytes.fetch_sub(bytes as u64, Relaxed);
        is_allocated
    }
}

#[inline]
fn remainder(capacity_bytes: u64, used_bytes: u64) -> u64 {
    if capacity_bytes == UNKNOWN { UNKNOWN } else { capacity_bytes.saturating_sub(used_bytes) }
}

/// What the largest packed value adds when it becomes a table.
fn conversion_bytes(settings: &Settings) -> u64 {
    let entries = [settings.hash, settings.set, settings.sorted_set].map(|limits| limits.entries_max as u64);
    let of_listpack = entries.into_iter().fold(0, u64::max).saturating_mul(TABLE_BYTES_PER_ENTRY);
    of_listpack.max((settings.set_integers_max as u64).saturating_mul(TABLE_BYTES_PER_INTEGER))
}

/// The memory that one shard may still allocate.
pub struct Headroom {
    node: Arc<NodeMemory>,
    data_bytes: AtomicU64,
    /// This shard's part of [`NodeMemory::snapshot_bytes`].
    snapshot_bytes: AtomicU64,
    /// On the leader: how large the shard may become on its tightest follower.
    follower_capacity_bytes: AtomicU64,
    /// The data of this node's other shards when the followers reported. They may hold those shards too.
    others_then_bytes: AtomicU64,
    /// The most shards that a node of this shard holds, including this one.
    sharer_count: AtomicU64,
    /// See [`search::indexing_factor`].
    indexing_factor: AtomicU64,
    metadata_bytes: AtomicU64,
    /// See [`Self::conversion_bytes_max`].
    conversion_bytes_max: AtomicU64,
}

impl Headroom {
    pub(crate) fn new(node: Arc<NodeMemory>) -> Self {
        Self {
            node,
            data_bytes: AtomicU64::new(0),
            snapshot_bytes: AtomicU64::new(0),
            follower_capacity_bytes: AtomicU64::new(UNKNOWN),
            others_then_bytes: AtomicU64::new(0),
            sharer_count: AtomicU64::new(1),
            indexing_factor: AtomicU64::new(0),
            metadata_bytes: AtomicU64::new(0),
            conversion_bytes_max: AtomicU64::new(conversion_bytes(&Settings::new([0; 2]))),
        }
    }

    /// What the shard may still allocate on its tightest voter, besides what commands in flight have reserved;
    /// `u64::MAX` if that is unknown.
    #[inline]
    pub fn free_bytes(&self) -> u64 {
        remainder(self.voter_free_bytes(), self.node.reserved_bytes.load(Relaxed))
    }

    /// The part of [`Self::free_bytes`] that the leader may admit at once.
    #[inline]
    pub fn share_bytes(&self) -> u64 {
        self.share_of(self.free_bytes())
    }

    #[inline]
    fn share_of(&self, bytes: u64) -> u64 {
        if bytes == UNKNOWN { UNKNOWN } else { bytes / self.sharer_count.load(Relaxed) }
    }

    /// Records the most shards that a node of this shard holds.
    pub fn record_sharers(&self, count: usize) {
        self.sharer_count.store(count.max(1) as u64, Relaxed);
    }

    /// What this node may still allocate; `u64::MAX` if that is unknown.
    #[inline]
    pub fn local_free_bytes(&self) -> u64 {
        self.node.free_bytes()
    }

    /// What replies may allocate on this node. They may use the safety margin, so that clients can drain a full node.
    #[inline]
    pub(crate) fn reply_bytes(&self) -> u64 {
        self.node.reply_bytes()
    }

    /// What search indexes may still allocate on this node; see [`MemorySample::spare_bytes`].
    pub(crate) fn index_room_bytes(&self) -> usize {
        let margin_bytes = self.node.limit_bytes.load(Relaxed) / MARGIN_SHARE / 2;
        usize::try_from(self.local_free_bytes().saturating_add(margin_bytes)).unwrap_or(usize::MAX)
    }

    /// The most memory that the shard's search indexes need for writes of this length.
    #[inline]
    pub fn index_bytes_max(&self, length: usize) -> u64 {
        self.indexing_factor.load(Relaxed).saturating_mul(length as u64)
    }

    /// The most that one value adds when it outgrows its packed encoding.
    #[inline]
    pub fn conversion_bytes_max(&self) -> u64 {
        self.conversion_bytes_max.load(Relaxed)
    }

    /// Records the limits of the encodings. Lower limits change nothing, because the large packed values stay.
    pub(crate) fn record_encodings(&self, settings: &Settings) {
        let bytes = conversion_bytes(settings);
        if bytes > self.conversion_bytes_max() {
            self.conversion_bytes_max.store(bytes, Relaxed);
        }
    }

    /// Whether the shard's scripts, functions and users need memory of their own once they have grown by this much.
    pub fn counts_metadata(&self, more_bytes: usize) -> bool {
        self.metadata_bytes.load(Relaxed) + more_bytes as u64 > METADATA_BYTES_UNCOUNTED
    }

    /// Whether all voters have the memory for an entry of this length that adds to the scripts, functions or users.
    pub fn admits_metadata(&self, entry_bytes: usize) -> bool {
        !self.counts_metadata(entry_bytes) || {
            self.node.measure();
            (2 + METADATA_COPIES) * entry_bytes as u64 <= self.free_bytes()
        }
    }

    /// Records the shard's [`search::indexing_factor`].
    pub(crate) fn record_indexing_factor(&self, factor: usize) {
        self.indexing_factor.store(factor as u64, Relaxed);
    }

    /// Records that apply has added this much to the search indexes. The followers add the same.
    pub(crate) fn record_index_growth(&self, bytes: u64) {
        if bytes == 0 {
            return;
        }
        let shrink = |capacity_bytes| Some(remainder(capacity_bytes, bytes));
        _ = self.follower_capacity_bytes.fetch_update(Relaxed, Relaxed, shrink);
        self.measure_after(self.node.index_growth_bytes.fetch_add(bytes, Relaxed).saturating_add(bytes));
    }

    /// Measures the process if so much has changed since the last time.
    fn measure_after(&self, drift_bytes: u64) {
        if drift_bytes > DRIFT_BYTES_MIN.max(self.local_free_bytes() / DRIFT_SHARE) {
            self.node.measure();
        }
    }

    /// By how much scripts that have begun to write may still grow the data. All scripts together may take a little of
    /// the safety margin, so that workers can drain the queues of a full node.
    pub fn script_growth_bytes(&self) -> u64 {
        self.share_of(self.voter_free_bytes_with(SCRIPT_MARGIN_BYTES))
    }

    /// As [`Self::free_bytes`], without regard to reservations.
    #[inline]
    pub fn voter_free_bytes(&self) -> u64 {
        self.voter_free_bytes_with(0)
    }

    #[inline]
    fn voter_free_bytes_with(&self, margin_bytes: u64) -> u64 {
        let free = |capacity: u64, used| remainder(capacity.saturating_add(margin_bytes), used);
        let others_growth = self.others_bytes().saturating_sub(self.others_then_bytes.load(Relaxed));
        let on_followers = free(self.follower_capacity_bytes(), self.data_bytes.load(Relaxed) + others_growth);
        on_followers.min(free(self.node.capacity_bytes(), self.node.data_bytes.load(Relaxed)))
    }

    #[inline]
    fn others_bytes(&self) -> u64 {
        self.node.data_bytes.load(Relaxed).saturating_sub(self.data_bytes.load(Relaxed))
    }

    /// How large the shard's data may become on this node; `u64::MAX` if that is unknown.
    pub fn local_capacity_bytes(&self) -> u64 {
        remainder(self.node.capacity_bytes(), self.others_bytes())
    }

    /// The value of the last [`Self::record_followers`].
    #[inline]
    pub fn follower_capacity_bytes(&self) -> u64 {
        self.follower_capacity_bytes.load(Relaxed)
    }

    /// Records the least [`Self::local_capacity_bytes`] of the followers; `u64::MAX` if none counts.
    pub fn record_followers(&self, capacity_bytes: u64) {
        self.others_then_bytes.store(self.others_bytes(), Relaxed);
        self.follower_capacity_bytes.store(capacity_bytes, Relaxed);
    }

    /// Records the size of the shard's data after an apply.
    pub(crate) fn record(&self, data_bytes: u64) {
        // The change wraps around if the data has shrunk.
        let change = data_bytes.wrapping_sub(self.data_bytes.swap(data_bytes, Relaxed));
        if change == 0 {
            return;
        }
        let all_bytes = self.node.data_bytes.fetch_add(change, Relaxed).wrapping_add(change);
        self.measure_after(all_bytes.abs_diff(self.node.measured_data_bytes.load(Relaxed)));
    }

    /// Keeps memory free for the shard's largest value of a module's type. To save or load it, a node holds all its
    /// fields twice, and one field a third time. The same goes for the metadata: scripts, functions and users.
    pub(crate) fn reserve_for_snapshots(&self, value_bytes: u64, metadata_bytes: u64) {
        self.metadata_bytes.store(metadata_bytes, Relaxed);
        let for_metadata = METADATA_COPIES * metadata_bytes.saturating_sub(METADATA_BYTES_UNCOUNTED);
        let bytes = 2 * value_bytes + value_bytes.min(FIELD_BYTES_MAX) + for_metadata;
        let change = bytes.wrapping_sub(self.snapshot_bytes.swap(bytes, Relaxed));
        if change != 0 {
            self.node.snapshot_bytes.fetch_add(change, Relaxed);
        }
    }

    /// Reserves memory. [`Admission::Soon`]: it fits only once other commands have released theirs.
    pub(crate) fn ask(&self, bytes: u64) -> Admission {
        if bytes >= LARGE_BYTES && bytes > self.share_of(self.local_free_bytes()) {
            // The last measurement may include the buffers of an earlier command.
            self.node.measure();
        }
        match self.share_of(self.voter_free_bytes()) {
            free if bytes > free => Admission::No,
            free if self.reserve_within(bytes, free) => Admission::Yes,
            _ => Admission::Soon,
        }
    }

    /// Reserves memory if all reservations together then take at most half of the share.
    pub(crate) fn reserve_if_ample(&self, bytes: u64) -> bool {
        self.reserve_within(bytes, self.share_of(self.voter_free_bytes()) / 2)
    }

    /// Reserves a bound that is far above the usual need, if that is a small part of the headroom.
    pub(crate) fn reserve_for_worst_case(&self, bytes: u64) -> bool {
        self.reserve_within(bytes, self.voter_free_bytes() / WORST_CASE_SHARE)
    }

    fn reserve_within(&self, bytes: u64, total_max: u64) -> bool {
        let add = |reserved: u64| reserved.checked_add(bytes).filter(|total| *total <= total_max);
        self.node.reserved_bytes.fetch_update(Relaxed, Relaxed, add).is_ok()
    }

    /// Releases reserved bytes.
    pub(crate) fn release(&self, bytes: u64) {
        self.node.reserved_bytes.fetch_sub(bytes, Relaxed);
    }
}

impl Drop for Headroom {
    fn drop(&mut self) {
        self.record(0);
        self.reserve_for_snapshots(0, 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Two shards of a node on which every measurement finds 1,000 free bytes.
    fn shards() -> [Headroom; 2] {
        let node = Arc::new(NodeMemory::default());
        node.set_probe(|_| Some(MemorySample { source: "machine", limit_bytes: 2000, free_bytes: 1000 }));
        [Headroom::new(Arc::clone(&node)), Headroom::new(node)]
    }

    #[test]
    fn without_a_probe_the_headroom_stays_unknown() {
        let shard = Headroom::new(Arc::default());
        shard.record(1 << 40);
        assert_eq!(shard.ask(1 << 40), Admission::Yes);
        assert_eq!([shard.free_bytes(), shard.local_free_bytes(), shard.local_capacity_bytes()], [u64::MAX; 3]);
    }

    #[test]
    fn the_headroom_follows_the_data_of_all_shards() {
        let [shard, other] = shards();
        shard.record(100);
        other.record(300);
        assert_eq!((shard.free_bytes(), shard.local_capacity_bytes()), (600, 700));
        drop(other);
        assert_eq!(shard.free_bytes(), 900);
        shard.record(DRIFT_BYTES_MIN);
        assert_eq!(shard.free_bytes(), 0);
        shard.record(DRIFT_BYTES_MIN + 1);
        assert_eq!(shard.free_bytes(), 1000, "the process is measured again");
    }

    #[test]
    fn memory_stays_free_for_the_snapshots_of_all_shards() {
        let [shard, other] = shards();
        shard.reserve_for_snapshots(100, 0);
        other.reserve_for_snapshots(50, 0);
        assert_eq!([shard.free_bytes(), shard.local_capacity_bytes()], [550; 2]);
        drop(other);
        shard.reserve_for_snapshots(10, 0);
        assert_eq!(shard.free_bytes(), 970);
    }

    #[test]
    fn a_follower_is_charged_for_the_growth_of_other_shards() {
        let [shard, other] = shards();
        other.record(200);
        shard.record_followers(400);
        shard.record(100);
        other.record(250);
        assert_eq!((shard.free_bytes(), shard.local_free_bytes()), (250, 650));
        other.record(0);
        assert_eq!(shard.free_bytes(), 300);
    }

    #[test]
    fn the_growth_of_indexes_counts_on_followers_and_causes_a_measurement() {
        let [shard, _] = shards();
        shard.record_followers(400);
        shard.record(100);
        shard.record_index_growth(50);
        assert_eq!((shard.free_bytes(), shard.local_free_bytes()), (250, 900));
        shard.record_index_growth(DRIFT_BYTES_MIN);
        assert_eq!((shard.free_bytes(), shard.local_free_bytes()), (0, 1000));
    }

    #[test]
    fn commands_in_flight_delay_those_of_all_shards() {
        let [shard, other] = shards();
        assert_eq!([501, u64::MAX, 500].map(|bytes| shard.reserve_if_ample(bytes)), [false, false, true]);
        assert_eq!([1001, 600, 100].map(|bytes| other.ask(bytes)), [Admission::No, Admission::Soon, Admission::Yes]);
        shard.release(500);
        assert_eq!(other.free_bytes(), 900);
    }

    #[test]
    fn a_leader_admits_only_its_share_at_once() {
        let [shard, _] = shards();
        shard.record_sharers(4);
        assert_eq!((shard.free_bytes(), shard.share_bytes()), (1000, 250));
        assert_eq!([251, 200, 100].map(|bytes| shard.ask(bytes)), [Admission::No, Admission::Yes, Admission::Soon]);
    }

    #[test]
    fn reply_buffers_that_grow_at_the_same_time_share_the_free_memory() {
        use resp::BufferMemory as _;
        let [Headroom { node, .. }, _] = &shards();
        let beside = |first, second| node.try_allocate(first, &mut || node.try_allocate(second, &mut || true));
        assert_eq!([beside(600, 600), beside(600, 500), beside(1200, 0)], [false, true, false]);
    }

    #[test]
    fn a_full_node_has_memory_for_replies() {
        let node = Arc::new(NodeMemory::default());
        node.set_probe(|_| Some(MemorySample { source: "test", limit_bytes: 16 << 30, free_bytes: -1 }));
        let headroom = Headroom::new(node);
        assert_eq!((headroom.free_bytes(), headroom.reply_bytes()), (0, 1 << 30));
    }
}

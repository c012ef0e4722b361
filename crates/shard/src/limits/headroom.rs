//! The headroom of a shard: how much it may still allocate before the operating system would end one of its voters.
//! `node_memory.rs` measures one node.
//!
//! A follower reports how large its replica may become, and the leader compares that with its own replica. So entries
//! that the follower has not applied yet count too.
//!
//! The leaders of the shards on a node may be on different nodes, and none knows what the others are about to log. So
//! each admits at once only its *share*: the headroom divided by the number of these shards.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use keyspace::Settings;

use crate::limits::memory::Admission;
use crate::limits::node_memory::{NodeMemory, UNKNOWN, remainder};

/// Reservations for search indexes and for conversions are made only up to `headroom / WORST_CASE_SHARE`. They are far
/// above the real need, and must leave room for other commands.
const WORST_CASE_SHARE: u64 = 8;
/// How much of the safety margin scripts may fill.
const SCRIPT_MARGIN_BYTES: u64 = 4 << 20;
/// The process is measured again before a reservation of this size is refused.
const LARGE_BYTES: u64 = 1 << 20;

/// How many copies of the shard's metadata a node holds while it saves or loads a snapshot.
const METADATA_COPIES: u64 = 3;
/// So much metadata fits into the safety margin. A full node must still load the scripts that drain it.
const METADATA_BYTES_UNCOUNTED: u64 = 2 << 20;

/// What an element of a listpack, and one of an intset, adds at most when its value becomes a table.
const TABLE_BYTES_PER_ENTRY: u64 = 256;
const TABLE_BYTES_PER_INTEGER: u64 = 64;

/// The longest field of a module's value, such as the table of a filter.
const FIELD_BYTES_MAX: u64 = keyspace::STRING_BYTES_MAX as u64;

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
    cold_bytes: AtomicU64,
    /// This shard's part of [`NodeMemory::snapshot_bytes`].
    snapshot_bytes: AtomicU64,
    /// What this shard's commands in flight have reserved.
    reserved_bytes: AtomicU64,
    /// On the leader: how large the shard may become on its tightest follower.
    follower_capacity_bytes: AtomicU64,
    /// On the leader: how much of cold values one command may load on its tightest follower.
    follower_load_bytes_max: AtomicU64,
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
            cold_bytes: AtomicU64::new(0),
            snapshot_bytes: AtomicU64::new(0),
            reserved_bytes: AtomicU64::new(0),
            follower_capacity_bytes: AtomicU64::new(UNKNOWN),
            follower_load_bytes_max: AtomicU64::new(UNKNOWN),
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

    /// What search indexes may still allocate on this node; see `MemorySample::spare_bytes`.
    pub(crate) fn index_room_bytes(&self) -> usize {
        usize::try_from(self.node.index_room_bytes()).unwrap_or(usize::MAX)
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
        _ = self.follower_capacity_bytes.try_update(Relaxed, Relaxed, shrink);
        self.node.record_other_growth(bytes);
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
        on_followers.min(free(self.node.capacity_bytes(), self.node.data_bytes()))
    }

    #[inline]
    fn others_bytes(&self) -> u64 {
        self.node.data_bytes().saturating_sub(self.data_bytes.load(Relaxed))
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

    /// The value of the last [`Self::record_follower_loads`].
    pub fn follower_load_bytes_max(&self) -> u64 {
        self.follower_load_bytes_max.load(Relaxed)
    }

    /// Records the least limit that a follower has reported for its cold values; `u64::MAX` if none has one.
    pub fn record_follower_loads(&self, bytes_max: u64) {
        self.follower_load_bytes_max.store(bytes_max, Relaxed);
    }

    /// Records the size of the shard's data after an apply.
    pub(crate) fn record(&self, data_bytes: u64) {
        self.node.record_data(self.data_bytes.swap(data_bytes, Relaxed), data_bytes);
    }

    /// Records how much of the shard's data is not in memory.
    pub(crate) fn record_cold(&self, cold_bytes: u64) {
        self.node.record_cold(self.cold_bytes.swap(cold_bytes, Relaxed), cold_bytes);
    }

    /// The part of the shard's data that is not in memory.
    #[inline]
    pub fn cold_bytes(&self) -> u64 {
        self.cold_bytes.load(Relaxed)
    }

    /// Whether the voters could hold the shard's cold values in memory, and a copy of all its data too.
    pub fn fits_resident_copy(&self) -> bool {
        self.data_bytes.load(Relaxed) + self.cold_bytes() <= self.script_growth_bytes()
    }

    /// Keeps memory free for the shard's largest value of a module's type. To save or load it, a node holds all its
    /// fields twice, and one field a third time. The same goes for the metadata: scripts, functions and users.
    pub(crate) fn reserve_for_snapshots(&self, value_bytes: u64, metadata_bytes: u64) {
        self.metadata_bytes.store(metadata_bytes, Relaxed);
        let for_metadata = METADATA_COPIES * metadata_bytes.saturating_sub(METADATA_BYTES_UNCOUNTED);
        let bytes = 2 * value_bytes + value_bytes.min(FIELD_BYTES_MAX) + for_metadata;
        self.node.record_snapshot_reserve(self.snapshot_bytes.swap(bytes, Relaxed), bytes);
    }

    /// Reserves memory. [`Admission::Soon`]: it fits only once other commands have released theirs.
    pub(crate) fn ask(&self, bytes: u64) -> Admission {
        if bytes >= LARGE_BYTES && bytes > self.share_of(self.local_free_bytes()) {
            // The last measurement may include the buffers of an earlier command.
            self.node.measure();
        }
        match self.voter_free_bytes() {
            free if bytes > self.share_of(free) => Admission::No,
            free if self.reserve_within(bytes, self.share_of(free), free) => Admission::Yes,
            _ => Admission::Soon,
        }
    }

    /// Reserves memory if the shard's reservations then take at most half of its share.
    pub(crate) fn reserve_if_ample(&self, bytes: u64) -> bool {
        let free = self.voter_free_bytes();
        self.reserve_within(bytes, self.share_of(free) / 2, free / 2)
    }

    /// Reserves a bound that is far above the usual need, if that is a small part of the headroom.
    pub(crate) fn reserve_for_worst_case(&self, bytes: u64) -> bool {
        let free = self.voter_free_bytes();
        self.reserve_within(bytes, self.share_of(free), free / WORST_CASE_SHARE)
    }

    /// Only a shard's own reservations count against its share, so the commands behind a slow one delay no other shard.
    fn reserve_within(&self, bytes: u64, shard_bytes_max: u64, node_bytes_max: u64) -> bool {
        let reserve = |sum: &AtomicU64, max: u64| {
            sum.try_update(Relaxed, Relaxed, |sum| sum.checked_add(bytes).filter(|sum| *sum <= max)).is_ok()
        };
        if !reserve(&self.reserved_bytes, shard_bytes_max) {
            return false;
        }
        let fits = reserve(&self.node.reserved_bytes, node_bytes_max);
        if !fits {
            self.reserved_bytes.fetch_sub(bytes, Relaxed);
        }
        fits
    }

    /// Releases reserved bytes.
    pub(crate) fn release(&self, bytes: u64) {
        self.reserved_bytes.fetch_sub(bytes, Relaxed);
        self.node.reserved_bytes.fetch_sub(bytes, Relaxed);
    }
}

impl Drop for Headroom {
    fn drop(&mut self) {
        self.record(0);
        self.record_cold(0);
        self.reserve_for_snapshots(0, 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::node_memory::{DRIFT_BYTES_MIN, MemorySample};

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
    fn the_loading_of_cold_values_causes_a_measurement() {
        let [shard, _] = shards();
        shard.record(100);
        shard.record_cold(DRIFT_BYTES_MIN + 1);
        assert_eq!(shard.free_bytes(), 900);
        shard.record_cold(0);
        assert_eq!(shard.free_bytes(), 1000);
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
    fn commands_behind_a_slow_one_leave_other_shards_their_share() {
        let [stuck, other] = shards();
        stuck.record_sharers(3);
        other.record_sharers(3);
        while stuck.ask(1) == Admission::Yes {}
        assert_eq!(other.ask(300), Admission::Yes);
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

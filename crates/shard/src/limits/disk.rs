//! Tracks the free disk space for a shard, and decides which writes to refuse when the disk gets full.
//!
//! A new snapshot is written while the old one still exists, and without snapshots the log grows forever. So data may
//! grow only while the next snapshot still fits. The log has a reserve of its own, which is not part of [`DiskSpace`].
//!
//! While the disk has more free space than the next snapshots of all replicas need, data may grow. Once that surplus is
//! used up, commands that add data are refused, and other commands are still accepted.
//!
//! Before the space for data runs out, a snapshot replaces a long log. If something else fills the disk, the log waits
//! for free space: every write is refused. A leader that refuses writes transfers its leadership. The sealer task takes
//! these actions (sealer/disk.rs).

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;
use platform::DiskSpace;
use raft::LogId;

/// The disk space that a command needs in the log, as a multiple of its length. The journal needs the length once, and
/// the log's sled database needs the rest.
const LOG_AMPLIFICATION: u64 = 5;

/// The disk space that a command needs in the log and the next snapshot together, as a multiple of its length.
const COMMAND_AMPLIFICATION: u64 = LOG_AMPLIFICATION + 1;

/// The bytes that sled rewrites to remove an entry, as a multiple of the entry's length.
const PURGE_AMPLIFICATION: u64 = 2;

/// Only commands of at least this length are checked against the free space. Shorter ones fit into the log's own
/// reserve.
const LONG_BYTES: usize = 1 << 20;

/// A shorter log is not worth a snapshot.
const SNAPSHOT_LOG_BYTES_MIN: u64 = 4 << 20;

/// A snapshot replaces the log when the log exceeds `1 / LOG_SHARE` of the disk space that is left for data growth.
const LOG_SHARE: u64 = 8;

/// A shard's view of the free disk space, and of the space that it will need.
pub struct DiskGauge {
    /// By how many bytes the data may still grow; `u64::MAX` if the platform cannot tell.
    pub(crate) data_growth_bytes: AtomicU64,
    /// The free space; `u64::MAX` if the platform cannot tell.
    free_bytes: AtomicU64,
    /// The length of all commands that were accepted and have no reply yet.
    pub(crate) expected_bytes: AtomicU64,
    /// The length of the longest command that may still be in the log.
    longest_bytes: AtomicU64,
    is_full: AtomicBool,
    /// The files are no longer where the next start will look.
    pub(crate) is_directory_moved: AtomicBool,
    /// Whether the warning was already logged that the disk is nearly full.
    pub(crate) was_low: AtomicBool,
    /// The newest snapshot, its length, and the size of the data in memory when it was taken.
    snapshot: Mutex<Option<LogId>>,
    snapshot_bytes: AtomicU64,
    data_bytes_then: AtomicU64,
    /// Whether `data_bytes_then` is only an estimate, because the snapshot was found on disk at startup. The next
    /// snapshot may then be much smaller than expected.
    is_estimate: AtomicBool,
    is_spill_stuck: AtomicBool,
    /// The space that the next snapshots of the node's other replicas will need.
    pub(crate) others_bytes: AtomicU64,
}

impl Default for DiskGauge {
    fn default() -> Self {
        Self {
            data_growth_bytes: AtomicU64::new(u64::MAX),
            free_bytes: AtomicU64::new(u64::MAX),
            expected_bytes: AtomicU64::new(0),
            longest_bytes: AtomicU64::new(0),
            is_full: AtomicBool::new(false),
            was_low: AtomicBool::new(false),
            is_directory_moved: AtomicBool::new(false),
            snapshot: Mutex::default(),
            snapshot_bytes: AtomicU64::new(0),
            data_bytes_then: AtomicU64::new(0),
            is_estimate: AtomicBool::new(false),
            is_spill_stuck: AtomicBool::new(false),
            others_bytes: AtomicU64::new(0),
        }
    }
}

impl DiskGauge {
    /// Whether the disk has enough space for a command of this length that adds data.
    pub fn has_space(&self, command_bytes: usize) -> bool {
        let bytes = command_bytes as u64 + self.expected_bytes.load(Ordering::Relaxed);
        self.data_growth_bytes.load(Ordering::Relaxed) > COMMAND_AMPLIFICATION * bytes
            && !self.is_spill_stuck.load(Ordering::Relaxed)
    }

    /// Records whether values must go to the disk and cannot. The data may not grow then.
    pub(crate) fn record_spill(&self, is_stuck: bool) {
        self.is_spill_stuck.store(is_stuck, Ordering::Relaxed);
    }

    /// Whether the log has space for commands of this length, which may already be included in `expected_bytes`.
    /// Accepting commands that do not fit would stall the log, including the deletions that could free space.
    pub(crate) fn fits_log(&self, bytes: usize) -> bool {
        let all_bytes = || self.expected_bytes.load(Ordering::Relaxed).max(bytes as u64);
        bytes < LONG_BYTES || self.free_bytes.load(Ordering::Relaxed) > LOG_AMPLIFICATION * all_bytes()
    }

    /// How long the log may become on this disk. sled's file never shrinks, so the space that a long log has once used
    /// is no longer available for data.
    pub(crate) fn log_bytes_max(&self) -> u64 {
        let worth = SNAPSHOT_LOG_BYTES_MIN.max(self.snapshot_bytes.load(Ordering::Relaxed) / 2);
        worth.max(self.data_growth_bytes.load(Ordering::Relaxed) / LOG_SHARE)
    }

    /// Whether commands that add data are refused, however short they are.
    pub fn refuses_writes(&self) -> bool {
        self.is_full() || !self.has_space(0)
    }

    /// Whether the log waits for free space.
    pub fn is_full(&self) -> bool {
        self.is_full.load(Ordering::Relaxed)
    }

    pub(crate) fn is_directory_moved(&self) -> bool {
        self.is_directory_moved.load(Ordering::Relaxed)
    }

    /// An upper bound for the size of the next snapshot: the size of the last one, plus the growth of the data in
    /// memory since then.
    pub(crate) fn next_snapshot_bytes(&self, data_bytes: u64) -> u64 {
        let then = self.data_bytes_then.load(Ordering::Relaxed);
        (self.snapshot_bytes.load(Ordering::Relaxed) + data_bytes).saturating_sub(then)
    }

    /// Records the newest snapshot. For a snapshot that was found at startup, `log_bytes` is the length of the log that
    /// was applied on top of it.
    pub(crate) fn record_snapshot(&self, newest: Option<LogId>, bytes: u64, data_bytes: u64, log_bytes: u64) {
        let mut recorded = self.snapshot.lock();
        if *recorded != newest {
            self.is_estimate.store(recorded.is_none() && log_bytes > 0, Ordering::Relaxed);
            *recorded = newest;
            self.snapshot_bytes.store(bytes, Ordering::Relaxed);
            self.data_bytes_then.store(data_bytes.saturating_sub(log_bytes), Ordering::Relaxed);
        }
    }

    /// Records that a batch of this length goes into the log.
    pub(crate) fn record_batch(&self, bytes: usize) {
        if bytes >= LONG_BYTES {
            self.longest_bytes.fetch_max(bytes as u64, Ordering::Relaxed);
        }
    }

    /// Records the length of the log, which also bounds the longest command that is still in it.
    pub(crate) fn record_log_length(&self, log_bytes: u64) {
        self.longest_bytes.fetch_min(log_bytes + self.expected_bytes.load(Ordering::Relaxed), Ordering::Relaxed);
    }

    /// Whether the space for the next snapshot is only an estimate, which a new snapshot would correct.
    pub(crate) fn is_estimate(&self) -> bool {
        self.is_estimate.load(Ordering::Relaxed)
    }

    /// Updates the gauge from the current free space and the size of the data.
    pub(crate) fn measure(&self, disk: DiskSpace, data_bytes: u64) {
        let next = self.next_snapshot_bytes(data_bytes) + self.others_bytes.load(Ordering::Relaxed);
        // Reserve space for the unwritten rest of the next snapshot, and for the snapshot after that. The latter begins
        // only after the current snapshot was removed.
        let left = next.saturating_sub(disk.unfinished_bytes);
        let needed = left.max((next + left).saturating_sub(self.snapshot_bytes.load(Ordering::Relaxed)));
        let needed = needed + PURGE_AMPLIFICATION * self.longest_bytes.load(Ordering::Relaxed);
        self.data_growth_bytes.store(disk.free_bytes.saturating_sub(needed), Ordering::Relaxed);
        self.free_bytes.store(disk.free_bytes, Ordering::Relaxed);
        self.is_full.store(disk.is_full, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn data_may_grow_while_the_next_snapshot_fits() {
        let gauge = DiskGauge::default();
        assert!(gauge.has_space(1 << 40), "where nobody can tell");
        let measure = |free_bytes, data_bytes| {
            gauge.measure(DiskSpace { free_bytes, unfinished_bytes: 0, is_full: false }, data_bytes);
            gauge.has_space(0)
        };
        assert!(measure(21 * MIB, 10 * MIB) && !measure(20 * MIB, 10 * MIB), "there is no snapshot yet");
        // A snapshot is smaller than the data in memory, so the size of the last one predicts the next.
        let id = |index| Some(LogId { term: 1, index });
        gauge.record_snapshot(id(5), 4 * MIB, 10 * MIB, 0);
        assert!(measure(5 * MIB, 10 * MIB) && !measure(5 * MIB, 11 * MIB) && measure(9 * MIB, 12 * MIB));
        gauge.record_snapshot(id(5), 4 * MIB, 50 * MIB, 0);
        assert!(measure(5 * MIB, 10 * MIB), "noted once");
        // A snapshot that was found at startup has had the log applied on top of it.
        gauge.record_snapshot(id(9), 4 * MIB, 10 * MIB, 3 * MIB);
        assert!(!measure(10 * MIB, 10 * MIB) && measure(11 * MIB, 10 * MIB));
        gauge.others_bytes.store(MIB, Ordering::Relaxed);
        assert!(!measure(11 * MIB, 10 * MIB));
        assert!(!gauge.is_estimate(), "there was one before");
        let started = DiskGauge::default();
        started.record_snapshot(id(9), 4 * MIB, 10 * MIB, 3 * MIB);
        assert!(started.is_estimate());
        started.record_snapshot(id(10), 2 * MIB, 5 * MIB, MIB);
        assert!(!started.is_estimate());
    }

    #[test]
    fn while_a_snapshot_is_written_the_one_after_it_has_to_fit_too() {
        let gauge = DiskGauge::default();
        let needs = |unfinished_bytes| {
            let is_enough = |free: &u64| {
                gauge.measure(DiskSpace { free_bytes: free * MIB, unfinished_bytes, is_full: false }, 10 * MIB);
                gauge.has_space(0)
            };
            (0..100).find(is_enough).unwrap() - 1
        };
        assert_eq!((needs(0), needs(MIB), needs(9 * MIB)), (20, 19, 11), "the first");
        gauge.record_snapshot(Some(LogId::default()), 10 * MIB, 10 * MIB, 0);
        assert_eq!((needs(0), needs(MIB), needs(9 * MIB)), (10, 9, 1), "one that takes the place of another");
    }

    #[test]
    fn a_long_command_in_the_log_reserves_space_for_its_removal() {
        let gauge = DiskGauge::default();
        let has_space = || {
            gauge.measure(DiskSpace { free_bytes: 20 * MIB, unfinished_bytes: 0, is_full: false }, MIB);
            gauge.has_space(0)
        };
        gauge.record_batch(10 << 20);
        gauge.record_log_length(11 * MIB);
        assert!(!has_space());
        gauge.record_log_length(MIB);
        assert!(has_space());
    }

    #[test]
    fn a_long_command_needs_space_for_itself() {
        let gauge = DiskGauge::default();
        gauge.measure(DiskSpace { free_bytes: 31 * MIB, unfinished_bytes: 0, is_full: false }, MIB);
        assert!(gauge.has_space(4 << 20) && !gauge.has_space(5 << 20));
        assert!(gauge.fits_log(6 << 20) && !gauge.fits_log(7 << 20));
        gauge.expected_bytes.store(7 * MIB, Ordering::Relaxed);
        assert!(!gauge.has_space(0) && !gauge.fits_log(1 << 20), "others are on their way");
        assert!(gauge.fits_log(1000), "the log has a reserve");
    }
}

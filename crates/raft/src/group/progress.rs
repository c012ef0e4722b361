//! Tracks the applied index and the results of snapshots. The state machine and the observer share this state.

use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use openraft::Instant;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use crate::bindings::runtime::LocalInstant;
use crate::group::log_readers::LogReaders;
use crate::ids::LogId;
use crate::log_store::SnapshotMeta;

/// The minimum delay before a failed snapshot is retried.
const RETRY_AFTER: Duration = Duration::from_secs(10);
/// The retry delay is also at least this many times the duration of the failed attempt, so that a large snapshot that
/// never fits does not keep the disk busy.
const RETRY_AFTER_TIMES: u32 = 4;
/// A long log has this many times the size of the newest snapshot.
const LONG_LOG_TIMES: u64 = 3;
/// A snapshot is due when the entries since the newest one took this long to apply, because a restart replays them.
const APPLY_TIME_MAX: Duration = Duration::from_secs(10);
/// The entries must also have taken this many times as long as the newest snapshot took to write or load. That bounds
/// the share of its time that a large state machine spends on snapshots.
const APPLY_TIME_TIMES: u32 = 5;
/// This much of each call of apply does not count. It is the switch between threads, which a replay pays only once for
/// hundreds of entries.
const APPLY_OVERHEAD: Duration = Duration::from_micros(200);

/// What a restart would cost.
#[derive(Default)]
struct RestartTime {
    /// How long the newest snapshot took to write or load.
    snapshot: Duration,
    /// How long the entries after it took to apply.
    apply: Duration,
}

impl RestartTime {
    fn needs_snapshot(&self) -> bool {
        self.apply > APPLY_TIME_MAX.max(self.snapshot.saturating_mul(APPLY_TIME_TIMES))
    }
}

/// The results of a replica's snapshots since its start.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SnapshotAttempts {
    /// The last entry in the newest snapshot, whether it was written here or received.
    pub newest: Option<LogId>,
    /// The size of the newest snapshot.
    pub newest_bytes: u64,
    /// How many snapshots this replica has written.
    pub written_count: u64,
    /// How many snapshots this replica started and could not finish.
    pub abandoned_count: u64,
    /// Why this replica's latest attempt to write a snapshot failed; `None` if it succeeded.
    pub failure: Option<String>,
    /// How long this replica's latest attempt to write a snapshot took.
    pub duration: Option<Duration>,
}

/// The apply and snapshot progress of one replica, which decides when the next snapshot is due.
pub(crate) struct Progress {
    /// The last entry whose effects are visible to readers.
    pub(crate) applied: Mutex<Option<LogId>>,
    /// Bytes of entries applied since the newest snapshot.
    log_bytes: AtomicU64,
    /// Bytes of entries applied since the start.
    applied_bytes: AtomicU64,
    /// The length of the newest snapshot.
    snapshot_bytes: AtomicU64,
    restart_time: Mutex<RestartTime>,
    /// A deferred snapshot is frozen, and openraft has not begun to write it.
    is_frozen: AtomicBool,
    pub(crate) attempts: watch::Sender<SnapshotAttempts>,
    /// Wakes the observer task when the last applied entry has a new term, when a snapshot is due, or when a majority
    /// has answered a heartbeat.
    pub(crate) changed: Notify,
    /// A snapshot was requested and is not finished yet.
    asked: AtomicBool,
    /// A snapshot was requested although the log is short: see [`Progress::request_soon`].
    is_requested_soon: AtomicBool,
    /// When the next attempt is allowed after a failure.
    retry_at: Mutex<Option<LocalInstant>>,
    log_bytes_max: u64,
    long_log_bytes_max: u64,
    /// The most bytes of log that the disk has space for. A longer log triggers a snapshot.
    disk_bytes_max: AtomicU64,
    pub(crate) log_readers: LogReaders,
}

impl Progress {
    pub(crate) fn new(log_bytes_max: u64, long_log_bytes_max: u64) -> Self {
        Self {
            applied: Mutex::new(None),
            log_bytes: AtomicU64::new(0),
            applied_bytes: AtomicU64::new(0),
            snapshot_bytes: AtomicU64::new(0),
            restart_time: Mutex::default(),
            is_frozen: AtomicBool::new(false),
            attempts: watch::Sender::default(),
            changed: Notify::new(),
            asked: AtomicBool::new(false),
            is_requested_soon: AtomicBool::new(false),
            retry_at: Mutex::new(None),
            log_bytes_max,
            long_log_bytes_max,
            disk_bytes_max: AtomicU64::new(u64::MAX),
            log_readers: LogReaders::default(),
        }
    }

    pub(crate) fn applied(&self) -> Option<LogId> {
        *self.applied.lock()
    }

    pub(crate) fn log_bytes(&self) -> u64 {
        self.log_bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn applied_bytes(&self) -> u64 {
        self.applied_bytes.load(Ordering::Relaxed)
    }

    /// How much log a leader may keep for other members: `configured` or the size of a snapshot, if the disk has space.
    pub(crate) fn retention_bytes(&self, configured: u64) -> u64 {
        configured.max(self.snapshot_bytes.load(Ordering::Relaxed)).min(self.disk_bytes_max.load(Ordering::Relaxed))
    }

    /// How long the entries since the newest snapshot took to apply.
    pub(crate) fn apply_time(&self) -> Duration {
        self.restart_time.lock().apply
    }

    /// Records the duration of one call of apply.
    pub(crate) fn add_apply_time(&self, duration: Duration) {
        if let Some(counted) = duration.checked_sub(APPLY_OVERHEAD) {
            self.restart_time.lock().apply += counted;
        }
    }

    /// Records whether a deferred snapshot is frozen and waits to be written.
    pub(crate) fn set_frozen(&self, is_frozen: bool) {
        self.is_frozen.store(is_frozen, Ordering::Relaxed);
        if is_frozen {
            self.changed.notify_one();
        }
    }

    /// Decides whether to request a snapshot now. One is due if the log since the newest snapshot exceeds the
    /// limits of the group's configuration or `disk_bytes_max`, if that log took long to apply, or if
    /// [`Progress::request_soon`] was called. Returns true once per snapshot, and again some time after a failed attempt.
    pub(crate) fn should_snapshot(&self) -> bool {
        // Repeat this request, because openraft ignores it until it has seen that the previous one was deferred.
        if self.is_frozen.load(Ordering::Relaxed) {
            return true;
        }
        if self.retry_at.lock().take_if(|at| LocalInstant::now() >= *at).is_some() {
            self.asked.store(false, Ordering::Relaxed);
        }
        let is_due = self.outgrown(self.log_bytes())
            || self.restart_time.lock().needs_snapshot()
            || self.is_requested_soon.load(Ordering::Relaxed);
        is_due && !self.asked.swap(true, Ordering::Relaxed)
    }

    /// Requests a snapshot soon, however short the log is.
    pub(crate) fn request_soon(&self) {
        if !self.is_requested_soon.swap(true, Ordering::Relaxed) {
            self.changed.notify_one();
        }
    }

    pub(crate) fn limit_log(&self, bytes_max: u64) {
        self.disk_bytes_max.store(bytes_max, Ordering::Relaxed);
    }

    fn outgrown(&self, log_bytes: u64) -> bool {
        let snapshot_bytes = self.snapshot_bytes.load(Ordering::Relaxed);
        let long = self.long_log_bytes_max.min(LONG_LOG_TIMES * snapshot_bytes);
        let usual = self.log_bytes_max.max(snapshot_bytes).max(long);
        log_bytes > usual.min(self.disk_bytes_max.load(Ordering::Relaxed))
    }

    pub(crate) fn advance(&self, id: LogId, bytes: u64) {
        let before = self.applied.lock().replace(id);
        self.applied_bytes.fetch_add(bytes, Ordering::Relaxed);
        let sum = self.log_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes;
        let new_term = before.is_none_or(|before| before.term != id.term);
        if new_term || (self.outgrown(sum) && !self.asked.load(Ordering::Relaxed)) {
            self.changed.notify_one();
        }
    }

    /// Records that this replica has written a snapshot. `covered` is [`Self::apply_time`] when the state was frozen.
    pub(crate) fn snapshot_written(
        &self,
        meta: &SnapshotMeta,
        log_bytes_left: u64,
        covered: Duration,
        duration: Duration,
    ) {
        let apply = self.apply_time().saturating_sub(covered);
        *self.restart_time.lock() = RestartTime { snapshot: duration, apply };
        self.snapshot_finished(meta, log_bytes_left, |attempts| {
            attempts.written_count += 1;
            attempts.failure = None;
            attempts.duration = Some(duration);
        });
    }

    /// Records that a snapshot was received from the leader, or loaded at the start.
    pub(crate) fn snapshot_installed(&self, meta: &SnapshotMeta, duration: Duration) {
        *self.restart_time.lock() = RestartTime { snapshot: duration, apply: Duration::ZERO };
        self.snapshot_finished(meta, 0, |_| ());
    }

    fn snapshot_finished(&self, meta: &SnapshotMeta, log_bytes_left: u64, also: impl FnOnce(&mut SnapshotAttempts)) {
        self.log_bytes.store(log_bytes_left, Ordering::Relaxed);
        self.snapshot_bytes.store(meta.length_bytes, Ordering::Relaxed);
        *self.retry_at.lock() = None;
        self.is_requested_soon.store(false, Ordering::Relaxed);
        self.asked.store(false, Ordering::Relaxed);
        self.attempts.send_modify(|attempts| {
            attempts.newest = Some(meta.last);
            attempts.newest_bytes = meta.length_bytes;
            also(attempts);
        });
    }

    /// Records that a snapshot could not be written, and schedules a retry. The previous snapshot and the log after it
    /// stay.
    pub(crate) fn snapshot_abandoned(&self, why: &io::Error, duration: Duration) {
        let pause = RETRY_AFTER.max(duration.saturating_mul(RETRY_AFTER_TIMES));
        // Block automatic snapshots until the retry time, even if a user requested the failed one, because they would
        // fail too.
        self.asked.store(true, Ordering::Relaxed);
        *self.retry_at.lock() = Some(LocalInstant::now() + pause);
        self.attempts.send_modify(|attempts| {
            attempts.abandoned_count += 1;
            attempts.failure = Some(why.to_string());
            attempts.duration = Some(duration);
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_grows_in_proportion_to_the_snapshot() {
        let progress = Progress::new(64, 256);
        let longest_log = |snapshot_bytes| {
            progress.snapshot_bytes.store(snapshot_bytes, Ordering::Relaxed);
            (0..).take_while(|log_bytes| !progress.outgrown(*log_bytes)).last()
        };
        assert_eq!([0, 20, 50, 100, 1000].map(longest_log), [64, 64, 150, 256, 1000].map(Some));
        progress.limit_log(80);
        assert_eq!(longest_log(50), Some(80), "the disk is small");
    }

    #[test]
    fn quick_entries_cause_no_snapshot_by_time() {
        let progress = Progress::new(64, 256);
        (0..500_000).for_each(|_| progress.add_apply_time(Duration::from_micros(100)));
        assert!(!progress.should_snapshot());
    }

    #[test]
    fn a_slow_snapshot_allows_more_apply_time() {
        let progress = Progress::new(64, 256);
        let meta = SnapshotMeta { last: LogId { term: 1, index: 1 }, membership: bytes::Bytes::new(), length_bytes: 0 };
        let seconds_until_due = || {
            (1..1000).find(|_| {
                progress.add_apply_time(Duration::from_secs(1));
                progress.should_snapshot()
            })
        };
        assert_eq!(seconds_until_due(), Some(11));
        progress.snapshot_written(&meta, 0, progress.apply_time(), Duration::from_secs(20));
        assert_eq!(seconds_until_due(), Some(101));
        progress.snapshot_installed(&meta, Duration::from_secs(8));
        assert_eq!(seconds_until_due(), Some(41));
    }
}

//! Times the writes and syncs of the log. One file may hang although the watchdog's probe of the same disk does not.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::reserve::now;

/// A write or a sync of one block that takes this long has met a disk that hangs.
pub(crate) const STALLED_AFTER: Duration = Duration::from_secs(5);
/// The same for a step that consists of many calls, and may wait for another thread.
pub(crate) const STEP_STALLED_AFTER: Duration = Duration::from_secs(30);

/// A call may take one more second for each such amount of data.
const BYTES_PER_SECOND: u64 = 20 << 20;
/// For this long after a call that has stalled, the next one is expected to stall too.
const STALL_REMEMBERED: Duration = Duration::from_secs(10);

/// The timers of one data directory.
pub(crate) struct StallTimers {
    /// For the writes to the journal and to the `marks` file.
    pub(crate) writes: StallTimer,
    /// For the syncs of the journal.
    pub(crate) syncs: StallTimer,
    /// For the batches and the syncs of sled. These include its waits for free space.
    pub(crate) sled: StallTimer,
}

impl Default for StallTimers {
    fn default() -> Self {
        Self {
            writes: StallTimer::new(STALLED_AFTER),
            syncs: StallTimer::new(STALLED_AFTER),
            sled: StallTimer::new(STEP_STALLED_AFTER),
        }
    }
}

impl StallTimers {
    /// Whether a file hangs. sled does not count while it `waits_for_space`.
    pub(crate) fn is_stalled(&self, waits_for_space: bool) -> bool {
        let at = now();
        [&self.writes, &self.syncs].iter().any(|timer| timer.is_overdue(at) || timer.has_just_stalled(at))
            || !waits_for_space && self.sled.is_overdue(at)
    }
}

/// Times blocking calls that run one at a time.
pub(crate) struct StallTimer {
    limit: Duration,
    /// From when on the running call counts as stalled.
    stalls_at: Mutex<Option<Instant>>,
    /// When the last call has ended, if it had stalled.
    stall_ended: Mutex<Option<Instant>>,
}

impl StallTimer {
    const fn new(limit: Duration) -> Self {
        Self { limit, stalls_at: Mutex::new(None), stall_ended: Mutex::new(None) }
    }

    /// Runs a call that writes or syncs this many bytes.
    pub(crate) fn time<T>(&self, bytes: u64, call: impl FnOnce() -> T) -> T {
        self.begin(now(), bytes);
        let result = call();
        self.end(now());
        result
    }

    fn begin(&self, at: Instant, bytes: u64) {
        *self.stalls_at.lock() = Some(at + self.limit + Duration::from_secs(bytes / BYTES_PER_SECOND));
    }

    fn end(&self, at: Instant) {
        *self.stall_ended.lock() = self.is_overdue(at).then_some(at);
        *self.stalls_at.lock() = None;
    }

    fn is_overdue(&self, at: Instant) -> bool {
        self.stalls_at.lock().is_some_and(|stalls_at| stalls_at <= at)
    }

    fn has_just_stalled(&self, at: Instant) -> bool {
        self.stall_ended.lock().is_some_and(|ended| at - ended < STALL_REMEMBERED)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sync_of_the_journal_stalls_after_seconds_unless_it_is_large() {
        let timers = StallTimers::default();
        let began = now().checked_sub(2 * STALLED_AFTER).unwrap();
        timers.syncs.begin(began, 600 << 20);
        assert!(!timers.is_stalled(false));
        timers.syncs.begin(began, 100);
        assert!(timers.is_stalled(false));
        timers.syncs.end(now());
        timers.writes.time(100, || ());
        timers.syncs.time(100, || assert!(timers.is_stalled(false), "until a sync is quick"));
        assert!(!timers.is_stalled(false));
    }

    #[test]
    fn sled_stalls_unless_it_waits_for_space() {
        let timers = StallTimers::default();
        timers.sled.begin(now().checked_sub(STEP_STALLED_AFTER).unwrap(), 0);
        assert_eq!([timers.is_stalled(false), timers.is_stalled(true)], [true, false]);
        timers.sled.end(now());
        assert!(!timers.is_stalled(false));
    }
}

//! Keeps a node alive while writes copy the data that frozen views hold.
//!
//! A snapshot, a check or a slow read shares the data with the keyspace, and each write copies what it changes. The
//! leader cannot admit these copies: they differ between nodes, and one entry can cause gigabytes of them. So while a
//! node has a view, apply measures the memory between commands. If it runs short, scripts and queries on views fail,
//! and apply waits until the views are gone. That changes when a command runs, but not its result.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use raft::{Clock, DynClock};

/// The next measurement comes before writes at this rate could have used up the memory.
const COPIED_BYTES_PER_NS: u64 = 4;
const MEASURE_AFTER_NS_MIN: u64 = 200_000;
const MEASURE_AFTER_NS_MAX: u64 = 100_000_000;
/// A node that was short of memory before its views may still copy `limit / COPIED_SHARE`.
const COPIED_SHARE: u64 = 64;
/// Apply polls for a minute at most. After that it does not wait again until the views are gone.
const POLLS_MAX: usize = 6000;
const POLL_EVERY: Duration = Duration::from_millis(10);

/// The frozen views of all shards of a node.
#[derive(Default)]
pub(super) struct FrozenViews {
    count: AtomicUsize,
    /// How many of them end within a read from the disk.
    brief_count: AtomicUsize,
    is_short: AtomicBool,
    measure_at_ns: AtomicU64,
    /// Below how many spare bytes the memory is short. The first measurement with a view sets it.
    floor_bytes: Mutex<Option<i64>>,
    closed: Condvar,
}

/// Counts one frozen view. Drop it AFTER the view, and never wait for apply while it exists.
pub struct ViewGuard {
    views: Arc<FrozenViews>,
    is_brief: bool,
}

impl Drop for ViewGuard {
    fn drop(&mut self) {
        let views = &self.views;
        views.brief_count.fetch_sub(self.is_brief.into(), Relaxed);
        let mut floor_bytes = views.floor_bytes.lock();
        if views.count.fetch_sub(1, Relaxed) == 1 {
            *floor_bytes = None;
            views.is_short.store(false, Relaxed);
            views.measure_at_ns.store(0, Relaxed);
        }
        views.closed.notify_all();
    }
}

/// A measurement of the node's memory.
#[derive(Clone, Copy)]
pub(super) struct Spare {
    /// What the copies may still take; negative if the node is beyond that.
    pub(super) bytes: i64,
    pub(super) limit_bytes: u64,
}

impl FrozenViews {
    pub(super) fn open(self: &Arc<Self>) -> ViewGuard {
        self.count.fetch_add(1, Relaxed);
        ViewGuard { views: Arc::clone(self), is_brief: false }
    }

    pub(super) fn open_brief(self: &Arc<Self>) -> ViewGuard {
        self.brief_count.fetch_add(1, Relaxed);
        self.count.fetch_add(1, Relaxed);
        ViewGuard { views: Arc::clone(self), is_brief: true }
    }

    /// Whether a view exists that is not brief. The answer may be wrong while another thread opens or closes a view.
    pub(super) fn is_any_lasting(&self) -> bool {
        self.count.load(Relaxed) > self.brief_count.load(Relaxed)
    }

    #[inline]
    pub(super) fn is_short(&self) -> bool {
        self.is_short.load(Relaxed)
    }

    /// Whether apply has to call [`Self::await_room`].
    #[inline]
    pub(super) fn is_due(&self, clock: &DynClock) -> bool {
        self.count.load(Relaxed) > 0 && clock.monotonic_ns() >= self.measure_at_ns.load(Relaxed)
    }

    /// Measures the memory, and waits while it is short. Unless `may_wait`, this only records a shortage.
    #[cold]
    pub(super) fn await_room(&self, measure: &dyn Fn() -> Option<Spare>, clock: &DynClock, may_wait: bool) {
        let is_short = || measure().is_some_and(|spare| self.record(spare, clock.monotonic_ns()));
        if !is_short() || !may_wait {
            return;
        }
        tracing::warn!(
            "the node is short of memory: writes wait until its snapshots, checks and slow reads have ended"
        );
        for _ in 0..POLLS_MAX {
            self.closed.wait_for(&mut self.floor_bytes.lock(), POLL_EVERY);
            if !is_short() {
                return;
            }
        }
        // Hold the lock, so that the last view cannot end between these two steps.
        let _floor_bytes = self.floor_bytes.lock();
        if self.count.load(Relaxed) > 0 {
            self.measure_at_ns.store(u64::MAX, Relaxed);
        }
    }

    /// Returns whether the memory is short.
    fn record(&self, spare: Spare, now_ns: u64) -> bool {
        let mut floor_bytes = self.floor_bytes.lock();
        if self.count.load(Relaxed) == 0 {
            return false;
        }
        let lowest = || spare.bytes.saturating_sub_unsigned(spare.limit_bytes / COPIED_SHARE).min(0);
        let room = u64::try_from(spare.bytes.saturating_sub(*floor_bytes.get_or_insert_with(lowest)));
        let after_ns = (room.unwrap_or(0) / COPIED_BYTES_PER_NS).clamp(MEASURE_AFTER_NS_MIN, MEASURE_AFTER_NS_MAX);
        self.measure_at_ns.store(now_ns + after_ns, Relaxed);
        self.is_short.store(room.is_err(), Relaxed);
        room.is_err()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_memory_is_short_once_the_copies_have_used_it_up() {
        let views = Arc::new(FrozenViews::default());
        let is_short = |bytes| views.record(Spare { bytes, limit_bytes: 100 * COPIED_SHARE }, 0);
        assert!(!is_short(-1000), "there is no view");
        let view = views.open();
        assert_eq!([1000, 0, -1].map(is_short), [false, false, true]);
        assert!(views.is_short());
        drop(view);
        assert!(!views.is_short());
        let _view = views.open();
        assert_eq!([-300, -400, -401].map(is_short), [false, false, true]);
    }
}

//! What a shard knows about its memory limit, `maxmemory`, and whether commands may add data.
//!
//! ```text
//! bytes in use:   | everything runs   | keys are evicted   | also: commands that add data wait
//!                                     limit                + 1/32
//! ```
//! Commands that add data reserve their length until they have their replies, so that those on their way do not lead to
//! more than 1/20 above the limit. If there is nothing to evict, they are refused above the limit.
//!
//! Apply notes the bytes in use on every replica. Only a leader lets commands wait, refuses them, or evicts
//! (evictor.rs).

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use tokio::sync::Notify;

/// A shard without keys takes about this much, which counts as in use.
pub(crate) const EMPTY_BYTES: u64 = 72 << 10;
/// While keys are evicted, commands may add data up to `limit + limit / TOLERANCE`.
const TOLERANCE: u64 = 32;
/// Used and reserved bytes together may reach `limit + limit / EXCESS`.
const EXCESS: u64 = 20;
/// At most `limit / MADE_ROOM` bytes are evicted for one waiting command.
const MADE_ROOM: u64 = 2;

/// The defaults of `maxmemory-samples` and `maxmemory-eviction-tenacity`.
const EFFORT: (usize, u64) = (5, 10);

/// Whether a command may add data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Room {
    /// Yes. Its length is reserved.
    Yes,
    /// Perhaps soon: room is being made.
    Soon,
    /// No.
    No,
}

/// See the module.
#[derive(Default)]
pub struct MemoryGauge {
    /// 0: there is no limit.
    limit_bytes: AtomicU64,
    used_bytes: AtomicU64,
    /// Whether there may be something to evict.
    may_evict: AtomicBool,
    reserved_bytes: AtomicU64,
    /// The length of the longest command that waits for room.
    wanted_bytes: AtomicU64,
    /// Notified when a command that waits should ask again.
    changed: Notify,
    /// Since when more is in use than the limit, by the monotonic clock; 0 if it is not.
    exceeded_since_ns: AtomicU64,
    /// How long that has been so before.
    exceeded_ns: AtomicU64,
    /// Keys that were evicted by this replica.
    pub evicted: AtomicU64,
    /// `maxmemory-samples` and `maxmemory-eviction-tenacity` of this node.
    effort: (AtomicU64, AtomicU64),
}

impl MemoryGauge {
    /// Whether there is a limit.
    pub fn is_limited(&self) -> bool {
        self.limit_bytes.load(Ordering::Relaxed) > 0
    }

    /// The bytes in use.
    pub fn used_bytes(&self) -> u64 {
        self.used_bytes.load(Ordering::Relaxed)
    }

    /// Asks whether a command of this length may add data. `used_before` is set once its wait has timed out: the
    /// bytes that were in use when it began to wait.
    pub(crate) fn ask(&self, bytes: u64, used_before: Option<u64>) -> Room {
        let (limit, used) = (self.limit_bytes.load(Ordering::Relaxed), self.used_bytes());
        let may_evict = self.may_evict.load(Ordering::Relaxed);
        if limit == 0 {
            return Room::Yes;
        }
        if used > limit + if may_evict { limit / TOLERANCE } else { 0 } {
            return match used_before {
                // After the limit was lowered, a command that has waited runs if eviction has freed memory meanwhile.
                Some(before) if may_evict && used < before => self.reserve(bytes),
                None if may_evict => Room::Soon,
                _ => Room::No,
            };
        }
        let reserved = self.reserved_bytes.load(Ordering::Relaxed);
        if used + reserved + bytes <= limit + limit / EXCESS || reserved == 0 && !may_evict || used_before.is_some() {
            return self.reserve(bytes);
        }
        self.wanted_bytes.fetch_max(bytes.min(limit / MADE_ROOM), Ordering::Relaxed);
        Room::Soon
    }

    /// Whether so many more bytes fit below the limit, or keys can be evicted for them.
    pub(crate) fn can_hold(&self, bytes: u64) -> bool {
        let limit = self.limit_bytes.load(Ordering::Relaxed);
        limit == 0 || self.used_bytes() + bytes <= limit || self.may_evict.load(Ordering::Relaxed)
    }

    fn reserve(&self, bytes: u64) -> Room {
        self.reserved_bytes.fetch_add(bytes, Ordering::Relaxed);
        Room::Yes
    }

    /// Takes back what was reserved.
    pub(crate) fn release(&self, bytes: u64) {
        self.reserved_bytes.fetch_sub(bytes, Ordering::Relaxed);
        self.changed.notify_waiters();
    }

    /// Waits until it makes sense to ask again.
    pub async fn changed(&self) {
        self.changed.notified().await;
    }

    /// Notes what is in use, and the limit. `may_evict`: whether the policy has keys evicted.
    pub(crate) fn note(&self, data_bytes: u64, limit_bytes: u64, may_evict: bool, now_ns: impl FnOnce() -> u64) {
        let limit_before = self.limit_bytes.load(Ordering::Relaxed);
        if limit_bytes == 0 && limit_before == 0 {
            return;
        }
        let used = data_bytes + EMPTY_BYTES;
        let is_exceeded = limit_bytes > 0 && used > limit_bytes;
        self.used_bytes.store(used, Ordering::Relaxed);
        self.limit_bytes.store(limit_bytes, Ordering::Relaxed);
        // Only the evictor finds out that there is nothing to evict.
        if !may_evict || !is_exceeded || limit_before != limit_bytes {
            self.may_evict.store(may_evict, Ordering::Relaxed);
        }
        let since_ns = self.exceeded_since_ns.load(Ordering::Relaxed);
        if is_exceeded && since_ns == 0 {
            self.exceeded_since_ns.store(now_ns().max(1), Ordering::Relaxed);
        } else if !is_exceeded && since_ns > 0 {
            self.exceeded_ns.fetch_add(now_ns().saturating_sub(since_ns), Ordering::Relaxed);
            self.exceeded_since_ns.store(0, Ordering::Relaxed);
        }
        self.changed.notify_waiters();
    }

    /// Notes whether there is anything to evict.
    pub(crate) fn note_victims(&self, are_there: bool) {
        if self.may_evict.swap(are_there, Ordering::Relaxed) != are_there {
            self.changed.notify_waiters();
        }
    }

    /// How many bytes have to go: what exceeds the limit, with the longest command that waits for room.
    pub(crate) fn excess_bytes(&self) -> u64 {
        let wanted = self.wanted_bytes.load(Ordering::Relaxed);
        let limit = self.limit_bytes.load(Ordering::Relaxed);
        if limit == 0 { 0 } else { (self.used_bytes() + wanted).saturating_sub(limit) }
    }

    /// As [`Self::excess_bytes`]. A command that still waits asks again.
    pub(crate) fn take_excess_bytes(&self) -> u64 {
        let excess = self.excess_bytes();
        self.wanted_bytes.store(0, Ordering::Relaxed);
        excess
    }

    /// Whether keys should be evicted.
    pub(crate) fn wants_eviction(&self) -> bool {
        self.is_limited() && self.may_evict.load(Ordering::Relaxed) && self.excess_bytes() > 0
    }

    /// For how many ms in all more has been in use than the limit, and for how many now.
    pub fn exceeded_ms(&self, now_ns: u64) -> (u64, u64) {
        let since_ns = self.exceeded_since_ns.load(Ordering::Relaxed);
        let present_ns = if since_ns == 0 { 0 } else { now_ns.saturating_sub(since_ns) };
        ((self.exceeded_ns.load(Ordering::Relaxed) + present_ns) / 1_000_000, present_ns / 1_000_000)
    }

    /// Sets `maxmemory-samples` and `maxmemory-eviction-tenacity`.
    pub(crate) fn set_effort(&self, (samples, tenacity): (u64, u64)) {
        self.effort.0.store(samples, Ordering::Relaxed);
        self.effort.1.store(tenacity, Ordering::Relaxed);
    }

    /// How many keys to look at for each one that goes, and the tenacity.
    pub(crate) fn effort(&self) -> (usize, u64) {
        match (self.effort.0.load(Ordering::Relaxed), self.effort.1.load(Ordering::Relaxed)) {
            // Not set yet.
            (0, _) => EFFORT,
            (samples, tenacity) => (usize::try_from(samples).unwrap_or(usize::MAX), tenacity),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn gauge(used_mib: u64, limit_mib: u64, may_evict: bool) -> MemoryGauge {
        let gauge = MemoryGauge::default();
        gauge.note((used_mib * MIB).saturating_sub(EMPTY_BYTES), limit_mib * MIB, may_evict, || 5);
        gauge
    }

    #[test]
    fn without_eviction_commands_are_refused_above_the_limit() {
        assert_eq!(gauge(9, 0, false).ask(MIB, None), Room::Yes, "no limit");
        let full = gauge(100, 100, false);
        assert_eq!(full.ask(50 * MIB, None), Room::Yes, "the limit is not exceeded yet");
        assert_eq!(full.ask(1, None), Room::Soon, "it would be, by what is on its way");
        full.note(100 * MIB, 100 * MIB, false, || 5);
        assert_eq!([full.ask(1, None), full.ask(1, Some(200 * MIB))], [Room::No, Room::No]);
        let tiny = MemoryGauge::default();
        tiny.note(0, 1, false, || 5);
        assert_eq!(tiny.ask(1, None), Room::No, "as in Redis, a limit of one byte refuses everything");
    }

    #[test]
    fn while_keys_are_evicted_commands_wait() {
        assert_eq!(gauge(103, 100, true).ask(100, None), Room::Yes);
        let gauge = gauge(104, 100, true);
        assert_eq!(gauge.ask(100, None), Room::Soon);
        assert_eq!(gauge.ask(100, Some(104 * MIB)), Room::No, "nothing became free");
        assert_eq!(gauge.ask(100, Some(105 * MIB)), Room::Yes, "eviction makes progress");
        gauge.note_victims(false);
        assert_eq!(gauge.ask(100, None), Room::No);
        gauge.note(99 * MIB, 100 * MIB, true, || 5);
        assert_eq!(gauge.ask(100, None), Room::Yes);
    }

    #[test]
    fn room_is_made_for_a_long_command() {
        let gauge = gauge(90, 100, true);
        assert_eq!((gauge.ask(10 * MIB, None), gauge.wants_eviction()), (Room::Yes, false));
        assert_eq!((gauge.ask(20 * MIB, None), gauge.take_excess_bytes()), (Room::Soon, 10 * MIB));
        assert_eq!((gauge.excess_bytes(), gauge.ask(20 * MIB, Some(90 * MIB))), (0, Room::Yes));
    }

    #[test]
    fn the_time_above_the_limit_is_counted() {
        let gauge = gauge(200, 100, false);
        assert_eq!(gauge.exceeded_ms(7_000_005), (7, 7));
        gauge.note(0, 100 * MIB, false, || 9_000_005);
        assert_eq!(gauge.exceeded_ms(20_000_000), (9, 0));
    }
}

//! Tracks a shard's memory against `maxmemory`, and decides whether commands may add data.
//!
//! - Up to the limit, every command runs.
//! - Above the limit, keys are evicted.
//! - More than 1/32 above the limit, commands that add data also have to wait.
//!
//! Commands that add data reserve their length until they have their replies, so that commands in flight cannot exceed
//! the limit by more than 1/20. Such commands are refused only above the limit, and only if there is nothing to evict.
//!
//! One waiting command at a time has a **claim**: keys are evicted until that command fits, and other commands may not
//! use the freed memory. So short commands cannot starve a long one.
//!
//! After the limit was lowered, eviction may take a long time. Meanwhile the effective limit for commands is the lowest
//! usage since the change. So commands continue to run, and memory usage still only falls.
//!
//! Apply records the bytes in use on every replica. Only a leader delays commands, refuses them, or evicts
//! (evictor.rs).

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use tokio::sync::Notify;
use tokio::sync::futures::Notified;

/// The approximate memory of a shard without keys. It is included in the used bytes.
pub(crate) const EMPTY_BYTES: u64 = 72 << 10;
/// While keys are evicted, commands may add data up to `limit + limit / TOLERANCE`.
const TOLERANCE: u64 = 32;
/// Used and reserved bytes together may reach `limit + limit / EXCESS`.
const EXCESS: u64 = 20;
/// At most `limit / CLAIM_SHARE` bytes are evicted for one waiting command.
const CLAIM_SHARE: u64 = 2;
/// Growth is reserved only up to `limit / GROWTH_SHARE`. Evaluation ignores reservations, so they come on top of the
/// tolerance, and both must stay below the excess.
const GROWTH_SHARE: u64 = 64;

/// The defaults of `maxmemory-samples` and `maxmemory-eviction-tenacity`.
const DEFAULT_EFFORT: (usize, u64) = (5, 10);

/// The decision whether a command that adds data may run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission {
    /// The command may run. Its length is reserved.
    Yes,
    /// The command must wait while memory is being freed.
    Soon,
    /// The command is refused.
    No,
}

/// Whether `maxmemory-policy` has any keys to evict.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Evictable {
    /// The policy is `noeviction`.
    Never,
    /// There is no key that the policy evicts.
    Nothing,
    /// There are keys that the policy evicts.
    Keys,
}

/// A waiting command's exclusive right to the memory that eviction frees. Dropping it releases the right.
pub(crate) struct Claim<'a>(&'a MemoryGauge);

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        self.0.claimed_bytes.store(0, Ordering::Relaxed);
        self.0.changed.notify_waiters();
    }
}

/// The memory that a shard uses, and the memory that commands have reserved.
#[derive(Default)]
pub struct MemoryGauge {
    /// `maxmemory`; 0 means no limit.
    limit_bytes: AtomicU64,
    used_bytes: AtomicU64,
    /// Whether the policy is other than `noeviction`.
    has_policy: AtomicBool,
    /// Whether there is something to evict.
    may_evict: AtomicBool,
    /// The limit is exceeded, and there is nothing to evict. Both conditions share one flag, so that they change
    /// atomically.
    is_full: AtomicBool,
    /// The memory usage when the limit was set or eviction was turned on, and the lowest usage since then.
    initial_bytes: AtomicU64,
    lowest_bytes: AtomicU64,
    reserved_bytes: AtomicU64,
    /// The memory that a waiting command has claimed; 0 if there is no claim.
    claimed_bytes: AtomicU64,
    /// Notified when commands that wait for memory should check again.
    changed: Notify,
    /// Since when the limit has been exceeded, by the monotonic clock; 0 if it is not exceeded.
    exceeded_since_ns: AtomicU64,
    /// The total time for which the limit was exceeded in earlier periods.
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

    /// The limit; 0 if there is none.
    pub fn limit_bytes(&self) -> u64 {
        self.limit_bytes.load(Ordering::Relaxed)
    }

    /// Whether the limit is exceeded, and there is nothing to evict.
    pub fn is_full(&self) -> bool {
        self.is_limited() && self.is_full.load(Ordering::Relaxed)
    }

    /// The bytes in use.
    pub fn used_bytes(&self) -> u64 {
        self.used_bytes.load(Ordering::Relaxed)
    }

    /// Decides whether a command of this length may add data, and reserves the bytes if so. `has_claim` says that the
    /// command holds the current [`Claim`].
    pub(crate) fn ask(&self, bytes: u64, has_claim: bool) -> Admission {
        let (limit, used) = (self.limit_bytes.load(Ordering::Relaxed), self.used_bytes());
        let may_evict = self.may_evict.load(Ordering::Relaxed);
        if limit == 0 {
            return self.reserve(bytes);
        }
        if self.is_full.load(Ordering::Relaxed) {
            return Admission::No;
        }
        let level = self.level(limit);
        let claimed = if has_claim { 0 } else { self.claimed_bytes.load(Ordering::Relaxed) };
        let promised = self.reserved_bytes.load(Ordering::Relaxed) + claimed;
        let fits = used <= level.saturating_add(limit / TOLERANCE)
            && used + promised + self.needed(bytes) <= level.saturating_add(limit / EXCESS);
        if fits || promised == 0 && !may_evict { self.reserve(bytes) } else { Admission::Soon }
    }

    /// The effective limit for commands, which is above `limit` while eviction shrinks the shard to a lowered limit.
    fn level(&self, limit: u64) -> u64 {
        let lowest = self.lowest_bytes.load(Ordering::Relaxed);
        if lowest < self.initial_bytes.load(Ordering::Relaxed) { lowest.max(limit) } else { limit }
    }

    /// Decides whether a further command may add data after its batch has added `grown_bytes`. [`Admission::Soon`]: keys
    /// must be evicted first. Reservations do not count, and nothing is reserved.
    pub fn admits_more(&self, grown_bytes: u64) -> Admission {
        let limit = self.limit_bytes();
        let used = self.used_bytes().saturating_add(grown_bytes);
        if limit == 0 || used <= limit {
            Admission::Yes
        } else if self.may_evict.load(Ordering::Relaxed) {
            if used <= self.level(limit).saturating_add(limit / TOLERANCE) { Admission::Yes } else { Admission::Soon }
        } else if self.has_policy.load(Ordering::Relaxed) && self.used_bytes() <= limit {
            // The batch may have added the first keys that can be evicted.
            Admission::Soon
        } else {
            Admission::No
        }
    }

    /// Reserves the bytes if they fit beside all other reservations, so that nobody has to wait for eviction.
    pub(crate) fn reserve_if_ample(&self, bytes: u64) -> bool {
        self.reserve_within(bytes, self.limit_bytes() / GROWTH_SHARE)
    }

    /// As [`Self::reserve_if_ample`], for bytes that are rarely needed. They may take half of the free memory.
    pub(crate) fn reserve_for_worst_case(&self, bytes: u64) -> bool {
        let free_bytes = self.limit_bytes().saturating_sub(self.used_bytes());
        self.reserve_within(bytes, (self.limit_bytes() / GROWTH_SHARE).max(free_bytes / 2))
    }

    fn reserve_within(&self, bytes: u64, total_max: u64) -> bool {
        let claimed = self.claimed_bytes.load(Ordering::Relaxed);
        let total_max = if self.is_limited() { total_max } else { u64::MAX };
        let fits =
            |total: &u64| *total <= total_max && self.admits_more(total.saturating_add(claimed)) == Admission::Yes;
        let add = |reserved: u64| reserved.checked_add(bytes).filter(fits);
        self.reserved_bytes.try_update(Ordering::Relaxed, Ordering::Relaxed, add).is_ok()
    }

    /// How much free memory a command of this length waits for.
    fn needed(&self, bytes: u64) -> u64 {
        bytes.min(self.limit_bytes.load(Ordering::Relaxed) / CLAIM_SHARE).max(1)
    }

    /// Gives a waiting command of this length the exclusive right to freed memory. Returns `None` while another command
    /// has that right.
    pub(crate) fn claim(&self, bytes: u64) -> Option<Claim<'_>> {
        let claimed = self.claimed_bytes.compare_exchange(0, self.needed(bytes), Ordering::Relaxed, Ordering::Relaxed);
        claimed.ok().map(|_| Claim(self))
    }

    /// Whether a command waits for memory.
    pub(crate) fn is_claimed(&self) -> bool {
        self.claimed_bytes.load(Ordering::Relaxed) > 0
    }

    /// Whether this many more bytes fit below the limit, or keys can be evicted for them.
    pub(crate) fn can_hold(&self, bytes: u64) -> bool {
        let limit = self.limit_bytes.load(Ordering::Relaxed);
        limit == 0 || self.used_bytes() + bytes <= limit || self.may_evict.load(Ordering::Relaxed)
    }

    fn reserve(&self, bytes: u64) -> Admission {
        self.reserved_bytes.fetch_add(bytes, Ordering::Relaxed);
        Admission::Yes
    }

    /// Releases reserved bytes.
    pub(crate) fn release(&self, bytes: u64) {
        self.reserved_bytes.fetch_sub(bytes, Ordering::Relaxed);
        self.changed.notify_waiters();
    }

    /// Returns a future that completes when commands that wait for memory should check again.
    pub(crate) fn changed(&self) -> Notified<'_> {
        self.changed.notified()
    }

    /// Records the memory in use, the limit, and what can be evicted.
    pub(crate) fn record(&self, data_bytes: u64, limit_bytes: u64, evictable: Evictable, now_ns: impl FnOnce() -> u64) {
        let (used, limit_before) = (data_bytes + EMPTY_BYTES, self.limit_bytes.load(Ordering::Relaxed));
        self.used_bytes.store(used, Ordering::Relaxed);
        if limit_bytes == 0 && limit_before == 0 {
            return;
        }
        let is_exceeded = limit_bytes > 0 && used > limit_bytes;
        self.limit_bytes.store(limit_bytes, Ordering::Relaxed);
        self.has_policy.store(evictable != Evictable::Never, Ordering::Relaxed);
        self.may_evict.store(evictable == Evictable::Keys, Ordering::Relaxed);
        self.is_full.store(is_exceeded && evictable != Evictable::Keys, Ordering::Relaxed);
        if evictable == Evictable::Never || limit_before != limit_bytes {
            self.initial_bytes.store(used, Ordering::Relaxed);
            self.lowest_bytes.store(used, Ordering::Relaxed);
        } else {
            self.lowest_bytes.fetch_min(used, Ordering::Relaxed);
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

    /// Records whether the evictor has found anything to evict.
    pub(crate) fn record_victims(&self, has_victims: bool) {
        let is_exceeded = self.used_bytes() > self.limit_bytes.load(Ordering::Relaxed);
        self.is_full.store(is_exceeded && !has_victims, Ordering::Relaxed);
        if self.may_evict.swap(has_victims, Ordering::Relaxed) != has_victims {
            self.changed.notify_waiters();
        }
    }

    /// How many bytes must be evicted: the used bytes plus those that a waiting command has claimed, minus the limit.
    pub(crate) fn excess_bytes(&self) -> u64 {
        let claimed = self.claimed_bytes.load(Ordering::Relaxed);
        let limit = self.limit_bytes.load(Ordering::Relaxed);
        if limit == 0 { 0 } else { (self.used_bytes() + claimed).saturating_sub(limit) }
    }

    /// Whether keys should be evicted.
    pub(crate) fn wants_eviction(&self) -> bool {
        self.is_limited() && self.may_evict.load(Ordering::Relaxed) && self.excess_bytes() > 0
    }

    /// For how many ms the limit has been exceeded: in total, and in the current period.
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

    /// Returns `maxmemory-samples` and `maxmemory-eviction-tenacity`.
    pub(crate) fn effort(&self) -> (usize, u64) {
        match (self.effort.0.load(Ordering::Relaxed), self.effort.1.load(Ordering::Relaxed)) {
            // The node has not set the values yet.
            (0, _) => DEFAULT_EFFORT,
            (samples, tenacity) => (usize::try_from(samples).unwrap_or(usize::MAX), tenacity),
        }
    }
}

#[cfg(test)]
mod tests;

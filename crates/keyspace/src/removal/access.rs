//! Access marks: the 32 bits of LRU or LFU data of a key. They say when the key was last accessed, or how often
//! recently.
//!
//! ```text
//! timed:   [ 0 | ticks of 32 ms, 31 bits ]
//! counted: [ 1 | minutes 23 bits | count 8 bits ]
//! ```
//!
//! Both kinds of mark contain the lowest bits of the time of the last access. A tick is short because a busy cache uses
//! most of its keys within a second. An access increments the count only with a probability that falls as the count
//! rises. The count falls by one for each period without an access. So it is roughly the logarithm of the number of
//! recent accesses. [`Accesses`] selects the kind of mark that an access writes. From a mark of the other kind only the
//! time is used.
//!
//! Each replica has its own marks. They are not part of the replicated state.

use crate::random::Random;

/// Whether an access records LRU or LFU data in the key's access mark. Depends on `maxmemory-policy`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Accesses {
    /// LRU: the time of the last access.
    Timed,
    /// LRM: the time of the last change. Reads leave the mark as it is.
    Modified,
    /// How often the key was accessed recently, for LFU policies.
    Counted {
        /// `lfu-log-factor`: the higher it is, the less likely an access increments a high LFU counter.
        log_factor: u32,
        /// `lfu-decay-time`: the LFU counter falls by one after this many minutes without an access; 0: never.
        decay_minutes: u32,
    },
}

const IS_COUNTED: u32 = 1 << 31;
const TICKS_MASK: u32 = IS_COUNTED - 1;
const TICK_MS: u64 = 32;
const MINUTE_MS: u64 = 60_000;
/// The longest idle time, about a year. A longer one could not be distinguished from a time in the future.
const IDLE_TICKS_MAX: u64 = TICKS_MASK as u64 / 2;
const COUNT_BITS: u32 = 8;
const COUNT_MASK: u32 = (1 << COUNT_BITS) - 1;
const MINUTES_MASK: u32 = TICKS_MASK >> COUNT_BITS;
/// The LFU counter of a new key. It is above 0, so that a new key is not evicted first.
const FIRST_COUNT: u8 = 5;

impl Accesses {
    /// Whether an LFU policy applies.
    pub fn are_counted(self) -> bool {
        matches!(self, Self::Counted { .. })
    }

    /// Returns the access mark (LRU/LFU data) of a new key.
    pub(crate) fn first(self, now_ms: u64) -> u32 {
        match self {
            Self::Timed | Self::Modified => ticks(now_ms),
            Self::Counted { .. } => counted(FIRST_COUNT, now_ms),
        }
    }

    /// Returns the access mark (LRU/LFU data) after another access. `seed` decides whether the LFU counter rises.
    pub(crate) fn next(self, mark: u32, now_ms: u64, seed: u64) -> u32 {
        let log_factor = match self {
            Self::Timed => return ticks(now_ms),
            Self::Modified => return mark,
            Self::Counted { log_factor, .. } => log_factor,
        };
        let count = self.frequency(mark, now_ms);
        let odds = u64::from(count.saturating_sub(FIRST_COUNT)) * u64::from(log_factor) + 1;
        let is_counted = Random::new(seed).bits().is_multiple_of(odds);
        counted(count.saturating_add(u8::from(is_counted)), now_ms)
    }

    /// Returns the LFU counter in an access mark, after its decay up to `now_ms`.
    pub(crate) fn frequency(self, mark: u32, now_ms: u64) -> u8 {
        let count = if mark & IS_COUNTED == 0 { u32::from(FIRST_COUNT) } else { mark & COUNT_MASK };
        let decay_minutes = if let Self::Counted { decay_minutes, .. } = self { decay_minutes } else { 0 };
        let passed = (idle_seconds(mark, now_ms) / 60).checked_div(decay_minutes).unwrap_or(0);
        u8::try_from(count.saturating_sub(passed)).expect("a count has eight bits")
    }
}

/// Builds an LFU access mark with this counter.
pub(crate) fn counted(count: u8, now_ms: u64) -> u32 {
    IS_COUNTED | minutes(now_ms) << COUNT_BITS | u32::from(count)
}

/// Builds the LRU access mark of a key that was last accessed this many seconds ago.
pub(crate) fn idle_for(idle_seconds: u64, now_ms: u64) -> u32 {
    let idle_ms = idle_seconds.saturating_mul(1000).min(IDLE_TICKS_MAX * TICK_MS);
    ticks(now_ms.saturating_sub(idle_ms))
}

/// The seconds since the last access. An LFU access mark has a resolution of one minute.
pub(crate) fn idle_seconds(mark: u32, now_ms: u64) -> u32 {
    let (passed, step_ms) = passed(mark, now_ms);
    // Round up, so that a time between two ticks counts in full.
    let idle_ms = u64::from(passed) * step_ms + TICK_MS - 1;
    u32::try_from(idle_ms / 1000).expect("a mark has 31 bits for the time")
}

/// When the key was last accessed, in ms since 1970. The time is rounded down to a tick (LRU), or to a minute (LFU).
pub(crate) fn last_access_ms(mark: u32, now_ms: u64) -> u64 {
    let (passed, step_ms) = passed(mark, now_ms);
    (now_ms / step_ms).saturating_sub(passed.into()) * step_ms
}

/// Returns the time since the last access as a number of units, and the unit in ms: a tick (LRU) or a minute (LFU).
fn passed(mark: u32, now_ms: u64) -> (u32, u64) {
    // Reads use the wall clock and writes use the log clock, so a time slightly in the future counts as now.
    let since = |then: u32, now: u32, mask: u32| match now.wrapping_sub(then) & mask {
        passed if passed <= mask / 2 => passed,
        _ => 0,
    };
    if mark & IS_COUNTED == 0 {
        (since(mark, ticks(now_ms), TICKS_MASK), TICK_MS)
    } else {
        (since(mark >> COUNT_BITS, minutes(now_ms), MINUTES_MASK), MINUTE_MS)
    }
}

/// Converts a time to ticks, truncated to the bits that an access mark holds.
fn ticks(ms: u64) -> u32 {
    u32::try_from((ms / TICK_MS) & u64::from(TICKS_MASK)).expect("it was cut")
}

/// Converts a time to minutes, truncated to the bits that an access mark holds.
fn minutes(ms: u64) -> u32 {
    u32::try_from((ms / MINUTE_MS) & u64::from(MINUTES_MASK)).expect("it was cut")
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW_MS: u64 = 1_700_000_000_000;
    const COUNTED: Accesses = Accesses::Counted { log_factor: 10, decay_minutes: 1 };

    #[test]
    fn a_timed_mark_tells_the_seconds() {
        let mark = Accesses::Timed.first(NOW_MS);
        assert_eq!([77_900, 78_000].map(|passed_ms| idle_seconds(mark, NOW_MS + passed_ms)), [77, 78]);
        assert_eq!(idle_seconds(mark, NOW_MS - 1000), 0, "the clock of a read was ahead");
        assert_eq!([0, 31, 999, 70_000].map(|passed_ms| last_access_ms(mark, NOW_MS + passed_ms)), [NOW_MS; 4]);
        for moment_ms in NOW_MS..NOW_MS + TICK_MS {
            assert_eq!(idle_seconds(idle_for(77, moment_ms), moment_ms), 77);
        }
        assert!(idle_seconds(idle_for(u64::MAX, NOW_MS), NOW_MS) > 365 * 24 * 3600);
        assert_eq!(idle_seconds(Accesses::Timed.next(mark, NOW_MS + 5000, 1), NOW_MS + 6000), 1);
    }

    #[test]
    fn a_count_shrinks_with_time() {
        let mark = counted(100, NOW_MS);
        let after = |minutes: u64| COUNTED.frequency(mark, NOW_MS + minutes * MINUTE_MS);
        assert_eq!([after(0), after(1), after(40), after(100), after(50_000)], [100, 99, 60, 0, 0]);
        let slow = |decay_minutes| Accesses::Counted { log_factor: 10, decay_minutes };
        assert_eq!(slow(30).frequency(mark, NOW_MS + 59 * MINUTE_MS), 99);
        assert_eq!(slow(0).frequency(mark, NOW_MS + 59 * MINUTE_MS), 100);
        assert_eq!(COUNTED.frequency(mark, NOW_MS - MINUTE_MS), 100, "the clock of a read was ahead");
    }

    #[test]
    fn a_count_grows_the_slower_the_greater_it_is() {
        let after = |accesses: Accesses, times: u64| {
            let mark = (0..times).fold(accesses.first(NOW_MS), |mark, seed| accesses.next(mark, NOW_MS, seed));
            accesses.frequency(mark, NOW_MS)
        };
        let with = |log_factor| Accesses::Counted { log_factor, decay_minutes: 1 };
        assert_eq!([after(COUNTED, 0), after(COUNTED, 1)], [5, 6]);
        // From the table in Redis's documentation: about 10, 18, 142 and 255 after 100, 1000, 100,000 and a million
        // accesses.
        assert!((8..=12).contains(&after(COUNTED, 100)), "{}", after(COUNTED, 100));
        assert!((13..=26).contains(&after(COUNTED, 1000)), "{}", after(COUNTED, 1000));
        assert!((130..=155).contains(&after(COUNTED, 100_000)), "{}", after(COUNTED, 100_000));
        assert_eq!([after(with(0), 200), after(with(0), 10_000)], [205, 255]);
    }

    #[test]
    fn a_mark_of_the_other_kind_tells_the_time() {
        let timed = Accesses::Timed.first(NOW_MS);
        assert_eq!(COUNTED.frequency(timed, NOW_MS + 2 * MINUTE_MS), 3);
        assert_eq!(idle_seconds(counted(9, NOW_MS), NOW_MS + 2 * MINUTE_MS), 120);
    }
}

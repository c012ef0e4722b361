//! Detects a replay that loads and spills the same values again and again.
//!
//! Snapshots keep a log short by the time that its entries took to apply. That says nothing about a replay with a lower
//! `maxmemory-resident`, which can be a thousand times slower. Such a replay may exceed the limit (`tiering.rs`).

use std::time::Duration;

use keyspace::SpillStats;
use tokio::time::Instant;

/// A replay is suspect once it has spilled this many times the shard's data.
const SPILLED_TIMES: u64 = 2;
/// It may go on for this long, which is what a log takes under the limit with which it was written.
const SUSPECT_FOR: Duration = Duration::from_secs(10);

/// What a shard has spilled since it began to catch up.
#[derive(Default)]
pub(crate) struct ThrashDetector {
    spilled_bytes: u64,
    suspect_since: Option<Instant>,
}

impl ThrashDetector {
    pub(crate) const fn record_spilled(&mut self, bytes: u64) {
        self.spilled_bytes += bytes;
    }

    /// Whether the replay thrashes. `store` tells it from a log that only overwrites values.
    pub(crate) fn is_thrashing(&mut self, data_bytes: u64, store: SpillStats, now: Instant) -> bool {
        if self.spilled_bytes > SPILLED_TIMES * data_bytes && store.read_count > store.write_count / 4 {
            self.suspect_since.get_or_insert(now);
        }
        self.suspect_since.is_some_and(|since| now - since >= SUSPECT_FOR)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_long_replay_that_loads_what_it_spills_thrashes() {
        for (spilled_bytes, read_count, expected) in [(201, 26, true), (200, 26, false), (201, 25, false)] {
            let (mut detector, now) = (ThrashDetector::default(), Instant::now());
            let store = SpillStats { read_count, write_count: 100, ..SpillStats::default() };
            detector.record_spilled(spilled_bytes);
            assert!(!detector.is_thrashing(100, store, now));
            assert_eq!(detector.is_thrashing(100, store, now + SUSPECT_FOR), expected);
        }
    }
}

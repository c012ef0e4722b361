//! Detects a replica that loads and spills the same values again and again while it catches up.
//!
//! Snapshots keep a log short by the time that its entries took to apply. That says nothing about a replay with a lower
//! `maxmemory-resident`, which can be a thousand times slower. The same holds for a follower after a burst of writes,
//! which flow control notices too late: clients wait for it, above all if it must take over. These replicas may exceed the
//! limit (`tiering.rs`).

use std::time::Duration;

use keyspace::SpillStats;
use tokio::time::Instant;

/// Why clients wait for a replica that catches up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CatchUp {
    /// It has started or loaded a snapshot, and has data of this size.
    Replay { data_bytes: u64 },
    /// Its shard has no leader that serves.
    Takeover,
    /// It is so far behind that flow control holds its leader back.
    Backlog,
}

impl CatchUp {
    /// How much the replica may spill before it is suspect, and for how long it may go on then.
    const fn allowance(self) -> (u64, Duration) {
        match self {
            // A log takes about ten seconds under the limit with which it was written.
            Self::Replay { data_bytes } => (2 * data_bytes, Duration::from_secs(10)),
            Self::Takeover => (0, Duration::from_millis(500)),
            Self::Backlog => (0, Duration::from_secs(3)),
        }
    }
}

/// What a shard has spilled since it began to catch up.
#[derive(Default)]
pub(crate) struct ThrashDetector {
    /// The counters of the store at that time.
    began: Option<SpillStats>,
    spilled_bytes: u64,
    suspect_since: Option<Instant>,
}

impl ThrashDetector {
    pub(crate) const fn record_spilled(&mut self, bytes: u64) {
        self.spilled_bytes += bytes;
    }

    /// Whether the replica thrashes. `store` tells that from a log that only overwrites values.
    pub(crate) fn is_thrashing(&mut self, catch_up: CatchUp, store: SpillStats, now: Instant) -> bool {
        let (spilled_bytes_max, time_max) = catch_up.allowance();
        let began = *self.began.get_or_insert(store);
        let loads_much = store.read_count - began.read_count > (store.write_count - began.write_count) / 4;
        if self.spilled_bytes > spilled_bytes_max && loads_much {
            self.suspect_since.get_or_insert(now);
        }
        self.suspect_since.is_some_and(|since| now - since >= time_max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_replica_that_loads_what_it_spills_for_long_thrashes() {
        let replay = CatchUp::Replay { data_bytes: 100 };
        for (catch_up, spilled_bytes, read_count, seconds, expected) in [
            (replay, 201, 26, 10, true),
            (replay, 201, 26, 9, false),
            (replay, 200, 26, 10, false),
            (replay, 201, 25, 10, false),
            (CatchUp::Takeover, 1, 26, 1, true),
            (CatchUp::Takeover, 0, 26, 1, false),
        ] {
            let (mut detector, now) = (ThrashDetector::default(), Instant::now());
            let before = SpillStats { write_count: 1000, ..SpillStats::default() };
            assert!(!detector.is_thrashing(catch_up, before, now));
            let store = SpillStats { read_count, write_count: 1100, ..before };
            detector.record_spilled(spilled_bytes);
            assert!(!detector.is_thrashing(catch_up, store, now));
            assert_eq!(detector.is_thrashing(catch_up, store, now + Duration::from_secs(seconds)), expected);
        }
    }
}

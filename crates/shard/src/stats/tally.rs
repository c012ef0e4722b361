//! The command statistics of one thread. Only this thread writes them; any thread may read them.
//!
//! Reading the clock is a large part of the cost of a quick command. So commands that are quick whatever their
//! arguments are timed only once in sixteen calls. That duration also stands for the untimed calls before it. All other
//! commands are always timed. Every command is timed while the threshold of the slow log is below a millisecond.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use commands::RowNumber;

use super::CommandLog;

/// A quick command is timed once in this many calls.
const TIMED_ONE_IN: u64 = 16;

/// Bucket `n` counts the calls of up to 2^n µs; the last bucket also counts all longer ones.
const BUCKETS: usize = 31;

/// The rows for the commands of loaded modules are allocated in blocks. Names beyond the last block are not counted.
const BLOCK_ROWS: usize = 32;
const BLOCK_COUNT: usize = 512;

/// One thread's calls, durations and errors for each command.
pub struct Tally {
    rows: Box<[Row]>,
    loaded_rows: Box<[OnceLock<Box<[Row; BLOCK_ROWS]>>]>,
    /// `latency-tracking`: whether the histogram buckets are filled.
    tracks_latency: Arc<AtomicBool>,
}

#[derive(Default)]
struct Row {
    calls: AtomicU64,
    timed: AtomicU64,
    nanoseconds: AtomicU64,
    rejected: AtomicU64,
    failed: AtomicU64,
    buckets: [AtomicU64; BUCKETS],
    /// How many calls are missing from the histogram, because `latency-tracking` was off.
    untracked: AtomicU64,
}

/// The statistics of one command, summed over all threads.
#[derive(Clone, Default)]
pub struct Totals {
    /// Calls that ran.
    pub calls: u64,
    nanoseconds: u64,
    timed: u64,
    /// Calls that were refused before they ran.
    pub rejected: u64,
    /// Calls whose reply was an error.
    pub failed: u64,
    buckets: [u64; BUCKETS],
    untracked: u64,
}

impl Tally {
    pub(super) fn new(tracks_latency: Arc<AtomicBool>) -> Self {
        let loaded_rows = (0..BLOCK_COUNT).map(|_| OnceLock::new()).collect();
        Self { rows: commands::rows().map(|_| Row::default()).collect(), loaded_rows, tracks_latency }
    }

    /// `None` for a command that is not counted.
    #[inline]
    fn row(&self, position: RowNumber) -> Option<&Row> {
        self.rows.get(position.number).or_else(|| {
            let number = position.number - self.rows.len();
            Some(&self.loaded_rows.get(number / BLOCK_ROWS)?.get_or_init(Box::default)[number % BLOCK_ROWS])
        })
    }

    /// Whether the next call should be timed.
    pub fn times(&self, position: RowNumber, slow: &CommandLog) -> bool {
        !position.is_quick
            || self.row(position).is_some_and(|row| row.calls.load(Ordering::Relaxed).is_multiple_of(TIMED_ONE_IN))
            || slow.wants_all()
    }

    /// Counts a call.
    pub fn called(&self, position: RowNumber, nanoseconds: Option<u64>, failed: bool) {
        let Some(row) = self.row(position) else { return };
        let calls = add(&row.calls, 1);
        if failed {
            add(&row.failed, 1);
        }
        let Some(nanoseconds) = nanoseconds else { return };
        let weight = calls - row.timed.load(Ordering::Relaxed);
        row.timed.store(calls, Ordering::Relaxed);
        add(&row.nanoseconds, nanoseconds.saturating_mul(weight));
        if !self.tracks_latency.load(Ordering::Relaxed) {
            add(&row.untracked, weight);
            return;
        }
        let microseconds = nanoseconds.div_ceil(1000).max(1);
        let bucket = microseconds.next_power_of_two().trailing_zeros() as usize;
        add(&row.buckets[bucket.min(BUCKETS - 1)], weight);
    }

    /// Counts a call that was refused before it ran.
    pub fn rejected(&self, position: RowNumber) {
        if let Some(row) = self.row(position) {
            add(&row.rejected, 1);
        }
    }

    pub(super) fn add_to(&self, totals: &mut [Totals]) {
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        let blocks = self.loaded_rows.iter().map(OnceLock::get);
        let loaded = blocks.flat_map(|block| (0..BLOCK_ROWS).map(move |at| block.map(|rows| &rows[at])));
        for (row, total) in self.rows.iter().map(Some).chain(loaded).zip(totals) {
            // Most commands are unused, and their histograms are empty.
            let Some(row) = row.filter(|row| read(&row.calls) > 0 || read(&row.rejected) > 0) else { continue };
            total.calls += read(&row.calls);
            total.timed += read(&row.timed);
            total.nanoseconds += read(&row.nanoseconds);
            total.rejected += read(&row.rejected);
            total.failed += read(&row.failed);
            total.untracked += read(&row.untracked);
            for (bucket, sum) in row.buckets.iter().zip(&mut total.buckets) {
                *sum += read(bucket);
            }
        }
    }
}

/// Increments a counter with a plain load and store, which is safe because only one thread writes it. Returns the new
/// value.
fn add(counter: &AtomicU64, more: u64) -> u64 {
    let sum = counter.load(Ordering::Relaxed).wrapping_add(more);
    counter.store(sum, Ordering::Relaxed);
    sum
}

impl Totals {
    /// The microseconds of all calls. Calls that were not timed are estimated with the mean of the others.
    #[expect(
        clippy::cast_precision_loss,
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "an estimate"
    )]
    pub fn microseconds(&self) -> u64 {
        if self.timed == 0 {
            0
        } else {
            (self.nanoseconds as f64 / 1000.0 * (self.calls as f64 / self.timed as f64)) as u64
        }
    }

    /// The number of calls in the histogram.
    pub fn histogram_calls(&self) -> u64 {
        self.calls.saturating_sub(self.untracked)
    }

    /// Builds the cumulative histogram for LATENCY HISTOGRAM. Each pair has a power of two of microseconds, and the
    /// number of calls that took no longer. Empty buckets are omitted.
    pub fn histogram(&self) -> Vec<(u64, u64)> {
        let mut sum = 0;
        let mut shown = Vec::new();
        for (power, &bucket) in self.buckets.iter().enumerate() {
            sum += bucket;
            if bucket > 0 {
                shown.push((1 << power, sum));
            }
        }
        shown
    }

    /// The time in microseconds that this percentage of calls did not exceed.
    pub fn percentile(&self, percent: f64) -> u64 {
        let histogram = self.histogram();
        let all = histogram.last().map_or(0, |(_, sum)| *sum);
        #[expect(clippy::cast_precision_loss, reason = "counts of calls")]
        let reaches = |&&(_, sum): &&(u64, u64)| sum as f64 >= all as f64 * percent / 100.0;
        histogram.iter().find(reaches).map_or(0, |(microseconds, _)| *microseconds)
    }

    pub(super) fn subtract(&mut self, other: &Self) {
        self.calls -= other.calls;
        self.timed -= other.timed;
        self.nanoseconds -= other.nanoseconds;
        self.rejected -= other.rejected;
        self.failed -= other.failed;
        self.untracked -= other.untracked;
        for (bucket, forgotten) in self.buckets.iter_mut().zip(&other.buckets) {
            *bucket -= forgotten;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_counts_for_the_calls_before_it() {
        let tracks_latency = Arc::new(AtomicBool::new(true));
        let (tally, slow) = (Tally::new(Arc::clone(&tracks_latency)), CommandLog::default());
        let quick = commands::row_number(commands::lookup(b"GET").unwrap());
        let slower = commands::row_number(commands::lookup(b"KEYS").unwrap());
        assert!(quick.is_quick && !slower.is_quick);
        let timed = |position| {
            let timed = tally.times(position, &slow);
            tally.called(position, timed.then_some(1500), false);
            timed
        };
        assert_eq!((0..33).filter(|_| timed(quick)).count(), 3);
        assert_eq!((0..33).filter(|_| timed(slower)).count(), 33);
        tally.rejected(quick);
        let mut totals: Vec<Totals> = commands::rows().map(|_| Totals::default()).collect();
        tally.add_to(&mut totals);
        let total = &totals[quick.number];
        assert_eq!((total.calls, total.rejected, total.failed), (33, 1, 0));
        assert_eq!(total.microseconds(), 49);
        assert_eq!(total.histogram(), [(2, 33)]);
        assert_eq!(total.percentile(50.0), 2);
        slow.set(0, 1);
        assert!(timed(quick) && timed(quick));
        tracks_latency.store(false, Ordering::Relaxed);
        assert!(timed(slower));
        // A reset subtracts the earlier totals, so it loses no calls that another thread counts meanwhile.
        let mut later = total.clone();
        later.subtract(total);
        assert_eq!((later.calls, later.histogram()), (0, Vec::new()));
        let mut totals: Vec<Totals> = commands::rows().map(|_| Totals::default()).collect();
        tally.add_to(&mut totals);
        let total = &totals[slower.number];
        assert_eq!((total.calls, total.histogram_calls(), total.histogram()), (34, 33, vec![(2, 33)]));
    }
}

//! A histogram of durations with fixed buckets, as Prometheus reads it.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The upper bounds of the buckets, in microseconds. One more bucket counts all longer durations.
const BOUNDS_US: [u64; 17] = [
    50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000, 2_500_000,
    5_000_000, 10_000_000,
];

/// Counts durations without a lock. CONFIG RESETSTAT does not reset it.
#[derive(Default)]
pub struct Histogram {
    buckets: [AtomicU64; BOUNDS_US.len() + 1],
    sum_us: AtomicU64,
}

/// The counts of one or more histograms at one moment.
#[derive(Clone, Debug, PartialEq)]
pub struct Distribution {
    /// Each bound in microseconds, with the number of durations up to that bound.
    pub cumulative: Vec<(u64, u64)>,
    /// The number of all durations.
    pub count: u64,
    /// The sum of all durations.
    pub sum: Duration,
}

impl Histogram {
    /// Counts a duration `count` times.
    pub fn record(&self, duration: Duration, count: u64) {
        let microseconds = u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
        self.buckets[BOUNDS_US.partition_point(|bound| *bound < microseconds)].fetch_add(count, Ordering::Relaxed);
        self.sum_us.fetch_add(microseconds.saturating_mul(count), Ordering::Relaxed);
    }
}

impl Distribution {
    /// Adds up histograms.
    pub fn of<'a>(histograms: impl IntoIterator<Item = &'a Histogram>) -> Self {
        let histograms: Vec<&Histogram> = histograms.into_iter().collect();
        let total = |read: &dyn Fn(&Histogram) -> &AtomicU64| {
            histograms.iter().map(|histogram| read(histogram).load(Ordering::Relaxed)).sum::<u64>()
        };
        let (mut cumulative, mut count) = (Vec::new(), 0);
        for at in 0..=BOUNDS_US.len() {
            count += total(&|histogram| &histogram.buckets[at]);
            cumulative.extend(BOUNDS_US.get(at).map(|bound| (*bound, count)));
        }
        Self { cumulative, count, sum: Duration::from_micros(total(&|histogram| &histogram.sum_us)) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bucket_includes_its_bound_and_all_shorter_durations() {
        let (one, other) = (Histogram::default(), Histogram::default());
        one.record(Duration::from_micros(50), 2);
        other.record(Duration::from_micros(51), 1);
        other.record(Duration::from_secs(11), 1);
        let both = Distribution::of([&one, &other]);
        assert_eq!(both.cumulative[..2], [(50, 2), (100, 3)]);
        assert_eq!((both.cumulative.last(), both.count), (Some(&(10_000_000, 3)), 4));
        assert_eq!(both.sum, Duration::from_micros(11_000_151));
    }
}

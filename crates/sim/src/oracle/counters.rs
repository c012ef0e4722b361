//! Counters that only one client increments, so that every reply is predictable.
//!
//! An increment that is lost or runs twice shows in the next reply. So does a read that ran at the wrong position of
//! its pipeline, and an increment that ran although it was refused.

use std::collections::BTreeMap;

/// The possible values of all counters.
#[derive(Default)]
pub(crate) struct Counters {
    keys: BTreeMap<String, Counter>,
    replies: usize,
}

/// The lowest and the highest value that a counter can have. They differ after increments with an unknown outcome.
#[derive(Clone, Copy, Default)]
struct Counter {
    low: i64,
    high: i64,
}

impl Counters {
    /// The value of a counter, if it is known exactly.
    pub(crate) fn value(&self, key: &str) -> Option<i64> {
        let Counter { low, high } = self.keys.get(key).copied().unwrap_or_default();
        (low == high).then_some(low)
    }

    /// The keys of all counters that were used.
    pub(crate) fn keys(&self) -> Vec<String> {
        self.keys.keys().cloned().collect()
    }

    /// Records an acknowledged increment.
    pub(crate) fn incremented(&mut self, key: &str, by: i64) {
        let counter = self.keys.entry(key.to_owned()).or_default();
        *counter = Counter { low: counter.low + by, high: counter.high + by };
    }

    /// Records an increment that may take effect at any later time, or never.
    pub(crate) fn incremented_perhaps(&mut self, key: &str, by: i64) {
        self.keys.entry(key.to_owned()).or_default().high += by;
    }

    /// Checks a value that a reply has shown.
    ///
    /// # Errors
    /// If the counter cannot have this value.
    pub(crate) fn saw(&mut self, key: &str, value: i64) -> Result<(), String> {
        self.replies += 1;
        let counter = self.keys.entry(key.to_owned()).or_default();
        let Counter { low, high } = *counter;
        if !(low..=high).contains(&value) {
            let expected = if low == high { low.to_string() } else { format!("{low} to {high}") };
            return Err(format!("the counter {key} is {value}, not {expected}"));
        }
        counter.low = value;
        Ok(())
    }

    pub(crate) fn completed_count(&self) -> usize {
        self.replies
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_acknowledged_increment_counts_once() {
        let mut counters = Counters::default();
        counters.incremented("k", 1);
        assert!(counters.saw("k", 0).is_err() && counters.saw("k", 2).is_err());
        assert_eq!((counters.saw("k", 1), counters.value("k")), (Ok(()), Some(1)));
    }

    #[test]
    fn an_uncertain_increment_may_run_late_and_is_not_undone() {
        let mut counters = Counters::default();
        counters.incremented_perhaps("k", 1);
        assert_eq!((counters.saw("k", 0), counters.value("k")), (Ok(()), None));
        assert!(counters.saw("k", 2).is_err());
        assert!(counters.saw("k", 1).is_ok() && counters.saw("k", 0).is_err());
    }
}

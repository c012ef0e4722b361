//! Compaction rules: a source series aggregates its samples by bucket, and writes the results to a destination.
//!
//! The bucket of the source's last sample is *open*: the rule aggregates it sample by sample, and writes it when a later
//! bucket begins. A change to any other sample recomputes its bucket from the source.
//!
//! The functions here change only the source, and return the changes for the destination.

use std::ops::RangeInclusive;

use crate::aggregator::{Aggregator, Kind, PreciseAggregator, State};
use crate::rule::Rule;
use crate::series::Series;
use crate::time_weighted::TimeWeighted;
use crate::{Sample, TIME_MAX};

/// A change to the destination of a rule.
pub(crate) enum Change {
    /// The result of a bucket that has just ended.
    Add(Sample),
    /// The new result of an earlier bucket.
    Replace(Sample),
    /// The new result of a bucket whose neighbour has changed. It counts only if the destination has that bucket.
    Amend(Sample),
    Remove(RangeInclusive<u64>),
}

impl Rule {
    /// The result of the open bucket so far.
    pub(crate) fn latest(&self, source: &Series) -> Option<Sample> {
        self.result(source, None)
    }

    /// Follows a sample that was appended to the source.
    pub(crate) fn append(&mut self, source: &Series, sample: Sample) -> Option<Change> {
        let ((start, end), mut ended) = (self.buckets.around(sample.time), None);
        if self.open.is_none_or(|open| start > open) {
            ended = self.result(source, Some(sample).filter(|sample| !sample.value.is_nan()));
            let previous = match self.aggregator.state {
                State::TimeWeighted(weighted) if ended.is_some() => Some(weighted.previous),
                _ => None,
            };
            self.aggregator = Aggregator::new(self.aggregator.kind, || TimeWeighted::new(start, end, previous));
            self.open = Some(start);
        }
        self.aggregator.add(sample);
        ended.map(Change::Add)
    }

    /// Follows a sample that was inserted into the source, or replaced in it.
    pub(crate) fn update(&mut self, source: &Series, time: u64) -> Option<Change> {
        if time < self.buckets.around(source.last_time()).0 {
            return self.recompute(source, time).map(Change::Replace);
        }
        self.reopen(source, time);
        None
    }

    /// Follows the removal of a range of times from the source, whose last sample was at `last_time`.
    pub(crate) fn remove(&mut self, source: &Series, times: &RangeInclusive<u64>, last_time: u64) -> Vec<Change> {
        let [first, last, open] = [*times.start(), *times.end(), last_time].map(|time| self.buckets.around(time).0);
        let mut changes = Vec::new();
        if first < open {
            changes.push(Change::Remove(first..=last.min(open - 1)));
            let ended = [first, last].into_iter().filter(|start| *start < open);
            changes.extend(ended.filter_map(|start| self.recompute(source, start)).map(Change::Replace));
        }
        if last >= open {
            // The last bucket is open again, unless the retention has dropped a part of it.
            let start = self.buckets.around(source.last_time()).0;
            if source.samples.last().is_some() && (start == open || start >= source.retained_from()) {
                changes.push(Change::Remove(start..=open));
                self.reopen(source, start);
            } else {
                *self = Self::new(&self.destination, self.aggregator.kind, self.buckets);
            }
        }
        changes
    }

    /// For `twa`: follows a change of these times in the nearest buckets around them, which interpolate to their edges.
    pub(crate) fn renew_neighbours(&mut self, source: &Series, times: &RangeInclusive<u64>) -> Vec<Change> {
        if self.aggregator.kind != Kind::Twa {
            return Vec::new();
        }
        let (start, end) = (self.buckets.around(*times.start()).0, self.buckets.around(*times.end()).1);
        let mut changes = Vec::new();
        for neighbour in [source.number_before(start), source.number_from(end)].into_iter().flatten() {
            match self.buckets.around(neighbour.time).0 {
                time if time < source.retained_from() => (),
                time if self.open == Some(time) => self.reopen(source, time),
                time => changes.extend(self.recompute(source, time).map(Change::Amend)),
            }
        }
        changes
    }

    /// The result of the open bucket. An imprecise variance is recomputed if the source still has the whole bucket.
    fn result(&self, source: &Series, next: Option<Sample>) -> Option<Sample> {
        let time = self.open?;
        let plain = Sample { time, value: self.aggregator.value(|| next)? };
        let is_whole = self.aggregator.is_imprecise() && time >= source.retained_from();
        is_whole.then(|| self.recompute(source, time)).flatten().or(Some(plain))
    }

    /// Makes the bucket of a time the open one.
    pub(crate) fn reopen(&mut self, source: &Series, time: u64) {
        (self.open, self.aggregator) = (Some(self.buckets.around(time).0), self.aggregate(source, time).plain);
    }

    fn recompute(&self, source: &Series, time: u64) -> Option<Sample> {
        let (start, end) = self.buckets.around(time);
        Some(Sample { time: start, value: self.aggregate(source, time).value(|| source.number_from(end))? })
    }

    fn aggregate(&self, source: &Series, time: u64) -> PreciseAggregator {
        let (start, end) = self.buckets.around(time);
        let edges = || TimeWeighted::new(start, end, source.number_before(start));
        let mut aggregator = PreciseAggregator::new(self.aggregator.kind, edges);
        source
            .samples
            .ascending(source.retained(start, TIME_MAX.min(end - 1)))
            .for_each(|sample| aggregator.add(sample));
        aggregator
    }
}

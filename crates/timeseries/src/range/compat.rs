//! The aggregation of Redis 8.8.0, for the log entries of earlier releases: a script there may have stored its result.
//! This code is frozen. `semantics.rs` in the `commands` crate lists its faults.

use std::iter::Peekable;

use module_api::Outcome;

use super::{Aggregation, RangeQuery, Rows, TOO_MANY, VALUES_MAX};
use crate::Sample;
use crate::aggregator::{Kind, PreciseAggregator, State};
use crate::series::Series;
use crate::time_weighted::{TimeWeighted, interpolate};

pub(super) fn aggregate(
    query: &RangeQuery,
    aggregation: &Aggregation,
    series: &Series,
    rows: Rows,
    samples: impl Iterator<Item = Sample>,
) -> Outcome<Rows> {
    let has_twa = aggregation.kinds.contains(&Kind::Twa);
    let mut run = Run { query, aggregation, series, rows, last_value: f64::NAN, has_twa };
    run.aggregate(samples.peekable())?;
    Ok(run.rows)
}

/// An aggregation that is running.
struct Run<'a> {
    query: &'a RangeQuery,
    aggregation: &'a Aggregation,
    series: &'a Series,
    rows: Rows,
    /// The last number so far. The aggregator `last` repeats it in empty buckets.
    last_value: f64,
    has_twa: bool,
}

impl Run<'_> {
    fn aggregate(&mut self, mut samples: Peekable<impl Iterator<Item = Sample>>) -> Outcome {
        let (buckets, is_reverse) = (self.aggregation.buckets, self.query.is_reverse);
        // The times that no bucket has covered yet.
        let (mut from, mut to) = (self.query.from, self.query.to);
        let (mut aggregators, mut previous, mut is_first) = (Vec::<PreciseAggregator>::new(), None, true);
        while let Some(first) = samples.peek().filter(|_| !self.is_complete()) {
            let (start, end) = buckets.around(first.time);
            if !is_first || self.has_twa {
                if is_reverse {
                    self.fill(end, to)
                } else {
                    start.checked_sub(1).map_or(Ok(()), |to| self.fill(from, to))
                }?;
            }
            let (low, high) = (start.max(self.query.from), end.min(self.query.to));
            let (entry, exit) = if is_reverse { (high, low) } else { (low, high) };
            if is_first && self.has_twa {
                previous = self.outside(start, end, !is_reverse);
            }
            let new = |kind: &Kind| PreciseAggregator::new(*kind, || TimeWeighted::new(entry, exit, previous));
            aggregators.clear();
            aggregators.extend(self.aggregation.kinds.iter().map(new));
            while let Some(sample) = samples.next_if(|sample| (start..end).contains(&sample.time)) {
                aggregators.iter_mut().for_each(|aggregator| aggregator.add(sample));
                self.last_value = if sample.value.is_nan() { self.last_value } else { sample.value };
            }
            let next = match samples.peek() {
                None if self.has_twa => self.outside(start, end, is_reverse),
                next => next.copied().filter(|next| !next.value.is_nan()),
            };
            previous = aggregators.iter().find_map(|aggregator| match aggregator.plain.state {
                State::TimeWeighted(weighted) if weighted.count > 0 => Some(weighted.previous),
                _ => None,
            });
            self.write((start, end), &aggregators, next)?;
            (from, to) = match is_reverse {
                true if start == 0 => return Ok(()),
                true => (from, start - 1),
                false => (end, to),
            };
            is_first = false;
        }
        if self.has_twa { self.fill(from, to) } else { Ok(()) }
    }

    fn is_complete(&self) -> bool {
        self.rows.times.len() >= self.query.count
    }

    /// The nearest number before or after the part of a bucket that the query covers.
    fn outside(&self, start: u64, end: u64, is_before: bool) -> Option<Sample> {
        match is_before {
            true => self.series.number_before(start.max(self.query.from)),
            false => self.series.number_from(end.min(self.query.to + 1)),
        }
    }

    fn write(&mut self, bucket: (u64, u64), aggregators: &[PreciseAggregator], next: Option<Sample>) -> Outcome {
        if self.is_complete() || !self.aggregation.has_empty && !aggregators.iter().any(|one| one.plain.has_samples) {
            return Ok(());
        }
        let lacks_twa = aggregators.iter().any(|one| one.plain.kind == Kind::Twa && !one.plain.has_samples);
        let neighbours = lacks_twa.then(|| self.neighbours(bucket.0.max(self.query.from))).flatten();
        let empty = self.empty_values(bucket, neighbours);
        let values = aggregators.iter().map(|one| one.value(|| next).unwrap_or_else(|| empty(one.plain.kind)));
        self.rows.push(bucket.0 + self.aggregation.offset, values)
    }

    /// With EMPTY: writes the buckets of a range of times without samples. A time-weighted average has a value only
    /// between two samples.
    fn fill(&mut self, from: u64, to: u64) -> Outcome {
        if !self.aggregation.has_empty || from > to {
            return Ok(());
        }
        let neighbours = self.has_twa.then(|| self.neighbours(from)).flatten();
        if self.has_twa && neighbours.is_none() {
            return Ok(());
        }
        let buckets = self.aggregation.buckets;
        let count = (buckets.around(to).1 - buckets.around(from).1) / buckets.duration + 1;
        let count = usize::try_from(count).unwrap_or(usize::MAX).min(self.query.count - self.rows.times.len());
        if count > VALUES_MAX {
            return Err(TOO_MANY.into());
        }
        let mut time = if self.query.is_reverse { to } else { from };
        for _ in 0..count {
            let (start, end) = buckets.around(time);
            let empty = self.empty_values((start, end), neighbours);
            self.rows.push(start + self.aggregation.offset, self.aggregation.kinds.iter().copied().map(empty))?;
            time = if self.query.is_reverse { start.saturating_sub(1) } else { end };
        }
        Ok(())
    }

    fn neighbours(&self, time: u64) -> Option<(Sample, Sample)> {
        self.series.number_before(time).zip(self.series.number_from(time))
    }

    /// What each kind reports for a bucket in which no sample has counted.
    fn empty_values(&self, (start, end): (u64, u64), around: Option<(Sample, Sample)>) -> impl Fn(Kind) -> f64 + use<> {
        let (last_value, edges) = (self.last_value, [start.max(self.query.from), end.min(self.query.to)]);
        move |kind| match (kind, around) {
            (Kind::Last, _) => last_value,
            (Kind::Twa, Some((before, after))) => {
                let [low, high] = edges.map(|time| interpolate(before, after, time).value);
                (low + high) / 2.0
            }
            _ if kind == Kind::Sum || kind.is_count() => 0.0,
            _ => f64::NAN,
        }
    }
}

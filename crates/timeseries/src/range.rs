//! Runs a range query on one series: selects samples, filters them, and aggregates them by bucket.

use std::iter::Peekable;

use keyspace::{Context, DataError};
use module_api::Outcome;

use crate::Sample;
use crate::aggregator::{Buckets, Kind, PreciseAggregator, State};
use crate::series::Series;
use crate::time_weighted::{TimeWeighted, interpolate};

/// How many values the reply for one series may have.
const VALUES_MAX: usize = 10_000_000;
pub(crate) const TOO_MANY: &str =
    "ERR TSDB: the reply would have more than 10 million values: use COUNT, a shorter range or longer buckets";

#[derive(Clone)]
pub(crate) struct RangeQuery {
    pub(crate) from: u64,
    pub(crate) to: u64,
    pub(crate) is_reverse: bool,
    /// LATEST: the open bucket of the series' source counts as a sample.
    pub(crate) has_latest: bool,
    /// FILTER_BY_TS, in ascending order.
    pub(crate) times: Option<Vec<u64>>,
    /// FILTER_BY_VALUE.
    pub(crate) values: Option<(f64, f64)>,
    pub(crate) count: usize,
    pub(crate) aggregation: Option<Aggregation>,
}

#[derive(Clone)]
pub(crate) struct Aggregation {
    pub(crate) kinds: Vec<Kind>,
    pub(crate) buckets: Buckets,
    /// How far after its start a bucket is reported.
    pub(crate) offset: u64,
    /// EMPTY: buckets without samples are reported too.
    pub(crate) has_empty: bool,
}

/// The result of a query: rows of a time and `width` values.
pub(crate) struct Rows {
    pub(crate) width: usize,
    pub(crate) times: Vec<u64>,
    pub(crate) values: Vec<f64>,
    working_bytes_max: usize,
}

impl Rows {
    pub(crate) fn new(width: usize) -> Self {
        Self { width, times: Vec::new(), values: Vec::new(), working_bytes_max: usize::MAX }
    }

    pub(crate) fn push(&mut self, time: u64, values: impl IntoIterator<Item = f64>) -> Outcome {
        self.times.push(time);
        self.values.extend(values);
        // The vectors grow by doubling.
        if 2 * (size_of_val(&self.times[..]) + size_of_val(&self.values[..])) > self.working_bytes_max {
            return Err(DataError::NoMemory.into());
        }
        if self.values.len() > VALUES_MAX { Err(TOO_MANY.into()) } else { Ok(()) }
    }

    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = (u64, &[f64])> {
        self.times.iter().copied().zip(self.values.chunks(self.width))
    }
}

impl RangeQuery {
    /// `latest` is the open bucket of the series' source.
    pub(crate) fn run(&self, series: &Series, latest: Option<Sample>, context: &Context) -> Outcome<Rows> {
        let mut times = series.retained(self.from, self.to);
        if let Some(listed) = &self.times {
            times = listed[0].max(*times.start())..=listed[listed.len() - 1].min(self.to);
        }
        let is_after_last = |latest: &Sample| series.samples.last().is_none_or(|last| last.time < latest.time);
        let latest = latest.filter(|latest| times.contains(&latest.time) && is_after_last(latest));
        let width = self.aggregation.as_ref().map_or(1, |aggregation| aggregation.kinds.len());
        let rows = Rows { working_bytes_max: context.working_bytes_max, ..Rows::new(width) };
        match self.is_reverse {
            false => self.collect(series, rows, context.metered(series.samples.ascending(times)).chain(latest)),
            true => {
                self.collect(series, rows, latest.into_iter().chain(context.metered(series.samples.descending(times))))
            }
        }
    }

    fn collect(&self, series: &Series, mut rows: Rows, samples: impl Iterator<Item = Sample>) -> Outcome<Rows> {
        let samples = samples.filter(|sample| {
            self.times.as_ref().is_none_or(|times| times.binary_search(&sample.time).is_ok())
                && self.values.is_none_or(|(min, max)| (min..=max).contains(&sample.value))
        });
        let Some(aggregation) = &self.aggregation else {
            samples.take(self.count).try_for_each(|sample| rows.push(sample.time, [sample.value]))?;
            return Ok(rows);
        };
        let has_twa = aggregation.kinds.contains(&Kind::Twa);
        let mut run = Run { query: self, aggregation, series, rows, last_value: f64::NAN, has_twa };
        run.aggregate(samples.peekable())?;
        Ok(run.rows)
    }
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

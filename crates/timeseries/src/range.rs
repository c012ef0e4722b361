//! Runs a range query on one series: selects samples, filters them, and aggregates them by bucket.

mod buckets;
mod compat;

use std::ops::RangeInclusive;

use keyspace::{Context, DataError, Semantics};
use module_api::Outcome;

use crate::aggregator::{Buckets, Kind};
use crate::series::Series;
use crate::{Sample, TIME_MAX};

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
        let is_after_last = |latest: &Sample| series.samples.last().is_none_or(|last| last.time < latest.time);
        let selection = Selection { query: self, series, latest: latest.filter(is_after_last), context };
        match self.is_reverse {
            false => self.collect(&selection, selection.ascending(self.from, self.to)),
            true => self.collect(&selection, selection.descending(self.from, self.to)),
        }
    }

    fn collect(&self, selection: &Selection<'_>, samples: impl Iterator<Item = Sample>) -> Outcome<Rows> {
        let width = self.aggregation.as_ref().map_or(1, |aggregation| aggregation.kinds.len());
        let mut rows = Rows { working_bytes_max: selection.context.working_bytes_max, ..Rows::new(width) };
        match &self.aggregation {
            None => samples.take(self.count).try_for_each(|sample| rows.push(sample.time, [sample.value]))?,
            Some(aggregation) if selection.context.semantics < Semantics::V3 => {
                return compat::aggregate(self, aggregation, selection.series, rows, samples);
            }
            Some(aggregation) => buckets::aggregate(selection, aggregation, &mut rows, samples)?,
        }
        Ok(rows)
    }
}

/// The samples of a series that pass the filters of a query, also outside of its range.
struct Selection<'a> {
    query: &'a RangeQuery,
    series: &'a Series,
    latest: Option<Sample>,
    context: &'a Context,
}

impl Selection<'_> {
    fn ascending(&self, from: u64, to: u64) -> impl Iterator<Item = Sample> {
        let times = self.times(from, to);
        let latest = self.latest.filter(|latest| times.contains(&latest.time));
        self.context.metered(self.series.samples.ascending(times)).chain(latest).filter(|sample| self.passes(*sample))
    }

    fn descending(&self, from: u64, to: u64) -> impl Iterator<Item = Sample> {
        let times = self.times(from, to);
        let latest = self.latest.filter(|latest| times.contains(&latest.time));
        let samples = latest.into_iter().chain(self.context.metered(self.series.samples.descending(times)));
        samples.filter(|sample| self.passes(*sample))
    }

    /// The samples before a time, the nearest first.
    fn before(&self, time: u64) -> impl Iterator<Item = Sample> {
        time.checked_sub(1).into_iter().flat_map(|to| self.descending(0, to))
    }

    /// The samples after a time, the nearest first.
    fn after(&self, time: u64) -> impl Iterator<Item = Sample> {
        self.ascending(time + 1, TIME_MAX)
    }

    fn times(&self, from: u64, to: u64) -> RangeInclusive<u64> {
        let times = self.series.retained(from, to);
        let Some(listed) = &self.query.times else { return times };
        listed[0].max(*times.start())..=listed[listed.len() - 1].min(to)
    }

    fn passes(&self, sample: Sample) -> bool {
        self.query.times.as_ref().is_none_or(|times| times.binary_search(&sample.time).is_ok())
            && self.query.values.is_none_or(|(min, max)| (min..=max).contains(&sample.value))
    }
}

//! Aggregates the samples of a range by bucket. Both directions give the same buckets.
//!
//! A *gap* is a run of buckets without samples. EMPTY reports a gap if the series has a sample before it and one after it,
//! within the range or not. The *neighbours* of a bucket are the nearest numbers on both sides: `last` repeats the
//! earlier one in an empty bucket, and `twa` interpolates to both. Only samples that pass the filters count.

use std::iter::Peekable;

use module_api::Outcome;

use super::{Aggregation, Rows, Selection, TOO_MANY, VALUES_MAX};
use crate::Sample;
use crate::aggregator::{Kind, PreciseAggregator};
use crate::time_weighted::{TimeWeighted, interpolate};

/// `samples` are those of the query's range, in its direction.
pub(super) fn aggregate(
    selection: &Selection<'_>,
    aggregation: &Aggregation,
    rows: &mut Rows,
    samples: impl Iterator<Item = Sample>,
) -> Outcome {
    Scan { selection, aggregation, rows, samples: samples.peekable(), behind: None, ahead: None }.run()
}

struct Scan<'a, I: Iterator<Item = Sample>> {
    selection: &'a Selection<'a>,
    aggregation: &'a Aggregation,
    rows: &'a mut Rows,
    samples: Peekable<I>,
    /// The last number that the scan has passed, or the nearest one before its start. `None` until that is needed.
    behind: Option<Option<Sample>>,
    /// The result of the last search for the next number, which spares searching a run of NaN again.
    ahead: Option<Option<Sample>>,
}

/// The first and the last time of a part of the range.
type Span = (u64, u64);

impl<I: Iterator<Item = Sample>> Scan<'_, I> {
    fn run(mut self) -> Outcome {
        let query = self.selection.query;
        let mut aggregators = Vec::new();
        // The times that no bucket has covered yet.
        let (mut from, mut to) = (query.from, query.to);
        let mut is_first = true;
        while self.rows.times.len() < query.count {
            let Some(first) = self.samples.peek() else { return self.fill_gap((from, to), true) };
            let (start, end) = self.aggregation.buckets.around(first.time);
            let gap = if query.is_reverse { Some((end, to)) } else { start.checked_sub(1).map(|last| (from, last)) };
            gap.map_or(Ok(()), |gap| self.fill_gap(gap, is_first))?;
            self.aggregate_bucket(start, end, &mut aggregators)?;
            match query.is_reverse {
                true if start == 0 => break,
                true => to = start - 1,
                false => from = end,
            }
            is_first = false;
        }
        Ok(())
    }

    fn aggregate_bucket(&mut self, start: u64, end: u64, aggregators: &mut Vec<PreciseAggregator>) -> Outcome {
        let query = self.selection.query;
        let kinds = &self.aggregation.kinds;
        let edges = (start.max(query.from), end.min(query.to));
        let (entry, exit) = if query.is_reverse { (edges.1, edges.0) } else { edges };
        let has_twa = kinds.contains(&Kind::Twa);
        let previous = if has_twa { self.behind() } else { None };
        let in_scan_order = |kind| match kind {
            Kind::First if query.is_reverse => Kind::Last,
            Kind::Last if query.is_reverse => Kind::First,
            other => other,
        };
        let new =
            |kind: &Kind| PreciseAggregator::new(in_scan_order(*kind), || TimeWeighted::new(entry, exit, previous));
        aggregators.clear();
        aggregators.extend(kinds.iter().map(new));
        while let Some(sample) = self.samples.next_if(|sample| (start..end).contains(&sample.time)) {
            aggregators.iter_mut().for_each(|aggregator| aggregator.add(sample));
            if is_number(&sample) {
                self.behind = Some(Some(sample));
            }
        }
        let counted = aggregators.iter().filter(|aggregator| aggregator.plain.has_samples).count();
        if self.rows.times.len() == query.count || counted == 0 && !self.aggregation.has_empty {
            return Ok(());
        }
        let span = (edges.0, (end - 1).min(query.to));
        let next = if has_twa { self.ahead(span) } else { None };
        let neighbours = if counted < kinds.len() { self.neighbours(span) } else { (None, None) };
        let value = |(aggregator, kind): (&PreciseAggregator, &Kind)| {
            aggregator.value(|| next).unwrap_or_else(|| empty_value(*kind, edges, neighbours))
        };
        self.rows.push(start + self.aggregation.offset, aggregators.iter().zip(kinds).map(value))
    }

    /// With EMPTY: writes the buckets of a span without samples. `is_at_end`: the span is at an end of the range.
    fn fill_gap(&mut self, (from, to): Span, is_at_end: bool) -> Outcome {
        let Self { selection, aggregation, .. } = *self;
        let query = selection.query;
        let is_outside = || selection.before(from).next().is_none() || selection.after(to).next().is_none();
        if !aggregation.has_empty || from > to || is_at_end && is_outside() {
            return Ok(());
        }
        let buckets = aggregation.buckets;
        let count = (buckets.around(to).1 - buckets.around(from).1) / buckets.duration + 1;
        let count = usize::try_from(count).unwrap_or(usize::MAX).min(query.count - self.rows.times.len());
        if count > VALUES_MAX {
            return Err(TOO_MANY.into());
        }
        let neighbours = self.neighbours((from, to));
        let mut time = if query.is_reverse { to } else { from };
        for _ in 0..count {
            let (start, end) = buckets.around(time);
            let edges = (start.max(query.from), end.min(query.to));
            let values = aggregation.kinds.iter().map(|kind| empty_value(*kind, edges, neighbours));
            self.rows.push(start + aggregation.offset, values)?;
            time = if query.is_reverse { start.saturating_sub(1) } else { end };
        }
        Ok(())
    }

    /// The numbers before and after a span without numbers that the scan has just passed, if an aggregator uses them.
    fn neighbours(&mut self, span: Span) -> (Option<Sample>, Option<Sample>) {
        if !self.aggregation.kinds.iter().any(|kind| matches!(kind, Kind::Last | Kind::Twa)) {
            return (None, None);
        }
        let (behind, ahead) = (self.behind(), self.ahead(span));
        if self.selection.query.is_reverse { (ahead, behind) } else { (behind, ahead) }
    }

    fn behind(&mut self) -> Option<Sample> {
        let selection = self.selection;
        *self.behind.get_or_insert_with(|| match selection.query.is_reverse {
            true => selection.after(selection.query.to).find(is_number),
            false => selection.before(selection.query.from).find(is_number),
        })
    }

    /// The next number after a span that the scan has just passed.
    fn ahead(&mut self, (from, to): Span) -> Option<Sample> {
        let selection = self.selection;
        let is_reverse = selection.query.is_reverse;
        let is_beyond = |found: Sample| if is_reverse { found.time < from } else { found.time > to };
        self.ahead = self.ahead.filter(|found| found.is_none_or(is_beyond));
        self.samples.peek().copied().filter(is_number).or_else(|| {
            *self.ahead.get_or_insert_with(|| match is_reverse {
                true => selection.before(from).find(is_number),
                false => selection.after(to).find(is_number),
            })
        })
    }
}

fn is_number(sample: &Sample) -> bool {
    !sample.value.is_nan()
}

/// What a kind reports for a bucket with these edges, in which no sample has counted.
fn empty_value(kind: Kind, edges: (u64, u64), neighbours: (Option<Sample>, Option<Sample>)) -> f64 {
    match (kind, neighbours) {
        (Kind::Last, (Some(before), _)) => before.value,
        (Kind::Twa, (Some(before), Some(after))) => {
            (interpolate(before, after, edges.0).value + interpolate(before, after, edges.1).value) / 2.0
        }
        _ if kind == Kind::Sum || kind.is_count() => 0.0,
        _ => f64::NAN,
    }
}

#[cfg(test)]
mod tests;

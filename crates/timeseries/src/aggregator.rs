//! Reduces the samples of one bucket to a value. The state of each kind is the one that Redis saves for a rule.

use crate::Sample;
use crate::time_weighted::TimeWeighted;

/// The numbers are those of RDB.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Min = 1,
    Max,
    Sum,
    Avg,
    Count,
    First,
    Last,
    Range,
    StdP,
    StdS,
    VarP,
    VarS,
    Twa,
    CountNan,
    CountAll,
}

#[rustfmt::skip]
const KINDS: [(Kind, &str); 15] = [
    (Kind::Min, "min"), (Kind::Max, "max"), (Kind::Sum, "sum"), (Kind::Avg, "avg"), (Kind::Count, "count"),
    (Kind::First, "first"), (Kind::Last, "last"), (Kind::Range, "range"), (Kind::StdP, "std.p"), (Kind::StdS, "std.s"),
    (Kind::VarP, "var.p"), (Kind::VarS, "var.s"), (Kind::Twa, "twa"), (Kind::CountNan, "countnan"),
    (Kind::CountAll, "countall"),
];

impl Kind {
    pub(crate) fn parse(name: &[u8]) -> Option<Self> {
        KINDS.iter().find(|(_, known)| known.as_bytes().eq_ignore_ascii_case(name)).map(|(kind, _)| *kind)
    }

    pub(crate) fn of_number(number: u64) -> Option<Self> {
        KINDS.iter().map(|(kind, _)| *kind).find(|kind| *kind as u64 == number)
    }

    pub(crate) fn name(self) -> &'static str {
        KINDS[self as usize - 1].1
    }

    pub(crate) fn is_count(self) -> bool {
        matches!(self, Self::Count | Self::CountNan | Self::CountAll)
    }
}

/// Buckets of equal duration, one of which begins at `alignment`.
#[derive(Clone, Copy)]
pub(crate) struct Buckets {
    /// Both are at most `TIME_MAX`, and the duration is positive.
    pub(crate) duration: u64,
    pub(crate) alignment: u64,
}

impl Buckets {
    /// The start and the exclusive end of the bucket of a time. The first bucket is cut at 0.
    pub(crate) fn around(self, time: u64) -> (u64, u64) {
        let offset = (time.cast_signed() - self.alignment.cast_signed()).rem_euclid(self.duration.cast_signed());
        (time.saturating_sub(offset.cast_unsigned()), time + self.duration - offset.cast_unsigned())
    }
}

#[derive(Clone, Copy)]
pub(crate) struct Aggregator {
    pub(crate) kind: Kind,
    /// Whether a sample has counted. Most kinds skip NaN.
    pub(crate) has_samples: bool,
    pub(crate) state: State,
}

#[derive(Clone, Copy)]
pub(crate) enum State {
    /// A sum, a count, or the first or the last value.
    Single(f64),
    Extremes {
        max: f64,
        min: f64,
    },
    /// `total` is the sum until that would overflow, and then the mean.
    Average {
        total: f64,
        count: f64,
        is_mean: bool,
    },
    Moments {
        sum: f64,
        squares: f64,
        count: u64,
    },
    TimeWeighted(TimeWeighted),
}

impl Aggregator {
    /// `edges` is used only by the time-weighted average.
    pub(crate) fn new(kind: Kind, edges: impl FnOnce() -> TimeWeighted) -> Self {
        let state = match kind {
            Kind::Min | Kind::Max | Kind::Range => State::Extremes { max: f64::MIN, min: f64::MAX },
            Kind::Avg => State::Average { total: 0.0, count: 0.0, is_mean: false },
            Kind::StdP | Kind::StdS | Kind::VarP | Kind::VarS => State::Moments { sum: 0.0, squares: 0.0, count: 0 },
            Kind::Twa => State::TimeWeighted(edges()),
            _ => State::Single(0.0),
        };
        Self { kind, has_samples: false, state }
    }

    #[inline]
    pub(crate) fn add(&mut self, sample: Sample) {
        let value = sample.value;
        if self.kind != Kind::CountAll && value.is_nan() != (self.kind == Kind::CountNan) {
            return;
        }
        match &mut self.state {
            State::Single(_) if self.kind == Kind::First && self.has_samples => (),
            State::Single(single) if matches!(self.kind, Kind::First | Kind::Last) => *single = value,
            State::Single(single) => *single += if self.kind == Kind::Sum { value } else { 1.0 },
            State::Extremes { max, min } => {
                *max = if value > *max || !self.has_samples { value } else { *max };
                *min = if value < *min || !self.has_samples { value } else { *min };
            }
            State::Average { total, count, is_mean } => {
                *count += 1.0;
                let kept = if *is_mean { *count - 1.0 } else { 1.0 };
                *is_mean |= (*total + value).is_infinite();
                *total = if *is_mean { *total / *count * kept + value / *count } else { *total + value };
            }
            State::Moments { sum, squares, count } => {
                (*sum, *squares, *count) = (*sum + value, *squares + value * value, count.saturating_add(1));
            }
            State::TimeWeighted(weighted) => weighted.add(sample),
        }
        self.has_samples = true;
    }

    /// The result; `None` if no sample has counted. `next` gives the sample after the bucket.
    pub(crate) fn value(&self, next: impl FnOnce() -> Option<Sample>) -> Option<f64> {
        self.has_samples.then(|| match (self.state, self.kind) {
            (State::Single(value), _) | (State::Average { total: value, is_mean: true, .. }, _) => value,
            (State::Extremes { min, .. }, Kind::Min) => min,
            (State::Extremes { max, .. }, Kind::Max) => max,
            (State::Extremes { max, min }, _) => max - min,
            (State::Average { total, count, .. }, _) => total / count,
            (State::Moments { sum, squares, count }, kind) => spread(kind, sum, squares, count as f64),
            (State::TimeWeighted(weighted), _) => weighted.average(next()),
        })
    }

    /// Whether the result is a variance or a deviation that has lost more than half of its digits, because the values
    /// are far from 0 and close to each other.
    pub(crate) fn is_imprecise(&self) -> bool {
        matches!(self.state, State::Moments { sum, squares, count } if squares - sum * sum / (count as f64) < squares * 1e-8)
    }
}

/// The variance or the standard deviation, with the order of operations that gives Redis's digits.
fn spread(kind: Kind, sum: f64, squares: f64, count: f64) -> f64 {
    let mean = sum / count;
    let variance = (squares - 2.0 * sum * sum / count + mean * mean * count) / count;
    let variance = match kind {
        _ if variance < 0.0 || count == 1.0 => 0.0,
        Kind::StdS | Kind::VarS => variance * count / (count - 1.0),
        _ => variance,
    };
    if matches!(kind, Kind::StdP | Kind::StdS) { variance.sqrt() } else { variance }
}

/// An [`Aggregator`] for a query. It also aggregates the distances from the first value, whose variance is the same and
/// stays precise.
#[derive(Clone, Copy)]
pub(crate) struct PreciseAggregator {
    pub(crate) plain: Aggregator,
    shifted: Option<(f64, Aggregator)>,
}

impl PreciseAggregator {
    pub(crate) fn new(kind: Kind, edges: impl FnOnce() -> TimeWeighted) -> Self {
        Self { plain: Aggregator::new(kind, edges), shifted: None }
    }

    #[inline]
    pub(crate) fn add(&mut self, sample: Sample) {
        if matches!(self.plain.state, State::Moments { .. }) && !sample.value.is_nan() {
            let (origin, shifted) = self.shifted.get_or_insert((sample.value, self.plain));
            shifted.add(Sample { value: sample.value - *origin, ..sample });
        }
        self.plain.add(sample);
    }

    pub(crate) fn value(&self, next: impl FnOnce() -> Option<Sample>) -> Option<f64> {
        match &self.shifted {
            Some((_, shifted)) if self.plain.is_imprecise() => shifted.value(next),
            _ => self.plain.value(next),
        }
    }
}

//! Every aggregator with every option, against a model that computes each bucket by itself.

use keyspace::{Context, Random, Semantics};

use crate::Sample;
use crate::aggregator::{Buckets, Kind};
use crate::range::{Aggregation, RangeQuery};
use crate::samples::ChunkSize;
use crate::series::Series;

/// No sample and no range is later.
const TIME_END: u64 = 200;

/// The mean of the line through all numbers, over the part of `low..=high` that it covers.
fn time_weighted(numbers: &[Sample], low: u64, high: u64) -> Option<f64> {
    let at = |time: u64| {
        let before = numbers.iter().rfind(|sample| sample.time <= time)?;
        let after = numbers.iter().find(|sample| sample.time >= time)?;
        let share = (time - before.time) as f64 / (after.time - before.time).max(1) as f64;
        Some(before.value + share * (after.value - before.value))
    };
    let line: Vec<f64> = (low..=high).filter_map(at).collect();
    let area: f64 = line.windows(2).map(|pair| (pair[0] + pair[1]) / 2.0).sum();
    if line.len() > 1 { Some(area / (line.len() - 1) as f64) } else { line.first().copied() }
}

/// The value of a bucket, and whether any of its samples has counted.
fn model_value(kind: Kind, selected: &[Sample], query: &RangeQuery, (start, end): (u64, u64)) -> (f64, bool) {
    let is_inside =
        |sample: &&Sample| (start..end).contains(&sample.time) && (query.from..=query.to).contains(&sample.time);
    let numbers: Vec<Sample> = selected.iter().copied().filter(|sample| !sample.value.is_nan()).collect();
    let values: Vec<f64> = numbers.iter().filter(is_inside).map(|sample| sample.value).collect();
    let all_count = selected.iter().filter(is_inside).count();
    let count = values.len() as f64;
    let sum: f64 = values.iter().sum();
    let squares: f64 = values.iter().map(|value| (value - sum / count).powi(2)).sum();
    let [min, max] = [f64::min, f64::max].map(|pick| values.iter().copied().fold(f64::NAN, pick));
    let low = start.max(query.from);
    let is_between = numbers.iter().any(|one| one.time < low) && numbers.iter().any(|one| one.time >= low);
    let value = match kind {
        Kind::CountAll => return (all_count as f64, all_count > 0),
        Kind::CountNan => return ((all_count - values.len()) as f64, all_count > values.len()),
        Kind::Count => count,
        Kind::Sum => sum,
        Kind::Last => {
            numbers.iter().rfind(|one| one.time < end && one.time <= query.to).map_or(f64::NAN, |one| one.value)
        }
        Kind::Twa if is_between || count > 0.0 => time_weighted(&numbers, low, end.min(query.to)).unwrap_or(f64::NAN),
        _ if values.is_empty() => f64::NAN,
        Kind::Min => min,
        Kind::Max => max,
        Kind::Range => max - min,
        Kind::Avg | Kind::Twa => sum / count,
        Kind::First => values[0],
        Kind::VarP => squares / count,
        Kind::StdP => (squares / count).sqrt(),
        Kind::VarS => squares / (count - 1.0).max(1.0),
        Kind::StdS => (squares / (count - 1.0).max(1.0)).sqrt(),
    };
    (value, !values.is_empty())
}

fn model(samples: &[Sample], query: &RangeQuery) -> Vec<(u64, Vec<f64>)> {
    let Aggregation { kinds, buckets, offset, has_empty } = query.aggregation.as_ref().unwrap();
    let mut selected = samples.to_vec();
    selected.retain(|sample| query.times.as_ref().is_none_or(|times| times.contains(&sample.time)));
    selected.retain(|sample| query.values.is_none_or(|(min, max)| min <= sample.value && sample.value <= max));
    let mut all: Vec<(u64, u64)> = (query.from..=query.to).map(|time| buckets.around(time)).collect();
    all.dedup();
    let mut rows = Vec::new();
    for (start, end) in all {
        let (values, counted): (Vec<f64>, Vec<bool>) =
            kinds.iter().map(|kind| model_value(*kind, &selected, query, (start, end))).unzip();
        let is_within_series = selected.iter().any(|sample| sample.time < end && sample.time <= query.to)
            && selected.iter().any(|sample| sample.time >= start.max(query.from));
        if counted.contains(&true) || *has_empty && is_within_series {
            rows.push((start + offset, values));
        }
    }
    if query.is_reverse {
        rows.reverse();
    }
    rows.truncate(query.count);
    rows
}

fn draw_query(random: &mut Random) -> RangeQuery {
    let kinds = (0..=random.below(3)).map(|_| Kind::of_number(1 + random.bits() % 15).unwrap()).collect();
    let buckets = Buckets { duration: 1 + random.bits() % 25, alignment: random.bits() % 40 };
    let offset = [0, buckets.duration / 2, buckets.duration][random.below(3)];
    let aggregation = Some(Aggregation { kinds, buckets, offset, has_empty: random.below(3) > 0 });
    let [one, other] = [(); 2].map(|()| random.bits() % TIME_END);
    let (from, to) = if random.below(5) == 0 { (0, TIME_END) } else { (one.min(other), one.max(other)) };
    RangeQuery {
        from,
        to,
        is_reverse: random.below(2) == 0,
        has_latest: true,
        times: (random.below(4) == 0).then(|| (0..TIME_END).filter(|_| random.below(2) == 0).collect()),
        values: (random.below(4) == 0).then_some((20.0, 70.0)),
        count: if random.below(4) == 0 { 1 + random.below(6) } else { usize::MAX },
        aggregation,
    }
}

#[test]
fn every_aggregation_equals_that_of_the_model() {
    for seed in 0..4000 {
        let mut random = Random::new(seed);
        let sparseness = 1 + random.below(30);
        let mut samples = Vec::new();
        for time in 0..TIME_END {
            if random.below(sparseness) == 0 {
                samples.push(Sample {
                    time,
                    value: if random.below(5) == 0 { f64::NAN } else { random.below(100) as f64 },
                });
            }
        }
        let latest = samples.last().copied().filter(|_| random.below(3) == 0);
        let mut series = Series::new();
        series.chunk_size = ChunkSize { bytes: 48, is_compressed: true };
        samples[..samples.len() - usize::from(latest.is_some())].iter().for_each(|sample| series.put(*sample));
        let query = draw_query(&mut random);
        let rows = query.run(&series, latest, &Context::of_entry(0, 0, 0)).unwrap();
        let expected = model(&samples, &query);
        assert_eq!(rows.times, expected.iter().map(|(time, _)| *time).collect::<Vec<_>>(), "seed {seed}");
        for ((time, found), (_, expected)) in rows.iter().zip(&expected) {
            let is_close = |(one, other): (&f64, &f64)| (one - other).abs() < 1e-6 || one.is_nan() && other.is_nan();
            let kinds = &query.aggregation.as_ref().unwrap().kinds;
            assert!(
                found.iter().zip(expected).all(is_close),
                "seed {seed}, {kinds:?} at {time}: {found:?} {expected:?}"
            );
        }
    }
}

#[test]
fn an_entry_of_an_earlier_release_keeps_its_result() {
    let mut series = Series::new();
    [(0, 1.0), (5, 2.0), (30, 3.0)].into_iter().for_each(|(time, value)| series.put(Sample { time, value }));
    let buckets = Buckets { duration: 10, alignment: 0 };
    let aggregation = Some(Aggregation { kinds: vec![Kind::First], buckets, offset: 0, has_empty: true });
    let query = RangeQuery {
        from: 0,
        to: 19,
        is_reverse: true,
        has_latest: false,
        times: None,
        values: None,
        count: usize::MAX,
        aggregation,
    };
    let result = |semantics| {
        let mut context = Context::of_entry(0, 0, 0);
        context.semantics = semantics;
        format!("{:?}", query.run(&series, None, &context).unwrap().iter().collect::<Vec<_>>())
    };
    assert_eq!(result(Semantics::V2), "[(0, [2.0])]");
    assert_eq!(result(Semantics::V3), "[(10, [NaN]), (0, [1.0])]");
}

//! Samples and compaction rules against plain models, on seeded random changes.

use std::collections::BTreeMap;

use keyspace::{Context, ModuleValue, Random};

use crate::aggregator::{Buckets, Kind};
use crate::compaction::Change;
use crate::range::{Aggregation, RangeQuery};
use crate::rule::Rule;
use crate::samples::ChunkSize;
use crate::series::Series;
use crate::{Sample, TIME_MAX};

fn saved(value: &ModuleValue) -> Vec<keyspace::Field<'static>> {
    let mut fields = Vec::new();
    value.save(&mut |field| fields.push(field.into_owned()));
    fields
}

fn aggregated(series: &Series, kind: Kind, buckets: Buckets) -> Vec<(u64, f64)> {
    let aggregation = Some(Aggregation { kinds: vec![kind], buckets, offset: 0, has_empty: false });
    let (times, values, count) = (None, None, usize::MAX);
    let query =
        RangeQuery { from: 0, to: TIME_MAX, is_reverse: false, has_latest: false, times, values, count, aggregation };
    query
        .run(series, None, &Context::of_entry(0, 0, 0))
        .unwrap()
        .iter()
        .map(|(time, values)| (time, values[0]))
        .collect()
}

#[test]
fn samples_behave_as_a_sorted_map_and_load_as_they_were_saved() {
    for seed in 0..40 {
        let (mut random, mut series, mut model) = (Random::new(seed), Series::new(), BTreeMap::new());
        series.chunk_size = ChunkSize { bytes: 48 << random.below(3), is_compressed: seed % 4 > 0 };
        let step = 1 << random.below(50);
        for _ in 0..400 {
            let (clone, before) = (series.clone(), model.clone());
            let [time, other] = [(); 2].map(|()| (random.bits() % (series.last_time() + step)).min(TIME_MAX));
            let time = [time, series.last_time(), series.last_time() + random.bits() % step][random.below(4).min(2)];
            let value = [1.0, random.below(9) as f64, f64::from_bits(random.bits() >> 2)][random.below(3)];
            if random.below(40) == 0 {
                series.samples.remove(&(other..=time));
                model.retain(|at, _| !(other..=time).contains(at));
            } else {
                series.put(Sample { time, value });
                model.insert(time, value);
            }
            let wanted = || {
                model.iter().filter(|(at, _)| (other..=time).contains(at)).map(|(&time, &value)| Sample { time, value })
            };
            assert!(series.samples.ascending(other..=time).eq(wanted()), "{seed}");
            assert!(series.samples.descending(other..=time).eq(wanted().rev()), "{seed}");
            assert_eq!(series.samples.count(&(other..=time)), wanted().count());
            assert!(clone.samples.ascending(0..=TIME_MAX).map(|one| (one.time, one.value)).eq(before));
        }
        let value = ModuleValue::new(series);
        assert_eq!(saved(&(value.module_type().load)(9, &saved(&value)).unwrap()), saved(&value));
    }
}

#[test]
fn a_rule_keeps_its_destination_equal_to_an_aggregation_of_its_source() {
    for (seed, kind) in (0..150).filter_map(|seed| Some((seed, Kind::of_number(seed % 15)?))) {
        let mut random = Random::new(seed);
        let buckets = Buckets { duration: 1 + random.bits() % 30, alignment: random.bits() % 50 };
        let (mut source, mut rule, mut destination) = (Series::new(), Rule::new(b"", kind, buckets), BTreeMap::new());
        for _ in 0..200 {
            let (last, value) = (source.last_time(), random.below(100) as f64);
            let time = (last + 25).saturating_sub(random.bits() % 60);
            let changes: Vec<Change> = if random.below(10) == 0 {
                let times = time..=time + random.bits() % 40;
                source.samples.remove(&times);
                rule.remove(&source, &times, last).into_iter().chain(rule.renew_neighbours(&source, &times)).collect()
            } else {
                let is_append = source.samples.last().is_none() || time > last;
                source.put(Sample { time, value });
                if is_append {
                    Vec::from_iter(rule.append(&source, Sample { time, value }))
                } else {
                    let own = rule.update(&source, time);
                    own.into_iter().chain(rule.renew_neighbours(&source, &(time..=time))).collect()
                }
            };
            for change in changes {
                match change {
                    Change::Add(sample) | Change::Replace(sample) => {
                        destination.insert(sample.time, sample.value);
                    }
                    Change::Amend(sample) => drop(destination.entry(sample.time).and_modify(|old| *old = sample.value)),
                    Change::Remove(times) => destination.retain(|time, _| !times.contains(time)),
                }
            }
            let latest = rule.latest(&source).map(|sample| (sample.time, sample.value));
            let compacted: Vec<_> = destination.clone().into_iter().chain(latest).collect();
            assert_eq!(compacted, aggregated(&source, kind, buckets), "{seed} {kind:?}");
        }
    }
}

#[test]
fn a_regular_series_takes_less_than_four_bytes_a_sample() {
    let (mut series, mut random, mut value) = (Series::new(), Random::new(1), 1000.0);
    for second in 0..100_000 {
        value += random.below(21) as f64 - 10.0;
        series.put(Sample { time: second * 1000, value });
    }
    assert!(series.samples.allocated_bytes() < 400_000, "{}", series.samples.allocated_bytes());
}

#[test]
fn the_variance_of_large_and_close_values_is_precise() {
    let mut series = Series::new();
    (0..3).for_each(|time| series.put(Sample { time, value: 1e12 + time as f64 }));
    assert_eq!(aggregated(&series, Kind::VarS, Buckets { duration: 10, alignment: 0 }), [(0, 1.0)]);
}

//! Estimates the work of a long TS.MADD, which can grow with the square of its length. A sample that is no append
//! encodes its chunk anew, and makes each rule read its whole bucket again.

use std::collections::BTreeMap;

use keyspace::{Context, Keyspace};
use module_api::{Args, Growth, GrowthRule, limit_work};
use resp::Arguments;

use super::series;
use super::write::parse_sample;
use crate::Sample;
use crate::chunk::Chunk;
use crate::series::Series;

const SAMPLES_UNCHECKED: usize = 1000;
/// Counting the samples of a bucket decodes up to two chunks.
const COUNT_STEPS: u64 = 1000;

pub(super) const ADD_MANY_GROWTH: GrowthRule =
    GrowthRule::Varies(|arguments| Growth::of_values_if(arguments.len() > 1 + 3 * SAMPLES_UNCHECKED), estimate);

fn estimate(keyspace: &Keyspace, arguments: Arguments<'_>, context: &Context) -> Option<usize> {
    let mut args = Args::new(arguments, 1);
    let mut by_key: BTreeMap<&[u8], Vec<Sample>> = BTreeMap::new();
    while args.remaining() >= 3 {
        by_key.entry(args.bytes().ok()?).or_default().extend(parse_sample(&mut args, context).ok());
    }
    let mut steps = 0;
    for (key, samples) in by_key {
        if let Ok(found) = series(keyspace, context, key) {
            steps += chunk_steps(found, &samples);
            limit_work(context, steps)?;
            steps = add_bucket_steps(steps, found, &samples, context)?;
        }
    }
    Some(arguments.raw().len())
}

/// The samples that are no appends, with their positions.
fn late(series: &Series, samples: &[Sample]) -> impl Iterator<Item = (usize, Sample)> {
    let mut last_time = series.last_time();
    let retained_from = series.retained_from();
    samples.iter().copied().enumerate().filter(move |(_, sample)| {
        let is_late = (retained_from..=last_time).contains(&sample.time);
        last_time = last_time.max(sample.time);
        is_late
    })
}

/// About how many samples are encoded anew.
fn chunk_steps(series: &Series, samples: &[Sample]) -> u64 {
    let mut capacity = None;
    let of_sample = |(position, sample): (usize, Sample)| {
        let capacity = *capacity.get_or_insert_with(|| chunk_capacity(series, samples));
        let stored = series.samples.chunk_len_at(sample.time);
        (stored + position).min(capacity.max(stored)) as u64
    };
    late(series, samples).map(of_sample).sum()
}

/// How many of these samples fit into one chunk of the series.
fn chunk_capacity(series: &Series, samples: &[Sample]) -> usize {
    let mut sorted = samples.to_vec();
    sorted.sort_by_key(|sample| sample.time);
    sorted.dedup_by_key(|sample| sample.time);
    let size = series.chunk_size;
    Chunk::of(sorted).map_or(0, |all| all.len() * size.bytes / size.of(&all).max(size.bytes))
}

/// Adds how many samples the rules read. `None` if that is too much.
fn add_bucket_steps(mut steps: u64, series: &Series, samples: &[Sample], context: &Context) -> Option<u64> {
    let mut counts = BTreeMap::new();
    let changes_buckets =
        |(_, sample): &(usize, Sample)| !series.rules.is_empty() && series.admit(*sample, None).is_ok();
    for (_, sample) in late(series, samples).filter(changes_buckets) {
        for rule in &series.rules {
            let (start, end) = rule.buckets.around(sample.time);
            let count = counts.entry((start, end)).or_insert_with(|| {
                steps += COUNT_STEPS;
                series.samples.count(&(start..=end - 1)) as u64
            });
            *count += 1;
            steps += *count;
        }
        limit_work(context, steps)?;
    }
    Some(steps)
}

//! The commands that read one series.

use keyspace::{Context, Keyspace, format_double};
use module_api::{Args, Outcome};
use resp::Reply;

use super::range_options::RangeOptions;
use super::reply::{begin_entries, begin_entry, write_labels, write_row, write_rows};
use super::{UNKNOWN_OPTION, rules, series};
use crate::TIME_MAX;
use crate::series::Series;

pub(super) fn get(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    if args.remaining() > 2 {
        return Err(args.wrong_arity());
    }
    let key = args.bytes()?;
    let (series, has_latest) = (series(keyspace, context, key)?, args.keyword("LATEST"));
    if !args.is_empty() {
        return Err("ERR TSDB: wrong 3rd argument".into());
    }
    match has_latest.then(|| rules::latest(keyspace, context, key, series)).flatten().or_else(|| series.samples.last())
    {
        Some(sample) => write_row(sample.time, &[sample.value], reply),
        None => reply.array(0),
    }
    Ok(())
}

pub(super) fn range<const REVERSE: bool>(
    keyspace: &Keyspace,
    args: &mut Args<'_>,
    context: &Context,
    reply: &mut Reply,
) -> Outcome {
    let key = args.bytes()?;
    let (series, mut options) = (series(keyspace, context, key)?, RangeOptions::new(args, REVERSE)?);
    while !args.is_empty() {
        options.take(args)?.then_some(()).ok_or(UNKNOWN_OPTION)?;
    }
    let query = options.finish()?;
    let latest = query.has_latest.then(|| rules::latest(keyspace, context, key, series)).flatten();
    write_rows(&query.run(series, latest, context)?, reply);
    Ok(())
}

pub(super) fn info(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let (key, is_debug) = (args.bytes()?, args.keyword("DEBUG"));
    args.end()?;
    let series = series(keyspace, context, key)?;
    let retained = series.retained(0, TIME_MAX);
    reply.map(if is_debug { 16 } else { 14 });
    for (name, number) in [
        ("totalSamples", series.samples.count(&retained) as u64),
        // Without spare capacity, so that the figure is the same on every replica.
        ("memoryUsage", (size_of::<Series>() + series.labels.allocated_bytes() + coded_bytes(series)) as u64),
        ("firstTimestamp", series.samples.ascending(retained).next().map_or(0, |first| first.time)),
        ("lastTimestamp", series.last_time()),
        ("retentionTime", series.retention_ms),
        ("chunkCount", series.samples.chunk_count().max(1) as u64),
        ("chunkSize", series.chunk_size.bytes as u64),
    ] {
        reply.simple(name);
        reply.integer(number.cast_signed());
    }
    reply.simple("chunkType");
    reply.simple(if series.chunk_size.is_compressed { "compressed" } else { "uncompressed" });
    reply.simple("duplicatePolicy");
    match series.duplicate_policy {
        Some(policy) => reply.simple(policy.name()),
        None => reply.null(),
    }
    reply.simple("labels");
    write_labels(series.labels.iter().map(|(name, value)| (name, Some(value))), reply);
    write_rules(keyspace, context, key, series, reply);
    reply.simple("ignoreMaxTimeDiff");
    reply.integer(series.ignored.time.cast_signed());
    reply.simple("ignoreMaxValDiff");
    reply.double(format_double(series.ignored.value));
    if is_debug {
        reply.simple("keySelfName");
        reply.bulk(key);
        write_chunks(series, reply);
    }
    Ok(())
}

fn coded_bytes(series: &Series) -> usize {
    series.samples.chunks().map(|chunk| size_of_val(chunk) + size_of_val(chunk.words())).sum()
}

fn write_rules(keyspace: &Keyspace, context: &Context, key: &[u8], series: &Series, reply: &mut Reply) {
    reply.simple("sourceKey");
    match rules::source_of(keyspace, context, key, series).and(series.source.as_deref()) {
        Some(source) => reply.bulk(source),
        None => reply.null(),
    }
    let rules = rules::in_force(keyspace, context, key, series);
    reply.simple("rules");
    begin_entries(rules.len(), reply);
    for rule in rules {
        begin_entry(&rule.destination, 3, reply);
        reply.integer(rule.buckets.duration.cast_signed());
        reply.simple(rule.aggregator.kind.name().to_ascii_uppercase());
        reply.integer(rule.buckets.alignment.cast_signed());
    }
}

fn write_chunks(series: &Series, reply: &mut Reply) {
    reply.simple("Chunks");
    reply.array(series.samples.chunk_count().max(1));
    let mut write = |times: [i64; 2], count: usize, bytes: usize| {
        reply.map(5);
        let numbers = [times[0], times[1], count as i64, bytes as i64];
        for (name, number) in ["startTimestamp", "endTimestamp", "samples", "size"].into_iter().zip(numbers) {
            reply.simple(name);
            reply.integer(number);
        }
        reply.simple("bytesPerSample");
        reply.double(format_double(if count == 0 { 0.0 } else { (bytes as f32 / count as f32).into() }));
    };
    let size = series.chunk_size;
    if series.samples.last().is_none() {
        write([-1; 2], 0, size.bytes);
    }
    for chunk in series.samples.chunks() {
        write(
            [chunk.first(), chunk.last()].map(|end| end.time.cast_signed()),
            chunk.len(),
            size.of(chunk).max(size.bytes),
        );
    }
}

//! The queries by label. Each shard collects one record for each of its series that matches, and one node writes the
//! reply from the records of all shards.
//!
//! ```text
//! record:  labels u64 | for each name and value: length u64, bytes | for each row: time u64, values f64
//! ```

use std::collections::BTreeMap;

use keyspace::{Context, Keyspace, Semantics};
use module_api::{Args, Outcome, Query, QueryHost, Record, Records};
use resp::{Protocol, Reply};

use super::range_options::RangeOptions;
use super::reply::{begin_entries, begin_entry, write_labels, write_row, write_rows};
use super::{UNKNOWN_OPTION, rules};
use crate::Sample;
use crate::aggregator::{Kind, PreciseAggregator};
use crate::filter::Filter;
use crate::range::{RangeQuery, Rows};
use crate::series::Series;
use crate::time_weighted::TimeWeighted;

pub(super) static KEYS: Query = Query { collect: collect_keys, write: write_keys };
pub(super) static LAST_SAMPLES: Query = Query { collect: collect_last_samples, write: write_last_samples };
pub(super) static RANGES: Query = Query { collect: collect_ranges::<false>, write: write_ranges::<false> };
pub(super) static REVERSE_RANGES: Query = Query { collect: collect_ranges::<true>, write: write_ranges::<true> };

/// The options that end the list after SELECTED_LABELS.
const KEYWORDS: [&str; 10] = [
    "FILTER",
    "WITHLABELS",
    "LATEST",
    "COUNT",
    "ALIGN",
    "AGGREGATION",
    "FILTER_BY_TS",
    "FILTER_BY_VALUE",
    "GROUPBY",
    "REDUCE",
];
const SELECTED_MAX: usize = 1024;

type Label<'a> = (&'a [u8], &'a [u8]);

/// The arguments that say which series a query selects, and which of their labels it shows.
struct Selection<'a> {
    filter: Filter<'a>,
    shown: Shown<'a>,
    /// GROUPBY and REDUCE.
    group: Option<(&'a [u8], Kind)>,
}

enum Shown<'a> {
    All,
    Named(Vec<&'a [u8]>),
}

/// A decoded record.
struct Found<'a> {
    key: &'a [u8],
    labels: Vec<Label<'a>>,
    rows: Rows,
}

impl<'a> Selection<'a> {
    /// Takes all remaining arguments. `take_option` takes the options that are not about labels.
    fn parse(args: &mut Args<'a>, mut take_option: impl FnMut(&mut Args<'a>) -> Outcome<bool>) -> Outcome<Self> {
        let (mut shows_all, mut named) = (false, Vec::new());
        while !args.keyword("FILTER") {
            if args.keyword("WITHLABELS") {
                shows_all = true;
            } else if args.keyword("SELECTED_LABELS") {
                named = take_until(args, &KEYWORDS);
                if !(1..=SELECTED_MAX).contains(&named.len()) {
                    return Err("ERR TSDB: SELECT_LABELS should have at least 1 parameter, and at most 1024".into());
                }
            } else if !take_option(args)? {
                return Err(if args.is_empty() { "ERR TSDB: missing FILTER argument" } else { UNKNOWN_OPTION }.into());
            }
        }
        if shows_all && !named.is_empty() {
            return Err("ERR TSDB: cannot accept WITHLABELS and SELECT_LABELS together".into());
        }
        let conditions = take_until(args, &["GROUPBY"]);
        if conditions.is_empty() {
            return Err("ERR TSDB: missing labels for filter argument".into());
        }
        let (filter, mut group) = (Filter::parse(conditions.into_iter())?, None);
        if args.keyword("GROUPBY") {
            let label = args.bytes()?;
            if !args.keyword("REDUCE") || args.remaining() != 1 {
                return Err(args.wrong_arity());
            }
            let kind = Kind::parse(args.bytes()?).filter(|kind| !matches!(kind, Kind::First | Kind::Last | Kind::Twa));
            group = Some((label, kind.ok_or("ERR TSDB: Invalid reducer type")?));
        }
        Ok(Self { filter, shown: if shows_all { Shown::All } else { Shown::Named(named) }, group })
    }

    /// Adds a record with the rows that `query` gives for each series.
    fn collect(
        &self,
        (keyspace, context): (&Keyspace, &Context),
        records: &mut Records<'_>,
        query: impl Fn(&[u8], &Series) -> Outcome<Rows>,
    ) -> Outcome {
        for_each_match(&self.filter, keyspace, context, records, |key, series| {
            let needs_labels = self.group.is_some() || !matches!(&self.shown, Shown::Named(named) if named.is_empty());
            let labels: Vec<Label<'_>> = series.labels.iter().filter(|_| needs_labels).collect();
            Ok(encode(&labels, &query(key, series)?))
        })
    }

    fn write_labels(&self, labels: &[Label<'_>], reply: &mut Reply) {
        let find = |wanted: &'a [u8]| match labels.iter().find(|(name, _)| name.eq_ignore_ascii_case(wanted)) {
            Some(&(name, value)) => (name, Some(value)),
            None => (wanted, None),
        };
        match &self.shown {
            Shown::All => write_labels(labels.iter().map(|&(name, value)| (name, Some(value))), reply),
            Shown::Named(named) => write_labels(named.iter().copied().map(find), reply),
        }
    }
}

fn take_until<'a>(args: &mut Args<'a>, keywords: &[&str]) -> Vec<&'a [u8]> {
    let is_keyword = |word: &[u8]| keywords.iter().any(|keyword| word.eq_ignore_ascii_case(keyword.as_bytes()));
    let count = args.clone().rest().take_while(|word| !is_keyword(word)).count();
    args.drain().take(count).collect()
}

fn for_each_match(
    filter: &Filter<'_>,
    keyspace: &Keyspace,
    context: &Context,
    records: &mut Records<'_>,
    record_of: impl Fn(&[u8], &Series) -> Outcome<Vec<u8>>,
) -> Outcome {
    for key in filter.candidates(keyspace, context) {
        if let Ok(Some(series)) = keyspace.read_module::<Series>(context, key)
            && filter.matches(&series.labels)
        {
            records.add(key, || record_of(key, series))?;
        }
    }
    Ok(())
}

fn collect_keys(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, records: &mut Records<'_>) -> Outcome {
    for_each_match(&Filter::parse(args.drain())?, keyspace, context, records, |_, _| Ok(Vec::new()))
}

fn write_keys(_args: &mut Args<'_>, records: &[Record], _: &dyn QueryHost, reply: &mut Reply) -> Outcome {
    reply.set(records.len());
    records.iter().for_each(|record| reply.bulk(&record.key));
    Ok(())
}

/// Returns the selection of TS.MGET, and whether it has LATEST.
fn parse_last_samples<'a>(args: &mut Args<'a>) -> Outcome<(Selection<'a>, bool)> {
    let mut has_latest = false;
    let selection = Selection::parse(args, |args| Ok(args.keyword("LATEST").then(|| has_latest = true).is_some()))?;
    if selection.group.is_some() { Err(UNKNOWN_OPTION.into()) } else { Ok((selection, has_latest)) }
}

fn collect_last_samples(
    keyspace: &Keyspace,
    args: &mut Args<'_>,
    context: &Context,
    records: &mut Records<'_>,
) -> Outcome {
    let (selection, has_latest) = parse_last_samples(args)?;
    selection.collect((keyspace, context), records, |key, series| {
        let (latest, mut rows) =
            (has_latest.then(|| rules::latest(keyspace, context, key, series)).flatten(), Rows::new(1));
        latest.or_else(|| series.samples.last()).map_or(Ok(()), |sample| rows.push(sample.time, [sample.value]))?;
        Ok(rows)
    })
}

fn write_last_samples(args: &mut Args<'_>, records: &[Record], _: &dyn QueryHost, reply: &mut Reply) -> Outcome {
    let (selection, _) = parse_last_samples(args)?;
    begin_entries(records.len(), reply);
    for record in records {
        let found = decode(record, 1)?;
        begin_entry(found.key, 2, reply);
        selection.write_labels(&found.labels, reply);
        match found.rows.iter().next() {
            Some((time, values)) => write_row(time, values, reply),
            None => reply.array(0),
        }
    }
    Ok(())
}

fn parse_ranges<'a>(args: &mut Args<'a>, is_reverse: bool) -> Outcome<(Selection<'a>, RangeQuery)> {
    let mut options = RangeOptions::new(args, is_reverse)?;
    let (selection, query) = (Selection::parse(args, |args| options.take(args))?, options.finish()?);
    if selection.group.is_some() && kinds(&query).len() > 1 {
        return Err("ERR TSDB: GROUPBY is not allowed when multiple aggregators are specified".into());
    }
    Ok((selection, query))
}

fn kinds(query: &RangeQuery) -> &[Kind] {
    query.aggregation.as_ref().map_or(&[], |aggregation| &aggregation.kinds)
}

fn collect_ranges<const REVERSE: bool>(
    keyspace: &Keyspace,
    args: &mut Args<'_>,
    context: &Context,
    records: &mut Records<'_>,
) -> Outcome {
    let (selection, mut query) = parse_ranges(args, REVERSE)?;
    // In the entries of earlier releases, the direction matters to `first`, `last` and `twa`.
    if REVERSE && selection.group.is_some() && query.aggregation.is_some() && context.semantics < Semantics::V3 {
        (query.is_reverse, query.count) = (false, usize::MAX);
    }
    selection.collect((keyspace, context), records, |key, series| {
        let latest = query.has_latest.then(|| rules::latest(keyspace, context, key, series)).flatten();
        query.run(series, latest, context)
    })
}

fn write_ranges<const REVERSE: bool>(
    args: &mut Args<'_>,
    records: &[Record],
    _: &dyn QueryHost,
    reply: &mut Reply,
) -> Outcome {
    let (selection, query) = parse_ranges(args, REVERSE)?;
    let all = records.iter().map(|record| decode(record, kinds(&query).len().max(1)));
    if let Some(group) = selection.group {
        return write_groups(&selection, &query, group, &all.collect::<Outcome<Vec<_>>>()?, reply);
    }
    let is_resp3 = reply.protocol() == Protocol::Resp3;
    begin_entries(records.len(), reply);
    for found in all {
        let found = found?;
        begin_entry(found.key, if is_resp3 { 3 } else { 2 }, reply);
        selection.write_labels(&found.labels, reply);
        if is_resp3 {
            write_list(
                "aggregators",
                &kinds(&query).iter().map(|kind| kind.name().as_bytes()).collect::<Vec<_>>(),
                reply,
            );
        }
        write_rows(&found.rows, reply);
    }
    Ok(())
}

fn write_groups(
    selection: &Selection<'_>,
    query: &RangeQuery,
    (label, kind): (&[u8], Kind),
    all: &[Found<'_>],
    reply: &mut Reply,
) -> Outcome {
    let mut groups = BTreeMap::<&[u8], Vec<&Found<'_>>>::new();
    for found in all {
        if let Some((_, value)) = found.labels.iter().find(|(name, _)| *name == label) {
            groups.entry(value).or_default().push(found);
        }
    }
    let (is_resp3, reducer) = (reply.protocol() == Protocol::Resp3, kind.name().as_bytes());
    begin_entries(groups.len(), reply);
    for (value, members) in groups {
        let keys: Vec<_> = members.iter().map(|found| found.key).collect();
        let sources = keys.join(&b',');
        let labels = [(label, value), (b"__reducer__", reducer), (b"__source__", &sources)];
        begin_entry(&[label, b"=", value].concat(), if is_resp3 { 4 } else { 2 }, reply);
        selection.write_labels(
            if is_resp3 && matches!(selection.shown, Shown::All) { &labels[..1] } else { &labels },
            reply,
        );
        if is_resp3 {
            write_list("reducers", &[reducer], reply);
            write_list("sources", &keys, reply);
        }
        write_rows(&reduce(&members, kind, query)?, reply);
    }
    Ok(())
}

/// Aggregates the values that the members of a group have at the same time.
fn reduce(members: &[&Found<'_>], kind: Kind, query: &RangeQuery) -> Outcome<Rows> {
    let rows = members.iter().flat_map(|found| found.rows.iter());
    let mut samples: Vec<Sample> = rows.map(|(time, values)| Sample { time, value: values[0] }).collect();
    samples.sort_by_key(|sample| if query.is_reverse { !sample.time } else { sample.time });
    let mut reduced = Rows::new(1);
    for same_time in samples.chunk_by(|one, other| one.time == other.time).take(query.count) {
        let mut aggregator = PreciseAggregator::new(kind, TimeWeighted::default);
        same_time.iter().for_each(|sample| aggregator.add(*sample));
        let empty = if kind.is_count() { 0.0 } else { f64::NAN };
        reduced.push(same_time[0].time, [aggregator.value(|| None).unwrap_or(empty)])?;
    }
    Ok(reduced)
}

fn write_list(name: &str, items: &[&[u8]], reply: &mut Reply) {
    reply.map(1);
    reply.bulk(name);
    reply.array(items.len());
    items.iter().for_each(|item| reply.bulk(item));
}

fn encode(labels: &[Label<'_>], rows: &Rows) -> Vec<u8> {
    let mut record = labels.len().to_le_bytes().to_vec();
    for text in labels.iter().flat_map(|&(name, value)| [name, value]) {
        record.extend(text.len().to_le_bytes().iter().chain(text));
    }
    record.reserve(8 * (rows.times.len() + rows.values.len()));
    for (time, values) in rows.iter() {
        record.extend_from_slice(&time.to_le_bytes());
        values.iter().for_each(|value| record.extend_from_slice(&value.to_le_bytes()));
    }
    record
}

fn decode(record: &Record, width: usize) -> Outcome<Found<'_>> {
    fn take_number(rest: &mut &[u8]) -> Option<usize> {
        Some(usize::from_le_bytes(*rest.split_off(..8)?.as_array()?))
    }
    fn take_text<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
        take_number(rest).and_then(|length| rest.split_off(..length))
    }
    let (mut rest, mut rows) = (&record.bytes[..], Rows::new(width));
    let labels = take_number(&mut rest)
        .and_then(|count| (0..count).map(|_| take_text(&mut rest).zip(take_text(&mut rest))).collect());
    for row in rest.as_chunks().0.chunks_exact(1 + width) {
        rows.push(u64::from_le_bytes(row[0]), row[1..].iter().copied().map(f64::from_le_bytes))?;
    }
    Ok(Found { key: &record.key, labels: labels.ok_or("ERR TSDB: a shard has sent an invalid result")?, rows })
}

//! The options of TS.RANGE and the commands that share them.

use keyspace::{parse_double, parse_integer};
use module_api::{Args, Outcome};

use crate::TIME_MAX;
use crate::aggregator::{Buckets, Kind};
use crate::range::{Aggregation, RangeQuery};

const AGGREGATORS_MAX: usize = 16;

/// A range query while its options are parsed.
pub(super) struct RangeOptions<'a> {
    query: RangeQuery,
    /// Whether the bounds are `-` and `+`.
    is_open: (bool, bool),
    alignment: Option<&'a [u8]>,
}

impl<'a> RangeOptions<'a> {
    /// Takes the bounds.
    pub(super) fn new(args: &mut Args<'a>, is_reverse: bool) -> Outcome<Self> {
        let mut ahead = args.clone();
        let (is_open, (from, to)) = ((ahead.bytes()? == b"-", ahead.bytes()? == b"+"), parse_bounds(args)?);
        let (times, values, count, aggregation) = (None, None, usize::MAX, None);
        let query = RangeQuery { from, to, is_reverse, has_latest: false, times, values, count, aggregation };
        Ok(Self { query, is_open, alignment: None })
    }

    /// Takes the next option. Returns `false` if the next argument is none of a range query.
    pub(super) fn take(&mut self, args: &mut Args<'a>) -> Outcome<bool> {
        let query = &mut self.query;
        if args.keyword("LATEST") {
            query.has_latest = true;
        } else if args.keyword("COUNT") {
            let count = args.bytes().map_err(|_| "ERR TSDB: COUNT argument is missing")?;
            let count = parse_integer(count).ok_or("ERR TSDB: Couldn't parse COUNT")?;
            query.count =
                usize::try_from(count).ok().filter(|count| *count > 0).ok_or("ERR TSDB: Invalid COUNT value")?;
        } else if args.keyword("ALIGN") {
            self.alignment = Some(args.bytes()?);
        } else if args.keyword("FILTER_BY_TS") {
            query.times = Some(parse_times(args)?);
        } else if args.keyword("FILTER_BY_VALUE") {
            let (min, max) = (args.bytes().ok(), args.bytes().ok());
            let (min, max) = min.zip(max).ok_or("ERR TSDB: FILTER_BY_VALUE one or more arguments are missing")?;
            let min = parse_double(min).ok_or("ERR TSDB: Couldn't parse MIN")?;
            query.values = Some((min, parse_double(max).ok_or("ERR TSDB: Couldn't parse MAX")?));
        } else if args.keyword("AGGREGATION") {
            let (kinds, duration) = parse_aggregators(args)?;
            let buckets = Buckets { duration, alignment: 0 };
            query.aggregation = Some(Aggregation { kinds, buckets, offset: 0, has_empty: false });
        } else if args.keyword("EMPTY") {
            let error = "ERR TSDB: EMPTY flag should be the 3rd or 5th flag after AGGREGATION flag";
            query.aggregation.as_mut().ok_or(error)?.has_empty = true;
        } else if args.keyword("BUCKETTIMESTAMP") {
            let error = "ERR TSDB: BUCKETTIMESTAMP flag should be the 3rd or 4th flag after AGGREGATION flag";
            let aggregation = query.aggregation.as_mut().ok_or(error)?;
            aggregation.offset = match &args.bytes()?.to_ascii_lowercase()[..] {
                b"start" | b"-" => 0,
                b"mid" | b"~" => aggregation.buckets.duration / 2,
                b"end" | b"+" => aggregation.buckets.duration,
                _ => return Err("ERR TSDB: unknown BUCKETTIMESTAMP parameter".into()),
            };
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    pub(super) fn finish(mut self) -> Outcome<RangeQuery> {
        let Some(word) = self.alignment else { return Ok(self.query) };
        let alignment = match &word.to_ascii_lowercase()[..] {
            b"start" | b"-" if self.is_open.0 => {
                Err("ERR TSDB: start alignment can only be used with explicit start timestamp")
            }
            b"end" | b"+" if self.is_open.1 => {
                Err("ERR TSDB: end alignment can only be used with explicit end timestamp")
            }
            b"start" | b"-" => Ok(self.query.from),
            b"end" | b"+" => Ok(self.query.to),
            time => Ok(parse_timestamp(time).ok_or("ERR TSDB: unknown ALIGN parameter")?),
        };
        let aggregation = self.query.aggregation.as_mut();
        aggregation.ok_or("ERR TSDB: ALIGN parameter can only be used with AGGREGATION")?.buckets.alignment =
            alignment?;
        Ok(self.query)
    }
}

pub(super) fn parse_timestamp(text: &[u8]) -> Option<u64> {
    parse_integer(text)?.try_into().ok()
}

pub(super) fn parse_bounds(args: &mut Args<'_>) -> Outcome<(u64, u64)> {
    let (from, to) = (args.bytes()?, args.bytes()?);
    let from = if from == b"-" { 0 } else { parse_timestamp(from).ok_or("ERR TSDB: wrong fromTimestamp")? };
    Ok((from, if to == b"+" { TIME_MAX } else { parse_timestamp(to).ok_or("ERR TSDB: wrong toTimestamp")? }))
}

/// Takes a list of aggregators and the duration of the buckets.
pub(super) fn parse_aggregators(args: &mut Args<'_>) -> Outcome<(Vec<Kind>, u64)> {
    let (names, duration) = args.bytes().ok().zip(args.integer().ok()).ok_or("ERR TSDB: Couldn't parse AGGREGATION")?;
    let parse = |(at, name): (usize, &[u8])| match name {
        [] if !names.is_empty() => Err("ERR TSDB: Empty aggregation type in list"),
        _ if at == AGGREGATORS_MAX => Err("ERR TSDB: Too many aggregation types"),
        _ => Kind::parse(name).ok_or("ERR TSDB: Unknown aggregation type"),
    };
    let kinds = names.split(|byte| *byte == b',').enumerate().map(parse).collect::<Result<_, _>>()?;
    let duration = u64::try_from(duration).ok().filter(|duration| *duration > 0);
    Ok((kinds, duration.ok_or("ERR TSDB: bucketDuration must be greater than zero")?))
}

fn parse_times(args: &mut Args<'_>) -> Outcome<Vec<u64>> {
    let mut times: Vec<u64> = args.clone().rest().map_while(parse_timestamp).collect();
    args.drain().take(times.len()).for_each(drop);
    times.sort_unstable();
    if times.is_empty() { Err("ERR TSDB: FILTER_BY_TS one or more arguments are missing".into()) } else { Ok(times) }
}

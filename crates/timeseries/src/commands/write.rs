//! The commands that create a series, change its options, and add or delete samples.

use keyspace::{Context, EventClass, Keyspace, Semantics, parse_integer};
use module_api::{Args, Outcome};
use resp::Reply;

use super::options::{Options, take_key};
use super::range_options::parse_bounds;
use super::{edit, rules, series};
use crate::Sample;
use crate::series::{DuplicatePolicy, Rejection, Series};

const OTHER_TYPE: &str = "ERR TSDB: the key is not a TSDB key";
const BAD_TIME: &str = "ERR TSDB: invalid timestamp";
const DUPLICATE: &str = "ERR TSDB: Error at upsert, update is not supported when DUPLICATE_POLICY is set to BLOCK \
                         mode, or either current or new value is NaN and DUPLICATE_POLICY is MAX/MIN/SUM";
const BEYOND_RETENTION: &str = "ERR TSDB: When a series has compactions, deleting samples or compaction buckets beyond \
                                the series retention period is not possible";

pub(super) fn create(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let (key, series) = (take_key(args, context)?, Options::parse(args, context)?.create(keyspace, context)?);
    if keyspace.exists(context, key) {
        return Err("ERR TSDB: key already exists".into());
    }
    keyspace.put_module(context, key, series);
    keyspace.notify(context, EventClass::Module, "ts.create", key);
    reply.ok();
    Ok(())
}

pub(super) fn alter(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let (key, options) = (take_key(args, context)?, Options::parse(args, context)?);
    let mut altered = series(keyspace, context, key)?.clone();
    if options.is_compressed.is_some_and(|wanted| wanted != altered.chunk_size.is_compressed) && !context.is_replayed {
        return Err("ERR TSDB: the ENCODING of a series cannot be changed".into());
    }
    options.apply(&mut altered)?;
    *edit(keyspace, context, key)? = altered;
    keyspace.prune_links(context, key);
    keyspace.notify(context, EventClass::Module, "ts.alter", key);
    reply.ok();
    Ok(())
}

pub(super) fn add(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let (key, sample, options) =
        (take_key(args, context)?, parse_sample(args, context)?, Options::parse(args, context)?);
    if !keyspace.exists(context, key) {
        keyspace.put_module(context, key, options.create(keyspace, context)?);
    }
    reply.integer(add_sample(keyspace, context, key, sample, options.on_duplicate)?);
    keyspace.notify(context, EventClass::Module, "ts.add", key);
    Ok(())
}

/// Each sample succeeds or fails by itself, as in Redis.
pub(super) fn add_many(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    if !args.remaining().is_multiple_of(3) {
        return Err(args.wrong_arity());
    }
    let mut changed = Vec::new();
    reply.array(args.remaining() / 3);
    while !args.is_empty() {
        let key = args.bytes()?;
        match parse_sample(args, context).and_then(|sample| add_sample(keyspace, context, key, sample, None)) {
            Ok(time) => {
                reply.integer(time);
                changed.push(key);
            }
            Err(error) => reply.error(error.to_string()),
        }
    }
    changed.into_iter().for_each(|key| keyspace.notify(context, EventClass::Module, "ts.add", key));
    Ok(())
}

pub(super) fn increment<const SIGN: i8>(
    keyspace: &mut Keyspace,
    args: &mut Args<'_>,
    context: &Context,
    reply: &mut Reply,
) -> Outcome {
    let key = take_key(args, context)?;
    let exists = keyspace.exists(context, key);
    let last = if exists { series(keyspace, context, key)?.samples.last() } else { None }.unwrap_or_default();
    let amount = args.double_or("ERR TSDB: invalid increase/decrease value")?;
    let options = Options::parse(args, context)?;
    // Redis replicates the command without its time, and its clock may be ahead.
    let time = parse_time(options.time.unwrap_or(b"*"), context)?.max(if context.is_replayed { last.time } else { 0 });
    if time < last.time {
        return Err("TSDB: timestamp must be equal to or higher than the maximum existing timestamp".into());
    }
    if last.value.is_nan() {
        return Err("ERR TSDB: cannot increment/decrement NaN value".into());
    }
    if !exists {
        keyspace.put_module(context, key, options.create(keyspace, context)?);
    }
    let sample = Sample { time, value: last.value + f64::from(SIGN) * amount };
    reply.integer(add_sample(keyspace, context, key, sample, Some(DuplicatePolicy::Last))?);
    keyspace.notify(context, EventClass::Generic, if SIGN > 0 { "ts.incrby" } else { "ts.decrby" }, key);
    Ok(())
}

pub(super) fn delete(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let (key, (from, to)) = (args.bytes()?, parse_bounds(args)?);
    let found = series(keyspace, context, key)?;
    let in_force = rules::in_force(keyspace, context, key, found);
    if in_force.into_iter().any(|rule| rule.buckets.around(from).0 < found.retained_from()) {
        return Err(BEYOND_RETENTION.into());
    }
    let (times, last_time) = (from..=to, found.last_time());
    let count = found.samples.count(&times);
    if count > 0 {
        let remove = |series: &mut Series| series.samples.remove(&times);
        rules::change(keyspace, context, key, remove, |rule, source| {
            let mut changes = rule.remove(source, &times, last_time);
            if context.semantics >= Semantics::V3 {
                changes.extend(rule.renew_neighbours(source, &times));
            }
            changes
        })?;
    }
    keyspace.notify(context, EventClass::Module, "ts.del", key);
    reply.count(count);
    Ok(())
}

/// Returns the time for the reply: that of the last sample if the new one is ignored.
fn add_sample(
    keyspace: &mut Keyspace,
    context: &Context,
    key: &[u8],
    sample: Sample,
    policy: Option<DuplicatePolicy>,
) -> Outcome<i64> {
    let found = series(keyspace, context, key).map_err(|_| OTHER_TYPE)?;
    let sample = match found.admit(sample, policy) {
        Ok(sample) => sample,
        Err(Rejection::Ignored) => return Ok(found.last_time().cast_signed()),
        Err(Rejection::BeforeRetention) => return Err("ERR TSDB: Timestamp is older than retention".into()),
        Err(Rejection::Duplicate) => return Err(DUPLICATE.into()),
    };
    let is_append = found.samples.last().is_none_or(|last| last.time < sample.time);
    let follows_nan = found.samples.last().is_some_and(|last| last.value.is_nan());
    let put = |series: &mut Series| series.put(sample);
    // A bucket that a NaN has ended gets its line to the next number only now.
    let has_neighbours = context.semantics >= Semantics::V3 && (!is_append || follows_nan);
    rules::change(keyspace, context, key, put, |rule, source| {
        let own = if is_append { rule.append(source, sample) } else { rule.update(source, sample.time) };
        let neighbours = has_neighbours.then(|| rule.renew_neighbours(source, &(sample.time..=sample.time)));
        let neighbours = neighbours.unwrap_or_default();
        if !neighbours.is_empty() {
            context.differs_on_redis.set(Some("Redis does not recompute the neighbours of a twa bucket"));
        }
        own.into_iter().chain(neighbours)
    })?;
    Ok(sample.time.cast_signed())
}

/// Takes a time and a value, also if one of them is invalid.
pub(super) fn parse_sample(args: &mut Args<'_>, context: &Context) -> Outcome<Sample> {
    let (time, value) = (args.bytes()?, args.bytes()?);
    let value = parse_value(value).ok_or("ERR TSDB: invalid value")?;
    Ok(Sample { time: parse_time(time, context)?, value })
}

fn parse_time(text: &[u8], context: &Context) -> Outcome<u64> {
    if text == b"*" {
        // This is the time of the log entry, also for a replayed command, whose `now_ms` is 0.
        return Ok(context.wall_ms);
    }
    let time = parse_integer(text).ok_or(BAD_TIME)?;
    Ok(u64::try_from(time).map_err(|_| "ERR TSDB: invalid timestamp, must be a nonnegative integer")?)
}

/// Parses NaN, or a finite number in the notation of JSON. A Redis that follows the change feed takes no other.
fn parse_value(text: &[u8]) -> Option<f64> {
    let digits = text.strip_prefix(b"-").unwrap_or(text);
    let is_plain = digits.first().is_some_and(u8::is_ascii_digit)
        && !matches!(digits, [b'0', b'0'..=b'9', ..])
        && digits.split(|byte| *byte == b'.').all(|part| part.first().is_some_and(u8::is_ascii_digit));
    str::from_utf8(text).ok()?.parse().ok().filter(|value: &f64| value.is_nan() || is_plain && value.is_finite())
}

// The change feed must carry the time that `*` stood for.

#[expect(clippy::ptr_arg, reason = "the signature of `Command::propagated_as`")]
pub(super) fn add_with_time(words: &mut Vec<Vec<u8>>, context: &Context) {
    set_time(&mut words[2], context);
}

#[expect(clippy::ptr_arg, reason = "the signature of `Command::propagated_as`")]
pub(super) fn add_many_with_time(words: &mut Vec<Vec<u8>>, context: &Context) {
    words.iter_mut().skip(2).step_by(3).for_each(|time| set_time(time, context));
}

pub(super) fn increment_with_time(words: &mut Vec<Vec<u8>>, context: &Context) {
    let is = |word: &[u8], keyword: &str| word.eq_ignore_ascii_case(keyword.as_bytes());
    let labels = (3..words.len()).find(|at| is(&words[*at], "LABELS")).unwrap_or(words.len());
    let is_time = |word: &[u8]| word == b"*" || parse_integer(word).is_some();
    let names_time = |at: usize| is(&words[at], "TIMESTAMP") && (at < labels || words[at] == b"TIMESTAMP");
    match (4..words.len()).find(|at| names_time(at - 1) && is_time(&words[*at])) {
        Some(at) => set_time(&mut words[at], context),
        None => drop(words.splice(3..3, [b"TIMESTAMP".to_vec(), context.wall_ms.to_string().into_bytes()])),
    }
}

fn set_time(word: &mut Vec<u8>, context: &Context) {
    if word == b"*" {
        *word = context.wall_ms.to_string().into_bytes();
    }
}

//! The `CMS.*` commands.

use keyspace::{Context, Keyspace};
use module_api::Handler::{Grow, Read};
use module_api::{Args, Command, GrowthRule, Keys, Outcome, write_fields};
use resp::Reply;

use super::CountMinSketch;

const MERGE: &str = "destination:key numkeys:integer source:key@1... [WEIGHTS weight:integer...]";

#[rustfmt::skip]
pub(crate) const COMMANDS: &[Command] = &[
    Command::new("CMS.INITBYDIM",  4, Grow(create_by_size),  "2.0.0", "key width:integer depth:integer",        "Creates a count-min sketch of a given size.").fast().grows(BY_SIZE_GROWTH),
    Command::new("CMS.INITBYPROB", 4, Grow(create_by_error), "2.0.0", "key error:double probability:double",    "Creates a count-min sketch of a given accuracy.").fast().grows(BY_ERROR_GROWTH),
    Command::new("CMS.INCRBY",    -4, Grow(add),             "2.0.0", "key items=(item increment:integer)...",  "Adds to the counts of items."),
    Command::new("CMS.QUERY",     -3, Read(query),           "2.0.0", "key item...",                            "Estimates the counts of items."),
    Command::new("CMS.MERGE",     -4, Grow(merge),           "2.0.0", MERGE,                                    "Stores the weighted sum of count-min sketches.").with_keys(Keys::Merge).grows(MERGE_GROWTH),
    Command::new("CMS.INFO",       2, Read(info),            "2.0.0", "key",                                    "Describes a count-min sketch.").fast(),
];

/// How many counters of its sources CMS.MERGE reads at most.
const MERGED_COUNTERS_MAX: usize = 1 << 30;

const NO_KEY: &str = "CMS: key does not exist";

const BY_SIZE_GROWTH: GrowthRule =
    GrowthRule::Creates(|arguments| table_bytes(given_size(&mut Args::new(arguments, 2)).ok()?));
const BY_ERROR_GROWTH: GrowthRule =
    GrowthRule::Creates(|arguments| table_bytes(size_for_error(&mut Args::new(arguments, 2)).ok()?));
/// The sums are built beside the destination, and then replace it.
const MERGE_GROWTH: GrowthRule = GrowthRule::OfValues(|keyspace, arguments, context| {
    Some(read(keyspace, context, arguments.get(1)?).ok()?.counters.allocated_bytes())
});

fn table_bytes((width, depth): (i64, i64)) -> Option<usize> {
    Some(CountMinSketch::counter_count(width as u64, depth as u64)? * size_of::<u32>())
}

/// Takes a width and a depth.
fn given_size(args: &mut Args<'_>) -> Outcome<(i64, i64)> {
    let width = args.integer_in(1..=i64::MAX, "CMS: invalid width")?;
    let depth = args.integer_in(1..=i64::MAX, "CMS: invalid depth")?;
    Ok((width, depth))
}

/// Takes an error and its probability, and returns a width and a depth.
fn size_for_error(args: &mut Args<'_>) -> Outcome<(i64, i64)> {
    let mut fraction = |error| -> Outcome<f64> {
        Ok(Some(args.double_or(error)?).filter(|number| *number > 0.0 && *number < 1.0).ok_or(error)?)
    };
    let (error, probability) = (fraction("CMS: invalid overestimation value")?, fraction("CMS: invalid prob value")?);
    // Redis computes the depth in single precision.
    let depth = (libm::log10f(probability as f32) / libm::log10f(0.5)).ceil();
    Ok(((2.0 / error).ceil() as i64, depth as i64))
}

fn create_by_size(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let key = new_key(keyspace, args, context)?;
    create(keyspace, context, key, given_size(args)?, reply)
}

fn create_by_error(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let key = new_key(keyspace, args, context)?;
    create(keyspace, context, key, size_for_error(args)?, reply)
}

fn new_key<'a>(keyspace: &Keyspace, args: &mut Args<'a>, context: &Context) -> Outcome<&'a [u8]> {
    let key = args.bytes()?;
    if keyspace.exists(context, key) { Err("CMS: key already exists".into()) } else { Ok(key) }
}

fn create(keyspace: &mut Keyspace, context: &Context, key: &[u8], size: (i64, i64), reply: &mut Reply) -> Outcome {
    let (width, depth) = size;
    if width.checked_mul(depth).is_none_or(|counters| counters < 1) {
        return Err("CMS: invalid init arguments".into());
    }
    let sketch = CountMinSketch::new(width as u64, depth as u64)
        .ok_or("CMS: Insufficient memory to create the key: the limits are 500 MiB and a depth of 1024")?;
    keyspace.put_module(context, key, sketch);
    reply.ok();
    Ok(())
}

fn add(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    if args.remaining().is_multiple_of(2) {
        return Err(args.wrong_arity());
    }
    let mut sketch = keyspace.edit_module::<CountMinSketch>(context, args.bytes()?)?.ok_or(NO_KEY)?;
    let mut increments = Vec::with_capacity(args.remaining() / 2);
    while !args.is_empty() {
        let (item, amount) = (args.bytes()?, args.integer_or("CMS: Cannot parse number")?);
        if amount < 0 {
            return Err("CMS: Number cannot be negative".into());
        }
        increments.push((item, amount));
    }
    reply.array(increments.len());
    for (item, amount) in increments {
        match sketch.add(item, amount) {
            u32::MAX => reply.error("CMS: INCRBY overflow"),
            estimate => reply.integer(estimate.into()),
        }
    }
    Ok(())
}

fn read<'a>(keyspace: &'a Keyspace, context: &Context, key: &[u8]) -> Outcome<&'a CountMinSketch> {
    Ok(keyspace.read_module(context, key)?.ok_or(NO_KEY)?)
}

fn query(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let sketch = read(keyspace, context, args.bytes()?)?;
    reply.array(args.remaining());
    args.drain().for_each(|item| reply.integer(sketch.estimate(item).into()));
    Ok(())
}

fn merge(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let key = args.bytes()?;
    let destination = read(keyspace, context, key)?;
    let count = usize::try_from(args.integer_or("CMS: invalid numkeys")?).ok().filter(|count| *count > 0);
    let count = count.ok_or("CMS: Number of keys must be positive")?;
    if args.remaining() < count {
        return Err("CMS: wrong number of keys".into());
    }
    let keys: Vec<_> = args.drain().take(count).collect();
    let has_weights = args.keyword("WEIGHTS");
    match (has_weights, args.remaining()) {
        (false, 1..) => return Err("CMS: wrong number of keys".into()),
        (true, weights) if weights != count => return Err("CMS: wrong number of keys/weights".into()),
        _ => (),
    }
    let mut sources = Vec::with_capacity(count);
    for key in keys {
        let weight = if has_weights { args.integer_or("CMS: invalid weight value")? } else { 1 };
        let source = read(keyspace, context, key)?;
        if (source.width, source.depth) != (destination.width, destination.depth) {
            return Err("CMS: width/depth is not equal".into());
        }
        sources.push((source, weight));
    }
    if count * destination.counters.len() > MERGED_COUNTERS_MAX {
        return Err("CMS: the sources have more than 4 GiB together: merge them in several steps".into());
    }
    let merged = CountMinSketch::merge(&sources).ok_or("CMS: MERGE overflow")?;
    keyspace.replace_module(context, key, merged);
    reply.ok();
    Ok(())
}

fn info(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let sketch = read(keyspace, context, args.bytes()?)?;
    write_fields(
        &[("width", sketch.width.into()), ("depth", sketch.depth.into()), ("count", sketch.total as u64)],
        reply,
    );
    Ok(())
}

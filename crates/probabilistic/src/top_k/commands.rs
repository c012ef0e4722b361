//! The `TOPK.*` commands.

use keyspace::{Context, Keyspace, format_double};
use module_api::Handler::{Grow, Read};
use module_api::{Args, Command, GrowthRule, Outcome};
use resp::Reply;

use super::TopK;

const RESERVE: &str = "key topk:integer [params=(width:integer depth:integer decay:double)]";

#[rustfmt::skip]
pub(crate) const COMMANDS: &[Command] = &[
    Command::new("TOPK.RESERVE", -3, Grow(reserve),   "2.0.0", RESERVE,                                 "Creates an empty top-k.").fast().grows(RESERVE_GROWTH),
    Command::new("TOPK.ADD",     -3, Grow(add),       "2.0.0", "key item...",                           "Counts items, and returns those that they expel."),
    Command::new("TOPK.INCRBY",  -4, Grow(increment), "2.0.0", "key items=(item increment:integer)...", "Adds to the counts of items, and returns those that they expel."),
    Command::new("TOPK.QUERY",   -3, Read(query),     "2.0.0", "key item...",                           "Tells for each item whether it is among the top k."),
    Command::new("TOPK.COUNT",   -3, Read(count),     "2.0.0", "key item...",                           "Estimates the counts of items."),
    Command::new("TOPK.LIST",    -2, Read(list),      "2.0.0", "key [WITHCOUNT]",                       "Returns the top k items, the most frequent first."),
    Command::new("TOPK.INFO",     2, Read(info),      "2.0.0", "key",                                   "Describes a top-k.").fast(),
];

const INCREMENT_MAX: i64 = 100_000;

const NO_KEY: &str = "TopK: key does not exist";
const BAD_DECAY: &str = "TopK: invalid decay value. must be '<= 1' & '> 0'";
const BAD_INCREMENT: &str = "TopK: increment must be an integer greater or equal to 0 and smaller or equal to 100,000";
const TOO_LARGE: &str = "ERR Insufficient memory to create topk data structure: the limits are a k of 100000, a depth \
                         of 256 and 256 MiB";

const RESERVE_GROWTH: GrowthRule = GrowthRule::Creates(|arguments| {
    let (k, width, depth, _) = parameters(&mut Args::new(arguments, 2)).ok()?;
    TopK::new_bytes(k, width, depth)
});

/// Takes k, the width, the depth and the decay.
fn parameters(args: &mut Args<'_>) -> Outcome<(u64, u64, u64, f64)> {
    let size = |args: &mut Args<'_>, error| args.integer_in(1..=u32::MAX.into(), error).map(i64::cast_unsigned);
    let k = size(args, "TopK: invalid k")?;
    let (width, depth, decay) = match args.is_empty() {
        true => (8, 7, 0.9),
        false => (size(args, "TopK: invalid width")?, size(args, "TopK: invalid depth")?, args.double_or(BAD_DECAY)?),
    };
    if decay <= 0.0 || decay > 1.0 {
        return Err(BAD_DECAY.into());
    }
    Ok((k, width, depth, decay))
}

fn reserve(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    if !matches!(args.remaining(), 2 | 5) {
        return Err(args.wrong_arity());
    }
    let key = args.bytes()?;
    if keyspace.exists(context, key) {
        return Err("TopK: key already exists".into());
    }
    let (k, width, depth, decay) = parameters(args)?;
    keyspace.put_module(context, key, TopK::new(k, width, depth, decay).ok_or(TOO_LARGE)?);
    reply.ok();
    Ok(())
}

fn add(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let key = args.bytes()?;
    add_items(keyspace, context, key, &args.drain().map(|item| (item, 1)).collect::<Vec<_>>(), reply)
}

fn increment(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    if args.remaining().is_multiple_of(2) {
        return Err(args.wrong_arity());
    }
    let (key, mut items) = (args.bytes()?, Vec::new());
    while !args.is_empty() {
        match (args.bytes()?, args.integer_in(0..=INCREMENT_MAX, BAD_INCREMENT)) {
            // Redis has counted the items before the invalid increment, and replicates the whole command.
            (_, Err(_)) if context.is_replayed => break,
            (item, increment) => items.push((item, increment? as u32)),
        }
    }
    add_items(keyspace, context, key, &items, reply)
}

fn add_items(
    keyspace: &mut Keyspace,
    context: &Context,
    key: &[u8],
    items: &[(&[u8], u32)],
    reply: &mut Reply,
) -> Outcome {
    let mut top = keyspace.edit_module::<TopK>(context, key)?.ok_or(NO_KEY)?;
    if !top.has_room_for(items.iter().map(|(item, _)| item.len()).sum()) {
        return Err("TopK: the top items would have more than 240 MiB".into());
    }
    reply.array(items.len());
    for (item, increment) in items {
        match top.add(item, *increment) {
            Some(expelled) => reply.bulk(expelled),
            None => reply.null(),
        }
    }
    Ok(())
}

fn read<'a>(keyspace: &'a Keyspace, context: &Context, key: &[u8]) -> Outcome<&'a TopK> {
    Ok(keyspace.read_module(context, key)?.ok_or(NO_KEY)?)
}

fn query(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let top = read(keyspace, context, args.bytes()?)?;
    reply.array(args.remaining());
    args.drain().for_each(|item| reply.boolean(top.contains(item)));
    Ok(())
}

fn count(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let top = read(keyspace, context, args.bytes()?)?;
    reply.array(args.remaining());
    args.drain().for_each(|item| reply.integer(top.count(item).into()));
    Ok(())
}

fn list(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    if args.remaining() > 2 {
        return Err(args.wrong_arity());
    }
    let (key, has_counts) = (args.bytes()?, args.keyword("WITHCOUNT"));
    if !args.is_empty() {
        return Err("WITHCOUNT keyword expected".into());
    }
    let items = read(keyspace, context, key)?.list();
    reply.array(items.len() * (1 + usize::from(has_counts)));
    for (item, count) in items {
        reply.bulk(item);
        if has_counts {
            reply.integer(count.into());
        }
    }
    Ok(())
}

fn info(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let top = read(keyspace, context, args.bytes()?)?;
    reply.map(4);
    for (name, size) in [("k", top.heap.len()), ("width", top.width as usize), ("depth", top.depth as usize)] {
        reply.simple(name);
        reply.count(size);
    }
    reply.simple("decay");
    reply.double(format_double(top.decay));
    Ok(())
}

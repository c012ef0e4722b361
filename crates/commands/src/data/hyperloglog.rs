//! HyperLogLogs: estimates of how many different elements were added.

use keyspace::{Context, EventClass, HyperLogLog, Keyspace, Random, Registers};
use module_api::{Growth, GrowthRule};
use resp::Reply;

use crate::args::Args;
use crate::error::{CommandError, CommandResult, HyperLogLogError};
use crate::spec::{Arity::*, Flags, KeySpecFlags, Keys, Spec};

const ALL: Keys = Keys::Range { first: 1, last: -1, step: 1 };

/// The dense form has 12 KiB of registers. PFADD reaches it only after many elements.
const MAKES_DENSE: GrowthRule = GrowthRule::Adds(|_| Some(DENSE_BYTES));
const DENSE_BYTES: usize = 13 << 10;
/// A merge of very many keys is slow, so the leader looks at its sources before it is logged.
const MERGE_GROWTH: GrowthRule = GrowthRule::Varies(
    |arguments| if arguments.len() > 4096 { Growth::OfValues } else { Growth::at_most(DENSE_BYTES) },
    |_, _, _| Some(DENSE_BYTES),
);

#[rustfmt::skip]
pub(crate) const COMMANDS: &[Spec] = &[
    Spec::write("PFADD",      AtLeast(2), Keys::One(1), pfadd,   "Adds elements to a HyperLogLog.").fast().denyoom().uses(&[KeySpecFlags::ADD]),
    Spec::read ("PFCOUNT",    AtLeast(2), ALL,          pfcount, "Estimates how many elements were added to HyperLogLogs.").stores_result(pfcount_and_cache).uses(&[KeySpecFlags::RW.with(KeySpecFlags::ACCESS)]),
    Spec::write("PFMERGE",    AtLeast(2), ALL,          pfmerge, "Adds to a HyperLogLog what was added to others.").denyoom().uses(&[KeySpecFlags::ADD.with(KeySpecFlags::ACCESS), KeySpecFlags::READ]).grows(MERGE_GROWTH),
    Spec::write("PFDEBUG",    Exactly(3), Keys::One(2), pfdebug, "Shows how a HyperLogLog is kept.").denyoom().flags(Flags::ADMIN).uses(&[KeySpecFlags::RW.with(KeySpecFlags::ACCESS)]).grows(MAKES_DENSE),
    Spec::read ("PFSELFTEST", Exactly(1), Keys::None,   pfselftest, "Checks that HyperLogLogs estimate well.").flags(Flags::ADMIN),
];

fn pfadd(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let (key, elements) = (args.bytes()?, args.take_rest());
    let settings = *keyspace.settings();
    let found = keyspace.hyperloglog(context, key)?;
    let mut is_changed = found.is_none();
    let mut sketch = found.unwrap_or_else(HyperLogLog::empty);
    for element in elements {
        is_changed |= sketch.add(element, &settings)?;
    }
    if is_changed {
        sketch.invalidate();
        let sketch = sketch.into_owned();
        keyspace.put_hyperloglog(context, key, &sketch);
        keyspace.notify(context, EventClass::String, "pfadd", key);
    }
    reply.integer(i64::from(is_changed));
    Ok(())
}

fn pfcount(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let keys = args.take_rest();
    let count = if keys.clone().count() == 1 {
        let sketch = keys.map(|key| keyspace.hyperloglog(context, key)).next().expect("there is one")?;
        if sketch.as_ref().is_some_and(|sketch| sketch.cached_count().is_none()) {
            context.stores_result.set(true);
        }
        sketch.map_or(Ok(0), |sketch| sketch.count())?
    } else {
        const STEPS_PER_KEY: usize = 200;
        context.check_steps(keys.clone().count() * STEPS_PER_KEY)?;
        let mut registers = Registers::default();
        for key in keys {
            keyspace.hyperloglog(context, key)?.map_or(Ok(()), |sketch| sketch.merge_into(&mut registers))?;
        }
        registers.count()
    };
    // Only a forged header can hold a count above 2^63: the top bit marks the cached estimate as stale.
    reply.integer(count.cast_signed());
    Ok(())
}

/// Runs PFCOUNT as part of a log entry. For a single key, this variant also caches the estimate in the value. Later
/// calls use that estimate until the registers change.
fn pfcount_and_cache(k: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let mut keys = args.rest();
    if let (Some(key), None) = (keys.next(), keys.next())
        && let Some(sketch) = k.hyperloglog(context, key)?.filter(|sketch| sketch.cached_count().is_none())
    {
        let count = sketch.count()?;
        let mut sketch = sketch.into_owned();
        sketch.cache_count(count);
        k.put_hyperloglog(context, key, &sketch);
        reply.integer(count.cast_signed());
        return Ok(());
    }
    pfcount(k, args, context, reply)
}

fn pfmerge(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let keys = args.take_rest();
    let destination = keys.clone().next().ok_or(CommandError::Syntax)?;
    let settings = *keyspace.settings();
    let (mut registers, mut is_dense) = (Registers::default(), false);
    for key in keys {
        if let Some(sketch) = context.reading(|| keyspace.hyperloglog(context, key))? {
            is_dense |= sketch.is_dense();
            sketch.merge_into(&mut registers)?;
        }
    }
    let mut merged = keyspace.hyperloglog(context, destination)?.unwrap_or_else(HyperLogLog::empty);
    if is_dense {
        merged.make_dense()?;
    }
    merged.merge(&registers, &settings)?;
    merged.invalidate();
    let merged = merged.into_owned();
    keyspace.put_hyperloglog(context, destination, &merged);
    keyspace.notify(context, EventClass::String, "pfadd", destination);
    reply.ok();
    Ok(())
}

/// A subcommand of PFDEBUG.
enum PfDebugSubcommand<'a> {
    /// PFDEBUG SIMD, which has no effect in Cairn.
    Vectors,
    Registers,
    Runs,
    Encoding,
    ToDense,
    Unknown(&'a [u8]),
}

fn pfdebug(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let shown = match () {
        () if args.keyword("SIMD") => PfDebugSubcommand::Vectors,
        () if args.keyword("GETREG") => PfDebugSubcommand::Registers,
        () if args.keyword("DECODE") => PfDebugSubcommand::Runs,
        () if args.keyword("ENCODING") => PfDebugSubcommand::Encoding,
        () if args.keyword("TODENSE") => PfDebugSubcommand::ToDense,
        () => PfDebugSubcommand::Unknown(args.bytes()?),
    };
    let key = args.bytes()?;
    args.end()?;
    if matches!(shown, PfDebugSubcommand::Vectors) {
        return switch_vectors(key, reply);
    }
    let mut sketch = keyspace.hyperloglog(context, key)?.ok_or(HyperLogLogError::NoSuchKey)?.into_owned();
    let was_dense = sketch.is_dense();
    match shown {
        PfDebugSubcommand::Vectors => {}
        PfDebugSubcommand::Registers => {
            sketch.make_dense()?;
            let counts: Vec<u8> = sketch.counts()?.collect();
            reply.array(counts.len());
            counts.into_iter().for_each(|count| reply.integer(i64::from(count)));
        }
        PfDebugSubcommand::Runs => reply.bulk(sketch.runs_text()?.ok_or(HyperLogLogError::NotSparse)?),
        PfDebugSubcommand::Encoding => reply.simple(if was_dense { "dense" } else { "sparse" }),
        PfDebugSubcommand::ToDense => {
            sketch.make_dense()?;
            reply.integer(i64::from(!was_dense));
        }
        PfDebugSubcommand::Unknown(name) => return Err(HyperLogLogError::unknown_subcommand(name).into()),
    }
    if sketch.is_dense() != was_dense {
        keyspace.put_hyperloglog(context, key, &sketch);
    }
    Ok(())
}

/// Replies to PFDEBUG SIMD as a server with switchable SIMD would.
fn switch_vectors(requested: &[u8], reply: &mut Reply) -> CommandResult {
    let answer = match () {
        () if requested.eq_ignore_ascii_case(b"ON") => "enabled",
        () if requested.eq_ignore_ascii_case(b"OFF") => "disabled",
        () => return Err(HyperLogLogError::NeitherOnNorOff.into()),
    };
    reply.simple(answer);
    Ok(())
}

/// How many elements PFSELFTEST adds.
const TESTED_ELEMENTS: u64 = 10_000;

/// Checks that sparse and dense registers give the same estimates, and that the estimates are near the true count.
fn pfselftest(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    args.end()?;
    let settings = *keyspace.settings();
    let mut random = Random::new(context.seed);
    let salt = random.bits();
    let (mut sketch, mut dense) = (HyperLogLog::empty(), HyperLogLog::empty());
    dense.make_dense()?;
    let mut checkpoint = 1;
    for number in 1..=TESTED_ELEMENTS {
        let element = (number ^ salt).to_le_bytes();
        sketch.add(&element, &settings)?;
        dense.add(&element, &settings)?;
        if number == checkpoint {
            sketch.invalidate();
            dense.invalidate();
            let (count, other) = (sketch.count()?, dense.count()?);
            if count != other {
                return Err(HyperLogLogError::EncodingsDisagree.into());
            }
            // The tolerance is six times the standard error, plus one for small counts. The standard error is 1.04
            // divided by the square root of the number of registers.
            let error = count.abs_diff(number);
            if error > number * 6 * 104 / 12_800 + 1 {
                return Err(HyperLogLogError::TooFarOff { number, error }.into());
            }
            checkpoint *= 10;
        }
    }
    reply.ok();
    Ok(())
}

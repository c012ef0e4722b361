//! Strings. Commands with options or several keys are in submodules.

mod comparison;
mod counter;
mod increx;
mod lcs;
mod set;
mod several;

use keyspace::{Context, EventClass, Keyspace, STRING_BYTES_MAX, StringRef, parse_integer};
use module_api::GrowthRule;
use resp::Reply;

use crate::args::Args;
use crate::error::{CommandResult, StringError};
use crate::growth_rules::DECIMAL;
use crate::spec::{AcrossShards, Arity::*, Flags, KeySpecFlags, Keys, Propagation, ReplyMerge, Spec};

const ALL: Keys = Keys::Range { first: 1, last: -1, step: 1 };
const PAIRS: Keys = Keys::Range { first: 1, last: -1, step: 2 };

#[rustfmt::skip]
pub(crate) const COMMANDS: &[Spec] = &[
    Spec::read ("GET",         Exactly(2), Keys::One(1), get,             "Returns the string at a key.").fast(),
    Spec::write("SET",         AtLeast(3), Keys::One(1), set::set,        "Sets a key to a string, whatever was there.").denyoom().variable_use(&[KeySpecFlags::READ_AND_CHANGE.with(KeySpecFlags::VARIABLE)], set::key_use).costs(set::cost),
    Spec::write("SETNX",       Exactly(3), Keys::One(1), set::setnx,      "Sets a key to a string unless it is there.").fast().denyoom().uses(&[KeySpecFlags::CREATE]).cheap(),
    Spec::write("SETEX",       Exactly(4), Keys::One(1), set::setex,      "Sets a key to a string that expires after seconds.").denyoom().uses(&[KeySpecFlags::OVERWRITE]).cheap(),
    Spec::write("PSETEX",      Exactly(4), Keys::One(1), set::psetex,     "Sets a key to a string that expires after milliseconds.").denyoom().uses(&[KeySpecFlags::OVERWRITE]).cheap(),
    Spec::write("GETSET",      Exactly(3), Keys::One(1), set::getset,     "Sets a key to a string and returns the one before.").fast().denyoom().uses(&[KeySpecFlags::READ_AND_CHANGE]).linear(),
    Spec::write("GETEX",       AtLeast(2), Keys::One(1), set::getex,      "Returns the string at a key and changes when it expires.").fast().uses(&[KeySpecFlags::READ_AND_CHANGE]).grows_slightly().propagated(Propagation::Expiry).linear(),
    Spec::write("GETDEL",      Exactly(2), Keys::One(1), getdel,          "Returns the string at a key and removes the key.").fast().uses(&[KeySpecFlags::TAKE]).linear().flags(Flags::POPS),
    Spec::read ("MGET",        AtLeast(2), ALL,          several::mget,          "Returns the strings at keys.").fast().split(ReplyMerge::KeyOrder),
    Spec::write("MSET",        AtLeast(3), PAIRS,        several::mset,          "Sets keys to strings.").denyoom().uses(&[KeySpecFlags::OVERWRITE]).split(ReplyMerge::Last).cheap(),
    Spec::write("MSETNX",      AtLeast(3), PAIRS,        several::msetnx,        "Sets keys to strings unless one of them is there.").denyoom().uses(&[KeySpecFlags::CREATE]).across_shards(AcrossShards::SplitIfAllSucceed).cheap(),
    Spec::write("MSETEX",      AtLeast(4), Keys::CountedPairs(1), several::msetex, "Sets keys to strings, with conditions and deadlines.").denyoom().uses(&[KeySpecFlags::OVERWRITE]).tips(&["request_policy:multi_shard", "response_policy:all_succeeded"]).across_shards(AcrossShards::SplitIfAllSucceed),
    Spec::write("APPEND",      Exactly(3), Keys::One(1), append,          "Adds bytes at the end of a string.").fast().denyoom().uses(&[KeySpecFlags::ADD]).verbatim().linear(),
    Spec::read ("STRLEN",      Exactly(2), Keys::One(1), strlen,          "Returns the length of a string.").fast().uses(&[KeySpecFlags::INSPECT]),
    Spec::read ("GETRANGE",    Exactly(4), Keys::One(1), getrange,        "Returns a part of a string."),
    Spec::read ("SUBSTR",      Exactly(4), Keys::One(1), getrange,        "Returns a part of a string, as GETRANGE does."),
    Spec::write("SETRANGE",    Exactly(4), Keys::One(1), setrange,        "Writes over a part of a string.").denyoom().grows(SETRANGE_GROWTH).verbatim(),
    Spec::write("INCR",        Exactly(2), Keys::One(1), counter::incr,   "Adds one to the integer at a key.").fast().denyoom().uses(&[KeySpecFlags::READ_AND_CHANGE]).cheap().verbatim(),
    Spec::write("DECR",        Exactly(2), Keys::One(1), counter::decr,   "Takes one from the integer at a key.").fast().denyoom().uses(&[KeySpecFlags::READ_AND_CHANGE]).cheap().verbatim(),
    Spec::write("INCRBY",      Exactly(3), Keys::One(1), counter::incrby, "Adds to the integer at a key.").fast().denyoom().uses(&[KeySpecFlags::READ_AND_CHANGE]).cheap().verbatim(),
    Spec::write("DECRBY",      Exactly(3), Keys::One(1), counter::decrby, "Takes from the integer at a key.").fast().denyoom().uses(&[KeySpecFlags::READ_AND_CHANGE]).cheap().verbatim(),
    Spec::write("INCRBYFLOAT", Exactly(3), Keys::One(1), counter::incrbyfloat, "Adds to the number at a key.").fast().denyoom().uses(&[KeySpecFlags::READ_AND_CHANGE]).grows(DECIMAL),
    Spec::write("INCREX",      AtLeast(2), Keys::One(1), increx::increx, "Adds to the number at a key within bounds, and changes when it expires.").fast().denyoom().uses(&[KeySpecFlags::READ_AND_CHANGE]).grows(DECIMAL),
    Spec::read ("DIGEST",      Exactly(2), Keys::One(1), comparison::digest, "Returns a digest of the string at a key.").fast(),
    Spec::write("DELEX",       AtLeast(2), Keys::One(1), comparison::delex, "Removes a key if the string at it meets a condition.").fast().variable_use(&[KeySpecFlags::DISCARD.with(KeySpecFlags::VARIABLE)], comparison::key_use).linear(),
    Spec::write("DELIFEQ",     Exactly(3), Keys::One(1), comparison::delifeq, "Removes a key if the string at it is this one.").fast().uses(&[KeySpecFlags::REMOVE]).linear(),
    Spec::read ("LCS",         AtLeast(3), Keys::Range { first: 1, last: 2, step: 1 }, lcs::lcs, "Finds the longest common subsequence of two strings.").grows(lcs::GROWTH),
];

/// Replies with a string, or null.
fn write_string(string: Option<StringRef<'_>>, reply: &mut Reply) {
    match string {
        Some(StringRef::Inline(bytes, _)) => reply.bulk(bytes),
        Some(string) => reply.bulk_parts(string.pieces()),
        None => reply.null(),
    }
}

fn get(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let key = args.bytes()?;
    args.end()?;
    write_string(keyspace.string(context, key)?, reply);
    Ok(())
}

fn getdel(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let key = args.bytes()?;
    args.end()?;
    write_string(context.reading(|| keyspace.string(context, key))?, reply);
    keyspace.delete(context, key);
    Ok(())
}

fn append(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let (key, bytes) = (args.bytes()?, args.bytes()?);
    args.end()?;
    reply.count(keyspace.append(context, key, bytes)?);
    keyspace.notify(context, EventClass::String, "append", key);
    Ok(())
}

fn strlen(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let key = args.bytes()?;
    args.end()?;
    reply.count(keyspace.string(context, key)?.map_or(0, StringRef::len));
    Ok(())
}

fn getrange(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let (key, first, last) = (args.bytes()?, args.integer()?, args.integer()?);
    args.end()?;
    let Some(string) = keyspace.string(context, key)? else {
        reply.bulk(b"");
        return Ok(());
    };
    let (start, end) = byte_range(first, last, string.len());
    reply.bulk_parts(string.range(start, end));
    Ok(())
}

/// Converts the inclusive indexes `first` and `last` to a half-open byte range. Negative indexes count from the end.
fn byte_range(first: i64, last: i64, length: usize) -> (usize, usize) {
    let from_end = |position: i64| match usize::try_from(position) {
        Ok(position) => Some(position),
        Err(_) => length.checked_sub(usize::try_from(position.unsigned_abs()).unwrap_or(usize::MAX)),
    };
    if first < 0 && last < 0 && first > last {
        return (0, 0);
    }
    let start = from_end(first).unwrap_or(0);
    // If `last` is before the start of the string, the first byte of the string is taken instead.
    let end = from_end(last).unwrap_or(0).saturating_add(1).min(length);
    (start.min(end), end)
}

const SETRANGE_GROWTH: GrowthRule = GrowthRule::Extends(|arguments| {
    let offset = usize::try_from(parse_integer(arguments.get(2)?)?).ok()?;
    let length = arguments.get(3)?.len();
    offset.checked_add(length).filter(|end| length > 0 && *end <= STRING_BYTES_MAX)
});

fn setrange(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let (key, offset, bytes) = (args.bytes()?, args.integer()?, args.bytes()?);
    args.end()?;
    let offset = usize::try_from(offset).map_err(|_| StringError::OffsetOutOfRange)?;
    reply.count(keyspace.set_range(context, key, offset, bytes)?);
    if !bytes.is_empty() {
        keyspace.notify(context, EventClass::String, "setrange", key);
    }
    Ok(())
}

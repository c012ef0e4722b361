//! Streams.

mod delete;
mod groups;
mod id;
mod info;
mod pending;
mod producers;
mod range;
mod read;
mod read_reply;
mod release;
mod trim;

use keyspace::{Context, Keyspace, StreamValue, ValueType};
use resp::Reply;

use crate::args::Args;
use crate::blocking::{TimeoutPosition, Waits};
use crate::chunk_rules::{ALL_CHUNKS, CHUNK_PER_ARGUMENT, TRIMMED_CHUNKS};
use crate::cost;
use crate::error::{CommandError, CommandResult, StreamError};
use crate::growth_rules::TAKES_ELEMENTS;
use crate::spec::{AcrossShards, Arity::*, Flags, KeySpecFlags, Keys, Propagation, Spec, StreamChange};

use delete::{xackdel, xdel, xdelex};
pub(crate) use id::parse_id;
use pending::{xack, xautoclaim, xclaim, xpending};
use producers::{xcfgset, xidmprecord};
use range::{xrange, xrevrange};
pub(crate) use read::{
    find_block, resolve_dollar_ids, returned_count_max, unread_bytes, with_bounded_count, with_total_count,
};
use read::{find_keys, xread, xreadgroup};
use release::xnack;
use trim::{xadd, xsetid, xtrim};

const READ: Keys = Keys::Keyword { keyword: "STREAMS", from: 1, find: find_keys };
const READ_GROUP: Keys = Keys::Keyword { keyword: "STREAMS", from: 4, find: find_keys };
const WAITS: Waits = Waits { wants: ValueType::Stream, timeout: TimeoutPosition::Block, has_reply: None };
const NONDETERMINISTIC: &[&str] = &["nondeterministic_output"];
const HELP: Flags = Flags::LOADING.with(Flags::STALE);

#[rustfmt::skip]
pub(crate) const COMMANDS: &[Spec] = &[
    Spec::write("XADD",       AtLeast(5), Keys::One(1), xadd,       "Adds a stream entry. Creates the stream.").fast().denyoom().tips(NONDETERMINISTIC).flags(Flags::PUSHES_ARGUMENTS).propagated(Propagation::Stream(StreamChange::Add)).costs(cost::of_stream_add).visits(TRIMMED_CHUNKS),
    Spec::write("XTRIM",      AtLeast(4), Keys::One(1), xtrim,      "Removes stream entries from the front of a stream.").uses(&[KeySpecFlags::DISCARD]).tips(NONDETERMINISTIC).propagated(Propagation::Stream(StreamChange::Trim)).visits(TRIMMED_CHUNKS),
    Spec::write("XDEL",       AtLeast(3), Keys::One(1), xdel,       "Removes stream entries and returns how many they were.").fast().uses(&[KeySpecFlags::DISCARD]).verbatim().visits(CHUNK_PER_ARGUMENT),
    Spec::write("XDELEX",     AtLeast(5), Keys::One(1), xdelex,     "Removes stream entries as far as no group needs them.").fast().uses(&[KeySpecFlags::DISCARD]).visits(CHUNK_PER_ARGUMENT),
    Spec::write("XACKDEL",    AtLeast(6), Keys::One(1), xackdel,    "Acknowledges stream entries and removes them as far as no group needs them.").fast().uses(&[KeySpecFlags::DISCARD]).visits(CHUNK_PER_ARGUMENT),
    Spec::write("XCFGSET",    AtLeast(2), Keys::One(1), xcfgset,    "Sets how much a stream remembers of producers with ids of their own.").fast(),
    Spec::write("XIDMPRECORD", Exactly(5), Keys::One(1), xidmprecord, "Remembers under which id of its own a producer has added a stream entry.").fast().denyoom(),
    Spec::write("XSETID",     AtLeast(3), Keys::One(1), xsetid,     "Sets the last id of a stream.").fast().denyoom().propagated(Propagation::First(3)),
    Spec::read ("XLEN",       Exactly(2), Keys::One(1), xlen,       "Returns the number of stream entries.").fast().uses(&[KeySpecFlags::INSPECT]),
    Spec::read ("XRANGE",     AtLeast(4), Keys::One(1), xrange,     "Returns the stream entries between two ids."),
    Spec::read ("XREVRANGE",  AtLeast(4), Keys::One(1), xrevrange,  "Returns the stream entries between two ids, the last one first."),
    Spec::read ("XREAD",      AtLeast(4), READ,         xread,      "Returns the stream entries of several streams behind an id of each.").waits(WAITS).across_shards(AcrossShards::StreamRead),
    Spec::write("XREADGROUP", AtLeast(7), READ_GROUP,   xreadgroup, "Gives new or pending stream entries to a consumer of a group.").waits(Waits { has_reply: Some(read::has_reply), ..WAITS }).uses(&[KeySpecFlags::READ]).grows(read::GROWTH).across_shards(AcrossShards::StreamRead).flags(Flags::LIMITS_WORK).flags(Flags::POPS).propagated(Propagation::Stream(StreamChange::ReadGroup)),
    Spec::write("XACK",       AtLeast(4), Keys::One(1), xack,       "Acknowledges stream entries and returns how many were pending.").fast().verbatim().cheap(),
    Spec::write("XNACK",      AtLeast(7), Keys::One(1), xnack,      "Releases pending stream entries, for others to claim at once.").fast().grows_slightly().visits(CHUNK_PER_ARGUMENT),
    Spec::read ("XPENDING",   AtLeast(3), Keys::One(1), xpending,   "Returns what a group was given and has not acknowledged.").tips(NONDETERMINISTIC),
    Spec::write("XCLAIM",     AtLeast(6), Keys::One(1), xclaim,     "Gives pending stream entries to another consumer.").fast().tips(NONDETERMINISTIC).grows_slightly().propagated(Propagation::Stream(StreamChange::Claim)).visits(CHUNK_PER_ARGUMENT),
    Spec::write("XAUTOCLAIM", AtLeast(6), Keys::One(1), xautoclaim, "Gives what has been pending for long to another consumer.").fast().uses(&[KeySpecFlags::DISCARD]).tips(NONDETERMINISTIC).grows(TAKES_ELEMENTS).grows_slightly().propagated(Propagation::Stream(StreamChange::AutoClaim)).visits(ALL_CHUNKS),

    Spec::container("XGROUP", "Groups of consumers."),
    Spec::write("XGROUP|CREATE",         AtLeast(5), Keys::One(2), groups::create,          "Creates a group.").denyoom().uses(&[KeySpecFlags::ADD]).propagated(Propagation::Stream(StreamChange::CreateGroup)),
    Spec::write("XGROUP|CREATECONSUMER", Exactly(5), Keys::One(2), groups::create_consumer, "Creates a consumer of a group.").denyoom().uses(&[KeySpecFlags::ADD]).verbatim(),
    Spec::write("XGROUP|DELCONSUMER",    Exactly(5), Keys::One(2), groups::delete_consumer, "Removes a consumer and returns how much it had pending.").uses(&[KeySpecFlags::DISCARD]).verbatim(),
    Spec::write("XGROUP|DESTROY",        Exactly(4), Keys::One(2), groups::destroy,         "Removes a group.").uses(&[KeySpecFlags::DISCARD]).verbatim(),
    Spec::write("XGROUP|SETID",          AtLeast(5), Keys::One(2), groups::set_id,          "Sets the last id that a group was given.").propagated(Propagation::First(5)),
    Spec::read ("XGROUP|HELP",           Exactly(2), Keys::None,   groups::help,            "Lists the subcommands.").flags(HELP),

    Spec::container("XINFO", "What there is to know of a stream."),
    Spec::read ("XINFO|CONSUMERS", Exactly(4), Keys::One(2), info::consumers, "Returns the consumers of a group.").tips(NONDETERMINISTIC),
    Spec::read ("XINFO|GROUPS",    Exactly(3), Keys::One(2), info::groups,    "Returns the groups of a stream."),
    Spec::read ("XINFO|STREAM",    AtLeast(3), Keys::One(2), info::stream,    "Returns what there is to know of a stream."),
    Spec::read ("XINFO|HELP",      Exactly(2), Keys::None,   info::help,      "Lists the subcommands.").flags(HELP),
];

/// The current time for stream commands that write, in ms since 1970. In a log entry `wall_ms` is the entry's time.
/// `now_ms` is not used, because it is 0 during an import, so that nothing expires.
fn now(context: &Context) -> i64 {
    i64::try_from(context.wall_ms).unwrap_or(i64::MAX)
}

/// The wall clock, in ms since 1970, for commands that read.
fn wall(context: &Context) -> i64 {
    i64::try_from(context.wall_ms).unwrap_or(i64::MAX)
}

/// Converts bytes to text for an error message. The text ends at the first zero byte, as in Redis.
fn shown(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes.split(|&byte| byte == 0).next().unwrap_or_default()).into_owned()
}

fn no_group(group: &[u8], key: &[u8]) -> CommandError {
    StreamError::NoGroup(shown(group), shown(key)).into()
}

fn no_key_or_group(key: &[u8], group: &[u8]) -> CommandError {
    StreamError::NoKeyOrGroup(shown(key), shown(group), "").into()
}

fn xlen(k: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let key = args.bytes()?;
    args.end()?;
    reply.count(k.read::<StreamValue>(context, key)?.map_or(0, StreamValue::entry_count));
    Ok(())
}

//! The handlers of the blocking sorted set commands. They never wait themselves: if there is nothing to pop, they reply
//! with a null (see `blocking`).

use keyspace::{Context, Keyspace, SortedSetValue};
use resp::Reply;

use super::{End, pop_first, pop_members, take_end};
use crate::args::Args;
use crate::blocking::take_keys_and_seconds;
use crate::data::pops::Pops;
use crate::error::CommandResult;

pub(super) fn bzpopmin(
    keyspace: &mut Keyspace,
    args: &mut Args<'_>,
    context: &Context,
    reply: &mut Reply,
) -> CommandResult {
    pop(keyspace, args, context, End::Lowest, reply)
}

pub(super) fn bzpopmax(
    keyspace: &mut Keyspace,
    args: &mut Args<'_>,
    context: &Context,
    reply: &mut Reply,
) -> CommandResult {
    pop(keyspace, args, context, End::Highest, reply)
}

fn pop(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, end: End, reply: &mut Reply) -> CommandResult {
    let keys = take_keys_and_seconds(args, context)?;
    for key in keys {
        if let Some(mut set) = keyspace.edit::<SortedSetValue>(context, key)? {
            reply.array(3);
            reply.bulk(key);
            pop_members(&mut set, end, 1, false, reply);
            return Ok(());
        }
    }
    reply.null_array();
    Ok(())
}

pub(super) fn bzmpop(
    keyspace: &mut Keyspace,
    args: &mut Args<'_>,
    context: &Context,
    reply: &mut Reply,
) -> CommandResult {
    pop_first(&Pops::parse_waiting(args, context, take_end)?, keyspace, context, reply)
}

//! XDEL, XDELEX, XACKDEL: deleting stream entries.

use keyspace::{Context, Edit, Keyspace, References, Semantics, StreamId, StreamValue};
use resp::Reply;

use super::id::{take_id, take_ids};
use super::trim::take_references;
use crate::args::Args;
use crate::error::{CommandError, CommandResult, StreamError};

/// The per-id replies of XDELEX and XACKDEL: the entry does not exist, was deleted, or stays because a consumer group
/// references it.
const ABSENT: i64 = -1;
const DELETED: i64 = 1;
const REFERENCED: i64 = 2;

pub(super) fn xdel(k: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let key = args.bytes()?;
    let Some(mut stream) = k.edit::<StreamValue>(context, key)? else {
        reply.integer(0);
        return Ok(());
    };
    let ids = take_ids(args)?;
    reply.count(ids.into_iter().filter(|id| delete(&mut stream, *id)).count());
    Ok(())
}

/// Deletes a stream entry; returns whether it existed.
fn delete(stream: &mut Edit<'_, StreamValue>, id: StreamId) -> bool {
    // Check first, because a mutable borrow of the stream marks the key as changed.
    let is_deleted = stream.contains(id) && stream.delete(id);
    if is_deleted {
        stream.report(&["xdel"]);
    }
    is_deleted
}

/// Takes KEEPREF, DELREF or ACKED, and IDS, in any order.
fn take_options(args: &mut Args<'_>) -> Result<(References, Vec<StreamId>), CommandError> {
    let (mut references, mut ids) = (None, None);
    while !args.is_empty() {
        if let Some(given) = take_references(args) {
            if references.replace(given).is_some() {
                return Err(CommandError::Syntax);
            }
        } else if args.remaining() > 1 && args.keyword("IDS") {
            let count = args.integer().ok().and_then(|count| usize::try_from(count).ok()).filter(|&count| count > 0);
            let count = count.ok_or(StreamError::IdCountNotPositive)?;
            if count > args.remaining() || ids.is_some() {
                return Err(StreamError::IdCountMismatch.into());
            }
            ids = Some((0..count).map(|_| take_id(args)).collect::<Result<Vec<_>, _>>()?);
        } else if ids.is_some() {
            return Err(StreamError::IdCountMismatch.into());
        } else {
            return Err(CommandError::Syntax);
        }
    }
    Ok((references.unwrap_or_default(), ids.ok_or(CommandError::Syntax)?))
}

/// Deletes a stream entry, and handles its consumer group references as KEEPREF, DELREF or ACKED says. With ACKED, a
/// referenced entry stays. Returns the reply for this id.
fn delete_or_keep(
    stream: &mut Edit<'_, StreamValue>,
    id: StreamId,
    references: References,
    semantics: Semantics,
) -> i64 {
    let is_needed = |stream: &StreamValue| match semantics {
        Semantics::V1 => stream.contains(id) && (stream.group_count() == 0 || stream.is_referenced(id)),
        Semantics::V2 | Semantics::V3 => stream.is_referenced(id),
    };
    match references {
        References::Keep => {}
        References::Remove => {
            if stream.groups().any(|(_, group)| group.pending(id).is_some()) {
                stream.dereference(id);
            }
        }
        References::Acknowledged if is_needed(stream) => return REFERENCED,
        References::Acknowledged => {}
    }
    if delete(stream, id) { DELETED } else { ABSENT }
}

pub(super) fn xdelex(k: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let key = args.bytes()?;
    let (references, ids) = take_options(args)?;
    let mut stream = k.edit::<StreamValue>(context, key)?;
    reply.array(ids.len());
    for id in ids {
        reply.integer(
            stream.as_mut().map_or(ABSENT, |stream| delete_or_keep(stream, id, references, context.semantics)),
        );
    }
    Ok(())
}

pub(super) fn xackdel(k: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let (key, name) = (args.bytes()?, args.bytes()?);
    let (references, ids) = take_options(args)?;
    let stream = k.edit::<StreamValue>(context, key)?;
    let mut stream = stream.filter(|stream| stream.group(name).is_some());
    reply.array(ids.len());
    for id in ids {
        reply.integer(stream.as_mut().map_or(ABSENT, |stream| {
            let is_pending = stream.group(name).is_some_and(|group| group.pending(id).is_some());
            if is_pending {
                stream.change_group(name, |group| group.acknowledge(id));
            } else if context.semantics >= Semantics::V2 {
                return ABSENT;
            }
            match delete_or_keep(stream, id, references, context.semantics) {
                _ if !is_pending => ABSENT,
                // The entry was deleted earlier and is acknowledged now, so report it as deleted.
                ABSENT if context.semantics >= Semantics::V2 => DELETED,
                became => became,
            }
        }));
    }
    Ok(())
}

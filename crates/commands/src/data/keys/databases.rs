//! Commands on whole databases. COMMAND DOCS lists them in the `server` group, but they change data.

use keyspace::{Context, DATABASE_COUNT, Keyspace};
use resp::Reply;
use slot::{Slot, SlotRange, SlotSet};

use crate::args::Args;
use crate::error::{CommandError, CommandResult, KeyError};
use crate::spec::{Arity::*, DatabaseUse, Flags, Keys, Propagation, ReplyMerge, Spec};

#[rustfmt::skip]
pub(crate) const COMMANDS: &[Spec] = &[
    Spec::read ("DBSIZE",   Exactly(1), Keys::None, dbsize,   "Counts the keys of the selected database.").fast().flags(Flags::KEYSPACE).on_all_shards(ReplyMerge::Sum),
    Spec::write("FLUSHDB",  AtLeast(1), Keys::None, flushdb,  "Removes all keys of the selected database.").flags(Flags::DANGEROUS).flags(Flags::KEYSPACE).on_all_shards(ReplyMerge::Last).databases(DatabaseUse::FlushSelected).propagated(Propagation::Always),
    Spec::write("FLUSHALL", AtLeast(1), Keys::None, flushall, "Removes all keys of all databases.").flags(Flags::DANGEROUS).flags(Flags::KEYSPACE).on_all_shards(ReplyMerge::Last).databases(DatabaseUse::FlushAll).propagated(Propagation::Always),
    Spec::write("SWAPDB",   Exactly(3), Keys::None, swapdb,   "Exchanges the keys of two databases.").fast().flags(Flags::DANGEROUS).flags(Flags::KEYSPACE).on_all_shards(ReplyMerge::Last).databases(DatabaseUse::Swap).propagated(Propagation::Always),
    Spec::write("TRIMSLOTS", AtLeast(5), Keys::None, trimslots, "Removes the keys of slots that a followed Redis server has migrated away.").flags(Flags::DANGEROUS).flags(Flags::KEYSPACE).flags(Flags::NOSCRIPT),
];

fn dbsize(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    args.end()?;
    reply.count(keyspace.key_count(context.database));
    Ok(())
}

/// Takes `SYNC` or `ASYNC`. Both have the same effect: a background thread always frees the data.
fn flush_mode(args: &mut Args<'_>) -> CommandResult {
    if !args.keyword("SYNC") {
        args.keyword("ASYNC");
    }
    args.end()
}

fn flushdb(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    flush_mode(args)?;
    keyspace.flush(context.database);
    reply.ok();
    Ok(())
}

fn flushall(keyspace: &mut Keyspace, args: &mut Args<'_>, _: &Context, reply: &mut Reply) -> CommandResult {
    flush_mode(args)?;
    for database in 0..DATABASE_COUNT {
        keyspace.flush(database);
    }
    reply.ok();
    Ok(())
}

fn swapdb(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let mut database = |which| {
        let index = args.integer().ok().filter(|&index| i32::try_from(index).is_ok());
        index.ok_or(CommandError::InvalidDatabaseIndex(which))
    };
    let (left, right) = (database("first")?, database("second")?);
    args.end()?;
    let in_range = |database: i64| usize::try_from(database).ok().filter(|&database| database < DATABASE_COUNT);
    let (Some(left), Some(right)) = (in_range(left), in_range(right)) else {
        return Err(CommandError::DatabaseOutOfRange);
    };
    if context.swaps_expired_keys {
        keyspace.swap_with_expired(left, right)
    } else {
        keyspace.swap(left, right)
    }
    reply.ok();
    Ok(())
}

/// Runs TRIMSLOTS, which Redis 8.4 and later log at the end of a slot migration.
fn trimslots(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    if !context.is_replayed {
        return Err(KeyError::OnlyReplayed.into());
    }
    if !args.keyword("RANGES") {
        return Err(CommandError::Syntax);
    }
    let mut slots = SlotSet::new();
    for _ in 0..args.unsigned()? {
        let (first, last) = (take_slot(args)?, take_slot(args)?);
        slots.insert_range(SlotRange::new(first, last).ok_or(KeyError::NoSlot)?);
    }
    args.end()?;
    for slot in keyspace.occupied_of(&slots).iter() {
        for context in (0..DATABASE_COUNT).map(|database| context.in_database(database)) {
            let keys: Vec<Vec<u8>> = keyspace.slot_keys(&context, slot).map(<[u8]>::to_vec).collect();
            for key in keys {
                keyspace.delete(&context, &key);
            }
        }
    }
    reply.ok();
    Ok(())
}

fn take_slot(args: &mut Args<'_>) -> Result<Slot, CommandError> {
    Ok(u16::try_from(args.integer()?).ok().and_then(Slot::new).ok_or(KeyError::NoSlot)?)
}

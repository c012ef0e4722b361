//! Applies an entry of an import ([`crate::import`]).

use keyspace::DATABASE_COUNT;
use resp::{Protocol, Reply};
use slot::SlotSet;

use super::items::run_item;
use super::{Applied, EntryPosition, Turn};
use crate::entry::{EntryError, Item, Reader};
use crate::import::{Import, Stage};
use crate::shard::Failure;

/// Runs the commands of an import entry, if the entry is the next one of its import. If a command of the source's
/// replication stream fails, the import halts.
pub(super) fn import(turn: &mut Turn<'_>, reader: &mut Reader<'_>, position: &mut EntryPosition) -> Applied {
    let mut next =
        Import::parse(reader.array()?).ok_or(EntryError::Malformed("an import that this version does not know"))?;
    if !next.follows(turn.data.import.as_ref()) {
        return Ok(());
    }
    begin_stage(turn, &next);
    position.is_import = true;
    let (mut reply, mut failure) = (Reply::new(Protocol::Resp2), None);
    // The commands after a failed one run too, because entries of earlier releases must replay to the same data.
    for index in 0..position.header.items {
        match next.stage {
            Stage::AsyncLoading => run_on_importing_keys(turn, reader, position, &mut reply)?,
            // The commands of an import are never deferred.
            _ => drop(run_item(turn, reader, position, &mut reply)?),
        }
        if let (None, Some(error)) = (&failure, reply.as_bytes().strip_prefix(b"-")) {
            let error = String::from_utf8_lossy(error).trim_end().to_owned();
            failure = Some(Failure { entry: (next.id, next.number), index, error });
        }
        reply.clear();
    }
    if let Some(failure) = failure {
        if let Stage::Following { .. } = next.stage {
            let before = turn.data.import.as_ref().and_then(|import| import.stage.offset());
            next.stage =
                Stage::halted(before.unwrap_or(0), &format!("a command of its stream has failed: {}", failure.error));
        }
        *turn.shard.applied.import.failure.lock() = Some(failure);
    }
    // Set the import's state AFTER the commands. Readers get the lock between commands, and the importer takes this
    // state to mean that the whole entry is applied.
    turn.data.import = Some(next).filter(|import| import.stage != Stage::Ended);
    Ok(())
}

/// Prepares the keyspace for the import stage of this entry. Depending on the stage, it drops the invisible importing
/// keys, makes them visible, or removes the old data.
fn begin_stage(turn: &mut Turn<'_>, next: &Import) {
    let was_async_loading = turn.data.import.as_ref().is_some_and(|import| import.stage == Stage::AsyncLoading);
    if was_async_loading && (next.number == 0 || next.stage == Stage::Ended) {
        turn.data.keyspace.begin_command();
        turn.data.keyspace.drop_importing(&SlotSet::all());
        turn.handle_effects();
    }
    if was_async_loading && matches!(next.stage, Stage::Following { .. }) {
        empty(turn);
        turn.data.keyspace.reveal_importing(&SlotSet::all());
        // This also rebuilds the search indexes.
        turn.handle_effects();
        turn.reporting.all_changed();
    }
    if next.number == 0 && next.is_copying() {
        empty(turn);
        let functions = &turn.data.scripts.functions;
        if functions.libraries.iter().len() > 0 || !functions.indexes.is_empty() {
            turn.set_functions(functions.emptied());
        }
    }
}

/// Runs a command on the importing keys, which clients cannot see yet.
fn run_on_importing_keys(
    turn: &mut Turn<'_>,
    reader: &mut Reader<'_>,
    position: &mut EntryPosition,
    reply: &mut Reply,
) -> Applied {
    let Item::Command = reader.item()? else { return Err(EntryError::Malformed("a transaction in a copy")) };
    let (head, arguments) = reader.command()?;
    let context = position.context(&turn.data, head.database);
    match commands::resolve_under(context.semantics, arguments, || None) {
        Ok(spec) => turn.data.with_importing(|keys| commands::run_write(spec, keys, arguments, &context, reply)),
        Err(error) => reply.error(error.to_string()),
    }
    turn.handle_effects();
    turn.let_readers_in();
    Ok(())
}

/// Flushes all databases, because an import replaces their keys. Also ends the change feed.
fn empty(turn: &mut Turn<'_>) {
    turn.end_feed();
    turn.data.keyspace.begin_command();
    (0..DATABASE_COUNT).for_each(|database| {
        turn.data.keyspace.flush(database);
    });
    turn.handle_effects();
}

#[cfg(test)]
mod tests;

//! Applies the steps of slot migrations: see [`crate::slot_migration`].

use keyspace::Semantics;
use resp::Arguments;

use super::{Applied, Turn};
use crate::entry::{EntryError, Header, Reader};
use crate::fence::{Fence, FencedSlots};
use crate::slot_migration::{self, ImportHead, MigrationOutcome, SlotAssignment};
use crate::state::data::Data;

const UNKNOWN: EntryError = EntryError::Malformed("a slot migration step that this version does not know");

/// Applies an entry with one step of a slot migration.
pub(super) fn step(turn: &mut Turn<'_>, reader: &mut Reader<'_>, header: Header) -> Applied {
    let words = reader.array()?;
    match words.name() {
        b"SLOTS" => take_slots(turn, SlotAssignment::parse(words).ok_or(UNKNOWN)?),
        b"CLOSE" => close(&mut turn.data, words)?,
        b"IMPORT" => {
            let head = ImportHead::parse(words).ok_or(UNKNOWN)?;
            import(turn, reader, &head, header)?;
        }
        _ => return Err(UNKNOWN),
    }
    turn.propagation.forget();
    turn.shard.held_slots.follow(&turn.data.migrations);
    turn.shard.batches.capacity_freed.notify_waiters();
    Ok(())
}

/// Sets the slots that the shard serves, and ends the migrations whose outcome is decided.
fn take_slots(turn: &mut Turn<'_>, next: SlotAssignment) {
    let data = &mut *turn.data;
    if data.fence.version().is_none_or(|version| version >= next.version) {
        return;
    }
    let SlotAssignment { version, mut slots, migrations } = next;
    let has_moved =
        migrations.iter().any(|&(number, outcome)| outcome == MigrationOutcome::Moved && transfers_keys(data, number));
    data.keyspace.begin_command();
    for &(number, outcome) in migrations.iter().filter(|(_, outcome)| *outcome != MigrationOutcome::Runs) {
        end_migration(data, number, outcome == MigrationOutcome::Moved);
    }
    let running = migrations.iter().filter(|(_, outcome)| *outcome == MigrationOutcome::Runs);
    data.migrations.running = running.map(|(number, _)| *number).collect();
    data.migrations.subtract_closed(&mut slots);
    data.fence = Fence::Slots(Box::new(FencedSlots { version, slots }));
    data.publish_fence();
    if has_moved {
        turn.end_feed();
    }
    turn.handle_effects();
    turn.shard.redirect_fenced_out(&turn.data);
    turn.renew_interest();
    // If a slot has migrated away, keys that clients have cached may now change on another shard.
    turn.reporting.all_changed();
}

/// Whether the shard loses or gains keys when this migration succeeds. If so, the data of feed consumers no longer
/// matches the shard's.
fn transfers_keys(data: &Data, number: u64) -> bool {
    let leaves = data.migrations.closed.get(&number).is_some_and(|slots| data.keys_of(slots) > 0);
    leaves || data.migrations.importing.contains_key(&number) && data.keyspace.importing_count() > 0
}

fn end_migration(data: &mut Data, number: u64, is_moved: bool) {
    if let Some(closed) = data.migrations.closed.remove(&number).filter(|_| is_moved) {
        data.keyspace.drop_slots(&closed);
        data.migrations.left.union_with(&closed);
    }
    match data.migrations.importing.remove(&number) {
        Some(arrived) if is_moved => {
            if data.migrations.left.overlaps(&arrived.slots) {
                data.keyspace.invalidate_absent_watches();
                data.migrations.left.subtract(&arrived.slots);
            }
            data.keyspace.reveal_importing(&arrived.slots);
        }
        Some(arrived) => data.keyspace.drop_importing(&arrived.slots),
        None => (),
    }
}

fn close(data: &mut Data, words: Arguments<'_>) -> Applied {
    let (number, slots) = slot_migration::parse_close(words).ok_or(UNKNOWN)?;
    if data.may_close(&slots)
        && let Fence::Slots(fenced) = &mut data.fence
        && data.migrations.accepts(number, fenced.version)
        && fenced.slots.contains_all(&slots)
    {
        fenced.slots.subtract(&slots);
        data.publish_fence();
        data.migrations.closed.insert(number, slots);
    }
    Ok(())
}

fn import(turn: &mut Turn<'_>, reader: &mut Reader<'_>, head: &ImportHead, header: Header) -> Applied {
    let version = turn.data.fence.version().unwrap_or(u64::MAX);
    let taken = turn.data.migrations.take_chunk(head, version);
    turn.data.keyspace.begin_command();
    if taken == Some(true) {
        turn.data.keyspace.drop_importing(&head.slots);
    }
    for _ in 1..header.items {
        let words = reader.array()?;
        if taken.is_some() && put(&mut turn.data, words, header.semantics()).is_none() {
            let importing = turn.data.migrations.importing.get_mut(&head.number).expect("the chunk was taken");
            importing.is_broken = true;
        }
        // A reader would find the import complete, and have the slots handed over, before a later key breaks it.
        if !head.is_last {
            turn.let_readers_in();
        }
    }
    if taken.is_some() && head.is_last {
        // A key that had expired on the source is expired here too.
        turn.data.keyspace.remove_expired(head.clock_ms, 0);
    }
    turn.handle_effects();
    Ok(())
}

/// Stores an importing key. `None` if it cannot be decoded.
fn put(data: &mut Data, words: Arguments<'_>, semantics: Semantics) -> Option<()> {
    let number = |index| std::str::from_utf8(words.get(index)?).ok()?.parse::<u64>().ok();
    let database = usize::try_from(number(0)?).ok().filter(|database| *database < keyspace::DATABASE_COUNT)?;
    let key = words.get(1)?;
    if semantics == Semantics::V1 && words.get(3).is_some_and(commands::payload_needs_v2) {
        return None;
    }
    let Some(payload) = words.get(3) else {
        data.keyspace.remove_importing(database, key);
        return Some(());
    };
    let expires_at_ms = if words.get(2)?.is_empty() { None } else { Some(number(2)?) };
    let settings = *data.keyspace.settings();
    match rdb::restore(payload, &settings, data.keyspace.clock_ms()).ok()? {
        Some(value) => data.keyspace.put_importing(database, key, value, expires_at_ms),
        None => data.keyspace.remove_importing(database, key),
    }
    Some(())
}

#[cfg(test)]
mod tests;

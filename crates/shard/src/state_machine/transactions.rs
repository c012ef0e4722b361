//! Applies the steps of transactions across shards. [`crate::transaction`] has the rules.

use bytes::Bytes;
use commands::Spec;
use keyspace::{Context, Settings};
use raft::Clock;
use resp::{ArgumentRanges, Arguments, Reply};

use super::{Applied, Turn};
use crate::entry::EntryError;
use crate::shard::Queried;
use crate::stats::ExecutedCommand;
use crate::transaction::TransactionId;
use crate::transaction::codec::Field;
use crate::transaction::history::{TransactionEvent, TransactionStep};
use crate::transaction::part::Part;
use crate::transaction::step::LogStep;
use crate::transaction::table::Commit;

const UNKNOWN: EntryError = EntryError::Malformed("a step of a transaction that this version does not know");

/// Applies an encoded [`LogStep`], and writes its reply.
pub(super) fn apply_step(turn: &mut Turn<'_>, encoded: &[u8], reply: &mut Reply) -> Applied {
    let is_done = match LogStep::decode(Bytes::copy_from_slice(encoded)).ok_or(UNKNOWN)? {
        LogStep::Prepare { id, timeout_ms, part } => {
            let data = &mut *turn.data;
            let is_valid = part.is_valid(data) && data.transactions.has_capacity_to_prepare(id, encoded.len());
            if is_valid {
                turn.shard.transactions.lock_queue.lock(id, part.keys());
                data.transactions.prepare(id, timeout_ms, part, &mut data.keyspace);
                record(turn, id, || TransactionStep::Prepared);
            }
            is_valid
        }
        LogStep::Commit { id, participants, finished, part } => {
            turn.data.transactions.forget(&finished);
            let is_valid = part.is_valid(&turn.data) && turn.data.transactions.has_capacity_to_commit();
            if is_valid {
                let time_ms = turn.data.clock_ms();
                record(turn, id, || TransactionStep::Committed(participants.clone()));
                turn.data.transactions.commit(id, Commit { time_ms, participants });
                run_writes(turn, &part)?;
            }
            is_valid
        }
        LogStep::Finish { id, is_committed } => {
            finish(turn, id, is_committed)?;
            true
        }
        LogStep::Forget(finished) => {
            turn.data.transactions.forget(&finished);
            true
        }
        LogStep::CacheScript(body) => {
            turn.data.scripts.table.use_new(commands::script_hash(&body), &body);
            true
        }
    };
    match is_done {
        true => reply.integer(turn.data.clock_ms().cast_signed()),
        false => reply.null(),
    }
    Ok(())
}

fn finish(turn: &mut Turn<'_>, id: TransactionId, is_committed: bool) -> Applied {
    let data = &mut *turn.data;
    let Some(part) = data.transactions.finish(id, &mut data.keyspace) else { return Ok(()) };
    if is_committed {
        record(turn, id, || TransactionStep::Finished);
        run_writes(turn, &part)?;
    }
    turn.shard.transactions.lock_queue.unlock(id);
    turn.retry_skipped_blocked();
    Ok(())
}

/// Adds a step to the history, if the shard keeps one.
fn record(turn: &Turn<'_>, id: TransactionId, step: impl FnOnce() -> TransactionStep) {
    if let Some(history) = turn.shard.transactions.history.get() {
        let (index, time_ms) = (turn.index, turn.data.clock_ms());
        history.lock().events.push(TransactionEvent { index, time_ms, id, step: step() });
    }
}

/// Runs the writes of a committed part, as they ran in its workspace.
fn run_writes(turn: &mut Turn<'_>, part: &Part) -> Applied {
    let (settings, mut ranges, mut reply) = (*turn.data.settings(), ArgumentRanges::default(), turn.unread_reply());
    let (index_update_count, labelled_change_count) =
        (turn.data.index_update_count(), turn.data.labelled_change_count());
    turn.data.set_settings(Settings { hash_key: settings.hash_key, ..part.settings });
    for (seed, write) in &part.writes {
        let (spec, arguments) = write.parse(&mut ranges).ok_or(UNKNOWN)?;
        let (context, mark) = (part.context(write, *seed), turn.reporting.mark());
        run_and_sample(turn, spec, arguments, &context, &mut reply);
        turn.handle_effects();
        turn.record_uses(spec, arguments, &context);
        if let Some(((class, name), key)) = write.event.map(|event| event.class_and_name()).zip(arguments.get(1)) {
            turn.reporting.drop_generic_events(mark);
            turn.data.notify(&context, class, name, key);
            turn.handle_effects();
        }
        reply.clear();
    }
    turn.data.set_settings(settings);
    if turn.data.index_update_count() != index_update_count {
        turn.shard.transactions.record_change(Queried::Indexes, turn.clock.monotonic_ns());
    }
    if turn.data.labelled_change_count() != labelled_change_count {
        turn.shard.transactions.record_change(Queried::LabelledValues, turn.clock.monotonic_ns());
    }
    Ok(())
}

/// Runs a write, and samples it for HOTKEYS. Its proxy counts it in the other statistics.
fn run_and_sample(turn: &mut Turn<'_>, spec: &Spec, arguments: Arguments<'_>, context: &Context, reply: &mut Reply) {
    turn.shard.applied.progress.record_command(spec.name, turn.client);
    let hot_keys = &turn.shard.stats.node.hot_keys;
    let sampled = turn.client.filter(|_| hot_keys.is_active()).map(|client| (client, turn.clock.monotonic_ns()));
    turn.run_write(spec, arguments, context, reply);
    if let Some((client, start_ns)) = sampled {
        let nanoseconds = Some(turn.clock.monotonic_ns().saturating_sub(start_ns));
        let position = commands::row_number(spec);
        let ran = ExecutedCommand { position, spec, arguments, nanoseconds, reply: reply.as_bytes(), client };
        hot_keys.ran(&ran, turn.clock.wall_ms());
    }
}

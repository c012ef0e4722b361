//! Applies the entries of an evaluated batch ([`crate::evaluation`]). The leader has made every decision, so apply checks
//! no fence, lock or watched key for an evaluated item, and runs no script.

use std::borrow::Cow;
use std::collections::VecDeque;

use bytes::{Buf, Bytes};
use commands::{Handler, ScriptCommand};
use raft::LogId;
use resp::{ArgumentRanges, Reply};

use super::conflicts::DeferredItem;
use super::item_hooks::SKIPPED;
use super::{Applied, Turn};
use crate::batch::outcome::{Deferral, Notices, Outcome};
use crate::entry::effects::{Effect, LoggedCommand};
use crate::entry::{EntryError, EntryKind, Header, Item, Reader};
use crate::exactly_once::RequestTag;
use crate::exactly_once::marker::Marker;
use crate::state::LastAccepted;

/// The parts of a batch's effects that wait for the batch's last entry. No snapshot is taken while there are any.
#[derive(Default)]
pub(super) struct PendingParts {
    /// The term and the seed of the parts' entries.
    batch: (u64, u64),
    parts: VecDeque<Bytes>,
}

impl PendingParts {
    pub(super) fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }

    /// Drops the parts of an earlier leader, whose last entry will never come.
    pub(super) fn begin_term(&mut self, term: u64) {
        if term != self.batch.0 {
            self.parts.clear();
        }
    }

    /// Returns whether an entry takes effect: it is next in sequence, and follows all earlier parts of its batch. If so,
    /// keeps the entry's own part.
    pub(super) fn accept(
        &mut self,
        last_accepted: &mut LastAccepted,
        (id, payload): (LogId, &Bytes),
        header: &Header,
        reader: &mut Reader<'_>,
    ) -> Result<bool, EntryError> {
        let has_part = matches!(header.kind, EntryKind::Evaluated | EntryKind::EffectsPart);
        let part = has_part.then(|| reader.take_part()).transpose()?;
        let earlier_parts = part.map_or(0, |(earlier_parts, _)| earlier_parts as usize);
        let batch = (id.term, header.seed);
        let is_whole = earlier_parts == 0 || (batch, earlier_parts) == (self.batch, self.parts.len());
        if !is_whole || !last_accepted.accept(id.term, header.sequence) {
            return Ok(false);
        }
        self.batch = batch;
        self.parts.truncate(earlier_parts);
        self.parts.extend(part.map(|(_, effects)| payload.slice_ref(effects)));
        Ok(true)
    }

    /// Takes all parts, for the last entry of their batch. Only the leader has `outcomes`.
    pub(super) fn complete(&mut self, outcomes: Vec<Outcome>) -> EffectCursor {
        EffectCursor { parts: std::mem::take(&mut self.parts), outcomes: outcomes.into(), ..EffectCursor::default() }
    }
}

/// The effects and the outcomes of the running entry that are still to be applied.
#[derive(Default)]
pub(super) struct EffectCursor {
    parts: VecDeque<Bytes>,
    outcomes: VecDeque<Outcome>,
    ranges: ArgumentRanges,
    pub(super) applied: u64,
}

impl EffectCursor {
    /// If the next item was evaluated on this node: its tag, and the item as its connection has staged it.
    pub(super) fn staged_item(&self) -> Option<(Option<RequestTag>, Bytes)> {
        self.outcomes.front().map(|outcome| (outcome.tag, outcome.item.clone()))
    }

    fn apply_next(&mut self, turn: &mut Turn<'_>, unread: &mut Reply) -> Applied {
        let part = self.parts.front_mut().ok_or(EntryError::Malformed("its effects are cut off"))?;
        let mut reader = Reader::of_items(part, &mut self.ranges);
        apply_effect(turn, &reader.effect()?, unread)?;
        let length = part.len() - reader.rest().len();
        part.advance(length);
        if part.is_empty() {
            self.parts.pop_front();
        }
        self.applied += 1;
        Ok(())
    }
}

/// Applies an evaluated item. On the leader it also writes the reply, or returns the item if it was deferred.
pub(super) fn apply_item(
    turn: &mut Turn<'_>,
    reader: &mut Reader<'_>,
    reply: &mut Reply,
) -> Result<Option<DeferredItem<'static>>, EntryError> {
    let tag = reader.tag()?;
    let Item::Evaluated { effects, stored_reply } = reader.item()? else { unreachable!("the caller has looked") };
    let mut cursor = std::mem::take(&mut turn.effects);
    let mut outcome = cursor.outcomes.pop_front();
    let Notices { published, reads, calls } =
        outcome.as_mut().map(|outcome| std::mem::take(&mut outcome.notices)).unwrap_or_default();
    let mut reads = reads.into_iter().peekable();
    let mut unread = turn.unread_reply();
    for _ in 0..effects {
        while let Some((_, read)) = reads.next_if(|(before, _)| *before <= cursor.applied) {
            turn.reporting.add_read(read, turn.client);
        }
        cursor.apply_next(turn, &mut unread)?;
    }
    turn.effects = cursor;
    reads.for_each(|(_, read)| turn.reporting.add_read(read, turn.client));
    calls.for_each(|call| turn.reporting.script_call(call.spec, call.arguments, call.database, turn.clock));
    turn.published.extend(published);
    match tag {
        Some(tag) if turn.item.is_skipped && effects > 0 => {
            store_reply(turn, tag, format!("-{SKIPPED}\r\n").as_bytes())
        }
        Some(tag) => store_reply(turn, tag, stored_reply),
        None => (),
    }
    if !turn.touched.is_empty() {
        turn.serve_blocked_reads();
    }
    turn.let_readers_in();
    Ok(outcome.and_then(|Outcome { tag, item, result, .. }| match result {
        Ok(evaluated) => {
            if evaluated.has_overflowed() {
                reply.overflow()
            } else {
                // The evaluation has admitted the reply, which may have all that is left of a popped element.
                reply.set_limit(reply.room().max(evaluated.len()));
                reply.raw(evaluated.as_bytes())
            }
            None
        }
        Err(Deferral { locked }) => Some(DeferredItem { tag, item: Cow::Owned(item.into()), locked }),
    }))
}

fn apply_effect(turn: &mut Turn<'_>, effect: &Effect<'_>, unread: &mut Reply) -> Applied {
    let scripts = &mut turn.data.scripts;
    match *effect {
        Effect::Command(_) if turn.item.is_skipped => (),
        Effect::Command(command) => return apply_command(turn, &command, unread),
        Effect::ScriptUsed { hash, body, writes } => {
            scripts.table.use_new(hash, body);
            if writes {
                scripts.table.record_writer(&hash);
            }
        }
        Effect::FunctionWrites(name) => scripts.functions.record_writer(name),
        Effect::ScriptTime(time_us) => scripts.inputs.time_us = time_us,
    }
    Ok(())
}

fn apply_command(turn: &mut Turn<'_>, command: &LoggedCommand<'_>, unread: &mut Reply) -> Applied {
    let spec = command.resolve()?;
    turn.maybe_spill();
    let mut context = command.context(turn.data.clock_ms());
    context.no_touch = turn.no_touch;
    turn.shard.applied.progress.record_command(spec.name, turn.client);
    match spec.handler {
        Handler::Read(_) | Handler::Write(_) => {
            turn.run_write(spec, command.arguments, &context, unread);
            turn.handle_effects();
            turn.record_uses(spec, command.arguments, &context);
        }
        Handler::Script(manage @ (ScriptCommand::Load | ScriptCommand::Flush)) => {
            crate::scripts::manage_cache(&mut turn.data.scripts.table, manage, command.arguments, unread);
        }
        _ => return Err(EntryError::Malformed("an effect that is no write")),
    }
    unread.clear();
    Ok(())
}

/// Records in the reply table what has become of a proxy's command.
fn store_reply(turn: &Turn<'_>, tag: RequestTag, stored_reply: &[u8]) {
    let mut table = turn.shard.reply_table.lock();
    let now_ms = turn.data.clock_ms();
    let is_admitted = table.admit(tag.id, tag.index, now_ms);
    debug_assert!(is_admitted, "evaluation has admitted {tag:?}");
    match stored_reply {
        _ if !is_admitted => (),
        [] => table.record_without_reply(tag.id),
        refusal if Marker::of(refusal).is_some() => table.close(tag.id, now_ms),
        reply => table.record(tag.id, reply),
    }
}

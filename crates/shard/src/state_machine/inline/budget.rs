//! Decides whether entries are certain to take only a short time, before any of them runs.

use commands::Cost;
use keyspace::{Context, Keyspace, ValueType};
use resp::{ArgumentRanges, Arguments};

use crate::entry::effects::Effect;
use crate::entry::{EntryKind, Item, Reader};
use crate::shard::Shard;

/// The budget in steps. A step is the work for one argument, which takes less than a microsecond. Larger batches come from
/// many clients, who share the wake-ups, and who gain from a second core.
pub(super) const STEPS_MAX: usize = 1024;
/// What one step copies, and what it scans of a value with many elements.
const COPIED_BYTES_PER_STEP: usize = 512;
const SCANNED_BYTES_PER_STEP: usize = 64;
const STEPS_PER_ENTRY: usize = 32;
const STEPS_PER_ITEM: usize = 2;

/// The steps that are left. Each method returns `None` once they are used up, or if its work has no bound.
pub(super) struct Budget<'a> {
    shard: &'a Shard,
    keyspace: &'a Keyspace,
    steps: usize,
    pop_count: usize,
    /// The effects have run on the same values before, in a short time.
    are_effects_quick: bool,
}

impl<'a> Budget<'a> {
    pub(super) fn new(shard: &'a Shard, keyspace: &'a Keyspace, are_effects_quick: bool) -> Self {
        Self { shard, keyspace, steps: STEPS_MAX, pop_count: 0, are_effects_quick }
    }

    pub(super) fn spend_on_entry(&mut self, payload: &[u8], ranges: &mut ArgumentRanges) -> Option<()> {
        self.spend(STEPS_PER_ENTRY + payload.len() / COPIED_BYTES_PER_STEP)?;
        let (header, mut reader) = Reader::open(payload, ranges).ok()?;
        self.spend(header.items as usize * STEPS_PER_ITEM)?;
        self.spend_on_expiry(header.now_ms.max(self.keyspace.clock_ms()))?;
        match header.kind {
            EntryKind::Commands => (),
            EntryKind::Evaluated => self.spend_on_effects(reader.take_part().ok().filter(|part| part.0 == 0)?.1)?,
            _ => return None,
        }
        (0..header.items).try_for_each(|_| self.spend_on_item(&mut reader))
    }

    fn spend(&mut self, steps: usize) -> Option<()> {
        self.steps.checked_sub(steps).map(|left| self.steps = left)
    }

    fn spend_on_expiry(&mut self, now_ms: u64) -> Option<()> {
        (now_ms < self.shard.reply_table.lock().next_expiry_ms()).then_some(())?;
        let Self { shard, keyspace, .. } = *self;
        let spend_on_deletion = |database: usize, key: &[u8]| {
            self.spend(STEPS_PER_ITEM + key.len() / COPIED_BYTES_PER_STEP).is_some()
                && self.spend_on_key(database as u8, key, Cost::Arguments).is_some()
        };
        (now_ms < shard.applied.next_expiry_ms() || keyspace.expires_only(now_ms, spend_on_deletion)).then_some(())
    }

    fn spend_on_item(&mut self, reader: &mut Reader<'_>) -> Option<()> {
        reader.tag().ok()?;
        let command_count = match reader.item().ok()? {
            Item::Command => 1,
            Item::Transaction { preconditions, commands } => self.spend(preconditions.len()).map(|()| commands)?,
            Item::Evaluated { .. } => 0,
            Item::Close(_) | Item::Step(_) => return None,
        };
        (0..command_count).try_for_each(|_| {
            let (head, arguments) = reader.command().ok()?;
            self.spend_on_command(head.database, arguments, false)
        })
    }

    fn spend_on_effects(&mut self, effects: &[u8]) -> Option<()> {
        let mut ranges = ArgumentRanges::default();
        let mut reader = Reader::of_items(effects, &mut ranges);
        while !reader.rest().is_empty() {
            if let Effect::Command(command) = reader.effect().ok()? {
                self.spend_on_command(command.database, command.arguments, self.are_effects_quick)?;
            }
        }
        Some(())
    }

    fn spend_on_command(&mut self, database: u8, arguments: Arguments<'_>, is_quick: bool) -> Option<()> {
        let has_dependents = self.keyspace.has_indexes() || self.shard.blocked.is_any() || self.keyspace.is_tiered();
        if is_quick && !has_dependents {
            return Some(());
        }
        self.spend(arguments.len())?;
        let spec = commands::lookup(arguments.name())?;
        let cost = match (spec.cost)(arguments) {
            // It may also change keys that it does not name.
            Cost::Unknown => return None,
            Cost::Arguments if !has_dependents => return Some(()),
            _ if is_quick => Cost::Arguments,
            cost => cost,
        };
        spec.keys(arguments)?.try_for_each(|at| {
            let key = arguments.get(at)?;
            // A command may read a cold value that it does not need, to undo or to report its change.
            (!self.keyspace.may_load(database.into(), key)).then_some(())?;
            self.spend_on_key(database, key, cost)
        })
    }

    fn spend_on_key(&mut self, database: u8, key: &[u8], cost: Cost) -> Option<()> {
        // Indexing a key may be slow, and leaves background work for the apply thread.
        (!self.keyspace.may_index(database.into(), key)).then_some(())?;
        let blocked = &self.shard.blocked;
        if blocked.is_any() {
            blocked.with(|blocked| {
                // Apply reads a stream for each of its waiting clients.
                blocked
                    .on(database, key)
                    .try_for_each(|(_, waiter)| self.spend(1).filter(|()| waiter.wants != ValueType::Stream))
            })?;
        }
        if cost == Cost::Arguments {
            return Some(());
        }
        let mut context = Context::of_entry(database.into(), self.keyspace.clock_ms(), 0);
        context.no_touch = true;
        if cost == Cost::Values {
            return self.spend(self.keyspace.key_bytes(&context, key).unwrap_or(0) / SCANNED_BYTES_PER_STEP);
        }
        // Each earlier pop may have been on this list.
        self.pop_count += 1;
        let bytes = commands::list_end_bytes(self.keyspace, &context, key, self.pop_count);
        self.spend(self.pop_count / 8 + bytes / COPIED_BYTES_PER_STEP)
    }
}

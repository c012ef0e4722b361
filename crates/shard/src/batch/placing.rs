//! Inserts the commands of blocked clients into a batch when it is sealed. They go in queue order directly after the
//! write that may serve them, so that no other command can take the new element first.
//!
//! The sealer estimates from a write's arguments how many blocked commands the write may serve. If the estimate is too
//! high, a command finds nothing and returns to its position in the queue. If the estimate is too low, apply finds the
//! remaining commands, and they run in the next entry.
//!
//! A *relay* is a blocked command whose element may serve another one too: it moves the element to a key for which a
//! command waits, or it reads a stream. Through relays, one element is copied and returned any number of times. So a
//! batch takes only as many relays as the size of their elements allows.
//!
//! The reply to a pop is never dropped. So a node with little memory also limits the elements that one batch pops.

use std::collections::BTreeMap;

use commands::{Arity, Flags, Group, KeySpecFlags, Spec};
use keyspace::ValueType;
use resp::{ArgumentRanges, Arguments};

use super::Batch;
use crate::blocked::{BlockedCommand, BlockedCommands, BlockedId, UNSEEN_ELEMENT_BYTES};
use crate::entry::{self, CommandHead, EntryKind, Reader};
use crate::exactly_once::RequestTag;
use crate::op::{BATCH_BYTES_MAX, Op, WIDE_BATCH_BYTES_MAX, slot_of_item};
use crate::refusals::{NODE_OOM, POP_TOO_LARGE};

/// The most blocked commands that are inserted after one command or transaction.
const PLACED_MAX: usize = 1024;
/// The most blocked commands that are inserted after a write whose arguments do not show how many elements it adds.
const ESTIMATED_MAX: usize = 64;
/// A batch above this size is not re-encoded to insert blocked commands, because that would delay the sealer. If it has
/// only one command or transaction, blocked commands are appended instead.
const REWRITTEN_BYTES_MAX: usize = 2 * WIDE_BATCH_BYTES_MAX;
/// The single command or transaction of a large batch is scanned for keys only if it has at most this many arguments.
/// Scanning more would take too long.
const SCANNED_ARGUMENTS_MAX: usize = 1 << 16;
/// The blocked commands of one batch may take this fraction of the headroom, and one command more. The headroom does
/// not show the batches in flight.
const HEADROOM_SHARE: u64 = 8;
/// The relays of one batch may move this many bytes, and one element more.
const RELAYED_BYTES_MAX: usize = 8 << 20;

/// What is left to do after [`Batch::place`].
pub(crate) struct Placed {
    /// The commands that can already be served, and are not in the batch.
    pub(crate) due: Vec<BlockedId>,
    /// The proxy clients that must answer a roll call first. If there are any, nothing was inserted.
    pub(crate) roll: Vec<u64>,
}

/// The blocked commands that were chosen so far, and their positions in the batch.
struct Placement<'a> {
    blocked: &'a mut BlockedCommands,
    /// The insertions. Each has the number of commands and transactions that precede it, and the blocked commands to
    /// insert.
    placed: Vec<(usize, Vec<BlockedId>)>,
    /// How many more bytes of blocked commands may be inserted.
    budget_bytes: usize,
    /// The shard's headroom, and how much the inserted commands may add to the data.
    free_bytes: u64,
    growth_bytes: u64,
    /// The largest element that a relay may get, and what the relays so far may move.
    element_bytes: usize,
    relayed_bytes: usize,
    /// How many elements the commands so far may pop, if there is a limit.
    popped_count: usize,
    items: usize,
}

/// A key to which a command may have added elements, and how many blocked commands those elements may serve.
struct AddedKey {
    database: u8,
    key: Vec<u8>,
    most: usize,
    element_bytes: usize,
    group: Group,
}

impl Batch {
    /// Inserts blocked commands into a batch that is about to be sealed for the first time. The commands in `due` can
    /// already be served, so they go to the front. Each write is followed by the blocked commands that it may serve.
    /// `free_bytes` is the shard's headroom.
    pub(crate) fn place(&mut self, blocked: &mut BlockedCommands, due: Vec<BlockedId>, free_bytes: u64) -> Placed {
        assert!(self.sealed.is_none(), "what was proposed is proposed again as it was");
        let mut ranges = ArgumentRanges::default();
        let mut reader = Reader::of_items(self.payload.get(entry::HEADER_BYTES..).unwrap_or_default(), &mut ranges);
        let is_large = self.payload.len() > REWRITTEN_BYTES_MAX;
        let is_simple = || reader.has_at_most(SCANNED_ARGUMENTS_MAX);
        if self.is_plain && due.is_empty()
            || self.kind != EntryKind::Commands
            || is_large && !(self.items == 1 && is_simple())
        {
            return Placed { due, roll: Vec::new() };
        }
        let element_bytes = blocked.relayed_element_bytes;
        let mut placing = Placement {
            blocked,
            placed: Vec::new(),
            budget_bytes: BATCH_BYTES_MAX,
            free_bytes,
            growth_bytes: 0,
            element_bytes,
            relayed_bytes: 0,
            popped_count: 0,
            items: 0,
        };
        let (mut in_front, mut added) = (Vec::new(), Vec::new());
        let mut left = due.iter().copied();
        while placing.budget_bytes > 0
            && !is_large
            && let Some(id) = left.next()
        {
            if placing.lacks_memory_to_pop(id) {
                placing.blocked.refuse(id, POP_TOO_LARGE);
            } else if placing.blocked.admit(id) {
                in_front.extend(placing.launch(id, &mut added));
            }
        }
        placing.insert_after_item(in_front);
        placing.serve(added);
        for _ in 0..self.items {
            let added = added_by_item(&mut reader, placing.blocked);
            placing.items += 1;
            placing.element_bytes = added.iter().map(|key| key.element_bytes).fold(placing.element_bytes, usize::max);
            placing.serve(added);
        }
        let roll = self.call_proxy_clients(&placing);
        if !roll.is_empty() {
            placing.undo(&due);
            return Placed { due, roll };
        }
        if placing.relayed_bytes > 0 {
            let is_cut_short = placing.relayed_bytes >= RELAYED_BYTES_MAX;
            placing.blocked.relayed_element_bytes = if is_cut_short { placing.element_bytes } else { 0 };
        }
        let (placed, blocked) = (placing.placed, placing.blocked);
        if !placed.is_empty() {
            self.insert(&placed, blocked);
        }
        Placed { due: left.collect(), roll }
    }

    /// Whether the batch was held for a roll call, and was not sealed since.
    pub(crate) fn had_roll_call(&self) -> bool {
        !self.called.is_empty() && self.is_fresh()
    }

    /// Returns the proxy clients among the chosen ones that have had no roll call yet, and records that they get one.
    fn call_proxy_clients(&mut self, placing: &Placement<'_>) -> Vec<u64> {
        let routes = placing.chosen().filter_map(|id| Some((id, placing.blocked.get(id)?.route)));
        routes
            .filter(|(id, route)| route.is_backend && self.called.insert(*id))
            .map(|(_, route)| route.client)
            .collect()
    }

    /// Appends blocked commands after the batch's last logged command or transaction.
    fn append(&mut self, placed: &[BlockedId], blocked: &BlockedCommands) {
        let is_item = |op: &Op| matches!(op, Op::Item | Op::MayBlock);
        let at = self.ops.iter().rposition(is_item).expect("it was placed behind one") + 1;
        // Insert at `at` instead of pushing, because unlogged reads may follow the last logged command.
        self.ops.splice(at..at, placed.iter().map(|&id| Op::Blocked(id)));
        for &id in placed {
            let command = blocked.get(id).expect("it was launched under the same lock");
            self.put_blocked(command);
        }
    }

    /// Appends a blocked command to the entry.
    fn put_blocked(&mut self, command: &BlockedCommand) {
        if let Some(id) = command.request {
            entry::put_tag(&mut self.payload, RequestTag::of_blocking(id, command.protocol));
            self.has_requests = true;
        }
        entry::put_command(&mut self.payload, CommandHead::of(command.database), &command.raw);
        self.depends_on_semantics |= commands::depends_on_semantics(&command.raw);
        self.items += 1;
    }

    /// Re-encodes the batch with the blocked commands inserted at their positions.
    fn insert(&mut self, placed: &[(usize, Vec<BlockedId>)], blocked: &BlockedCommands) {
        if let [(behind, ids)] = placed
            && *behind > 0
            && *behind == self.items as usize
        {
            return self.append(ids, blocked);
        }
        let old = std::mem::take(&mut self.payload);
        let ops = std::mem::take(&mut self.ops);
        let items = old.get(entry::HEADER_BYTES..).unwrap_or_default();
        entry::begin(&mut self.payload);
        let (mut placed, mut ranges) = (placed.iter().peekable(), ArgumentRanges::default());
        let (mut at, mut count) = (0, 0);
        let mut put_placed = |batch: &mut Self, count: usize| {
            while let Some((_, ids)) = placed.next_if(|(behind, _)| *behind == count) {
                for &id in ids {
                    batch.put_blocked(blocked.get(id).expect("it was launched under the same lock"));
                    batch.ops.push(Op::Blocked(id));
                }
            }
        };
        put_placed(self, 0);
        for op in ops {
            self.ops.push(op);
            if let Op::Item | Op::MayBlock = op {
                let mut reader = Reader::of_items(&items[at..], &mut ranges);
                slot_of_item(&mut reader);
                let end = items.len() - reader.rest().len();
                self.payload.extend_from_slice(&items[at..end]);
                (at, count) = (end, count + 1);
                put_placed(self, count);
            }
        }
    }
}

impl Placement<'_> {
    fn chosen(&self) -> impl Iterator<Item = BlockedId> {
        self.placed.iter().flat_map(|(_, ids)| ids).copied()
    }

    /// Returns the chosen commands to the queue. Those in `due` are scheduled for a retry again.
    fn undo(self, due: &[BlockedId]) {
        for id in self.placed.into_iter().flat_map(|(_, ids)| ids) {
            self.blocked.put_back(id);
        }
        for id in due {
            self.blocked.make_due(*id);
        }
    }

    /// Whether a command pops from a list whose elements seem too long for a reply.
    fn lacks_memory_to_pop(&self, id: BlockedId) -> bool {
        self.blocked.pop_limit.is_some_and(|limit| self.element_bytes > limit.element_bytes_max)
            && self.blocked.get(id).is_some_and(BlockedCommand::pops)
    }

    /// Marks a blocked command as in flight, unless it already is, and charges its length, its growth and what it
    /// relays to the budget. Appends the keys on which it may serve other blocked commands to `added`.
    fn launch(&mut self, id: BlockedId, added: &mut Vec<AddedKey>) -> Option<BlockedId> {
        let BlockedCommand { growth_bytes, wants, .. } = *self.blocked.get(id)?;
        if growth_bytes > 0 && self.free_bytes == 0 {
            self.blocked.refuse(id, NODE_OOM);
            return None;
        }
        let bytes = self.blocked.launch(id)?.raw.len();
        self.growth_bytes += growth_bytes;
        let targets = self.added_by_blocked(id);
        if !targets.is_empty() || wants == ValueType::Stream {
            self.relayed_bytes += self.element_bytes;
        }
        added.extend(targets);
        let count_max = self.blocked.pop_limit.map(|limit| limit.count_max);
        self.popped_count += count_max.map_or(0, |count_max| self.blocked.limit_count(id, count_max));
        let has_room = self.growth_bytes <= self.free_bytes / HEADROOM_SHARE
            && self.relayed_bytes < RELAYED_BYTES_MAX
            && count_max.is_none_or(|count_max| self.popped_count < count_max);
        self.budget_bytes = if has_room { self.budget_bytes.saturating_sub(bytes) } else { 0 };
        Some(id)
    }

    /// Inserts the blocked commands that wait for the keys in `added`. Such a command (BLMOVE) may itself add to
    /// another key, so this repeats for the commands that wait for that key.
    fn serve(&mut self, mut added: Vec<AddedKey>) {
        let (mut next, mut launched) = (0, Vec::new());
        while next < added.len() && launched.len() < PLACED_MAX && self.budget_bytes > 0 {
            let AddedKey { database, key, most, group, .. } = &added[next];
            let fits = |wants| fits(*group, wants);
            let most = (*most).clamp(1, PLACED_MAX - launched.len());
            let mut more = Vec::new();
            for id in self.blocked.launchable(*database, key, most, fits) {
                if self.budget_bytes > 0 {
                    launched.extend(self.launch(id, &mut more));
                }
            }
            added.extend(more);
            next += 1;
        }
        self.insert_after_item(launched);
    }

    fn added_by_blocked(&self, id: BlockedId) -> Vec<AddedKey> {
        let Some(command) = self.blocked.get(id) else { return Vec::new() };
        let mut ranges = ArgumentRanges::default();
        let (spec, arguments) = command.parsed(&mut ranges);
        let mut added = Vec::new();
        record_added(spec, arguments, command.database, self.blocked, &mut added);
        added
    }

    fn insert_after_item(&mut self, ids: Vec<BlockedId>) {
        if !ids.is_empty() {
            self.placed.push((self.items, ids));
        }
    }
}

/// Whether a command in this command group (list, stream, ...) may create a value of the type that a blocked command
/// waits for.
fn fits(group: Group, wants: ValueType) -> bool {
    match group {
        Group::Generic => true,
        Group::List => wants == ValueType::List,
        Group::SortedSet | Group::Geo => wants == ValueType::SortedSet,
        Group::Stream => wants == ValueType::Stream,
        _ => false,
    }
}

/// Reads the next command or transaction. Returns the keys that it may add elements to and that a blocked client waits
/// for.
fn added_by_item(reader: &mut Reader<'_>, blocked: &BlockedCommands) -> Vec<AddedKey> {
    let mut added = Vec::new();
    for _ in 0..reader.item().expect("it was just written").commands() {
        let (head, arguments) = reader.command().expect("it was just written");
        if let Ok(spec) = commands::resolve(arguments) {
            record_added(spec, arguments, head.database, blocked, &mut added);
        }
    }
    if added.len() > 1 { merge_by_key(added) } else { added }
}

/// Merges the additions to each key, and keeps the keys in order. The sizes of stream entries add up, because a reader
/// gets them all at once.
fn merge_by_key(added: Vec<AddedKey>) -> Vec<AddedKey> {
    let (mut merged, mut places) = (Vec::<AddedKey>::new(), BTreeMap::new());
    for next in added {
        let place = *places.entry((next.database, next.key.clone(), next.group as u8)).or_insert(merged.len());
        let Some(first) = merged.get_mut(place) else {
            merged.push(next);
            continue;
        };
        first.most += next.most;
        first.element_bytes = match next.group {
            Group::Stream => first.element_bytes + next.element_bytes,
            _ => first.element_bytes.max(next.element_bytes),
        };
    }
    merged
}

fn record_added(
    spec: &Spec,
    arguments: Arguments<'_>,
    database: u8,
    blocked: &BlockedCommands,
    added: &mut Vec<AddedKey>,
) {
    if !spec.is_logged() {
        return;
    }
    // A script may add anything to its keys.
    let is_script = spec.may_write_by_script();
    if let Some(databases) = commands::swapped_databases(spec, arguments) {
        // A key that a client waits for in one database may exist in the other database.
        let keys = blocked.all_keys().into_iter().filter(|(database, _)| databases.contains(database));
        let (most, element_bytes, group) = (ESTIMATED_MAX, UNSEEN_ELEMENT_BYTES, Group::Generic);
        added.extend(keys.map(|(database, key)| AddedKey { database, key: key.into(), most, element_bytes, group }));
    }
    let target = commands::target_database(spec, arguments);
    let database = target.unwrap_or(database);
    for (number, place) in spec.keys(arguments).into_iter().flatten().enumerate() {
        let key_use = spec.key_use(number, arguments);
        let Some(key) = arguments.get(place).filter(|_| is_script || key_use.may_add()) else { continue };
        if blocked.is_waited_for(database, key, true) {
            let most = match spec.arity {
                // The command adds as many elements as the copied, renamed or moved value has.
                _ if is_script || key_use.contains(KeySpecFlags::OW) || target.is_some() => ESTIMATED_MAX,
                // Each element is at least one argument.
                Arity::AtLeast(_) => arguments.len() - 1 - place,
                Arity::Exactly(_) => 1,
            };
            let group = if is_script { Group::Generic } else { commands::group_of(spec) };
            let element_bytes = match spec.flags.contains(Flags::PUSHES_ARGUMENTS) {
                true if group == Group::Stream => arguments.raw().len(),
                true => arguments.iter().map(<[u8]>::len).max().unwrap_or(0),
                _ if fits(group, ValueType::List) => arguments.raw().len().max(UNSEEN_ELEMENT_BYTES),
                _ => 0,
            };
            added.push(AddedKey { database, key: key.to_vec(), most, element_bytes, group });
        }
    }
}

#[cfg(test)]
mod tests;

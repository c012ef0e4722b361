//! The keyspace as a batch sees it while it is evaluated: the shard's data, under private copies of the written keys.
//!
//! A copy shares its value with the data, so a write copies only the chunks that it changes. A read of other keys runs on
//! the data itself. A command with unnamed keys, such as KEYS, needs a copy-on-write view of all keys once the batch has
//! written.

use std::collections::{BTreeMap, BTreeSet};

use commands::{Flags, Growth, KeySpecFlags, Spec};
use keyspace::{Context, DATABASE_COUNT, EventClasses, Keyspace, Semantics};
use resp::{Arguments, Protocol, Reply};

use super::effect_log::{EffectLog, LogMark};
use crate::entry::effects::{Effect, LoggedCommand};
use crate::entry::{EXPIRED_KEYS_PER_ENTRY, PreconditionRef};

/// About how much of a large value a write copies.
const CHUNK_BYTES: usize = 16 << 10;
/// The memory for remembering a copied key, apart from its name.
const COPY_OVERHEAD_BYTES: usize = 64;
/// Up to this size of all copies, that size is a good enough bound for what their writes copy.
const SMALL_COPIES_BYTES: usize = 256 << 10;

/// The data of a shard with the writes of a batch, and the log of these writes.
pub(super) struct Overlay<'a> {
    data: &'a Keyspace,
    now_ms: u64,
    events: EventClasses,
    semantics: Semantics,
    /// Apply will remove expired keys before the batch. Only a command on all keys can see that.
    removes_expired: bool,
    /// `None` before the first write, and after a rollback. The log then rebuilds the copies.
    copies: Option<Copies>,
    pub(super) log: EffectLog,
    writes: u64,
    /// The net growth of the data.
    grown_bytes: i64,
    /// What all writes have removed, including those that were rolled back.
    pub(super) removed_bytes: u64,
}

/// The state to which [`Overlay::roll_back`] returns.
#[derive(Clone, Copy)]
pub(super) struct OverlayMark {
    pub(super) log: LogMark,
    writes: u64,
    grown_bytes: i64,
}

impl<'a> Overlay<'a> {
    pub(super) fn new(data: &'a Keyspace, now_ms: u64, events: EventClasses) -> Self {
        Self {
            data,
            now_ms,
            events,
            semantics: Semantics::V3,
            removes_expired: false,
            copies: None,
            log: EffectLog::default(),
            writes: 0,
            grown_bytes: 0,
            removed_bytes: 0,
        }
    }

    /// Makes the overlay act like apply in an entry of commands with these semantics.
    pub(super) fn begin_dry_run(&mut self, semantics: Semantics) {
        self.semantics = semantics;
        self.removes_expired = self.data.next_expiry_ms().is_some_and(|at_ms| at_ms <= self.now_ms);
    }

    /// Whether a command may change keys. PFCOUNT stores its estimate, and without active expiry any read removes keys.
    pub(super) fn is_logged(&self, spec: &Spec) -> bool {
        spec.is_write() || spec.stores_result.is_some() || !self.copies_or_data().expires_actively()
    }

    fn copies_or_data(&self) -> &Keyspace {
        self.copies.as_ref().map_or(self.data, |copies| &copies.keyspace)
    }

    /// A keyspace that has the current state of a command's keys.
    pub(super) fn keys_of(&mut self, spec: &Spec, arguments: Arguments<'_>, context: &Context) -> &Keyspace {
        let data = self.data;
        if self.writes == 0 && !(self.removes_expired && commands::uses_all_keys(spec)) {
            return data;
        }
        let copies = self.copies(uses_any_key(spec, arguments));
        if !named_keys(spec, arguments).any(|key| copies.has(context.database, key)) && copies.names.is_some() {
            return data;
        }
        copies.copy_keys_of(data, spec, arguments, context);
        &copies.keyspace
    }

    /// The size of the cold values that a command names and would load. A private copy of a key loads it too.
    pub(super) fn bytes_to_load(&self, spec: &Spec, arguments: Arguments<'_>, database: usize) -> usize {
        if !self.data.is_tiered() {
            return 0;
        }
        let may_copy = self.writes > 0 || self.is_logged(spec);
        let keys = named_keys(spec, arguments).enumerate();
        let loaded = keys.filter(|(number, _)| may_copy || spec.needs_value(*number, arguments));
        loaded.filter_map(|(_, key)| self.data.cold_key(database, key)).map(|cold| cold.bytes()).sum()
    }

    pub(super) fn read(&mut self, spec: &Spec, arguments: Arguments<'_>, context: &Context, reply: &mut Reply) {
        let data = self.data;
        let keyspace = self.keys_of(spec, arguments, context);
        commands::run_read(spec, keyspace, arguments, context, reply);
        if !std::ptr::eq(keyspace, data) && !context.no_touch {
            // Eviction must know of the access.
            for (number, key) in named_keys(spec, arguments).enumerate() {
                if spec.key_use(number, arguments).contains(KeySpecFlags::READ) || spec.flags.contains(Flags::TOUCHES) {
                    data.touch(&Context::of_entry(context.database, context.now_ms, context.seed), key);
                }
            }
        }
    }

    /// Runs a command on the copies, and logs it. A command that changes no key is logged too: it may change an
    /// encoding, on which a later SPOP depends.
    pub(super) fn write(&mut self, spec: &Spec, command: &LoggedCommand<'_>, context: &Context, reply: &mut Reply) {
        let data = self.data;
        let copies = self.copies(uses_any_key(spec, command.arguments));
        let grown_bytes = copies.write(data, spec, command.arguments, context, reply);
        self.grown_bytes += grown_bytes;
        self.removed_bytes += grown_bytes.min(0).unsigned_abs();
        self.writes += 1;
        self.log.push(&Effect::Command(*command));
    }

    /// Whether a watched key is as it was at WATCH.
    pub(super) fn is_unchanged(&mut self, watched: &PreconditionRef<'_>) -> bool {
        let context = Context::of_entry(usize::from(watched.database), self.now_ms, 0);
        let holds_in = |keyspace: &Keyspace| keyspace.is_unchanged(&context, watched.key, watched.mark);
        if !holds_in(self.data) {
            return false;
        }
        let copies = self.copies(false);
        !copies.has(context.database, watched.key) || holds_in(&copies.keyspace)
    }

    /// Returns the copies. Builds them anew if they were dropped, or if they lack the other keys that are now needed.
    fn copies(&mut self, needs_all_keys: bool) -> &mut Copies {
        self.copies.take_if(|copies| needs_all_keys && copies.names.is_some());
        self.copies.get_or_insert_with(|| {
            let mut has_all_keys = needs_all_keys;
            for_each_write(&self.log, |spec, command| has_all_keys |= uses_any_key(spec, command.arguments));
            let mut copies = Copies::new(self.data, has_all_keys, self.now_ms, self.events);
            if self.removes_expired && has_all_keys {
                copies.keyspace.remove_expired_keys_like(self.data, EXPIRED_KEYS_PER_ENTRY);
            }
            let mut unread = Reply::discarding(Protocol::Resp2);
            for_each_write(&self.log, |spec, command| {
                let mut context = command.context(self.now_ms);
                context.semantics = self.semantics;
                copies.write(self.data, spec, command.arguments, &context, &mut unread);
            });
            copies
        })
    }

    pub(super) fn into_log(self) -> EffectLog {
        self.log
    }

    pub(super) const fn mark(&self) -> OverlayMark {
        OverlayMark { log: self.log.end(), writes: self.writes, grown_bytes: self.grown_bytes }
    }

    pub(super) fn roll_back(&mut self, mark: OverlayMark) {
        self.copies.take_if(|_| self.writes != mark.writes);
        self.log.truncate(mark.log);
        self.writes = mark.writes;
        self.grown_bytes = mark.grown_bytes;
    }

    /// Drops the copies after a panic or a timeout, which may have left them half changed.
    pub(super) fn discard_copies(&mut self) {
        self.copies = None;
    }

    /// How many writes must run again before the next command, because of a rollback.
    pub(super) const fn writes_to_repeat(&self) -> u64 {
        if self.copies.is_none() { self.writes } else { 0 }
    }

    pub(super) const fn has_writes(&self) -> bool {
        self.writes > 0
    }

    pub(super) const fn grown_bytes(&self) -> u64 {
        if self.grown_bytes > 0 { self.grown_bytes.cast_unsigned() } else { 0 }
    }

    /// About how much memory the copies hold.
    pub(super) fn held_bytes(&self) -> u64 {
        let held = |copies: &Copies| copies.name_bytes as u64 + copies.warmed_bytes.max(copies.written_bytes as u64);
        self.copies.as_ref().map_or(0, held)
    }

    /// The size of the cold values that reads have loaded, from the data and from the copies.
    pub(super) fn loaded_bytes(&self) -> usize {
        self.data.loaded_bytes() + self.copies.as_ref().map_or(0, |copies| copies.keyspace.loaded_bytes())
    }
}

/// Private copies of keys.
struct Copies {
    keyspace: Keyspace,
    /// The keys that were copied or found absent, by database; `None` if `keyspace` has all keys.
    names: Option<[BTreeSet<Box<[u8]>>; DATABASE_COUNT]>,
    name_bytes: usize,
    /// How much of `keyspace` may no longer be shared with the data. Its old values stay alive until apply.
    written_bytes: usize,
    /// With tiering: what the writes have added to the resident data, also by loading cold values or chunks.
    warmed_bytes: u64,
    /// How much of the value of each key counts as copied, once the copies are large.
    rewritten: BTreeMap<(usize, Box<[u8]>), usize>,
}

impl Copies {
    fn new(data: &Keyspace, has_all_keys: bool, now_ms: u64, events: EventClasses) -> Self {
        let mut keyspace = if has_all_keys { data.copy_to_read() } else { data.empty_copy() };
        keyspace.set_expires_actively(data.expires_actively());
        keyspace.report_events(events);
        keyspace.remove_expired(now_ms, 0);
        let names = (!has_all_keys).then(Default::default);
        Self { keyspace, names, name_bytes: 0, written_bytes: 0, warmed_bytes: 0, rewritten: BTreeMap::new() }
    }

    fn has(&self, database: usize, key: &[u8]) -> bool {
        self.names.as_ref().is_none_or(|names| names[database].contains(key))
    }

    fn copy_keys_of(&mut self, data: &Keyspace, spec: &Spec, arguments: Arguments<'_>, context: &Context) {
        if self.names.is_none() {
            return;
        }
        for (database, key) in used_keys(spec, arguments, context) {
            let context = Context::of_entry(database, self.keyspace.clock_ms(), 0);
            self.copy_key(data, database, key);
            // Follow the links of an earlier copy too: RESTORE or MOVE may have given it new ones.
            let mut linked = self.keyspace.linked_keys(&context, key);
            while let Some(key) = linked.pop() {
                if self.copy_key(data, database, &key) {
                    linked.extend(self.keyspace.linked_keys(&context, &key));
                }
            }
        }
    }

    /// Copies a key. Returns false if that was done before.
    fn copy_key(&mut self, data: &Keyspace, database: usize, key: &[u8]) -> bool {
        let Some(names) = self.names.as_mut().filter(|names| !names[database].contains(key)) else { return false };
        names[database].insert(key.into());
        let before = self.keyspace.allocated_bytes();
        self.keyspace.copy_key_from(data, database, key);
        self.name_bytes += COPY_OVERHEAD_BYTES + key.len();
        self.written_bytes += (self.keyspace.allocated_bytes() - before).min(CHUNK_BYTES);
        true
    }

    /// Lowers an estimate of what a write has copied, so that no value counts more than once.
    fn count_rewritten(&mut self, spec: &Spec, arguments: Arguments<'_>, context: &Context, estimate: usize) -> usize {
        if estimate == 0 || self.keyspace.allocated_bytes() <= SMALL_COPIES_BYTES {
            return estimate;
        }
        let mut left = estimate;
        for (database, key) in used_keys(spec, arguments, context) {
            let context = Context::of_entry(database, self.keyspace.clock_ms(), 0);
            let key_bytes = self.keyspace.key_bytes(&context, key).unwrap_or(0);
            let counted = self.rewritten.entry((database, key.into())).or_insert_with(|| {
                self.name_bytes += COPY_OVERHEAD_BYTES + key.len();
                0
            });
            let share = key_bytes.saturating_sub(*counted).min(left);
            *counted += share;
            left -= share;
        }
        estimate - left
    }

    /// Runs a write, and returns by how many bytes the data has grown.
    fn write(
        &mut self,
        data: &Keyspace,
        spec: &Spec,
        arguments: Arguments<'_>,
        context: &Context,
        reply: &mut Reply,
    ) -> i64 {
        self.copy_keys_of(data, spec, arguments, context);
        let before = self.keyspace.allocated_bytes();
        let has_all_keys = self.names.is_none();
        let shared_bytes = |keyspace: &Keyspace| -> usize {
            let keys = used_keys(spec, arguments, context).filter(|_| has_all_keys);
            keys.map(|(database, key)| keyspace.shared_partition_bytes(data, database, key)).sum()
        };
        let shared_before = shared_bytes(&self.keyspace);
        let rewritten_bytes = match commands::growth(spec, arguments) {
            Growth::OfValues => match commands::allocation_estimate(spec, &self.keyspace, arguments, context) {
                // The item will be refused.
                Ok(u64::MAX) | Err(commands::TooMuchWork) => 0,
                Ok(bytes) => bytes as usize,
            },
            // A node without free memory must still run a script that removes many elements.
            _ => usize::from(spec.flags.contains(Flags::DENYOOM)) * CHUNK_BYTES,
        };
        let reply_start = reply.len();
        let resident_growth =
            self.keyspace.resident_growth_of(|keyspace| commands::run_write(spec, keyspace, arguments, context, reply));
        self.warmed_bytes = self.warmed_bytes.saturating_add_signed(resident_growth);
        // LMOVE copies the element that it returns.
        let rewritten_bytes = match spec.flags.contains(Flags::DENYOOM) {
            true => rewritten_bytes.max(reply.len().saturating_sub(reply_start)),
            false => rewritten_bytes,
        };
        self.keyspace.take_effects();
        let grown = self.keyspace.allocated_bytes().cast_signed() - before.cast_signed();
        let unshared_bytes = shared_before.saturating_sub(shared_bytes(&self.keyspace));
        let rewritten_bytes = self.count_rewritten(spec, arguments, context, rewritten_bytes);
        let written_bytes = self.written_bytes + unshared_bytes + rewritten_bytes.max(grown.max(0).cast_unsigned());
        self.written_bytes = written_bytes.min(self.keyspace.allocated_bytes());
        grown as i64
    }
}

fn for_each_write(log: &EffectLog, mut visit: impl FnMut(&Spec, &LoggedCommand<'_>)) {
    log.for_each_command(|command| {
        let spec = command.resolve().expect("it has run");
        if !matches!(spec.handler, commands::Handler::Script(_)) {
            visit(spec, command);
        }
    });
}

fn uses_any_key(spec: &Spec, arguments: Arguments<'_>) -> bool {
    !spec.has_keys() || commands::uses_unnamed_keys(spec, arguments)
}

/// The keys that a command names, each with every database in which the command uses it.
fn used_keys<'a>(spec: &Spec, arguments: Arguments<'a>, context: &Context) -> impl Iterator<Item = (usize, &'a [u8])> {
    let target = commands::target_database(spec, arguments).map(usize::from).filter(|at| *at < DATABASE_COUNT);
    let databases = target.into_iter().chain([context.database]);
    named_keys(spec, arguments).flat_map(move |key| databases.clone().map(move |database| (database, key)))
}

pub(super) fn named_keys<'a>(spec: &Spec, arguments: Arguments<'a>) -> impl Iterator<Item = &'a [u8]> {
    spec.keys(arguments).into_iter().flatten().filter_map(move |position| arguments.get(position))
}

//! [`Turn`]: the state that commands share while apply holds the data lock. This module also decides when readers get
//! the lock.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use commands::{FeedMark, NOT_SERVED, Spec};
use keyspace::{Collection, Context, Keyspace, Semantics};
use parking_lot::RwLockWriteGuard;
use raft::{Clock, DynClock};
use resp::{Arguments, Reply};
use slot::Slot;

use super::answers::Answers;
use super::conflicts::Conflicts;
use super::effects::EffectCursor;
use super::feed::Propagation;
use super::item_hooks::{ItemCursor, ItemHooks};
use super::prefetch::Prefetcher;
use super::reclaim::Reclaim;
use super::reporting::{ReportMark, Reporting};
use super::spiller::Spiller;
use crate::entry::{ALL_DATABASES, EXPIRED_KEYS_PER_ENTRY, EntryKind, Header};
use crate::exactly_once::marker::Marker;
use crate::pubsub::message::PubSubMessage;
use crate::scripts::Functions;
use crate::shard::Shard;
use crate::state::data::Data;

/// Waiting readers get the lock after this many commands, or after `TURN_NS`.
const COMMANDS_PER_TURN: u32 = 64;
/// The time after which waiting readers get the lock, even if fewer commands have run.
const TURN_NS: u64 = 50_000;

/// The state of apply while it holds the data lock. Between commands it periodically yields the lock to waiting
/// readers.
pub(super) struct Turn<'a> {
    pub(super) shard: &'a Shard,
    pub(super) data: RwLockWriteGuard<'a, Data>,
    pub(super) clock: &'a DynClock,
    pub(super) reclaim: &'a Reclaim,
    /// The log index of the running entry.
    pub(super) index: u64,
    pub(super) item: ItemCursor<'a>,
    commands: u32,
    since_ns: u64,
    /// Readers do not get the lock in between, because this thread must not wait for a slow one.
    pub(super) keeps_lock: bool,
    /// With `keeps_lock`: the large values to free. They go to their thread together, so that its queue cannot fill.
    discarded: Vec<Collection>,
    /// The client of the running command, if it gets a reply.
    pub(super) client: Option<u64>,
    /// The running command comes from a backend connection of the proxy.
    pub(super) is_backend: bool,
    /// The running command does not count as an access of its keys.
    pub(super) no_touch: bool,
    /// The running command may block its client. It is not counted in statistics if it finds nothing.
    pub(super) may_block: bool,
    /// Keys that the running command or transaction has changed and that a blocked client waits for.
    pub(super) touched: Vec<(u8, Box<[u8]>)>,
    /// Keys that earlier commands have changed and that a blocked client waits for. When this `Turn` ends, the blocked
    /// commands that pop from them are scheduled for a retry.
    pub(super) ready: Vec<(u8, Box<[u8]>)>,
    pub(super) answers: Answers,
    /// The Pub/Sub messages that the current client's scripts have published.
    pub(super) published: Vec<PubSubMessage>,
    /// How many databases scripts of this entry may use.
    pub(super) databases: u8,
    /// The client of the running command has CLIENT TRACKING on.
    pub(super) is_tracked: bool,
    /// The restricted user who runs the script.
    pub(super) caller: Option<Arc<acl::User>>,
    pub(super) conflicts: Conflicts,
    pub(super) effects: EffectCursor,
    pub(super) reporting: Reporting,
    pub(super) propagation: Propagation,
    pub(super) ahead: Prefetcher,
    spiller: Spiller,
}

impl<'a> Turn<'a> {
    pub(super) fn new(shard: &'a Shard, clock: &'a DynClock, reclaim: &'a Reclaim, hooks: &'a ItemHooks) -> Self {
        Self::with_lock(shard, shard.data.blocking().write(), clock, reclaim, hooks)
    }

    pub(super) fn with_lock(
        shard: &'a Shard,
        data: RwLockWriteGuard<'a, Data>,
        clock: &'a DynClock,
        reclaim: &'a Reclaim,
        hooks: &'a ItemHooks,
    ) -> Self {
        let mut turn = Self {
            shard,
            data,
            clock,
            reclaim,
            index: 0,
            item: ItemCursor::new(hooks),
            commands: 0,
            since_ns: clock.monotonic_ns(),
            keeps_lock: false,
            discarded: Vec::new(),
            client: None,
            is_backend: false,
            no_touch: false,
            may_block: false,
            touched: Vec::new(),
            ready: Vec::new(),
            answers: Answers::default(),
            published: Vec::new(),
            databases: ALL_DATABASES,
            is_tracked: false,
            caller: None,
            conflicts: Conflicts::default(),
            effects: EffectCursor::default(),
            reporting: Reporting::default(),
            propagation: Propagation::default(),
            ahead: Prefetcher::default(),
            spiller: Spiller::default(),
        };
        turn.renew_interest();
        turn.data.set_index_room(shard.limits.headroom.index_room_bytes());
        turn
    }

    /// Records which entry comes next, even if it will have no effect.
    pub(super) fn announce_entry(&mut self, index: u64, bytes: usize) {
        self.shard.applied.progress.record_entry(index, bytes, || self.clock.monotonic_ns());
        self.reporting.begin_entry(index);
        self.item.begin_entry(index);
    }

    /// Advances the log clock, and removes expired keys. An evaluated entry removes them at its end instead.
    pub(super) fn begin_entry(&mut self, index: u64, header: &Header) {
        self.remove_expired(header, if header.kind == EntryKind::Evaluated { 0 } else { EXPIRED_KEYS_PER_ENTRY });
        self.shard.reply_table.lock().remove_expired(self.data.clock_ms());
        self.begin_feed_entry();
        self.serve_blocked_reads();
        self.ahead.begin(header.items);
        self.index = index;
        self.conflicts.is_entry_stopped = false;
    }

    pub(super) fn end_entry(&mut self, header: &Header) {
        if header.kind == EntryKind::Evaluated {
            // Few other entries fit between evaluated ones, so expiry keeps pace with the writes here.
            let effects = usize::try_from(std::mem::take(&mut self.effects).applied).unwrap_or(usize::MAX);
            self.remove_expired(header, effects.max(EXPIRED_KEYS_PER_ENTRY));
            self.end_feed_item();
            self.serve_blocked_reads();
        }
        self.end_feed_entry(header.version);
        self.maybe_spill();
        self.item.maybe_spill_all(&mut self.data.keyspace);
    }

    fn remove_expired(&mut self, header: &Header, count_max: usize) {
        // During an import, keys do not expire here. Only the source server removes them.
        let count_max = if self.data.import.is_some() { 0 } else { count_max };
        self.data.remove_expired_as(header.semantics(), header.now_ms, count_max);
        self.handle_effects();
    }

    /// Spills between two commands or entries, because one job may load more cold values than the memory holds.
    #[inline]
    pub(super) fn maybe_spill(&mut self) {
        if self.data.is_tiered() && !self.data.has_undo_log() {
            self.spiller.run_within_job(self.shard, &mut self.data.keyspace);
        }
    }

    /// The context of the next command of an entry.
    pub(super) fn context(&self, position: &mut EntryPosition, database: u8) -> Context {
        self.shard.stats.node.memory.maybe_await_views(self.clock, !self.keeps_lock);
        let mut context = position.context(&self.data, database);
        context.no_touch = self.no_touch;
        context
    }

    /// Counts expired keys, records which keys have changed, and frees old values.
    pub(super) fn handle_effects(&mut self) {
        let mut effects = self.data.keyspace.take_effects();
        if effects.expired_count > 0 {
            self.shard.stats.expired.fetch_add(effects.expired_count as u64, Ordering::Relaxed);
        }
        if effects.expired_fields_count > 0 {
            self.shard.stats.expired_fields.fetch_add(effects.expired_fields_count as u64, Ordering::Relaxed);
        }
        if effects.swapped && effects.expired_count > 0 && self.data.import.is_some() {
            let why = "SWAPDB has removed expired keys, in any database, because the shard holds older formats";
            self.shard.stats.node.inexact_keys.record(0, b"*", "the master", why);
        }
        self.record_for_feed(&effects);
        self.reporting.take(&mut effects, self.client);
        if effects.changed {
            if self.shard.blocked.key_waiters.is_any() {
                self.shard.blocked.key_waiters.wake(&effects, self.client);
            }
            self.record_touched(&mut effects);
        }
        if self.keeps_lock {
            self.discarded.append(&mut effects.discarded);
        }
        if !effects.discarded.is_empty() || !effects.flushed.is_empty() || !effects.indexes.is_empty() {
            let flushed: usize = effects.flushed.iter().map(|database| database.key_count()).sum();
            let bytes = effects.discarded.iter().map(|value| value.allocated_bytes() as u64).sum();
            let objects = effects.discarded.len() + flushed;
            self.reclaim.free_values(objects, bytes, (effects.discarded, effects.flushed, effects.indexes));
        }
    }

    pub(super) fn free_discarded(&mut self) {
        if !self.discarded.is_empty() {
            let bytes = self.discarded.iter().map(|value| value.allocated_bytes() as u64).sum();
            self.reclaim.free_values(self.discarded.len(), bytes, std::mem::take(&mut self.discarded));
        }
    }

    /// Replaces the function libraries, the search indexes and the modules. Returns the earlier ones.
    pub(super) fn set_functions(&mut self, functions: Functions) -> Functions {
        let earlier = std::mem::replace(&mut self.data.scripts.functions, functions);
        self.shard.applied.publish_modules(&self.data.scripts.functions);
        self.data.publish_definitions().into_iter().for_each(|dropped| self.reclaim.free(0, dropped));
        earlier
    }

    /// Starts the undo log. [`Keyspace::keep_changes`] or [`Self::undo`] must follow.
    pub(super) fn begin_undo(&mut self) -> UndoMark {
        self.data.keyspace.begin_undo();
        UndoMark { report: self.reporting.mark(), feed: self.propagation.mark(), published: self.published.len() }
    }

    /// Undoes the changes since [`Self::begin_undo`], with all that they would report, propagate and publish.
    pub(super) fn undo(&mut self, mark: UndoMark) {
        self.data.keyspace.undo_changes();
        self.handle_effects();
        self.reporting.roll_back(mark.report);
        self.propagation.roll_back(mark.feed);
        self.published.truncate(mark.published);
    }

    /// Runs a command, and counts it in statistics if a client gets the reply.
    pub(super) fn count(
        &mut self,
        spec: &Spec,
        arguments: Arguments<'_>,
        context: &Context,
        reply: &mut Reply,
        run: impl FnOnce(&mut Self, &mut Reply),
    ) {
        if !context.is_in_script {
            self.shard.applied.progress.record_command(spec.name, self.client);
        }
        let Some(client) = self.client else { return run(self, reply) };
        let mark = reply.mark();
        let start_ns = self.shard.stats.start_timing(spec, self.clock);
        run(self, reply);
        if !(self.may_block && commands::is_null(reply.since(mark))) {
            self.shard.stats.count_command((spec, arguments), reply.since(mark), client, start_ns, self.clock);
            self.shard.stats.count_lookups(spec, context);
        }
    }

    /// Refuses a command or transaction because this shard does not serve its slot. The error redirects the client if
    /// `slot` and its owner are known.
    pub(super) fn write_not_served(&self, slot: Option<Slot>, reply: &mut Reply) {
        if self.is_backend {
            return Marker::NotRun(b"").write(reply);
        }
        let moved = slot.zip(self.client).and_then(|(slot, client)| self.shard.role.redirection(slot, client));
        reply.error(moved.as_deref().unwrap_or(NOT_SERVED));
    }

    /// Yields the data lock to waiting readers if enough commands have run or enough time has passed. Called between
    /// commands.
    pub(super) fn let_readers_in(&mut self) {
        self.end_feed_item();
        self.commands += 1;
        // Reading the clock costs as much as a small command, so do it only for every fourth command.
        let time_is_up = self.commands.is_multiple_of(4) && self.clock.monotonic_ns() - self.since_ns >= TURN_NS;
        let is_contended = self.shard.data.is_contended();
        if (self.commands >= COMMANDS_PER_TURN || time_is_up || is_contended) && !self.keeps_lock {
            self.shard.applied.progress.forget_command();
            if is_contended {
                RwLockWriteGuard::unlocked_fair(&mut self.data, || self.shard.data.yield_to_readers());
            } else {
                // This hands the lock to waiting readers, and is cheap if there are none. With the standard library's
                // lock, readers waited for up to 139 ms.
                RwLockWriteGuard::bump(&mut self.data);
            }
            self.renew_interest();
            self.commands = 0;
            self.since_ns = self.clock.monotonic_ns();
        }
    }
}

/// The state to which [`Turn::undo`] returns.
#[derive(Clone, Copy)]
pub(super) struct UndoMark {
    report: ReportMark,
    feed: FeedMark,
    published: usize,
}

/// The position of a command in its entry, from which the command's `Context` and random seed are derived.
pub(super) struct EntryPosition {
    pub(super) header: Header,
    pub(super) number: u64,
    /// The entry belongs to an import. Its commands ignore expiry times, because the keys existed at the source.
    pub(super) is_import: bool,
}

impl EntryPosition {
    pub(super) fn context(&mut self, keyspace: &Keyspace, database: u8) -> Context {
        self.number += 1;
        // Every command of an entry needs its own seed. This simple derivation is enough, because the random generator
        // mixes the seed well.
        let seed = self.header.seed ^ self.number.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let now_ms = if self.is_import { 0 } else { keyspace.clock_ms() };
        let mut context = Context::of_read(usize::from(database), now_ms, keyspace.clock_ms(), seed);
        context.semantics = self.header.semantics();
        context.is_replayed = self.is_import && context.semantics >= Semantics::V2;
        context.swaps_expired_keys = self.is_import && self.header.version >= crate::entry::CORRECTIONS_FORMAT;
        context
    }
}

//! Evaluates one command or transaction. The rules are those of apply (`state_machine/items.rs`), with the memory limits
//! in addition.

use std::collections::BTreeSet;

use commands::{Flags, Growth, Handler, NOT_SERVED, ScriptCommand, Spec, TooMuchWork};
use keyspace::{Context, Loading};
use raft::Clock;
use resp::{ArgumentRanges, Arguments, ErrorLine, Reply};
use slot::Slot;

use super::budget::FEED_REPLY_COPIES;
use super::compat::DryRun;
use super::overlay::named_keys;
use super::{Evaluation, STAGED};
use crate::batch::outcome::ReadNotice;
use crate::changes::missed_events;
use crate::entry::effects::{Effect, LoggedCommand};
use crate::entry::keys::visit_item_keys;
use crate::entry::{CommandHead, Item, PreconditionRef, Reader};
use crate::limits::cold_loads::{FollowerLoads, load_bytes_max};
use crate::limits::load_timeout::LoadTimedOut;
use crate::limits::memory::Admission;
use crate::refusals::{NODE_OOM, OOM, POP_TOO_LARGE, POPS_TOO_LARGE};
use crate::shard::reply_limit::{REPLY_BYTES_MIN, SHORT_REPLY_BYTES};
use crate::transaction::{KeySet, Obstacle};

/// How much a write may read again, because it names a key more than once.
const REPEATED_BYTES_MAX: usize = 16 << 30;
const TOO_MUCH_REPEATED: &str =
    "ERR The command names the same keys so often that it would read more than 16 GiB again";

/// How long a transaction may spend in commands whose work depends on stored values. Scripts have no time limit,
/// because they can be killed.
const TRANSACTION_NS_MAX: u64 = 30_000_000_000;

/// A write is logged without a trial if this many times its estimated memory is free.
const ESTIMATE_MARGIN: u64 = 4;

/// Why an item is undone as a whole.
pub(super) enum Stop {
    /// Its connection submits it again, when these keys are free.
    Deferred(Option<KeySet>),
    /// The proxy must run it across shards.
    OtherShard,
    /// Its client gets this error.
    Refused(ErrorLine),
    /// Its script was killed or has outgrown a limit, and its client gets this error.
    Halted(ErrorLine),
}

impl From<Obstacle> for Stop {
    fn from(obstacle: Obstacle) -> Self {
        match obstacle {
            Obstacle::Locked(keys) => Self::Deferred(Some(keys)),
            Obstacle::OtherShard => Self::OtherShard,
        }
    }
}

impl Evaluation<'_> {
    /// Whether the last item is a plain write that certainly fits. Nothing depends on its result, so it need not run twice.
    pub(super) fn may_stay_plain(&mut self, item: &[u8]) -> bool {
        let mut ranges = ArgumentRanges::default();
        let mut reader = Reader::of_items(item, &mut ranges);
        if reader.item() != Ok(Item::Command) {
            return false;
        }
        let (head, arguments) = reader.command().expect(STAGED);
        commands::resolve(arguments).is_ok_and(|spec| match spec.handler {
            Handler::Write(_) => {
                self.shard.applied.progress.record_command(spec.name, Some(self.client.route.client));
                self.admission() == Admission::Yes
                    && !self.has_further_cost(spec, arguments)
                    && !commands::grows_slightly(spec)
                    && !commands::may_convert(spec)
                    && !commands::stores_optionally(spec)
                    && !commands::pops(spec)
                    && !self.may_load_chunks(spec, arguments, head.database)
                    && !self.repeats_too_much(spec, arguments, head.database)
                    && self.allocation_estimate(spec, arguments, head.database).is_ok_and(|estimate| {
                        let bytes = estimate.saturating_mul(ESTIMATE_MARGIN);
                        self.budget.fits(&self.overlay, bytes) && self.budget.may_grow_by(&self.overlay, bytes)
                    })
            }
            handler => matches!(handler, Handler::Script(ScriptCommand::Load | ScriptCommand::Flush)),
        })
    }

    /// Whether a write may go through cold chunks. The batch may have given its key another value.
    fn may_load_chunks(&self, spec: &Spec, arguments: Arguments<'_>, database: u8) -> bool {
        let is_cold = |key| self.overlay.has_writes() || self.data.may_load(database.into(), key);
        self.data.is_tiered()
            && commands::chunk_count_max(spec, arguments) > 0
            && named_keys(spec, arguments).any(is_cold)
    }

    pub(super) fn run_item(&mut self, item: &[u8], reply: &mut Reply) -> Result<(), Stop> {
        let mut ranges = ArgumentRanges::default();
        self.check_locks(&mut Reader::of_items(item, &mut ranges))?;
        let mut reader = Reader::of_items(item, &mut ranges);
        match reader.item().expect(STAGED) {
            Item::Command => {
                let (head, arguments) = reader.command().expect(STAGED);
                let admission = self.admission();
                self.check_maxmemory(admission, arguments)?;
                self.run_command(head, arguments, admission, reply)
            }
            Item::Transaction { preconditions, commands } => {
                // A single command that stops has not changed the script cache. A dry run has its own mark.
                let scripts = (!self.is_dry_run()).then(|| self.scripts.clone());
                let result = self.run_transaction(&mut reader, &preconditions, commands, reply);
                if let Some(scripts) = scripts.filter(|_| result.is_err()) {
                    self.scripts = scripts;
                }
                result.map_err(|stop| match stop {
                    Stop::Refused(why) | Stop::Halted(why) => {
                        Stop::Refused(ErrorLine::new(format!("EXECABORT Transaction discarded because of: {why}")))
                    }
                    other => other,
                })
            }
            Item::Close(_) | Item::Step(_) | Item::Evaluated { .. } => unreachable!("`Batch::add` puts them behind"),
        }
    }

    fn check_locks(&self, reader: &mut Reader<'_>) -> Result<(), Stop> {
        if !self.data.transactions.has_locks() {
            return Ok(());
        }
        let mut keys = KeySet::default();
        visit_item_keys(reader, self.data.scripts.functions.modules.table(), &mut |key| keys.insert(key))
            .expect(STAGED);
        if self.data.transactions.locks_any(&keys) { Err(Stop::Deferred(Some(keys))) } else { Ok(()) }
    }

    /// Whether `maxmemory` lets the next item add data. As in Redis, an item that has begun may pass that limit.
    pub(super) fn admission(&self) -> Admission {
        self.shard.limits.memory.admits_more(self.overlay.grown_bytes())
    }

    fn check_maxmemory(&self, admission: Admission, arguments: Arguments<'_>) -> Result<(), Stop> {
        // A blocked client has been admitted, and only moves an element.
        if admission == Admission::Yes || self.client.may_block {
            return Ok(());
        }
        let Ok(spec) = self.data.resolve(self.semantics, arguments) else { return Ok(()) };
        let adds_data = spec.flags.contains(Flags::DENYOOM);
        match admission {
            Admission::Soon if adds_data || spec.may_write_by_script() => Err(Stop::Deferred(None)),
            Admission::No if adds_data => Err(Stop::Refused(OOM.into())),
            _ => Ok(()),
        }
    }

    fn run_transaction(
        &mut self,
        reader: &mut Reader<'_>,
        watched: &[PreconditionRef<'_>],
        count: u32,
        reply: &mut Reply,
    ) -> Result<(), Stop> {
        let fence = &self.data.fence;
        let admission = self.admission();
        let mut is_served = watched.iter().all(|watched| fence.serves(Slot::of_key(watched.key)));
        let mut ranges = ArgumentRanges::default();
        let mut ahead = reader.fork(&mut ranges);
        for _ in 0..count {
            let (_, arguments) = ahead.command().expect(STAGED);
            is_served &=
                self.data.resolve(self.semantics, arguments).map_or(true, |spec| fence.admits(spec, arguments));
            self.check_maxmemory(admission, arguments)?;
        }
        if !is_served {
            self.write_not_served(None, reply);
        } else if !watched.iter().all(|watched| self.overlay.is_unchanged(watched)) {
            reply.null_array();
        } else {
            reply.array(count as usize);
            let mut spent_ns = 0;
            for _ in 0..count {
                if spent_ns > TRANSACTION_NS_MAX {
                    return Err(Stop::Refused(TooMuchWork::ERROR.into()));
                }
                let (head, arguments) = reader.command().expect(STAGED);
                let is_timed = commands::resolve(arguments).is_ok_and(|spec| commands::may_be_slow(spec, arguments));
                let start_ns = is_timed.then(|| self.clock.monotonic_ns());
                self.run_command(head, arguments, admission, reply)?;
                spent_ns += start_ns.map_or(0, |start_ns| self.clock.monotonic_ns().saturating_sub(start_ns));
            }
        }
        Ok(())
    }

    fn run_command(
        &mut self,
        head: CommandHead,
        arguments: Arguments<'_>,
        admission: Admission,
        reply: &mut Reply,
    ) -> Result<(), Stop> {
        self.dry_run.iter_mut().for_each(DryRun::begin_command);
        let mut ranges = ArgumentRanges::default();
        let (raw, caller) = self.split_caller(head, arguments)?;
        let arguments = if head.has_rules { resp::parse_stored(&raw, &mut ranges).expect(STAGED) } else { arguments };
        let spec = match self.data.resolve(self.semantics, arguments) {
            Ok(spec) if self.data.fence.admits(spec, arguments) => spec,
            Ok(spec) => {
                self.write_not_served(commands::slot_of(spec, arguments).ok().flatten(), reply);
                return Ok(());
            }
            // The command belongs to a module that was unloaded.
            Err(error) => {
                reply.error(error.to_string());
                return Ok(());
            }
        };
        self.shard.applied.progress.record_command(spec.name, Some(self.client.route.client));
        let run = |this: &mut Self, reply: &mut Reply| match spec.handler {
            Handler::Script(ScriptCommand::Run(run)) => {
                this.watch.begin(spec, raw.clone(), this.client.route.client);
                let result = this.run_script((spec, run), (head, arguments), caller, admission, reply);
                this.watch.end();
                result
            }
            Handler::Script(manage) => {
                if crate::scripts::manage_cache(&mut this.scripts, manage, arguments, reply) {
                    let command = LoggedCommand { arguments, database: 0, seed: 0, is_in_script: false };
                    this.overlay.log.push(&Effect::Command(command));
                }
                Ok(())
            }
            _ => this.run_within_budget(spec, arguments, head.database, reply),
        };
        commands::catch_panic(|| self.count(spec, arguments, reply, run)).unwrap_or_else(|| {
            self.watch.end();
            self.overlay.discard_copies();
            *reply = Reply::new(self.client.protocol);
            Err(Stop::Refused(commands::PANICKED.into()))
        })
    }

    /// Runs a plain command. One that adds more than its length must fit before and after.
    fn run_within_budget(
        &mut self,
        spec: &Spec,
        arguments: Arguments<'_>,
        database: u8,
        reply: &mut Reply,
    ) -> Result<(), Stop> {
        let grows = commands::growth(spec, arguments) != Growth::Length || self.has_further_cost(spec, arguments);
        if grows {
            self.check_estimate(spec, arguments, database).map_err(|why| Stop::Refused(why.into()))?;
        }
        let grown_before = self.overlay.grown_bytes();
        self.run_on_data(spec, arguments, database, false, reply).map_err(|why| Stop::Refused(why.into()))?;
        let grows = grows || commands::may_convert(spec);
        let is_too_much = grows && !self.budget.fits(&self.overlay, 0)
            || (grows || commands::grows_slightly(spec))
                && self.budget.growth_refusal(&self.overlay, grown_before).is_some();
        if is_too_much {
            return Err(Stop::Refused(NODE_OOM.into()));
        }
        if commands::pops(spec) && !self.can_deliver(reply) {
            let several = commands::popped_count_max(spec, arguments) > 1;
            return Err(Stop::Refused(if several { POPS_TOO_LARGE } else { POP_TOO_LARGE }.into()));
        }
        Ok(())
    }

    /// Whether a reply is whole, and the node has the memory to send it with the earlier replies of the batch.
    fn can_deliver(&self, reply: &Reply) -> bool {
        let bytes = self.reply_bytes + reply.len();
        // Clients must be able to drain a node that has no memory to spare.
        let is_short = reply.len() <= SHORT_REPLY_BYTES || bytes <= REPLY_BYTES_MIN;
        !reply.has_overflowed() && (is_short || self.shard.stats.node.memory.has_room_for_buffer(2 * bytes))
    }

    /// Fails if the budget has no room for what a command is estimated to allocate, or if the command is too slow.
    fn check_estimate(&mut self, spec: &Spec, arguments: Arguments<'_>, database: u8) -> Result<(), &'static str> {
        let bytes = self.allocation_estimate(spec, arguments, database)?;
        if self.budget.fits(&self.overlay, bytes) { Ok(()) } else { Err(NODE_OOM) }
    }

    pub(super) fn allocation_estimate(
        &mut self,
        spec: &Spec,
        arguments: Arguments<'_>,
        database: u8,
    ) -> Result<u64, &'static str> {
        if commands::growth(spec, arguments) == Growth::Length {
            return Ok(0);
        }
        let mut on_followers = FollowerLoads::up_to(self.shard.limits.headroom.follower_load_bytes_max());
        if self.loads_too_much(spec, arguments, database) || !on_followers.admit(self.data, database, spec, arguments) {
            return Ok(u64::MAX);
        }
        let mut context = Context::of_entry(usize::from(database), self.header.now_ms, 0);
        context.working_bytes_max = self.working_bytes_max(spec);
        context.loading = Loading::UpTo(self.loaded_bytes_max());
        self.time_loads(|this| {
            commands::allocation_estimate(spec, this.overlay.keys_of(spec, arguments, &context), arguments, &context)
        })?
        .map_err(|TooMuchWork| TooMuchWork::ERROR)
    }

    /// Ends `work` if the item has loaded cold values for too long. The caller must then roll the overlay back.
    fn time_loads<T>(&mut self, work: impl FnOnce(&mut Self) -> T) -> Result<T, &'static str> {
        let (mut timer, clock) = (self.load_timer, self.clock);
        let result = timer.run(clock, || work(self));
        self.load_timer = timer;
        result.map_err(|LoadTimedOut| {
            self.overlay.discard_copies();
            LoadTimedOut::ERROR
        })
    }

    /// How much of cold values a batch may load.
    fn loaded_bytes_max(&self) -> usize {
        if self.data.is_tiered() { load_bytes_max(self.shard.limits.working_bytes_max()) } else { usize::MAX }
    }

    /// Whether the cold values that a command names do not fit beside those that are loaded.
    fn loads_too_much(&self, spec: &Spec, arguments: Arguments<'_>, database: u8) -> bool {
        let cold_bytes = self.overlay.bytes_to_load(spec, arguments, usize::from(database));
        cold_bytes > 0 && self.overlay.loaded_bytes() + cold_bytes > self.loaded_bytes_max()
    }

    /// Whether a write names large keys so often that it would block its shard for minutes or days.
    fn repeats_too_much(&mut self, spec: &Spec, arguments: Arguments<'_>, database: u8) -> bool {
        const ARGUMENTS_UNCHECKED: usize = 32;
        if arguments.len() <= ARGUMENTS_UNCHECKED || spec.flags.contains(Flags::LIMITS_WORK) {
            return false;
        }
        let mut context = Context::of_entry(usize::from(database), self.header.now_ms, 0);
        context.no_touch = true;
        context.ignore_missed();
        let keyspace = self.overlay.keys_of(spec, arguments, &context);
        let mut seen = BTreeSet::new();
        let repeated = named_keys(spec, arguments).filter(|key| !seen.insert(*key));
        repeated.filter_map(|key| keyspace.key_bytes(&context, key)).sum::<usize>() > REPEATED_BYTES_MAX
    }

    /// How much memory a command may use for its work. Every voter repeats the work of a write.
    fn working_bytes_max(&self, spec: &Spec) -> usize {
        match spec.is_write() {
            true => self.budget.working_bytes_max(),
            // Apply repeats the read on every voter, without a limit.
            false if self.is_dry_run() => self.budget.working_bytes_max().min(self.shard.limits.working_bytes_max()),
            // The limit would fail the command here, and not in apply.
            false if self.overlay.is_logged(spec) => usize::MAX,
            false => self.shard.limits.working_bytes_max(),
        }
    }

    /// Runs a read or a write on the overlay. Fails if a command that apply repeats has run out of memory or time. Apply
    /// has no such limit, so the caller must roll the overlay back.
    pub(super) fn run_on_data(
        &mut self,
        spec: &Spec,
        arguments: Arguments<'_>,
        database: u8,
        is_in_script: bool,
        reply: &mut Reply,
    ) -> Result<(), &'static str> {
        self.time_loads(|this| this.run_within_memory(spec, arguments, database, is_in_script, reply))?
    }

    fn run_within_memory(
        &mut self,
        spec: &Spec,
        arguments: Arguments<'_>,
        database: u8,
        is_in_script: bool,
        reply: &mut Reply,
    ) -> Result<(), &'static str> {
        if self.loads_too_much(spec, arguments, database)
            || self.is_dry_run() && !self.budget.dry_run_loads.admit(self.data, database, spec, arguments)
            || !self.shard.limits.admits_moved_hashes(self.data, database, spec, arguments)
        {
            return Err(NODE_OOM);
        }
        let loaded_before = self.overlay.loaded_bytes();
        let command = LoggedCommand { arguments, database, seed: self.next_seed(is_in_script), is_in_script };
        let mut context = command.context(self.header.now_ms);
        context.semantics = self.semantics;
        context.no_touch = self.client.no_touch || self.is_dry_run();
        // Apply runs any other command as the client has sent it, and must get the same result.
        if commands::logged_growth(spec, arguments) == Growth::OfValues {
            context.working_bytes_max = self.working_bytes_max(spec);
            context.loading = Loading::UpTo(self.loaded_bytes_max());
            if (spec.is_write() || self.is_dry_run()) && self.repeats_too_much(spec, arguments, database) {
                return Err(TOO_MUCH_REPEATED);
            }
        }
        if self.is_parsed_by_feed(spec, arguments) {
            let bytes_max = self.budget.feed_reply_bytes_max();
            let bytes = reply.with_room(bytes_max, |reply| {
                let start = reply.len();
                self.overlay.write(spec, &command, &context, reply);
                if reply.has_overflowed() { bytes_max.saturating_add(1) } else { reply.len() - start }
            });
            self.budget.noted_bytes += bytes as u64 * FEED_REPLY_COPIES;
        } else if self.overlay.is_logged(spec) {
            self.overlay.write(spec, &command, &context, reply);
        } else {
            self.overlay.read(spec, arguments, &context, reply);
            missed_events(&context).for_each(|event| self.note_read(event.key.len(), ReadNotice::Missed(event)));
            if self.client.is_tracked {
                named_keys(spec, arguments).for_each(|key| self.note_read(key.len(), ReadNotice::Tracked(key.into())));
            }
        }
        if database == 0 && self.may_outgrow_indexes(spec, arguments) {
            let written = self.overlay.keys_of(spec, arguments, &context);
            for key in named_keys(spec, arguments) {
                self.budget.noted_bytes += self.budget.indexes.examine(self.data, written, key);
            }
        } else if database == 0 && spec.flags.contains(Flags::DENYOOM) {
            self.budget.indexes.pass(arguments.raw().len());
        }
        if !self.is_dry_run() {
            self.shard.stats.count_lookups(spec, &context);
        }
        // A command may load a value although its row does not say so, as OBJECT ENCODING does.
        let has_loaded_too_much = self.overlay.loaded_bytes() > loaded_before.max(self.loaded_bytes_max());
        let lacks_memory = (spec.is_write() || self.is_dry_run()) && context.check_memory().is_err();
        if has_loaded_too_much || lacks_memory { Err(NODE_OOM) } else { Ok(()) }
    }

    /// Whether a write may need much memory outside of the keyspace.
    fn has_further_cost(&self, spec: &Spec, arguments: Arguments<'_>) -> bool {
        self.is_parsed_by_feed(spec, arguments)
            || self.may_outgrow_indexes(spec, arguments)
            || self.shard.limits.may_pin_cold_hash(spec)
    }

    fn may_outgrow_indexes(&self, spec: &Spec, arguments: Arguments<'_>) -> bool {
        spec.flags.contains(Flags::DENYOOM) && self.budget.indexes.must_examine(arguments.raw().len())
    }

    /// Whether every replica builds and parses the command's whole reply, whatever the client's limit is.
    fn is_parsed_by_feed(&self, spec: &Spec, arguments: Arguments<'_>) -> bool {
        self.shard.limits_replies_for_feed() && commands::FeedEncoder::needs_long_reply(spec, arguments)
    }

    fn note_read(&mut self, key_bytes: usize, notice: ReadNotice) {
        self.budget.noted_bytes += (key_bytes + 2 * size_of::<(u64, ReadNotice)>()) as u64;
        self.notices.reads.push((self.overlay.log.end().effects, notice));
    }

    /// Runs a command, and counts it in the statistics unless it stops or blocks.
    pub(super) fn count<E>(
        &mut self,
        spec: &Spec,
        arguments: Arguments<'_>,
        reply: &mut Reply,
        run: impl FnOnce(&mut Self, &mut Reply) -> Result<(), E>,
    ) -> Result<(), E> {
        if self.is_dry_run() {
            return run(self, reply);
        }
        let mark = reply.mark();
        let start_ns = self.shard.stats.start_timing(spec, self.clock);
        run(self, reply)?;
        if !(self.client.may_block && commands::is_null(reply.since(mark))) {
            let client = self.client.route.client;
            self.shard.stats.count_command((spec, arguments), reply.since(mark), client, start_ns, self.clock);
        }
        Ok(())
    }

    fn write_not_served(&self, slot: Option<Slot>, reply: &mut Reply) {
        let route = self.client.route;
        let moved = slot.filter(|_| !route.is_backend).and_then(|slot| self.shard.role.redirection(slot, route.client));
        route.write_not_run(moved.as_deref().unwrap_or(NOT_SERVED), reply);
    }
}

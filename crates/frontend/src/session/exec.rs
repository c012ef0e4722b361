//! EXEC: stages a transaction, or runs it as a read.
//!
//! EXEC becomes one item of a log entry: the preconditions that the watched keys are unchanged, followed by the
//! commands. A transaction that only reads needs no entry: it runs here, under one lock. A transaction may also contain
//! commands that are not about data (PING, SELECT, CLIENT...). The entry then holds only the commands on data. Once the
//! entry is applied, the remaining commands run here, and their replies are inserted at their positions. So DEBUG SLEEP
//! always sleeps after the commands on data.

mod replies;

use std::sync::Arc;

use commands::{Handler, NOT_SERVED, ScriptCommand, ScriptName, ScriptRun};
use keyspace::Context;
use resp::{ArgumentRanges, Reply};
use shard::{COMMAND_BYTES_MAX, Data, Fence, Marker, Obstacle, Precondition, PubSubMessage, ScriptScope, TOO_LARGE};
use slot::Slot;

use super::limits::shard::may_store;
use super::pubsub::publish_all;
use super::read_access::ReadRight;
use super::tracking::reads::{ReadRecorder, read_recorder};
use super::transaction::Transaction;
use super::transaction::queue::stored;
use super::transaction::watch::is_unchanged;
use super::{ClusterWork, Deferred, Exchange, Next, ReadAccess, SCRIPTS_NOT_YET, Session};
use crate::client::registry::Client;

impl Session {
    /// Prepares the queued commands for EXEC.
    pub(crate) fn check_queued(&mut self) {
        self.check_queued_permissions();
        if self.multi.queued().is_some_and(|all| all.runs_scripts() && all.data_count() < all.len())
            && !self.context.renames.differs_for_scripts()
            && let Some(mut transaction) = self.multi.take()
        {
            let (user, database) = (self.login.user(), self.context.database());
            transaction.order_messages(|spec, arguments| user.check(spec, arguments, database).is_ok());
            self.multi.put_back(transaction);
        }
    }

    /// Checks again whether the user may run the queued commands: the rules may have changed. Limits the queued
    /// queries to the keys that the user may read.
    fn check_queued_permissions(&mut self) {
        let needs_check = self.multi.queued().is_some_and(Transaction::needs_check);
        if self.login.user().is_unrestricted() || self.client.is_backend() || !needs_check {
            return;
        }
        let Some(mut transaction) = self.multi.take() else { return };
        let databases = self.context.open_databases();
        transaction.check(self.context.database(), databases, |spec, arguments, database| {
            self.exec_refusal(spec, arguments, database)
        });
        transaction.rewrite_queries(self.context.database(), databases, |spec, arguments, database| {
            self.restricted_query(spec, arguments, database)
        });
        self.multi.put_back(transaction);
    }

    pub(crate) fn exec(&mut self, reading: &mut ReadAccess<'_>, exchange: &mut Exchange) -> Next {
        self.check_queued();
        let Some(transaction) = self.multi.queued() else {
            exchange.reply.error("ERR EXEC without MULTI");
            return Next::Command;
        };
        if transaction.has_failed() {
            self.multi.end();
            exchange.reply.error("EXECABORT Transaction discarded because of previous errors.");
            return Next::Command;
        }
        if let Some(why) = self.forwarded_script_refusal() {
            self.multi.end();
            exchange.reply.error(format!("EXECABORT Transaction discarded because of: {why}"));
            return Next::Command;
        }
        if self.multi.watches_elsewhere(&self.replica) {
            // The slot has migrated from one shard of this node to another. What WATCH recorded about the keys is
            // meaningless on the new shard, so EXEC replies nil.
            self.multi.end();
            exchange.reply.null_array();
            return Next::Command;
        }
        let needs_format = |queued| commands::depends_on_semantics(transaction.raw(queued));
        if self.scripts.awaits_formats(&self.node, &self.replica, &self.login)
            && (transaction.runs_scripts() || transaction.any(needs_format))
        {
            return Next::Formats;
        }
        let (writes, leads, refusal) = (transaction.writes(), self.replica.leads(), self.replica.shard.refusal());
        if self.client.is_backend() && !(leads && self.replica.leads()) {
            return Next::Leader;
        }
        if let Some(why) = refusal.filter(|_| writes) {
            if self.routing.may_reroute(&self.node, &self.client) && transaction.slot.is_some() {
                return Next::Leader;
            }
            self.multi.end();
            exchange.reply.error(why.error());
            return Next::Command;
        }
        let mixed = transaction.commands.iter().any(|queued| !queued.is_about_data());
        let data = transaction.is_about_data();
        if !data
            && self.multi.watched().is_empty()
            && transaction.any(|queued| matches!(queued.spec.handler, Handler::Cluster(_)))
        {
            let (transaction, _) = self.multi.take_with_watches();
            return Next::Deferred(Deferred::Cluster(ClusterWork::Transaction(Box::new(transaction))));
        }
        let may_store = transaction.any(|queued| queued.is_about_data() && may_store(&self.replica, queued.spec));
        let stores_result = may_store && self.replica.shard.refusal().is_none();
        let runs_scripts = transaction.runs_scripts() || refusal.is_none() && self.uses_library_variables(transaction);
        if data
            && leads
            && self.limits.min_replicas.script_refusal().is_none()
            && (writes || mixed || stores_result || runs_scripts)
        {
            return self.propose_transaction(mixed, exchange);
        }
        self.run_transaction(reading, exchange)
    }

    /// Whether the transaction calls a function whose library has variables, which only evaluation keeps.
    fn uses_library_variables(&self, transaction: &Transaction) -> bool {
        let mut ranges = ArgumentRanges::default();
        const READ_ONLY_CALL: ScriptCommand =
            ScriptCommand::Run(ScriptRun { by: ScriptName::Function, is_read_only: true });
        let mut calls =
            transaction.proposed().filter(|(spec, _)| matches!(spec.handler, Handler::Script(READ_ONLY_CALL)));
        calls.any(|(_, raw)| {
            let name = stored(raw, &mut ranges).get(1).unwrap_or_default();
            self.may_evaluate()
                && self
                    .replica
                    .shard
                    .applied
                    .functions()
                    .libraries
                    .function(name)
                    .is_some_and(|(library, _)| library.has_variables)
        })
    }

    fn may_evaluate(&self) -> bool {
        self.replica.leads()
            && self.replica.shard.refusal().is_none()
            && self.replica.shard.formats.allows(shard::EFFECTS_FORMAT)
    }

    /// Runs EXEC while replies are outstanding: stages the transaction behind the earlier commands, or waits for them.
    pub(super) fn exec_behind_writes(&mut self, exchange: &mut Exchange) -> Next {
        self.check_queued();
        match self.multi.queued().filter(|transaction| self.may_join_staged(transaction, exchange)) {
            Some(transaction) => self.propose_transaction(transaction.data_count() < transaction.len(), exchange),
            None => Next::Replies,
        }
    }

    /// Whether the transaction fits behind the staged commands, and [`Self::exec`] would stage it without an error.
    fn may_join_staged(&self, transaction: &Transaction, exchange: &Exchange) -> bool {
        let has_scripts = transaction.any(|queued| matches!(queued.spec.handler, Handler::Script(_)));
        let allows_scripts = || {
            self.replica.shard.formats.allows(self.login.scripts_format())
                && (!self.client.is_backend() || self.login.user().is_unrestricted())
        };
        exchange.forward_queue.is_empty()
            && exchange.staged.has_capacity(transaction.bytes())
            && (transaction.writes() || transaction.runs_scripts())
            && self.may_pipeline(transaction)
            && self.multi.watched().is_empty()
            && (!has_scripts || allows_scripts())
            && !self.scripts.awaits_formats(&self.node, &self.replica, &self.login)
            && self.replica.leads()
            && self.replica.shard.refusal().is_none()
            && self.limits.min_replicas.script_refusal().is_none()
    }

    /// Stages the whole transaction so that it goes into a single log entry.
    fn propose_transaction(&mut self, mixed: bool, exchange: &mut Exchange) -> Next {
        let (mut transaction, watched) = self.multi.take_with_watches();
        if !self.client.is_backend() {
            transaction.put_log_forms(&self.context.fieldsets);
        }
        if transaction.bytes() > COMMAND_BYTES_MAX {
            exchange.reply.error(TOO_LARGE);
            return Next::Command;
        }
        if transaction.any(|queued| queued.is_about_data() && matches!(queued.spec.handler, Handler::Script(_)))
            && !self.replica.shard.formats.allows(self.login.scripts_format())
        {
            exchange.reply.error(SCRIPTS_NOT_YET);
            return Next::Command;
        }
        let shortage = self.limits.memory.shortage(&self.replica, transaction.bytes());
        let count = u32::try_from(transaction.data_count()).expect("bounded by COMMAND_BYTES_MAX");
        exchange.staged.is_tracked |= self.tracking.tracks_reads_of(&transaction);
        self.record.audit.defer_transaction(&self.node, &self.client, &self.login, &transaction, exchange.staged.len());
        exchange.staged.transaction(&watched, count);
        self.limits.memory.maybe_require_evaluation(&mut exchange.staged);
        let databases = self.context.open_databases();
        transaction.each_about_data(self.context.database(), databases, |queued, database| {
            let database = u8::try_from(database).expect("there are 16 databases");
            let raw = transaction.raw(queued);
            match queued.spec.handler {
                Handler::Script(_) => {
                    let with_rules = self.login.with_rules(&self.replica, queued.spec, raw);
                    let raw = with_rules.as_deref().unwrap_or(raw);
                    exchange.staged.transaction_script(database, raw, with_rules.is_some(), shortage);
                }
                _ => exchange.staged.transaction_command(database, raw),
            }
        });
        // Behind other commands the choice is already made, even if a monitor or a subscriber has come since.
        if exchange.staged.len() > 1 || self.may_pipeline(&transaction) {
            exchange.hold_transaction(transaction);
            return Next::Command;
        }
        // Monitors are shown the commands once it is known that they have run.
        // The proxy merges the replies for its own client.
        match !self.client.is_backend() && (mixed || self.node.notifier.monitors.is_any()) {
            true => Next::Deferred(Deferred::Transaction { transaction: Box::new(transaction), replies: None }),
            false => Next::Command,
        }
    }

    /// Runs a transaction that needs no entry: it only reads, or has no commands on data.
    fn run_transaction(&mut self, reading: &mut ReadAccess<'_>, exchange: &mut Exchange) -> Next {
        if let Some(why) = exchange.denied.take() {
            self.multi.end();
            exchange.reply.error(why);
            return Next::Command;
        }
        let replica = Arc::clone(&self.replica);
        let right = reading.right(|| self.node.control.holds_lease(&replica));
        let data = self.multi.queued().is_some_and(Transaction::is_about_data);
        if let ReadRight::Unconfirmed(obstacle) = right
            && (data || !self.multi.watched().is_empty())
        {
            return Next::ReadBarrier(obstacle);
        }
        if reading.is_busy() {
            return Next::Busy;
        }
        let slot = self.multi.queued().and_then(|transaction| transaction.slot);
        if slot.is_some_and(|slot| !reading.data().fence.serves(slot))
            && self.routing.waits_for_fence(&self.node, &self.client)
        {
            return Next::Leader;
        }
        self.routing.record_admitted();
        let (wall_ms, seed) = (reading.wall_ms, reading.seed());
        // Hold the read lock from the check of the watched keys until the last read.
        let keyspace = reading.take_data();
        let scope = self.script_scope(&keyspace, right);
        if let Some(keys) = scope.transactions.and_then(|locks| self.multi.blocked_by(locks)) {
            return Next::Locked(Box::new(keys));
        }
        let (transaction, watched) = self.multi.take_with_watches();
        let recorder = read_recorder(&self.node, &self.client, self.tracking.tracks_reads_of(&transaction));
        if is_fenced_out(&self.client, &keyspace.fence, &transaction, &watched) {
            self.client.route().write_not_run(NOT_SERVED, &mut exchange.reply);
            return Next::Command;
        }
        let now_ms = right.now_ms(keyspace.clock_ms(), wall_ms);
        if !watched.iter().all(|condition| is_unchanged(&keyspace, condition, now_ms, wall_ms)) {
            exchange.reply.null_array();
            return Next::Command;
        }
        let clocks = Context::of_read(0, now_ms, wall_ms, seed);
        let outcome = self.read_queued(&transaction, (&keyspace, scope), &clocks, &recorder, exchange);
        drop(keyspace);
        let (mut data, published) = match outcome {
            Ok(outcome) => outcome,
            Err(stop) => return self.repeat_transaction(stop, (transaction, watched), exchange),
        };
        self.node.notifier.send_misses(recorder.take_missed());
        let next = publish_all(&self.subscriptions, &published);
        if data.has_overflowed() {
            exchange.reply.overflow();
            data = Reply::new(data.protocol());
            data.error(shard::REPLY_DROPPED);
        }
        let is_complete = transaction.data_count() == transaction.len() && !self.node.notifier.monitors.is_any();
        if is_complete || self.client.is_backend() {
            exchange.reply.raw(data.as_bytes());
            return next;
        }
        Next::Deferred(Deferred::Transaction { transaction: Box::new(transaction), replies: Some(data.into_bytes()) })
    }

    /// Runs the commands of a read-only transaction, with the times and the seed of `first`. Returns the array of their
    /// replies, and the messages that scripts have published.
    fn read_queued(
        &self,
        transaction: &Transaction,
        (keyspace, scope): (&Data, ScriptScope<'_>),
        first: &Context,
        recorder: &ReadRecorder,
        exchange: &mut Exchange,
    ) -> Result<(Reply, Vec<PubSubMessage>), ReadStop> {
        let mut data = self.node.stats.memory.new_reply(exchange.reply.protocol());
        data.set_limit(exchange.reply.room());
        data.set_bound_start(Some(data.mark()));
        data.array(transaction.data_count());
        let (mut ranges, mut number, mut published) = (ArgumentRanges::default(), 0, Vec::new());
        let mut stop = None;
        let may_evaluate = scope.transactions.is_some() && self.may_evaluate();
        transaction.each_about_data(self.context.database(), self.context.open_databases(), |queued, database| {
            if stop.is_some() {
                return;
            }
            number += 1;
            let mut context = Context::of_read(database, first.now_ms, first.wall_ms, first.seed ^ number);
            context.limit_memory(self.replica.shard.limits.working_bytes_max());
            let arguments = stored(transaction.raw(queued), &mut ranges);
            let mark = data.mark();
            match queued.spec.handler {
                Handler::Script(_) => {
                    let called = (queued.spec, arguments, recorder.on_read.clone());
                    match self.read_queued_script(called, (keyspace, scope), &context, &mut data) {
                        Ok(messages) => published.extend(messages),
                        Err(obstacle) => stop = Some(ReadStop::Obstacle(obstacle)),
                    }
                }
                _ => {
                    if !may_evaluate || queued.spec.is_query() {
                        commands::run_read(queued.spec, keyspace, arguments, &context, &mut data);
                    } else if !commands::try_brief_read(queued.spec, keyspace, arguments, &mut context, &mut data) {
                        stop = Some(ReadStop::Slow);
                        return;
                    }
                    recorder.on_read.iter().for_each(|on_read| on_read(queued.spec, arguments, &context));
                }
            }
            exchange.count_keys(&context);
            self.record.stats.count(&self.node, queued.spec, arguments, None, data.since(mark));
            self.audit_queued_command(queued.spec, arguments, data.since(mark));
        });
        stop.map_or(Ok((data, published)), Err)
    }

    /// Handles a read-only transaction that has stopped. Its replies are dropped.
    fn repeat_transaction(
        &mut self,
        stop: ReadStop,
        (transaction, watched): (Transaction, Vec<Precondition>),
        exchange: &mut Exchange,
    ) -> Next {
        if let ReadStop::Obstacle(Obstacle::OtherShard) = stop {
            return self.reply_with_marker(Marker::Coordinate, true, exchange);
        }
        let mixed = transaction.data_count() < transaction.len();
        self.multi.put_back(transaction);
        self.multi.add_watched(watched);
        if let ReadStop::Obstacle(Obstacle::Locked(keys)) = stop {
            return Next::Locked(Box::new(keys));
        }
        self.limits.memory.require_evaluation();
        self.propose_transaction(mixed, exchange)
    }
}

/// Why a read-only transaction has not run to its end.
enum ReadStop {
    /// A script needs a key that is not available.
    Obstacle(Obstacle),
    /// A command is too slow for an I/O thread, so the shard's apply thread must evaluate the transaction.
    Slow,
}

/// Whether the shard's fence refuses the transaction, because the shard does not serve its slot.
fn is_fenced_out(client: &Client, fence: &Fence, transaction: &Transaction, watched: &[Precondition]) -> bool {
    let mut ranges = ArgumentRanges::default();
    // A transaction of a backend connection may have keys in several slots.
    transaction.slot.is_some_and(|slot| !fence.serves(slot))
        || client.is_backend()
            && (transaction.proposed().any(|(spec, raw)| !fence.admits(spec, stored(raw, &mut ranges)))
                || watched.iter().any(|watched| !fence.serves(Slot::of_key(&watched.key))))
}

//! EXEC of a proxy client: forwards the queued commands on data as one transaction. The other commands run on this
//! node, once the forwarded ones have their replies.

use commands::{DatabaseUse, Flags, Handler, NodeCommand, Spec, sorts_by_keys_elsewhere};
use control::ShardMap;
use proxy::plan::{Destination, Part};
use proxy::queue::{Effect, ForwardQueue, QueuedTransaction};
use resp::{ArgumentRanges, Arguments, Reply};
use shard::{COMMAND_BYTES_MAX, NODE_OOM, TOO_LARGE};
use slot::Slot;

use super::effect_of;
use crate::session::transaction::Transaction;
use crate::session::transaction::queue::stored;
use crate::session::{Deferred, Exchange, Next, Session};

impl Session {
    /// Runs EXEC. `None`: the transaction has nothing to forward, and runs here.
    pub(super) fn forward_transaction(&mut self, exchange: &mut Exchange) -> Option<Next> {
        self.check_queued();
        let transaction = self.multi.queued()?;
        let is_watching = self.proxy.links.as_ref().is_some_and(|links| links.watch.is_some());
        let shard_map = self.shard_map();
        let has_effect = |spec| shard_map.as_ref().is_some_and(|map| effect_of(spec, map) != Effect::None);
        let writes = transaction.proposed().any(|(spec, _)| has_effect(spec));
        let is_pipelined = writes && !is_watching && self.may_pipeline(transaction);
        if exchange.must_wait() && (!is_pipelined || exchange.forward_queue.is_full()) {
            return Some(Next::Replies);
        }
        if transaction.has_failed() || !transaction.is_about_data() && !is_watching {
            self.proxy.forget_watch();
            return None;
        }
        let shard_map = shard_map?;
        let has_memory = match self.ask_to_forward(transaction.bytes(), exchange) {
            Err(Some(wait)) => return Some(wait),
            asked => asked.is_ok(),
        };
        let mut transaction = self.multi.take()?;
        transaction.put_log_forms(&self.context.fieldsets);
        exchange.commands += 1;
        let exec = commands::lookup(b"EXEC").expect("it has a row");
        self.profile.set_last_command(Some(exec));
        if !has_memory || transaction.bytes() > COMMAND_BYTES_MAX {
            self.proxy.forget_watch();
            exchange.reply.error(if has_memory { TOO_LARGE } else { NODE_OOM });
            return Some(Next::Command);
        }
        let runs_script = transaction.proposed().any(|(spec, _)| matches!(spec.handler, Handler::Script(_)));
        let needs_coordinator = !matches!(shard_map, ShardMap::Single(_)) && needs_coordinator(&transaction)
            || self.context.renames.differs_for_scripts() && transaction.runs_scripts()
            || self.tracking.remembers_keys() && runs_script;
        let links = self.proxy.links.as_mut()?;
        let (slots, watch) = (slots_of(&transaction), links.watch.take());
        let mut queued = QueuedTransaction { slots, watch, selects: false, runs_script, needs_coordinator };
        let to = match queued.destination(&shard_map, exchange.reply.protocol()) {
            Ok(to) => to,
            Err(reply) => {
                queued.watch.iter().for_each(|watch| links.unbind(watch));
                exchange.reply.raw(&reply);
                return Some(Next::Command);
            }
        };
        let part = self.transaction_part(&transaction, &mut queued, to);
        self.record.audit.defer_transaction(
            &self.node,
            &self.client,
            &self.login,
            &transaction,
            exchange.outstanding(),
        );
        exchange.forward_queue.push_transaction(exec, part, if writes { Effect::Stored } else { Effect::None }, queued);
        if self.tracking.tracks_reads_of(&transaction) {
            exchange.forward_queue.tracks_reads = true;
            let mut ranges = ArgumentRanges::default();
            transaction.proposed().for_each(|(spec, raw)| self.track_keys(spec, stored(raw, &mut ranges)));
        }
        if is_pipelined {
            exchange.hold_transaction(transaction);
            return Some(Next::Command);
        }
        Some(Next::Deferred(Deferred::Transaction { transaction: Box::new(transaction), replies: None }))
    }

    /// Answers a queued INFO, SLOWLOG, WAIT or WAITAOF of a proxy client by asking the leaders. `false`: the command needs
    /// no leader, and has no reply yet.
    pub(crate) async fn forward_queued(
        &mut self,
        spec: &'static Spec,
        arguments: Arguments<'_>,
        reply: &mut Reply,
    ) -> bool {
        let plan = match spec.handler {
            Handler::Node(NodeCommand::Wait | NodeCommand::WaitAof) => {
                Some(self.plan_wait(&without_waiting(arguments)))
            }
            _ => self.plan_statistics(spec, arguments),
        };
        let Some(plan) = plan else { return false };
        let mut queue = ForwardQueue::default();
        queue.push(spec, plan, Effect::None);
        let mut forwarder = self.begin_forwarding(queue, reply.protocol());
        forwarder.run(0, reply).await;
        self.proxy.end_forwarding(forwarder);
        true
    }

    /// Builds the commands from MULTI to EXEC. The backend's reply to EXEC has no element for a SELECT among them.
    fn transaction_part(&self, transaction: &Transaction, queued: &mut QueuedTransaction, to: Destination) -> Part {
        let (mut raw, mut replies) = (Vec::with_capacity(transaction.bytes() + 32), 2);
        resp::write_command(&mut raw, [&b"MULTI"[..]]);
        let (mut selected, databases) = (self.context.database(), self.context.open_databases());
        transaction.each_about_data(selected, databases, |command, database| {
            if std::mem::replace(&mut selected, database) != database {
                resp::write_command(&mut raw, [&b"SELECT"[..], database.to_string().as_bytes()]);
                (replies, queued.selects) = (replies + 1, true);
            }
            raw.extend_from_slice(transaction.raw(command));
            replies += 1;
        });
        resp::write_command(&mut raw, [&b"EXEC"[..]]);
        Part { raw, to, replies }
    }
}

/// Whether a transaction of a cluster runs across shards even if its keys are on one.
fn needs_coordinator(transaction: &Transaction) -> bool {
    let mut ranges = ArgumentRanges::default();
    transaction.is_about_all_keys()
        || transaction.proposed().any(|(spec, raw)| {
            spec.database_use == DatabaseUse::Swap
                || spec.is_query()
                || spec.flags.contains(Flags::KEY_PATTERNS)
                    && sorts_by_keys_elsewhere(spec, stored(raw, &mut ranges)).is_some()
        })
}

/// Rewrites WAIT or WAITAOF to ask for no replicas. As in Redis, they do not wait inside a transaction.
fn without_waiting(arguments: Arguments<'_>) -> Vec<u8> {
    let mut words: Vec<&[u8]> = arguments.iter().collect();
    if let [.., replicas, _timeout] = &mut words[..]
        && keyspace::parse_integer(replicas).is_some_and(|count| count > 0)
    {
        *replicas = b"0";
    }
    let mut raw = Vec::new();
    resp::write_command(&mut raw, words);
    raw
}

/// The slots of a transaction's keys.
fn slots_of(transaction: &Transaction) -> Vec<Slot> {
    let (mut slots, mut ranges) = (Vec::new(), ArgumentRanges::default());
    for (spec, raw) in transaction.proposed() {
        let arguments = stored(raw, &mut ranges);
        let keys = spec.keys(arguments).into_iter().flatten().filter_map(|position| arguments.get(position));
        slots.extend(keys.map(Slot::of_key));
        slots.dedup();
    }
    slots
}

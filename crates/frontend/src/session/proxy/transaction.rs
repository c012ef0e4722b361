//! EXEC of a proxy client: forwards the queued commands on data as one transaction. The other commands run on this
//! node, once the forwarded ones have their replies.

use commands::{Handler, NodeCommand, Spec};
use control::ShardMap;
use resp::{ArgumentRanges, Arguments, Reply};
use shard::{COMMAND_BYTES_MAX, TOO_LARGE};
use slot::Slot;

use super::{ALL_KEYS_IN_TRANSACTION, effect_of};
use crate::proxy::plan::{self, Destination, Part};
use crate::proxy::queue::{Effect, ForwardQueue, QueuedTransaction};
use crate::session::transaction::Transaction;
use crate::session::transaction::queue::stored;
use crate::session::{Deferred, Exchange, Next, Session};

impl Session {
    /// Runs EXEC. `None`: the transaction has nothing to forward, and runs here.
    pub(super) fn forward_transaction(&mut self, exchange: &mut Exchange) -> Option<Next> {
        if exchange.must_wait() {
            return Some(Next::Replies);
        }
        self.check_queued();
        let transaction = self.multi.queued()?;
        let is_watching = self.proxy.links.as_ref().is_some_and(|links| links.watch.is_some());
        if transaction.has_failed() || !transaction.is_about_data() && !is_watching {
            self.proxy.forget_watch();
            return None;
        }
        let shard_map = self.shard_map()?;
        let mut transaction = self.multi.take()?;
        transaction.put_log_forms(&self.context.fieldsets);
        exchange.commands += 1;
        let exec = commands::lookup(b"EXEC").expect("it has a row");
        self.profile.set_last_command(Some(exec));
        if let Some(why) = refusal(&transaction, &shard_map) {
            self.proxy.forget_watch();
            exchange.reply.error(why);
            return Some(Next::Command);
        }
        let links = self.proxy.links.as_mut()?;
        let mut queued = QueuedTransaction { slots: slots_of(&transaction), watch: links.watch.take(), selects: false };
        if let Some(reply) = queued.obstacle(&shard_map, exchange.reply.protocol()) {
            queued.watch.iter().for_each(|watch| links.unbind(watch));
            exchange.reply.raw(&reply);
            return Some(Next::Command);
        }
        let part = self.transaction_part(&transaction, &mut queued, &shard_map);
        let writes = transaction.proposed().any(|(spec, _)| effect_of(spec) != Effect::None);
        exchange.forward_queue.push_transaction(exec, part, if writes { Effect::Stored } else { Effect::None }, queued);
        if self.tracking.tracks_reads_of(&transaction) {
            let mut ranges = ArgumentRanges::default();
            transaction.proposed().for_each(|(spec, raw)| self.track_keys(spec, stored(raw, &mut ranges)));
        }
        Some(Next::Deferred(Deferred::Transaction { transaction: Box::new(transaction), replies: None }))
    }

    /// Answers a queued INFO, WAIT or WAITAOF of a proxy client by asking the leaders. `false`: the command needs no
    /// leader, and has no reply yet.
    pub(crate) async fn forward_queued(
        &mut self,
        spec: &'static Spec,
        arguments: Arguments<'_>,
        reply: &mut Reply,
    ) -> bool {
        let plan = match spec.handler {
            Handler::Node(NodeCommand::Info) => self.plan_info(arguments),
            Handler::Node(NodeCommand::Wait | NodeCommand::WaitAof) => {
                Some(self.plan_wait(&without_waiting(arguments)))
            }
            _ => None,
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
    fn transaction_part(
        &self,
        transaction: &Transaction,
        queued: &mut QueuedTransaction,
        shard_map: &ShardMap,
    ) -> Part {
        let (mut raw, mut replies) = (Vec::with_capacity(transaction.bytes() + 32), 2);
        resp::write_command(&mut raw, [&b"MULTI"[..]]);
        let (mut selected, databases) = (self.context.database(), self.node.config.current().database_count());
        transaction.each_about_data(selected, databases, |command, database| {
            if std::mem::replace(&mut selected, database) != database {
                resp::write_command(&mut raw, [&b"SELECT"[..], database.to_string().as_bytes()]);
                (replies, queued.selects) = (replies + 1, true);
            }
            raw.extend_from_slice(transaction.raw(command));
            replies += 1;
        });
        resp::write_command(&mut raw, [&b"EXEC"[..]]);
        let to = match (&queued.watch, queued.slots.first()) {
            (Some(watch), _) => Destination::Shard(watch.shard),
            (None, Some(slot)) => Destination::Slot(*slot),
            (None, None) => plan::anywhere(shard_map),
        };
        Part { raw, to, replies }
    }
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

/// Why a transaction cannot be forwarded, whatever its keys are.
fn refusal(transaction: &Transaction, shard_map: &ShardMap) -> Option<&'static str> {
    if transaction.is_about_all_keys() && shard_map.shards().len() > 1 {
        return Some(ALL_KEYS_IN_TRANSACTION);
    }
    (transaction.bytes() > COMMAND_BYTES_MAX).then_some(TOO_LARGE)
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

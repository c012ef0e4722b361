//! The reply to EXEC: runs the queued commands that are not about data, and puts their replies among the others.

use commands::{Handler, Spec};
use raft::Clock;
use resp::{ArgumentRanges, Arguments};

use crate::invalidations::StaleKeys;
use crate::routing::node_facts::Facts;
use crate::session::record::stats::passed_ns;
use crate::session::rejection::{UNCONFIRMED, UNDECIDED};
use crate::session::replication::replica_of::replica_of;
use crate::session::scripts::subcommands::script_status;
use crate::session::server::cluster::{begin_meeting, write_shards};
use crate::session::server::config::config_set_by_leader;
use crate::session::server::finish_sleep;
use crate::session::transaction::Transaction;
use crate::session::transaction::queue::stored;
use crate::session::{ClusterWork, Deferred, Exchange, Next, Session};

impl Session {
    /// Writes the reply to EXEC. `replies` is the array that apply has returned for the commands on data. The other
    /// commands run now, and their replies are inserted at their positions.
    pub(crate) async fn merge_replies(&mut self, transaction: &Transaction, replies: &[u8], exchange: &mut Exchange) {
        let header = replies.iter().position(|&byte| byte == b'\n').map_or(0, |end| end + 1);
        // The commands on data have run even if their replies were dropped, so the other commands must run too.
        let is_dropped = replies.trim_ascii_end().strip_prefix(b"-") == Some(shard::REPLY_DROPPED.as_bytes());
        if !is_dropped && !replies.starts_with(b"*") || replies.starts_with(b"*-1") {
            // The transaction did not run, because a watched key has changed, or its outcome is unknown.
            return exchange.reply.raw(replies);
        }
        exchange.write_unmuted(|reply| self.subscriptions.take_messages(reply));
        exchange.reply.reserve(replies.len() + transaction.bytes());
        exchange.reply.array(transaction.len());
        self.multi.set_running(Some(transaction));
        let (mut at, mut ranges) = (header, ArgumentRanges::default());
        for (position, &queued) in transaction.commands.iter().enumerate() {
            if let Some(why) = transaction.refusal_at(position) {
                exchange.reply.error(why);
            } else if queued.is_about_data() {
                at = if is_dropped { 0 } else { at };
                let end = resp::skip_value(replies, at).expect("apply wrote one reply for each command of the entry");
                exchange.reply.raw(&replies[at..end]);
                at = end;
                self.record.monitor.show_stored(
                    &self.node,
                    &self.client,
                    &self.context,
                    queued.spec,
                    transaction.raw(queued),
                );
            } else {
                let arguments = stored(transaction.raw(queued), &mut ranges);
                self.run_queued(queued.spec, arguments, exchange).await;
            }
        }
        self.multi.set_running(None);
        // The commands on data have run before CLIENT TRACKING, so nothing has tracked their keys.
        if self.tracking.is_on() && transaction.is_about_data() && transaction.changes_tracking() {
            self.node.notifier.tracking.invalidate_reply(&self.client, StaleKeys::Everything);
        }
        self.tracking.forget_caching_choice(&self.multi, self.profile.last_command());
    }

    /// Runs a transaction that has CLUSTER commands and no commands on data. All its topology changes go into one log
    /// entry.
    pub(crate) async fn run_cluster_transaction(&mut self, transaction: &Transaction, exchange: &mut Exchange) {
        let (mut replies, mut changes, mut ranges) = (Vec::new(), Vec::new(), ArgumentRanges::default());
        self.multi.set_running(Some(transaction));
        for (position, &queued) in transaction.commands.iter().enumerate() {
            let arguments = stored(transaction.raw(queued), &mut ranges);
            let mut side_exchange = Exchange::default();
            side_exchange.reply.set_protocol(exchange.reply.protocol());
            if let Some(why) = transaction.refusal_at(position) {
                side_exchange.reply.error(why);
                replies.push(Ok(side_exchange.reply.into_bytes()));
                continue;
            }
            if let Handler::Cluster(command) = &queued.spec.handler
                && self.needs_topology_barrier(*command, arguments)
                && !self.pass_topology_barrier().await
            {
                side_exchange.reply.error(UNCONFIRMED);
            } else if let Handler::Cluster(command) = &queued.spec.handler
                && let Next::Deferred(Deferred::Cluster(ClusterWork::Propose { changes: proposed, answer })) =
                    self.cluster_command(*command, arguments, &mut side_exchange.reply).await
            {
                changes.push(proposed);
                replies.push(Err(answer));
                continue;
            }
            if side_exchange.reply.is_empty() {
                self.run_queued(queued.spec, arguments, &mut side_exchange).await;
            }
            replies.push(Ok(side_exchange.reply.into_bytes()));
        }
        self.multi.set_running(None);
        let decisions = if changes.is_empty() {
            Ok(Vec::new())
        } else {
            control::change_topology_by(&self.node.control, &changes).await
        };
        let mut decisions = decisions.map(Vec::into_iter);
        exchange.reply.array(replies.len());
        for (reply, &queued) in replies.into_iter().zip(&transaction.commands) {
            let (mark, is_decided) = (exchange.reply.mark(), reply.is_err());
            match (reply, &mut decisions) {
                (Ok(bytes), _) => exchange.reply.raw(&bytes),
                (Err(answer), Ok(decisions)) => {
                    let decision = decisions.next().expect("one for each command that changes something");
                    answer.write(decision.as_deref().map_err(|refusal| *refusal), &mut exchange.reply);
                }
                (Err(_), Err(_)) => exchange.reply.error(UNDECIDED),
            }
            if is_decided {
                let arguments = stored(transaction.raw(queued), &mut ranges);
                self.audit_queued_command(queued.spec, arguments, exchange.reply.since(mark));
            }
        }
    }

    /// Runs one queued command that is not about data, and counts it.
    async fn run_queued(&mut self, spec: &'static Spec, arguments: Arguments<'_>, exchange: &mut Exchange) {
        let (mark, start_ns) = (exchange.reply.mark(), self.node.clock.monotonic_ns());
        self.answer_queued(spec, arguments, exchange).await;
        self.record.stats.count(
            &self.node,
            spec,
            arguments,
            Some(passed_ns(&self.node, start_ns)),
            exchange.reply.since(mark),
        );
        self.audit_queued_command(spec, arguments, exchange.reply.since(mark));
        self.show(spec, arguments);
    }

    async fn answer_queued(&mut self, spec: &'static Spec, arguments: Arguments<'_>, exchange: &mut Exchange) {
        if self.proxy.is_proxy_client() && Box::pin(self.forward_queued(spec, arguments, &mut exchange.reply)).await {
            return;
        }
        let next = match &spec.handler {
            Handler::Session(command) => self.session_command_queued(*command, arguments, &mut exchange.reply),
            Handler::Node(command) => self.node_command(*command, arguments, &mut exchange.reply),
            Handler::Cluster(command) => {
                if self.needs_topology_barrier(*command, arguments) && !self.pass_topology_barrier().await {
                    return exchange.reply.error(UNCONFIRMED);
                }
                self.cluster_command(*command, arguments, &mut exchange.reply).await
            }
            Handler::Script(command) => {
                let reads_data = matches!(command, commands::ScriptCommand::Exists | commands::ScriptCommand::Show);
                let _data = if reads_data { Some(self.replica.shard.data.read().await) } else { None };
                script_status(&self.node, &self.client, &self.replica, *command, arguments, &mut exchange.reply)
            }
            Handler::Read(_) | Handler::Write(_) | Handler::Container => unreachable!("not queued as such"),
        };
        match next {
            Next::Command => (),
            Next::Deferred(Deferred::Sleep(time)) => finish_sleep(&self.replica, time, &mut exchange.reply).await,
            Next::Deferred(Deferred::Subscribe) => self.until_subscribed().await,
            Next::Deferred(Deferred::Publish) => self.until_published().await,
            // As in Redis, WAIT does not wait inside a transaction: it replies with the current count.
            Next::Deferred(Deferred::Wait(call)) => {
                self.replication.count_now(&self.node, &self.replica, call, &mut exchange.reply)
            }
            Next::Deferred(Deferred::Follow(source)) => {
                Box::pin(replica_of(&self.node, &self.replica, source, false, &mut exchange.reply)).await;
            }
            Next::Deferred(Deferred::Config(plan)) if plan.shard().is_empty() => {
                config_set_by_leader(&self.node, &self.replica, &plan, &mut exchange.reply).await;
            }
            Next::Deferred(Deferred::ConfigChange(change)) => change.finish(&self.node, &mut exchange.reply).await,
            Next::Deferred(Deferred::Unblock(_)) => exchange.reply.integer(0),
            Next::Deferred(Deferred::Users(change)) => self.finish_user_change(&change, &mut exchange.reply).await,
            Next::Deferred(Deferred::Cluster(ClusterWork::Shards)) => {
                write_shards(&self.routing, &Facts::of(&self.node.control), &mut exchange.reply)
            }
            Next::Deferred(Deferred::Cluster(ClusterWork::Meet(meet))) => {
                begin_meeting(&self.node, meet, &mut exchange.reply)
            }
            _ => {
                let name = spec.name.to_ascii_lowercase();
                exchange.reply.error(format!("ERR Command '{name}' not allowed inside a transaction"));
            }
        }
    }
}

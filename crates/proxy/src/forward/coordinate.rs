//! Hands a command or a MULTI to the coordinator of transactions across shards.

use std::sync::atomic::Ordering;

use adapters::DOWN;
use bytes::Bytes;
use raft::Clock;
use resp::{ArgumentRanges, Arguments, parse_stored};
use shard::{ExecutedCommand, UNCERTAIN};

use super::Forwarder;
use crate::group::Head;
use crate::host::ProxyClient;
use crate::node::ProxyNode;
use crate::queue::error;
use crate::transaction::coordinator::Coordinator;
use crate::transaction::execute::Executed;
use crate::transaction::sender::StepSender;
use crate::transaction::{Stop, TrackingClient, Work, blocking};

const TOO_MANY_CONFLICTS: &str =
    "TRYAGAIN a transaction across shards has met conflicts for 60 seconds: nothing was changed";

/// How a transaction has ended.
pub(super) enum Coordinated {
    /// With this reply.
    Reply(Bytes),
    /// Without an effect, and with this reply.
    Refused(Bytes),
    /// Without an effect, and with this error of the proxy, because a shard is unavailable.
    Unavailable(Bytes),
    /// With this error of the proxy, because the outcome is unknown.
    Uncertain(Bytes),
    /// Without an effect, because a shard has a member whose version knows no transactions.
    Unsupported,
}

impl Forwarder {
    /// Runs a command or a MULTI as a transaction across shards.
    pub(super) async fn coordinate(&mut self, work: Work<'_>) -> Coordinated {
        let result = match self.as_member(&work) {
            Some((kind, member)) => self.run_in_line(kind, member, work).await,
            None => self.run_alone(work, None).await,
        };
        match result {
            Ok(reply) => Coordinated::Reply(reply),
            Err(Stop::Refused(reply) | Stop::Killed(_, reply)) => Coordinated::Refused(reply),
            Err(Stop::Unsupported) => Coordinated::Unsupported,
            Err(Stop::Unavailable(cause)) => Coordinated::Unavailable(cause.unwrap_or_else(|| error(DOWN))),
            Err(
                Stop::Conflict
                | Stop::NeedsAllKeys
                | Stop::LateShard
                | Stop::NeedsMemory
                | Stop::Paused
                | Stop::Mispredicted
                | Stop::BlockedClient,
            ) => Coordinated::Refused(error(TOO_MANY_CONFLICTS)),
            Err(Stop::Uncertain) => {
                self.node.request_ids.uncertain.fetch_add(1, Ordering::Relaxed);
                Coordinated::Uncertain(error(UNCERTAIN))
            }
        }
    }

    /// Runs the client's own work. If the client is the `head` of a line, the next group begins after the commit.
    pub(super) async fn run_alone(&mut self, mut work: Work<'_>, head: Option<Head>) -> Result<Bytes, Stop> {
        let (node, client_context, address) = (&*self.node, &self.client_context, self.client.address());
        let sender =
            StepSender { node, links: &mut self.links, client_context, address, timeout: self.timeout, replies: None };
        let mut coordinator = Coordinator::new(sender, self.client.id(), self.caller.clone());
        let tracks_reads = self.forward_queue.tracks_reads;
        let is_tracking = self.is_tracking || tracks_reads;
        coordinator.tracking_client = is_tracking.then(|| TrackingClient { id: self.client.id(), tracks_reads });
        coordinator.has_waited = self.has_waited;
        coordinator.pops = self.pops;
        let result = match (&mut work, &self.ending) {
            (Work::Command(raw), Some(ending)) => {
                blocking::run(&mut coordinator, raw.clone(), self.is_resent, ending.clone()).await
            }
            (work, _) => coordinator.run(work).await,
        };
        report(node, &*self.client, std::mem::take(&mut coordinator.executed)).await;
        drop(head);
        coordinator.await_woken().await;
        if let (Work::Command(raw), false, true) = (&work, coordinator.spans_shards, result.is_ok()) {
            self.links.spanning_scripts.remove(raw);
        }
        result
    }
}

/// Counts the commands of a committed transaction, shows those of its scripts to monitors, and publishes their messages.
/// Returns whether there were any messages.
pub(super) async fn report(node: &ProxyNode, client: &dyn ProxyClient, executed: Executed) -> bool {
    let count = |client_id, spec, arguments: Arguments<'_>, nanoseconds, reply: &[u8]| {
        let position = commands::row_number(spec);
        let ran = ExecutedCommand { position, spec, arguments, nanoseconds, reply, client: client_id };
        node.stats.count(client.tally(), &ran, || node.clock.wall_ms());
    };
    let mut published = Vec::new();
    for (client_id, mut script) in executed.scripts {
        script.report(&node.stats);
        script.calls.for_each(|call| count(client_id, call.spec, call.arguments, None, call.error));
        client.show_script_calls(&script.calls);
        published.append(&mut script.published);
    }
    let mut ranges = ArgumentRanges::default();
    for command in executed.commands {
        let arguments = parse_stored(&command.raw, &mut ranges).expect("the command has run");
        if let Ok(spec) = commands::resolve(arguments) {
            count(command.client, spec, arguments, Some(command.nanoseconds), &command.reply);
        }
    }
    executed.crossings.iter().for_each(|keys| node.stats.hot_keys.record_crossing(keys, node.clock.wall_ms()));
    client.publish(&published).await;
    !published.is_empty()
}

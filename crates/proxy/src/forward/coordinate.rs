//! Hands a command or a MULTI to the coordinator of transactions across shards.

use std::sync::atomic::Ordering;

use adapters::DOWN;
use bytes::Bytes;
use shard::UNCERTAIN;

use super::Forwarder;
use crate::queue::error;
use crate::transaction::coordinator::Coordinator;
use crate::transaction::sender::StepSender;
use crate::transaction::{Stop, Work, blocking};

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
    pub(super) async fn coordinate(&mut self, mut work: Work<'_>) -> Coordinated {
        let (node, client_context, address) = (&*self.node, &self.client_context, self.client.address());
        let sender =
            StepSender { node, links: &mut self.links, client_context, address, timeout: self.timeout, replies: None };
        let mut coordinator = Coordinator::new(sender, self.client.id(), self.caller.clone());
        (coordinator.tracks_reads, coordinator.has_waited) = (self.forward_queue.tracks_reads, self.has_waited);
        let result = match (&mut work, &self.ending) {
            (Work::Command(raw), Some(ending)) => blocking::run(&mut coordinator, raw.clone(), ending.clone()).await,
            (work, _) => coordinator.run(work).await,
        };
        let published = std::mem::take(&mut coordinator.published);
        let spans_shards = coordinator.spans_shards;
        self.client.publish(&published).await;
        coordinator.await_woken().await;
        match result {
            Ok(reply) => {
                if let (Work::Command(raw), false) = (&work, spans_shards) {
                    self.links.spanning_scripts.remove(raw);
                }
                Coordinated::Reply(reply)
            }
            Err(Stop::Refused(reply)) => Coordinated::Refused(reply),
            Err(Stop::Unsupported) => Coordinated::Unsupported,
            Err(Stop::Unavailable(cause)) => Coordinated::Unavailable(cause.unwrap_or_else(|| error(DOWN))),
            Err(Stop::Conflict | Stop::NeedsAllKeys | Stop::LateShard | Stop::NeedsMemory) => {
                Coordinated::Refused(error(TOO_MANY_CONFLICTS))
            }
            Err(Stop::Uncertain) => {
                self.node.request_ids.uncertain.fetch_add(1, Ordering::Relaxed);
                Coordinated::Uncertain(error(UNCERTAIN))
            }
        }
    }
}

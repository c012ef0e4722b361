//! The connection of a proxy client: forwards its commands to the leaders of their shards, and collects the replies.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use commands::Spec;
use platform::DynStream;
use proxy::forward::Forwarder;
use resp::Reply;
use shard::{HUNG_UP, UnblockReason};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use super::Connection;
use super::blocked::ShownAsBlocked;
use crate::client::registry::{WaitsOn, end_once};

/// How long a pop that is under way may take to answer a client that has closed its side.
const POP_GRACE: Duration = Duration::from_millis(500);

impl Connection {
    /// Forwards the queued commands to the leaders of their shards, and appends the replies.
    pub(super) async fn forward(&mut self) {
        let forward_queue = std::mem::take(&mut self.exchange.forward_queue);
        let mut forwarder = self.session.begin_forwarding(forward_queue, self.exchange.reply.protocol());
        forwarder.reply_bytes_max = self.forwarded_bytes_max();
        let start = self.exchange.reply.len();
        forwarder.run(self.session.context.next_seed(), &mut self.exchange.reply).await;
        self.end_forwarding(forwarder, start);
    }

    /// The limit at which forwarding stops. A client without replies is not closed, so all its commands must run.
    fn forwarded_bytes_max(&self) -> Option<usize> {
        (!self.exchange.is_muted()).then(|| self.reply_bytes_max())
    }

    /// Takes the client's state back from a forwarder, whose replies begin at offset `start`.
    fn end_forwarding(&mut self, forwarder: Forwarder, start: usize) {
        self.record_outcome(start, forwarder.has_failed);
        if forwarder.has_dropped_reply {
            self.exchange.record_dropped_reply();
        }
        self.session.proxy.has_waited = forwarder.has_failed;
        self.session.proxy.end_forwarding(forwarder);
    }

    /// Forwards a blocking command, which may wait forever. `false`: the connection has to close.
    ///
    /// If the client closes its side, the command is unblocked and not dropped: one that does not block gets its reply,
    /// and the commands behind it run. But a pop is not sent any more, because nobody may be there to take the element.
    pub(super) async fn forward_blocking(&mut self, spec: &'static Spec, stream: &mut DynStream) -> bool {
        let forward_queue = std::mem::take(&mut self.exchange.forward_queue);
        let protocol = self.exchange.reply.protocol();
        let mut forwarder = self.session.begin_forwarding(forward_queue, protocol);
        let (ending, ended) = watch::channel(None);
        forwarder.ending = Some(ended);
        forwarder.pops = spec.is_write();
        // The parts of a query may be much larger than its reply.
        forwarder.reply_bytes_max = self.forwarded_bytes_max().filter(|_| !spec.is_query());
        let ending = Arc::new(ending);
        let waits_on = WaitsOn::Copies(Arc::clone(&ending));
        let blocked = ShownAsBlocked::new(&self.session.client, &self.io.node.clients, waits_on, spec.name);
        let (mailbox, mut reply) = (Rc::clone(&self.mailbox), Reply::new(protocol));
        let mut left_at = None;
        let is_answered = {
            let running = forwarder.run(0, &mut reply);
            tokio::pin!(running);
            loop {
                let until = left_at.filter(|_| spec.is_write()).map(|at| at + POP_GRACE);
                let input = mailbox.unless_closed(async {
                    tokio::select! {
                        biased;
                        () = &mut running => Ok(true),
                        () = async { sleep_until(until.expect("the branch is enabled")).await }, if until.is_some() => Ok(false),
                        read = self.read_some(stream), if left_at.is_none() => Err(read),
                    }
                });
                match input.await {
                    Some(Ok(is_answered)) => break is_answered,
                    Some(Err(Ok(true))) => (),
                    Some(Err(read)) if self.is_hangup(&read) => {
                        left_at = Some(Instant::now());
                        end_once(&ending, UnblockReason::ClientGone);
                    }
                    Some(Err(_)) | None => break false,
                }
            }
        };
        let has_left = left_at.is_some() || self.session.client.is_killed();
        if !is_answered || has_left && is_unblocked_error(reply.as_bytes()) {
            // Dropping the forwarder ends the command.
            drop(forwarder);
            if spec.is_write() && self.session.client.kill_if_hung_up() {
                self.exchange.reply.error(HUNG_UP);
                // The client may still read.
                let _ = self.flush(stream).await;
            }
            return false;
        }
        drop(blocked);
        self.session.audit_deferred_reply(reply.as_bytes());
        let start = self.exchange.reply.len();
        self.exchange.reply.raw(reply.as_bytes());
        self.end_forwarding(forwarder, start);
        true
    }
}

fn is_unblocked_error(reply: &[u8]) -> bool {
    reply.starts_with(b"-UNBLOCKED ")
}

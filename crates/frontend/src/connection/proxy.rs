//! The connection of a proxy client: forwards its commands to the leaders of their shards, and collects the replies.

use std::rc::Rc;
use std::sync::Arc;

use commands::Spec;
use platform::DynStream;
use proxy::forward::Forwarder;
use resp::Reply;
use shard::{UNBLOCKED, UnblockReason};
use tokio::sync::watch;

use super::Connection;
use super::blocked::ShownAsBlocked;
use crate::client::registry::{WaitsOn, end_once};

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
    /// and the commands behind it run.
    pub(super) async fn forward_blocking(&mut self, spec: &'static Spec, stream: &mut DynStream) -> bool {
        let forward_queue = std::mem::take(&mut self.exchange.forward_queue);
        let protocol = self.exchange.reply.protocol();
        let mut forwarder = self.session.begin_forwarding(forward_queue, protocol);
        let (ending, ended) = watch::channel(None);
        forwarder.ending = Some(ended);
        // The parts of a query may be much larger than its reply.
        forwarder.reply_bytes_max = self.forwarded_bytes_max().filter(|_| !spec.is_query());
        let ending = Arc::new(ending);
        let waits_on = WaitsOn::Copies(Arc::clone(&ending));
        let blocked = ShownAsBlocked::new(&self.session.client, &self.io.node.clients, waits_on, spec.name);
        let (mailbox, mut reply) = (Rc::clone(&self.mailbox), Reply::new(protocol));
        let mut has_left = false;
        {
            let running = forwarder.run(0, &mut reply);
            tokio::pin!(running);
            loop {
                let input = mailbox.unless_closed(async {
                    tokio::select! {
                        biased;
                        () = &mut running => None,
                        read = self.read_some(stream), if !has_left => Some(read),
                    }
                });
                match input.await {
                    Some(None) => break,
                    Some(Some(Ok(true))) => (),
                    Some(Some(read)) if self.is_hangup(&read) => {
                        has_left = true;
                        end_once(&ending, UnblockReason::ClientGone);
                    }
                    // Dropping the forwarder ends the command.
                    Some(Some(_)) | None => return false,
                }
            }
        }
        if has_left && is_unblocked_error(reply.as_bytes()) {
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
    reply.strip_prefix(b"-").is_some_and(|line| line.starts_with(UNBLOCKED.as_bytes()))
}

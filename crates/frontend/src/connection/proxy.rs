//! The connection of a proxy client: forwards its commands to the leaders of their shards, and collects the replies.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use commands::Spec;
use platform::DynStream;
use proxy::forward::Forwarder;
use resp::Reply;
use shard::{HUNG_UP, UnblockReason, is_unblock_reply};
use tokio::sync::watch;
use tokio::time::timeout;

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
        let command = forwarder.forward_queue.blocking_command().map(Bytes::copy_from_slice);
        *self.session.client.blocking.forwarded.lock() = command.map(|raw| (self.session.context.database_byte(), raw));
        let mut reply = Reply::new(protocol);
        let running = forwarder.run(0, &mut reply);
        let is_answered = self.await_forwarded(running, spec.is_write(), &ending, stream).await;
        let has_left = *ending.borrow() == Some(UnblockReason::ClientGone) || self.session.client.is_killed();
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
        if !is_unblock_reply(reply.as_bytes()) {
            // A CLIENT UNBLOCK that waits for the outcome has come too late.
            ending.send_replace(None);
        }
        self.session.audit_deferred_reply(reply.as_bytes());
        let start = self.exchange.reply.len();
        self.exchange.reply.raw(reply.as_bytes());
        self.end_forwarding(forwarder, start);
        if !reply.as_bytes().starts_with(b"-") {
            self.flush_if_killed(stream).await;
        }
        true
    }

    /// Waits for a forwarded command, and reads the client's input meanwhile. Unblocks the command if the client closes
    /// its side. Returns whether the command has a reply.
    async fn await_forwarded(
        &mut self,
        running: impl Future<Output = ()>,
        pops: bool,
        ending: &watch::Sender<Option<UnblockReason>>,
        stream: &mut DynStream,
    ) -> bool {
        let mailbox = Rc::clone(&self.mailbox);
        tokio::pin!(running);
        let answered = async {
            loop {
                let read = tokio::select! {
                    biased;
                    () = &mut running => return true,
                    read = self.read_some(stream) => read,
                };
                match read {
                    Ok(true) => (),
                    _ if self.is_hangup(&read) => break,
                    _ => return false,
                }
            }
            end_once(ending, UnblockReason::ClientGone);
            if pops {
                return timeout(POP_GRACE, &mut running).await.is_ok();
            }
            (&mut running).await;
            true
        };
        if let Some(is_answered) = mailbox.unless_closed(answered).await {
            return is_answered;
        }
        // A client that another one has killed still gets an element that is on its way.
        let client = &self.session.client;
        end_once(ending, UnblockReason::ClientGone);
        pops && client.is_killed() && !client.kill_if_hung_up() && timeout(POP_GRACE, running).await.is_ok()
    }
}

fn is_unblocked_error(reply: &[u8]) -> bool {
    reply.starts_with(b"-UNBLOCKED ")
}

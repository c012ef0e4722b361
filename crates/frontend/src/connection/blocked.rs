//! The connection of a blocked client: its command waits for a key, or for replicas to acknowledge its writes (WAIT,
//! WAITAOF).
//!
//! BLPOP goes into a log entry like any write, and pops an element if there is one. If there is none, apply adds the
//! command to the replica's table of blocked commands in the same step. When a batch is sealed, the leader checks the
//! client's permissions again, and places the command directly behind the write that may serve it. So no other command
//! can take the element first. If a key gets an element in another way, such as SWAPDB, the command runs in the next
//! entry. XREAD only reads: apply runs it when its stream has changed.
//!
//! The reply to a blocked command always comes through the mailbox. If the timeout passes or the client leaves, the
//! connection only tells the shard to end the wait. Input that arrives meanwhile is read, so that a closed connection is
//! noticed, and its commands run afterwards. The sealer also asks the system whether the client has left, because this
//! thread may notice a close only after another one has read a later push.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use platform::DynStream;
use resp::Mark;
use shard::{BlockingRead, DEMOTED, Shard, UNBLOCKED, UnblockOutcome, UnblockReason, is_unblock_reply};
use tokio::sync::watch;

use super::Connection;
use crate::client::mailbox::Event;
use crate::client::registry::{Client, Clients, WaitsOn, end_once};
use crate::error_reply::{ErrorKind, first_unavailable};
use crate::replication::step_down::disconnects_clients;
use crate::replication::wait::{CopyCounter, Count, WaitCall};
use crate::session::{BlockingCommand, NO_APPENDONLY, invalidate_reply, write_count};

/// A guard that makes CLIENT LIST and INFO show the client as blocked until it is dropped.
pub(super) struct ShownAsBlocked {
    client: Arc<Client>,
    clients: Arc<Clients>,
}

impl ShownAsBlocked {
    pub(super) fn new(
        client: &Arc<Client>,
        clients: &Arc<Clients>,
        waits_on: impl Into<Option<WaitsOn>>,
        command: &'static str,
    ) -> Self {
        *client.blocking.waits_on.lock() = waits_on.into();
        let mut summary = client.summary.lock();
        (summary.waits, summary.last_command) = (true, command);
        drop(summary);
        // A backend connection is not counted: the node that accepted the proxy client counts that client.
        clients.waiting.fetch_add(u64::from(client.backend_context.is_none()), Ordering::Relaxed);
        Self { client: Arc::clone(client), clients: Arc::clone(clients) }
    }
}

impl Drop for ShownAsBlocked {
    fn drop(&mut self) {
        *self.client.blocking.waits_on.lock() = None;
        *self.client.blocking.forwarded.lock() = None;
        self.client.summary.lock().waits = false;
        self.clients.waiting.fetch_sub(u64::from(self.client.backend_context.is_none()), Ordering::Relaxed);
    }
}

/// What can happen while a connection is blocked in WAIT or WAITAOF.
enum WaitEvent {
    /// The wait is over; the command gets this error, if there is one.
    Over(Option<&'static str>),
    /// The client has sent something (`true`), or the connection has to close (`false`).
    Input(bool),
}

impl Connection {
    /// Runs a blocking command. `false`: the connection has to close.
    pub(super) async fn run_blocking(&mut self, command: BlockingCommand, stream: &mut DynStream) -> bool {
        // Earlier replies are written first, unless this command's own reply is to be dropped (CLIENT REPLY SKIP).
        if !self.exchange.is_muted_once() && self.flush(stream).await.is_err() {
            return false;
        }
        let (shard, begin) = (Arc::clone(&self.session.replica.shard), self.exchange.reply.mark());
        let BlockingCommand { spec, timeout, reads, claim: _claim } = command;
        if spec.is_write() {
            self.session.client.watch_for_hangup(stream);
        }
        if !self.exchange.forward_queue.is_empty() {
            return Box::pin(self.forward_blocking(spec, stream)).await;
        }
        let (mut is_counted, mut untracked) = (reads.is_none(), None);
        let raw_read = reads.as_ref().map(|reads| reads.raw.clone());
        match reads {
            None => self.submit().await,
            Some(mut reads) => {
                untracked = reads.untracked.take();
                let (route, protocol) = (self.route, self.exchange.reply.protocol());
                let reading =
                    BlockingRead { route, protocol, database: reads.database, raw: reads.raw, stale: reads.stale };
                self.mailbox.expect_one();
                self.session.replica.machine.read_or_block(reading).await;
            }
        }
        let mut is_blocked = self.mailbox.is_blocked().await;
        while let Some(returned) = self.mailbox.take_returned() {
            Box::pin(self.submit_again(*returned)).await;
            is_blocked = self.mailbox.is_blocked().await;
        }
        self.claim = None;
        if is_blocked {
            let waits_on = WaitsOn::Key(Arc::clone(&shard));
            let _blocked = ShownAsBlocked::new(&self.session.client, &self.io.node.clients, waits_on, spec.name);
            if !self.while_blocked(&shard, timeout, stream).await {
                return false;
            }
            // If the wait ended without data (a timeout, for example), the command did not run again, so apply has not
            // counted it in the statistics.
            is_counted &= !self.mailbox.holds(is_unblock_reply);
        }
        if commands::may_serve_blocked(spec) {
            self.await_woken().await;
        }
        let mark = self.exchange.reply.mark();
        self.take_replies();
        let reply = self.exchange.reply.since(mark);
        let has_data = !reply.starts_with(b"-") && !commands::is_null(reply);
        if let Some(error) = raw_read.filter(|_| has_data).and_then(|raw| self.session.revoked(spec, &raw)) {
            self.exchange.reply.rollback(mark);
            self.exchange.reply.error(error);
        }
        self.session.audit_deferred_reply(self.exchange.reply.since(begin));
        untracked.into_iter().for_each(|stale| invalidate_reply(&self.io.node, &self.session.client, stale));
        if ErrorKind::of(self.exchange.reply.since(mark)) == Some(ErrorKind::NoPermission) {
            // As in Valkey, a command that its user may no longer run counts as rejected, and not as called.
            self.session.record.stats.count_refusal(&self.io.node, Some(spec), self.exchange.reply.since(mark));
        } else if !is_counted {
            self.session.record.stats.count_waited(&self.io.node, spec, self.exchange.reply.since(mark));
        }
        if has_data {
            self.flush_if_killed(stream).await;
            return true;
        }
        if self.hides_failover(begin) {
            self.exchange.reply.rollback(begin);
            return false;
        }
        ErrorKind::of(self.exchange.reply.since(mark)) != Some(ErrorKind::Demoted)
            || self.stays_open_after_demotion(stream).await
    }

    /// Writes the reply to a pop whose client was killed afterwards. The element would be lost otherwise.
    pub(super) async fn flush_if_killed(&mut self, stream: &mut DynStream) {
        if self.session.client.is_killed() {
            let _ = self.flush(stream).await;
        }
    }

    /// Whether the connection closes in place of the reply at `mark`, which says that this node is no working master.
    /// With Redis Sentinel a blocked client only loses its connection, and a worker of Celery exits at such an error.
    fn hides_failover(&self, mark: Mark) -> bool {
        let reply = self.exchange.reply.since(mark);
        let is_unavailable = || first_unavailable(reply, &[]) == Some(0);
        ErrorKind::of(reply).is_some_and(|kind| kind == ErrorKind::Demoted || is_unavailable())
            && !self.session.client.is_backend()
            && (self.settings.disconnect_when_unavailable || disconnects_clients(&self.io.node))
    }

    /// Whether the connection stays open after a wait that ended because the replica no longer leads. As in Valkey, the
    /// connection closes, so that the client searches for the leader. In a cluster it stays open, and the next command
    /// is redirected.
    async fn stays_open_after_demotion(&mut self, stream: &mut DynStream) -> bool {
        self.io.node.control.cluster().is_some() || {
            // Send the error, in case the client still reads.
            let _ = self.flush(stream).await;
            false
        }
    }

    /// Waits until the blocked command has its reply. `false`: the client has gone.
    async fn while_blocked(&mut self, shard: &Arc<Shard>, timeout: Option<Duration>, stream: &mut DynStream) -> bool {
        let mailbox = std::rc::Rc::clone(&self.mailbox);
        let client = self.session.client.id;
        let time_is_up = async {
            match timeout {
                Some(timeout) => tokio::time::sleep(timeout).await,
                None => std::future::pending().await,
            }
        };
        tokio::pin!(time_is_up);
        let mut is_up = false;
        loop {
            let event = mailbox.answered_or(async {
                tokio::select! {
                    biased;
                    () = &mut time_is_up, if !is_up => None,
                    read = self.read_some(stream) => Some(read),
                }
            });
            match event.await {
                Event::Answered => return true,
                Event::Input(None) => {
                    is_up = true;
                    shard.withdraw(client, UnblockReason::Timeout);
                }
                Event::Input(Some(Ok(true))) => (),
                Event::Input(Some(_)) => {
                    shard.withdraw(client, UnblockReason::ClientGone);
                    return false;
                }
                Event::Closed => {
                    let is_answered = shard.withdraw(client, UnblockReason::ClientGone) == UnblockOutcome::NotThere;
                    if is_answered {
                        mailbox.answered().await;
                    }
                    return is_answered;
                }
            }
        }
    }

    /// Runs WAIT or WAITAOF. `false`: the connection has to close.
    pub(super) async fn wait_for_copies(&mut self, call: WaitCall, stream: &mut DynStream) -> bool {
        let spec = commands::lookup(call.copies.command().as_bytes()).expect("it has a row");
        if self.route.is_backend {
            // The proxy client may have written through an earlier backend connection, or through an earlier leader.
            let replica = &self.session.replica;
            self.session.replication.record_written(replica, replica.shard.applied.index());
        }
        let answer = match self.session.replication.copy_counter(&self.io.node, &self.session.replica, call) {
            Err(why) => Err(why),
            Ok(counter) => {
                let count = counter.count();
                if counter.is_enough(count) {
                    Ok(count)
                } else {
                    if !self.exchange.is_muted_once() && self.flush(stream).await.is_err() {
                        return false;
                    }
                    match self.until_copied(&counter, call, spec.name, stream).await {
                        Some(answer) => answer,
                        None => return false,
                    }
                }
            }
        };
        let mark = self.exchange.reply.mark();
        match answer {
            Ok(count) => write_count(call.copies, count, &mut self.exchange.reply),
            Err(why) if !self.session.replica.leads() => self.route.write_not_run(why, &mut self.exchange.reply),
            Err(why) => self.exchange.reply.error(why),
        }
        self.session.audit_deferred_reply(self.exchange.reply.since(mark));
        self.session.record.stats.count_waited(&self.io.node, spec, self.exchange.reply.since(mark));
        ErrorKind::of(self.exchange.reply.since(mark)) != Some(ErrorKind::Demoted)
            || self.stays_open_after_demotion(stream).await
    }

    /// Waits until enough replicas have the client's writes, the timeout passes, or another client ends the wait.
    /// `None`: the connection has to close.
    async fn until_copied(
        &mut self,
        counter: &CopyCounter,
        call: WaitCall,
        command: &'static str,
        stream: &mut DynStream,
    ) -> Option<Result<Count, &'static str>> {
        let (ending, mut ended) = watch::channel(None);
        let ending = Arc::new(ending);
        let waits_on = WaitsOn::Copies(Arc::clone(&ending));
        let _blocked = ShownAsBlocked::new(&self.session.client, &self.io.node.clients, waits_on, command);
        let mailbox = std::rc::Rc::clone(&self.mailbox);
        let enough = async {
            match call.timeout {
                // A timeout is not an error: the reply says how many replicas have the writes.
                Some(timeout) => tokio::time::timeout(timeout, counter.enough()).await.unwrap_or(Ok(())),
                None => counter.enough().await,
            }
        };
        tokio::pin!(enough);
        let mut appendonly = self.io.node.persistence.watch_appendonly();
        let failure = loop {
            let event = mailbox.unless_closed(async {
                tokio::select! {
                    biased;
                    _ = appendonly.wait_for(|on| !on), if call.needs_log() => WaitEvent::Over(Some(NO_APPENDONLY)),
                    done = &mut enough => WaitEvent::Over(done.err().map(|_| DEMOTED)),
                    _ = ended.wait_for(Option::is_some) => WaitEvent::Over(None),
                    read = self.read_some(stream) => WaitEvent::Input(matches!(read, Ok(true))),
                }
            });
            match event.await {
                Some(WaitEvent::Over(failure)) => break failure,
                Some(WaitEvent::Input(true)) => (),
                Some(WaitEvent::Input(false)) | None => return None,
            }
        };
        // If CLIENT UNBLOCK has ended the wait, it has already reported success to its own client. So the unblock wins
        // over anything else that happened at the same moment.
        let is_mine = end_once(&ending, UnblockReason::Timeout);
        let is_unblocked = !is_mine && *ended.borrow() == Some(UnblockReason::Error);
        Some(match failure.filter(|_| is_mine) {
            _ if is_unblocked => Err(UNBLOCKED),
            Some(why) => Err(why),
            None => Ok(counter.count()),
        })
    }
}

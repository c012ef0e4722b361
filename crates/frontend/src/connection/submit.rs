//! Adds the staged commands to the shard's open batch, and waits for their replies.

use std::rc::Rc;
use std::sync::Arc;

use raft::Clock;
use resp::Mark;
use shard::{AddOutcome, DiskReservation, LARGE_BYTES, Replica, Returned, Shard, WriteRefusal};

use super::locks::wait_for_turn;
use super::{Connection, SHARD_TIMEOUT};
use crate::error_reply::first_unavailable;
use crate::session::Exchange;

impl Connection {
    /// Submits what is staged, and waits for all outstanding replies.
    pub(super) async fn await_replies(&mut self) {
        let mark = self.exchange.reply.mark();
        let _expected = DiskReservation::new(&self.session.replica.shard, self.exchange.staged.item_bytes());
        // A woken client may need the keys that a transaction still locks. So its coordinator waits, after the last
        // step.
        let awaits_woken = !self.exchange.staged.is_empty() && !self.exchange.staged.is_step();
        if !self.exchange.staged.is_empty() {
            self.submit().await;
        }
        while self.mailbox.is_waiting() {
            self.mailbox.answered().await;
            self.take_replies();
            if let Some(returned) = self.mailbox.take_returned() {
                Box::pin(self.submit_again(*returned)).await;
            }
        }
        self.claim = None;
        if awaits_woken {
            self.await_woken().await;
        }
        if !self.exchange.forward_queue.is_empty() {
            Box::pin(self.forward()).await;
        }
        if self.session.client.is_backend() {
            self.session.proxy.inspect_replies(&self.io.node, &self.session.client, self.exchange.reply.since(mark));
        }
        self.session.audit_staged_replies(self.exchange.reply.since(mark));
        self.session.limits.memory.release();
        if !self.exchange.held.is_empty() {
            Box::pin(self.finish_held(mark)).await;
        }
    }

    /// Waits until the clients that are blocked on several shards have taken what this connection has written for them.
    pub(super) async fn await_woken(&self) {
        let waiters = &self.session.replica.shard.blocked.key_waiters;
        if waiters.is_any() {
            Box::pin(waiters.until_settled(self.route.client)).await;
        }
    }

    /// Finishes the held commands, and puts their replies among those that have arrived since `mark`.
    async fn finish_held(&mut self, mark: Mark) {
        let may_close = self.may_disconnect && !self.route.is_backend && !self.exchange.is_muted();
        let Exchange { reply, results, .. } = &mut self.exchange;
        let start = reply.len() - reply.since(mark).len();
        let replies = reply.take();
        let (earlier, arrived) = replies.split_at(start);
        reply.raw(earlier);
        let moved = results.extract_if(.., |range| range.start >= start);
        let moved: Vec<_> = moved.map(|range| range.start - start..range.end - start).collect();
        // With `disconnect-when-unavailable`, the commands behind an unavailable one must not run.
        let end = may_close.then(|| first_unavailable(arrived, &moved)).flatten().unwrap_or(arrived.len());
        self.session.finish_held(&arrived[..end], &mut self.exchange).await;
        self.record_outcome(start, false);
        self.exchange.reply.raw(&arrived[end..]);
    }

    /// Appends the replies that have arrived, and records their log index for WAIT.
    pub(super) fn take_replies(&mut self) {
        let start = self.exchange.reply.len();
        self.exchange.take_replies(&self.mailbox);
        // A backend connection passes the marker on to its proxy.
        if self.mailbox.take_overflow() && !self.route.is_backend {
            self.exchange.record_dropped_reply();
        }
        self.record_outcome(start, self.mailbox.take_failure());
        self.session.replication.record_written(&self.session.replica, self.mailbox.take_index());
    }

    /// Submits the commands that apply has returned because of a lock. The connection keeps its place in the lock queue
    /// until they are applied, because the keys that a script waits for may be undeclared.
    pub(super) async fn submit_again(&mut self, Returned { staged, locked }: Returned) {
        self.exchange.staged.take_back(staged);
        let replica = Arc::clone(&self.session.replica);
        let earlier = self.claim.take();
        if let Some(keys) = locked {
            let queue = &replica.shard.transactions.lock_queue;
            let claim = earlier.filter(|claim| claim.is_on(queue, &keys)).unwrap_or_else(|| queue.queue_write(keys));
            if !wait_for_turn(&self.io.node, &replica, &claim).await {
                return self.fail_staged(WriteRefusal::Locked).await;
            }
            self.claim = Some(claim);
        }
        self.submit().await;
    }

    /// Adds the staged commands to the shard's open batch. While the batch is full, waits as long as the log makes
    /// progress.
    pub(super) async fn submit(&mut self) {
        let (replica, mut claim) = (Arc::clone(&self.session.replica), None);
        self.exchange.staged.no_touch = self.session.context.is_no_touch();
        self.exchange.staged.reply_bytes_max =
            self.exchange.staged.reply_bytes_max.or_else(|| Some(self.reply_bytes_max()));
        loop {
            let keys = match self.add_staged(&replica).await {
                AddOutcome::Accepted => return self.mailbox.expect_one(),
                AddOutcome::Full => return self.fail_staged(WriteRefusal::NoReplicas).await,
                AddOutcome::Refused(why) => return self.fail_staged(why).await,
                AddOutcome::Locked(keys) => keys,
            };
            let claim = claim.get_or_insert_with(|| replica.shard.transactions.lock_queue.queue_write(keys));
            if !Box::pin(wait_for_turn(&self.io.node, &replica, claim)).await {
                return self.fail_staged(WriteRefusal::Locked).await;
            }
        }
    }

    /// Tries to add the staged commands. Returns [`AddOutcome::Full`] only if the log makes no progress.
    async fn add_staged(&mut self, replica: &Replica) -> AddOutcome {
        let (shard, is_large) = (&replica.shard, self.exchange.staged.item_bytes() >= LARGE_BYTES);
        if !is_large {
            // The usual case needs no timer.
            match self.try_add(shard) {
                AddOutcome::Full => (),
                outcome => return outcome,
            }
        }
        let io = Rc::clone(&self.io);
        let adding = async {
            loop {
                if is_large {
                    replica.wait_for_large_capacity().await;
                }
                let capacity_freed = shard.batches.capacity_freed.notified();
                tokio::pin!(capacity_freed);
                capacity_freed.as_mut().enable();
                match self.try_add(shard) {
                    AddOutcome::Full => capacity_freed.await,
                    outcome => return outcome,
                }
            }
        };
        tokio::pin!(adding);
        loop {
            match tokio::time::timeout(SHARD_TIMEOUT, &mut adding).await {
                Ok(outcome) => return outcome,
                // The log makes slow progress, so the batch will have space again.
                Err(_)
                    if shard.batches.may_free_capacity(io.node.clock.monotonic_ns()) && !shard.held_slots.is_any() => {}
                Err(_) => return AddOutcome::Full,
            }
        }
    }

    fn try_add(&mut self, shard: &Arc<Shard>) -> AddOutcome {
        self.io.group_commit.record_write(self.route.client, shard);
        shard.add_quietly(&mut self.exchange.staged, self.route, self.exchange.reply.protocol())
    }

    /// Replies to the staged commands that they have not run.
    async fn fail_staged(&mut self, why: WriteRefusal) {
        // The replies to earlier commands come first.
        self.mailbox.answered().await;
        self.take_replies();
        self.record_outcome(self.exchange.reply.len(), true);
        let Exchange { staged, reply, .. } = &mut self.exchange;
        staged.fail(|slot| self.session.replica.shard.role.write_not_applied(why, slot, self.route, reply));
    }
}

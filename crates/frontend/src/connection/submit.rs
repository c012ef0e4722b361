//! Adds the staged commands to the shard's open batch, and waits for their replies.

use std::sync::Arc;

use raft::Clock;
use shard::{AddOutcome, DiskReservation, LARGE_BYTES, WriteRefusal};

use super::{Connection, SHARD_TIMEOUT};
use crate::session::Exchange;

impl Connection {
    /// Submits what is staged, and waits for all outstanding replies.
    pub(super) async fn await_replies(&mut self) {
        let mark = self.exchange.reply.mark();
        let _expected = DiskReservation::new(&self.session.replica.shard, self.exchange.staged.item_bytes());
        if !self.exchange.staged.is_empty() {
            self.submit().await;
        }
        if self.mailbox.is_waiting() {
            self.mailbox.answered().await;
            self.take_replies();
        }
        if !self.exchange.forward_queue.is_empty() {
            Box::pin(self.forward()).await;
        }
        if self.session.client.is_backend() {
            self.session.proxy.stop_after_marker(self.exchange.reply.since(mark));
        }
        self.session.audit_staged_replies(self.exchange.reply.since(mark));
        self.session.limits.memory.release();
    }

    /// Appends the replies that have arrived, and records their log index for WAIT.
    pub(super) fn take_replies(&mut self) {
        let start = self.exchange.reply.len();
        self.exchange.take_replies(&self.mailbox);
        self.record_outcome(start, self.mailbox.take_failure());
        self.session.replication.record_written(&self.session.replica, self.mailbox.take_index());
    }

    /// Adds the staged commands to the shard's open batch. While the batch is full, waits as long as the log makes
    /// progress.
    pub(super) async fn submit(&mut self) {
        let replica = Arc::clone(&self.session.replica);
        let shard = Arc::clone(&replica.shard);
        let is_large = self.exchange.staged.item_bytes() >= LARGE_BYTES;
        self.exchange.staged.no_touch = self.session.context.is_no_touch();
        let refused = {
            let adding = async {
                loop {
                    if is_large {
                        replica.wait_for_large_capacity().await;
                    }
                    let capacity_freed = shard.capacity_freed.notified();
                    tokio::pin!(capacity_freed);
                    capacity_freed.as_mut().enable();
                    let protocol = self.exchange.reply.protocol();
                    match shard.add(&mut self.exchange.staged, self.route, protocol) {
                        AddOutcome::Accepted => {
                            self.mailbox.expect_one();
                            return None;
                        }
                        AddOutcome::Full => capacity_freed.await,
                        AddOutcome::Refused(why) => return Some(why),
                    }
                }
            };
            tokio::pin!(adding);
            loop {
                match tokio::time::timeout(SHARD_TIMEOUT, &mut adding).await {
                    Ok(refused) => break refused,
                    // The log makes slow progress, so the batch will have space again.
                    Err(_)
                        if shard.may_free_capacity(self.io.node.clock.monotonic_ns()) && !shard.held_slots.is_any() => {
                    }
                    Err(_) => break Some(WriteRefusal::NoReplicas),
                }
            }
        };
        if let Some(why) = refused {
            // The replies to earlier commands come first.
            self.mailbox.answered().await;
            self.take_replies();
            self.record_outcome(self.exchange.reply.len(), true);
            let Exchange { staged, reply, .. } = &mut self.exchange;
            staged.fail(|slot| shard.write_not_applied(why, slot, self.route, reply));
        }
    }
}

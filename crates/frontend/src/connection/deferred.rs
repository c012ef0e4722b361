//! Finishes the deferred commands that need the shard or the mailbox.

use std::rc::Rc;

use platform::DynStream;

use super::Connection;
use crate::routing::fan_out::FanOut;
use crate::session::{Deferred, config_set_by_leader};

impl Connection {
    /// Runs a deferred command: one that dispatch could not answer without awaiting something. `false`: the connection
    /// has to close. The futures are boxed, so that an idle connection does not hold their memory.
    pub(super) async fn run_deferred(&mut self, deferred: Deferred, stream: &mut DynStream) -> bool {
        match deferred {
            Deferred::Blocking(command) => Box::pin(self.run_blocking(*command, stream)).await,
            Deferred::Wait(call) => Box::pin(self.wait_for_copies(call, stream)).await,
            Deferred::Feed(call) => Box::pin(self.feed(&call, stream)).await,
            Deferred::Step(step) => Box::pin(self.run_step(*step, stream)).await,
            deferred => {
                let mark = self.exchange.reply.mark();
                Box::pin(self.finish(deferred)).await;
                self.session.audit_deferred_reply(self.exchange.reply.since(mark));
                self.session.count_finished(self.exchange.reply.since(mark));
                self.session.record_unlogged_replies(mark, &mut self.exchange);
                // A client that deletes its own user gets its reply first.
                if self.session.client.is_killed() {
                    let _ = self.flush(stream).await;
                }
                true
            }
        }
    }

    /// Finishes a deferred command that does not use the socket.
    async fn finish(&mut self, deferred: Deferred) {
        match deferred {
            Deferred::Transaction { transaction, replies } => {
                let replies = match replies {
                    Some(replies) => replies,
                    None => self.run_staged().await,
                };
                self.session.merge_replies(&transaction, &replies, &mut self.exchange).await;
            }
            Deferred::Config(plan)
                if plan.shard().is_empty()
                    || !self.session.replica.leads()
                    || !self.io.node.config.shard_edits().is_empty() =>
            {
                config_set_by_leader(&self.io.node, &self.session.replica, &plan, &mut self.exchange.reply).await;
            }
            Deferred::Config(plan) => {
                self.exchange.staged.settings(plan.named_of_shard());
                let replies = self.run_staged().await;
                if replies.starts_with(b"+") {
                    self.io.node.change_settings(&plan);
                }
                self.exchange.reply.raw(&replies);
            }
            Deferred::FanOut(fan_out) => {
                let reply = self.fan_out(*fan_out).await;
                self.exchange.reply.raw(&reply);
            }
            Deferred::Flush(fan_out) => {
                let reply = match fan_out {
                    Some(fan_out) => self.fan_out(*fan_out).await,
                    None => self.run_staged().await,
                };
                Box::pin(self.finish_flush(&reply)).await;
            }
            Deferred::IndexChange(raw) => Box::pin(self.change_indexes(&raw)).await,
            Deferred::Migrate(migration) => self.migrate(&migration).await,
            Deferred::Functions(request) => match request.load(&self.io.node, &self.session.replica).await {
                Ok(change) => self.change_functions(&change).await,
                Err(why) => self.exchange.reply.error(why),
            },
            Deferred::FailedLogin(delay) => {
                let mailbox = Rc::clone(&self.mailbox);
                let _ = mailbox.unless_closed(tokio::time::sleep(delay)).await;
            }
            other => self.session.finish(other, &mut self.exchange).await,
        }
    }

    /// Runs a command on each shard that this node leads, and returns the merged reply.
    async fn fan_out(&mut self, mut fan_out: FanOut) -> Vec<u8> {
        while let Some(replica) = fan_out.next() {
            self.session.replica = replica;
            fan_out.stage(&mut self.exchange.staged);
            let reply = self.run_staged().await;
            fan_out.answered(reply);
        }
        let mut reply = resp::Reply::new(self.exchange.reply.protocol());
        fan_out.write(&mut reply);
        reply.into_bytes()
    }

    /// Submits the staged commands, and returns their replies instead of sending them, so that the caller can build its
    /// own reply from them.
    pub(super) async fn run_staged(&mut self) -> Vec<u8> {
        let mut before = Vec::new();
        self.exchange.reply.swap(&mut before);
        self.await_replies().await;
        self.exchange.reply.swap(&mut before);
        before
    }
}

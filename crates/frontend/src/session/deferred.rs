//! Finishes the deferred commands that do not need the connection.

use super::replication::replica_of::replica_of;
use super::server::save::save;
use super::server::{finish_local_write, finish_shutdown, finish_sleep};
use super::{Deferred, Exchange, Session};

impl Session {
    /// Finishes those deferred commands that do not need the connection.
    pub(crate) async fn finish(&mut self, deferred: Deferred, exchange: &mut Exchange) {
        match deferred {
            Deferred::Sleep(time) => finish_sleep(&self.replica, time, &mut exchange.reply).await,
            Deferred::WriteLocally(write) => finish_local_write(&self.node, *write, &mut exchange.reply).await,
            Deferred::Save(begun) => match save(&self.node, &self.replica, begun).await {
                Ok(()) => exchange.reply.ok(),
                Err(why) => exchange.reply.error(format!("ERR {why}")),
            },
            Deferred::Follow(source) => {
                Box::pin(replica_of(&self.node, &self.replica, source, true, &mut exchange.reply)).await
            }
            Deferred::Shutdown { is_forced } => finish_shutdown(&self.node, &self.client, is_forced, exchange).await,
            Deferred::Users(change) => self.finish_user_change(&change, &mut exchange.reply).await,
            Deferred::ConfigChange(change) => change.finish(&self.node, &mut exchange.reply).await,
            Deferred::Unblock(unblock) => unblock.finish(&mut exchange.reply).await,
            Deferred::Cluster(work) => self.finish_cluster(work, exchange).await,
            Deferred::Script(slow) => self.finish_script(*slow, exchange).await,
            Deferred::Read(slow) => Box::pin(self.finish_slow_read(*slow, exchange)).await,
            Deferred::Query(slow) => self.finish_query(*slow, exchange).await,
            Deferred::ShardCopy(command, words) => {
                Box::pin(self.replication.shard_copy.finish(
                    &self.node,
                    &self.client,
                    command,
                    &words,
                    &mut exchange.reply,
                ))
                .await;
            }
            Deferred::Admin(command, request) => {
                Box::pin(self.finish_admin(command, &request, &mut exchange.reply)).await
            }
            Deferred::Modules(change) => Box::pin(self.change_modules(*change, &mut exchange.reply)).await,
            Deferred::Subscribe => self.until_subscribed().await,
            Deferred::Publish => self.until_published().await,
            Deferred::Config(_)
            | Deferred::Transaction { .. }
            | Deferred::FanOut(_)
            | Deferred::Migrate(_)
            | Deferred::Feed(_)
            | Deferred::Step(_)
            | Deferred::Functions(_)
            | Deferred::IndexChange(_)
            | Deferred::Flush(_)
            | Deferred::Blocking(_)
            | Deferred::FailedLogin(_)
            | Deferred::Wait(_) => unreachable!("the connection does these"),
        }
    }
}

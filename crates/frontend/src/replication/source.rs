//! REPLICAOF with a Redis or Valkey server as the source: copies its data, and then follows its changes. For a Cairn
//! server as the source, see `join.rs`.
//!
//! 1. The node connects to the source, and sends PING, AUTH, REPLCONF and `PSYNC id offset`.
//! 2. If the source replies `+FULLRESYNC`, an RDB file follows, which replaces the local data once it is complete. If
//!    the source replies `+CONTINUE`, only the stream follows, starting at this shard's offset.
//! 3. The commands of the stream become entries of the shard's log. Each entry records its position in the stream.
//! 4. The node reports its position to the source with `REPLCONF ACK`.
//!
//! The position in the stream is replicated state of the shard. So after a broken link, a restart or a leader change,
//! the node asks for exactly what is missing. The node acknowledges to the source only what is in the log. Clients
//! cannot write here, and keys expire when the source deletes them.
//!
//! Replication **halts** if a command cannot be applied or a full copy cannot be loaded. The node then closes the link,
//! acknowledges nothing more, and refuses to take over on `PSYNC ... FAILOVER`. `REPLICAOF host port` begins again with
//! a full copy, and `REPLICAOF NO ONE` keeps the data as it is.
//!
//! One thread runs the replication as long as there is a source. `source_link.rs` has the connection, and
//! `source_sync.rs` processes what arrives on it.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use config::Member;
use keyspace::DATABASE_COUNT;
use parking_lot::Mutex;
use raft::Clock;
use resp::ErrorLine;
use shard::{Import, NOREPLICAS, Stage};
use tokio::sync::watch;

use crate::persistence::field_ttls;
use crate::persistence::loader::Loader;
use crate::replication::following::{Progress, SCHEME, Source, address_of};
use crate::replication::source_sync::SyncError;
use crate::service::Service;

/// How often REPLICAOF NO ONE tries to propose the log entry that ends the replication.
const TRIES_MAX: usize = 5;
/// How long to wait before reconnecting to the source. The pause doubles with each interrupted full copy, because each
/// copy costs the source a fork.
const RETRY_AFTER: Duration = Duration::from_secs(1);
const RETRY_AFTER_MAX: Duration = Duration::from_secs(60);

/// How often a node checks whether it has gained or lost the leadership of a shard that follows a source.
const POLL_EVERY: Duration = Duration::from_millis(200);

impl Service {
    /// Runs REPLICAOF: starts to replicate from the server at `address`. Returns false if the node already does. If
    /// replication had halted, it restarts with a full copy.
    ///
    /// # Errors
    /// If the shard's log does not accept the change now, or no thread can be started.
    pub(crate) async fn replicate(self: &Arc<Self>, address: Member) -> Result<bool, ErrorLine> {
        // Validate the host, because INFO and the log show it.
        if !address.host.chars().all(crate::replication::feed_consumers::is_host_character) {
            return Err("ERR Invalid master host".into());
        }
        if self.halt_reason().is_some() {
            let begun = Loader::begin_staged_copy(Arc::clone(&self.control), format!("{SCHEME}{address}")).await;
            begun.map_err(ErrorLine::err)?;
            self.stop_following().await;
        }
        let is_new = self.follow(address.clone()).await?;
        self.config.adopt_source(Some(address));
        Ok(is_new)
    }

    /// Why replication from the source has halted; `None` if it has not. A halt in the stream is stored in the log, so
    /// every node of the shard knows it.
    pub(crate) fn halt_reason(&self) -> Option<String> {
        let local = self.replication.following.source().and_then(|source| source.halt.lock().clone());
        local.or_else(|| match self.control.home().shard.import()?.stage {
            Stage::Halted { reason, .. } => Some(reason),
            _ => None,
        })
    }

    /// Starts the thread that replicates from the server at `address`. Returns false if the node already replicates
    /// from that server.
    async fn follow(self: &Arc<Self>, address: Member) -> Result<bool, ErrorLine> {
        if self.replication.following.source().is_some_and(|source| source.address == address) {
            return Ok(false);
        }
        self.stop_following().await;
        let has_others = !self.control.stands_alone();
        if has_others && self.logged_source().as_ref() != Some(&address) {
            // Record the source in the shard's log BEFORE replying: the next leader has to know the source.
            let begun = Loader::begin_staged_copy(Arc::clone(&self.control), format!("{SCHEME}{address}")).await;
            begun.map_err(ErrorLine::err)?;
        }
        let (is_over, has_ended) = (watch::Sender::new(false), watch::Sender::new(false));
        let progress = Mutex::new(Progress { changed_ms: self.clock.wall_ms(), ..Progress::default() });
        let source = Arc::new(Source {
            address,
            progress,
            halt: Mutex::default(),
            link_error: Mutex::default(),
            is_over,
            has_ended,
        });
        *self.replication.following.source.lock() = Some(Arc::clone(&source));
        // Refuse writes BEFORE the reply: the full copy would replace whatever a client writes from now on.
        self.control.home().shard.follow_source(true);
        let service = Arc::clone(self);
        let work = move || -> std::pin::Pin<Box<dyn Future<Output = ()>>> {
            Box::pin(async move {
                service.follow_with_retries(&source).await;
                source.has_ended.send_replace(true);
            })
        };
        if let Err(why) = self.replication.following.threads.submit(Box::new(work)) {
            *self.replication.following.source.lock() = None;
            self.control.home().shard.follow_source(false);
            return Err(ErrorLine::err(why));
        }
        Ok(true)
    }

    /// Stops following the source, and keeps the data as it is.
    async fn stop_following(&self) {
        self.stop_following_in(self.control.home().leading_term.load(Ordering::Acquire)).await;
    }

    /// Like [`Self::stop_following`]. While the node leads in `term`, it does not resume by itself.
    async fn stop_following_in(&self, term: u64) {
        self.replication.following.decided_term.store(term, Ordering::Relaxed);
        let Some(source) = self.replication.following.source.lock().take() else { return };
        source.is_over.send_replace(true);
        // This cannot fail, because `source` owns the sender.
        let _ = source.has_ended.subscribe().wait_for(|has_ended| *has_ended).await;
    }

    /// Runs REPLICAOF NO ONE: stops the replication, and makes the shard a master again.
    ///
    /// # Errors
    /// If the shard's log does not accept the change now.
    pub(crate) async fn promote_to_master(&self) -> Result<(), ErrorLine> {
        self.stop_following().await;
        // Change the settings BEFORE writes are accepted: the server records the promotion then.
        self.config.adopt_source(None);
        self.control.home().shard.follow_source(false);
        // Retry, because an entry of the replication that is still in flight may be applied before the entry that ends
        // it.
        for _ in 0..TRIES_MAX {
            let Some(import) = self.control.home().shard.data.read().await.import.clone() else { return Ok(()) };
            let Some(loader) = Loader::resume(Arc::clone(&self.control)).await else { continue };
            if loader.finish().await.is_ok() {
                tracing::info!("MASTER MODE enabled: {}", describe_position(&import));
                return Ok(());
            }
        }
        Err(NOREPLICAS.into())
    }

    /// Takes over as the master on `PSYNC id offset FAILOVER`. The source has paused its writes until this server had
    /// all of them, and now becomes the replica. `gets_field_ttls` says whether the source can receive the TTLs of hash
    /// fields.
    ///
    /// # Errors
    /// The error reply, if the caller is not the source, or if the source cannot follow this server.
    pub(crate) async fn take_over(&self, id: &str, gets_field_ttls: bool) -> Result<(), ErrorLine> {
        let source = self.replication.following.source().ok_or("ERR PSYNC FAILOVER can't be sent to a master.")?;
        if let Some(reason) = self.halt_reason() {
            tracing::error!("the hand-over is refused, because replication has halted: {reason}");
            return Err(ErrorLine::err(format!("PSYNC FAILOVER is refused, because replication has halted: {reason}")));
        }
        if self.position_in(&source.address).await.is_none_or(|(known, ..)| known != id) {
            return Err("ERR PSYNC FAILOVER replid must match my replid.".into());
        }
        // Refuse if the source cannot load this server's RDB file. The source asks for a full copy next; without one it
        // stays a master, and there are two masters.
        let obstacle = if source.progress().major_version.is_some_and(|major| major < 7) {
            Some("Redis before 7.0 cannot load the files of Cairn, and would lose its data: use REPLICAOF NO ONE")
        } else {
            let home = self.control.home();
            let keyspace = &home.shard.data.read().await.keyspace;
            let has_field_ttls = (0..DATABASE_COUNT).any(|database| keyspace.expiring_hash_count(database) > 0);
            (has_field_ttls && !gets_field_ttls).then_some(field_ttls::UNSUPPORTED)
        };
        if let Some(why) = obstacle {
            tracing::error!("the hand-over is refused: {why}");
            return Err(ErrorLine::err(format!("PSYNC FAILOVER is refused: {why}")));
        }
        self.promote_to_master().await
    }

    /// Resumes replication at startup, from the server that `replicaof` names. `left_at` is set if this server has left
    /// a shard whose master was gone. It is the time of the last write that the server got from that shard.
    pub(crate) async fn resume_following(self: &Arc<Self>, left_at: Option<String>) {
        self.replication.following.left_at.lock().clone_from(&left_at);
        let Some(address) = self.config.current().replicaof.clone() else { return self.check_leadership().await };
        if self.control.is_peered() {
            tracing::info!(
                "replicaof has no effect any more: this server belongs to a shard, whose voters elect the master"
            );
        } else if left_at.is_some() {
            tracing::warn!("replicaof has no effect: REPLICAOF NO ONE has made this server its own master");
        } else if let Err(why) = self.follow(address).await {
            tracing::error!("the source of the data is not followed: {why}");
        }
    }

    /// Whenever this node leads the shard, replicates from the source recorded in the shard's log. Runs forever, except
    /// in a cluster, where it returns at once.
    pub(crate) async fn follow_while_leading(self: &Arc<Self>) {
        while self.control.cluster().is_none() {
            tokio::time::sleep(POLL_EVERY).await;
            self.check_leadership().await;
        }
    }

    async fn check_leadership(self: &Arc<Self>) {
        let home = self.control.home();
        if !home.leads() {
            // Name no term: the node may just have been elected, and has to follow the source then.
            self.stop_following_in(0).await;
            return home.shard.follow_source(false);
        }
        let is_new = self.replication.following.decided_term.load(Ordering::Relaxed)
            != home.leading_term.load(Ordering::Acquire);
        if is_new
            && let Some(address) = self.logged_source()
            && let Err(why) = self.follow(address).await
        {
            tracing::error!("the source of the data is not followed: {why}");
        }
    }

    /// The server from which the data comes, according to the shard's log.
    fn logged_source(&self) -> Option<Member> {
        self.control.home().shard.import().as_ref().and_then(address_of)
    }

    async fn follow_with_retries(self: &Arc<Self>, source: &Source) {
        let mut is_over = source.is_over.subscribe();
        let address = &source.address;
        loop {
            let outcome = tokio::select! {
                biased;
                _ = is_over.wait_for(|is_over| *is_over) => return,
                outcome = self.follow_once(source) => outcome,
            };
            source.update_progress(|progress| {
                progress.copying = None;
                if std::mem::take(&mut progress.is_up) {
                    progress.changed_ms = self.clock.wall_ms();
                }
            });
            match outcome {
                Ok(()) | Err(SyncError::Over) => return,
                Err(SyncError::Halted(reason)) => {
                    tracing::error!(
                        "replication from {address} has halted, and nothing more is acknowledged: {reason}. Remove the \
                         cause there, then send REPLICAOF {} {} for a new full copy",
                        address.host,
                        address.port
                    );
                    *source.halt.lock() = Some(shard::one_line(&reason));
                    return;
                }
                Err(SyncError::Link(why)) => {
                    tracing::warn!("the link to {address} is broken, and is tried again: {why}");
                    *source.link_error.lock() = Some(shard::one_line(&why.to_string()));
                }
            }
            tokio::select! {
                biased;
                _ = is_over.wait_for(|is_over| *is_over) => return,
                () = tokio::time::sleep(pause_after(source.progress().copies_begun)) => (),
            }
        }
    }

    /// Returns the shard's position in the replication stream of the server at `address`: the replication id, the
    /// offset and the selected database.
    pub(crate) async fn position_in(&self, address: &Member) -> Option<(String, u64, u8)> {
        let import = self.control.home().shard.data.read().await.import.clone()?;
        let is_same = address_of(&import).is_some_and(|source| source == *address);
        match import.stage {
            Stage::Following { replication_id, offset, database } if is_same => {
                Some((replication_id, offset, database))
            }
            _ => None,
        }
    }

    /// Whether the node replicates from another server (REPLICAOF).
    pub(crate) fn follows(&self) -> bool {
        self.replication.following.source().is_some() || self.logged_source().is_some()
    }
}

/// Computes the pause before the next connection attempt, after `broken_copies` interrupted full copies.
fn pause_after(broken_copies: u32) -> Duration {
    RETRY_AFTER.saturating_mul(2_u32.saturating_pow(broken_copies.saturating_sub(1))).min(RETRY_AFTER_MAX)
}

fn describe_position(import: &Import) -> String {
    match &import.stage {
        Stage::Following { replication_id, offset, .. } => {
            format!("the data is that of the source up to {replication_id}:{offset}")
        }
        Stage::Halted { offset, reason } => {
            format!("the data LACKS writes of the source behind offset {offset}, where replication halted: {reason}")
        }
        _ => "the data is as it was before, because the copy was not complete".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn broken_copies_are_repeated_less_and_less_often() {
        let seconds = [0, 1, 2, 3, 6, 7, u32::MAX].map(|count| pause_after(count).as_secs());
        assert_eq!(seconds, [1, 1, 2, 4, 32, 60, 60]);
    }
}

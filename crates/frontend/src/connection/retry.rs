//! The waits after which a command is dispatched again: for a read barrier, a leader, the end of a slow command, or the
//! negotiation of log entry formats.

use std::sync::Arc;
use std::time::Duration;

use raft::Clock;
use shard::{BUSY, MASTERDOWN};

use super::{Connection, SHARD_TIMEOUT};
use crate::error_reply::LOADING;
use crate::session::{Barrier, ReadObstacle, is_busy_for_long};

/// The pause before a leader retries a read barrier that has failed, perhaps because of a leader transfer.
const CONFIRM_AGAIN_AFTER: Duration = Duration::from_millis(5);

/// The pause before a follower asks again for a read point.
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(20);

const FOLLOWS_SOURCE: &str =
    "MASTERDOWN replica-reads is linearizable, but this server has not joined its master yet, or follows Redis";
const NO_COPY: &str = "LOADING This server has no data yet from the master that replicaof names";

/// A command that waits for a leader checks for one at least this often.
const LEADERLESS_POLL_EVERY: Duration = Duration::from_millis(250);

/// How often a waiting command checks whether its slot is still held for a change of the owning shard.
const SLOT_POLL_EVERY: Duration = Duration::from_millis(2);

/// How long the first script of a new shard waits until the shard's members have reported which entry formats they
/// read.
const FORMATS_TIMEOUT: Duration = Duration::from_secs(5);

/// How often a command that waits for the data checks `busy-reply-threshold`.
const BUSY_POLL_EVERY: Duration = Duration::from_millis(10);

/// How long a read waits while its replica loads a snapshot.
const LOADING_TIMEOUT: Duration = Duration::from_secs(1);

/// How often a waiting script checks the entry formats.
const SCRIPT_POLL_EVERY: Duration = Duration::from_millis(2);

/// Whether this replica may answer reads.
enum Confirmed {
    Yes,
    No,
    /// Another replica leads now: the command is routed again.
    Elsewhere,
}

impl Connection {
    /// Whether a follower needs a read point for this connection's reads.
    #[inline]
    pub(super) fn forbids_stale_reads(&self) -> bool {
        self.settings.replication.has_linearizable_reads || self.session.proxy.is_for_follower()
    }

    /// Waits until an obstacle to reading is gone, or denies the read.
    pub(super) async fn pass_read_barrier(&mut self, obstacle: ReadObstacle) {
        match obstacle {
            ReadObstacle::Differs => self.deny_read(shard::DIFFERS),
            ReadObstacle::FollowsSource if self.session.proxy.is_for_follower() => self.session.proxy.stop_request(),
            ReadObstacle::FollowsSource => self.exchange.denied = Some(FOLLOWS_SOURCE),
            ReadObstacle::NoCopy => self.deny_read(NO_COPY),
            // No write can be missing.
            ReadObstacle::NoReadPoint if self.has_no_shard() => self.exchange.barrier = Barrier::Confirmed,
            ReadObstacle::NoReadPoint => self.reach_read_point(false).await,
            ReadObstacle::UnconfirmedLeadership => Box::pin(self.confirm_leadership()).await,
            ReadObstacle::UnappliedEntries => {
                if Box::pin(self.session.replica.catch_up()).await {
                    self.exchange.barrier = Barrier::CaughtUp;
                }
            }
        }
    }

    /// A client gets the error. A proxy learns that the read has not run, and sends it elsewhere.
    fn deny_read(&mut self, error: &'static str) {
        match self.session.client.is_backend() {
            true => self.session.proxy.stop_request(),
            false => self.exchange.denied = Some(error),
        }
    }

    /// Whether the session's replica has no group, and is not about to open one.
    fn has_no_shard(&self) -> bool {
        let (control, replica) = (&self.io.node.control, &self.session.replica);
        let is_opening =
            || control.cluster().is_some() && control.replicas().iter().any(|held| Arc::ptr_eq(held, replica));
        replica.group().is_none() && !is_opening()
    }

    /// A leader without a lease confirms its leadership with its group. A follower that led until recently asks the
    /// leader for a read index. In a cluster, a read whose replica loses the leadership meanwhile is routed again.
    async fn confirm_leadership(&mut self) {
        let replica = Arc::clone(&self.session.replica);
        if self.io.node.control.holds_lease(&replica)
            && replica.leads()
            && tokio::time::timeout(SHARD_TIMEOUT, replica.apply_all_committed()).await.is_ok()
        {
            self.exchange.barrier = Barrier::Confirmed;
            return;
        }
        if !replica.leads() && !replica.shard.role.may_read_older_data() {
            // The role has changed, so the next dispatch finds another obstacle, or none.
            return;
        }
        let may_reroute = self.io.node.control.cluster().is_some() && replica.leads();
        // During FAILOVER, the next leader will be able to confirm the read in a moment.
        let fails_over = self.io.node.replication.failover.is_running();
        let node = &self.io.node;
        let confirming = async {
            while replica.leads() && replica.shard.is_past_deadline(node.clock.monotonic_ns()) {
                tokio::time::sleep(CONFIRM_AGAIN_AFTER).await;
            }
            loop {
                if replica
                    .confirm_reading(async |leader, group| control::ask_read_index(&node.control, leader, group).await)
                    .await
                {
                    return Confirmed::Yes;
                }
                match (may_reroute, replica.leads()) {
                    (false, _) if fails_over => tokio::time::sleep(CONFIRM_AGAIN_AFTER).await,
                    (false, _) => return Confirmed::No,
                    (true, false) => return Confirmed::Elsewhere,
                    (true, true) => tokio::time::sleep(CONFIRM_AGAIN_AFTER).await,
                }
            }
        };
        match tokio::time::timeout(SHARD_TIMEOUT, confirming).await.unwrap_or(Confirmed::No) {
            Confirmed::Yes => self.exchange.barrier = Barrier::Confirmed,
            Confirmed::Elsewhere => (),
            Confirmed::No => self.deny_read(if may_reroute { adapters::DOWN } else { MASTERDOWN }),
        }
    }

    /// Waits until this follower has every acknowledged write, or leads.
    pub(super) async fn reach_read_point(&mut self, advances_clock: bool) {
        if self.exchange.barrier == Barrier::TimedOut {
            self.exchange.denied = Some(MASTERDOWN);
            return;
        }
        let (replica, control) = (&self.session.replica, &self.io.node.control);
        let reaching = async {
            while !replica.leads() {
                let ask =
                    async |leader: &_, group: &_| control::ask_read_point(control, leader, group, advances_clock).await;
                match replica.reach_read_point(advances_clock, ask).await {
                    Some(point) => return Barrier::ReadPoint(point.time_ms),
                    None => tokio::time::sleep(ASK_AGAIN_AFTER).await,
                }
            }
            Barrier::Pending
        };
        match tokio::time::timeout(SHARD_TIMEOUT, reaching).await {
            Ok(barrier) => self.exchange.barrier = barrier,
            Err(_) if self.session.client.is_backend() => self.session.proxy.stop_request(),
            Err(_) => (self.exchange.barrier, self.exchange.denied) = (Barrier::TimedOut, Some(MASTERDOWN)),
        }
    }

    /// Waits until the view of the cluster changes, so that the command can be routed again. After the timeout the
    /// command gets an error.
    pub(super) async fn wait_for_leader(&mut self) {
        let Some(cluster) = self.io.node.control.cluster() else { return };
        let mut news = cluster.watch_routes();
        let timeout = self.session.routing.leader_timeout_left(self.io.node.clock.monotonic_ns());
        // The view has changed since the command was routed: no need to wait.
        if cluster.version() != self.session.routing.version() {
            return;
        }
        // Also check periodically: the view does not change when a hidden replica begins to lead, or when a shard's log
        // catches up with the view.
        let poll_every = if self.session.routing.waits_for_slot() { SLOT_POLL_EVERY } else { LEADERLESS_POLL_EVERY };
        let waiting = tokio::time::timeout(timeout.min(poll_every), news.changed()).await;
        if waiting.is_err() && timeout <= poll_every {
            self.session.routing.stop_waiting_for_leader();
        }
    }

    /// Waits until the shard's data can be read. If a script holds it, the command gets a BUSY error after
    /// `busy-reply-threshold`. If a large snapshot replaces it, the command gets a LOADING error.
    pub(super) async fn wait_for_data(&mut self) {
        self.await_replies().await;
        let shard = &self.session.replica.shard;
        let timeout_at = tokio::time::Instant::now() + LOADING_TIMEOUT;
        while !is_busy_for_long(&self.io.node, &self.session.replica) {
            if shard.data.read_within(BUSY_POLL_EVERY).await.is_some() {
                return;
            }
            if shard.data.is_loading_snapshot() && tokio::time::Instant::now() >= timeout_at {
                self.exchange.denied = Some(LOADING);
                return;
            }
        }
        self.exchange.denied = Some(BUSY);
    }

    /// Waits until all members of the shard can read log entries that contain scripts. The shard asks its members for
    /// their entry formats every two seconds.
    pub(super) async fn wait_for_formats(&mut self) {
        let shard = Arc::clone(&self.session.replica.shard);
        let format = self.session.login.scripts_format();
        let allowed = async {
            while !shard.formats.is_settled() || !shard.formats.allows(format) {
                tokio::time::sleep(SCRIPT_POLL_EVERY).await;
            }
        };
        let has_timed_out = tokio::time::timeout(FORMATS_TIMEOUT, allowed).await.is_err();
        self.session.scripts.record_formats_wait(has_timed_out);
    }
}

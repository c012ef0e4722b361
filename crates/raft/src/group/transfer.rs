//! Leader transfer: a leader hands its leadership to another voter (Raft dissertation, section 3.10).

use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::AsyncRuntime;
use openraft::async_runtime::watch::WatchReceiver;

use super::{Group, GroupError, refused, stopped};
use crate::bindings::runtime::SeededRuntime;
use crate::ids::ReplicaId;
use crate::lease::Lease;
use crate::protocol::network::ask_eligible;

impl Group {
    /// Transfers leadership to another voter, if that voter confirms that it can be elected. The caller must have
    /// stopped proposing. The leader first withdraws its lease. Then it waits up to the length of a lease until the
    /// target has the whole log. Only then does the transfer begin.
    ///
    /// # Errors
    /// `Refused` if the target is not another voter, does not answer, has just started or did not catch up. This
    /// replica then continues to lead, with its lease. `Unknown` if the transfer began but the target does not lead
    /// yet. This replica then has no lease, so each read needs a read barrier. The next election comes soon, because
    /// this replica no longer sends heartbeats.
    pub async fn transfer_leader(&self, to: ReplicaId) -> Result<(), GroupError> {
        let inner = &*self.inner;
        let (term, target) = {
            let server = inner.raft.server_metrics().borrow_watched().clone();
            if !server.state.is_leader() {
                return Err(self.not_leader());
            }
            let is_other = to != inner.config.me.replica && server.membership_config.voter_ids().any(|id| id == to.0);
            let target = server.membership_config.membership().get_node(&to.0).filter(|_| is_other).cloned();
            (server.vote.leader_id.term, target.ok_or_else(|| refused("the target is not another voter of the group"))?)
        };
        // Check that the target can be elected BEFORE the transfer begins. Once it has begun, openraft sends no more
        // heartbeats, even if the target cannot be elected.
        if !ask_eligible(&inner.transport, &inner.config, &target).await {
            return Err(refused(
                "the target does not answer, has a full or failing disk, or has just started and may not vote yet",
            ));
        }
        inner.lease.close(term);
        let mut reopen = Reopen(Some(&inner.lease));
        let lease_length = inner.config.lease_length();
        let has_whole_log = SeededRuntime::timeout(lease_length, self.has_whole_log(to)).await;
        match has_whole_log {
            Ok(true) => {}
            Ok(false) => return Err(self.not_leader()),
            Err(_) => return Err(refused("the target did not catch up in time")),
        }
        // Disarm the guard. The target may now be elected at any moment, so the lease of this term must stay withdrawn.
        reopen.0 = None;
        inner.raft.trigger().transfer_leader(to.0).await.map_err(|fatal| stopped(&fatal))?;
        let won = SeededRuntime::timeout(lease_length * 2, self.next_leader(term)).await;
        match won {
            Ok(Some(leader)) if leader == to.0 => Ok(()),
            _ => Err(GroupError::Unknown),
        }
    }

    /// Makes this replica refuse leader transfers, and stand for election last. A replica that cannot append must do so:
    /// as a leader it could neither commit its first entry nor transfer the leadership again.
    pub fn decline_leadership(&self, declines: bool) {
        self.inner.server.declines_leadership.store(declines, Ordering::Relaxed);
    }

    /// Makes this replica send its log to the others, but not its snapshot, because its state is wrong.
    pub fn withhold_snapshot(&self, withholds: bool) {
        self.inner.withholds_snapshot.store(withholds, Ordering::Relaxed);
    }

    /// How long a leader may retry a leader transfer that the voters refuse: three times the length of a lease. A voter
    /// that has just started refuses for 1.1 times that length.
    pub fn transfer_timeout(&self) -> Duration {
        self.inner.config.lease_length() * 3
    }

    /// Waits until `to` holds this leader's whole log. False if this replica no longer leads.
    async fn has_whole_log(&self, to: ReplicaId) -> bool {
        let mut data = self.inner.raft.data_metrics();
        loop {
            let has_whole_log = {
                let data = data.borrow_and_update();
                let Some(replication) = &data.replication else { return false };
                let matched = replication.get(&to.0).cloned().flatten();
                matched >= data.last_log
            };
            if has_whole_log {
                return true;
            }
            if data.changed().await.is_err() {
                return false;
            }
        }
    }

    /// Waits until a leader of a term `> term` is known, and returns its replica id.
    async fn next_leader(&self, term: u64) -> Option<u64> {
        let mut server = self.inner.raft.server_metrics();
        loop {
            {
                let server = server.borrow_and_update();
                if server.vote.leader_id.term > term && server.current_leader.is_some() {
                    return server.current_leader;
                }
            }
            server.changed().await.ok()?;
        }
    }
}

/// A guard that reopens the lease if a leader transfer is cancelled or fails before it has begun.
struct Reopen<'a>(Option<&'a Lease>);

impl Drop for Reopen<'_> {
    fn drop(&mut self) {
        if let Some(lease) = self.0 {
            lease.reopen();
        }
    }
}

//! `min-replicas-to-write`: counts the good replicas of a shard that this node leads.
//!
//! As in Redis, a replica is good if it is connected, has its data, and has answered within `min-replicas-max-lag` seconds.
//!
//! - Followers and learners count.
//! - A hidden replica of a cluster counts, because it has the data and can take over.
//! - A Redis replica that reads the change feed counts, if it is connected to this node.
//! - The vote-only member of a Sentinel does not count, because it never serves clients.
//!
//! A new leader has not heard from every member yet. Writes wait a moment for these answers. So a failover causes no
//! errors, and no write is accepted before enough replicas have really answered.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use raft::{Clock, GroupId, NodeId};
use shard::Replica;

use crate::service::Service;

/// A member that has answered this recently counts as connected even while its link is being replaced.
const RECONNECTS_WITHIN_MS: u64 = 1000;

/// Whether a shard has as many good replicas as `min-replicas-to-write` asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum GoodReplicas {
    Enough,
    /// The outcome depends on members that have not answered the new leader yet.
    Undecided,
    TooFew,
}

/// Counts of a shard's replicas, not including the leader.
#[derive(Default)]
struct ReplicaCount {
    good: usize,
    /// Members that have confirmed no entry to this leader.
    unconfirmed: usize,
}

impl Service {
    /// Checks `min-replicas-to-write` for the shard of a local replica. Returns `Enough` if the replica refuses writes
    /// for another reason.
    pub(crate) fn good_replicas(&self, replica: &Arc<Replica>) -> GoodReplicas {
        let Some(required) = self.config.current().replication.min_replicas() else { return GoodReplicas::Enough };
        // Check the leadership BEFORE and AFTER counting: a replica that does not lead at that moment counts no
        // replicas.
        let leads = replica.leads();
        let count = self.count_replicas(replica);
        if count.good >= required || !leads || replica.shard.refusal().is_some() {
            GoodReplicas::Enough
        } else if count.good + count.unconfirmed >= required && self.awaits_first_answers(replica) {
            GoodReplicas::Undecided
        } else {
            GoodReplicas::TooFew
        }
    }

    /// Counts the good replicas, for `min_slaves_good_slaves` in INFO. Returns 0 unless `replica` leads.
    pub(crate) fn good_replica_count(&self, replica: &Arc<Replica>) -> usize {
        self.count_replicas(replica).good
    }

    fn count_replicas(&self, replica: &Arc<Replica>) -> ReplicaCount {
        let Some(group) = replica.group().filter(|_| replica.leads()) else { return ReplicaCount::default() };
        let lag_seconds_max = self.config.current().replication.max_lag_seconds;
        let (status, heard_ms, matched) = (replica.status(), group.heard_ms_ago(), group.matched());
        let is_linked = |node: NodeId| self.control.links().iter().any(|link| link.node == node);
        // Count sets of nodes, because a node has two members in the group while its replica is being replaced.
        let (mut good, mut unconfirmed) = (BTreeSet::new(), BTreeSet::new());
        for member in status.voters.values().chain(status.learners.values()) {
            if member.node == group.me().node || member.is_vote_only || status.is_replaced(member.replica) {
                continue;
            }
            let has_data = matched.get(&member.replica).is_some_and(Option::is_some);
            match heard_ms.get(&member.replica).filter(|_| has_data) {
                None => _ = unconfirmed.insert(member.node),
                Some(ms) if ms / 1000 > lag_seconds_max => (),
                Some(ms) if *ms < RECONNECTS_WITHIN_MS || is_linked(member.node) => _ = good.insert(member.node),
                Some(_) => (),
            }
        }
        let consumers = match Arc::ptr_eq(replica, &self.control.home()) {
            true => self.replication.consumers.good_count(self.clock.wall_ms(), lag_seconds_max),
            false => 0,
        };
        ReplicaCount { good: good.len() + consumers, unconfirmed: unconfirmed.len() }
    }

    /// Whether writes should still wait for the members' first answers to the leader of this term. The first call in a
    /// term starts the timer.
    fn awaits_first_answers(&self, replica: &Replica) -> bool {
        let Some(group) = replica.group() else { return false };
        let (term, now_ns) = (replica.leading_term.load(Ordering::Acquire), self.clock.monotonic_ns());
        let local: Vec<GroupId> =
            self.control.replicas().iter().filter_map(|local| Some(local.group()?.id())).collect();
        self.replication.first_answer_waits.is_waiting(group.id(), term, now_ns, &local)
    }
}

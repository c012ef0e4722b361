//! Whether replicas are in contact with each other. INFO, ROLE and the Cluster adapter report this.
//!
//! A partitioned follower still names its old leader, and a partitioned leader still believes that it leads. Only the
//! time since the last message reveals the partition.

use raft::{Group, Member, NodeId, ReplicaId};

use crate::replica::Replica;

/// A replica that has heard nothing for this many ms has lost contact. This must be more than a second, because a
/// leader without a majority can be silent for a second.
pub(crate) const SILENT_AFTER_MS: u64 = 2000;

/// Whether a replica has recently heard from its leader or, if it leads, from a majority.
pub fn is_in_touch(group: &Group) -> bool {
    group.silent_ms().is_some_and(|ms| ms < SILENT_AFTER_MS)
}

impl Replica {
    /// As [`is_in_touch`]; false if the group is not open.
    pub fn is_in_touch(&self) -> bool {
        self.group().is_some_and(is_in_touch)
    }

    /// For how many whole seconds this replica has had no contact; `None` if it never had any.
    pub fn silent_seconds(&self) -> Option<u64> {
        Some(self.group()?.silent_ms()? / 1000)
    }

    /// On the leader: the other members that answered recently, and how many whole seconds ago.
    pub fn heard(&self) -> Vec<(Member, u64)> {
        let (Some(group), status) = (self.group().filter(|_| self.leads()), self.status()) else { return Vec::new() };
        let is_other = |replica: ReplicaId| replica != group.me().replica;
        let heard = group.heard_ms_ago().into_iter();
        let heard = heard.filter(|(replica, ms)| *ms < SILENT_AFTER_MS && is_other(*replica));
        heard.filter_map(|(replica, ms)| Some((status.member(replica)?.clone(), ms / 1000))).collect()
    }

    /// On the leader: whether the given replica answered recently. Always true for the leader itself.
    pub fn hears(&self, replica: ReplicaId) -> bool {
        let Some(group) = self.group() else { return false };
        group.me().replica == replica || group.heard_ms_ago().get(&replica).is_some_and(|ms| *ms < SILENT_AFTER_MS)
    }

    /// On the leader: whether the replica on that node answered recently.
    pub fn hears_node(&self, node: NodeId) -> bool {
        self.heard().iter().any(|(member, _)| member.node == node)
    }
}

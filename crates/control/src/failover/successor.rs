//! Chooses the replica that takes over from a leader.

use raft::{GroupId, Member, NodeId, ReplicaId};
use shard::Replica;
use std::cmp::Reverse;
use topology::ShardId;

use crate::cluster::Cluster;
use crate::control_plane::ControlPlane;
use crate::failover::profile::DEFAULT_PRIORITY;
use crate::failover::state::HEARD_WITHIN_MS;

/// On the leader: picks the best successor among the other members that answer and satisfy `suits`.
pub fn choose_successor(node: &ControlPlane, replica: &Replica, suits: impl Fn(&Member) -> bool) -> Option<ReplicaId> {
    let (group, status) = (replica.group()?, replica.status());
    let heard_ms = group.heard_ms_ago();
    let answers = |member: &Member| heard_ms.get(&member.replica).is_some_and(|ms| *ms <= HEARD_WITHIN_MS);
    let others = status.matched.keys().filter_map(|id| status.member(*id));
    let best = others.filter(|member| answers(member) && suits(member)).min_by_key(|member| {
        let priority = priority_in(node, group.id(), member.node);
        let is_behind = !status.caught_up.contains(&member.replica);
        let is_hidden = !node.is_visible(group.id(), member);
        let learns = !status.voters.contains_key(&member.replica);
        (
            is_behind,
            priority == 0,
            replica.is_reported_unfit(member.replica),
            replica.shard.checks.dissent_of(member.replica).is_some(),
            is_hidden,
            priority,
            learns,
            Reverse(status.matched.get(&member.replica)),
        )
    });
    best.map(|member| member.replica)
}

/// A node's priority in a shard. Priority 0 only stops replicas from being promoted, so it does not apply to the
/// leader that the topology lists.
pub(super) fn priority_in(control: &ControlPlane, group: GroupId, node: NodeId) -> u32 {
    let is_recorded = || {
        let topology = control.cluster().and_then(Cluster::topology);
        let leader = topology.and_then(|topology| topology.shard(ShardId(group.0))?.leader);
        leader.is_some_and(|leader| leader.node.0 == node.0)
    };
    match control.priority(node) {
        0 if is_recorded() => DEFAULT_PRIORITY,
        priority => priority,
    }
}

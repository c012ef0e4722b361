//! Transfers the leaderships of a node that reaches the others, but to which they cannot connect. Raft would keep that
//! leader, although no proxy could forward a command to it.
//!
//! There are two signs. Peers answer the node's requests for their profiles, but do not send theirs. Or the leader of
//! the metadata group is silent, although most of its voters accept connections.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use raft::Member;
use shard::{Replica, ReplicaHost as _};
use tokio::time::Instant;
use topology::Standing;

use super::successor::choose_successor;
use crate::cluster::Cluster;
use crate::control_plane::ControlPlane;

/// Much longer than an election, and than the pause between two requests of a peer.
const UNREACHED_MAX: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct UnreachableLeader {
    since: Option<Instant>,
    /// A metadata group that cannot elect looks the same on all nodes, so a node hands over only once for that sign.
    has_handed_over: bool,
}

impl UnreachableLeader {
    /// Call it after each round of requests, with the number of peers that have sent their profile.
    pub(super) async fn maybe_hand_over(&mut self, node: &ControlPlane, profile_count: usize) {
        let is_unasked = !node.failover.was_asked.swap(false, Relaxed) && profile_count > 1;
        self.has_handed_over &= node.is_cut_off();
        let is_cut_off = node.is_cut_off() && !self.has_handed_over && reaches_metadata_majority(node);
        if !is_unasked && !is_cut_off {
            self.since = None;
        } else if self.since.get_or_insert_with(Instant::now).elapsed() >= UNREACHED_MAX {
            self.since = None;
            for replica in node.replicas().iter().filter(|replica| replica.leads()) {
                self.has_handed_over |= hand_over(node, replica).await;
            }
            if let Some(meta) = node.cluster().and_then(Cluster::meta).filter(|_| reaches_metadata_majority(node)) {
                meta.transfer_leadership_to_any().await;
            }
        }
    }
}

/// Transfers the leadership to a voter that has a majority without this node, if there is one.
async fn hand_over(node: &ControlPlane, replica: &Replica) -> bool {
    let Some(group) = replica.group().map(raft::Group::id) else { return false };
    let voters = replica.status().voters;
    let heard_count = voters.values().filter(|voter| voter.node != node.id() && replica.hears(voter.replica)).count();
    let suits = |member: &Member| {
        let unreached_count = replica.report_of(member.replica).map_or(0, |report| usize::from(report.unreached_count));
        voters.contains_key(&member.replica)
            && 2 * heard_count.min(voters.len().saturating_sub(1 + unreached_count)) > voters.len()
            && node.may_serve(group, member)
    };
    let Some(to) = choose_successor(node, replica, suits) else { return false };
    tracing::warn!("transferring leadership: the other nodes do not seem to reach the peer port of this one");
    replica.transfer_leadership(|member| member.replica == to).await
}

/// Whether this node has connections to enough voters for them to have a leader without it.
fn reaches_metadata_majority(node: &ControlPlane) -> bool {
    let Some(topology) = node.cluster().and_then(Cluster::topology) else { return false };
    let links = node.links();
    let voters = || topology.meta().iter().filter(|replica| replica.is == Standing::Voter);
    let reached = voters().filter(|voter| links.iter().any(|link| link.is_outgoing && link.node.0 == voter.node.0));
    2 * reached.count() > voters().count()
}

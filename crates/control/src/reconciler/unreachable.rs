//! Transfers the leadership of a node that reaches the others, but to which they cannot connect. Raft would keep that
//! leader, while the other nodes count it as failed and refuse their clients.

use std::time::Duration;

use shard::Replica;
use tokio::time::Instant;
use topology::Standing;

use super::Reconciler;
use crate::failover::successor::choose_successor;

/// Much longer than an election of the metadata group.
const UNREACHED_MAX: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct UnreachableLeader {
    since: Option<Instant>,
    /// A metadata group that cannot elect looks the same on all nodes, so a node hands over only once.
    has_handed_over: bool,
}

impl UnreachableLeader {
    pub(super) async fn maybe_hand_over(&mut self, reconciler: &Reconciler, replica: &Replica) {
        let node = &reconciler.node;
        if !node.is_cut_off() {
            *self = Self::default();
        } else if self.has_handed_over || !replica.leads() || !reaches_metadata_majority(reconciler) {
            self.since = None;
        } else if self.since.get_or_insert_with(Instant::now).elapsed() >= UNREACHED_MAX {
            let voters = replica.status().voters;
            let Some(to) = choose_successor(node, replica, |member| voters.contains_key(&member.replica)) else {
                return;
            };
            tracing::warn!("transferring leadership: the other nodes do not seem to reach the peer port of this one");
            self.has_handed_over = replica.transfer_leadership(|member| member.replica == to).await;
            self.since = None;
        }
    }
}

/// Whether this node has connections to enough voters for them to have a leader without it.
fn reaches_metadata_majority(reconciler: &Reconciler) -> bool {
    let Some(topology) = reconciler.cluster().topology() else { return false };
    let links = reconciler.node.links();
    let voters = || topology.meta().iter().filter(|replica| replica.is == Standing::Voter);
    let reached = voters().filter(|voter| links.iter().any(|link| link.is_outgoing && link.node.0 == voter.node.0));
    2 * reached.count() > voters().count()
}

//! Frees a hidden leader, so that its node can take the place of a lost one.
//!
//! The topology gives no other home shard to a node that leads slots. A hidden leader normally hands over to a home
//! replica (leadership.rs), but a shard whose home nodes are all lost has none.

use std::sync::Arc;
use std::time::Duration;

use raft::{GroupId, ReplicaId};
use topology::{Change, Mark, NodeId, Replica, Shard, ShardId, Topology};

use super::leader_transfer::ask_for_transfer;
use crate::cluster::Cluster;
use crate::control_plane::ControlPlane;
use crate::peer::addresses::peer;

/// How long the topology may take to name the successors, which are hidden too and announce themselves after 2 s.
const FREED_WITHIN: Duration = Duration::from_secs(10);
const AGAIN_AFTER: Duration = Duration::from_millis(100);

/// Hands the shards that `leader` leads with a hidden replica to other voters, and waits until the topology shows that.
///
/// Gives up if no other voter is live, or after [`FREED_WITHIN`]. The topology then refuses the caller's change.
pub async fn free_hidden_leader(node: &Arc<ControlPlane>, leader: NodeId) {
    let Some(cluster) = node.cluster() else { return };
    let freed = async {
        while let Some(topology) = cluster.topology()
            && let Some(known) = topology.node(leader)
        {
            let transfers = transfers(cluster, &topology, leader);
            if transfers.is_empty() {
                return;
            }
            for Transfer { shard, to, .. } in transfers {
                // A refusal may mean that the successor leads already. The next round shows that.
                let address = peer(leader, &known.endpoint);
                drop(ask_for_transfer(node, GroupId(shard.0), address, ReplicaId(to.id.0)).await);
            }
            tokio::time::sleep(AGAIN_AFTER).await;
        }
    };
    drop(tokio::time::timeout(FREED_WITHIN, freed).await);
}

/// What [`free_hidden_leader`] would change in the topology. A dry run applies this to its copy.
pub fn hidden_leader_changes(node: &ControlPlane, topology: &Topology, leader: NodeId) -> Vec<Change> {
    let transfers = node.cluster().into_iter().flat_map(|cluster| transfers(cluster, topology, leader));
    transfers.map(|Transfer { shard, term, to }| Change::LeaderChanged { shard, term, node: to.node }).collect()
}

struct Transfer {
    shard: ShardId,
    /// The term in which the successor will lead.
    term: u64,
    to: Replica,
}

/// Plans a transfer for each shard with slots that `leader` leads with a hidden replica, if another voter is live.
fn transfers(cluster: &Cluster, topology: &Topology, leader: NodeId) -> Vec<Transfer> {
    let is_successor = |replica: &&Replica| {
        replica.node != leader && replica.stays_voter() && cluster.overlay.lock().mark_of(replica.node) == Mark::Live
    };
    let plan = |(id, shard): (&ShardId, &Shard)| {
        let is_hidden = !shard.slots.is_empty() && shard.replica_on(leader)?.hidden;
        let term = shard.leader.filter(|known| is_hidden && known.node == leader)?.term + 1;
        Some(Transfer { shard: *id, term, to: *shard.replicas.iter().find(is_successor)? })
    };
    topology.shards().iter().filter_map(plan).collect()
}

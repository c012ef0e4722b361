//! Keeps a repair from placing a replica on a node that has no memory for it. The copy would end that node, and with it
//! the replicas that it already holds.

use std::collections::BTreeMap;

use raft::{Clock, GroupId};
use topology::{Change, NodeId, ShardId, Standing, Topology};

use super::Reconciler;
use crate::identity::duplicates::warn_once;
use crate::peer::addresses::peer;
use crate::peer::messages::{Answer, Request};
use crate::peer::request::ask;
use crate::replicas::health;

/// A node that was too small is asked again after this time.
const ASK_AGAIN_AFTER_NS: u64 = 10_000_000_000;
/// A smaller shard fits into the safety margin of any node.
const UNCHECKED_BYTES: u64 = 1 << 20;

/// What the leader of the metadata group knows about the memory for new replicas.
#[derive(Default)]
pub(super) struct Capacity {
    /// When a node was found to be too small for a shard.
    refused_ns: BTreeMap<(NodeId, ShardId), u64>,
    /// The size of each replica that was placed, and is not complete yet.
    placed_bytes: BTreeMap<(NodeId, ShardId), u64>,
}

impl Capacity {
    /// The placements that the next plan must avoid.
    pub(super) fn too_small(&mut self, topology: &Topology, now_ns: u64) -> impl Iterator<Item = (NodeId, ShardId)> {
        self.refused_ns.retain(|_, at_ns| now_ns.saturating_sub(*at_ns) < ASK_AGAIN_AFTER_NS);
        self.placed_bytes.retain(|(node, shard), _| {
            let replica = topology.shard(*shard).and_then(|shard| shard.replica_on(*node));
            replica.is_some_and(|replica| replica.is != Standing::Voter)
        });
        self.refused_ns.keys().copied()
    }

    /// Whether the nodes have the memory for the replicas that these changes place. What is unknown counts as enough.
    pub(super) async fn admits(&mut self, reconciler: &Reconciler, topology: &Topology, changes: &[Change]) -> bool {
        if reconciler.node.resources.stats.memory.free_bytes() == u64::MAX {
            return true;
        }
        for change in changes {
            let &Change::Place { shard, node, .. } = change else { continue };
            let bytes = data_bytes(reconciler, topology, shard).await;
            let coming: u64 = self.placed_bytes.iter().filter(|((to, _), _)| *to == node).map(|(_, bytes)| bytes).sum();
            if bytes > UNCHECKED_BYTES
                && let Some(Answer::Index(free_bytes)) =
                    ask_node(reconciler, topology, node, &Request::FreeMemory).await
                && free_bytes < bytes + coming
            {
                self.refused_ns.insert((node, shard), reconciler.node.clock.monotonic_ns());
                let group = GroupId(shard.0);
                warn_once(
                    &reconciler.node,
                    format!("node {node} has too little memory for a replica of shard {group}"),
                );
                return false;
            }
            self.placed_bytes.insert((node, shard), bytes);
        }
        true
    }
}

/// The size of a shard on its leader; 0 if that does not tell.
async fn data_bytes(reconciler: &Reconciler, topology: &Topology, shard: ShardId) -> u64 {
    let leader = reconciler.cluster().routes().view().and_then(|view| Some(view.leader(shard)?.node));
    let Some(leader) = leader else { return 0 };
    match ask_node(reconciler, topology, leader, &Request::Health(GroupId(shard.0))).await {
        Some(Answer::Health { data_bytes, .. }) => data_bytes,
        _ => 0,
    }
}

async fn ask_node(reconciler: &Reconciler, topology: &Topology, node: NodeId, request: &Request) -> Option<Answer> {
    match request {
        _ if node != reconciler.cluster().me() => {
            ask(&reconciler.transport, &peer(node, &topology.node(node)?.endpoint), request).await
        }
        Request::Health(group) => Some(health::answer(&reconciler.node, *group)),
        _ => Some(health::free_memory(&reconciler.node)),
    }
}

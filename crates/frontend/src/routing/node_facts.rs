//! Gives the Cluster adapter the facts about this node and its peer connections that the view of the cluster does not
//! contain.

use std::collections::BTreeMap;

use adapters::{LinkRow, NodeFacts, Traffic};
use control::ControlPlane;
use topology::NodeId;

/// Implements the Cluster adapter's `NodeFacts` from this node's replicas and links.
pub(crate) struct Facts<'a> {
    node: &'a ControlPlane,
    /// The replication offset of each node, as the shard leaders have reported it; `None` if the leaders were not
    /// asked.
    offsets: Option<BTreeMap<NodeId, u64>>,
}

impl<'a> Facts<'a> {
    /// Creates the facts from local knowledge alone.
    pub(crate) fn of(node: &'a ControlPlane) -> Self {
        Self { node, offsets: None }
    }

    /// Creates the facts with the replication offsets that the shard leaders have reported.
    pub(crate) fn with_offsets(node: &'a ControlPlane, offsets: BTreeMap<NodeId, u64>) -> Self {
        Self { node, offsets: Some(offsets) }
    }
}

impl NodeFacts for Facts<'_> {
    fn key_count(&self) -> usize {
        self.node.served().iter().map(|replica| replica.shard.applied.summary().key_count()).sum()
    }

    fn offset(&self, node: NodeId) -> u64 {
        let reported = self.offsets.as_ref().map(|offsets| offsets.get(&node).copied());
        match reported {
            Some(Some(offset)) => offset,
            _ if node.0 == self.node.id().0 => self.node.home().shard.applied.index(),
            // No leader has reported the offset of that node.
            Some(None) => 0,
            None => self.node.home().matched_index(raft::NodeId(node.0)),
        }
    }

    fn follows(&self) -> bool {
        self.node.home().is_in_touch()
    }

    fn silent_seconds(&self) -> Option<u64> {
        self.node.home().silent_seconds()
    }

    fn replica_priority(&self) -> u32 {
        self.node.config().current().replication.priority
    }

    fn is_announced(&self) -> bool {
        self.node.config().current().replication.announced
    }

    fn hears(&self, node: NodeId) -> bool {
        self.node.replicas().iter().any(|replica| replica.hears_node(raft::NodeId(node.0)))
    }

    fn sent(&self) -> Traffic {
        traffic(self.node.traffic().0)
    }

    fn received(&self) -> Traffic {
        traffic(self.node.traffic().1)
    }

    fn is_cut_off(&self) -> bool {
        let home = self.node.home();
        self.node.cluster().and_then(|cluster| cluster.meta()).is_none_or(|meta| meta.is_cut_off())
            || home.leads() && !home.is_in_touch()
    }
}

fn traffic(counted: raft::Traffic) -> Traffic {
    let raft::Traffic { control, log, snapshot, publish, commands, bytes } = counted;
    let messages =
        vec![("control", control), ("log", log), ("snapshot", snapshot), ("publish", publish), ("commands", commands)];
    Traffic { messages, bytes }
}

/// The open connections to other nodes, sorted by node.
pub(crate) fn links(node: &ControlPlane) -> Vec<LinkRow> {
    let Some(topology) = node.cluster().and_then(|cluster| cluster.topology()) else { return Vec::new() };
    let mut links = node.links();
    links.retain(|link| topology.node(NodeId(link.node.0)).is_some());
    links.sort_unstable_by_key(|link| (link.node, !link.is_outgoing, link.since_ms));
    let row = |link: &raft::PeerLink| LinkRow {
        is_outgoing: link.is_outgoing,
        node: NodeId(link.node.0),
        created_ms: link.since_ms,
        is_sending: link.queued_bytes > 0,
        buffer_allocated_bytes: link.queued_bytes,
        buffer_used_bytes: link.queued_bytes,
    };
    links.iter().map(row).collect()
}

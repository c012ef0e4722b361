//! Exposes a node's state to the simulator, which uses it to check whole clusters.
//!
//! No code that serves clients uses this module. A probe shows one moment, and only what this node knows.

use std::collections::BTreeMap;
use std::sync::Arc;

use raft::{Clock, GroupId, LogId, NodeId, ReplicaId, Status};
use shard::{Probe, Replica};
use slot::{Slot, SlotSet};
use topology::{Phase, Shard, ShardId};

use crate::control_plane::ControlPlane;

/// The state of one shard replica on the node.
#[derive(Clone, Debug)]
pub struct ReplicaProbe {
    /// The shard's group.
    pub group: GroupId,
    /// The Raft status of the group.
    pub status: Status,
    /// A probe of the replica's data.
    pub data: Probe,
    /// Whether it accepts commands at this moment: it leads, has applied everything that was committed before, and has
    /// a valid lease.
    pub accepts: bool,
    /// The slots that the replica may serve, according to its fence.
    pub slots: SlotSet,
    /// The nodes whose voters in this shard are being replaced, according to the node's topology.
    pub demoted: Vec<NodeId>,
}

/// Who leads a shard, as a node knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KnownLeader {
    /// The shard's group.
    pub group: GroupId,
    /// The term of the leader's election.
    pub term: u64,
    /// The leader's node.
    pub node: NodeId,
}

/// What a node knows about its cluster, and which replicas it holds.
#[derive(Clone, Debug)]
pub struct ClusterProbe {
    /// The metadata group of the cluster.
    pub cluster: GroupId,
    /// The node's replica of the metadata group. It has a new id after each join.
    pub replica: ReplicaId,
    /// The state of the metadata group.
    pub meta: Status,
    /// Whether the cluster is joining another cluster, or has joined it. Its topology then accepts no other change.
    pub is_joining: bool,
    /// The known leaders, in the order of the shards.
    pub leaders: Vec<KnownLeader>,
    /// The node's home shard, according to its topology. The node's replicas of other shards are hidden from clients if
    /// possible.
    pub home: Option<GroupId>,
    /// The home shard of each node, according to the same topology.
    pub homes: BTreeMap<NodeId, GroupId>,
    /// The nodes whose last announcement was that they are stopping. A hidden leader does not try to transfer its
    /// leadership to them.
    pub stopping: Vec<NodeId>,
    /// The replicas of shards on this node, in the order of the shards.
    pub replicas: Vec<ReplicaProbe>,
    /// Whether this process has closed a replica for a recovery that has not lasted.
    pub has_reinstated: bool,
}

/// The highest log id that the home shard's voter on node `by` has acknowledged, as far as this node knows.
pub fn knows_acknowledged(node: &ControlPlane, by: NodeId) -> Option<LogId> {
    let home = node.home();
    let voter = home.status().voters.into_values().find(|voter| voter.node == by)?;
    node.quarantine.acknowledged.upto(home.group()?.id(), voter.replica)
}

/// Captures the node's cluster state. `None` outside of a cluster, and until the topology is known.
pub fn cluster_probe(control: &ControlPlane) -> Option<ClusterProbe> {
    let cluster = control.cluster()?;
    let (meta, topology) = (cluster.meta()?, cluster.topology()?);
    let routes = cluster.routes();
    let known = |(&shard, _): (&ShardId, _)| {
        let leader = routes.view()?.leader(shard)?;
        Some(KnownLeader { group: GroupId(shard.0), term: leader.term, node: NodeId(leader.node.0) })
    };
    let now_ns = control.clock.monotonic_ns();
    let replica = |(shard, replica): (ShardId, Arc<Replica>)| ReplicaProbe {
        group: GroupId(shard.0),
        status: replica.status(),
        data: replica.probe(),
        accepts: replica.leads() && replica.holds_lease(now_ns),
        slots: replica.slots(),
        demoted: topology.shard(shard).into_iter().flat_map(Shard::demoted).map(|node| NodeId(node.0)).collect(),
    };
    Some(ClusterProbe {
        cluster: meta.identity.group,
        replica: meta.identity.replica,
        meta: meta.status(),
        is_joining: topology.phase() != Phase::Active,
        leaders: topology.shards().iter().filter_map(known).collect(),
        home: topology.node(cluster.me()).map(|node| GroupId(node.home.0)),
        homes: topology.nodes().iter().map(|(id, node)| (NodeId(id.0), GroupId(node.home.0))).collect(),
        stopping: cluster.stopping(now_ns).into_iter().map(|node| NodeId(node.0)).collect(),
        replicas: cluster.replicas().into_iter().map(replica).collect(),
        has_reinstated: cluster.recovery.marks.has_reinstated(),
    })
}

/// For each replica on this node: its group, the topology version of its fence, and whether the fence lets it serve
/// this slot.
pub fn probe_fences(node: &ControlPlane, slot: Slot) -> Vec<(GroupId, Option<u64>, bool)> {
    let Some(cluster) = node.cluster() else { return Vec::new() };
    let of = |(shard, replica): (ShardId, Arc<Replica>)| {
        let data = replica.shard.data.blocking().read();
        (GroupId(shard.0), data.fence.version(), data.fence.serves(slot))
    };
    cluster.replicas().into_iter().map(of).collect()
}

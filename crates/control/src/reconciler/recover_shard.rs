//! On the node that the topology has chosen for a shard's recovery: continues the shard from the local copy.
//!
//! The topology holds the request until the shard confirms its first membership, so a crash only repeats the steps.

use std::io;

use raft::{GroupId, ReplicaId, force_sole_voter};
use topology::{Group, ShardId, Topology, first_term};

use super::groups::open_replica;
use super::members::member_at;
use super::superseded::close_replica;
use super::{POLL_EVERY, Reconciler};
use crate::identity::manifest::ManifestEntry;
use crate::peer::messages::Identity;
use crate::propagation::read_barrier::topology_read_barrier;
use crate::quarantine::decision;

/// The id under which this node must continue a shard; `None` if it need not, or has already done so.
pub(super) fn pending_voter(reconciler: &Reconciler, topology: &Topology, shard: ShardId) -> Option<ReplicaId> {
    let voter =
        topology.recovering_voter(Group::Shard(shard)).filter(|voter| voter.node == reconciler.cluster().me())?;
    let manifest = reconciler.node.local.manifest();
    let is_done = manifest.identity(GroupId(shard.0)).is_some_and(|held| held.replica.0 == voter.id.0);
    (!is_done).then_some(ReplicaId(voter.id.0))
}

/// Makes the local copy the only voter of a shard, and opens it. Does nothing if it is too early for that; the caller
/// tries again.
pub(super) async fn maybe_recover(reconciler: &Reconciler, shard: ShardId) -> io::Result<()> {
    let (node, cluster, group) = (&reconciler.node, reconciler.cluster(), GroupId(shard.0));
    // A node that replays an old topology must not repeat a recovery that is long over.
    if !topology_read_barrier(node, POLL_EVERY).await {
        return Ok(());
    }
    let Some(topology) = cluster.topology() else { return Ok(()) };
    let Some(replica) = pending_voter(reconciler, &topology, shard) else { return Ok(()) };
    let former = node.local.manifest().identity(group).map(|held| held.replica);
    if let Some(former) = former {
        cluster.recovery.marks.supersede(former);
    }
    if !close_replica(reconciler, shard).await {
        return Ok(());
    }
    if former.is_none() {
        decision::begin_fresh(&reconciler.log_store, group).await?;
    }
    let (me, generation) = (member_at(replica, node.id(), &node.endpoint()), topology.generation(Group::Shard(shard)));
    force_sole_voter(&reconciler.log_store, group, &me, first_term(generation)).await?;
    // Store the new id AFTER the log was forced, because that id marks the recovery as done.
    let identity = Identity { group, replica, hash_key: [0; 2], initial_voters: Vec::new() };
    node.local.change_manifest(|manifest| {
        manifest.shards.retain(|held| held.identity.group != group);
        manifest.shards.push(ManifestEntry { identity: identity.clone(), since: topology.version() });
    })?;
    node.quarantine.end(group);
    node.propagation.feed_restarts.require(group);
    let loss = if former.is_some() { "its last writes may be MISSING" } else { "it restarts EMPTY" };
    tracing::warn!(%group, generation, "an operator has recovered the shard on this node: {loss}");
    open_replica(reconciler, identity).await
}

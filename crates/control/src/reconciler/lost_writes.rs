//! Saves the replicas that a recovery has superseded, before the node drops them.
//!
//! Such a replica may have writes that the recovered shard lacks: its last ones before the loss, or those that it has
//! acknowledged with other lost nodes since. It is saved unless a node of the recovered shard has its newest write.

use std::io;
use std::time::Duration;

use raft::{Clock as _, GroupId, GroupLog};
use topology::{Group, ShardId, Topology, generation_of};

use super::Reconciler;
use super::superseded::close_replica;
use crate::identity::local_replicas::{LocalReplica, LocalReplicas};
use crate::identity::manifest::ManifestEntry;
use crate::peer::addresses::peer;
use crate::peer::messages::{Answer, Request};
use crate::peer::request::{ANSWER_WITHIN, ask_each};

/// The pause after a save has failed.
const RETRY_AFTER: Duration = Duration::from_secs(10);

/// Whether this replica, which the topology does not list, belongs to an earlier generation of its shard. Also true if
/// it may stem from a recovery of its shard that the recovered metadata group has missed.
pub(super) fn is_superseded(topology: &Topology, held: &ManifestEntry, log: &io::Result<GroupLog>) -> bool {
    let shard = ShardId(held.identity.group.0);
    let was_recovered =
        |group| topology.recoveries().any(|(recovered, recovery)| recovered == group && held.since < recovery.version);
    // A log that cannot be loaded may be a recovered one. The save reports the error, and the node keeps the log.
    let may_be_recovered = log.as_ref().ok().is_none_or(|log| log.term().is_some_and(|term| generation_of(term) > 0));
    was_recovered(Group::Shard(shard))
        || was_recovered(Group::Meta) && may_be_recovered && topology.shard(shard).is_some()
}

/// Closes these superseded replicas, and saves those with writes of their own. Returns whether they may be dropped.
pub(super) async fn save(reconciler: &Reconciler, topology: &Topology, superseded: &[&ManifestEntry]) -> bool {
    let (node, recovery) = (&reconciler.node, &reconciler.cluster().recovery);
    let Some(rescue) = &node.resources.rescue else { return true };
    let failed_ns = recovery.failed_save.lock().as_ref().map(|(_, at_ns)| *at_ns);
    if failed_ns.is_some_and(|at_ns| Duration::from_nanos(node.clock.monotonic_ns() - at_ns) < RETRY_AFTER) {
        return false;
    }
    let mut shards = Vec::new();
    for ManifestEntry { identity, .. } in superseded {
        recovery.marks.supersede(identity.replica);
        if !close_replica(reconciler, ShardId(identity.group.0)).await {
            return false;
        }
        if has_own_writes(reconciler, topology, identity.group).await {
            shards.push(LocalReplica::from(identity));
        }
    }
    let mut failure = None;
    if !shards.is_empty() {
        match rescue.save(LocalReplicas { cluster: Some(GroupId(topology.cluster().0)), shards }).await {
            Ok(path) => tracing::warn!("the recovery may have lost writes of this node: its data is saved in {path}"),
            Err(why) => {
                tracing::error!("this node keeps its data from before the recovery, because it cannot save it: {why}");
                failure = Some((why.to_string(), node.clock.monotonic_ns()));
            }
        }
    }
    let is_saved = failure.is_none();
    *recovery.failed_save.lock() = failure;
    is_saved
}

async fn has_own_writes(reconciler: &Reconciler, topology: &Topology, group: GroupId) -> bool {
    let entry = match shard::newest_write(&reconciler.log_store, group).await {
        Ok(Some(entry)) => entry,
        Ok(None) => return false,
        // The save reports the error.
        Err(_) => return true,
    };
    let replicas = topology.replicas(Group::Shard(ShardId(group.0))).iter();
    let others = replicas.filter(|replica| replica.node != reconciler.cluster().me());
    let others: Vec<_> =
        others.filter_map(|other| Some(peer(other.node, &topology.node(other.node)?.endpoint))).collect();
    let answers = ask_each(&reconciler.transport, &others, &Request::HasEntry { group, entry }, ANSWER_WITHIN).await;
    !answers.contains(&Some(Answer::Accepted(None)))
}

#[cfg(test)]
mod tests {
    use topology::{Change, ClusterId, Endpoint, InitialNode, NodeId, ReplicaId};

    use super::*;
    use crate::peer::messages::Identity;

    #[test]
    fn an_unreadable_log_counts_as_superseded_after_a_recovery_of_the_metadata() {
        let node = NodeId([1; 20]);
        let mut topology = Topology::single(InitialNode {
            cluster: ClusterId(1),
            node,
            endpoint: Endpoint::default(),
            meta_replica: ReplicaId(2),
            shard: ShardId(3),
            replica: ReplicaId(4),
        });
        let identity =
            Identity { group: GroupId(3), replica: raft::ReplicaId(5), hash_key: [0; 2], initial_voters: Vec::new() };
        let (held, unreadable) = (ManifestEntry::from(identity), Err(io::Error::other("damaged")));
        assert!(!is_superseded(&topology, &held, &unreadable));
        topology.apply(&Change::Recover { group: Group::Meta, generation: 1, node, replica: ReplicaId(6) }).unwrap();
        assert!(is_superseded(&topology, &held, &unreadable));
        assert!(!is_superseded(&topology, &held, &Ok(GroupLog::default())));
    }
}

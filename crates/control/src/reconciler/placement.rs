//! The main loop of the reconciler: opens the replicas that the topology places on this node, and removes the others.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use platform::tasks;
use raft::{Class, Clock, LogStore, Transport};
use topology::{MigrationPhase, ShardId, Topology};

use super::groups::end_replica;
use super::reopen::open_or_replace;
use super::{PAUSE, POLL_EVERY, Reconciler, lost_writes, recover_shard};
use crate::cluster::{ANNOUNCE_EVERY, ANNOUNCE_TIMEOUT, STOPPING_FOR_NS};
use crate::identity::duplicates::DuplicateNodes;
use crate::identity::manifest::ManifestEntry;
use crate::migration::manual;
use crate::peer::addresses::peer;
use crate::peer::messages::{Identity, Request};
use crate::quarantine::decision;

/// The minimum pause between two rebuilds of the routes.
const ROUTES_PAUSE: Duration = Duration::from_millis(2);

/// Reconciles the node's replicas with the topology, until the node stops.
pub(super) async fn reconcile_node(reconciler: Reconciler) -> io::Result<()> {
    let cluster = reconciler.cluster();
    drop(tasks::spawn(renew(reconciler.clone())));
    let node = Arc::clone(&reconciler.node);
    drop(tasks::spawn(async move { manual::announce_loop(&node).await }));
    let mut route_changes = cluster.watch_routes();
    let (mut is_back, mut duplicates) = (false, DuplicateNodes::default());
    loop {
        tokio::select! {
            biased;
            _ = route_changes.changed() => (),
            () = tokio::time::sleep(POLL_EVERY) => (),
        }
        if let Some(topology) = cluster.topology().filter(|topology| cluster.is_current(topology)) {
            if !std::mem::replace(&mut is_back, true) {
                announce_running(&reconciler, &topology);
            }
            reconcile_replicas(&reconciler, &topology).await?;
            let is_announced =
                |slot| topology.migration_of(slot).is_some_and(|known| known.phase == MigrationPhase::Announced);
            cluster.open_slots.retain_migrating(is_announced);
            duplicates.check(&reconciler.node, cluster, &topology);
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Announces to every other node that this node is running. Retries until each node has answered, or until an earlier
/// announcement that this node is stopping would have expired anyway.
fn announce_running(reconciler: &Reconciler, topology: &Topology) {
    let until_ns = reconciler.node.clock.monotonic_ns() + STOPPING_FOR_NS;
    let message = Request::Running(reconciler.node.id()).encode();
    for (id, other) in topology.nodes().iter().filter(|(id, _)| **id != reconciler.cluster().me()) {
        let (reconciler, other, message) = (reconciler.clone(), peer(*id, &other.endpoint), message.clone());
        drop(tasks::spawn(async move {
            while reconciler.node.clock.monotonic_ns() < until_ns {
                let request = {
                    let has_announced_stopping = reconciler.cluster().has_announced_stopping.lock();
                    if *has_announced_stopping {
                        return;
                    }
                    reconciler.transport.request(&other, Class::Control, message.clone().into(), ANNOUNCE_TIMEOUT)
                };
                if request.await.is_ok() {
                    return;
                }
                tokio::time::sleep(ANNOUNCE_EVERY).await;
            }
        }));
    }
}

/// Rebuilds the routes whenever the topology or the replicas on this node have changed.
async fn renew(reconciler: Reconciler) {
    loop {
        reconciler.cluster().changed.notified().await;
        reconciler.cluster().renew();
        tokio::time::sleep(ROUTES_PAUSE).await;
    }
}

/// Opens the replicas that this node should hold, and removes those that it should not hold.
async fn reconcile_replicas(reconciler: &Reconciler, topology: &Topology) -> io::Result<()> {
    let cluster = reconciler.cluster();
    let held = reconciler.node.local.manifest().shards;
    let desired = topology.held_by(cluster.me()).filter_map(|(group, replica)| Some((group.shard()?, replica)));
    let (recovering, desired): (Vec<(ShardId, &topology::Replica)>, Vec<_>) =
        desired.partition(|(shard, _)| recover_shard::pending_voter(reconciler, topology, *shard).is_some());
    let is_unwanted = |ManifestEntry { identity, since }: &&ManifestEntry| {
        let shard = ShardId(identity.group.0);
        let is_desired = desired.iter().any(|(of, replica)| *of == shard && replica.id.0 == identity.replica.0);
        let is_recovered_here = recovering.iter().any(|(of, _)| *of == shard);
        // A topology that is older than the replica does not list it either, so only a newer one can remove it.
        !is_desired && !is_recovered_here && topology.version() >= *since
    };
    let is_superseded = |held: &&ManifestEntry| {
        lost_writes::is_superseded(topology, held, &reconciler.log_store.load(held.identity.group))
    };
    let (superseded, mut ended): (Vec<_>, Vec<_>) = held.iter().filter(is_unwanted).partition(is_superseded);
    if !superseded.is_empty() && lost_writes::save(reconciler, topology, &superseded).await {
        ended.extend(superseded);
    }
    for held in ended {
        end_replica(reconciler, ShardId(held.identity.group.0)).await?;
    }
    for (shard, replica) in desired {
        if let Some(held) = reconciler.node.local.manifest().identity(raft::GroupId(shard.0)) {
            maybe_reopen(reconciler, held);
            continue;
        }
        let identity = Identity {
            group: raft::GroupId(shard.0),
            replica: raft::ReplicaId(replica.id.0),
            hash_key: [0; 2],
            initial_voters: Vec::new(),
        };
        decision::begin_fresh(&reconciler.log_store, identity.group).await?;
        // The node may have dropped this replica for a recovery that the present topology has missed.
        cluster.recovery.marks.reuse(identity.replica);
        // Store the replica BEFORE it is opened: a node must never forget that it holds a voter.
        let held = ManifestEntry { identity: identity.clone(), since: topology.version() };
        reconciler.node.local.change_manifest(|manifest| manifest.shards.push(held))?;
        // Run the quarantine check: the node may have held this replica before, and its directory may be an older copy.
        tasks::spawn(open_or_replace(reconciler.clone(), identity));
    }
    for (shard, _) in recovering {
        recover_shard::maybe_recover(reconciler, shard).await?;
    }
    if let Some(home) = topology.node(cluster.me()).and_then(|node| cluster.replica(node.home)) {
        reconciler.node.set_home(home);
    }
    Ok(())
}

/// Opens a replica again if it was reinstated. Only the main loop may do that, because it also saves and removes
/// superseded replicas.
fn maybe_reopen(reconciler: &Reconciler, identity: &Identity) {
    let (cluster, group) = (reconciler.cluster(), identity.group);
    if !cluster.recovery.marks.is_reinstated(identity.replica) {
        return;
    }
    tracing::warn!(%group, "the recovery that had superseded this replica has given way: the replica is used again");
    cluster.recovery.marks.reuse(identity.replica);
    // A replica that was still being opened has not been closed.
    if cluster.replica(ShardId(group.0)).is_none() {
        tasks::spawn(open_or_replace(reconciler.clone(), identity.clone()));
    }
}

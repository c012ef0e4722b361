//! CLUSTER RESET: a node leaves its cluster.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use platform::Random;
use raft::{LogStore, Transport};
use topology::{Change, Liveness, Phase, Refusal, ShardId};

use super::Reconciler;
use super::groups::forget;
use super::held::bootstrap;
use crate::cluster::{Cluster, Reset};
use crate::control_plane::ControlPlane;
use crate::not_done::NotDone;
use crate::peer::addresses::peer;
use crate::peer::messages::{Answer, Request};
use crate::peer::request::ask;
use crate::propagation::topology_changes::{change_topology, change_topology_by};
use crate::recovery::requests::is_forgotten;

/// How long the cluster may take to release a node.
const LEAVE_WITHIN: Duration = Duration::from_secs(10);
/// The pause between two attempts.
const AGAIN_AFTER: Duration = Duration::from_millis(100);
/// How long the groups may take to remove the node's replicas.
const GONE_WITHIN: Duration = Duration::from_secs(10);
/// How often a node that is cut off checks whether its cluster has forgotten it.
const NOTICE_EVERY: Duration = Duration::from_secs(1);

const NOT_RELEASED: &str = "The cluster does not let the node go: others must take over what it votes and serves first";
const NOT_GONE: &str = "The cluster has let the node go, but a group still counts on its vote: ask again";

/// CLUSTER RESET: leaves the cluster, drops all data and bootstraps a single-node cluster. SOFT keeps the node id; HARD
/// replaces it.
pub async fn reset(node: &Arc<ControlPlane>, hard: bool) -> Result<(), NotDone> {
    let cluster = node.cluster().ok_or("The node is none of a cluster")?;
    let meta = cluster.meta().ok_or("The node is not ready yet")?;
    let Ok(topology) = tokio::time::timeout(LEAVE_WITHIN, meta.wait_for(|_| true)).await else {
        // The node may belong to a cluster that was lost before this node received any topology.
        return cluster.reinitialize(meta.identity.group, hard).await;
    };
    match topology.phase() {
        Phase::Active => (),
        // The join is stuck. If the other cluster has admitted this node, the operator must make it forget the node.
        Phase::Joining(_) if cluster.join_is_stuck.load(Ordering::Relaxed) => (),
        _ => return Err("The node is joining another cluster".into()),
    }
    let is_alone = topology.nodes().keys().all(|id| *id == cluster.me());
    if !is_alone && !is_forgotten(node).await {
        // The node has just joined, and its topology still predates the join.
        if !cluster.is_current(&topology) {
            return Err("The node is not ready yet".into());
        }
        tokio::time::timeout(LEAVE_WITHIN, leave_topology(node, cluster))
            .await
            .unwrap_or_else(|_| Err(NOT_RELEASED.into()))?;
    }
    tokio::time::timeout(GONE_WITHIN, wait_until_gone(node, cluster)).await.map_err(|_| NOT_GONE)?;
    cluster.reinitialize(meta.identity.group, hard).await
}

/// Waits until the leaders of this node's groups confirm that its replicas are no longer members. If the node left
/// before that, a group might lose its majority.
async fn wait_until_gone(node: &ControlPlane, cluster: &Cluster) {
    let (Some(transport), Some(topology)) = (node.transport(), cluster.topology()) else { return };
    if topology.nodes().keys().all(|id| *id == cluster.me()) {
        return;
    }
    let manifest = node.local.manifest();
    let held = manifest.shards.iter().map(|held| &held.identity).chain(&manifest.meta);
    // Do not wait for a shard that disappears with this node: one that is the home of this node only, or that has no
    // replica on another node.
    let belong = |id: ShardId| topology.nodes().iter().any(|(other, known)| *other != cluster.me() && known.home == id);
    let is_own = |id: ShardId| topology.node(cluster.me()).is_some_and(|local| local.home == id) && !belong(id);
    let others_hold = |shard: &topology::Shard| shard.replicas.iter().any(|replica| replica.node != cluster.me());
    let outlives = |id: ShardId| !is_own(id) && topology.shard(id).is_some_and(others_hold);
    let is_shared = |group: u128| group == topology.cluster().0 || outlives(ShardId(group));
    for identity in held.filter(|identity| is_shared(identity.group.0)) {
        let request = Request::IsMember(identity.group, identity.replica);
        'gone: loop {
            for (id, other) in topology.nodes().iter().filter(|(id, _)| **id != cluster.me()) {
                let answer = ask(transport, &peer(*id, &other.endpoint), &request).await;
                if matches!(answer, Some(Answer::Refused(_))) {
                    break 'gone;
                }
            }
            tokio::time::sleep(AGAIN_AFTER).await;
        }
    }
}

/// Answers another node: whether a replica is a member of a group, or may still be one. Only the leader of the group
/// knows.
pub(crate) fn is_member(node: &ControlPlane, group: raft::GroupId, replica: raft::ReplicaId) -> Answer {
    let status = match (node.meta_of(group), node.replica_of(group)) {
        (Some(meta), _) => meta.status(),
        // A server that has lost its directory leads an unrelated group at the address of a member.
        (None, Some(replica)) if replica.group().is_some_and(|own| own.id().shares_origin(group)) => replica.status(),
        (None, _) => return Answer::NotNow,
    };
    let is_certain = status.leads() && status.ready && !status.is_joint() && status.is_membership_committed;
    let is_known = status.voters.contains_key(&replica) || status.learners.contains_key(&replica);
    match (is_certain, is_known) {
        (true, false) => Answer::Refused("it is no member".to_owned()),
        (true, true) => Answer::Accepted(None),
        (false, _) => Answer::NotNow,
    }
}

/// Removes this node from the topology. If necessary, first gives up its slots (it has no keys in them) and has other
/// nodes replace it as a voter.
async fn leave_topology(node: &ControlPlane, cluster: &Cluster) -> Result<(), NotDone> {
    let me = cluster.me();
    loop {
        let topology = cluster.topology().ok_or("The node is not ready yet")?;
        let decision = tokio::select! {
            biased;
            decision = change_topology(node, vec![Change::Forget { node: me }]) => decision,
            // Once this node's replica of the metadata group is removed, the node receives no further changes, so poll
            // the other nodes too.
            () = becomes_forgotten(node) => return Ok(()),
        };
        let refusal = match decision {
            Ok(Ok(_)) => return Ok(()),
            Ok(Err(refusal)) => refusal,
            Err(_) => return Err("The cluster has no majority to let the node go".into()),
        };
        let first = match refusal {
            Refusal::LeadsSlots | Refusal::LastHome => vec![vec![Change::FlushSlots { node: me }]],
            Refusal::Majority(_) => topology::release(&topology, &Liveness::all_live(&topology), me),
            other => return Err(other.to_string().into()),
        };
        // The topology refuses these steps if they are already in progress. A later attempt then succeeds.
        let _ = change_topology_by(node, &first).await;
        tokio::time::sleep(AGAIN_AFTER).await;
    }
}

/// Waits until the cluster has forgotten this node.
async fn becomes_forgotten(node: &ControlPlane) {
    tokio::time::sleep(AGAIN_AFTER).await;
    while !is_forgotten(node).await {
        tokio::time::sleep(AGAIN_AFTER).await;
    }
}

/// Detects that the cluster has forgotten this node, which then hears nothing from it. Runs as long as the node does.
pub(super) async fn notice_forgotten(reconciler: Reconciler) {
    let (node, is_removed) = (&reconciler.node, &reconciler.cluster().admission.is_removed);
    loop {
        tokio::time::sleep(node.until_next(NOTICE_EVERY)).await;
        let resets = reconciler.cluster().reset_count.load(Ordering::Relaxed);
        if node.is_loaded() && !node.is_cut_off() {
            // The answer may have come from a deposed leader, which had missed this node's admission.
            is_removed.store(false, Ordering::Release);
            continue;
        }
        if node.is_removed() || !is_forgotten(node).await {
            continue;
        }
        // CLUSTER RESET makes the cluster forget the node too.
        let _alone = reconciler.cluster().moving.lock().await;
        if reconciler.cluster().reset_count.load(Ordering::Relaxed) == resets {
            tracing::warn!("its cluster has forgotten this node: CLUSTER RESET makes it a cluster of one");
            is_removed.store(true, Ordering::Release);
            maybe_answer_clients(&reconciler);
        }
    }
}

/// A node that was forgotten while it was down would reply -LOADING forever. It answers with the data that it holds
/// instead. Like a partitioned node, it serves no slots.
fn maybe_answer_clients(reconciler: &Reconciler) {
    let node = &reconciler.node;
    if !node.is_loaded() {
        let held = node.local.manifest().shards;
        let open = held.iter().find_map(|held| reconciler.cluster().replica(ShardId(held.identity.group.0)));
        open.map_or_else(|| node.answer_clients(), |replica| node.set_home(replica));
    }
}

/// Carries out resets on the raft thread, as long as the node runs.
pub(super) async fn run(reconciler: Reconciler) {
    let cluster = reconciler.cluster();
    let waiting = cluster.waiting_resets.lock().take();
    let mut resets = waiting.expect("only one task runs the resets of a node");
    while let Some(reset) = resets.recv().await {
        let left = leave(&reconciler, &reset).await;
        // Sending fails if the connection that requested the reset has closed.
        let _ = reset.result_sender.send(left.map_err(|why| why.to_string().into()));
    }
}

async fn leave(reconciler: &Reconciler, &Reset { of, hard, .. }: &Reset) -> std::io::Result<()> {
    let (cluster, node) = (reconciler.cluster(), &reconciler.node);
    let _alone = cluster.moving.lock().await;
    let refused = |why: &str| Err(std::io::Error::other(why));
    if cluster.meta().is_none_or(|meta| meta.identity.group != of) {
        return refused("The node has joined another cluster meanwhile");
    }
    match cluster.topology().map(|topology| topology.phase()) {
        Some(Phase::Retired(_)) => return refused("The node is joining another cluster"),
        // A replica with an empty log has acknowledged nothing, so no group depends on it.
        None if reconciler.log_store.load(of)?.last.is_some() => return refused("The node is not ready yet"),
        _ => (),
    }
    let old = node.local.manifest();
    let replicas = std::mem::take(&mut *cluster.replicas.lock());
    let meta = cluster.meta.write().take();
    for replica in replicas.values() {
        replica.shard.close();
        replica.stop().await;
    }
    if let Some(meta) = meta {
        meta.stop().await;
    }
    node.local.reinitialize(if hard { draw_id(&*node.random) } else { node.id() })?;
    if hard {
        // Use the new node id only AFTER the manifest was saved: the id that peers learn must survive a crash.
        reconciler.transport.rename(node.id());
    }
    for identity in old.shards.iter().map(|held| &held.identity).chain(&old.meta) {
        forget(reconciler, identity.group);
    }
    node.quarantine.clear();
    cluster.join_is_stuck.store(false, Ordering::Relaxed);
    cluster.admission.is_removed.store(false, Ordering::Release);
    cluster.reset_count.fetch_add(1, Ordering::Relaxed);
    *cluster.overlay.lock() = topology::Overlay::default();
    bootstrap(reconciler).await?;
    let meta = cluster.meta().ok_or_else(|| std::io::Error::other("the new cluster has no metadata group"))?;
    meta.wait_for(|_| true).await;
    // Rebuild the routes, so that the client that asked for the reset sees the new cluster.
    cluster.renew();
    tracing::info!("left the cluster: a cluster of one again");
    Ok(())
}

fn draw_id(random: &dyn Random) -> raft::NodeId {
    let mut id = [0; 20];
    for part in id.chunks_mut(8) {
        part.copy_from_slice(&random.next_u64().to_be_bytes()[..part.len()]);
    }
    raft::NodeId(id)
}

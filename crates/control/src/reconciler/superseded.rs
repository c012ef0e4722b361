//! Finds out whether groups were recovered without this node's replicas, and takes those replicas out of service.
//!
//! The node's own topology cannot tell: it may be old, or belong to an earlier generation of the metadata group. So the
//! node asks all other nodes before it opens any group, after a pause, and while it lacks contact with some of them.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use raft::{Group, LogChange, LogStore, PeerAddress};
use topology::{ShardId, generation_of};

use super::Reconciler;
use super::bootstrap::peer_address;
use super::groups::start_meta;
use crate::cluster::Meta;
use crate::peer::addresses::any_node_at;
use crate::peer::messages::{Answer, Identity, Request};
use crate::peer::request::ask_each;
use crate::recovery::forks;
use crate::recovery::state::Recoveries;

/// How long the other nodes may take to answer. A node that does not answer delays a start by this time.
const ANSWER_WITHIN: Duration = Duration::from_millis(500);
/// The pause between two checks.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// A timer that is this late shows that the process was paused.
const PAUSED_AFTER: Duration = Duration::from_secs(2);

const FORGOTTEN: &str =
    "the cluster was recovered without this node, and has removed it since: start it with an empty dir";

/// Asks the other nodes for recoveries, for as long as the node runs.
pub(super) async fn watch(reconciler: Reconciler) {
    let (node, cluster) = (&reconciler.node, reconciler.cluster());
    loop {
        let began = tokio::time::Instant::now();
        let started =
            tokio::time::timeout(node.until_next(CHECK_EVERY), cluster.recovery.node_started.notified()).await;
        let may_have_missed = started.is_ok() || began.elapsed() >= PAUSED_AFTER;
        // A replica that is still being opened at the start cannot be replaced.
        let is_due = cluster.meta().is_some_and(|meta| {
            let lacks_contact =
                || node.is_cut_off() || cluster.has_failed_nodes() || node.groups().iter().any(has_silent_member);
            may_have_missed || meta.topology().is_none() || lacks_contact()
        });
        if is_due && let Err(why) = check(&reconciler).await {
            return node.fail(why.to_string());
        }
    }
}

/// Whether this replica leads, and a member does not answer. That member may have continued the group alone. The others
/// still form a majority then, and report it as failed only after `cluster-node-timeout`.
fn has_silent_member(group: &Group) -> bool {
    let (status, heard_ms_ago) = (group.status().borrow().clone(), group.heard_ms_ago());
    let is_heard = |replica| heard_ms_ago.get(replica).is_some_and(|ms| Duration::from_millis(*ms) < CHECK_EVERY);
    let mut others = status.voters.keys().chain(status.learners.keys()).filter(|id| **id != group.me().replica);
    status.leads() && !others.all(is_heard)
}

/// Asks the other nodes once, and acts on their answers. Opens the metadata group if it gets a new replica.
pub(super) async fn check(reconciler: &Reconciler) -> io::Result<()> {
    let (node, cluster) = (&reconciler.node, reconciler.cluster());
    let Some(meta) = node.local.manifest().meta else { return Ok(()) };
    let mut others = cluster.addresses.all();
    others.retain(|other| other.node != node.id());
    if cluster.meta().is_some_and(|meta| meta.topology().is_none()) {
        // A node that has joined just before a recovery has received no topology, and so knows no other node.
        let listed: Vec<String> = node.config.current().initial_members.iter().map(peer_address).collect();
        others.extend(listed.iter().chain(&*cluster.recovery.admitted_by.lock()).map(|address| any_node_at(address)));
    }
    let request = Request::Recoveries(meta.group, node.id());
    let answers = ask_each(&reconciler.transport, &others, &request, ANSWER_WITHIN).await;
    let recoveries =
        |(other, answer)| if let Some(Answer::Recoveries(known)) = answer { Some((other, known)) } else { None };
    let answers: Vec<(PeerAddress, Recoveries)> = others.into_iter().zip(answers).filter_map(recoveries).collect();
    forks::check(node, &reconciler.transport, &answers).await?;
    let known: Vec<Recoveries> = answers.into_iter().map(|(_, known)| known).collect();
    let stored = cluster.recovery.last_topology.lock().clone().filter(|topology| topology.cluster().0 == meta.group.0);
    let stored = stored.map(|topology| Recoveries::of(&topology, cluster.me()));
    for held in node.local.manifest().shards {
        let Identity { group, replica, .. } = held.identity;
        let mut shards = known.iter().chain(&stored).flat_map(|known| &known.shards);
        if shards.any(|(shard, version)| *shard == group && held.since < *version) {
            if cluster.recovery.supersede(replica) {
                tracing::warn!(%group, "the shard was recovered: this replica is superseded, and is not used as it is");
            }
            close_replica(reconciler, ShardId(group.0)).await;
        }
    }
    match known.iter().max_by_key(|known| known.meta_generation).filter(|newest| newest.meta_generation > 0) {
        Some(newest) => maybe_replace_meta(reconciler, meta, newest).await,
        None => Ok(()),
    }
}

/// Stops this node's replica of a shard, and keeps its log. Returns false if the replica is still being opened.
pub(super) async fn close_replica(reconciler: &Reconciler, shard: ShardId) -> bool {
    let cluster = reconciler.cluster();
    let Some(replica) = cluster.replica(shard) else { return true };
    // `open_replica` deletes the log of a replica that disappears while it is being opened.
    if replica.group().is_none() {
        return false;
    }
    cluster.replicas.lock().remove(&shard);
    cluster.changed.notify_one();
    replica.shard.close();
    replica.stop().await;
    true
}

/// Stops this node's replica of the metadata group, and keeps its log.
pub(super) async fn close_meta(reconciler: &Reconciler) {
    let cluster = reconciler.cluster();
    let Some(meta) = cluster.meta.write().take() else { return };
    cluster.recovery.supersede(meta.identity.replica);
    if let Some(topology) = meta.topology() {
        *cluster.recovery.last_topology.lock() = Some(topology);
    }
    meta.stop().await;
}

/// Replaces this node's replica of the metadata group by an empty one, if it belongs to an earlier generation. Its log
/// may have changes that the recovery has lost.
async fn maybe_replace_meta(reconciler: &Reconciler, former: Identity, newest: &Recoveries) -> io::Result<()> {
    let (node, cluster, group) = (&reconciler.node, reconciler.cluster(), former.group);
    let _alone = cluster.moving.lock().await;
    if node.local.manifest().meta.as_ref() != Some(&former) {
        return Ok(());
    }
    let replica = match (reconciler.log_store.load(group)?.term().map(generation_of), newest.meta_replica) {
        (Some(generation), _) if generation >= newest.meta_generation => return Ok(()),
        (Some(_), None) => return Err(io::Error::other(FORGOTTEN)),
        // An empty log has no generation: the node has just joined, or has just replaced its replica.
        (None, listed) if listed.is_none_or(|listed| listed == former.replica) => return Ok(()),
        (_, listed) => listed.expect("the arms above take `None`"),
    };
    tracing::warn!("the metadata group was recovered: this node's replica restarts with an empty log");
    // A running node continues to serve with its topology, until the new replica has a newer one.
    let last = cluster.topology();
    close_meta(reconciler).await;
    let identity = Identity { replica, initial_voters: Vec::new(), ..former };
    // Store the new id BEFORE the log is dropped: after a crash, the old log still has the addresses of the other nodes.
    node.local.change_manifest(|manifest| manifest.meta = Some(identity.clone()))?;
    reconciler.log_store.submit_and_wait(group, LogChange::Forget).await?;
    let meta = Meta::of_generation(identity, Arc::clone(&cluster.changed), newest.meta_generation, last);
    start_meta(reconciler, meta, None, None).await.map(drop)
}

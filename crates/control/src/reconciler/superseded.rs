//! Finds out whether groups were recovered without this node's replicas, and takes those replicas out of service.
//!
//! The node's own topology cannot tell: it may be old, or belong to an earlier generation of the metadata group. So the
//! node asks all other nodes before it opens any group, after a pause, and while it lacks contact with some of them.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use raft::{Group, GroupId, PeerAddress};
use topology::{ShardId, Topology};

use super::Reconciler;
use super::bootstrap::peer_address;
use super::superseded_meta::maybe_replace_meta;
use crate::identity::manifest::ManifestEntry;
use crate::peer::addresses::any_node_at;
use crate::peer::messages::{Answer, Identity, Request};
use crate::peer::request::{ask_all, ask_each};
use crate::propagation::read_barrier::topology_read_barrier;
use crate::recovery::forks::{History, Reports};
use crate::recovery::state::Recoveries;

/// How long the other nodes may take to answer. A node that does not answer delays a start by this time.
const ANSWER_WITHIN: Duration = Duration::from_millis(500);
/// The pause between two checks.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// A timer that is this late shows that the process was paused.
const PAUSED_AFTER: Duration = Duration::from_secs(2);

/// Asks the other nodes for recoveries, for as long as the node runs.
pub(super) async fn watch(reconciler: Reconciler) {
    let (node, cluster) = (&reconciler.node, reconciler.cluster());
    loop {
        let began = tokio::time::Instant::now();
        let notified = tokio::time::timeout(node.until_next(CHECK_EVERY), cluster.recovery.check_now.notified()).await;
        let may_have_missed = notified.is_ok() || began.elapsed() >= PAUSED_AFTER;
        // A replica that is still being opened at the start cannot be replaced.
        let is_due = cluster.meta().is_some_and(|meta| {
            let lacks_contact =
                || node.is_cut_off() || cluster.has_failed_nodes() || node.groups().iter().any(has_silent_member);
            may_have_missed || meta.topology().is_none() || lacks_contact() || holds_superseded(&reconciler)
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

/// Whether this node still holds a replica that it has taken out of service.
fn holds_superseded(reconciler: &Reconciler) -> bool {
    let held = reconciler.node.local.manifest().shards;
    held.iter().any(|held| reconciler.cluster().recovery.marks.is_superseded(held.identity.replica))
}

/// Asks the other nodes once, and acts on their answers. Opens the metadata group if it gets a new replica.
pub(super) async fn check(reconciler: &Reconciler) -> io::Result<()> {
    let (node, cluster) = (&reconciler.node, reconciler.cluster());
    let Some(meta) = node.local.manifest().meta else { return Ok(()) };
    let mut reports = ask_for_recoveries(reconciler, meta.group).await;
    let history = History::of(node, cluster)?;
    if let Some(history) = &history {
        history.check(node, cluster, &reconciler.transport, &reports).await?;
        reports.retain(|(_, report)| !history.is_rival(report));
    }
    let (superseded, others) = find_superseded(reconciler, meta.group, &reports);
    for Identity { group, replica, .. } in superseded {
        if cluster.recovery.marks.supersede(replica) {
            tracing::warn!(%group, "the shard was recovered: this replica is superseded, and is not used as it is");
        }
        // The node may have got a new replica while it closed another one.
        if node.local.manifest().identity(group).is_some_and(|held| held.replica == replica) {
            close_replica(reconciler, ShardId(group.0)).await;
        }
    }
    for held in others.iter().filter(|_| history.is_some()) {
        if is_closed_in_vain(reconciler, held).await {
            cluster.recovery.marks.reinstate(held.replica);
        }
    }
    maybe_replace_meta(reconciler, meta, &reports).await
}

/// Splits this node's replicas of shards into the superseded ones and the others.
///
/// Only the newest generation of the metadata group counts. The nodes of an earlier one may have been cut off rather
/// than lost, and may have recovered shards that the newest generation still uses as they were.
fn find_superseded(reconciler: &Reconciler, of: GroupId, reports: &Reports) -> (Vec<Identity>, Vec<Identity>) {
    let cluster = reconciler.cluster();
    let report_of = |topology: Arc<Topology>| Recoveries::of(&topology, cluster.me());
    let own = cluster.last_topology(of).map(report_of).unwrap_or_default();
    let stored = cluster.recovery.last_topology.lock().clone().filter(|topology| topology.cluster().0 == of.0);
    let stored = stored.map(report_of);
    let reports = || reports.iter().map(|(_, report)| report);
    let generation = reports().map(|report| report.meta_generation).fold(own.meta_generation, u64::max);
    let is_superseded = |ManifestEntry { identity, since }: &ManifestEntry| {
        let mut newest = reports().chain(&stored).filter(|report| report.meta_generation == generation);
        newest.any(|report| {
            report.supersedes(identity.group, *since) || report.has_missed_recovery(&own, identity.group, *since)
        })
    };
    let identities = |entries: Vec<ManifestEntry>| entries.into_iter().map(|held| held.identity).collect();
    let (superseded, others) = reconciler.node.local.manifest().shards.into_iter().partition(is_superseded);
    (identities(superseded), identities(others))
}

async fn ask_for_recoveries(reconciler: &Reconciler, group: GroupId) -> Vec<(PeerAddress, Recoveries)> {
    let others = nodes_to_ask(reconciler);
    let request = Request::Recoveries(group, reconciler.node.id());
    let answers = ask_each(&reconciler.transport, &others, &request, ANSWER_WITHIN).await;
    introduce(reconciler, group, &others, &answers);
    let report =
        |(other, answer)| if let Some(Answer::Recoveries(known)) = answer { Some((other, known)) } else { None };
    others.into_iter().zip(answers).filter_map(report).collect()
}

fn nodes_to_ask(reconciler: &Reconciler) -> Vec<PeerAddress> {
    let (node, cluster) = (&reconciler.node, reconciler.cluster());
    let mut others = cluster.addresses.all();
    others.retain(|other| other.node != node.id());
    let lists_this_node = |topology: Arc<Topology>| topology.node(cluster.me()).is_some();
    if cluster.meta().is_some_and(|meta| !meta.topology().is_some_and(lists_this_node)) {
        // This node has joined just before a recovery, or has restarted with only a part of the log. The nodes that it
        // knows from the log may all be lost.
        let listed: Vec<String> = node.config.current().initial_members.iter().map(peer_address).collect();
        others.extend(listed.iter().chain(&cluster.recovery.contacts()).map(|address| any_node_at(address)));
    }
    others
}

/// Tells this node's address to the nodes whose answers show that they may not know it.
fn introduce(reconciler: &Reconciler, group: GroupId, asked: &[PeerAddress], answers: &[Option<Answer>]) {
    let node = &reconciler.node;
    let is_stranger = |answer: &Option<Answer>| {
        matches!(answer, Some(Answer::NotNow | Answer::Recoveries(Recoveries { meta_replica: None, .. })))
    };
    let lost = asked.iter().zip(answers).filter(|(_, answer)| is_stranger(answer));
    let lost: Vec<PeerAddress> = lost.map(|(other, _)| other.clone()).collect();
    let introduction = Request::NodeAddress(group, node.id(), node.local_address());
    drop(ask_all(&reconciler.transport, &lost, &introduction, ANSWER_WITHIN));
}

/// Whether this replica was closed for the recovery of another history, while this node's history still counts on it.
async fn is_closed_in_vain(reconciler: &Reconciler, held: &Identity) -> bool {
    let (cluster, Identity { group, replica, .. }) = (reconciler.cluster(), held);
    let is_listed = || {
        let listed = |topology: Arc<Topology>| Some(topology.shard(ShardId(group.0))?.replica_on(cluster.me())?.id);
        cluster.topology().and_then(listed).is_some_and(|id| id.0 == replica.0)
    };
    cluster.recovery.marks.is_superseded(*replica)
        && is_listed()
        && topology_read_barrier(&reconciler.node, ANSWER_WITHIN).await
        && is_listed()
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

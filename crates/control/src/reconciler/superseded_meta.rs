//! Replaces this node's replica of the metadata group by an empty one, after that group was recovered without it.

use std::io;
use std::sync::Arc;

use raft::{LogChange, LogStore, PeerAddress, ReplicaId};
use topology::generation_of;

use super::Reconciler;
use super::groups::start_meta;
use crate::cluster::Meta;
use crate::peer::messages::{Answer, Identity, Request};
use crate::peer::request::ask;
use crate::recovery::forks::{History, Reports, find_leader};

const FORGOTTEN: &str = "the cluster was recovered without this node, and has removed it since. If it may have writes \
                         that the recovery has lost, save them with `cairn-admin recover --config FILE --output DIR`. \
                         Then start it with an empty dir";

/// This node's replica of the metadata group.
#[derive(Clone, Copy)]
struct LocalMeta {
    replica: ReplicaId,
    /// The generation of its log. An empty log has none: the node has just joined, or has just replaced its replica.
    generation: Option<u64>,
    /// Whether it has applied a recovery, and so belongs to that [`History`].
    has_history: bool,
}

#[derive(Debug, PartialEq, Eq)]
enum Action {
    Keep,
    /// The recovered cluster does not list this node.
    Exit,
    /// The log belongs to an earlier generation, and may have changes that the recovery has lost.
    Replace(ReplicaId),
    /// The node follows another recovery than the reported one, or none. It may have used the reported id before.
    Switch(ReplicaId),
}

/// Decides what becomes of the local replica. The nodes of the recovered generation `newest` list it under the ids
/// `listed`.
fn decide(local: LocalMeta, newest: u64, listed: &[ReplicaId]) -> Action {
    let replica = if listed.contains(&local.replica) { Some(local.replica) } else { listed.first().copied() };
    if local.generation.is_some_and(|own| own < newest) {
        return replica.map_or(Action::Exit, Action::Replace);
    }
    let may_switch = !local.has_history && local.generation.is_none_or(|own| own == newest);
    replica.filter(|replica| may_switch && *replica != local.replica).map_or(Action::Keep, Action::Switch)
}

/// Replaces the replica `former` if the reports of the other nodes require it, and opens the new one.
pub(super) async fn maybe_replace_meta(reconciler: &Reconciler, former: Identity, reports: &Reports) -> io::Result<()> {
    let (node, cluster, group) = (&reconciler.node, reconciler.cluster(), former.group);
    let Some(newest) = reports.iter().map(|(_, report)| report.meta_generation).max().filter(|newest| *newest > 0)
    else {
        return Ok(());
    };
    let _alone = cluster.moving.lock().await;
    if node.local.manifest().meta.as_ref() != Some(&former) {
        return Ok(());
    }
    let newest_reports = || reports.iter().filter(|(_, report)| report.meta_generation == newest);
    let listed: Vec<ReplicaId> = newest_reports().filter_map(|(_, report)| report.meta_replica).collect();
    let generation = reconciler.log_store.load(group)?.term().map(generation_of);
    let local = LocalMeta { replica: former.replica, generation, has_history: History::of(node, cluster)?.is_some() };
    let identity = |replica| Identity { replica, initial_voters: Vec::new(), ..former.clone() };
    match decide(local, newest, &listed) {
        Action::Keep => Ok(()),
        Action::Exit => Err(io::Error::other(FORGOTTEN)),
        Action::Replace(replica) => replace(reconciler, identity(replica), newest).await,
        Action::Switch(replica) => {
            let members = newest_reports().filter(|(_, report)| report.meta_replica == Some(replica));
            let members: Vec<PeerAddress> = members.map(|(member, _)| member.clone()).collect();
            switch(reconciler, identity(replica), newest, &members).await
        }
    }
}

/// Joins the recovery of `members` with an empty replica. Their leader must first forget what a replica with this id has
/// acknowledged, so nothing happens while none of them leads.
async fn switch(
    reconciler: &Reconciler,
    identity: Identity,
    generation: u64,
    members: &[PeerAddress],
) -> io::Result<()> {
    let Reconciler { node, transport, .. } = reconciler;
    let Identity { group, replica, .. } = identity;
    let Some(leader) = find_leader(node, transport, group, members, Answer::Accepted(None)).await else {
        return Ok(());
    };
    let answer = ask(transport, &leader, &Request::Truncated { group, replica }).await;
    // The replica runs while the leader is asked, and may have applied its own recovery meanwhile.
    if answer == Some(Answer::Accepted(None)) && History::of(node, reconciler.cluster())?.is_none() {
        replace(reconciler, identity, generation).await?;
    }
    Ok(())
}

/// Drops the local replica, and opens an empty one of this generation.
async fn replace(reconciler: &Reconciler, identity: Identity, generation: u64) -> io::Result<()> {
    let (node, cluster, group) = (&reconciler.node, reconciler.cluster(), identity.group);
    tracing::warn!("the metadata group was recovered: this node's replica restarts with an empty log");
    // A running node continues to serve with its topology, until the new replica has a newer one.
    let last = cluster.topology();
    close_meta(reconciler).await;
    if reconciler.log_store.load(group)?.term().map(generation_of) == Some(generation) {
        // Drop this log BEFORE the new id is stored: after a crash, it would pass for the log of the new replica.
        reconciler.log_store.submit_and_wait(group, LogChange::Forget).await?;
    }
    // Store the new id BEFORE the log is dropped: after a crash, the old log still has the addresses of the other nodes.
    node.local.change_manifest(|manifest| manifest.meta = Some(identity.clone()))?;
    reconciler.log_store.submit_and_wait(group, LogChange::Forget).await?;
    cluster.recovery.marks.reuse(identity.replica);
    let meta = Meta::of_generation(identity, Arc::clone(&cluster.changed), generation, last);
    start_meta(reconciler, meta, None, None).await.map(drop)
}

/// Stops this node's replica of the metadata group, and keeps its log.
pub(super) async fn close_meta(reconciler: &Reconciler) {
    let cluster = reconciler.cluster();
    let Some(meta) = cluster.meta.write().take() else { return };
    cluster.recovery.marks.supersede(meta.identity.replica);
    if let Some(topology) = meta.topology() {
        *cluster.recovery.last_topology.lock() = Some(topology);
    }
    meta.stop().await;
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: ReplicaId = ReplicaId(1);
    const OTHER: ReplicaId = ReplicaId(2);

    fn local(generation: Option<u64>, has_history: bool) -> LocalMeta {
        LocalMeta { replica: OWN, generation, has_history }
    }

    #[test]
    fn a_log_of_an_earlier_generation_is_replaced() {
        assert_eq!(decide(local(Some(0), false), 1, &[OTHER]), Action::Replace(OTHER));
        assert_eq!(decide(local(Some(1), true), 2, &[OTHER]), Action::Replace(OTHER));
        // The node has crashed after it had stored the new id.
        assert_eq!(decide(local(Some(0), false), 1, &[OTHER, OWN]), Action::Replace(OWN));
    }

    #[test]
    fn only_a_node_of_an_earlier_generation_exits_if_it_is_not_listed() {
        assert_eq!(decide(local(Some(0), false), 1, &[]), Action::Exit);
        assert_eq!(decide(local(Some(1), true), 1, &[]), Action::Keep);
        assert_eq!(decide(local(None, false), 1, &[]), Action::Keep);
    }

    #[test]
    fn a_node_switches_between_recoveries_until_it_has_applied_one() {
        for generation in [None, Some(1)] {
            assert_eq!(decide(local(generation, false), 1, &[OTHER]), Action::Switch(OTHER));
            assert_eq!(decide(local(generation, false), 1, &[OTHER, OWN]), Action::Keep);
        }
        assert_eq!(decide(local(Some(1), true), 1, &[OTHER]), Action::Keep);
    }

    #[test]
    fn reports_of_an_earlier_generation_change_nothing() {
        assert_eq!(decide(local(Some(2), false), 1, &[OTHER]), Action::Keep);
    }
}

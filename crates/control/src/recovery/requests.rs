//! What the admin API and other nodes ask of this node for a recovery.

use std::sync::Arc;

use bytes::Bytes;
use raft::{GroupId, GroupLog, LogId, LogStore, NodeId};
use tokio::sync::oneshot;
use topology::{LoggedSlots, MissedMoves, generation_of};

use crate::control_plane::ControlPlane;
use crate::not_done::NotDone;
use crate::peer::messages::{Answer, Request};
use crate::peer::request::{ANSWER_WITHIN, ask_all};
use crate::recovery::state::Recoveries;

/// The log of one of this node's replicas, whether its group is open or not.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalCopy {
    /// A shard's group, or the metadata group.
    pub group: GroupId,
    /// The last entry; `None` for an empty or a superseded log.
    pub last: Option<LogId>,
    /// The replica may have lost acknowledged entries, and does not vote.
    pub is_quarantined: bool,
    /// The replica is quarantined because an operator has skipped items of its log.
    pub is_withdrawn: bool,
    /// Why the log cannot be read. The log may then have entries that `last` does not show.
    pub error: Option<String>,
}

/// The logs of all replicas in this node's manifest.
pub fn local_copies(node: &ControlPlane) -> Vec<LocalCopy> {
    let Some(manifest) = node.local.loaded_manifest() else { return Vec::new() };
    let is_superseded = |replica| node.cluster().is_some_and(|cluster| cluster.recovery.marks.is_superseded(replica));
    let identities = manifest.shards.iter().map(|held| &held.identity).chain(&manifest.meta);
    identities
        .map(|identity| {
            let log = node.log_store.load(identity.group);
            let log = if is_superseded(identity.replica) { Ok(GroupLog::default()) } else { log };
            LocalCopy {
                group: identity.group,
                last: log.as_ref().ok().and_then(|log| log.last),
                is_quarantined: log.as_ref().is_ok_and(|log| log.may_be_truncated),
                is_withdrawn: log.as_ref().is_ok_and(GroupLog::is_withdrawn),
                error: log.err().map(|why| why.to_string()),
            }
        })
        .collect()
}

/// Finds the migrations that this node's topology has missed.
///
/// # Errors
/// If this node cannot give the slots to their owners.
pub fn compare_slots(node: &ControlPlane, replicas: &[LoggedSlots]) -> Result<MissedMoves, NotDone> {
    let cluster = node.cluster().ok_or("The node is none of a cluster")?;
    let topology = cluster.topology().ok_or("The node does not know its cluster yet")?;
    let missed = topology.missed_moves(replicas);
    topology.reassign(&missed.gained, 0).map_err(|why| {
        format!("Its copy of the metadata is too old for the shards ({why}): use `recover --output` and `restore`")
    })?;
    Ok(missed)
}

/// Makes this node's replica the only voter of the metadata group, and gives the slots to their owners according to
/// `replicas`. Returns the group's new generation, which the topology has a moment later.
///
/// # Errors
/// If this node cannot take that role. Nothing has changed then.
pub async fn recover_metadata(node: &ControlPlane, mut replicas: Vec<LoggedSlots>) -> Result<u64, NotDone> {
    let cluster = node.cluster().ok_or("The node is none of a cluster")?;
    // Most replicas of a shard agree, and the manifest has a limit.
    replicas.sort_by_key(|logged| (logged.shard, logged.fence.version));
    replicas.dedup();
    let (request, done) = oneshot::channel();
    cluster.recovery.meta_requests.try_send((replicas, request)).map_err(|_| "Another recovery is running")?;
    done.await.unwrap_or_else(|_| Err("The node is stopping".into()))
}

/// Whether the cluster has forgotten this node, according to the leader of the metadata group. The node must ask,
/// because it is not notified.
pub async fn is_forgotten(node: &ControlPlane) -> bool {
    let meta = node.cluster().and_then(|cluster| cluster.meta());
    let Some((meta, transport)) = meta.zip(node.transport()) else { return false };
    let mut answers = ask_all(transport, &node.other_nodes(), &Request::Knows(meta.id(), node.id()), ANSWER_WITHIN);
    while let Some(answer) = answers.next().await {
        match answer {
            Some(Answer::Accepted(_)) => return false,
            Some(Answer::Removed | Answer::Refused(_)) => return true,
            _ => (),
        }
    }
    false
}

/// The backups of this node's superseded replicas.
pub fn rescued_copies(node: &ControlPlane) -> Vec<String> {
    node.resources.rescue.as_ref().filter(|_| node.cluster().is_some()).map(|rescue| rescue.list()).unwrap_or_default()
}

/// Why this node cannot save its superseded replicas. It gets no new ones meanwhile.
pub fn failed_rescue(node: &ControlPlane) -> Option<String> {
    node.cluster()?.recovery.failed_save.lock().as_ref().map(|(why, _)| why.clone())
}

/// Answers [`Request::HasEntry`]. Only a log of a later generation counts, because another lost node may have the same
/// lost writes.
pub(crate) async fn answer_has_entry(node: Arc<ControlPlane>, group: GroupId, entry: LogId) -> Bytes {
    let log = node.log_store.load(group).unwrap_or_default();
    let has_it =
        log.last.is_some_and(|last| last.index >= entry.index && generation_of(last.term) > generation_of(entry.term))
            && match log.purged.filter(|purged| purged.index >= entry.index) {
                // RAFT: one leader wrote both, so the earlier entry precedes the later one in every log.
                Some(purged) => purged.term == entry.term,
                None => {
                    let read = node.log_store.read(group, entry.index, entry.index.saturating_add(1), usize::MAX).await;
                    read.is_ok_and(|entries| entries.first().is_some_and(|own| own.id == entry))
                }
            };
    if has_it { Answer::Accepted(None) } else { Answer::NotNow }.encode()
}

/// Answers [`Request::Recoveries`].
pub(crate) fn answer_recoveries(node: &ControlPlane, of: GroupId, asker: NodeId) -> Answer {
    let known = node.cluster().and_then(|cluster| cluster.last_topology(of));
    known.map_or(Answer::NotNow, |topology| Answer::Recoveries(Recoveries::of(&topology, topology::NodeId(asker.0))))
}

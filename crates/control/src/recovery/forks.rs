//! Detects that a recovery has split a cluster into two histories, and ends the nodes of one.
//!
//! A recovery supersedes the lost nodes when they meet its survivors. That fails if they have continued on their own
//! in one of two ways:
//!
//! - They have removed the survivor. They no longer ask it, and know no later generation.
//! - They were recovered too. Both histories then have the same generation, but different ids for the same replicas.
//!
//! Both histories have acknowledged writes, so a node that exits keeps its directory. A node exits only if the other
//! history has a leader. So a history that cannot serve ends no node.

use std::cmp::Reverse;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use raft::{GroupId, LogStore, NodeId, PeerAddress, ReplicaId};
use topology::{Group, Standing, Topology, generation_of};

use super::state::Recoveries;
use crate::cluster::Cluster;
use crate::control_plane::ControlPlane;
use crate::peer::addresses::PeerTransport;
use crate::peer::messages::{Answer, Request};
use crate::peer::request::{ANSWER_WITHIN, ask_each};

/// The recoveries that each of the other nodes has reported.
pub(crate) type Reports = [(PeerAddress, Recoveries)];

/// The history of a recovered cluster that this node has taken part in.
pub(crate) struct History {
    /// The generation of the metadata group.
    generation: u64,
    /// This node's replica of the metadata group.
    replica: ReplicaId,
    topology: Arc<Topology>,
}

impl History {
    /// `None` if the cluster was never recovered, or if this node has not applied the recovery yet. Such a node can
    /// still follow any history.
    pub(crate) fn of(node: &ControlPlane, cluster: &Cluster) -> io::Result<Option<Self>> {
        let manifest = node.local.manifest();
        let Some(meta) = manifest.meta else { return Ok(None) };
        let topology = cluster.last_topology(meta.group).filter(|topology| topology.node(cluster.me()).is_some());
        let Some(topology) = topology else { return Ok(None) };
        let generation = node.log_store.load(meta.group)?.term().map_or(0, generation_of);
        // After a crash, the stored topology can be older than the one that has placed the node's replicas.
        let has_applied = topology.generation(Group::Meta) == generation
            || manifest.shards.iter().any(|held| held.since > topology.version());
        Ok((generation > 0 && has_applied).then_some(Self { generation, replica: meta.replica, topology }))
    }

    /// Whether the node with this report belongs to this history.
    fn is_ally(&self, report: &Recoveries) -> bool {
        report.meta_generation == self.generation && report.meta_replica == Some(self.replica)
    }

    /// Whether the node with this report belongs to another recovery of the same generation.
    pub(crate) fn is_rival(&self, report: &Recoveries) -> bool {
        report.meta_generation == self.generation && report.meta_replica.is_some_and(|listed| listed != self.replica)
    }

    /// Compares the reports of the other nodes with this history.
    ///
    /// # Errors
    /// If this node must exit, because another history of the cluster is running.
    pub(crate) async fn check(
        &self,
        node: &ControlPlane,
        cluster: &Cluster,
        transport: &PeerTransport,
        reports: &Reports,
    ) -> io::Result<()> {
        // A later generation supersedes this node as usual.
        if reports.iter().any(|(_, report)| report.meta_generation > self.generation) {
            return Ok(());
        }
        let group = GroupId(self.topology.cluster().0);
        let strangers = self.without_this_node(node, cluster, reports);
        if let Some(leader) = find_leader(node, transport, group, &strangers, Answer::Removed).await {
            return Err(forked(&leader, "has continued without that recovery, and has removed this node"));
        }
        let rivals = select(reports, |report| self.is_rival(report));
        if rivals.is_empty() || self.outweighs(node, cluster, reports, &rivals) {
            return Ok(());
        }
        // Both histories may find that they are the weaker one, because they count at different moments. So a leader
        // that is about to exit stops answering `Knows`, and the other history stays.
        cluster.recovery.is_giving_way.store(true, Ordering::Relaxed);
        if let Some(leader) = find_leader(node, transport, group, &rivals, Answer::Accepted(None)).await {
            return Err(forked(&leader, "belongs to another recovery of the cluster"));
        }
        cluster.recovery.is_giving_way.store(false, Ordering::Relaxed);
        Ok(())
    }

    /// The nodes that may belong to a history that has removed this node.
    fn without_this_node(&self, node: &ControlPlane, cluster: &Cluster, reports: &Reports) -> Vec<PeerAddress> {
        // After an ordinary removal a node keeps running. Such a node has the others' generation, and does not lead.
        let leads = cluster.meta().is_some_and(|meta| meta.leads()) && !node.is_cut_off();
        select(reports, |report| report.meta_replica.is_none() && (leads || report.meta_generation != self.generation))
    }

    /// Whether this history continues rather than that of `rivals`.
    fn outweighs(&self, node: &ControlPlane, cluster: &Cluster, reports: &Reports, rivals: &[PeerAddress]) -> bool {
        let mut own: Vec<NodeId> =
            select(reports, |report| self.is_ally(report)).iter().map(|ally| ally.node).collect();
        let voters = || self.topology.meta().iter().filter(|replica| replica.is == Standing::Voter);
        let present = voters().filter(|voter| voter.node == cluster.me() || own.contains(&NodeId(voter.node.0)));
        let has_majority = !node.is_cut_off() || 2 * present.count() > voters().count();
        // A node that is still starting does not count itself, so that it gives way to one that serves.
        own.extend(cluster.meta().map(|_| node.id()));
        has_majority && weight(own.into_iter()) > weight(rivals.iter().map(|rival| rival.node))
    }
}

/// The leader among `others`, if it gives this answer to the question whether it knows this node.
pub(crate) async fn find_leader(
    node: &ControlPlane,
    transport: &PeerTransport,
    group: GroupId,
    others: &[PeerAddress],
    expected: Answer,
) -> Option<PeerAddress> {
    let answers = ask_each(transport, others, &Request::Knows(group, node.id()), ANSWER_WITHIN).await;
    let place = answers.iter().position(|answer| answer.as_ref() == Some(&expected))?;
    Some(others[place].clone())
}

fn select(reports: &Reports, matches: impl Fn(&Recoveries) -> bool) -> Vec<PeerAddress> {
    reports.iter().filter(|(_, report)| matches(report)).map(|(other, _)| other.clone()).collect()
}

/// Decides between two histories: the one with more nodes continues, or else the one with the lowest node id.
fn weight(nodes: impl Iterator<Item = NodeId> + Clone) -> (usize, Option<Reverse<NodeId>>) {
    (nodes.clone().count(), nodes.min().map(Reverse))
}

fn forked(leader: &PeerAddress, what: &str) -> io::Error {
    io::Error::other(format!(
        "the cluster would have two masters: this node belongs to a recovery, but the node at {} {what}. Save this \
         node's writes with `cairn-admin recover --config FILE --output DIR`, and start it with an empty dir",
        leader.address
    ))
}

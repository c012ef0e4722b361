//! Detects that a recovery has split a cluster into two histories, and ends the nodes of one.
//!
//! A recovery supersedes the lost nodes when they meet its survivors. That fails if they have continued on their own
//! in one of two ways:
//!
//! - They have removed the survivor. They no longer ask it, and know no later generation.
//! - They were recovered too. Both histories then have the same generation, but different ids for the same replicas.
//!
//! Both histories have acknowledged writes, so a node that exits keeps its directory.

use std::cmp::Reverse;
use std::io;

use raft::{GroupId, NodeId, PeerAddress};

use super::state::Recoveries;
use crate::control_plane::ControlPlane;
use crate::peer::addresses::PeerTransport;
use crate::peer::messages::{Answer, Request};
use crate::peer::request::{ANSWER_WITHIN, ask_each};

/// The reason with which a leader refuses [`Request::Knows`] for a former member. Nodes compare this text, so it must
/// stay the same in later versions.
pub(crate) const WAS_REMOVED: &str = "it was removed from the cluster";

/// Compares the recoveries that other nodes have reported with this node's own.
///
/// # Errors
/// If this node must exit, because another history of the cluster is running.
pub(crate) async fn check(
    node: &ControlPlane,
    transport: &PeerTransport,
    answers: &[(PeerAddress, Recoveries)],
) -> io::Result<()> {
    let Some(cluster) = node.cluster() else { return Ok(()) };
    let Some(topology) = cluster.topology().or_else(|| cluster.recovery.last_topology.lock().clone()) else {
        return Ok(());
    };
    let own = Recoveries::of(&topology, cluster.me());
    // A node that knows of a later generation is superseded as usual.
    let is_newest = answers.iter().all(|(_, known)| known.meta_generation <= own.meta_generation);
    if own.meta_generation == 0 || own.meta_replica.is_none() || !is_newest {
        return Ok(());
    }
    let those = |matches: &dyn Fn(&Recoveries) -> bool| -> Vec<PeerAddress> {
        answers.iter().filter(|(_, known)| matches(known)).map(|(other, _)| other.clone()).collect()
    };
    // Only a leader answers this, so a history that cannot serve ends no node.
    let request = Request::Knows(GroupId(topology.cluster().0), node.id());
    let leader_among = async |others: &[PeerAddress], answer: Answer| {
        let answers = ask_each(transport, others, &request, ANSWER_WITHIN).await;
        others.iter().zip(answers).find(|(_, given)| given.as_ref() == Some(&answer)).map(|(other, _)| other.clone())
    };
    let is_same_generation = |known: &Recoveries| known.meta_generation == own.meta_generation;

    // After an ordinary removal a node keeps running. Such a node has the others' generation, and does not lead.
    let leads = cluster.meta().is_some_and(|meta| meta.leads()) && !node.is_cut_off();
    let strangers = those(&|known| known.meta_replica.is_none() && (leads || !is_same_generation(known)));
    if let Some(leader) = leader_among(&strangers, Answer::Refused(WAS_REMOVED.to_owned())).await {
        return Err(forked(&leader, "has continued without that recovery, and has removed this node"));
    }

    let allies = those(&|known| is_same_generation(known) && known.meta_replica == own.meta_replica);
    let rivals = those(&|known| {
        is_same_generation(known) && known.meta_replica.is_some() && known.meta_replica != own.meta_replica
    });
    // A node that is still starting does not count itself, so that it gives way to one that serves.
    let me = cluster.meta().map(|_| node.id());
    if weight(allies.iter().map(|ally| ally.node).chain(me)) < weight(rivals.iter().map(|rival| rival.node))
        && let Some(leader) = leader_among(&rivals, Answer::Accepted(None)).await
    {
        return Err(forked(&leader, "belongs to another recovery of the cluster"));
    }
    Ok(())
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

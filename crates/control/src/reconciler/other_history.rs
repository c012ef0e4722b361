//! Finds a history of a recovered cluster that shares no member with this one.
//!
//! The lost nodes may only have been cut off. Once both sides have replaced each other's nodes, no member asks a node of
//! the other side (`recovery/forks.rs`). So each metadata voter of a recovered cluster keeps asking the removed nodes.
//! It knows those that were removed since its start, and those in `initial-members`.
//!
//! An operator has declared each side lost, so no node can tell which one is right. Both keep serving, and report the
//! other.

use std::time::Duration;

use raft::{Clock as _, GroupId, NodeId, PeerAddress};
use topology::{Standing, Topology};

use super::Reconciler;
use super::bootstrap::peer_address;
use crate::control_plane::ControlPlane;
use crate::peer::addresses::any_node_at;
use crate::peer::messages::{Answer, Request};
use crate::peer::request::{ANSWER_WITHIN, ask, ask_each};

/// The pause between two rounds of requests.
const ASK_EVERY: Duration = Duration::from_secs(2);

/// The client address of a node that serves this cluster's slots in another history, if this node has just met one.
pub fn other_history(node: &ControlPlane) -> Option<String> {
    node.cluster()?.recovery.removed.rival(node.clock.monotonic_ns())
}

/// Asks the removed nodes, for as long as the node runs.
pub(super) async fn watch(reconciler: Reconciler) {
    let (node, cluster) = (&reconciler.node, reconciler.cluster());
    let votes = |topology: &Topology| {
        topology.meta().iter().any(|replica| replica.node == cluster.me() && replica.is == Standing::Voter)
    };
    loop {
        tokio::time::sleep(node.until_next(ASK_EVERY)).await;
        let topology = cluster.topology().filter(|topology| topology.is_recovered() && votes(topology));
        let Some(topology) = topology.filter(|_| !node.is_cut_off()) else { continue };
        let members = cluster.addresses.all();
        let mut addresses: Vec<String> = node.config.current().initial_members.iter().map(peer_address).collect();
        addresses.extend(cluster.recovery.removed.addresses());
        addresses.retain(|address| members.iter().all(|member| member.address != *address));
        addresses.sort_unstable();
        addresses.dedup();
        for address in find_rivals(&reconciler, &topology, &addresses).await {
            cluster.recovery.removed.record_rival(address, node.clock.monotonic_ns());
        }
    }
}

/// Notifies the nodes at these peer addresses that serve in another history, and returns their client addresses.
async fn find_rivals(reconciler: &Reconciler, topology: &Topology, addresses: &[String]) -> Vec<String> {
    let Reconciler { node, transport, .. } = reconciler;
    let group = GroupId(topology.cluster().0);
    let asked: Vec<PeerAddress> = addresses.iter().map(|address| any_node_at(address)).collect();
    // Ask for the cluster first: `SecondMaster` would supersede an unrelated server that has such an address now.
    let answers = ask_each(transport, &asked, &Request::Recoveries(group, node.id()), ANSWER_WITHIN).await;
    let mut rivals = Vec::new();
    for (other, answer) in asked.iter().zip(answers) {
        if !matches!(answer, Some(Answer::Recoveries(report)) if report.meta_replica.is_none()) {
            continue;
        }
        // A member that is still catching up may not list this node either.
        let Some(Answer::Node { node: id, .. }) = ask(transport, other, &Request::Probe).await else { continue };
        let request = Request::SecondMaster { group, sender: client_address(node), leads: true };
        if topology.node(topology::NodeId(id.0)).is_none()
            && let Some(Answer::SecondMaster { address, .. }) = ask(transport, other, &request).await
        {
            rivals.push(address);
        }
    }
    rivals
}

/// Answers [`Request::SecondMaster`] in a cluster. A history without a metadata majority is no rival yet.
pub(crate) fn answer(node: &ControlPlane, from: NodeId, group: GroupId, sender: String) -> Answer {
    let Some(cluster) = node.cluster().filter(|_| !node.is_cut_off()) else { return Answer::NotNow };
    let is_rival = cluster.topology().is_some_and(|topology| {
        topology.cluster().0 == group.0
            && cluster.is_current(&topology)
            && topology.node(topology::NodeId(from.0)).is_none()
    });
    if !is_rival {
        return Answer::NotNow;
    }
    cluster.recovery.removed.record_rival(sender, node.clock.monotonic_ns());
    Answer::SecondMaster { address: client_address(node), serves: true }
}

fn client_address(node: &ControlPlane) -> String {
    let me = node.endpoint();
    hostport::join(&me.ip, me.client_port())
}

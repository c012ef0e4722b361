//! On the leader of the metadata group: tells a broken link from a failed node, as the indirect probes of SWIM do.
//!
//! A node that only this leader cannot reach keeps leading its shards. If it were reported as failed, all nodes would
//! refuse commands with CLUSTERDOWN. So the leader asks other nodes to probe a node that does not answer it. If one of
//! them gets an answer, the node is not reported. The leader then hands over to a voter that reaches more nodes, because
//! the cut-off node gets no changes of the topology.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use raft::{Group, Member, NodeId, PeerAddress};
use topology::{Standing, Topology};

use super::Reconciler;
use crate::cluster::Meta;
use crate::control_plane::ControlPlane;
use crate::peer::messages::{Answer, Request};
use crate::peer::request::{ANSWER_WITHIN, ask, ask_each};

/// The pause between two rounds. A node is probed once it has answered no heartbeat for this long.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// How long a probed node may take to answer. The node that has asked for the probe waits longer.
const PROBE_WITHIN: Duration = Duration::from_millis(500);
/// For how many rounds in a row a link is broken before the leader hands over. A node that is starting answers the
/// others a moment before it answers the leader.
const HANDOVER_ROUNDS: u32 = 3;

/// The nodes that answer other nodes, but not this leader.
pub(super) type Relayed = Mutex<BTreeSet<NodeId>>;

/// Keeps `relayed` up to date. Runs until it is dropped.
pub(super) async fn watch(reconciler: &Reconciler, meta: &Meta, group: &Group, relayed: &Relayed) {
    let mut round_count = 0;
    loop {
        tokio::time::sleep(reconciler.node.until_next(CHECK_EVERY)).await;
        let found = match meta.topology().filter(|_| meta.leads()) {
            Some(topology) => find_relayed(reconciler, group, &topology).await,
            None => BTreeSet::new(),
        };
        round_count = if found.is_empty() { 0 } else { round_count + 1 };
        *relayed.lock() = found;
        if round_count == HANDOVER_ROUNDS {
            round_count = 0;
            maybe_hand_over(reconciler, group).await;
        }
    }
}

async fn find_relayed(reconciler: &Reconciler, group: &Group, topology: &Topology) -> BTreeSet<NodeId> {
    let node = &reconciler.node;
    let (heard, silent) = heard_and_silent(group);
    let mut unreached: Vec<NodeId> = silent.iter().map(|member| member.node).collect();
    // A node that answers here and misses heartbeats has another fault than its link.
    let reached = probe(node, &unreached).await;
    unreached.retain(|id| !reached.contains(id));
    if unreached.is_empty() {
        return BTreeSet::new();
    }
    // Also ask the voters of its shards: it stays their leader while they reach it.
    let has_unreached =
        |replicas: &&[topology::Replica]| replicas.iter().any(|one| unreached.contains(&NodeId(one.node.0)));
    let shards = topology.shards().values().map(|shard| &shard.replicas[..]).filter(has_unreached);
    let voters = shards.chain([topology.meta()]).flatten().filter(|replica| replica.is == Standing::Voter);
    let voters: BTreeSet<NodeId> = voters.map(|voter| NodeId(voter.node.0)).collect();
    let asked: Vec<_> = heard.iter().filter(|member| voters.contains(&member.node)).map(Member::address).collect();
    let answers = ask_each(&reconciler.transport, &asked, &Request::ProbeNodes(unreached), ANSWER_WITHIN).await;
    // Nodes up to version 0.3.0 refuse the request.
    let reached = |answer| if let Some(Answer::ReachedNodes(nodes)) = answer { nodes } else { Vec::new() };
    answers.into_iter().flat_map(reached).collect()
}

/// The other members of the group that answer its heartbeats, and those that do not.
fn heard_and_silent(group: &Group) -> (Vec<Member>, Vec<Member>) {
    let heard_ms = group.heard_ms_ago();
    let status = group.status().borrow().clone();
    let members = status.voters.into_values().chain(status.learners.into_values());
    let is_heard =
        |member: &Member| heard_ms.get(&member.replica).is_some_and(|ms| Duration::from_millis(*ms) < CHECK_EVERY);
    members.filter(|member| member.replica != group.me().replica).partition(is_heard)
}

/// Transfers the leadership to a voter that reaches more nodes than this one. With a tie the two would alternate.
async fn maybe_hand_over(reconciler: &Reconciler, group: &Group) {
    let (heard, silent) = heard_and_silent(group);
    let all: Vec<NodeId> = heard.iter().chain(&silent).chain([group.me()]).map(|member| member.node).collect();
    let own_count = probe(&reconciler.node, &all).await.len();
    let (voters, stopping) = (group.status().borrow().voters.clone(), reconciler.stopping_nodes());
    let may_lead =
        |member: &&Member| voters.contains_key(&member.replica) && !stopping.contains(&topology::NodeId(member.node.0));
    let request = Request::ProbeNodes(all);
    for voter in heard.iter().filter(may_lead) {
        if let Some(Answer::ReachedNodes(reached)) = ask(&reconciler.transport, &voter.address(), &request).await
            && reached.len() > own_count
        {
            let name = reconciler.node.name_of(voter.node);
            tracing::warn!("transferring the leadership of the metadata group to {name}, which reaches more nodes");
            // If this fails, a later round tries again.
            return drop(group.transfer_leader(voter.replica).await);
        }
    }
}

/// Returns the `nodes` that answer a probe. Skips this node.
async fn probe(node: &ControlPlane, nodes: &[NodeId]) -> Vec<NodeId> {
    let Some(transport) = node.transport() else { return Vec::new() };
    let nodes: BTreeSet<NodeId> = nodes.iter().copied().filter(|id| *id != node.id()).collect();
    let address = |id| Some(PeerAddress { node: id, address: transport.addresses().newest(id)? });
    let known: Vec<PeerAddress> = nodes.into_iter().filter_map(address).collect();
    let answers = ask_each(transport, &known, &Request::Probe, PROBE_WITHIN).await;
    let is_itself =
        |(peer, answer): &(&PeerAddress, _)| matches!(answer, Some(Answer::Node { node, .. }) if *node == peer.node);
    known.iter().zip(answers).filter(is_itself).map(|(peer, _)| peer.node).collect()
}

/// Answers [`Request::ProbeNodes`].
pub(crate) async fn answer(node: Arc<ControlPlane>, nodes: Vec<NodeId>) -> bytes::Bytes {
    Answer::ReachedNodes(probe(&node, &nodes).await).encode()
}

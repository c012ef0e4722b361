//! Answers the survivors, and asks the other `initial-members` whether they know of any.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use raft::{Clock as _, NodeId, PeerAddress};

use crate::cluster::Cluster;
use crate::control_plane::ControlPlane;
use crate::peer::addresses::{PeerTransport, any_node_at};
use crate::peer::messages::{Answer, Request};
use crate::peer::request::{ANSWER_WITHIN, ask_each};
use crate::single_shard::sought;
use crate::survivors::state::Survivor;

/// How long survivors take to reach a node that has just started. It covers two of their attempts, and the half second
/// for which a link backs off.
pub(crate) const SOUGHT_WITHIN_NS: u64 = 3_000_000_000;
/// For how long another cluster is reported after its last request.
const REPORTED_NS: u64 = 5_000_000_000;
/// The most survivors that a node remembers. One is enough to prevent a bootstrap.
const SURVIVORS_MAX: usize = 16;

/// The client ports of the other members of this node's cluster or shard, if they must all be on this machine.
pub fn local_member_ports(node: &ControlPlane) -> BTreeSet<u16> {
    if may_have_remote_peers(node) || node.upstream().is_some() {
        return BTreeSet::new();
    }
    let Some(cluster) = node.cluster() else { return sought::known_ports(node) };
    let topology = cluster.topology();
    let others = topology.iter().flat_map(|topology| topology.nodes()).filter(|(id, _)| **id != cluster.me());
    others.map(|(_, other)| other.endpoint.client_port()).collect()
}

/// Records that this server's port is among the [`local_member_ports`] of another server.
pub fn record_expected(node: &ControlPlane) {
    node.survivors.is_expected.store(true, Ordering::Relaxed);
}

/// Peers on other machines need a secret or TLS.
pub(crate) fn may_have_remote_peers(node: &ControlPlane) -> bool {
    let settings = node.config.current();
    !settings.peer_secret().is_empty() || settings.encrypts_peers()
}

/// Whether this node has yet to join or bootstrap a shard or a cluster.
fn is_empty(node: &ControlPlane) -> bool {
    match node.cluster() {
        Some(_) if node.survivors.has_joined.load(Ordering::Relaxed) => false,
        Some(cluster) => cluster.topology().is_some_and(|topology| topology.nodes().len() == 1) && !has_slots(node),
        None => node.local.identity().is_none(),
    }
}

fn has_slots(node: &ControlPlane) -> bool {
    let topology = node.cluster().and_then(Cluster::topology);
    topology.is_some_and(|topology| topology.shards().values().any(|shard| !shard.slots.is_empty()))
}

/// Whether the sought member has an unknown host name. Then this node is unrelated, and only reuses its IP address.
fn seeks_other_host(node: &ControlPlane, survivor: &Survivor) -> bool {
    let (settings, sought) = (node.config.current(), &survivor.member_hostname);
    let own = &settings.cluster_announce_hostname;
    let is_listed = settings.initial_members.iter().any(|listed| listed.host == *sought);
    !sought.is_empty() && !own.is_empty() && own != sought && !is_listed
}

/// Answers [`Request::SeekMember`].
pub(crate) fn answer(node: &ControlPlane, from: NodeId, survivor: Survivor) -> Answer {
    let is_own_cluster = survivor.cluster.is_some() && survivor.cluster == node.shared_group();
    if is_own_cluster || survivor.cluster.is_some() != node.cluster().is_some() {
        return Answer::NotNow;
    }
    let is_meant = !seeks_other_host(node, &survivor);
    let may_join = node.process.member_index.is_some() && is_empty(node);
    // Keep naming the same node, because the text of a problem must not change while it lasts.
    let is_named = foreign_survivor(node).is_none_or(|named| named == survivor.client_address);
    if is_meant && is_named && !may_join && survivor.cluster.is_some() {
        *node.survivors.foreign.lock() = Some((survivor.clone(), node.clock.monotonic_ns()));
    }
    if has_slots(node) {
        let me = node.endpoint();
        return Answer::SecondMaster { address: hostport::join(&me.ip, me.client_port()), serves: true };
    }
    if is_meant && may_join {
        let mut awaited = node.survivors.awaited.lock();
        if awaited.is_empty() {
            let address = &survivor.client_address;
            tracing::info!("{address} has the data of a member at this address: this node waits to join it");
        }
        if awaited.len() < SURVIVORS_MAX || awaited.contains_key(&from) {
            awaited.insert(from, survivor);
        }
    }
    Answer::NotNow
}

/// The survivors that answer, and may be able to admit this node. Forgets those whose address another node has now.
pub(crate) async fn reachable(node: &ControlPlane, transport: &PeerTransport) -> Vec<PeerAddress> {
    let known = node.survivors.awaited.lock().clone();
    let addresses: Vec<_> = known.values().map(|survivor| any_node_at(&survivor.peer_address)).collect();
    let answers = ask_each(transport, &addresses, &Request::Probe, ANSWER_WITHIN).await;
    let mut reachable = Vec::new();
    for (((id, survivor), address), answer) in known.into_iter().zip(addresses).zip(answers) {
        match answer {
            Some(Answer::Node { node: found, .. }) if found != id => drop(node.survivors.awaited.lock().remove(&id)),
            Some(Answer::Node { .. }) if !survivor.is_cut_off => reachable.push(address),
            _ => (),
        }
    }
    reachable
}

/// Answers [`Request::MayBootstrap`]. A node whose peers must all be on its machine knows at once whether any is left.
pub(crate) fn answer_bootstrap(node: &ControlPlane) -> Answer {
    let survivors = &node.survivors;
    let is_new = node.clock.monotonic_ns().saturating_sub(survivors.started_ns) < SOUGHT_WITHIN_NS;
    let may_be_sought = survivors.is_expected() || may_have_remote_peers(node);
    if is_new && may_be_sought || !survivors.awaited.lock().is_empty() {
        Answer::NotNow
    } else {
        Answer::Accepted(None)
    }
}

/// Whether this node and the `others` in `initial-members` all know of no survivor.
pub(crate) async fn may_bootstrap(node: &ControlPlane, transport: &PeerTransport, others: &[PeerAddress]) -> bool {
    let answers = ask_each(transport, others, &Request::MayBootstrap, ANSWER_WITHIN).await;
    // Nodes up to version 0.3.0 refuse the request.
    let agrees = |answer| matches!(answer, Some(Answer::Accepted(_) | Answer::Refused(_)));
    answers.into_iter().chain([Some(answer_bootstrap(node))]).all(agrees)
}

/// On an empty node: the client address of a node with data that it waits to join.
pub fn awaited_survivor(node: &ControlPlane) -> Option<String> {
    let first = node.survivors.awaited.lock().first_key_value().map(|(_, first)| first.client_address.clone());
    first.filter(|_| is_empty(node))
}

/// The client address of a node of another cluster that has a member at this node's address.
pub fn foreign_survivor(node: &ControlPlane) -> Option<String> {
    let (survivor, heard_ns) = node.survivors.foreign.lock().clone()?;
    let is_recent = node.clock.monotonic_ns().saturating_sub(heard_ns) < REPORTED_NS;
    // This node may have joined that cluster since.
    (is_recent && survivor.cluster != node.shared_group()).then_some(survivor.client_address)
}

//! Detects duplicate nodes: nodes that announce the same address or name, mostly because one has a copy of the other's
//! configuration. Clients and other nodes would reach only one of them.
//!
//! What happens depends on what the two nodes share:
//!
//! - A duplicate address is refused. The cluster neither admits nor moves a node to an address at which another node
//!   answers.
//! - A duplicate host name is accepted, but clients are shown IP addresses instead; see `RoutingTable`.
//! - A duplicate listener address is accepted, because only clients use these addresses.
//!
//! Both nodes log a warning once. A node that lost its data comes back with a new id, and a node may get the address of
//! a node that has moved. Neither is a duplicate, because the other node no longer answers at that address.

use std::collections::BTreeMap;
use std::time::Duration;

use raft::{Class, Clock, Transport};
use topology::{Endpoint, Mark, NodeId, Topology};

use crate::cluster::{ANNOUNCE_TIMEOUT, Cluster, named};
use crate::control_plane::ControlPlane;
use crate::peer::addresses::{any_node_at, peer};
use crate::peer::announced::AllAnnounced;
use crate::peer::messages::{Answer, Request};
use crate::peer::request::ask_each;

/// How long a node may take to identify itself. This is shorter than the timeout of a joining node's admission request.
const ANSWER_WITHIN: Duration = Duration::from_millis(300);

/// How long until the same warning is logged again, if its cause persists.
const WARN_AGAIN_AFTER_NS: u64 = 3_600_000_000_000;
/// The most warnings that are logged within `WARN_AGAIN_AFTER_NS`.
const WARNINGS_MAX: usize = 100;

/// The advice in warnings about two nodes at one address.
const ADVICE: &str = "give each node a port, and a cluster-announce-ip or cluster-announce-port, of its own";

/// The address or name that two nodes share. Its `Display` text completes the sentence "... announce".
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Conflict {
    Address(String),
    HostName(String),
    Listener { name: String, address: String },
}

impl std::fmt::Display for Conflict {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Address(address) => {
                write!(f, "the same address, {address}, so clients reach only one of the two: {ADVICE}")
            }
            Self::HostName(name) => write!(
                f,
                "the same host name and port, {name}, so clients are told IP addresses instead: give each node a \
                 cluster-announce-hostname of its own"
            ),
            Self::Listener { name, address } => write!(
                f,
                "the same address for the clients of the listener {name}, {address}, so they reach only one of the two: give \
                 each node an address of its own there"
            ),
        }
    }
}

/// The nodes that share an address or name with this node. Each has the time when the conflict was first seen, and
/// whether it was logged.
#[derive(Default)]
pub(crate) struct DuplicateNodes(BTreeMap<(NodeId, Conflict), (u64, bool)>);

impl DuplicateNodes {
    /// Warns of each duplicate that has existed for twice `cluster-node-timeout`. By then a node that does not run
    /// would have been marked as failed.
    pub(crate) fn check(&mut self, node: &ControlPlane, cluster: &Cluster, topology: &Topology) {
        let runs = |id: NodeId| cluster.overlay.lock().mark_of(id) != Mark::Failed;
        let mut found = duplicates(topology, &cluster.announced_by_all(), cluster.me());
        found.retain(|(id, _)| runs(*id));
        let sure_after_ms = node.config.current().node_timeout_ms().saturating_mul(2);
        for (id, conflict) in self.newly_confirmed(found, node.clock.monotonic_ns() / 1_000_000, sure_after_ms) {
            tracing::warn!("node {id} at {} and this node announce {conflict}", named(topology, id));
        }
    }

    fn newly_confirmed(
        &mut self,
        found: Vec<(NodeId, Conflict)>,
        now_ms: u64,
        sure_after_ms: u64,
    ) -> Vec<(NodeId, Conflict)> {
        self.0.retain(|duplicate, _| found.contains(duplicate));
        let mut newly_confirmed = Vec::new();
        for duplicate in found {
            let (since_ms, is_logged) = self.0.entry(duplicate.clone()).or_insert((now_ms, false));
            if !*is_logged && now_ms.saturating_sub(*since_ms) >= sure_after_ms {
                *is_logged = true;
                newly_confirmed.push(duplicate);
            }
        }
        newly_confirmed
    }
}

/// Finds the addresses and names that this node shares with other nodes.
fn duplicates(topology: &Topology, announced: &AllAnnounced, me: NodeId) -> Vec<(NodeId, Conflict)> {
    let Some(local) = topology.node(me).map(|node| &node.endpoint) else { return Vec::new() };
    let mut duplicates = Vec::new();
    for (&id, other) in topology.nodes().iter().filter(|(id, _)| **id != me) {
        let has_name = !local.hostname.is_empty() && local.hostname == other.endpoint.hostname;
        if shares_address(local, &other.endpoint) {
            duplicates.push((id, Conflict::Address(hostport::join(&local.ip, local.client_port()))));
        } else if has_name && local.client_port() == other.endpoint.client_port() {
            duplicates.push((id, Conflict::HostName(hostport::join(&local.hostname, local.client_port()))));
        }
        let (Some(ours), Some(theirs)) = (announced.get(&me), announced.get(&id)) else { continue };
        for (name, address) in ours.iter().filter(|(name, address)| theirs.get(*name) == Some(*address)) {
            duplicates.push((id, Conflict::Listener { name: name.clone(), address: address.to_string() }));
        }
    }
    duplicates
}

/// Whether clients or nodes would confuse the two endpoints.
fn shares_address(one: &Endpoint, other: &Endpoint) -> bool {
    let is_same = |port: u16, other: u16| port != 0 && port == other;
    one.ip == other.ip
        && (is_same(one.port, other.port)
            || is_same(one.tls_port, other.tls_port)
            || is_same(one.peer_port, other.peer_port))
}

/// The address that this node is set to announce, if the cluster holds it back because another node has it.
pub fn held_back_address(node: &ControlPlane) -> Option<String> {
    let topology = node.cluster()?.topology()?;
    let (wanted, known) = (node.endpoint(), &topology.nodes().get(&NodeId(node.id().0))?.endpoint);
    let is_rival = |other: &Endpoint| shares_address(&wanted, other) && !shares_address(known, other);
    let rival = topology.nodes().values().map(|other| &other.endpoint).find(|other| is_rival(other))?;
    Some(hostport::join(&rival.ip, rival.client_port()))
}

/// Checks whether another node already answers at the `endpoint` that `who` wants. If so, informs that node of the
/// claim, and returns the reason for a refusal. Returns `None` if the endpoint is free or no node answers.
pub(crate) async fn is_taken(
    node: &ControlPlane,
    topology: &Topology,
    who: NodeId,
    endpoint: &Endpoint,
) -> Option<String> {
    let (transport, me) = (node.transport()?, NodeId(node.id().0));
    let claimed = hostport::join(&endpoint.ip, endpoint.peer_port);
    let rivals = topology.nodes().iter().filter(|(id, other)| **id != who && shares_address(endpoint, &other.endpoint));
    let mut asked: Vec<_> = rivals.map(|(id, other)| (*id, peer(*id, &other.endpoint).address)).collect();
    // A node that announces a different address may still answer at the new node's address, so probe that address too.
    if who != me && asked.iter().all(|(_, at)| *at != claimed) {
        asked.push((who, claimed.clone()));
    }
    let announced = hostport::join(&endpoint.ip, endpoint.client_port());
    let both = |other: NodeId| format!("nodes {who} and {other} announce the same address, {announced}: {ADVICE}");
    if asked.iter().any(|(id, _)| *id == me) {
        return Some(both(me));
    }
    let addresses: Vec<_> = asked.iter().map(|(_, at)| any_node_at(at)).collect();
    let answers = ask_each(transport, &addresses, &Request::Probe, ANSWER_WITHIN).await;
    let (expected, other, at) = asked.into_iter().zip(answers).find_map(|((expected, at), answer)| {
        let Some(Answer::Node { node: found, .. }) = answer else { return None };
        let found = NodeId(found.0);
        (found != who && (found == expected || at == claimed)).then_some((expected, found, at))
    })?;
    let claim = Request::NodeAddress(node.cluster()?.meta()?.identity.group, raft::NodeId(who.0), at.clone());
    drop(transport.request(&any_node_at(&at), Class::Control, claim.encode().into(), ANNOUNCE_TIMEOUT));
    if other == expected {
        return Some(both(other));
    }
    Some(format!("node {who} announces the address {announced}, but node {other} is there: {ADVICE}"))
}

/// Warns if another node says that it is at this node's address.
pub(crate) fn check_address_claim(node: &ControlPlane, who: raft::NodeId, claimed: &str) {
    if who != node.id() && claimed == node.local_address() {
        warn_once(node, format!("node {who} announces the address of this node, {claimed}: {ADVICE}"));
    }
}

/// Logs a warning about other nodes, unless the same warning was logged recently.
pub(crate) fn warn_once(node: &ControlPlane, warning: String) {
    let (Some(cluster), now_ns) = (node.cluster(), node.clock.monotonic_ns()) else { return };
    let mut warned = cluster.warned.lock();
    warned.retain(|_, logged_ns| now_ns.saturating_sub(*logged_ns) < WARN_AGAIN_AFTER_NS);
    if !warned.contains_key(&warning) && warned.len() < WARNINGS_MAX {
        tracing::warn!("{warning}");
        warned.insert(warning, now_ns);
    }
}

#[cfg(test)]
mod tests {
    use topology::{Change, ClusterId, InitialNode, ReplicaId, ShardId};

    use super::*;

    fn endpoint(ip: &str, port: u16, hostname: &str) -> Endpoint {
        let (ip, hostname) = (ip.to_owned(), hostname.to_owned());
        Endpoint { ip, port, peer_port: port + 10_000, hostname, ..Endpoint::default() }
    }

    fn two(one: Endpoint, other: Endpoint) -> Topology {
        let single = |number: u8, endpoint| {
            Topology::single(InitialNode {
                cluster: ClusterId(number.into()),
                node: NodeId([number; 20]),
                endpoint,
                meta_replica: ReplicaId(u64::from(number) * 10),
                shard: ShardId(u128::from(number) * 10),
                replica: ReplicaId(u64::from(number) * 10 + 1),
            })
        };
        let mut topology = single(1, one);
        let mut joining = single(2, other);
        joining.apply(&Change::Joining { cluster: ClusterId(1) }).unwrap();
        topology.apply(&joining.join_change(ReplicaId(29)).unwrap()).unwrap();
        topology
    }

    #[test]
    fn only_what_leads_to_the_wrong_node_is_shared() {
        let (name, local) = ("one.example", endpoint("10.0.0.1", 6379, "one.example"));
        for (other, expected) in [
            (endpoint("10.0.0.2", 6379, "two.example"), None),
            (endpoint("10.0.0.1", 6380, name), None),
            (endpoint("10.0.0.2", 6379, ""), None),
            (endpoint("10.0.0.2", 6379, name), Some(Conflict::HostName("one.example:6379".into()))),
            (endpoint("10.0.0.1", 6379, ""), Some(Conflict::Address("10.0.0.1:6379".into()))),
        ] {
            let expected: Vec<_> = expected.into_iter().map(|conflict| (NodeId([2; 20]), conflict)).collect();
            let topology = two(local.clone(), other);
            assert_eq!(duplicates(&topology, &AllAnnounced::default(), NodeId([1; 20])), expected);
        }
    }

    #[test]
    fn a_duplicate_is_logged_once_and_only_if_it_stays() {
        let mut duplicates = DuplicateNodes::default();
        let duplicate = vec![(NodeId([2; 20]), Conflict::HostName("one.example:6379".into()))];
        assert!(duplicates.newly_confirmed(duplicate.clone(), 0, 1000).is_empty());
        assert!(duplicates.newly_confirmed(Vec::new(), 500, 1000).is_empty(), "it had only come back with a new id");
        assert!(duplicates.newly_confirmed(duplicate.clone(), 1000, 1000).is_empty());
        assert_eq!(duplicates.newly_confirmed(duplicate.clone(), 2000, 1000), duplicate);
        assert!(duplicates.newly_confirmed(duplicate, 9000, 1000).is_empty());
    }
}

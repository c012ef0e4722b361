//! The current addresses of the nodes. A node's address comes from one of three sources, which may disagree:
//!
//! - The membership of a group has the address that the node had when its replica was added. In a cluster this address
//!   is never updated.
//! - The topology has the address that the node announced last, once a majority of the metadata group has stored it.
//! - A node that has moved reports its new address directly to the other nodes. This *heard* address applies until the
//!   topology has a newer one. Without such a report, the other nodes could not reach the moved node, and the moved
//!   node could not learn who leads the metadata group.
//!
//! Outside of a cluster there is no topology. There the address in the membership applies until the node announces
//! another one, which the leader then stores there (`single_shard/moved_members.rs`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use config::PEER_PORT_OFFSET;
use parking_lot::RwLock;
use platform::DynTransport;
use raft::{Class, Member, NodeId, PeerAddress, PeerLink, Pieces, Status, Traffic, Transport, TransportError};
use topology::{Endpoint, Topology};

use crate::identity::process_lease::ProcessLease;
use crate::upgrade::formats::CutOff;

/// The newest known peer address of each node.
#[derive(Default)]
pub(crate) struct Addresses {
    known: RwLock<BTreeMap<NodeId, NodeAddress>>,
}

struct NodeAddress {
    topology_address: String,
    heard: Option<String>,
}

impl NodeAddress {
    fn newest(&self) -> &str {
        self.heard.as_deref().unwrap_or(&self.topology_address)
    }
}

impl Addresses {
    /// Adopts the addresses in the topology.
    pub(crate) fn follow(&self, topology: &Topology) {
        let at = |endpoint: &Endpoint| hostport::join(&endpoint.ip, endpoint.peer_port);
        self.replace(topology.nodes().iter().map(|(node, info)| (NodeId(node.0), at(&info.endpoint))));
    }

    /// Outside of a cluster: adopts the addresses in the membership of the only group. Ignores the empty status of a
    /// group that is still opening.
    pub(crate) fn follow_members(&self, status: &Status) {
        let members = status.voters.values().chain(status.learners.values());
        if !status.voters.is_empty() {
            self.replace(members.map(|member| (member.node, member.peer_address.clone())));
        }
    }

    /// Adopts the addresses that members have reported to a proxy-only node, or those in a log that is not open yet.
    pub(crate) fn follow_list(&self, members: &[PeerAddress]) {
        self.replace(members.iter().map(|member| (member.node, member.address.clone())));
    }

    fn replace(&self, addresses: impl Iterator<Item = (NodeId, String)>) {
        let addresses: BTreeMap<NodeId, String> = addresses.collect();
        let mut known = self.known.write();
        known.retain(|node, _| addresses.contains_key(node));
        for (node, topology_address) in addresses {
            let entry =
                known.entry(node).or_insert_with(|| NodeAddress { topology_address: String::new(), heard: None });
            if entry.topology_address != topology_address {
                *entry = NodeAddress { topology_address, heard: None };
            }
        }
    }

    /// Outside of a cluster: returns the client address of a member of the node's only group. If the member has moved,
    /// the address is derived from its newest peer address.
    pub(crate) fn client_address(&self, member: &Member) -> String {
        let heard = self.newest(member.node).filter(|newest| *newest != member.peer_address);
        let client = heard
            .as_deref()
            .and_then(|heard| Some(hostport::with_port(heard, hostport::port(heard)?.checked_sub(PEER_PORT_OFFSET)?)));
        client.unwrap_or_else(|| member.client_address.clone())
    }

    /// Records a reported address of a node. Returns whether the address is new. Ignores unknown nodes.
    pub(crate) fn heard(&self, node: NodeId, address: &str) -> bool {
        let mut known = self.known.write();
        let Some(known) = known.get_mut(&node).filter(|known| known.newest() != address) else { return false };
        known.heard = Some(address.to_owned()).filter(|heard| *heard != known.topology_address);
        true
    }

    /// The nodes whose reported address differs from their address in the topology, each with the reported address.
    pub(crate) fn moved(&self) -> Vec<(NodeId, String)> {
        let known = self.known.read();
        known.iter().filter_map(|(node, known)| Some((*node, known.heard.clone()?))).collect()
    }

    /// The newest known address of a node.
    pub(crate) fn newest(&self, node: NodeId) -> Option<String> {
        self.known.read().get(&node).map(|known| known.newest().to_owned())
    }

    /// The newest known addresses of all nodes, this one included.
    pub(crate) fn all(&self) -> Vec<PeerAddress> {
        let known = self.known.read();
        known.iter().map(|(node, known)| PeerAddress { node: *node, address: known.newest().to_owned() }).collect()
    }

    /// Turns a request for [`any_node_at`] a member's stored address into one for that member, if the address no longer
    /// identifies it: the member has moved away, or another member has moved there.
    pub(crate) fn after_moves(&self, to: &PeerAddress) -> PeerAddress {
        let known = self.known.read();
        let is_taken = known.values().any(|other| other.heard.as_ref() == Some(&to.address));
        let is_meant =
            |member: &NodeAddress| member.topology_address == to.address && (member.heard.is_some() || is_taken);
        match known.iter().find(|(_, member)| is_meant(member)) {
            Some((node, _)) if *to == any_node_at(&to.address) => PeerAddress { node: *node, ..to.clone() },
            _ => to.clone(),
        }
    }

    /// The newest known address of the node `to.node`, if it differs from `to.address`.
    fn elsewhere(&self, to: &PeerAddress) -> Option<String> {
        let known = self.known.read();
        let newest = known.get(&to.node)?.newest();
        (newest != to.address).then(|| newest.to_owned())
    }
}

/// A transport that sends each request to the newest address of its node. It holds back messages whose format the node
/// cannot read.
#[derive(Clone)]
pub(crate) struct PeerTransport {
    inner: DynTransport,
    addresses: Arc<Addresses>,
    cut_off: Arc<CutOff>,
    /// The right of this process to act as its node. `Some` only if the transport carries Raft messages. While the
    /// lease is invalid, every request fails without being sent.
    process_lease: Option<Arc<ProcessLease>>,
}

impl PeerTransport {
    pub(crate) const fn new(inner: DynTransport, addresses: Arc<Addresses>, cut_off: Arc<CutOff>) -> Self {
        Self { inner, addresses, cut_off, process_lease: None }
    }

    /// Returns a copy of this transport for Raft messages. The copy sends nothing while another process may be running
    /// as this node.
    pub(crate) fn for_group(&self, process_lease: &Arc<ProcessLease>) -> DynTransport {
        DynTransport::new(Self { process_lease: Some(Arc::clone(process_lease)), ..self.clone() })
    }

    pub(crate) fn addresses(&self) -> &Addresses {
        &self.addresses
    }
}

impl Transport for PeerTransport {
    fn request(
        &self,
        to: &PeerAddress,
        class: Class,
        message: Pieces,
        deadline: Duration,
    ) -> impl Future<Output = Result<Bytes, TransportError>> + Send + use<> {
        let stopped_by = if self.process_lease.as_ref().is_some_and(|process_lease| !process_lease.is_valid()) {
            Some("another process may be this node")
        } else if self.cut_off.stops(message.first(), to.node) {
            Some("it cannot read what the group writes")
        } else {
            None
        };
        let request = stopped_by.is_none().then(|| match self.addresses.elsewhere(to) {
            Some(address) => self.inner.request(&PeerAddress { node: to.node, address }, class, message, deadline),
            None => self.inner.request(to, class, message, deadline),
        });
        async move {
            match request {
                Some(request) => request.await,
                None => Err(TransportError::Unreachable(stopped_by.unwrap_or_default().to_owned())),
            }
        }
    }

    fn clock_offsets_ms(&self) -> Vec<i64> {
        self.inner.clock_offsets_ms()
    }

    fn links(&self) -> Option<Vec<PeerLink>> {
        self.inner.links()
    }

    fn traffic(&self) -> (Traffic, Traffic) {
        self.inner.traffic()
    }

    fn rename(&self, node: NodeId) {
        self.inner.rename(node);
    }
}

/// The peer address of a node in the topology.
pub(crate) fn peer(node: topology::NodeId, endpoint: &Endpoint) -> PeerAddress {
    PeerAddress { node: NodeId(node.0), address: hostport::join(&endpoint.ip, endpoint.peer_port) }
}

/// Builds a `PeerAddress` that matches whichever node is at `address`.
pub(crate) fn any_node_at(address: &str) -> PeerAddress {
    PeerAddress { node: NodeId([0; 20]), address: address.to_owned() }
}

#[cfg(test)]
mod tests {
    use topology::{ClusterId, InitialNode, ReplicaId, ShardId};

    use super::*;

    const NODE: NodeId = NodeId([1; 20]);

    fn topology(peer_port: u16) -> Topology {
        Topology::single(InitialNode {
            cluster: ClusterId(1),
            node: topology::NodeId(NODE.0),
            endpoint: Endpoint {
                ip: "::1".to_owned(),
                port: 1,
                tls_port: 0,
                peer_port,
                hostname: String::new(),
                nodename: String::new(),
                availability_zone: String::new(),
            },
            meta_replica: ReplicaId(1),
            shard: ShardId(2),
            replica: ReplicaId(2),
        })
    }

    #[test]
    fn what_is_newer_counts() {
        let addresses = Addresses::default();
        let to = |address: &str| PeerAddress { node: NODE, address: address.to_owned() };
        assert_eq!(addresses.elsewhere(&to("old:1")), None, "nothing is known");
        assert!(!addresses.heard(NODE, "early:1"), "of a node that is none of the cluster");
        addresses.follow(&topology(10));
        assert_eq!(addresses.elsewhere(&to("old:1")).as_deref(), Some("[::1]:10"));
        assert_eq!(addresses.elsewhere(&to("[::1]:10")), None);
        // The node has moved, and the topology does not know it yet.
        assert!(addresses.heard(NODE, "[::1]:11") && !addresses.heard(NODE, "[::1]:11"));
        addresses.follow(&topology(10));
        assert_eq!(addresses.elsewhere(&to("[::1]:10")).as_deref(), Some("[::1]:11"));
        assert_eq!(addresses.moved(), [(NODE, "[::1]:11".to_owned())]);
        // The topology learns it, and later that the node has moved again.
        addresses.follow(&topology(11));
        assert!(addresses.moved().is_empty());
        addresses.follow(&topology(12));
        assert_eq!(addresses.elsewhere(&to("[::1]:11")).as_deref(), Some("[::1]:12"));
        // The node is back at the address in the topology.
        assert!(addresses.heard(NODE, "[::1]:13") && addresses.heard(NODE, "[::1]:12"));
        assert!(addresses.moved().is_empty());
    }
}

//! The `tls-port` of the other replicated servers. With `tls-replication yes`, INFO and ROLE show these ports to TLS
//! clients, because a Sentinel connects to the replicas as it has connected to the master.

use std::time::Duration;

use raft::{Member, PeerAddress};

use crate::control_plane::ControlPlane;
use crate::peer::addresses::PeerTransport;
use crate::peer::announced::TLS;
use crate::peer::messages::{Answer, Request};
use crate::peer::request::ask_each;

fn shows_tls_ports(node: &ControlPlane) -> bool {
    let settings = node.config.current();
    node.cluster().is_none() && settings.tls.replication && settings.tls_port != 0
}

/// Asks the other servers for their TLS ports.
pub(super) async fn poll(node: &ControlPlane, transport: &PeerTransport, others: &[PeerAddress], within: Duration) {
    if !shows_tls_ports(node) {
        return;
    }
    let answers = ask_each(transport, others, &Request::Listeners, within).await;
    let mut known = node.failover.tls_ports.lock();
    known.retain(|node, _| others.iter().any(|other| other.node == *node));
    for (other, answer) in others.iter().zip(answers) {
        if let Some(Answer::Listeners(announced)) = answer {
            known.insert(other.node, announced.get(TLS).map(|address| address.port));
        }
    }
}

/// Where TLS clients reach another member. `None` until that member has answered: a Sentinel never forgets an address.
pub fn tls_address(node: &ControlPlane, member: &Member) -> Option<String> {
    let address = node.client_address(member);
    if !shows_tls_ports(node) {
        return Some(address);
    }
    let port = *node.failover.tls_ports.lock().get(&member.node)?;
    Some(port.map(|port| hostport::with_port(&address, port)).unwrap_or(address))
}

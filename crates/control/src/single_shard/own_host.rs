//! Renews the stored host of a server without `initial-members` that does not listen there.
//!
//! The stored host is the one at which its peers have reached it. Behind NAT that is no address of its machine. So the
//! server takes a new host only when nobody reaches it at the stored one, and a peer has reached it at the new one.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use config::PEER_PORT_OFFSET;
use raft::{GroupId, PeerAddress};

use crate::control_plane::ControlPlane;
use crate::peer::addresses::{PeerTransport, any_node_at};
use crate::peer::messages::{Answer, Request};
use crate::peer::request::{ANSWER_WITHIN, ask, ask_each};
use crate::single_shard::join::{is_loopback, join_addresses};

/// The pause between two rounds of requests.
const ASK_EVERY: Duration = Duration::from_millis(500);
/// In this many rounds a peer must fail to reach the stored address. After a restart its link still backs off.
const UNREACHED_ROUNDS_MIN: u32 = 3;

/// Runs after a start, until the server knows at which host its peers reach it.
pub(crate) async fn renew(node: Arc<ControlPlane>, group: GroupId, transport: PeerTransport) {
    let mut unreached_count = 0;
    loop {
        tokio::time::sleep(ASK_EVERY).await;
        let Some((stored, host)) = stored_address_and_other_host(&node) else { return };
        if answers_itself(&node, &transport, &stored).await {
            return;
        }
        let address = hostport::join(&host, hostport::port(&stored).unwrap_or_default());
        let peers = peers(&node, &stored);
        let ask_peers = async |request| ask_each(&transport, &peers, &request, ANSWER_WITHIN).await;
        // Probe FIRST, because a peer that has just accepted the new address probes that one.
        let probes = ask_peers(Request::ProbeNodes(vec![node.id()])).await;
        let has_moved = match node.other_nodes().is_empty() && node.home().leads() {
            true => answers_itself(&node, &transport, &address).await,
            false => {
                ask_peers(Request::AddressOf(group, node.id())).await.contains(&Some(Answer::AskAt(address.clone())))
            }
        };
        if has_moved {
            return store(&node, &stored, &host);
        }
        if probes.contains(&Some(Answer::ReachedNodes(vec![node.id()]))) {
            return;
        }
        unreached_count += u32::from(probes.contains(&Some(Answer::ReachedNodes(Vec::new()))));
        if unreached_count >= UNREACHED_ROUNDS_MIN {
            // A peer accepts the address only if this process answers there.
            ask_peers(Request::NodeAddress(group, node.id(), address)).await;
        }
    }
}

async fn answers_itself(node: &ControlPlane, transport: &PeerTransport, address: &str) -> bool {
    let found = ask(transport, &any_node_at(address), &Request::Probe).await;
    matches!(found, Some(Answer::Node { node: id, .. }) if id == node.id())
}

/// The peer address with the stored host, and the host that the configuration gives, if that is another one.
fn stored_address_and_other_host(node: &ControlPlane) -> Option<(String, String)> {
    let settings = node.config.current();
    let peering = node.local.manifest().peering.filter(|peering| !peering.is_vote_only)?;
    let is_specific = |host: &&str| host.parse::<IpAddr>().is_ok_and(|ip| !ip.is_unspecified());
    let bound = || settings.bind.iter().map(|address| address.host.as_str());
    let binds_any = !bound().all(|host| is_specific(&host));
    let of_machine = node.process.ip.as_deref().filter(|_| binds_any);
    let hosts: Vec<&str> = bound().filter(is_specific).chain(of_machine).collect();
    let is_own = hosts.contains(&&*peering.host) || binds_any && is_loopback(&peering.host);
    if is_own || !settings.cluster_announce_ip.is_empty() {
        return None;
    }
    let host = hosts.iter().find(|host| is_loopback(host) == is_loopback(&peering.host)).or_else(|| hosts.first())?;
    Some((hostport::join(&peering.host, settings.on_demand_peer_port()?), (*host).to_owned()))
}

/// Where the other members may be. One may have got this server's former address, or have moved to that of `replicaof`.
fn peers(node: &ControlPlane, stored: &str) -> Vec<PeerAddress> {
    let source = node.config.current().replicaof.clone();
    let source =
        source.and_then(|source| Some(hostport::join(&source.host, source.port.checked_add(PEER_PORT_OFFSET)?)));
    let known = node.transport().map(|transport| transport.addresses().all()).unwrap_or_default();
    let known = known.into_iter().filter(|other| other.node != node.id()).map(|other| other.address);
    // A server that has just joined knows no member but the one that has invited it.
    let invited_by = if node.other_nodes().is_empty() { join_addresses(node) } else { Vec::new() };
    known.chain(invited_by).chain(source).chain([stored.to_owned()]).map(|address| any_node_at(&address)).collect()
}

fn store(node: &ControlPlane, stored: &str, host: &str) {
    match node
        .local
        .change_manifest(|manifest| manifest.peering.iter_mut().for_each(|peering| host.clone_into(&mut peering.host)))
    {
        Ok(()) => tracing::info!("this server has moved from {} to {host}", hostport::host(stored)),
        Err(why) => node.fail(format!("the new address of this server cannot be stored: {why}")),
    }
}

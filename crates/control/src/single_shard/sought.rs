//! Lists the addresses at which a server looks for a second master (second_master.rs).

use std::collections::BTreeSet;
use std::io;

use raft::{Member, NodeId};

use crate::control_plane::ControlPlane;
use crate::sole_voter;

/// After this time without a message, a server looks at a member's address. Heartbeats come at least every 200 ms.
const SILENT_MS: u64 = 300;

/// The address of a member, or of a former member, at which another server may have started.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SoughtServer {
    /// Its address for clients.
    pub client_address: String,
    pub(super) peer_address: String,
    /// `None` if it is no member any more.
    pub(super) member: Option<NodeId>,
}

/// The servers that may have stopped, and those that a recovery has removed.
pub fn sought_servers(node: &ControlPlane) -> Vec<SoughtServer> {
    let silent = silent_members(node).into_iter().filter(|member| !member.is_vote_only).map(|member| SoughtServer {
        client_address: node.client_address(&member),
        peer_address: member.peer_address,
        member: Some(member.node),
    });
    silent.chain(former_members(node)).collect()
}

/// The client ports of the servers that belong to this shard, or did before a recovery.
pub(crate) fn known_ports(node: &ControlPlane) -> BTreeSet<u16> {
    let status = node.home().status();
    let members = status.voters.values().chain(status.learners.values());
    let others = members.filter(|member| member.node != node.id() && !member.is_vote_only);
    let sought = sought_servers(node).into_iter().map(|server| server.client_address);
    others.map(|member| node.client_address(member)).chain(sought).filter_map(|at| hostport::port(&at)).collect()
}

/// A replica leaves silent members to its master, for as long as it hears one.
fn silent_members(node: &ControlPlane) -> Vec<Member> {
    let home = node.home();
    let Some(group) = home.group() else {
        let stored = node.single_shard().and_then(|shard| shard.stored_group.get());
        let stored = stored.filter(|stored| !stored.me.is_vote_only && node.superseded_by().is_none());
        return stored.map_or_else(Vec::new, |stored| stored.others.clone());
    };
    if !node.has_peers() || group.me().is_vote_only {
        return Vec::new();
    }
    let status = home.status();
    let heard_ms = group.heard_ms_ago();
    let is_long = |silent_ms: Option<u64>| silent_ms.is_none_or(|ms| ms >= SILENT_MS);
    // The vote of a Sentinel may lead, but it looks for nobody.
    let master = status.leader.as_ref().filter(|leader| !leader.is_vote_only);
    let is_silent = |member: &&Member| match master {
        _ if member.replica == group.me().replica => false,
        _ if status.leads() => is_long(heard_ms.get(&member.replica).copied()),
        Some(_) if !is_long(group.silent_ms()) => false,
        _ => status.voters.contains_key(&member.replica),
    };
    status.voters.values().chain(status.learners.values()).filter(is_silent).cloned().collect()
}

/// The client addresses of the former members that [`forget_former_member`] accepts. They may have kept running, and
/// may have handed their shard to servers that this one does not know.
pub fn former_member_addresses(node: &ControlPlane) -> Vec<String> {
    forgettable_members(node).map(|former| former.client_address).collect()
}

/// Stops looking for the former member with this client address. Returns false if there is none.
///
/// # Errors
/// If the data directory cannot be written.
pub fn forget_former_member(node: &ControlPlane, client_address: &str, dry_run: bool) -> io::Result<bool> {
    match forgettable_members(node).find(|former| former.client_address == client_address) {
        Some(former) if !dry_run => sole_voter::forget_former_member(node, &former.peer_address).map(|()| true),
        found => Ok(found.is_some()),
    }
}

fn forgettable_members(node: &ControlPlane) -> impl Iterator<Item = SoughtServer> {
    former_members(node).into_iter().filter(|former| sole_voter::can_forget(node, &former.peer_address))
}

/// On a recovered server: the servers that it has removed, and that have not joined again. One may have been recovered
/// too, may have continued without this server, or may start empty.
fn former_members(node: &ControlPlane) -> Vec<SoughtServer> {
    let home = node.home();
    if node.single_shard().is_none() || !home.leads() && !home.is_in_touch() {
        return Vec::new();
    }
    let former = |peer_address: String| {
        let (host, port) = hostport::parse(&peer_address)?;
        let client_address = hostport::join(host, port.checked_sub(config::PEER_PORT_OFFSET)?);
        Some(SoughtServer { client_address, peer_address, member: None })
    };
    sole_voter::former_members(node, &home.status()).into_iter().filter_map(former).collect()
}

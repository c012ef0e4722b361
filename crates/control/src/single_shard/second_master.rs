//! Finds a second master at the address of a member. That server has lost its directory and started a group of its own,
//! or was promoted while the master kept running, or was recovered beside another survivor.
//!
//! Only a server that knows the member (sought.rs) can notice that, so it tells the other one
//! ([`Request::SecondMaster`]). Both then report the problem.
//! The other server also stops serving data, unless it has replicas or an operator has chosen it.
//! A replica that has lost its master stops only a server that has just started with an empty directory, because that
//! replica may be long forgotten.
//!
//! A member that has lost its directory may also have followed an outdated `replicaof` into an unrelated shard. It keeps
//! serving, because an operator may have moved it on purpose, and both shards report the problem.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use raft::{Class, Clock as _, Group, GroupId, Member, PeerAddress};

use crate::control_plane::ControlPlane;
use crate::peer::addresses::{PeerTransport, any_node_at};
use crate::peer::messages::{Answer, Request};
use crate::peer::request::{ANSWER_WITHIN, ask, ask_all};
use crate::single_shard::conflict::{Rival, RivalRole};
use crate::single_shard::join;
use crate::single_shard::sought::SoughtServer;
use crate::single_shard::state::PeerAccess;
use crate::sole_voter;
use crate::survivors::requests::{SOUGHT_WITHIN_NS, may_have_remote_peers};
use crate::survivors::state::Survivor;

/// For this long after its bootstrap, a server yields to a replica.
const NEW_FOR_NS: u64 = 30_000_000_000;
/// How long an empty server waits for a former peer to contact it. Once it knows of one, [`SOUGHT_WITHIN_NS`] applies.
const ASKED_WITHIN_NS: u64 = 1_000_000_000;

/// Whether this server has just started empty, and may be a master whose replicas have not reached it yet. A server
/// that can have replicas only on its own machine knows whether there are any, and otherwise serves at once.
pub fn may_have_lost_directory(node: &ControlPlane) -> bool {
    let Some(shard) = node.single_shard() else { return false };
    // The others can supersede this server only once it leads, and a slow disk delays that.
    let Some(since_ns) = shard.bootstrapped_ns.get().map(|at_ns| shard.first_led_ns.get().unwrap_or(at_ns)) else {
        return false;
    };
    let is_expected = node.survivors.is_expected();
    let is_sought = is_expected || shard.is_sought.load(Ordering::Relaxed);
    let held_ns = if is_sought { SOUGHT_WITHIN_NS } else { ASKED_WITHIN_NS };
    node.clock.monotonic_ns().saturating_sub(*since_ns) < held_ns
        && shard.conflicts.superseding().is_none()
        && (is_expected || may_have_remote_peers(node))
}

/// On a server that has just started empty: opens the peer port, if the server may have had replicas. They may
/// be unable to log in on its client port, because their user was stored with the data.
pub(super) fn listen_to_former_members(node: &ControlPlane) {
    let settings = node.config.current();
    let has_certificate = settings.encrypts_peers() && !settings.tls.cert_file.is_empty();
    let is_replicated = has_certificate || !settings.cluster_secret.is_empty() || !settings.masterauth.is_empty();
    if is_replicated
        && settings.replicaof.is_none()
        && node.local.manifest().peering.is_none()
        && let Err(why) = join::open_port(node, PeerAccess::Restricted)
    {
        tracing::debug!("the peer port stays closed: {why}");
    }
}

/// Whether the peer port refuses this message. Until a client has sent SHARDJOIN, it takes only
/// [`Request::SecondMaster`].
pub(crate) fn refuses(node: &ControlPlane, class: Class, message: &Bytes) -> bool {
    if !node.single_shard().is_some_and(|shard| shard.is_port_restricted.load(Ordering::Acquire)) {
        return false;
    }
    class != Class::Control || !matches!(Request::decode(message), Some(Request::SecondMaster { .. }))
}

/// Records that another server looks for a member at this address.
pub fn record_sought(node: &ControlPlane) {
    node.single_shard().iter().for_each(|shard| shard.is_sought.store(true, Ordering::Relaxed));
}

/// The server with other data, if this server has just heard of one.
pub fn recent_rival(node: &ControlPlane) -> Option<Rival> {
    node.single_shard()?.conflicts.recent(node.clock.monotonic_ns())
}

/// Serves data again. No other server can supersede this one until its next start.
pub fn ignore_other_master(node: &ControlPlane) {
    node.single_shard().iter().for_each(|shard| shard.conflicts.ignore());
    store_superseded(node, None);
}

/// Tells the server at a sought address that this server has the shard's data, if it leads another group. Returns
/// whether that server has answered.
pub async fn notify_second_master(node: &ControlPlane, server: &SoughtServer) -> bool {
    let (home, peer) = (node.home(), &any_node_at(&server.peer_address));
    let stored = || node.single_shard()?.stored_group.get().map(|stored| (stored.id, &stored.me));
    let own = home.group().map(|group| (group.id(), group.me())).or_else(stored);
    let Some(((group, me), transport)) = own.zip(node.transport()) else { return false };
    // Only the recovered server knows its former members, so it speaks for its master.
    let master = home.status().leader.filter(|leader| server.member.is_none() && !home.leads() && !leader.is_vote_only);
    let request = match master {
        Some(master) => Request::SecondMaster { group, sender: node.client_address(&master), leads: true },
        None => Request::SecondMaster { group, sender: own_address(node, me), leads: home.leads() },
    };
    let mut answer = ask(transport, peer, &request).await;
    let has_answered = answer.is_some();
    let status = home.status();
    if has_answered && status.is_membership_committed {
        // The server may be in this very group, but on an outdated directory. It then stops.
        ask(transport, peer, &Request::Membership { group, index: status.membership_index }).await;
    }
    if answer == Some(Answer::NotNow) {
        notify_starting_server(node, transport, peer, group, me).await;
    }
    if let Some(Answer::AskAt(master)) = answer.as_ref().filter(|_| server.member.is_none()) {
        answer = ask(transport, &any_node_at(master), &request).await;
    }
    let found = match answer {
        Some(Answer::SecondMaster { address, serves: true }) => Some((address, RivalRole::Master)),
        Some(Answer::SecondMaster { address, serves: false }) => Some((address, RivalRole::Superseded)),
        Some(Answer::Node { .. }) => server.member.map(|_| (server.client_address.clone(), RivalRole::ForeignReplica)),
        _ => None,
    };
    if let Some(((address, role), shard)) = found.zip(node.single_shard()) {
        let address = if server.member.is_some() { server.client_address.clone() } else { address };
        let rival = Rival { address, member: server.member, role };
        shard.conflicts.record(rival, node.clock.monotonic_ns());
    }
    has_answered
}

/// Tells a server that may not have opened a group yet what it needs for that. If it is empty, it needs the address of
/// this server. If it has data, it needs the addresses of the members that moved while it was down.
async fn notify_starting_server(
    node: &ControlPlane,
    transport: &PeerTransport,
    peer: &PeerAddress,
    group: GroupId,
    me: &Member,
) {
    let me = node.peering_member(me.replica).unwrap_or_else(|| me.clone());
    let survivor = Survivor {
        cluster: None,
        client_address: node.client_address(&me),
        peer_address: me.peer_address,
        is_cut_off: false,
        member_hostname: String::new(),
    };
    ask(transport, peer, &Request::SeekMember(survivor)).await;
    for member in transport.addresses().all() {
        let request = Request::NodeAddress(group, member.node, member.address);
        drop(ask_all(transport, std::slice::from_ref(peer), &request, ANSWER_WITHIN));
    }
}

/// Keeps a server superseded that was so before its restart, unless it has joined another group since.
pub(super) fn restore_superseded(node: &ControlPlane, own: GroupId) {
    match node.local.manifest().superseded {
        Some((group, address)) if group == own => {
            tracing::error!(
                "{address} has superseded this server, which serves nothing. `cairn-admin status` says what to do"
            );
            node.expect_single_shard().conflicts.supersede(Rival::master(&address));
        }
        _ => store_superseded(node, None),
    }
}

fn store_superseded(node: &ControlPlane, superseded: Option<(GroupId, String)>) {
    if node.local.manifest().superseded != superseded
        && let Err(why) = node.local.change_manifest(|manifest| manifest.superseded = superseded)
    {
        tracing::error!("the next start cannot tell whether this server is superseded: {why}");
    }
}

fn own_address(node: &ControlPlane, me: &Member) -> String {
    node.client_address(&node.peering_member(me.replica).unwrap_or_else(|| me.clone()))
}

/// Answers a member of `group`, which knows another member at this node's address.
pub(crate) fn answer(node: &ControlPlane, group: GroupId, sender: String, leads: bool) -> Answer {
    let home = node.home();
    let is_other = |own: &&Group| own.id() != group && (leads || !own.id().continues(group));
    let Some((own, shard)) = home.group().filter(is_other).zip(node.single_shard()) else { return Answer::NotNow };
    let conflicts = &shard.conflicts;
    let now_ns = node.clock.monotonic_ns();
    if !home.leads() {
        if !leads || node.other_nodes().is_empty() {
            return Answer::NotNow;
        }
        if own.id().shares_origin(group) {
            // Name the master: the sender does not know it if it has joined after the recovery.
            let master = home.status().leader.filter(|leader| leader.node != node.id());
            return master.map_or(Answer::NotNow, |master| Answer::AskAt(master.peer_address));
        }
        conflicts.record(Rival { address: sender, member: None, role: RivalRole::ForeignMaster }, now_ns);
        return Answer::Node { node: node.id(), group: Some(own.id()) };
    }
    let role = if leads { RivalRole::Master } else { RivalRole::Replica };
    let rival = Rival { address: sender, member: None, role };
    conflicts.record(rival.clone(), now_ns);
    let is_new = shard.bootstrapped_ns.get().is_some_and(|at_ns| now_ns - at_ns < NEW_FOR_NS);
    let is_chosen = !node.other_nodes().is_empty() || sole_voter::is_alone(node) || own.id().shares_origin(group);
    if !is_chosen && (leads || is_new) && conflicts.supersede(rival.clone()) {
        store_superseded(node, Some((own.id(), rival.address.clone())));
        tracing::error!(
            "{rival}, and this server has other data: it serves nothing any more. `cairn-admin status` says what to do"
        );
    }
    Answer::SecondMaster { address: own_address(node, own.me()), serves: conflicts.superseding().is_none() }
}

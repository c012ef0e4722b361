//! Peering: servers that form a shard without `initial-members`. One server follows another with `REPLICAOF`, and a
//! Sentinel can add a vote-only member. A server can join a shard of `initial-members` in the same way.
//!
//! 1. The joining server sends SHARDJOIN to the master. The master opens its peer port, which was closed until then
//!    (`invite`).
//! 2. The joining server abandons its own data, stores which server to ask, and restarts (`leave_and_join`).
//! 3. The joining server asks for admission until it is admitted (`request_admission`).
//! 4. The shard's leader records the applicant (`admit`), and adds it to the group (voter_set.rs).
//!
//! The peering state is stored in the node's manifest ([`Peering`]), so a restart with the same flags changes nothing.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use platform::DynLogStore;
use raft::{Clock, GroupId, LogChange, LogStore, Member, PeerAddress, ReplicaId};

use crate::control_plane::ControlPlane;
use crate::identity::manifest::Peering;
use crate::lifecycle::Failure;
use crate::not_done::NotDone;
use crate::peer::addresses::{PeerTransport, any_node_at};
use crate::peer::messages::{Answer, Identity, Request};
use crate::peer::request::ask;
use crate::single_shard::state::PeerAccess;
use crate::single_shard::voter_choice::needs_vote_only_member;
use crate::single_shard::voter_set::inspect_members;

/// The pause between two rounds of requests.
const ASK_EVERY: Duration = Duration::from_millis(200);
/// The pause between two rounds of admission requests from a member that has no contact with a leader.
const ASK_AGAIN_EVERY: Duration = Duration::from_secs(2);
/// The most known addresses that are asked in one round. Redirections to a leader may add as many again.
const ASKS_MAX: usize = 16;

/// Whether this server has not opened its group yet, and its directory is a copy.
pub fn starts_on_copy(node: &ControlPlane) -> bool {
    node.local.identity().is_some_and(|identity| node.quarantine.acknowledged.is_copied(identity.group))
}

pub(super) fn open_port(node: &ControlPlane, access: PeerAccess) -> io::Result<()> {
    // A server with `initial-members` has opened the port at its start.
    if node.process.member_index.is_some() {
        return Ok(());
    }
    let port = node.config.current().on_demand_peer_port();
    let too_high = || io::Error::other("port + 10000 exceeds 65535, so there is no port for other servers");
    let shard = node.single_shard().ok_or_else(|| io::Error::other("it has no shard of its own"))?;
    // Restrict the port BEFORE it opens.
    shard.is_port_restricted.store(access == PeerAccess::Restricted, Ordering::Release);
    (shard.open_port)(port.ok_or_else(too_high)?, access)
}

/// Opens the peer port until the next start. `host` is the host at which the asking server has reached this one.
///
/// # Errors
/// The reason why this server cannot accept peers.
pub fn listen_to_peers(node: &ControlPlane, host: &str) -> Result<(), NotDone> {
    let settings = node.config.current();
    if node.cluster().is_some() {
        return Err("it is a node of a cluster: CLUSTER REPLICATE makes replicas there".into());
    }
    if !is_loopback(host) && settings.peer_secret().is_empty() && !settings.encrypts_peers() {
        return Err("servers on different machines need the same masterauth, which this one does not have".into());
    }
    Ok(open_port(node, PeerAccess::Full)?)
}

/// Lets other servers join this server's shard, and returns this server's peer address. `host` is the host at which
/// the asking server has reached this one.
///
/// # Errors
/// The reason why this server cannot accept peers.
pub fn invite_peers(node: &ControlPlane, host: &str) -> Result<String, NotDone> {
    if let Some(rival) = node.superseded_by() {
        return Err(format!("it serves no data, because {rival}").into());
    }
    listen_to_peers(node, host)?;
    if node.process.member_index.is_some() {
        return Ok(node.home().group().ok_or("it is not ready yet")?.me().peer_address.clone());
    }
    let known = node.local.manifest().peering;
    // Replace a stored loopback host with a non-loopback one, which servers on this machine can reach too.
    if known.is_none_or(|known| is_loopback(&known.host) && !is_loopback(host)) {
        let peering =
            Peering { host: host.to_owned(), is_vote_only: false, join_addresses: Vec::new(), abandoned: None };
        node.local.change_manifest(|manifest| manifest.peering = Some(peering))?;
        tracing::info!("this server accepts peers: they reach it on its peer port");
    }
    let local = node.peering_member(ReplicaId(0));
    Ok(local.ok_or("it does not know its own address")?.peer_address)
}

/// Whether the server at this peer address belongs to a different shard than this server. `None` if that is
/// unknown.
pub async fn has_other_shard(node: &ControlPlane, peer: &str) -> Option<bool> {
    Some(group_at(node.transport()?, &any_node_at(peer)).await? != node.local.identity()?.group)
}

/// The group of a peer; `None` if it has none, or does not answer.
async fn group_at(transport: &PeerTransport, peer: &PeerAddress) -> Option<GroupId> {
    if let Answer::Node { group, .. } = ask(transport, peer, &Request::Probe).await? { group } else { None }
}

/// Abandons this server's data in order to join the shard of the server at the address `peer`. The node must
/// restart afterwards. `host`: where the other servers reach this one.
///
/// # Errors
/// If the other server cannot be reached. Then nothing has changed.
pub async fn leave_and_join(node: &ControlPlane, peer: String, host: String) -> Result<(), NotDone> {
    open_port(node, PeerAccess::Full)?;
    let transport = node.transport().ok_or("this server is not ready yet")?;
    if !matches!(ask(transport, &any_node_at(&peer), &Request::Probe).await, Some(Answer::Node { .. })) {
        return Err(format!(
            "its port for other servers, {peer}, does not answer: open it, and give both the same masterauth"
        )
        .into());
    }
    let abandoned = node.local.identity().map(|identity| identity.group);
    let peering = Peering { host, is_vote_only: false, join_addresses: vec![peer], abandoned };
    // After this change clients can no longer write here, and the restarted process deletes the log.
    node.local.change_manifest(|manifest| {
        manifest.shards.clear();
        manifest.peering = Some(peering);
    })?;
    Ok(())
}

pub(super) fn is_loopback(host: &str) -> bool {
    host.parse::<IpAddr>().is_ok_and(|ip| ip.to_canonical().is_loopback())
}

/// Restores the peering state when a node starts outside of a cluster, and opens the peer port if the node uses
/// peering. `first` is the initial peering state of a node that has no data yet.
pub(crate) async fn begin(node: &ControlPlane, store: &DynLogStore, first: Option<Peering>) -> io::Result<()> {
    let mut manifest = node.local.load_manifest()?;
    if let Some(first) = first {
        manifest.peering = Some(first);
        node.local.change_manifest(|local| local.peering = manifest.peering.clone())?;
    }
    let Some(peering) = manifest.peering else { return Ok(()) };
    if let Some(group) =
        peering.abandoned.filter(|group| manifest.shards.iter().all(|held| held.identity.group != *group))
    {
        store.submit_and_wait(group, LogChange::Forget).await?;
        node.local.change_manifest(|local| local.peering.iter_mut().for_each(|peering| peering.abandoned = None))?;
    }
    open_port(node, PeerAccess::Full)
}

/// Asks for admission until a group admits this node. Stores the identity of the new replica in the manifest, and
/// returns it. `known` lists the peer addresses for each round.
pub(crate) async fn request_admission(
    node: &ControlPlane,
    transport: &PeerTransport,
    known: impl Fn() -> Vec<String>,
) -> io::Result<Identity> {
    let me = node.peering_member(ReplicaId(node.random.next_u64()));
    let me = me.ok_or_else(|| io::Error::other("this server does not know its own address"))?;
    let mut said = None;
    loop {
        match ask_all(transport, &me, &known()).await {
            Ok(identity) => {
                tracing::info!(group = %identity.group, "joining a shard with a fresh replica");
                node.local.save_identity(&identity)?;
                return Ok(identity);
            }
            Err(why) if said.as_ref() != Some(&why) => {
                tracing::info!("waiting to be admitted: {why}");
                said = Some(why);
            }
            Err(_) => (),
        }
        tokio::time::sleep(ASK_EVERY).await;
    }
}

/// Asks each address in `known` once for admission, and follows redirects to a leader.
async fn ask_all(transport: &PeerTransport, me: &Member, known: &[String]) -> Result<Identity, NotDone> {
    let mut why = "no server answers".to_owned();
    let mut asked: Vec<String> = known.iter().take(ASKS_MAX).cloned().collect();
    let mut at = 0;
    while at < asked.len() && at < 2 * ASKS_MAX {
        match ask(transport, &any_node_at(&asked[at]), &Request::Follow(me.clone())).await {
            Some(Answer::Accepted(Some(identity))) => return Ok(identity),
            Some(Answer::AskAt(leader)) if !asked.contains(&leader) => asked.push(leader),
            Some(Answer::Refused(said)) => why = said,
            Some(Answer::NotNow) => "another one has the vote".clone_into(&mut why),
            _ => (),
        }
        at += 1;
    }
    Err(why.into())
}

/// Answers a server that asks for admission.
pub(crate) fn admit(node: &ControlPlane, member: Member) -> Answer {
    let home = node.home();
    let has_peers = node.is_replicated_server();
    let (Some(group), Some(identity), true) = (home.group(), node.local.identity(), has_peers) else {
        return Answer::Refused("this server has no peers, or is not ready yet".to_owned());
    };
    if let Some(rival) = node.superseded_by() {
        return Answer::Refused(format!("this server serves no data, because {rival}"));
    }
    let status = home.status();
    if !status.leads() {
        let leader = status.leader.filter(|leader| leader.node != node.id());
        return leader.map_or_else(
            || Answer::Refused("the shard has no leader".to_owned()),
            |leader| Answer::AskAt(leader.peer_address),
        );
    }
    let fresh = Identity { replica: member.replica, initial_voters: Vec::new(), ..identity };
    if status.member(member.replica).is_some() {
        return Answer::Accepted(Some(fresh));
    }
    if member.is_vote_only && !(node.is_peered() && needs_vote_only_member(&inspect_members(node, group))) {
        return Answer::NotNow;
    }
    match node.single_shard().is_some_and(|shard| shard.voter_set.lock().expect(member, node.clock.monotonic_ns())) {
        true => Answer::Accepted(Some(fresh)),
        false => Answer::Refused("other servers are being admitted".to_owned()),
    }
}

/// Asks for admission again whenever the node has no contact with a leader, because the group may have removed the
/// node, or reassigned its vote. If the vote was reassigned, this task drops the replica and fails the node. Runs as
/// long as the node does.
pub(crate) async fn watch_admission(node: Arc<ControlPlane>, group: raft::Group, transport: PeerTransport) {
    loop {
        tokio::time::sleep(ASK_AGAIN_EVERY).await;
        let status = group.status().borrow().clone();
        if status.stopped.is_some() {
            return;
        }
        // A learner of `initial-members` asks to become a voter instead (newcomers.rs).
        let is_listed = node.process.member_index.is_some() && status.voters.contains_key(&group.me().replica);
        let me = node.peering_member(group.me().replica).or_else(|| is_listed.then(|| group.me().clone()));
        let Some(me) = me else { continue };
        if status.leads() || node.home().is_in_touch() {
            continue;
        }
        let members = status.voters.values().chain(status.learners.values()).filter(|member| member.node != node.id());
        for peer in known_addresses(&node, members).iter().map(|address| any_node_at(address)) {
            // Another group would list this replica, which never follows it. A vote-only member still asks, because its
            // Sentinel may watch another master by now.
            let Some(theirs) = group_at(&transport, &peer).await else { continue };
            let request = Request::Follow(me.clone());
            let is_asked = theirs == group.id() || me.is_vote_only && !theirs.continues(group.id());
            if is_asked && ask_leader(&transport, theirs, &peer, &request).await == Some(Answer::NotNow) {
                // A group that is no successor has none of this replica's writes.
                return if theirs == group.id() {
                    drop_vote(&node)
                } else {
                    node.process.lifecycle.fail(Failure::ShardReplaced)
                };
            }
        }
    }
}

/// Asks a member of `group`, and then the leader that it names. This node may not know that leader.
pub(super) async fn ask_leader(
    transport: &PeerTransport,
    group: GroupId,
    member: &PeerAddress,
    request: &Request,
) -> Option<Answer> {
    match ask(transport, member, request).await? {
        Answer::AskAt(leader) => {
            let leader = any_node_at(&leader);
            // The leader may have lost its directory, and lead another group by now.
            if group_at(transport, &leader).await? == group { ask(transport, &leader, request).await } else { None }
        }
        answer => Some(answer),
    }
}

/// On a vote-only node whose `group` is superseded: drops the replica as soon as another group needs the vote.
pub(super) async fn offer_vote(node: &ControlPlane, transport: &PeerTransport, group: GroupId, members: &[&Member]) {
    let Some(me) = node.peering_member(ReplicaId(node.random.next_u64())).filter(|member| member.is_vote_only) else {
        return;
    };
    let known = known_addresses(node, members.iter().copied());
    if ask_all(transport, &me, &known).await.is_ok_and(|offered| offered.group != group) {
        drop_vote(node);
    }
}

/// The peer addresses of these members, and the [`join_addresses`].
fn known_addresses<'a>(node: &ControlPlane, members: impl Iterator<Item = &'a Member>) -> Vec<String> {
    members.map(|member| member.peer_address.clone()).chain(join_addresses(node)).collect()
}

/// The peer addresses at which this node asks for admission.
pub(super) fn join_addresses(node: &ControlPlane) -> Vec<String> {
    match node.single_shard().and_then(|shard| shard.invited_by.lock().clone()) {
        Some(master) => vec![master],
        None => node.local.manifest().peering.map(|peering| peering.join_addresses).unwrap_or_default(),
    }
}

/// On a vote-only node: records the peer address of a new master, which is asked for admission from now on.
pub fn record_invitation(node: &ControlPlane, peer: String) {
    if let Some(shard) = node.single_shard() {
        *shard.invited_by.lock() = Some(peer);
    }
}

/// Drops the replica of a vote-only node, and fails the node.
fn drop_vote(node: &ControlPlane) {
    node.process.lifecycle.fail(match node.local.change_manifest(|manifest| manifest.shards.clear()) {
        Ok(()) => Failure::VoteReassigned,
        Err(why) => Failure::Fatal(why.to_string()),
    });
}

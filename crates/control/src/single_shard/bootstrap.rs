//! How a node outside of a cluster gets its replica: from its manifest, by bootstrapping a group, or by joining one.
//!
//! - A node with a manifest opens the replica that the manifest names. If that replica is quarantined, a fresh one may
//!   replace it (quarantine/decision.rs).
//! - An empty standalone node bootstraps a new group with one voter.
//! - An empty node with peers but without `initial-members` asks the peers for a fresh replica (join.rs).
//! - An empty node in `initial-members` polls the listed nodes. If one of them has a replica, this node asks that
//!   replica's group for a fresh replica, which then becomes a voter (newcomers.rs). If all are empty, and no other
//!   server has the data (survivors.rs), the first node in the list bootstraps the group. The others wait for its
//!   invitation.
//!
//! Bootstrapping can be repeated after a crash. The bootstrapping node stores the group and all its replicas in its
//! manifest before it invites the other nodes, and starts the group when all have accepted. An invited node stores its
//! replica and refuses any other.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use config::Settings;
use platform::{DynLogStore, tasks};
use raft::{Clock as _, Group, GroupId, LogStore, Member, NodeId, PeerAddress, ReplicaId, StoredMembers};
use shard::Replica;

use crate::control_plane::ControlPlane;
use crate::peer::addresses::{PeerTransport, any_node_at};
use crate::peer::messages::{Answer, Identity, Request};
use crate::peer::request::ask;
use crate::propagation::missed_changes;
use crate::quarantine::decision::{self, QuarantineDecision};
use crate::quarantine::outdated_sole_voter;
use crate::single_shard::initial_members::InitialMembers;
use crate::single_shard::state::StoredGroup;
use crate::single_shard::{join, newcomers, own_host, second_master, superseded, voter_set};
use crate::sole_voter;
use crate::survivors::requests as survivors;
use crate::upgrade::negotiation;

/// The pause between two rounds of requests.
const ASK_EVERY: Duration = Duration::from_millis(200);

/// Finds the node's replica or bootstraps one, and opens its group.
pub(crate) async fn open_group(
    node: &Arc<ControlPlane>,
    replica: &Replica,
    log_store: DynLogStore,
    transport: PeerTransport,
) -> io::Result<Group> {
    let settings = node.config.current();
    let listed = InitialMembers::in_settings(&settings, node.process.member_index);
    let manifest = node.local.load_manifest()?;
    if manifest.meta.is_some() {
        let why = "the directory holds a node of a cluster: set cluster-enabled yes, or another dir";
        return Err(io::Error::other(why));
    }
    let known = manifest.shards.into_iter().next().map(|held| held.identity);
    let is_held = known.is_some();
    let mut others = Vec::new();
    if let Some(identity) = known.as_ref().filter(|_| listed.is_some() || node.is_peered()) {
        others = find_other_members(node, &log_store, &transport, identity.group).await;
        missed_changes::fetch(node, identity.group, &possible_addresses(&others, listed.as_ref())).await;
    }
    node.process.lifecycle.set_fetched_changes();
    let mut identity = match (known, &listed) {
        (Some(identity), _) => {
            if !settings.initial_members.is_empty() {
                tracing::info!(group = %identity.group, "initial-members forms no group: the directory holds a replica");
            }
            identity
        }
        (None, None) if manifest.peering.is_some_and(|peering| !peering.join_addresses.is_empty()) => {
            join_by_invitation(node, &log_store, &transport).await?
        }
        (None, None) => bootstrap_alone(node, settings.client_port())?,
        (None, Some(listed)) => {
            let identity = join_or_bootstrap(node, listed, &[], &transport, true).await?;
            decision::begin_fresh(&log_store, identity.group).await?;
            identity
        }
    };
    let (mut end_ms, mut first_term) = (0, 0);
    if is_held {
        let sole = sole_voter::stored_members(node, &log_store, &identity).await;
        if let Some(members) = &sole {
            first_term = outdated_sole_voter::check_at_start(node, &log_store, &transport, &identity, members).await?;
        }
        let asked = sole_voter::others(node, listed.as_ref(), sole.is_some());
        (identity, end_ms) =
            check_held(node, &log_store, &transport, identity, listed.as_ref(), &others, &asked).await?;
    }
    second_master::restore_superseded(node, identity.group);
    // Set the group id BEFORE the log is opened, so that the shard settings that are read from the log also set the
    // log's durability.
    let _ = node.expect_single_shard().group.set(identity.group);
    replica.begin(identity.hash_key);
    node.resources.set_crash_marker(replica, identity.group);
    replica.shard.checks.heed_unapplied(&log_store, identity.group).await;
    let me = member_of(node, &identity, listed.as_ref(), &settings);
    let config = node.group_config(identity.group, me);
    raft::skip_to_term(&log_store, identity.group, identity.replica, first_term).await?;
    let is_started = log_store.load(identity.group)?.last.is_some();
    let group = Group::open(
        config,
        log_store,
        transport.for_group(&node.process.lease),
        node.clock.clone(),
        replica.machine.clone(),
    )
    .await?;
    if !is_started && !identity.initial_voters.is_empty() {
        start_group(node, &group, &identity, &transport).await?;
    }
    spawn_tasks(node, &group, transport, listed, end_ms);
    Ok(group)
}

/// Reads the other members from the log, and keeps them for the search for a second master. From now on the server
/// follows their moves and its own, because its start may have to wait for them.
async fn find_other_members(
    node: &Arc<ControlPlane>,
    log_store: &DynLogStore,
    transport: &PeerTransport,
    id: GroupId,
) -> Vec<Member> {
    // Opening the group reports a log that cannot be read.
    let members = StoredMembers::read(log_store, id).await.unwrap_or_default();
    let (mut own, others): (Vec<_>, Vec<_>) = members.members().cloned().partition(|member| member.node == node.id());
    if let Some(me) = own.pop() {
        node.expect_single_shard().stored_group.get_or_init(|| StoredGroup { id, me, others: others.clone() });
    }
    transport.addresses().follow_list(&Vec::from_iter(others.iter().map(Member::address)));
    tasks::spawn(own_host::renew(Arc::clone(node), id, transport.clone()));
    others
}

/// Gets a fresh replica from the shard whose invitation the manifest holds.
async fn join_by_invitation(
    node: &Arc<ControlPlane>,
    log_store: &DynLogStore,
    transport: &PeerTransport,
) -> io::Result<Identity> {
    let identity = join::request_admission(node, transport, || join::join_addresses(node)).await?;
    decision::begin_fresh(log_store, identity.group).await?;
    // The stored host is the source address of a connection, on which this server may not listen.
    tasks::spawn(own_host::renew(Arc::clone(node), identity.group, transport.clone()));
    Ok(identity)
}

/// Where the other members may be. A member may have moved to another of the listed addresses.
fn possible_addresses(others: &[Member], listed: Option<&InitialMembers>) -> Vec<PeerAddress> {
    let mut addresses = Vec::from_iter(others.iter().map(Member::address));
    let mut unknown = listed.map(InitialMembers::others).unwrap_or_default();
    unknown.retain(|listed| addresses.iter().all(|other| other.address != listed.address));
    addresses.extend(unknown);
    addresses
}

/// Founds a group with this node as its only member.
fn bootstrap_alone(node: &Arc<ControlPlane>, client_port: u16) -> io::Result<Identity> {
    let identity = bootstrap(node, vec![(node.id(), String::new(), format!("127.0.0.1:{client_port}"))], 0);
    node.local.save_identity(&identity)?;
    node.expect_single_shard().bootstrapped_ns.get_or_init(|| node.clock.monotonic_ns());
    second_master::listen_to_former_members(node);
    Ok(identity)
}

/// Starts the tasks that run as long as the group does. `end_ms` is the time of the last entry before the start.
fn spawn_tasks(
    node: &Arc<ControlPlane>,
    group: &Group,
    transport: PeerTransport,
    listed: Option<InitialMembers>,
    end_ms: u64,
) {
    tasks::spawn(superseded::watch(Arc::clone(node), group.clone(), transport.clone(), end_ms));
    tasks::spawn(join::watch_admission(Arc::clone(node), group.clone(), transport.clone()));
    if let Some(listed) = listed {
        tasks::spawn(newcomers::ask_to_become_voter(Arc::clone(node), group.clone(), listed, transport));
    }
    tasks::spawn(voter_set::keep(Arc::clone(node), group.clone()));
}

/// Waits until the stored replica may be opened, or a fresh one replaces it. Returns the identity to open, and the time
/// of the last entry in the stored log. `asked` are asked about a quarantine, beside the `members` in that log.
async fn check_held(
    node: &ControlPlane,
    log_store: &DynLogStore,
    transport: &PeerTransport,
    held: Identity,
    listed: Option<&InitialMembers>,
    members: &[Member],
    asked: &[PeerAddress],
) -> io::Result<(Identity, u64)> {
    let has_peers = listed.is_some() || node.is_peered();
    let wait_unless_current = async || match has_peers {
        true => superseded::wait_unless_current(node, log_store, transport, held.group, members).await,
        false => Ok(0),
    };
    let end_ms = wait_unless_current().await?;
    if !decision::check(node, log_store, transport, &held, asked).await? {
        return Ok((held, end_ms));
    }
    // A survivor may start during the quarantine, and its answer may even end it.
    let watch_for_survivor = async {
        loop {
            tokio::time::sleep(superseded::ASK_EVERY).await;
            wait_unless_current().await?;
        }
    };
    let decision = tokio::select! {
        biased;
        decision = decision::wait_for_decision(node, log_store, transport, &held, asked) => decision,
        failure = watch_for_survivor => failure,
    }?;
    wait_unless_current().await?;
    match decision {
        QuarantineDecision::Usable => Ok((held, end_ms)),
        QuarantineDecision::Superseded(members) => {
            Ok((replace_superseded(node, log_store, transport, held.group, listed, &members).await?, end_ms))
        }
    }
}

/// Replaces a quarantined replica, whose group continues without it, by a fresh one. Its log lists `members`.
async fn replace_superseded(
    node: &ControlPlane,
    log_store: &DynLogStore,
    transport: &PeerTransport,
    group: GroupId,
    listed: Option<&InitialMembers>,
    members: &StoredMembers,
) -> io::Result<Identity> {
    tracing::warn!(%group, "the group continues without this replica: a fresh replica replaces it");
    if node.is_peered() {
        let known: Vec<String> = members.members().map(|member| member.peer_address.clone()).collect();
        // Remove the replica from the manifest BEFORE its log is dropped: a replica without its log must never be
        // opened again.
        node.local.change_manifest(|manifest| manifest.shards.clear())?;
        node.quarantine.end(group);
        let fresh = join::request_admission(node, transport, || known.clone()).await?;
        decision::begin_fresh(log_store, fresh.group).await?;
        return Ok(fresh);
    }
    let known = InitialMembers::in_group(members, node.id());
    let listed = listed.or(known.as_ref()).ok_or_else(|| io::Error::other("the group's members are not known"))?;
    // Remove the replica from the manifest BEFORE its log is dropped: a replica without its log must never be opened
    // again.
    node.local.change_manifest(|manifest| manifest.shards.clear())?;
    node.quarantine.end(group);
    // The other listed servers may all have been replaced since.
    let present: Vec<_> = members.members().filter(|member| member.node != node.id()).map(Member::address).collect();
    let fresh = join_or_bootstrap(node, listed, &present, transport, false).await?;
    decision::begin_fresh(log_store, fresh.group).await?;
    Ok(fresh)
}

/// On the bootstrapping node: starts the group once all initial voters have accepted the invitation.
async fn start_group(
    node: &ControlPlane,
    group: &Group,
    identity: &Identity,
    transport: &PeerTransport,
) -> io::Result<()> {
    for initial_voter in identity.initial_voters.iter().filter(|initial_voter| initial_voter.node != node.id()) {
        invite(transport, initial_voter, identity).await?;
    }
    group.initialize(identity.initial_voters.clone()).await.map_err(io::Error::other)
}

/// Invites one initial voter, and retries until it accepts.
async fn invite(transport: &PeerTransport, initial_voter: &Member, identity: &Identity) -> io::Result<()> {
    let invitation = Identity { replica: initial_voter.replica, initial_voters: Vec::new(), ..identity.clone() };
    let mut said = false;
    loop {
        match ask(transport, &initial_voter.address(), &Request::Bootstrap(invitation.clone())).await {
            Some(Answer::Accepted(_)) => return Ok(()),
            Some(Answer::Refused(why)) => {
                let text = format!("{} does not join the new group: {why}", initial_voter.client_address);
                return Err(io::Error::other(text));
            }
            _ if !said => {
                tracing::info!(member = initial_voter.client_address, "waiting for a member before the group starts");
                said = true;
            }
            _ => (),
        }
        tokio::time::sleep(ASK_EVERY).await;
    }
}

/// Gets a replica for an empty node in `initial-members`: polls the other nodes until this node can join a group or, if
/// `may_bootstrap`, bootstrap one. `known_members` are asked too.
async fn join_or_bootstrap(
    node: &ControlPlane,
    listed: &InitialMembers,
    known_members: &[PeerAddress],
    transport: &PeerTransport,
    may_bootstrap: bool,
) -> io::Result<Identity> {
    let mut said = Vec::new();
    let mut refusals = BTreeSet::new();
    loop {
        let (mut empty, mut formed, mut silent) = (Vec::new(), Vec::new(), Vec::new());
        for (at, (client, peer)) in listed.all.iter().enumerate().filter(|(at, _)| *at != listed.local_index) {
            let Some(Answer::Node { node: other, group }) = ask(transport, peer, &Request::Probe).await else {
                silent.push(client.clone());
                continue;
            };
            // Ask BEFORE the group starts: a group writes the oldest formats until all its members have answered.
            negotiation::ask_and_record(node, &[PeerAddress { node: other, ..peer.clone() }]).await;
            match group {
                None => empty.push((at, other)),
                Some(_) => formed.push(peer.clone()),
            }
        }
        // The bootstrapping node may have invited this node meanwhile.
        if let Some(identity) = node.local.identity() {
            return Ok(identity);
        }
        if formed.is_empty() {
            formed = survivors::reachable(node, transport).await;
        }
        for peer in formed.iter().chain(known_members) {
            if let Some(identity) = ask_to_join(node, listed, peer, transport, &mut refusals).await? {
                return Ok(identity);
            }
        }
        let is_due = may_bootstrap && formed.is_empty() && silent.is_empty() && listed.local_index == 0;
        if is_due && survivors::may_bootstrap(node, transport, &listed.others()).await {
            let identity = bootstrap(node, initial_voters(node.id(), listed, &empty), listed.local_index);
            node.local.save_identity(&identity)?;
            return Ok(identity);
        }
        if silent != said {
            tracing::info!(members = silent.join(" "), "waiting for members to answer");
            said = silent;
        }
        tokio::time::sleep(ASK_EVERY).await;
    }
}

fn initial_voters(local: NodeId, listed: &InitialMembers, empty: &[(usize, NodeId)]) -> Vec<(NodeId, String, String)> {
    let node_at = |local_index: usize| empty.iter().find(|(at, _)| *at == local_index).map_or(local, |(_, node)| *node);
    let entry =
        |(at, (client, peer)): (usize, &(String, PeerAddress))| (node_at(at), peer.address.clone(), client.clone());
    listed.all.iter().enumerate().map(entry).collect()
}

/// Generates the identity of a new group whose voters are `nodes`. Each node comes with its peer address and its client
/// address.
fn bootstrap(node: &ControlPlane, nodes: Vec<(NodeId, String, String)>, local: usize) -> Identity {
    let random = &node.random;
    let initial_voters: Vec<Member> = nodes
        .into_iter()
        .map(|(node, peer_address, client_address)| Member {
            replica: ReplicaId(random.next_u64()),
            node,
            peer_address,
            client_address,
            is_vote_only: false,
        })
        .collect();
    let group = GroupId(u128::from(random.next_u64()) << 64 | u128::from(random.next_u64()));
    let hash_key = [random.next_u64(), random.next_u64()];
    tracing::info!(%group, voters = initial_voters.len(), "bootstrapping a group");
    Identity { group, replica: initial_voters[local].replica, hash_key, initial_voters }
}

/// Asks an existing group to admit a fresh replica on this node. Asks the member `first`, and follows redirects to the
/// leader. Logs each of the `refusals` once.
async fn ask_to_join(
    node: &ControlPlane,
    listed: &InitialMembers,
    first: &PeerAddress,
    transport: &PeerTransport,
    refusals: &mut BTreeSet<String>,
) -> io::Result<Option<Identity>> {
    let (client_address, local) = listed.local();
    let (peer_address, replica) = (local.address.clone(), ReplicaId(node.random.next_u64()));
    let member =
        Member { replica, node: node.id(), peer_address, client_address: client_address.clone(), is_vote_only: false };
    let mut peer = first.clone();
    // Any member knows the leader, but the leader may just have changed.
    for _ in 0..3 {
        match ask(transport, &peer, &Request::Join { member: member.clone() }).await {
            Some(Answer::Accepted(Some(identity))) => {
                tracing::info!(group = %identity.group, "joining a group with a fresh replica");
                node.local.save_identity(&identity)?;
                return Ok(Some(identity));
            }
            Some(Answer::AskAt(address)) => peer = any_node_at(&address),
            Some(Answer::Refused(why)) if refusals.insert(why.clone()) => {
                tracing::info!(why, "the group does not admit this node yet");
                return Ok(None);
            }
            _ => return Ok(None),
        }
    }
    Ok(None)
}

fn member_of(node: &ControlPlane, identity: &Identity, listed: Option<&InitialMembers>, settings: &Settings) -> Member {
    if let Some(member) = node.peering_member(identity.replica) {
        return member;
    }
    let (client_address, peer_address) = match listed {
        Some(listed) => {
            let (client, peer) = listed.local();
            (client.clone(), peer.address.clone())
        }
        None => (format!("127.0.0.1:{}", settings.client_port()), String::new()),
    };
    Member { replica: identity.replica, node: node.id(), peer_address, client_address, is_vote_only: false }
}

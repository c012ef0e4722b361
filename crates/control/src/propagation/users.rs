//! The ACL users of the cluster: how they are changed, and how each node gets them.
//!
//! 1. `replace_users` stores the new users in the topology.
//! 2. Every node takes its users from the topology (`Cluster::renew`).
//! 3. `users_are_everywhere` polls the other nodes until they and their proxy-only nodes have the new users.
//!
//! A new cluster begins with the users in the files of the node that bootstraps it (`maybe_share`). Without a cluster,
//! the users are stored in the log of the only shard, and that shard's leader changes them.

use std::time::Duration;

use raft::{Clock, GroupId, PeerAddress};
use shard::{Replica, USERS_FORMAT};
use topology::{Change, Refusal, Topology};

use crate::cluster::{Meta, Undecided};
use crate::control_plane::ControlPlane;
use crate::not_done::NotDone;
use crate::peer::messages::{Answer, Request};
use crate::peer::queries::ask_read_index;
use crate::peer::request::{ask, ask_each};
use crate::propagation::topology_changes::change_topology;
use crate::propagation::users_lease;
use crate::upgrade::negotiation::{agree_now, may_write};

/// How long a client waits until all nodes have the new users.
const EVERYWHERE_WITHIN: Duration = Duration::from_secs(2);
/// How long a node may take to answer.
const ANSWER_WITHIN: Duration = Duration::from_millis(500);
/// The pause before the nodes are asked again.
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(5);
/// How long users that were proposed to a shard may take to be applied here.
const APPLIED_WITHIN: Duration = Duration::from_secs(2);
const POLL_EVERY: Duration = Duration::from_millis(1);
const UNCERTAIN: NotDone = NotDone::Uncertain("the users may or may not have been changed");

/// The version of the ACL users that all nodes share; 0 if no command has changed them. After this call,
/// [`config::Config::users_with_edits`] returns users that are at least as new.
pub fn users_version(node: &ControlPlane) -> u64 {
    let Some(cluster) = node.cluster() else { return node.config.shared_users_version() };
    let version = cluster.topology().map_or(0, |topology| topology.users().version);
    cluster.renew();
    version
}

/// Replaces the ACL users of the cluster or, without a cluster, of this replica's shard. Read
/// [`users_version`] first, then the users from which you build `payload`, and pass that version plus 1.
/// Returns false if the users have changed meanwhile: read them again and retry.
///
/// # Errors
/// If the change was refused, no leader was reached, or the outcome is unknown.
pub async fn replace_users(
    node: &ControlPlane,
    replica: &Replica,
    version: u64,
    payload: &[u8],
) -> Result<bool, NotDone> {
    let Some(cluster) = node.cluster() else { return replace_in_shard(node, replica, version, payload).await };
    match change_topology(node, vec![Change::SetUsers { version, payload: payload.into() }]).await {
        Ok(Ok(_)) => {
            cluster.renew();
            Ok(true)
        }
        Ok(Err(Refusal::UsersChanged(_))) => Ok(false),
        Ok(Err(refusal)) => Err(refusal.to_string().into()),
        Err(Undecided) => Err(UNCERTAIN),
    }
}

/// Confirms with a majority whether `version`, the version of this node's ACL users, is the newest. If newer users
/// exist, the node has them when this function returns. A command that leaves the users unchanged may be
/// acknowledged only after this check.
///
/// # Errors
/// If no majority confirms it.
pub async fn are_users_newest(node: &ControlPlane, replica: &Replica, version: u64) -> Result<bool, NotDone> {
    let is_confirmed = match node.cluster() {
        // An empty change acts as a read barrier: it returns once this node has applied all earlier changes.
        Some(_) => change_topology(node, Vec::new()).await.is_ok(),
        None => {
            let confirming = replica.confirm_reading(async |leader, group| ask_read_index(node, leader, group).await);
            tokio::time::timeout(APPLIED_WITHIN, confirming).await.unwrap_or(false)
        }
    };
    if is_confirmed { Ok(users_version(node) == version) } else { Err(NotDone::UsersUnconfirmed) }
}

async fn replace_in_shard(
    node: &ControlPlane,
    replica: &Replica,
    version: u64,
    payload: &[u8],
) -> Result<bool, NotDone> {
    if replica.leads() {
        if !replica.shard.formats.allows(USERS_FORMAT) {
            agree_now(node, replica).await;
        }
        if !replica.shard.formats.allows(USERS_FORMAT) {
            return Err(Refusal::Unreadable.to_string().into());
        }
        replica.shard.batches.propose_users(version, payload, node.clock.monotonic_ns());
    } else {
        ask_leader(node, replica, version, payload).await?;
    }
    let arrived = async {
        while node.config.shared_users_version() < version {
            tokio::time::sleep(POLL_EVERY).await;
        }
    };
    tokio::time::timeout(APPLIED_WITHIN, arrived).await.map_err(|_| UNCERTAIN)?;
    Ok(node.config.current().shard.users.payload == payload)
}

/// Asks the leader of this replica's shard to propose users.
async fn ask_leader(node: &ControlPlane, replica: &Replica, version: u64, payload: &[u8]) -> Result<(), NotDone> {
    let (leader, group) = (replica.status().leader, replica.group().ok_or(NotDone::NoMajority)?.id());
    let (leader, transport) = (leader.ok_or(NotDone::NoMajority)?, node.transport().ok_or(NotDone::NoMajority)?);
    let users = [&version.to_be_bytes()[..], payload].concat();
    match ask(transport, &leader.address(), &Request::Users(group, users.into())).await {
        Some(Answer::Accepted(_)) => Ok(()),
        // The leader runs an older release that does not know this request.
        Some(Answer::Refused(_)) => Err(NotDone::OnlyOnLeader),
        _ => Err(NotDone::NoMajority),
    }
}

/// Proposes users for a follower, if this node leads the group.
pub(crate) fn propose_users_of_peer(node: &ControlPlane, group: GroupId, users: &[u8]) -> Answer {
    let Some(replica) = node.replica_of(group).filter(|replica| replica.leads()) else { return Answer::NotNow };
    match users.split_first_chunk() {
        Some((version, payload)) if replica.shard.formats.allows(USERS_FORMAT) => {
            replica.shard.batches.propose_users(u64::from_be_bytes(*version), payload, node.clock.monotonic_ns());
            Answer::Accepted(None)
        }
        _ => Answer::NotNow,
    }
}

/// Waits until every other node has the users of this version or a later one. After 2 s (7 s with `acl-strict`) this
/// gives up and logs the missing nodes, which get the users as soon as they are reachable again. Does not wait for a
/// failed node.
pub async fn users_are_everywhere(control: &ControlPlane, version: u64) {
    let is_strict = control.config.current().acl_strict;
    let timeout = if is_strict { users_lease::STOPS_WITHIN } else { EVERYWHERE_WITHIN };
    let has_stopped = |node: &PeerAddress| {
        control.has_failed(node.node)
            && (!is_strict || Duration::from_millis(control.unanswered_ms(node.node)) >= timeout)
    };
    let mut missing = control.other_nodes();
    let asking = async {
        loop {
            missing = without_users(control, &missing, version).await;
            let of_proxies = control.network.downstream.users_versions(is_strict);
            if of_proxies.iter().all(|known| *known >= version) && missing.iter().all(has_stopped) {
                return;
            }
            tokio::time::sleep(ASK_AGAIN_AFTER).await;
        }
    };
    let is_done = tokio::time::timeout(timeout, asking).await.is_ok();
    if !is_done && !missing.is_empty() {
        let nodes = missing.iter().map(|node| control.name_of(node.node)).collect::<Vec<_>>().join(" ");
        tracing::warn!(version, nodes, "these nodes could not be reached, and have the users from before");
    }
    control.propagation.outdated_users.record(version, missing.iter().map(|node| node.node).collect());
}

/// Polls `nodes`, and returns those whose users are older than `version` or that do not answer.
async fn without_users(control: &ControlPlane, nodes: &[PeerAddress], version: u64) -> Vec<PeerAddress> {
    let Some(transport) = control.transport() else { return nodes.to_vec() };
    let answers = ask_each(transport, nodes, &Request::UsersVersion, ANSWER_WITHIN).await;
    let has_older = |answer: &Option<Answer>| !matches!(answer, Some(Answer::Index(known)) if *known >= version);
    nodes.iter().zip(answers).filter(|(_, answer)| has_older(answer)).map(|(node, _)| node.clone()).collect()
}

/// The nodes that have not confirmed the last change of users that this node made.
pub fn nodes_with_outdated_users(node: &ControlPlane) -> Vec<String> {
    let (_, nodes) = node.propagation.outdated_users.current();
    nodes.iter().map(ToString::to_string).collect()
}

/// Asks the nodes that had outdated ACL users whether they have caught up.
pub(crate) async fn recheck(node: &ControlPlane) {
    let (version, behind) = node.propagation.outdated_users.current();
    if behind.is_empty() {
        return;
    }
    let asked: Vec<PeerAddress> = node.other_nodes().into_iter().filter(|other| behind.contains(&other.node)).collect();
    let missing = without_users(node, &asked, version).await;
    node.propagation.outdated_users.record(version, missing.into_iter().map(|node| node.node).collect());
}

/// On the leader of the metadata group: if the cluster has no users yet and this node has some from its files, makes
/// them the users of the cluster.
pub(crate) async fn maybe_share(node: &ControlPlane, meta: &Meta, topology: &Topology) {
    let users = node.config.users();
    if topology.users().version > 0 || users.defined().next().is_none() {
        return;
    }
    let change = vec![Change::SetUsers { version: 1, payload: users.to_stored().into() }];
    // Skip this if some node runs an older release. Each node then keeps using the users from its own files.
    if may_write(node, meta, topology::batch_format(&[&change])) {
        let _ = change_topology(node, change).await;
    }
}

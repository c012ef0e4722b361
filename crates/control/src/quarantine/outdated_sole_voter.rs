//! Stops a node whose directory is an older copy from when its replica was the only voter. That replica elects itself,
//! and becomes a second master beside the group, which has other voters by now.
//!
//! A sole voter has every entry of its group. So any sign of a later entry proves that its directory is outdated. It may
//! know none of the other nodes, and looks for these signs:
//!
//! - Before it opens its group, outside of a cluster: it asks its learners, and a known copy listens for a leader.
//! - While it leads: a leader announces acknowledgements (witness.rs), or a member reports a later membership
//!   (`single_shard/second_master.rs`).
//!
//! Until then the crate `raft` keeps the two logs apart.

use std::io;
use std::time::Duration;

use platform::DynLogStore;
use raft::{Group, LogId, LogStore, ReplicaId, StoredMembers};
use tokio::time::Instant;

use crate::control_plane::ControlPlane;
use crate::lifecycle::Failure;
use crate::peer::addresses::PeerTransport;
use crate::peer::messages::{Answer, Identity, Request};
use crate::peer::request::{ConcurrentRequests, ask};

/// How long a known copy listens. A leader tries to reach a missing member every second or two.
const LISTEN_FOR: Duration = Duration::from_secs(4);
const LISTEN_EVERY: Duration = Duration::from_millis(50);

/// Returns once the group may be opened, which is never if the directory is outdated.
///
/// # Errors
/// If the snapshot cannot be read.
pub(crate) async fn check_at_start(
    node: &ControlPlane,
    store: &DynLogStore,
    transport: &PeerTransport,
    identity: &Identity,
) -> io::Result<()> {
    let (group, local, acknowledged) = (identity.group, identity.replica, &node.quarantine.acknowledged);
    // If the notes name other voters, a power cut has shortened the log, and stale_directory.rs asks those voters.
    if !(node.is_peered() || acknowledged.is_copied(group)) || acknowledged.voters(group).len() > 1 {
        return Ok(());
    }
    // Ignore a damaged log here: opening the group reports the damage.
    let Ok(members) = StoredMembers::read(store, group).await else { return Ok(()) };
    if !members.voters().map(|voter| voter.replica).eq([local]) {
        return Ok(());
    }
    let last = store.load(group)?.last.max(store.newest_snapshot(group)?.map(|(meta, _)| meta.last));
    let mut is_outdated = newest_of_learners(transport, identity, &members).await > last;
    if !is_outdated && acknowledged.is_copied(group) {
        tracing::info!("the data directory is a copy: waiting a moment for a master that knows later writes");
        let until = Instant::now() + LISTEN_FOR;
        while !is_outdated && Instant::now() < until {
            tokio::time::sleep(LISTEN_EVERY).await;
            is_outdated = acknowledged.newest_of_others(group, local) > last;
        }
    }
    if is_outdated {
        node.lifecycle.fail(Failure::OutdatedDirectory);
        return std::future::pending().await;
    }
    Ok(())
}

/// The highest log id that a learner has acknowledged as a voter, according to those that answer.
async fn newest_of_learners(transport: &PeerTransport, identity: &Identity, members: &StoredMembers) -> Option<LogId> {
    let learners = members.members().filter(|member| member.replica != identity.replica);
    let mut answers = ConcurrentRequests::new(learners.map(|learner| async move {
        let request = Request::LastAcknowledged { group: identity.group, replica: learner.replica };
        ask(transport, &learner.address(), &request).await
    }));
    let mut newest = None;
    while let Some(answer) = answers.next().await {
        if let Some(Answer::Acknowledged(upto)) = answer {
            newest = newest.max(upto);
        }
    }
    newest
}

/// Checks what a leader has announced about its voters.
pub(crate) fn check_announcement(node: &ControlPlane, group: &Group, voters: &[(ReplicaId, LogId)]) {
    let (status, local) = (group.status().borrow().clone(), group.me().replica);
    // A recovery gives the replica a new id, which the former leader does not name.
    let names_local = voters.iter().any(|(replica, _)| *replica == local);
    // A deposed leader may announce longer logs too, but of an earlier term.
    let is_later = |(replica, upto): &(ReplicaId, LogId)| *replica != local && upto.term > status.membership_term;
    if status.leads_alone() && names_local && voters.iter().any(is_later) {
        node.lifecycle.fail(Failure::OutdatedDirectory);
    }
}

/// Checks the index of a membership that is committed on another member, and that has other voters.
pub(crate) fn check_membership(node: &ControlPlane, group: &Group, membership_index: u64) {
    let status = group.status().borrow().clone();
    if status.leads_alone() && membership_index > status.membership_index {
        node.lifecycle.fail(Failure::OutdatedDirectory);
    }
}

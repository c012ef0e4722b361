//! Stops a node whose directory is an older copy from when its replica was the only voter. That replica elects itself,
//! and becomes a second master beside the group, which has other voters by now.
//!
//! A sole voter has every entry of its group. So any sign of a later entry proves that its directory is outdated. It may
//! know none of the other nodes, and looks for these signs:
//!
//! - Before it opens its group, outside of a cluster: it asks its learners, and a known copy listens for a leader.
//! - While it leads: a leader announces acknowledgements (witness.rs), or a member reports a later membership. A member
//!   does that at its start, and while it does not hear the sole voter (`single_shard/second_master.rs`).
//!
//! Until then the crate `raft` keeps the two logs apart. A learner can tell them apart too, because the sole voter takes
//! its terms from the clock.

use std::io;
use std::time::Duration;

use platform::DynLogStore;
use raft::{Clock as _, Group, GroupId, LogId, LogStore, Member, ReplicaId, StoredMembers};
use tokio::time::Instant;

use crate::control_plane::ControlPlane;
use crate::lifecycle::Failure;
use crate::peer::addresses::PeerTransport;
use crate::peer::messages::{Answer, Identity, Request};
use crate::peer::request::{ANSWER_WITHIN, ask_each};
use crate::sole_voter;

/// How long a known copy listens. A leader tries to reach a missing member every second or two.
const LISTEN_FOR: Duration = Duration::from_secs(4);
const LISTEN_EVERY: Duration = Duration::from_millis(50);

/// The time of term 0 for [`first_term`]: the beginning of 2026.
const TERMS_BEGIN_MS: u64 = 1_767_225_600_000;
/// The term grows by one in this time, which is faster than elections can raise it.
const TERM_MS: u64 = 100;
/// In a cluster the term grows by one a second, and stays well within its generation whatever the clock says.
const CLUSTER_TERM_MS: u64 = 1000;
const CLUSTER_TERM_MAX: u64 = topology::first_term(1) / 10 * 9;

/// Returns once the group may be opened, which is never if the directory is outdated. The result is the lowest term that
/// the replica may use. `members` are those of [`sole_voter::stored_members`].
///
/// # Errors
/// If the snapshot cannot be read.
pub(crate) async fn check_at_start(
    node: &ControlPlane,
    store: &DynLogStore,
    transport: &PeerTransport,
    identity: &Identity,
    members: &StoredMembers,
) -> io::Result<u64> {
    let (group, local, acknowledged) = (identity.group, identity.replica, &node.quarantine.acknowledged);
    if !(node.is_replicated_server() || acknowledged.is_copied(group)) {
        return Ok(0);
    }
    let log = store.load(group)?;
    let last = log.last.max(store.newest_snapshot(group)?.map(|(meta, _)| meta.last));
    // After a power cut with relaxed durability, a learner may be ahead. The quarantine decides about that.
    let is_ahead = |answer: &Answer| matches!(answer, Answer::Acknowledged(committed) if *committed > last);
    let mut is_outdated = !log.may_be_truncated && report(transport, identity, members).await.iter().any(is_ahead);
    if !is_outdated && acknowledged.is_copied(group) {
        tracing::info!("the data directory is a copy: waiting a moment for a master that knows later writes");
        let until = Instant::now() + LISTEN_FOR;
        while !is_outdated && Instant::now() < until {
            tokio::time::sleep(LISTEN_EVERY).await;
            is_outdated = acknowledged.newest_of_others(group, local) > last;
        }
    }
    if is_outdated {
        node.process.lifecycle.fail(Failure::OutdatedDirectory);
        return std::future::pending().await;
    }
    if members.members().count() == 1 {
        return Ok(0);
    }
    let term = first_term(node.clock.wall_ms());
    // Use the term only when the clock has passed it, so that even the quickest restart derives a later one.
    tokio::time::sleep(Duration::from_millis(TERM_MS)).await;
    Ok(term)
}

/// Derives a term from the clock, so that a restored directory repeats no term that its original has used. A learner
/// would take different entries of the same term for equal.
const fn first_term(now_ms: u64) -> u64 {
    now_ms.saturating_sub(TERMS_BEGIN_MS) / TERM_MS
}

/// In a cluster: gives a sole voter with learners a term from the clock, for the same reason as [`first_term`]. Call it
/// before the group is opened.
///
/// # Errors
/// If the log cannot be written.
pub(crate) async fn maybe_skip_terms(node: &ControlPlane, store: &DynLogStore, identity: &Identity) -> io::Result<()> {
    let Identity { group, replica, .. } = *identity;
    if sole_voter::stored_members(node, store, identity).await.is_none_or(|members| members.members().count() == 1) {
        return Ok(());
    }
    let generation = topology::generation_of(store.load(group)?.term().unwrap_or(0));
    let by_clock = (node.clock.wall_ms().saturating_sub(TERMS_BEGIN_MS) / CLUSTER_TERM_MS).min(CLUSTER_TERM_MAX);
    raft::skip_to_term(store, group, replica, topology::first_term(generation) + by_clock).await
}

/// For a replica that is not open: stops a member that leads on an outdated directory. The member may exit without an
/// answer, so the caller cannot tell whether there was one. It must repeat its earlier requests to the leader.
pub(crate) async fn stop_outdated_leader(
    node: &ControlPlane,
    store: &DynLogStore,
    transport: &PeerTransport,
    identity: &Identity,
) {
    if !node.is_replicated_server() {
        return;
    }
    let Ok(members) = StoredMembers::read(store, identity.group).await else { return };
    while report(transport, identity, &members).await.iter().any(|answer| matches!(answer, Answer::Index(_))) {
        tokio::time::sleep(LISTEN_EVERY).await;
    }
}

/// Reports the committed membership to the other members, and returns the answers that come in time.
async fn report(transport: &PeerTransport, identity: &Identity, members: &StoredMembers) -> Vec<Answer> {
    let request = Request::Membership { group: identity.group, index: members.committed_index() };
    let others = members.members().filter(|member| member.replica != identity.replica);
    let others: Vec<_> = others.map(Member::address).collect();
    ask_each(transport, &others, &request, ANSWER_WITHIN).await.into_iter().flatten().collect()
}

/// Answers [`Request::Membership`]:
///
/// - `Index`, with this replica's older membership, if the request proves that it is outdated.
/// - `Acknowledged`, with its last committed entry, unless its membership is older.
pub(crate) fn answer(node: &ControlPlane, group: GroupId, index: u64) -> Answer {
    let home = node.home();
    let Some(status) = home.group().filter(|own| own.id() == group).map(|_| home.status()) else {
        return Answer::NotNow;
    };
    if status.membership_index >= index {
        return Answer::Acknowledged(status.committed);
    }
    if !status.leads_alone() {
        return Answer::NotNow;
    }
    node.process.lifecycle.fail(Failure::OutdatedDirectory);
    Answer::Index(status.membership_index)
}

/// Checks what a leader has announced about its voters.
pub(crate) fn check_announcement(node: &ControlPlane, group: &Group, voters: &[(ReplicaId, LogId)]) {
    let (status, local) = (group.status().borrow().clone(), group.me().replica);
    // A recovery gives the replica a new id, which the former leader does not name.
    let names_local = voters.iter().any(|(replica, _)| *replica == local);
    // A deposed leader may announce longer logs too, but of an earlier term.
    let is_later = |(replica, upto): &(ReplicaId, LogId)| *replica != local && upto.term > status.membership_term;
    if status.leads_alone() && names_local && voters.iter().any(is_later) {
        node.process.lifecycle.fail(Failure::OutdatedDirectory);
    }
}

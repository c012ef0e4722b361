//! Maintains the voter set of a shard whose servers found each other without `initial-members`, or have changed since
//! (see join.rs). This code runs on the shard's leader, and `voter_choice.rs` has the rule.
//!
//! A learner is promoted in three steps: it becomes an extra voter ([`grant_vote`]), the leader transfers its
//! leadership, and the new leader makes the number of voters odd again. So with two servers, the single vote moves with
//! the leadership. Between these steps the shard needs both servers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use raft::{Clock, Group, Member, ReplicaId, Status};
use shard::Replica;
use topology::{MemberStep, Members, Standing, VoterCount, next_step};

use crate::check::is_outvoted;
use crate::control_plane::ControlPlane;
use crate::failover::state::HEARD_WITHIN_MS;
use crate::failover::successor::choose_successor;
use crate::identity::single_process;
use crate::not_done::NotDone;
use crate::single_shard::moved_members;
use crate::single_shard::state::VoterSet;
use crate::single_shard::voter_choice::{MemberState, all_voters, voters};

/// The pause between two checks.
const POLL_EVERY: Duration = Duration::from_millis(250);
/// The pause between two checks on a leader whose group has an even number of voters.
const POLL_WHILE_EVEN_EVERY: Duration = Duration::from_millis(10);
/// How long the leader keeps the temporary extra voter that [`grant_vote`] adds for a leader transfer.
const EXTRA_VOTE_FOR_NS: u64 = 3_000_000_000;
/// How long a promotion or a shutdown waits until the number of voters is odd again.
const ODD_WITHIN: Duration = Duration::from_secs(1);
/// How long one step of a membership change may take. After that it is tried again.
const STEP_WITHIN: Duration = Duration::from_secs(5);
/// A vote-only member is replaced after being silent for this long. Its successor needs a copy of the data.
const VOTER_LOST_MS: u64 = 5_000;
/// A server that has been silent for this long is the first to lose its vote to a new server.
const SILENT_MS: u64 = 2 * HEARD_WITHIN_MS;
/// How long the leader remembers a request to join.
const APPLICANT_TTL_MS: u64 = 10_000;

/// On the leader: collects the state of all members and applicants, as input for [`voters`].
pub(crate) fn inspect_members(node: &ControlPlane, group: &Group) -> Vec<(Member, MemberState)> {
    let (status, heard_ms) = (group.status().borrow().clone(), group.heard_ms_ago());
    let (me, now_ns) = (group.me().replica, node.clock.monotonic_ns());
    let server_lost_ms = node.config.current().cluster_voter_replace_after_ms;
    let is_interim = node.is_interim_leader(group.id());
    let has_vote_only_member = status.voters.values().any(|member| member.is_vote_only);
    let Some(mut voter_set) = node.single_shard().map(|shard| shard.voter_set.lock()) else { return Vec::new() };
    let led_ms = now_ns.saturating_sub(voter_set.led_since_ns) / 1_000_000;
    // A server counts as silent earlier if it has not answered since a new server asked to join: it has probably just
    // failed, and the new server is its replacement.
    let joins = voter_set.applicants.values().filter(|(applicant, _)| !applicant.is_vote_only);
    let silent_after_ms = joins.map(|(_, at_ns)| now_ns.saturating_sub(*at_ns) / 1_000_000).fold(SILENT_MS, u64::min);
    let mut seen: Vec<(Member, MemberState)> = Vec::new();
    let members =
        status.voters.values().map(|voter| (voter, false)).chain(status.learners.values().map(|one| (one, true)));
    for (member, is_learner) in members {
        let is_vote_only = member.is_vote_only;
        let lost_ms = if is_vote_only { VOTER_LOST_MS } else { server_lost_ms };
        // Silence counts only from when this node became the leader.
        let silent_ms = heard_ms.get(&member.replica).copied().unwrap_or(u64::MAX).min(led_ms);
        let (is_follower, is_never_promoted) = (member.replica != me, node.priority(member.node) == 0);
        // An interim leader keeps a lost server as a voter. Without that voter, the interim leader would promote
        // itself.
        let is_awaited = is_interim && !is_vote_only && !is_learner;
        let is_lost = is_follower && silent_ms >= lost_ms && !is_awaited;
        let is_silent =
            has_vote_only_member && is_follower && !is_vote_only && !is_awaited && silent_ms > silent_after_ms;
        let of = MemberState {
            is_lost,
            is_silent,
            is_vote_only,
            is_follower,
            is_never_promoted,
            is_learner,
            replica: member.replica,
        };
        seen.push((member.clone(), of));
    }
    voter_set.leaving.retain(|node| seen.iter().any(|(member, _)| member.node == *node));
    seen.retain(|(member, of)| !of.is_follower || !voter_set.leaving.contains(&member.node));
    voter_set.applicants.retain(|_, (_, at_ns)| now_ns.saturating_sub(*at_ns) / 1_000_000 < APPLICANT_TTL_MS);
    for (member, _) in voter_set.applicants.values() {
        // A server that comes back with an empty directory replaces its old member.
        seen.retain(|(known, of)| {
            of.replica == member.replica || known.peer_address != member.peer_address && known.node != member.node
        });
        if seen.iter().all(|(_, of)| of.replica != member.replica) {
            seen.push((member.clone(), MemberState::applicant(member.replica, member.is_vote_only)));
        }
    }
    seen
}

/// Maintains the voter set as long as the node runs. While the node leads, this changes the members step by step. A
/// vote-only node that leads transfers its leadership instead, if it can.
pub(crate) async fn keep(node: Arc<ControlPlane>, group: Group) {
    let mut status = group.status();
    let (mut is_guarded, mut has_even_votes) = (false, false);
    loop {
        let is_even = |status: &Status| status.leads() && status.ready && status.voters.len().is_multiple_of(2);
        tokio::select! {
            biased;
            () = tokio::time::sleep(if has_even_votes { POLL_WHILE_EVEN_EVERY } else { POLL_EVERY }) => (),
            _ = status.wait_for(is_even), if !has_even_votes && chooses_voters(&node) => (),
        }
        let now = status.borrow_and_update().clone();
        has_even_votes = is_even(&now) && chooses_voters(&node);
        if now.stopped.is_some() || status.has_changed().is_err() {
            return;
        }
        let is_listed = node.process.member_index.is_some();
        let local = node.peering_member(group.me().replica).or_else(|| is_listed.then(|| group.me().clone()));
        let Some(local) = local else { continue };
        if !is_listed && !std::mem::replace(&mut is_guarded, true) {
            single_process::guard(&node);
        }
        let leads = now.leads() && now.ready;
        {
            let mut voter_set = node.expect_single_shard().voter_set.lock();
            match (leads, voter_set.led_since_ns) {
                (true, 0) => voter_set.led_since_ns = node.clock.monotonic_ns(),
                (false, 1..) => *voter_set = VoterSet::default(),
                _ => (),
            }
        }
        if leads
            && !now.is_joint()
            && let Some(moved) = moved_members::find(&node, &now, &local)
        {
            tracing::info!(member = moved.client_address, "storing the new address of a server");
            report("storing the address of a server", group.set_member(moved)).await;
            continue;
        }
        // A superseded server must add no replica, because that replica would serve the wrong data.
        if !leads || !chooses_voters(&node) || node.superseded_by().is_some() {
            continue;
        }
        if local.is_vote_only {
            // A vote-only node serves no clients, so transfer leadership to a server. If none can lead now, the next
            // check tries again.
            let home = node.home();
            let is_server = |member: &Member| !member.is_vote_only && now.voters.contains_key(&member.replica);
            let has_handed_over = match choose_successor(&node, &home, is_server) {
                Some(to) => home.transfer_leadership(|member| member.replica == to).await,
                None => false,
            };
            // The other voters may never be able to lead. So admit a new server, which can.
            let is_new = |(_, of): &(Member, MemberState)| of.is_learner && !of.is_vote_only && !of.is_lost;
            if has_handed_over || !now.is_joint() && !inspect_members(&node, &group).iter().any(is_new) {
                continue;
            }
        }
        if group.lease().holds(node.clock.monotonic_ns()) {
            take_step(&node, &group, &now, local).await;
        }
    }
}

async fn take_step(node: &ControlPlane, group: &Group, status: &Status, local: Member) {
    if status.is_joint() && !status.next_voters.contains(&local.replica) {
        // The leader that began the change has failed. Only one of the new voters can finish it.
        let home = node.home();
        if let Some(to) = choose_successor(node, &home, |member| status.next_voters.contains(&member.replica)) {
            home.transfer_leadership(|member| member.replica == to).await;
        }
        return;
    }
    if status.is_joint() {
        return report("finishing a change of voters", group.finish_change(true)).await;
    }
    let now_ns = node.clock.monotonic_ns();
    if node
        .expect_single_shard()
        .voter_set
        .lock()
        .extra_vote
        .is_some_and(|(term, until_ns)| term == status.term && now_ns < until_ns)
    {
        return;
    }
    if status.member(local.replica).is_some_and(|known| *known != local) {
        return report("changing the address of this server", group.set_member(local)).await;
    }
    let seen = inspect_members(node, group);
    let raft_ids = |ids: BTreeSet<topology::ReplicaId>| ids.into_iter().map(|id| ReplicaId(id.0)).collect();
    let is_new = |id: topology::NodeId| status.voters.values().all(|voter| voter.node.0 != id.0);
    match choose_step(node, status, &seen) {
        Some(MemberStep::AddLearner(_, new)) if is_outvoted(&node.home()) && is_new(new) => (),
        Some(MemberStep::AddLearner(id, _)) => {
            let Some((member, _)) = seen.iter().find(|(_, of)| of.replica.0 == id.0) else { return };
            tracing::info!(member = member.client_address, "a server joins the shard");
            node.expect_single_shard().voter_set.lock().dropped = None;
            report("adding a server", group.add_learner(member.clone())).await;
        }
        Some(MemberStep::ChangeVoters(voters)) => {
            tracing::info!(voters = voters.len(), "changing who votes");
            report("changing who votes", group.change_voters(raft_ids(voters), true)).await;
        }
        Some(MemberStep::RemoveLearners(gone)) => {
            let gone: BTreeSet<ReplicaId> = raft_ids(gone);
            if let Some((lost, _)) = seen.iter().find(|(_, of)| !of.is_vote_only && gone.contains(&of.replica)) {
                node.expect_single_shard().voter_set.lock().dropped = Some(lost.client_address.clone());
            }
            report("removing members", group.remove_learners(gone)).await;
        }
        // There is no topology in which to confirm the membership.
        Some(MemberStep::Confirm) | None => (),
    }
}

/// The next change towards the voters that `seen` should have.
fn choose_step(node: &ControlPlane, status: &Status, seen: &[(Member, MemberState)]) -> Option<MemberStep> {
    let all: Vec<MemberState> = seen.iter().map(|(_, of)| *of).collect();
    let (voters, count) = match are_initial_members(node, seen.iter().map(|(member, _)| member)) {
        true => (all_voters(&all), VoterCount::Any),
        false => (voters(&all), VoterCount::Odd),
    };
    let replica = |(member, of): &(Member, MemberState)| {
        let is = match (status.voters.contains_key(&of.replica), status.learners.contains_key(&of.replica)) {
            (true, _) => Standing::Voter,
            (false, true) => Standing::Learner,
            (false, false) => Standing::Absent,
        };
        let wanted = match of {
            _ if voters.contains(&of.replica) => Standing::Voter,
            // Remove these non-voters: a vote-only member that does not vote only wastes memory, and a lost member can
            // ask to join again.
            MemberState { is_vote_only: true, .. } | MemberState { is_lost: true, .. } => Standing::Absent,
            _ => Standing::Learner,
        };
        let id = topology::ReplicaId(of.replica.0);
        topology::Replica { id, node: topology::NodeId(member.node.0), hidden: of.is_vote_only, is, wanted }
    };
    let replicas: Vec<topology::Replica> = seen.iter().map(replica).collect();
    let ids = |members: &BTreeMap<ReplicaId, Member>| members.keys().map(|id| topology::ReplicaId(id.0)).collect();
    let caught_up = status.caught_up.iter().map(|id| topology::ReplicaId(id.0)).collect();
    next_step(&replicas, &Members { voters: ids(&status.voters), learners: ids(&status.learners), caught_up }, count)
}

/// On the leader: makes sure that a member votes, so that leadership can be transferred to it.
///
/// # Errors
/// If the member is not a voter and cannot become one now.
pub(crate) async fn grant_vote(node: &ControlPlane, led: &Replica, to: ReplicaId) -> Result<(), NotDone> {
    let (status, group) = (led.status(), led.group().ok_or(NotDone::NoMajority)?);
    if status.voters.contains_key(&to) {
        return Ok(());
    }
    // As a voter the member will be needed for commits, so it must be responsive now.
    let answers = group.heard_ms_ago().get(&to).is_some_and(|ms| *ms <= HEARD_WITHIN_MS);
    if !chooses_voters(node) || !answers || !status.caught_up.contains(&to) {
        return Err("The replica does not vote: it has not caught up yet".into());
    }
    if status.voters.len().is_multiple_of(2) || status.is_joint() {
        return Err("The voters of the shard are changing, ask again".into());
    }
    node.expect_single_shard().voter_set.lock().extra_vote =
        Some((status.term, node.clock.monotonic_ns() + EXTRA_VOTE_FOR_NS));
    tracing::info!("a replica gets a vote, so that it can be promoted");
    let change = async {
        group.change_voters(status.voters.keys().copied().chain([to]).collect(), true).await.ok()?;
        let votes = |status: &Status| status.voters.contains_key(&to) && !status.is_joint();
        led.watch_status().wait_for(votes).await.ok().map(drop)
    };
    let done = tokio::time::timeout(STEP_WITHIN, change).await.ok().flatten();
    done.ok_or_else(|| "The replica did not get a vote in time, ask again".into())
}

/// Whether this module chooses the voters. A shard of `initial-members` keeps them until it gets other members.
pub fn chooses_voters(node: &ControlPlane) -> bool {
    let Some(shard) = node.single_shard() else { return false };
    let is_changing = || {
        let voter_set = shard.voter_set.lock();
        !voter_set.applicants.is_empty() || !voter_set.leaving.is_empty()
    };
    let has_later_members = || {
        let status = node.home().status();
        !are_initial_members(node, status.voters.values().chain(status.learners.values()))
    };
    node.is_peered() || node.process.member_index.is_some() && (is_changing() || has_later_members())
}

/// Whether this server lists all these members in `initial-members`. They all vote then, even if their number is even.
fn are_initial_members<'a>(node: &ControlPlane, mut members: impl Iterator<Item = &'a Member>) -> bool {
    let settings = node.config.current();
    let is_listed = |member: &Member| {
        let mut listed = settings.initial_members.iter();
        listed.any(|listed| hostport::join_bare(&listed.host, listed.port) == member.client_address)
    };
    !node.is_peered() && members.all(is_listed)
}

/// On a sole voter: its only replica, if that will vote as soon as it has caught up. The shard then needs both.
pub fn future_second_voter(node: &ControlPlane) -> Option<raft::NodeId> {
    node.single_shard()?;
    let status = node.home().status();
    let is_pair = status.leads_alone() && status.learners.len() == 1;
    let do_both_vote = is_pair && are_initial_members(node, status.voters.values().chain(status.learners.values()));
    status.learners.values().next().filter(|_| do_both_vote).map(|learner| learner.node)
}

/// On a leader without other members: the client address of the replica that it has removed because it was silent.
pub fn lost_last_replica(node: &ControlPlane) -> Option<String> {
    let status = node.home().status();
    node.single_shard()?.voter_set.lock().dropped.clone().filter(|_| status.voters.len() + status.learners.len() == 1)
}

/// Whether this server is the only member of its shard, although `initial-members` lists others. That is so after a
/// restore or a recovery, and when a single server grows.
pub fn awaits_initial_members(node: &ControlPlane) -> bool {
    let status = node.home().status();
    node.single_shard().is_some()
        && node.config.current().initial_members.len() > 1
        && status.voters.len() == 1
        && status.learners.is_empty()
}

/// On the leader: has a server removed from the shard. Returns whether it is gone.
pub fn remove_server(control: &ControlPlane, node: raft::NodeId) -> bool {
    let status = control.home().status();
    let is_member = status.voters.values().chain(status.learners.values()).any(|member| member.node == node);
    if is_member
        && status.leads()
        && let Some(shard) = control.single_shard()
    {
        shard.voter_set.lock().leaving.insert(node);
    }
    !is_member && status.is_membership_committed
}

/// Waits briefly until the temporary extra voter of a promotion is removed. After that the previous leader may
/// stop.
pub async fn until_voters_are_odd(node: &ControlPlane) {
    if chooses_voters(node) {
        let mut status = node.home().watch_status();
        let is_odd = |status: &Status| status.voters.is_empty() || !status.voters.len().is_multiple_of(2);
        drop(tokio::time::timeout(ODD_WITHIN, status.wait_for(is_odd)).await);
    }
}

async fn report(what: &str, step: impl Future<Output = Result<(), raft::GroupError>>) {
    match tokio::time::timeout(STEP_WITHIN, step).await {
        Ok(Ok(()) | Err(raft::GroupError::InProgress | raft::GroupError::NotLeader(_))) => (),
        Ok(Err(why)) => tracing::info!(%why, "{what} did not succeed yet"),
        Err(_) => tracing::info!("{what} takes long"),
    }
}

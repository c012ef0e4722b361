//! Who votes in a shard whose servers found each other without a list (see peering.rs). Its leader asks this module.
//!
//! ```text
//! one server                       its own vote
//! two                              one vote: two of two would be more to lose, not less
//! two, and somebody who only votes three votes: any one can be lost
//! three                            three votes
//! ```
//!
//! A server that is lost keeps its vote unless a live one can take it. Whoever only votes, votes only if the servers are an
//! even number. There are at most [`VOTERS_MAX`] votes; further servers copy the data without one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use platform::Platform;
use raft::{Clock, Group, Member, NodeId, ReplicaId, Status};
use shard::BatchOwner;
use topology::{MemberStep, Members, Standing, next_step};

use crate::membership::Membership;
use crate::one_process;

/// The most votes.
const VOTERS_MAX: usize = 5;
/// The pause between two looks.
const LOOK_EVERY: Duration = Duration::from_millis(250);
/// How long a step may take. After that it is tried again.
const STEP_WITHIN: Duration = Duration::from_secs(5);
/// A member that only votes is replaced after this silence. Its successor needs a copy of the data.
const VOTER_LOST_MS: u64 = 5_000;
/// How long the leader remembers a request to join.
const EXPECTED_MS: u64 = 10_000;
/// How many such requests it remembers.
const GUESTS_MAX: usize = 64;

/// Addresses of clients begin with this for those who only vote, and have no clients.
const HIDDEN: &str = "voter ";

/// Whether this member only votes.
pub(crate) fn is_hidden(member: &Member) -> bool {
    member.client_address.starts_with(HIDDEN)
}

/// How a node that only votes appears in place of the address for its clients.
pub(crate) fn hidden_address(peer_address: &str) -> String {
    format!("{HIDDEN}{peer_address}")
}

/// A member, or somebody who is to become one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Seen {
    /// Whether it is lost. The fields are in the order in which votes are given.
    pub(crate) is_lost: bool,
    pub(crate) only_votes: bool,
    /// It is not the leader.
    pub(crate) follows: bool,
    /// It has no vote.
    pub(crate) learns: bool,
    pub(crate) replica: ReplicaId,
}

/// Who should vote: an odd number.
pub(crate) fn voters(seen: &[Seen]) -> BTreeSet<ReplicaId> {
    // Ignore learners that are lost.
    let mut order: Vec<Seen> = seen.iter().filter(|one| !one.is_lost || !one.learns).copied().collect();
    order.sort_unstable();
    let servers = order.iter().filter(|one| !one.only_votes).count();
    let wanted = match servers.min(VOTERS_MAX) {
        count if !count.is_multiple_of(2) => count,
        count if servers < order.len() => count + 1,
        count => count.saturating_sub(1),
    };
    let mut has_helper = false;
    // One who only votes is enough.
    order.retain(|one| !one.only_votes || !std::mem::replace(&mut has_helper, true));
    order.into_iter().take(wanted).map(|one| one.replica).collect()
}

/// What a leader knows besides its group.
#[derive(Debug, Default)]
pub(crate) struct Roster {
    /// Since when it leads, by the monotonic clock; 0: it does not.
    led_since_ns: u64,
    /// Who has asked to be taken in, and when.
    guests: BTreeMap<NodeId, (Member, u64)>,
}

impl Roster {
    /// Expects somebody for a while. False if there are too many.
    pub(crate) fn expect(&mut self, member: Member, now_ns: u64) -> bool {
        let has_room = self.guests.len() < GUESTS_MAX || self.guests.contains_key(&member.node);
        if has_room {
            self.guests.insert(member.node, (member, now_ns));
        }
        has_room
    }
}

/// On the leader: the members and the guests as [`voters`] wants them.
pub(crate) fn look<P: Platform>(node: &Membership<P>, group: &Group<BatchOwner>) -> Vec<(Member, Seen)> {
    let (status, heard_ms) = (group.status().borrow().clone(), group.heard_ms_ago());
    let (me, now_ns) = (group.me().replica, node.clock.monotonic_ns());
    let server_lost_ms = node.config.current().cluster_voter_replace_after_ms;
    let mut roster = node.roster.lock();
    let led_ms = now_ns.saturating_sub(roster.led_since_ns) / 1_000_000;
    let mut seen: Vec<(Member, Seen)> = Vec::new();
    let members =
        status.voters.values().map(|voter| (voter, false)).chain(status.learners.values().map(|one| (one, true)));
    for (member, learns) in members {
        let only_votes = is_hidden(member);
        let lost_ms = if only_votes { VOTER_LOST_MS } else { server_lost_ms };
        // Silence counts only from when this node became the leader.
        let silent_ms = heard_ms.get(&member.replica).copied().unwrap_or(u64::MAX).min(led_ms);
        let is_lost = member.replica != me && silent_ms >= lost_ms;
        let follows = member.replica != me;
        seen.push((member.clone(), Seen { is_lost, only_votes, follows, learns, replica: member.replica }));
    }
    roster.guests.retain(|_, (_, at_ns)| now_ns.saturating_sub(*at_ns) / 1_000_000 < EXPECTED_MS);
    for (member, _) in roster.guests.values() {
        // A server that comes back with an empty directory replaces its old member.
        seen.retain(|(known, of)| {
            of.replica == member.replica || known.client_address != member.client_address && known.node != member.node
        });
        if seen.iter().all(|(_, of)| of.replica != member.replica) {
            let only_votes = is_hidden(member);
            let of = Seen { is_lost: false, only_votes, follows: true, learns: true, replica: member.replica };
            seen.push((member.clone(), of));
        }
    }
    seen
}

/// Whether a new member that only votes would get a vote.
pub(crate) fn needs_helper(seen: &[(Member, Seen)]) -> bool {
    let mut all: Vec<Seen> = seen.iter().map(|(_, of)| *of).collect();
    let helper = Seen { is_lost: false, only_votes: true, follows: true, learns: true, replica: ReplicaId(u64::MAX) };
    all.push(helper);
    voters(&all).contains(&helper.replica)
}

/// As long as the node runs: if it leads, changes the members step by step. One who only votes hands its leadership over.
pub(crate) async fn keep<P: Platform>(node: Arc<Membership<P>>, group: Group<BatchOwner>) {
    let mut status = group.status();
    let mut is_guarded = false;
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        let now = status.borrow_and_update().clone();
        if now.stopped.is_some() || status.has_changed().is_err() {
            return;
        }
        let Some(own) = node.peering_member(group.me().replica) else { continue };
        if !std::mem::replace(&mut is_guarded, true) {
            one_process::guard(&node);
        }
        let leads = now.leads() && now.ready;
        {
            let mut roster = node.roster.lock();
            match (leads, roster.led_since_ns) {
                (true, 0) => roster.led_since_ns = node.clock.monotonic_ns(),
                (false, 1..) => *roster = Roster::default(),
                _ => (),
            }
        }
        if !leads {
            continue;
        }
        if is_hidden(&own) {
            // Clients are served by servers. If none can lead now, the next look tries again.
            node.home().transfer_leadership(|member| !is_hidden(member)).await;
            continue;
        }
        if group.lease().holds(node.clock.monotonic_ns()) {
            take_step(&node, &group, &now, own).await;
        }
    }
}

async fn take_step<P: Platform>(node: &Membership<P>, group: &Group<BatchOwner>, status: &Status, own: Member) {
    if status.is_joint() {
        return report("finishing a change of voters", group.finish_change(true)).await;
    }
    if status.member(own.replica).is_some_and(|known| *known != own) {
        return report("changing the address of this server", group.set_member(own)).await;
    }
    let seen = look(node, group);
    let all: Vec<Seen> = seen.iter().map(|(_, of)| *of).collect();
    let voters = voters(&all);
    let replica = |(member, of): &(Member, Seen)| {
        let is = match (status.voters.contains_key(&of.replica), status.learners.contains_key(&of.replica)) {
            (true, _) => Standing::Voter,
            (false, true) => Standing::Learner,
            (false, false) => Standing::Absent,
        };
        let wanted = match of {
            _ if voters.contains(&of.replica) => Standing::Voter,
            // A member that is there only to vote wastes memory without a vote. A lost one can ask to join again.
            Seen { only_votes: true, .. } | Seen { is_lost: true, .. } => Standing::Absent,
            _ => Standing::Learner,
        };
        let id = topology::ReplicaId(of.replica.0);
        topology::Replica { id, node: topology::NodeId(member.node.0), hidden: of.only_votes, is, wanted }
    };
    let replicas: Vec<topology::Replica> = seen.iter().map(replica).collect();
    let ids = |members: &BTreeMap<ReplicaId, Member>| members.keys().map(|id| topology::ReplicaId(id.0)).collect();
    let caught_up = status.caught_up.iter().map(|id| topology::ReplicaId(id.0)).collect();
    let members = Members { voters: ids(&status.voters), learners: ids(&status.learners), caught_up };
    let raft_ids = |ids: BTreeSet<topology::ReplicaId>| ids.into_iter().map(|id| ReplicaId(id.0)).collect();
    match next_step(&replicas, &members) {
        Some(MemberStep::AddLearner(id, _)) => {
            let Some((member, _)) = seen.iter().find(|(_, of)| of.replica.0 == id.0) else { return };
            tracing::info!(member = member.client_address, "a server joins the shard");
            report("adding a server", group.add_learner(member.clone())).await;
        }
        Some(MemberStep::ChangeVoters(voters)) => {
            tracing::info!(voters = voters.len(), "changing who votes");
            report("changing who votes", group.change_voters(raft_ids(voters), true)).await;
        }
        Some(MemberStep::RemoveLearners(gone)) => {
            report("removing members", group.remove_learners(raft_ids(gone))).await
        }
        // There is no topology to tell.
        Some(MemberStep::Confirm) | None => (),
    }
}

async fn report(what: &str, step: impl Future<Output = Result<(), raft::GroupError>>) {
    match tokio::time::timeout(STEP_WITHIN, step).await {
        Ok(Ok(()) | Err(raft::GroupError::InProgress | raft::GroupError::NotLeader(_))) => (),
        Ok(Err(why)) => tracing::info!(%why, "{what} did not succeed yet"),
        Err(_) => tracing::info!("{what} takes long"),
    }
}

#[cfg(test)]
mod tests;

//! Chooses which of the replicated servers vote.
//!
//! | the shard has | voters | consequence |
//! | --- | --- | --- |
//! | one server | 1 | that server decides alone |
//! | two servers | 1 | only the voter is essential; with two voters, losing either server would stop the shard |
//! | two servers and a vote-only member | 3 | any one member can be lost |
//! | three servers | 3 | any one server can be lost |
//!
//! A lost server stays a voter unless a live member can replace it. A vote-only member votes only if the number of
//! servers is even. A shard grows to at most [`VOTERS_MAX`] voters; further servers are learners.
//!
//! The table does not apply while all members are in `initial-members`, because those all vote.

use std::collections::BTreeSet;

use raft::{Member, ReplicaId};

/// The maximum number of voters in a shard.
const VOTERS_MAX: usize = 5;

/// The state of a member or an applicant, as far as it matters for choosing the voters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct MemberState {
    /// Whether the member has been silent for long enough to be replaced. The field order matters: the derived `Ord`
    /// ranks the candidates for the voter set.
    pub(crate) is_lost: bool,
    /// Whether this server does not answer while a Sentinel is a voter. A new server then replaces this server as a
    /// voter, instead of the Sentinel.
    pub(crate) is_silent: bool,
    pub(crate) is_vote_only: bool,
    /// The member is not the leader.
    pub(crate) is_follower: bool,
    /// The member's priority is 0.
    pub(crate) is_never_promoted: bool,
    /// The member is not a voter.
    pub(crate) is_learner: bool,
    pub(crate) replica: ReplicaId,
}

impl MemberState {
    /// Creates the state of an applicant: a server that has asked to join and is not a member yet.
    pub(super) const fn applicant(replica: ReplicaId, is_vote_only: bool) -> Self {
        Self {
            is_lost: false,
            is_silent: false,
            is_vote_only,
            is_follower: true,
            is_never_promoted: false,
            is_learner: true,
            replica,
        }
    }
}

/// Chooses the replicas that should be voters. Their number is odd.
pub(crate) fn voters(seen: &[MemberState]) -> BTreeSet<ReplicaId> {
    let mut order: Vec<MemberState> = candidates(seen).collect();
    order.sort_unstable();
    let servers = order.iter().filter(|one| !one.is_vote_only).count();
    // `initial-members` may have listed more.
    let present = order.iter().filter(|one| !one.is_learner).count();
    let voter_count = match servers.min(VOTERS_MAX.max(present.saturating_sub(1) | 1)) {
        count if !count.is_multiple_of(2) => count,
        count if servers < order.len() => count + 1,
        count => count.saturating_sub(1),
    };
    let mut has_vote_only_member = false;
    // Keep at most one vote-only member.
    order.retain(|one| !one.is_vote_only || !std::mem::replace(&mut has_vote_only_member, true));
    order.into_iter().take(voter_count).map(|one| one.replica).collect()
}

/// The voters of a shard in which every member votes.
pub(crate) fn all_voters(seen: &[MemberState]) -> BTreeSet<ReplicaId> {
    candidates(seen).map(|one| one.replica).collect()
}

/// All members except the learners that are lost.
fn candidates(seen: &[MemberState]) -> impl Iterator<Item = MemberState> {
    seen.iter().filter(|one| !one.is_lost || !one.is_learner).copied()
}

/// Whether a new vote-only member would get a vote.
pub(crate) fn needs_vote_only_member(seen: &[(Member, MemberState)]) -> bool {
    let mut all: Vec<MemberState> = seen.iter().map(|(_, of)| *of).collect();
    let vote_only_member = MemberState::applicant(ReplicaId(u64::MAX), true);
    all.push(vote_only_member);
    voters(&all).contains(&vote_only_member.replica)
}

#[cfg(test)]
mod tests;

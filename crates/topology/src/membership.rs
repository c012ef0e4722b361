//! Decides the next step of a group's leader towards the desired membership. The node calls this function and carries
//! out the step.
//!
//! Learners are added first. When every desired voter is already a voter or has caught up, all voters are changed
//! together. Then undesired members are removed. So a new voter is added before the one that it
//! replaces is removed.

use std::collections::BTreeSet;

use crate::{NodeId, Replica, ReplicaId, Standing};

/// The real membership of a group, as its leader knows it from Raft.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Members {
    /// The voters.
    pub voters: BTreeSet<ReplicaId>,
    /// The learners.
    pub learners: BTreeSet<ReplicaId>,
    /// The members that have caught up, so that commits would not wait long for them.
    pub caught_up: BTreeSet<ReplicaId>,
}

/// How many voters a change may leave.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VoterCount {
    /// An odd number. The group keeps its voters while an even number is desired.
    Odd,
    /// Any number but zero.
    Any,
}

/// The next membership change that a Raft group's leader should make.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberStep {
    /// Add a learner.
    AddLearner(ReplicaId, NodeId),
    /// Make these replicas the voters, in one change. Former voters stay as learners.
    ChangeVoters(BTreeSet<ReplicaId>),
    /// Remove these learners.
    RemoveLearners(BTreeSet<ReplicaId>),
    /// Nothing is left to do in Raft: propose [`Change::MembershipDone`](crate::Change::MembershipDone) with the real
    /// membership.
    Confirm,
}

/// Returns the next step towards the desired membership. Returns `None` if the group already has that membership, or if
/// a learner must catch up first.
///
/// `replicas` are the group's replicas in the topology ([`Topology::replicas`](crate::Topology::replicas)). Call this
/// only while no membership change is running, and again after each step. A leader that should not be a voter transfers
/// its leadership before the step that removes it.
pub fn next_step(replicas: &[Replica], members: &Members, count: VoterCount) -> Option<MemberStep> {
    let is_member = |id| members.voters.contains(id) || members.learners.contains(id);
    let wanted = || replicas.iter().filter(|replica| replica.wanted != Standing::Absent);
    if let Some(missing) = wanted().find(|replica| !is_member(&replica.id)) {
        return Some(MemberStep::AddLearner(missing.id, missing.node));
    }
    let voters: BTreeSet<ReplicaId> =
        wanted().filter(|replica| replica.wanted == Standing::Voter).map(|replica| replica.id).collect();
    let are_ready = voters.iter().all(|id| members.voters.contains(id) || members.caught_up.contains(id));
    let is_allowed = match count {
        VoterCount::Odd => voters.len() % 2 == 1,
        VoterCount::Any => !voters.is_empty(),
    };
    if voters != members.voters && is_allowed && are_ready {
        return Some(MemberStep::ChangeVoters(voters));
    }
    let is_wanted = |id: &&ReplicaId| wanted().any(|replica| replica.id == **id);
    let spare: BTreeSet<ReplicaId> = members.learners.iter().filter(|id| !is_wanted(id)).copied().collect();
    if !spare.is_empty() {
        return Some(MemberStep::RemoveLearners(spare));
    }
    let is_confirmed = |replica: &Replica| {
        let is = match &replica.id {
            id if members.voters.contains(id) => Standing::Voter,
            id if members.learners.contains(id) => Standing::Learner,
            _ => Standing::Absent,
        };
        is == replica.is && (is, replica.wanted) != (Standing::Absent, Standing::Absent)
    };
    (!replicas.iter().all(is_confirmed)).then_some(MemberStep::Confirm)
}

#[cfg(test)]
mod tests;

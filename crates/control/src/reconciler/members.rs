//! On the leader of a group: changes the group's members step by step to those that the topology specifies.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raft::{Group, GroupError, Member, NodeId, Status};
use topology::{
    Change, Endpoint, MemberStep, Members, ReplicaId, Standing, Topology, VoterCount, generation_of, next_step,
};

/// How long one step of a membership change may take. After that it is tried again.
const STEP_WITHIN: Duration = Duration::from_secs(5);

/// A step of a membership change that the caller of [`change_members`] must carry out.
pub(super) enum CallerAction {
    /// Report this change to the topology.
    Report(Change),
    /// Transfer leadership, because this replica must stop being a voter. `is_logged` means that the log already has
    /// that membership change. Then only a remaining voter can finish the change, whatever the topology specifies now.
    TransferLeader { to: raft::ReplicaId, is_logged: bool },
}

/// Takes the next step towards the membership that the topology specifies. Returns the step instead if the caller must
/// carry it out. `stopping` are the nodes that have announced that they are stopping. See also
/// [`crate::check::is_outvoted`].
pub(super) async fn change_members(
    group: &Group,
    of: topology::Group,
    topology: &Topology,
    stopping: &[topology::NodeId],
    is_outvoted: bool,
) -> Option<CallerAction> {
    let status = group.status().borrow().clone();
    // A leader from before a recovery must not add the new replicas to its group.
    if !status.leads() || !status.ready || generation_of(status.term) < topology.generation(of) {
        return None;
    }
    if status.is_joint() {
        if !status.next_voters.contains(&group.me().replica) {
            let successor = successor(&status, &status.next_voters, stopping)
                .or_else(|| successor(&status, &status.next_voters, &[]));
            return successor.map(|to| CallerAction::TransferLeader { to, is_logged: true });
        }
        report("finishing a change of voters", within(group.finish_change(true)).await);
        return None;
    }
    if !status.is_membership_committed {
        return None;
    }
    let present = members(&status);
    match next_step(topology.replicas(of), &present, VoterCount::Odd)? {
        MemberStep::AddLearner(_, node)
            if is_outvoted && status.voters.values().all(|voter| voter.node.0 != node.0) =>
        {
            None
        }
        MemberStep::AddLearner(replica, node) => {
            let member = member_at(raft::ReplicaId(replica.0), NodeId(node.0), &topology.node(node)?.endpoint);
            report("adding a learner", within(group.add_learner(member)).await);
            None
        }
        MemberStep::ChangeVoters(voters) => {
            let voters: BTreeSet<_> = voters.into_iter().map(|id| raft::ReplicaId(id.0)).collect();
            let successor = change_voters(group, &status, voters, stopping).await;
            successor.map(|to| CallerAction::TransferLeader { to, is_logged: false })
        }
        MemberStep::RemoveLearners(mut learners) => {
            if of == topology::Group::Meta {
                learners.retain(|learner| !is_counted_on(&status, *learner, topology));
            }
            if learners.is_empty() {
                return None;
            }
            let learners = learners.into_iter().map(|id| raft::ReplicaId(id.0)).collect();
            report("removing learners", within(group.remove_learners(learners)).await);
            None
        }
        MemberStep::Confirm => {
            let (voters, learners) = (present.voters.into_iter().collect(), present.learners.into_iter().collect());
            Some(CallerAction::Report(Change::MembershipDone {
                group: of,
                at: status.membership_index,
                voters,
                learners,
            }))
        }
    }
}

/// Whether a shard may still depend on the node of `learner`, a learner of the metadata group. Such a node must keep
/// receiving the topology: if it led that shard, nothing else could make it transfer its leadership.
fn is_counted_on(status: &Status, learner: ReplicaId, topology: &Topology) -> bool {
    let Some(member) = status.learners.get(&raft::ReplicaId(learner.0)) else { return false };
    let mut held = topology.shards().values().flat_map(|shard| &shard.replicas);
    held.any(|replica| replica.node.0 == member.node.0 && replica.is != Standing::Absent)
}

/// Changes the voters to `voters`. If this leader is not among them, returns the replica to which it must first
/// transfer leadership. If none of the new voters can take over yet, this leader stays a voter for one more step.
async fn change_voters(
    group: &Group,
    status: &Status,
    mut voters: BTreeSet<raft::ReplicaId>,
    stopping: &[topology::NodeId],
) -> Option<raft::ReplicaId> {
    let me = group.me().replica;
    if !voters.contains(&me) {
        if let Some(successor) = successor(status, &voters, stopping) {
            return Some(successor);
        }
        voters.insert(me);
        // The voters would stay as they are, so wait until one of them can take over.
        if voters.iter().eq(status.voters.keys()) {
            return None;
        }
    }
    report("changing the voters", within(group.change_voters(voters, true)).await);
    None
}

/// The most up-to-date of these voters that is not stopping. A node that is stopping has already given up its shards, and
/// would leave this one without a leader.
fn successor(
    status: &Status,
    voters: &BTreeSet<raft::ReplicaId>,
    stopping: &[topology::NodeId],
) -> Option<raft::ReplicaId> {
    let is_stopping = |member: &Member| stopping.contains(&topology::NodeId(member.node.0));
    status.most_up_to_date(|member| voters.contains(&member.replica) && !is_stopping(member))
}

fn members(status: &Status) -> Members {
    let ids = |members: &BTreeMap<raft::ReplicaId, Member>| members.keys().map(|id| ReplicaId(id.0)).collect();
    let caught_up = status.caught_up.iter().map(|id| ReplicaId(id.0)).collect();
    Members { voters: ids(&status.voters), learners: ids(&status.learners), caught_up }
}

/// Builds the Raft member for a replica on the node with this endpoint.
pub(super) fn member_at(replica: raft::ReplicaId, node: NodeId, endpoint: &Endpoint) -> Member {
    Member {
        replica,
        node,
        peer_address: hostport::join(&endpoint.ip, endpoint.peer_port),
        client_address: hostport::join(&endpoint.ip, endpoint.client_port()),
        is_vote_only: false,
    }
}

async fn within(step: impl Future<Output = Result<(), GroupError>>) -> Result<(), GroupError> {
    tokio::time::timeout(STEP_WITHIN, step).await.unwrap_or(Err(GroupError::Unknown))
}

fn report(what: &str, done: Result<(), GroupError>) {
    match done {
        Ok(()) => tracing::debug!("{what}: done"),
        Err(GroupError::NotLeader(_) | GroupError::InProgress) => (),
        Err(why) => tracing::info!(%why, "{what} did not succeed yet"),
    }
}

#[cfg(test)]
mod tests {
    use raft::LogId;

    use super::*;

    #[test]
    fn a_leader_that_loses_its_vote_does_not_hand_over_to_a_stopping_node() {
        let mut status = Status::default();
        for number in 1..=2_u8 {
            let (replica, node) = (raft::ReplicaId(number.into()), NodeId([number; 20]));
            let (peer_address, client_address) = (String::new(), String::new());
            status.voters.insert(replica, Member { replica, node, peer_address, client_address, is_vote_only: false });
            status.matched.insert(replica, Some(LogId { term: 1, index: number.into() }));
        }
        let voters = status.voters.keys().copied().collect();
        let [behind, ahead] = [1, 2].map(|number| topology::NodeId([number; 20]));
        assert_eq!(successor(&status, &voters, &[]), Some(raft::ReplicaId(2)));
        assert_eq!(successor(&status, &voters, &[ahead]), Some(raft::ReplicaId(1)));
        assert_eq!(successor(&status, &voters, &[ahead, behind]), None);
    }
}

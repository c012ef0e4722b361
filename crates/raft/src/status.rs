//! The state of a group as seen by one replica.

use std::collections::{BTreeMap, BTreeSet};

use crate::ids::{LogId, ReplicaId};
use crate::member::Member;

/// The role of this replica in its group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Role {
    /// Replicates and does not vote.
    #[default]
    Learner,
    /// Votes and replicates.
    Follower,
    /// Asks for votes.
    Candidate,
    /// Leads the group and accepts proposals.
    Leader,
}

/// The state of a group as this replica knows it. Log ids may be about 60 ms old; role, term, leader and members are
/// current.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// The role of this replica.
    pub role: Role,
    /// This replica's current term. A follower may not have saved it yet.
    pub term: u64,
    /// The leader of that term, if known.
    pub leader: Option<Member>,
    /// On the leader: true once it has applied the first entry of its term, so that its state has everything that was
    /// committed before. Until then it accepts proposals but must not answer reads.
    pub ready: bool,
    /// The voters. During a change of voters, both the old and the new ones.
    pub voters: BTreeMap<ReplicaId, Member>,
    /// The members that replicate without voting.
    pub learners: BTreeMap<ReplicaId, Member>,
    /// The new voter set during joint consensus; empty if no change of voters is in progress.
    pub next_voters: BTreeSet<ReplicaId>,
    /// The index of the log entry that set the current membership.
    pub membership_index: u64,
    /// The term of that entry.
    pub membership_term: u64,
    /// Whether the current membership is committed.
    pub is_membership_committed: bool,
    /// The last entry of the log.
    pub last: Option<LogId>,
    /// The last entry known to be committed.
    pub committed: Option<LogId>,
    /// The last entry whose effects are visible to readers.
    pub applied: Option<LogId>,
    /// The last entry in the newest snapshot.
    pub snapshot: Option<LogId>,
    /// The last purged entry.
    pub purged: Option<LogId>,
    /// How many bytes of log were applied since the newest snapshot.
    pub log_bytes: u64,
    /// On the leader: the last entry that each other member is known to hold.
    pub matched: BTreeMap<ReplicaId, Option<LogId>>,
    /// On the leader: the other members that hold everything that was committed one lease length ago. This lag is
    /// allowed because under constant writes a learner may never reach the current commit index. (Ongaro's thesis,
    /// 4.2.1, asks for a last round of catching up that is shorter than an election timeout.)
    pub caught_up: BTreeSet<ReplicaId>,
    /// Why the group has stopped: the log store or the state machine failed, or [`crate::Group::stop`] was called.
    /// `None` while the group runs.
    pub stopped: Option<String>,
}

impl Status {
    /// Whether this replica leads.
    pub fn leads(&self) -> bool {
        self.role == Role::Leader
    }

    /// Whether this replica leads, and is the only voter.
    pub fn leads_alone(&self) -> bool {
        self.leads()
            && self.voters.len() == 1
            && self.leader.as_ref().is_some_and(|me| self.voters.contains_key(&me.replica))
    }

    /// Whether the group is in joint consensus, because a change of voters is in progress.
    pub fn is_joint(&self) -> bool {
        !self.next_voters.is_empty()
    }

    /// On the leader: the voter with the longest known log, among the other voters for which `suits` is true.
    pub fn most_up_to_date(&self, suits: impl Fn(&Member) -> bool) -> Option<ReplicaId> {
        let others = self.matched.iter().filter(|(id, _)| self.voters.get(id).is_some_and(&suits));
        others.max_by_key(|(_, matched)| **matched).map(|(id, _)| *id)
    }

    /// The member with this replica id, voter or learner.
    pub fn member(&self, replica: ReplicaId) -> Option<&Member> {
        self.voters.get(&replica).or_else(|| self.learners.get(&replica))
    }

    /// Whether a newly added replica with the same client address has replaced `replica`, for example after the node
    /// lost its disk. Both replicas are members until the new one becomes a voter.
    pub fn is_replaced(&self, replica: ReplicaId) -> bool {
        let is_fresh = |id: &ReplicaId| self.learners.contains_key(id) || self.next_voters.contains(id);
        let Some(Member { client_address, .. }) = self.member(replica).filter(|_| !is_fresh(&replica)) else {
            return false;
        };
        let mut others = self.voters.iter().chain(&self.learners);
        others.any(|(id, other)| other.client_address == *client_address && is_fresh(id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::NodeId;

    #[test]
    fn a_voter_is_replaced_by_a_fresh_replica_at_its_address() {
        let member = |replica, port: u16| {
            let (id, client_address) = (ReplicaId(replica), format!("127.0.0.1:{port}"));
            let node = NodeId([u8::try_from(replica).expect("it is small"); 20]);
            (id, Member { replica: id, node, peer_address: String::new(), client_address, is_vote_only: false })
        };
        let replaced = |status: &Status| (1..5).filter(|id| status.is_replaced(ReplicaId(*id))).collect::<Vec<_>>();
        let mut status = Status { voters: [member(1, 7001), member(2, 7002)].into(), ..Status::default() };
        status.learners = [member(3, 7003)].into();
        assert_eq!(replaced(&status), []);
        status.learners.extend([member(4, 7002)]);
        assert_eq!(replaced(&status), [2]);
        // The fresh replica is becoming a voter.
        status.learners.clear();
        status.voters.extend([member(4, 7002)]);
        status.next_voters = [ReplicaId(1), ReplicaId(4)].into();
        assert_eq!(replaced(&status), [2]);
    }
}

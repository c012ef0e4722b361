//! The types that openraft is used with, and conversions between its types and ours.
//!
//! This is standard Raft with one leader per term, so that a log id is (term, index), as in [`LogId`].

use openraft::impls::{BoxedErrorSource, InlineBatch};
use openraft::vote::leader_id_std;
use openraft::{ChangeMembers, RaftTypeConfig};

use crate::bindings::entry::{Body, Entry};
use crate::bindings::responder::ProposalResponder;
use crate::bindings::runtime::SeededRuntime;
use crate::ids::LogId;
use crate::member::Member;

/// openraft's type configuration for a Raft group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Types;

pub(crate) type CommittedLeaderId = leader_id_std::CommittedLeaderId<u64>;
pub(crate) type LeaderId = leader_id_std::LeaderId<u64, u64>;
pub(crate) type RaftLogId = openraft::LogId<CommittedLeaderId>;
pub(crate) type RaftVote = openraft::Vote<LeaderId>;
pub(crate) type Membership = openraft::Membership<u64, Member>;
pub(crate) type StoredMembership = openraft::StoredMembership<CommittedLeaderId, Membership>;
pub(crate) type RaftSnapshotMeta = openraft::SnapshotMeta<CommittedLeaderId, Membership>;

impl RaftTypeConfig for Types {
    type D = Body;
    type R = ();
    type NodeId = u64;
    type Node = Member;
    type Term = u64;
    type LeaderId = LeaderId;
    type Vote = RaftVote;
    type Membership = Membership;
    type MembershipEdit = ChangeMembers<u64, Member>;
    type Payload = Body;
    type Entry = Entry;
    type AsyncRuntime = SeededRuntime;
    type Responder<T>
        = ProposalResponder
    where
        T: Send + 'static;
    type Batch<T>
        = InlineBatch<T>
    where
        T: Send + 'static;
    type ErrorSource = BoxedErrorSource;
}

/// Converts openraft's log id into ours.
pub(crate) fn log_id(id: &RaftLogId) -> LogId {
    LogId { term: id.leader_id.term, index: id.index() }
}

/// Converts our log id into openraft's.
pub(crate) fn raft_log_id(id: LogId) -> RaftLogId {
    RaftLogId::new(CommittedLeaderId::new(id.term), id.index)
}

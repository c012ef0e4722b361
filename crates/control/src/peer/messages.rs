//! The messages that nodes exchange, besides those of Raft groups.

mod compat;
mod fields;
mod proto;

use bytes::Bytes;
use raft::{GroupId, LogId, Member, NodeId, ReplicaId};

use crate::failover::profile::{Candidacy, Profile};
use crate::peer::announced::Announced;
use crate::recovery::state::Recoveries;
use crate::survivors::state::Survivor;
use crate::upgrade::formats::NodeFormats;
pub(crate) use fields::{MARK, Reader, Writer};

/// The identity of a replica: the properties that never change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Identity {
    /// The replica's Raft group.
    pub(crate) group: GroupId,
    /// The id of this replica. It is random, and never used again.
    pub(crate) replica: ReplicaId,
    /// The hash key (seed) for the shard's hash tables. It is the same on all replicas.
    pub(crate) hash_key: [u64; 2],
    /// On the node that bootstraps the group: the group's initial voters. Empty on all other nodes.
    pub(crate) initial_voters: Vec<Member>,
}

/// A request or an announcement between nodes. "You" is the receiving node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Request {
    /// Who are you, and do you have a replica?
    Probe,
    /// An invitation: become this replica of a new group, unless you already have a replica.
    Bootstrap(Identity),
    /// I am in your `initial-members`. Add this fresh replica of mine to your group, or make it a voter if it is
    /// already a member.
    Join { member: Member },
    /// If you lead this metadata group, propose this encoded topology change to it.
    Change(GroupId, Bytes),
    /// My node leads this shard in this term.
    Leads { group: GroupId, term: u64, node: NodeId },
    /// Which cluster do you belong to?
    Hello,
    /// Admit me to this cluster by applying this encoded topology change.
    Admit(GroupId, Bytes),
    /// Transfer the leadership of this group to this replica.
    TransferLeader { group: GroupId, to: ReplicaId },
    /// You lead this metadata group. Does this node belong to its cluster?
    Knows(GroupId, NodeId),
    /// You lead this group. Is this replica a member?
    IsMember(GroupId, ReplicaId),
    /// The complete list of failed nodes, from the leader of the metadata group.
    Failed(FailedNodes),
    /// Join my cluster: ask for admission at this peer address, which is mine.
    InviteToJoin(String),
    /// You lead this group. What is the log index of each node's replica?
    Offsets(GroupId),
    /// This node of the cluster is now at this peer address.
    NodeAddress(GroupId, NodeId, String),
    /// A Raft read index request: up to which index must I apply this group's log to see all writes acknowledged so
    /// far? For the metadata group, the answer is a topology version.
    ReadIndex(GroupId),
    /// Is your replica's log of this group complete, and does your replica lead? The sender is the quarantined
    /// `replica`.
    ReplicaLog { group: GroupId, replica: ReplicaId },
    /// This replica's log may have been truncated, so forget how much of it the replica had acknowledged.
    Truncated { group: GroupId, replica: ReplicaId },
    /// This node is stopping: do not transfer leadership to it.
    Stopping(NodeId),
    /// This node is running again, which cancels an earlier [`Self::Stopping`].
    Running(NodeId),
    /// Sync your log of this group to disk up to this index. Answer with the last index that is on your disk.
    Store { group: GroupId, index: u64 },
    /// Which format versions can you read?
    Formats,
    /// Which client address do you announce for each of your listeners?
    Listeners,
    /// Which process are you? See identity/single_process.rs.
    Process,
    /// Which peer address do you have for this node of the cluster?
    AddressOf(GroupId, NodeId),
    /// I lead this group. These are the log ids that its voters have acknowledged.
    Acknowledged { group: GroupId, voters: Vec<(ReplicaId, LogId)> },
    /// What is the highest log id that this replica of this group has acknowledged, as far as you know?
    LastAcknowledged { group: GroupId, replica: ReplicaId },
    /// You lead this shard. Which version of the function libraries has it applied?
    FunctionsVersion(GroupId),
    /// You lead this shard. Propose these settings to it; see propagation/settings.rs.
    Settings(GroupId, Bytes),
    /// You lead this shard. Import these migrating keys into it; see `shard::KeysImport`.
    Import(GroupId, Bytes),
    /// You lead this shard. What is the minimum size in bytes of the keys in these slots? See migration/precheck.rs.
    SlotBytes(GroupId, String),
    /// You lead this shard. Does it have the capacity for keys of this total size in bytes?
    CheckCapacity(GroupId, u64),
    /// The change feed of this group has a consumer on my node. If an id is given, restart the feed with that id.
    FeedConsumed(GroupId, Bytes),
    /// Which version of the ACL users do you and your proxy-only nodes have?
    UsersVersion,
    /// Which version of the functions has the modules that you and your proxy-only nodes know?
    ModulesVersion,
    /// You lead this shard. Propose these ACL users to it; see propagation/users.rs.
    Users(GroupId, Bytes),
    /// Admit this replica to your group, which has no `initial-members`: see single_shard/join.rs.
    Follow(Member),
    /// What are your failover priority and your client address? Added in message format 3.
    Profile,
    /// An operator wants you to lead this group, regardless of your priority. Added in message format 3.
    Promote(GroupId),
    /// A request that serves a call of the admin API. The frontend defines its content.
    Admin(Bytes),
    /// The long poll of a proxy-only node; see proxy_only/messages.rs. Added in message format 4.
    Watch(Bytes),
    /// A step of a CONFIG command for all nodes; see propagation/shared_settings.rs. Added in message format 5.
    Configure(Bytes),
    /// You lead this shard. Load these scripts into it; see migration/scripts.rs. Added in message format 5.
    LoadScripts(GroupId, Bytes),
    /// Which groups of this cluster were recovered, and which replica of the metadata group does this node have? Added in
    /// message format 5.
    Recoveries(GroupId, NodeId),
    /// Could your replica of this shard lead, and to how many bytes may it grow? Nodes up to version 0.3.0 refuse the request.
    Health(GroupId),
    /// How many more bytes of data can you hold? Nodes up to version 0.3.0 refuse the request.
    FreeMemory,
    /// Would you take writes after a failover? Nodes up to version 0.3.0 refuse the request.
    Candidacy,
    /// In which zone are you, and for which shards can you answer reads? Nodes up to version 0.3.0 refuse the request.
    ReadableShards,
    /// What must my replica apply before it answers reads? Nodes up to version 0.3.0 refuse the request.
    ReadPoint { group: GroupId, replica: ReplicaId, advances_clock: bool },
    /// I am in this group at this client address, and one of its members was at your address. Do you lead another
    /// group, or belong to another history of this cluster? Nodes up to version 0.3.0 refuse the request.
    SecondMaster { group: GroupId, sender: String, leads: bool },
    /// My committed membership of this group has this index; see outdated_sole_voter.rs. Nodes up to version 0.3.0 refuse
    /// the request.
    Membership { group: GroupId, index: u64 },
    /// A question about the check with this id, which needs this version of the digest; see check.rs.
    Check { group: GroupId, id: u64, version: u8, query: shard::CheckQuery },
    /// Which users and shared settings of this group may I have missed? Nodes up to version 0.3.0 refuse the request.
    MissedChanges { group: GroupId, users_version: u64 },
    /// I have data, and a member at your address does not answer. Nodes up to version 0.3.0 refuse the request.
    SeekMember(Survivor),
    /// Have you waited for [`Self::SeekMember`], and got none? Nodes up to version 0.3.0 refuse the request.
    MayBootstrap,
    /// Which of these nodes answer you? Nodes up to version 0.3.0 refuse the request.
    ProbeNodes(Vec<NodeId>),
    /// Has the recovered log of this shard kept this entry? Nodes up to version 0.3.0 refuse the request.
    HasEntry { group: GroupId, entry: LogId },
}

/// The nodes that have failed, according to the leader of the metadata group. All other nodes count as alive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FailedNodes {
    /// The metadata group.
    pub(crate) cluster: GroupId,
    /// The leader's term.
    pub(crate) term: u64,
    pub(crate) failed: Vec<topology::NodeId>,
}

/// The answer to a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Answer {
    /// The node's id, and its group if it has a replica.
    Node { node: NodeId, group: Option<GroupId> },
    /// The request was carried out, or will be. The answer to [`Request::Join`] has the identity of the requesting
    /// node's new replica.
    Accepted(Option<Identity>),
    /// Another node can answer: ask at this peer address.
    AskAt(String),
    /// Ask again in a moment. Encoded as [`Self::AskAt`] with an empty address.
    NotNow,
    /// The request is refused, for this reason.
    Refused(String),
    /// For [`Request::Knows`]: the node is a former member. Encoded as [`Self::Refused`] with a fixed text.
    Removed,
    /// For [`Request::CheckCapacity`]: which resource is too small.
    LacksCapacity(String),
    /// A number whose meaning depends on the request: a log index, a version, a chunk number or a size in bytes.
    Index(u64),
    /// The last log index of each node's replica. For the leader itself, it is the last applied index.
    Offsets(Vec<(NodeId, u64)>),
    /// The answer to [`Request::Hello`]: the node's id, its cluster's metadata group, the number of nodes in that
    /// cluster, and whether that cluster is joining another one.
    Cluster { node: NodeId, cluster: GroupId, nodes: u64, joining: bool },
    /// The state of the node's replica of the requested group. `held` is `None` if the node has no such replica; then
    /// no replica that it held before will vote again. `is_empty` means that the node has no replica of any group.
    ReplicaLog { node: NodeId, held: Option<ReplicaLog>, is_empty: bool },
    /// The format versions that the node can read, and whether it has `hold-formats` set.
    Formats(NodeFormats),
    /// The client addresses that the node announces, keyed by listener name.
    Listeners(Announced),
    /// The node's id, and the random number that identifies its process.
    Process { node: NodeId, run: u64 },
    /// The highest log id that the replica has acknowledged; `None` if it is unknown.
    Acknowledged(Option<LogId>),
    /// For [`Request::Candidacy`].
    Candidacy(Candidacy),
    /// For [`Request::ReadableShards`].
    ReadableShards { zone: String, groups: Vec<GroupId> },
    /// For [`Request::ReadPoint`].
    ReadPoint(shard::ReadPoint),
    /// For [`Request::ProbeNodes`].
    ReachedNodes(Vec<NodeId>),
    /// For [`Request::Profile`].
    Profile(Profile),
    /// For [`Request::Admin`].
    Admin(Bytes),
    /// For [`Request::Watch`].
    Report(Bytes),
    /// For [`Request::Configure`].
    Configured(Bytes),
    /// For [`Request::Recoveries`].
    Recoveries(Recoveries),
    /// For [`Request::Check`].
    Check(shard::CheckReply),
    /// For [`Request::SecondMaster`] and [`Request::SeekMember`]: the node has other data at this client address.
    SecondMaster { address: String, serves: bool },
    /// For [`Request::Health`].
    Health {
        capacity_bytes: u64,
        data_bytes: u64,
        load_bytes_max: Option<u64>,
        quota: Option<shard::WriteQuota>,
        report: shard::VoterReport,
    },
    /// For [`Request::MissedChanges`]. The users, if they are newer, have their version and their stored form.
    MissedChanges { users: Option<(u64, Vec<u8>)>, settings: Vec<config::SharedValue> },
}

/// The state of a node's replica, as reported to a quarantined replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ReplicaLog {
    pub(crate) replica: ReplicaId,
    pub(crate) state: LogState,
    /// Whether the requesting replica is a voter, as far as the answering replica knows.
    pub(crate) counts_on_asker: bool,
}

/// Whether a log has everything that its replica acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LogState {
    /// The log is complete, and the replica participates in its group. `leads` is true if a majority has just confirmed
    /// this replica as the leader.
    Complete { leads: bool },
    /// The log may be truncated, and the replica is quarantined. `last` is the end of the log.
    PossiblyTruncated { last: Option<LogId> },
}

#[cfg(test)]
mod tests;

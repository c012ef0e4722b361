//! Why a change is refused.

use std::fmt;

use slot::Slot;

use crate::{Group, NodeId};

/// Why a change was refused. Nothing has changed. `Display` is for logs; the protocol adapters have their own texts for
/// clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The slot is already assigned to a shard.
    SlotBusy(Slot),
    /// The slot is not assigned to any shard.
    SlotUnassigned(Slot),
    /// The slot belongs to another node.
    SlotOfAnother(Slot),
    /// The slot is unassigned, but another shard still has keys in it.
    SlotHasKeys(Slot),
    /// There is no such node.
    UnknownNode(NodeId),
    /// There is no such shard.
    UnknownShard,
    /// The group has no replica with this id, or no replica on this node.
    UnknownReplica,
    /// The node leads a shard with slots, or its shard has slots or keys that would be lost.
    OwnsSlots,
    /// The node's shard is the home of other nodes, which must get another home first.
    HasReplicas,
    /// The node serves slots.
    LeadsSlots,
    /// The node's home shard has slots, and is the home of no other node.
    LastHome,
    /// This Raft group would lose its majority without the node.
    Majority(Group),
    /// The node is the only one of its cluster.
    OnlyNode,
    /// Only this many other nodes would be left, too few for the replication factor.
    TooFewNodes(usize),
    /// The change is allowed only in a single-node cluster.
    NotAlone,
    /// The node's config epoch is set already.
    EpochIsSet,
    /// This cluster is in the process of joining another cluster.
    Joining,
    /// This cluster has joined another cluster, so its topology can no longer change.
    Retired,
    /// The change is about another cluster than the one being joined.
    OtherCluster,
    /// The joining node has this slot, but a shard of this cluster already owns it or has keys in it.
    SlotsOverlap(Slot),
    /// The joining node or its shard is already a member, with other ids.
    AlreadyMember,
    /// The joining cluster was admitted before, and its node has since been removed (CLUSTER FORGET).
    Forgotten,
    /// The node still holds a replica of the shard that must be removed first.
    ReplicaLeaving,
    /// The node already holds a replica of the shard.
    NodeTaken,
    /// A replica that is visible to clients can be removed only together with its node.
    NotHidden,
    /// An id that must be new is already in use.
    IdTaken,
    /// The value is out of range.
    OutOfRange,
    /// The cluster already has the maximum of [`NODES_MAX`](crate::NODES_MAX) nodes.
    TooManyNodes,
    /// The change is based on outdated function libraries. Holds their current version. The caller should read them and
    /// try again.
    FunctionsChanged(u64),
    /// The function libraries have more than [`FUNCTIONS_BYTES_MAX`](crate::FUNCTIONS_BYTES_MAX) bytes.
    FunctionsTooLarge,
    /// The slot is migrating to another shard.
    SlotMigrating(Slot),
    /// The operation with this id conflicts with the change, and has to end first.
    OperationRuns(crate::MigrationId),
    /// Too many migrations are not over yet.
    TooManyMigrations,
    /// The change is based on outdated ACL users. Holds their current version. The caller should read them and try
    /// again.
    UsersChanged(u64),
    /// The users have more than [`USERS_BYTES_MAX`](crate::USERS_BYTES_MAX) bytes.
    UsersTooLarge,
    /// Some node could not read the change, because its binary is too old, or `hold-formats` is set. The proposing node
    /// returns this refusal, because the topology does not know which formats the nodes can read.
    Unreadable,
    /// This node has not reported which formats it reads, and the change needs a newer format. The proposing node
    /// returns this refusal.
    FormatsUnknown(NodeId),
    /// Another recovery has already begun this generation of the group.
    AlreadyRecovered,
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = match self {
            Self::SlotBusy(slot) => return write!(f, "slot {slot} has an owner"),
            Self::SlotUnassigned(slot) => return write!(f, "slot {slot} has no owner"),
            Self::SlotOfAnother(slot) => return write!(f, "slot {slot} is another node's"),
            Self::SlotHasKeys(slot) => return write!(f, "another shard holds keys of slot {slot}"),
            Self::SlotMigrating(slot) => return write!(f, "slot {slot} is being moved"),
            Self::SlotsOverlap(slot) => return write!(f, "both clusters have slot {slot}"),
            Self::TooFewNodes(left) => return write!(f, "only {left} other nodes are left"),
            Self::OperationRuns(id) => return write!(f, "operation {id} is running"),
            Self::UnknownNode(node) => return write!(f, "no node {node}"),
            Self::FormatsUnknown(node) => {
                return write!(
                    f,
                    "node {node} does not answer, so its version is unknown and may not know this change: start the \
                     node, or replace or remove it once it has been silent for cluster-node-timeout"
                );
            }
            Self::FunctionsChanged(version) => {
                return write!(f, "the functions have changed: they have version {version}");
            }
            Self::UsersChanged(version) => return write!(f, "the users have changed: they have version {version}"),
            Self::Majority(Group::Meta) => "the meta group would lose its majority",
            Self::Majority(Group::Shard(shard)) => return write!(f, "shard {shard:?} would lose its majority"),
            Self::UnknownShard => "no such shard",
            Self::UnknownReplica => "no such replica",
            Self::OwnsSlots => "the node owns slots or keys",
            Self::HasReplicas => "the node's shard is home to other nodes",
            Self::LeadsSlots => "the node serves slots",
            Self::LastHome => "the node is the only home of a shard with slots",
            Self::OnlyNode => "the node is the only one",
            Self::NotAlone => "the node is not alone",
            Self::EpochIsSet => "the config epoch is set already",
            Self::Joining => "the cluster is joining another",
            Self::Retired => "the cluster was joined to another",
            Self::OtherCluster => "another cluster is being joined",
            Self::AlreadyMember => "the joiner is a member already",
            Self::Forgotten => "the joiner was forgotten",
            Self::ReplicaLeaving => "a replica is still to be removed from the node",
            Self::NodeTaken => "the node holds a replica of the shard already",
            Self::NotHidden => "the replica is visible",
            Self::IdTaken => "the id is in use",
            Self::OutOfRange => "the value is out of range",
            Self::TooManyNodes => "a cluster has at most 1000 nodes",
            Self::FunctionsTooLarge => "the functions have more than 64 MiB",
            Self::TooManyMigrations => "too many slots are being moved",
            Self::UsersTooLarge => "the users have more than 16 MiB",
            Self::AlreadyRecovered => "the group was recovered in the meantime",
            Self::Unreadable => {
                "all nodes must run a version that knows this change, without hold-formats; start those that are down"
            }
        };
        f.write_str(text)
    }
}

impl std::error::Error for Refusal {}

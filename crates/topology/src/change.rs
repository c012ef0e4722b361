//! [`Change`]: the commands of the topology's state machine.

mod codec;

pub use codec::{DecodeError, batch_format, decode_batch, encode_batch};
pub(crate) use codec::{
    put_endpoint, put_replica, put_side, read_endpoint, read_replica, read_side, read_state, state_number,
};

use std::sync::Arc;

use slot::SlotSet;

use crate::{
    ClusterId, Endpoint, Group, MigrationId, MigrationResult, NewMigration, NodeId, OperationKind, OperationState,
    ReplicaId, ShardId, Standing,
};

/// One change of the topology. [`Refusal`](crate::Refusal) lists the reasons for refusing one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Assigns unowned slots to a node's home shard (CLUSTER ADDSLOTS). If that shard is currently giving up some of
    /// the slots, it keeps them.
    AddSlots {
        /// The node whose home shard gets the slots.
        node: NodeId,
        /// The slots.
        slots: SlotSet,
    },
    /// Removes slots from a node's home shard and from the shards that the node leads (CLUSTER DELSLOTS). The slots
    /// become `Closing`, and are unowned after [`Change::SlotsClosed`].
    DelSlots {
        /// The node.
        node: NodeId,
        /// The slots.
        slots: SlotSet,
    },
    /// Takes all slots from the shards that a node leads, as [`Change::DelSlots`] does. Changes nothing if the node
    /// leads no shard.
    FlushSlots {
        /// The node.
        node: NodeId,
    },
    /// Confirms that a shard has stopped serving the slots that it was giving up. The shard's leader proposes this once
    /// its log has applied a fence with a version >= `number`.
    SlotsClosed {
        /// The shard.
        shard: ShardId,
        /// The [`Closing::number`](crate::Closing::number) that identifies the slots. An unknown number changes
        /// nothing.
        number: u64,
        /// The closed slots in which the shard still has keys.
        kept: SlotSet,
    },
    /// Confirms that a shard has no more keys in these slots, which it no longer owns. The shard's leader proposes
    /// this.
    KeysGone {
        /// The shard.
        shard: ShardId,
        /// The slots. Slots that are not in [`Shard::kept`](crate::Shard::kept) are ignored.
        slots: SlotSet,
    },
    /// Sets a node's config epoch. The node must be the only one in its cluster, and its epoch must still be 0.
    SetConfigEpoch {
        /// The node.
        node: NodeId,
        /// The epoch, which should be positive.
        epoch: u64,
    },
    /// Raises the config epoch of the node's shard above all others, unless it is the highest already.
    BumpEpoch {
        /// The node.
        node: NodeId,
    },
    /// Records a node's new addresses or names.
    NodeChanged {
        /// The node.
        node: NodeId,
        /// The complete new endpoint.
        endpoint: Endpoint,
    },
    /// Records the new leader of a shard. Ignored if a leader with the same or a newer term is known.
    LeaderChanged {
        /// The shard.
        shard: ShardId,
        /// The leader's term.
        term: u64,
        /// The node that holds the leading replica.
        node: NodeId,
    },
    /// Makes a shard the home of a node (CLUSTER REPLICATE). If the node's old home shard is the home of no other node,
    /// that shard must have no slots or keys, and is removed from the topology.
    Replicate {
        /// The node.
        node: NodeId,
        /// The node's new home shard.
        shard: ShardId,
        /// The id for the node's new replica. Not used if the node already has a replica of the shard.
        replica: ReplicaId,
    },
    /// Adds a replica to a shard.
    Place {
        /// The shard.
        shard: ShardId,
        /// The node that will host the replica.
        node: NodeId,
        /// The id of the replica.
        replica: ReplicaId,
        /// Whether the replica is hidden from clients. False only on a node whose home is this shard.
        hidden: bool,
        /// The desired Raft role of the replica.
        wanted: Standing,
    },
    /// Sets the desired Raft role of a replica. [`Standing::Absent`] removes the replica, which is possible only for
    /// replicas that are hidden from clients.
    Want {
        /// The group.
        group: Group,
        /// The replica.
        replica: ReplicaId,
        /// The desired Raft role of the replica.
        wanted: Standing,
    },
    /// Replaces a replica that has lost acknowledged entries, at the request of its node. The old replica is removed,
    /// and the fresh one gets the same desired Raft role.
    Renew {
        /// The shard.
        shard: ShardId,
        /// The replica that is no longer used.
        old: ReplicaId,
        /// The id of the fresh replica.
        replica: ReplicaId,
    },
    /// Confirms a Raft group's current membership. The group's leader proposes this. A replica that is neither desired
    /// nor a member is removed from the topology.
    MembershipDone {
        /// The group.
        group: Group,
        /// The log index of this membership. Ignored if a newer one was confirmed.
        at: u64,
        /// The voters.
        voters: Vec<ReplicaId>,
        /// The learners.
        learners: Vec<ReplicaId>,
    },
    /// Records that this single-node cluster begins to join another cluster. Nothing else may change until the join has
    /// succeeded or failed.
    Joining {
        /// The cluster to join.
        cluster: ClusterId,
    },
    /// Undoes [`Change::Joining`], because the other cluster has refused the join.
    UndoJoining {
        /// The cluster that refused.
        cluster: ClusterId,
    },
    /// Records that the other cluster has admitted this node with its shard and slots. This topology never changes
    /// again.
    Joined {
        /// The cluster that admitted this one.
        cluster: ClusterId,
    },
    /// Admits a single-node cluster into this cluster.
    Join(Box<Joiner>),
    /// Removes a node. Ignored if it was removed recently.
    Forget {
        /// The node.
        node: NodeId,
    },
    /// Changes a setting of the cluster.
    Set(Setting),
    /// Replaces the function libraries of the cluster. Refused with
    /// [`Refusal::FunctionsChanged`](crate::Refusal::FunctionsChanged) if another client has changed them in the
    /// meantime.
    SetFunctions {
        /// The new version of the libraries: the current one plus 1.
        version: u64,
        /// All libraries, as in [`Functions::payload`](crate::Functions::payload).
        payload: Arc<[u8]>,
    },
    /// Begins a migration of slots from one shard to another.
    BeginMigration(Box<NewMigration>),
    /// Hands off slots to another shard, as SETSLOT NODE does. The slots migrate together with other slots that wait
    /// for the same source and target. Ignored if repeated.
    HandOffSlots(Box<NewMigration>),
    /// Starts a manual migration that has been collecting slots from SETSLOT NODE. The leader of the source shard
    /// proposes this.
    StartMigration(MigrationId),
    /// Ends a migration. Ignored if it has ended already.
    EndMigration {
        /// The migration.
        id: MigrationId,
        /// How it ends.
        ending: MigrationResult,
        /// The time, in ms since 1970.
        at_ms: u64,
    },
    /// Confirms that a shard's log has applied the outcomes of these migrations. The shard's leader proposes this.
    MigrationsSettled {
        /// The shard.
        shard: ShardId,
        /// The numbers of the migrations. Unknown ones are ignored.
        numbers: Vec<u64>,
    },
    /// Begins an [`Operation`](crate::Operation).
    BeginOperation {
        /// The id of the operation.
        id: MigrationId,
        /// The kind of operation.
        kind: OperationKind,
        /// The node to drain, or the node that runs the backup or import. For a rebalance, the node that received the
        /// request.
        node: NodeId,
        /// Whether to drain the node even if too few other nodes remain for the replication factor.
        force: bool,
        /// The time, in ms since 1970.
        at_ms: u64,
    },
    /// Ends an operation, or reports the progress of a backup or import. Ignored if the operation is over.
    UpdateOperation {
        /// The operation.
        id: MigrationId,
        /// The operation's new state.
        state: OperationState,
        /// For a backup or import: the node that now runs it.
        node: NodeId,
        /// The operation's progress message, or the reason for its failure.
        note: String,
        /// The time, in ms since 1970.
        at_ms: u64,
    },
    /// Replaces the ACL users of the cluster. Refused with [`Refusal::UsersChanged`](crate::Refusal::UsersChanged) if
    /// another client has changed them in the meantime.
    SetUsers {
        /// The new version of the users: the current one plus 1.
        version: u64,
        /// All users, as in [`Users::payload`](crate::Users::payload).
        payload: Arc<[u8]>,
    },
    /// Sets the machine that a node runs on.
    SetHost {
        /// The node.
        node: NodeId,
        /// The name of the machine; empty for none.
        host: String,
    },
    /// Continues a group that has lost its majority from the copy on one node; see [`Recovery`](crate::Recovery).
    Recover {
        /// The group.
        group: Group,
        /// The new generation of the group. It must be higher than the current one.
        generation: u64,
        /// The node whose copy continues. If it has none, the group restarts empty.
        node: NodeId,
        /// The new id of that copy.
        replica: ReplicaId,
    },
}

/// Describes a single-node cluster that asks to join another cluster; see
/// [`Topology::joiner`](crate::Topology::joiner).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Joiner {
    /// The id of the joining cluster. A node never joins twice with the same cluster id.
    pub cluster: ClusterId,
    /// The joining cluster's topology version. The admitting cluster continues with a higher one, so that the versions
    /// of fences keep rising.
    pub version: u64,
    /// The joining cluster's current epoch.
    pub current_epoch: u64,
    /// The joining cluster's only node.
    pub node: NodeId,
    /// The node's addresses and names.
    pub endpoint: Endpoint,
    /// The id for the node's new replica in the admitting cluster's metadata group.
    pub meta_replica: ReplicaId,
    /// The joining cluster's only shard.
    pub shard: ShardId,
    /// The only replica of the joining shard.
    pub replica: ReplicaId,
    /// The config epoch of the joining shard.
    pub config_epoch: u64,
    /// The term in which the node leads the joining shard.
    pub term: u64,
    /// The slots that the joining shard owns.
    pub slots: SlotSet,
    /// Slots that the joining shard does not own but still has keys in.
    pub kept: SlotSet,
    /// The version of the joining cluster's function libraries. The admitting cluster's libraries replace them.
    pub functions_version: u64,
}

/// A setting of the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Setting {
    /// `cluster-replication-factor`: how many voters a shard with slots has. Odd, 1 to 9.
    ReplicationFactor(u8),
    /// `cluster-voter-replace-after-ms`: how long a voter's node must be silent before the voter is replaced. At least
    /// 1 s.
    VoterReplaceAfterMs(u64),
}

/// The result of a change that was not refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The topology has a new version.
    Changed,
    /// Nothing has changed, because the change was made before or is outdated.
    Unchanged,
    /// [`Change::BumpEpoch`]: the shard has this new config epoch.
    Bumped(u64),
    /// [`Change::BumpEpoch`]: the shard keeps this config epoch, because it already was the highest.
    Still(u64),
}

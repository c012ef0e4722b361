//! [`Topology`]: the replicated state that all nodes of a cluster have agreed on.

mod apply;
mod fences;
mod functions;
mod join;
mod members;
mod migrations;
mod operations;
#[cfg(test)]
mod properties;
mod recovery;
#[cfg(test)]
mod released;
mod slots;
mod snapshot;
#[cfg(test)]
mod tests;
mod users;

pub use fences::{LoggedSlots, MissedMoves};
pub use functions::{FUNCTIONS_BYTES_MAX, Functions};
pub use join::Meeting;
pub use recovery::{Recovery, first_term, generation_of};
pub use users::{USERS_BYTES_MAX, Users};

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use slot::{SLOT_COUNT, Slot, SlotSet};

use crate::{
    Change, ClusterId, Endpoint, Group, Leader, Node, NodeId, Operation, Outcome, Refusal, Replica, ReplicaId, Shard,
    ShardId, Standing,
};

/// The most nodes of a cluster.
pub const NODES_MAX: usize = 1000;

/// How many removed nodes (CLUSTER FORGET) are remembered.
const FORGOTTEN_MAX: usize = 64;

/// The default of `cluster-replication-factor`: how many voters a shard with slots has.
const REPLICATION_FACTOR: u8 = 3;

/// The default of `cluster-voter-replace-after-ms`.
const VOTER_REPLACE_AFTER_MS: u64 = 60_000;

/// The ids and the endpoint with which a new node creates its single-node cluster.
#[derive(Clone, Debug)]
pub struct InitialNode {
    /// The id of the cluster, which is also that of its metadata group.
    pub cluster: ClusterId,
    /// The node.
    pub node: NodeId,
    /// The node's addresses and names.
    pub endpoint: Endpoint,
    /// The node's replica of the metadata group.
    pub meta_replica: ReplicaId,
    /// The node's shard.
    pub shard: ShardId,
    /// The node's replica of its shard.
    pub replica: ReplicaId,
}

/// A node that was removed from the cluster (CLUSTER FORGET), and the id of the single-node cluster that it had joined
/// from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Forgotten {
    node: NodeId,
    joined_from: ClusterId,
}

/// Whether this topology can still change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// The topology accepts changes.
    Active,
    /// This cluster is asking the given cluster for admission. The topology accepts no other change in the meantime.
    Joining(ClusterId),
    /// The given cluster has admitted this one. The topology never changes again.
    Retired(ClusterId),
}

/// The topology of a cluster. Two topologies that have applied the same changes are equal, and are encoded to the same
/// bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topology {
    cluster: ClusterId,
    version: u64,
    shape_version: u64,
    current_epoch: u64,
    replication_factor: u8,
    voter_replace_after_ms: u64,
    phase: Phase,
    nodes: BTreeMap<NodeId, Node>,
    shards: BTreeMap<ShardId, Shard>,
    /// The replicas of the metadata group, sorted by id.
    meta: Vec<Replica>,
    meta_confirmed_at: u64,
    /// The recently removed nodes, the newest last.
    forgotten: VecDeque<Forgotten>,
    functions: Functions,
    migrations: migrations::Migrations,
    operations: Vec<Arc<Operation>>,
    users: Users,
    recoveries: BTreeMap<Group, Recovery>,
}

impl Topology {
    /// Creates the topology of a new node: a single-node cluster with one shard and no slots. The node is the only
    /// voter of that shard and of the metadata group.
    pub fn single(first: InitialNode) -> Self {
        let voter = |id| Replica { id, node: first.node, hidden: false, is: Standing::Voter, wanted: Standing::Voter };
        let shard = Shard {
            config_epoch: 0,
            slots: SlotSet::new(),
            slots_version: 0,
            closing: Vec::new(),
            kept: SlotSet::new(),
            leader: Some(Leader { term: 0, node: first.node }),
            replicas: vec![voter(first.replica)],
            confirmed_at: 0,
        };
        let node =
            Node { endpoint: first.endpoint, home: first.shard, joined_from: first.cluster, host: String::new() };
        Self {
            cluster: first.cluster,
            version: 0,
            shape_version: 0,
            current_epoch: 0,
            replication_factor: REPLICATION_FACTOR,
            voter_replace_after_ms: VOTER_REPLACE_AFTER_MS,
            phase: Phase::Active,
            nodes: BTreeMap::from([(first.node, node)]),
            shards: BTreeMap::from([(first.shard, shard)]),
            meta: vec![voter(first.meta_replica)],
            meta_confirmed_at: 0,
            forgotten: VecDeque::new(),
            functions: Functions::default(),
            migrations: migrations::Migrations::default(),
            operations: Vec::new(),
            users: Users::default(),
            recoveries: BTreeMap::new(),
        }
    }

    /// The id of the cluster.
    pub const fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// The topology version. It rises with every change, and may skip numbers.
    pub const fn version(&self) -> u64 {
        self.version
    }

    /// The version at which the cluster's *shape* last changed. The shape consists of the nodes, their home shards, the
    /// replication factor, and which shards have slots or keys. Replica placement waits until the shape is stable.
    /// Changes of leaders and Raft members do not count, nor do slots that move between shards that have other slots.
    pub const fn shape_version(&self) -> u64 {
        self.shape_version
    }

    /// The current epoch of Redis Cluster. No config epoch is higher.
    pub const fn current_epoch(&self) -> u64 {
        self.current_epoch
    }

    /// How many voters a shard with slots should have. Odd.
    pub const fn replication_factor(&self) -> u8 {
        self.replication_factor
    }

    /// How many ms a voter's node must be silent before the voter is replaced.
    pub const fn voter_replace_after_ms(&self) -> u64 {
        self.voter_replace_after_ms
    }

    /// Whether this cluster is active, is joining another cluster, or has joined one.
    pub const fn phase(&self) -> Phase {
        self.phase
    }

    /// The nodes, by id. Never empty.
    pub const fn nodes(&self) -> &BTreeMap<NodeId, Node> {
        &self.nodes
    }

    /// Looks up a node by its id.
    pub fn node(&self, node: NodeId) -> Option<&Node> {
        self.nodes.get(&node)
    }

    /// Whether this node was a member, and is among the last ones that the cluster has forgotten.
    pub fn has_forgotten(&self, node: NodeId) -> bool {
        !self.nodes.contains_key(&node) && self.forgotten.iter().any(|forgotten| forgotten.node == node)
    }

    /// The shards, by id.
    pub const fn shards(&self) -> &BTreeMap<ShardId, Shard> {
        &self.shards
    }

    /// Looks up a shard by its id.
    pub fn shard(&self, shard: ShardId) -> Option<&Shard> {
        self.shards.get(&shard)
    }

    /// How many shards the fullest node of this shard holds. Shards without slots and keys do not count.
    pub fn shards_per_node_max(&self, shard: ShardId) -> usize {
        let count_on = |node: NodeId| {
            let has_replica = |other: &Shard| other.replicas.iter().any(|replica| replica.node == node);
            self.shards.values().filter(|other| !other.is_vacant() && has_replica(other)).count()
        };
        self.shard(shard).into_iter().flat_map(|found| &found.replicas).map(|of| count_on(of.node)).max().unwrap_or(0)
    }

    /// The replicas of the metadata group, sorted by id.
    pub fn meta(&self) -> &[Replica] {
        &self.meta
    }

    /// The replicas of a group, sorted by id; none for an unknown shard.
    pub fn replicas(&self, group: Group) -> &[Replica] {
        match group {
            Group::Meta => &self.meta,
            Group::Shard(shard) => self.shards.get(&shard).map_or(&[], |shard| &shard.replicas),
        }
    }

    /// The shard that owns a slot, even if the shard is giving the slot up.
    pub fn owner(&self, slot: Slot) -> Option<ShardId> {
        self.shards.iter().find(|(_, shard)| shard.slots.contains(slot)).map(|(&id, _)| id)
    }

    /// The nodes whose home is this shard, in order.
    pub fn homes(&self, shard: ShardId) -> impl Iterator<Item = NodeId> + '_ {
        self.nodes.iter().filter(move |(_, node)| node.home == shard).map(|(&id, _)| id)
    }

    /// The replicas that a node should host or still hosts, each with its Raft group. A node deletes every replica that
    /// is not listed here, so it deletes an old replica before it opens the replacement.
    pub fn held_by(&self, node: NodeId) -> impl Iterator<Item = (Group, &Replica)> {
        let of_shards =
            self.shards.iter().filter_map(move |(&id, shard)| Some((Group::Shard(id), shard.replica_on(node)?)));
        let of_meta = self.meta.iter().map(|replica| (Group::Meta, replica));
        of_meta.filter(move |(_, replica)| replica.node == node).chain(of_shards)
    }

    /// Whether the cluster is fully formed: every slot is assigned, and every node's home shard has slots or is
    /// receiving some. While a cluster is being formed, slots are unassigned, or a future replica is still a master
    /// without slots.
    pub fn is_complete(&self) -> bool {
        let assigned: usize = self.shards.values().map(|shard| shard.slots.len()).sum();
        assigned == usize::from(SLOT_COUNT) && self.shards.keys().all(|&shard| self.is_in_use(shard))
    }

    /// How many shards with slots have fewer voters than the replication factor. A voter does not count if it is about
    /// to be removed (as after CLUSTER FORGET), or if `participates` returns false for it.
    pub fn underreplicated_shards(&self, participates: impl Fn(ShardId, &Replica) -> bool) -> usize {
        let factor = usize::from(self.replication_factor);
        let lacks_one = |(id, shard): &(&ShardId, &Shard)| {
            let voters = shard.replicas.iter().filter(|replica| replica.stays_voter() && participates(**id, replica));
            !shard.slots.is_empty() && voters.count() < factor
        };
        self.shards.iter().filter(lacks_one).count()
    }

    /// Applies one change to the topology.
    ///
    /// # Errors
    ///
    /// [`Refusal`] if the change is not allowed. The topology is then unchanged.
    pub fn apply(&mut self, change: &Change) -> Result<Outcome, Refusal> {
        let outcome = self.change(change);
        debug_assert_eq!(self.check(), Ok(()), "after {change:?}");
        outcome
    }

    /// Applies the changes of one command atomically: all of them, or none.
    ///
    /// # Errors
    ///
    /// The [`Refusal`] of the first change that fails when the changes are applied in order. The topology is then
    /// unchanged.
    pub fn apply_all(&mut self, changes: &[Change]) -> Result<Vec<Outcome>, Refusal> {
        if let [change] = changes {
            return self.apply(change).map(|outcome| vec![outcome]);
        }
        let mut next = self.clone();
        let outcomes = changes.iter().map(|change| next.apply(change)).collect::<Result<_, _>>()?;
        *self = next;
        Ok(outcomes)
    }

    /// Applies the commands of one log entry in order. A refused command does not stop the following ones, as in EXEC.
    pub fn apply_batch(&mut self, commands: &[Vec<Change>]) -> Vec<Result<Vec<Outcome>, Refusal>> {
        commands.iter().map(|changes| self.apply_all(changes)).collect()
    }

    /// A hash of the whole state, to compare replicas. Not secure against forgery.
    pub fn digest(&self) -> u64 {
        // FNV-1a, 64 bits.
        let hash = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3);
        self.encode().iter().fold(0xcbf2_9ce4_8422_2325, hash)
    }

    fn group_mut(&mut self, group: Group) -> Result<(&mut Vec<Replica>, &mut u64), Refusal> {
        match group {
            Group::Meta => Ok((&mut self.meta, &mut self.meta_confirmed_at)),
            Group::Shard(shard) => {
                let shard = self.shards.get_mut(&shard).ok_or(Refusal::UnknownShard)?;
                Ok((&mut shard.replicas, &mut shard.confirmed_at))
            }
        }
    }

    /// Checks the invariants. Returns the first one that is violated.
    pub(crate) fn check(&self) -> Result<(), &'static str> {
        let ensure = |holds: bool, what| if holds { Ok(()) } else { Err(what) };
        ensure(!self.nodes.is_empty() && self.nodes.len() <= NODES_MAX, "nodes are 1 to NODES_MAX")?;
        ensure(self.forgotten.len() <= FORGOTTEN_MAX, "forgotten nodes are few")?;
        ensure(self.functions.payload.len() <= FUNCTIONS_BYTES_MAX, "functions are bounded")?;
        ensure(self.functions.version > 0 || self.functions.payload.is_empty(), "functions have a version")?;
        ensure(self.users.payload.len() <= USERS_BYTES_MAX, "users are bounded")?;
        ensure(self.users.version > 0 || self.users.payload.is_empty(), "users have a version")?;
        ensure(self.nodes.values().all(|node| self.shards.contains_key(&node.home)), "every node has a home")?;
        ensure(self.nodes.values().all(Node::is_bounded), "endpoints and hosts are bounded")?;
        let mut owned = SlotSet::new();
        for (&id, shard) in &self.shards {
            ensure(!owned.overlaps(&shard.slots), "a slot has at most one owner")?;
            owned.union_with(&shard.slots);
            ensure(!shard.slots.overlaps(&shard.kept), "what is kept is not owned")?;
            ensure(shard.slots_version <= self.version, "no fence is newer than the topology")?;
            ensure(shard.config_epoch <= self.current_epoch, "no config epoch is above the current one")?;
            ensure(self.homes(id).next().is_some(), "every shard is somebody's home")?;
            let mut closing = SlotSet::new();
            for part in &shard.closing {
                ensure(!part.slots.is_empty(), "a closing has slots")?;
                ensure(shard.slots.contains_all(&part.slots), "what is closing is still owned")?;
                ensure(!closing.overlaps(&part.slots), "a slot is closing once")?;
                closing.union_with(&part.slots);
            }
            let leader = shard.leader.map(|leader| leader.node);
            ensure(leader.is_none_or(|node| self.nodes.contains_key(&node)), "a leader is a node")?;
            self.check_replicas(&shard.replicas)?;
            for node in self.homes(id) {
                let seen = shard.replica_on(node).is_some_and(|replica| !replica.hidden);
                ensure(seen, "a node holds a visible replica of its home")?;
            }
            let astray = |replica: &&Replica| {
                !replica.hidden
                    && replica.wanted != Standing::Absent
                    && self.nodes.get(&replica.node).is_none_or(|node| node.home != id)
            };
            ensure(!shard.replicas.iter().any(|replica| astray(&replica)), "what is visible is at home")?;
        }
        let is_past = |recovery: &Recovery| recovery.generation > 0 && recovery.version <= self.version;
        ensure(
            self.recoveries.values().all(is_past),
            "a recovery has a generation, and is not newer than the topology",
        )?;
        self.check_migrations()?;
        self.check_operations()?;
        self.check_replicas(&self.meta)
    }

    fn check_replicas(&self, replicas: &[Replica]) -> Result<(), &'static str> {
        let ensure = |holds: bool, what| if holds { Ok(()) } else { Err(what) };
        ensure(
            replicas.windows(2).all(|pair| pair[0].id < pair[1].id),
            "replicas are sorted and have ids of their own",
        )?;
        for (index, replica) in replicas.iter().enumerate() {
            let stays = |replica: &Replica| replica.wanted != Standing::Absent;
            let on_same =
                replicas[index + 1..].iter().any(|other| other.node == replica.node && stays(other) && stays(replica));
            ensure(!on_same, "no two replicas of a group that stay are on one node")?;
            let gone = replica.wanted == Standing::Absent;
            ensure(gone || self.nodes.contains_key(&replica.node), "a wanted replica is on a node")?;
            ensure(!gone || replica.is != Standing::Absent, "what is gone is dropped")?;
        }
        Ok(())
    }
}

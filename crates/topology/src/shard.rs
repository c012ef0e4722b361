//! A shard: slots, and the replicas that hold their keys.

use slot::{Slot, SlotSet};

use crate::{Group, NodeId, Replica, ReplicaId, Standing};

/// The leader of a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leader {
    /// The term in which the leader was elected. Of two leaders, the one with the higher term is the current one.
    pub term: u64,
    /// The node that holds the leading replica.
    pub node: NodeId,
}

/// Slots that a shard is giving up. They belong to the shard until its own log records that it has stopped serving
/// them. No other shard can get them before that.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Closing {
    /// The topology version at which the shard began to give up the slots. It identifies this `Closing`. Only a
    /// [`Fence`] with at least this version closes the slots.
    pub number: u64,
    /// The slots that are given up, except those that were assigned to the shard again in the meantime.
    pub slots: SlotSet,
}

/// The slots that a shard may serve as of a topology version. The shard keeps the newest fence in its own log, and
/// ignores one with a lower version. So an old leader with an old topology cannot open a slot again (see the crate
/// documentation).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fence {
    /// The topology version at which the shard's slots changed last.
    pub version: u64,
    /// The shard's slots, except those that it is giving up.
    pub slots: SlotSet,
}

/// A set of slots and the replicas that hold their keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shard {
    /// The shard's Redis Cluster config epoch. It rises with every change of leader or of slot ownership.
    pub config_epoch: u64,
    /// All slots that the shard owns, including those that it is giving up.
    pub slots: SlotSet,
    /// The topology version at which `slots` or `closing` last changed.
    pub slots_version: u64,
    /// The slots that the shard is giving up, ordered by [`Closing::number`].
    pub closing: Vec<Closing>,
    /// Slots that the shard no longer owns but still has keys in. No other shard can get these slots.
    pub kept: SlotSet,
    /// The shard's last known leader; `None` if that node was removed from the cluster.
    pub leader: Option<Leader>,
    /// The shard's replicas, sorted by id.
    pub replicas: Vec<Replica>,
    /// The log index of the Raft membership that the shard's leader last confirmed.
    pub confirmed_at: u64,
}

impl Shard {
    /// Builds the fence that the shard's log should contain: the slots that it may serve, and their version.
    pub fn fence(&self) -> Fence {
        Fence { version: self.slots_version, slots: self.open_slots() }
    }

    /// The nodes whose voters are being replaced.
    pub fn demoted(&self) -> impl Iterator<Item = NodeId> + '_ {
        let is_demoted = |replica: &&Replica| replica.is == Standing::Voter && replica.wanted != Standing::Voter;
        self.replicas.iter().filter(is_demoted).map(|replica| replica.node)
    }

    /// The slots that the shard owns and is not giving up.
    pub fn open_slots(&self) -> SlotSet {
        let mut open = self.slots.clone();
        self.closing.iter().for_each(|closing| open.subtract(&closing.slots));
        open
    }

    /// Whether the shard is giving up this slot.
    pub fn is_closing(&self, slot: Slot) -> bool {
        self.closing.iter().any(|closing| closing.slots.contains(slot))
    }

    /// Whether nothing would be lost with the shard: it has no slots, and no keys of former slots.
    pub fn is_vacant(&self) -> bool {
        self.slots.is_empty() && self.kept.is_empty()
    }

    /// The shard's replica on a node. While an old replica is being replaced on that node, returns the new one.
    pub fn replica_on(&self, node: NodeId) -> Option<&Replica> {
        self.replicas.iter().filter(|replica| replica.node == node).max_by_key(|replica| replica.wanted)
    }
}

/// Finds a replica among those of a group.
pub(crate) fn find(replicas: &mut [Replica], id: ReplicaId) -> Option<&mut Replica> {
    replicas.iter_mut().find(|replica| replica.id == id)
}

/// Inserts a replica into a list that is sorted by id.
pub(crate) fn insert(replicas: &mut Vec<Replica>, replica: Replica) {
    let index = replicas.partition_point(|other| other.id < replica.id);
    replicas.insert(index, replica);
}

/// Whether the confirmed voters still have a majority if the node `without` is lost. True for groups without voters.
pub(crate) fn keeps_majority(replicas: &[Replica], without: NodeId) -> bool {
    let voters = || replicas.iter().filter(|replica| replica.is == Standing::Voter);
    let left = voters().filter(|replica| replica.node != without).count();
    left * 2 > voters().count() || voters().count() == 0
}

impl Group {
    /// The shard; `None` for the metadata group.
    pub const fn shard(self) -> Option<crate::ShardId> {
        match self {
            Self::Meta => None,
            Self::Shard(shard) => Some(shard),
        }
    }
}

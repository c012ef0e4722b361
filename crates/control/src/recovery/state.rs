//! What a node knows about recoveries besides its topology.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use parking_lot::Mutex;
use raft::{GroupId, ReplicaId};
use tokio::sync::{Notify, mpsc, oneshot};
use topology::{Group, LoggedSlots, NodeId, Topology};

use super::marks::SupersededMarks;
use super::removed_nodes::RemovedNodes;
use crate::not_done::NotDone;

/// How many contacts a node remembers.
const CONTACTS_MAX: usize = 16;

/// The slots of the surviving replicas, and the sender for the new generation of the metadata group.
pub(crate) type MetaRequest = (Vec<LoggedSlots>, oneshot::Sender<Result<u64, NotDone>>);

/// The recovery state of a node of a cluster.
pub(crate) struct RecoveryState {
    pub(crate) marks: SupersededMarks,
    pub(crate) removed: RemovedNodes,
    /// The last topology that the node had, for the time in which its metadata group is not open.
    pub(crate) last_topology: Mutex<Option<Arc<Topology>>>,
    /// The peer addresses that the node can ask while no topology lists it, the newest last.
    contacts: Mutex<VecDeque<String>>,
    /// Notified when another node may know of a recovery: it has started, or it leads a later generation.
    pub(crate) check_now: Notify,
    /// Set while this node asks whether it must exit for another history (see `forks.rs`), and once it must.
    pub(crate) is_giving_way: AtomicBool,
    /// Why the superseded replicas could not be saved, and the monotonic time of that attempt.
    pub(crate) failed_save: Mutex<Option<(String, u64)>>,
    pub(crate) meta_requests: mpsc::Sender<MetaRequest>,
    pub(crate) waiting_meta_requests: Mutex<Option<mpsc::Receiver<MetaRequest>>>,
}

impl RecoveryState {
    pub(crate) fn new() -> Self {
        let (meta_requests, waiting) = mpsc::channel(1);
        Self {
            marks: SupersededMarks::default(),
            removed: RemovedNodes::default(),
            last_topology: Mutex::default(),
            contacts: Mutex::default(),
            check_now: Notify::new(),
            is_giving_way: AtomicBool::new(false),
            failed_save: Mutex::default(),
            meta_requests,
            waiting_meta_requests: Mutex::new(Some(waiting)),
        }
    }

    /// Remembers the address of a node that has admitted this one to its cluster, or that has introduced itself.
    pub(crate) fn add_contact(&self, address: &str) {
        let mut contacts = self.contacts.lock();
        contacts.retain(|known| known != address);
        if contacts.len() == CONTACTS_MAX {
            contacts.pop_front();
        }
        contacts.push_back(address.to_owned());
    }

    pub(crate) fn contacts(&self) -> VecDeque<String> {
        self.contacts.lock().clone()
    }
}

/// The recoveries in a topology, as they concern one node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Recoveries {
    /// The generation of the metadata group.
    pub(crate) meta_generation: u64,
    /// The node's replica of the metadata group; `None` if the cluster has forgotten the node.
    pub(crate) meta_replica: Option<ReplicaId>,
    /// The recovered shards, each with the topology version of its last recovery.
    pub(crate) shards: Vec<(GroupId, u64)>,
}

impl Recoveries {
    pub(crate) fn of(topology: &Topology, node: NodeId) -> Self {
        let meta = topology.held_by(node).find(|(group, _)| *group == Group::Meta && topology.node(node).is_some());
        let shard =
            |(group, recovery): (Group, topology::Recovery)| Some((GroupId(group.shard()?.0), recovery.version));
        Self {
            meta_generation: topology.generation(Group::Meta),
            meta_replica: meta.map(|(_, replica)| ReplicaId(replica.id.0)),
            shards: topology.recoveries().filter_map(shard).collect(),
        }
    }

    /// Whether a shard was recovered after its replica was placed, at the topology version `since`.
    pub(crate) fn supersedes(&self, shard: GroupId, since: u64) -> bool {
        self.version_of(shard) > Some(since)
    }

    /// Whether this report is of a later generation than `own`, and lacks the recovery that has placed the replica.
    pub(crate) fn has_missed_recovery(&self, own: &Self, shard: GroupId, since: u64) -> bool {
        self.meta_generation > own.meta_generation
            && own.version_of(shard).is_some_and(|version| version <= since && self.version_of(shard) < Some(version))
    }

    /// The topology version of a shard's last recovery.
    fn version_of(&self, shard: GroupId) -> Option<u64> {
        self.shards.iter().find(|(recovered, _)| *recovered == shard).map(|(_, version)| *version)
    }
}

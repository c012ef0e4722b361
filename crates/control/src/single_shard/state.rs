//! The state of a node without a cluster: its only group, and the servers that are being admitted to that group.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use raft::{GroupId, Member, NodeId};
use tokio::sync::{mpsc, watch};

use crate::identity::manifest::Peering;
use crate::single_shard::conflict::Conflicts;

/// The most requests to join that the leader remembers.
const APPLICANTS_MAX: usize = 64;

/// Opens the peer port with this number, if it is not open yet.
pub type OpenPort = Box<dyn Fn(u16, PeerAccess) -> io::Result<()> + Send + Sync>;

/// Why a server opens its peer port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerAccess {
    /// It has started empty, and lets other servers tell it that they have the data.
    Restricted,
    /// It has peers, or is about to.
    Full,
}

/// The state that the modules in `single_shard/` maintain.
pub(crate) struct SingleShard {
    /// The node's only group, once it is known.
    pub(crate) group: Arc<OnceLock<GroupId>>,
    /// On the leader: the servers that are expected to join or to leave.
    pub(super) voter_set: Mutex<VoterSet>,
    pub(crate) conflicts: Conflicts,
    /// Set at a start that finds a replica with other members.
    pub(super) stored_group: OnceLock<StoredGroup>,
    /// When this process has bootstrapped a group of its own, by the monotonic clock.
    pub(super) bootstrapped_ns: OnceLock<u64>,
    /// When this process has first led its group, by the monotonic clock.
    pub(crate) first_led_ns: OnceLock<u64>,
    /// Whether another server has looked for a member at this address.
    pub(super) is_sought: AtomicBool,
    pub(super) open_port: OpenPort,
    /// Whether the peer port is open only with [`PeerAccess::Restricted`].
    pub(super) is_port_restricted: AtomicBool,
    /// The peering state that the node was started with. It is held here until it is saved in the node's manifest.
    first_peering: Mutex<Option<Peering>>,
    /// On a vote-only node: the peer address of the master, if its Sentinel has named one since the start.
    pub(super) invited_by: Mutex<Option<String>>,
    /// The node that leads the group, as far as this node knows.
    leader: Mutex<Option<NodeId>>,
    /// Counts the changes of `leader`.
    leader_version: watch::Sender<u64>,
    newcomers: mpsc::Sender<Member>,
    newcomers_receiver: Mutex<Option<mpsc::Receiver<Member>>>,
}

/// What a server knows from its log before it has opened its group. It may wait for the other members for good.
pub(super) struct StoredGroup {
    pub(super) id: GroupId,
    pub(super) me: Member,
    pub(super) others: Vec<Member>,
}

impl SingleShard {
    pub(crate) fn new(open_port: OpenPort, first_peering: Option<Peering>) -> Self {
        let (newcomers, receiver) = mpsc::channel(1);
        Self {
            group: Arc::default(),
            voter_set: Mutex::default(),
            conflicts: Conflicts::default(),
            stored_group: OnceLock::new(),
            bootstrapped_ns: OnceLock::new(),
            first_led_ns: OnceLock::new(),
            is_sought: AtomicBool::new(false),
            open_port,
            is_port_restricted: AtomicBool::new(false),
            first_peering: Mutex::new(first_peering),
            invited_by: Mutex::default(),
            leader: Mutex::default(),
            leader_version: watch::Sender::new(0),
            newcomers,
            newcomers_receiver: Mutex::new(Some(receiver)),
        }
    }

    /// The node that leads the group, as far as this node knows.
    pub(crate) fn leader(&self) -> Option<NodeId> {
        *self.leader.lock()
    }

    /// Records which node leads the group, and wakes the watchers if the leader has changed.
    pub(crate) fn set_leader(&self, leader: Option<NodeId>) {
        if std::mem::replace(&mut *self.leader.lock(), leader) != leader {
            self.leader_version.send_modify(|version| *version += 1);
        }
    }

    /// Subscribes to changes of the leader.
    pub(crate) fn watch_leader(&self) -> watch::Receiver<u64> {
        self.leader_version.subscribe()
    }

    /// Takes the peering state that the node was started with. Later calls return `None`.
    pub(crate) fn take_first_peering(&self) -> Option<Peering> {
        self.first_peering.lock().take()
    }

    /// Queues a fresh replica that is to become a voter. Returns false if another replica is queued already.
    pub(crate) fn queue_newcomer(&self, member: Member) -> bool {
        self.newcomers.try_send(member).is_ok()
    }

    /// Takes the receiving end of the queue of fresh replicas. Call it only once, for the task that makes them voters.
    pub(crate) fn take_newcomers(&self) -> mpsc::Receiver<Member> {
        self.newcomers_receiver.lock().take().expect("a node runs one replica")
    }
}

/// The leader's state for choosing the voters, in addition to the Raft status.
#[derive(Debug, Default)]
pub(super) struct VoterSet {
    /// Since when this node leads, by the monotonic clock; 0 if it does not lead.
    pub(super) led_since_ns: u64,
    /// The servers that have asked for admission, and when they asked.
    pub(super) applicants: BTreeMap<NodeId, (Member, u64)>,
    /// The servers that an operator has removed, while they are still members.
    pub(super) leaving: BTreeSet<NodeId>,
    /// The client address of the last server that this leader has removed because it was silent, until another joins.
    pub(super) dropped: Option<String>,
    /// The term in which a server was made a temporary extra voter for a leader transfer, and when that grant expires.
    pub(super) extra_vote: Option<(u64, u64)>,
}

impl VoterSet {
    /// Records a server's request to join, which expires after a while. Returns false if there are too many applicants.
    pub(super) fn expect(&mut self, member: Member, now_ns: u64) -> bool {
        let has_capacity = self.applicants.len() < APPLICANTS_MAX || self.applicants.contains_key(&member.node);
        if has_capacity {
            self.applicants.insert(member.node, (member, now_ns));
        }
        has_capacity
    }
}

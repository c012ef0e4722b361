//! What a node remembers of the survivors that have reached it.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use raft::{GroupId, NodeId};

/// A node with data, whose cluster or shard has a silent member at the receiver's address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Survivor {
    /// Its metadata group; `None` for a replicated server.
    pub(crate) cluster: Option<GroupId>,
    pub(crate) client_address: String,
    pub(crate) peer_address: String,
    /// Whether its cluster cannot admit a node now.
    pub(crate) is_cut_off: bool,
    /// The `cluster-announce-hostname` of the silent member.
    pub(crate) member_hostname: String,
}

/// The survivors that have reached this process.
pub(crate) struct Survivors {
    pub(super) started_ns: u64,
    /// Whether a server on this machine knew a member at this port when this process started.
    pub(super) is_expected: AtomicBool,
    /// The survivors that reached this node while it was empty.
    pub(super) awaited: Mutex<BTreeMap<NodeId, Survivor>>,
    /// Whether the node has been in a cluster with slots. It does not join by itself after CLUSTER RESET.
    pub(super) has_joined: AtomicBool,
    /// A node of another cluster, and the monotonic time of its last request.
    pub(super) foreign: Mutex<Option<(Survivor, u64)>>,
}

impl Survivors {
    pub(crate) fn new(started_ns: u64) -> Self {
        Self {
            started_ns,
            is_expected: AtomicBool::new(false),
            awaited: Mutex::default(),
            has_joined: AtomicBool::new(false),
            foreign: Mutex::default(),
        }
    }

    pub(crate) fn record_joined(&self) {
        self.has_joined.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_expected(&self) -> bool {
        self.is_expected.load(Ordering::Relaxed)
    }
}

//! Whether a node has the users, settings and functions of the cluster that it is meant to be in.
//!
//! A node with an empty `dir` begins as a cluster of its own, with the users of its files. A join replaces all of that,
//! but only after the node has replayed the older log of the other cluster.

use std::sync::atomic::{AtomicBool, Ordering};

use config::Config;
use parking_lot::Mutex;
use topology::{ClusterId, Topology};

/// How far a node has joined its cluster.
#[derive(Default)]
pub(crate) struct Admission {
    /// The last cluster whose users the node has adopted.
    adopted: Mutex<Option<ClusterId>>,
    has_joined: AtomicBool,
    has_other_nodes: AtomicBool,
    /// The cluster has forgotten the node, which gets no more changes of the users.
    pub(crate) is_removed: AtomicBool,
}

impl Admission {
    /// Call it AFTER the users of a current topology are adopted, and BEFORE clients are routed by any topology.
    pub(super) fn follow(&self, topology: &Topology, is_current: bool, config: &Config) {
        let mut adopted = self.adopted.lock();
        let is_alone = topology.nodes().len() == 1;
        if is_current && adopted.replace(topology.cluster()).is_some_and(|before| before != topology.cluster()) {
            config.record_catch_up();
        }
        let awaits_members = is_alone
            && config.current().initial_members.len() > 1
            && topology.shards().values().all(|shard| shard.slots.is_empty());
        self.has_joined.store(*adopted == Some(topology.cluster()) && !awaits_members, Ordering::Release);
        self.has_other_nodes.store(!is_alone, Ordering::Release);
    }

    /// False while the node awaits its `initial-members`, or replays the log from before its admission.
    pub(crate) fn has_joined(&self) -> bool {
        self.has_joined.load(Ordering::Acquire)
    }

    /// Whether a CLUSTER MEET can no longer move the node into another cluster.
    pub(crate) fn is_final(&self) -> bool {
        self.has_other_nodes.load(Ordering::Acquire) && self.has_joined()
    }
}

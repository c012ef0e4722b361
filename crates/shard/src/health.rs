//! The state from which `replica/health.rs` tells whether a replica could lead its shard.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use parking_lot::Mutex;
use raft::ReplicaId;

/// The parts of a replica's health that its sealer, its indexer and its peers report.
#[derive(Default)]
pub(crate) struct Health {
    /// The replica has caught up and built its indexes since its start or its last snapshot from the leader.
    pub(crate) is_warm: AtomicBool,
    pub(crate) is_building: AtomicBool,
    /// The replica has given up its leadership because of its disk, and the disk has not recovered since.
    pub(crate) has_handed_over: AtomicBool,
    /// On the leader: the voters that have reported that they could lead, and those that have denied it.
    pub(crate) reports: Mutex<[BTreeSet<ReplicaId>; 2]>,
}

impl Health {
    /// Records that the replica loads a snapshot, whose indexes it has to build.
    pub(crate) fn record_install(&self) {
        self.is_building.store(true, Relaxed);
        self.is_warm.store(false, Relaxed);
    }

    /// Records whether an index is being built. A build that waits for memory does not count.
    pub(crate) fn record_building(&self, is_building: impl FnOnce() -> bool) {
        self.is_building.store(!self.is_warm.load(Relaxed) && is_building(), Relaxed);
    }

    /// What a voter has last reported about whether it could lead.
    pub(crate) fn is_reported_fit(&self, voter: ReplicaId) -> Option<bool> {
        let [fit, unfit] = &*self.reports.lock();
        (fit.contains(&voter) || unfit.contains(&voter)).then(|| fit.contains(&voter))
    }
}

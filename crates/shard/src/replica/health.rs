//! Whether a replica could lead its shard now, and what its leader knows about that.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use parking_lot::Mutex;
use raft::{Group, ReplicaId};

use crate::replica::Replica;

/// A replica that has applied all but this many committed entries has caught up.
const CURRENT_ENTRIES: u64 = 16;

/// The parts of a replica's health that its sealer, its indexer and its peers report.
#[derive(Default)]
pub(crate) struct Health {
    /// The replica has caught up and built its indexes since its start or its last snapshot from the leader.
    is_warm: AtomicBool,
    is_building: AtomicBool,
    /// The replica has given up its leadership because of its disk, and the disk has not recovered since.
    pub(crate) has_handed_over: AtomicBool,
    /// On the leader: the voters that have reported that they could lead, and those that have denied it.
    reports: Mutex<[BTreeSet<ReplicaId>; 2]>,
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

impl Replica {
    /// Whether the replica still builds the search indexes that it needs after a start or a full copy. Indexes that are
    /// created later do not count, because all replicas build them at once.
    pub fn is_building_indexes(&self) -> bool {
        self.shard.health.is_building.load(Relaxed)
    }

    /// Whether the replica's disk would take its writes as a leader.
    pub fn can_write(&self) -> bool {
        !self.shard.disk.refuses_writes() && self.group().and_then(Group::disk_fault).is_none()
    }

    /// Whether the replica could serve all commands as a leader.
    pub fn is_fit_to_lead(&self) -> bool {
        self.can_write() && !self.is_building_indexes() && !self.shard.checks.is_fenced()
    }

    /// On the leader: records what the voters that have answered report about [`Self::is_fit_to_lead`].
    pub fn record_fitness(&self, reports: impl IntoIterator<Item = (ReplicaId, bool)>) {
        let mut known = [BTreeSet::new(), BTreeSet::new()];
        for (voter, is_fit) in reports {
            known[usize::from(!is_fit)].insert(voter);
        }
        *self.shard.health.reports.lock() = known;
    }

    /// On the leader: whether a voter has reported that it could not lead.
    pub fn is_reported_unfit(&self, voter: ReplicaId) -> bool {
        self.shard.health.is_reported_fit(voter) == Some(false)
    }

    /// Ends the time in which index builds count for [`Self::is_building_indexes`], once the replica has caught up.
    pub(crate) fn check_warm(&self, group: &Group) {
        let is_current = || self.is_in_touch() && self.shard.applied_index() + CURRENT_ENTRIES >= group.commit_index();
        if !self.shard.health.is_warm.load(Relaxed) && is_current() && !self.is_building_indexes() {
            self.shard.health.is_warm.store(true, Relaxed);
        }
    }
}

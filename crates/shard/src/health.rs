//! The state from which `replica/health.rs` tells whether a replica could lead its shard.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;
use raft::ReplicaId;
use tokio::time::Instant;

use crate::limits::flow_control::PaceMeter;

/// The reconciler repeats a leader transfer many times a second.
const TRANSFER_WARNING_EVERY: Duration = Duration::from_secs(10);

/// The parts of a replica's health that its sealer, its indexer and its peers report.
#[derive(Default)]
pub(crate) struct Health {
    /// The replica has caught up and built its indexes since its start or its last snapshot from the leader.
    pub(crate) is_warm: AtomicBool,
    /// See [`crate::Shard::serve_until`]; 0 if there is none.
    pub(crate) deadline_ns: AtomicU64,
    pub(crate) is_building: AtomicBool,
    /// The node has failed to accept a connection since the sealer's last check.
    pub(crate) has_failed_accept: AtomicBool,
    /// The node has failed to accept connections for seconds.
    pub(crate) refuses_connections: AtomicBool,
    /// When a failed leader transfer was last logged.
    transfer_warned: Mutex<Option<Instant>>,
    /// On a follower: the pace of its apply.
    pub(crate) pace: Mutex<PaceMeter>,
    /// On the leader: the last reports of the voters that have answered.
    pub(crate) reports: Mutex<BTreeMap<ReplicaId, VoterReport>>,
}

/// What a voter tells its leader about whether it could take over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VoterReport {
    /// See [`crate::Replica::is_fit_to_lead`].
    pub is_fit: bool,
    /// How many of the other followers that vote it does not reach.
    pub unreached_count: u8,
}

impl Health {
    /// Returns true at most once in [`TRANSFER_WARNING_EVERY`].
    pub(crate) fn is_transfer_warning_due(&self) -> bool {
        let mut warned = self.transfer_warned.lock();
        let is_due = warned.is_none_or(|at| at.elapsed() >= TRANSFER_WARNING_EVERY);
        if is_due {
            *warned = Some(Instant::now());
        }
        is_due
    }

    /// Records that the replica loads a snapshot, whose indexes it has to build.
    pub(crate) fn record_install(&self) {
        self.is_building.store(true, Relaxed);
        self.is_warm.store(false, Relaxed);
    }

    /// Records whether an index is being built. A build that waits for memory does not count.
    pub(crate) fn record_building(&self, is_building: impl FnOnce() -> bool) {
        self.is_building.store(!self.is_warm.load(Relaxed) && is_building(), Relaxed);
    }
}

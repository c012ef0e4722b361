//! The reports of the checks that this node leads (`check.rs`).

use std::collections::BTreeMap;

use parking_lot::Mutex;
use raft::{GroupId, Member, ReplicaId, Status};
use shard::CheckProgress;
use tokio::sync::Notify;

/// The progress and the findings of a check.
#[derive(Clone, Debug, Default)]
pub struct CheckReport {
    /// The index of the entry that began the check.
    pub id: u64,
    /// Whether the check has ended.
    pub is_done: bool,
    /// The progress of the slowest member.
    pub progress: CheckProgress,
    /// What is wrong; empty if all replicas are equal and readable.
    pub findings: Vec<Finding>,
}

/// What a check has found out about one replica.
#[derive(Clone, Debug)]
pub struct Finding {
    /// The replica.
    pub member: Member,
    /// What is wrong with it.
    pub verdict: Verdict,
}

/// What is wrong with a replica.
#[derive(Clone, Debug)]
pub enum Verdict {
    /// It has no digest, for this reason.
    NotCompared(String),
    /// One of its files could not be read, with this error.
    Damaged(String),
    /// It differs from the leader.
    Differs {
        /// Some of the keys that differ or exist on one side only, with their databases.
        keys: Vec<(u8, Vec<u8>)>,
        /// At least this many keys differ.
        key_count: usize,
        /// What differs besides keys.
        others: Vec<&'static str>,
    },
}

/// The checks that this node leads, and what its last one has left out.
#[derive(Default)]
pub(crate) struct LedChecks {
    pub(crate) groups: Mutex<BTreeMap<GroupId, LedCheck>>,
    pub(crate) requested: Notify,
    pub(crate) skipped_trial: Mutex<Option<String>>,
}

#[derive(Default)]
pub(crate) struct LedCheck {
    /// An operator wants a check that begins after this log index.
    pub(crate) requested_after: Option<u64>,
    /// The running or the last check.
    pub(crate) report: CheckReport,
    /// The group at the start of the last check that this node has led to a result.
    pub(crate) compared: Option<Lineup>,
}

/// A leader's term and its voters.
#[derive(PartialEq, Eq)]
pub(crate) struct Lineup(u64, Vec<ReplicaId>);

impl Lineup {
    pub(crate) fn of(status: &Status) -> Self {
        Self(status.term, status.voters.keys().copied().collect())
    }
}

impl LedChecks {
    pub(crate) fn with<T>(&self, group: GroupId, work: impl FnOnce(&mut LedCheck) -> T) -> T {
        work(self.groups.lock().entry(group).or_default())
    }
}

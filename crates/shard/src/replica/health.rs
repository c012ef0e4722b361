//! Whether a replica could lead its shard now, and what its leader knows about that.

use std::sync::atomic::Ordering::Relaxed;

use raft::{Group, ReplicaId};

use crate::health::VoterReport;
use crate::limits::flow_control::WriteQuota;
use crate::replica::Replica;

/// A replica that has applied all but this many committed entries has caught up.
const CURRENT_ENTRIES: u64 = 16;

impl Replica {
    /// Whether the replica still builds the search indexes that it needs after a start or a full copy. Indexes that are
    /// created later do not count, because all replicas build them at once.
    pub fn is_building_indexes(&self) -> bool {
        self.shard.health.is_building.load(Relaxed)
    }

    /// Whether the replica's disk would take its writes as a leader.
    pub fn can_write(&self) -> bool {
        !self.shard.limits.disk.refuses_writes() && self.group().and_then(Group::disk_fault).is_none()
    }

    /// Whether new clients could connect to the replica as a leader, and write.
    pub fn can_serve(&self) -> bool {
        self.can_write() && !self.shard.health.refuses_connections.load(Relaxed)
    }

    /// Records that the node could not accept a connection, for lack of file descriptors or memory.
    pub fn record_failed_accept(&self) {
        self.shard.health.has_failed_accept.store(true, Relaxed);
    }

    /// Whether the last snapshot has failed, and the disk has the space for another.
    pub fn has_failed_snapshot(&self) -> bool {
        self.shard.limits.disk.has_space(0)
            && self.group().is_some_and(|group| group.snapshot_attempts().failure.is_some())
    }

    /// Whether the replica could serve all commands as a leader.
    pub fn is_fit_to_lead(&self) -> bool {
        !self.would_hand_over() && !self.is_building_indexes()
    }

    /// Whether the replica would lead only to hand over, because it cannot write or its data differs.
    pub fn would_hand_over(&self) -> bool {
        !self.can_serve() || self.has_doubtful_data()
    }

    /// Whether the replica differs from its master, and its data must reach neither clients nor other replicas.
    pub fn has_doubtful_data(&self) -> bool {
        self.shard.checks.is_fenced() || self.shard.checks.is_unconfirmed() && !self.leads()
    }

    /// Whether the last check forbids this follower to answer reads. It is fenced, or it alone differs from two or more
    /// members whose copies are not independent.
    #[inline]
    pub fn is_outnumbered(&self) -> bool {
        let checks = &self.shard.checks;
        let is_alone = || checks.record().is_some_and(|record| record.is_complete && record.differing.len() == 1);
        let has_witness = || {
            let status = self.status();
            status.voters.len() + status.learners.len() > 2
        };
        self.has_doubtful_data() && (checks.is_fenced() || is_alone() && has_witness())
    }

    /// Whether the replica would keep its data on a disk that it cannot write. It then falls behind and waits for that
    /// disk, and must not limit its leader meanwhile.
    pub fn cannot_spill(&self) -> bool {
        self.shard.limits.residency.node.limit_bytes() > 0 && !self.can_write()
    }

    /// On a follower: how much its leader may write until it asks again; `None` if the node spills no values.
    pub fn write_quota(&self, now_ns: u64) -> Option<WriteQuota> {
        let (shard, group) = (&self.shard, self.group()?);
        let sets_pace = shard.limits.headroom.cold_bytes() > 0 && !self.leads() && !self.cannot_spill();
        let quota = sets_pace.then(|| {
            let mut position = shard.applied.progress.position();
            // A snapshot advances only the applied index.
            position.index = position.index.max(shard.applied.index());
            shard.health.pace.lock().sample(now_ns, position, group.commit_index())
        });
        shard.limits.residency.record_quota(quota.unwrap_or_default());
        quota.or_else(|| (shard.limits.residency.node.limit_bytes() > 0).then(WriteQuota::default))
    }

    /// On the leader: records the reports of the voters that have answered.
    pub fn record_reports(&self, reports: impl IntoIterator<Item = (ReplicaId, VoterReport)>) {
        *self.shard.health.reports.lock() = reports.into_iter().collect();
    }

    /// On the leader: the last report of a voter.
    pub fn report_of(&self, voter: ReplicaId) -> Option<VoterReport> {
        self.shard.health.reports.lock().get(&voter).copied()
    }

    /// On the leader: whether a voter has reported that it could not lead.
    pub fn is_reported_unfit(&self, voter: ReplicaId) -> bool {
        self.report_of(voter).is_some_and(|report| !report.is_fit)
    }

    /// Ends the time in which index builds count for [`Self::is_building_indexes`], once the replica has caught up.
    pub(crate) fn check_warm(&self, group: &Group) {
        let is_current = || self.is_in_touch() && self.shard.applied.index() + CURRENT_ENTRIES >= group.commit_index();
        if !self.shard.health.is_warm.load(Relaxed) && is_current() && !self.is_building_indexes() {
            self.shard.health.is_warm.store(true, Relaxed);
        }
    }
}

//! Watches openraft: publishes the status and the lease, requests snapshots, and purges the log that they cover.
//!
//! There is one observer task per group. It wakes when the role, the term, the leader or the members change, when the
//! state machine notifies it, and when a majority has answered a heartbeat. A busy leader's observer also wakes eight
//! times per lease, but not for each entry. Publishing the lease late is safe: it only shortens the lease.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use openraft::metrics::{RaftDataMetrics, RaftServerMetrics};
use openraft::{AsyncRuntime, Instant, ServerState};
use tokio::sync::watch;

use crate::bindings::runtime::{LocalInstant, SeededRuntime};
use crate::bindings::types::{RaftVote, Types, log_id};
use crate::clock::Clock;
use crate::config::GroupConfig;
use crate::erased::{DynClock, DynLogStore};
use crate::group::progress::Progress;
use crate::group::retention::Retention;
use crate::group::roles::RoleWatch;
use crate::ids::{LogId, ReplicaId};
use crate::lease::Lease;
use crate::log_store::LogStore as _;
use crate::member::next_voters;
use crate::protocol::serve::Server;
use crate::status::{Role, Status};

/// If the lease clock and openraft's clock drift apart by more than this between two checks, the machine was suspended.
const CLOCK_JUMP_MAX_NS: u64 = 5_000_000;

/// If the wall clock is set forward by more than this between two checks, the machine may have been paused.
const WALL_JUMP_MAX_MS: u64 = 20;

/// The task that watches openraft for one Raft group, and publishes the group's status and lease.
pub(crate) struct Observer {
    pub(crate) server: Arc<Server>,
    pub(crate) config: GroupConfig,
    pub(crate) clock: DynClock,
    pub(crate) lease: Arc<Lease>,
    pub(crate) progress: Arc<Progress>,
    pub(crate) store: DynLogStore,
    pub(crate) status: watch::Sender<Status>,
    pub(crate) clocks: ClockPair,
    pub(crate) history: CommitHistory,
    pub(super) retention: Retention,
}

/// Samples of the commit index over the last lease length. Once the group has run for that long, the first sample is
/// one lease length old.
#[derive(Default)]
pub(crate) struct CommitHistory(VecDeque<(LocalInstant, Option<LogId>)>);

impl CommitHistory {
    /// Records `committed` as a sample, and returns the commit index as it was `length` ago. Returns `committed` if no
    /// sample is that old.
    fn ago(&mut self, length: Duration, now: LocalInstant, committed: Option<LogId>) -> Option<LogId> {
        let samples = &mut self.0;
        if samples.back().is_none_or(|(at, _)| now - *at >= length / 16) {
            samples.push_back((now, committed));
        }
        while samples.get(1).is_some_and(|(at, _)| now - *at >= length) {
            samples.pop_front();
        }
        samples.front().filter(|(at, _)| now - *at >= length).map_or(committed, |(_, earlier)| *earlier)
    }
}

/// Detects that the machine was suspended, by comparing two clocks: openraft's clock stands still during a suspension,
/// but the lease clock does not. If a hypervisor paused the whole machine, both stand still, and the pause is detected
/// only when the wall clock is corrected; see lease.rs.
pub(crate) struct ClockPair {
    origin: LocalInstant,
    last_offset_ns: Option<u64>,
    last_wall_offset_ms: Option<u64>,
    /// Acknowledgements of messages sent before this moment do not extend the lease.
    trusted_from: LocalInstant,
}

impl ClockPair {
    pub(crate) fn new() -> Self {
        let origin = LocalInstant::now();
        Self { origin, last_offset_ns: None, last_wall_offset_ms: None, trusted_from: origin }
    }

    /// Compares the clocks, and distrusts all earlier acknowledgements if one of the clocks has jumped. `now_ns` must
    /// be read BEFORE `now`, so that a stall between the two readings shortens the lease.
    fn check(&mut self, now_ns: u64, wall_ms: u64, now: LocalInstant) {
        let run_ns = u64::try_from((now - self.origin).as_nanos()).unwrap_or(u64::MAX);
        let offset_ns = now_ns.wrapping_sub(run_ns);
        let jumped = self.last_offset_ns.is_some_and(|last| {
            let ahead = offset_ns.wrapping_sub(last);
            ahead.min(ahead.wrapping_neg()) > CLOCK_JUMP_MAX_NS
        });
        // Use wrapping arithmetic, because a wall clock that was never set may be behind the monotonic clock.
        let wall_offset_ms = wall_ms.wrapping_sub(now_ns / 1_000_000);
        let was_set_forward = self.last_wall_offset_ms.is_some_and(|last| {
            let ahead_ms = wall_offset_ms.wrapping_sub(last);
            ahead_ms > WALL_JUMP_MAX_MS && ahead_ms < u64::MAX / 2
        });
        if jumped || was_set_forward {
            self.trusted_from = now;
        }
        (self.last_offset_ns, self.last_wall_offset_ms) = (Some(offset_ns), Some(wall_offset_ms));
    }
}

impl Observer {
    /// Runs until openraft stops.
    pub(crate) async fn run(mut self) {
        let mut role = RoleWatch::new(self.server.raft.server_metrics());
        loop {
            let is_busy = self.observe().await;
            let next_check = match (self.status.borrow().leads(), is_busy) {
                (true, true) => SeededRuntime::sleep_until(LocalInstant::now() + self.config.lease_length() / 8),
                (true, false) => self.config.heartbeat_schedule().next(),
                // A follower has no lease to renew. An idle node has many groups and leads few of them.
                (false, _) => SeededRuntime::sleep_until(LocalInstant::now() + self.config.lease_length()),
            };
            let alive = tokio::select! {
                biased;
                is_alive = role.changed() => is_alive,
                () = self.progress.changed.notified() => true,
                () = next_check => true,
            };
            if !alive || self.server.raft.metrics().borrow_watched().running_state.is_err() {
                return self.stopped();
            }
        }
    }

    fn stopped(&self) {
        let why = match &self.server.raft.metrics().borrow_watched().running_state {
            Ok(()) => "stopped".to_owned(),
            Err(fatal) => super::error::describe_fatal(fatal),
        };
        self.status.send_modify(|status| {
            self.lease.publish(status.term, 0);
            status.ready = false;
            status.stopped = Some(why);
        });
    }

    /// Publishes the status and the lease. Returns whether the status has changed.
    async fn observe(&mut self) -> bool {
        // Clone the metrics, because the watch channel's read guards must not live across an await.
        let server = self.server.raft.server_metrics().borrow_watched().clone();
        let data = self.server.raft.data_metrics().borrow_watched().clone();
        let unsaved_vote = self.server.contact.leader_after(&server.vote);
        let status = self.status(&server, &data, unsaved_vote);
        if status.leads_alone() {
            self.server.led_alone_at.store(status.membership_index, Ordering::Relaxed);
        }
        let until_ns = self.lease_until_ns(&status, &data);
        self.lease.publish(status.term, until_ns);
        let changed = *self.status.borrow() != status;
        if let Some(index) = releasable(&status, !changed) {
            self.server.log.release(index);
        }
        let purge = self.purgeable(&status).max(self.replace_damaged_files(&status));
        if changed {
            self.status.send_replace(status);
        }
        // openraft takes nothing from its queue until the vote is saved, so a trigger could block this task.
        if unsaved_vote.is_some() {
            return changed;
        }
        // Ignore the results of the two triggers below: they fail only when the group is stopping.
        if self.progress.should_snapshot() {
            let _ = self.server.raft.trigger().snapshot().await;
        }
        if let Some(upto) = purge {
            let _ = self.server.raft.trigger().purge_log(upto).await;
        }
        changed
    }

    /// `unsaved_vote` is that of a leader which openraft follows as soon as it has saved the vote.
    fn status(
        &mut self,
        server: &RaftServerMetrics<Types>,
        data: &RaftDataMetrics<Types>,
        unsaved_vote: Option<RaftVote>,
    ) -> Status {
        let leader = unsaved_vote.map(|vote| vote.leader_id.voted_for).or(server.current_leader);
        let membership = server.membership_config.membership();
        let mut status = Status {
            role: match server.state {
                ServerState::Leader | ServerState::Candidate if unsaved_vote.is_some() => Role::Follower,
                ServerState::Leader => Role::Leader,
                ServerState::Candidate => Role::Candidate,
                ServerState::Follower => Role::Follower,
                ServerState::Learner | ServerState::Shutdown => Role::Learner,
            },
            term: unsaved_vote.unwrap_or(server.vote).leader_id.term,
            leader: leader.and_then(|leader| server.membership_config.get_node(&leader).cloned()),
            next_voters: next_voters(membership),
            membership_index: server.membership_config.log_id().as_ref().map_or(0, |id| id.index),
            membership_term: server.membership_config.log_id().as_ref().map_or(0, |id| id.leader_id.term),
            is_membership_committed: server.membership_config == server.committed_membership_config,
            last: self.server.log.last(),
            committed: data.local_committed.as_ref().map(log_id),
            applied: self.progress.applied(),
            snapshot: data.snapshot.as_ref().map(log_id),
            purged: data.purged.as_ref().map(log_id),
            log_bytes: self.progress.log_bytes(),
            ..Status::default()
        };
        for (&id, member) in membership.nodes() {
            let votes = membership.get_joint_config().iter().any(|voters| voters.contains(&id));
            let members = if votes { &mut status.voters } else { &mut status.learners };
            members.insert(ReplicaId(id), member.clone());
        }
        status.ready = status.leads() && status.applied.is_some_and(|applied| applied.term == status.term);
        if status.leads() {
            let matched = data.replication.iter().flatten();
            status.matched = matched.map(|(&id, matched)| (ReplicaId(id), matched.as_ref().map(log_id))).collect();
            status.matched.remove(&self.config.me.replica);
            let asked = self.history.ago(self.config.lease_length(), LocalInstant::now(), status.committed);
            let caught_up = status.matched.iter().filter(|(_, matched)| matched.is_some() && **matched >= asked);
            status.caught_up = caught_up.map(|(id, _)| *id).collect();
        } else {
            self.history = CommitHistory::default();
        }
        status
    }

    /// Computes the end of the lease: until then this replica may answer reads without asking its peers. Returns 0 if
    /// it has no lease.
    fn lease_until_ns(&mut self, status: &Status, data: &RaftDataMetrics<Types>) -> u64 {
        let now_ns = self.clock.monotonic_ns();
        let now = LocalInstant::now();
        self.clocks.check(now_ns, self.clock.wall_ms(), now);
        if !status.ready {
            return 0;
        }
        let alone = status.voters.len() == 1 && status.voters.contains_key(&self.config.me.replica);
        let acked = if alone { Some(now) } else { data.last_quorum_acked.map(|acked| acked.into_inner()) };
        let Some(acked) = acked.filter(|acked| *acked >= self.clocks.trusted_from) else { return 0 };
        let margin = self.config.lease_length() / 10 + Duration::from_millis(10);
        let left = self.config.lease_length().saturating_sub(margin).saturating_sub(now - acked);
        if left.is_zero() {
            return 0;
        }
        now_ns.saturating_add(u64::try_from(left.as_nanos()).unwrap_or(0))
    }

    /// Requests a snapshot that replaces damaged files. Once it exists, returns the index up to which to purge the log.
    /// Members that lack those entries get the snapshot.
    fn replace_damaged_files(&self, status: &Status) -> Option<u64> {
        let damage = self.store.damage(self.config.group)?;
        let index = |id: Option<LogId>| id.map(|id| id.index);
        let written = index(self.progress.attempts.borrow().newest);
        if damage.has_snapshot || damage.log_index > written && damage.log_index <= index(status.applied) {
            self.progress.request_soon();
            return None;
        }
        let upto = index(status.snapshot).filter(|upto| damage.log_index <= Some(*upto))?;
        self.server.log.release(upto);
        Some(upto)
    }

    /// The index up to which the log may be purged. A snapshot must cover the entries, they must no longer be in memory
    /// (see [`releasable`]), and a leader must not retain them for another member or a backup.
    fn purgeable(&mut self, status: &Status) -> Option<u64> {
        let applied = (status.applied?.index, self.progress.applied_bytes());
        let bytes_max = self.progress.retention_bytes(self.config.retention_bytes);
        let expired = self.retention.advance(applied, bytes_max, LocalInstant::now());
        let copied = self.progress.log_readers.held_by_all(LocalInstant::now());
        let unneeded = held_by_all(status).into_iter().chain(copied).min().map_or(u64::MAX, |held| held.max(expired));
        let upto = status.snapshot?.index.min(self.server.log.tail_first().checked_sub(1)?).min(unneeded);
        let purged = status.purged.map(|LogId { index, .. }| index);
        (Some(upto) > purged).then_some(upto)
    }
}

/// The index up to which the leader may drop entries from memory: those that every member has. A busy group also keeps
/// the entries after its snapshot. So a follower that lags only a little needs no snapshot, and an idle shard uses no
/// memory for its log. A follower keeps the tail of its log up to the configured size, because it may become the leader.
fn releasable(status: &Status, is_idle: bool) -> Option<u64> {
    let upto = if is_idle { status.applied } else { status.snapshot }.filter(|_| status.leads())?;
    Some(held_by_all(status).map_or(upto.index, |index| index.min(upto.index)))
}

/// The index up to which all other members hold the log; `None` on a follower, and in a group of one.
fn held_by_all(status: &Status) -> Option<u64> {
    status.matched.values().map(|matched| matched.map_or(0, |id| id.index)).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(index: u64) -> LogId {
        LogId { term: 1, index }
    }

    #[test]
    fn a_follower_with_the_entries_committed_a_lease_ago_has_caught_up() {
        let (start, lease, mut history) = (LocalInstant::now(), Duration::from_millis(160), CommitHistory::default());
        // One entry per ms, and a check every ms.
        let committed = |ms| history.ago(lease, start + Duration::from_millis(ms), Some(id(ms)));
        let behind: Vec<u64> = (0..1000).map(committed).zip(0..).map(|(asked, ms)| ms - asked.unwrap().index).collect();
        assert_eq!(behind[..160], [0; 160], "nothing older is known");
        assert!(behind[160..].iter().all(|ms| (160..=170).contains(ms)), "{behind:?}");
        assert!(history.0.len() <= 18, "{}", history.0.len());
    }

    #[test]
    fn memory_keeps_the_entries_that_a_follower_lacks() {
        let mut status = Status { role: Role::Leader, snapshot: Some(id(50)), ..Status::default() };
        assert_eq!(releasable(&status, false), Some(50), "nobody else is there");
        status.matched.insert(ReplicaId(2), Some(id(60)));
        assert_eq!(releasable(&status, false), Some(50));
        status.matched.insert(ReplicaId(3), Some(id(40)));
        assert_eq!(releasable(&status, false), Some(40));
        status.matched.insert(ReplicaId(4), None);
        assert_eq!(releasable(&status, false), Some(0), "a member that was never heard of");
        status.role = Role::Follower;
        assert_eq!(releasable(&status, false), None);
        status = Status { role: Role::Leader, ..Status::default() };
        assert_eq!(releasable(&status, false), None, "a busy group keeps the entries after its snapshot");
        status.applied = Some(id(70));
        assert_eq!(releasable(&status, true), Some(70));
        status.matched.insert(ReplicaId(2), Some(id(60)));
        assert_eq!(releasable(&status, true), Some(60));
    }
}

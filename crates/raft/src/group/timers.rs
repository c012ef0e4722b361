//! The heartbeat timer and the election timer of a replica.
//!
//! openraft's own timers would wake an idle node at another moment for each group. So this task sends the leader's
//! heartbeats itself, and enables elections only while one can be due: when the lease that this replica has granted to
//! its leader has expired, or a leader transfer has ended it. Nothing else enables them.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use openraft::{AsyncRuntime, Instant};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time;

use super::Group;
use super::roles::RoleWatch;
use crate::bindings::runtime::{LocalInstant, SeededRuntime};
use crate::bindings::types::RaftVote;

/// For how many lengths of a lease a replica that declines the leadership leaves an election to the other voters.
const YIELD_LEASES: u32 = 8;

/// What a follower has last heard from its leader. The times are tokio's, because messages are served outside the
/// group's tasks, which have their own clock rate.
#[derive(Default)]
pub(crate) struct LeaderContact {
    /// When the last append arrived, and its term.
    last: Mutex<Option<(time::Instant, u64)>>,
    /// The vote of the newest leader that has sent an append.
    newest_leader: Mutex<Option<RaftVote>>,
    /// Appends of a lower term renew no lease, because their leader has begun a leader transfer.
    lease_term_min: AtomicU64,
    /// Wakes the timers when a leader transfer begins.
    transfer: Notify,
}

impl LeaderContact {
    /// Records an append or a heartbeat of the current leader.
    pub(crate) fn record_append(&self, term: u64) {
        *self.last.lock() = Some((time::Instant::now(), term));
    }

    /// Records the vote in an append or a heartbeat, which only an elected leader sends.
    pub(crate) fn record_leader(&self, vote: RaftVote) {
        let mut newest = self.newest_leader.lock();
        if newest.is_none_or(|newest| vote > newest) {
            *newest = Some(vote);
        }
    }

    /// The vote of a leader that is newer than `saved`. openraft stands still while it saves a vote, so on a disk that
    /// is full or hangs it keeps reporting its former role and leader.
    pub(crate) fn leader_after(&self, saved: &RaftVote) -> Option<RaftVote> {
        self.newest_leader.lock().filter(|newest| newest > saved)
    }

    /// Records that the leader of `term` transfers its leadership. Its late appends do not renew its lease.
    pub(crate) fn record_transfer(&self, term: u64) {
        self.lease_term_min.fetch_max(term.saturating_add(1), Ordering::Relaxed);
        self.transfer.notify_one();
    }

    /// How long ago the last append arrived.
    pub(crate) fn silent_for(&self) -> Option<Duration> {
        self.last.lock().map(|(at, _)| at.elapsed())
    }

    /// When the lease of this length expires that the last append has renewed; `None` if it has ended.
    fn lease_end(&self, length: Duration) -> Option<time::Instant> {
        let (at, term) = (*self.last.lock())?;
        (term >= self.lease_term_min.load(Ordering::Relaxed) && at.elapsed() < length).then(|| at + length)
    }
}

impl Group {
    /// Runs the timers until openraft stops.
    pub(super) async fn run_timers(self) {
        let (raft, contact) = (&self.inner.raft, &self.inner.server.contact);
        let (mut role, mut may_stand) = (RoleWatch::new(raft.server_metrics()), self.inner.may_stand.subscribe());
        let mut elections_enabled = false;
        loop {
            let (leads, has_peers) =
                (role.seen().state.is_leader(), role.seen().membership_config.nodes().nth(1).is_some());
            let lease_end = contact.lease_end(self.inner.config.lease_length());
            let elects = *may_stand.borrow_and_update() && !leads && lease_end.is_none() && !self.yields_election();
            // Each call wakes openraft.
            if std::mem::replace(&mut elections_enabled, elects) != elects {
                raft.runtime_config().elect(elects);
            }
            let next_check = async {
                match lease_end {
                    _ if leads && has_peers => self.heartbeat().await,
                    _ if leads => std::future::pending().await,
                    Some(end) => time::sleep_until(self.inner.config.tick_schedule().at_or_after(end)).await,
                    None => self.inner.config.heartbeat_schedule().next().await,
                }
            };
            tokio::select! {
                biased;
                is_alive = role.changed() => if !is_alive { return },
                _ = may_stand.changed() => (),
                () = contact.transfer.notified() => (),
                () = next_check => (),
            }
        }
    }

    /// Whether this replica leaves the election to the other voters, because it could not append as a leader. It does so
    /// only for a while, in case none of them can be elected.
    fn yields_election(&self) -> bool {
        let (server, limit) = (&self.inner.server, self.inner.config.lease_length() * YIELD_LEASES);
        server.declines_leadership.load(Ordering::Relaxed)
            && server.contact.silent_for().is_some_and(|time| time < limit)
    }

    /// Sends a heartbeat, and waits until the next one is due. The heartbeat is repeated until a majority has answered,
    /// and then the observer publishes the lease.
    async fn heartbeat(&self) {
        let (inner, sent) = (&*self.inner, LocalInstant::now());
        let renew_lease = async {
            loop {
                // Ignore the result: the trigger fails only if the group has stopped.
                drop(inner.raft.trigger().heartbeat().await);
                if SeededRuntime::timeout(inner.config.heartbeat_timeout(), self.quorum_acked(sent)).await.is_ok() {
                    break;
                }
            }
            inner.progress.changed.notify_one();
            std::future::pending().await
        };
        tokio::select! {
            biased;
            () = inner.config.heartbeat_schedule().next() => (),
            () = renew_lease => (),
        }
    }

    /// Waits until a majority has acknowledged a message that was sent at `since` or later, or the group has stopped.
    async fn quorum_acked(&self, since: LocalInstant) {
        let mut data = self.inner.raft.data_metrics();
        while data.borrow_and_update().last_quorum_acked.is_none_or(|acked| acked.into_inner() < since) {
            if data.changed().await.is_err() {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_lease_ends_after_its_length_or_with_a_transfer() {
        let (contact, length) = (LeaderContact::default(), Duration::from_millis(500));
        assert_eq!(contact.lease_end(length), None);
        contact.record_append(1);
        assert_eq!(contact.lease_end(length), Some(time::Instant::now() + length));
        contact.record_transfer(1);
        contact.record_append(1);
        assert_eq!((contact.lease_end(length), contact.silent_for()), (None, Some(Duration::ZERO)));
        contact.record_append(2);
        time::sleep(length / 2).await;
        assert!(contact.lease_end(length).is_some());
        time::sleep(length / 2).await;
        assert_eq!(contact.lease_end(length), None);
    }
}

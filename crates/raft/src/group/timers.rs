//! The heartbeat timer and the election timer of a replica.
//!
//! openraft checks both on every tick, and an election needs fine ticks. On an idle node those ticks would be most of
//! the work. So this task sends the leader's heartbeats itself, and enables the ticks only while an election can be due:
//! when the lease that this replica has granted to its leader has expired, or a leader transfer has ended it.

use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use openraft::{AsyncRuntime, Instant};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::Group;
use crate::bindings::runtime::{LocalInstant, SeededRuntime};
use crate::state_machine::ProposalOwner;

/// What a follower has last heard from its leader.
#[derive(Default)]
pub(crate) struct LeaderContact {
    /// When the last append arrived, and whether a leader transfer has followed it.
    last: Mutex<Option<(LocalInstant, bool)>>,
    transfer: Notify,
}

impl LeaderContact {
    /// Records an append or a heartbeat of the current leader.
    pub(crate) fn record_append(&self) {
        *self.last.lock() = Some((LocalInstant::now(), false));
    }

    /// Records that the leader transfers its leadership, which ends its lease.
    pub(crate) fn record_transfer(&self) {
        self.last.lock().iter_mut().for_each(|(_, is_transfer)| *is_transfer = true);
        self.transfer.notify_one();
    }

    /// When the last append arrived.
    pub(crate) fn heard_at(&self) -> Option<LocalInstant> {
        self.last.lock().map(|(at, _)| at)
    }

    /// When the lease of this length expires that the last append has renewed; `None` if it has ended.
    fn lease_end(&self, length: Duration) -> Option<LocalInstant> {
        let (at, is_transfer) = (*self.last.lock())?;
        Some(at + length).filter(|end| !is_transfer && *end > LocalInstant::now())
    }
}

impl<O: ProposalOwner> Group<O> {
    /// Runs the timers until openraft stops.
    pub(super) async fn run_timers(self) {
        let (raft, contact) = (&self.inner.raft, &self.inner.server.contact);
        let mut server = raft.server_metrics();
        loop {
            let (leads, has_peers) = {
                let server = server.borrow_and_update();
                (server.state.is_leader(), server.membership_config.nodes().nth(1).is_some())
            };
            let lease_end = contact.lease_end(self.inner.config.lease_length());
            raft.runtime_config().tick(!leads && lease_end.is_none());
            let next_check = async {
                match lease_end {
                    _ if leads && has_peers => self.heartbeat().await,
                    _ if leads => std::future::pending().await,
                    Some(end) => SeededRuntime::sleep_until(end).await,
                    None => self.inner.config.heartbeat_schedule().next().await,
                }
            };
            tokio::select! {
                biased;
                changed = server.changed() => if changed.is_err() { return },
                () = contact.transfer.notified() => (),
                () = next_check => (),
            }
        }
    }

    /// Sends a heartbeat, and waits until the next one is due. Has the lease published when a majority has answered.
    async fn heartbeat(&self) {
        let (raft, sent) = (&self.inner.raft, LocalInstant::now());
        let due = self.inner.config.heartbeat_schedule().next();
        // Ignore the result: the trigger fails only if the group has stopped.
        drop(raft.trigger().heartbeat().await);
        let renew_lease = async {
            let mut data = raft.data_metrics();
            while data.borrow_and_update().last_quorum_acked.is_none_or(|acked| acked.into_inner() < sent) {
                data.changed().await.ok()?;
            }
            self.inner.progress.changed.notify_one();
            std::future::pending::<Option<()>>().await
        };
        tokio::select! {
            biased;
            () = due => (),
            _ = renew_lease => std::future::pending().await,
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
        contact.record_append();
        assert_eq!(contact.lease_end(length), Some(LocalInstant::now() + length));
        contact.record_transfer();
        assert_eq!((contact.lease_end(length), contact.heard_at()), (None, Some(LocalInstant::now())));
        contact.record_append();
        tokio::time::sleep(length / 2).await;
        assert!(contact.lease_end(length).is_some());
        tokio::time::sleep(length / 2).await;
        assert_eq!(contact.lease_end(length), None);
    }
}

//! Waits for changes of a replica's role. openraft publishes them together with the time of each append.

use openraft::async_runtime::watch::WatchReceiver;
use openraft::metrics::RaftServerMetrics;
use openraft::type_config::alias::WatchReceiverOf;

use crate::bindings::types::Types;

/// Follows the role, the vote, the leader and the members of a replica.
pub(super) struct RoleWatch {
    metrics: WatchReceiverOf<Types, RaftServerMetrics<Types>>,
    seen: RaftServerMetrics<Types>,
}

impl RoleWatch {
    pub(super) fn new(mut metrics: WatchReceiverOf<Types, RaftServerMetrics<Types>>) -> Self {
        let seen = metrics.borrow_and_update().clone();
        Self { metrics, seen }
    }

    /// The metrics at the last change that [`Self::changed`] has reported.
    pub(super) const fn seen(&self) -> &RaftServerMetrics<Types> {
        &self.seen
    }

    /// Waits for the next change. False if openraft has stopped.
    pub(super) async fn changed(&mut self) -> bool {
        let role = |metrics: &RaftServerMetrics<Types>| {
            let memberships = (*metrics.membership_config.log_id(), *metrics.committed_membership_config.log_id());
            (metrics.state, metrics.vote, metrics.current_leader, memberships)
        };
        while self.metrics.changed().await.is_ok() {
            let metrics = self.metrics.borrow_and_update();
            if role(&metrics) != role(&self.seen) {
                self.seen = metrics.clone();
                return true;
            }
        }
        false
    }
}

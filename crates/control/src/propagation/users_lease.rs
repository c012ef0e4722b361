//! Whether a node may lack a change of the users that another node has acknowledged; for `acl-strict`.
//!
//! The node extends a lease while it is in contact with its cluster. The lease also runs out while the process is paused.
//! Contact alone does not renew it then, because the first messages after a pause are old: a read barrier does.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use raft::Clock;

use crate::control_plane::ControlPlane;
use crate::propagation::read_barrier::topology_read_barrier;

/// This is longer than an election, and shorter than the time for which a change of the users waits for each node.
const LEASE_NS: u64 = 1_500_000_000;
const EXTEND_EVERY: Duration = Duration::from_millis(400);

/// Whether this node has been cut off from its cluster, or paused, and has not caught up since.
pub fn may_have_outdated_users(node: &ControlPlane) -> bool {
    node.single_shard().is_none()
        && node.clock.monotonic_ns().saturating_sub(node.propagation.users_lease_ns.load(Ordering::Acquire)) > LEASE_NS
}

/// Runs for as long as the node does.
pub(crate) async fn keep_extending(node: Arc<ControlPlane>) {
    node.propagation.users_lease_ns.store(node.clock.monotonic_ns(), Ordering::Release);
    loop {
        let began_ns = node.clock.monotonic_ns();
        let is_current = !node.config.current().acl_strict
            || !node.is_cut_off()
                && (!may_have_outdated_users(&node) || topology_read_barrier(&node, EXTEND_EVERY).await);
        if is_current {
            node.propagation.users_lease_ns.store(began_ns, Ordering::Release);
        }
        // A node without a valid lease refuses its clients, so it tries again soon.
        let pause = if is_current { node.until_next(EXTEND_EVERY) } else { EXTEND_EVERY / 8 };
        tokio::time::sleep(pause).await;
    }
}

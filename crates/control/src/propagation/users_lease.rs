//! Whether a node may lack a change of the users that another node has acknowledged; for `acl-strict`.
//!
//! The node extends a lease while it is in contact with the group that stores the users. The lease also runs out while
//! the process is paused. Contact alone does not renew it then, because the first messages after a pause are old: a read
//! barrier does.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use raft::Clock;

use crate::control_plane::ControlPlane;
use crate::peer::queries::ask_read_index;
use crate::propagation::read_barrier::topology_read_barrier;

/// This is longer than an election, and shorter than the time for which a change of the users waits for each node.
const LEASE_NS: u64 = 1_500_000_000;
const EXTEND_EVERY: Duration = Duration::from_millis(400);

/// Whether this node has been cut off from the other nodes, or paused, and has not caught up since.
pub fn may_have_outdated_users(node: &ControlPlane) -> bool {
    node.clock.monotonic_ns() >= node.propagation.users_lease_end_ns.load(Ordering::Acquire)
        && (node.single_shard().is_none() || node.is_replicated_server())
}

/// Ends the lease of a node that could not fetch the users at its start.
pub(crate) fn revoke(node: &ControlPlane) {
    node.propagation.users_lease_end_ns.store(0, Ordering::Release);
}

/// Runs for as long as the node does.
pub(crate) async fn keep_extending(node: Arc<ControlPlane>) {
    let extend = |from_ns: u64| node.propagation.users_lease_end_ns.store(from_ns + LEASE_NS, Ordering::Release);
    extend(node.clock.monotonic_ns());
    loop {
        let began_ns = node.clock.monotonic_ns();
        let is_current = !node.config.current().acl_strict
            || is_in_contact(&node) && (!may_have_outdated_users(&node) || catch_up(&node).await);
        if is_current {
            extend(began_ns);
        }
        // A node without a valid lease refuses its clients, so it tries again soon.
        let pause = if is_current { node.until_next(EXTEND_EVERY) } else { EXTEND_EVERY / 8 };
        tokio::time::sleep(pause).await;
    }
}

fn is_in_contact(node: &ControlPlane) -> bool {
    if node.is_replicated_server() { node.home().is_in_touch() } else { !node.is_cut_off() }
}

/// Passes a read barrier of the group that stores the users. Returns false if that takes too long.
async fn catch_up(node: &ControlPlane) -> bool {
    if !node.is_replicated_server() {
        return topology_read_barrier(node, EXTEND_EVERY).await;
    }
    let home = node.home();
    let confirming = home.confirm_reading(async |leader, group| ask_read_index(node, leader, group).await);
    tokio::time::timeout(EXTEND_EVERY, confirming).await.unwrap_or(false)
}

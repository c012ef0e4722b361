//! Whether a node may lack a change of the users that another node has acknowledged; for `acl-strict`.
//!
//! The node extends a lease while it is in contact with the group that stores the users. The lease also runs out while
//! the process is paused. Contact alone does not renew it then, because the first messages after a pause are old: a read
//! barrier does. A proxy-only node gets its lease from the reports of members that are in contact.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use raft::Clock;

use crate::control_plane::ControlPlane;
use crate::peer::queries::ask_read_index;
use crate::propagation::read_barrier::topology_read_barrier;
use crate::proxy_only::messages::PROXY_LEASE;

/// This is longer than an election.
const LEASE: Duration = Duration::from_millis(1500);
/// A node that loses contact notices that within 2 s, and may give a proxy-only node a lease until then.
pub(crate) const STOPS_WITHIN: Duration = PROXY_LEASE.saturating_add(Duration::from_secs(2));
const EXTEND_EVERY: Duration = Duration::from_millis(400);

/// The reply to commands while [`is_stopped_by_acl_strict`] holds.
pub const CUT_OFF: &str = "CLUSTERDOWN this node is cut off from its cluster, and acl-strict is set: it does not know the newest users. \
     If the majority is lost for good, restart the node without acl-strict";

/// Whether `acl-strict` is set, and stops this node from serving now.
pub fn is_stopped_by_acl_strict(node: &ControlPlane) -> bool {
    node.config.current().acl_strict && may_have_outdated_users(node)
}

/// Whether this node has been cut off from the other nodes, or paused, and has not caught up since.
fn may_have_outdated_users(node: &ControlPlane) -> bool {
    node.clock.monotonic_ns() >= node.propagation.users_lease_end_ns.load(Ordering::Acquire)
        && (node.single_shard().is_none() || node.is_replicated_server())
}

/// Ends the lease of a node that could not fetch the users at its start.
pub(crate) fn revoke(node: &ControlPlane) {
    node.propagation.users_lease_end_ns.store(0, Ordering::Release);
}

/// Records that the node had the newest users at this time.
pub(crate) fn extend(node: &ControlPlane, from_ns: u64, lease: Duration) {
    let end_ns = from_ns + u64::try_from(lease.as_nanos()).expect("it is seconds");
    node.propagation.users_lease_end_ns.fetch_max(end_ns, Ordering::Release);
}

/// Runs for as long as the node does.
pub(crate) async fn keep_extending(node: Arc<ControlPlane>) {
    extend(&node, node.clock.monotonic_ns(), LEASE);
    loop {
        let began_ns = node.clock.monotonic_ns();
        let is_current = !node.config.current().acl_strict
            || is_in_contact(&node) && (!may_have_outdated_users(&node) || catch_up(&node).await);
        if is_current {
            extend(&node, began_ns, LEASE);
        }
        // A node without a valid lease refuses its clients, so it tries again soon.
        let pause = if is_current { node.until_next(EXTEND_EVERY) } else { EXTEND_EVERY / 8 };
        tokio::time::sleep(pause).await;
    }
}

fn is_in_contact(node: &ControlPlane) -> bool {
    if node.is_replicated_server() {
        node.home().is_in_touch()
    } else {
        node.upstream().is_none() && !node.is_cut_off()
    }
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

//! Invalidates client-side caches when a replica may miss writes: a leader without a lease, or a cut-off follower.

use std::sync::atomic::Ordering;

use crate::refusals::MASTERDOWN;
use crate::replica::Replica;

/// Whether clients use CLIENT TRACKING on this leader, so that [`check`] must be called often.
pub(super) fn is_relied_on(replica: &Replica) -> bool {
    replica.leads() && replica.shard.interest().keys
}

/// Invalidates all client-side caches if the leader has just lost its lease. Such a leader may have been replaced, and
/// would then miss changes. The sealer calls this periodically.
pub(super) fn check(replica: &Replica, now_ns: u64) {
    let is_lease_lost = is_relied_on(replica) && !replica.holds_lease(now_ns) && replica.status().voters.len() > 1;
    let was_lease_lost = replica.shard.changes.observed.is_lease_lost.swap(is_lease_lost, Ordering::Relaxed);
    if is_lease_lost && !was_lease_lost {
        replica.shard.changes.report_all_changed();
    }
}

/// On a follower that has lost contact or differs: invalidates all client-side caches and ends the blocked reads.
/// The sealer calls this once a second if reads must be linearizable.
pub(super) fn check_follower(replica: &Replica) {
    if replica.leads() || replica.is_in_touch() && !replica.shard.checks.is_suspect() {
        return;
    }
    if replica.shard.interest().keys {
        replica.shard.changes.report_all_changed();
    }
    replica.shard.unblock_follower_reads(MASTERDOWN);
}

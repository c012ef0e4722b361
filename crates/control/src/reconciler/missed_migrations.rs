//! After a shard's recovery: ends the slot migrations that the surviving copy has missed.
//!
//! The topology lists a migration only until both shards have applied its outcome. An older copy may still have the keys
//! of slots that have left, closed slots, or half of an import. The owners of the slots tell how those migrations ended.

use std::time::Duration;

use raft::Clock;
use shard::{Data, Replica};
use slot::SlotSet;
use topology::{Group, ShardId, Topology};

use super::Reconciler;
use super::migration::{forgotten_outcomes, may_write, slots_of};

/// The pause between two checks, in which a proposal is applied.
const AGAIN_AFTER: Duration = Duration::from_millis(50);
/// How long closing the departed slots may take before it is tried again.
const CLOSED_WITHIN: Duration = Duration::from_secs(1);

/// Returns when the replica has no migration left that the topology has forgotten. Returns at once unless the replica
/// is the only voter of a shard that is being recovered. No fence may be proposed meanwhile.
pub(super) async fn end_missed_migrations(reconciler: &Reconciler, shard: ShardId, replica: &Replica) {
    let (cluster, clock) = (reconciler.cluster(), &reconciler.node.clock);
    let is_recovering = |topology: &Topology| {
        let voter = topology.recovering_voter(Group::Shard(shard)).map(|voter| voter.id.0);
        voter.is_some() && voter == replica.group().map(|group| group.me().replica.0)
    };
    while let Some(topology) = cluster.topology().filter(|topology| is_recovering(topology)) {
        let is_stopped = replica.group().is_none_or(|group| group.status().borrow().stopped.is_some());
        let Some(mut desired) = slots_of(&topology, shard).filter(|_| !is_stopped) else { return };
        let found = replica.shard.data.try_read().filter(|_| replica.leads()).map(|data| {
            let is_behind = data.fence.version() < Some(desired.version);
            (is_behind, departed_slots(&data, &topology, shard), forgotten_outcomes(&data, &topology, shard))
        });
        if let Some((is_behind, departed, outcomes)) = found {
            if !is_behind || departed.is_empty() && outcomes.is_empty() {
                return;
            }
            if !may_write(reconciler, replica).await {
                tracing::warn!(%shard, "slots have migrated since this copy was written: set hold-formats to no");
                tokio::time::sleep(CLOSED_WITHIN).await;
            } else if departed.is_empty() {
                desired.migrations.extend(outcomes);
                replica.shard.batches.propose_slots(&desired, clock.monotonic_ns());
            } else {
                // Close the slots as a migration would. The next check finds that migration, and drops the keys. No
                // real migration has the number of the recovery's version.
                let closing = replica.shard.begin_closing(&departed);
                drop(tokio::time::timeout(CLOSED_WITHIN, closing.close(desired.version, clock)).await);
            }
        }
        tokio::time::sleep(AGAIN_AFTER).await;
    }
}

/// The slots that the copy still serves, although they have left the shard.
fn departed_slots(data: &Data, topology: &Topology, shard: ShardId) -> SlotSet {
    let mut departed = data.open_slots();
    if let Some(known) = topology.shard(shard) {
        departed.subtract(&known.slots);
        departed.subtract(&known.kept);
    }
    departed
}

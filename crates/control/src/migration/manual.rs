//! Opens slots for a manual migration (SETSLOT MIGRATING or IMPORTING). Slots that stay open are then announced to the
//! topology; see open_slots.rs.

use std::sync::Arc;
use std::time::Duration;

use raft::Clock;
use slot::Slot;
use tokio::time::Instant;
use topology::{Change, MigrationPhase, MigrationResult, MigrationSide, NewMigration, Refusal, SlotMigration};

use crate::Undecided;
use crate::cluster::Cluster;
use crate::control_plane::ControlPlane;
use crate::migration::requests::{close_open_slot, manual_migration, until_routes_are_current};
use crate::propagation::topology_changes::{change_topology, change_topology_by};

/// A slot that stays open for this long is announced to the topology.
const ANNOUNCE_AFTER: Duration = Duration::from_millis(200);
/// How long SETSLOT STABLE tries to update the topology.
const CLOSED_WITHIN: Duration = Duration::from_secs(2);
/// How long an earlier migration of the same slot may take to settle, that is, until both shards have applied its
/// outcome.
const SETTLED_WITHIN_MS: u64 = 10_000;

/// Opens a slot for a manual migration, on this node only. Returns false if too many slots are open.
pub fn open_slot(node: &ControlPlane, slot: Slot, source: MigrationSide, target: MigrationSide) -> bool {
    let Some(cluster) = node.cluster() else { return false };
    cluster.open_slots.insert(slot, manual_migration(node, slot, source, target))
}

/// The source and the target of a slot that is open here and not yet announced to the topology.
pub fn open_slot_sides(node: &ControlPlane, slot: Slot) -> Option<(MigrationSide, MigrationSide)> {
    node.cluster()?.open_slots.ends(slot)
}

/// Records that this node has received SETSLOT MIGRATING for a slot.
pub fn record_migrating(node: &ControlPlane, slot: Slot) {
    if let Some(cluster) = node.cluster() {
        cluster.open_slots.record_migrating(slot);
    }
}

/// Whether this node got SETSLOT MIGRATING for the slot and has not closed it since.
pub fn is_migrating(node: &ControlPlane, slot: Slot) -> bool {
    node.cluster().is_some_and(|cluster| cluster.open_slots.is_migrating(slot))
}

/// Whether any slot is open here that is not yet announced to the topology.
pub fn has_open_slots(node: &ControlPlane) -> bool {
    node.cluster().is_some_and(|cluster| !cluster.open_slots.is_empty())
}

/// The open slots that are not yet announced to the topology, each with its source and target.
pub fn unannounced_slots(node: &ControlPlane) -> Vec<(Slot, MigrationSide, MigrationSide)> {
    let all = node.cluster().into_iter().flat_map(|cluster| cluster.open_slots.all());
    all.filter_map(|new| Some((new.slots.iter().next()?, new.source, new.target))).collect()
}

/// Runs SETSLOT STABLE for a slot that is open on this node. An announcement of the slot may be in flight, and
/// would reopen the slot. So this first announces the slot to the topology, and then closes it there.
///
/// # Errors
/// If the outcome is unknown. Then the slot may still be open.
pub async fn close_in_topology(node: &ControlPlane, slot: Slot) -> Result<(), Undecided> {
    let until = Instant::now() + CLOSED_WITHIN;
    loop {
        announce_open_slots(node).await;
        if open_slot_sides(node, slot).is_none() {
            break;
        }
        if Instant::now() >= until {
            return Err(Undecided);
        }
        tokio::time::sleep(ANNOUNCE_AFTER).await;
    }
    close_open_slot(node, slot);
    let topology = node.cluster().and_then(Cluster::topology);
    let known = topology.as_ref().and_then(|topology| topology.migration_of(slot));
    if let Some(known) = known.filter(|known| known.phase == MigrationPhase::Announced) {
        let end = Change::EndMigration {
            id: known.id,
            ending: MigrationResult::Undone(String::new()),
            at_ms: node.clock.wall_ms(),
        };
        // The topology never refuses to end a migration that is only announced.
        let _decision = change_topology(node, vec![end]).await?;
        until_routes_are_current(node).await;
    }
    Ok(())
}

/// Announces all locally open slots to the topology.
pub async fn announce_open_slots(node: &ControlPlane) {
    let Some(cluster) = node.cluster() else { return };
    let waiting = cluster.open_slots.all();
    if waiting.is_empty() {
        return;
    }
    let commands: Vec<_> = waiting.iter().map(|new| vec![Change::BeginMigration(Box::new(new.clone()))]).collect();
    let decided = tokio::select! {
        biased;
        // Cancel the attempt: if it continued, it could reopen a slot after SETSLOT STABLE has closed it.
        () = until_closed_or_known(cluster, &waiting) => return,
        decided = change_topology_by(node, &commands) => decided,
    };
    // If the outcome is unknown, retry later. Announcing a slot twice has no further effect.
    let Ok(decisions) = decided else { return };
    let now_ms = node.clock.wall_ms();
    for (migration, decision) in waiting.iter().zip(decisions) {
        let waits = matches!(decision, Err(Refusal::SlotMigrating(_))) && now_ms < migration.at_ms + SETTLED_WITHIN_MS;
        if !waits {
            cluster.open_slots.announced(migration.id);
        }
    }
}

/// Waits until each slot in `waiting` is either closed on this node or listed in the topology. The other side of the
/// migration may also announce a slot, or hand it off. Removes the listed slots from this node's open slots.
async fn until_closed_or_known(cluster: &Cluster, waiting: &[NewMigration]) {
    let mut route_changes = cluster.watch_routes();
    loop {
        let topology = cluster.topology();
        let is_known = |new: &&NewMigration| {
            let Some((topology, slot)) = topology.as_ref().zip(new.slots.iter().next()) else { return false };
            let is_active =
                |known: &&Arc<SlotMigration>| known.phase == MigrationPhase::Announced || known.is_in_progress();
            let target = topology.migration_of(slot).filter(is_active).map(|known| known.target.shard);
            [target, topology.owner(slot)].contains(&Some(new.target.shard))
        };
        waiting.iter().filter(is_known).for_each(|new| cluster.open_slots.announced(new.id));
        if waiting.iter().all(|new| new.slots.iter().all(|slot| cluster.open_slots.ends(slot).is_none())) {
            return;
        }
        drop(tokio::time::timeout(ANNOUNCE_AFTER, route_changes.changed()).await);
    }
}

/// Runs until the node stops. Whenever a slot stays open for `ANNOUNCE_AFTER`, announces it to the topology.
pub(crate) async fn announce_loop(node: &ControlPlane) {
    let Some(cluster) = node.cluster() else { return };
    loop {
        cluster.open_slots.wait().await;
        tokio::time::sleep(ANNOUNCE_AFTER).await;
        announce_open_slots(node).await;
    }
}

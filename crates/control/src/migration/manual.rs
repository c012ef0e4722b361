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

/// A slot that stays open for this long is announced to the topology.
const ANNOUNCE_AFTER: Duration = Duration::from_millis(200);
/// How long SETSLOT STABLE tries to update the topology.
const CLOSED_WITHIN: Duration = Duration::from_secs(2);
/// How long an earlier migration of the same slot may take to settle, that is, until both shards have applied its
/// outcome.
const SETTLED_WITHIN_MS: u64 = 10_000;

impl ControlPlane {
    /// Opens a slot for a manual migration, on this node only. Returns false if too many slots are open.
    pub fn open_slot(&self, slot: Slot, source: MigrationSide, target: MigrationSide) -> bool {
        let Some(cluster) = self.cluster() else { return false };
        cluster.open_slots.insert(slot, self.manual(slot, source, target))
    }

    /// The source and the target of a slot that is open here and not yet announced to the topology.
    pub fn open_slot_sides(&self, slot: Slot) -> Option<(MigrationSide, MigrationSide)> {
        self.cluster()?.open_slots.ends(slot)
    }

    /// Records that this node has received SETSLOT MIGRATING for a slot.
    pub fn record_migrating(&self, slot: Slot) {
        if let Some(cluster) = self.cluster() {
            cluster.open_slots.record_migrating(slot);
        }
    }

    /// Whether this node got SETSLOT MIGRATING for the slot and has not closed it since.
    pub fn is_migrating(&self, slot: Slot) -> bool {
        self.cluster().is_some_and(|cluster| cluster.open_slots.is_migrating(slot))
    }

    /// Whether any slot is open here that is not yet announced to the topology.
    pub fn has_open_slots(&self) -> bool {
        self.cluster().is_some_and(|cluster| !cluster.open_slots.is_empty())
    }

    /// The open slots that are not yet announced to the topology, each with its source and target.
    pub fn unannounced_slots(&self) -> Vec<(Slot, MigrationSide, MigrationSide)> {
        let all = self.cluster().into_iter().flat_map(|cluster| cluster.open_slots.all());
        all.filter_map(|new| Some((new.slots.iter().next()?, new.source, new.target))).collect()
    }

    /// Runs SETSLOT STABLE for a slot that is open on this node. An announcement of the slot may be in flight, and
    /// would reopen the slot. So this first announces the slot to the topology, and then closes it there.
    ///
    /// # Errors
    /// If the outcome is unknown. Then the slot may still be open.
    pub async fn close_in_topology(&self, slot: Slot) -> Result<(), Undecided> {
        let until = Instant::now() + CLOSED_WITHIN;
        loop {
            self.announce_open_slots().await;
            if self.open_slot_sides(slot).is_none() {
                break;
            }
            if Instant::now() >= until {
                return Err(Undecided);
            }
            tokio::time::sleep(ANNOUNCE_AFTER).await;
        }
        self.close_open_slot(slot);
        let topology = self.cluster().and_then(Cluster::topology);
        let known = topology.as_ref().and_then(|topology| topology.migration_of(slot));
        if let Some(known) = known.filter(|known| known.phase == MigrationPhase::Announced) {
            let end = Change::EndMigration {
                id: known.id,
                ending: MigrationResult::Undone(String::new()),
                at_ms: self.clock.wall_ms(),
            };
            // The topology never refuses to end a migration that is only announced.
            let _decision = self.change_topology(vec![end]).await?;
            self.until_routes_are_current().await;
        }
        Ok(())
    }

    /// Closes a slot that the topology does not know as open.
    pub fn close_open_slot(&self, slot: Slot) {
        if let Some(cluster) = self.cluster() {
            cluster.open_slots.remove(slot);
        }
    }

    /// Announces all locally open slots to the topology.
    pub async fn announce_open_slots(&self) {
        let Some(cluster) = self.cluster() else { return };
        let waiting = cluster.open_slots.all();
        if waiting.is_empty() {
            return;
        }
        let commands: Vec<_> = waiting.iter().map(|new| vec![Change::BeginMigration(Box::new(new.clone()))]).collect();
        let decided = tokio::select! {
            biased;
            // Cancel the attempt: if it continued, it could reopen a slot after SETSLOT STABLE has closed it.
            () = until_closed_or_known(cluster, &waiting) => return,
            decided = self.change_topology_by(&commands) => decided,
        };
        // If the outcome is unknown, retry later. Announcing a slot twice has no further effect.
        let Ok(decisions) = decided else { return };
        let now_ms = self.clock.wall_ms();
        for (migration, decision) in waiting.iter().zip(decisions) {
            let waits =
                matches!(decision, Err(Refusal::SlotMigrating(_))) && now_ms < migration.at_ms + SETTLED_WITHIN_MS;
            if !waits {
                cluster.open_slots.announced(migration.id);
            }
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
        node.announce_open_slots().await;
    }
}

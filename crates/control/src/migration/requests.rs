//! Handles the requests of clients and other nodes about slot migrations. The leader of the source shard drives a
//! migration: see reconciler/migration.rs.

use std::time::Duration;

use raft::{Clock, GroupId};
use shard::{KeysImport, SLOT_MIGRATION_FORMAT};
use slot::{Slot, SlotRange};
use topology::{Change, MigrationId, MigrationPhase, MigrationSide, NewMigration, Refusal, ShardId, Topology};

use crate::cluster::Cluster;
use crate::control_plane::ControlPlane;
use crate::migration::precheck::check_migration;
use crate::not_done::NotDone;
use crate::peer::messages::Answer;
use crate::peer::request::extra_time_for;
use crate::propagation::topology_changes::change_topology;
use crate::upgrade::negotiation;

/// How long a client waits until the topology accepts the handoff of a slot.
const HAND_OFF_TIMEOUT: Duration = Duration::from_secs(60);
/// The most slots that may be migrating out of one shard. Beyond that, a client that hands off another slot has to
/// wait.
const IN_PROGRESS_MAX: usize = 256;
/// The pause between two checks of a slot's handoff. A change of the routes ends the pause early.
const POLL_EVERY: Duration = Duration::from_millis(250);
/// How long a command that returns the cluster's layout waits for handed-off slots to reach their target shard.
const ARRIVED_WITHIN: Duration = Duration::from_secs(3);
/// How long a client waits until the routes show the current topology. After that the client gets its reply anyway.
const ROUTES_CURRENT_WITHIN: Duration = Duration::from_secs(1);
/// How long a chunk of importing keys may take to be applied.
const APPLIED_WITHIN: Duration = Duration::from_secs(2);

/// The next step for a slot that a client hands off.
#[derive(Debug, PartialEq, Eq)]
enum SlotAction {
    /// The slot has reached the target, or will without further action.
    Done,
    /// Wait: an earlier migration of the slot is ending, or too many slots are migrating.
    Wait,
    /// Propose the handoff to the topology.
    HandOff,
    /// The slot belongs to another migration.
    Taken,
}

fn next_slot_action(topology: &Topology, slot: Slot, target: ShardId) -> SlotAction {
    let Some(known) = topology.migration_of(slot) else {
        return if topology.owner(slot) == Some(target) { SlotAction::Done } else { SlotAction::HandOff };
    };
    let is_same = known.target.shard == target;
    match known.phase {
        MigrationPhase::Moved if is_same => SlotAction::Done,
        MigrationPhase::Announced if is_same => SlotAction::HandOff,
        _ if known.is_in_progress() && is_same => {
            let leaving = topology.migrations_of(known.source.shard).filter(|other| other.is_handed_off());
            let count: usize = leaving.map(|other| other.slots.len()).sum();
            if count <= IN_PROGRESS_MAX { SlotAction::Done } else { SlotAction::Wait }
        }
        MigrationPhase::Announced | MigrationPhase::Gathering | MigrationPhase::Running => SlotAction::Taken,
        MigrationPhase::Moved | MigrationPhase::Undone { .. } => SlotAction::Wait,
    }
}

/// Hands off a slot with its keys to another shard. Returns once the topology has accepted the handoff: the slot
/// migrates shortly afterwards, together with other slots. If SETSLOT MIGRATING or IMPORTING has already announced
/// this migration, the handoff continues it.
///
/// # Errors
/// The reason why the handoff failed. After a timeout it may still happen.
pub async fn hand_off_slot(
    node: &ControlPlane,
    slot: Slot,
    source: MigrationSide,
    target: MigrationSide,
) -> Result<(), NotDone> {
    let cluster = node.cluster().ok_or("This instance has cluster support disabled")?;
    let giving = tokio::time::timeout(HAND_OFF_TIMEOUT, hand_off(node, cluster, slot, source, target));
    giving.await.unwrap_or_else(|_| {
        Err(format!("Slot {slot} has to wait for others that do not arrive: their master or the new one does not answer. Try again")
            .into())
    })?;
    until_routes_are_current(node).await;
    Ok(())
}

async fn hand_off(
    node: &ControlPlane,
    cluster: &Cluster,
    slot: Slot,
    source: MigrationSide,
    target: MigrationSide,
) -> Result<(), NotDone> {
    close_open_slot(node, slot);
    let mut route_changes = cluster.watch_routes();
    loop {
        route_changes.mark_unchanged();
        let topology = cluster.topology().ok_or("The cluster is not known yet")?;
        match next_slot_action(&topology, slot, target.shard) {
            SlotAction::Done => return Ok(()),
            SlotAction::Taken => return Err(format!("Slot {slot} is being moved to another node").into()),
            SlotAction::Wait => (),
            SlotAction::HandOff => {
                let new = manual_migration(node, slot, source, target);
                // A resharding tool hands off thousands of slots, so run the precheck only for the first migration
                // of a series.
                if !topology.migrations_of(target.shard).any(|known| known.is_handed_off()) {
                    check_migration(node, &new.slots, source.shard, target.shard).await?;
                }
                match change_topology(node, vec![Change::HandOffSlots(Box::new(new))]).await {
                    Ok(Ok(_)) => continue,
                    // This node's topology is stale, so retry.
                    Ok(Err(Refusal::SlotMigrating(_))) | Err(_) => (),
                    Ok(Err(refusal)) => return Err(refusal.to_string().into()),
                }
            }
        }
        drop(tokio::time::timeout(POLL_EVERY, route_changes.changed()).await);
    }
}

/// Waits until manually handed-off slots have reached their targets, or until a timeout.
pub async fn until_arrived(node: &ControlPlane) {
    let Some(cluster) = node.cluster() else { return };
    let mut route_changes = cluster.watch_routes();
    let is_handed_off = |topology: &Topology| topology.migrations().iter().any(|known| known.is_handed_off());
    let arrived = async {
        while cluster.topology().is_some_and(|topology| is_handed_off(&topology)) {
            // This fails only if the node has shut down.
            drop(route_changes.changed().await);
        }
    };
    drop(tokio::time::timeout(ARRIVED_WITHIN, arrived).await);
    until_routes_are_current(node).await;
}

/// Waits until the routes that clients see have caught up with this node's current topology, or until a timeout.
pub async fn until_routes_are_current(node: &ControlPlane) {
    let Some((cluster, known)) = node.cluster().and_then(|cluster| Some((cluster, cluster.topology()?))) else {
        return;
    };
    let mut route_changes = cluster.watch_routes();
    let shown = async {
        while cluster.routes().view().is_none_or(|view| view.version() < known.version()) {
            // This fails only if the node has shut down.
            drop(route_changes.changed().await);
        }
    };
    drop(tokio::time::timeout(ROUTES_CURRENT_WITHIN, shown).await);
}

/// Builds the manual migration of one slot that SETSLOT begins.
pub(crate) fn manual_migration(
    node: &ControlPlane,
    slot: Slot,
    source: MigrationSide,
    target: MigrationSide,
) -> NewMigration {
    let (id, slots, at_ms) = (new_migration_id(node), SlotRange::from(slot).into(), node.clock.wall_ms());
    NewMigration { id, slots, source, target, manual: true, at_ms }
}

/// Generates a random migration id.
pub fn new_migration_id(node: &ControlPlane) -> MigrationId {
    let mut id = [0; 20];
    for piece in id.chunks_mut(8) {
        piece.copy_from_slice(&node.random.next_u64().to_be_bytes()[..piece.len()]);
    }
    MigrationId(id)
}

/// Proposes a chunk of importing keys to a shard's log, if this node leads the shard. Answers with the number of
/// the next chunk that the shard expects.
pub(crate) async fn import_keys(node: &ControlPlane, group: GroupId, bytes: &[u8]) -> Answer {
    let Some(replica) = node.replica_of(group).filter(|replica| replica.leads()) else { return Answer::NotNow };
    let Some(import) = KeysImport::decode(bytes) else {
        return Answer::Refused("keys that this version cannot read".to_owned());
    };
    if !replica.shard.formats.allows(SLOT_MIGRATION_FORMAT) {
        negotiation::agree_now(node, &replica).await;
    }
    // A new shard must have the hash key (seed) for its hash tables before it takes any data.
    let has_key =
        replica.shard.data.read_within(APPLIED_WITHIN).await.is_some_and(|data| data.settings().hash_key != [0; 2]);
    if !has_key || !replica.shard.formats.allows(SLOT_MIGRATION_FORMAT) {
        return Answer::NotNow;
    }
    let (number, term, chunk) = (import.head.number, import.head.term, import.head.chunk);
    let next = || replica.shard.data.try_read().map(|data| data.migrations.next_chunk(number, term));
    match next() {
        Some(Err(why)) => return Answer::Refused(why.to_owned()),
        Some(Ok(next)) if next > chunk => return Answer::Index(next),
        Some(Ok(next)) if next == chunk => (),
        Some(Ok(_)) => return Answer::Refused("what had arrived is no longer there".to_owned()),
        None => return Answer::NotNow,
    }
    if let Some(why) = replica.shard.limits.lacks_capacity_for(&import) {
        return Answer::Refused(why.to_owned());
    }
    if !replica.shard.batches.propose_import(&import, node.clock.monotonic_ns()) {
        return Answer::NotNow;
    }
    let is_waiting = |data: &shard::Data| data.migrations.next_chunk(number, term).is_ok_and(|next| next <= chunk);
    let applied = replica.shard.until(|data| !is_waiting(data));
    drop(tokio::time::timeout(APPLIED_WITHIN + extra_time_for(bytes.len()), applied).await);
    match next() {
        Some(Ok(next)) if next > chunk => Answer::Index(next),
        Some(Err(why)) => Answer::Refused(why.to_owned()),
        _ => Answer::NotNow,
    }
}

/// Closes a slot that the topology does not know as open.
pub fn close_open_slot(node: &ControlPlane, slot: Slot) {
    if let Some(cluster) = node.cluster() {
        cluster.open_slots.remove(slot);
    }
}

//! Updates the slot owners of an outdated topology from the shards' own logs.
//!
//! The copy from which the metadata group is recovered may have missed migrations. Its topology would give those slots
//! back to shards that have dropped their keys. The fences in the shards' logs know better.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use slot::SlotSet;

use super::Topology;
use crate::{Change, Fence, MigrationResult, Refusal, ShardId};

/// What the log of one replica says about the slots of its shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoggedSlots {
    /// The shard.
    pub shard: ShardId,
    /// The slots whose keys the replica has, including those that it has closed for a migration.
    pub fence: Fence,
    /// The slots that it has imported completely, and does not serve yet.
    pub arrived: SlotSet,
}

/// The migrations that a topology has missed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MissedMoves {
    /// The slots that each shard has gained.
    pub gained: BTreeMap<ShardId, SlotSet>,
    /// The slots that have left their shard, and that no replica of a known shard has.
    pub lost: SlotSet,
}

impl Topology {
    /// Compares the slot owners with the logs of the surviving replicas.
    pub fn missed_moves(&self, replicas: &[LoggedSlots]) -> MissedMoves {
        let mut newest: Vec<&LoggedSlots> =
            replicas.iter().filter(|log| self.shards.contains_key(&log.shard)).collect();
        newest.sort_by_key(|log| (log.shard, Reverse((log.fence.version, log.arrived.len()))));
        newest.dedup_by_key(|log| log.shard);
        newest.sort_by_key(|log| Reverse(log.fence.version));
        let mut missed = MissedMoves::default();
        let mut unclaimed = SlotSet::all();
        for log in newest.iter().filter(|log| log.fence.version > self.version) {
            let mut left = self.shards[&log.shard].open_slots();
            left.subtract(&log.fence.slots);
            missed.lost.union_with(&left);
            missed.gained.insert(log.shard, take(&mut unclaimed, &log.fence.slots));
        }
        missed.lost.intersect_with(&unclaimed);
        for log in newest {
            let gained = missed.gained.entry(log.shard).or_default();
            gained.union_with(&take(&mut missed.lost, &log.arrived));
            gained.subtract(&self.shards[&log.shard].slots);
        }
        missed.gained.retain(|_, slots| !slots.is_empty());
        missed
    }

    /// The changes that give each shard the slots that it has gained, without moving keys. They must be applied together,
    /// and are refused if the topology has changed meanwhile.
    ///
    /// # Errors
    /// If this topology cannot have such owners.
    pub fn reassign(&self, gained: &BTreeMap<ShardId, SlotSet>, at_ms: u64) -> Result<Vec<Change>, Refusal> {
        let mut moved = SlotSet::new();
        gained.values().for_each(|slots| moved.union_with(slots));
        let node_of = |shard| self.homes(shard).next().ok_or(Refusal::UnknownShard);
        let mut changes = Vec::new();
        for known in self.migrations().iter().filter(|known| known.slots.overlaps(&moved)) {
            let ending = MigrationResult::Undone("a recovery has taken its outcome from the shards".to_owned());
            changes.push(Change::EndMigration { id: known.id, ending, at_ms });
            let settled = |shard| Change::MigrationsSettled { shard, numbers: vec![known.number] };
            changes.extend([known.source.shard, known.target.shard].map(settled));
        }
        for (&id, shard) in self.shards.iter().filter(|(_, shard)| shard.open_slots().overlaps(&moved)) {
            changes.push(Change::DelSlots { node: node_of(id)?, slots: take(&mut shard.open_slots(), &moved) });
        }
        let mut closing = self.clone();
        closing.apply_all(&changes)?;
        for (&id, shard) in &closing.shards {
            for part in shard.closing.iter().filter(|part| part.slots.overlaps(&moved)) {
                changes.push(Change::SlotsClosed { shard: id, number: part.number, kept: SlotSet::new() });
            }
        }
        for (&shard, slots) in gained {
            changes.push(Change::AddSlots { node: node_of(shard)?, slots: slots.clone() });
        }
        self.clone().apply_all(&changes).map(|_| changes)
    }
}

/// Removes the slots that `from` shares with `wanted`, and returns them.
fn take(from: &mut SlotSet, wanted: &SlotSet) -> SlotSet {
    let mut taken = from.clone();
    taken.intersect_with(wanted);
    from.subtract(wanted);
    taken
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{add, meet, node, shard, single, slots};
    use crate::{MigrationId, MigrationSide, NewMigration};

    /// Shard 1 has the slots 0-99, and migrates 0-9 to shard 2.
    fn outdated() -> Topology {
        let mut topology = single(1);
        meet(&mut topology, &mut single(2), 9);
        let [source, target] = [1, 2].map(|number| MigrationSide { shard: shard(number), node: node(number) });
        let new =
            NewMigration { id: MigrationId([7; 20]), slots: slots("0-9"), source, target, manual: false, at_ms: 5 };
        topology.apply_all(&[add(1, "0-99"), Change::BeginMigration(Box::new(new))]).unwrap();
        topology
    }

    #[test]
    fn the_newest_fence_with_a_slot_names_its_owner() {
        let log = |number, version, held, arrived| LoggedSlots {
            shard: shard(number),
            fence: Fence { version, slots: slots(held) },
            arrived: slots(arrived),
        };
        for (replicas, gained, lost) in [
            (vec![log(1, 1, "", ""), log(2, 1, "0-99", "")], "", ""),
            (vec![log(1, 1, "0-99", ""), log(2, 1, "", "0-9")], "", ""),
            (vec![log(2, 1, "", ""), log(2, 90, "0-19", "")], "0-19", ""),
            (vec![log(1, 90, "10-99", ""), log(2, 1, "", "0-9")], "0-9", ""),
            (vec![log(1, 95, "10-99", ""), log(2, 90, "0-19", "")], "0-9", ""),
            (vec![log(1, 90, "10-99", ""), log(3, 90, "0-9", "")], "", "0-9"),
        ] {
            let mut topology = outdated();
            let missed = topology.missed_moves(&replicas);
            assert_eq!(missed.lost, slots(lost), "{replicas:?}");
            topology.apply_all(&topology.reassign(&missed.gained, 6).unwrap()).unwrap();
            assert_eq!(topology.shards[&shard(2)].slots, slots(gained), "{replicas:?}");
            assert_eq!(topology.shards[&shard(1)].open_slots().len(), 100 - slots(gained).len());
            assert_eq!(topology.migrations().is_empty(), !gained.is_empty());
        }
    }
}

//! Finds the times that a backup cannot restore, because some slots were then on a shard that has been removed since.
//!
//! The logs of both the source and the target name a slot migration. If only one log of the backup does, the other
//! shard is gone, or its snapshot is later than the migration and limits the backup anyway.

use std::collections::BTreeMap;

use backup::{Manifest, Writer};
use node::MigrationOutcome;

/// Reads the logs that were written, and marks the end of the last migration from a removed shard.
pub(super) fn record_removed_shards(writer: &mut Writer, manifest: &Manifest) -> Result<(), backup::Error> {
    // For each migration that only one log names so far: when that shard learned that the slots had moved.
    let mut one_sided: BTreeMap<u64, Option<u64>> = BTreeMap::new();
    for shard in manifest.shards.iter().filter(|_| manifest.is_cluster) {
        let mut log = writer.log(&format!("{}/log", shard.id))?;
        let mut own: BTreeMap<u64, Option<u64>> = BTreeMap::new();
        while let Some(record) = log.read()? {
            for (number, outcome) in node::migrations_in(&record.payload) {
                let moved_ms = own.entry(number).or_default();
                *moved_ms = moved_ms.or_else(|| (outcome == MigrationOutcome::Moved).then_some(record.time_ms));
            }
        }
        for (number, moved_ms) in own {
            if one_sided.remove(&number).is_none() {
                one_sided.insert(number, moved_ms);
            }
        }
    }
    let since_ms = one_sided.into_values().flatten().max().filter(|since_ms| *since_ms > manifest.earliest_ms());
    since_ms.map_or(Ok(()), |since_ms| writer.create(&backup::all_slots_file(since_ms)))
}

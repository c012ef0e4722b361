//! Finds the last backups from before a loss of data, by their histories and their key counts.

use std::collections::BTreeMap;

use crate::{Backup, Catalog, KeyCounts, Peak, ShardCopy, Store};

/// For how many ended histories the last backup stays.
const HISTORIES_MAX: usize = 3;

/// The last backup of each of the latest histories that have ended, and the last before each time that half of the keys
/// were lost.
pub(crate) fn before_losses<'a>(catalog: &'a Catalog, store: Option<&Store>) -> Vec<&'a Backup> {
    let live = catalog.live();
    let Some((newest, earlier)) = live.split_last() else { return Vec::new() };
    let peaks: Vec<Option<Peak>> = earlier.iter().map(|backup| Peak::sum(backup, store).ok()).collect();
    let ended = live.windows(2).zip(&peaks).rev().filter(|(pair, _)| pair[0].manifest.ends_before(&pair[1].manifest));
    let with_keys = ended.filter(|(_, peak)| **peak != Some(Peak::default()));
    let mut protected: Vec<&Backup> = with_keys.map(|(pair, _)| pair[0]).take(HISTORIES_MAX).collect();
    protected.extend(before_partial_losses(newest, earlier, store));
    // A count that cannot be read must not cost a backup.
    let keys_now = KeyCounts::sum(newest, store).map_or(Some(0), |keys| Some(keys?.values().sum::<u64>()));
    let Some(mut keys_later) = keys_now else { return protected };
    let mut uncertain = Vec::new();
    for (&backup, peak) in earlier.iter().zip(peaks).rev() {
        match peak {
            // Continue the search, because this backup may be nearly empty itself.
            Some(peak) if peak.keys > keys_later.saturating_mul(2) => {
                keys_later = keys_later.max(certain_keys(backup, store));
                protected.push(backup);
            }
            Some(peak) if peak.is_uncertain && is_mostly_log(backup) => uncertain.push(backup),
            Some(_) => (),
            None => protected.push(backup),
        }
    }
    protected.extend(largest(&uncertain));
    protected
}

/// Chooses by size among backups without reliable counts, which come newest first. It keeps the largest, the newest,
/// and each one that is more than twice as large as the last one kept.
fn largest<'a>(backups: &[&'a Backup]) -> Vec<&'a Backup> {
    let mut kept = Vec::from_iter(backups.iter().copied().max_by_key(|backup| backup.manifest.size_bytes()));
    let mut later_bytes = 0;
    for &backup in backups {
        if backup.manifest.size_bytes() / 2 > later_bytes {
            later_bytes = backup.manifest.size_bytes();
            kept.push(backup);
        }
    }
    kept
}

/// How many keys a backup has certainly had at one time. The peaks of its shards count a key again after each migration.
fn certain_keys(backup: &Backup, store: Option<&Store>) -> u64 {
    if backup.manifest.shards.len() == 1 {
        return Peak::sum(backup, store).map_or(0, |peak| peak.keys);
    }
    KeyCounts::sum(backup, store).ok().flatten().map_or(0, |keys| keys.values().sum())
}

/// The last backup before each time that one database or one shard has lost half of its keys.
fn before_partial_losses<'a>(newest: &Backup, earlier: &[&'a Backup], store: Option<&Store>) -> Vec<&'a Backup> {
    let at_start = |shard: &ShardCopy| Some(KeyCounts::read(newest, shard, store).ok()??.keys);
    let Some(mut keys_later) = Part::counts(newest, at_start) else { return Vec::new() };
    let mut protected = Vec::new();
    for &backup in earlier.iter().rev() {
        let Some(counts) = Part::counts(backup, |shard| Peak::by_database(backup, shard, store).ok()?) else {
            continue;
        };
        let mut has_lost = has_lost_while_resharded(&counts, &mut keys_later);
        for (part, keys) in counts {
            if let Some(later) = keys_later.get_mut(&part).filter(|later| keys > later.saturating_mul(2)) {
                *later = keys;
                has_lost = true;
            } else if matches!(part, Part::Database(_)) && !keys_later.contains_key(&part) {
                keys_later.insert(part, keys);
                has_lost = true;
            }
        }
        protected.extend(has_lost.then_some(backup));
    }
    protected
}

/// Compares the shards whose slots have changed as one pool, because keys may have moved between them. Returns whether
/// the pool has lost more than half the keys of its average shard. The earlier shards then replace those in `later`.
fn has_lost_while_resharded(earlier: &BTreeMap<Part, u64>, later: &mut BTreeMap<Part, u64>) -> bool {
    let only_in = |one: &BTreeMap<Part, u64>, other: &BTreeMap<Part, u64>| -> BTreeMap<Part, u64> {
        let shards = one.iter().filter(|(part, _)| matches!(part, Part::Shard(..)) && !other.contains_key(part));
        shards.map(|(part, keys)| (part.clone(), *keys)).collect()
    };
    let (before, after) = (only_in(earlier, later), only_in(later, earlier));
    let keys_before: u64 = before.values().sum();
    let lost = keys_before.saturating_sub(after.values().sum());
    let has_lost = lost.saturating_mul(2 * before.len() as u64) > keys_before;
    if has_lost {
        later.retain(|part, _| !after.contains_key(part));
        later.extend(before);
    }
    has_lost
}

/// What FLUSHDB, or FLUSHALL on one master, can empty.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Part {
    Database(u8),
    /// A shard's id and its slots.
    Shard(String, String),
}

impl Part {
    /// The keys of each shard, and of each database that has any; `None` if a count is missing.
    fn counts(
        backup: &Backup,
        of_shard: impl Fn(&ShardCopy) -> Option<BTreeMap<u8, u64>>,
    ) -> Option<BTreeMap<Self, u64>> {
        let mut counts = BTreeMap::new();
        for shard in &backup.manifest.shards {
            let keys = of_shard(shard)?;
            counts.insert(Self::Shard(shard.id.clone(), shard.slots.clone()), keys.values().sum());
            keys.into_iter().for_each(|(database, keys)| *counts.entry(Self::Database(database)).or_default() += keys);
        }
        Some(counts)
    }
}

/// Whether the logs are larger than the snapshots, so that they may have doubled the data.
fn is_mostly_log(backup: &Backup) -> bool {
    let bytes_of = |name: &str| -> u64 {
        backup.manifest.files.iter().filter(|file| file.path.ends_with(name)).map(|file| file.length_bytes).sum()
    };
    bytes_of("/log") > bytes_of("/snapshot")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each shard has its id, its slots and its key count.
    fn shards(all: &[(&str, &str, u64)]) -> BTreeMap<Part, u64> {
        all.iter().map(|&(id, slots, keys)| (Part::Shard(id.to_owned(), slots.to_owned()), keys)).collect()
    }

    #[test]
    fn a_resharding_is_no_loss_and_hides_none() {
        let earlier = shards(&[("a", "0-9", 30), ("b", "10-19", 30), ("c", "20-29", 30)]);
        let moved = |b, c| shards(&[("a", "0-9", 30), ("b", "10-28", b), ("c", "29", c)]);
        let removed = |a| shards(&[("a", "0-14", a), ("b", "15-29", 30)]);
        for (mut later, has_lost) in
            [(moved(57, 3), false), (moved(30, 0), true), (removed(58), false), (removed(30), true)]
        {
            assert_eq!(has_lost_while_resharded(&earlier, &mut later), has_lost);
            assert!(!has_lost_while_resharded(&earlier, &mut later), "only the last backup before the loss stays");
        }
    }
}

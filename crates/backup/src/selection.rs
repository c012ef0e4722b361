//! Selects the copy of each shard that a restore uses.
//!
//! A backup of a running cluster has all shards, so a restore uses that backup alone. After a disaster, each surviving
//! node provides a backup of its own shards. Then the newest state is assembled like this:
//!
//! 1. Begin with the backup that has the latest data.
//! 2. While slots are missing, add shards from other backups of the same cluster, the newest first.
//! 3. For each shard, take the copy whose log Raft would prefer: the highest last term, then the highest index. Of
//!    two backups of a running cluster, take the later one.
//! 4. Fill the remaining slots from older copies. Such slots have since migrated to a shard that no backup has.
//!
//! An earlier state is assembled likewise, from the copies that reach back to it.

use std::collections::BTreeSet;

use slot::SlotSet;

use crate::{Backup, Catalog, Error, ShardCopy};

/// A shard, and the backup that it is taken from.
#[derive(Clone, Copy, Debug)]
pub struct Selected<'a> {
    /// The backup.
    pub backup: &'a Backup,
    /// The shard's entry in that backup's manifest.
    pub shard: &'a ShardCopy,
}

/// The shards to restore.
#[derive(Clone, Debug)]
pub struct Selection<'a> {
    /// The backup with the latest data. The ACL users are restored from this backup.
    pub newest: &'a Backup,
    /// The shards.
    pub shards: Vec<Selected<'a>>,
}

impl<'a> Selection<'a> {
    /// Selects all shards of one backup.
    pub fn of(backup: &'a Backup) -> Self {
        Self { newest: backup, shards: shards_of(backup).collect() }
    }

    /// Selects the shard copies that together give the newest state in the catalog, or the state at `to_ms`.
    ///
    /// # Errors
    /// If there is no backup, or the log of a copy that may be the best cannot be read.
    pub fn merged(catalog: &'a Catalog, to_ms: Option<u64>) -> Result<Self, Error> {
        let mut selection = Self::of(catalog.choose(to_ms)?);
        if to_ms.is_some() && !selection.newest.is_rescued() {
            return Ok(selection);
        }
        let mut others = of_same_cluster(selection.newest, catalog);
        others.sort_by_key(|other| std::cmp::Reverse(other.manifest.reaches_ms));
        let others = others.into_iter().flat_map(shards_of);
        let others: Vec<Selected<'_>> = others.filter(|other| to_ms.is_none_or(|to_ms| other.covers(to_ms))).collect();
        for &other in &others {
            match selection.shards.iter().position(|taken| taken.shard.id == other.shard.id) {
                Some(at) if other.is_ahead_of(&selection.shards[at])? => selection.shards[at] = other,
                None if other.shard.slot_set().overlaps(&selection.missing_slots()) => selection.shards.push(other),
                _ => (),
            }
        }
        for other in others {
            if other.shard.slot_set().overlaps(&selection.missing_slots()) {
                selection.shards.push(other);
            }
        }
        Ok(selection)
    }

    /// The slots that no selected shard has, according to the manifests.
    pub fn missing_slots(&self) -> SlotSet {
        let mut missing = SlotSet::all();
        self.shards.iter().for_each(|taken| missing.subtract(&taken.shard.slot_set()));
        missing
    }

    /// Builds the messages that tell the operator which backups of the catalog the selection does not use.
    pub fn unused_backups(&self, catalog: &Catalog) -> Vec<String> {
        let mut lines: Vec<String> =
            catalog.damaged.iter().map(|why| format!("another backup cannot be used: {why}")).collect();
        let later = catalog.unfinished.iter().filter(|(_, begun_ms)| *begun_ms > self.newest.manifest.begun_ms);
        lines.extend(later.map(|(path, _)| format!("{} is newer, but was not finished", path.display())));
        let is_taken = |shard: &ShardCopy| self.shards.iter().any(|taken| taken.shard.id == shard.id);
        if let Some(other) = catalog.backups.iter().rev().find(|backup| !backup.manifest.shards.iter().any(is_taken)) {
            lines.push(format!(
                "{} is of another server or cluster, or of another history of this one: --backup {} takes it",
                other.path.display(),
                other.name()
            ));
        }
        lines
    }

    /// Whether all shards were copied from a running cluster in one round, so that their logs end at about one moment.
    pub fn is_of_one_moment(&self) -> bool {
        matches!(self.backups()[..], [only] if only.cluster_id().is_none())
    }

    /// The backups that the selection uses.
    pub fn backups(&self) -> Vec<&'a Backup> {
        let mut backups: Vec<&Backup> = self.shards.iter().map(|taken| taken.backup).chain([self.newest]).collect();
        backups.sort_by_key(|backup| &backup.path);
        backups.dedup_by_key(|backup| &backup.path);
        backups
    }
}

impl Selected<'_> {
    /// Whether the copy has the state at this time. The log of a stopped node ends with the shard's last write.
    fn covers(&self, time_ms: u64) -> bool {
        (self.shard.snapshot.is_none() || self.shard.since_ms <= time_ms)
            && !self.shard.forks.iter().any(|fork| fork.hides(time_ms))
            && (self.backup.is_rescued() || time_ms <= self.backup.manifest.reaches_ms)
    }

    fn is_ahead_of(&self, other: &Self) -> Result<bool, Error> {
        if self.backup.path == other.backup.path || self.shard.next <= other.shard.first() {
            return Ok(false);
        }
        // Of two backups of a running server, the later one wins. Its log may be shorter, if a disk was rolled back.
        if !self.backup.is_rescued() && !other.backup.is_rescued() {
            let end = |copy: &Self| (copy.backup.manifest.reaches_ms, copy.shard.next);
            return Ok(end(self) > end(other));
        }
        Ok((self.last_term()?, self.shard.next) > (other.last_term()?, other.shard.next))
    }

    fn last_term(&self) -> Result<u64, Error> {
        let (mut log, mut term) =
            (self.backup.log(self.shard)?, self.shard.snapshot.map_or(0, |snapshot| snapshot.term));
        while let Some(record) = log.read()? {
            term = record.term;
        }
        Ok(term)
    }
}

/// Returns the backups that come from the same cluster or server as `newest`.
fn of_same_cluster<'a>(newest: &Backup, catalog: &'a Catalog) -> Vec<&'a Backup> {
    let is_same_kind = |other: &&Backup| other.manifest.is_cluster == newest.manifest.is_cluster;
    let (rescued, others): (Vec<&Backup>, Vec<&Backup>) = catalog
        .backups
        .iter()
        .filter(is_same_kind)
        .partition(|other| other.is_rescued() && other.cluster_id() == newest.cluster_id());
    // A backup of a running cluster records no cluster id, so match it by its shard ids. It has all shards, and shard
    // ids are unique across clusters.
    let known: BTreeSet<&str> = rescued
        .iter()
        .copied()
        .chain([newest])
        .flat_map(|backup| &backup.manifest.shards)
        .map(|shard| &*shard.id)
        .collect();
    let shares_shard = |other: &&Backup| other.manifest.shards.iter().any(|shard| known.contains(&*shard.id));
    others.into_iter().filter(shares_shard).chain(rescued.iter().copied()).collect()
}

fn shards_of(backup: &Backup) -> impl Iterator<Item = Selected<'_>> {
    backup.manifest.shards.iter().map(move |shard| Selected { backup, shard })
}

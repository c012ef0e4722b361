//! Keeps a restore from taking the wrong history of a shard. `backup/history.rs` explains histories and forks.

use anyhow::bail;
use backup::{
    Backup, Catalog, KeyCounts, Manifest, Selected, Selection, ShardCopy, Store, TermChange, Writer, format_timestamp,
};
use slot::SlotSet;

use super::rebuild::Rebuilt;
use super::short_id;

/// Reads the logs that were written, and lists their forks in the manifest.
pub(super) fn record_forks(writer: &Writer, manifest: &mut Manifest) -> Result<(), backup::Error> {
    for shard in &mut manifest.shards {
        let log = writer.log(&format!("{}/log", shard.id))?;
        let changes = TermChange::find_all(log, shard, manifest.reaches_ms, node::is_fork_entry)?;
        shard.forks = changes.iter().filter(|change| change.is_fork).map(|change| change.fork).collect();
    }
    Ok(())
}

/// The backups among which a restore has chosen.
pub(super) struct Histories<'a> {
    pub(super) catalog: &'a Catalog,
    pub(super) store: Option<&'a Store>,
    pub(super) selection: &'a Selection<'a>,
    /// `--allow-partial`: a refusal becomes a warning.
    pub(super) allows_partial: bool,
}

impl Histories<'_> {
    /// Refuses a time in the gap before a fork. It reads the logs, because older manifests list no forks. Returns
    /// warnings.
    pub(super) fn check_moment(&self, to_ms: u64) -> anyhow::Result<Vec<String>> {
        let mut warnings = Vec::new();
        for &Selected { backup, shard } in &self.selection.shards {
            let earlier = self.before(to_ms).find_map(|earlier| {
                let copy = earlier.manifest.shards.iter().find(|copy| copy.id == shard.id || copy.is_related_to(shard));
                copy.map(|copy| (copy, earlier.manifest.reaches_ms))
            });
            let may_be_fork = |change: &TermChange| {
                to_ms < backup.manifest.begun_ms && earlier.is_some_and(|(copy, _)| change.may_be_fork(shard, copy))
            };
            let changes =
                TermChange::find_all(backup.log(shard)?, shard, backup.manifest.reaches_ms, node::is_fork_entry)?;
            let gap = changes.iter().find(|change| change.fork.hides(to_ms) && (change.is_fork || may_be_fork(change)));
            let Some(TermChange { fork, .. }) = gap else { continue };
            let from = match fork.left_ms {
                0 => "without its keys".to_owned(),
                left_ms => format!("from its state of {}", format_timestamp(left_ms)),
            };
            let doubt = format!(
                "shard {} was recovered or restored {from}, so writes that were acknowledged before {} may be MISSING",
                short_id(&shard.id),
                format_timestamp(to_ms)
            );
            if !self.allows_partial {
                let before_ms = fork.left_ms.max(earlier.map_or(0, |(_, reaches_ms)| reaches_ms));
                let moments = [before_ms, fork.began_ms].into_iter().filter(|ms| *ms > 0).map(format_timestamp);
                bail!(
                    "{doubt}. Restore --at {}, or add --allow-partial. Nothing was changed",
                    moments.collect::<Vec<_>>().join(" or --at ")
                );
            }
            warnings.push(format!("WARNING: {doubt}"));
        }
        Ok(warnings)
    }

    /// Refuses the newest state if the data was lost before it, and the operator may mean the lost data. That is so if
    /// most keys are still missing, or if `slots` names a shard that has restarted empty. Returns warnings.
    pub(super) fn check_newest(&self, rebuilt: &Rebuilt, slots: Option<&SlotSet>) -> anyhow::Result<Vec<String>> {
        let newest_ms = self.selection.newest.manifest.reaches_ms;
        let mut warnings = Vec::new();
        let live = self.catalog.live();
        let ended = self.before(newest_ms).filter(|earlier| {
            let next = live.iter().find(|later| later.manifest.reaches_ms > earlier.manifest.reaches_ms);
            next.is_none_or(|next| earlier.manifest.ends_before(&next.manifest))
        });
        for earlier in ended {
            for loss in self.losses(earlier, rebuilt, slots) {
                let moment = format_timestamp(earlier.manifest.reaches_ms);
                let counted =
                    loss.keys_before.map_or_else(String::new, |keys| format!(", where {keys} were counted before"));
                let doubt = format!("{} after {moment}, and has {} keys{counted}", loss.event, loss.keys_now);
                if !self.allows_partial && (loss.is_named || 2 * loss.keys_now <= loss.keys_before.unwrap_or(0)) {
                    bail!(
                        "{doubt}. Choose --at {moment} for the data from before the loss, or --at {} for the newest \
                         state. Nothing was changed",
                        format_timestamp(newest_ms)
                    );
                }
                warnings.push(format!("WARNING: {doubt}; --at {moment} restores the data from before"));
            }
        }
        Ok(warnings)
    }

    /// Lists the data of an earlier backup from which the selected shards do not descend.
    fn losses(&self, earlier: &Backup, rebuilt: &Rebuilt, slots: Option<&SlotSet>) -> Vec<Loss> {
        let selected = || self.selection.shards.iter().map(|selected| selected.shard);
        let is_continued = |copy: &ShardCopy| selected().any(|shard| shard.id == copy.id || shard.is_related_to(copy));
        // An older backup that cannot be read blocks no other, so its count is then unknown.
        let count =
            |copy: &ShardCopy| Some(KeyCounts::read(earlier, copy, self.store).ok()??.keys.values().sum::<u64>());
        let copies = &earlier.manifest.shards;
        let mut losses = Vec::new();
        if !copies.iter().any(is_continued) {
            losses.push(Loss {
                event: "the server or cluster was made anew".to_owned(),
                keys_before: copies.iter().map(count).sum(),
                keys_now: rebuilt.key_counts().values().sum(),
                is_named: false,
            });
        }
        for (shard, now) in selected().zip(&rebuilt.shards) {
            let is_wanted = |copy: &&ShardCopy| slots.is_none_or(|slots| slots.overlaps(&copy.slot_set()));
            let lost = copies.iter().find(|copy| copy.id == shard.id && !copy.is_related_to(shard)).filter(is_wanted);
            losses.extend(lost.map(|copy| Loss {
                event: format!("shard {} with the slots {} restarted EMPTY", short_id(&copy.id), copy.slots),
                keys_before: count(copy),
                keys_now: now.keys.values().sum(),
                is_named: slots.is_some(),
            }));
        }
        // A continuous backup may have begun before the first key.
        losses.retain_mut(|loss| {
            loss.keys_before.take_if(|keys| *keys == 0).is_none() || KeyCounts::are_outdated(earlier, self.store)
        });
        losses
    }

    /// The backups of running servers that end before this time, the latest first.
    fn before(&self, time_ms: u64) -> impl Iterator<Item = &Backup> {
        self.catalog.live().into_iter().rev().filter(move |backup| backup.manifest.reaches_ms < time_ms)
    }
}

/// A shard, or a whole server or cluster, that has restarted without its data.
struct Loss {
    event: String,
    keys_before: Option<u64>,
    keys_now: u64,
    /// `--slots` names slots of the shard.
    is_named: bool,
}

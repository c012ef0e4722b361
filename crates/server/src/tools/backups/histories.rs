//! Keeps a restore from taking the wrong history of a shard. `backup/history.rs` explains histories and forks.

use anyhow::bail;
use backup::{
    Backup, Catalog, Fork, Manifest, Peak, Selected, Selection, ShardCopy, Store, TermChange, Unseen, Writer,
    format_timestamp,
};
use raft::GroupId;
use slot::SlotSet;

use super::rebuild::Rebuilt;
use super::short_id;

/// A new backup compares its logs with those of this many earlier ones.
const CLONE_CHECKS_MAX: usize = 4;
/// A restore warns if one of this many backups has had more than `DELETION_FACTOR` times the restored keys.
const PEAK_CHECKS_MAX: usize = 32;
const DELETION_FACTOR: u64 = 10;
/// The search for a time outside of all gaps ends after this many.
const OVERLAPPING_GAPS_MAX: usize = 64;

/// Reads the logs that were written, and lists their forks in the manifest. A rollback counts if an earlier backup in
/// the same directory proves it. Also marks the earlier backups that are of a clone. Returns warnings.
pub(super) fn record_forks(writer: &mut Writer, manifest: &mut Manifest) -> Result<Vec<String>, backup::Error> {
    let mut warnings = Vec::new();
    let catalog = Catalog::open(writer.folder().parent().expect("a backup lies in a directory"))?;
    for shard in &mut manifest.shards {
        let log = writer.log(&format!("{}/log", shard.id))?;
        let changes = TermChange::find_all(log, shard, manifest.reaches_ms, node::is_fork_entry)?;
        // An old backup that cannot be read blocks no other. A restore still doubts the gap: see `backup/unseen.rs`.
        let is_rollback = |change: &TermChange| {
            catalog.live().into_iter().rev().any(|earlier| change.drops_writes_of(shard, earlier).unwrap_or(false))
        };
        let forks = changes.iter().filter(|change| change.is_fork || is_rollback(change)).map(|change| change.fork);
        shard.forks = forks.collect();
        for earlier in catalog.live().into_iter().rev().take(CLONE_CHECKS_MAX) {
            match backup::clone_file(writer.log(&format!("{}/log", shard.id))?, shard, earlier) {
                Ok(Some(name)) if !writer.has(&name) => writer.create(&name)?,
                Ok(_) => (),
                Err(why) => warnings.push(format!(
                    "WARNING: the backup {} cannot be read, so it is unknown whether this one continues it: {why}",
                    earlier.name()
                )),
            }
        }
    }
    Ok(warnings)
}

/// The backups among which a restore has chosen.
pub(super) struct Histories<'a> {
    pub(super) catalog: &'a Catalog,
    pub(super) store: Option<&'a Store>,
    pub(super) selection: &'a Selection<'a>,
    /// `--allow-partial`: a refusal becomes a warning.
    pub(super) allows_partial: bool,
    /// Whether the operator has chosen the backup with `--backup`.
    pub(super) is_named: bool,
}

impl Histories<'_> {
    /// Refuses a time in the gap before a fork. It reads the logs, because older manifests list no forks. Returns
    /// warnings.
    pub(super) fn check_moment(&self, to_ms: u64) -> anyhow::Result<Vec<String>> {
        let of_rival = |rival: &Backup| {
            format!(
                "WARNING: two servers or clusters ran at {}, and only one has a backup of this time. --backup {} has the \
                 last state of the other",
                format_timestamp(rival.manifest.reaches_ms),
                rival.name()
            )
        };
        let of_predecessor = |old: &Backup| {
            format!(
                "WARNING: this is the state of the server or cluster that has replaced the one in --backup {}. If clients \
                 still used the old one at that time, their writes since {} are MISSING",
                old.name(),
                format_timestamp(old.manifest.reaches_ms)
            )
        };
        let newest = self.selection.newest;
        let of_other = self.catalog.earlier_rival(newest, to_ms).map(of_rival);
        let mut warnings =
            Vec::from_iter(of_other.or_else(|| self.catalog.predecessor(newest, to_ms).map(of_predecessor)));
        warnings.extend(self.check_joined(to_ms)?);
        let gaps = self.gaps(to_ms)?;
        if let Some(gap) = gaps.first().filter(|_| !self.allows_partial) {
            let ends = [self.certain_time(gap, |gap| gap.before_ms), self.certain_time(gap, |gap| gap.after_ms)];
            let choices = ends.into_iter().flatten().map(|time_ms| format!("--at {}", format_timestamp(time_ms)));
            let advice = match choices.collect::<Vec<_>>().join(" or ") {
                choices if choices.is_empty() => "Add".to_owned(),
                choices => format!("Restore {choices}, or add"),
            };
            bail!("{}. {advice} --allow-partial. Nothing was changed", gap.doubt);
        }
        warnings.extend(gaps.iter().map(|gap| format!("WARNING: {}", gap.doubt)));
        Ok(warnings)
    }

    /// The nearest time at one `end` of a gap that lies in no other gap; `None` if no backup has such a time.
    fn certain_time(&self, gap: &Gap, end: fn(&Gap) -> u64) -> Option<u64> {
        let mut time_ms = end(gap);
        for _ in 0..OVERLAPPING_GAPS_MAX {
            let selection = &Selection::merged(self.catalog, Some(time_ms)).ok().filter(|_| time_ms > 0)?;
            // The logs of another backup may be only in the store. The restore of that time then checks them.
            let gaps = Histories { selection, ..*self }.gaps(time_ms).unwrap_or_default();
            match gaps.first() {
                Some(gap) => time_ms = end(gap),
                None => return Some(time_ms),
            }
        }
        None
    }

    /// The gaps of the selected shards that contain this time.
    fn gaps(&self, to_ms: u64) -> anyhow::Result<Vec<Gap>> {
        let mut found = Vec::new();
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
            let gaps: Vec<&TermChange> = changes.iter().filter(|change| change.fork.hides(to_ms)).collect();
            let is_fork = |change: &&&TermChange| {
                change.is_fork || may_be_fork(change) || shard.forks.iter().any(|fork| fork.term == change.fork.term)
            };
            let (fork, doubt) = if let Some(&&TermChange { fork, .. }) = gaps.iter().find(is_fork) {
                let from = match fork.left_ms {
                    0 => "without its keys".to_owned(),
                    left_ms => format!("from its state of {}", format_timestamp(left_ms)),
                };
                (fork, format!("was recovered or restored {from}, so"))
            } else if let Some(&&TermChange { fork, .. }) = gaps.first()
                && let Some(Unseen { from_ms, started_ms }) = self.unseen(backup, shard, to_ms)?
            {
                let doubt = format!(
                    "has no write at that time, and its master started at {}. Either the shard was idle or down, or \
                     the disks of its voters were rolled back. In the second case,",
                    format_timestamp(started_ms)
                );
                (Fork { left_ms: fork.left_ms.max(from_ms), began_ms: fork.began_ms.min(started_ms), ..fork }, doubt)
            } else {
                continue;
            };
            let doubt = format!(
                "shard {} {doubt} writes that were acknowledged before {} may be MISSING",
                short_id(&shard.id),
                format_timestamp(to_ms)
            );
            let before_ms = fork.left_ms.max(earlier.map_or(0, |(_, reaches_ms)| reaches_ms));
            found.push(Gap { doubt, before_ms, after_ms: fork.began_ms });
        }
        Ok(found)
    }

    /// Refuses a time at which the copied server still had data of its own, which it has discarded since.
    fn check_joined(&self, to_ms: u64) -> anyhow::Result<Option<String>> {
        let backup = self.selection.newest;
        let Some(joined_ms) = backup.manifest.joined_ms().filter(|joined_ms| to_ms < *joined_ms) else {
            return Ok(None);
        };
        let doubt = format!(
            "the server had data of its own at {}, and joined another server at {}. This backup has only the data of \
             the other one",
            format_timestamp(to_ms),
            format_timestamp(joined_ms)
        );
        if !self.is_named && !self.allows_partial {
            bail!("{doubt}. To restore that, add --backup {}. Nothing was changed", backup.name());
        }
        Ok(Some(format!("WARNING: {doubt}")))
    }

    /// The unseen period of a copy around this time, unless another backup of the same history has seen the time.
    fn unseen(&self, backup: &Backup, shard: &ShardCopy, time_ms: u64) -> anyhow::Result<Option<Unseen>> {
        let has_seen = |other: &Backup| {
            let is_same = |copy: &&ShardCopy| is_same_history(copy, shard);
            let periods = other.manifest.shards.iter().find(is_same).map(|copy| Unseen::read(other, copy, self.store));
            matches!(periods, Some(Ok(Some(periods))) if !periods.iter().any(|period| period.contains(time_ms)))
        };
        // A backup that has seen the time and ends later has followed the log through all of `backup`.
        let mut later =
            self.catalog.live().into_iter().filter(|other| other.manifest.reaches_ms > backup.manifest.reaches_ms);
        let periods = Unseen::read(backup, shard, None)?.unwrap_or_default();
        Ok(periods.into_iter().find(|period| period.contains(time_ms)).filter(|_| !later.any(has_seen)))
    }

    /// Refuses the newest state if the data was lost before it, and the operator may mean the lost data. That is so if
    /// most keys are still missing, or if `slots` names a shard that was recovered. Returns warnings.
    pub(super) fn check_newest(&self, rebuilt: &Rebuilt, slots: Option<&SlotSet>) -> anyhow::Result<Vec<String>> {
        let newest_ms = self.selection.newest.manifest.reaches_ms;
        let of_rescued = self.check_rescued(rebuilt)?;
        let mut warnings = Vec::from_iter(of_rescued.clone());
        warnings.extend(self.check_superseded()?);
        let live = self.catalog.live();
        let ended = self.before(newest_ms).filter_map(|earlier| {
            let next = live.iter().find(|later| later.manifest.reaches_ms > earlier.manifest.reaches_ms);
            let has_ended = next.is_none_or(|next| earlier.manifest.ends_before(&next.manifest));
            has_ended.then_some((earlier, next.copied().unwrap_or(self.selection.newest)))
        });
        for (earlier, next) in ended {
            let mut losses = self.losses(earlier, rebuilt, slots);
            if losses.is_empty() || slots.is_some() {
                losses.extend(Self::recoveries(&earlier.manifest, next, slots));
            }
            for loss in losses {
                let doubt =
                    format!("{} after {}{}", loss.event, format_timestamp(earlier.manifest.reaches_ms), loss.counts);
                let before = option_for(earlier);
                if !self.allows_partial && loss.must_ask {
                    bail!(
                        "{doubt}. Choose {before} for the data from before the loss, or {} for the newest state. \
                         Nothing was changed{}",
                        option_for(self.selection.newest),
                        of_rescued.map_or_else(String::new, |warning| format!(". {warning}"))
                    );
                }
                warnings.push(format!("WARNING: {doubt}; {before} restores the data from before"));
            }
        }
        warnings.extend(self.warn_of_deletion(rebuilt.key_counts().values().sum()));
        Ok(warnings)
    }

    /// Warns if nearly all keys are gone, as after FLUSHALL.
    fn warn_of_deletion(&self, keys_now: u64) -> Option<String> {
        self.catalog.live().into_iter().rev().take(PEAK_CHECKS_MAX).find_map(|backup| {
            let keys = Peak::sum(backup, self.store).ok().filter(|peak| peak.keys > DELETION_FACTOR * keys_now)?.keys;
            Some(format!(
                "WARNING: the newest state has {keys_now} keys, and the backup {} has had up to {keys}. --at restores \
                 an earlier time; `cairn-admin backups` lists the times",
                backup.name()
            ))
        })
    }

    /// Refuses the newest backup if its servers had been replaced by a recovery or a promotion, and have returned.
    fn check_superseded(&self) -> anyhow::Result<Option<String>> {
        let newest = self.selection.newest;
        let replaces = |copy: &ShardCopy| self.selection.shards.iter().any(|taken| supersedes(copy, taken.shard));
        let survivors = self.catalog.backups.iter().filter(|backup| backup.manifest.shards.iter().any(replaces));
        let Some(survivor) = survivors.max_by_key(|backup| backup.manifest.reaches_ms) else { return Ok(None) };
        let doubt = format!(
            "the newest backup is of servers that a recovery or a promotion had replaced, and lacks the writes of their \
             successor. {} has those",
            option_for(survivor)
        );
        if !self.allows_partial {
            bail!("{doubt}; choose that, or {} for the newest state. Nothing was changed", option_for(newest));
        }
        Ok(Some(format!("WARNING: {doubt}")))
    }

    /// Refuses to leave out the copy from a stopped node for a later history, such as the empty cluster that is about to
    /// get that copy. Returns a warning instead if the copy lies among the ordinary backups, where it may be long obsolete.
    fn check_rescued(&self, rebuilt: &Rebuilt) -> anyhow::Result<Option<String>> {
        let newest = self.selection.newest;
        let is_left_out = |copy: &&ShardCopy| {
            !copy.slot_set().is_empty() && !self.selection.shards.iter().any(|taken| is_same_history(taken.shard, copy))
        };
        let rescued = self.catalog.backups.iter().filter(|backup| backup.is_rescued() && !newest.is_rescued());
        let left_out = rescued.filter_map(|backup| Some((backup, backup.manifest.shards.iter().find(is_left_out)?)));
        let Some((rescued, copy)) = left_out.max_by_key(|(backup, _)| backup.manifest.reaches_ms) else {
            return Ok(None);
        };
        let has_copy = |backup: &&Backup| backup.manifest.shards.iter().any(|other| is_same_history(other, copy));
        let best = self.catalog.backups.iter().filter(has_copy).max_by_key(|backup| backup.manifest.reaches_ms);
        let before = option_for(best.unwrap_or(rescued));
        let doubt = format!(
            "{} has rescued data from which the newest backup does not descend, or of a shard that was removed since",
            rescued.path.display()
        );
        let is_meant = rescued.path.parent() != newest.path.parent() || rebuilt.key_counts().is_empty();
        if is_meant && !self.allows_partial {
            bail!(
                "{doubt}. Choose {before} for the data from before the loss or removal, or {} for the newest state. Nothing was changed",
                option_for(newest)
            );
        }
        Ok(Some(format!("WARNING: {doubt}; {before} restores it")))
    }

    /// Lists the data of an earlier backup from which the selected shards do not descend.
    fn losses(&self, earlier: &Backup, rebuilt: &Rebuilt, slots: Option<&SlotSet>) -> Vec<Loss> {
        let selected = || self.selection.shards.iter().map(|selected| selected.shard);
        let is_continued = |copy: &ShardCopy| selected().any(|shard| shard.id == copy.id || shard.is_related_to(copy));
        // An older backup that cannot be read blocks no other, so its count is then unknown.
        let count = |copy: &ShardCopy| {
            let peak = Peak::read(earlier, copy, self.store).ok()?;
            (peak.keys > 0 || !peak.is_uncertain).then_some(peak.keys)
        };
        let copies = &earlier.manifest.shards;
        let mut losses = Vec::new();
        if !copies.iter().any(is_continued) {
            let event = "the server or cluster was made anew".to_owned();
            losses.extend(Loss::emptied(event, copies.iter().map(count).sum(), rebuilt.key_counts().values().sum()));
        }
        for (shard, now) in selected().zip(&rebuilt.shards) {
            let is_wanted = |copy: &&ShardCopy| slots.is_none_or(|slots| slots.overlaps(&copy.slot_set()));
            let lost = copies.iter().find(|copy| copy.id == shard.id && !copy.is_related_to(shard)).filter(is_wanted);
            losses.extend(lost.and_then(|copy| {
                let moved =
                    if shard.slots == copy.slots { String::new() } else { format!(", and later {},", shard.slots) };
                let event =
                    format!("shard {} with the slots {}{moved} restarted EMPTY", short_id(&copy.id), copy.slots);
                let loss = Loss::emptied(event, count(copy), now.keys.values().sum())?;
                Some(Loss { must_ask: loss.must_ask || slots.is_some(), ..loss })
            }));
        }
        losses
    }

    /// Lists the shards that were recovered between two backups. A survivor may have lacked any of its keys, so no count
    /// rules out a loss.
    fn recoveries(earlier: &Manifest, next: &Backup, slots: Option<&SlotSet>) -> Vec<Loss> {
        let (has_all_shards, next) = (!next.is_rescued(), &next.manifest);
        // Slots that have moved may have been on any shard at its recovery. So may those that have moved back.
        let have_moved = slots.is_some_and(|slots| have_moved(slots, earlier, next));
        let loss = |shard: &ShardCopy, event: &str| {
            let mut copies = earlier.shards.iter().filter(|copy| copy.id == shard.id).chain([shard]);
            let has_slots = copies.any(|copy| slots.is_some_and(|slots| slots.overlaps(&copy.slot_set())));
            let event = format!("shard {} with the slots {} {event}", short_id(&shard.id), shard.slots);
            Loss { event, counts: String::new(), must_ask: has_slots || have_moved }
        };
        let recovered = next.shards.iter().filter(|shard| earlier.precedes_recovery_of(shard));
        let mut losses: Vec<Loss> = recovered.map(|shard| loss(shard, "was recovered or restored")).collect();
        // The cluster forgets the recovery of a removed shard at its next recovery. It may also have added that shard
        // after the earlier backup.
        if has_all_shards && earlier.is_cluster && earlier.shares_shard(next) {
            let is_removed = |shard: &&ShardCopy| next.shards.iter().all(|kept| kept.id != shard.id);
            let removed = earlier.shards.iter().filter(is_removed);
            losses.extend(removed.map(|shard| loss(shard, "was removed, and may have been recovered")));
            let is_reported = losses.iter().any(|loss| loss.must_ask || slots.is_none());
            if !is_reported && earlier.precedes_unseen_recovery(next) {
                let event = "the cluster's metadata, or a shard that has no slots any more, was recovered".to_owned();
                losses.push(Loss { event, counts: String::new(), must_ask: slots.is_some() });
            }
        }
        losses
    }

    /// The backups of running servers that end before this time, the latest first.
    fn before(&self, time_ms: u64) -> impl Iterator<Item = &Backup> {
        self.catalog.live().into_iter().rev().filter(move |backup| backup.manifest.reaches_ms < time_ms)
    }
}

/// Whether a shard of the later backup has one of these slots that it lacked in the earlier one.
fn have_moved(slots: &SlotSet, earlier: &Manifest, later: &Manifest) -> bool {
    later.shards.iter().any(|shard| {
        let mut gained = shard.slot_set();
        earlier.shards.iter().filter(|copy| copy.id == shard.id).for_each(|copy| gained.subtract(&copy.slot_set()));
        gained.overlaps(slots)
    })
}

fn is_same_history(one: &ShardCopy, other: &ShardCopy) -> bool {
    one.id == other.id && one.is_related_to(other)
}

/// Whether `one` goes back to a recovery of `other`, or to the promotion of one of its replicas.
fn supersedes(one: &ShardCopy, other: &ShardCopy) -> bool {
    let group = |copy: &ShardCopy| u128::from_str_radix(&copy.id, 16).ok().map(GroupId);
    match one.id == other.id {
        true => one.is_related_to(other) && one.generation() > other.generation(),
        false => group(one).zip(group(other)).is_some_and(|(one, other)| one.continues(other)),
    }
}

/// The option that restores all writes of a backup. A time would not: while one shard is down, the time that a backup
/// reaches stands still, and the other logs grow. The backups of stopped nodes are merged, so they need a time.
fn option_for(backup: &Backup) -> String {
    if backup.is_rescued() {
        format!("--at {}", format_timestamp(backup.manifest.reaches_ms))
    } else {
        format!("--backup {}", backup.name())
    }
}

/// A period in which a shard may have acknowledged writes that its backup lacks.
struct Gap {
    doubt: String,
    /// The last time before it; 0 if there is none.
    before_ms: u64,
    /// The first time after it.
    after_ms: u64,
}

/// A shard, or a whole server or cluster, that has restarted without some or all of its data.
struct Loss {
    event: String,
    /// The end of the sentence, with the numbers of keys.
    counts: String,
    /// The operator may well mean the lost data: most keys are still missing, or `--slots` names the shard.
    must_ask: bool,
}

impl Loss {
    /// `None` if there were no keys to lose.
    fn emptied(event: String, keys_before: Option<u64>, keys_now: u64) -> Option<Self> {
        let counted = keys_before.map_or_else(String::new, |keys| format!(", where it had up to {keys} before"));
        let counts = format!(", and has {keys_now} keys{counted}");
        (keys_before != Some(0)).then(|| Self { event, counts, must_ask: 2 * keys_now <= keys_before.unwrap_or(0) })
    }
}

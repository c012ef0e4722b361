//! Writes one backup of a running server or cluster.
//!
//! A backup copies the newest snapshot of each shard, records its digest and key count, and copies each log up to its
//! current end. If the cluster still has the same shards, the backup then saves the manifest, which commits it. The
//! backup reuses the snapshots that the server has already taken, so it costs the server little more than sending them.

use std::collections::BTreeMap;
use std::path::Path;
use std::task::Poll;
use std::time::Duration;

use anyhow::anyhow;
use backup::{
    Backup, KeyCounts, Manifest, Peak, Selection, ShardCopy, ShardDigest, SnapshotPosition, Unseen, Writer,
    format_timestamp,
};
use import::Environment as _;
use raft::Clock as _;
use slot::SLOT_COUNT;

use super::histories::record_forks;
use super::listing::{Shard, ShardListing};
use super::removals::Removals;
use super::removed_shards::record_removed_shards;
use super::source::{CopyError, Source};
use super::verify::{counted_keys, first_counts};
use super::{short_id, show_coverage};
use crate::process::clock::SystemClock;

/// With `--follow`, a new backup begins after this time.
const DAY_MS: u64 = 24 * 3_600_000;
/// With `--follow`, a new backup also begins when the appended log exceeds both this size and twice the initial backup.
const LOG_BYTES: u64 = 1 << 30;
/// After this many snapshot chunks, a batch of log entries is copied. Otherwise the server might purge those entries
/// while the snapshot is copied.
const CHUNKS_PER_LOG_BATCH: u32 = 16;
/// The maximum number of attempts to copy a shard, or the whole backup.
const TRIES_MAX: u32 = 5;
/// The maximum number of attempts to count the keys while slots migrate, and the pause between attempts.
const COUNTS_MAX: u32 = 30;
const COUNT_AGAIN_AFTER: Duration = Duration::from_millis(100);
/// The maximum number of log batches copied from one shard per round, so that the other shards get their turn.
const LOG_BATCHES_MAX: u32 = 256;
/// If `--follow` has not reached a shard for this long, the shard may have had keys that were never counted.
const COUNT_WITHIN_MS: u64 = 10_000;

/// A backup that is being written.
pub(super) struct OpenBackup {
    writer: Writer,
    /// The manifest of the files as written so far. Between two saves, its checksums lag behind the files.
    manifest: Manifest,
    /// The backup as its manifest on disk describes it. Only this state may be uploaded to the object store.
    pub(super) saved: Backup,
    shards: Vec<Shard>,
    /// The time and the content of the last users file that was written.
    users: (u64, Vec<u8>),
    /// The size of the backup when it was first committed.
    base_bytes: u64,
    /// The peak of each shard whose keys are counted, and the index before which the last count has seen all entries.
    peaks: BTreeMap<String, (Peak, u64)>,
    /// The peaks of single databases, by the names of their files.
    database_peaks: BTreeMap<String, Peak>,
    /// What the logs have removed before the first count.
    removals: Removals,
}

impl OpenBackup {
    /// Copies all current data. Starts over if a log has a gap, or the cluster's shards have changed.
    pub(super) fn begin_with_retries(source: &mut Source<'_>, directory: &Path) -> Result<Self, CopyError> {
        let mut tries = 1;
        loop {
            match source.list().and_then(|listed| Self::begin(source, directory, listed)) {
                Err(CopyError::Outdated(_)) if tries < TRIES_MAX => tries += 1,
                begun => return begun,
            }
        }
    }

    fn begin(source: &mut Source<'_>, directory: &Path, listed: ShardListing) -> Result<Self, CopyError> {
        if listed.shards.is_empty() {
            return Err(CopyError::NoLeader("the source has no data yet: try again when it serves clients".to_owned()));
        }
        let begun_ms = SystemClock.wall_ms();
        let manifest =
            Manifest { server: listed.version, begun_ms, is_cluster: listed.is_cluster, ..Manifest::default() };
        let writer = Writer::begin(directory, begun_ms).map_err(failed)?;
        let saved = Backup { path: writer.folder().to_owned(), manifest: manifest.clone() };
        let mut running = Self {
            writer,
            manifest,
            saved,
            shards: listed.shards,
            users: (0, Vec::new()),
            base_bytes: 0,
            peaks: BTreeMap::new(),
            database_peaks: BTreeMap::new(),
            removals: Removals::default(),
        };
        match running.copy_all(source) {
            Ok(()) => Ok(running),
            Err(why) => {
                // If this fails, `--keep` removes the folder later. The backup is not committed anyway.
                let _left = running.writer.discard();
                Err(why)
            }
        }
    }

    fn copy_all(&mut self, source: &mut Source<'_>) -> Result<(), CopyError> {
        for shard in &self.shards.clone() {
            let copy = self.copy_again(source, shard)?;
            self.manifest.shards.push(copy);
        }
        self.digest_shards(source)?;
        self.copy_logs(source)?;
        // Count BEFORE copying the rest of the logs, so that the logs include the entry at which the keys were counted.
        self.count_keys(source)?;
        self.catch_up(source)?;
        self.base_bytes = self.manifest.size_bytes();
        Ok(())
    }

    fn digest_shards(&mut self, source: &mut Source<'_>) -> Result<(), CopyError> {
        let shards = self.shards.clone();
        for (done, shard) in (0..).zip(&shards) {
            let digest = loop {
                if let Poll::Ready(digest) = source.digest(shard)? {
                    break digest;
                }
                source.terminal.step("computing digests", done, shards.len() as u64).map_err(CopyError::Failed)?;
                // Otherwise the servers might purge these entries meanwhile.
                self.copy_logs(source)?;
            };
            if let Some(digest) = digest {
                self.write_file(&ShardDigest::file_name(&shard.id), digest.encode().as_bytes())?;
            }
        }
        Ok(())
    }

    /// Asks each shard to count its keys. No shard counts the keys of a slot that is being handed to another shard, so
    /// this retries for a while until all slots are covered.
    fn count_keys(&mut self, source: &mut Source<'_>) -> Result<(), CopyError> {
        let owned = usize::from(SLOT_COUNT)
            - Selection::of(&Backup { manifest: self.manifest.clone(), ..self.saved.clone() }).missing_slots().len();
        let mut counted = Vec::new();
        for _ in 0..COUNTS_MAX {
            let asked: Option<Vec<_>> =
                self.shards.iter().map(|shard| source.count(shard)).collect::<Result<_, _>>()?;
            counted = asked.unwrap_or_default();
            if counted.is_empty() || counted.iter().map(|(_, slots)| slots).sum::<u64>() == owned as u64 {
                break;
            }
            source.terminal.pause(COUNT_AGAIN_AFTER);
        }
        let is_uncertain =
            self.removals.may_hide_loss(counted.iter().flat_map(|(counts, _)| counts.keys.values()).sum());
        for (shard, (counts, _)) in self.shards.clone().iter().zip(counted) {
            self.write_file(&KeyCounts::file_name(&shard.id), counts.encode().as_bytes())?;
            let mut peak = Peak::default();
            let lines = peak.add(counts.keys.values().sum(), is_uncertain);
            self.write_file(&Peak::file_name(&shard.id), lines.as_bytes())?;
            self.peaks.insert(shard.id.clone(), (peak, counts.after + 1));
        }
        Ok(())
    }

    /// Counts the keys of a shard again, if the copy has entries after the last count.
    fn maybe_update_peak(
        &mut self,
        source: &mut Source<'_>,
        shard: &Shard,
        copy: &ShardCopy,
        covered_ms: u64,
    ) -> Result<(), CopyError> {
        let is_late = self.is_committed() && covered_ms > self.manifest.reaches_ms + COUNT_WITHIN_MS;
        let Some((peak, next)) = self.peaks.get_mut(&shard.id).filter(|(_, next)| *next < copy.next) else {
            return Ok(());
        };
        let counts = source.count(shard)?.map(|(counts, _)| counts);
        // A server that refuses to count is not asked again.
        *next = if counts.is_some() { copy.next } else { u64::MAX };
        let lines = peak.add(counts.iter().flat_map(|counts| counts.keys.values()).sum(), is_late || counts.is_none());
        self.writer.append(&Peak::file_name(&shard.id), lines.as_bytes()).map_err(failed)?;
        for (database, keys) in counts.into_iter().flat_map(|counts| counts.keys) {
            let name = Peak::database_file_name(&shard.id, database);
            if !self.writer.has(&name) {
                self.writer.create(&name).map_err(failed)?;
            }
            let lines = self.database_peaks.entry(name.clone()).or_default().add(keys, false);
            self.writer.append(&name, lines.as_bytes()).map_err(failed)?;
        }
        Ok(())
    }

    /// Copies the snapshot of a shard. Starts over if the leader changes meanwhile.
    fn copy_again(&mut self, source: &mut Source<'_>, shard: &Shard) -> Result<ShardCopy, CopyError> {
        let mut tries = 1;
        loop {
            match self.copy_snapshot(source, shard) {
                Err(CopyError::Outdated(_) | CopyError::Lost(_)) if tries < TRIES_MAX => tries += 1,
                copied => return copied,
            }
        }
    }

    fn copy_snapshot(&mut self, source: &mut Source<'_>, shard: &Shard) -> Result<ShardCopy, CopyError> {
        let (snapshot, log) = (format!("{}/snapshot", shard.id), log_of(shard));
        let open = source.open_snapshot(shard)?;
        let place = open.place.map(|[_, term, index]| SnapshotPosition { term, index });
        let since_ms = open.place.map_or(0, |[clock_ms, ..]| clock_ms);
        let (id, slots) = (shard.id.clone(), shard.slots.clone());
        let mut copy =
            ShardCopy { id, slots, hash_key: open.hash_key, since_ms, snapshot: place, ..ShardCopy::default() };
        copy.next = copy.first();
        self.writer.create(&log).map_err(failed)?;
        if place.is_none() {
            return Ok(copy);
        }
        self.writer.create(&snapshot).map_err(failed)?;
        let (done, total, mut chunks, mut bytes) = (self.manifest.shards.len() as u64, self.shards.len() as u64, 0, 0);
        loop {
            let begun_ns = SystemClock.monotonic_ns();
            let Some(chunk) = source.chunk(&open)? else { return Ok(copy) };
            self.writer.append(&snapshot, &chunk).map_err(failed)?;
            (chunks, bytes) = (chunks + 1, bytes + chunk.len());
            if chunks % CHUNKS_PER_LOG_BATCH == 0 {
                self.copy_log_batch(source, shard, &mut copy)?;
            }
            let stage = format!("copying the snapshot of shard {} of {total}, {} MB", done + 1, bytes / 1_000_000);
            source.terminal.step(&stage, done, total).map_err(CopyError::Failed)?;
            // Pause for as long as the chunk took, so that the server has time for its clients.
            source.terminal.pause(Duration::from_nanos(SystemClock.monotonic_ns() - begun_ns));
        }
    }

    /// Copies one batch of a shard's log entries. Returns the leader's `end` index and `covered_ms` from that batch.
    fn copy_log_batch(
        &mut self,
        source: &mut Source<'_>,
        shard: &Shard,
        copy: &mut ShardCopy,
    ) -> Result<(u64, u64), CopyError> {
        let piece = source.log(shard, copy.next)?;
        // This backup knows the moments up to the loss. With the fork in it, they would lie in the gap.
        if self.is_committed() && !piece.records.iter().all(|record| copy.is_continued_by(record.term)) {
            return Err(CopyError::Outdated(format!("shard {} was recovered", short_id(&shard.id))));
        }
        if let Some(started_ms) = piece.started_ms {
            self.record_start(source, shard, started_ms)?;
        }
        self.writer.append_records(&log_of(shard), &piece.records).map_err(failed)?;
        copy.add_records(&piece.records);
        if !self.is_committed() {
            piece.records.iter().for_each(|record| self.removals.add(&record.payload));
        }
        Ok((piece.end, piece.covered_ms))
    }

    /// Records that a leader has started after the time that the backup had reached. Its disk may be an older one.
    fn record_start(&mut self, source: &Source<'_>, shard: &Shard, started_ms: u64) -> Result<(), CopyError> {
        let unseen = Unseen { from_ms: self.manifest.reaches_ms, started_ms };
        if started_ms <= unseen.from_ms {
            return Ok(());
        }
        if self.is_committed() {
            source.terminal.print_status(&format!(
                "the master of shard {} has restarted: if its disk was rolled back, the backup lacks the writes \
                 from {} to {}",
                short_id(&shard.id),
                format_timestamp(unseen.from_ms),
                format_timestamp(started_ms)
            ));
        }
        let name = Unseen::file_name(&shard.id);
        if !self.writer.has(&name) {
            self.writer.create(&name).map_err(failed)?;
        }
        self.writer.append(&name, unseen.encode().as_bytes()).map_err(failed)
    }

    /// Copies the new entries of all logs, and commits them by saving the manifest. Can be called again after an error.
    pub(super) fn catch_up(&mut self, source: &mut Source<'_>) -> Result<(), CopyError> {
        let reached = self.copy_logs(source);
        let reaches_ms = match reached {
            Ok(reaches_ms) => reaches_ms,
            // Commit the entries of the other shards.
            Err(CopyError::NoLeader(_)) if self.is_committed() && self.shards.len() > 1 => 0,
            Err(why) => return Err(why),
        };
        // List the shards AFTER copying the logs: a new shard may have taken slots from the copied ones.
        let listed = source.list()?;
        if !listed.shards.iter().map(|shard| &shard.id).eq(self.shards.iter().map(|shard| &shard.id)) {
            return Err(CopyError::Outdated("the cluster has other shards now".to_owned()));
        }
        self.manifest
            .shards
            .iter_mut()
            .zip(&listed.shards)
            .for_each(|(copy, shard)| copy.slots.clone_from(&shard.slots));
        self.record_listing(listed)?;
        self.manifest.reaches_ms = reaches_ms.max(self.manifest.reaches_ms);
        if !self.is_committed() {
            let warnings = record_forks(&mut self.writer, &mut self.manifest).map_err(failed)?;
            warnings.iter().for_each(|warning| source.terminal.print_status(warning));
            record_removed_shards(&mut self.writer, &self.manifest).map_err(failed)?;
            if source.discarded_ms > self.manifest.earliest_ms() {
                self.writer.create(&backup::joined_file(source.discarded_ms)).map_err(failed)?;
            }
        }
        self.writer.save(&mut self.manifest).map_err(failed)?;
        self.saved.manifest = self.manifest.clone();
        reached.map(drop)
    }

    /// Records what the logs lack: the users, and the recoveries of other groups.
    fn record_listing(&mut self, ShardListing { users, shards, history, .. }: ShardListing) -> Result<(), CopyError> {
        if self.users.1 != users {
            let since_ms = history.as_ref().map_or_else(|| SystemClock.wall_ms(), |history| history.users_since_ms);
            self.users = (since_ms.max(self.users.0 + 1), users.clone());
            // Earlier users files are retained, so that the users at any point in time can be restored.
            self.write_file(&backup::users_file(self.users.0), &users)?;
        }
        for (id, generation) in history.iter().flat_map(|history| &history.recoveries) {
            let name = backup::recovery_file(id, *generation);
            if shards.iter().all(|shard| shard.id != *id) && !self.writer.has(&name) {
                self.writer.create(&name).map_err(failed)?;
            }
        }
        self.shards = shards;
        Ok(())
    }

    /// Copies the logs. Returns the time up to which all of them are complete.
    fn copy_logs(&mut self, source: &mut Source<'_>) -> Result<u64, CopyError> {
        let mut reached = Ok(SystemClock.wall_ms());
        for (number, shard) in self.shards.clone().iter().enumerate() {
            let mut copy = self.manifest.shards[number].clone();
            let copied = self.copy_log(source, shard, &mut copy);
            self.manifest.shards[number] = copy;
            reached = match copied {
                Ok(covered_ms) => reached.map(|reaches_ms| reaches_ms.min(covered_ms)),
                Err(why @ CopyError::NoLeader(_)) if self.is_committed() => Err(why),
                Err(why) => return Err(why),
            };
        }
        reached
    }

    /// Copies the log of one shard. Returns the time up to which it is complete.
    fn copy_log(&mut self, source: &mut Source<'_>, shard: &Shard, copy: &mut ShardCopy) -> Result<u64, CopyError> {
        // Fix the goal at the current end of the log, so that a busy shard cannot keep the copy running forever.
        let (end, covered_ms) = self.copy_log_batch(source, shard, copy)?;
        let mut batches = 1;
        // Before its first commit the backup has no earlier state to fall back on, so ignore the batch limit and copy
        // to the end.
        while copy.next < end && (batches < LOG_BATCHES_MAX || !self.is_committed()) {
            self.copy_log_batch(source, shard, copy)?;
            batches += 1;
            if !self.is_committed() {
                let stage = format!("copying the log of shard {}", short_id(&shard.id));
                source
                    .terminal
                    .step(&stage, copy.next - copy.first(), end - copy.first())
                    .map_err(CopyError::Failed)?;
            }
        }
        self.maybe_update_peak(source, shard, copy, covered_ms)?;
        Ok(if copy.next >= end { covered_ms } else { self.manifest.reaches_ms })
    }

    /// Whether the backup has a manifest on disk.
    fn is_committed(&self) -> bool {
        !self.saved.manifest.shards.is_empty()
    }

    /// The reason to begin a new backup in place of this one, if there is any.
    pub(super) fn is_old(&self) -> Option<&'static str> {
        if self.manifest.reaches_ms > self.manifest.begun_ms + DAY_MS {
            return Some("a day has passed");
        }
        (self.manifest.size_bytes() - self.base_bytes > LOG_BYTES.max(2 * self.base_bytes))
            .then_some("the log has become long")
    }

    fn write_file(&mut self, name: &str, content: &[u8]) -> Result<(), CopyError> {
        self.writer.create(name).and_then(|()| self.writer.append(name, content)).map_err(failed)
    }

    /// Describes the backup as lines for the operator. The last line is a complete summary, because the admin API shows
    /// only that line as the operation's note.
    pub(super) fn describe(&self) -> anyhow::Result<Vec<String>> {
        let Backup { path, manifest } = &self.saved;
        let line = |shard: &ShardCopy| {
            format!(
                "shard {}: slots {}, log up to index {}",
                short_id(&shard.id),
                shard.slots,
                shard.next.saturating_sub(1)
            )
        };
        let (count, megabytes) = (manifest.shards.len(), manifest.size_bytes().div_ceil(1_000_000));
        let shards = if count == 1 { "1 shard".to_owned() } else { format!("{count} shards") };
        let coverage = show_coverage(&Selection::of(&self.saved).missing_slots());
        let has_followed = manifest.size_bytes() > self.base_bytes;
        let keys = if has_followed { counted_keys(&self.saved, None)? } else { first_counts(&self.saved, None)? };
        let keys = keys.unwrap_or_else(|| "keys: not counted by this server".to_owned());
        let last = format!(
            "{}: {shards}, {megabytes} MB, up to {}; {coverage}; {keys}",
            path.display(),
            format_timestamp(manifest.reaches_ms)
        );
        Ok(manifest.shards.iter().map(line).chain([last]).collect())
    }
}

fn log_of(shard: &Shard) -> String {
    format!("{}/log", shard.id)
}

fn failed(error: backup::Error) -> CopyError {
    CopyError::Failed(anyhow!(error))
}

//! Copies a running server or cluster into a directory.
//!
//! ```text
//! each shard   its newest snapshot, and the log after that, until a moment at which nothing is missing
//! then         the manifest: from now on the backup counts
//! --follow     twice a second the rest of each log, and the manifest again. After a day, or when the log has grown much longer
//!              than the rest, another backup begins, which overlaps with this one
//! ```
//! The snapshots are those that the server has taken for itself, so a backup costs it little more than sending them.

use std::path::Path;
use std::time::Duration;

use anyhow::{anyhow, bail};
use backup::{Keep, Manifest, ShardCopy, Shelf, SnapshotPlace, Store, Writer, show_moment};
use node::config::Settings;
use raft::Clock as _;

use super::source::{Listed, Shard, Source, Stopped};
use super::tell;
use crate::clock::SystemClock;

/// How often `--follow` copies the rest of the logs.
const FOLLOW_EVERY: Duration = Duration::from_millis(500);
/// The pause before a backup is begun again that could not be finished.
const BEGIN_AGAIN_AFTER: Duration = Duration::from_secs(5);
/// How often it looks for changes of the shards and the users, and sends what is new to the store: every so many rounds.
const LIST_EVERY_ROUNDS: u32 = 10;
/// After this time another backup begins.
const DAY_MS: u64 = 24 * 3_600_000;
/// The same when the log is longer than this, and than twice the rest.
const LOG_BYTES: u64 = 1 << 30;
/// After so many chunks of a snapshot, a piece of the log is copied: otherwise that may be shortened meanwhile.
const CHUNKS_PER_PIECE: u32 = 16;
/// How often a shard is begun again before the backup is given up.
const TRIES_MAX: u32 = 5;
/// After so many pieces of a log in one round, the other shards have their turn.
const PIECES_MAX: u32 = 256;

/// Takes a backup. With `follows` it returns only if something goes wrong.
pub(super) fn take(
    directory: &Path,
    from: &str,
    follows: bool,
    keep: Option<&Keep>,
    mut store: Option<Store>,
    settings: Settings,
) -> anyhow::Result<String> {
    let mut source = Source::new(from, settings)?;
    let listed = source.list()?;
    let mut running = Running::begin(&mut source, directory, &listed)?;
    loop {
        let text = running.describe();
        running.upload(&mut store)?;
        if let Some(keep) = keep {
            store.iter().try_for_each(|store| store.keep(keep, SystemClock.wall_ms()))?;
            keep.apply(&Shelf::open(directory)?, SystemClock.wall_ms())?;
        }
        if !follows {
            return Ok(text);
        }
        tell(text.trim_end());
        let why = running.follow(&mut source, &mut store)?;
        running.upload(&mut store)?;
        tell(&format!("{why}: another backup begins"));
        running = begin_again(&mut source, directory);
    }
}

/// Begins another backup, as soon as the source can be copied.
fn begin_again(source: &mut Source, directory: &Path) -> Running {
    let mut said = String::new();
    loop {
        match source.list().and_then(|listed| Running::begin(source, directory, &listed)) {
            Ok(running) => return running,
            Err(why) => tell_news(&mut said, &format!("{why:#}")),
        }
        source.pause(BEGIN_AGAIN_AFTER);
    }
}

/// Tells the operator what is in the way, but not again and again.
fn tell_news(said: &mut String, why: &str) {
    if said != why {
        tell(&format!("{why}: trying again"));
        why.clone_into(said);
    }
}

/// A backup that is being written.
struct Running {
    writer: Writer,
    manifest: Manifest,
    shards: Vec<Shard>,
    /// The users as they were written last.
    users: Vec<u8>,
    /// The length of the backup when it first counted.
    base_bytes: u64,
}

impl Running {
    /// Copies everything that is there now.
    fn begin(source: &mut Source, directory: &Path, listed: &Listed) -> anyhow::Result<Self> {
        if listed.shards.is_empty() {
            bail!("the source has no data yet: try again when it serves clients");
        }
        let begun_ms = SystemClock.wall_ms();
        let manifest =
            Manifest { server: listed.version.clone(), begun_ms, is_cluster: listed.is_cluster, ..Manifest::default() };
        let writer = Writer::begin(directory, begun_ms)?;
        let mut running = Self { writer, manifest, shards: listed.shards.clone(), users: Vec::new(), base_bytes: 0 };
        match running.copy_all(source, listed) {
            Ok(()) => Ok(running),
            Err(why) => {
                // If that fails, `--keep` removes it later. It does not count anyway.
                let _left = running.writer.discard();
                Err(why.context("the backup was not finished"))
            }
        }
    }

    fn copy_all(&mut self, source: &mut Source, listed: &Listed) -> anyhow::Result<()> {
        for shard in &listed.shards {
            let copy = self.copy_again(source, shard)?;
            self.manifest.shards.push(copy);
        }
        self.write_users(&listed.users)?;
        self.go_on(source).map_err(error_of)?;
        self.base_bytes = self.manifest.size_bytes();
        Ok(())
    }

    /// Copies the snapshot of a shard; again from the beginning if the leader changes meanwhile.
    fn copy_again(&mut self, source: &mut Source, shard: &Shard) -> anyhow::Result<ShardCopy> {
        let mut tries = 1;
        loop {
            match self.copy_snapshot(source, shard) {
                Ok(copy) => return Ok(copy),
                Err(Stopped::Gap(_) | Stopped::Lost(_)) if tries < TRIES_MAX => tries += 1,
                Err(stopped) => return Err(error_of(stopped)),
            }
        }
    }

    fn copy_snapshot(&mut self, source: &mut Source, shard: &Shard) -> Result<ShardCopy, Stopped> {
        let (snapshot, log) = (format!("{}/snapshot", shard.id), log_of(shard));
        let open = source.open_snapshot(shard)?;
        let place = open.place.map(|[_, term, index]| SnapshotPlace { term, index });
        let since_ms = open.place.map_or(0, |[clock_ms, ..]| clock_ms);
        let (id, slots) = (shard.id.clone(), shard.slots.clone());
        let mut copy = ShardCopy { id, slots, hash_key: open.hash_key, since_ms, snapshot: place, next: 0 };
        copy.next = copy.first();
        self.writer.create(&log).map_err(failed)?;
        if place.is_none() {
            return Ok(copy);
        }
        self.writer.create(&snapshot).map_err(failed)?;
        let mut chunks = 0;
        loop {
            let begun_ns = SystemClock.monotonic_ns();
            let Some(chunk) = source.chunk(&open)? else { return Ok(copy) };
            self.writer.append(&snapshot, &chunk).map_err(failed)?;
            chunks += 1;
            if chunks % CHUNKS_PER_PIECE == 0 {
                self.copy_piece(source, shard, &mut copy)?;
            }
            // So that the server has as much time for its clients.
            source.pause(Duration::from_nanos(SystemClock.monotonic_ns() - begun_ns));
        }
    }

    /// Copies a piece of a shard's log. Returns the moment up to which the copy is complete now; `None` if there is more.
    fn copy_piece(&mut self, source: &mut Source, shard: &Shard, copy: &mut ShardCopy) -> Result<Option<u64>, Stopped> {
        let piece = source.log(shard, copy.next)?;
        self.writer.append_records(&log_of(shard), &piece.records).map_err(failed)?;
        copy.next += piece.records.len() as u64;
        if copy.since_ms == 0 {
            let times = piece.records.iter().map(|record| record.time_ms);
            copy.since_ms = times.filter(|time_ms| *time_ms > 0).min().unwrap_or(0);
        }
        Ok((copy.next >= piece.end).then_some(piece.covered_ms))
    }

    /// Copies the rest of all logs, and makes it count. After an error it can be called again.
    fn go_on(&mut self, source: &mut Source) -> Result<(), Stopped> {
        let (shards, mut copies) = (self.shards.clone(), std::mem::take(&mut self.manifest.shards));
        let reached = self.copy_logs(source, &shards, &mut copies);
        self.manifest.shards = copies;
        self.manifest.reaches_ms = reached?.max(self.manifest.reaches_ms);
        self.writer.save(&mut self.manifest).map_err(failed)
    }

    /// Returns the moment up to which nothing is missing in any of them.
    fn copy_logs(&mut self, source: &mut Source, shards: &[Shard], copies: &mut [ShardCopy]) -> Result<u64, Stopped> {
        let mut reaches_ms = SystemClock.wall_ms();
        // Until the backup counts there is no earlier moment that it could stay at.
        let pieces_max = if self.manifest.reaches_ms == 0 { u32::MAX } else { PIECES_MAX };
        for (shard, copy) in shards.iter().zip(copies) {
            let mut covered_ms = None;
            for _ in 0..pieces_max {
                covered_ms = self.copy_piece(source, shard, copy)?;
                if covered_ms.is_some() {
                    break;
                }
            }
            reaches_ms = reaches_ms.min(covered_ms.unwrap_or(self.manifest.reaches_ms));
        }
        Ok(reaches_ms)
    }

    fn upload(&self, store: &mut Option<Store>) -> Result<(), backup::Error> {
        store.iter_mut().try_for_each(|store| store.upload(self.writer.folder(), &self.manifest))
    }

    /// Goes on copying until another backup should begin, and returns why.
    fn follow(&mut self, source: &mut Source, store: &mut Option<Store>) -> anyhow::Result<String> {
        let mut said = String::new();
        for round in 1_u32.. {
            source.pause(FOLLOW_EVERY);
            match self.go_on(source) {
                Ok(()) => said.clear(),
                Err(Stopped::Lost(why)) => {
                    tell_news(&mut said, &why);
                    continue;
                }
                Err(Stopped::Gap(why)) => return Ok(why),
                Err(Stopped::Failed(why)) => return Err(why),
            }
            if round % LIST_EVERY_ROUNDS == 0
                && let Err(why) = self.upload(store)
            {
                tell_news(&mut said, &why.to_string());
            }
            let log_bytes = self.manifest.size_bytes() - self.base_bytes;
            if self.manifest.reaches_ms > self.manifest.begun_ms + DAY_MS {
                return Ok("a day has passed".to_owned());
            }
            if log_bytes > LOG_BYTES.max(2 * self.base_bytes) {
                return Ok("the log has become long".to_owned());
            }
            // If nobody answers, the next round says so.
            if round % LIST_EVERY_ROUNDS == 0
                && let Ok(listed) = source.list()
            {
                let ids = |shards: &[Shard]| shards.iter().map(|shard| shard.id.clone()).collect::<Vec<_>>();
                if ids(&listed.shards) != ids(&self.shards) {
                    return Ok("the cluster has other shards now".to_owned());
                }
                self.shards = listed.shards;
                self.write_users(&listed.users)?;
            }
        }
        unreachable!("a process does not run for seventy years")
    }

    /// Writes the users, if they have changed. Each file stays, so that those of any moment can be restored.
    fn write_users(&mut self, users: &[u8]) -> anyhow::Result<()> {
        if self.users != users {
            let name = backup::users_file(SystemClock.wall_ms());
            self.writer.create(&name)?;
            self.writer.append(&name, users)?;
            self.users = users.to_vec();
        }
        Ok(())
    }

    fn describe(&self) -> String {
        let Manifest { shards, reaches_ms, .. } = &self.manifest;
        let (count, megabytes) = (shards.len(), self.manifest.size_bytes().div_ceil(1_000_000));
        let shards = if count == 1 { "1 shard".to_owned() } else { format!("{count} shards") };
        let path = self.writer.folder().display();
        format!("{path}: {shards}, {megabytes} MB, up to {}\n", show_moment(*reaches_ms))
    }
}

fn log_of(shard: &Shard) -> String {
    format!("{}/log", shard.id)
}

fn failed(error: backup::Error) -> Stopped {
    Stopped::Failed(anyhow!(error))
}

fn error_of(stopped: Stopped) -> anyhow::Error {
    match stopped {
        Stopped::Gap(why) | Stopped::Lost(why) => anyhow!(why),
        Stopped::Failed(error) => error,
    }
}

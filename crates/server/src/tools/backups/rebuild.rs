//! Rebuilds the shards of a backup in memory, one at a time, and writes each as an RDB file. Such files can go into a
//! server or into a cluster with any number of shards.
//!
//! The logs say which slots each shard had, so missing slots are detected here. A slot that was migrating appears in
//! two shards, and `SlotOwnership::resolve` decides between them. If both served the slot, the shard whose log ends
//! later gets it. A transaction across shards is restored whole or not at all: see `consistent_cut.rs`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, OpenOptions};
use std::io::{self, BufWriter, Read as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, bail};
use backup::{KeyCounts, Record, Selected, Selection, ShardDigest, format_timestamp};
use bytes::Bytes;
use import::Report;
use node::{FileServer, OsThreads, Replay, SlotOwnership, Threads, TransactionHistory};
use raft::LogId;
use slot::SlotSet;

use super::consistent_cut::Cut;
use super::{runtime, short_id, show_coverage};
use crate::process::clock::SystemClock;
use crate::tools::terminal::Terminal;

/// How many bytes of log entries are applied at once, and how many bytes of a snapshot are read at once.
const BATCH_BYTES: usize = 1 << 20;

/// What to rebuild.
#[derive(Clone, Copy)]
pub(super) struct Rebuild<'a> {
    pub(super) selection: &'a Selection<'a>,
    /// The point in time to restore; `None` for the end of each log.
    pub(super) to_ms: Option<u64>,
    /// Where the RDB files go; `None`: none are written.
    pub(super) folder: Option<&'a Path>,
    /// The kind of server (Redis or Valkey) that will load the RDB files, if the operator has named one.
    pub(super) server: Option<FileServer>,
    /// Whether key counts that differ from the server's are only reported instead of refused.
    pub(super) allows_partial: bool,
    /// Whether the data must have the digests that the servers reported.
    pub(super) compares_digests: bool,
    pub(super) terminal: &'a Terminal,
}

/// The result of a rebuild: all shards at one point in time.
#[derive(Default)]
pub(super) struct Rebuilt {
    pub(super) shards: Vec<RebuiltShard>,
    /// The slots that no shard had.
    pub(super) missing: SlotSet,
    /// The newest function libraries and search indexes that any shard has: their version, and their payload.
    pub(super) functions: (u64, Bytes),
    /// The scripts that SCRIPT LOAD has loaded.
    pub(super) scripts: BTreeSet<Bytes>,
    /// The users in the log of a server without a cluster, in their stored form.
    pub(super) stored_users: Bytes,
    /// If a server without a cluster was following another server or loading data: the log entry that ends that.
    pub(super) end_of_import: Option<Bytes>,
    /// How many steps of transactions across shards are restored without the step before them.
    incomplete_steps: usize,
    /// What the operator should know about the choice of these shards.
    pub(super) warnings: Vec<String>,
}

/// One rebuilt shard.
pub(super) struct RebuiltShard {
    /// The shard's RDB file, and the number of keys in the file.
    pub(super) file: Option<(PathBuf, u64)>,
    pub(super) keys: BTreeMap<u8, u64>,
    owned: SlotOwnership,
    history: TransactionHistory,
    /// The log ends while a transaction across shards is prepared.
    has_locks: bool,
    /// The timestamp of the shard's last log entry.
    clock_ms: u64,
    /// A line that says which backup the shard comes from, and how it compares with the server's key count.
    origin: String,
}

impl Rebuilt {
    /// Sums the key counts of all shards by database. Keys that have expired since the backup are included.
    pub(super) fn key_counts(&self) -> BTreeMap<u8, u64> {
        let mut sums: BTreeMap<u8, u64> = BTreeMap::new();
        self.shards
            .iter()
            .flat_map(|shard| &shard.keys)
            .for_each(|(database, count)| *sums.entry(*database).or_default() += count);
        sums
    }

    /// The time of the latest write in any shard.
    pub(super) fn last_write_ms(&self) -> u64 {
        self.shards.iter().map(|shard| shard.clock_ms).max().unwrap_or(0)
    }

    /// Formats the report: one line for each shard, and one for the slot coverage.
    pub(super) fn lines(&self) -> Vec<String> {
        let line = |shard: &RebuiltShard| format!("{}; keys: {}", shard.origin, Report::show_keys(shard.keys.clone()));
        let incomplete = (self.incomplete_steps > 0).then(|| {
            let count = self.incomplete_steps;
            format!(
                "up to {count} transactions across shards are restored ONLY IN PART: a recovery has lost a part, or some \
                 copies are older than others"
            )
        });
        self.shards
            .iter()
            .map(line)
            .chain(incomplete)
            .chain(self.warnings.clone())
            .chain([show_coverage(&self.missing)])
            .collect()
    }
}

impl Rebuild<'_> {
    /// Rebuilds all shards.
    pub(super) fn run(self) -> anyhow::Result<Rebuilt> {
        let rebuilt = self.rebuild_all()?;
        if rebuilt.missing.is_empty() || self.to_ms.is_some() || !self.selection.missing_slots().is_empty() {
            return Ok(rebuilt);
        }
        // Slots are missing because the logs were copied one after the other, and a slot migrated in between. Rebuild
        // at the latest time that all logs cover, where they agree.
        Self { to_ms: Some(self.selection.newest.manifest.reaches_ms), ..self }.rebuild_all()
    }

    fn rebuild_all(self) -> anyhow::Result<Rebuilt> {
        let mut rebuilt = Rebuilt { missing: SlotSet::all(), ..Rebuilt::default() };
        for number in 0..self.selection.shards.len() {
            let shard = self.rebuild_shard(number, None, &Cut::new([]), &mut rebuilt)?;
            rebuilt.shards.push(shard);
        }
        let histories: Vec<_> = rebuilt.shards.iter_mut().map(|shard| std::mem::take(&mut shard.history)).collect();
        let cut = self.cut_transactions(&histories, &mut rebuilt)?;
        let owned: Vec<SlotOwnership> = rebuilt.shards.iter().map(|shard| shard.owned.clone()).collect();
        let mut newest_first: Vec<usize> = (0..owned.len()).collect();
        newest_first.sort_by_key(|number| std::cmp::Reverse(rebuilt.shards[*number].clock_ms));
        for number in newest_first {
            // Resolve slot ownership only against different shards. Among copies of the same shard, the newer one is
            // processed first and wins.
            let id = |number: usize| &self.selection.shards[number].shard.id;
            let others = (0..owned.len()).filter(|other| id(*other) != id(number)).map(|other| owned[other].clone());
            let (own, others): (_, Vec<SlotOwnership>) = (&owned[number], others.collect());
            let mut slots = own.resolve(&others);
            slots.intersect_with(&rebuilt.missing);
            rebuilt.missing.subtract(&slots);
            if slots != own.open || !own.closed.is_empty() || !own.arrived.is_empty() {
                rebuilt.shards[number] = self.rebuild_shard(number, Some(&slots), &cut, &mut rebuilt)?;
            }
        }
        Ok(rebuilt)
    }

    /// Decides which transactions across shards are restored, and rebuilds the shards that this changes.
    fn cut_transactions<'h>(
        self,
        histories: &'h [TransactionHistory],
        rebuilt: &mut Rebuilt,
    ) -> anyhow::Result<Cut<'h>> {
        let ids: Vec<u128> = self.selection.shards.iter().map(group_id).collect();
        let to_ms = self.to_ms.unwrap_or(u64::MAX);
        let shards = self.selection.shards.iter().zip(histories).map(|(selected, history)| {
            let recoveries = selected.shard.forks.iter().map(|fork| fork.began_ms);
            (group_id(selected), history, recoveries.filter(|began_ms| *began_ms <= to_ms).max().unwrap_or(0))
        });
        // If a shard has several copies, the first is the best.
        let mut cut = Cut::new(shards.rev());
        // The copies of stopped nodes may be far apart. Cutting them would drop acknowledged writes.
        if self.selection.is_of_one_moment() {
            cut.make_consistent(to_ms.min(self.selection.newest.manifest.reaches_ms));
        }
        rebuilt.incomplete_steps = cut.incomplete().count();
        for (number, id) in ids.into_iter().enumerate() {
            if rebuilt.shards[number].has_locks || cut.end_of(id) != u64::MAX {
                rebuilt.shards[number] = self.rebuild_shard(number, None, &cut, rebuilt)?;
            }
        }
        Ok(cut)
    }

    /// Rebuilds one shard, with only the keys of `slots` if that is given. Adds its functions, scripts and users to `all`.
    fn rebuild_shard(
        self,
        number: usize,
        slots: Option<&SlotSet>,
        cut: &Cut<'_>,
        all: &mut Rebuilt,
    ) -> anyhow::Result<RebuiltShard> {
        let selected @ Selected { backup, shard } = self.selection.shards[number];
        let name = format!("shard {} of {}", short_id(&shard.id), backup.path.display());
        let threads: Arc<dyn Threads> = Arc::new(OsThreads::new(1, |_| ()));
        let mut replay = Replay::begin(shard.hash_key, backup.manifest.is_cluster, SystemClock, &threads)?;
        crate::spill::limit_memory(&replay);
        let stage = format!("rebuilding shard {} of {}", number + 1, self.selection.shards.len());
        let (runtime, end) = (runtime()?, cut.end_of(group_id(&selected)));
        let comparison =
            runtime.block_on(self.replay(selected, end, &mut replay, &stage)).with_context(|| name.clone())?;
        let (history, has_locks) =
            (replay.take_transaction_history(), replay.with_data(|data| data.transactions.has_locks()));
        runtime.block_on(replay.finish_transactions(|id| cut.is_committed(id))).with_context(|| name.clone())?;
        let owned = replay.owned();
        slots.inspect(|slots| replay.keep(slots));
        let (keys, clock_ms, is_incomplete) = replay.with_data(|data| {
            let functions = &data.scripts.functions;
            if functions.version >= all.functions.0 {
                all.functions = (functions.version, functions.payload.clone());
            }
            all.scripts.extend(data.scripts.table.loaded().cloned());
            (data.key_counts(), data.keyspace.clock_ms(), data.is_incomplete())
        });
        if is_incomplete && !self.allows_partial {
            bail!(
                "{name}: at this moment the server was still loading its data: take a later one, or add --allow-partial"
            );
        }
        (all.stored_users, all.end_of_import) = (replay.users(), replay.entry_that_ends_import());
        let written = self
            .folder
            .map(|folder| write_file(&replay, self.server, &folder.join(format!("shard-{}.rdb", number + 1))))
            .transpose()?;
        let slots = slots.unwrap_or(&owned.open);
        let (file, loss) = written.unzip();
        let loss = loss.unwrap_or_default();
        let origin =
            format!("{name}: {} slots, last write {}{comparison}{loss}", slots.len(), format_timestamp(clock_ms));
        Ok(RebuiltShard { file, keys, owned, history, has_locks, clock_ms, origin })
    }

    /// Replays a shard's snapshot, and its log before index `end`. At some point the key counts must match those that the
    /// server reported for the backup. Returns the result of that comparison as text for the operator.
    async fn replay(
        self,
        selected: Selected<'_>,
        end: u64,
        replay: &mut Replay,
        stage: &str,
    ) -> anyhow::Result<String> {
        let Selected { backup, shard } = selected;
        let (counted, mut is_confirmed) = (KeyCounts::read(backup, shard, None)?, false);
        let is_due = |next: u64| counted.as_ref().is_some_and(|counted| next > counted.after);
        let agrees = |replay: &Replay| {
            counted.as_ref().is_some_and(|counted| replay.with_data(|data| data.key_counts()) == counted.keys)
        };
        let digest = comparable_digest(selected)?.filter(|_| self.compares_digests);
        let digest_at = |index: u64| digest.filter(|digest| digest.index == index);
        self.terminal.step(stage, 0, 1)?;
        if let Some((last, chunks)) = snapshot_of(selected)? {
            replay.install(last, chunks).await?;
            compare_digest(replay, digest_at(last.index)).await?;
            is_confirmed = is_due(last.index + 1) && agrees(replay);
        }
        let (mut entries, mut batch, mut bytes, mut next) =
            (Entries::open(selected, self.to_ms)?, Vec::new(), 0, shard.first());
        while let Some((id, payload)) = entries.next()?.filter(|(id, _)| id.index < end) {
            (bytes, next) = (bytes + payload.len(), id.index + 1);
            batch.push((id, payload));
            let compares = !is_confirmed && is_due(next);
            if bytes >= BATCH_BYTES || compares || digest_at(id.index).is_some() {
                bytes = 0;
                replay.apply(std::mem::take(&mut batch)).await?;
                compare_digest(replay, digest_at(id.index)).await?;
                is_confirmed |= compares && agrees(replay);
                self.terminal.step(stage, next - shard.first(), shard.next - shard.first())?;
            }
        }
        replay.apply(batch).await?;
        match counted {
            Some(_) if is_confirmed => Ok(", agrees with the server's count".to_owned()),
            Some(counted) if next == shard.next => {
                let why =
                    format!("it never has the keys that the server counted ({})", Report::show_keys(counted.keys));
                if self.allows_partial {
                    Ok(format!(", but {why}"))
                } else {
                    bail!("{why}: --allow-partial restores it all the same")
                }
            }
            _ => Ok(String::new()),
        }
    }
}

/// The server's digest of a shard, if the backup has one that a replay by this version can compare.
pub(super) fn comparable_digest(Selected { backup, shard }: Selected<'_>) -> anyhow::Result<Option<ShardDigest>> {
    let replayed = shard.first().saturating_sub(1)..shard.next;
    let digest = ShardDigest::read(backup, shard)?;
    Ok(digest.filter(|digest| digest.version == u64::from(node::DIGEST_VERSION) && replayed.contains(&digest.index)))
}

async fn compare_digest(replay: &Replay, expected: Option<ShardDigest>) -> anyhow::Result<()> {
    let Some(ShardDigest { index, digest, .. }) = expected else { return Ok(()) };
    let replayed = replay.digest().await?;
    if replayed != digest {
        bail!(
            "its data DIFFERS from what the master had in memory at index {index}: the digest is {replayed:016x} instead \
             of {digest:016x}. Run `cairn-admin check`, and take another backup"
        );
    }
    Ok(())
}

/// The id by which transactions name a shard.
fn group_id(selected: &Selected<'_>) -> u128 {
    u128::from_str_radix(&selected.shard.id, 16).unwrap_or_default()
}

/// Writes the data as an RDB file that only its owner can read. Returns the path, the number of keys in the file, and a
/// warning for the operator if the file lacks something.
fn write_file(replay: &Replay, server: Option<FileServer>, path: &Path) -> anyhow::Result<((PathBuf, u64), String)> {
    let write = || {
        fs::create_dir_all(path.parent().expect("it lies in a folder"))?;
        let mut file =
            BufWriter::new(OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(path)?);
        let (keys, lost) =
            replay.write(&mut file, server, vec![("redis-ver", env!("CARGO_PKG_VERSION").to_owned())])?;
        file.into_inner()?.sync_all()?;
        let loss = lost.map(|key| {
            let key = key.escape_ascii();
            format!("; its file for Valkey LACKS the IDMP state or released entries of streams such as \"{key}\"")
        });
        io::Result::Ok(((path.to_owned(), keys), loss.unwrap_or_default()))
    };
    write().with_context(|| format!("writing {}", path.display()))
}

/// Opens the snapshot with which a shard's log begins, if there is one.
pub(super) fn snapshot_of(Selected { backup, shard }: Selected<'_>) -> anyhow::Result<Option<(LogId, FileChunks)>> {
    let place = shard.snapshot.map(|place| LogId { term: place.term, index: place.index });
    Ok(place.zip(backup.snapshot(shard)?.map(FileChunks)))
}

/// Reads a snapshot from a file.
pub(super) struct FileChunks(File);

impl raft::SnapshotReader for FileChunks {
    async fn read(&mut self) -> io::Result<Option<Bytes>> {
        let mut chunk = Vec::with_capacity(BATCH_BYTES);
        (&self.0).take(BATCH_BYTES as u64).read_to_end(&mut chunk)?;
        Ok((!chunk.is_empty()).then(|| chunk.into()))
    }
}

/// Reads a shard's log entries from a backup, up to a point in time.
pub(super) struct Entries {
    log: backup::LogReader,
    next: u64,
    to_ms: u64,
}

impl Entries {
    pub(super) fn open(Selected { backup, shard }: Selected<'_>, to_ms: Option<u64>) -> anyhow::Result<Self> {
        Ok(Self { log: backup.log(shard)?, next: shard.first(), to_ms: to_ms.unwrap_or(u64::MAX) })
    }

    /// Reads the next entry; `None` at the end of the log or after `to_ms`. Stopping there is correct, because entry
    /// timestamps never decrease.
    pub(super) fn next(&mut self) -> anyhow::Result<Option<(LogId, Bytes)>> {
        let Some(Record { term, time_ms, payload }) = self.log.read()? else { return Ok(None) };
        let id = LogId { term, index: self.next };
        self.next += 1;
        Ok((time_ms <= self.to_ms).then(|| (id, payload.into())))
    }
}

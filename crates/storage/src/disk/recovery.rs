//! Opens sled, and applies the records of the journal that sled lacks.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::fs::{FlockOperation, flock};

use super::{UNAPPLIED_BYTES_MAX, summary};
use crate::journal::{self, Journal};
use crate::sled_thread::{self, Batch};
use crate::{Error, Options, files, keys, reserve};

/// The open sled database, which holds and has synced everything in the journal.
pub(crate) struct Recovered {
    pub(crate) db: sled::Db,
    /// sled's directory.
    pub(crate) path: PathBuf,
    pub(crate) journal_dir: PathBuf,
    /// sled's file.
    pub(super) file: File,
    /// The number of the last record, and the start number (how often the directory was opened).
    pub(super) held: (u64, u64),
    /// The version of the layout.
    pub(super) format: u32,
}

impl Recovered {
    /// Opens or creates the journal and the tree, and applies the journal's newer records to the tree. `fresh` means
    /// that the directory was never used; otherwise sled's file must exist. `was_killed` means that only the last
    /// process has ended, so that the files have everything that it wrote.
    pub(crate) fn open(options: &Options, fresh: bool, was_killed: bool) -> Result<Self, Error> {
        let (path, journal_dir) = (options.dir.join("raft"), options.dir.join("journal"));
        let db_file = path.join("db");
        if !fresh && !db_file.is_file() {
            return Err(Error::Missing { dir: options.dir.clone(), missing: db_file });
        }
        files::create_dir(&path)?;
        let db = open_or_repair(&path, options.cache_bytes)?;
        let file = File::open(&db_file).map_err(|source| Error::from_io(&db_file, source))?;
        // sled reuses a segment as soon as it has written the live records elsewhere, without a sync of its own.
        if let Err(error) = files::make_writes_synchronous(&file) {
            tracing::debug!(%error, "{} is synced only at checkpoints", db_file.display());
        }
        let (last, start) = match read_format(&db, &path)? {
            None if !fresh => return Err(Error::damaged(&path, "sled recovered nothing from its log")),
            // The directory is new, or was created by a version without a journal.
            None | Some(..keys::FORMAT_WITH_JOURNAL) => {
                Journal::create(&journal_dir, options.journal_bytes)?;
                (0, 0)
            }
            Some(_) => {
                let (held, start) = read_held(&db, &path)?;
                let last = replay(&journal_dir, &path, held, start, &db)?;
                if was_killed {
                    journal::refuse_hole(&journal_dir, last, start)?;
                }
                (last, start)
            }
        };
        // Read the version again, because a record may have changed it.
        let format = read_format(&db, &path)?.unwrap_or_default().max(keys::FORMAT_WITHOUT_POINTERS);
        let held = (last, start + 1);
        // Store the new start number BEFORE the first record of this start is written. sled now holds everything in the
        // journal, and the new number identifies those records as old.
        let mut batch = sled::Batch::default();
        batch.insert(keys::FORMAT_KEY, keys::encode_format(format));
        batch.insert(keys::HELD_KEY, keys::encode_held(held.0, held.1));
        db.apply_batch(batch).and_then(|()| db.flush()).map_err(|error| classify_error(&path, error))?;
        file.sync_all().map_err(|source| Error::from_io(&path, source))?;
        Ok(Self { db, path, journal_dir, file, held, format })
    }
}

/// Opens sled again while the store runs, and makes it hold the journal's records up to number `last`, durably. Returns
/// it with its file.
pub(super) fn reopen(path: &Path, journal_dir: &Path, cache_bytes: u64, last: u64) -> Result<(sled::Db, File), Error> {
    // After a failed sync, the page cache may hold what the disk lacks.
    files::evict_cache(path);
    let db = open_or_repair(path, cache_bytes)?;
    let (held, start) = read_held(&db, path)?;
    let found = replay(journal_dir, path, held, start, &db)?;
    if found != last {
        return Err(Error::damaged(path, format!("with the journal it ends at record {found} instead of {last}")));
    }
    db.flush().map_err(|error| classify_error(path, error))?;
    let file = File::open(path.join("db")).and_then(|file| file.sync_all().map(|()| file));
    Ok((db, file.map_err(|source| Error::from_io(path, source))?))
}

/// Applies the journal records with a number `> held` to sled, and returns the number of the last one.
fn replay(dir: &Path, raft: &Path, held: u64, start: u64, db: &sled::Db) -> Result<u64, Error> {
    let mut batch = Batch::default();
    let last = journal::replay(dir, raft, held, start, |number, body, path| {
        let damaged = || Error::damaged(path, format!("record {number} cannot be read"));
        let count = |count, change: Option<journal::Change<'_>>| Some(count + usize::from(change?.1.is_none()));
        let removal_count = journal::changes(body).try_fold(0, count).ok_or_else(damaged)?;
        if journal::is_long(body.len(), removal_count) {
            let applied = batch.apply(db, start);
            let applied = applied.and_then(|()| sled_thread::apply_long(db, (number, start), body, |_| Ok(())));
            return applied.map_err(|error| classify_error(raft, error));
        }
        batch.push(number, body).ok_or_else(damaged)?;
        let is_due = batch.bytes() >= UNAPPLIED_BYTES_MAX;
        if is_due { batch.apply(db, start).map_err(|error| classify_error(raft, error)) } else { Ok(()) }
    })?;
    batch.apply(db, start).map_err(|error| classify_error(raft, error))?;
    Ok(last)
}

/// Reads from sled the number of the last journal record that it holds, and the start number (how often the directory
/// was opened).
fn read_held(db: &sled::Db, path: &Path) -> Result<(u64, u64), Error> {
    let value = db.get(keys::HELD_KEY).map_err(|error| classify_error(path, error))?;
    let held = value.and_then(|value| keys::decode_held(keys::open(keys::HELD_KEY, &value)?));
    held.ok_or_else(|| Error::damaged(path, "it does not say which records of the journal it holds"))
}

/// Whether sled in `path` has applied exactly the records of the journal. Compares record numbers only.
pub(crate) fn is_in_sync(path: &Path, journal_dir: &Path, options: &Options) -> Result<bool, Error> {
    let db = open_as_is(path, options.cache_bytes)?;
    let (held, _) = read_held(&db, path)?;
    let mut last = None;
    journal::each_recent(journal_dir, |number, _| last = last.max(Some(number)))?;
    Ok(last.is_none_or(|last| last == held))
}

/// Reads the format version of the sled tree; `None` if the tree is empty.
pub(super) fn read_format(db: &sled::Db, path: &Path) -> Result<Option<u32>, Error> {
    let Some(value) = db.get(keys::FORMAT_KEY).map_err(|error| classify_error(path, error))? else { return Ok(None) };
    match keys::open(keys::FORMAT_KEY, &value).and_then(keys::decode_format) {
        Some(found) if found > keys::FORMAT => {
            Err(Error::Newer { path: path.to_path_buf(), found, known: keys::FORMAT })
        }
        Some(found) => Ok(Some(found)),
        None => Err(Error::damaged(path, "the checksum of its format's version does not match")),
    }
}

/// Converts an error of sled into the kind of [`Error`] that tells the user what to do.
pub(crate) fn classify_error(path: &Path, error: sled::Error) -> Error {
    match error {
        sled::Error::Io(source) => Error::from_io(path, source),
        // The file is of another version of sled, or was created with other settings. That is not damage.
        sled::Error::Unsupported(why) => {
            Error::Io { path: path.to_path_buf(), source: io::Error::new(io::ErrorKind::Unsupported, why) }
        }
        sled::Error::Corruption { .. } => Error::damaged(path, "the checksum of a record of sled does not match"),
        other => Error::damaged(path, other.to_string()),
    }
}

/// Opens a copy of sled's directory as a start would, with the smallest cache.
pub(crate) fn open_copy(path: &Path) -> Result<sled::Db, Error> {
    open_or_repair(path, 1 << 20)
}

fn open_or_repair(path: &Path, cache_bytes: u64) -> Result<sled::Db, Error> {
    await_lock(&path.join("db"))?;
    let mut opened = open_sled(path, cache_bytes);
    let Err(Error::Damaged { .. } | Error::Full { .. }) = opened else { return opened };
    let mut lacking_bytes = summary::bytes(path)?;
    // The summary may be what is damaged, and its space may be what sled needs to write the next one.
    if summary::remove_if_redundant(path, segment_bytes(path))? {
        opened = open_sled(path, cache_bytes);
    }
    // The next summary may be longer than the last. Each round shortens the spare file, until it is empty.
    while matches!(opened, Err(Error::Full { .. })) && reserve::use_spare(path, lacking_bytes) {
        opened = open_sled(path, cache_bytes);
        lacking_bytes *= 2;
    }
    opened
}

/// Opens sled in order to read it only. The periodic flush is off, so sled reclaims no space.
pub(crate) fn open_as_is(path: &Path, cache_bytes: u64) -> Result<sled::Db, Error> {
    await_lock(&path.join("db"))?;
    summary::refuse_missing(path, segment_bytes(path))?;
    config(path, cache_bytes, segment_bytes(path))
        .flush_every_ms(None)
        .open()
        .map_err(|error| classify_error(path, error))
}

/// Creates a second sled file in `fresh`, with the settings of the one in `path`.
pub(crate) fn open_replacement(path: &Path, fresh: &Path, cache_bytes: u64) -> Result<sled::Db, Error> {
    config(fresh, cache_bytes, segment_bytes(path)).open().map_err(|error| classify_error(fresh, error))
}

/// Waits until sled's lock on its file is free. No other process can hold it, because this process has locked the
/// directory; but a thread of sled's pool may keep the file open for a moment after the tree was closed.
fn await_lock(db_file: &Path) -> Result<(), Error> {
    for _ in 0..200 {
        let file = match File::open(db_file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            file => file.map_err(|source| Error::from_io(db_file, source))?,
        };
        match flock(&file, FlockOperation::NonBlockingLockExclusive) {
            Err(rustix::io::Errno::WOULDBLOCK) => files::pause(Duration::from_millis(10)),
            // sled reports any other problem when it opens the file.
            _ => return Ok(()),
        }
    }
    Ok(())
}

/// Reads the segment size of an existing sled database from its file `conf`, which sled writes as text when it creates
/// the database.
fn segment_bytes(path: &Path) -> usize {
    // If `conf` cannot be read, sled reports the damage itself.
    let conf = fs::read(path.join("conf")).unwrap_or_default();
    let noted = format!("segment_size: {}", keys::SEGMENT_BYTES_FORMAT_2);
    let is_older = conf.split(|&byte| byte == b'\n').any(|line| line == noted.as_bytes());
    if is_older { keys::SEGMENT_BYTES_FORMAT_2 } else { keys::SEGMENT_BYTES }
}

fn open_sled(path: &Path, cache_bytes: u64) -> Result<sled::Db, Error> {
    summary::remove_unfinished(path)?;
    summary::refuse_missing(path, segment_bytes(path))?;
    config(path, cache_bytes, segment_bytes(path)).open().map_err(|error| classify_error(path, error))
}

fn config(path: &Path, cache_bytes: u64, segment_bytes: usize) -> sled::Config {
    sled::Config::new()
        .path(path)
        // sled may cache tens of MB more than this: it records accesses in blocks of 64 for each of its 256 shards, and
        // evicts no page before a block is full.
        .cache_capacity(cache_bytes)
        .segment_size(segment_bytes)
        .mode(sled::Mode::HighThroughput)
        // Keep the periodic flush on, because sled reclaims space only there.
        .flush_every_ms(Some(500))
        .use_compression(false)
}

//! Proves that sled's file would open at the next start, by opening a copy of it. Reads cannot prove that: sled answers
//! them from its cache, and only a start follows the whole of its log.
//!
//! The thread `sled` makes the copy between two jobs, while the journal goes on. sled's own thread may move pages
//! meanwhile, so a copy counts against the file only if the file has not changed while it was copied.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::mpsc::SyncSender;
use std::time::Duration;

use crate::{Error, files, keys, watchdog};

/// A larger file is copied only after a sign of damage, because sled falls far behind. Its reads come mostly from the disk.
pub(crate) const FILE_BYTES_MAX: u64 = 256 << 20;
/// The file is damaged once this many faithful copies have failed.
const FAILURES_MAX: usize = 2;
const ATTEMPTS_MAX: usize = 8;
/// Longer than the resolution of modification times.
const SETTLE: Duration = Duration::from_millis(20);

/// How much memory a trial of sled's directory may take.
pub(crate) fn memory_bytes(raft: &Path) -> u64 {
    const BYTES_MIN: u64 = 32 << 20;
    const BYTES_MAX: u64 = 128 << 20;
    (BYTES_MIN + fs::metadata(raft.join("db")).map_or(0, |file| file.len()) * 3 / 2).min(BYTES_MAX)
}

/// Asks for a copy of sled's directory.
#[derive(Clone)]
pub(crate) struct CopyRequest {
    pub(crate) raft: PathBuf,
    pub(crate) answer: SyncSender<io::Result<Copied>>,
}

/// A copy of sled's directory.
pub(crate) struct Copied {
    /// The value of [`keys::HELD_KEY`] that the copy must have.
    held: Option<sled::IVec>,
    /// The file has not changed while it was copied.
    is_faithful: bool,
}

/// Where the copy is made. A start removes that folder.
fn target(raft: &Path) -> PathBuf {
    raft.with_extension("new")
}

/// Copies the directory of `db`, which must be flushed.
pub(crate) fn copy(db: &sled::Db, raft: &Path) -> io::Result<Copied> {
    let version = || fs::metadata(raft.join("db")).map(|file| (file.len(), file.mtime(), file.mtime_nsec()));
    let (held, before) = (db.get(keys::HELD_KEY)?, version()?);
    files::pause(SETTLE);
    let mut is_complete = true;
    for folder in ["", "blobs"] {
        fs::create_dir_all(target(raft).join(folder))?;
        for entry in fs::read_dir(raft.join(folder))? {
            let entry = entry?;
            if entry.file_name() != "blobs" {
                match fs::copy(entry.path(), target(raft).join(folder).join(entry.file_name())) {
                    Err(error) if error.kind() == io::ErrorKind::NotFound => is_complete = false,
                    copied => drop(copied?),
                }
            }
        }
    }
    Ok(Copied { held, is_faithful: is_complete && version()? == before })
}

/// Opens copies that `make_copy` gets from [`copy`], until one is good. `read` opens one as a start does, and
/// calls [`Copied::verify`]. Returns the damage, if there is any.
///
/// # Errors
/// If the trial has no result.
pub(crate) fn run(
    raft: &Path,
    make_copy: impl Fn() -> io::Result<Copied>,
    read: impl Fn(PathBuf, Copied) -> Result<(), Error>,
) -> io::Result<Option<String>> {
    // Load the file from the disk first, so that the copy is quick.
    files::evict_cache(raft);
    io::copy(&mut File::open(raft.join("db"))?, &mut io::sink())?;
    let mut failure_count = 0;
    for _ in 0..ATTEMPTS_MAX {
        let outcome = make_copy().map(|copied| (copied.is_faithful, read(target(raft), copied).map_err(as_damage)));
        let _left = fs::remove_dir_all(target(raft));
        match outcome? {
            (_, Ok(())) => return Ok(None),
            (false, _) => files::pause(10 * SETTLE),
            (true, Err(Error::Damaged { why, .. })) if failure_count + 1 == FAILURES_MAX => return Ok(Some(why)),
            (true, Err(Error::Damaged { .. })) => {
                failure_count += 1;
                // The watchdog repairs sled's file `conf` meanwhile, if that was the cause.
                files::pause(2 * watchdog::CHECK_EVERY);
            }
            (true, Err(error)) => return Err(error.into()),
        }
    }
    Err(io::Error::other(format!("{} was not verified, because it changed all the time", raft.display())))
}

/// sled takes a damaged file `conf` for one of another version. But this process has opened the original.
fn as_damage(error: Error) -> Error {
    match error {
        Error::Io { path, source } if source.kind() == io::ErrorKind::Unsupported => {
            Error::damaged(&path, source.to_string())
        }
        other => other,
    }
}

impl Copied {
    /// Reads all of the copy, which is open as `db`.
    pub(crate) fn verify(self, db: &sled::Db, path: &Path) -> Result<(), Error> {
        let mut held = None;
        for item in &**db {
            let (key, value) = item.map_err(|error| Error::damaged(path, error.to_string()))?;
            held = if key == keys::HELD_KEY { Some(value) } else { held };
        }
        if held == self.held { Ok(()) } else { Err(Error::damaged(path, "a start would not find its newest records")) }
    }
}

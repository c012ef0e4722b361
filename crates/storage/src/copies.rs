//! Detects a data directory that was copied, and examines the copy before it is used. The file `place` distinguishes a
//! copy from the original:
//!
//! ```text
//! cairn-place 1                     the version of this file
//! inode 7341                        inode of sled's file when the directory was last opened
//! ```
//! If a directory is copied while a server writes to it, its files are from different moments. sled's file is also
//! torn: `cp` read it from beginning to end while sled wrote at many offsets. sled notices only some of this damage,
//! late, and by panicking. Most such copies are still complete, because the newest entries are in the journal as well
//! as in sled. A copy is refused unless it holds everything that was acknowledged before it was made:
//!
//! 1. If the original was not shut down cleanly, everything that sled can read of its file is written to a new file,
//!    which replaces it.
//! 2. The journal must continue without a gap where sled ends (`journal::replay`). The entries must have no gap either,
//!    and must reach the durable index in the `marks` file (`scan`).
//! 3. The last entry that the journal has for each group must exist, because the `marks` file may lag by some entries.
//! 4. The newest snapshot of each group must be readable to its end, and must leave no gap before the first log entry.
//!
//! Some file systems give files new inodes after a restart, or always. Directories there look like copies, but they
//! pass these checks.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use raft::GroupId;

use crate::keys::{self, KeyKind};
use crate::scan::ScannedGroup;
use crate::{Error, Options, disk, files, journal, snapshot};

/// How many bytes of keys and values go into sled's new file in one batch.
const BATCH_BYTES: usize = 256 << 10;

/// The first line of the file `place`, which records where the data directory was last opened.
const HEAD: &str = "cairn-place 1";

/// A data directory that was copied or moved since it was last used.
pub(crate) struct CopiedDirectory {
    /// For each Raft group, the index of the last entry that the journal adds and does not remove again.
    tails: BTreeMap<GroupId, u64>,
}

/// Whether the directory was copied or moved since it was last used: the inode of sled's file differs from the one
/// recorded in `place`.
pub(crate) fn has_other_inode(dir: &Path) -> bool {
    let recorded = fs::read_to_string(dir.join("place")).ok().and_then(|text| {
        let inode = text.strip_prefix(HEAD)?.trim().strip_prefix("inode ")?;
        inode.parse::<u64>().ok()
    });
    // Without sled's file the directory is incomplete, not a copy.
    recorded.zip(inode(dir)).is_some_and(|(recorded, found)| recorded != found)
}

/// Records the current inode of sled's file in the file `place`, so that a copy of the directory can be detected.
pub(crate) fn record_location(dir: &Path) {
    let Some(text) = location(dir) else { return };
    let path = dir.join("place");
    if fs::read(&path).is_ok_and(|recorded| recorded == text.as_bytes()) {
        return;
    }
    if let Err(error) = files::replace(&path, text.as_bytes()) {
        // The write can fail, for example on a full disk. The next start then examines the directory again.
        tracing::warn!("{error}");
    }
}

/// Writes the file `place` anew if it is damaged or missing.
pub(crate) fn maybe_repair_location(dir: &Path) -> Result<(), Error> {
    let path = dir.join("place");
    match (files::read_if_present(&path)?, location(dir)) {
        (Some(found), Some(text)) if found != text.as_bytes() => files::repair(&path, text.as_bytes()),
        // The disk may still be as full as at the start.
        (None, Some(text)) => files::repair(&path, text.as_bytes()).or(Ok(())),
        _ => Ok(()),
    }
}

/// What the file `place` should contain.
fn location(dir: &Path) -> Option<String> {
    inode(dir).map(|inode| format!("{HEAD}\ninode {inode}\n"))
}

fn inode(dir: &Path) -> Option<u64> {
    fs::metadata(dir.join("raft/db")).ok().map(|metadata| metadata.ino())
}

impl CopiedDirectory {
    /// Prepares a copied directory for opening: rewrites sled's file if it may be torn. `was_stopped` is true if the
    /// `marks` file records a clean shutdown.
    pub(crate) fn prepare(options: &Options, was_stopped: bool) -> Result<Self, Error> {
        let (raft, journal) = (options.dir.join("raft"), options.dir.join("journal"));
        let mut tails = BTreeMap::new();
        journal::each_recent(&journal, |_, body| {
            journal::changes(body).flatten().for_each(|change| update_tail(&mut tails, change))
        })?;
        // If the server shut down during the copy, the `marks` file may record a clean shutdown that is newer than the
        // other copied files. So compare sled with the journal even then.
        if !was_stopped || !disk::is_in_sync(&raft, &journal, options)? {
            tracing::warn!(
                "{} was copied while it was in use, or not shut down cleanly: examining it. It lacks any writes that the \
                 original has taken since",
                options.dir.display()
            );
            rewrite_sled_file(&raft, options)?;
        }
        Ok(Self { tails })
    }

    /// Returns an error if the copy lacks something that was acknowledged.
    pub(crate) fn check(&self, snapshots: &Path, groups: &BTreeMap<GroupId, ScannedGroup>) -> Result<(), Error> {
        let lacks = |group: GroupId, why: String| Err(Error::damaged(snapshots, format!("group {group}: {why}")));
        let shown = |index: Option<u64>| index.map_or_else(|| "no entry".to_owned(), |index| format!("entry {index}"));
        for (group, scanned) in groups {
            let log = match scanned {
                Ok(state) => state.log(),
                Err(why) => return lacks(*group, why.clone()),
            };
            let (last, tail) = (log.last.map(|id| id.index), self.tails.get(group).copied());
            if last < tail {
                return lacks(*group, format!("its log ends at {}, the journal names {}", shown(last), shown(tail)));
            }
            let expected = scanned.as_ref().ok().and_then(|state| state.snapshot);
            let newest = snapshot::verify(snapshots, *group, expected)?;
            if log.purged > newest {
                let [purged, newest] = [log.purged, newest].map(|id| shown(id.map(|id| id.index)));
                return lacks(*group, format!("its log begins behind {purged}, and its snapshot ends at {newest}"));
            }
        }
        match self.tails.keys().find(|group| !groups.contains_key(group)) {
            Some(group) => lacks(*group, "only the journal knows it".to_owned()),
            None => Ok(()),
        }
    }
}

/// Applies one change from the journal to `tails`, the last entry index of each Raft group.
fn update_tail(tails: &mut BTreeMap<GroupId, u64>, (key, value): journal::Change<'_>) {
    let Some(group) = keys::group_of(key) else { return };
    match (keys::index_and_part(key).filter(|_| key[0] == KeyKind::Entry.byte()), value) {
        // A relocation writes an older entry again.
        (Some((index, _)), Some(_)) => {
            tails.entry(group).and_modify(|tail| *tail = index.max(*tail)).or_insert(index);
        }
        // Entries are removed in index order. A purge removes a prefix of the log, and a truncation removes a suffix.
        (Some((index, _)), None) => {
            if tails.get(&group).is_some_and(|tail| *tail >= index) {
                match index.checked_sub(1) {
                    Some(before) => tails.insert(group, before),
                    None => tails.remove(&group),
                };
            }
        }
        // Keys other than entries, such as the vote, are removed only when the whole Raft group is removed.
        (None, None) => drop(tails.remove(&group)),
        (None, Some(_)) => (),
    }
}

/// Writes everything that sled can read of the file in `path` to a new file, which then replaces it.
fn rewrite_sled_file(path: &Path, options: &Options) -> Result<(), Error> {
    let (fresh, old) = rewrite_paths(path);
    let from_io = |source| Error::from_io(path, source);
    let sled_error = |error| disk::classify_error(path, error);
    {
        let torn = disk::open_as_is(path, options.cache_bytes)?;
        let db = disk::open_replacement(path, &fresh, options.cache_bytes)?;
        let (mut batch, mut bytes) = (sled::Batch::default(), 0);
        for item in &*torn {
            let (key, value) = item.map_err(sled_error)?;
            bytes += key.len() + value.len();
            batch.insert(key, value);
            if bytes >= BATCH_BYTES {
                db.apply_batch(std::mem::take(&mut batch)).map_err(sled_error)?;
                bytes = 0;
            }
        }
        db.apply_batch(batch).and_then(|()| db.flush()).map_err(sled_error)?;
        fs::File::open(fresh.join("db")).and_then(|file| file.sync_all()).map_err(from_io)?;
        files::sync_dir(&fresh)?;
    }
    fs::rename(path, &old).and_then(|()| fs::rename(&fresh, path)).map_err(from_io)?;
    path.parent().map_or(Ok(()), files::sync_dir)?;
    fs::remove_dir_all(&old).map_err(from_io)
}

/// Returns the two temporary directories of [`rewrite_sled_file`]: the one for the new file, and the one to which the
/// old file is moved.
fn rewrite_paths(path: &Path) -> (PathBuf, PathBuf) {
    (path.with_extension("new"), path.with_extension("old"))
}

/// Finishes or undoes a [`rewrite_sled_file`] that was interrupted.
pub(crate) fn tidy(dir: &Path) -> Result<(), Error> {
    let path = dir.join("raft");
    let (fresh, old) = rewrite_paths(&path);
    let tidy = || {
        if !path.exists() && old.exists() {
            fs::rename(&old, &path)?;
        }
        for aside in [&fresh, &old] {
            match fs::remove_dir_all(aside) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => (),
            }
        }
        Ok(())
    };
    tidy().map_err(|source| Error::from_io(&path, source))
}

//! Notices files that another program has truncated, deleted or overwritten, and starts their repair or
//! their verification. The watchdog's thread runs this. Only a check finds bytes that the disk has changed, or that
//! were overwritten between the samples of the journal, or in the middle of sled's file.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Read as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use raft::{GroupId, IndexVerdict};

use super::expected_snapshot;
use super::verifier::SledVerifier;
use crate::journal::is_segment;
use crate::queue::Work;
use crate::writer::Shared;
use crate::{Error, snapshot};

/// sled's file is taken for emptied if it has only zeros up to here.
const SLED_HEAD_BYTES: u64 = 512;
/// A segment of sled begins with an inverted CRC32 of the rest of its header.
const SLED_HEADER_BYTES: usize = 20;

/// Compares the files of a data directory with its last look at them.
pub(super) struct FileWatch {
    dir: PathBuf,
    lengths: BTreeMap<PathBuf, u64>,
    /// The name and the inode of each file in the journal's folder.
    segments: BTreeMap<PathBuf, u64>,
    sled: Option<SledSigns>,
    /// The previous check saw another program write sled's files. It may not have finished, so verify them once more.
    was_sled_touched: bool,
}

/// What shows a foreign write to sled's files. The length of `db` changes too quickly, so truncation.rs watches it.
#[derive(Clone, Copy)]
struct SledSigns {
    is_empty: bool,
    /// Whether the header of the first segment matches its checksum.
    has_header: bool,
    /// The mtime of `db`. A copy that preserves times sets it back.
    modified: (i64, i64),
    /// The ctime of `conf`, which sled writes only once.
    settings_changed: (i64, i64),
}

impl SledSigns {
    fn read(dir: &Path) -> Option<Self> {
        let (file, settings) = (File::open(dir.join("raft/db")).ok()?, fs::metadata(dir.join("raft/conf")).ok()?);
        let (metadata, mut head) = (file.metadata().ok()?, Vec::new());
        file.take(SLED_HEAD_BYTES).read_to_end(&mut head).ok()?;
        Some(Self {
            is_empty: head.iter().all(|byte| *byte == 0),
            has_header: head
                .get(..SLED_HEADER_BYTES)
                .is_some_and(|header| (!crc32fast::hash(&header[4..])).to_le_bytes() == header[..4]),
            modified: (metadata.mtime(), metadata.mtime_nsec()),
            settings_changed: (settings.ctime(), settings.ctime_nsec()),
        })
    }

    fn is_overwritten_since(self, before: Self) -> bool {
        self.is_empty && !before.is_empty || before.has_header && !self.has_header || self.modified < before.modified
    }
}

impl FileWatch {
    pub(super) fn new(dir: &Path) -> Self {
        Self {
            dir: dir.to_path_buf(),
            lengths: journal_and_marks(dir),
            segments: BTreeMap::new(),
            sled: SledSigns::read(dir),
            was_sled_touched: false,
        }
    }

    pub(super) fn check(&mut self, shared: &Shared, verifier: &Arc<SledVerifier>) {
        let before = std::mem::replace(&mut self.lengths, journal_and_marks(&self.dir));
        let has_shrunk = |path: &PathBuf| self.lengths.get(path) < before.get(path);
        let segments_before = std::mem::replace(&mut self.segments, journal_inodes(&self.dir));
        // The log thread adds, shrinks and removes segments too, so only that thread can tell damage.
        if self.segments != segments_before || before.keys().any(|path| is_segment(path) && has_shrunk(path)) {
            let _stopping = shared.queue.push(Work::CheckSegments);
        }
        if let Some(damage) = shared.samples.verify() {
            // Queue this FIRST, so that it is done before a snapshot ends the report of the damage.
            let _stopping = shared.queue.push(Work::RepairJournal);
            shared.record_damaged_logs(&damage.into());
        }
        if has_shrunk(&self.dir.join("marks")) {
            let _stopping = shared.queue.push(Work::Refresh);
        }
        let signs = SledSigns::read(&self.dir).and_then(|now| Some((now, self.sled.replace(now)?)));
        let is_suspect = signs.is_some_and(|(now, before)| now.is_overwritten_since(before))
            | shared.may_sled_be_truncated.swap(false, Ordering::Relaxed);
        if is_suspect {
            tracing::info!("another program may have changed raft/db: verifying it");
            shared.health.sled_suspicion.lock().raise();
        }
        // A change of the owner or the permissions also sets the ctime, so that alone is no sign of damage.
        let is_touched =
            is_suspect || signs.is_some_and(|(now, before)| now.settings_changed != before.settings_changed);
        let is_retry_due = shared.health.sled_suspicion.lock().is_retry_due();
        if is_touched || self.was_sled_touched || is_retry_due {
            let _stopping = shared.queue.push(Work::Refresh);
            verifier.request(Box::new(warn_if_unverified));
        }
        self.was_sled_touched = is_touched;
        self.check_snapshots(shared, &before);
    }

    fn check_snapshots(&mut self, shared: &Shared, before: &BTreeMap<PathBuf, u64>) {
        let groups: Vec<GroupId> = shared.groups.lock().keys().copied().collect();
        for group in groups {
            let Some(expected) = expected_snapshot(shared, group) else { continue };
            let newest = snapshot::find(&snapshot::folder(&self.dir.join("snap"), group), Some(expected));
            let checked = newest.and_then(|newest| {
                let Some((path, bytes)) = newest.and_then(|(_, path)| with_length(path)) else { return Ok(()) };
                if bytes < before.get(&path).copied().unwrap_or(1) {
                    return Err(Error::damaged(&path, "it was truncated"));
                }
                let modified = fs::metadata(&path).and_then(|metadata| metadata.modified());
                let is_written = modified.is_ok_and(|at| shared.damage.is_written_since_finish(group, expected, at));
                let checked =
                    if is_written { Err(Error::damaged(&path, "another program has written to it")) } else { Ok(()) };
                self.lengths.insert(path, bytes);
                checked
            });
            if let Err(error) = checked
                && expected_snapshot(shared, group) == Some(expected)
            {
                shared.damage.record_snapshot(group, &error.into());
            }
        }
    }
}

fn warn_if_unverified(verdict: IndexVerdict) {
    if let IndexVerdict::Skipped(why) | IndexVerdict::Failed(why) = verdict {
        tracing::warn!("another program may have changed raft/db, which could not be verified: {why}");
    }
}

fn journal_and_marks(dir: &Path) -> BTreeMap<PathBuf, u64> {
    let segments = fs::read_dir(dir.join("journal")).into_iter().flatten().flatten().map(|entry| entry.path());
    segments.chain([dir.join("marks")]).filter_map(with_length).collect()
}

fn journal_inodes(dir: &Path) -> BTreeMap<PathBuf, u64> {
    let files = fs::read_dir(dir.join("journal")).into_iter().flatten().flatten();
    files.filter_map(|file| Some((file.path(), file.metadata().ok()?.ino()))).collect()
}

fn with_length(path: PathBuf) -> Option<(PathBuf, u64)> {
    fs::metadata(&path).ok().map(|metadata| (path, metadata.len()))
}

//! Notices files that another program has truncated or deleted, for example to free space, and starts their repair. The
//! watchdog's thread runs this. Only a check finds bytes that have changed in place.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use raft::GroupId;

use super::expected_snapshot;
use super::verifier::SledVerifier;
use crate::journal::is_segment;
use crate::queue::Work;
use crate::writer::Shared;
use crate::{Error, snapshot};

/// sled's file is taken for emptied if it has only zeros up to here.
const SLED_HEAD_BYTES: u64 = 512;

/// Compares the files of a data directory with its last look at them.
pub(super) struct FileWatch {
    dir: PathBuf,
    lengths: BTreeMap<PathBuf, u64>,
    was_sled_empty: bool,
}

impl FileWatch {
    pub(super) fn new(dir: &Path) -> Self {
        Self { dir: dir.to_path_buf(), lengths: journal_and_marks(dir), was_sled_empty: is_sled_empty(dir) }
    }

    pub(super) fn check(&mut self, shared: &Shared, verifier: &Arc<SledVerifier>) {
        let before = std::mem::replace(&mut self.lengths, journal_and_marks(&self.dir));
        let has_shrunk = |path: &PathBuf| self.lengths.get(path) < before.get(path);
        // The log thread shrinks and removes segments too, so only that thread can tell damage.
        if before.keys().any(|path| is_segment(path) && has_shrunk(path)) {
            let _stopping = shared.queue.push(Work::CheckSegments);
        }
        if has_shrunk(&self.dir.join("marks")) {
            let _stopping = shared.queue.push(Work::Refresh);
        }
        let was_sled_empty = std::mem::replace(&mut self.was_sled_empty, is_sled_empty(&self.dir));
        if self.was_sled_empty && !was_sled_empty {
            verifier.request(Box::new(drop));
        }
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
                self.lengths.insert(path, bytes);
                Ok(())
            });
            if let Err(error) = checked
                && expected_snapshot(shared, group) == Some(expected)
            {
                shared.damage.record_snapshot(group, &error.into());
            }
        }
    }
}

fn journal_and_marks(dir: &Path) -> BTreeMap<PathBuf, u64> {
    let segments = fs::read_dir(dir.join("journal")).into_iter().flatten().flatten().map(|entry| entry.path());
    segments.chain([dir.join("marks")]).filter_map(with_length).collect()
}

fn with_length(path: PathBuf) -> Option<(PathBuf, u64)> {
    fs::metadata(&path).ok().map(|metadata| (path, metadata.len()))
}

/// The length of sled's file says nothing: sled shortens the file itself, and its next write would extend it again.
fn is_sled_empty(dir: &Path) -> bool {
    let mut head = Vec::new();
    let read = File::open(dir.join("raft/db")).and_then(|file| file.take(SLED_HEAD_BYTES).read_to_end(&mut head));
    read.is_ok() && head.iter().all(|byte| *byte == 0)
}

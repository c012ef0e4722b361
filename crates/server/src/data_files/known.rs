//! Remembers which Redis data files this server has loaded or written. Any other one may hold the only copy of its data,
//! for example because Redis has run in the directory since. So a start names such a file, and a save keeps it.
//!
//! `dir/cairn-known-files` has a line for each file: its fingerprint in hex, a space, and its name. The list is not
//! synced, because its loss costs only a warning and a copy.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

const FILE: &str = "cairn-known-files";
/// The list keeps this many names. Scripts may give each save another `dbfilename`.
const NAMES_MAX: usize = 16;

/// The list of one data directory.
#[derive(Clone)]
pub(super) struct KnownFiles(PathBuf);

impl KnownFiles {
    pub(super) fn of(directory: &str) -> Self {
        Self(Path::new(directory).join(FILE))
    }

    /// Whether the file at `path` is known in the version with this fingerprint, and has stayed in its place since.
    pub(super) fn contains(&self, path: &Path, fingerprint: u64) -> bool {
        self.read().lines().any(|known| known == line(path, fingerprint)) && !self.was_put_back(path)
    }

    /// Whether somebody has moved or copied the file to `path` after the list was written. That is how Redis is restored.
    fn was_put_back(&self, path: &Path) -> bool {
        let (Ok(list), Ok(file)) = (self.0.metadata(), path.metadata()) else { return false };
        let written = (list.mtime(), list.mtime_nsec());
        // `chown -R` and `cp -a` change the status time of all files, and so of the list too.
        (list.ctime(), list.ctime_nsec()) == written && (file.ctime(), file.ctime_nsec()) > written
    }

    /// Records the current version of the file at `path`.
    pub(super) fn insert(&self, path: &Path, fingerprint: u64) {
        let (before, new) = (self.read(), line(path, fingerprint));
        let others = before.lines().filter(|known| name_in(known) != name_in(&new));
        let lines = std::iter::once(new.as_str()).chain(others).take(NAMES_MAX);
        if let Err(why) = fs::write(&self.0, lines.flat_map(|line| [line, "\n"]).collect::<String>()) {
            tracing::warn!("{} was not written: {why}", self.0.display());
        }
    }

    fn read(&self) -> String {
        fs::read_to_string(&self.0).unwrap_or_default()
    }
}

fn line(path: &Path, fingerprint: u64) -> String {
    format!("{fingerprint:016x} {}", path.file_name().unwrap_or_default().display())
}

fn name_in(line: &str) -> Option<&str> {
    line.split_once(' ').map(|(_, name)| name)
}

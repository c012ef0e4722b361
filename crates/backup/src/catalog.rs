//! The backups of a directory. A folder without a manifest is an unfinished backup and cannot be restored.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use crate::{Error, KeyCounts, LogReader, Manifest, ShardCopy, format_timestamp, parse_timestamp};

/// The name of the manifest in the folder of a backup.
pub(crate) const MANIFEST: &str = "manifest";
/// The file name prefix of the ACL files in a backup.
const USERS: &str = "users-";

/// A complete backup.
#[derive(Clone, Debug)]
pub struct Backup {
    /// The backup's folder.
    pub path: PathBuf,
    /// The backup's parsed manifest.
    pub manifest: Manifest,
}

/// The list of backups in a directory or in an object store.
#[derive(Debug, Default)]
pub struct Catalog {
    /// The complete backups, the oldest first.
    pub backups: Vec<Backup>,
    /// The folder of each unfinished backup, and its start time in ms since 1970.
    pub unfinished: Vec<(PathBuf, u64)>,
    /// One error for each manifest that cannot be read.
    pub damaged: Vec<Error>,
}

/// Formats the start time of a backup as its folder name. The name has no colons, because some file systems refuse
/// them.
pub(crate) fn folder_name(begun_ms: u64) -> String {
    format_timestamp(begun_ms).replace(':', "-")
}

const CLUSTER: &str = "cluster-";

/// The name of the empty marker file that identifies the cluster in the backup of a stopped node.
pub fn cluster_file(cluster_id: &str) -> String {
    format!("{CLUSTER}{cluster_id}")
}

/// The name of the ACL file, within a backup, that holds the users in effect starting at `since_ms`.
pub fn users_file(since_ms: u64) -> String {
    format!("{USERS}{since_ms:015}.acl")
}

/// Parses a backup's start time from its folder name. `None` if the name is not that of a backup.
pub(crate) fn begun_of(name: &str) -> Option<u64> {
    let (date, time) = name.split_once('T')?;
    parse_timestamp(&format!("{date}T{}", time.replace('-', ":"))).filter(|ms| folder_name(*ms) == name)
}

impl Catalog {
    /// Finds the backups in a directory. The directory may also be the folder of a single backup.
    ///
    /// # Errors
    /// If the directory cannot be read.
    pub fn open(directory: &Path) -> Result<Self, Error> {
        let mut catalog = Self::default();
        if directory.join(MANIFEST).is_file() {
            catalog.add(directory.to_path_buf(), 0);
            return Ok(catalog);
        }
        for entry in fs::read_dir(directory).map_err(Error::io(directory))? {
            let path = entry.map_err(Error::io(directory))?.path();
            let begun_ms = path.file_name().and_then(|name| name.to_str()).and_then(begun_of);
            if let Some(begun_ms) = begun_ms.filter(|_| path.is_dir()) {
                catalog.add(path, begun_ms);
            }
        }
        catalog.backups.sort_by_key(|backup| (backup.manifest.begun_ms, backup.path.clone()));
        Ok(catalog)
    }

    /// Adds the backups of another directory.
    pub fn extend(&mut self, other: Self) {
        self.backups.extend(other.backups);
        self.unfinished.extend(other.unfinished);
        self.damaged.extend(other.damaged);
    }

    fn add(&mut self, path: PathBuf, begun_ms: u64) {
        let file = path.join(MANIFEST);
        match fs::read_to_string(&file) {
            Ok(text) => match Manifest::decode(&file, &text) {
                Ok(manifest) => self.backups.push(Backup { path, manifest }),
                Err(why) => self.damaged.push(why),
            },
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => self.unfinished.push((path, begun_ms)),
            Err(source) => self.damaged.push(Error::Io { path: file, source }),
        }
    }

    /// Chooses the backup that has what clients had been told at `to_ms`. If `to_ms` is `None`, chooses the backup with
    /// the latest data. If the time lies in a gap of every backup around it, returns one of those: see [`crate::Fork`].
    ///
    /// # Errors
    /// If no backup has that time, or backups of two servers have it; the error lists them. If `to_ms` is `None`, a
    /// later backup that cannot be read is an error too.
    pub fn choose(&self, to_ms: Option<u64>) -> Result<&Backup, Error> {
        to_ms.map_or_else(|| self.newest(), |to_ms| self.at(to_ms))
    }

    /// The backups of running servers, in the order in which they end.
    pub fn live(&self) -> Vec<&Backup> {
        let mut live: Vec<&Backup> = self.backups.iter().filter(|backup| !backup.is_rescued()).collect();
        live.sort_by_key(|backup| backup.manifest.reaches_ms);
        live
    }

    fn at(&self, to_ms: u64) -> Result<&Backup, Error> {
        let spans = |backup: &&Backup| (backup.manifest.earliest_ms()..=backup.manifest.reaches_ms).contains(&to_ms);
        let has_gap = |backup: &Backup| backup.manifest.forks().any(|fork| fork.hides(to_ms));
        // The backup that ends first has seen the fewest later recoveries, rollbacks and removed shards.
        let rank = |backup: &&Backup| (has_gap(backup), backup.is_rescued(), backup.manifest.reaches_ms);
        let found = self.backups.iter().filter(spans).min_by_key(rank);
        let found = found.ok_or_else(|| Error::Missing(self.describe(Some(to_ms))))?;
        let mut others = self.live().into_iter().filter(spans).filter(|other| !has_gap(other));
        match others.find(|other| found.manifest.rivals(&other.manifest, to_ms)) {
            None => Ok(found),
            Some(rival) => Err(Error::Missing(format!(
                "two servers or clusters ran at {}, and both have backups here: choose --backup {} or --backup {}. \
                 `cairn-admin backups` describes them",
                format_timestamp(to_ms),
                found.name(),
                rival.name()
            ))),
        }
    }

    fn newest(&self) -> Result<&Backup, Error> {
        let found = self.backups.iter().max_by_key(|backup| backup.manifest.reaches_ms);
        let found = found.ok_or_else(|| Error::Missing(self.describe(None)))?;
        let is_later = |why: &&Error| {
            let folder = why.path().and_then(|manifest| manifest.parent()?.file_name()?.to_str());
            folder.and_then(begun_of).is_none_or(|begun_ms| begun_ms > found.manifest.begun_ms)
        };
        match self.damaged.iter().find(is_later) {
            None => Ok(found),
            Some(why) => Err(Error::Missing(format!(
                "the newest backup cannot be used: {why}. To restore the one before it, add --at {}",
                format_timestamp(found.manifest.reaches_ms)
            ))),
        }
    }

    fn describe(&self, to_ms: Option<u64>) -> String {
        if let Some(why) = self.damaged.first().filter(|_| self.backups.is_empty()) {
            return why.to_string();
        }
        let Some(to_ms) = to_ms.filter(|_| !self.backups.is_empty()) else {
            return match self.unfinished.first() {
                Some((path, _)) => format!("there is no complete backup: {} was not finished", path.display()),
                None => "there is no backup".to_owned(),
            };
        };
        let periods: Vec<String> = self.backups.iter().map(Backup::show_periods).collect();
        let unread = self.damaged.first().map_or_else(String::new, |why| format!(". Another cannot be used: {why}"));
        format!("no backup has {}; there are: {}{unread}", format_timestamp(to_ms), periods.join(", "))
    }
}

impl Backup {
    /// The name of the backup's folder.
    pub fn name(&self) -> String {
        folder_name(self.manifest.begun_ms)
    }

    /// Formats the periods that can be restored.
    pub fn show_periods(&self) -> String {
        let show = |(from_ms, to_ms)| format!("{} to {}", format_timestamp(from_ms), format_timestamp(to_ms));
        self.manifest.periods().into_iter().map(show).collect::<Vec<_>>().join(" and ")
    }

    /// Whether the backup was taken from a stopped node. Such a backup records the id of its cluster, or its start time
    /// is later than its last entry. A running server whose clock is behind gives such times too, but it counts its
    /// keys.
    pub fn is_rescued(&self) -> bool {
        let manifest = &self.manifest;
        let has_counts = manifest.shards.iter().any(|shard| manifest.file(&KeyCounts::file_name(&shard.id)).is_some());
        self.cluster_id().is_some() || manifest.begun_ms > manifest.reaches_ms && !has_counts
    }

    /// Opens the log file of a shard for reading.
    ///
    /// # Errors
    /// If the log file cannot be opened.
    pub fn log(&self, shard: &ShardCopy) -> Result<LogReader, Error> {
        let name = format!("{}/log", shard.id);
        LogReader::open(&self.path.join(&name), self.manifest.file(&name).map_or(0, |file| file.length_bytes))
    }

    /// Opens the snapshot that precedes the log of a shard; `None` if the shard has no snapshot.
    ///
    /// # Errors
    /// If the snapshot file cannot be opened.
    pub fn snapshot(&self, shard: &ShardCopy) -> Result<Option<File>, Error> {
        let path = self.path.join(&shard.id).join("snapshot");
        shard.snapshot.map(|_| File::open(&path).map_err(Error::io(&path))).transpose()
    }

    /// The path of the ACL file in effect at `at_ms`, or of the newest one if `at_ms` is `None`. Falls back to the
    /// earliest ACL file if none is that old.
    pub fn users(&self, at_ms: Option<u64>) -> Option<PathBuf> {
        let names = || self.manifest.files.iter().map(|file| &file.path).filter(|name| name.starts_with(USERS));
        // The names of ACL files sort by time.
        let last = at_ms.map_or_else(|| users_file(u64::MAX), users_file);
        names().filter(|name| **name <= last).max().or_else(|| names().min()).map(|name| self.path.join(name))
    }

    /// The id of the cluster, if this backup was taken from a stopped node and records the id.
    pub(crate) fn cluster_id(&self) -> Option<&str> {
        self.manifest.files.iter().find_map(|file| file.path.strip_prefix(CLUSTER))
    }

    /// Removes the backup. The manifest goes first, so an interrupted removal leaves no backup that seems complete.
    ///
    /// # Errors
    /// If a file of the backup cannot be removed.
    pub fn remove(&self) -> Result<(), Error> {
        let manifest = self.path.join(MANIFEST);
        fs::remove_file(&manifest).map_err(Error::io(&manifest))?;
        fs::remove_dir_all(&self.path).map_err(Error::io(&self.path))
    }
}

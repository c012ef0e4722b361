//! The backups of a directory. A folder without a manifest is an unfinished backup and cannot be restored.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use crate::manifest::FileChecksum;
use crate::{Error, KeyCounts, LogReader, Manifest, ShardCopy, Store, format_timestamp, parse_timestamp};

/// The name of the manifest in the folder of a backup.
pub(crate) const MANIFEST: &str = "manifest";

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

    /// A backup that ends before this time, and whose server or cluster then ran beside that of `found`. It may have
    /// gone on running.
    pub fn earlier_rival(&self, found: &Backup, time_ms: u64) -> Option<&Backup> {
        self.live().into_iter().rev().find(|other| {
            let end_ms = other.manifest.reaches_ms;
            let is_covered =
                found.manifest.periods().iter().any(|(from_ms, to_ms)| (*from_ms..=*to_ms).contains(&end_ms));
            end_ms < time_ms && is_covered && found.manifest.rivals(&other.manifest, end_ms)
        })
    }

    /// The last backup of the server or cluster that the one of `found` has replaced, if no backup shows that this had
    /// happened by this time.
    pub fn predecessor(&self, found: &Backup, time_ms: u64) -> Option<&Backup> {
        let last = self.live().into_iter().rfind(|other| other.manifest.begun_ms <= time_ms)?;
        (last.manifest.reaches_ms < time_ms && !last.manifest.shares_shard(&found.manifest)).then_some(last)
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
                "the newest backup cannot be used: {why}. To restore the one before it, add --backup {}",
                found.name()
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

    /// Reads and decodes an optional text file, from the store if one is given; `None` if the backup has none.
    pub(crate) fn read_optional<T>(
        &self,
        name: &str,
        store: Option<&Store>,
        decode: impl FnOnce(&str) -> Option<T>,
    ) -> Result<Option<T>, Error> {
        let Some(file) = self.manifest.file(name) else { return Ok(None) };
        let text = String::from_utf8(self.read_file(file, store)?).ok();
        let decoded = text.and_then(|text| decode(&text));
        decoded.map(Some).ok_or_else(|| Error::damaged(&self.path.join(name), "its text has another form"))
    }

    /// Reads a small file, from the store if one is given.
    pub(crate) fn read_file(&self, file: &FileChecksum, store: Option<&Store>) -> Result<Vec<u8>, Error> {
        let path = self.path.join(&file.path);
        let mut bytes = match store {
            Some(store) => store.read_file(self, file)?,
            None => fs::read(&path).map_err(Error::io(&path))?,
        };
        // A continuous backup may have appended bytes that its manifest does not cover.
        let length = usize::try_from(file.length_bytes).ok().filter(|length| *length <= bytes.len());
        bytes.truncate(length.ok_or_else(|| Error::damaged(&path, "it is cut off"))?);
        Ok(bytes)
    }

    /// Whether no file is missing or short, in the store if one is given. It compares no checksums.
    ///
    /// # Errors
    /// If the files cannot be listed.
    pub fn has_all_files(&self, store: Option<&Store>) -> Result<bool, Error> {
        if let Some(store) = store {
            return store.has_all_files(self);
        }
        for file in &self.manifest.files {
            let path = self.path.join(&file.path);
            match path.metadata() {
                Ok(metadata) if metadata.len() >= file.length_bytes => (),
                Err(source) if source.kind() != std::io::ErrorKind::NotFound => return Err(Error::Io { path, source }),
                _ => return Ok(false),
            }
        }
        Ok(true)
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

//! Writes a backup. Its files only grow. [`Writer::save`] commits what was written so far.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::Write as _;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use sha2::{Digest as _, Sha256};

use crate::catalog::{MANIFEST, folder_name};
use crate::manifest::{FileChecksum, hex};
use crate::{Error, LogReader, Manifest, Record};

/// Appends to the files of one backup, and commits them by replacing the manifest.
pub struct Writer {
    folder: PathBuf,
    /// The open folder, whose lock tells other jobs that the backup may still grow.
    _lock: File,
    files: BTreeMap<String, OpenFile>,
    /// A reused buffer for encoding records.
    scratch: Vec<u8>,
}

/// A file, and the checksum of what was written to it.
struct OpenFile {
    path: PathBuf,
    file: File,
    length_bytes: u64,
    digest: Sha256,
    unsynced_bytes: u64,
}

/// A file is synced each time this many bytes were written. The server's log may be on the same disk, and its syncs
/// would have to wait for all unsynced bytes.
const SYNC_EVERY_BYTES: u64 = 1 << 20;

impl OpenFile {
    fn sync(&mut self) -> Result<(), Error> {
        self.unsynced_bytes = 0;
        self.file.sync_data().map_err(Error::io(&self.path))
    }

    /// Fails unless the path leads to all that was written. Writes to a file that was deleted or replaced still succeed.
    fn check_in_place(&self) -> Result<(), Error> {
        if fs::metadata(&self.path).map_err(Error::io(&self.path))?.len() == self.length_bytes {
            return Ok(());
        }
        Err(Error::damaged(&self.path, "another program has replaced or changed it"))
    }
}

impl Writer {
    /// Begins a backup in this directory, which is created if it does not exist. Only the current user may read the
    /// files, because they contain all data of the server.
    ///
    /// # Errors
    /// If the folder cannot be created.
    pub fn begin(directory: &Path, begun_ms: u64) -> Result<Self, Error> {
        fs::create_dir_all(directory).map_err(Error::io(directory))?;
        let folder = directory.join(folder_name(begun_ms));
        DirBuilder::new().mode(0o700).create(&folder).map_err(Error::io(&folder))?;
        sync_folder(directory)?;
        let lock = File::open(&folder).map_err(Error::io(&folder))?;
        // A file system without locks can still hold backups.
        let _locked = lock.lock_shared();
        Ok(Self { folder, _lock: lock, files: BTreeMap::new(), scratch: Vec::new() })
    }

    /// Whether a job is still writing the backup in this folder, as far as the file system tells.
    pub fn is_writing(folder: &Path) -> bool {
        File::open(folder).is_ok_and(|folder| matches!(folder.try_lock(), Err(fs::TryLockError::WouldBlock)))
    }

    /// The folder of the backup.
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// Removes everything that was written.
    ///
    /// # Errors
    /// If the backup's folder cannot be removed.
    pub fn discard(self) -> Result<(), Error> {
        fs::remove_dir_all(&self.folder).map_err(Error::io(&self.folder))
    }

    /// Creates an empty file in the backup. An existing file with that name is replaced.
    ///
    /// # Errors
    /// If the file cannot be created.
    pub fn create(&mut self, name: &str) -> Result<(), Error> {
        let path = self.folder.join(name);
        let folder = path.parent().expect("it lies in the backup");
        DirBuilder::new().mode(0o700).recursive(true).create(folder).map_err(Error::io(folder))?;
        // Without `append`, a write would fill a file that another program has truncated with zeros, up to its old length.
        let file = OpenOptions::new().append(true).create(true).mode(0o600).open(&path);
        let file = file.and_then(|file| file.set_len(0).map(|()| file)).map_err(Error::io(&path))?;
        sync_folder(folder)?;
        let growing = OpenFile { path, file, length_bytes: 0, digest: Sha256::new(), unsynced_bytes: 0 };
        self.files.insert(name.to_owned(), growing);
        Ok(())
    }

    /// Whether [`Self::create`] has created this file.
    pub fn has(&self, name: &str) -> bool {
        self.files.contains_key(name)
    }

    /// Appends bytes to a file. [`Self::create`] must have created the file.
    ///
    /// # Errors
    /// If the bytes cannot be written.
    pub fn append(&mut self, name: &str, bytes: &[u8]) -> Result<(), Error> {
        let growing = self.files.get_mut(name).expect("the file was created");
        growing.file.write_all(bytes).map_err(Error::io(&growing.path))?;
        growing.length_bytes += bytes.len() as u64;
        growing.digest.update(bytes);
        growing.unsynced_bytes += bytes.len() as u64;
        if growing.unsynced_bytes >= SYNC_EVERY_BYTES { growing.sync() } else { Ok(()) }
    }

    /// Adds entries to the log of a shard.
    ///
    /// # Errors
    /// If the entries cannot be written.
    pub fn append_records(&mut self, name: &str, records: &[Record]) -> Result<(), Error> {
        let mut bytes = std::mem::take(&mut self.scratch);
        bytes.clear();
        records.iter().for_each(|record| record.encode(&mut bytes));
        let appended = if bytes.is_empty() { Ok(()) } else { self.append(name, &bytes) };
        self.scratch = bytes;
        appended
    }

    /// Opens the log of a shard for reading, with all that was written to it.
    ///
    /// # Errors
    /// If the file cannot be opened.
    pub fn log(&self, name: &str) -> Result<LogReader, Error> {
        let growing = &self.files[name];
        LogReader::open(&growing.path, growing.length_bytes)
    }

    /// Syncs everything that was written, and then replaces the manifest. That commits the new data to the backup.
    ///
    /// # Errors
    /// If something cannot be written, or a file is no longer in its place. Then the backup stays as it was after the previous call.
    pub fn save(&mut self, manifest: &mut Manifest) -> Result<(), Error> {
        self.files.values_mut().filter(|growing| growing.unsynced_bytes > 0).try_for_each(OpenFile::sync)?;
        self.files.values().try_for_each(OpenFile::check_in_place)?;
        let sum = |(path, growing): (&String, &OpenFile)| FileChecksum {
            path: path.clone(),
            length_bytes: growing.length_bytes,
            sha256: hex(&growing.digest.clone().finalize()),
        };
        manifest.files = self.files.iter().map(sum).collect();
        let (path, unfinished) = (self.folder.join(MANIFEST), self.folder.join("manifest.tmp"));
        let file = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&unfinished);
        let mut file = file.map_err(Error::io(&unfinished))?;
        file.write_all(manifest.encode().as_bytes()).and_then(|()| file.sync_all()).map_err(Error::io(&unfinished))?;
        fs::rename(&unfinished, &path).map_err(Error::io(&path))?;
        // Sync the folder, so that the rename survives a power cut.
        sync_folder(&self.folder)
    }
}

fn sync_folder(folder: &Path) -> Result<(), Error> {
    File::open(folder).and_then(|folder| folder.sync_all()).map_err(Error::io(folder))
}

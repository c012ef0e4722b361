//! Writes RDB files into the data directory.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::Arc;

use node::config::Settings;
use node::{CreateFile, NewFile};
use storage::Store;

use super::known::KnownFiles;
use super::unfinished::UnfinishedFile;

/// How often the free space on the disk is checked while a file is written.
const CHECK_EVERY_BYTES: u64 = 8 << 20;
/// How often an RDB file is synced while it is written. Otherwise syncs of the Raft log would wait for the whole file.
const SYNC_EVERY_BYTES: u64 = 1 << 20;

/// Returns a function that creates Redis data files in the data directory. Each file is written under a temporary name
/// and renamed at the end.
pub(crate) fn creator(settings: &Settings, store: &Store) -> Arc<CreateFile> {
    let (directory, store) = (PathBuf::from(&settings.dir), store.clone());
    let known = KnownFiles::of(&settings.dir);
    let found_at_start = import::fingerprint(&[directory.join(&settings.files.dump)]).ok();
    Arc::new(move |name| {
        if storage::is_reserved_name(name) {
            return Err(io::Error::other("the server has a file of its own with that name: choose another dbfilename"));
        }
        let temporary = directory.join(format!("temp-{}.rdb", std::process::id()));
        let file = File::create(&temporary)?;
        let path = directory.join(name);
        // Another user may collect the file, so it keeps the permissions of the one that it replaces.
        let _kept = path.metadata().and_then(|former| file.set_permissions(former.permissions()));
        Ok(Box::new(TempFile {
            new: UnfinishedFile { file, temporary, path },
            store: store.clone(),
            known: known.clone(),
            found_at_start,
            written_bytes: 0,
            synced_bytes: 0,
        }))
    })
}

/// An RDB file that is being written under a temporary name.
struct TempFile {
    new: UnfinishedFile,
    store: Store,
    known: KnownFiles,
    /// The fingerprint of the RDB file that was there at the start.
    found_at_start: Option<u64>,
    written_bytes: u64,
    synced_bytes: u64,
}

impl TempFile {
    /// The new path for the present file, if that was there at the start, and this server has neither loaded nor written
    /// it. As in Redis, a file that appears while the server runs is replaced.
    fn path_for_unknown(&self) -> Option<PathBuf> {
        let fingerprint = import::fingerprint(std::slice::from_ref(&self.new.path)).ok()?;
        let is_unknown = self.found_at_start == Some(fingerprint) && !self.known.contains(&self.new.path, fingerprint);
        is_unknown.then(|| self.new.path.with_added_extension(format!("kept-{fingerprint:016x}")))
    }
}

impl Write for TempFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let before = self.written_bytes / CHECK_EVERY_BYTES;
        // Check the free space regularly, so that this file does not use the space that the Raft log needs.
        if (self.written_bytes == 0 || before != (self.written_bytes + bytes.len() as u64) / CHECK_EVERY_BYTES)
            && self.store.free_space()?.free_bytes < CHECK_EVERY_BYTES.min(bytes.len() as u64)
        {
            return Err(io::Error::new(io::ErrorKind::StorageFull, "it does not fit on the disk beside the log"));
        }
        let count = self.new.file.write(bytes)?;
        self.written_bytes += count as u64;
        if self.written_bytes - self.synced_bytes >= SYNC_EVERY_BYTES {
            self.new.file.sync_data()?;
            self.synced_bytes = self.written_bytes;
        }
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.new.file.flush()
    }
}

impl NewFile for TempFile {
    fn keep(mut self: Box<Self>, free_bytes_min: u64) -> io::Result<()> {
        self.new.file.sync_all()?;
        let aside = self.path_for_unknown();
        let replaced = fs::metadata(&self.new.path).ok().filter(|_| aside.is_none());
        let replaced_bytes = replaced.map_or(0, |replaced| replaced.len());
        if self.store.free_space()?.free_bytes + replaced_bytes < free_bytes_min {
            return Err(io::Error::new(io::ErrorKind::StorageFull, "it would leave no space for the next snapshot"));
        }
        if let Some(aside) = aside {
            fs::rename(&self.new.path, &aside)?;
            tracing::warn!(
                "{} may have data that this server lacks, so it is kept as {}",
                self.new.path.display(),
                aside.display()
            );
        }
        let fingerprint = import::fingerprint(std::slice::from_ref(&self.new.temporary));
        self.new.rename()?;
        fingerprint.into_iter().for_each(|fingerprint| self.known.insert(&self.new.path, fingerprint));
        Ok(())
    }
}

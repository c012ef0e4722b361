//! A file that has a temporary name until it is complete.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use node::NewFile;

/// The file is removed if this is dropped before [`Self::rename`].
pub(super) struct UnfinishedFile {
    pub(super) file: File,
    /// Empty once the file is renamed.
    pub(super) temporary: PathBuf,
    pub(super) path: PathBuf,
}

impl UnfinishedFile {
    /// Gives the file its name, durably. The file must be synced.
    pub(super) fn rename(&mut self) -> io::Result<()> {
        fs::rename(&self.temporary, &self.path)?;
        self.temporary.clear();
        File::open(self.path.parent().unwrap_or_else(|| Path::new(".")))?.sync_all()
    }
}

impl Write for UnfinishedFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

impl NewFile for UnfinishedFile {
    fn keep(mut self: Box<Self>, _free_bytes_min: u64) -> io::Result<()> {
        self.file.sync_all()?;
        self.rename()
    }
}

impl Drop for UnfinishedFile {
    fn drop(&mut self) {
        // Ignore the error: either the file was renamed, or the cause of the failure is already reported.
        drop(fs::remove_file(&self.temporary));
    }
}

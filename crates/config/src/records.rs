//! Reads, writes and repairs the records of the configuration in `dir`. Each is a text with a checksum as its last line,
//! so that damage is not taken for an operator's edit.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Once;
use std::{fs, io};

use parking_lot::Mutex;

use crate::Config;
use crate::atomic_file::{replace, replace_or_remove};

fn checksum_line(text: &[u8]) -> String {
    format!("# checksum {:016x}\n", keyspace::murmur64(text, 0))
}

fn with_checksum(text: &[u8]) -> Vec<u8> {
    [text, checksum_line(text).as_bytes()].concat()
}

/// Writes a record of a node that does not run.
pub(crate) fn write(path: &Path, text: &[u8]) -> io::Result<()> {
    replace_or_remove(path, &with_checksum(text))
}

/// What the files of a running process should contain. The lock is held while one is written.
#[derive(Default)]
pub(crate) struct Records(Mutex<BTreeMap<PathBuf, Vec<u8>>>);

impl Records {
    /// The text of a record; `None` if the process has found it missing or damaged, and has not written it since.
    pub(crate) fn read(&self, path: &Path) -> Option<Vec<u8>> {
        static WARNING: Once = Once::new();
        let mut known = self.0.lock();
        let content = known.get(path).cloned().or_else(|| fs::read(path).ok())?;
        let text = content[..content.len().saturating_sub(checksum_line(b"").len())].to_vec();
        if with_checksum(&text) != content {
            WARNING.call_once(|| {
                tracing::warn!("{} is damaged: a start ignores it, and keeps the shared values", path.display())
            });
            return None;
        }
        known.insert(path.to_owned(), content);
        Some(text)
    }

    /// Writes a record, as [`Config::keep_file`] does.
    pub(crate) fn write(&self, path: &Path, text: &[u8]) -> io::Result<()> {
        self.keep(path, with_checksum(text))
    }

    fn keep(&self, path: &Path, content: Vec<u8>) -> io::Result<()> {
        let mut known = self.0.lock();
        let written = replace_or_remove(path, &content);
        known.insert(path.to_owned(), content);
        written
    }
}

impl Config {
    /// Replaces a file that the next start reads, and remembers its content for [`Self::repair_files`]. A file that must
    /// not be outdated is removed if it cannot be written, as on a full disk.
    ///
    /// # Errors
    /// Why the file was not replaced, if it cannot be removed either.
    pub fn keep_file(&self, path: &Path, content: Vec<u8>) -> io::Result<()> {
        self.shared.records.keep(path, content)
    }

    /// Writes the records and the files of [`Self::keep_file`] anew if they are damaged or missing.
    ///
    /// # Errors
    /// If a file stays damaged. A start can do without a missing one.
    pub fn repair_files(&self) -> io::Result<()> {
        for (path, content) in &*self.shared.records.0.lock() {
            let is_missing = match fs::read(path) {
                Ok(found) if found == *content => continue,
                found => found.is_err_and(|error| error.kind() == io::ErrorKind::NotFound),
            };
            match replace(path, content) {
                Ok(()) if is_missing => tracing::warn!("{} was missing, and has been written anew", path.display()),
                Ok(()) => tracing::error!(
                    "{} was damaged, and has been written anew from memory; check the disk",
                    path.display()
                ),
                Err(_) if is_missing => (),
                Err(why) => return Err(why),
            }
        }
        Ok(())
    }
}

//! The file `origin`, which tells whether the data directory may be an older copy of itself. The file holds its own
//! birth time, which no tool that copies files can set:
//!
//! ```text
//! cairn-origin 1
//! born 1790000000123456789          nanoseconds since 1970
//! ```
//! Each start replaces the file, so a copy is also detected if it is written over the original. A snapshot of the block
//! device is not detected, and neither is anything on a file system without birth times. The inode in `place`
//! (copies.rs) would not do: a restore often gets the inode back, and some file systems change inodes at each mount.

use std::fs::{self, File, Metadata};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use crate::files;

const HEAD: &str = "cairn-origin 1\nborn ";

/// The file `origin` of a directory.
pub(crate) struct Origin {
    path: PathBuf,
    /// What the file should contain; `None` if it was neither read nor written.
    content: Option<String>,
    is_copy: bool,
}

impl Origin {
    pub(crate) fn of(dir: &Path) -> Self {
        let path = dir.join("origin");
        let content = fs::read_to_string(&path).ok().filter(|text| recorded_ns(text).is_some());
        let found = fs::metadata(&path).ok().as_ref().and_then(birth_ns);
        let is_copy =
            content.as_deref().and_then(recorded_ns).zip(found).is_some_and(|(recorded, found)| recorded != found);
        Self { path, content, is_copy }
    }

    /// Whether the directory was copied since the last [`Self::renew`].
    pub(crate) const fn was_copied(&self) -> bool {
        self.is_copy
    }

    /// Declares the directory an original.
    pub(crate) fn renew(&mut self) -> io::Result<()> {
        let aside = self.path.with_extension("tmp");
        let mut file = File::create(&aside)?;
        let Some(born_ns) = birth_ns(&file.metadata()?) else { return fs::remove_file(&aside) };
        let text = format!("{HEAD}{born_ns}\n");
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        fs::rename(&aside, &self.path)?;
        self.content = Some(text);
        self.is_copy = false;
        Ok(())
    }

    /// Writes the file anew if it is damaged or missing. A copy stays a copy, and so does a directory over which
    /// another program has written a valid file.
    pub(crate) fn maybe_repair(&mut self) -> io::Result<()> {
        let Some(content) = &self.content else { return Ok(()) };
        if files::read_if_present(&self.path)?
            .is_some_and(|found| recorded_ns(&String::from_utf8_lossy(&found)).is_some())
        {
            return Ok(());
        }
        files::repair(&self.path, content.as_bytes())?;
        if self.is_copy { Ok(()) } else { self.renew() }
    }
}

fn recorded_ns(text: &str) -> Option<u128> {
    text.strip_prefix(HEAD)?.trim().parse().ok()
}

fn birth_ns(file: &Metadata) -> Option<u128> {
    Some(file.created().ok()?.duration_since(UNIX_EPOCH).ok()?.as_nanos())
}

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
use std::path::Path;
use std::time::UNIX_EPOCH;

const HEAD: &str = "cairn-origin 1\nborn ";

/// Whether the directory was copied since the last [`renew`].
pub(crate) fn was_copied(dir: &Path) -> bool {
    let path = dir.join("origin");
    let recorded = fs::read_to_string(&path).ok().and_then(|text| text.strip_prefix(HEAD)?.trim().parse::<u128>().ok());
    let found = fs::metadata(&path).ok().as_ref().and_then(birth_ns);
    recorded.zip(found).is_some_and(|(recorded, found)| recorded != found)
}

/// Declares the directory an original.
pub(crate) fn renew(dir: &Path) -> io::Result<()> {
    let aside = dir.join("origin.tmp");
    let mut file = File::create(&aside)?;
    let Some(born_ns) = birth_ns(&file.metadata()?) else { return fs::remove_file(&aside) };
    file.write_all(format!("{HEAD}{born_ns}\n").as_bytes())?;
    file.sync_all()?;
    fs::rename(&aside, dir.join("origin"))
}

fn birth_ns(file: &Metadata) -> Option<u128> {
    Some(file.created().ok()?.duration_since(UNIX_EPOCH).ok()?.as_nanos())
}

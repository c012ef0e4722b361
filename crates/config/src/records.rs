//! Reads and writes the records of the configuration in `dir`. Each is a text with a checksum as its last line, so that
//! damage is not taken for an operator's edit.

use std::path::Path;
use std::sync::Once;
use std::{fs, io};

use crate::atomic_file::replace_or_remove;

fn checksum_line(text: &[u8]) -> String {
    format!("# checksum {:016x}\n", keyspace::murmur64(text, 0))
}

/// The text of a record; `None` if it is missing or damaged.
pub(crate) fn read(path: &Path) -> Option<Vec<u8>> {
    static WARNING: Once = Once::new();
    let mut text = fs::read(path).ok()?;
    let checksum = text.split_off(text.len().saturating_sub(checksum_line(b"").len()));
    let is_whole = checksum == checksum_line(&text).as_bytes();
    if !is_whole {
        WARNING.call_once(|| {
            tracing::warn!("{} is damaged: a start ignores it, and keeps the shared values", path.display())
        });
    }
    is_whole.then_some(text)
}

/// Writes a record, as [`replace_or_remove`] does.
pub(crate) fn write(path: &Path, text: &[u8]) -> io::Result<()> {
    replace_or_remove(path, &[text, checksum_line(text).as_bytes()].concat())
}

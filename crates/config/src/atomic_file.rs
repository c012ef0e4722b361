//! Replaces small files atomically.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

/// Replaces a file atomically and keeps its permissions. A crash leaves either the old or the new file.
///
/// # Errors
/// If the file cannot be written.
pub fn replace(file: &Path, text: &[u8]) -> io::Result<()> {
    // If the path is a symbolic link, replace the file behind it and not the link.
    let file = &fs::canonicalize(file).unwrap_or_else(|_| file.to_owned());
    let mut aside = OsString::from(file);
    aside.push(".rewriting");
    let aside = PathBuf::from(aside);
    let mut out = File::create(&aside)?;
    if let Ok(metadata) = fs::metadata(file) {
        out.set_permissions(metadata.permissions())?;
    }
    out.write_all(text)?;
    out.sync_all()?;
    fs::rename(&aside, file)?;
    // Sync the directory AFTER the rename: until then, a crash can bring the old file back.
    let parent = file.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or_else(|| Path::new("."));
    File::open(parent)?.sync_all()
}

/// Replaces a file that must not be outdated, unless it has this text already. If that fails, as on a full disk, removes
/// the file.
///
/// # Errors
/// Why the file was not replaced, if it cannot be removed either.
pub(crate) fn replace_or_remove(file: &Path, text: &[u8]) -> io::Result<()> {
    if fs::read(file).is_ok_and(|present| present == text) {
        return Ok(());
    }
    replace(file, text).or_else(|why| match fs::remove_file(file) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(why),
        _ => Ok(()),
    })
}

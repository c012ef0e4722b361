//! sled's summary: the file `snap.*`, which each start of sled writes so that the next one reads only the newer log.
//!
//! The summary is more than a cache. Each segment of sled's file begins with a header:
//!
//! ```text
//! crc u32 | position in the log i64 | position up to which the log was stable i64
//! ```
//! Without a summary, sled expects all segments from the highest stable position on. It takes a gap for a torn write,
//! and ERASES what follows. But a start erases the segments without live pages, and only its summary records that. So
//! this module reads the headers before sled may open its file without a summary.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use crate::Error;

const HEADER_BYTES: usize = 20;

/// What sled would keep of its log without a summary.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Recoverable {
    All,
    /// It would erase the newest segments. That is right after a crash that has torn them.
    Prefix,
    Nothing,
}

/// Lists the complete summaries in sled's directory.
pub(super) fn list(path: &Path) -> Result<Vec<PathBuf>, Error> {
    Ok(list_all(path)?.into_iter().filter(|file| !is_unfinished(file)).collect())
}

/// The length of the complete summaries.
pub(super) fn bytes(path: &Path) -> Result<u64, Error> {
    Ok(list(path)?.iter().filter_map(|file| fs::metadata(file).ok()).map(|file| file.len()).sum())
}

/// Removes the summaries that a crash or a full disk has left half-written. sled would take them for damage.
pub(super) fn remove_unfinished(path: &Path) -> Result<(), Error> {
    list_all(path)?.iter().filter(|file| is_unfinished(file)).try_for_each(|file| remove(file))
}

/// Removes the summaries if sled can do without. Returns whether it has removed any.
pub(super) fn remove_if_redundant(path: &Path, segment_bytes: usize) -> Result<bool, Error> {
    let summaries = list(path)?;
    if summaries.is_empty() || recoverable(path, segment_bytes)? != Recoverable::All {
        return Ok(false);
    }
    summaries.iter().try_for_each(|file| remove(file)).map(|()| true)
}

/// Fails if the summary is missing, and sled would erase its whole log for that.
pub(super) fn refuse_missing(path: &Path, segment_bytes: usize) -> Result<(), Error> {
    if path.join("db").is_file() && list(path)?.is_empty() && recoverable(path, segment_bytes)? == Recoverable::Nothing
    {
        return Err(Error::damaged(path, "its file snap.* is missing, or the header of a segment in its file db"));
    }
    Ok(())
}

/// Reads the headers of the file `db` in sled's directory.
pub(super) fn recoverable(path: &Path, segment_bytes: usize) -> Result<Recoverable, Error> {
    let path = path.join("db");
    let headers = read_headers(&path, segment_bytes).map_err(|source| Error::from_io(&path, source))?;
    let number = |position: i64| u64::try_from(position).unwrap_or(0) / segment_bytes as u64;
    let present: BTreeSet<u64> = headers.iter().map(|(position, _)| number(*position)).collect();
    let (Some(first), Some(last)) = (headers.iter().map(|(_, stable)| number(*stable)).max(), present.last()) else {
        return Ok(Recoverable::All);
    };
    Ok(match (first..=*last).find(|number| !present.contains(number)) {
        None => Recoverable::All,
        Some(missing) if missing == first => Recoverable::Nothing,
        Some(_) => Recoverable::Prefix,
    })
}

/// The two positions of each header whose checksum is right.
fn read_headers(path: &Path, segment_bytes: usize) -> io::Result<Vec<(i64, i64)>> {
    let file = File::open(path)?;
    let mut headers = Vec::new();
    for at in (0..(file.metadata()?.len() + 1).saturating_sub(HEADER_BYTES as u64)).step_by(segment_bytes) {
        let mut header = [0; HEADER_BYTES];
        file.read_exact_at(&mut header, at)?;
        let (crc, positions) = header.split_at(4);
        if crc == (!crc32fast::hash(positions)).to_le_bytes() {
            // sled inverts the bits, so that zeros are no valid header.
            let position = |index: usize| i64::from_le_bytes(positions.as_chunks().0[index]) ^ i64::MAX;
            headers.push((position(0), position(1)));
        }
    }
    Ok(headers)
}

fn list_all(path: &Path) -> Result<Vec<PathBuf>, Error> {
    let files = fs::read_dir(path).and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
    let mut files: Vec<PathBuf> = files.map_err(|source| Error::from_io(path, source))?;
    files.retain(|file| file.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"snap.")));
    Ok(files)
}

fn is_unfinished(file: &Path) -> bool {
    file.extension().is_some_and(|extension| extension == "generating")
}

fn remove(file: &Path) -> Result<(), Error> {
    fs::remove_file(file).map_err(|source| Error::from_io(file, source))
}

//! The journal: a write-ahead log in which changes become durable before sled has them.
//!
//! The journal has two files of a fixed size, which are used alternately. A record is appended with one write
//! (blocks.rs), and one fdatasync makes it durable. The files are filled with zeros when they are created, so that a
//! sync has no metadata to write. A *turn* is the period in which one file is written. It ends when the file is full or
//! old. A file is overwritten only after sled has synced all of its records.
//!
//! ```text
//! journal/0, journal/1   records back to back from 0, then zeros or remains of an earlier turn
//! record                 crc u32 | generation u64 | number u64 | length u64 | changes
//! change                 key length u8 | value length u32, all ones for a removal | key | value
//! ```
//! Numbers are little-endian. `length` is the length of the changes, and `crc` covers the rest of the record. Record
//! numbers have no gap for the life of the directory; sled stores the number of the last record that it holds.
//!
//! The generation distinguishes the records of this turn from the remains of an earlier one. Its upper bits count the
//! starts of the store, its lower bits the turns since the start. Record numbers alone are not enough: a number that
//! was lost in a crash is used again after the next start.
//!
//! A file ends at the first record whose checksum or number is wrong. That is normally a write that a crash tore. Two
//! other checks detect whether a durable record was lost there: a gap before the first record of the other file, and
//! the comparison with the durable indexes in the `marks` file.

use std::cmp::Ordering;
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use crate::{Error, files};

mod blocks;
mod record;
mod replay;

pub(crate) use record::{Change, Record, changes, is_long};
pub(crate) use replay::{each, each_number, replay};

/// While the journal cannot switch to its other file, the current file may grow to this many times its normal size. The
/// last record may exceed that.
const GROWTH_MAX: u64 = 4;

/// How many low bits of a generation count the file switches (turns) since the store was opened. The other 24 bits
/// count the starts, which is enough for 16 million.
const TURN_BITS: u32 = 40;

/// The two files of the journal, open for writing.
pub(crate) struct Journal {
    files: [File; 2],
    /// The normal size of a file. A file grows beyond it for a larger record, or while the other file is not reusable
    /// yet. It shrinks again when it is next reused.
    file_bytes: u64,
    /// The file that is being written, 0 or 1.
    current: usize,
    writer: blocks::Writer,
    generation: u64,
    /// The number of the next record.
    next: u64,
    is_unsynced: bool,
}

impl Journal {
    /// Creates both files in `dir`, durable and without records. Existing files are overwritten.
    pub(crate) fn create(dir: &Path, file_bytes: u64) -> Result<(), Error> {
        files::create_dir(dir)?;
        for path in paths(dir) {
            let file = OpenOptions::new().write(true).create(true).truncate(true).open(&path);
            let create = |file: File| {
                fill(&file, 0, file_bytes)?;
                file.sync_all()
            };
            file.and_then(create).map_err(|source| Error::from_io(&path, source))?;
        }
        files::sync_dir(dir)
    }

    /// Opens both files and continues after record `last`. Their content is discarded, so sled must have synced all of
    /// it. The start number `start` must be larger than in any earlier call, and sled must have stored it.
    pub(crate) fn begin(dir: &Path, file_bytes: u64, last: u64, start: u64) -> Result<Self, Error> {
        let open = |path: PathBuf| {
            let open = || {
                let file = OpenOptions::new().write(true).open(&path)?;
                let length = file.metadata()?.len();
                match length.cmp(&file_bytes) {
                    Ordering::Less => {
                        fill(&file, length, file_bytes)?;
                        file.sync_all()?;
                    }
                    // The file had grown for a long record when the previous process exited, perhaps because the disk
                    // was full.
                    Ordering::Greater => file.set_len(file_bytes)?,
                    Ordering::Equal => (),
                }
                blocks::open(&path)
            };
            open().map_err(|source| Error::from_io(&path, source))
        };
        let [first, second] = paths(dir);
        let files = [open(first)?, open(second)?];
        let generation = start << TURN_BITS;
        let writer = blocks::Writer::new();
        Ok(Self { files, file_bytes, current: 0, writer, generation, next: last + 1, is_unsynced: false })
    }

    /// The offset of the next record in the current file; 0 if the journal has just switched to this file.
    pub(crate) fn at(&self) -> u64 {
        self.writer.at()
    }

    /// Whether the record fits in the file.
    pub(crate) fn fits(&self, record: &Record) -> bool {
        self.at() == 0 || self.at() + record.bytes() <= self.file_bytes
    }

    /// Whether the file may grow for a record that does not fit.
    pub(crate) fn may_grow(&self) -> bool {
        self.at() < GROWTH_MAX * self.file_bytes
    }

    /// Appends a record and returns its number. It is durable after [`Journal::sync`].
    pub(crate) fn append(&mut self, record: &mut Record) -> io::Result<u64> {
        let number = self.next;
        record.seal(self.generation, number);
        self.is_unsynced = true;
        self.writer.append(&self.files[self.current], &record.bytes)?;
        self.next += 1;
        Ok(number)
    }

    /// Makes all records durable. An error is final: nothing may be written after it.
    pub(crate) fn sync(&mut self) -> io::Result<()> {
        if self.is_unsynced {
            self.files[self.current].sync_data()?;
            self.is_unsynced = false;
        }
        Ok(())
    }

    /// Switches files: the next record goes to the beginning of the other file. Call it only after sled has synced all
    /// records in that file.
    pub(crate) fn turn(&mut self) -> io::Result<()> {
        // Sync BEFORE the other file gets a record, so that a crash can truncate only the newer of the two files.
        self.sync()?;
        self.current = 1 - self.current;
        self.writer.rewind();
        self.generation += 1;
        let file = &self.files[self.current];
        if file.metadata()?.len() > self.file_bytes {
            file.set_len(self.file_bytes)?;
        }
        Ok(())
    }
}

/// The paths of the journal's two files.
fn paths(dir: &Path) -> [PathBuf; 2] {
    [dir.join("0"), dir.join("1")]
}

/// Writes zeros, so that later writes allocate no blocks.
fn fill(file: &File, from: u64, to: u64) -> io::Result<()> {
    let zeros = vec![0; 1 << 20];
    let mut at = from;
    while at < to {
        let length = usize::try_from(to - at).map_or(zeros.len(), |left| left.min(zeros.len()));
        file.write_all_at(&zeros[..length], at)?;
        at += length as u64;
    }
    Ok(())
}

#[cfg(test)]
mod tests;

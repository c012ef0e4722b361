//! The journal: a write-ahead log in which changes become durable before sled has them, and in which the payloads of
//! large entries stay.
//!
//! The journal consists of *segments*, which are files of a fixed size. A record is appended with one write
//! (blocks.rs), and one fdatasync makes it durable. A *turn* is the period in which one segment is written. Segments are
//! overwritten when nothing needs them any more (segments.rs), so that a sync has no metadata to write. Without payloads,
//! the segments 0 and 1 alternate.
//!
//! ```text
//! journal/0, 1, 2 ...    records back to back from 0, then zeros or remains of an earlier turn
//! record                 crc u32 | generation u64 | number u64 | length u64 | changes | optional: 0 u8, payloads
//! change                 key length u8 | value length u32, all ones for a removal | key | value
//! ```
//! Numbers are little-endian. `length` counts the bytes after it, and `crc` covers the rest of the record. Record
//! numbers have no gap for the life of the directory; sled stores the number of the last record that it holds. Each
//! payload has a change that points to it (`keys::Pointer`).
//!
//! The generation orders the segments, and distinguishes the records of this turn from the remains of an earlier one.
//! Its upper bits count the starts of the store, its lower bits the turns since the start. Record numbers alone are not
//! enough: a number that was lost in a crash is used again after the next start.
//!
//! A segment ends at the first record whose checksum or number is wrong. That is normally a write that a crash tore. Three
//! other checks detect whether a durable record was lost there: a gap before the first record of the next segment, the
//! comparison with the durable indexes in the `marks` file, and a valid next record although the machine has kept running.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::fs::{FallocateFlags, fallocate};
use rustix::io::Errno;

use crate::{Error, files, reserve};

mod blocks;
mod payloads;
mod record;
mod replay;
mod samples;
mod segments;

pub(crate) use payloads::PayloadReader;
pub(crate) use record::{Change, Record, changes, is_long};
pub(crate) use replay::{each_recent, refuse_hole, replay};
pub(crate) use samples::Samples;
pub(crate) use segments::{Pins, Relocation, Segments};

/// The segments below this number always exist.
const PERMANENT_SEGMENTS: u32 = 2;

/// While no other segment is reusable, the current one may grow to this many times its normal size. The last record may
/// exceed that.
const GROWTH_MAX: u64 = 4;

/// How many low bits of a generation count the turns since the store was opened. The other 24 bits count the starts,
/// which is enough for 16 million.
const TURN_BITS: u32 = 40;

/// The name of a segment while it is being created.
const UNFINISHED: &str = "new";

/// The journal, open for writing.
pub(crate) struct Journal {
    dir: PathBuf,
    /// The normal size of a segment. It grows beyond that for a larger record, or while no other segment is reusable.
    /// It shrinks again when nothing needs it.
    file_bytes: u64,
    pub(crate) segments: Segments,
    pub(crate) samples: Arc<Samples>,
    /// The number and the file of the segment that is being written; `None` before the first record.
    current: Option<(u32, File)>,
    writer: blocks::Writer,
    generation: u64,
    /// The number of the next record.
    next: u64,
    /// The offset and the number of the first record that is not synced, if there is one.
    unsynced: Option<(u64, u64)>,
    has_failed_sync: bool,
}

impl Journal {
    /// Creates the permanent segments in `dir`, durable and without records. Existing ones are overwritten.
    pub(crate) fn create(dir: &Path, file_bytes: u64) -> Result<(), Error> {
        files::create_dir(dir)?;
        for path in (0..PERMANENT_SEGMENTS).map(|segment| path_of(dir, segment)) {
            let create = |file: File| fill(&file, 0, file_bytes).and_then(|()| file.sync_all());
            File::create(&path).and_then(create).map_err(|source| Error::from_io(&path, source))?;
        }
        files::sync_dir(dir)
    }

    /// Continues after record `last`, which sled must have synced. Segments without `pins` will be overwritten. The
    /// start number `start` must be larger than in any earlier call, and sled must have stored it.
    pub(crate) fn begin(dir: &Path, file_bytes: u64, (last, start): (u64, u64), pins: Pins) -> Result<Self, Error> {
        let samples = Arc::new(Samples::new(dir.to_path_buf()));
        pins.last_payloads().for_each(|payload| samples.add_verified(payload));
        let mut journal = Self {
            dir: dir.to_path_buf(),
            file_bytes,
            samples,
            segments: Segments::new(list(dir)?, pins, file_bytes),
            current: None,
            writer: blocks::Writer::new(),
            generation: start << TURN_BITS,
            next: last + 1,
            unsynced: None,
            has_failed_sync: false,
        };
        // A segment may have grown when the previous process exited, perhaps because the disk was full.
        for (segment, length) in journal.segments.reusable().collect::<Vec<_>>() {
            journal.resize(segment, length).map_err(|source| Error::from_io(&path_of(dir, segment), source))?;
        }
        for (segment, _) in journal.segments.all() {
            reserve::fill_holes(&path_of(dir, segment))?;
        }
        Ok(journal)
    }

    /// The journal's directory.
    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }

    /// The normal size of a segment.
    pub(crate) fn file_bytes(&self) -> u64 {
        self.file_bytes
    }

    /// The offset of the next record in the current segment.
    pub(crate) fn at(&self) -> u64 {
        self.writer.at()
    }

    /// The number of the last record.
    pub(crate) fn last(&self) -> u64 {
        self.next - 1
    }

    /// Whether the record fits in the current segment.
    pub(crate) fn fits(&self, record: &Record) -> bool {
        self.at() == 0 || self.at() + record.bytes() <= self.file_bytes
    }

    /// Whether the current segment may grow for a record that does not fit.
    pub(crate) fn may_grow(&self) -> bool {
        self.at() < GROWTH_MAX * self.file_bytes
    }

    /// Whether another segment is reusable.
    pub(crate) fn can_turn(&self) -> bool {
        self.segments.reusable().next().is_some()
    }

    /// Reserves the blocks for a record that makes the current segment grow. Returns false if there is no space. A quota
    /// does not show in the free space of a disk.
    pub(crate) fn allocate(&mut self, record: &Record) -> io::Result<bool> {
        if self.current.is_none() {
            self.turn()?;
        }
        let (_, file) = self.current.as_ref().expect("a turn has begun");
        let bytes = record.bytes() + blocks::BLOCK_BYTES as u64;
        // Any other error means that the file system cannot reserve blocks.
        if let Err(Errno::NOSPC | Errno::DQUOT) = fallocate(file, FallocateFlags::KEEP_SIZE, self.at(), bytes) {
            // Free the blocks that it has got.
            file.set_len(file.metadata()?.len())?;
            return Ok(false);
        }
        Ok(true)
    }

    /// Appends a record, takes the payloads out of it, and returns its number. It is durable after [`Journal::sync`].
    /// After an error the same record may be appended again.
    pub(crate) fn append(&mut self, record: &mut Record) -> io::Result<u64> {
        if self.current.is_none() {
            self.turn()?;
        }
        let (number, (segment, file)) = (self.next, self.current.as_ref().expect("a turn has begun"));
        record.seal(self.generation, number, (*segment, self.writer.at()));
        self.unsynced.get_or_insert_with(|| (self.writer.at(), number));
        let sample = record.sample(*segment, self.writer.at());
        self.writer.append(file, record.pieces())?;
        self.samples.add(sample);
        self.next += 1;
        self.segments.written(number, self.writer.at());
        for (group, entry) in record.take_payloads() {
            self.segments.pin(group, entry.id.index, entry.bytes.len() as u64);
        }
        Ok(number)
    }

    /// Makes all records durable. After a failed sync the kernel may drop the pages, and report success the next time. So
    /// the next call reads the records back, verifies them, and writes them again.
    pub(crate) fn sync(&mut self) -> io::Result<()> {
        let (Some((at, first)), Some((_, file))) = (self.unsynced, &self.current) else { return Ok(()) };
        if self.has_failed_sync {
            let is_whole = |bytes: &[u8]| record::are_whole(bytes, self.generation, first..self.next);
            blocks::rewrite(file, at..self.writer.at(), is_whole)?;
        }
        self.has_failed_sync = true;
        file.sync_data()?;
        (self.unsynced, self.has_failed_sync) = (None, false);
        Ok(())
    }

    /// Continues at the beginning of the reusable segment with the lowest number, or of a new one if there is none.
    pub(crate) fn turn(&mut self) -> io::Result<()> {
        // Sync BEFORE the next segment gets a record, so that a crash can truncate only the newest segment.
        self.sync()?;
        // Close the file first, so that the next one finds a free file descriptor.
        self.generation += u64::from(self.current.take().is_some());
        if !self.can_turn() {
            self.add_segment()?;
        }
        let (segment, length) = self.segments.reusable().next().expect("a new segment is reusable");
        self.resize(segment, length)?;
        self.current = Some((segment, blocks::open_to_write(&path_of(&self.dir, segment))?));
        self.segments.switch_to(segment);
        self.writer.rewind();
        Ok(())
    }

    /// Creates another segment. Its blocks are reserved but not written, because zeros would double the bytes that a
    /// growing log writes. So the syncs of its first turn also write metadata.
    pub(crate) fn add_segment(&mut self) -> io::Result<()> {
        let (segment, aside) = (self.segments.unused_number(), self.dir.join(UNFINISHED));
        let file = File::create(&aside)?;
        let reserved = match fallocate(&file, FallocateFlags::empty(), 0, self.file_bytes) {
            Err(Errno::NOTSUP | Errno::NOSYS | Errno::INVAL) => fill(&file, 0, self.file_bytes),
            reserved => reserved.map_err(io::Error::from),
        };
        if let Err(error) = reserved {
            fs::remove_file(&aside)?;
            return Err(error);
        }
        file.sync_all()?;
        fs::rename(&aside, path_of(&self.dir, segment))?;
        files::sync_dir(&self.dir)?;
        self.segments.reset(segment);
        Ok(())
    }

    /// Removes the reusable segment with the highest number, unless it is permanent. Returns its open file, whose blocks
    /// are freed when it is closed.
    pub(crate) fn remove_segment(&mut self) -> io::Result<Option<File>> {
        let last = self.segments.reusable().next_back().filter(|(segment, _)| *segment >= PERMANENT_SEGMENTS);
        let Some((segment, _)) = last else { return Ok(None) };
        let path = path_of(&self.dir, segment);
        let file = File::open(&path)?;
        self.samples.forget(segment);
        fs::remove_file(&path)?;
        self.segments.remove(segment);
        Ok(Some(file))
    }

    /// Truncates one oversized reusable segment to the normal size. Returns whether there was one.
    pub(crate) fn shrink_segment(&mut self) -> io::Result<bool> {
        let grown = self.segments.reusable().find(|(_, length)| *length > self.file_bytes);
        grown.map(|(segment, length)| self.resize(segment, length)).transpose().map(|done| done.is_some())
    }

    /// Restores the length of each segment that another program has truncated, replaced or deleted, so that it can be
    /// reused. Returns the damage, if there is any: their records and payloads are lost.
    pub(crate) fn replace_lost_segments(&mut self) -> Option<Error> {
        let mut damage = None;
        for (segment, length) in self.segments.all() {
            let path = path_of(&self.dir, segment);
            let is_deleted = |error: io::Error| error.kind() == io::ErrorKind::NotFound;
            if !fs::metadata(&path)
                .map_or_else(is_deleted, |found| found.len() < length || self.is_replaced(segment, &found))
            {
                continue;
            }
            self.samples.forget(segment);
            let mut replace = || {
                let file = OpenOptions::new().write(true).create(true).truncate(false).open(&path)?;
                file.set_len(length).and_then(|()| file.sync_all())?;
                if let Some((_, open)) = self.current.as_mut().filter(|(current, _)| *current == segment) {
                    *open = blocks::open_to_write(&path)?;
                }
                Ok::<_, io::Error>(files::sync_dir(&self.dir)?)
            };
            let failure = replace().err().map_or_else(String::new, |why| format!(", and cannot be replaced: {why}"));
            damage = Some(Error::damaged(&path, format!("it was truncated, replaced or deleted{failure}")));
        }
        damage
    }

    /// Whether the segment is being written, and its name leads to another file.
    fn is_replaced(&self, segment: u32, named: &fs::Metadata) -> bool {
        let open = self.current.as_ref().filter(|(current, _)| *current == segment);
        open.and_then(|(_, file)| file.metadata().ok()).is_some_and(|open| open.ino() != named.ino())
    }

    /// Renames the files that have the name of a segment, but that another program has put here. A start would take
    /// them for a part of the journal.
    pub(crate) fn set_foreign_files_aside(&self) {
        let own: Vec<u32> = self.segments.all().map(|(segment, _)| segment).collect();
        // `replace_lost_segments` handles a folder without its permanent segments.
        for (segment, _) in list(&self.dir).into_iter().flatten().filter(|(segment, _)| !own.contains(segment)) {
            let path = path_of(&self.dir, segment);
            match fs::rename(&path, path.with_extension("foreign")) {
                Ok(()) => tracing::warn!("{} is not this node's file, and now ends in .foreign", path.display()),
                Err(why) => {
                    tracing::error!("{} is not this node's file: remove it before a restart: {why}", path.display())
                }
            }
        }
    }

    /// Prepares a reusable segment for its next turn: extends or truncates it from `length` to the normal size.
    fn resize(&mut self, segment: u32, length: u64) -> io::Result<()> {
        self.samples.forget(segment);
        if length == self.file_bytes {
            return Ok(());
        }
        let file = blocks::open_patiently(OpenOptions::new().write(true), &path_of(&self.dir, segment))?;
        if length < self.file_bytes {
            fill(&file, length, self.file_bytes)?;
            file.sync_all()?;
        } else {
            file.set_len(self.file_bytes)?;
        }
        self.segments.reset(segment);
        Ok(())
    }
}

fn path_of(dir: &Path, segment: u32) -> PathBuf {
    dir.join(segment.to_string())
}

/// Whether a file in the journal's folder has the name of a segment.
pub(crate) fn is_segment(path: &Path) -> bool {
    path.file_name().and_then(|name| name.to_str()).is_some_and(|name| name.parse::<u32>().is_ok())
}

/// The number and the length of each segment in `dir`.
fn list(dir: &Path) -> Result<Vec<(u32, u64)>, Error> {
    if let Some(missing) = (0..PERMANENT_SEGMENTS).map(|segment| path_of(dir, segment)).find(|path| !path.exists()) {
        return Err(Error::Missing { dir: dir.parent().unwrap_or(dir).to_path_buf(), missing });
    }
    let list = || {
        let mut segments = Vec::new();
        for file in fs::read_dir(dir)? {
            let path = file?.path();
            let segment = path.file_name().and_then(|name| name.to_str()?.parse().ok());
            if let Some(segment) = segment.filter(|segment| path_of(dir, *segment) == path) {
                segments.push((segment, fs::metadata(&path)?.len()));
            }
        }
        Ok(segments)
    };
    list().map_err(|source| Error::from_io(dir, source))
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

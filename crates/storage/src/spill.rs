//! The spill file: the cold values of all shards of a node.
//!
//! It is a cache and never the truth. It is not synced, and only this process knows what is where (`spill/table.rs`).
//! So it has no version. The checksums are in memory, so they also catch lost writes.
//!
//! Its existence tells a start that the data may not fit into the memory. The start overwrites the file in place, so that
//! no other program can take the disk space that it needs.
//!
//! Values are appended to a block in memory, and a full block is written at once. Compaction moves the live values out
//! of sparse blocks and out of the last block, and the file is then truncated.

mod table;
#[cfg(test)]
mod tests;

use std::fs::{self, File};
use std::io;
use std::num::NonZeroU64;
use std::os::unix::fs::{FileExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use parking_lot::{Mutex, MutexGuard};
use rustix::fs::{Advice, fadvise};

use self::table::{BLOCK_BYTES, Extent, ExtentId, Table};

const NAME: &str = "cairn-spill";
const MODE: u32 = 0o600;
/// With this many blocks that wait for [`SpillFile::flush`], no further value is taken.
const UNWRITTEN_BLOCKS_MAX: usize = 32;
/// The most blocks that one call of [`SpillFile::compact`] empties.
const COMPACTED_BLOCKS_MAX: usize = 4;
/// A read in sequence has this many blocks on either side read ahead.
const AHEAD_BLOCKS: u64 = 4;

/// The spill file of a node. The file is created with its first block.
pub struct SpillFile {
    path: PathBuf,
    file: OnceLock<File>,
    table: Mutex<Table>,
    /// Held while blocks are written or moved.
    writing: Mutex<()>,
    /// The length of the file. It changes only under `writing`.
    length_bytes: AtomicU64,
    /// The file keeps the length that the previous process has left, until [`Self::release_unused`].
    keeps_length: AtomicBool,
    /// Another program has shortened the file.
    is_truncated: AtomicBool,
    /// The block around which the file was last read ahead.
    ahead_block: AtomicU64,
    counters: Counters,
}

#[derive(Default)]
struct Counters {
    write_count: AtomicU64,
    read_count: AtomicU64,
    read_ns: AtomicU64,
}

/// A value in a [`SpillFile`]. Dropping it frees its room.
pub struct SpilledValue {
    file: Arc<SpillFile>,
    first: ExtentId,
}

impl SpillFile {
    /// Opens the file in a data directory, which the caller must have locked. Also returns whether one existed.
    pub fn open(directory: &Path) -> (Arc<Self>, bool) {
        let spill = Self::with(directory.join(NAME), OnceLock::new());
        let existed = spill.path.exists();
        spill.keeps_length.store(existed, Relaxed);
        (spill, existed)
    }

    /// Replaces the file in this directory with an empty one, if there is one.
    ///
    /// # Errors
    /// If the file cannot be deleted.
    pub fn clear(directory: &Path) -> io::Result<()> {
        let path = directory.join(NAME);
        if remove(&path)? {
            // The next start needs the name.
            create(&path)?;
        }
        Ok(())
    }

    /// Lets compaction shorten the file of the previous process. Deletes the file if this process has not written to it.
    ///
    /// # Errors
    /// If the file cannot be deleted.
    pub fn release_unused(&self) -> io::Result<()> {
        let _writing = self.writing.lock();
        self.keeps_length.store(false, Relaxed);
        if self.file.get().is_none() {
            remove(&self.path)?;
        }
        Ok(())
    }

    /// Creates a file at `path` and removes its name, so that it ends with the process.
    ///
    /// # Errors
    /// If the file cannot be created.
    pub fn temporary(path: PathBuf) -> io::Result<Arc<Self>> {
        let file = create(&path)?;
        fs::remove_file(&path)?;
        Ok(Self::with(path, file.into()))
    }

    fn with(path: PathBuf, file: OnceLock<File>) -> Arc<Self> {
        let (table, writing, length_bytes, keeps_length, is_truncated, counters) = Default::default();
        Arc::new(Self {
            path,
            file,
            table,
            writing,
            length_bytes,
            keeps_length,
            is_truncated,
            ahead_block: u64::MAX.into(),
            counters,
        })
    }

    /// Where the file is.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The length of the file.
    pub fn length_bytes(&self) -> u64 {
        self.length_bytes.load(Relaxed)
    }

    /// How many values were written.
    pub fn write_count(&self) -> u64 {
        self.counters.write_count.load(Relaxed)
    }

    /// How many values were read, and how many ns that has taken.
    pub fn reads(&self) -> (u64, u64) {
        (self.counters.read_count.load(Relaxed), self.counters.read_ns.load(Relaxed))
    }

    /// Takes a value without any I/O. `None` while too much waits for [`Self::flush`].
    pub fn write(self: &Arc<Self>, bytes: &[u8]) -> Option<SpilledValue> {
        let mut table = self.table.lock();
        let first = (table.unwritten_count() < UNWRITTEN_BLOCKS_MAX).then(|| table.append(bytes))?;
        self.counters.write_count.fetch_add(1, Relaxed);
        Some(SpilledValue { file: Arc::clone(self), first })
    }

    /// Writes the full blocks.
    ///
    /// # Errors
    /// If the disk is full or fails. The blocks then stay in memory, and a later call tries again.
    pub fn flush(&self) -> io::Result<()> {
        if self.table.lock().unwritten_count() == 0 {
            return Ok(());
        }
        self.write_blocks(&self.writing.lock())
    }

    fn write_blocks(&self, writing: &MutexGuard<'_, ()>) -> io::Result<()> {
        loop {
            let Some((block, bytes)) = self.table.lock().next_unwritten() else { return Ok(()) };
            if self.file.get().is_none() {
                let (file, length_bytes) = reopen_or_create(&self.path)?;
                self.length_bytes.store(length_bytes, Relaxed);
                self.file.get_or_init(|| file);
            }
            // The write may restore the length, and so hide the damage.
            self.look_for_truncation(writing);
            self.opened().write_all_at(&bytes, position(block, 0))?;
            self.length_bytes.fetch_max(position(block + 1, 0), Relaxed);
            self.table.lock().record_written(block, &bytes);
        }
    }

    fn look_for_truncation(&self, _writing: &MutexGuard<'_, ()>) {
        let found = self.file.get().and_then(|file| file.metadata().ok());
        if found.is_some_and(|found| found.len() < self.length_bytes()) {
            self.is_truncated.store(true, Relaxed);
        }
    }

    /// Shrinks the file a little if it has too much dead room. Returns whether it is still too long.
    ///
    /// # Errors
    /// If a block cannot be read back as it was written, or if the file was truncated.
    pub fn compact(&self) -> io::Result<bool> {
        let Some(writing) = self.writing.try_lock() else { return Ok(false) };
        self.look_for_truncation(&writing);
        if self.is_truncated.load(Relaxed) {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "another program has truncated it"));
        }
        for _ in 0..COMPACTED_BLOCKS_MAX {
            let Some(block) = self.table.lock().next_to_compact() else { break };
            // A full disk is reported by `flush`.
            if self.write_blocks(&writing).is_err() {
                return Ok(false);
            }
            if self.table.lock().is_written(block) {
                let mut bytes = vec![0; BLOCK_BYTES];
                self.opened().read_exact_at(&mut bytes, position(block, 0))?;
                self.table.lock().move_out(block, &bytes).ok_or_else(damaged)?;
            }
        }
        let mut table = self.table.lock();
        let (needed_bytes, is_too_long) = (position(table.block_count(), 0), table.next_to_compact().is_some());
        drop(table);
        let may_shrink = needed_bytes < self.length_bytes() && !self.keeps_length.load(Relaxed);
        if may_shrink && self.opened().set_len(needed_bytes).is_ok() {
            self.length_bytes.store(needed_bytes, Relaxed);
        }
        Ok(is_too_long)
    }

    fn opened(&self) -> &File {
        self.file.get().expect("a block was written")
    }

    /// Appends one extent to `out`, and returns the next.
    fn read_extent(&self, id: ExtentId, out: &mut Vec<u8>) -> io::Result<Option<ExtentId>> {
        loop {
            let table = self.table.lock();
            let (extent, moves) = (table.extent(id), table.move_count_of(id));
            if let Some(bytes) = table.in_memory(&extent) {
                out.extend_from_slice(bytes);
                return Ok(extent.next());
            }
            drop(table);
            let mut bytes = vec![0; extent.length as usize];
            let read = self.opened().read_exact_at(&mut bytes, position(extent.block, extent.offset));
            if read.is_ok() && crc32fast::hash(&bytes) == extent.checksum {
                if out.is_empty() {
                    *out = bytes
                } else {
                    out.append(&mut bytes)
                }
                return Ok(extent.next());
            }
            // Compaction may have moved the extent meanwhile, and its room may be in use again.
            if self.table.lock().move_count_of(id) == moves {
                return Err(read.err().unwrap_or_else(damaged));
            }
        }
    }

    fn advise(&self, start: u64, length: u64) {
        if let Some(file) = self.file.get() {
            // It is only a hint.
            _ = fadvise(file, start, NonZeroU64::new(length), Advice::WillNeed);
        }
    }
}

impl SpilledValue {
    /// The file that has the value.
    pub const fn file(&self) -> &Arc<SpillFile> {
        &self.file
    }

    /// Returns the value.
    ///
    /// # Errors
    /// If the file cannot be read, or has other bytes than were written.
    #[expect(clippy::disallowed_methods, reason = "it measures the real disk, which the simulator does not use")]
    pub fn read(&self) -> io::Result<Vec<u8>> {
        let (start, mut bytes, mut next) = (Instant::now(), Vec::new(), Some(self.first));
        while let Some(id) = next {
            next = self.file.read_extent(id, &mut bytes)?;
        }
        let Counters { read_count, read_ns, .. } = &self.file.counters;
        read_count.fetch_add(1, Relaxed);
        read_ns.fetch_add(u64::try_from(start.elapsed().as_nanos()).unwrap_or(0), Relaxed);
        Ok(bytes)
    }

    /// Has the kernel read the beginning of the value, without waiting for that.
    pub fn read_ahead(&self) {
        let Extent { block, offset, length, .. } = self.file.table.lock().extent(self.first);
        self.file.advise(position(block, offset), length.into());
    }

    /// Has the kernel read the blocks around the value, without waiting for that.
    pub fn read_neighbours_ahead(&self) {
        let block = u64::from(self.file.table.lock().extent(self.first).block);
        if self.file.ahead_block.swap(block, Relaxed) != block {
            // The kernel limits the length of one request.
            for near in block.saturating_sub(AHEAD_BLOCKS)..=block + AHEAD_BLOCKS {
                self.file.advise(near * BLOCK_BYTES as u64, BLOCK_BYTES as u64);
            }
        }
    }
}

impl Drop for SpilledValue {
    fn drop(&mut self) {
        self.file.table.lock().free(self.first);
    }
}

/// Returns whether the file existed.
fn remove(path: &Path) -> io::Result<bool> {
    match fs::remove_file(path) {
        Err(why) if why.kind() == io::ErrorKind::NotFound => Ok(false),
        removed => removed.map(|()| true),
    }
}

/// Returns the file and its length. A file that is shared with another name or user is replaced.
fn reopen_or_create(path: &Path) -> io::Result<(File, u64)> {
    let is_own = |found: &fs::Metadata| found.is_file() && found.nlink() == 1 && found.mode() & 0o777 == MODE;
    let own = fs::symlink_metadata(path).ok().filter(is_own);
    if let Some(reopened) = own.and_then(|found| Some((open(path, false).ok()?, found.len()))) {
        return Ok(reopened);
    }
    remove(path)?;
    Ok((create(path)?, 0))
}

fn create(path: &Path) -> io::Result<File> {
    open(path, true)
}

fn open(path: &Path, is_new: bool) -> io::Result<File> {
    let file = File::options().read(true).write(true).create_new(is_new).mode(MODE).open(path)?;
    // Values are read at random, so the kernel must not read their neighbours by itself.
    _ = fadvise(&file, 0, None, Advice::Random);
    Ok(file)
}

fn position(block: u32, offset: u32) -> u64 {
    u64::from(block) * BLOCK_BYTES as u64 + u64::from(offset)
}

fn damaged() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "it has other bytes than were written")
}

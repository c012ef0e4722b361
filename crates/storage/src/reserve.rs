//! Reserves disk space for the log, so that a full disk neither crashes the process nor prevents its next start.
//!
//! The segments of the journal have their full length from the beginning. But sled's file grows, and sled is unusable
//! after its first failed write. So the blocks that sled needs next are reserved after the end of its file, and sled
//! gets records only while enough blocks are reserved. Otherwise the log waits for free space, and the records stay in
//! the journal. The reserved blocks remain when the process exits, because the next start needs them to apply the
//! journal to sled.
//!
//! ```text
//! raft/db    | sled's segments ......... | reserved: four times the size of a journal segment |
//!                                        ^ the file's length
//! ```
//!
//! Two more files hold space:
//!
//! - `spare` holds space for the summary (a `snap.*` file) that sled writes at a start. On a full disk, a start frees
//!   most of this space.
//! - `claimed` holds the space that sled will need for long records, for which the reserve is too small. Every start
//!   removes this file.
//!
//! The reserved blocks become free whenever sled shrinks its file, so the sled thread keeps reserving them again
//! ([`Reserve::refill`]), and meanwhile they are not offered to commands or to the journal. If the file system cannot
//! reserve blocks, free space is treated as reserved, although other programs may use it up. A copy-on-write file system
//! needs space even to overwrite a block. So a write may still fail, and is then repeated ([`Reserve::retry`]).

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rustix::fs::{FallocateFlags, fallocate};
use rustix::io::Errno;
use rustix::process::{Resource, getrlimit};

use crate::{Error, files};

/// The smallest reserve after the end of sled's file, in bytes: several of sled's segments.
const RESERVE_BYTES_MIN: u64 = 4 << 20;

/// The space that stays free for other programs when blocks are reserved and when a snapshot is written.
const LEFT_FREE_BYTES: u64 = 4 << 20;

const SPARE: &str = "spare";

/// The overhead of a small file: the rounding to whole blocks, and its directory entry.
const SMALL_FILE_BYTES: u64 = 32 << 10;

/// The smallest size of the file `spare`, which holds space for the summary (`snap.*`) that sled writes at a start. The
/// summary has about 30 bytes for each sled page of some KiB.
const SPARE_BYTES_MIN: u64 = 2 << 20;
const SPARE_PER_LOG_BYTES: u64 = 128;

/// sled's space amplification: a record needs this many times its length in sled's file, until sled has reclaimed the
/// duplicate writes.
const SLED_AMPLIFICATION: u64 = 4;

/// The free space is measured again after this many bytes of log, or after [`RESAMPLE_AFTER`].
const RESAMPLE_AFTER_BYTES: u64 = 1 << 20;
const RESAMPLE_AFTER: Duration = Duration::from_millis(250);

/// How long the log waits before it checks the free space again.
const WAIT: Duration = Duration::from_millis(100);

/// How long the log waits before it repeats a write that has failed.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// The free space on the disk of a data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FreeSpace {
    /// The space that snapshots may use now.
    pub free_bytes: u64,
    /// The space that unfinished snapshots use so far.
    pub unfinished_bytes: u64,
    /// True while the log waits for free space. No write is acknowledged until there is some.
    pub is_full: bool,
}

/// The disk space that is reserved for the log of one data directory.
pub(crate) struct Reserve {
    dir: PathBuf,
    /// sled's file, open for writing.
    db: File,
    /// How many bytes to reserve after the end of sled's file.
    bytes: u64,
    /// True once the store is closing. Waiting for free space then ends with an error.
    is_closing: AtomicBool,
    is_full: AtomicBool,
    /// The space that unfinished snapshots use so far.
    unfinished_bytes: AtomicU64,
    /// How many bytes of log were written since the start.
    written_bytes: AtomicU64,
    last_sample: Mutex<Option<SpaceSample>>,
    /// The length of the file `claimed`, which holds the disk space that sled will need for long records.
    claimed_bytes: Mutex<u64>,
}

/// The disk space that was set aside for sled to apply one long record. Dropping the claim frees what is left of it.
pub(crate) struct Claim<'a> {
    reserve: &'a Reserve,
    left_bytes: u64,
}

impl Claim<'_> {
    /// Releases as much of the claimed space as sled needs to write `record_bytes` of the record.
    pub(crate) fn use_up(&mut self, record_bytes: u64) {
        let bytes = self.left_bytes.min(SLED_AMPLIFICATION * record_bytes);
        self.left_bytes -= bytes;
        let mut claimed_bytes = self.reserve.claimed_bytes.lock();
        *claimed_bytes -= bytes;
        let file = OpenOptions::new().write(true).open(claimed(&self.reserve.dir));
        // If truncation fails, the space stays claimed until the next long record or the next start.
        let _freed = file.and_then(|file| file.set_len(*claimed_bytes));
    }
}

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        self.use_up(self.left_bytes);
    }
}

struct SpaceSample {
    at: Instant,
    written_bytes: u64,
    free_bytes: u64,
}

impl Reserve {
    /// Reserves space for the data directory `dir`, whose sled file is `db_file`.
    pub(crate) fn open(dir: &Path, db_file: &Path, journal_bytes: u64) -> Result<Self, Error> {
        let db = OpenOptions::new().write(true).open(db_file).map_err(|source| Error::from_io(db_file, source))?;
        let reserve = Self {
            dir: dir.to_path_buf(),
            db,
            bytes: (4 * journal_bytes).max(RESERVE_BYTES_MIN),
            is_closing: AtomicBool::new(false),
            is_full: AtomicBool::new(false),
            unfinished_bytes: AtomicU64::new(0),
            written_bytes: AtomicU64::new(0),
            last_sample: Mutex::new(None),
            claimed_bytes: Mutex::new(0),
        };
        // Without the space the node still starts, and the holes count against the reserve.
        drop(fill_holes(db_file));
        // If there is too little space now, blocks are reserved later.
        let _is_enough = reserve.refill_and_check(0).map_err(|source| Error::from_io(db_file, source))?;
        reserve.create_spare();
        reserve.maybe_measure();
        Ok(reserve)
    }

    /// Returns the free space that commands and snapshots may use, as the store's threads have last measured it. It
    /// does not touch the disk, which may hang. `None` if the system cannot tell.
    pub(crate) fn last_free_space(&self) -> Option<FreeSpace> {
        let free_bytes = self.last_sample.lock().as_ref()?.free_bytes;
        Some(self.offer(free_bytes))
    }

    /// Measures the free space that commands and snapshots may use.
    pub(crate) fn measure(&self) -> io::Result<FreeSpace> {
        let (at, written_bytes) = (now(), self.written_bytes.load(Ordering::Relaxed));
        let free_bytes = self.free_bytes_after_refill()?;
        *self.last_sample.lock() = Some(SpaceSample { at, written_bytes, free_bytes });
        Ok(self.offer(free_bytes))
    }

    fn maybe_measure(&self) {
        let written_bytes = self.written_bytes.load(Ordering::Relaxed);
        // Another thread may have taken a newer sample meanwhile.
        let is_fresh = |sample: &SpaceSample| {
            now().duration_since(sample.at) < RESAMPLE_AFTER
                && written_bytes.saturating_sub(sample.written_bytes) < RESAMPLE_AFTER_BYTES
        };
        if !self.last_sample.lock().as_ref().is_some_and(is_fresh) {
            // The watchdog reports a disk that fails.
            drop(self.measure());
        }
    }

    fn offer(&self, free_bytes: u64) -> FreeSpace {
        FreeSpace {
            // Subtract the space left for other programs, and the space needed to refill the reserve while sled applies
            // the journal's pending records.
            free_bytes: free_bytes.saturating_sub(LEFT_FREE_BYTES + self.bytes / 4),
            unfinished_bytes: self.unfinished_bytes.load(Ordering::Relaxed),
            is_full: self.is_full.load(Ordering::Relaxed),
        }
    }

    /// Whether the log waits for free space.
    pub(crate) fn is_full(&self) -> bool {
        self.is_full.load(Ordering::Relaxed)
    }

    /// Asks through the open file if the directory was moved or deleted. `ulimit -f` counts like a disk of that size.
    fn disk_free_bytes(&self) -> io::Result<u64> {
        let of_open_file = |_| rustix::fs::fstatvfs(&self.db).map(|stat| files::free_bytes_of(&stat));
        Ok(files::free_bytes(&self.dir).or_else(of_open_file)?.min(self.bytes_below_file_limit()?))
    }

    /// By how much sled's file may grow before it reaches `ulimit -f`.
    fn bytes_below_file_limit(&self) -> io::Result<u64> {
        let Some(limit_bytes) = getrlimit(Resource::Fsize).current else { return Ok(u64::MAX) };
        Ok(limit_bytes.saturating_sub(self.db.metadata()?.len()))
    }

    /// Measures the free space, without the blocks that the reserve is about to take back.
    fn free_bytes_after_refill(&self) -> io::Result<u64> {
        // sled may shrink its file, or the reserve may be refilled, during the measurement.
        let (missing_before, free_bytes) = (self.missing_bytes()?, self.disk_free_bytes()?);
        Ok(free_bytes.saturating_sub(missing_before.max(self.missing_bytes()?)))
    }

    /// By how much the reserve is below three quarters, the level at which it is refilled.
    fn missing_bytes(&self) -> io::Result<u64> {
        Ok((self.bytes / 4 * 3).saturating_sub(held_bytes(&self.db.metadata()?)))
    }

    /// Counts bytes that were written to the log.
    pub(crate) fn log_grew(&self, bytes: u64) {
        self.written_bytes.fetch_add(bytes, Ordering::Relaxed);
        self.maybe_measure();
    }

    /// Allows a snapshot to write this many more bytes, or returns an error if the disk has too little space.
    pub(crate) fn grant_to_snapshot(&self, bytes: u64) -> io::Result<()> {
        let free = self.disk_free_bytes()?;
        if free < bytes + LEFT_FREE_BYTES {
            let why = format!("a snapshot does not fit on the disk of {}: {free} bytes are free", self.dir.display());
            return Err(io::Error::new(io::ErrorKind::StorageFull, why));
        }
        self.unfinished_bytes.fetch_add(bytes, Ordering::Relaxed);
        // The sample would count these bytes as free, although they are counted as written too.
        if let Some(sample) = &mut *self.last_sample.lock() {
            sample.free_bytes = sample.free_bytes.saturating_sub(bytes);
        }
        Ok(())
    }

    /// Subtracts a snapshot from `unfinished_bytes`. Call it when the snapshot is complete or abandoned, with the total
    /// that [`Self::grant_to_snapshot`] granted to it.
    pub(crate) fn snapshot_ended(&self, bytes: u64) {
        self.unfinished_bytes.fetch_sub(bytes, Ordering::Relaxed);
    }

    /// Whether the disk has space for the journal to grow by `bytes`. If not, the journal still works, because it can
    /// wait for sled and reuse a segment instead.
    pub(crate) fn may_journal_grow(&self, bytes: u64) -> bool {
        !self.is_full.load(Ordering::Relaxed)
            && self.free_bytes_after_refill().is_ok_and(|free| free >= 2 * bytes + self.bytes)
    }

    /// Waits until there is enough space to give sled records of this many bytes.
    pub(crate) fn wait(&self, bytes: u64) -> io::Result<()> {
        self.wait_until(|| self.refill_and_check(bytes))
    }

    /// Waits until a segment of the journal can grow by this many bytes, and `allocate` has reserved them.
    pub(crate) fn wait_for_journal(
        &self,
        bytes: u64,
        mut allocate: impl FnMut() -> io::Result<bool>,
    ) -> io::Result<()> {
        self.wait_until(|| Ok(self.disk_free_bytes()? >= bytes + LEFT_FREE_BYTES && allocate()?))
    }

    /// Waits until the journal has space for a long record of this many bytes, and claims the space that sled will need
    /// for it.
    pub(crate) fn claim(&self, bytes: u64) -> io::Result<()> {
        self.wait_until(|| {
            let mut claimed_bytes = self.claimed_bytes.lock();
            let more = SLED_AMPLIFICATION * bytes;
            if self.disk_free_bytes()? < bytes + more + LEFT_FREE_BYTES {
                return Ok(false);
            }
            let file = OpenOptions::new().write(true).create(true).truncate(false).open(claimed(&self.dir))?;
            // Any other error means that the file system cannot reserve blocks, so free space is treated as reserved.
            if let Err(Errno::NOSPC | Errno::DQUOT) = fallocate(&file, FallocateFlags::empty(), *claimed_bytes, more) {
                file.set_len(*claimed_bytes)?;
                return Ok(false);
            }
            *claimed_bytes += more;
            Ok(true)
        })
    }

    /// Returns a guard for the space that [`Self::claim`] has set aside for a record of this length.
    pub(crate) fn claimed_for(&self, bytes: u64) -> Claim<'_> {
        Claim { reserve: self, left_bytes: SLED_AMPLIFICATION * bytes }
    }

    /// Frees the space that is claimed for long records, which sled is about to get from the journal.
    pub(crate) fn release_claims(&self) {
        let left_bytes = *self.claimed_bytes.lock();
        drop(Claim { reserve: self, left_bytes });
    }

    /// Repeats `write` for as long as it lacks space or a file descriptor. After a failed sync it must write its bytes
    /// again, because the kernel may have dropped the pages.
    pub(crate) fn retry<T>(&self, mut write: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        let is_shortage = |error: &io::Error| files::lacks_space(error) || files::lacks_descriptors(error);
        let mut result = write();
        if let Some(error) = result.as_ref().err().filter(|error| is_shortage(error)) {
            tracing::error!(%error, "a write to {} has failed, and is repeated", self.dir.display());
            while result.as_ref().is_err_and(is_shortage) {
                self.pause_while_full(RETRY_AFTER)?;
                result = write();
            }
            self.end_wait();
        }
        result
    }

    fn wait_until(&self, mut has_space: impl FnMut() -> io::Result<bool>) -> io::Result<()> {
        while !has_space()? {
            self.pause_while_full(WAIT)?;
        }
        self.end_wait();
        Ok(())
    }

    fn pause_while_full(&self, pause: Duration) -> io::Result<()> {
        if !self.is_full.swap(true, Ordering::Relaxed) {
            tracing::error!("the disk of {} is full: the log and all writes wait for free space", self.dir.display());
        }
        if self.is_closing.load(Ordering::Relaxed) {
            let why = "the disk is full; the journal keeps the last changes for the next start";
            return Err(io::Error::other(why));
        }
        self.maybe_measure();
        files::pause(pause);
        Ok(())
    }

    fn end_wait(&self) {
        if self.is_full.swap(false, Ordering::Relaxed) {
            tracing::info!("the disk of {} has free space again", self.dir.display());
        }
    }

    /// Makes current and future waits for free space fail.
    pub(crate) fn close(&self) {
        self.is_closing.store(true, Ordering::Relaxed);
    }

    /// Preallocates blocks after the end of sled's file again, as far as free space allows. This is needed even without
    /// new records, because sled also writes when it reclaims space.
    pub(crate) fn refill(&self) {
        // Ignore an error here, because the next write reports it.
        let _is_enough = self.refill_and_check(0);
        self.maybe_measure();
    }

    /// Preallocates blocks after the end of sled's file, as far as free space allows. Returns whether half of that
    /// reserve would remain after sled has written records of this many bytes.
    fn refill_and_check(&self, bytes: u64) -> io::Result<bool> {
        let metadata = self.db.metadata()?;
        let held = held_bytes(&metadata);
        // sled writes some of the bytes twice.
        let taken = 2 * bytes;
        if self.bytes_below_file_limit()? < RESERVE_BYTES_MIN + taken {
            return Ok(false);
        }
        if held >= self.bytes / 4 * 3 + taken {
            return Ok(true);
        }
        let free = self.disk_free_bytes()?;
        let wanted = self.bytes.min(held + free.saturating_sub(LEFT_FREE_BYTES));
        if wanted > held {
            return match fallocate(&self.db, FallocateFlags::KEEP_SIZE, metadata.len(), wanted) {
                // Another program has used the free space in the meantime.
                Err(Errno::NOSPC | Errno::DQUOT) => Ok(held >= self.bytes / 2 + taken),
                // The blocks are reserved, or the file system cannot reserve any and free space is treated as reserved.
                _ => Ok(held + free >= self.bytes / 2 + taken),
            };
        }
        Ok(held + free >= self.bytes / 2 + taken)
    }

    /// Creates the file `spare`, which holds disk space for the next start, if there is enough free space.
    pub(crate) fn create_spare(&self) {
        let path = spare(&self.dir);
        let lay_in = || {
            let bytes = SPARE_BYTES_MIN + self.db.metadata()?.len() / SPARE_PER_LOG_BYTES;
            if fs::metadata(&path).is_ok_and(|spare| spare.blocks() * 512 >= bytes / 2) {
                return Ok(());
            }
            if self.disk_free_bytes()? < 2 * bytes + LEFT_FREE_BYTES {
                return Ok(());
            }
            let file = File::create(&path)?;
            // Ignore a file system without fallocate. Writing zeros is no substitute, because on such file systems they
            // may use no space.
            let _reserved = fallocate(&file, FallocateFlags::empty(), 0, bytes);
            Ok::<_, io::Error>(())
        };
        if let Err(error) = lay_in() {
            tracing::warn!(%error, "cannot reserve disk space for the next start at {}", path.display());
        }
    }
}

/// Allocates the blocks that a sparse copy of a file lacks, so that a full disk cannot fail a write into it.
pub(crate) fn fill_holes(path: &Path) -> Result<(), Error> {
    let fill = || {
        let file = File::options().read(true).write(true).open(path)?;
        let metadata = file.metadata()?;
        if metadata.blocks() * 512 >= metadata.len() {
            return Ok(());
        }
        match fallocate(&file, FallocateFlags::KEEP_SIZE, 0, metadata.len()) {
            Err(errno @ (Errno::NOSPC | Errno::DQUOT)) => Err(errno.into()),
            // Any other error means that the file system cannot reserve blocks.
            _ => Ok(()),
        }
    };
    fill().map_err(|source| Error::from_io(path, source))
}

/// The space that is reserved after the end of a file.
fn held_bytes(metadata: &fs::Metadata) -> u64 {
    (metadata.blocks() * 512).saturating_sub(metadata.len())
}

fn spare(dir: &Path) -> PathBuf {
    dir.join(SPARE)
}

/// Shrinks the file `spare`, so that `bytes` can be written to the small file `sibling` in the same directory. Returns
/// whether `spare` had any space left.
pub(crate) fn use_spare(sibling: &Path, bytes: u64) -> bool {
    let shorten = || {
        let file = OpenOptions::new().write(true).open(sibling.with_file_name(SPARE))?;
        let length = file.metadata()?.len();
        file.set_len(length.saturating_sub(bytes + SMALL_FILE_BYTES))?;
        // Sync, because some file systems reuse freed blocks only after the truncation is durable.
        file.sync_all().map(|()| length > 0)
    };
    shorten().unwrap_or(false)
}

fn claimed(dir: &Path) -> PathBuf {
    dir.join("claimed")
}

/// Frees the space that was set aside for a start. It removes the file `claimed`. If the disk is nearly full, it also
/// truncates most of the file `spare`; the rest of `spare` is for [`use_spare`].
pub(crate) fn release_reserved_space(dir: &Path) -> Result<(), Error> {
    match fs::remove_file(claimed(dir)) {
        Err(source) if source.kind() != io::ErrorKind::NotFound => return Err(Error::from_io(&claimed(dir), source)),
        _ => (),
    }
    let path = spare(dir);
    let Ok(metadata) = fs::metadata(&path) else { return Ok(()) };
    let free = files::free_bytes(dir).map_err(|source| Error::from_io(dir, source))?;
    let needed_bytes = metadata.len() + LEFT_FREE_BYTES;
    if free < needed_bytes || exceeds_quota(dir, needed_bytes) {
        let kept_bytes = metadata.len().min(SPARE_BYTES_MIN / 4);
        let shortened = OpenOptions::new().write(true).open(&path).and_then(|file| file.set_len(kept_bytes));
        shortened.map_err(|source| Error::from_io(&path, source))?;
    }
    Ok(())
}

/// Whether a file of this size is refused although the disk has the space. Nothing else may write meanwhile.
fn exceeds_quota(dir: &Path, bytes: u64) -> bool {
    let Ok(file) = File::create(claimed(dir)) else { return false };
    let allocated = fallocate(&file, FallocateFlags::empty(), 0, bytes);
    // If this fails, the next start removes the file.
    let _removed = fs::remove_file(claimed(dir));
    matches!(allocated, Err(Errno::NOSPC | Errno::DQUOT))
}

#[expect(
    clippy::disallowed_methods,
    reason = "the age of a free space sample or a disk check; production only, `sim` has another store"
)]
pub(crate) fn now() -> Instant {
    Instant::now()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::TestDir;

    #[test]
    fn blocks_that_sled_has_released_are_not_offered_as_free() {
        let dir = TestDir::new();
        fs::create_dir(dir.data()).unwrap();
        let db = File::create(dir.data().join("db")).unwrap();
        let mut reserve = Reserve::open(&dir.data(), &dir.data().join("db"), 1 << 20).unwrap();
        assert_eq!(reserve.missing_bytes().unwrap(), 0);
        db.set_len(0).unwrap();
        assert_eq!(reserve.missing_bytes().unwrap(), 3 << 20);
        // Other tests change the free space. So the reserve must be larger than the disk to give a known result.
        reserve.bytes = 2 * files::free_bytes(&dir.data()).unwrap();
        assert_eq!(reserve.measure().unwrap().free_bytes, 0);
    }
}

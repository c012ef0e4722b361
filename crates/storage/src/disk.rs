//! Combines the journal and sled: every change is written to the journal first and applied to sled later, in the same
//! order.
//!
//! sled lags behind the journal by the records in `unapplied` and by those that are queued for the sled thread.
//! [`Disk::make_readable`] applies them all, for readers. Each batch for sled contains the number of its last record,
//! so the next start knows where to begin replaying the journal. A *checkpoint* applies the records so far and syncs
//! sled. The journal then needs only their payloads.

mod recovery;
mod spares;
mod summary;
mod tree;

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use parking_lot::RwLock;
use raft::GroupId;

pub(crate) use self::recovery::{Recovered, classify_error, is_in_sync, open_as_is, open_copy, open_replacement};
use self::spares::{Spares, UNPINNED_MIN};
use self::tree::SharedTree;
pub(crate) use self::tree::TreeReader;
use crate::journal::{Journal, Pins, Record, Relocation, Samples};
use crate::reserve::Reserve;
use crate::sled_thread::{SledThread, UnappliedRecords};
use crate::stall::StallTimers;
use crate::trial::CopyRequest;
use crate::{Error, Options, files, keys};

/// How many journal records, and how many bytes, may wait in `unapplied`. They go to sled as one batch, which amortizes
/// two costs: each batch wakes all seven threads of sled's pool, and every record overwrites the same few keys of its
/// group. The byte limit includes the memory that sled needs to apply the batch: removing the keys of a purged log of
/// 118 MB in batches of 16,000 took 137 MB of memory.
const UNAPPLIED_RECORDS_MAX: usize = 128;
const UNAPPLIED_BYTES_MAX: usize = 256 << 10;

/// A record gets its checkpoint after this time at the latest. This bounds how much a start has to replay, and how long
/// sled stays unsynced.
const CHECKPOINT_AFTER: Duration = Duration::from_secs(2);

/// How often an idle log checks whether its checkpoint is complete.
const CHECKPOINT_POLL: Duration = Duration::from_millis(50);

/// The open journal (the write-ahead log) and the open sled database.
pub(crate) struct Disk {
    /// The thread that applies records to sled. It is declared BEFORE `tree`, so that it is dropped first, because it
    /// holds a handle of the tree.
    sled: SledThread,
    tree: SharedTree,
    path: PathBuf,
    /// See [`Options::cache_bytes`].
    cache_bytes: u64,
    /// How often the directory was opened.
    start: u64,
    journal: Journal,
    unapplied: UnappliedRecords,
    reserve: Arc<Reserve>,
    timers: Arc<StallTimers>,
    /// How many bytes the journal has got since its last sync.
    unsynced_bytes: u64,
    /// The version of the layout that sled has synced.
    format: u32,
    /// The number of the last record of the newest checkpoint, and whether that checkpoint is still running.
    checkpoint: u64,
    is_checkpoint_running: bool,
    /// When [`Disk::tidy`] first saw a record after the newest checkpoint.
    dirty_since: Option<Instant>,
    /// When [`Disk::tidy`] has work next.
    tidy_due: Option<Instant>,
    spares: Spares,
    is_turn_requested: bool,
    /// Only for tests with [`Options::withhold`]: the delay of each sync, and the records that are held back until the
    /// next sync.
    withheld: Option<(Duration, Vec<Record>)>,
}

impl Disk {
    /// Prepares a recovered directory for writing. The journal will overwrite the segments that are not in `pins`.
    pub(crate) fn start(recovered: Recovered, options: &Options, pins: Pins) -> Result<Self, Error> {
        let Recovered { db, path, journal_dir, file, held: (last, start), format } = recovered;
        let journal = Journal::begin(&journal_dir, options.journal_bytes, (last, start), pins)?;
        let reserve = Arc::new(Reserve::open(&options.dir, &path.join("db"), options.journal_bytes)?);
        for dir in [&path, &path.join("blobs")] {
            files::sync_dir(dir)?;
        }
        let timers = Arc::new(StallTimers::default());
        let sled = SledThread::start(sled::Db::clone(&db), file, start, Arc::clone(&reserve), Arc::clone(&timers));
        let mut spares = Spares::default();
        spares.has_changed = true;
        Ok(Self {
            sled: sled.map_err(|source| Error::from_io(&path, source))?,
            tree: Arc::new(RwLock::new(Some(db))),
            path,
            cache_bytes: options.cache_bytes,
            start,
            journal,
            unapplied: UnappliedRecords::default(),
            reserve,
            timers,
            unsynced_bytes: 0,
            format,
            checkpoint: last,
            is_checkpoint_running: false,
            dirty_since: None,
            tidy_due: None,
            spares,
            is_turn_requested: false,
            withheld: options.withhold.map(|delay| (delay, Vec::new())),
        })
    }

    /// The journal's directory.
    pub(crate) fn journal_dir(&self) -> &Path {
        self.journal.dir()
    }

    /// sled's directory, for messages.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// The disk space that is reserved for the log.
    pub(crate) fn reserve(&self) -> &Arc<Reserve> {
        &self.reserve
    }

    /// The timers that tell whether a file hangs.
    pub(crate) const fn timers(&self) -> &Arc<StallTimers> {
        &self.timers
    }

    /// A flag that is set if another program seems to have truncated sled's file.
    pub(crate) fn may_sled_be_truncated(&self) -> Arc<AtomicBool> {
        self.sled.may_sled_be_truncated()
    }

    /// A flag that is true while sled applies a large batch.
    pub(crate) fn has_large(&self) -> Arc<AtomicBool> {
        self.sled.has_large()
    }

    /// Writes a record to the journal. It is durable after [`Disk::sync`], and readers see it after [`Disk::make_readable`].
    pub(crate) fn write(&mut self, record: Record) -> io::Result<()> {
        // Fail if a sync of sled has failed. Nothing may be acknowledged after that, even though no write waits for
        // that sync.
        self.call_sled(SledThread::check)?;
        if let Some((_, records)) = &mut self.withheld {
            records.push(record);
            return Ok(());
        }
        self.append(record)
    }

    /// Like [`Disk::write`], for a record that [`Disk::has_room_for`] has allowed. Returns the record instead of waiting
    /// for free space. A part of it may be written then, so the same record must come next.
    pub(crate) fn try_write(&mut self, mut record: Record) -> io::Result<Option<Record>> {
        if self.sled.check().is_err() {
            return Ok(Some(record));
        }
        if self.withheld.is_some() {
            return self.write(record).map(|()| None);
        }
        match self.timers.writes.time(record.bytes(), || self.journal.append(&mut record)) {
            Err(error) if files::lacks_space(&error) => return Ok(Some(record)),
            number => self.record_written(number?, record),
        }
        Ok(None)
    }

    /// Has the thread `sled` copy its directory.
    pub(crate) fn copy_sled(&self, request: CopyRequest) {
        self.sled.copy(request);
    }

    /// Continues in another segment as soon as one is reusable. A replay ends at a damaged record, and so would miss all
    /// records behind it in the same segment.
    pub(crate) fn request_turn(&mut self) {
        self.is_turn_requested = self.journal.at() > 0;
    }

    /// The places of the journal that the watchdog reads back.
    pub(crate) fn journal_samples(&self) -> Arc<Samples> {
        Arc::clone(&self.journal.samples)
    }

    /// See [`Journal::replace_lost_segments`].
    pub(crate) fn replace_lost_segments(&mut self) -> Option<Error> {
        let damage = self.journal.replace_lost_segments();
        self.journal.set_foreign_files_aside();
        damage
    }

    /// Makes sure that a start needs none of the journal's records so far. It still needs their payloads.
    pub(crate) fn abandon_records(&mut self) -> io::Result<()> {
        self.request_turn();
        self.complete_checkpoint()
    }

    fn append(&mut self, mut record: Record) -> io::Result<()> {
        if !self.journal.fits(&record) || self.is_turn_requested && self.journal.can_turn() {
            self.make_room(&record)?;
        }
        if record.is_long() {
            self.reserve.claim(record.body().len() as u64)?;
        }
        if record.bytes() > self.journal.file_bytes() {
            self.reserve.wait_for_journal(record.bytes(), || self.journal.allocate(&record))?;
        }
        let bytes = record.bytes();
        let number = self.reserve.retry(|| self.timers.writes.time(bytes, || self.journal.append(&mut record)))?;
        self.record_written(number, record);
        Ok(())
    }

    fn record_written(&mut self, number: u64, record: Record) {
        self.unsynced_bytes += record.bytes();
        self.reserve.log_grew(record.bytes());
        self.unapplied.push(number, record);
    }

    /// Switches the journal to another segment. If all others wait for a checkpoint, the current one grows instead, so
    /// that writes need not wait.
    fn make_room(&mut self, record: &Record) -> io::Result<()> {
        self.poll_checkpoint()?;
        if !self.journal.can_turn() {
            self.maybe_begin_checkpoint()?;
            if self.journal.may_grow()
                && self.reserve.may_journal_grow(record.bytes())
                && self.journal.allocate(record)?
            {
                return Ok(());
            }
            self.await_checkpoint()?;
        }
        if !self.journal.can_turn() {
            // The checkpoint had begun before the previous segment was full.
            self.complete_checkpoint()?;
        }
        self.sync_journal()?;
        self.reserve.retry(|| self.journal.turn())?;
        self.is_turn_requested = false;
        if self.journal.segments.wants_checkpoint() { self.maybe_begin_checkpoint() } else { Ok(()) }
    }

    /// Whether the disk has ample space for another segment, or for payloads of this length if that is more.
    pub(crate) fn has_space_for(&self, bytes: u64) -> bool {
        self.reserve.may_journal_grow(bytes.max(self.journal.file_bytes()))
    }

    /// Whether the directory has the format with pointers.
    pub(crate) fn has_pointers(&self) -> bool {
        self.format >= keys::FORMAT
    }

    /// Upgrades the format and adds spare segments, as far as pointers need that. Returns whether the next record may
    /// have pointers: not on a nearly full disk, and not in the older format unless `may_upgrade` is set.
    pub(crate) fn allow_pointers(&mut self, may_upgrade: bool) -> io::Result<bool> {
        if !self.has_pointers() {
            if !(may_upgrade && self.has_space_for(0)) {
                return Ok(false);
            }
            // sled must have synced the version BEFORE the first pointer is written, so that an earlier release refuses
            // the directory.
            let mut record = Record::new();
            record.insert(keys::FORMAT_KEY, &keys::encode_format(keys::FORMAT));
            self.write(record)?;
            self.sync()?;
            self.complete_checkpoint()?;
            self.format = keys::FORMAT;
        }
        while self.journal.segments.unpinned_count() < UNPINNED_MIN {
            // An error is no failure of the log, because sled can still take the entry.
            if !self.has_space_for(0) || self.journal.add_segment().is_err() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Lets the journal overwrite the payloads of a group's entries before the index `end`: in one segment, or in all.
    /// The purge or relocation that makes them unnecessary must be synced.
    pub(crate) fn release(&mut self, only: Option<u32>, group: GroupId, end: u64) {
        self.journal.segments.release(only, group, end);
        self.spares.has_changed = true;
    }

    /// The entries whose payloads should be written again, because they pin a mostly unused segment.
    pub(crate) fn relocation(&self) -> Option<Relocation> {
        self.journal.segments.relocation()
    }

    /// Proposes no more relocation out of this segment, whose payloads cannot be read.
    pub(crate) fn give_up_relocation(&mut self, segment: u32) {
        self.journal.segments.give_up_relocation(segment);
    }

    /// Proposes no relocation until the segments change again.
    pub(crate) fn postpone_relocation(&mut self) {
        self.journal.segments.postpone_relocation();
    }

    /// Makes everything that was written durable. An error is final: the store writes nothing after it.
    pub(crate) fn sync(&mut self) -> io::Result<()> {
        self.write_withheld()?;
        self.sync_journal()
    }

    /// Like [`Disk::sync`], but fails instead of waiting for free space. That error is not final.
    pub(crate) fn try_sync(&mut self) -> io::Result<()> {
        self.write_withheld()?;
        self.try_sync_journal()
    }

    fn sync_journal(&mut self) -> io::Result<()> {
        Arc::clone(&self.reserve).retry(|| self.try_sync_journal())
    }

    fn try_sync_journal(&mut self) -> io::Result<()> {
        match self.unsynced_bytes {
            // A sync without work says nothing about the disk.
            0 => self.journal.sync()?,
            bytes => self.timers.syncs.time(bytes, || self.journal.sync())?,
        }
        self.unsynced_bytes = 0;
        Ok(())
    }

    fn write_withheld(&mut self) -> io::Result<()> {
        if let Some((delay, records)) = &mut self.withheld {
            // A power cut at this moment loses the records that wait for their sync.
            files::pause(*delay);
            for record in std::mem::take(records) {
                self.append(record)?;
            }
        }
        Ok(())
    }

    /// Makes everything that was written visible to readers.
    pub(crate) fn make_readable(&mut self) -> io::Result<()> {
        if self.withheld.as_ref().is_some_and(|(_, records)| !records.is_empty()) {
            self.sync()?;
        }
        self.apply()?;
        self.call_sled(SledThread::wait_until_idle)
    }

    /// Does the background work after each round of the log thread. It passes records to sled when many have
    /// accumulated, and begins a checkpoint when one is due.
    pub(crate) fn tidy(&mut self, now: Instant) -> io::Result<()> {
        if self.is_batch_full() {
            self.apply()?;
        }
        self.poll_checkpoint()?;
        let is_dirty = self.journal.last() > self.checkpoint;
        let due = is_dirty.then(|| *self.dirty_since.get_or_insert(now) + CHECKPOINT_AFTER);
        if due.is_some_and(|due| due <= now) || self.journal.segments.wants_checkpoint() {
            self.maybe_begin_checkpoint()?;
        }
        self.tidy_due = if self.is_checkpoint_running { Some(now + CHECKPOINT_POLL) } else { due };
        Ok(())
    }

    fn is_batch_full(&self) -> bool {
        self.unapplied.records() >= UNAPPLIED_RECORDS_MAX || self.unapplied.weight_bytes() >= UNAPPLIED_BYTES_MAX
    }

    /// Whether entries of this length take one write and one sync, and need no [`Disk::tidy`] before.
    pub(crate) fn has_room_for(&self, bytes: usize) -> bool {
        /// More than the keys and heads in a record of a few entries.
        const OVERHEAD_BYTES: u64 = 64 << 10;
        let has_spares = self.has_pointers() && self.journal.segments.unpinned_count() >= UNPINNED_MIN;
        (bytes < keys::LARGE_BYTES_MIN || has_spares)
            && self.journal.at() + bytes as u64 + OVERHEAD_BYTES <= self.journal.file_bytes()
            && !self.is_turn_requested
            && !self.is_batch_full()
    }

    /// Shrinks or removes a segment that the journal does not need. Returns the open file of a removed one.
    pub(crate) fn trim(&mut self, now: Instant) -> Option<File> {
        self.spares.trim(&mut self.journal, now).unwrap_or_else(|error| {
            tracing::warn!(%error, "an unused segment of {} cannot be freed", self.journal.dir().display());
            self.spares.due = None;
            None
        })
    }

    /// Whether sled is so far behind the journal that background work should wait.
    pub(crate) fn is_behind(&self) -> bool {
        self.sled.is_behind()
    }

    /// When [`Disk::tidy`] and [`Disk::trim`] must be called even if nothing more is written.
    pub(crate) fn tidy_due(&self) -> Option<Instant> {
        self.tidy_due.into_iter().chain(self.spares.due).min()
    }

    /// Shuts down cleanly: syncs sled too, so that the next start has nothing to replay.
    pub(crate) fn close(&mut self) -> io::Result<()> {
        self.sync()?;
        self.complete_checkpoint()
    }

    /// Makes a checkpoint of all records, and waits for it.
    fn complete_checkpoint(&mut self) -> io::Result<()> {
        self.await_checkpoint()?;
        self.maybe_begin_checkpoint()?;
        self.await_checkpoint()
    }

    /// Begins a checkpoint of all records, unless one is running.
    fn maybe_begin_checkpoint(&mut self) -> io::Result<()> {
        if !self.is_checkpoint_running {
            self.sync_journal()?;
            // sled must get every record BEFORE the sync.
            self.apply()?;
            self.sled.sync();
            (self.checkpoint, self.is_checkpoint_running, self.dirty_since) = (self.journal.last(), true, None);
        }
        Ok(())
    }

    fn poll_checkpoint(&mut self) -> io::Result<()> {
        if self.is_checkpoint_running && !self.sled.is_syncing() { self.await_checkpoint() } else { Ok(()) }
    }

    fn await_checkpoint(&mut self) -> io::Result<()> {
        self.call_sled(SledThread::wait_for_sync)?;
        if std::mem::take(&mut self.is_checkpoint_running) {
            self.journal.segments.checkpointed(self.checkpoint);
            self.spares.has_changed = true;
        }
        Ok(())
    }

    fn apply(&mut self) -> io::Result<()> {
        // Sync the journal BEFORE sled gets a pointer or a long record. After a power cut, a pointer still needs its
        // payload, and a long record that sled has applied in part must be replayed.
        if self.unapplied.has_long() || self.unapplied.has_pointers() {
            self.sync_journal()?;
        }
        if self.unapplied.records() == 0 {
            return Ok(());
        }
        let records = std::mem::take(&mut self.unapplied);
        self.call_sled(|sled| sled.apply(records))
    }
}

#[cfg(test)]
mod tests;

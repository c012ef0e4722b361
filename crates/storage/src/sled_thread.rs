//! The thread that applies the journal's records to sled, in order, and syncs sled on request.
//!
//! This thread runs in parallel with the log thread. It delays an acknowledgement only if a reader needs the queued
//! records, if the queue is full, or if the journal must reuse a file whose records are not yet durable in sled.

use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use parking_lot::{Condvar, Mutex, MutexGuard};

use crate::journal::{self, Record};
use crate::keys;
use crate::reserve::{Reserve, now};
use crate::stall::StallTimers;
use crate::trial::{self, CopyRequest};
use crate::truncation::TruncationWatch;

/// The capacity of the sled thread's queue, measured in [`UnappliedRecords::cost_bytes`]. It absorbs the writes of a
/// busy node during one sync.
///
/// When the queue is full, a writer waits for about one batch (2 to 4 ms), because all batches cost about the same.
/// Counting only the records' bytes would not work, because removals are short but slow. With byte counts and a log
/// that grew by 80 MB/s, writes waited for 20 to 50 ms.
const QUEUED_COST_BYTES_MAX: usize = 4 << 20;

/// A batch that costs at least this much counts as large. An example is an entry of hundreds of MiB, which takes sled a
/// second or more. Smaller writes do not wait for a large batch.
const LARGE_COST_BYTES: usize = 32 << 20;

/// The capacity of the queue for other batches while it holds a large batch.
const QUEUED_BESIDE_LARGE_COST_BYTES_MAX: usize = 4 * QUEUED_COST_BYTES_MAX;

/// When the queued batches cost this much, sled counts as behind. Background work is then postponed, to leave capacity
/// for writes that clients wait for.
const BEHIND_COST_BYTES: usize = QUEUED_COST_BYTES_MAX / 4;

/// The cost of removing a key, as the number of bytes that sled could write in the same time. A removal takes about 35
/// us, because sled reads the leaf of the key.
const REMOVAL_COST_BYTES: usize = 2 << 10;

/// How many times the idle sled thread refills the disk space reserve every `REFILL_SOON_AFTER`, before it slows down
/// to `REFILL_AFTER`. For a while after its last job sled may shrink its file, and the freed blocks must be reserved
/// again before other programs take them.
const REFILLS_SOON: u32 = 250;
const REFILL_SOON_AFTER: Duration = Duration::from_millis(20);
const REFILL_AFTER: Duration = Duration::from_millis(500);

/// How many changes of a long record are applied between two checks of the free space: 256 KiB.
const STEP_CHANGES: usize = (256 << 10) / keys::PART_BYTES;

/// Consecutive journal records that wait to be applied to sled as one batch. Very long records among them are applied
/// change by change instead.
#[derive(Default)]
pub(crate) struct UnappliedRecords {
    records: Vec<Record>,
    bytes: usize,
    removal_count: usize,
    /// The number of the last record.
    last: u64,
}

impl UnappliedRecords {
    /// Adds the record with this number.
    pub(crate) fn push(&mut self, number: u64, record: Record) {
        self.bytes += record.body().len();
        self.removal_count += record.removal_count();
        self.last = number;
        self.records.push(record);
    }

    /// How many records there are.
    pub(crate) fn records(&self) -> usize {
        self.records.len()
    }

    /// The time that sled needs for these records, given as the number of bytes that it writes in that time.
    fn cost_bytes(&self) -> usize {
        self.bytes + self.removal_count * REMOVAL_COST_BYTES
    }

    /// The most memory that sled needs for these records. To remove a key it reads the leaf, and it frees nothing
    /// before the end of the batch.
    pub(crate) fn weight_bytes(&self) -> usize {
        self.bytes + self.removal_count * keys::PART_BYTES_MAX
    }

    /// Whether one of the records is too long to be applied in a batch; see [`Record::is_long`].
    pub(crate) fn has_long(&self) -> bool {
        self.records.iter().any(Record::is_long)
    }

    /// Whether one of the records points to payloads in the journal.
    pub(crate) fn has_pointers(&self) -> bool {
        self.records.iter().any(Record::has_pointers)
    }

    /// Applies the records to sled, and stores the number of the last record and the start number `start` with them.
    /// Each write waits until the disk has space for it, because sled is unusable after a failed write.
    fn apply(&self, db: &sled::Db, start: u64, reserve: &Reserve) -> io::Result<()> {
        let first = self.last + 1 - self.records.len() as u64;
        let mut batch = Batch::default();
        for (number, record) in (first..).zip(&self.records) {
            if record.is_long() {
                reserve.wait(batch.bytes() as u64)?;
                batch.apply(db, start)?;
                let mut claim = reserve.claimed_for(record.body().len() as u64);
                apply_long(db, (number, start), record.body(), |bytes| {
                    claim.use_up(bytes);
                    reserve.wait(bytes)
                })?;
            } else {
                batch.push(number, record.body()).expect("this process wrote the record");
            }
        }
        reserve.wait(batch.bytes() as u64)?;
        Ok(batch.apply(db, start)?)
    }
}

/// Applies a long record change by change, in order, and then stores the record's number and the start number.
/// `before_step` is called with the byte length of each step of [`STEP_CHANGES`] changes. The record must be decodable
/// and durable in the journal, because after a crash the next start applies it again.
///
/// While sled applies a batch it reuses no space, and it applies the changes in random order. As one batch, a long
/// record would make sled's file grow by several times the record's length.
pub(crate) fn apply_long(
    db: &sled::Db,
    (number, start): (u64, u64),
    body: &[u8],
    mut before_step: impl FnMut(u64) -> io::Result<()>,
) -> sled::Result<()> {
    let changes: Vec<_> = journal::changes(body).map(|change| change.expect("the caller has read it")).collect();
    for step in changes.chunks(STEP_CHANGES) {
        before_step(step.iter().map(|(_, value)| value.map_or(0, <[u8]>::len) as u64).sum())?;
        for &(key, value) in step {
            match value {
                Some(value) => db.insert(key, value)?,
                None => db.remove(key)?,
            };
        }
    }
    db.insert(keys::HELD_KEY, keys::encode_held(number, start)).map(drop)
}

/// Changes that are about to be applied to sled. Only the last change of a key is kept, which saves work because every
/// record changes the same few keys of its group.
#[derive(Default)]
pub(crate) struct Batch {
    batch: sled::Batch,
    bytes: usize,
    last: Option<u64>,
}

impl Batch {
    /// Adds the changes of a record; `None` if they cannot be read.
    pub(crate) fn push(&mut self, number: u64, body: &[u8]) -> Option<()> {
        for change in journal::changes(body) {
            match change? {
                (key, Some(value)) => self.batch.insert(key, value),
                (key, None) => self.batch.remove(key),
            }
        }
        self.bytes += body.len();
        self.last = Some(number);
        Some(())
    }

    /// The total length of the records in the batch.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Applies the batch atomically, and stores the number of its last record and the start number `start` with it.
    /// Does nothing if the batch is empty.
    pub(crate) fn apply(&mut self, db: &sled::Db, start: u64) -> sled::Result<()> {
        let Self { mut batch, last: Some(last), .. } = std::mem::take(self) else { return Ok(()) };
        batch.insert(keys::HELD_KEY, keys::encode_held(last, start));
        db.apply_batch(batch)
    }
}

enum Job {
    Apply(UnappliedRecords),
    Sync,
    Copy(CopyRequest),
}

#[derive(Default)]
struct JobQueue {
    /// The queue. The first job is the one in progress.
    jobs: VecDeque<Job>,
    /// The cost of all queued batches except a large one.
    cost_bytes: usize,
    is_syncing: bool,
    is_closing: bool,
    failed: Option<(io::ErrorKind, String)>,
}

#[derive(Default)]
struct Shared {
    state: Mutex<JobQueue>,
    /// Wakes the thread when there is a job.
    work: Condvar,
    /// Wakes the waiting callers when a job is done.
    done: Condvar,
    /// True while the queue has a large batch; there is at most one. Changed only under the lock of `state`.
    has_large: Arc<AtomicBool>,
    /// Set at each sign that another program has truncated sled's file. The watchdog clears it.
    may_sled_be_truncated: Arc<AtomicBool>,
    timers: Arc<StallTimers>,
}

impl Shared {
    /// Whether the queue is too full to accept a batch of this cost now.
    fn is_full(&self, state: &JobQueue, cost_bytes: usize) -> bool {
        let has_large = self.has_large.load(Ordering::Relaxed);
        match is_large(cost_bytes) {
            true => has_large || state.cost_bytes >= QUEUED_COST_BYTES_MAX,
            false if has_large => state.cost_bytes >= QUEUED_BESIDE_LARGE_COST_BYTES_MAX,
            false => state.cost_bytes >= QUEUED_COST_BYTES_MAX,
        }
    }
}

/// Whether sled needs so long for a batch that other batches should not wait for it.
const fn is_large(cost_bytes: usize) -> bool {
    cost_bytes >= LARGE_COST_BYTES
}

/// A handle of the thread. Dropping it ends the thread.
pub(crate) struct SledThread {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

impl SledThread {
    /// Starts the thread. `file` is sled's file. `start` is the start number (how often the directory was opened), for
    /// [`UnappliedRecords::apply`].
    pub(crate) fn start(
        db: sled::Db,
        file: File,
        start: u64,
        reserve: Arc<Reserve>,
        timers: Arc<StallTimers>,
    ) -> io::Result<Self> {
        let mut handle = Self { shared: Arc::new(Shared { timers, ..Shared::default() }), thread: None };
        handle.restart(db, file, start, reserve)?;
        Ok(handle)
    }

    /// Starts the thread again after [`Self::stop`], and forgets its error.
    pub(crate) fn restart(&mut self, db: sled::Db, file: File, start: u64, reserve: Arc<Reserve>) -> io::Result<()> {
        *self.shared.state.lock() = JobQueue::default();
        let shared = Arc::clone(&self.shared);
        self.thread = Some(crate::store::spawn("sled", move || run(&shared, &db, &file, start, &reserve))?);
        Ok(())
    }

    /// Ends the thread after the queued jobs.
    pub(crate) fn stop(&mut self) {
        self.shared.state.lock().is_closing = true;
        self.shared.work.notify_one();
        if self.thread.take().is_some_and(|thread| thread.join().is_err()) {
            tracing::error!("the thread that writes to sled panicked");
        }
    }

    /// Queues records. Waits while the queue is full.
    pub(crate) fn apply(&self, records: UnappliedRecords) -> io::Result<()> {
        let mut state = self.shared.state.lock();
        let cost_bytes = records.cost_bytes();
        while self.shared.is_full(&state, cost_bytes) {
            self.shared.done.wait(&mut state);
        }
        if is_large(cost_bytes) {
            self.shared.has_large.store(true, Ordering::Relaxed);
        } else {
            state.cost_bytes += cost_bytes;
        }
        self.submit(&mut state, Job::Apply(records));
        result(&state)
    }

    /// Requests a sync of everything that was queued before. The previous sync must be done.
    pub(crate) fn sync(&self) {
        let mut state = self.shared.state.lock();
        assert!(!state.is_syncing, "one sync at a time");
        state.is_syncing = true;
        self.submit(&mut state, Job::Sync);
    }

    pub(crate) fn copy(&self, request: CopyRequest) {
        self.submit(&mut self.shared.state.lock(), Job::Copy(request));
    }

    fn submit(&self, state: &mut JobQueue, job: Job) {
        state.jobs.push_back(job);
        if state.jobs.len() == 1 {
            self.shared.work.notify_one();
        }
    }

    /// Whether so much is queued that background work should wait.
    pub(crate) fn is_behind(&self) -> bool {
        self.shared.has_large.load(Ordering::Relaxed) || self.shared.state.lock().cost_bytes >= BEHIND_COST_BYTES
    }

    /// A flag that is true while a large batch is queued or being applied.
    pub(crate) fn has_large(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.shared.has_large)
    }

    /// A flag that this thread sets if another program seems to have truncated sled's file.
    pub(crate) fn may_sled_be_truncated(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.shared.may_sled_be_truncated)
    }

    /// Whether a requested sync is still running.
    pub(crate) fn is_syncing(&self) -> bool {
        self.shared.state.lock().is_syncing
    }

    /// Returns the sled thread's first error, if it has had one. After an error sled is not written any more.
    pub(crate) fn check(&self) -> io::Result<()> {
        result(&self.shared.state.lock())
    }

    /// Waits until the requested sync is done.
    pub(crate) fn wait_for_sync(&self) -> io::Result<()> {
        self.wait_while(|state| state.is_syncing)
    }

    /// Waits until the queue is empty.
    pub(crate) fn wait_until_idle(&self) -> io::Result<()> {
        self.wait_while(|state| !state.jobs.is_empty())
    }

    fn wait_while(&self, is_early: impl Fn(&JobQueue) -> bool) -> io::Result<()> {
        let mut state = self.shared.state.lock();
        while is_early(&state) {
            self.shared.done.wait(&mut state);
        }
        result(&state)
    }
}

impl Drop for SledThread {
    fn drop(&mut self) {
        self.stop();
    }
}

fn result(state: &JobQueue) -> io::Result<()> {
    match &state.failed {
        Some((kind, why)) => Err(io::Error::new(*kind, why.clone())),
        None => Ok(()),
    }
}

fn run(shared: &Shared, db: &sled::Db, file: &File, start: u64, reserve: &Reserve) {
    let mut state = shared.state.lock();
    let mut idle_count = 0;
    let mut truncation = TruncationWatch::new(now());
    let look = |truncation: &mut TruncationWatch| {
        // A trial also reports a file that cannot be read.
        if truncation.has_sign(file, now()).unwrap_or(true) {
            shared.may_sled_be_truncated.store(true, Ordering::Relaxed);
        }
    };
    loop {
        let is_closing = state.is_closing;
        let job = match state.jobs.front_mut() {
            // The job stays in the queue until it is done.
            Some(Job::Apply(records)) => Job::Apply(std::mem::take(records)),
            Some(Job::Sync) => Job::Sync,
            Some(Job::Copy(request)) => Job::Copy(request.clone()),
            None if is_closing => return,
            None => {
                let pause = if idle_count < REFILLS_SOON { REFILL_SOON_AFTER } else { REFILL_AFTER };
                if shared.work.wait_for(&mut state, pause).timed_out() {
                    idle_count = idle_count.saturating_add(1);
                    MutexGuard::unlocked(&mut state, || {
                        look(&mut truncation);
                        reserve.refill();
                    });
                }
                continue;
            }
        };
        idle_count = 0;
        let has_failed = state.failed.is_some();
        drop(state);
        let (cost_bytes, is_sync) = match &job {
            Job::Apply(records) => (records.cost_bytes(), false),
            Job::Sync => (0, true),
            Job::Copy(_) => (0, false),
        };
        look(&mut truncation);
        // After a failure no job is retried and no later job runs, because after a failed sync the kernel may have
        // dropped the pages and report success the next time.
        let done = match job {
            _ if has_failed => Ok(()),
            // A copy takes as long as the file needs.
            Job::Copy(_) => work(job, db, file, start, reserve),
            _ => shared.timers.sled.time(cost_bytes as u64, || work(job, db, file, start, reserve)),
        };
        truncation.record_job(cost_bytes, now());
        state = shared.state.lock();
        if let Err(error) = done {
            state.failed.get_or_insert_with(|| (error.kind(), error.to_string()));
        }
        state.jobs.pop_front();
        if is_large(cost_bytes) {
            shared.has_large.store(false, Ordering::Relaxed);
        } else {
            state.cost_bytes -= cost_bytes;
        }
        state.is_syncing &= !is_sync;
        shared.done.notify_all();
    }
}

fn work(job: Job, db: &sled::Db, file: &File, start: u64, reserve: &Reserve) -> io::Result<()> {
    match job {
        Job::Apply(records) => records.apply(db, start, reserve),
        Job::Sync => {
            db.flush()?;
            // Sync the file too. sled's flush calls only sync_file_range, which writes no metadata of the file and does
            // not flush the drive's cache.
            file.sync_data()?;
            reserve.create_spare();
            Ok(())
        }
        Job::Copy(request) => {
            db.flush()?;
            let _gone = request.answer.send(trial::copy(db, &request.raft));
            Ok(())
        }
    }
}

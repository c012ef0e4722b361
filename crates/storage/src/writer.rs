//! The writer of the log: writes queued changes as one journal record, and syncs once. `log_thread.rs` says who runs it.
//!
//! The `marks` file records each group's last durable entry and vote. One round has these steps:
//!
//! 1. If a log is truncated, lower its last durable entry in `marks`.
//! 2. Write the record to the journal, and sync the journal.
//! 3. If there is a vote, update `marks`.
//! 4. Acknowledge the changes.
//! 5. Pass the records to sled.
//!
//! So after a crash at any point the store holds at least what `marks` records, and everything acknowledged is durable.

pub(crate) mod log_thread;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use raft::{Done, Durability, GroupId, LogChange};
use tokio::sync::watch;

use crate::damage::KnownDamage;
use crate::disk::Disk;
use crate::files_thread::FilesThread;
use crate::group::{GroupState, Plan};
use crate::journal::{Record, Samples};
use crate::keys::{self, KeyKind};
use crate::marks::{GROUPS_MAX, Marks};
use crate::queue::{Queue, ROUND_CHANGES_MAX, Work};
use crate::scan::ScannedGroup;
use crate::watchdog::{DiskHealth, Watchdog};
use crate::{files, relocation, snapshot};

/// The longest delay for updating the `marks` file after a sync, and for writing a commit index that no other record
/// has carried.
const LAZY: Duration = Duration::from_millis(100);

/// The interval of `appendfsync everysec`.
const SECOND: Duration = Duration::from_secs(1);

/// How many keys of purged entries are removed in one step. Under load, a step runs every `SWEEP_EVERY`. While sled is
/// behind, as many keys are removed as are written: more would delay writes, fewer would let the files grow.
const SWEEP_KEYS: usize = 128;
const SWEEP_EVERY: Duration = Duration::from_millis(5);

/// The state that the log thread shares with the store's handles.
pub(crate) struct Shared {
    /// The changes to make.
    pub(crate) queue: Queue,
    /// The state of each group after all work that was taken from the queue.
    pub(crate) groups: Mutex<BTreeMap<GroupId, ScannedGroup>>,
    /// When appends are acknowledged, by group; `Always` for groups that are not listed.
    pub(crate) durability: Mutex<BTreeMap<GroupId, Durability>>,
    /// Whether the directory may get a format that earlier releases cannot read.
    pub(crate) may_upgrade: AtomicBool,
    /// Counts the changes that remove entries or move their payloads. It grows BEFORE such a change takes effect, so a
    /// read during which it stays the same has seen a stable log.
    pub(crate) invalidations: AtomicU64,
    pub(crate) health: DiskHealth,
    pub(crate) samples: Arc<Samples>,
    /// Whether sled's file has shown a sign of a truncation (truncation.rs) since the watchdog's last check.
    pub(crate) may_sled_be_truncated: Arc<AtomicBool>,
    pub(crate) watchdog: OnceLock<Watchdog>,
    pub(crate) damage: KnownDamage,
    /// Gets the duration of each round that syncs.
    pub(crate) on_sync: OnceLock<Box<dyn Fn(Duration) + Send + Sync>>,
    /// The fatal error after which nothing is written any more, as a message for the operator.
    pub(crate) failure: watch::Sender<Option<String>>,
}

impl Shared {
    fn record_sync(&self, began: Instant) {
        if let Some(record) = self.on_sync.get() {
            record(now() - began);
        }
    }

    /// Records that any entry of any group may be damaged. Each group then replaces its log by a snapshot.
    pub(crate) fn record_damaged_logs(&self, error: &io::Error) {
        tracing::error!("{error}. Snapshots now replace the logs");
        let last = |(group, state): (&GroupId, &Result<GroupState, _>)| {
            Some((*group, state.as_ref().ok()?.range().next_back()?))
        };
        // Release this lock FIRST: a reader of the damage takes the two locks in the other order.
        let ends: Vec<_> = self.groups.lock().iter().filter_map(last).collect();
        ends.into_iter().for_each(|(group, index)| self.damage.record_log(group, index, error));
    }
}

/// Everything that a write to the log changes.
pub(crate) struct Writer {
    pub(crate) shared: Arc<Shared>,
    pub(crate) disk: Disk,
    pub(crate) marks: Marks,
    pub(crate) snapshots: PathBuf,
    pub(crate) files: FilesThread,
    /// The first failure. Nothing is written after it, and every change fails with it.
    pub(crate) failed: Option<(io::ErrorKind, String)>,
    plan: Plan,
    /// A round whose record is planned, and which only the log thread may finish, because it may wait for free space.
    postponed: Option<Round>,
    /// Groups with changes that were written and not yet synced.
    unsynced: BTreeSet<GroupId>,
    /// Groups whose commit index was not written yet.
    pending_commit_indexes: BTreeSet<GroupId>,
    /// When the next sync of `appendfsync everysec` is due.
    sync_due: Option<Instant>,
    /// When the oldest deferred write became pending. Commit indexes are deferred, and so is the update of the `marks`
    /// file after a sync.
    lazy_since: Option<Instant>,
    marks_stale: bool,
    swept: Instant,
    /// How many keys were written since the last removal of purged keys.
    written: usize,
}

/// Which thread runs a round.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Thread {
    Log,
    /// The thread of an append. It has clients, so it must not wait for free space.
    Inline,
}

/// What the log thread must still do for the batch of changes that it has taken from the queue.
#[derive(Default)]
struct Round {
    answers: Vec<(Done, io::Result<()>)>,
    barriers: Vec<tokio::sync::oneshot::Sender<io::Result<()>>>,
    needs_sync: bool,
    has_vote: bool,
    /// The groups that no longer need their entries before an index, once the record is synced.
    purges: Vec<(GroupId, u64)>,
    /// True if the `marks` file must be written before the journal record. Either the file claims entries that are
    /// about to be truncated, or its flags about possibly lost entries have changed.
    marks_first: bool,
}

impl Writer {
    pub(crate) fn new(shared: Arc<Shared>, disk: Disk, marks: Marks, snapshots: PathBuf, files: FilesThread) -> Self {
        Self {
            shared,
            disk,
            marks,
            snapshots,
            files,
            failed: None,
            plan: Plan::new(),
            postponed: None,
            unsynced: BTreeSet::new(),
            pending_commit_indexes: BTreeSet::new(),
            sync_due: None,
            lazy_since: None,
            marks_stale: false,
            swept: now(),
            written: 0,
        }
    }

    /// Syncs everything, and records the clean shutdown in the `marks` file.
    pub(crate) fn close(mut self) {
        if self.failed.is_some() {
            return;
        }
        let closed = self.flush_lazy(true).and_then(|()| self.disk.close()).and_then(|()| {
            self.marks.stopped = true;
            self.write_marks()
        });
        if let Err(error) = closed {
            tracing::error!(%error, "the log could not be shut down cleanly");
        }
    }

    /// How long the thread may sleep while the queue is empty.
    pub(crate) fn timeout(&self) -> Option<Duration> {
        if self.failed.is_some() {
            return None;
        }
        if self.has_unswept_keys() || self.disk.relocation().is_some() {
            return Some(if self.disk.is_behind() { SWEEP_EVERY } else { Duration::ZERO });
        }
        let due = [self.lazy_since.map(|since| since + LAZY), self.sync_due, self.disk.tidy_due()];
        let due = due.into_iter().flatten().min();
        // Sleep for at most `LAZY`, because queued commit indexes and snapshot records do not wake the thread.
        due.map(|due| due.saturating_duration_since(now()).min(LAZY))
    }

    /// Whether the next call of [`Self::round`] finishes an earlier round. It takes no new work then.
    pub(crate) const fn has_postponed_round(&self) -> bool {
        self.postponed.is_some()
    }

    /// Does the work, and returns the function that acknowledges it.
    pub(crate) fn round(&mut self, work: Vec<Work>, thread: Thread) -> impl FnOnce() + use<> {
        assert!(work.is_empty() || !self.has_postponed_round());
        let idle = work.is_empty() && !self.has_postponed_round();
        let mut round = self.postponed.take().unwrap_or_default();
        for work in work {
            self.take(work, &mut round);
        }
        let result = match &self.failed {
            Some((kind, why)) => Err(io::Error::new(*kind, why.clone())),
            None if idle => Ok(()),
            None if thread == Thread::Log => self.commit(&mut round),
            None => {
                self.try_commit(&round).map(|is_done| self.postponed = (!is_done).then(|| std::mem::take(&mut round)))
            }
        };
        if let Err(error) = &result {
            self.fail(error);
        }
        move || {
            for (done, answer) in round.answers {
                done(answer.and_then(|()| clone_result(&result)));
            }
            for barrier in round.barriers {
                // The caller may have dropped the receiver.
                let _gone = barrier.send(clone_result(&result));
            }
        }
    }

    /// Adds one item from the queue to the current round.
    fn take(&mut self, work: Work, round: &mut Round) {
        match work {
            Work::Change(group, change, done) => {
                let answer = match self.damage(group).filter(|_| change != LogChange::Forget) {
                    // One damaged group is not a failure of the store; the other groups continue.
                    Some(why) => Err(io::Error::new(io::ErrorKind::InvalidData, why)),
                    None if self.failed.is_some() => Ok(()),
                    None => self.plan_change(group, change, round).inspect_err(|error| self.fail(error)),
                };
                round.answers.push((done, answer));
            }
            Work::Snapshot(group, last) => {
                if let Ok(state) = self.shared.groups.lock().entry(group).or_insert_with(|| Ok(GroupState::default())) {
                    state.set_snapshot(group, last, &mut self.plan);
                }
            }
            // Opening a file again would fail, and end the node.
            Work::Refresh | Work::CheckSegments | Work::RepairJournal
                if self.shared.watchdog.get().is_some_and(Watchdog::cannot_reopen) => {}
            Work::Refresh => {
                round.marks_first = true;
                self.disk.request_turn();
            }
            Work::CheckSegments => {
                if let Some(damage) = self.disk.replace_lost_segments() {
                    self.shared.record_damaged_logs(&damage.into());
                    self.take(Work::RepairJournal, round);
                }
            }
            Work::RepairJournal if self.failed.is_some() => {}
            Work::RepairJournal => self.disk.abandon_records().unwrap_or_else(|error| self.fail(&error)),
            Work::CheckSled if self.failed.is_some() => {}
            Work::CheckSled => self.disk.check_sled().unwrap_or_else(|error| self.fail(&error)),
            Work::CopySled(request) => self.disk.copy_sled(request),
            Work::Barrier(barrier) => round.barriers.push(barrier),
        }
    }

    /// Describes why a Raft group's log is damaged; `None` if it is not.
    fn damage(&self, group: GroupId) -> Option<String> {
        self.shared.groups.lock().get(&group).and_then(|state| state.as_ref().err().cloned())
    }

    fn plan_change(&mut self, group: GroupId, change: LogChange, round: &mut Round) -> io::Result<()> {
        if matches!(change, LogChange::Truncate { .. } | LogChange::Purge(_) | LogChange::Forget) {
            self.shared.invalidations.fetch_add(1, Ordering::SeqCst);
        }
        if change == LogChange::Forget {
            return self.forget(group, round);
        }
        if matches!(&change, LogChange::Append(entries) if entries.iter().any(keys::is_worth_a_pointer)) {
            self.plan.uses_pointers = self.disk.allow_pointers(self.shared.may_upgrade.load(Ordering::Relaxed))?;
        }
        let durability = self.shared.durability.lock().get(&group).copied().unwrap_or_default();
        let mut groups = self.shared.groups.lock();
        if groups.len() >= GROUPS_MAX && !groups.contains_key(&group) {
            let why = format!("a node holds at most {GROUPS_MAX} groups");
            return Err(io::Error::new(io::ErrorKind::InvalidInput, why));
        }
        let Ok(state) = groups.entry(group).or_insert_with(|| Ok(GroupState::default())) else {
            unreachable!("changes of damaged groups are refused before");
        };
        let mut needs_sync = true;
        match change {
            LogChange::Append(entries) => {
                state.append(group, &entries, &mut self.plan)?;
                needs_sync = durability == Durability::Always;
                if !needs_sync {
                    // Write the `marks` file BEFORE an unsynced append is first acknowledged, because after a reboot
                    // the file must show that entries may be missing.
                    round.marks_first |= self.marks.relax(group);
                }
            }
            LogChange::Vote(vote) => {
                state.set_vote(group, vote, &mut self.plan)?;
                (round.has_vote, needs_sync) = (true, true);
            }
            LogChange::Committed(id) => {
                state.set_committed(id);
                self.pending_commit_indexes.insert(group);
                self.lazy_since.get_or_insert_with(now);
                return Ok(());
            }
            LogChange::Sync => (),
            LogChange::MarkComplete => {
                state.may_be_truncated = false;
                round.marks_first |= self.marks.mark_complete(group);
            }
            LogChange::Quarantine => {
                state.may_be_truncated = true;
                round.marks_first |= self.marks.quarantine(group);
            }
            LogChange::Truncate { keep } => {
                state.truncate(group, keep, &mut self.plan);
                round.marks_first |= lower_mark(&mut self.marks, group, state);
            }
            LogChange::Purge(id) => {
                state.purge(group, id, &mut self.plan);
                // Only a synced purge lets the journal overwrite payloads.
                needs_sync = self.disk.has_pointers();
                round.purges.extend(needs_sync.then_some((group, id.index + 1)));
            }
            LogChange::Forget => unreachable!("handled above"),
        }
        self.unsynced.insert(group);
        round.needs_sync |= needs_sync;
        if durability == Durability::EverySecond && self.sync_due.is_none() {
            self.sync_due = Some(now() + SECOND);
        }
        Ok(())
    }

    /// Removes all keys of a group. It searches by prefix, so that it also works for a damaged group.
    fn forget(&mut self, group: GroupId, round: &mut Round) -> io::Result<()> {
        // Apply all pending changes to sled first, so that the prefix scan finds their keys too.
        self.commit(round)?;
        let keys = self.disk.keys_with_prefix(&keys::group_key(KeyKind::Entry, group))?;
        self.shared.groups.lock().remove(&group);
        self.shared.damage.forget(group);
        self.pending_commit_indexes.remove(&group);
        self.unsynced.remove(&group);
        for key in keys {
            self.plan.remove(&key);
        }
        for kind in KeyKind::PER_GROUP {
            self.plan.remove(&keys::group_key(kind, group));
        }
        round.marks_first |= self.marks.groups.remove(&group).is_some();
        round.needs_sync = true;
        round.purges.push((group, u64::MAX));
        self.commit(round)?;
        snapshot::remove_all(&self.snapshots, group, &self.files)
    }

    /// Writes the planned record, and syncs it if a change in it needs that.
    fn commit(&mut self, round: &mut Round) -> io::Result<()> {
        if std::mem::take(&mut round.marks_first) {
            self.write_marks()?;
        }
        let began = now();
        self.write_plan()?;
        if std::mem::take(&mut round.needs_sync) {
            self.sync()?;
            self.shared.record_sync(began);
        }
        for (group, end) in round.purges.drain(..) {
            self.disk.release(None, group, end);
        }
        // Readers read from sled, so apply the journal's records to it before the barriers complete.
        if !round.barriers.is_empty() {
            self.disk.make_readable()?;
        }
        if std::mem::take(&mut round.has_vote) {
            self.write_marks()?;
        }
        Ok(())
    }

    /// Like [`Self::commit`], for a round of appends. Returns false instead of waiting for free space.
    fn try_commit(&mut self, round: &Round) -> io::Result<bool> {
        if round.marks_first {
            return Ok(false);
        }
        let began = now();
        if let Some(record) = self.take_record()
            && let Some(unwritten) = self.disk.try_write(record)?
        {
            self.plan.put_back(unwritten);
            return Ok(false);
        }
        if round.needs_sync {
            match self.sync_with(Disk::try_sync) {
                Err(error) if files::lacks_space(&error) => return Ok(false),
                synced => synced.map(|()| self.shared.record_sync(began))?,
            }
        }
        Ok(true)
    }

    /// Writes the planned changes, together with the commit indexes that waited for a record.
    fn write_plan(&mut self) -> io::Result<()> {
        self.take_record().map_or(Ok(()), |record| self.disk.write(record))
    }

    fn take_record(&mut self) -> Option<Record> {
        if self.plan.is_empty() {
            return None;
        }
        self.plan_committed();
        let record = self.plan.take();
        // Cap what one large entry adds to `written`, because its keys are later removed all at once too.
        self.written += record.insertion_count().min(ROUND_CHANGES_MAX);
        Some(record)
    }

    fn plan_committed(&mut self) {
        let mut groups = self.shared.groups.lock();
        for group in std::mem::take(&mut self.pending_commit_indexes) {
            if let Some(Ok(state)) = groups.get_mut(&group) {
                state.write_committed(group, &mut self.plan);
            }
        }
    }

    fn sync(&mut self) -> io::Result<()> {
        self.sync_with(Disk::sync)
    }

    fn sync_with(&mut self, sync: fn(&mut Disk) -> io::Result<()>) -> io::Result<()> {
        sync(&mut self.disk)?;
        self.sync_due = None;
        let durability = self.shared.durability.lock();
        let mut groups = self.shared.groups.lock();
        for group in std::mem::take(&mut self.unsynced) {
            if let Some(Ok(state)) = groups.get_mut(&group) {
                let is_relaxed = durability.get(&group).is_some_and(|durability| *durability != Durability::Always);
                let mark = state.mark();
                state.synced = mark.durable;
                self.marks.synced(group, mark, is_relaxed);
                self.marks_stale = true;
                self.lazy_since.get_or_insert_with(now);
            }
        }
        Ok(())
    }

    fn write_marks(&mut self) -> io::Result<()> {
        self.marks_stale = false;
        self.disk.reserve().retry(|| Ok(self.disk.timers().writes.time(0, || self.marks.write())?))
    }

    /// Does the background work: removes purged keys, frees segments of the journal, writes the `marks` file and commit
    /// indexes, runs the sync of `appendfsync everysec`, and passes records to sled.
    pub(crate) fn idle_work(&mut self) {
        if self.failed.is_some() {
            return;
        }
        let mut work = || {
            self.sweep()?;
            self.relocate()?;
            self.flush_lazy(false)?;
            let at = now();
            self.disk.tidy(at)?;
            if let Some(removed) = self.disk.trim(at) {
                self.files.run_later(move || drop(removed));
            }
            Ok(())
        };
        if let Err(error) = work() {
            self.fail(&error);
        }
    }

    /// Moves some payloads out of a mostly unused segment of the journal, so that the segment can be reused.
    fn relocate(&mut self) -> io::Result<()> {
        let Some(mut work) = self.disk.relocation().filter(|_| !self.disk.is_behind()) else { return Ok(()) };
        let first =
            self.shared.groups.lock().get(&work.group).and_then(|state| Some(state.as_ref().ok()?.range().start));
        let Some(first) = first else {
            self.disk.give_up_relocation(work.segment);
            return Ok(());
        };
        work.indexes.start = first.clamp(work.indexes.start, work.indexes.end);
        self.plan.uses_pointers = self.disk.has_space_for(0) && self.disk.allow_pointers(false)?;
        if !self.plan.uses_pointers {
            self.disk.postpone_relocation();
            return Ok(());
        }
        self.disk.make_readable()?;
        let (entries, end) = match relocation::next_step(&self.disk.tree(), self.disk.journal_dir(), &work) {
            Ok(step) => step,
            // The group may never need these entries. If it does, that read reports the damage.
            Err(error) => {
                tracing::error!(%error, "a part of the log cannot be read");
                self.disk.give_up_relocation(work.segment);
                return Ok(());
            }
        };
        // A relocation must not make the log wait for space.
        if !self.disk.has_space_for(entries.iter().map(|entry| entry.bytes.len() as u64).sum()) {
            self.disk.postpone_relocation();
            return Ok(());
        }
        self.shared.invalidations.fetch_add(1, Ordering::SeqCst);
        for entry in &entries {
            self.plan.insert_entry(work.group, entry);
        }
        self.write_plan()?;
        self.sync()?;
        self.disk.release(Some(work.segment), work.group, end);
        Ok(())
    }

    /// Removes some keys of purged entries. An earlier record has already hidden these entries from readers.
    fn sweep(&mut self) -> io::Result<()> {
        for _ in 0..self.sweeps_due() {
            let mut groups = self.shared.groups.lock();
            let left = groups.iter_mut().find_map(|(group, state)| {
                state.as_mut().ok().filter(|state| state.has_unswept_keys()).map(|state| (*group, state))
            });
            let Some((group, state)) = left else { break };
            state.sweep(group, SWEEP_KEYS, &mut self.plan);
            drop(groups);
            self.write_plan()?;
            // Pass the removals to sled after each step, so that sled gets several small batches. Even a small batch
            // takes sled milliseconds.
            self.disk.tidy(now())?;
        }
        Ok(())
    }

    /// Computes how many steps of [`SWEEP_KEYS`] purged keys to remove now.
    fn sweeps_due(&mut self) -> usize {
        if !self.has_unswept_keys() {
            self.written = 0;
            return 0;
        }
        if self.disk.has_large().load(Ordering::Relaxed) {
            // Remove nothing while sled applies a large batch. The removals would wait for that batch, and new writes
            // would wait behind the removals.
            return 0;
        }
        if self.disk.is_behind() {
            let due = self.written / SWEEP_KEYS;
            self.written %= SWEEP_KEYS;
            return due;
        }
        let at = now();
        if at.duration_since(self.swept) < SWEEP_EVERY && self.shared.queue.is_busy() {
            return 0;
        }
        (self.swept, self.written) = (at, 0);
        1
    }

    fn has_unswept_keys(&self) -> bool {
        self.shared.groups.lock().values().any(|state| state.as_ref().is_ok_and(GroupState::has_unswept_keys))
    }

    /// Writes the pending commit indexes and the `marks` file if they have waited for [`LAZY`], or if `everything` is
    /// set.
    fn flush_lazy(&mut self, everything: bool) -> io::Result<()> {
        let (at, due) = match (everything, self.lazy_since, self.sync_due) {
            (false, None, None) => return Ok(()),
            _ => (now(), self.lazy_since),
        };
        let lazy = everything || due.is_some_and(|since| at.duration_since(since) >= LAZY);
        if lazy {
            self.plan_committed();
            self.write_plan()?;
        }
        if self.sync_due.is_some_and(|due| due <= at) || everything {
            self.sync()?;
        }
        if lazy {
            self.lazy_since = None;
            if self.marks_stale {
                self.write_marks()?;
            }
        }
        Ok(())
    }

    /// Records the first failure.
    fn fail(&mut self, error: &io::Error) {
        if self.failed.is_none() {
            tracing::error!(%error, "the log failed: nothing more is written");
            self.failed = Some((error.kind(), error.to_string()));
            let why = format!(
                "the log in {} cannot be written: {error}; free space on its disk or repair the disk, then restart",
                self.disk.path().display()
            );
            // Publish the reason BEFORE the changes fail, so that a caller that gets the error can read it here.
            self.shared.failure.send_replace(Some(why));
        }
    }
}

/// Lowers a group's last durable entry in the `marks` file's in-memory state to the last entry that remains after a
/// truncation. Returns whether the value changed.
fn lower_mark(marks: &mut Marks, group: GroupId, state: &GroupState) -> bool {
    let Some(mark) = marks.groups.get_mut(&group) else { return false };
    let stays = state.mark().durable;
    let lowers = mark.durable.is_some_and(|durable| stays.is_none_or(|stays| stays.index < durable.index));
    if lowers {
        mark.durable = stays;
    }
    lowers
}

pub(crate) fn clone_result(result: &io::Result<()>) -> io::Result<()> {
    result.as_ref().copied().map_err(|error| io::Error::new(error.kind(), error.to_string()))
}

#[expect(clippy::disallowed_methods, reason = "the log thread's own timers; production only, `sim` has another store")]
pub(crate) fn now() -> Instant {
    Instant::now()
}

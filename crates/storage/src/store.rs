//! The store's handle, which implements [`raft::LogStore`] with the log thread and the files thread.

mod lost_files;
mod verifier;

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use lost_files::FileWatch;
use parking_lot::Mutex;
use raft::{
    Damage, DiskFault, Done, Durability, GroupId, GroupLog, LogChange, LogId, LogStore, OnIndexVerdict, SnapshotMeta,
    StoredEntry,
};
use tokio::sync::{oneshot, watch};
use verifier::SledVerifier;

use crate::damage::KnownDamage;
use crate::disk::TreeReader;
use crate::files_thread::FilesThread;
use crate::group::GroupState;
use crate::identity::Identity;
use crate::notes::Notes;
use crate::opening::{DirectoryComponents, DirectoryLock};
use crate::queue::{Queue, Work};
use crate::reserve::{FreeSpace, Reserve};
use crate::watchdog::{self, DiskHealth, Repair, Watchdog};
use crate::writer::log_thread::LogThread;
use crate::writer::{Shared, Writer};
use crate::{Error, files, scan, snapshot};

/// How often a read is repeated because the log changed meanwhile. Each repetition needs another purge, truncation or
/// relocation that hits the entries while they are read.
const READ_RETRIES_MAX: usize = 1000;

/// How to open a data directory.
#[derive(Clone, Debug)]
pub struct Options {
    /// The data directory. It is created if it does not exist.
    pub dir: PathBuf,
    /// How much of the log sled may cache in memory, in bytes; its write buffers need more memory. `raft` keeps the
    /// newest entries itself, so only followers that lag far behind need this cache.
    pub cache_bytes: u64,
    /// The size of each segment of the journal, in bytes. A larger write is still accepted.
    pub journal_bytes: u64,
    /// Only for tests of durability: data is passed to the operating system only when its sync is due, and each sync is
    /// delayed by this time. So kill -9 destroys everything that was not synced, as a power cut would, and a test
    /// notices an acknowledgement that came too early.
    pub withhold: Option<Duration>,
}

impl Options {
    /// Creates the default options, which production uses.
    pub fn new(dir: impl Into<PathBuf>) -> Self {
        Self { dir: dir.into(), cache_bytes: 4 << 20, journal_bytes: 8 << 20, withhold: None }
    }
}

/// An open data directory.
pub struct Opened {
    /// The id of this node.
    pub identity: Identity,
    /// The logs and snapshots.
    pub store: Store,
    /// True if the directory was empty, so the node id was generated just now.
    pub is_new: bool,
}

/// The logs and snapshots of all groups of one node. Cheap to clone. Dropping the last clone closes the store, as
/// [`Store::close`] does.
#[derive(Clone)]
pub struct Store(Arc<Inner>);

struct Inner {
    shared: Arc<Shared>,
    log: Arc<LogThread>,
    identity: Identity,
    tree: TreeReader,
    raft: PathBuf,
    journal: PathBuf,
    snapshots: PathBuf,
    files: FilesThread,
    /// True while sled applies a large batch.
    has_large: Arc<AtomicBool>,
    reserve: Arc<Reserve>,
    log_thread: Mutex<Option<JoinHandle<()>>>,
    verifier: Arc<SledVerifier>,
    notes: Notes,
}

impl Store {
    /// Starts the log thread and the files thread.
    pub(crate) fn start(lock: DirectoryLock, identity: Identity, parts: DirectoryComponents) -> io::Result<Self> {
        let DirectoryComponents { groups, disk, marks, snapshots } = parts;
        let shared = Arc::new(Shared {
            queue: Queue::new(),
            groups: Mutex::new(groups),
            durability: Mutex::default(),
            may_upgrade: AtomicBool::new(false),
            health: DiskHealth::new(Arc::clone(disk.timers())),
            samples: disk.journal_samples(),
            may_sled_be_truncated: disk.may_sled_be_truncated(),
            watchdog: std::sync::OnceLock::new(),
            damage: KnownDamage::default(),
            on_sync: std::sync::OnceLock::new(),
            invalidations: AtomicU64::new(0),
            failure: watch::Sender::new(None),
        });
        let (tree, raft) = (disk.reader(), disk.path().to_path_buf());
        let (has_large, journal) = (disk.has_large(), disk.journal_dir().to_path_buf());
        let reserve = Arc::clone(disk.reserve());
        let files = FilesThread::start(Arc::clone(&reserve))?;
        let writer = Writer::new(Arc::clone(&shared), disk, marks, snapshots.clone(), files.clone());
        let log = Arc::new(LogThread::new(writer));
        let running = Arc::clone(&log);
        let log_thread = spawn("log", move || {
            running.run();
            // Release the lock LAST: another process may use the directory only after sled's file is closed.
            drop(lock);
        })?;
        let log_thread = Mutex::new(Some(log_thread));
        let verifier = SledVerifier::new(Arc::clone(&shared), raft.clone(), Arc::clone(&reserve));
        let notes = Notes::new(snapshots.parent().expect("it lies in the data directory"), files.clone());
        Ok(Self(Arc::new(Inner {
            notes,
            shared,
            log,
            identity,
            tree,
            raft,
            journal,
            snapshots,
            files,
            has_large,
            reserve,
            log_thread,
            verifier,
        })))
    }

    /// Returns a handle of the file `notes`, in which this node records what other nodes have acknowledged.
    pub fn notes(&self) -> Notes {
        self.0.notes.clone()
    }

    fn dir(&self) -> &Path {
        self.0.snapshots.parent().expect("it lies in the data directory")
    }

    /// Starts the thread that checks the disk and the place of the files until the store closes; see
    /// [`LogStore::fault`]. `repair_others` writes the caller's own files in the directory anew if they are damaged.
    ///
    /// # Errors
    /// If a file cannot be opened, or the thread cannot be started.
    pub fn start_watchdog(&self, repair_others: impl Fn() -> io::Result<()> + Send + Sync + 'static) -> io::Result<()> {
        let dir = self.dir().to_path_buf();
        let repair_place = move || Ok(crate::copies::maybe_repair_location(&dir)?);
        let repairs: Vec<Repair> = vec![Box::new(repair_place), self.0.notes.repairer(), Box::new(repair_others)];
        let watchdog = Watchdog::new(self.dir(), self.0.identity.clone(), repairs)?;
        // The thread must not keep the store open, because it may hang.
        let (is_open, shared) = (Arc::downgrade(&self.0), Arc::clone(&self.0.shared));
        let (mut file_watch, verifier) = (FileWatch::new(self.dir()), Arc::clone(&self.0.verifier));
        let watch = move || {
            let watchdog = shared.watchdog.get_or_init(|| watchdog);
            while is_open.strong_count() > 0 {
                watchdog.check(&shared.health);
                if shared.health.moved_file().is_none() {
                    file_watch.check(&shared, &verifier);
                }
                files::pause(watchdog::CHECK_EVERY);
            }
        };
        spawn("watchdog", watch).map(drop)
    }

    /// Looks for a file that the next start would miss. `None` before [`Self::start_watchdog`].
    pub fn moved_file(&self) -> Option<PathBuf> {
        self.0.shared.watchdog.get()?.moved_file()
    }

    /// Waits until a write or a sync has failed, and returns a text that tells the operator what to do. After a failure
    /// nothing is written, and every change fails with an error.
    pub async fn failure(&self) -> String {
        let mut failure = self.0.shared.failure.subscribe();
        match failure.wait_for(Option::is_some).await {
            Ok(why) => why.clone().unwrap_or_default(),
            // Cannot happen: the sender lives as long as this handle.
            Err(_) => std::future::pending().await,
        }
    }

    /// Passes the duration of each sync that an acknowledgement waits for, with its write, to `record`. Only the first
    /// call has an effect.
    pub fn on_sync(&self, record: impl Fn(Duration) + Send + Sync + 'static) {
        self.0.shared.on_sync.get_or_init(|| Box::new(record));
    }

    /// The free space on the disk, at most half a second or one MiB of log ago. It never waits for the disk. `None` if the
    /// system cannot tell.
    pub fn last_free_space(&self) -> Option<FreeSpace> {
        self.0.reserve.last_free_space()
    }

    /// Measures the free space on the disk.
    ///
    /// # Errors
    /// If the system cannot tell the free space.
    pub fn free_space(&self) -> io::Result<FreeSpace> {
        self.0.reserve.measure()
    }

    /// Shuts down cleanly: makes everything that was queued durable, marks the shutdown as clean, and ends the log
    /// thread. Blocks until then. Later changes are refused.
    pub fn close(&self) {
        self.0.close();
    }

    /// The indexes of a group's entries that can be read.
    fn held_range(&self, group: GroupId) -> Range<u64> {
        let groups = self.0.shared.groups.lock();
        groups.get(&group).and_then(|state| state.as_ref().ok()).map_or(0..0, GroupState::range)
    }

    async fn read_once(&self, group: GroupId, indexes: Range<u64>, max_bytes: usize) -> io::Result<Vec<StoredEntry>> {
        let Range { start: from, end: to } = indexes;
        let (written, wait) = oneshot::channel();
        self.0.shared.queue.push(Work::Barrier(written)).map_err(|_| stopping())?;
        wait.await.map_err(|_| stopping())??;
        let held = match self.0.shared.groups.lock().get(&group) {
            None => 0..0,
            Some(Ok(state)) => state.range(),
            Some(Err(why)) => {
                return Err(Error::damaged(&self.0.raft, format!("group {group}: {why}")).into());
            }
        };
        if from < held.start {
            let why = format!("group {group}: entry {from} is purged, the log begins at {}", held.start);
            return Err(io::Error::new(io::ErrorKind::NotFound, why));
        }
        let to = to.min(held.end);
        if from >= to {
            return Ok(Vec::new());
        }
        let (tree, raft, journal) = (self.0.tree.clone(), self.0.raft.clone(), self.0.journal.clone());
        let read = move || {
            tree.read(|tree| scan::read((tree, &journal), group, from, to, max_bytes)).map_err(|error| {
                match error.kind() {
                    io::ErrorKind::InvalidData => Error::damaged(&raft, error.to_string()).into(),
                    _ => error,
                }
            })
        };
        self.0.files.run(read).await
    }
}

impl Inner {
    fn close(&self) {
        // Close the reserve BEFORE the log thread is joined, because that thread may be waiting for free space.
        self.reserve.close();
        self.shared.queue.close();
        let Some(thread) = self.log_thread.lock().take() else { return };
        // Do not join from the log thread itself, where a completion callback may drop the last handle.
        if thread.thread().id() != std::thread::current().id() && thread.join().is_err() {
            tracing::error!("the log thread panicked");
        }
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.close();
    }
}

/// The newest snapshot that the log of a group knows of.
fn expected_snapshot(shared: &Shared, group: GroupId) -> Option<LogId> {
    shared.groups.lock().get(&group)?.as_ref().ok()?.snapshot
}

pub(crate) fn stopping() -> io::Error {
    io::Error::other("the store is stopping")
}

impl LogStore for Store {
    fn load(&self, group: GroupId) -> io::Result<GroupLog> {
        match self.0.shared.groups.lock().get(&group) {
            None => Ok(GroupLog::default()),
            Some(Ok(state)) => Ok(state.log()),
            Some(Err(why)) => Err(Error::damaged(&self.0.raft, format!("group {group}: {why}")).into()),
        }
    }

    fn submit(&self, group: GroupId, change: LogChange, done: Done) {
        if let Err(Work::Change(_, _, done)) = self.0.log.submit(Work::Change(group, change, done)) {
            done(Err(stopping()));
        }
    }

    fn set_durability(&self, group: GroupId, durability: Durability) {
        self.0.shared.durability.lock().insert(group, durability);
    }

    fn durability(&self, group: GroupId) -> Durability {
        self.0.shared.durability.lock().get(&group).copied().unwrap_or_default()
    }

    fn synced(&self, group: GroupId) -> Option<LogId> {
        self.0.shared.groups.lock().get(&group)?.as_ref().ok()?.synced
    }

    fn allow_newest_format(&self) {
        self.0.shared.may_upgrade.store(true, Ordering::Relaxed);
    }

    fn is_writing_large(&self) -> bool {
        self.0.has_large.load(Ordering::Relaxed)
    }

    fn sync_time(&self) -> Duration {
        self.0.shared.health.sync_time()
    }

    fn fault(&self) -> Option<DiskFault> {
        self.0.shared.health.fault(self.0.reserve.is_full())
    }

    fn damage(&self, group: GroupId) -> Option<Damage> {
        self.0.shared.damage.of(group, || self.held_range(group).start)
    }

    fn begin_verification(&self, group: GroupId) {
        let _stopping = self.0.shared.queue.push(Work::Refresh);
        let snapshots = snapshot::folder(&self.0.snapshots, group);
        let folders = [snapshots, self.0.journal.clone(), self.0.raft.clone(), self.dir().to_path_buf()];
        self.0.files.run_later(move || folders.iter().for_each(|folder| files::evict_cache(folder)));
    }

    fn verify_index(&self, free_memory_bytes: u64, done: OnIndexVerdict) {
        if free_memory_bytes < crate::trial::memory_bytes(&self.0.raft) {
            return done(raft::IndexVerdict::Skipped("the node has too little free memory".to_owned()));
        }
        self.0.verifier.request(done);
    }

    async fn read(&self, group: GroupId, from: u64, to: u64, max_bytes: usize) -> io::Result<Vec<StoredEntry>> {
        // A purge or a relocation may let the journal overwrite a payload while it is read, which looks like damage. So
        // only a read of a stable log may report damage. The next read sees the purge or the new pointer.
        let invalidations = || self.0.shared.invalidations.load(Ordering::SeqCst);
        for _ in 0..READ_RETRIES_MAX {
            let before = invalidations();
            match self.read_once(group, from..to, max_bytes).await {
                Err(error) if error.kind() == io::ErrorKind::InvalidData && invalidations() != before => (),
                // The next read waits until the log thread has opened sled again.
                Err(error) if files::lacks_space(&error) => {
                    self.0.shared.queue.push(Work::CheckSled).map_err(|_| stopping())?;
                }
                Err(error) if invalidations() == before && self.held_range(group).contains(&from) => {
                    self.0.shared.damage.record_log(
                        group,
                        to.min(self.held_range(group).end).saturating_sub(1),
                        &error,
                    );
                    return Err(error);
                }
                result => return result,
            }
        }
        self.read_once(group, from..to, max_bytes).await
    }

    async fn create_snapshot(&self, group: GroupId) -> io::Result<snapshot::Writer> {
        let shared = Arc::clone(&self.0.shared);
        // The snapshot would go to a new directory, and the log that it lets `raft` purge is in the old one.
        if let Some(path) = shared.health.moved_file() {
            return Err(io::Error::new(io::ErrorKind::NotFound, format!("{path} was moved, replaced or deleted")));
        }
        let finished = Box::new(move |last, modified| {
            shared.damage.snapshot_replaced(group, last, modified);
            // The push fails if the store is closing. That is harmless: the next start finds the snapshot in its
            // folder.
            let _stopping = shared.queue.push(Work::Snapshot(group, last));
        });
        snapshot::Writer::create(self.0.files.clone(), self.0.snapshots.clone(), group, finished).await
    }

    fn newest_snapshot(&self, group: GroupId) -> io::Result<Option<(SnapshotMeta, snapshot::Reader)>> {
        let (shared, files) = (Arc::clone(&self.0.shared), self.0.files.clone());
        let expected = expected_snapshot(&shared, group);
        let failed = move |error: &io::Error| shared.damage.record_snapshot(group, error);
        let newest = snapshot::newest(&self.0.snapshots, group, expected, files, Box::new(failed.clone()));
        newest.map_err(io::Error::from).inspect_err(failed)
    }

    type SnapshotWriter = snapshot::Writer;
    type SnapshotReader = snapshot::Reader;
}

/// The only place where this crate starts a thread.
#[expect(clippy::disallowed_methods, reason = "the disk blocks, so it has threads of its own; `sim` has another store")]
pub(crate) fn spawn(name: &str, run: impl FnOnce() + Send + 'static) -> io::Result<JoinHandle<()>> {
    std::thread::Builder::new().name(name.to_owned()).spawn(run)
}

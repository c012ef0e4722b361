//! Finds the faults of a disk that no write reports: a disk that hangs or has become read-only while the node is idle,
//! and files that were deleted, moved or hidden by a mount. A process can still write to such files. It also repairs
//! the small files that only a start reads.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use raft::DiskFault;
use rustix::fs::{Access, AtFlags, CWD, accessat};
use rustix::io::Errno;

use crate::journal::is_segment;
use crate::reserve::now;
use crate::stall::{STALLED_AFTER, STEP_STALLED_AFTER, StallTimers};
use crate::suspicion::Suspicion;
use crate::{Error, Identity, files};

/// The pause between two checks.
pub(crate) const CHECK_EVERY: Duration = Duration::from_secs(2);

/// The files and folders that keep their inode while the store is open.
const PINNED: [&str; 4] = ["raft/db", "marks", "journal", "snap"];
/// The further files without which a start fails.
const REQUIRED: [&str; 3] = ["node", "journal/0", "journal/1"];
/// The files and folders that a start writes, apart from the segments of the journal and the folders of snapshots.
const WRITTEN: [&str; 6] = [".", "marks", "raft", "raft/db", "journal", "snap"];
/// A start or a snapshot creates at most this many files.
const INODES_NEEDED: u64 = 8;
const SLED_SETTINGS: &str = "raft/conf";

/// What the watchdog and the log thread have observed.
#[derive(Default)]
pub(crate) struct DiskHealth {
    check_began: Mutex<Option<Instant>>,
    round_began: Mutex<Option<Instant>>,
    timers: Arc<StallTimers>,
    found: Mutex<Option<DiskFault>>,
    /// How long the last probes have taken, the newest first.
    probe_times: Mutex<[Duration; 3]>,
    /// What the last trial of sled's file has found.
    pub(crate) sled_damage: Mutex<Option<String>>,
    pub(crate) sled_suspicion: Mutex<Suspicion>,
}

impl DiskHealth {
    pub(crate) fn new(timers: Arc<StallTimers>) -> Self {
        Self { timers, ..Self::default() }
    }

    /// Records when the log thread has begun to write; `None` when it is done.
    pub(crate) fn record_round(&self, began: Option<Instant>) {
        *self.round_began.lock() = began;
    }

    /// The time of the quickest recent probe. So single slow syncs, as during a snapshot, do not count.
    pub(crate) fn sync_time(&self) -> Duration {
        self.probe_times.lock().iter().copied().min().unwrap_or_default()
    }

    fn record_probe(&self, time: Duration) {
        let mut times = self.probe_times.lock();
        times.rotate_right(1);
        times[0] = time;
    }

    /// The present fault. A log that `waits_for_space` does not count as stalled.
    pub(crate) fn fault(&self, waits_for_space: bool) -> Option<DiskFault> {
        let exceeds = |began: &Mutex<Option<Instant>>, limit| began.lock().is_some_and(|at| now() - at >= limit);
        let is_stalled = exceeds(&self.check_began, STALLED_AFTER)
            || self.timers.is_stalled(waits_for_space)
            || !waits_for_space && exceeds(&self.round_began, STEP_STALLED_AFTER);
        let damage = || self.sled_damage.lock().clone().map(DiskFault::Damaged);
        let doubt = || self.sled_suspicion.lock().obstacle().map(DiskFault::Unverified);
        self.found.lock().clone().or_else(damage).or_else(|| is_stalled.then_some(DiskFault::Stalled)).or_else(doubt)
    }

    /// Records a file that is no longer in its place, ahead of the watchdog's next check.
    pub(crate) fn record_moved(&self, path: &Path) {
        *self.found.lock() = Some(DiskFault::Moved(path.display().to_string()));
    }

    /// The file that is no longer in its place, if there is one.
    pub(crate) fn moved_file(&self) -> Option<String> {
        match &*self.found.lock() {
            Some(DiskFault::Moved(path)) => Some(path.clone()),
            _ => None,
        }
    }
}

/// Writes a file anew if it is damaged.
pub(crate) type Repair = Box<dyn Fn() -> io::Result<()> + Send + Sync>;

/// Checks one data directory.
pub(crate) struct Watchdog {
    dir: PathBuf,
    /// An open file keeps its inode number, even on file systems that invent those numbers.
    pinned: Vec<(PathBuf, File)>,
    identity: Identity,
    /// The content of [`SLED_SETTINGS`], which never changes. Locked during a repair.
    sled_settings: Mutex<Vec<u8>>,
    repairs: Vec<Repair>,
}

impl Watchdog {
    pub(crate) fn new(dir: &Path, identity: Identity, repairs: Vec<Repair>) -> io::Result<Self> {
        let dir = std::path::absolute(dir)?;
        let pinned = PINNED.iter().map(|name| dir.join(name)).map(|path| Ok((path.clone(), File::open(path)?)));
        let sled_settings = Mutex::new(fs::read(dir.join(SLED_SETTINGS))?);
        Ok(Self { pinned: pinned.collect::<io::Result<_>>()?, identity, sled_settings, repairs, dir })
    }

    /// Checks the directory once, and records the result. Blocks for as long as the disk hangs.
    pub(crate) fn check(&self, health: &DiskHealth) {
        *health.check_began.lock() = Some(now());
        let fault = match self.moved_file().or_else(|| self.identity.foreign_file()) {
            Some(path) => Some(DiskFault::Moved(path.display().to_string())),
            None => self
                .write_probe(health)
                .and_then(|()| self.check_permissions())
                .and_then(|()| self.check_inodes())
                .and_then(|()| self.repair_small_files())
                .err()
                .map(|error| DiskFault::Unwritable(error.to_string())),
        };
        let began = health.check_began.lock().take();
        if began.is_some_and(|at| now() - at >= STALLED_AFTER) {
            tracing::info!("the disk of {} answers again", self.dir.display());
        }
        let before = std::mem::replace(&mut *health.found.lock(), fault.clone());
        if before.is_some() && fault.is_none() {
            tracing::info!("the data directory {} is usable again", self.dir.display());
        }
    }

    /// Whether opening one of the files again would fail.
    pub(crate) fn cannot_reopen(&self) -> bool {
        self.moved_file().is_some() || self.check_permissions().is_err()
    }

    /// Looks for a file that is no longer in its place.
    pub(crate) fn moved_file(&self) -> Option<PathBuf> {
        let is_gone = |error: &io::Error| {
            use io::ErrorKind::{NotADirectory, NotFound, StaleNetworkFileHandle};
            matches!(error.kind(), NotFound | NotADirectory | StaleNetworkFileHandle)
        };
        let is_replaced = |(path, file): &&(PathBuf, File)| match (fs::metadata(path), file.metadata()) {
            (Ok(named), Ok(open)) => (named.dev(), named.ino()) != (open.dev(), open.ino()),
            (Err(error), _) | (_, Err(error)) => is_gone(&error),
        };
        let mut required = REQUIRED.iter().map(|name| self.dir.join(name));
        let replaced = self.pinned.iter().find(is_replaced).map(|(path, _)| path.clone());
        replaced.or_else(|| required.find(|path| fs::metadata(path).is_err_and(|error| is_gone(&error))))
    }

    /// Writes the small files anew if they are damaged.
    pub(crate) fn repair_small_files(&self) -> io::Result<()> {
        let repair = || {
            let path = self.dir.join(SLED_SETTINGS);
            let sled_settings = self.sled_settings.lock();
            if files::read_if_present(&path)?.as_ref() != Some(&sled_settings) {
                files::repair(&path, &sled_settings)?;
            }
            self.identity.maybe_repair()?;
            self.repairs.iter().try_for_each(|repair| repair()).map_err(|source| Error::from_io(&self.dir, source))
        };
        match repair() {
            Err(Error::Io { source, .. }) if files::lacks_descriptors(&source) => Ok(()),
            repaired => Ok(repaired?),
        }
    }

    /// Fails if a start could not open one of the files, for example because another user owns it by now.
    pub(crate) fn check_permissions(&self) -> io::Result<()> {
        let list = |folder: &Path| fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
        let groups: Vec<PathBuf> =
            list(&self.dir.join("snap")).filter(|path| files::is_snapshot_folder(path)).collect();
        let written = WRITTEN
            .iter()
            .map(|name| self.dir.join(name))
            .chain(list(&self.dir.join("journal")).filter(|path| is_segment(path)));
        let written = written.chain(groups.iter().cloned()).map(|path| (path, Access::READ_OK | Access::WRITE_OK));
        let read = groups
            .iter()
            .flat_map(|group| list(group))
            .chain(list(&self.dir.join("raft")))
            .chain([self.dir.join("node")]);
        for (path, access) in written.chain(read.map(|path| (path, Access::READ_OK))) {
            let check = |access| accessat(CWD, &path, access, AtFlags::EACCESS);
            let why = match check(access) {
                Err(Errno::ACCESS) => format!("the server's user has no access to {}", path.display()),
                Err(Errno::ROFS) => format!("{} is mounted read-only", path.display()),
                // An old seccomp filter gives the same error, but for every kind of access.
                Err(Errno::PERM) if check(Access::READ_OK).is_ok() => format!("{} is immutable", path.display()),
                _ => continue,
            };
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, why));
        }
        Ok(())
    }

    /// Fails if the file system cannot hold a few more files. Some file systems always report that none is free, so only
    /// an attempt decides.
    fn check_inodes(&self) -> io::Result<()> {
        if !rustix::fs::statvfs(&self.dir).is_ok_and(|stat| stat.f_files > 0 && stat.f_favail < INODES_NEEDED) {
            return Ok(());
        }
        let paths: Vec<PathBuf> =
            (0..INODES_NEEDED).map(|number| self.dir.join(format!(".cairn-probe{number}"))).collect();
        let created = paths.iter().try_for_each(|path| File::create(path).map(drop));
        paths.iter().for_each(|path| drop(fs::remove_file(path)));
        match created {
            Err(error) if error.kind() == io::ErrorKind::StorageFull => {
                Err(io::Error::other("its disk has no free inodes"))
            }
            _ => Ok(()),
        }
    }

    /// Probes the disk with the file `place`.
    fn write_probe(&self, health: &DiskHealth) -> io::Result<()> {
        let began = now();
        let written = files::probe_disk(&self.dir.join("place"));
        health.record_probe(now() - began);
        // The store reports a full disk in another way. The file is missing if the disk was full at the start.
        written.or_else(|error| match error.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded | io::ErrorKind::NotFound => Ok(()),
            _ if files::lacks_descriptors(&error) => Ok(()),
            _ => Err(error),
        })
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use crate::tests::TestDir;

    #[test]
    fn each_needed_file_is_missed_until_it_is_back() {
        let dir = TestDir::new();
        let opened = crate::open(&crate::Options::new(dir.data())).unwrap();
        let (watchdog, health) =
            (Watchdog::new(&dir.data(), opened.identity, Vec::new()).unwrap(), DiskHealth::default());
        let fault = || {
            watchdog.check(&health);
            health.fault(false)
        };
        for name in PINNED.iter().chain(&REQUIRED) {
            let (path, aside) = (dir.data().join(name), dir.data().join("aside"));
            fs::rename(&path, &aside).unwrap();
            assert_eq!(fault(), Some(DiskFault::Moved(path.display().to_string())));
            fs::rename(&aside, &path).unwrap();
            assert_eq!(fault(), None);
        }
        fs::copy(dir.data().join("marks"), dir.data().join("copy")).unwrap();
        fs::rename(dir.data().join("copy"), dir.data().join("marks")).unwrap();
        assert_matches!(fault(), Some(DiskFault::Moved(_)), "writes go to the original");
    }

    #[test]
    fn each_file_that_a_start_could_not_open_is_named() {
        let dir = TestDir::new();
        let opened = crate::open(&crate::Options::new(dir.data())).unwrap();
        let watchdog = Watchdog::new(&dir.data(), opened.identity, Vec::new()).unwrap();
        // Permissions then apply to this thread even if it is root's.
        let held = rustix::thread::capabilities(None).unwrap();
        let effective = rustix::thread::CapabilitySet::empty();
        rustix::thread::set_capabilities(None, rustix::thread::CapabilitySets { effective, ..held }).unwrap();
        for (name, mode) in [("marks", 0o400), ("raft/db", 0o400), ("journal/1", 0o400), ("snap", 0o500), ("node", 0)] {
            let path = dir.data().join(name);
            let before = fs::metadata(&path).unwrap().permissions();
            fs::set_permissions(&path, std::os::unix::fs::PermissionsExt::from_mode(mode)).unwrap();
            assert!(watchdog.check_permissions().unwrap_err().to_string().ends_with(name));
            fs::set_permissions(&path, before).unwrap();
            watchdog.check_permissions().unwrap();
        }
        rustix::thread::set_capabilities(None, held).unwrap();
    }

    #[test]
    fn a_long_round_is_a_stall_unless_it_waits_for_space() {
        let health = DiskHealth::default();
        health.record_round(now().checked_sub(STEP_STALLED_AFTER));
        assert_eq!([health.fault(false), health.fault(true)], [Some(DiskFault::Stalled), None]);
    }
}

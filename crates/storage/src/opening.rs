//! Opens a data directory: reads, verifies and creates its files in the right order.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};

use raft::GroupId;
use rustix::fs::{FlockOperation, flock};

use crate::copies::{self, CopiedDirectory};
use crate::disk::{Disk, Recovered};
use crate::identity::Identity;
use crate::marks::Marks;
use crate::scan::{self, ScannedGroup};
use crate::store::{Opened, Options, Store};
use crate::{Error, attempt, files, foreign, reserve, snapshot};

/// The opened components of a data directory, from which the store is started.
pub(crate) struct DirectoryComponents {
    pub(crate) groups: BTreeMap<GroupId, ScannedGroup>,
    pub(crate) disk: Disk,
    pub(crate) marks: Marks,
    pub(crate) snapshots: PathBuf,
}

/// Opens a data directory: locks it, and reads and verifies everything in it. Blocks until that is done.
///
/// # Errors
/// Every kind of [`Error`], except damage of a single group, which [`raft::LogStore::load`] reports.
pub fn open(options: &Options) -> Result<Opened, Error> {
    let dir = &options.dir;
    files::create_dir(dir)?;
    let lock = DirectoryLock::take(dir)?;
    foreign::refuse_to_overwrite(options)?;
    copies::tidy(dir)?;
    let is_copy = copies::has_other_inode(dir);
    let own = options.clone();
    let opened = attempt::run(&dir.join("raft"), move || open_parts(&own, is_copy));
    let (identity, parts, is_new) = opened.map_err(|error| if is_copy { error.of_copy(dir) } else { error })?;
    let store = Store::start(lock, identity.clone(), parts).map_err(|source| Error::from_io(dir, source))?;
    copies::record_location(dir);
    Ok(Opened { identity, store, is_new })
}

fn open_parts(options: &Options, is_copy: bool) -> Result<(Identity, DirectoryComponents, bool), Error> {
    let dir = &options.dir;
    let identity = Identity::read(dir)?;
    let (marks_path, snapshots) = (dir.join("marks"), dir.join("snap"));
    let is_new = identity.is_none();
    // Remove unfinished snapshots BEFORE sled is opened, because sled may need the freed space.
    if snapshots.is_dir() {
        snapshot::remove_unfinished(&snapshots).map_err(|source| Error::from_io(&snapshots, source))?;
    }
    reserve::release_reserved_space(dir)?;
    let marks = Marks::open(&marks_path)?;
    let copied = match &marks {
        Some(marks) if is_copy && !is_new => Some(CopiedDirectory::prepare(options, marks.stopped)?),
        _ => None,
    };
    let boot = if options.withhold.is_some() { None } else { files::boot_id() };
    let is_original = !is_copy && !crate::origin::Origin::of(dir).was_copied();
    let was_killed = is_original && marks.as_ref().is_some_and(|marks| marks.is_of_killed_process(boot));
    let recovered = Recovered::open(options, is_new, was_killed)?;
    let mut marks = match (is_new, marks) {
        (false, None) => return Err(Error::Missing { dir: dir.clone(), missing: marks_path }),
        (_, Some(marks)) => marks,
        (true, None) => Marks::create(&marks_path)?,
    };
    files::create_dir(&snapshots)?;
    // Call `begin` AFTER `Recovered::open`, which applies the journal to sled and syncs it.
    marks.begin(boot);
    let (groups, pins) = scan::scan(&recovered, &marks)?;
    if is_new && !groups.is_empty() {
        let why = "the file is not there, but the logs of its groups are";
        return Err(Error::damaged(&dir.join("node"), why));
    }
    copied.map_or(Ok(()), |copied| copied.check(&snapshots, &groups))?;
    let disk = Disk::start(recovered, options, pins)?;
    let identity = match identity {
        Some(identity) => identity,
        // Write the file `node` LAST. A directory without it counts as not completely created, and the next start
        // creates it again.
        None => {
            let identity = Identity::draw(dir)?;
            identity.set(identity.node(), &[])?;
            identity
        }
    };
    marks.write()?;
    Ok((identity, DirectoryComponents { groups, disk, marks, snapshots }, is_new))
}

/// Whether a running process has this data directory open.
pub fn is_in_use(dir: &Path) -> bool {
    matches!(DirectoryLock::take(dir), Err(Error::Locked { .. }))
}

/// Keeps other processes out of a data directory until it is dropped.
pub(crate) struct DirectoryLock(File);

impl DirectoryLock {
    fn take(dir: &Path) -> Result<Self, Error> {
        let file = File::open(dir).map_err(|source| Error::from_io(dir, source))?;
        match flock(&file, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => Ok(Self(file)),
            Err(rustix::io::Errno::WOULDBLOCK) => Err(Error::Locked { dir: dir.to_path_buf() }),
            Err(error) => Err(Error::from_io(dir, error.into())),
        }
    }
}

impl Drop for DirectoryLock {
    fn drop(&mut self) {
        // Unlock explicitly. Closing the file is not enough, because a child process that is just starting shares the
        // descriptor, and so the lock.
        let _unlocked = flock(&self.0, FlockOperation::Unlock);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::TestDir;

    #[test]
    fn a_shared_file_does_not_keep_the_directory_locked() {
        let dir = TestDir::new();
        files::create_dir(&dir.data()).unwrap();
        let lock = DirectoryLock::take(&dir.data()).unwrap();
        let _of_a_child = lock.0.try_clone().unwrap();
        assert!(matches!(DirectoryLock::take(&dir.data()), Err(Error::Locked { .. })));
        drop(lock);
        assert!(DirectoryLock::take(&dir.data()).is_ok());
    }
}

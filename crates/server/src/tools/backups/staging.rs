//! Fills a directory atomically for a restore. The server refuses a directory whose restore is unfinished.
//!
//! ```text
//! DIR/restore.unfinished/lock      locked by the restore; lists the files that are being moved to DIR
//!                        result/   the future content of DIR
//!                        scratch/  temporary files
//! ```
//! The work happens inside DIR, because DIR may be a mount point or a symbolic link, and its parent may belong to root.
//! A server does not start while `lock` exists, and the next restore removes what the last one has left.

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::{MetadataExt as _, lchown};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use rustix::fs::{Access, access};

const UNFINISHED: &str = "restore.unfinished";
const LOCK: &str = "lock";
/// A newly formatted file system has this directory, so a target that contains it still counts as empty.
const LOST_AND_FOUND: &str = "lost+found";

/// Fails if a restore has begun to write this data directory and has not finished.
pub(crate) fn refuse_unfinished_restore(dir: &str) -> anyhow::Result<()> {
    if Path::new(dir).join(UNFINISHED).join(LOCK).exists() {
        bail!("{dir} has an unfinished restore: run the restore again, or empty the directory");
    }
    Ok(())
}

/// Fails unless this process can write into a directory, or create it. The path is absolute.
pub(super) fn check_writable(directory: &Path) -> anyhow::Result<()> {
    let existing = directory.ancestors().find(|folder| folder.symlink_metadata().is_ok()).unwrap_or(directory);
    access(existing, Access::WRITE_OK).with_context(|| format!("{} cannot be written", existing.display()))
}

/// A directory that is being filled. Dropping it before [`Self::finish`] leaves the directory as it was.
pub(super) struct Staging {
    target: PathBuf,
    lock: File,
    is_new: bool,
}

impl Staging {
    /// Fails unless `target` is writable, and either empty or new. It may contain the backup directories in `inputs`.
    pub(super) fn check(target: &Path, inputs: &[PathBuf]) -> anyhow::Result<()> {
        let shown = target.display();
        check_writable(target)?;
        if !target.exists() {
            return Ok(());
        }
        if !target.is_dir() {
            bail!("{shown} is not a directory");
        }
        let moved = moved_names(target)?;
        let inputs: Vec<PathBuf> = inputs.iter().filter_map(|input| input.canonicalize().ok()).collect();
        for entry in fs::read_dir(target.canonicalize()?).with_context(|| shown.to_string())? {
            let entry = entry.with_context(|| shown.to_string())?;
            let (name, is_input) = (entry.file_name(), inputs.iter().any(|input| input.starts_with(entry.path())));
            if !(is_input
                || name == UNFINISHED
                || name == LOST_AND_FOUND
                || moved.iter().any(|moved| name == moved.as_str()))
            {
                bail!(
                    "{shown} is not empty, it has {}: name another directory, or move its content away",
                    name.display()
                );
            }
        }
        Ok(())
    }

    /// Begins to fill a directory that [`Self::check`] has accepted.
    pub(super) fn begin(target: &Path) -> anyhow::Result<Self> {
        let (is_new, work) = (!target.exists(), target.join(UNFINISHED));
        fs::create_dir_all(&work).with_context(|| format!("creating {}", work.display()))?;
        let lock = OpenOptions::new()
            .append(true)
            .create(true)
            .open(work.join(LOCK))
            .with_context(|| work.display().to_string())?;
        if lock.try_lock().is_err() {
            bail!("another restore is writing {}", target.display());
        }
        sync(&work).and_then(|()| sync(target))?;
        let staging = Self { target: target.to_owned(), lock, is_new };
        staging
            .clear()
            .with_context(|| format!("removing what an earlier restore has left in {}", target.display()))?;
        [staging.result(), staging.scratch()].iter().try_for_each(fs::create_dir)?;
        Ok(staging)
    }

    /// The folder for the future content of the directory.
    pub(super) fn result(&self) -> PathBuf {
        self.target.join(UNFINISHED).join("result")
    }

    /// The folder for temporary files.
    pub(super) fn scratch(&self) -> PathBuf {
        self.target.join(UNFINISHED).join("scratch")
    }

    /// Moves the result into the directory. `config`: the configuration file of the node that will use it.
    pub(super) fn finish(mut self, config: Option<&Path>) -> anyhow::Result<()> {
        let finishing = || format!("finishing {}", self.target.display());
        let names = fs::read_dir(self.result())?.map(|entry| Ok(entry?.file_name())).collect::<io::Result<Vec<_>>>()?;
        if let Some(taken) = names.iter().find(|name| self.target.join(name).exists()) {
            bail!("{} has appeared in {}", taken.display(), self.target.display());
        }
        // Record the names in the lock file BEFORE moving the files: after a crash, the next restore must know that it
        // may remove them.
        let list: String = names.iter().map(|name| format!("{}\n", name.display())).collect();
        (&self.lock).write_all(list.as_bytes()).and_then(|()| self.lock.sync_all()).with_context(finishing)?;
        let owner = Owner::of(&self.target, config);
        for name in &names {
            fs::rename(self.result().join(name), self.target.join(name)).with_context(finishing)?;
            owner.map_or(Ok(()), |owner| owner.take(&self.target.join(name))).with_context(finishing)?;
        }
        if let Some(Owner { user, group }) = owner {
            std::os::unix::fs::chown(&self.target, Some(user), Some(group)).with_context(finishing)?;
        }
        sync(&self.target)?;
        fs::remove_file(self.target.join(UNFINISHED).join(LOCK)).with_context(finishing)?;
        self.is_new = false;
        sync(&self.target.join(UNFINISHED))
    }

    /// Removes everything that an unfinished restore has written, except the lock.
    fn clear(&self) -> io::Result<()> {
        let moved = moved_names(&self.target)?.into_iter().map(|name| self.target.join(name));
        moved.chain([self.result(), self.scratch()]).try_for_each(|path| remove(&path))?;
        self.lock.set_len(0)
    }
}

impl Drop for Staging {
    fn drop(&mut self) {
        // If a file cannot be removed, the lock stays too, and the next restore removes both.
        if self.clear().and_then(|()| remove(&self.target.join(UNFINISHED))).is_ok() && self.is_new {
            let _ = fs::remove_dir(&self.target);
        }
    }
}

/// Reads from the lock file the names of the files that an unfinished restore may have moved into this directory.
fn moved_names(target: &Path) -> io::Result<Vec<String>> {
    match fs::read_to_string(target.join(UNFINISHED).join(LOCK)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        list => Ok(list?
            .lines()
            .filter(|name| Path::new(name).file_name().is_some_and(|plain| plain == *name))
            .map(str::to_owned)
            .collect()),
    }
}

fn remove(path: &Path) -> io::Result<()> {
    match fs::symlink_metadata(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
        Ok(found) if found.is_dir() => fs::remove_dir_all(path),
        Ok(_) => fs::remove_file(path),
    }
}

fn sync(folder: &Path) -> anyhow::Result<()> {
    File::open(folder).and_then(|folder| folder.sync_all()).with_context(|| format!("syncing {}", folder.display()))
}

/// The Unix user and group that the server runs as. When root writes data files, it must give them to this user.
#[derive(Clone, Copy)]
pub(super) struct Owner {
    user: u32,
    group: u32,
}

impl Owner {
    /// Finds the user who should own a data directory: the first non-root owner of the directory, the configuration
    /// file, or the directory's parent. `None` if this process is not root, or all three belong to root.
    pub(super) fn of(dir: &Path, config: Option<&Path>) -> Option<Self> {
        let candidates =
            [Some(dir), config, dir.parent()].into_iter().flatten().filter_map(|path| fs::metadata(path).ok());
        let mut owners = candidates.map(|metadata| Self { user: metadata.uid(), group: metadata.gid() });
        owners.find(|owner| owner.user != 0).filter(|_| rustix::process::geteuid().is_root())
    }

    /// Makes this user the owner of a file, or recursively of a directory. Does not follow symbolic links.
    pub(super) fn take(self, path: &Path) -> io::Result<()> {
        if fs::symlink_metadata(path)?.is_dir() {
            fs::read_dir(path)?.try_for_each(|entry| self.take(&entry?.path()))?;
        }
        lchown(path, Some(self.user), Some(self.group))
    }
}

//! Helpers for small files that are replaced as a whole, and calls of the operating system.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::Once;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use rustix::fs::{IFlags, fsync, ioctl_getflags, ioctl_setflags};
use rustix::io::Errno;

use crate::Error;

/// Replaces the content of `path`. Writes a temporary file, syncs and renames it, and syncs the directory, so that a
/// crash leaves either the old content or the new one.
///
/// # Errors
/// If one of these steps fails.
pub fn replace(path: &Path, bytes: &[u8]) -> Result<(), Error> {
    let aside = path.with_extension("tmp");
    let write = || {
        let mut file = File::create(&aside)?;
        file.write_all(bytes)?;
        file.sync_all()?;
        fs::rename(&aside, path)
    };
    write().map_err(|source| Error::from_io(path, source))?;
    path.parent().map_or(Ok(()), sync_dir)
}

/// Replaces a damaged file, and logs that.
pub(crate) fn repair(path: &Path, bytes: &[u8]) -> Result<(), Error> {
    replace(path, bytes)?;
    tracing::error!("{} was damaged, and has been written anew from memory; check the disk", path.display());
    Ok(())
}

/// Reads a whole file; `None` if it does not exist.
///
/// # Errors
/// If it cannot be read.
pub fn read_if_present(path: &Path) -> Result<Option<Vec<u8>>, Error> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(source) => Err(Error::from_io(path, source)),
    }
}

/// Writes the first byte of a file again, and syncs it. Blocks for as long as the disk hangs.
///
/// # Errors
/// If the file is missing, or cannot be written.
pub fn probe_disk(path: &Path) -> io::Result<()> {
    let file = File::options().read(true).write(true).open(path)?;
    let mut first = [0];
    let length = file.read_at(&mut first, 0)?;
    file.write_all_at(&first[..length], 0)?;
    file.sync_data()
}

/// Syncs a directory, so that the creation, renaming or removal of its files is durable. Some FUSE and network file
/// systems do not support this; that is not an error.
pub(crate) fn sync_dir(dir: &Path) -> Result<(), Error> {
    static HAS_WARNED: Once = Once::new();
    let file = File::open(dir).map_err(|source| Error::from_io(dir, source))?;
    match fsync(&file) {
        Ok(()) => Ok(()),
        Err(Errno::INVAL | Errno::BADF | Errno::NOTSUP | Errno::NOSYS) => {
            HAS_WARNED.call_once(|| {
                tracing::warn!(
                    "the file system of {} cannot sync directories: a power cut may lose new or renamed files",
                    dir.display()
                );
            });
            Ok(())
        }
        Err(error) => Err(Error::from_io(dir, error.into())),
    }
}

/// Creates a directory and its parents, and syncs the parent so that the new directory is durable.
pub(crate) fn create_dir(dir: &Path) -> Result<(), Error> {
    if dir.is_dir() {
        return Ok(());
    }
    fs::create_dir_all(dir).map_err(|source| Error::from_io(dir, name_obstacle(dir, source)))?;
    match dir.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => sync_dir(parent),
        _ => sync_dir(Path::new(".")),
    }
}

/// Replaces "File exists" by what is in the place of a directory.
fn name_obstacle(dir: &Path, error: io::Error) -> io::Error {
    if error.kind() != io::ErrorKind::AlreadyExists {
        return error;
    }
    let why = match fs::read_link(dir) {
        Ok(target) if !dir.exists() => {
            format!("it links to {}, which does not exist: mount or create that", target.display())
        }
        _ => "it is not a directory: move it away, or choose another `dir`".to_owned(),
    };
    io::Error::new(io::ErrorKind::NotADirectory, why)
}

/// Whether this is the folder of a group's snapshots. Other programs have a directory `snap` too.
pub(crate) fn is_snapshot_folder(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().as_encoded_bytes();
    name.len() == 32 && name.iter().all(u8::is_ascii_hexdigit) && path.is_dir()
}

/// Fills `bytes` from the randomness of the operating system.
pub(crate) fn random(bytes: &mut [u8]) -> Result<(), Error> {
    let path = Path::new("/dev/urandom");
    File::open(path).and_then(|mut file| file.read_exact(bytes)).map_err(|source| Error::from_io(path, source))
}

/// Reads the machine's boot id; `None` if the system has none. While the id is unchanged, data that was written but not
/// synced is still there.
pub(crate) fn boot_id() -> Option<u128> {
    let text = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    u128::from_str_radix(&text.trim().replace('-', ""), 16).ok()
}

/// How many bytes this user can still write to the file system of `dir`.
pub(crate) fn free_bytes(dir: &Path) -> io::Result<u64> {
    Ok(free_bytes_of(&rustix::fs::statvfs(dir)?))
}

/// A file system without a size, such as ramfs or many on FUSE, reports no blocks at all. It counts as nearly empty.
pub(crate) const fn free_bytes_of(stat: &rustix::fs::StatVfs) -> u64 {
    const UNKNOWN_BYTES: u64 = 1 << 50;
    if stat.f_blocks == 0 { UNKNOWN_BYTES } else { stat.f_bavail.saturating_mul(stat.f_frsize) }
}

/// Whether an error says that the disk, a quota or `ulimit -f` has no space for a write.
pub(crate) fn lacks_space(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded | io::ErrorKind::FileTooLarge)
}

/// Whether an error says that too many files are open, and nothing about the disk.
pub(crate) fn lacks_descriptors(error: &io::Error) -> bool {
    let source = error.get_ref().and_then(|inner| inner.source()?.downcast_ref()).unwrap_or(error);
    matches!(Errno::from_io_error(source), Some(Errno::MFILE | Errno::NFILE))
}

/// Removes the clean pages of the files in a folder from the page cache, as far as the system allows.
pub(crate) fn evict_cache(folder: &Path) {
    let files = fs::read_dir(folder).into_iter().flatten().flatten().filter_map(|entry| File::open(entry.path()).ok());
    for file in files {
        let _advice = rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed);
    }
}

/// Makes each write to the file durable before it returns, through whichever descriptor (`chattr +S`). Fails on a file
/// system without that attribute.
pub(crate) fn make_writes_synchronous(file: &File) -> io::Result<()> {
    Ok(ioctl_setflags(file, ioctl_getflags(file)? | IFlags::SYNC)?)
}

/// Blocks the thread for this time.
pub(crate) fn pause(delay: Duration) {
    let nobody = Mutex::new(());
    Condvar::new().wait_for(&mut nobody.lock(), delay);
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `/proc` returns EINVAL for a sync, as some real file systems do.
    #[test]
    fn a_directory_that_cannot_be_synced_is_no_error() {
        let dir = Path::new("/proc/self");
        assert_eq!(File::open(dir).unwrap().sync_all().unwrap_err().kind(), io::ErrorKind::InvalidInput);
        sync_dir(dir).unwrap();
        assert!(sync_dir(Path::new("/nowhere/at/all")).is_err());
    }

    #[test]
    fn a_file_system_without_a_size_is_not_full() {
        assert!(free_bytes(Path::new("/proc")).unwrap() > 1 << 40);
    }
}

//! Keeps new data files private. sled creates its files itself, so only the umask reaches all of them.
//!
//! The files that other programs use get the permissions that the process's first umask allows: the log, the pidfile
//! and the Unix socket.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::sync::OnceLock;

use rustix::fs::Mode;
use rustix::process::umask;

/// The umask that the process was started with, once it has been replaced.
static FIRST: OnceLock<Mode> = OnceLock::new();

/// From now on, only their owner can use new files and directories.
pub(crate) fn restrict() {
    FIRST.get_or_init(|| umask(Mode::RWXG | Mode::RWXO));
}

/// Undoes [`restrict`], for the program that replaces this process.
pub(crate) fn restore() {
    if let Some(first) = FIRST.get() {
        umask(*first);
    }
}

/// Runs `create`. If that makes a new file at `path`, the file gets `mode` as if [`restrict`] had not been called.
pub(crate) fn create_shared<T>(path: &Path, mode: u32, create: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    let first = FIRST.get().filter(|_| !path.exists());
    let created = create()?;
    if let Some(first) = first {
        // Some file systems have no permissions.
        let _ = fs::set_permissions(path, Permissions::from_mode(mode & !first.bits()));
    }
    Ok(created)
}

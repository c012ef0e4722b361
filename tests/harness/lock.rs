//! Locks that all tests of one target directory share. They are file locks, which work between the threads of
//! `cargo test` and between the processes of nextest. The system releases a lock when its file is closed, also if the
//! test is killed.

use std::fs::{self, File, TryLockError};
use std::path::Path;

/// Waits for the lock with this name. The caller holds the lock until it drops the file.
pub(crate) fn lock(name: &str) -> File {
    let file = open(name);
    file.lock().expect("the target directory supports file locks");
    file
}

/// As [`lock`], but returns `None` at once if the lock is held.
pub(crate) fn try_lock(name: &str) -> Option<File> {
    let file = open(name);
    match file.try_lock() {
        Ok(()) => Some(file),
        Err(TryLockError::WouldBlock) => None,
        Err(TryLockError::Error(error)) => panic!("locking {name}: {error}"),
    }
}

fn open(name: &str) -> File {
    let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join("locks");
    fs::create_dir_all(&directory).expect("the target directory is writable");
    let file = File::options().read(true).write(true).create(true).truncate(false).open(directory.join(name));
    file.expect("the target directory is writable")
}

//! Shared test code: servers, raw-socket clients, third-party tools, and waiting with a timeout.

pub(crate) mod load;
pub(crate) mod lock;
pub(crate) mod manual;
pub(crate) mod namespace;
pub(crate) mod nodes;
mod outside;
pub(crate) mod relay;
pub(crate) mod room;
pub(crate) mod s3;
pub(crate) mod server;
mod skip;
pub(crate) mod tools;
pub(crate) mod trio;
pub(crate) mod wire;

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

pub(crate) use outside::{assert_ignored, outside_program};
pub(crate) use server::Server;
pub(crate) use skip::skip;
pub(crate) use wire::{Client, Value};

/// The timeout for anything whose duration is not under test. It is long, because other tests may keep the machine
/// busy.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

/// The bounds of the time between two checks of a condition. The time grows with the wait, because checks take CPU time
/// from the servers.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(5);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(50);

/// Checks a condition again and again until it returns a value.
///
/// # Panics
/// If it returns none within [`TIMEOUT`]. The message names `what` was awaited.
#[track_caller]
pub(crate) fn wait_for<T>(what: &str, condition: impl FnMut() -> Option<T>) -> T {
    let Some(value) = wait_within(TIMEOUT, condition) else { panic!("waited {TIMEOUT:?} in vain for {what}") };
    value
}

/// Checks a condition again and again until it returns a value or the timeout has passed.
pub(crate) fn wait_within<T>(timeout: Duration, mut condition: impl FnMut() -> Option<T>) -> Option<T> {
    let start = Instant::now();
    loop {
        if let Some(answer) = condition() {
            return Some(answer);
        }
        if start.elapsed() >= timeout {
            return None;
        }
        std::thread::sleep((start.elapsed() / 20).clamp(POLL_INTERVAL_MIN, POLL_INTERVAL_MAX));
    }
}

/// An empty directory below Cargo's target directory. Removed when dropped, but kept when the test fails.
pub(crate) struct Directory(PathBuf);

impl Directory {
    /// Creates the directory.
    pub(crate) fn new() -> Self {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("{}-{number}", std::process::id()));
        // An earlier process with the same id may have failed and left it.
        let _ = std::fs::remove_dir_all(&path);
        std::fs::create_dir_all(&path).expect("the target directory is writable");
        Self(path)
    }

    /// The path of the directory.
    pub(crate) fn path(&self) -> &Path {
        &self.0
    }

    /// The path of `name` in it.
    pub(crate) fn join(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            let _ = std::fs::remove_dir_all(&self.0);
        }
    }
}

/// Deletes a directory of a running server, which may create a file in it at the same moment.
pub(crate) fn remove_in_use(directory: &Path) {
    wait_for("the removal", || std::fs::remove_dir_all(directory).ok());
}

/// A small generator of pseudo-random numbers (SplitMix64): a failing test names its seed.
pub(crate) struct Dice(pub(crate) u64);

impl Dice {
    /// The next 64 bits.
    pub(crate) fn bits(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut bits = self.0;
        bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        bits ^ (bits >> 31)
    }

    /// A number below `bound`.
    pub(crate) fn below(&mut self, bound: usize) -> usize {
        usize::try_from(self.bits() % bound as u64).expect("below a usize")
    }

    /// One of `choices`.
    pub(crate) fn pick<'a, T: ?Sized>(&mut self, choices: &[&'a T]) -> &'a T {
        choices[self.below(choices.len())]
    }

    /// True once in `times`.
    pub(crate) fn once_in(&mut self, times: usize) -> bool {
        self.below(times) == 0
    }
}

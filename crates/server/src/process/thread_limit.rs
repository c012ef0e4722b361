//! Checks the limit of threads before the store is opened. sled waits forever if it cannot start its pool.

use std::sync::RwLock;
use std::thread::{self, Builder};

use anyhow::Context as _;

/// The store alone starts this many threads.
const THREADS_MIN: usize = 10;
const STACK_BYTES: usize = 64 << 10;

/// Why a thread could not be started.
pub(super) const TOO_LOW: &str = "the limit of threads is too low: raise it (ulimit -u, or pids.max of the cgroup)";

/// Fails unless the process can start some more threads.
#[expect(clippy::disallowed_methods, reason = "the limit belongs to the process, and the node has not started yet")]
pub(crate) fn check() -> anyhow::Result<()> {
    let gate = RwLock::new(());
    thread::scope(|scope| {
        let closed = gate.write();
        let start = |_| Builder::new().stack_size(STACK_BYTES).spawn_scoped(scope, || drop(gate.read()));
        let started: Vec<_> = (0..THREADS_MIN).map(start).collect();
        drop(closed);
        started.into_iter().try_for_each(|thread| thread.map(|thread| drop(thread.join())))
    })
    .context(TOO_LOW)
}

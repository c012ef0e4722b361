//! Chooses the I/O thread of a new connection.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use platform::Threads;

/// A thread whose commit takes this long waits for a slow disk.
const BLOCKED_AFTER_NS: u64 = 50_000_000;

pub(crate) struct Placement {
    /// For each I/O thread, when it has begun its commit; `u64::MAX` between commits.
    commit_began_ns: Box<[AtomicU64]>,
    /// See [`Threads::packed_connections_max`].
    packed_max: usize,
}

impl Placement {
    pub(crate) fn new(threads: &dyn Threads) -> Self {
        let commit_began_ns = (0..threads.io_threads()).map(|_| AtomicU64::new(u64::MAX)).collect();
        Self { commit_began_ns, packed_max: threads.packed_connections_max() }
    }

    /// Records that a thread begins a commit, or with `None` that it has ended it.
    pub(crate) fn record_commit(&self, thread: u16, began_ns: Option<u64>) {
        self.commit_began_ns[usize::from(thread)].store(began_ns.unwrap_or(u64::MAX), Relaxed);
    }

    /// Takes the threads in turn, once the node has enough connections.
    pub(crate) fn thread_for(&self, number: u64, connection_count: usize, now_ns: u64) -> usize {
        let number = if connection_count <= self.packed_max { 0 } else { number };
        self.unless_blocked((number % self.commit_began_ns.len() as u64) as usize, now_ns)
    }

    /// A thread with a connection of the admin API does not sync by itself, so these connections share the last one.
    pub(crate) fn thread_for_admin(&self, now_ns: u64) -> usize {
        self.unless_blocked(self.commit_began_ns.len() - 1, now_ns)
    }

    /// Skips a thread that waits for the disk. Only one thread can do that at a time.
    fn unless_blocked(&self, thread: usize, now_ns: u64) -> usize {
        let is_blocked = now_ns.saturating_sub(self.commit_began_ns[thread].load(Relaxed)) >= BLOCKED_AFTER_NS;
        (thread + usize::from(is_blocked)) % self.commit_began_ns.len()
    }
}

//! The threads of a node.

use std::io;
use std::pin::Pin;

/// A thread of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeThread {
    /// Runs connections, from accept to close; numbered from 0.
    Io(usize),
    /// Runs openraft's tasks for all groups, the peers' streams, and timers.
    Raft,
    /// Applies entries to the keyspace of a replica; numbered from 0.
    Apply(usize),
    /// Runs one slow script that only reads, or compiles one module; numbered from 0.
    Script(usize),
    /// Runs one slow query; numbered from 0.
    Query(usize),
    /// Encodes snapshots and frees large values, so that no other thread has to wait.
    Reclaim,
    /// Writes one RDB file; numbered from 0.
    Save(usize),
    /// Loads RDB and AOF files.
    Load,
    /// Answers Sentinel clients.
    Sentinel,
    /// Does the file I/O of a process with `--sentinel`.
    Housekeeping,
    /// Serves operators: gRPC, HTTP, and the admin requests of other nodes.
    Admin,
}

/// The work of a [`NodeThread`]. It is created on that thread and never leaves it.
pub type ThreadMain = Box<dyn FnOnce() -> Pin<Box<dyn Future<Output = ()>>> + Send>;

/// Runs the threads of a node.
pub trait Threads: Send + Sync + 'static {
    /// How many I/O threads there are.
    fn io_threads(&self) -> usize;
    /// Up to this many connections all go to the first I/O thread.
    fn packed_connections_max(&self) -> usize {
        0
    }
    /// Starts a thread with its work. Called once for each thread.
    fn start(&self, thread: NodeThread, main: ThreadMain) -> io::Result<()>;
}

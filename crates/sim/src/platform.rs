//! The platform of a simulated node: simulated disk, network and clocks, and tasks in place of threads.

use std::io;
use std::sync::Arc;

use node::{LogBounds, ManifestStore, NodeThread, Notes, Random, ThreadMain, Threads};
use parking_lot::Mutex;
use raft::NodeId;
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};

use crate::tasks;

/// The log limits are so small that even short simulation runs take snapshots.
pub(crate) const LOG_BOUNDS: LogBounds =
    LogBounds { tail_bytes_max: 4000, snapshot_log_bytes: 12_000, long_log_bytes_max: 0, retention_bytes: 8000 };

/// Random numbers from a seed. Clones share the sequence.
#[derive(Clone)]
pub(crate) struct SimRandom(Arc<Mutex<SmallRng>>);

impl SimRandom {
    pub(crate) fn new(seed: u64) -> Self {
        Self(Arc::new(Mutex::new(SmallRng::seed_from_u64(seed))))
    }
}

impl Random for SimRandom {
    fn next_u64(&self) -> u64 {
        self.0.lock().next_u64()
    }
}

/// Collects the main functions of a node's threads, until the host runs them all as tasks of one `LocalSet`. Threads
/// that the node starts later become tasks of the same `LocalSet`.
#[derive(Clone, Default)]
pub(crate) struct SimThreads(Arc<Mutex<CollectedThreads>>);

#[derive(Default)]
struct CollectedThreads {
    work: Vec<ThreadMain>,
    is_taken: bool,
}

impl SimThreads {
    /// Takes the threads that were started so far.
    pub(crate) fn take(&self) -> Vec<ThreadMain> {
        let mut collected = self.0.lock();
        collected.is_taken = true;
        std::mem::take(&mut collected.work)
    }
}

impl Threads for SimThreads {
    fn io_threads(&self) -> usize {
        2
    }

    fn start(&self, _: NodeThread, main: ThreadMain) -> io::Result<()> {
        let mut collected = self.0.lock();
        if collected.is_taken {
            drop(tasks::spawn(async move { main().await }));
        } else {
            collected.work.push(main);
        }
        Ok(())
    }
}

/// The simulated `notes` file, in which a node records what it knows about the logs of other nodes. A power cut may
/// destroy the newest version.
#[derive(Clone, Default)]
pub(crate) struct SimNotes(Arc<Mutex<NotesVersions>>);

#[derive(Clone, Default)]
struct NotesVersions {
    newest: Vec<u8>,
    before: Vec<u8>,
}

impl SimNotes {
    /// Makes an independent copy, for a copied data directory.
    pub(crate) fn copy(&self) -> Self {
        Self(Arc::new(Mutex::new(self.0.lock().clone())))
    }

    /// Drops the newest version, as if it had not reached the disk.
    pub(crate) fn lose_newest(&self) {
        let mut written = self.0.lock();
        written.newest = written.before.clone();
    }
}

impl Notes for SimNotes {
    fn load(&self) -> Vec<u8> {
        self.0.lock().newest.clone()
    }

    fn save(&mut self, bytes: Vec<u8>) {
        let mut written = self.0.lock();
        written.before = std::mem::replace(&mut written.newest, bytes);
    }
}

/// The simulated file with the node's replica manifest (the list of its replicas). It is durable as soon as it is
/// saved.
#[derive(Clone, Default)]
pub(crate) struct SimManifestStore(Arc<Mutex<Vec<u8>>>);

impl SimManifestStore {
    /// Makes an independent copy, for a copied data directory.
    pub(crate) fn copy(&self) -> Self {
        Self(Arc::new(Mutex::new(self.0.lock().clone())))
    }
}

impl ManifestStore for SimManifestStore {
    fn load(&self) -> io::Result<Vec<u8>> {
        Ok(self.0.lock().clone())
    }

    fn save(&mut self, _: NodeId, bytes: &[u8]) -> io::Result<()> {
        *self.0.lock() = bytes.to_vec();
        Ok(())
    }
}

/// The admin API of a simulated node starts no processes.
pub(crate) struct NoProcesses;

impl node::Launcher for NoProcesses {
    fn can_log_in(&self) -> bool {
        true
    }

    fn start(&self, _: &node::JobSpec, _: Option<String>) -> io::Result<Box<dyn node::Job>> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn is_replaced(&self) -> bool {
        false
    }

    fn check(&self) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

//! What all sessions share to run queries: the threads for slow ones, and the cursors.

mod cursors;

use std::sync::Arc;

use platform::tasks::Spawner;
use tokio::sync::Semaphore;

use cursors::Cursors;

/// The most slow queries and reads that run on threads of their own. Further ones wait for their turn.
pub(crate) const THREADS_MAX: u32 = 8;

pub(crate) struct NodeQueries {
    pub(crate) threads: Spawner,
    /// One permit for each thread that may run.
    pub(crate) turns: Arc<Semaphore>,
    pub(crate) cursors: Cursors,
}

impl NodeQueries {
    pub(crate) fn new(threads: Spawner) -> Self {
        Self { threads, turns: Arc::new(Semaphore::new(THREADS_MAX as usize)), cursors: Cursors::default() }
    }
}

//! The state of scripts and functions that belongs to the node. Each shard has its own script cache and functions.

use parking_lot::Mutex;
use platform::ReadFile;
use platform::tasks::Spawner;

use crate::acknowledged_changes::FunctionChanges;
use crate::slow_scripts::RunningScripts;

/// What all sessions share to run scripts and functions.
pub(crate) struct NodeScripts {
    /// The scripts that clients have sent to this node while it was a replica.
    pub(crate) replica_cache: Mutex<shard::Scripts>,
    /// The changes of functions that this node has acknowledged to its clients.
    pub(crate) function_changes: FunctionChanges,
    /// Starts threads for slow scripts, and for compiling modules.
    pub(crate) threads: Spawner,
    /// Reads the files of modules.
    pub(crate) read_file: ReadFile,
    /// The node compiles one module or function library at a time.
    pub(crate) compiling: tokio::sync::Semaphore,
    /// Read-only scripts and those across shards first run with a share of the memory for scripts. One that needs more
    /// runs again with this permit, and with all of that memory.
    pub(crate) large: tokio::sync::Semaphore,
    /// The slow scripts that are running on the threads from `threads`.
    pub(crate) running: RunningScripts,
    /// The scripts that this node's proxy runs across shards.
    pub(crate) across_shards: RunningScripts,
}

impl NodeScripts {
    pub(crate) fn new(threads: Spawner, read_file: ReadFile) -> Self {
        Self {
            replica_cache: Mutex::default(),
            function_changes: FunctionChanges::default(),
            threads,
            read_file,
            compiling: tokio::sync::Semaphore::new(1),
            large: tokio::sync::Semaphore::new(1),
            running: RunningScripts::default(),
            across_shards: RunningScripts::default(),
        }
    }

    /// The scripts across shards that count as slow. Each of their commands takes a round trip, so that takes longer
    /// than for other scripts.
    pub(crate) fn slow_across_shards(&self, now_ns: u64) -> Vec<std::sync::Arc<shard::RunningScript>> {
        const SLOW_NS: u64 = 500_000_000;
        self.across_shards.begun_by(now_ns.saturating_sub(SLOW_NS))
    }
}

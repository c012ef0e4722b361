//! The state of scripts and functions that belongs to the node. Each shard has its own script cache and functions.

use std::sync::Arc;

use parking_lot::Mutex;
use platform::ReadFile;
use platform::tasks::Spawner;
use shard::RunningScripts;

use crate::acknowledged_changes::FunctionChanges;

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
    pub(crate) large: Arc<tokio::sync::Semaphore>,
    /// The slow scripts that are running on the threads from `threads`.
    pub(crate) running: RunningScripts,
}

impl NodeScripts {
    pub(crate) fn new(threads: Spawner, read_file: ReadFile) -> Self {
        Self {
            replica_cache: Mutex::default(),
            function_changes: FunctionChanges::default(),
            threads,
            read_file,
            compiling: tokio::sync::Semaphore::new(1),
            large: Arc::new(tokio::sync::Semaphore::new(1)),
            running: RunningScripts::default(),
        }
    }
}

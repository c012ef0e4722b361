//! The scripts that run as reads on threads of their own, for SCRIPT KILL and FUNCTION STATS.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

/// The reply to a command while a script has been running for too long.
pub(crate) const BUSY: &str = "BUSY Valkey is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE.";

/// The most scripts that run on threads of their own. Further slow scripts are refused.
const RUNNING_MAX: usize = 16;

/// The slow read-only scripts that are running, by client id.
#[derive(Default)]
pub(crate) struct RunningScripts(Mutex<BTreeMap<u64, Arc<RunningScript>>>);

/// One script that runs.
pub(crate) struct RunningScript {
    /// The hash of the script, or the name of the function.
    pub(crate) name: String,
    /// Whether the script is a function (FCALL).
    pub(crate) is_function: bool,
    /// The arguments of the call.
    pub(crate) words: Vec<Vec<u8>>,
    /// When the script began, by the monotonic clock.
    pub(crate) since_ns: u64,
    is_killed: AtomicBool,
}

impl RunningScript {
    pub(crate) fn new(name: String, is_function: bool, words: Vec<Vec<u8>>, since_ns: u64) -> Self {
        Self { name, is_function, words, since_ns, is_killed: AtomicBool::new(false) }
    }

    /// Whether the script was killed and has to stop.
    pub(crate) fn is_killed(&self) -> bool {
        self.is_killed.load(Ordering::Relaxed)
    }
}

impl RunningScripts {
    /// Registers a client's running script. `None`: too many scripts are running.
    pub(crate) fn begin(&self, client: u64, running: RunningScript) -> Option<Arc<RunningScript>> {
        let mut all = self.0.lock();
        if all.len() >= RUNNING_MAX {
            return None;
        }
        let running = Arc::new(running);
        all.insert(client, Arc::clone(&running));
        Some(running)
    }

    /// Records that a client's script has ended.
    pub(crate) fn end(&self, client: u64) {
        self.0.lock().remove(&client);
    }

    /// Kills all functions if `functions` is set, and otherwise all scripts. Returns whether any was killed, and
    /// whether any of the other kind is running.
    pub(crate) fn kill(&self, functions: bool) -> (bool, bool) {
        let all = self.0.lock();
        let (mut killed, mut others) = (false, false);
        for running in all.values() {
            if running.is_function == functions {
                running.is_killed.store(true, Ordering::Relaxed);
                killed = true;
            } else {
                others = true;
            }
        }
        (killed, others)
    }

    /// The script that has run longest.
    pub(crate) fn longest(&self) -> Option<Arc<RunningScript>> {
        self.0.lock().values().min_by_key(|running| running.since_ns).cloned()
    }
}

//! The scripts that run outside of a shard's evaluation, for SCRIPT KILL and FUNCTION STATS: slow reads on threads of their
//! own, and scripts across shards.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use shard::RunningScript;

/// The reply to a command while a script has been running for too long.
pub(crate) const BUSY: &str = "BUSY Valkey is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE.";

/// Running scripts, by client id.
#[derive(Default)]
pub(crate) struct RunningScripts(Mutex<BTreeMap<u64, Arc<RunningScript>>>);

/// Lists a script until this is dropped.
pub(crate) struct Listed<'a> {
    list: &'a RunningScripts,
    pub(crate) script: Arc<RunningScript>,
}

impl RunningScripts {
    /// Lists a client's script, unless `count_max` scripts are running.
    pub(crate) fn begin(&self, script: RunningScript, count_max: usize) -> Option<Listed<'_>> {
        let mut all = self.0.lock();
        (all.len() < count_max).then(|| {
            let script = Arc::new(script);
            all.insert(script.client, Arc::clone(&script));
            Listed { list: self, script }
        })
    }

    /// The scripts that began by this time of the monotonic clock.
    pub(crate) fn begun_by(&self, time_ns: u64) -> Vec<Arc<RunningScript>> {
        self.0.lock().values().filter(|script| script.since_ns <= time_ns).cloned().collect()
    }
}

impl Drop for Listed<'_> {
    fn drop(&mut self) {
        self.list.0.lock().remove(&self.script.client);
    }
}

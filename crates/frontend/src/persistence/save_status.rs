//! The state of RDB saves: which save is running, and how the last one ended. `save.rs` writes the files.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;
use platform::CreateFile;
use platform::tasks::Spawner;
use tokio::sync::Notify;

use crate::persistence::stream_state::StreamKeyTarget;

const IN_PROGRESS: &str = "Background save already in progress";

/// The status of RDB saves, with the file creator and the thread spawner that a save needs.
pub(crate) struct SaveState {
    pub(crate) create: Arc<CreateFile>,
    pub(crate) threads: Spawner,
    state: Arc<Mutex<SaveStatus>>,
    /// Notified when `save` changes.
    pub(crate) points_changed: Notify,
    /// How many RDB files, full resynchronizations and change feeds have omitted state of a stream key since the start
    /// (see `stream_state.rs`).
    pub(crate) stream_state_losses: Arc<AtomicU64>,
}

/// A guard for the save that is running. The next save can begin once the guard is dropped.
pub(crate) struct RunningSave {
    state: Arc<Mutex<SaveStatus>>,
    pub(super) is_cancelled: Arc<AtomicBool>,
}

/// The save status that INFO and LASTSAVE report.
#[derive(Clone, Default)]
pub(crate) struct SaveStatus {
    /// Set while a file is being written: when the save began, by the wall clock, and its cancellation flag.
    running: Option<(u64, Arc<AtomicBool>)>,
    /// When the last RDB file was completed, by the wall clock; 0 if none was written since the start.
    pub(crate) saved_ms: u64,
    /// The revision of the data in the last file.
    pub(crate) saved_revision: u64,
    /// How long the last save took.
    pub(crate) took_ms: Option<u64>,
    /// How many files were written since the start.
    pub(crate) count: u64,
    /// When the last attempt failed; `None` if it did not.
    pub(crate) failed_ms: Option<u64>,
}

impl SaveStatus {
    /// When the running save began, in Unix milliseconds; `None` if no save is running.
    pub(crate) fn running_since_ms(&self) -> Option<u64> {
        self.running.as_ref().map(|(since_ms, _)| *since_ms)
    }
}

impl SaveState {
    pub(crate) fn new(create: Arc<CreateFile>, threads: Spawner) -> Self {
        Self {
            create,
            threads,
            state: Arc::default(),
            points_changed: Notify::new(),
            stream_state_losses: Arc::default(),
        }
    }

    /// Creates the [`StreamKeyTarget`] for an RDB file or a feed consumer. `keeps_state` says whether it gets the state
    /// of stream keys that only Redis 8.8 stores.
    pub(crate) fn stream_target(&self, name: String, keeps_state: bool) -> StreamKeyTarget {
        StreamKeyTarget { name, keeps_state, losses: Arc::clone(&self.stream_state_losses) }
    }

    /// The current status of saves.
    pub(crate) fn state(&self) -> SaveStatus {
        self.state.lock().clone()
    }

    /// Cancels the running save. Returns whether there is one.
    pub(crate) fn cancel(&self) -> bool {
        let state = self.state.lock();
        state.running.iter().for_each(|(_, is_cancelled)| is_cancelled.store(true, Ordering::Relaxed));
        state.running.is_some()
    }

    /// Marks a save as running. The caller then writes the file.
    ///
    /// # Errors
    /// If a save is already running.
    pub(crate) fn begin(&self, now_ms: u64) -> io::Result<RunningSave> {
        let mut state = self.state.lock();
        if state.running.is_some() {
            return Err(io::Error::other(IN_PROGRESS));
        }
        let is_cancelled = Arc::new(AtomicBool::new(false));
        state.running = Some((now_ms, Arc::clone(&is_cancelled)));
        Ok(RunningSave { state: Arc::clone(&self.state), is_cancelled })
    }

    /// Treats `revision` as saved, so that only later changes count as changes since the last save.
    pub(crate) fn count_from(&self, revision: u64) {
        self.state.lock().saved_revision = revision;
    }
}

impl RunningSave {
    /// Records the outcome of the save: the revision of the saved data, or `None` if the save failed.
    pub(crate) fn end(self, now_ms: u64, saved_revision: Option<u64>) {
        let mut state = self.state.lock();
        let since_ms = state.running.take().map_or(now_ms, |(since_ms, _)| since_ms);
        if let Some(revision) = saved_revision {
            (state.saved_ms, state.saved_revision, state.failed_ms) = (now_ms, revision, None);
            state.took_ms = Some(now_ms.saturating_sub(since_ms));
            state.count += 1;
        } else {
            state.failed_ms = Some(now_ms);
        }
    }
}

impl Drop for RunningSave {
    fn drop(&mut self) {
        let mut state = self.state.lock();
        // After `end`, `running` may already belong to the next save.
        if state.running.as_ref().is_some_and(|(_, is_cancelled)| Arc::ptr_eq(is_cancelled, &self.is_cancelled)) {
            state.running = None;
        }
    }
}

//! Tells INFO whether a replica is writing a snapshot.

use std::sync::Arc;

/// Counts the snapshots in progress.
#[derive(Default)]
pub struct SnapshotStatus {
    /// Each snapshot in progress holds a clone.
    saving: Arc<()>,
}

impl SnapshotStatus {
    /// A snapshot counts as in progress until the result is dropped.
    pub fn begin(&self) -> Arc<()> {
        Arc::clone(&self.saving)
    }

    /// Whether a snapshot is in progress.
    pub fn is_saving(&self) -> bool {
        Arc::strong_count(&self.saving) > 1
    }
}

//! The interface through which a process remembers the item that it died in.
//!
//! A committed item that ends or blocks apply does so again at every start. The operator can skip it offline
//! ([`crate::Replay::skip`]), and needs its name for that.

use std::time::Duration;

use crate::entry::item_id::ItemId;

/// How often [`CrashMarker::save`] is called while a job of the apply thread lasts.
pub(crate) const SAVE_EVERY: Duration = Duration::from_millis(50);

/// Follows apply through the log of one replica. Nothing that it does can change the replica's state.
pub trait CrashMarker: Send + Sync {
    /// Apply calls this before each entry and each item.
    fn begin(&self, item: ItemId);
    /// Apply is slow, so the running item should outlive the process. Must not block.
    fn save(&self);
    /// All entries up to this index are applied, and none is running. Must not block.
    fn finish(&self, index: u64);
}

//! Tracks how far backups have read the log, so that a snapshot does not purge what they read next.

use std::collections::VecDeque;
use std::time::Duration;

use parking_lot::Mutex;

use crate::bindings::runtime::LocalInstant;

/// A reader that is silent for this long no longer counts.
const REMEMBERED: Duration = Duration::from_secs(15);
const PERIOD: Duration = Duration::from_secs(1);

/// For each recent period: when it began, and the lowest index that was asked for in it.
#[derive(Default)]
pub(crate) struct LogReaders(Mutex<VecDeque<(LocalInstant, u64)>>);

impl LogReaders {
    pub(super) fn record(&self, index: u64, now: LocalInstant) {
        let mut periods = self.0.lock();
        match periods.back_mut().filter(|(began, _)| now < *began + PERIOD) {
            Some((_, lowest)) => *lowest = index.min(*lowest),
            None => periods.push_back((now, index)),
        }
    }

    /// The index up to which all recent readers have the log; `None` without a reader.
    pub(super) fn held_by_all(&self, now: LocalInstant) -> Option<u64> {
        let mut periods = self.0.lock();
        periods.retain(|(began, _)| now < *began + REMEMBERED);
        periods.iter().map(|(_, lowest)| lowest.saturating_sub(1)).min()
    }
}

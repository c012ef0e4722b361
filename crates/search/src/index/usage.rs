//! How often and when an index was used on this replica. All snapshots of an index share the figures.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};

pub(crate) const DIALECT_COUNT: usize = 4;

#[derive(Default)]
pub(crate) struct Usage {
    counts: [AtomicUsize; DIALECT_COUNT],
    last_used_ms: AtomicU64,
}

impl Usage {
    pub(crate) fn record(&self, dialect: usize) {
        self.counts[dialect - 1].fetch_add(1, Relaxed);
    }

    /// The queries in each dialect.
    pub(crate) fn counts(&self) -> [usize; DIALECT_COUNT] {
        self.counts.each_ref().map(|count| count.load(Relaxed))
    }

    /// Starts the timeout of a temporary index anew.
    pub(crate) fn touch(&self, now_ms: u64) {
        self.last_used_ms.fetch_max(now_ms, Relaxed);
    }

    pub(crate) fn last_used_ms(&self) -> u64 {
        self.last_used_ms.load(Relaxed)
    }
}

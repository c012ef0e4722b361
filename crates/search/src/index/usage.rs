//! How often an index was queried on this replica. All snapshots of an index share the counts.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

pub(crate) const DIALECT_COUNT: usize = 4;

#[derive(Default)]
pub(crate) struct Usage([AtomicUsize; DIALECT_COUNT]);

impl Usage {
    pub(crate) fn record(&self, dialect: usize) {
        self.0[dialect - 1].fetch_add(1, Relaxed);
    }

    /// The queries in each dialect.
    pub(crate) fn counts(&self) -> [usize; DIALECT_COUNT] {
        self.0.each_ref().map(|count| count.load(Relaxed))
    }
}

//! The status of an import ([`crate::import`]), as connections see it.

use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

use super::Shard;
use crate::import::{Import, Stage};

/// The status of an import, readable without the data lock.
#[derive(Default)]
pub struct ImportStatus {
    /// Only a part of the data is loaded, so no client may be served.
    pub is_incomplete: AtomicBool,
    /// Clients cannot change the data.
    pub is_importing: AtomicBool,
    /// The node is configured to replicate from an external server.
    has_source: AtomicBool,
    /// The first failed command in the most recent entry that had a failure.
    pub(crate) failure: Mutex<Option<Failure>>,
}

/// A command of an import that has failed.
pub(crate) struct Failure {
    /// The id of the import, and the number of the entry.
    pub(crate) entry: (u64, u64),
    /// The position of the command in the entry.
    pub(crate) index: u32,
    pub(crate) error: String,
}

impl Shard {
    /// Whether the shard replicates from an external server, or is about to. Clients cannot change the data then.
    pub fn follows_source(&self) -> bool {
        self.applied.import.has_source.load(Ordering::Relaxed)
            || self.applied.import.is_importing.load(Ordering::Relaxed)
    }

    /// Whether the shard has no data, and waits for its first copy of a source. It would answer reads with nil.
    #[inline]
    pub fn awaits_first_copy(&self) -> bool {
        let is_empty = || self.applied.summary().key_count() == 0;
        let has_copy = |import: Import| matches!(import.stage, Stage::Following { .. } | Stage::Halted { .. });
        self.applied.import.has_source.load(Ordering::Relaxed) && is_empty() && !self.import().is_some_and(has_copy)
    }

    /// With `true`, starts to refuse writes, because the shard will replicate from an external server. With `false`,
    /// accepts writes again as soon as no import is running.
    pub fn follow_source(&self, follows: bool) {
        self.applied.import.has_source.store(follows, Ordering::Relaxed);
    }
}

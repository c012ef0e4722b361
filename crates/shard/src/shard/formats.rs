//! The entry formats that this binary reads, and those that the shard's group writes.
//!
//! Each entry is written in the oldest format that can express it. So even if all members can read a newer format, a
//! group keeps writing the first format until a feature needs the newer one. Until then an operator can downgrade to
//! the earlier release.

use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};

use crate::entry::{EntryError, FIRST_ENTRY_FORMAT, NEWEST_ENTRY_FORMAT};

/// The entry format versions that one replica can read, may write, and has seen in its log.
pub struct EntryFormats {
    read: AtomicU8,
    allowed: AtomicU8,
    written: AtomicU8,
    is_negotiated: AtomicBool,
}

impl Default for EntryFormats {
    fn default() -> Self {
        let first = || AtomicU8::new(FIRST_ENTRY_FORMAT);
        Self {
            read: AtomicU8::new(NEWEST_ENTRY_FORMAT),
            allowed: first(),
            written: first(),
            is_negotiated: AtomicBool::new(false),
        }
    }
}

impl EntryFormats {
    /// Sets the newest format that this binary reads.
    pub fn read(&self, version: u8) {
        self.read.store(version, Ordering::Relaxed);
    }

    /// Lets the group write formats up to this one. Returns the newest format that the group has written, which all its
    /// members must be able to read.
    pub fn allow(&self, version: u8) -> u8 {
        let written = self.written.load(Ordering::Relaxed);
        self.allowed.store(version.max(written), Ordering::Relaxed);
        self.is_negotiated.store(true, Ordering::Release);
        written
    }

    /// Whether [`Self::allow`] was called since startup. Until then, only the formats that the group has already
    /// written are allowed.
    pub fn is_negotiated(&self) -> bool {
        self.is_negotiated.load(Ordering::Acquire)
    }

    /// The newest format that the group has written.
    pub fn written(&self) -> u8 {
        self.written.load(Ordering::Relaxed)
    }

    /// Whether the group may write this format.
    pub fn allows(&self, version: u8) -> bool {
        version <= self.allowed.load(Ordering::Relaxed)
    }

    /// Records that an entry or a snapshot has this format.
    ///
    /// # Errors
    /// If this binary cannot read the format.
    pub(crate) fn record(&self, version: u8) -> Result<(), EntryError> {
        let known = self.read.load(Ordering::Relaxed);
        self.written.fetch_max(version, Ordering::Relaxed);
        self.allowed.fetch_max(version, Ordering::Relaxed);
        if version > known { Err(EntryError::Newer(version, known)) } else { Ok(()) }
    }
}

//! The entry formats that this binary reads, and those that the shard's group writes.
//!
//! Each entry is written in the oldest format that can express it. So even if all members can read a newer format, a
//! group keeps writing the first format until a feature needs the newer one. Until then an operator can downgrade to
//! the earlier release.

use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};

use crate::entry::{EntryError, FIRST_ENTRY_FORMAT, NEWEST_ENTRY_FORMAT};

/// After this many rounds of negotiation, a leader stops waiting for the nodes that have never answered.
const SILENT_ROUNDS_MAX: u8 = 2;

/// The entry format versions that one replica can read, may write, and has seen in its log.
pub struct EntryFormats {
    read: AtomicU8,
    allowed: AtomicU8,
    written: AtomicU8,
    is_negotiated: AtomicBool,
    /// Only nodes that have never answered keep the group from writing the newest format.
    awaits_answers: AtomicBool,
    /// For how many rounds of negotiation this replica has led and awaited answers.
    silent_rounds: AtomicU8,
}

impl Default for EntryFormats {
    fn default() -> Self {
        let first = || AtomicU8::new(FIRST_ENTRY_FORMAT);
        Self {
            read: AtomicU8::new(NEWEST_ENTRY_FORMAT),
            allowed: first(),
            written: first(),
            is_negotiated: AtomicBool::new(false),
            awaits_answers: AtomicBool::new(true),
            silent_rounds: AtomicU8::new(0),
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

    /// Records whether only nodes that have never answered keep the group from writing the newest format. Call it after
    /// [`Self::allow`].
    pub fn set_awaits_answers(&self, awaits: bool) {
        self.awaits_answers.store(awaits, Ordering::Release);
    }

    /// Records the end of a periodic round of negotiation.
    pub fn count_round(&self, leads: bool) {
        let counts = leads && self.awaits_answers.load(Ordering::Acquire);
        let rounds = if counts { self.silent_rounds.load(Ordering::Relaxed).saturating_add(1) } else { 0 };
        self.silent_rounds.store(rounds, Ordering::Relaxed);
    }

    /// Whether a command has nothing to gain from waiting for the negotiation. A node that is down delays this once
    /// for each leadership, and not for each client.
    pub fn is_settled(&self) -> bool {
        self.allows(NEWEST_ENTRY_FORMAT)
            || !self.awaits_answers.load(Ordering::Acquire)
            || self.is_negotiated() && self.silent_rounds.load(Ordering::Relaxed) >= SILENT_ROUNDS_MAX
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_leadership_waits_two_rounds_for_silent_nodes() {
        let formats = EntryFormats::default();
        formats.allow(NEWEST_ENTRY_FORMAT - 1);
        formats.set_awaits_answers(true);
        let settled = [false, false, true, true, true, false, true].map(|leads| {
            formats.count_round(leads);
            formats.is_settled()
        });
        assert_eq!(settled, [false, false, false, true, true, false, false]);
        formats.set_awaits_answers(false);
        assert!(formats.is_settled(), "an older node has answered");
    }

    #[test]
    fn a_group_that_has_written_the_newest_format_waits_for_nobody() {
        let formats = EntryFormats::default();
        assert!(!formats.is_settled());
        assert!(formats.record(NEWEST_ENTRY_FORMAT).is_ok());
        assert!(formats.is_settled());
    }
}

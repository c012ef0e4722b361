//! Reads the slot migrations from a log that no replica applies, such as that of a backup.

use resp::ArgumentRanges;

use crate::entry::{EntryKind, Reader};
use crate::slot_migration::{ImportHead, MigrationOutcome, SlotAssignment, parse_close};

/// The migrations that a log entry names, each with its outcome as far as that entry knows it.
pub fn migrations_in(payload: &[u8]) -> Vec<(u64, MigrationOutcome)> {
    let mut ranges = ArgumentRanges::default();
    let mut read = || {
        let (header, mut reader) = Reader::open(payload, &mut ranges).ok()?;
        let words = (header.kind == EntryKind::SlotMigrations).then(|| reader.array().ok())??;
        match words.get(0)? {
            b"SLOTS" => Some(SlotAssignment::parse(words)?.migrations),
            b"CLOSE" => Some(vec![(parse_close(words)?.0, MigrationOutcome::Runs)]),
            _ => Some(vec![(ImportHead::parse(words)?.number, MigrationOutcome::Runs)]),
        }
    };
    read().unwrap_or_default()
}

//! Finds out when and with which write a stored log ends, without opening its group.

use std::io;

use raft::{GroupId, LogId, LogStore};

use crate::entry::{entry_time_ms, may_change_keys};

/// How many entries at the end of the log are searched. Raft's internal entries have no timestamp.
const SEARCHED_ENTRIES_MAX: usize = 1000;

/// The timestamp of the last entry that has one, in ms since 1970.
///
/// # Errors
/// If the log cannot be read.
pub async fn newest_entry_time_ms(store: &impl LogStore, group: GroupId) -> io::Result<Option<u64>> {
    let log = store.load(group)?;
    let indexes = log.purged.map_or(0, |purged| purged.index + 1)..log.last.map_or(0, |last| last.index + 1);
    for index in indexes.rev().take(SEARCHED_ENTRIES_MAX) {
        let entries = store.read(group, index, index + 1, usize::MAX).await?;
        let missing = || io::Error::other(format!("entry {index} is missing in the log of shard {group}"));
        if let Some(time_ms) = entry_time_ms(&entries.first().ok_or_else(missing)?.bytes) {
            return Ok(Some(time_ms));
        }
    }
    Ok(None)
}

/// An entry after which the log changes no key; `None` if the shard has never had a write.
///
/// # Errors
/// If the log cannot be read.
pub async fn newest_write(store: &impl LogStore, group: GroupId) -> io::Result<Option<LogId>> {
    let log = store.load(group)?;
    let indexes = log.purged.map_or(0, |purged| purged.index + 1)..log.last.map_or(0, |last| last.index + 1);
    for (count, index) in indexes.rev().enumerate() {
        let entries = store.read(group, index, index + 1, usize::MAX).await?;
        let missing = || io::Error::other(format!("entry {index} is missing in the log of shard {group}"));
        let entry = entries.first().ok_or_else(missing)?;
        if count == SEARCHED_ENTRIES_MAX || may_change_keys(&entry.bytes) {
            return Ok(Some(entry.id));
        }
    }
    Ok(log.purged)
}

//! The periods that a backup knows only from the disk of a restarted master.
//!
//! A node cannot tell a restart from a rollback of its volume. If all voters were rolled back, their log looks as if
//! the shard had been idle from the volume's snapshot until the restart. A log is certain only for the times at which
//! the backup was following it, or its master's process was already running.
//!
//! The optional file `<shard>/unseen` has a line for each other period: from the time that the backup had reached, or
//! 0, to the start of the master that it then read.

use crate::{Backup, Error, ShardCopy, Store};

/// A line of `<shard>/unseen`. The times are in ms since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unseen {
    /// The backup had all writes up to this time.
    pub from_ms: u64,
    /// When the master's process started.
    pub started_ms: u64,
}

impl Unseen {
    /// The path of a shard's file, relative to the backup's folder.
    pub fn file_name(shard_id: &str) -> String {
        format!("{shard_id}/unseen")
    }

    /// Encodes the period as a line of the file.
    pub fn encode(&self) -> String {
        format!("{} {}\n", self.from_ms, self.started_ms)
    }

    fn decode(line: &str) -> Option<Self> {
        let (from, started) = line.split_once(' ')?;
        Some(Self { from_ms: from.parse().ok()?, started_ms: started.parse().ok()? })
    }

    /// Reads the periods of a shard, from the store if one is given; `None` if the backup records none.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn read(backup: &Backup, shard: &ShardCopy, store: Option<&Store>) -> Result<Option<Vec<Self>>, Error> {
        backup.read_optional(&Self::file_name(&shard.id), store, |text| text.lines().map(Self::decode).collect())
    }

    /// Whether this time lies in the period.
    pub fn contains(&self, time_ms: u64) -> bool {
        self.from_ms < time_ms && time_ms < self.started_ms
    }
}

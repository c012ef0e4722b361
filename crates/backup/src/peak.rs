//! The most keys that a shard had while a backup followed it. The counts from the start of a continuous backup say
//! nothing about the data that it has copied since.
//!
//! The optional file `<shard>/peak` gets a line with the number of keys whenever that has grown notably. The line `?`
//! says that the backup has copied writes whose keys it could not count in time. The optional files
//! `<shard>/peak-<database>` have the same lines for single databases.

use std::collections::BTreeMap;

use crate::{Backup, Error, KeyCounts, ShardCopy, Store};

/// A count is recorded if it exceeds the last one by this fraction, so that the file stays short.
const GROWTH_DIVISOR: u64 = 8;
const UNCERTAIN: &str = "?";

/// The content of `<shard>/peak`, or the sum over all shards.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Peak {
    /// The highest count.
    pub keys: u64,
    /// Whether there may have been far more keys.
    pub is_uncertain: bool,
}

impl Peak {
    /// The path of a shard's file, relative to the backup's folder.
    pub fn file_name(shard_id: &str) -> String {
        format!("{shard_id}/peak")
    }

    /// The path of the file for one database of a shard.
    pub fn database_file_name(shard_id: &str, database: u8) -> String {
        format!("{shard_id}/peak-{database}")
    }

    /// The most keys that each database of a shard was seen with. `None` if the shard has no counts.
    pub(crate) fn by_database(
        backup: &Backup,
        shard: &ShardCopy,
        store: Option<&Store>,
    ) -> Result<Option<BTreeMap<u8, u64>>, Error> {
        let Some(KeyCounts { mut keys, .. }) = KeyCounts::read(backup, shard, store)? else { return Ok(None) };
        let prefix = Self::file_name(&shard.id) + "-";
        for file in &backup.manifest.files {
            if let Some(database) = file.path.strip_prefix(&prefix).and_then(|number| number.parse().ok())
                && let Some(peak) = backup.read_optional(&file.path, store, Self::decode)?
            {
                let known = keys.entry(database).or_default();
                *known = peak.keys.max(*known);
            }
        }
        Ok(Some(keys))
    }

    /// Takes a new count into account. `is_late`: keys may have come and gone since the last one. Returns the lines
    /// that the file must get.
    pub fn add(&mut self, keys: u64, is_late: bool) -> String {
        let mut lines = String::new();
        if keys > self.keys.saturating_add(self.keys / GROWTH_DIVISOR) {
            self.keys = keys;
            lines = format!("{keys}\n");
        }
        if is_late && !self.is_uncertain {
            self.is_uncertain = true;
            lines = format!("{lines}{UNCERTAIN}\n");
        }
        lines
    }

    fn decode(text: &str) -> Option<Self> {
        text.lines().try_fold(Self::default(), |peak, line| match line {
            UNCERTAIN => Some(Self { is_uncertain: true, ..peak }),
            keys => Some(Self { keys: keys.parse().ok()?, ..peak }),
        })
    }

    /// Reads the peak of a shard, from the store if one is given. Backups of Cairn 0.3.0 have only their first counts.
    ///
    /// # Errors
    /// If a file cannot be read.
    pub fn read(backup: &Backup, shard: &ShardCopy, store: Option<&Store>) -> Result<Self, Error> {
        if let Some(peak) = backup.read_optional(&Self::file_name(&shard.id), store, Self::decode)? {
            return Ok(peak);
        }
        let counts = KeyCounts::read(backup, shard, store)?;
        let is_uncertain = counts.as_ref().is_none_or(|counts| shard.next > counts.after + 1);
        Ok(Self { keys: counts.map_or(0, |counts| counts.keys.values().sum()), is_uncertain })
    }

    /// Sums the peaks of all shards.
    ///
    /// # Errors
    /// If a file cannot be read.
    pub fn sum(backup: &Backup, store: Option<&Store>) -> Result<Self, Error> {
        backup.manifest.shards.iter().try_fold(Self::default(), |sum, shard| {
            let Self { keys, is_uncertain } = Self::read(backup, shard, store)?;
            Ok(Self { keys: sum.keys.saturating_add(keys), is_uncertain: sum.is_uncertain || is_uncertain })
        })
    }
}

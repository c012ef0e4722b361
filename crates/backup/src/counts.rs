//! The number of keys that a shard had when it was copied, as the server counted them. A restore compares its own count
//! with this one.
//!
//! ```text
//! after 1207
//! 0 300
//! ```
//!
//! The first line says that the server had applied at least log index 1207 when it counted. Each further line has a
//! database and its number of keys.
//!
//! The file `<shard>/keys` is optional. It is missing if the shard was copied from a stopped node, or if the server
//! cannot count its keys.

use std::collections::BTreeMap;

use crate::{Backup, Error, ShardCopy, Store};

/// The content of `<shard>/keys`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyCounts {
    /// The server had applied at least this log index when it counted.
    pub after: u64,
    /// The number of keys in each non-empty database.
    pub keys: BTreeMap<u8, u64>,
}

impl KeyCounts {
    /// The path of a shard's key count file, relative to the backup's folder.
    pub fn file_name(shard_id: &str) -> String {
        format!("{shard_id}/keys")
    }

    /// Encodes the counts as the text of the file `<shard>/keys`.
    pub fn encode(&self) -> String {
        let lines = self.keys.iter().map(|(database, count)| format!("{database} {count}\n"));
        format!("after {}\n{}", self.after, lines.collect::<String>())
    }

    fn decode(text: &str) -> Option<Self> {
        let mut lines = text.lines();
        let after = lines.next()?.strip_prefix("after ")?.parse().ok()?;
        let count =
            |line: &str| line.split_once(' ').and_then(|(database, keys)| database.parse().ok().zip(keys.parse().ok()));
        Some(Self { after, keys: lines.map(count).collect::<Option<_>>()? })
    }

    /// Sums the keys of all shards of a backup by database; `None` unless every shard has a count.
    ///
    /// # Errors
    /// As [`Self::read`].
    pub fn sum(backup: &Backup, store: Option<&Store>) -> Result<Option<BTreeMap<u8, u64>>, Error> {
        let mut sums: BTreeMap<u8, u64> = BTreeMap::new();
        for shard in &backup.manifest.shards {
            let Some(counts) = Self::read(backup, shard, store)? else { return Ok(None) };
            counts.keys.into_iter().for_each(|(database, count)| *sums.entry(database).or_default() += count);
        }
        Ok(Some(sums))
    }

    /// Whether the logs of a backup have entries after its counts. True if that cannot be read.
    pub fn are_outdated(backup: &Backup, store: Option<&Store>) -> bool {
        let is_current = |shard: &ShardCopy| matches!(Self::read(backup, shard, store), Ok(Some(counts)) if shard.next <= counts.after + 1);
        !backup.manifest.shards.iter().all(is_current)
    }

    /// Reads the key counts of a shard, from the store if one is given; `None` if the backup has none.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn read(backup: &Backup, shard: &ShardCopy, store: Option<&Store>) -> Result<Option<Self>, Error> {
        backup.read_optional(&Self::file_name(&shard.id), store, Self::decode)
    }
}

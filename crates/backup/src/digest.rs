//! The digest of a shard's data, as its leader computed it from memory. A replay of the backup must give the same.
//!
//! ```text
//! index 1207 version 1 digest 5f0c3a9e1b7d2c48
//! ```
//!
//! The file `<shard>/digest` is optional, like the key counts.

use crate::{Backup, Error, ShardCopy};

/// The content of `<shard>/digest`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShardDigest {
    /// The last log entry that the leader had applied.
    pub index: u64,
    /// Digests of different versions cannot be compared.
    pub version: u64,
    /// The digest that `cairn-admin check` would compute at that entry.
    pub digest: u64,
}

impl ShardDigest {
    /// The path of a shard's digest file, relative to the backup's folder.
    pub fn file_name(shard_id: &str) -> String {
        format!("{shard_id}/digest")
    }

    /// Encodes the digest as the text of its file.
    pub fn encode(&self) -> String {
        format!("index {} version {} digest {:016x}\n", self.index, self.version, self.digest)
    }

    fn decode(text: &str) -> Option<Self> {
        let words: Vec<&str> = text.split_whitespace().collect();
        let ["index", index, "version", version, "digest", digest] = words[..] else { return None };
        let digest = u64::from_str_radix(digest, 16).ok()?;
        Some(Self { index: index.parse().ok()?, version: version.parse().ok()?, digest })
    }

    /// Reads the digest of a shard; `None` if the backup has none.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn read(backup: &Backup, shard: &ShardCopy) -> Result<Option<Self>, Error> {
        backup.read_optional(&Self::file_name(&shard.id), None, Self::decode)
    }
}

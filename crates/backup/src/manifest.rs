//! The manifest of a backup: readable text that lists the contents of the backup and the valid length of each file.
//!
//! ```text
//! cairn-backup 2                      the format version; 1 if there is no `fork` line
//! server 0.1.0                        the version of the server that was backed up
//! begun 2026-12-19T10:00:00.000Z      when the backup began
//! reaches 2026-12-19T10:00:07.250Z    the backup has every write that was acknowledged before this time
//! kind cluster                        `cluster`, or `server` for a standalone server
//! shard ID slots 0-5460 key A B since MS snapshot TERM INDEX log NEXT
//! fork TERM left MS began MS          a fork in the log of the shard above: see history.rs
//! file LENGTH SHA256 ID/log           the checksum of the file's first LENGTH bytes
//! end SHA256                          the checksum of all lines above
//! ```
//!
//! In a `shard` line, `A B` is the seed of the shard's hash function, and `MS` is the earliest time that can be
//! restored. `TERM INDEX` is the last entry that the snapshot covers, and `NEXT` is the index after the last log entry.
//! If the shard has no snapshot, its log begins at index 0.

use std::fmt::Write as _;
use std::path::Path;

use sha2::{Digest as _, Sha256};
use slot::SlotSet;

use crate::{Error, Fork, Record, format_timestamp, parse_timestamp};

/// The format that all versions read.
const FIRST_FORMAT: u32 = 1;
/// The format with forks, which is the newest.
const FORMAT: u32 = 2;
const HEAD: &str = "cairn-backup ";

/// The parsed manifest of a backup: its times, its shards, and the checksums of its files.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Manifest {
    /// The version of the server.
    pub server: String,
    /// When the backup was begun, in ms since 1970.
    pub begun_ms: u64,
    /// Every write that was acknowledged before this time is in the backup.
    pub reaches_ms: u64,
    /// True for a backup of a cluster, false for one of a standalone server.
    pub is_cluster: bool,
    /// The shards.
    pub shards: Vec<ShardCopy>,
    /// The files of the backup. [`crate::Writer::save`] fills them in.
    pub files: Vec<FileChecksum>,
}

/// A shard in a backup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShardCopy {
    /// The shard's id, which is also the name of its folder.
    pub id: String,
    /// The shard's slots when the manifest was written, as `0-99,200` or `all`. The shard's log says which slots it had
    /// at each earlier time.
    pub slots: String,
    /// The 128-bit seed of the hash function that the shard's hash tables use.
    pub hash_key: [u64; 2],
    /// The earliest time that can be restored, in ms since 1970: the time of the snapshot, or of the first entry that
    /// has a time. 0 if there is neither.
    pub since_ms: u64,
    /// The snapshot that the copy starts from; `None` if the log begins at index 0.
    pub snapshot: Option<SnapshotPosition>,
    /// The index after the last entry.
    pub next: u64,
    /// The forks in the log, the oldest first. Manifests of Cairn 0.3.0 and earlier list none.
    pub forks: Vec<Fork>,
}

/// The position of a snapshot in the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SnapshotPosition {
    /// The term of the last entry that the snapshot covers.
    pub term: u64,
    /// The index of the last entry that the snapshot covers.
    pub index: u64,
}

/// A file of the backup, with its valid length and its checksum.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FileChecksum {
    /// Its path within the backup.
    pub path: String,
    /// How many bytes at the start of the file are valid. Later bytes are not part of the backup.
    pub length_bytes: u64,
    /// The SHA-256 of the first `length_bytes` bytes, as hex digits.
    pub sha256: String,
}

impl FileChecksum {
    pub(crate) fn matches(&self, content: &[u8]) -> bool {
        hex(&Sha256::digest(content)) == self.sha256
    }
}

impl ShardCopy {
    /// Accounts for entries that were appended to the shard's log.
    pub fn add_records(&mut self, records: &[Record]) {
        self.next += records.len() as u64;
        if self.since_ms == 0 {
            self.since_ms =
                records.iter().map(|record| record.time_ms).filter(|time_ms| *time_ms > 0).min().unwrap_or(0);
        }
    }

    /// Parses the `slots` text into a set of slots.
    pub fn slot_set(&self) -> SlotSet {
        match self.slots.as_str() {
            "all" => SlotSet::all(),
            // The text is a list of ranges, or "none", which gives the empty set.
            ranges => ranges.replace(',', " ").parse().unwrap_or_default(),
        }
    }

    /// The index of the first entry in the log.
    pub fn first(&self) -> u64 {
        self.snapshot.map_or(0, |snapshot| snapshot.index + 1)
    }
}

impl Manifest {
    /// The earliest moment that can be restored, in ms since 1970.
    pub fn earliest_ms(&self) -> u64 {
        let first = self.shards.iter().map(|shard| shard.since_ms).filter(|since_ms| *since_ms > 0).min();
        // A shard without a snapshot was empty before its first entry.
        let with_snapshot = self.shards.iter().filter(|shard| shard.snapshot.is_some() && shard.since_ms > 0);
        // A running server without any write may have been made a moment ago.
        let without_writes = if self.begun_ms <= self.reaches_ms { self.begun_ms } else { 0 };
        with_snapshot.map(|shard| shard.since_ms).chain(first).max().unwrap_or(without_writes)
    }

    /// The total size of the backup's files.
    pub fn size_bytes(&self) -> u64 {
        self.files.iter().map(|file| file.length_bytes).sum()
    }

    pub(crate) fn file(&self, path: &str) -> Option<&FileChecksum> {
        self.files.iter().find(|file| file.path == path)
    }

    pub(crate) fn encode(&self) -> String {
        let (begun, reaches) = (format_timestamp(self.begun_ms), format_timestamp(self.reaches_ms));
        let kind = if self.is_cluster { "cluster" } else { "server" };
        let format = if self.forks().next().is_some() { FORMAT } else { FIRST_FORMAT };
        let mut text = format!(
            "{HEAD}{format}\nserver {}\nbegun {begun}\nreaches {reaches}\nkind {kind}\n",
            self.server.replace(char::is_whitespace, "_")
        );
        for ShardCopy { id, slots, hash_key: [one, other], since_ms, snapshot, next, forks } in &self.shards {
            let slots = if slots.is_empty() { "none" } else { slots };
            let _ = write!(text, "shard {id} slots {slots} key {one} {other} since {since_ms} ");
            if let Some(SnapshotPosition { term, index }) = snapshot {
                let _ = write!(text, "snapshot {term} {index} ");
            }
            let _ = writeln!(text, "log {next}");
            for Fork { term, left_ms, began_ms } in forks {
                let _ = writeln!(text, "fork {term} left {left_ms} began {began_ms}");
            }
        }
        for FileChecksum { path, length_bytes, sha256 } in &self.files {
            let _ = writeln!(text, "file {length_bytes} {sha256} {path}");
        }
        let sum = hex(&Sha256::digest(&text));
        text + "end " + &sum + "\n"
    }

    pub(crate) fn decode(path: &Path, text: &str) -> Result<Self, Error> {
        let format = text.lines().next().and_then(|line| line.strip_prefix(HEAD)?.parse::<u32>().ok());
        match format {
            Some(FIRST_FORMAT..=FORMAT) => (),
            Some(found) if found > FORMAT => return Err(Error::Newer { path: path.to_path_buf(), found }),
            _ => return Err(Error::damaged(path, "its first line does not name a format")),
        }
        let end = text.rfind("end ").ok_or_else(|| Error::damaged(path, "it is cut off"))?;
        let (body, sum) = text.split_at(end);
        if sum != format!("end {}\n", hex(&Sha256::digest(body))) {
            return Err(Error::damaged(path, "its checksum does not match"));
        }
        let mut manifest = Self::default();
        for line in body.lines().skip(1) {
            manifest.take(line).ok_or_else(|| Error::damaged(path, format!("it has the line '{line}'")))?;
        }
        Ok(manifest)
    }

    fn take(&mut self, line: &str) -> Option<()> {
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["server", version] => self.server = version.to_owned(),
            ["begun", moment] => self.begun_ms = parse_timestamp(moment)?,
            ["reaches", moment] => self.reaches_ms = parse_timestamp(moment)?,
            ["kind", kind @ ("cluster" | "server")] => self.is_cluster = kind == "cluster",
            ["shard", id, "slots", slots, "key", one, other, "since", since, ref rest @ ..] => {
                let (snapshot, next) = match *rest {
                    ["log", next] => (None, next),
                    ["snapshot", term, index, "log", next] => {
                        (Some(SnapshotPosition { term: term.parse().ok()?, index: index.parse().ok()? }), next)
                    }
                    _ => return None,
                };
                let hash_key = [one.parse().ok()?, other.parse().ok()?];
                let (id, slots) = (id.to_owned(), slots.to_owned());
                let (since_ms, next) = (since.parse().ok()?, next.parse().ok()?);
                self.shards.push(ShardCopy { id, slots, hash_key, since_ms, snapshot, next, forks: Vec::new() });
            }
            ["fork", term, "left", left, "began", began] => {
                let fork =
                    Fork { term: term.parse().ok()?, left_ms: left.parse().ok()?, began_ms: began.parse().ok()? };
                self.shards.last_mut()?.forks.push(fork);
            }
            ["file", length, sha256, path] => {
                let (path, sha256) = (path.to_owned(), sha256.to_owned());
                self.files.push(FileChecksum { path, length_bytes: length.parse().ok()?, sha256 });
            }
            _ => return None,
        }
        Some(())
    }
}

/// Formats bytes as hex digits.
pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    fn manifest() -> Manifest {
        let shard = ShardCopy {
            id: "ab".into(),
            slots: "0-5460".into(),
            hash_key: [1, u64::MAX],
            next: 9,
            since_ms: 1_766_311_200_123,
            ..Default::default()
        };
        let snapshot = Some(SnapshotPosition { term: 2, index: 7 });
        let forks = vec![Fork { term: 3, left_ms: 1_766_311_200_200, began_ms: 1_766_311_200_300 }];
        Manifest {
            server: "0.1.0".into(),
            begun_ms: 1_766_311_200_000,
            reaches_ms: 1_766_311_201_000,
            is_cluster: true,
            shards: vec![shard.clone(), ShardCopy { id: "cd".into(), snapshot, forks, ..shard }],
            files: vec![FileChecksum { path: "ab/log".into(), length_bytes: 12, sha256: "00ff".into() }],
        }
    }

    #[test]
    fn a_snapshot_without_writes_does_not_reach_back_to_1970() {
        let mut manifest = manifest();
        manifest.shards.iter_mut().for_each(|shard| shard.since_ms = 0);
        assert_eq!(manifest.earliest_ms(), manifest.begun_ms);
    }

    #[test]
    fn a_manifest_reads_as_written_and_every_change_is_noticed() {
        let (manifest, path) = (manifest(), Path::new("manifest"));
        let text = manifest.encode();
        assert_eq!(Manifest::decode(path, &text).unwrap(), manifest);
        assert_eq!((manifest.earliest_ms(), manifest.shards[1].first()), (1_766_311_200_123, 8));
        for at in 0..text.len() {
            assert!(Manifest::decode(path, &text[..at]).is_err(), "cut at {at}");
            let mut changed = text.clone().into_bytes();
            changed[at] ^= 1;
            assert!(Manifest::decode(path, &String::from_utf8(changed).unwrap()).is_err(), "changed at {at}");
        }
        let newer = text.replace("cairn-backup 2", "cairn-backup 3");
        assert_matches!(Manifest::decode(path, &newer), Err(Error::Newer { found: 3, .. }));
    }

    #[test]
    fn a_manifest_without_forks_has_the_format_that_earlier_versions_read() {
        let mut manifest = manifest();
        manifest.shards[1].forks.clear();
        assert!(manifest.encode().starts_with("cairn-backup 1\n"));
        assert_eq!(Manifest::decode(Path::new("manifest"), &manifest.encode()).unwrap(), manifest);
    }
}

//! Imports: data that comes from files of Redis or from a running server. The progress of an import is part of the
//! shard's state, so a partial import never counts as complete, even after a crash.
//!
//! An import entry (kind 13) begins with a RESP array that holds the import's state after the entry. Commands follow.
//!
//! ```text
//! entry:  state | command command ...
//! state:  importer id | importer id of the previous entry | entry number | source | stage ...
//! ```
//! The stage is one of these:
//!
//! - `"copying"`: the old data is gone and the new data is incomplete, so no client is served.
//! - `"arriving"`: a copy is loading invisibly, while clients read the old data. The copy replaces that data if the
//!   next stage is "following", and is dropped if the next stage is "ended".
//! - `"following" | replication id | offset | database`: the source's stream is applied up to this offset.
//! - `"following" | "halted: " reason | offset | 0`: a command after this offset could not be applied.
//! - `"ended"`: the shard is its own master again.
//!
//! Apply halts the import on every replica when a command of the stream fails, so a restart or a failover cannot forget
//! the failure. A halted import is encoded as the stage "following". An older node that does not know the halted stage
//! therefore reads a replication id that no source has. That node asks the source for a full sync, and refuses to take
//! over from the source as master.
//!
//! Entry number 0 begins an import. Any other entry takes effect only if it has the next number and names the importer
//! id of the previous entry. So the importer may safely propose an entry again when its outcome is unknown. An importer
//! that resumes an import takes a new id, so the remaining entries of the previous importer have no effect.
//!
//! During an import, no key expires by itself and none is evicted. The source, or a later command of the import,
//! removes keys.

use resp::Arguments;

/// A halted import stores its reason in the replication id field, after this prefix.
const HALTED: &str = "halted: ";
/// The maximum length of the reason for a halt, in characters.
const REASON_CHARS_MAX: usize = 600;

/// The state of an import, which is part of the shard's state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Import {
    /// A random number that identifies the importer which proposes the entries.
    pub id: u64,
    /// The importer id of the previous entry.
    pub after: u64,
    /// The sequence number of the import's latest log entry, starting at 0.
    pub number: u64,
    /// A human-readable description of the source.
    pub source: String,
    /// The progress of the import.
    pub stage: Stage,
}

/// The progress of an import.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stage {
    /// The earlier data is gone, and the imported data is incomplete.
    Copying,
    /// The earlier data is still served, and the copy that will replace it is incomplete.
    AsyncLoading,
    /// The copy is complete, and the shard applies the source's replication stream.
    Following {
        /// The replication id of the source's stream.
        replication_id: String,
        /// The replication offset up to which the source's stream was applied.
        offset: u64,
        /// The database that the next command of the stream is for.
        database: u8,
    },
    /// A command of the replication stream could not be applied. The data differs from the source's until a full sync
    /// replaces it.
    Halted {
        /// The offset up to which the stream was applied without a failure.
        offset: u64,
        /// A one-line explanation for the operator.
        reason: String,
    },
    /// The import has ended.
    Ended,
}

impl Stage {
    /// Builds the `Halted` stage. The reason is reduced to one line of bounded length.
    pub fn halted(offset: u64, reason: &str) -> Self {
        Self::Halted { offset, reason: one_line(reason) }
    }

    /// The offset up to which the source's stream was applied without a failure; `None` without a stream.
    pub fn offset(&self) -> Option<u64> {
        match self {
            Self::Following { offset, .. } | Self::Halted { offset, .. } => Some(*offset),
            Self::Copying | Self::AsyncLoading | Self::Ended => None,
        }
    }
}

/// Makes the reason for a halt safe for INFO: replaces control characters and truncates it.
pub fn one_line(reason: &str) -> String {
    reason.chars().map(|letter| if letter.is_control() { ' ' } else { letter }).take(REASON_CHARS_MAX).collect()
}

impl Import {
    /// Encodes the import's state as RESP arguments, for a log entry or a snapshot.
    pub(crate) fn to_words(&self) -> Vec<String> {
        let mut words = vec![self.id.to_string(), self.after.to_string(), self.number.to_string(), self.source.clone()];
        match &self.stage {
            Stage::Copying => words.push("copying".to_owned()),
            Stage::Following { replication_id, offset, database } => {
                words.extend([
                    "following".to_owned(),
                    replication_id.clone(),
                    offset.to_string(),
                    database.to_string(),
                ]);
            }
            Stage::Halted { offset, reason } => {
                words.extend(["following".to_owned(), format!("{HALTED}{reason}"), offset.to_string(), "0".to_owned()]);
            }
            Stage::AsyncLoading => words.push("arriving".to_owned()),
            Stage::Ended => words.push("ended".to_owned()),
        }
        words
    }

    /// Reads what [`Self::to_words`] wrote.
    pub(crate) fn parse(words: Arguments<'_>) -> Option<Self> {
        let words: Vec<&str> = words.iter().map(std::str::from_utf8).collect::<Result<_, _>>().ok()?;
        let [id, after, number, source, ref stage @ ..] = words[..] else { return None };
        let stage = match *stage {
            ["copying"] => Stage::Copying,
            ["following", id, offset, _] if let Some(reason) = id.strip_prefix(HALTED) => {
                Stage::Halted { offset: offset.parse().ok()?, reason: reason.to_owned() }
            }
            ["following", replication_id, offset, database] => Stage::Following {
                replication_id: replication_id.to_owned(),
                offset: offset.parse().ok()?,
                database: database.parse().ok()?,
            },
            ["arriving"] => Stage::AsyncLoading,
            ["ended"] => Stage::Ended,
            _ => return None,
        };
        Some(Self {
            id: id.parse().ok()?,
            after: after.parse().ok()?,
            number: number.parse().ok()?,
            source: source.to_owned(),
            stage,
        })
    }

    /// Whether this state may replace `present`: it begins a new import, or is the next step of the present one.
    pub(crate) fn follows(&self, present: Option<&Self>) -> bool {
        self.number == 0 || present.is_some_and(|present| present.id == self.after && present.number + 1 == self.number)
    }

    /// Whether the earlier data is gone and the imported data is still incomplete.
    pub fn is_copying(&self) -> bool {
        self.stage == Stage::Copying
    }
}

#[cfg(test)]
mod tests {
    use resp::ArgumentRanges;

    use super::*;

    #[test]
    fn words_read_as_written() {
        let replication_id = "0123456789012345678901234567890123456789".to_owned();
        let following = Stage::Following { replication_id, offset: u64::MAX, database: 15 };
        for stage in [Stage::Copying, Stage::AsyncLoading, following, Stage::halted(9, "ERR no"), Stage::Ended] {
            let import = Import { id: 7, after: 6, number: 3, source: "a file".to_owned(), stage };
            let (mut raw, mut ranges) = (Vec::new(), ArgumentRanges::default());
            resp::write_command(&mut raw, import.to_words());
            assert_eq!(Import::parse(resp::parse_stored(&raw, &mut ranges).unwrap()), Some(import));
        }
    }

    #[test]
    fn a_halt_has_the_words_that_earlier_releases_read() {
        let stage = Stage::halted(9, "ERR two\r\nlines");
        let import = Import { id: 7, after: 6, number: 3, source: "redis://a:1".to_owned(), stage };
        assert_eq!(import.to_words()[4..], ["following", "halted: ERR two  lines", "9", "0"]);
    }

    #[test]
    fn only_the_next_entry_has_an_effect() {
        let import = |id, number| Import { id, after: id, number, source: String::new(), stage: Stage::Copying };
        assert!(import(1, 0).follows(None) && import(2, 0).follows(Some(&import(1, 5))));
        assert!(import(1, 6).follows(Some(&import(1, 5))));
        for (id, number) in [(1, 5), (1, 7), (2, 6)] {
            assert!(!import(id, number).follows(Some(&import(1, 5))), "{id} {number}");
        }
        assert!(!import(1, 1).follows(None));
        let taken_over = Import { id: 3, after: 1, ..import(3, 6) };
        assert!(taken_over.follows(Some(&import(1, 5))) && !import(1, 7).follows(Some(&taken_over)));
    }
}

//! The entries of a check, and the result that every replica keeps.
//!
//! ```text
//! BEGIN
//! END group id time-ms release version digest is-complete [replica is-fenced]...
//! ```
//! A snapshot stores the last `END`.

use raft::{GroupId, ReplicaId};
use resp::Arguments;

/// The first word of the entry that begins a check.
pub(crate) const BEGIN: &str = "BEGIN";
const END: &str = "END";

/// The result of a check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CheckRecord {
    /// The group whose replicas were compared. A restore or a recovery carries the record into another group.
    pub group: GroupId,
    /// The index of the entry that began the check.
    pub id: u64,
    /// When the check ended, in ms since 1970.
    pub time_ms: u64,
    /// The version of Cairn on the leader.
    pub release: String,
    /// The version of the digest.
    pub version: u8,
    /// The leader's digest.
    pub digest: u64,
    /// Whether all members took part.
    pub is_complete: bool,
    /// The replicas that differ, each with whether it is fenced.
    pub differing: Vec<(ReplicaId, bool)>,
}

impl CheckRecord {
    /// Whether a replica that differs is fenced; `None` if it is not known to differ.
    pub fn is_fenced(&self, group: GroupId, replica: ReplicaId) -> Option<bool> {
        let found = self.differing.iter().find(|(differing, _)| group == self.group && *differing == replica);
        found.map(|(_, is_fenced)| *is_fenced)
    }

    pub(crate) fn to_words(&self) -> Vec<String> {
        let head: [&dyn ToString; 8] = [
            &END,
            &self.group.0,
            &self.id,
            &self.time_ms,
            &self.release,
            &self.version,
            &self.digest,
            &self.is_complete,
        ];
        let pairs =
            self.differing.iter().flat_map(|(replica, is_fenced)| [replica.0.to_string(), is_fenced.to_string()]);
        head.iter().map(|word| word.to_string()).chain(pairs).collect()
    }

    pub(crate) fn parse(words: Arguments<'_>) -> Option<Self> {
        fn field<T: std::str::FromStr>(words: Arguments<'_>, at: usize) -> Option<T> {
            std::str::from_utf8(words.get(at)?).ok()?.parse().ok()
        }
        let pair = |at| Some((ReplicaId(field(words, at)?), field(words, at + 1)?));
        (words.name() == END.as_bytes()).then_some(())?;
        Some(Self {
            group: GroupId(field(words, 1)?),
            id: field(words, 2)?,
            time_ms: field(words, 3)?,
            release: field(words, 4)?,
            version: field(words, 5)?,
            digest: field(words, 6)?,
            is_complete: field(words, 7)?,
            differing: (8..words.len()).step_by(2).map(pair).collect::<Option<_>>()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(words: &[String]) -> Option<CheckRecord> {
        let mut bytes = Vec::new();
        resp::write_command(&mut bytes, words);
        CheckRecord::parse(resp::parse_stored(&bytes, &mut resp::ArgumentRanges::default()).unwrap())
    }

    #[test]
    fn a_record_is_read_back_and_fences_only_in_its_group() {
        let words = "END 7 50 1000 0.4.0 1 99 true 2 true 3 false".split(' ').map(str::to_owned).collect::<Vec<_>>();
        let record = parse(&words).unwrap();
        assert_eq!(record.to_words(), words);
        assert_eq!([1, 2, 3].map(|id| record.is_fenced(GroupId(7), ReplicaId(id))), [None, Some(true), Some(false)]);
        assert_eq!(record.is_fenced(GroupId(8), ReplicaId(2)), None);
        assert_eq!([parse(&words[..7]), parse(&words[..9])], [None, None]);
    }
}

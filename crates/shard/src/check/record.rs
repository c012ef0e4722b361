//! The entries of a check, and the result that every replica keeps.
//!
//! ```text
//! BEGIN
//! END group id time-ms release version digest is-complete [replica dissent]...
//! ```
//! A snapshot stores the last `END`.

use raft::{GroupId, ReplicaId};
use resp::Arguments;

/// The first word of the entry that begins a check.
pub(crate) const BEGIN: &str = "BEGIN";
const END: &str = "END";

/// What follows for a replica that differs from its leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dissent {
    /// The leader's data has the most independent copies. The replica serves no client.
    Fenced,
    /// The replica's data has the most independent copies. It may take over from the leader.
    Confirmed,
    /// Nothing shows who is right. The replica takes over only if an operator names it.
    Unconfirmed,
}

impl Dissent {
    const ALL: [Self; 3] = [Self::Fenced, Self::Confirmed, Self::Unconfirmed];

    const fn word(self) -> &'static str {
        match self {
            Self::Fenced => "true",
            Self::Confirmed => "false",
            Self::Unconfirmed => "unconfirmed",
        }
    }
}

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
    /// The replicas that differ.
    pub differing: Vec<(ReplicaId, Dissent)>,
}

impl CheckRecord {
    /// `None` if the replica is not known to differ.
    pub fn dissent_of(&self, group: GroupId, replica: ReplicaId) -> Option<Dissent> {
        let found = self.differing.iter().find(|(differing, _)| group == self.group && *differing == replica);
        found.map(|(_, dissent)| *dissent)
    }

    /// The replicas of this group that differ and are not fenced. If there is one, the leader may be wrong.
    pub fn disputing(&self, group: GroupId) -> impl Iterator<Item = ReplicaId> {
        let open = self.differing.iter().filter(move |(_, dissent)| group == self.group && *dissent != Dissent::Fenced);
        open.map(|(replica, _)| *replica)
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
            self.differing.iter().flat_map(|(replica, dissent)| [replica.0.to_string(), dissent.word().to_owned()]);
        head.iter().map(|word| word.to_string()).chain(pairs).collect()
    }

    pub(crate) fn parse(words: Arguments<'_>) -> Option<Self> {
        fn field<T: std::str::FromStr>(words: Arguments<'_>, at: usize) -> Option<T> {
            std::str::from_utf8(words.get(at)?).ok()?.parse().ok()
        }
        let dissent = |word| Dissent::ALL.into_iter().find(|dissent| dissent.word().as_bytes() == word);
        let pair = |at| Some((ReplicaId(field(words, at)?), dissent(words.get(at + 1)?)?));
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
        let words = "END 7 50 1000 0.4.0 1 99 true 2 true 3 false 4 unconfirmed"
            .split(' ')
            .map(str::to_owned)
            .collect::<Vec<_>>();
        let record = parse(&words).unwrap();
        assert_eq!(record.to_words(), words);
        assert_eq!([2, 3, 4].map(|id| record.dissent_of(GroupId(7), ReplicaId(id))), Dissent::ALL.map(Some));
        assert_eq!([(7, 1), (8, 2)].map(|(group, id)| record.dissent_of(GroupId(group), ReplicaId(id))), [None; 2]);
        assert_eq!([7, 8].map(|group| record.disputing(GroupId(group)).count()), [2, 0]);
        assert_eq!([parse(&words[..7]), parse(&words[..9])], [None, None]);
    }
}

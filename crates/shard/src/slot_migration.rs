//! The slot migrations in which a shard participates, as its own log records them.
//!
//! A log entry of kind 5 holds one of three steps, shown here by example:
//!
//! - `SLOTS 17 0-5460 RUNS 12 MOVED 9` sets the shard's slots as FENCE does. It also gives the outcome of each
//!   migration, by number: RUNS, MOVED or UNDONE.
//! - `CLOSE 12 0-99` makes the source stop serving these slots until it learns the outcome of migration 12.
//! - `IMPORT 12 3 0 1700000000000 MORE 0-99` makes the target store keys of the source, which are not visible yet. The
//!   arguments are the migration's number, the source's term, the chunk number (from 0 in each term), the source's
//!   clock, MORE or LAST, and the slots.
//!
//! The keys follow IMPORT, each in one of two forms:
//!
//! - `0 key expiry payload` gives a key's database, its name, its expiry time or nothing, and its value as in DUMP.
//! - `0 key` names a key that the source no longer has.
//!
//! The topology decides the outcome of a migration, and each shard learns it from a SLOTS entry:
//!
//! | outcome | the source | the target |
//! | --- | --- | --- |
//! | RUNS (none yet) | serves the slots until CLOSE | imports the keys |
//! | MOVED | drops the keys | makes the keys visible, and serves the slots |
//! | UNDONE | serves the slots again | drops the keys |
//!
//! The number of a migration is the topology version at which it began. A CLOSE or IMPORT entry of an unknown migration
//! is ignored, unless its number is higher than the version of the last SLOTS entry. So a late step of a finished
//! migration has no effect.

pub(crate) mod export;
pub(crate) mod held_slots;

use std::collections::{BTreeMap, BTreeSet};

use resp::Arguments;
use slot::{Slot, SlotRange, SlotSet};

/// The outcome of a slot migration, for a shard that participates in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MigrationOutcome {
    /// The migration is still running.
    Runs,
    /// The target has the slots.
    Moved,
    /// The source keeps the slots.
    Undone,
}

impl MigrationOutcome {
    const ALL: [Self; 3] = [Self::Runs, Self::Moved, Self::Undone];

    const fn word(self) -> &'static str {
        match self {
            Self::Runs => "RUNS",
            Self::Moved => "MOVED",
            Self::Undone => "UNDONE",
        }
    }
}

/// The slots that a shard serves as of a topology version, and the outcomes of its migrations.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SlotAssignment {
    /// The topology version.
    pub version: u64,
    /// The slots.
    pub slots: SlotSet,
    /// The numbers and outcomes of the shard's unsettled migrations: those whose outcome is not yet applied by both
    /// shards.
    pub migrations: Vec<(u64, MigrationOutcome)>,
}

/// The header of an IMPORT entry, which precedes the entry's keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImportHead {
    /// The number of the migration.
    pub number: u64,
    /// The term of the source's leader.
    pub term: u64,
    /// The number of the chunk of keys. It restarts at 0 in each term.
    pub chunk: u64,
    /// The clock of the source shard's log, in ms since 1970.
    pub clock_ms: u64,
    /// Whether this is the last chunk.
    pub is_last: bool,
    /// The slots.
    pub slots: SlotSet,
}

/// The target's progress in importing the keys of one migration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ImportingSlots {
    pub(crate) slots: SlotSet,
    /// The term of the source's leader whose chunks of keys are accepted.
    pub(crate) term: u64,
    /// The number of the next chunk.
    pub(crate) next: u64,
    /// The last chunk was imported.
    pub(crate) is_complete: bool,
    /// A key could not be decoded, so the migration cannot succeed.
    pub(crate) is_broken: bool,
}

/// The replicated state of a shard's slot migrations, as a source and as a target.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SlotMigrations {
    /// The numbers of the running migrations, according to the last SLOTS entry.
    pub(crate) running: BTreeSet<u64>,
    /// On the source: the slots that it has stopped serving, by migration number.
    pub(crate) closed: BTreeMap<u64, SlotSet>,
    /// On the target: the import progress, by migration number.
    pub(crate) importing: BTreeMap<u64, ImportingSlots>,
    /// Slots that have migrated away from this shard, and have not come back.
    pub(crate) left: SlotSet,
}

impl SlotMigrations {
    /// Whether the shard has never participated in a migration.
    pub(crate) fn is_new(&self) -> bool {
        *self == Self::default()
    }

    /// Whether a CLOSE or IMPORT entry of this migration takes effect. `version` is the topology version of the shard's
    /// fence.
    pub(crate) fn accepts(&self, number: u64, version: u64) -> bool {
        let is_known =
            self.running.contains(&number) || self.closed.contains_key(&number) || self.importing.contains_key(&number);
        is_known || number > version
    }

    /// Whether this shard, as the source, has stopped serving the slots of this migration.
    pub fn has_closed(&self, number: u64) -> bool {
        self.closed.contains_key(&number)
    }

    /// Whether this slot is closed until a migration ends.
    pub(crate) fn is_closed(&self, slot: Slot) -> bool {
        self.closed.values().any(|slots| slots.contains(slot))
    }

    /// Whether this shard has closed slots or imported keys for this migration, and has not applied its outcome yet.
    pub fn has(&self, number: u64) -> bool {
        self.closed.contains_key(&number) || self.importing.contains_key(&number)
    }

    /// The number of the next chunk of keys that this migration expects in the source's `term`. Returns `Err` if a key
    /// arrived damaged, or if the source has a leader with a later term.
    pub fn next_chunk(&self, number: u64, term: u64) -> Result<u64, &'static str> {
        match self.importing.get(&number) {
            Some(importing) if importing.is_broken => Err("a key arrived damaged"),
            Some(importing) if importing.term > term => Err("the source has another leader"),
            Some(importing) if importing.term == term => Ok(importing.next),
            Some(_) | None => Ok(0),
        }
    }

    /// Infers the outcome of each unfinished migration from the slots that the shard owns now. An incomplete import counts
    /// as undone, because its keys may be outdated.
    pub fn outcomes_by_owner(&self, owned: &SlotSet) -> Vec<(u64, MigrationOutcome)> {
        let left = self.closed.iter().map(|(number, slots)| (*number, !owned.contains_all(slots)));
        let has_arrived = |import: &ImportingSlots| import.is_complete && owned.contains_all(&import.slots);
        let arrived = self.importing.iter().map(|(number, import)| (*number, has_arrived(import)));
        let outcome = |is_moved| if is_moved { MigrationOutcome::Moved } else { MigrationOutcome::Undone };
        left.chain(arrived).map(|(number, is_moved)| (number, outcome(is_moved))).collect()
    }

    /// Removes the closed slots from `from`.
    pub(crate) fn subtract_closed(&self, from: &mut SlotSet) {
        self.closed.values().for_each(|slots| from.subtract(slots));
    }

    /// Records an arriving chunk of keys. Returns `None` if the chunk must be ignored, and `Some(true)` if the keys
    /// that were imported earlier must be dropped first.
    pub(crate) fn take_chunk(&mut self, head: &ImportHead, version: u64) -> Option<bool> {
        if !self.accepts(head.number, version) {
            return None;
        }
        let known = self.importing.get_mut(&head.number);
        let begins = head.chunk == 0 && known.as_ref().is_none_or(|known| known.term < head.term);
        if begins {
            let (slots, term) = (head.slots.clone(), head.term);
            let next = ImportingSlots { slots, term, next: 1, is_complete: head.is_last, is_broken: false };
            return Some(self.importing.insert(head.number, next).is_some());
        }
        let known = known.filter(|known| (known.term, known.next) == (head.term, head.chunk) && !known.is_complete)?;
        (known.next, known.is_complete) = (head.chunk + 1, head.is_last);
        Some(false)
    }
}

fn text(word: &[u8]) -> Option<&str> {
    std::str::from_utf8(word).ok()
}

fn number(word: Option<&[u8]>) -> Option<u64> {
    text(word?)?.parse().ok()
}

fn range(word: &[u8]) -> Option<SlotRange> {
    let (first, last) = text(word)?.split_once('-')?;
    let slot = |text: &str| text.parse().ok().and_then(Slot::new);
    SlotRange::new(slot(first)?, slot(last)?)
}

fn ranges(slots: &SlotSet) -> impl Iterator<Item = String> + '_ {
    slots.ranges().map(|range| format!("{}-{}", range.first().number(), range.last().number()))
}

impl SlotAssignment {
    pub(crate) fn to_words(&self) -> Vec<String> {
        let migrations =
            self.migrations.iter().flat_map(|(number, outcome)| [outcome.word().to_owned(), number.to_string()]);
        ["SLOTS".to_owned(), self.version.to_string()]
            .into_iter()
            .chain(ranges(&self.slots))
            .chain(migrations)
            .collect()
    }

    pub(crate) fn parse(words: Arguments<'_>) -> Option<Self> {
        let mut this = Self { version: number(words.get(1))?, slots: SlotSet::new(), migrations: Vec::new() };
        let mut rest = words.iter().skip(2);
        while let Some(word) = rest.next() {
            match MigrationOutcome::ALL.into_iter().find(|outcome| outcome.word().as_bytes() == word) {
                Some(outcome) => this.migrations.push((number(rest.next())?, outcome)),
                None => this.slots.insert_range(range(word)?),
            }
        }
        Some(this)
    }
}

/// Builds the RESP arguments of a CLOSE entry.
pub(crate) fn close_words(number: u64, slots: &SlotSet) -> Vec<String> {
    ["CLOSE".to_owned(), number.to_string()].into_iter().chain(ranges(slots)).collect()
}

/// Reads what [`close_words`] wrote.
pub(crate) fn parse_close(words: Arguments<'_>) -> Option<(u64, SlotSet)> {
    Some((number(words.get(1))?, words.iter().skip(2).map(range).collect::<Option<_>>()?))
}

impl ImportHead {
    pub(crate) fn to_words(&self) -> Vec<String> {
        let numbers = [self.number, self.term, self.chunk, self.clock_ms].map(|number| number.to_string());
        let last = if self.is_last { "LAST" } else { "MORE" };
        let words = std::iter::once("IMPORT".to_owned()).chain(numbers).chain([last.to_owned()]);
        words.chain(ranges(&self.slots)).collect()
    }

    pub(crate) fn parse(words: Arguments<'_>) -> Option<Self> {
        let at = |index| number(words.get(index));
        Some(Self {
            number: at(1)?,
            term: at(2)?,
            chunk: at(3)?,
            clock_ms: at(4)?,
            is_last: match words.get(5)? {
                b"LAST" => true,
                b"MORE" => false,
                _ => return None,
            },
            slots: words.iter().skip(6).map(range).collect::<Option<_>>()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use resp::ArgumentRanges;

    use super::*;

    fn slots(text: &str) -> SlotSet {
        text.parse().unwrap()
    }

    fn head(term: u64, chunk: u64, is_last: bool) -> ImportHead {
        ImportHead { number: 12, term, chunk, clock_ms: 5, is_last, slots: slots("0-9 11") }
    }

    #[test]
    fn steps_come_back_as_they_were() {
        let through = |words: Vec<String>, check: &dyn Fn(Arguments<'_>)| {
            let (mut raw, mut ranges) = (Vec::new(), ArgumentRanges::default());
            resp::write_command(&mut raw, words.iter().map(String::as_bytes));
            check(resp::parse_stored(&raw, &mut ranges).unwrap());
        };
        let migrations = vec![(3, MigrationOutcome::Runs), (4, MigrationOutcome::Moved), (5, MigrationOutcome::Undone)];
        for known in [
            SlotAssignment { version: 7, slots: slots("0-99 16383"), migrations },
            SlotAssignment { version: u64::MAX, slots: slots(""), migrations: Vec::new() },
        ] {
            through(known.to_words(), &|words| assert_eq!(SlotAssignment::parse(words).as_ref(), Some(&known)));
        }
        through(close_words(9, &slots("5-7 9")), &|words| assert_eq!(parse_close(words), Some((9, slots("5-7 9")))));
        let import = head(3, 4, true);
        through(import.to_words(), &|words| assert_eq!(ImportHead::parse(words).as_ref(), Some(&import)));
    }

    #[test]
    fn chunks_apply_once_in_order_and_a_later_term_restarts() {
        let mut migrations = SlotMigrations::default();
        assert_eq!(migrations.take_chunk(&head(3, 0, false), 12), None, "the move is not newer than the fence");
        assert_eq!(migrations.take_chunk(&head(3, 1, false), 11), None, "the first chunk is missing");
        assert_eq!(migrations.take_chunk(&head(3, 0, false), 11), Some(false));
        assert_eq!(migrations.take_chunk(&head(3, 0, false), 99), None, "it was there before");
        assert_eq!(migrations.take_chunk(&head(3, 2, false), 99), None);
        assert_eq!(migrations.take_chunk(&head(3, 1, false), 99), Some(false), "the move is known");
        assert_eq!(migrations.next_chunk(12, 3), Ok(2));
        assert_eq!((migrations.next_chunk(12, 4), migrations.next_chunk(12, 2).is_err()), (Ok(0), true));
        assert_eq!(migrations.take_chunk(&head(5, 0, true), 99), Some(true), "everything comes again");
        assert_eq!(migrations.take_chunk(&head(3, 2, false), 99), None, "the old leader");
        assert_eq!(migrations.take_chunk(&head(5, 1, false), 99), None, "it was complete");
    }
}

//! The fence: the set of slots that a shard serves, according to its own log.
//!
//! Every replica stores the fence with the data, under the same lock, and only log entries change it. Commands on other
//! slots have no effect, and every read checks the fence first. So two shards never both accept commands on a slot,
//! even if a node's topology is outdated.
//!
//! A log entry of kind 2 holds items like these:
//!
//! - `FENCE 17 0-5460 7000-7000` makes the shard serve exactly these slots.
//! - `KEY 9 12` sets the key of the hash function. This happens once, before there is any data.
//!
//! The first number of FENCE is the version of the topology that the set comes from. A set with an older version is
//! ignored, so a leader with an old topology cannot reopen a slot. Keys of a closed slot remain until they are dropped.

use commands::Spec;
use resp::Arguments;
use slot::{Slot, SlotRange, SlotSet};

/// The slots for which a shard accepts commands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fence {
    /// All slots, permanently. Only a standalone server uses this variant.
    All,
    /// The slots of a shard of a cluster.
    Slots(Box<FencedSlots>),
}

/// The slots that a shard serves, and the topology version that assigned them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FencedSlots {
    /// The topology version.
    pub version: u64,
    /// The slots.
    pub slots: SlotSet,
}

impl Fence {
    /// A fence without any slot, with which every shard of a cluster begins.
    pub fn closed() -> Self {
        Self::Slots(Box::default())
    }

    /// Whether commands on this slot are accepted.
    pub fn serves(&self, slot: Slot) -> bool {
        match self {
            Self::All => true,
            Self::Slots(fenced) => fenced.slots.contains(slot),
        }
    }

    /// Whether the slots of all keys of a command are served. A command without keys is always accepted.
    pub fn admits(&self, spec: &Spec, arguments: Arguments<'_>) -> bool {
        let Self::Slots(fenced) = self else { return true };
        // If the keys cannot be found, the arguments are malformed, and the command will fail by itself.
        let Some(indexes) = spec.keys(arguments) else { return true };
        indexes.filter_map(|index| arguments.get(index)).all(|key| fenced.slots.contains(Slot::of_key(key)))
    }

    /// The last slot of the served range that contains `slot`; `slot` itself if it is not served. Returns `None` for
    /// `Fence::All`.
    pub fn range_end(&self, slot: Slot) -> Option<Slot> {
        let Self::Slots(fenced) = self else { return None };
        let range = fenced.slots.ranges().find(|range| range.first() <= slot && slot <= range.last());
        Some(range.map_or(slot, |range| range.last()))
    }

    /// Replaces the served slots with `next`, if `next` has a newer topology version.
    pub(crate) fn change(&mut self, next: FencedSlots) {
        match self {
            Self::Slots(fenced) if fenced.version < next.version => **fenced = next,
            Self::Slots(_) | Self::All => (),
        }
    }

    /// The topology version that assigned the slots; `None` for `Fence::All`.
    pub fn version(&self) -> Option<u64> {
        match self {
            Self::All => None,
            Self::Slots(fenced) => Some(fenced.version),
        }
    }
}

/// Builds the KEY command of a fence entry, which sets the hash function key of the hash tables.
pub(crate) fn hash_key_words(key: [u64; 2]) -> Vec<String> {
    vec!["KEY".to_owned(), key[0].to_string(), key[1].to_string()]
}

impl FencedSlots {
    /// Builds the FENCE command of a fence entry, which sets the served slots.
    pub(crate) fn to_words(&self) -> Vec<String> {
        let ranges = self.slots.ranges().map(|range| format!("{}-{}", range.first().number(), range.last().number()));
        ["FENCE".to_owned(), self.version.to_string()].into_iter().chain(ranges).collect()
    }

    /// Reads what [`Self::to_words`] wrote.
    pub(crate) fn parse(words: Arguments<'_>) -> Option<Self> {
        let text = |word| std::str::from_utf8(word).ok();
        let version = text(words.get(1)?)?.parse().ok()?;
        let mut slots = SlotSet::new();
        for word in words.iter().skip(2) {
            let (first, last) = text(word)?.split_once('-')?;
            let number = |text: &str| text.parse().ok().and_then(Slot::new);
            slots.insert_range(SlotRange::new(number(first)?, number(last)?)?);
        }
        (words.name() == b"FENCE").then_some(Self { version, slots })
    }
}

#[cfg(test)]
mod tests {
    use resp::ArgumentRanges;

    use super::*;

    fn fenced(version: u64, numbers: &[u16]) -> FencedSlots {
        let mut slots = SlotSet::new();
        numbers.iter().for_each(|&number| assert!(slots.insert(Slot::new(number).unwrap())));
        FencedSlots { version, slots }
    }

    #[test]
    fn sets_come_back_as_they_were() {
        for set in [fenced(3, &[0, 1, 2, 9, 16383]), fenced(u64::MAX, &[])] {
            let (mut raw, words, mut ranges) = (Vec::new(), set.to_words(), ArgumentRanges::default());
            resp::write_command(&mut raw, words.iter().map(String::as_bytes));
            assert_eq!(FencedSlots::parse(resp::parse_stored(&raw, &mut ranges).unwrap()), Some(set));
        }
    }

    #[test]
    fn a_closed_slot_admits_nothing_and_an_old_set_opens_nothing() {
        let mut fence = Fence::closed();
        let raw = b"*2\r\n$3\r\nGET\r\n$3\r\nfoo\r\n";
        let mut ranges = ArgumentRanges::default();
        let arguments = resp::parse_stored(raw, &mut ranges).unwrap();
        let spec = commands::resolve(arguments).unwrap();
        assert!(!fence.admits(spec, arguments));
        let foo = Slot::of_key(b"foo").number();
        fence.change(fenced(4, &[foo]));
        assert!(fence.admits(spec, arguments));
        fence.change(fenced(6, &[]));
        fence.change(fenced(5, &[foo]));
        assert!(!fence.admits(spec, arguments));
    }
}

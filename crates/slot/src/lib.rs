//! Hash slots, the 16384 partitions of the key space in Redis Cluster, and sets of slots.
//!
//! A key's slot is CRC16 (XMODEM) of its hash tag, modulo 16384. The slot is the unit of storage, routing and migration
//! in every mode, so this crate sits below all others. The `topology` crate tracks which shard owns a slot.
//!
//! Invariant: a [`Slot`] is always below [`SLOT_COUNT`], so it is safe to use as an index.
#![warn(clippy::cast_possible_truncation)]

mod checksum;
mod range;
mod set;

pub use range::SlotRange;
pub use set::{ParseSlotsError, SlotSet};

use std::fmt;
use std::sync::LazyLock;

/// The number of slots. Clients compute slots themselves, so it is part of the protocol.
pub const SLOT_COUNT: u16 = 16384;

/// One slot: a number below [`SLOT_COUNT`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Slot(u16);

impl Slot {
    /// The lowest slot, 0.
    pub const FIRST: Self = Self(0);
    /// The highest slot, 16383.
    pub const LAST: Self = Self(SLOT_COUNT - 1);

    /// The slot with this number; `None` if the number is >= [`SLOT_COUNT`].
    pub const fn new(number: u16) -> Option<Self> {
        if number < SLOT_COUNT { Some(Self(number)) } else { None }
    }

    /// Computes the slot of a key from its [`hash_tag`].
    pub fn of_key(key: &[u8]) -> Self {
        Self(checksum::of_hash_tag(key) % SLOT_COUNT)
    }

    /// The slot's number, below [`SLOT_COUNT`].
    pub const fn number(self) -> u16 {
        self.0
    }

    /// The slot's number as an index into a table of [`SLOT_COUNT`] elements.
    pub const fn index(self) -> usize {
        self.0 as usize
    }

    /// A hash tag of three letters or digits that hashes to this slot.
    pub fn tag(self) -> &'static str {
        static TAGS: LazyLock<Vec<String>> = LazyLock::new(tags);
        &TAGS[self.index()]
    }

    /// All slots in ascending order.
    pub fn all() -> impl DoubleEndedIterator<Item = Self> + ExactSizeIterator {
        (0..SLOT_COUNT).map(Self)
    }
}

/// Computes a hash tag for each slot: the first string of three letters or digits, in ASCII order, that hashes to the
/// slot.
fn tags() -> Vec<String> {
    const LETTERS: &[u8] = b"0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
    let mut tags = vec![String::new(); usize::from(SLOT_COUNT)];
    let triples = LETTERS.iter().flat_map(|first| {
        LETTERS.iter().flat_map(move |second| LETTERS.iter().map(move |third| [*first, *second, *third]))
    });
    for tag in triples {
        let found = &mut tags[Slot::of_key(&tag).index()];
        if found.is_empty() {
            *found = tag.iter().copied().map(char::from).collect();
        }
    }
    tags
}

impl fmt::Display for Slot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

impl fmt::Debug for Slot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

/// The part of a key that decides its slot: the bytes between its first `{` and the next `}`, if there is at least one
/// byte between them; otherwise the whole key.
pub fn hash_tag(key: &[u8]) -> &[u8] {
    let Some(open) = key.iter().position(|&byte| byte == b'{') else { return key };
    let inside = &key[open + 1..];
    match inside.iter().position(|&byte| byte == b'}') {
        Some(close) if close > 0 => &inside[..close],
        _ => key,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hash_is_the_one_of_the_cluster_specification() {
        assert_eq!(crc16::State::<crc16::XMODEM>::calculate(b"123456789"), 0x31C3);
        assert_eq!(Slot::of_key(b"123456789").number(), 0x31C3);
    }

    #[test]
    fn keys_fall_into_the_slots_that_cluster_keyslot_reports() {
        // The expected slots are the replies of redis-server 7.0 to CLUSTER KEYSLOT.
        for (key, slot) in [
            (&b""[..], 0),
            (b"foo", 12182),
            (b"bar", 5061),
            (b"foo{hash_tag}", 2515),
            (b"{user1000}.following", 3443),
            (b"{user1000}.followers", 3443),
            (b"foo{}{bar}", 8363),
            (b"foo{{bar}}zap", 4015),
            (b"foo{bar}{zap}", 5061),
            (b"{", 4092),
            (b"{}", 15257),
            (b"a{b", 13340),
            (b"}a{b}", 3300),
        ] {
            assert_eq!(Slot::of_key(key).number(), slot, "{}", String::from_utf8_lossy(key));
        }
    }

    #[test]
    fn every_slot_has_a_tag() {
        assert!(Slot::all().all(|slot| slot.tag().len() == 3 && Slot::of_key(slot.tag().as_bytes()) == slot));
        assert_eq!([0, 5].map(|number| Slot(number).tag()), ["06S", "460"], "as in valkey-server 9.1");
    }

    #[test]
    fn a_hash_tag_is_the_first_braces_with_something_between() {
        for (key, tag) in [
            (&b"plain"[..], &b"plain"[..]),
            (b"{user}.a", b"user"),
            (b"a{user}b", b"user"),
            (b"foo{}{bar}", b"foo{}{bar}"),
            (b"foo{{bar}}zap", b"{bar"),
            (b"foo{bar}{zap}", b"bar"),
            (b"open{only", b"open{only"),
            (b"close}only", b"close}only"),
            (b"}x{y}", b"y"),
            (b"{", b"{"),
            (b"", b""),
        ] {
            assert_eq!(hash_tag(key), tag, "{}", String::from_utf8_lossy(key));
        }
    }

    #[test]
    fn slots_end_at_their_count() {
        assert_eq!(Slot::new(SLOT_COUNT - 1), Some(Slot::LAST));
        assert_eq!(Slot::new(SLOT_COUNT), None);
        assert_eq!(Slot::all().len(), usize::from(SLOT_COUNT));
        assert_eq!(Slot::all().next_back(), Some(Slot::LAST));
    }
}

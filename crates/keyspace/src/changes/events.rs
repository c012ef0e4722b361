//! Keyspace events: what commands report of the keys that they change, for `notify-keyspace-events`.
//!
//! Events are not replicated state. Each node chooses which events are reported ([`crate::Keyspace::report_events`]),
//! and neither snapshots nor digests contain them. Names, classes and order are those of Valkey 9.1.

use std::fmt::{Display, Formatter};

/// The class of a keyspace event. The letters of `notify-keyspace-events` select the classes that are published.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum EventClass {
    /// `g`: commands for keys of any type, such as DEL and EXPIRE.
    Generic,
    /// `$`: commands for strings.
    String,
    /// `l`: commands for lists.
    List,
    /// `s`: commands for sets.
    Set,
    /// `h`: commands for hashes.
    Hash,
    /// `z`: commands for sorted sets.
    SortedSet,
    /// `x`: a key was removed because it had expired.
    Expired,
    /// `e`: a key was removed because of `maxmemory`.
    Evicted,
    /// `t`: commands for streams.
    Stream,
    /// `n`: a key was created. `A` does not include it.
    New,
    /// `m`: a read has not found its key. `A` does not include it.
    KeyMiss,
    /// `d`: commands of modules.
    Module,
    /// `a`: commands for arrays.
    Array,
    /// `o`: a command has replaced the whole value of a key. `A` does not include it.
    Overwritten,
    /// `c`: the new value has another type. `A` does not include it.
    TypeChanged,
}

/// The letters of the classes, in the order of [`EventClass`]. The last six select channels.
const LETTERS: &[u8; 21] = b"g$lshzxetnmdaocKESTIV";
/// The bits of the letters that select channels.
const CHANNELS: u32 = 0b11_1111 << 15;
/// The bits of `S`, `T`, `I` and `V`, whose channels name the fields of a hash.
const SUBKEY_CHANNELS: u32 = 0b1111 << 17;
/// The event classes that the letter `A` (all) stands for.
const ALL: &[u8] = b"g$lshzxetda";

/// A value of `notify-keyspace-events`: classes of events, and the kinds of channels on which they are published.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EventClasses(u32);

impl EventClasses {
    /// No events.
    pub const NONE: Self = Self(0);

    /// Parses the letters of `notify-keyspace-events`. Returns `None` if a letter is unknown.
    pub fn parse(letters: &[u8]) -> Option<Self> {
        letters.iter().try_fold(Self::NONE, |classes, letter| {
            let more = if *letter == b'A' { Self::of(ALL) } else { Self(bit(*letter)?) };
            Some(Self(classes.0 | more.0))
        })
    }

    fn of(letters: &[u8]) -> Self {
        Self(letters.iter().filter_map(|letter| bit(*letter)).fold(0, |bits, bit| bits | bit))
    }

    /// Whether events of a class are published. Always false if no channel is selected.
    #[inline]
    pub fn contains(self, class: EventClass) -> bool {
        self.0 & (1 << class as u32) != 0 && self.0 & CHANNELS != 0
    }

    /// Whether events must name the fields that they concern.
    #[inline]
    pub(crate) const fn wants_subkeys(self) -> bool {
        self.0 & SUBKEY_CHANNELS != 0
    }

    /// Whether the value has this letter, other than `A`.
    pub fn has(self, letter: u8) -> bool {
        bit(letter).is_some_and(|bit| self.0 & bit != 0)
    }
}

/// The bit of a letter other than `A`.
fn bit(letter: u8) -> Option<u32> {
    LETTERS.iter().position(|known| *known == letter).map(|at| 1 << at)
}

/// Formats the letters as CONFIG GET shows them. If `A` is shown, `n` is left out.
impl Display for EventClasses {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> std::fmt::Result {
        let all = Self::of(ALL);
        let classes = if self.0 & all.0 == all.0 { &b"A"[..] } else { b"g$lshzxetdna" };
        let shown = classes.iter().chain(b"ocKEmSTIV").filter(|letter| **letter == b'A' || self.has(**letter));
        shown.copied().try_for_each(|letter| write!(formatter, "{}", char::from(letter)))
    }
}

/// A keyspace event: something that happened to a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// Its class.
    pub class: EventClass,
    /// Its name, such as `set` or `expired`.
    pub name: &'static str,
    /// The key's database.
    pub database: u8,
    /// The key.
    pub key: Box<[u8]>,
    /// The fields of a hash that it concerns; empty for other types, and unless a channel wants them.
    pub subkeys: Box<[Box<[u8]>]>,
}

impl Event {
    /// Creates an event without subkeys.
    pub fn new(class: EventClass, name: &'static str, database: u8, key: Box<[u8]>) -> Self {
        Self { class, name, database, key, subkeys: Box::default() }
    }

    /// The memory that it takes.
    pub fn bytes(&self) -> usize {
        let subkey_bytes: usize = self.subkeys.iter().map(|subkey| size_of_val(subkey) + subkey.len()).sum();
        size_of::<Self>() + self.key.len() + subkey_bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected texts are what valkey-server 9.1 shows after CONFIG SET. `aocSTIV` are from Redis 8.8.
    #[test]
    fn letters_are_read_and_shown_as_by_valkey() {
        for (given, shown) in [
            ("", ""),
            ("AKEn", "AKE"),
            ("KEn", "nKE"),
            ("g$lshzxet", "g$lshzxet"),
            ("g$lshzxetd", "g$lshzxetd"),
            ("g$lshzxetda", "A"),
            ("mEKnA", "AKEm"),
            ("xxe", "xe"),
            ("d", "d"),
            ("EcognK", "gnocKE"),
            ("VITShmE", "hEmSTIV"),
        ] {
            assert_eq!(
                EventClasses::parse(given.as_bytes()).map(|classes| classes.to_string()).as_deref(),
                Some(shown)
            );
        }
        for unknown in ["q", "Aq", "A K", "D"] {
            assert_eq!(EventClasses::parse(unknown.as_bytes()), None);
        }
    }

    #[test]
    fn a_class_needs_a_channel() {
        let contains = |letters: &str, class| EventClasses::parse(letters.as_bytes()).unwrap().contains(class);
        assert!(!contains("A", EventClass::Set) && contains("AK", EventClass::Set) && contains("sE", EventClass::Set));
        assert!(!contains("AKE", EventClass::New) && !contains("AKE", EventClass::KeyMiss));
        assert!(contains("AKEn", EventClass::New) && contains("mK", EventClass::KeyMiss));
        assert!(!contains("KE", EventClass::Generic));
        assert_eq!(EventClasses::of(b"KESTIV").0, CHANNELS);
        assert_eq!(EventClasses::of(b"STIV").0, SUBKEY_CHANNELS);
    }
}

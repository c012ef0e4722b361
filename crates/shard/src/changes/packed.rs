//! The encoding of the changes in a change stream.
//!
//! ```text
//! event   u8 channels (1 K, 2 E) | u8 database | u32 length, name | u32 length, key
//! subkeys u8 channels (4 S, 8 T, 16 I, 32 V) | u8 database | u32 length, name | u32 length, texts
//!         texts: the key and then each subkey, as u32 length and bytes
//! key     u8 0 | u32 length, key                                                   (integers big-endian)
//!         u8 1                               any key may have changed
//!         u8 2 | u64 writer | u32 length, key
//! ```
//! In a replica's stream the writer is the id of a client. Between nodes it is the number of a backend connection, and
//! is sent only to the node that has opened that connection and knows this form.
//!
//! Subkeys follow their event. A node that does not know them takes them for an event without a channel.
//!
//! Decoding stops at malformed bytes.

use keyspace::{Event, EventClasses};

use super::KeyStep;

/// The letters of `notify-keyspace-events` that select channels, in the order of their bits.
const CHANNEL_LETTERS: [u8; 6] = *b"KESTIV";
/// The bits of the channels that name subkeys.
const SUBKEY_CHANNELS: u8 = 0b11_1100;

const CHANGED: u8 = 0;
const ALL_CHANGED: u8 = 1;
const CHANGED_BY: u8 = 2;

/// A keyspace event, with the channels on which it is published.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notification<'a> {
    channels: u8,
    /// The key's database.
    pub database: u8,
    /// The event's name, such as `set`.
    pub name: &'a [u8],
    /// The key.
    pub key: &'a [u8],
    /// The fields of a hash that the event concerns.
    pub subkeys: Vec<&'a [u8]>,
}

impl<'a> Notification<'a> {
    /// `classes` is the value of `notify-keyspace-events` when the event happened.
    pub fn new(event: &'a Event, classes: EventClasses) -> Self {
        let subkeys = event.subkeys.iter().map(|subkey| &subkey[..]).collect();
        let channels = channels_of(classes) & if event.subkeys.is_empty() { !SUBKEY_CHANNELS } else { u8::MAX };
        Self { channels, database: event.database, name: event.name.as_bytes(), key: &event.key, subkeys }
    }

    /// Decodes the first event of `packed`, and advances past it.
    pub fn unpack(packed: &mut &'a [u8]) -> Option<Self> {
        let channels = *packed.split_off_first()?;
        let database = *packed.split_off_first()?;
        let name = take_text(packed)?;
        let mut texts = take_text(packed)?;
        if channels & SUBKEY_CHANNELS == 0 {
            return Some(Self { channels, database, name, key: texts, subkeys: Vec::new() });
        }
        let key = take_text(&mut texts)?;
        Some(Self { channels, database, name, key, subkeys: std::iter::from_fn(|| take_text(&mut texts)).collect() })
    }

    /// Whether it is published on the channel that this letter of `notify-keyspace-events` selects.
    pub fn has_channel(&self, letter: u8) -> bool {
        CHANNEL_LETTERS.iter().position(|known| *known == letter).is_some_and(|bit| self.channels & (1 << bit) != 0)
    }
}

fn channels_of(classes: EventClasses) -> u8 {
    CHANNEL_LETTERS.iter().rev().fold(0, |bits, letter| (bits << 1) | u8::from(classes.has(*letter)))
}

pub(crate) fn pack_events(events: &[Event], classes: EventClasses) -> Vec<u8> {
    let channels = channels_of(classes);
    let mut packed = Vec::new();
    for event in events {
        let mut put = |channels: u8, text: &[u8]| {
            packed.extend([channels, event.database]);
            put_text(event.name.as_bytes(), &mut packed);
            put_text(text, &mut packed);
        };
        put(channels & !SUBKEY_CHANNELS, &event.key);
        if channels & SUBKEY_CHANNELS != 0 && !event.subkeys.is_empty() {
            let mut texts = Vec::new();
            std::iter::once(&event.key).chain(&event.subkeys).for_each(|text| put_text(text, &mut texts));
            put(channels & SUBKEY_CHANNELS, &texts);
        }
    }
    packed
}

/// A key and its writer, if that is known. `None`: any key may have changed.
type KeyChange<'a> = Option<(&'a [u8], Option<u64>)>;

/// Encodes the changes among `steps`.
pub(crate) fn pack_keys(steps: &[KeyStep]) -> Vec<u8> {
    let mut packed = Vec::new();
    for step in steps {
        match step {
            KeyStep::Changed { key, by } => put_change(Some((key, *by)), &mut packed),
            KeyStep::AllChanged => put_change(None, &mut packed),
            KeyStep::Read { .. } => (),
        }
    }
    packed
}

/// Decodes the changed keys of a change stream.
pub fn unpack_keys(packed: &[u8]) -> Vec<KeyStep> {
    let step = |(key, by): (&[u8], _)| KeyStep::Changed { key: key.into(), by };
    key_changes(packed).map(|change| change.map_or(KeyStep::AllChanged, step)).collect()
}

/// Gives the writers of changed keys other numbers, or with `None` removes them.
pub fn renumber_writers(packed: &[u8], mut renumber: impl FnMut(u64) -> Option<u64>) -> Vec<u8> {
    let mut renumbered = Vec::with_capacity(packed.len());
    for change in key_changes(packed) {
        put_change(change.map(|(key, by)| (key, by.and_then(&mut renumber))), &mut renumbered);
    }
    renumbered
}

fn key_changes(mut packed: &[u8]) -> impl Iterator<Item = KeyChange<'_>> {
    std::iter::from_fn(move || {
        let by = match *packed.split_off_first()? {
            CHANGED => None,
            CHANGED_BY => Some(u64::from_be_bytes(*packed.split_off(..8)?.first_chunk()?)),
            _ => return Some(None),
        };
        Some(Some((take_text(&mut packed)?, by)))
    })
}

fn put_change(change: KeyChange<'_>, out: &mut Vec<u8>) {
    let Some((key, by)) = change else { return out.push(ALL_CHANGED) };
    out.push(if by.is_some() { CHANGED_BY } else { CHANGED });
    out.extend(by.into_iter().flat_map(u64::to_be_bytes));
    put_text(key, out);
}

fn put_text(text: &[u8], out: &mut Vec<u8>) {
    out.extend_from_slice(&u32::try_from(text.len()).expect("an argument is below 4 GiB").to_be_bytes());
    out.extend_from_slice(text);
}

fn take_text<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = u32::from_be_bytes(*rest.split_off(..4)?.first_chunk()?);
    rest.split_off(..usize::try_from(length).ok()?)
}

//! The encoding of the changes in a change stream.
//!
//! ```text
//! event   u8 channels (1 by key, 2 by name) | u8 database | u32 length, name | u32 length, key
//! key     u8 0 | u32 length, key                                                   (integers big-endian)
//!         u8 1                               any key may have changed
//!         u8 2 | u64 writer | u32 length, key
//! ```
//! In a replica's stream the writer is the id of a client. Between nodes it is the number of a backend connection, and
//! is sent only to the node that has opened that connection and knows this form.
//!
//! Decoding stops at malformed bytes.

use keyspace::{Event, EventClasses};

use super::KeyStep;

const BY_KEY: u8 = 1;
const BY_NAME: u8 = 2;

const CHANGED: u8 = 0;
const ALL_CHANGED: u8 = 1;
const CHANGED_BY: u8 = 2;

/// A keyspace event, with the channels on which it is published.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Notification<'a> {
    /// Whether it is published on the channel of its key.
    pub by_key: bool,
    /// Whether it is published on the channel of its name.
    pub by_name: bool,
    /// The key's database.
    pub database: u8,
    /// The event's name, such as `set`.
    pub name: &'a [u8],
    /// The key.
    pub key: &'a [u8],
}

impl<'a> Notification<'a> {
    /// `classes` is the value of `notify-keyspace-events` when the event happened.
    pub fn new(event: &'a Event, classes: EventClasses) -> Self {
        let (by_key, by_name) = (classes.by_key(), classes.by_name());
        Self { by_key, by_name, database: event.database, name: event.name.as_bytes(), key: &event.key }
    }

    /// Decodes the first event of `packed`, and advances past it.
    pub fn unpack(packed: &mut &'a [u8]) -> Option<Self> {
        let (channels, database) = (*packed.split_off_first()?, *packed.split_off_first()?);
        let (name, key) = (take_text(packed)?, take_text(packed)?);
        Some(Self { by_key: channels & BY_KEY != 0, by_name: channels & BY_NAME != 0, database, name, key })
    }
}

pub(crate) fn pack_events(events: &[Event], classes: EventClasses) -> Vec<u8> {
    let channels = (BY_KEY * u8::from(classes.by_key())) | (BY_NAME * u8::from(classes.by_name()));
    let mut packed = Vec::new();
    for event in events {
        packed.extend([channels, event.database]);
        put_text(event.name.as_bytes(), &mut packed);
        put_text(&event.key, &mut packed);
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

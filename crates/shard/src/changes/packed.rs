//! The encoding of the changes in a change stream.
//!
//! ```text
//! event   u8 channels (1 by key, 2 by name) | u8 database | u32 length, name | u32 length, key
//! key     u8 0 | u32 length, key                                                   (integers big-endian)
//!         u8 1                               any key may have changed
//! ```
//! Decoding stops at malformed bytes.

use keyspace::{Event, EventClasses};

use super::KeyStep;

const BY_KEY: u8 = 1;
const BY_NAME: u8 = 2;

const CHANGED: u8 = 0;
const ALL_CHANGED: u8 = 1;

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

/// Encodes the changes among `steps`, without their clients.
pub(crate) fn pack_keys(steps: &[KeyStep]) -> Vec<u8> {
    let mut packed = Vec::new();
    for step in steps {
        match step {
            KeyStep::Changed { key, .. } => {
                packed.push(CHANGED);
                put_text(key, &mut packed);
            }
            KeyStep::AllChanged => packed.push(ALL_CHANGED),
            KeyStep::Read { .. } => (),
        }
    }
    packed
}

/// Decodes the changed keys of a change stream.
pub fn unpack_keys(mut packed: &[u8]) -> Vec<KeyStep> {
    let next = || match *packed.split_off_first()? {
        CHANGED => Some(KeyStep::Changed { key: take_text(&mut packed)?.into(), by: None }),
        _ => Some(KeyStep::AllChanged),
    };
    std::iter::from_fn(next).collect()
}

fn put_text(text: &[u8], out: &mut Vec<u8>) {
    out.extend_from_slice(&u32::try_from(text.len()).expect("an argument is below 4 GiB").to_be_bytes());
    out.extend_from_slice(text);
}

fn take_text<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = u32::from_be_bytes(*rest.split_off(..4)?.first_chunk()?);
    rest.split_off(..usize::try_from(length).ok()?)
}

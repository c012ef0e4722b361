//! The record of a key: the byte layout of its name, metadata and value within a keyspace partition.
//!
//! ```text
//! record: [ tag 1 | revision | key length | value length or location | key | expiry 8, if tagged | value, if inline ]
//! tag:    [ type 3 bits | out of line | expiry | raw, or cold if out of line | bytes of the revision 2 bits ]
//! ```
//!
//! A revision takes three, four, five or seven bytes, little-endian; three are enough for the first 16 million. Lengths
//! and locations are varints, as in `structures::block`. Short strings and packed hashes are stored inline, in the
//! record. Any other value is stored out of line, and the record has its location: an index into the partition's
//! values.

use crate::structures::block::{length_bytes, read_length, write_length};
use crate::values::collection::ValueType;

const TAG_BYTES: usize = 1;
const EXPIRY_BYTES: usize = 8;
/// The length of the revision in bytes, indexed by the two width bits of the tag.
const REVISION_BYTES: [usize; 4] = [3, 4, 5, 7];
/// The greatest revision that a record can hold: enough for a million changes a second for two thousand years.
pub(crate) const REVISION_MAX: u64 = (1 << (8 * REVISION_BYTES[3])) - 1;

const TYPE_MASK: u8 = 0b111;
const OUT_OF_LINE: u8 = 1 << 3;
const HAS_EXPIRY: u8 = 1 << 4;
const RAW: u8 = 1 << 5;
const COLD: u8 = OUT_OF_LINE | RAW;
const WIDTH_SHIFT: u32 = 6;

/// The value of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Body<'a> {
    /// A string of at most [`crate::INLINE_BYTES_MAX`] bytes. `raw`: APPEND or SETRANGE built it, so OBJECT ENCODING
    /// reports `raw`.
    Inline { bytes: &'a [u8], raw: bool },
    /// The bytes of a packed (`listpack`) hash.
    PackedHash { block: &'a [u8] },
    /// Any other value. It is stored out of line, at index `location` among the values of the key's partition.
    OutOfLine { value_type: ValueType, location: u32 },
    /// A value that was spilled. Its handle is at index `location` among the values of the key's partition.
    Cold { value_type: ValueType, location: u32 },
}

impl<'a> Body<'a> {
    fn tag(self) -> u8 {
        match self {
            Body::Inline { raw, .. } => ValueType::String as u8 | if raw { RAW } else { 0 },
            Body::PackedHash { .. } => ValueType::Hash as u8,
            Body::OutOfLine { value_type, .. } => value_type as u8 | OUT_OF_LINE,
            Body::Cold { value_type, .. } => value_type as u8 | COLD,
        }
    }

    /// The number that is stored before the key: the value's length, or its location.
    fn number(self) -> usize {
        match self {
            Body::Inline { bytes, .. } | Body::PackedHash { block: bytes } => bytes.len(),
            Body::OutOfLine { location, .. } | Body::Cold { location, .. } => location as usize,
        }
    }

    /// The bytes that are stored inline, in the record itself.
    fn inline(self) -> &'a [u8] {
        match self {
            Body::Inline { bytes, .. } | Body::PackedHash { block: bytes } => bytes,
            Body::OutOfLine { .. } | Body::Cold { .. } => &[],
        }
    }
}

/// A key with its metadata and its value, or the location of its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Record<'a> {
    /// The key's name.
    pub(crate) key: &'a [u8],
    /// The revision of the command that changed the key last.
    pub(crate) revision: u64,
    /// When the key expires, if it does.
    pub(crate) expires_at_ms: Option<u64>,
    pub(crate) body: Body<'a>,
}

impl<'a> Record<'a> {
    /// The length of the encoded record, in bytes.
    pub(crate) fn length(&self) -> usize {
        let expiry = if self.expires_at_ms.is_some() { EXPIRY_BYTES } else { 0 };
        let lengths = length_bytes(self.key.len()) + length_bytes(self.body.number());
        let revision = REVISION_BYTES[usize::from(self.width())];
        TAG_BYTES + revision + lengths + self.key.len() + expiry + self.body.inline().len()
    }

    /// The tag's two width bits for the revision: an index into [`REVISION_BYTES`].
    fn width(&self) -> u8 {
        (0..3).find(|&width| self.revision >> (8 * REVISION_BYTES[usize::from(width)]) == 0).unwrap_or(3)
    }

    /// Writes the record into `buffer`, which has [`Record::length`] bytes.
    pub(crate) fn write(&self, buffer: &mut [u8]) {
        debug_assert!(self.revision <= REVISION_MAX);
        let expiry = if self.expires_at_ms.is_some() { HAS_EXPIRY } else { 0 };
        let width = self.width();
        let mut at = TAG_BYTES + REVISION_BYTES[usize::from(width)];
        buffer[0] = self.body.tag() | expiry | width << WIDTH_SHIFT;
        buffer[TAG_BYTES..at].copy_from_slice(&self.revision.to_le_bytes()[..at - TAG_BYTES]);
        at += write_length(&mut buffer[at..], self.key.len());
        at += write_length(&mut buffer[at..], self.body.number());
        let mut put = |bytes: &[u8]| {
            buffer[at..at + bytes.len()].copy_from_slice(bytes);
            at += bytes.len();
        };
        put(self.key);
        if let Some(expires_at_ms) = self.expires_at_ms {
            put(&expires_at_ms.to_le_bytes());
        }
        put(self.body.inline());
    }

    /// Decodes the record at the start of `bytes`.
    pub(crate) fn read(bytes: &'a [u8]) -> Self {
        let (&tag, rest) = bytes.split_first().expect("a record has a tag");
        let (revision, rest) = match tag >> WIDTH_SHIFT {
            0 => split_revision::<{ REVISION_BYTES[0] }>(rest),
            1 => split_revision::<{ REVISION_BYTES[1] }>(rest),
            2 => split_revision::<{ REVISION_BYTES[2] }>(rest),
            _ => split_revision::<{ REVISION_BYTES[3] }>(rest),
        };
        let (key_length, rest) = split_length(rest);
        let (number, rest) = split_length(rest);
        let (key, rest) = rest.split_at(key_length);
        let (expires_at_ms, rest) = if tag & HAS_EXPIRY == 0 {
            (None, rest)
        } else {
            let (expiry, rest) = rest.split_first_chunk().expect("the tag says that there are 8 bytes");
            (Some(u64::from_le_bytes(*expiry)), rest)
        };
        let value_type = ValueType::from_tag(tag & TYPE_MASK);
        let body = if tag & OUT_OF_LINE != 0 {
            let location = u32::try_from(number).expect("a place was written");
            if tag & COLD == COLD {
                Body::Cold { value_type, location }
            } else {
                Body::OutOfLine { value_type, location }
            }
        } else if value_type == ValueType::String {
            Body::Inline { bytes: &rest[..number], raw: tag & RAW != 0 }
        } else {
            Body::PackedHash { block: &rest[..number] }
        };
        Self { key, revision, expires_at_ms, body }
    }

    /// The index of an out-of-line value among the values of its partition; `None` for an inline or cold value.
    pub(crate) fn location(&self) -> Option<u32> {
        if let Body::OutOfLine { location, .. } = self.body { Some(location) } else { None }
    }

    /// Like [`Self::location`], also for a cold value.
    pub(crate) fn place(&self) -> Option<u32> {
        match self.body {
            Body::OutOfLine { location, .. } | Body::Cold { location, .. } => Some(location),
            Body::Inline { .. } | Body::PackedHash { .. } => None,
        }
    }

    /// The type of the value.
    pub(crate) fn value_type(&self) -> ValueType {
        match self.body {
            Body::Inline { .. } => ValueType::String,
            Body::PackedHash { .. } => ValueType::Hash,
            Body::OutOfLine { value_type, .. } | Body::Cold { value_type, .. } => value_type,
        }
    }
}

fn split_revision<const BYTES: usize>(bytes: &[u8]) -> (u64, &[u8]) {
    let (low, rest) = bytes.split_first_chunk::<BYTES>().expect("the tag says that there are so many bytes");
    let mut whole = [0; size_of::<u64>()];
    whole[..BYTES].copy_from_slice(low);
    (u64::from_le_bytes(whole), rest)
}

fn split_length(bytes: &[u8]) -> (usize, &[u8]) {
    // A length nearly always takes one byte.
    if let [length @ 0..0x80, rest @ ..] = bytes {
        return (usize::from(*length), rest);
    }
    let (length, taken) = read_length(bytes.iter());
    (length, &bytes[taken..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_read_as_written() {
        let long = vec![b'x'; 16_384];
        let bodies = [
            Body::Inline { bytes: b"", raw: false },
            Body::Inline { bytes: &long, raw: true },
            Body::PackedHash { block: b"block" },
            Body::OutOfLine { value_type: ValueType::Stream, location: 300 },
            Body::Cold { value_type: ValueType::String, location: 3 },
        ];
        let keys: [&[u8]; 3] = [b"", b"key", &long[..200]];
        let edges = REVISION_BYTES.map(|bytes| 1 << (8 * bytes));
        let revisions = [0, 1].into_iter().chain(edges.into_iter().flat_map(|edge| [edge - 1, edge.min(REVISION_MAX)]));
        let expiries = [None, Some(7), Some(u64::MAX)];
        let all = bodies.iter().flat_map(|body| keys.map(|key| (*body, key)));
        for ((body, key), expires_at_ms, revision) in all
            .flat_map(|named| expiries.map(|expires_at_ms| (named, expires_at_ms)))
            .flat_map(|(named, expires_at_ms)| revisions.clone().map(move |revision| (named, expires_at_ms, revision)))
        {
            let record = Record { key, revision, expires_at_ms, body };
            let mut bytes = vec![0xff; record.length()];
            record.write(&mut bytes);
            bytes.extend_from_slice(b"whatever follows");
            assert_eq!(Record::read(&bytes), record);
        }
    }
}

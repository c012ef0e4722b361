//! Encodes and decodes the records of the journal. The parent module shows their format.

use std::ops::Range;

use crate::keys;

/// A record of more than this many bytes is applied to sled change by change, not as one batch; see [`is_long`].
const LONG_BYTES: usize = 3 << 19;

const HEAD_BYTES: usize = 4 + 8 + 8 + 8;

/// The value length that marks a removal.
const REMOVED: u32 = u32::MAX;

/// One journal record: key changes that become durable together. `bytes` begins with space for the record's header.
pub(crate) struct Record {
    pub(super) bytes: Vec<u8>,
    insertion_count: usize,
    removal_count: usize,
}

impl Record {
    /// A record without changes.
    pub(crate) fn new() -> Self {
        Self { bytes: vec![0; HEAD_BYTES], insertion_count: 0, removal_count: 0 }
    }

    /// Whether the record has no changes.
    pub(crate) fn is_empty(&self) -> bool {
        self.bytes.len() == HEAD_BYTES
    }

    /// Allocates capacity for this many more bytes of changes.
    pub(crate) fn reserve(&mut self, bytes: usize) {
        self.bytes.reserve(bytes);
    }

    /// Sets a key. The last change of a key in a record wins.
    pub(crate) fn insert(&mut self, key: &[u8], value: &[u8]) {
        let length = u32::try_from(value.len()).expect("values have a few KiB");
        self.change(key, length);
        self.bytes.extend_from_slice(value);
        self.insertion_count += 1;
    }

    /// Removes a key.
    pub(crate) fn remove(&mut self, key: &[u8]) {
        self.change(key, REMOVED);
        self.removal_count += 1;
    }

    fn change(&mut self, key: &[u8], length: u32) {
        self.bytes.push(u8::try_from(key.len()).expect("keys have at most 29 bytes"));
        self.bytes.extend_from_slice(&length.to_le_bytes());
        self.bytes.extend_from_slice(key);
    }

    /// How many of the changes set a key.
    pub(crate) fn insertion_count(&self) -> usize {
        self.insertion_count
    }

    /// Whether the record is so large that its changes are applied to sled one by one, not as a batch; see [`is_long`].
    pub(crate) fn is_long(&self) -> bool {
        is_long(self.body().len(), self.removal_count)
    }

    /// How many of the changes remove a key.
    pub(crate) fn removal_count(&self) -> usize {
        self.removal_count
    }

    /// The encoded changes, without the header. [`changes`] decodes them.
    pub(crate) fn body(&self) -> &[u8] {
        &self.bytes[HEAD_BYTES..]
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.len() as u64
    }

    pub(super) fn seal(&mut self, generation: u64, number: u64) {
        let length = self.body().len() as u64;
        self.bytes[4..12].copy_from_slice(&generation.to_le_bytes());
        self.bytes[12..20].copy_from_slice(&number.to_le_bytes());
        self.bytes[20..28].copy_from_slice(&length.to_le_bytes());
        let crc = crc32fast::hash(&self.bytes[4..]);
        self.bytes[..4].copy_from_slice(&crc.to_le_bytes());
    }
}

/// Whether a record of this size, or with this many removals, is too large to apply to sled as one batch. A round of
/// ordinary entries stays below the limit; such a record adds or removes an entry of several MiB.
pub(crate) const fn is_long(bytes: usize, removal_count: usize) -> bool {
    bytes > LONG_BYTES || removal_count > LONG_BYTES / keys::PART_BYTES
}

/// One change of a record: a key and its new value; `None` removes the key.
pub(crate) type Change<'a> = (&'a [u8], Option<&'a [u8]>);

/// Decodes the changes of a record. The iterator yields `None` and ends where the bytes cannot be read.
pub(crate) fn changes(mut body: &[u8]) -> impl Iterator<Item = Option<Change<'_>>> {
    std::iter::from_fn(move || {
        if body.is_empty() {
            return None;
        }
        let change = split_change(body);
        body = change.map_or(&[], |(_, rest)| rest);
        Some(change.map(|(change, _)| change))
    })
}

fn split_change(body: &[u8]) -> Option<(Change<'_>, &[u8])> {
    let (key_length, rest) = body.split_first()?;
    let (length, rest) = rest.split_first_chunk::<4>()?;
    let (key, rest) = rest.split_at_checked(usize::from(*key_length))?;
    match u32::from_le_bytes(*length) {
        REMOVED => Some(((key, None), rest)),
        length => {
            let (value, rest) = rest.split_at_checked(length as usize)?;
            Some(((key, Some(value)), rest))
        }
    }
}

/// Decodes the record at offset `at` into its generation, its number and the byte range of its changes. `None` if its
/// checksum is wrong.
pub(super) fn record_at(bytes: &[u8], at: usize) -> Option<(u64, u64, Range<usize>)> {
    let head = bytes.get(at..)?.first_chunk::<HEAD_BYTES>()?;
    let field = |from: usize| head[from..from + 8].first_chunk::<8>().copied().map(u64::from_le_bytes);
    let (generation, number, length) = (field(4)?, field(12)?, usize::try_from(field(20)?).ok()?);
    let body = at + HEAD_BYTES..(at + HEAD_BYTES).checked_add(length)?;
    let sealed = bytes.get(at + 4..body.end)?;
    (crc32fast::hash(sealed).to_le_bytes() == head[..4]).then_some((generation, number, body))
}

//! Encodes and decodes the records of the journal. The parent module shows their format.

use std::ops::Range;

use raft::{GroupId, StoredEntry};

use crate::keys::{self, Pointer};

/// A record of more than this many bytes is applied to sled change by change, not as one batch; see [`is_long`].
const LONG_BYTES: usize = 3 << 19;

pub(super) const HEAD_BYTES: usize = 4 + 8 + 8 + 8;

/// The value length that marks a removal.
const REMOVED: u32 = u32::MAX;

/// Stands in place of a key length between the changes and the payloads.
const PAYLOADS_FOLLOW: u8 = 0;

/// One journal record: key changes that become durable together.
pub(crate) struct Record {
    /// Space for the record's header, and the changes.
    bytes: Vec<u8>,
    /// The entries whose payloads follow the changes, each with the position of its pointer in `bytes`.
    payloads: Vec<(usize, GroupId, StoredEntry)>,
    payload_bytes: u64,
    insertion_count: usize,
    removal_count: usize,
}

impl Record {
    /// A record without changes.
    pub(crate) fn new() -> Self {
        // Room for a small entry with the keys of its group.
        let mut bytes = Vec::with_capacity(512);
        bytes.resize(HEAD_BYTES, 0);
        Self { bytes, payloads: Vec::new(), payload_bytes: 0, insertion_count: 0, removal_count: 0 }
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

    /// Adds an entry whose payload stays in the journal. Its key is set to a pointer.
    pub(crate) fn insert_pointer(&mut self, group: GroupId, entry: &StoredEntry) {
        // Only `seal` knows where the payload will be.
        self.insert(&keys::entry_key(group, entry.id.index, 0), &[0; keys::POINTER_BYTES]);
        self.payloads.push((self.bytes.len() - keys::POINTER_BYTES, group, entry.clone()));
        self.payload_bytes += entry.bytes.len() as u64;
    }

    /// Whether a change of the record is a pointer.
    pub(crate) fn has_pointers(&self) -> bool {
        self.payload_bytes > 0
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

    /// The length of the record in the journal.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.len() as u64 + u64::from(self.has_pointers()) + self.payload_bytes
    }

    /// Completes the pointers and the header, for a record that is written at this offset of this segment.
    pub(super) fn seal(&mut self, generation: u64, number: u64, (segment, start): (u32, u64)) {
        let mut offset = start + self.bytes() - self.payload_bytes;
        for (at, group, StoredEntry { id, bytes }) in &self.payloads {
            let pointer = Pointer { segment, offset, length: bytes.len(), checksum: crc32fast::hash(bytes) };
            let value = keys::encode_pointer(&keys::entry_key(*group, id.index, 0), id.term, pointer);
            self.bytes[*at..][..value.len()].copy_from_slice(&value);
            offset += bytes.len() as u64;
        }
        let length = self.bytes() - HEAD_BYTES as u64;
        self.bytes[4..12].copy_from_slice(&generation.to_le_bytes());
        self.bytes[12..20].copy_from_slice(&number.to_le_bytes());
        self.bytes[20..28].copy_from_slice(&length.to_le_bytes());
        let mut hasher = crc32fast::Hasher::new();
        hasher.update(&self.bytes[4..]);
        self.pieces().skip(1).for_each(|piece| hasher.update(piece));
        self.bytes[..4].copy_from_slice(&hasher.finalize().to_le_bytes());
    }

    /// The header of a sealed record, as a sample of the segment in which it lies at this offset.
    pub(super) fn sample(&self, segment: u32, offset: u64) -> Pointer {
        Pointer { segment, offset, length: HEAD_BYTES, checksum: crc32fast::hash(&self.bytes[..HEAD_BYTES]) }
    }

    /// The bytes of the record, in pieces.
    pub(super) fn pieces(&self) -> impl Iterator<Item = &[u8]> {
        let separator = self.has_pointers().then_some(&[PAYLOADS_FOLLOW][..]);
        let payloads = self.payloads.iter().map(|(_, _, entry)| &entry.bytes[..]);
        [&self.bytes[..]].into_iter().chain(separator).chain(payloads)
    }

    /// Takes the payloads out of a record that is written. sled needs only the changes.
    pub(super) fn take_payloads(&mut self) -> impl Iterator<Item = (GroupId, StoredEntry)> {
        std::mem::take(&mut self.payloads).into_iter().map(|(_, group, entry)| (group, entry))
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

/// A record that was read from a segment.
pub(super) struct StoredRecord {
    pub(super) generation: u64,
    pub(super) number: u64,
    /// The position of its changes in the segment.
    pub(super) changes: Range<usize>,
    /// The offset of the next record.
    pub(super) end: usize,
}

/// Decodes the generation, the number and the length in a record's header.
pub(super) fn decode_head(head: &[u8; HEAD_BYTES]) -> (u64, u64, u64) {
    let fields = head[4..].as_chunks().0;
    (u64::from_le_bytes(fields[0]), u64::from_le_bytes(fields[1]), u64::from_le_bytes(fields[2]))
}

/// Whether the bytes are the valid records of this generation with these numbers.
pub(super) fn are_whole(bytes: &[u8], generation: u64, mut numbers: Range<u64>) -> bool {
    let end = numbers.try_fold(0, |at, number| {
        let record = record_at(bytes, at)?;
        ((record.generation, record.number) == (generation, number)).then_some(record.end)
    });
    end == Some(bytes.len())
}

/// Decodes the record at offset `at` of a segment. `None` if its checksum is wrong.
pub(super) fn record_at(bytes: &[u8], at: usize) -> Option<StoredRecord> {
    let head = bytes.get(at..)?.first_chunk::<HEAD_BYTES>()?;
    let (generation, number, length) = decode_head(head);
    let (start, end) = (at + HEAD_BYTES, (at + HEAD_BYTES).checked_add(usize::try_from(length).ok()?)?);
    (crc32fast::hash(bytes.get(at + 4..end)?).to_le_bytes() == head[..4]).then_some(())?;
    let mut rest = &bytes[start..end];
    while rest.first().is_some_and(|byte| *byte != PAYLOADS_FOLLOW) {
        // A change that cannot be decoded stays among the changes, whose reader reports it.
        rest = split_change(rest).map_or(&[], |(_, rest)| rest);
    }
    Some(StoredRecord { generation, number, changes: start..end - rest.len(), end })
}

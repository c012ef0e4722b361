//! Encodes and decodes the keys and values of the sled tree, with their checksums. The crate's documentation in
//! `lib.rs` shows the layout.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use raft::{GroupId, LogId, StoredEntry};

/// The most bytes of a log entry in one sled value. A longer entry is split into several *parts*.
///
/// The limit keeps sled from writing unsynced files. sled keeps up to 16 keys in a leaf (20 for a moment while it
/// merges two leaves) and rewrites a leaf as one record. A record of more than a quarter of a segment becomes a
/// separate file under `blobs/`, which sled writes WITHOUT any sync: a power cut would destroy entries that were
/// durable before. 20 parts of 6 KiB stay below a quarter of 512 KiB. Parts of formats 1 and 2 have up to
/// [`PART_BYTES_MAX`].
pub(crate) const PART_BYTES: usize = 6 << 10;

/// The most bytes of a log entry in one sled value, in any format version.
pub(crate) const PART_BYTES_MAX: usize = 16 << 10;

/// The size of sled's segments; see [`PART_BYTES`]. sled holds two segments in memory, and writes a whole segment at
/// once, which delays other syncs.
pub(crate) const SEGMENT_BYTES: usize = 512 << 10;

/// The segment size of a directory that was created with format 1 or 2. It cannot be changed later.
pub(crate) const SEGMENT_BYTES_FORMAT_2: usize = 2 << 20;

/// The newest version of the sled tree's layout, stored under [`FORMAT_KEY`]. It adds [`Pointer`]s.
pub(crate) const FORMAT: u32 = 4;

/// The version that a directory has until its first pointer. Releases up to 0.2 read it.
pub(crate) const FORMAT_WITHOUT_POINTERS: u32 = 3;

/// An entry of at least this length stays in the journal, and sled gets a pointer to it. sled would write it several
/// times, whenever it rewrites the entry's leaf.
pub(crate) const LARGE_BYTES_MIN: usize = 1 << 10;

/// The length of the value that holds a [`Pointer`].
pub(crate) const POINTER_BYTES: usize = 4 + 8 + 8 + 4 + 8 + 4;

/// This bit of an entry's length says that a pointer follows instead of the bytes.
const IS_POINTER: u64 = 1 << 63;

/// The first format version with a journal. The journal may have newer entries than the sled tree.
pub(crate) const FORMAT_WITH_JOURNAL: u32 = 2;

/// The key that stores the version of the layout.
pub(crate) const FORMAT_KEY: &[u8] = b"F";

/// The key that stores the number of the last journal record that was applied to sled.
pub(crate) const HELD_KEY: &[u8] = b"J";

/// The kind of a sled key, which its first byte encodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeyKind {
    /// A log entry, or one fragment (part) of a long entry.
    Entry,
    /// The vote.
    Vote,
    /// The commit index.
    Committed,
    /// The last purged entry.
    Purged,
    /// The last entry of the newest complete snapshot.
    Snapshot,
}

/// Where the payload of an entry is in the journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Pointer {
    pub(crate) segment: u32,
    pub(crate) offset: u64,
    pub(crate) length: usize,
    /// The CRC-32 of the payload.
    pub(crate) checksum: u32,
}

/// What the first value of an entry holds after the term.
pub(crate) enum FirstPart<'a> {
    /// The length of the whole entry, and its first bytes.
    Inline(usize, &'a [u8]),
    Pointer(Pointer),
}

impl KeyKind {
    /// The kinds with one value per group.
    pub(crate) const PER_GROUP: [Self; 4] = [Self::Vote, Self::Committed, Self::Purged, Self::Snapshot];

    pub(crate) fn byte(self) -> u8 {
        match self {
            Self::Entry => b'L',
            Self::Vote => b'V',
            Self::Committed => b'C',
            Self::Purged => b'P',
            Self::Snapshot => b'S',
        }
    }
}

/// Builds the key of a per-group value, such as the vote. For `Entry`, builds the prefix of the keys of all of the
/// group's entries.
pub(crate) fn group_key(kind: KeyKind, group: GroupId) -> [u8; 17] {
    let mut key = [0; 17];
    key[0] = kind.byte();
    key[1..].copy_from_slice(&group.0.to_be_bytes());
    key
}

/// Builds the key of one fragment (`part`) of a log entry. Keys sort by group, then index, then part.
pub(crate) fn entry_key(group: GroupId, index: u64, part: u32) -> [u8; 29] {
    let mut key = [0; 29];
    key[..17].copy_from_slice(&group_key(KeyKind::Entry, group));
    key[17..25].copy_from_slice(&index.to_be_bytes());
    key[25..].copy_from_slice(&part.to_be_bytes());
    key
}

/// Decodes the Raft group id in a key; `None` if the key has none.
pub(crate) fn group_of(key: &[u8]) -> Option<GroupId> {
    Some(GroupId(u128::from_be_bytes(key.get(1..17)?.try_into().ok()?)))
}

/// Decodes the log index and the fragment number from the key of an entry.
pub(crate) fn index_and_part(key: &[u8]) -> Option<(u64, u32)> {
    let index = u64::from_be_bytes(key.get(17..25)?.try_into().ok()?);
    let part = u32::from_be_bytes(key.get(25..29)?.try_into().ok()?);
    (key.len() == 29).then_some((index, part))
}

/// Whether an entry is so large that its payload should stay in the journal.
pub(crate) fn is_worth_a_pointer(entry: &StoredEntry) -> bool {
    entry.bytes.len() >= LARGE_BYTES_MIN
}

/// How many sled values (parts) a log entry of this length is split into.
pub(crate) fn part_count(length: usize) -> u32 {
    let parts = length.div_ceil(PART_BYTES).max(1);
    u32::try_from(parts).expect("an entry is bounded by the bulk length: far below 2^32 parts")
}

/// Writes the checksum into the first four bytes of a value. It covers the key too, so that a value under the wrong key
/// is detected.
pub(crate) fn seal(key: &[u8], value: &mut [u8]) {
    let crc = checksum(key, &value[4..]);
    value[..4].copy_from_slice(&crc.to_le_bytes());
}

fn checksum(key: &[u8], body: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(key);
    hasher.update(body);
    hasher.finalize()
}

/// Verifies the checksum of a value, and returns the value without it. `None` if the checksum is wrong.
pub(crate) fn open<'a>(key: &[u8], value: &'a [u8]) -> Option<&'a [u8]> {
    let (crc, body) = value.split_first_chunk::<4>()?;
    (u32::from_le_bytes(*crc) == checksum(key, body)).then_some(body)
}

/// Encodes fragment number `part` of a log entry into `value`, whose allocation is reused.
pub(crate) fn encode_part(key: &[u8], id: LogId, bytes: &[u8], part: u32, value: &mut Vec<u8>) {
    let at = part as usize * PART_BYTES;
    value.clear();
    value.extend_from_slice(&[0; 4]);
    if part == 0 {
        value.extend_from_slice(&id.term.to_le_bytes());
        value.extend_from_slice(&(bytes.len() as u64).to_le_bytes());
    }
    value.extend_from_slice(&bytes[at..bytes.len().min(at + PART_BYTES)]);
    seal(key, value);
}

/// Encodes the only value of an entry whose payload is in the journal.
pub(crate) fn encode_pointer(key: &[u8], term: u64, pointer: Pointer) -> [u8; POINTER_BYTES] {
    let mut value = [0; POINTER_BYTES];
    let mut rest = &mut value[4..];
    rest.put_u64_le(term);
    rest.put_u64_le(pointer.length as u64 | IS_POINTER);
    rest.put_u32_le(pointer.segment);
    rest.put_u64_le(pointer.offset);
    rest.put_u32_le(pointer.checksum);
    seal(key, &mut value);
    value
}

/// Decodes the first value of a log entry into its term and the rest.
pub(crate) fn decode_first(mut body: &[u8]) -> Option<(u64, FirstPart<'_>)> {
    let (term, flagged) = (body.try_get_u64_le().ok()?, body.try_get_u64_le().ok()?);
    let length = usize::try_from(flagged & !IS_POINTER).ok()?;
    if flagged & IS_POINTER == 0 {
        return Some((term, FirstPart::Inline(length, body)));
    }
    let (segment, offset) = (body.try_get_u32_le().ok()?, body.try_get_u64_le().ok()?);
    Some((term, FirstPart::Pointer(Pointer { segment, offset, length, checksum: body.try_get_u32_le().ok()? })))
}

/// Reads the length of a whole log entry from its first value. The checksum is not verified.
pub(crate) fn announced_length(value: &[u8]) -> usize {
    match value.get(4..).and_then(decode_first) {
        Some((_, FirstPart::Inline(length, _) | FirstPart::Pointer(Pointer { length, .. }))) => length,
        None => 0,
    }
}

/// Encodes a log id as a value.
pub(crate) fn encode_id(key: &[u8], id: LogId) -> Vec<u8> {
    let mut value = [&[0; 4][..], &id.term.to_le_bytes(), &id.index.to_le_bytes()].concat();
    seal(key, &mut value);
    value
}

/// Decodes a log id.
pub(crate) fn decode_id(body: &[u8]) -> Option<LogId> {
    let (term, index) = body.split_first_chunk::<8>()?;
    Some(LogId { term: u64::from_le_bytes(*term), index: u64::from_le_bytes(index.try_into().ok()?) })
}

/// Encodes a vote and its sequence number. The store cannot compare votes, so the number says which vote is later.
pub(crate) fn encode_vote(key: &[u8], sequence: u64, vote: &[u8]) -> Vec<u8> {
    let mut value = vec![0; 4];
    value.extend_from_slice(&sequence.to_le_bytes());
    value.extend_from_slice(vote);
    seal(key, &mut value);
    value
}

/// Decodes a vote and its sequence number.
pub(crate) fn decode_vote(body: &[u8]) -> Option<(u64, Bytes)> {
    let (sequence, vote) = body.split_first_chunk::<8>()?;
    Some((u64::from_le_bytes(*sequence), Bytes::copy_from_slice(vote)))
}

/// Encodes the value of [`FORMAT_KEY`].
pub(crate) fn encode_format(version: u32) -> Vec<u8> {
    let mut value = BytesMut::zeroed(4);
    value.put_u32_le(version);
    seal(FORMAT_KEY, &mut value);
    value.to_vec()
}

/// Decodes the value of [`FORMAT_KEY`].
pub(crate) fn decode_format(body: &[u8]) -> Option<u32> {
    Some(u32::from_le_bytes(*body.first_chunk::<4>()?))
}

/// Encodes the value of [`HELD_KEY`]: the number of the journal's last record that sled holds, and how often the
/// directory was opened.
pub(crate) fn encode_held(number: u64, start: u64) -> Vec<u8> {
    let mut value = vec![0; 4];
    value.extend_from_slice(&number.to_le_bytes());
    value.extend_from_slice(&start.to_le_bytes());
    seal(HELD_KEY, &mut value);
    value
}

/// Decodes the value of [`HELD_KEY`].
pub(crate) fn decode_held(body: &[u8]) -> Option<(u64, u64)> {
    let (number, body) = body.split_first_chunk::<8>()?;
    Some((u64::from_le_bytes(*number), u64::from_le_bytes(body.try_into().ok()?)))
}

//! The key records of one keyspace partition: a few chunks of bytes, and the chunk and offset of each record.
//!
//! ```text
//! listed: [ chunk 2 | offset 2 | access mark 4 ] ...     one item for each record; widths in bytes
//! chunk:  [ record ][ record ][ hole ][ record ] ...     in the order of writing; a long record has its own chunk
//! ```
//!
//! A record that is replaced by one of the same length is overwritten in place. Otherwise the new record is appended to
//! the chunk that is being filled, and the old one becomes a hole. When there are too many holes, all records are
//! compacted. With one allocation for each key, a short key would cost about twice as much: a pointer, a reference
//! count, a length, and the allocator's rounding. With one chunk for all keys, a growing partition would pass through
//! all of the allocator's size classes and leave their pages half empty.
//!
//! The access mark (a key's LRU/LFU data) is an atomic, so that a read may set it. It is not part of the replicated
//! state.

use std::ops::Deref;
use std::sync::atomic::{AtomicU32, Ordering};

use crate::layout::expiry_index::ExpiryIndex;
use crate::layout::record::{Body, Record};
use crate::structures::block::allocated;

/// The overhead of a key in addition to its record, including its fingerprint.
const LISTED_BYTES: usize = size_of::<RecordAddress>() + size_of::<u16>();
/// A key's share of the memory that belongs to no single key: the partition's vectors, and the unused capacity in them
/// and in the chunks. Measured with 50,000 to a million keys.
const SHARE_BYTES: usize = 8;
/// The size of a full chunk.
const CHUNK_BYTES: usize = 4096;
/// The step by which a chunk grows. Large steps use few of the allocator's size classes, so that no class has many
/// half-empty pages.
const CHUNK_STEP_BYTES: usize = 512;
/// The first chunk of a partition grows in smaller steps, because many partitions have only a few records.
const SMALL_STEP_BYTES: usize = 64;
const SMALL_BYTES_MAX: usize = 256;
/// A record that is longer than this gets a chunk of its own.
const SHARING_BYTES_MAX: usize = 256;
/// The records are never compacted while the holes total fewer bytes than this.
const HOLE_BYTES_MIN: usize = 256;
/// By how many items a vector grows. The steps match the allocator's size classes, also beyond 64 pointers.
const GROWTH: usize = 8;
const GROWTH_FROM_64: usize = 16;

/// The records of one partition, packed into chunks and addressed by index.
#[derive(Clone, Default)]
pub(crate) struct Records {
    listed: Vec<RecordAddress>,
    chunks: Vec<Vec<u8>>,
    /// The chunk that is being filled, if there is one.
    open: Option<u16>,
    /// The total size of the records, in bytes.
    bytes: u32,
    /// The wasted bytes: the holes in chunks, and the entries of `chunks` whose chunk was freed.
    hole_bytes: u32,
}

struct RecordAddress {
    chunk: u16,
    offset: u16,
    access_mark: AtomicU32,
}

impl Clone for RecordAddress {
    fn clone(&self) -> Self {
        Self { access_mark: AtomicU32::new(self.access_mark.load(Ordering::Relaxed)), ..*self }
    }
}

/// A record borrowed from its chunk, with its access mark (LRU/LFU data).
#[derive(Clone, Copy)]
pub(crate) struct StoredRecord<'a> {
    record: Record<'a>,
    access_mark: &'a AtomicU32,
}

impl<'a> Deref for StoredRecord<'a> {
    type Target = Record<'a>;
    fn deref(&self) -> &Record<'a> {
        &self.record
    }
}

impl StoredRecord<'_> {
    /// The key's LRU/LFU data, which eviction interprets. It is not part of the replicated state, the digest or a
    /// snapshot.
    pub(crate) fn access_mark(&self) -> u32 {
        self.access_mark.load(Ordering::Relaxed)
    }

    /// Sets the key's LRU/LFU data.
    pub(crate) fn mark_access(&self, mark: u32) {
        self.access_mark.store(mark, Ordering::Relaxed);
    }

    /// The bytes of the record, including its overhead in the partition.
    pub(crate) fn allocated_bytes(&self) -> usize {
        allocated_bytes(&self.record)
    }
}

/// The memory of a record in bytes, including its overhead: the pointer to an out-of-line value, the separate chunk of
/// a long record, and the entry in the expiry index.
pub(crate) fn allocated_bytes(record: &Record<'_>) -> usize {
    let out_of_line_bytes = match record.body {
        // A cold key counts for what it would take in memory.
        Body::Inline { .. } | Body::PackedHash { .. } | Body::Cold { .. } => 0,
        Body::OutOfLine { .. } => size_of::<Option<crate::Collection>>(),
    };
    let length = record.length();
    let stored_bytes = if length > SHARING_BYTES_MAX { size_of::<Vec<u8>>() + allocated(length) } else { length };
    let expiry_bytes = if record.expires_at_ms.is_some() { ExpiryIndex::EXPIRY_BYTES } else { 0 };
    LISTED_BYTES + SHARE_BYTES + out_of_line_bytes + stored_bytes + expiry_bytes
}

impl Records {
    pub(crate) fn len(&self) -> usize {
        self.listed.len()
    }

    /// Reads the last entry of `listed` and the last byte of the chunk that is being filled, to load them into the CPU
    /// cache.
    pub(crate) fn preload_end(&self) -> usize {
        let offset = self.listed.last().map_or(0, |listed| usize::from(listed.offset));
        offset + self.open.and_then(|open| self.chunks[usize::from(open)].last()).map_or(0, |&byte| usize::from(byte))
    }

    /// The bytes of all records.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes as usize
    }

    /// The record at `index`, which must be less than `len()`, followed by the rest of its chunk.
    pub(crate) fn bytes_from(&self, index: usize) -> &[u8] {
        let listed = &self.listed[index];
        &self.chunks[usize::from(listed.chunk)][usize::from(listed.offset)..]
    }

    fn read(&self, index: usize) -> Record<'_> {
        Record::read(self.bytes_from(index))
    }

    /// The record at `index`, which must be less than `len()`.
    pub(crate) fn get(&self, index: usize) -> StoredRecord<'_> {
        StoredRecord { record: self.read(index), access_mark: &self.listed[index].access_mark }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = StoredRecord<'_>> {
        (0..self.len()).map(|index| self.get(index))
    }

    /// Appends a record. `following` estimates the bytes of the records that will be added next, for reserving
    /// capacity.
    pub(crate) fn push(&mut self, record: &Record<'_>, access_mark: u32, following: usize) {
        let (chunk, offset) = self.append(record, following);
        push(&mut self.listed, RecordAddress { chunk, offset, access_mark: AtomicU32::new(access_mark) });
    }

    /// Replaces a record.
    pub(crate) fn replace(&mut self, index: usize, record: &Record<'_>) {
        let length = record.length();
        if self.read(index).length() == length {
            let listed = &self.listed[index];
            let (chunk, offset) = (usize::from(listed.chunk), usize::from(listed.offset));
            record.write(&mut self.chunks[chunk][offset..offset + length]);
            return;
        }
        self.make_hole(index);
        (self.listed[index].chunk, self.listed[index].offset) = self.append(record, 0);
        self.maybe_compact();
    }

    /// Removes a record, and moves the last record to its index.
    pub(crate) fn swap_remove(&mut self, index: usize) {
        self.make_hole(index);
        self.listed.swap_remove(index);
        maybe_shrink(&mut self.listed);
        self.maybe_compact();
    }

    /// Counts the bytes of a record as unused. A long record's own chunk is freed.
    fn make_hole(&mut self, index: usize) {
        let length = self.read(index).length();
        self.bytes -= count(length);
        let mut hole_bytes = length;
        if length > SHARING_BYTES_MAX {
            // The chunk holds only this record.
            self.chunks[usize::from(self.listed[index].chunk)] = Vec::new();
            hole_bytes = size_of::<Vec<u8>>();
        }
        self.hole_bytes += count(hole_bytes);
    }

    /// Writes a record into free space, and returns its chunk and offset. `following` estimates the bytes of the
    /// records that will be added next, for reserving capacity.
    fn append(&mut self, record: &Record<'_>, following: usize) -> (u16, u16) {
        let length = record.length();
        self.bytes += count(length);
        let chunk = match self.open {
            _ if length > SHARING_BYTES_MAX => self.add_chunk(length),
            Some(open) if self.chunks[usize::from(open)].len() + length <= CHUNK_BYTES => open,
            _ => {
                let open = self.add_chunk(CHUNK_BYTES.min(length + following));
                self.open = Some(open);
                open
            }
        };
        let bytes = &mut self.chunks[usize::from(chunk)];
        let offset = bytes.len();
        if offset + length > bytes.capacity() {
            let needed = offset + length;
            let step = if needed <= SMALL_BYTES_MAX { SMALL_STEP_BYTES } else { CHUNK_STEP_BYTES };
            bytes.reserve_exact(needed.next_multiple_of(step) - offset);
        }
        bytes.resize(offset + length, 0);
        record.write(&mut bytes[offset..]);
        (chunk, u16::try_from(offset).expect("a shared chunk has only a few KiB"))
    }

    /// Adds a chunk with capacity for this many bytes.
    fn add_chunk(&mut self, length: usize) -> u16 {
        self.chunks.push(Vec::with_capacity(allocated(length)));
        u16::try_from(self.chunks.len() - 1).expect("a part of so many keys was split long before")
    }

    /// Compacts the records if there are too many holes.
    fn maybe_compact(&mut self) {
        let holes = self.hole_bytes as usize;
        if holes < HOLE_BYTES_MIN || holes < self.bytes() / 8 {
            return;
        }
        let old = std::mem::take(self);
        self.listed = Vec::with_capacity(old.listed.capacity());
        let mut following = old.bytes();
        for stored in old.iter() {
            following -= stored.length();
            self.push(&stored, stored.access_mark(), following);
        }
    }
}

/// Converts a byte count of a partition to `u32`. The size limit of a log entry bounds the records.
fn count(bytes: usize) -> u32 {
    u32::try_from(bytes).expect("an entry bounds its arguments to 4 GiB")
}

/// Pushes an item. A full vector grows by only a few items instead of doubling.
pub(crate) fn push<T>(items: &mut Vec<T>, item: T) {
    if items.len() == items.capacity() {
        items.reserve_exact(if items.len() < 64 { GROWTH } else { GROWTH_FROM_64 });
    }
    items.push(item);
}

/// Frees capacity when half of it is unused.
pub(crate) fn maybe_shrink<T>(items: &mut Vec<T>) {
    if items.capacity() > 2 * GROWTH && items.len() < items.capacity() / 2 {
        items.shrink_to(items.len() + GROWTH);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::Random;

    /// Records keep their contents while others of all lengths are put, changed and removed, and holes stay few.
    #[test]
    fn records_stay_what_they_are_while_others_change() {
        let mut random = Random::new(7);
        let (mut records, mut indexes, mut model) = (Records::default(), Vec::new(), BTreeMap::new());
        for step in 0..20_000u64 {
            let key = [b'a' + u8::try_from(random.below(40)).unwrap()];
            let value = vec![key[0]; random.below(if step % 97 == 0 { 5000 } else { 50 })];
            let found = indexes.iter().position(|&other| other == key);
            if let Some(index) = found
                && random.below(3) == 0
            {
                records.swap_remove(index);
                indexes.swap_remove(index);
                model.remove(&key);
            } else {
                let expires_at_ms = (random.below(2) == 0).then_some(step);
                let body = Body::Inline { bytes: &value, raw: false };
                let record = Record { key: &key, revision: step, expires_at_ms, body };
                match found {
                    Some(index) => records.replace(index, &record),
                    None => {
                        records.push(&record, 9, 0);
                        indexes.push(key);
                    }
                }
                model.insert(key, (value.clone(), step, expires_at_ms));
            }
            let total: usize = records.iter().map(|record| record.length()).sum();
            assert_eq!((records.len(), records.bytes()), (model.len(), total));
            assert!((records.hole_bytes as usize) < (total / 8).max(HOLE_BYTES_MIN));
        }
        assert!(model.len() > 10);
        for (index, key) in indexes.iter().enumerate() {
            let (value, revision, expires_at_ms) = &model[key];
            let body = Body::Inline { bytes: value, raw: false };
            let record = Record { key, revision: *revision, expires_at_ms: *expires_at_ms, body };
            assert_eq!((*records.get(index), records.get(index).access_mark()), (record, 9));
        }
        (0..indexes.len()).for_each(|_| records.swap_remove(0));
        assert!(records.bytes() == 0 && (records.hole_bytes as usize) < HOLE_BYTES_MIN);
    }
}

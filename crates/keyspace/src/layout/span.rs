//! A slot span: the keys of sixteen consecutive slots of one database.
//!
//! ```text
//! position: [ slot within the span 4 bits | upper 60 bits of the hash ]
//! parts:    [ 0, Arc<Partition> ][ first position, Arc<Partition> ] ...   in order; only a sole one may be empty
//! ```
//!
//! Positions follow the order of the keyspace, (slot, hash), so the keys of a slot are adjacent. Slots share partitions
//! because most slots hold few keys. With a table for each slot, each of a million keys would cost 25 more bytes: for
//! half-empty tables, and for the allocator fragmentation that occurs when all tables grow at once.
//!
//! A partition with more than [`PART_KEYS_MAX`] keys or [`PART_BYTES_MAX`] bytes is halved, and small neighbours are
//! merged. So no step takes longer than hashing a few hundred names. While a frozen view shares a span, a write copies
//! the list of partitions and one partition. How a span is partitioned depends on its history; the order of its keys
//! does not.

use slot::{SLOT_COUNT, Slot};
use triomphe::Arc;

use crate::labels::Labels;
use crate::layout::part::Partition;
use crate::layout::records::StoredRecord;

const SLOT_BITS: u32 = 4;
/// How many spans of sixteen slots a database has.
pub(crate) const SPAN_COUNT: usize = (SLOT_COUNT >> SLOT_BITS) as usize;

/// The most keys of a partition.
const PART_KEYS_MAX: usize = 128;
/// A partition with fewer keys is merged with a neighbour if possible.
const PART_KEYS_MIN: usize = 24;
/// The most bytes of a partition with several keys. A write copies up to this much while a frozen view shares the
/// partition.
const PART_BYTES_MAX: usize = 32 << 10;
/// The most keys after a merge, so that the partition does not split again at the next insertion.
const MERGED_KEYS_MAX: usize = 80;
const MERGED_BYTES_MAX: usize = 20 << 10;

/// The number of the span that contains a slot.
pub(crate) fn span_of(slot: Slot) -> usize {
    slot.index() >> SLOT_BITS
}

/// The sixteen slots of the span with this number.
pub(crate) fn slots_of(number: usize) -> impl Iterator<Item = Slot> {
    let first = number << SLOT_BITS;
    (first..first + (1 << SLOT_BITS)).map(|slot| {
        let slot = u16::try_from(slot).ok().and_then(Slot::new);
        slot.expect("the spans cover exactly the slots")
    })
}

/// Computes the position of a key: its sort key within its slot span, made of its slot and its hash.
pub(crate) fn position(slot: Slot, hash: u64) -> u64 {
    // The slot's upper bits, which select the span, are shifted out.
    u64::from(slot.number()) << (u64::BITS - SLOT_BITS) | hash >> SLOT_BITS
}

/// The keys of sixteen neighbouring slots, divided into partitions. A span holds at least one key while it is in its
/// database.
#[derive(Clone)]
pub(crate) struct SlotSpan {
    parts: Vec<PartitionRange>,
}

/// A partition, and the first position that belongs to it.
#[derive(Clone)]
struct PartitionRange {
    start: u64,
    part: Arc<Partition>,
}

impl SlotSpan {
    /// The keys that have labels. This reads every key of the span.
    pub(crate) fn labelled(&self) -> impl Iterator<Item = (&[u8], &Labels)> {
        self.values().filter_map(|(key, value)| Some((key, value.labels()?)))
    }

    /// The keys whose values are stored out of line, with those values.
    pub(crate) fn values(&self) -> impl Iterator<Item = (&[u8], &crate::Collection)> {
        self.parts_from(0).flat_map(|part| {
            let records = (0..part.len()).map(|index| part.record(index));
            records.filter_map(|record| Some((record.key, part.value(record.location()?))))
        })
    }

    /// A span without keys.
    pub(crate) fn new() -> Self {
        Self { parts: vec![PartitionRange { start: 0, part: Arc::default() }] }
    }

    fn index_of(&self, position: u64) -> usize {
        self.parts.partition_point(|stretch| stretch.start <= position) - 1
    }

    /// The partition that contains a position.
    pub(crate) fn part(&self, position: u64) -> &Partition {
        &self.parts[self.index_of(position)].part
    }

    /// The partition that contains a position, for writing. It is copied first if a frozen view shares it.
    pub(crate) fn part_mut(&mut self, position: u64) -> &mut Partition {
        let index = self.index_of(position);
        Arc::make_mut(&mut self.parts[index].part)
    }

    /// How many partitions there are.
    pub(crate) fn part_count(&self) -> usize {
        self.parts.len()
    }

    /// The partition with this index, which must be below the number of partitions.
    pub(crate) fn part_at(&self, index: usize) -> &Partition {
        &self.parts[index].part
    }

    /// Whether no other span has the partition with this index.
    pub(crate) fn is_part_unique(&self, index: usize) -> bool {
        self.parts[index].part.is_unique()
    }

    /// The first position of the partition with this index, which must be below the number of partitions.
    pub(crate) fn start_of(&self, index: usize) -> u64 {
        self.parts[index].start
    }

    /// The partitions in order, starting with the partition that holds a position.
    pub(crate) fn parts_from(&self, position: u64) -> impl Iterator<Item = &Partition> {
        self.parts[self.index_of(position)..].iter().map(|stretch| &*stretch.part)
    }

    /// Whether there is no key.
    pub(crate) fn is_empty(&self) -> bool {
        self.parts.len() == 1 && self.parts[0].part.len() == 0
    }

    /// Returns the `rank`-th key of a slot, counted from 0 in (hash, key) order.
    pub(crate) fn key_at_rank(&self, hash_key: [u64; 2], slot: Slot, mut rank: usize) -> Option<StoredRecord<'_>> {
        let (first, last) = (position(slot, 0), position(slot, u64::MAX));
        let from = self.index_of(first);
        for (index, PartitionRange { start, part }) in self.parts.iter().enumerate().skip(from) {
            let next = self.parts.get(index + 1).map_or(u64::MAX, |next| next.start);
            // In a slot of many keys, most partitions hold only keys of that slot.
            let count = if *start >= first && next <= last { part.len() } else { part.count_of(slot) };
            if rank < count {
                let of_slot = part.sorted_from(hash_key, slot, 0).into_iter().filter(|key| key.slot == slot);
                return of_slot.map(|key| key.record).nth(rank);
            }
            rank -= count;
        }
        None
    }

    /// Splits the partition that contains `position` if it has too many keys or bytes. Must be called after every put.
    pub(crate) fn maybe_split(&mut self, hash_key: [u64; 2], position: u64) {
        let index = self.index_of(position);
        let part = &self.parts[index].part;
        if part.len() <= PART_KEYS_MAX && (part.bytes() <= PART_BYTES_MAX || part.len() == 1) {
            return;
        }
        // A partition whose keys all have the same position cannot be divided.
        let Some(start) = self.parts[index].part.division(hash_key, position) else { return };
        let upper = Arc::make_mut(&mut self.parts[index].part).split(hash_key, start);
        self.parts.insert(index + 1, PartitionRange { start, part: Arc::new(upper) });
    }

    /// Merges the partition that contains `position` with a neighbour if both are small. Must be called after every
    /// removal.
    pub(crate) fn maybe_merge(&mut self, position: u64) {
        let index = self.index_of(position);
        if self.parts[index].part.len() >= PART_KEYS_MIN || self.parts.len() == 1 {
            return;
        }
        let lower = if index + 1 < self.parts.len() { index } else { index - 1 };
        let (left, right) = (&self.parts[lower].part, &self.parts[lower + 1].part);
        if left.len() + right.len() <= MERGED_KEYS_MAX && left.bytes() + right.bytes() <= MERGED_BYTES_MAX {
            let upper = self.parts.remove(lower + 1).part;
            let upper = Arc::try_unwrap(upper).unwrap_or_else(|shared| (*shared).clone());
            Arc::make_mut(&mut self.parts[lower].part).absorb(upper);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_follow_slots_and_hashes() {
        let slots = [0, 1, 15].map(|number| Slot::new(32 + number).unwrap());
        let positions: Vec<u64> =
            slots.iter().flat_map(|&slot| [0, 1 << 40, u64::MAX].map(|hash| position(slot, hash))).collect();
        assert!(positions.is_sorted_by(|left, right| left < right));
        assert_eq!((positions[0], positions[8]), (0, u64::MAX));
        assert!(slots.iter().all(|&slot| span_of(slot) == 2));
        assert_eq!(span_of(Slot::LAST), SPAN_COUNT - 1);
    }
}

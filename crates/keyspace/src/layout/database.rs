//! One database: its keys by slot.

use slot::Slot;
use triomphe::Arc;

use crate::labels::LabelIndex;
use crate::layout::expiry_index::ExpiryIndex;
use crate::layout::large_values::LargeValues;
use crate::layout::part::{HashedRecord, Partition};
use crate::layout::span::{SPAN_COUNT, SlotSpan, position, span_of};
use crate::structures::fenwick::Counts;

/// One database: its keys, grouped into spans of sixteen slots; the number of keys in each slot; and the expiry
/// indexes. It needs about 80 KiB even without keys, so a database is created on first use.
pub struct Database {
    /// Frozen views share each span of sixteen slots as a whole, so freezing clones one `Arc` per span.
    pub(crate) spans: Vec<Option<Arc<SlotSpan>>>,
    pub(crate) counts: Counts,
    pub(crate) expiries: ExpiryIndex,
    /// For each hash with expiring fields, the earliest of their expiry times.
    pub(crate) field_expiries: ExpiryIndex,
    pub(crate) labels: LabelIndex,
    pub(crate) large_values: LargeValues,
    /// The memory of the key records, the pointers to them, and the out-of-line values, in bytes.
    pub(crate) allocated_bytes: usize,
    /// The allocated bytes of each span, so that a span can move to another database without reading its keys.
    pub(crate) span_bytes: Vec<usize>,
    /// The part of `allocated_bytes` that is not in memory.
    pub(crate) cold_bytes: usize,
}

impl Database {
    pub(crate) fn new() -> Self {
        Self {
            spans: vec![None; SPAN_COUNT],
            counts: Counts::zeros(usize::from(slot::SLOT_COUNT)),
            expiries: ExpiryIndex::default(),
            field_expiries: ExpiryIndex::default(),
            labels: LabelIndex::default(),
            large_values: LargeValues::default(),
            allocated_bytes: 0,
            span_bytes: vec![0; SPAN_COUNT],
            cold_bytes: 0,
        }
    }

    /// Returns a private copy that shares all slot spans. Of the expiry indexes it has only the totals.
    pub(crate) fn copy_to_read(&self) -> Self {
        Self {
            spans: self.spans.clone(),
            counts: self.counts.clone(),
            expiries: self.expiries.totals(),
            field_expiries: self.field_expiries.totals(),
            labels: LabelIndex::ABSENT,
            large_values: LargeValues::default(),
            allocated_bytes: self.allocated_bytes,
            span_bytes: self.span_bytes.clone(),
            cold_bytes: self.cold_bytes,
        }
    }

    /// The span of sixteen slots that contains this slot; `None` if the span has no keys.
    pub(crate) fn span(&self, slot: Slot) -> Option<&SlotSpan> {
        self.spans[span_of(slot)].as_deref()
    }

    /// The slot spans that have keys, in order, with their numbers.
    pub(crate) fn spans(&self) -> impl Iterator<Item = (usize, &Arc<SlotSpan>)> {
        self.spans.iter().enumerate().filter_map(|(number, span)| Some((number, span.as_ref()?)))
    }

    /// The keyspace partition for keys with this slot and hash; `None` if the slot's span has no keys.
    pub(crate) fn part(&self, slot: Slot, hash: u64) -> Option<&Partition> {
        Some(self.span(slot)?.part(position(slot, hash)))
    }

    /// Like `part`, but mutable.
    pub(crate) fn part_mut(&mut self, slot: Slot, hash: u64) -> Option<&mut Partition> {
        let span = Arc::make_mut(self.spans[span_of(slot)].as_mut()?);
        Some(span.part_mut(position(slot, hash)))
    }

    /// Like `part_mut`, but creates the slot's span if necessary.
    pub(crate) fn part_or_new(&mut self, slot: Slot, hash: u64) -> &mut Partition {
        let span = self.spans[span_of(slot)].get_or_insert_with(|| Arc::new(SlotSpan::new()));
        Arc::make_mut(span).part_mut(position(slot, hash))
    }

    /// The number of keys.
    pub fn key_count(&self) -> usize {
        self.counts.total()
    }

    /// Records that an allocation in this slot has changed from `before` to `after` bytes.
    pub(crate) fn account(&mut self, slot: Slot, before: usize, after: usize) {
        let span_bytes = &mut self.span_bytes[span_of(slot)];
        debug_assert!(*span_bytes + after >= before, "what is freed was booked");
        *span_bytes = *span_bytes + after - before;
        self.allocated_bytes = self.allocated_bytes + after - before;
    }

    /// Records that the cold part of a value has changed from `before` to `after` bytes.
    pub(crate) const fn account_cold(&mut self, before: usize, after: usize) {
        self.cold_bytes = self.cold_bytes + after - before;
    }

    /// Updates the database after a key was written: counts the key if it is new, and splits its partition if that has
    /// become too large.
    pub(crate) fn count_put(&mut self, hash_key: [u64; 2], slot: Slot, hash: u64, is_new: bool) {
        if is_new {
            self.counts.add(slot.index(), 1);
        }
        let span = self.spans[span_of(slot)].as_mut().expect("a key is there");
        Arc::make_mut(span).maybe_split(hash_key, position(slot, hash));
    }

    /// Updates the database after a key was removed: lowers the slot's count, and frees an empty slot span or merges a
    /// small partition.
    pub(crate) fn count_removed(&mut self, slot: Slot, hash: u64) {
        self.counts.subtract(slot.index(), 1);
        let home = &mut self.spans[span_of(slot)];
        let Some(span) = home else { return };
        let span = Arc::make_mut(span);
        if span.is_empty() {
            *home = None;
        } else {
            span.maybe_merge(position(slot, hash));
        }
    }

    /// Iterates over all keys with (slot, hash) >= the given pair, ordered by (slot, hash, key). Sorts one partition at
    /// a time.
    pub(crate) fn iter_from(
        &self,
        hash_key: [u64; 2],
        slot: Slot,
        hash: u64,
    ) -> impl Iterator<Item = HashedRecord<'_>> {
        let (first, from) = (span_of(slot), position(slot, hash));
        let spans = self.spans.iter().enumerate().skip(first);
        let parts = spans.filter_map(|(at, span)| Some((at, span.as_deref()?))).flat_map(move |(at, span)| {
            // Only the first span is entered in the middle. Later spans are read from their start.
            span.parts_from(if at == first { from } else { 0 })
        });
        parts.flat_map(move |part| part.sorted_from(hash_key, slot, hash))
    }
}

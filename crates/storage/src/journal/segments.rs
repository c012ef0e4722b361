//! Tracks which segments of the journal are still needed, and which may be overwritten or removed. It does no I/O.
//!
//! A segment is *pinned* while an entry that is not purged has its payload there. A segment is *reusable* when it is
//! not pinned and sled has synced all of its records.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use raft::GroupId;

use crate::keys::Pointer;

/// The pinned segments may waste as many bytes as their payloads have, or this many segments if that is more.
const WASTED_SEGMENTS_MAX: u64 = 8;

/// The entries of one group that have their payloads in one segment.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Span {
    /// Covers the indexes of these entries, and may cover others.
    indexes: Range<u64>,
    /// The length of the payloads. It does not shrink when some of them are purged or truncated.
    bytes: u64,
}

/// The pinned segments, with the entries that pin them.
#[derive(Debug, Default)]
pub(crate) struct Pins {
    spans: BTreeMap<u32, BTreeMap<GroupId, Span>>,
    /// The last payload that a start has found in each segment.
    last_payloads: BTreeMap<u32, Pointer>,
}

impl Pins {
    /// Records that an entry has its payload in `segment`.
    pub(crate) fn add(&mut self, segment: u32, group: GroupId, index: u64, bytes: u64) {
        let spans = self.spans.entry(segment).or_default();
        let span = spans.entry(group).or_insert(Span { indexes: index..index + 1, bytes: 0 });
        span.indexes = span.indexes.start.min(index)..span.indexes.end.max(index + 1);
        span.bytes += bytes;
    }

    /// Records a payload that a start has read without an error.
    pub(crate) fn record_read(&mut self, payload: Pointer) {
        let last = self.last_payloads.entry(payload.segment).or_insert(payload);
        *last = std::cmp::max_by_key(*last, payload, |payload| payload.offset);
    }

    pub(super) fn last_payloads(&self) -> impl Iterator<Item = Pointer> {
        self.last_payloads.values().copied()
    }
}

/// The entries whose payloads must be written again, so that a segment becomes reusable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Relocation {
    pub(crate) segment: u32,
    pub(crate) group: GroupId,
    pub(crate) indexes: Range<u64>,
}

/// One file of the journal.
#[derive(Clone, Copy, Debug)]
struct Segment {
    file_bytes: u64,
    /// The number of its last record; 0 if this process has not written to it.
    last_record: u64,
}

/// All segments of the journal, by their numbers.
#[derive(Debug)]
pub(crate) struct Segments {
    segments: BTreeMap<u32, Segment>,
    pins: Pins,
    /// The segment that is being written.
    current: Option<u32>,
    /// sled has synced the records up to this number.
    checkpoint: u64,
    /// The normal length of a file.
    normal_bytes: u64,
    /// The pinned segment with the fewest bytes of payloads, while the pinned segments waste too much space.
    sparsest: Option<u32>,
    /// The pinned segments whose payloads cannot be relocated.
    unreadable: BTreeSet<u32>,
    wants_checkpoint: bool,
}

impl Segments {
    /// Creates the state at a start, from the length of each file. sled has synced all their records.
    pub(crate) fn new(files: impl IntoIterator<Item = (u32, u64)>, mut pins: Pins, normal_bytes: u64) -> Self {
        let segments: BTreeMap<_, _> =
            files.into_iter().map(|(number, file_bytes)| (number, Segment { file_bytes, last_record: 0 })).collect();
        // A group that points to a missing file is damaged, and the scan has reported that.
        pins.spans.retain(|number, _| segments.contains_key(number));
        let (current, sparsest, unreadable) = (None, None, BTreeSet::new());
        let mut all = Self {
            segments,
            pins,
            current,
            checkpoint: 0,
            normal_bytes,
            sparsest,
            unreadable,
            wants_checkpoint: false,
        };
        all.review();
        all
    }

    /// The numbers and lengths of all segments.
    pub(crate) fn all(&self) -> impl Iterator<Item = (u32, u64)> {
        self.segments.iter().map(|(number, segment)| (*number, segment.file_bytes))
    }

    /// How many segments are not pinned.
    pub(crate) fn unpinned_count(&self) -> usize {
        self.segments.len() - self.pins.spans.len()
    }

    fn unpinned(&self) -> impl DoubleEndedIterator<Item = (u32, Segment)> {
        let is_unpinned = |number: &u32| Some(*number) != self.current && !self.pins.spans.contains_key(number);
        self.segments.iter().map(|(number, segment)| (*number, *segment)).filter(move |(number, _)| is_unpinned(number))
    }

    /// The numbers and lengths of the reusable segments, in the order of their numbers.
    pub(crate) fn reusable(&self) -> impl DoubleEndedIterator<Item = (u32, u64)> {
        let synced = self.unpinned().filter(|(_, segment)| segment.last_record <= self.checkpoint);
        synced.map(|(number, segment)| (number, segment.file_bytes))
    }

    /// The lowest number that no segment has.
    pub(crate) fn unused_number(&self) -> u32 {
        (0..).find(|number| !self.segments.contains_key(number)).expect("a disk holds fewer files")
    }

    /// Records a new file, or that a reusable one has its normal length again.
    pub(crate) fn reset(&mut self, number: u32) {
        self.segments.insert(number, Segment { file_bytes: self.normal_bytes, last_record: 0 });
    }

    /// Records that the file of a reusable segment was removed.
    pub(crate) fn remove(&mut self, number: u32) {
        self.segments.remove(&number);
    }

    /// Makes a reusable segment the one that is written.
    pub(crate) fn switch_to(&mut self, number: u32) {
        self.current = Some(number);
        self.review();
    }

    /// Records that the current segment now ends with this record, at offset `end`.
    pub(crate) fn written(&mut self, record: u64, end: u64) {
        let segment = self.current.and_then(|current| self.segments.get_mut(&current)).expect("a segment is written");
        *segment = Segment { file_bytes: segment.file_bytes.max(end), last_record: record };
    }

    /// Records that an entry has its payload in the current segment.
    pub(crate) fn pin(&mut self, group: GroupId, index: u64, bytes: u64) {
        self.pins.add(self.current.expect("a segment is written"), group, index, bytes);
    }

    /// Releases the payloads of a group's entries before the index `end`: in one segment, or in all. The change that
    /// makes them unnecessary must be durable.
    pub(crate) fn release(&mut self, only: Option<u32>, group: GroupId, end: u64) {
        self.pins.spans.retain(|number, spans| {
            if let Some(span) = spans.get_mut(&group).filter(|_| only.is_none_or(|only| only == *number)) {
                span.indexes.start = span.indexes.start.max(end);
            }
            spans.retain(|_, span| !span.indexes.is_empty());
            !spans.is_empty()
        });
        self.review();
    }

    /// Records that sled has synced the records up to this number.
    pub(crate) fn checkpointed(&mut self, record: u64) {
        self.checkpoint = record;
        self.review();
    }

    /// Whether a sync of sled would make a segment reusable.
    pub(crate) fn wants_checkpoint(&self) -> bool {
        self.wants_checkpoint
    }

    /// The entries to relocate next; `None` while the pinned segments waste little space.
    pub(crate) fn relocation(&self) -> Option<Relocation> {
        let segment = self.sparsest?;
        let (group, span) = self.pins.spans.get(&segment)?.first_key_value()?;
        Some(Relocation { segment, group: *group, indexes: span.indexes.clone() })
    }

    /// Proposes no more relocation out of this segment.
    pub(crate) fn give_up_relocation(&mut self, segment: u32) {
        self.unreadable.insert(segment);
        self.review();
    }

    /// Proposes no relocation until the segments change again.
    pub(crate) fn postpone_relocation(&mut self) {
        self.sparsest = None;
    }

    /// Computes what follows from the state of all segments.
    fn review(&mut self) {
        let last_unpinned = self.unpinned().map(|(_, segment)| segment.last_record).max();
        self.wants_checkpoint = last_unpinned > Some(self.checkpoint);
        self.unreadable.retain(|number| self.pins.spans.contains_key(number));
        let is_movable = |number: &u32| Some(*number) != self.current && !self.unreadable.contains(number);
        let finished = self.pins.spans.iter().filter(|(number, _)| is_movable(number));
        let sizes = finished.map(|(number, spans)| {
            (*number, spans.values().map(|span| span.bytes).sum::<u64>(), self.segments[number].file_bytes)
        });
        let (live_bytes, file_bytes) = sizes.clone().fold((0, 0), |sum, (_, live, file)| (sum.0 + live, sum.1 + file));
        let is_wasteful = file_bytes > live_bytes + live_bytes.max(WASTED_SEGMENTS_MAX * self.normal_bytes);
        let sparse = sizes.filter(|(_, live, file)| is_wasteful && 2 * live < *file);
        self.sparsest = sparse.min_by_key(|(_, live, _)| *live).map(|(number, ..)| number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BUSY: GroupId = GroupId(1);
    const IDLE: GroupId = GroupId(2);

    fn reusable(segments: &Segments) -> Vec<u32> {
        segments.reusable().map(|(number, _)| number).collect()
    }

    /// Writes `count` segments of 100 bytes. Segment N has record N + 1, and entry N of both groups.
    fn filled(count: u32) -> Segments {
        let mut segments = Segments::new((0..=count).map(|number| (number, 100)), Pins::default(), 100);
        for number in 0..count {
            segments.switch_to(number);
            segments.pin(BUSY, number.into(), 90);
            segments.pin(IDLE, number.into(), 5 - u64::from(number == 3));
            segments.written(u64::from(number) + 1, 100);
        }
        segments.switch_to(count);
        segments
    }

    #[test]
    fn a_segment_is_reusable_after_the_purges_of_all_groups_and_a_checkpoint() {
        let mut segments = filled(3);
        segments.checkpointed(1);
        segments.release(None, BUSY, 3);
        assert_eq!((reusable(&segments), segments.wants_checkpoint()), (vec![], false));
        segments.release(None, IDLE, 2);
        assert_eq!((reusable(&segments), segments.wants_checkpoint()), (vec![0], true));
        segments.checkpointed(3);
        assert_eq!((reusable(&segments), segments.wants_checkpoint()), (vec![0, 1], false));
        assert_eq!(segments.unpinned_count(), 3, "the current segment counts");
    }

    #[test]
    fn an_idle_group_is_relocated_until_it_wastes_little() {
        let mut segments = filled(10);
        assert_eq!(segments.relocation(), None);
        segments.release(None, BUSY, 10);
        assert_eq!(segments.relocation(), Some(Relocation { segment: 3, group: IDLE, indexes: 3..4 }));
        segments.release(Some(3), IDLE, 4);
        assert_eq!(segments.relocation().map(|next| next.segment), Some(0));
        segments.give_up_relocation(0);
        assert_eq!(segments.relocation(), None, "eight readable segments are left");
    }
}

//! The chunked (`quicklist`) encoding of lists: a sequence of chunks, indexed by a `Spine`.
//!
//! The ends are reached in O(1), an index in O(log n) plus a scan within its chunk. A frozen view shares the chunks; a
//! write copies one chunk, and makes it resident if it is cold.

use std::borrow::Cow;
use std::ops::Range;

use super::chunk::Chunk;
use super::filter::Wanted;
use super::limits::Limits;
use super::piece::Piece;
use crate::spill_store::{SpillStore, SpilledBytes};
use crate::structures::big::{ChunkPosition, Spine, SpineChunk};
use crate::structures::queue::{ColdChunks, Queue, QueueChunk};

/// A list in the chunked (`quicklist`) encoding.
#[derive(Clone)]
pub(super) struct Chunked {
    spine: Spine<Piece>,
    pub(super) cold: ColdChunks,
}

impl Chunked {
    pub(super) fn new() -> Self {
        Self { spine: Spine::new(), cold: ColdChunks::default() }
    }

    /// Adds a chunk, which is not empty, at the end.
    pub(super) fn push_chunk(&mut self, chunk: Chunk) {
        self.spine.push(Piece::Resident(chunk));
    }

    pub(super) fn len(&self) -> usize {
        self.spine.len()
    }

    pub(super) fn allocated_bytes(&self) -> usize {
        size_of::<Spine<Piece>>() + self.spine.allocated_bytes()
    }

    pub(super) fn chunks(&self) -> impl DoubleEndedIterator<Item = &Piece> + Clone {
        self.spine.chunks()
    }

    /// The only chunk, if there is no other.
    pub(super) fn only_chunk(&self) -> Option<Cow<'_, Chunk>> {
        let (first, last) = (self.spine.first()?, self.spine.last()?);
        if first == last { Some(self.spine.chunk(first).read()) } else { None }
    }

    /// The elements starting at `index`, which must be at most `len()`.
    pub(super) fn elements_from(&self, index: usize) -> impl Iterator<Item = Cow<'_, [u8]>> + Clone {
        let start = if index < self.len() { Some(self.spine.locate(index)) } else { None };
        let first = start.map(|(at, within)| self.spine.chunk(at).elements_from(within));
        let rest = start.and_then(|(at, _)| Some((self.spine.next(at)?, self.spine.last()?)));
        let rest = rest.into_iter().flat_map(|(next, last)| self.spine.between(next, last));
        first.into_iter().flatten().chain(rest.flat_map(|(_, chunk)| chunk.elements_from(0)))
    }

    /// The index of the first element that is equal to this one.
    pub(super) fn position(&self, element: &[u8]) -> Option<usize> {
        let (wanted, mut start) = (Wanted::new(element), 0);
        self.chunks().find_map(|piece| {
            let found = piece.position(&wanted).map(|within| start + within);
            start += piece.count();
            found
        })
    }

    /// Adds an element at an end: to the chunk at that end if the element fits, otherwise to a new chunk.
    pub(super) fn push(&mut self, element: &[u8], at_front: bool, limits: &Limits) {
        let end = if at_front { self.spine.first() } else { self.spine.last() };
        let has_room = |piece: &Piece| limits.allow_insert(piece.weight(), piece.count(), element);
        if let Some(at) = end.filter(|&at| has_room(self.spine.chunk(at))) {
            self.change(at, |chunk| chunk.insert(if at_front { 0 } else { chunk.len() }, element));
            return;
        }
        let mut chunk = Chunk::new();
        chunk.insert(0, element);
        self.spine.insert_after(end.filter(|_| !at_front), Piece::Resident(chunk));
    }

    /// Puts an element before the one with this index. An index equal to the length appends it.
    pub(super) fn insert(&mut self, index: usize, element: &[u8], limits: &Limits) {
        if index == self.len() {
            return self.push(element, false, limits);
        }
        let (at, within) = self.spine.locate(index);
        self.change(at, |chunk| chunk.insert(within, element));
        self.divide(at, limits);
    }

    /// Replaces the element with this index.
    pub(super) fn set(&mut self, index: usize, element: &[u8], limits: &Limits) {
        let (at, within) = self.spine.locate(index);
        self.change(at, |chunk| chunk.set(within, element));
        self.divide(at, limits);
    }

    /// Splits a chunk repeatedly, until each resulting chunk is within the limits or has a single element.
    fn divide(&mut self, mut at: ChunkPosition, limits: &Limits) {
        if !is_too_big(&self.spine.chunk(at).read(), limits) {
            return;
        }
        let mut pieces = Vec::new();
        self.change(at, |chunk| divide_into(chunk, limits, &mut pieces));
        for piece in pieces {
            at = self.spine.insert_after(Some(at), Piece::Resident(piece));
        }
    }

    /// Removes all elements but those of a range, which must lie within the list.
    pub(super) fn retain_range(&mut self, range: Range<usize>) {
        if self.cold.is_any() {
            let (before, after) =
                if range.is_empty() { (self.len(), 0) } else { (range.start, self.len() - range.end) };
            forget_cold(&mut self.cold, self.spine.chunks(), before);
            forget_cold(&mut self.cold, self.spine.chunks().rev(), after);
        }
        let (front, back) = self.spine.keep_chunks(range);
        if let Some(first) = self.spine.first().filter(|_| front > 0) {
            self.change(first, |chunk| chunk.remove(0..front));
        }
        if let Some(last) = self.spine.last().filter(|_| back > 0) {
            self.change(last, |chunk| chunk.remove(chunk.len() - back..chunk.len()));
        }
    }

    /// Removes at most `count_max` elements that are equal to this one, counted from an end; returns how many were
    /// removed.
    pub(super) fn remove_equal(&mut self, element: &[u8], count_max: usize, from_back: bool) -> usize {
        let mut next = if from_back { self.spine.last() } else { self.spine.first() };
        let (mut removed, mut is_emptied) = (0, false);
        let wanted = Wanted::new(element);
        while let Some(at) = next.filter(|_| removed < count_max) {
            // Only a chunk with a match is changed, so that the other chunks stay shared with frozen views.
            if self.spine.chunk(at).position(&wanted).is_some() {
                let was_cold = self.spine.chunk(at).cold().cloned();
                removed += self.change(at, |chunk| chunk.remove_equal(element, count_max - removed, from_back));
                is_emptied |= self.spine.chunk(at).count() == 0;
                // One command must not load the whole list.
                if let Some(old) = was_cold.filter(|_| self.spine.chunk(at).count() > 0) {
                    self.spill(at, |bytes| old.spilled().write_beside(bytes));
                }
            }
            next = if from_back { self.spine.previous(at) } else { self.spine.next(at) };
        }
        if is_emptied {
            self.spine.drop_empty_chunks();
        }
        removed
    }

    #[inline]
    fn change<R>(&mut self, at: ChunkPosition, change: impl FnOnce(&mut Chunk) -> R) -> R {
        self.spine.change(at, |piece| {
            if piece.cold().is_some() {
                self.cold.remove(piece.held_bytes());
            }
            change(piece.warm())
        })
    }

    fn spill(&mut self, at: ChunkPosition, write: impl FnOnce(&[u8]) -> Option<Box<dyn SpilledBytes>>) -> bool {
        let Some(cold) = self.spine.chunk(at).spilled(write) else { return false };
        self.cold.add(cold.held_bytes());
        self.spine.replace(at, cold);
        true
    }
}

impl Queue for Chunked {
    fn position_count(&self) -> usize {
        self.len()
    }

    fn chunk_at(&self, index: usize) -> QueueChunk {
        let (at, within) = self.spine.locate(index);
        let (piece, first) = (self.spine.chunk(at), index - within);
        QueueChunk {
            positions: first..first + piece.count(),
            bytes: piece.held_bytes(),
            is_cold: piece.cold().is_some(),
        }
    }

    fn spill_chunk(&mut self, index: usize, store: &dyn SpillStore) -> bool {
        self.spill(self.spine.locate(index).0, |bytes| store.write(bytes))
    }
}

/// Takes the cold chunks out of the totals that lie within the first `count` elements of `pieces`.
fn forget_cold<'a>(totals: &mut ColdChunks, pieces: impl Iterator<Item = &'a Piece>, mut count: usize) {
    let within = pieces.take_while(|piece| count.checked_sub(piece.count()).map(|rest| count = rest).is_some());
    within.filter(|piece| piece.cold().is_some()).for_each(|piece| totals.remove(piece.held_bytes()));
}

fn is_too_big(chunk: &Chunk, limits: &Limits) -> bool {
    chunk.len() > 1 && limits.are_exceeded_by(chunk.weight(), chunk.len())
}

/// Splits an oversized chunk recursively. `chunk` keeps the first elements, and the further chunks are added to
/// `pieces`, in order.
fn divide_into(chunk: &mut Chunk, limits: &Limits, pieces: &mut Vec<Chunk>) {
    if !is_too_big(chunk, limits) {
        return;
    }
    let mut upper = chunk.split_off(chunk.middle());
    divide_into(chunk, limits, pieces);
    let place = pieces.len();
    divide_into(&mut upper, limits, pieces);
    pieces.insert(place, upper);
}

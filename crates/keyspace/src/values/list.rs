//! Lists.
//!
//! A list is packed into one block of bytes until it outgrows the shard's limit. It is packed again when it has shrunk
//! to half of the limit, as in Redis. The limits count the bytes of Redis' listpack, so that OBJECT ENCODING gives the
//! same reply as in Redis.
//!
//! A `Packed` list (`listpack`) is a single chunk; see `chunk`. A `Chunked` list (`quicklist`) is a sequence of chunks
//! that a `Spine` indexes; see `chunked`.

mod chunk;
mod chunked;
mod filter;
mod limits;
mod piece;
#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::ops::Range;

use crate::changes::edit::Edit;
use crate::digest::Digest;
use crate::settings::Settings;
use crate::structures::queue::{ColdChunks, Queue};
use crate::values::collection::{CollectionValue, ValueType, collection_variant};
use chunk::Chunk;
use chunked::Chunked;
use filter::Wanted;
use limits::Limits;
use piece::{Piece, PieceElements};

/// A sequence of elements.
#[derive(Clone)]
pub struct ListValue {
    body: Body,
}

#[derive(Clone)]
enum Body {
    Packed(Chunk),
    Chunked(Box<Chunked>),
}

/// An end of a list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListEnd {
    /// The head (left) of the list, where index 0 is.
    Front,
    /// The tail (right) of the list, where index -1 is.
    Back,
}

impl ListValue {
    /// How many elements there are.
    pub fn len(&self) -> usize {
        match &self.body {
            Body::Packed(chunk) => chunk.len(),
            Body::Chunked(chunked) => chunked.len(),
        }
    }

    /// Whether there is no element.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Whether the list has the packed (`listpack`) encoding. A snapshot stores this: see [`ListValue::restore`].
    pub fn is_packed(&self) -> bool {
        matches!(self.body, Body::Packed(_))
    }

    /// Every element, from either end. Those of a cold chunk are copies.
    pub fn elements(&self) -> impl DoubleEndedIterator<Item = Cow<'_, [u8]>> + Clone {
        self.elements_by_chunk().flatten()
    }

    /// The elements by chunk, in order. A snapshot stores the chunk boundaries, because they decide when the list
    /// converts back to the packed encoding.
    pub fn chunks(&self) -> impl Iterator<Item = impl Iterator<Item = Cow<'_, [u8]>> + Clone> + Clone {
        self.elements_by_chunk()
    }

    /// The total size that the list's chunks would have as Redis listpacks, in bytes.
    pub fn listpack_bytes(&self) -> usize {
        self.packed().map_or(0, Chunk::weight) + self.pieces().map(Piece::weight).sum::<usize>()
    }

    fn elements_by_chunk(&self) -> impl DoubleEndedIterator<Item = PieceElements<'_>> + Clone {
        let packed = self.packed().map(|chunk| PieceElements::Resident(chunk.elements()));
        packed.into_iter().chain(self.pieces().map(|piece| piece.elements_from(0)))
    }

    const fn packed(&self) -> Option<&Chunk> {
        if let Body::Packed(chunk) = &self.body { Some(chunk) } else { None }
    }

    fn pieces(&self) -> impl DoubleEndedIterator<Item = &Piece> + Clone {
        let chunked = if let Body::Chunked(chunked) = &self.body { Some(chunked) } else { None };
        chunked.into_iter().flat_map(|chunked| chunked.chunks())
    }

    #[inline]
    pub(crate) fn cold_chunks(&self) -> &ColdChunks {
        if let Body::Chunked(chunked) = &self.body { &chunked.cold } else { ColdChunks::NONE }
    }

    /// `None` for a packed list.
    pub(crate) fn as_queue(&mut self) -> Option<&mut dyn Queue> {
        if let Body::Chunked(chunked) = &mut self.body { Some(&mut **chunked) } else { None }
    }

    /// Restores a list from a snapshot, with these chunks. `is_packed` decides the encoding, whatever the limits are
    /// now. `None`: a chunk is empty, or a packed list does not have exactly one chunk.
    pub fn restore(is_packed: bool, chunks: impl Iterator<Item = impl Iterator<Item: AsRef<[u8]>>>) -> Option<Self> {
        let mut chunked = Chunked::new();
        for elements in chunks {
            let mut chunk = Chunk::new();
            chunk.extend(elements);
            if chunk.len() == 0 {
                return None;
            }
            chunked.push_chunk(chunk);
        }
        let body = if is_packed {
            Body::Packed(Chunk::clone(&*chunked.only_chunk()?))
        } else {
            Body::Chunked(Box::new(chunked))
        };
        Some(Self { body })
    }

    /// The elements of a range of indexes within the list.
    pub fn range(&self, range: Range<usize>) -> impl Iterator<Item = Cow<'_, [u8]>> + Clone {
        let (packed, chunked) = match &self.body {
            Body::Packed(chunk) => (Some(chunk.elements_from(range.start)), None),
            Body::Chunked(chunked) => (None, Some(chunked.elements_from(range.start))),
        };
        packed.into_iter().flatten().map(Cow::Borrowed).chain(chunked.into_iter().flatten()).take(range.len())
    }

    /// The element with this index, if there is one.
    pub fn get(&self, index: usize) -> Option<Cow<'_, [u8]>> {
        if index < self.len() { self.range(index..index + 1).next() } else { None }
    }

    /// The index of the first element that is equal to this one.
    pub fn position(&self, element: &[u8]) -> Option<usize> {
        match &self.body {
            Body::Packed(chunk) => chunk.elements().position(|found| found == element),
            Body::Chunked(chunked) => chunked.position(element),
        }
    }

    /// Whether an element is equal to this one. The search begins at `from`.
    pub fn contains(&self, element: &[u8], from: ListEnd) -> bool {
        let wanted = Wanted::new(element);
        let has_it = |piece: &Piece| piece.position(&wanted).is_some();
        match from {
            _ if self.is_packed() => self.position(element).is_some(),
            ListEnd::Front => self.pieces().any(has_it),
            ListEnd::Back => self.pieces().rev().any(has_it),
        }
    }

    /// The element at an end.
    pub fn at_end(&self, end: ListEnd) -> Option<Cow<'_, [u8]>> {
        match end {
            ListEnd::Front => self.elements().next(),
            ListEnd::Back => self.elements().next_back(),
        }
    }

    /// Converts the list to the chunked encoding if this many more elements and bytes would exceed the limits of the
    /// packed one.
    fn expect(&mut self, count: usize, bytes: usize, settings: &Settings) {
        if self.is_outgrown_by(count, bytes, settings) {
            self.unpack();
        }
    }

    /// Whether the list is packed, and this many more elements and bytes would exceed the limits of that encoding.
    fn is_outgrown_by(&self, count: usize, bytes: usize, settings: &Settings) -> bool {
        let Body::Packed(chunk) = &self.body else { return false };
        Limits::of(settings).are_exceeded_by(chunk.weight() + bytes, chunk.len() + count)
    }

    /// Converts the list to the chunked encoding if adding this element would do so, but does not add it. Redis
    /// converts before it searches for the position (t_list.c linsertCommand, lsetCommand), and the list stays
    /// converted. The elements stay the same, so this does not count as a change.
    pub fn grow_without_insert(list: &mut Edit<'_, Self>, element: &[u8], settings: &Settings) {
        if list.is_outgrown_by(1, element.len(), settings) {
            list.reshape().unpack();
        }
    }

    /// Adds elements at an end, one after the other.
    pub fn push_all(&mut self, end: ListEnd, elements: impl Iterator<Item: AsRef<[u8]>> + Clone, settings: &Settings) {
        // As in Redis, the size of all new elements together decides whether the list converts to the chunked encoding.
        let (count, bytes) =
            elements.clone().fold((0, 0), |(count, bytes), element| (count + 1, bytes + element.as_ref().len()));
        self.expect(count, bytes, settings);
        elements.for_each(|element| self.add(end, element.as_ref(), settings));
    }

    /// Adds an element at an end.
    pub fn push(&mut self, end: ListEnd, element: &[u8], settings: &Settings) {
        self.expect(1, element.len(), settings);
        self.add(end, element, settings);
    }

    fn add(&mut self, end: ListEnd, element: &[u8], settings: &Settings) {
        let at_front = end == ListEnd::Front;
        match &mut self.body {
            Body::Packed(chunk) => chunk.insert(if at_front { 0 } else { chunk.len() }, element),
            Body::Chunked(chunked) => chunked.push(element, at_front, &Limits::of(settings)),
        }
    }

    /// Puts an element before the one with this index. An index equal to the length appends it.
    pub fn insert(&mut self, index: usize, element: &[u8], settings: &Settings) {
        self.expect(1, element.len(), settings);
        match &mut self.body {
            Body::Packed(chunk) => chunk.insert(index, element),
            Body::Chunked(chunked) => chunked.insert(index, element, &Limits::of(settings)),
        }
    }

    /// Replaces the element with this index, which must exist.
    pub fn set(&mut self, index: usize, element: &[u8], settings: &Settings) {
        self.expect(1, element.len(), settings);
        match &mut self.body {
            Body::Packed(chunk) => chunk.set(index, element),
            Body::Chunked(chunked) => chunked.set(index, element, &Limits::of(settings)),
        }
        self.maybe_pack(settings);
    }

    /// Removes all elements but those of a range, which must lie within the list.
    pub fn retain_range(&mut self, range: Range<usize>, settings: &Settings) {
        self.keep_only(range);
        self.maybe_pack(settings);
    }

    fn keep_only(&mut self, range: Range<usize>) {
        match &mut self.body {
            Body::Packed(chunk) => {
                chunk.remove(range.end..chunk.len());
                chunk.remove(0..range.start);
            }
            Body::Chunked(chunked) => chunked.retain_range(range),
        }
    }

    /// Removes `count` elements from an end. `count` must be at most `len()`.
    pub fn remove_at_end(&mut self, end: ListEnd, count: usize, settings: &Settings) {
        self.retain_range(self.without(end, count), settings);
    }

    /// The indexes that are left when elements are removed from an end.
    fn without(&self, end: ListEnd, count: usize) -> Range<usize> {
        match end {
            ListEnd::Front => count..self.len(),
            ListEnd::Back => 0..self.len() - count,
        }
    }

    /// Moves an element from one end to the other, or back to the same one, and returns it. The list must not be empty.
    pub fn rotate(&mut self, from: ListEnd, to: ListEnd, settings: &Settings) -> Vec<u8> {
        let element = self.at_end(from).expect("there is an element").into_owned();
        self.keep_only(self.without(from, 1));
        // Convert to the packed encoding only after the push. Without a long element, the list might fit that encoding
        // for a moment.
        self.push(to, &element, settings);
        self.maybe_pack(settings);
        element
    }

    /// Removes at most `count_max` elements that are equal to this one, counted from an end; returns how many were
    /// removed.
    pub fn remove_equal(&mut self, element: &[u8], count_max: usize, from: ListEnd, settings: &Settings) -> usize {
        let from_back = from == ListEnd::Back;
        let removed = match &mut self.body {
            Body::Packed(chunk) => chunk.remove_equal(element, count_max, from_back),
            Body::Chunked(chunked) => chunked.remove_equal(element, count_max, from_back),
        };
        self.maybe_pack(settings);
        removed
    }

    /// Appends a non-empty chunk from [`ListValue::chunks`], whatever the limits. A chunked list gets it as a new
    /// chunk. A packed list stays packed and gets the chunk's elements.
    pub fn push_chunk<T: AsRef<[u8]>>(&mut self, elements: impl IntoIterator<Item = T>) {
        match &mut self.body {
            Body::Packed(chunk) => chunk.extend(elements),
            Body::Chunked(chunked) => {
                let mut chunk = Chunk::new();
                chunk.extend(elements);
                chunked.push_chunk(chunk);
            }
        }
    }

    /// Builds a list of these elements, in the packed encoding if the limits allow it.
    pub fn collect<T: AsRef<[u8]>>(elements: impl Iterator<Item = T>, settings: &Settings) -> Self {
        let mut list = Self { body: Body::Chunked(Box::new(Chunked::new())) };
        elements.for_each(|element| list.add(ListEnd::Back, element.as_ref(), settings));
        list.loaded(settings);
        list
    }

    /// Appends the elements of one quicklist node from an RDB value to a chunked list. They stay one chunk if the
    /// limits allow that.
    pub fn load_chunk<T: AsRef<[u8]>>(&mut self, elements: &[T], settings: &Settings) {
        let limits = Limits::of(settings);
        let mut chunk = Chunk::new();
        chunk.extend(elements);
        match &mut self.body {
            Body::Chunked(chunked) if chunk.len() == 1 || !limits.are_exceeded_by(chunk.weight(), chunk.len()) => {
                chunked.push_chunk(chunk);
            }
            _ => elements.iter().for_each(|element| self.add(ListEnd::Back, element.as_ref(), settings)),
        }
    }

    /// Ends a series of [`ListValue::load_chunk`]: a list of one chunk converts to the packed encoding if the limits
    /// allow it.
    pub fn loaded(&mut self, settings: &Settings) {
        if let Body::Chunked(chunked) = &self.body
            && let Some(chunk) = chunked.only_chunk()
            && !Limits::of(settings).are_exceeded_by(chunk.weight(), chunk.len())
        {
            self.body = Body::Packed(Chunk::clone(&chunk));
        }
    }

    /// Converts the list to the chunked encoding, whatever its size. The next removal converts it back if it is small
    /// enough.
    pub fn unpack(&mut self) {
        if let Body::Packed(chunk) = &mut self.body {
            let chunk = std::mem::replace(chunk, Chunk::new());
            let mut chunked = Box::new(Chunked::new());
            if chunk.len() > 0 {
                chunked.push_chunk(chunk);
            }
            self.body = Body::Chunked(chunked);
        }
    }

    fn maybe_pack(&mut self, settings: &Settings) {
        if let Body::Chunked(chunked) = &self.body
            && let Some(chunk) = chunked.only_chunk()
            && Limits::of(settings).allow_packing(&chunk)
        {
            self.body = Body::Packed(Chunk::clone(&chunk));
        }
    }
}

impl CollectionValue for ListValue {
    const TYPE: ValueType = ValueType::List;

    fn empty() -> Self {
        Self { body: Body::Packed(Chunk::new()) }
    }

    fn is_empty(&self) -> bool {
        self.len() == 0
    }

    fn allocated_bytes(&self) -> usize {
        size_of::<Self>()
            + match &self.body {
                Body::Packed(chunk) => chunk.allocated_bytes() - size_of::<Chunk>(),
                Body::Chunked(chunked) => chunked.allocated_bytes(),
            }
    }

    fn encoding(&self) -> &'static str {
        if self.is_packed() { "listpack" } else { "quicklist" }
    }

    fn digest(&self, digest: &mut Digest) {
        digest.number(u64::from(self.is_packed()));
        for chunk in self.packed().map(Cow::Borrowed).into_iter().chain(self.pieces().map(Piece::read)) {
            digest.number(chunk.len() as u64);
            chunk.elements().for_each(|element| digest.bytes(element));
        }
    }

    collection_variant!(List);
}

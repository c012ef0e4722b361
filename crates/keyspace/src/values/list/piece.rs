//! A chunk of a chunked list, which may be cold, and the iterator over its elements.

use std::borrow::Cow;
use std::ops::Range;

use triomphe::ThinArc;

use super::chunk::{Chunk, Elements};
use super::filter::{self, Wanted};
use crate::spill_store::SpilledBytes;
use crate::structures::big::SpineChunk;

#[derive(Clone)]
pub(super) enum Piece {
    Resident(Chunk),
    Cold(ColdChunk),
}

const _: () = assert!(size_of::<Piece>() == size_of::<Chunk>());

#[derive(Clone)]
pub(super) struct ColdChunk {
    /// The block in the store, and the filter of its elements.
    stored: ThinArc<Box<dyn SpilledBytes>, u8>,
    count: u32,
    weight: u32,
    /// The capacity of the block, which counts for `maxmemory` wherever the block is.
    held_bytes: u32,
}

impl ColdChunk {
    pub(super) fn spilled(&self) -> &dyn SpilledBytes {
        &*self.stored.header.header
    }

    fn load(&self) -> Chunk {
        let block = self.spilled().read_in_sequence();
        Chunk::from_parts(block, self.held_bytes as usize, self.count as usize, self.weight as usize)
    }
}

impl SpineChunk for Piece {
    type Mark = ();

    fn count(&self) -> usize {
        match self {
            Self::Resident(chunk) => chunk.len(),
            Self::Cold(cold) => cold.count as usize,
        }
    }

    fn held_bytes(&self) -> usize {
        match self {
            Self::Resident(chunk) => chunk.allocated_bytes() - size_of::<Chunk>(),
            Self::Cold(cold) => cold.held_bytes as usize,
        }
    }

    fn mark(&self) {}
}

impl Piece {
    pub(super) fn weight(&self) -> usize {
        match self {
            Self::Resident(chunk) => chunk.weight(),
            Self::Cold(cold) => cold.weight as usize,
        }
    }

    pub(super) const fn cold(&self) -> Option<&ColdChunk> {
        if let Self::Cold(cold) = self { Some(cold) } else { None }
    }

    /// The chunk, which stays cold if it is.
    pub(super) fn read(&self) -> Cow<'_, Chunk> {
        match self {
            Self::Resident(chunk) => Cow::Borrowed(chunk),
            Self::Cold(cold) => Cow::Owned(cold.load()),
        }
    }

    /// The index of the first element that is equal to the wanted one.
    pub(super) fn position(&self, wanted: &Wanted<'_>) -> Option<usize> {
        if self.cold().is_some_and(|cold| !wanted.may_be_in(&cold.stored.slice)) {
            return None;
        }
        self.read().elements().position(|found| found == wanted.element)
    }

    /// Makes the chunk resident.
    #[inline]
    pub(super) fn warm(&mut self) -> &mut Chunk {
        if let Self::Cold(cold) = self {
            *self = Self::Resident(cold.load());
        }
        let Self::Resident(chunk) = self else { unreachable!("it was loaded") };
        chunk
    }

    /// The same chunk as a cold one; `None` if `write` has no room.
    pub(super) fn spilled(&self, write: impl FnOnce(&[u8]) -> Option<Box<dyn SpilledBytes>>) -> Option<Self> {
        let [count, weight, held_bytes] = [self.count(), self.weight(), self.held_bytes()].map(u32::try_from);
        let chunk = self.read();
        let stored =
            ThinArc::from_header_and_slice(write(chunk.block())?, &filter::build(chunk.len(), chunk.elements()));
        Some(Self::Cold(ColdChunk { stored, count: count.ok()?, weight: weight.ok()?, held_bytes: held_bytes.ok()? }))
    }

    /// The elements starting at `index`, which must be at most the count.
    #[inline]
    pub(super) fn elements_from(&self, index: usize) -> PieceElements<'_> {
        match self {
            Self::Resident(chunk) => PieceElements::Resident(chunk.elements_from(index)),
            Self::Cold(cold) => PieceElements::Cold(Box::new(ColdElements { cold, from: index, loaded: None })),
        }
    }
}

/// The elements of a chunk. Those of a cold one are copies.
#[derive(Clone)]
pub(super) enum PieceElements<'a> {
    Resident(Elements<'a>),
    Cold(Box<ColdElements<'a>>),
}

/// Loads its chunk with the first element, so that skipping a chunk costs nothing.
#[derive(Clone)]
pub(super) struct ColdElements<'a> {
    cold: &'a ColdChunk,
    from: usize,
    /// The chunk, and the bytes of its block that are left.
    loaded: Option<(Chunk, Range<usize>)>,
}

impl ColdElements<'_> {
    #[cold]
    fn pop(&mut self, is_at_back: bool) -> Option<Vec<u8>> {
        let (chunk, left) = self.loaded.get_or_insert_with(|| {
            let chunk = self.cold.load();
            let left = chunk.offset(self.from)..chunk.block().len();
            (chunk, left)
        });
        let mut elements = Elements::of(&chunk.block()[left.clone()]);
        let element = if is_at_back { elements.next_back() } else { elements.next() }?;
        *left =
            if is_at_back { left.start..left.start + elements.bytes() } else { left.end - elements.bytes()..left.end };
        Some(element.to_vec())
    }
}

impl<'a> Iterator for PieceElements<'a> {
    type Item = Cow<'a, [u8]>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        match self {
            Self::Resident(elements) => elements.next().map(Cow::Borrowed),
            Self::Cold(elements) => elements.pop(false).map(Cow::Owned),
        }
    }
}

impl DoubleEndedIterator for PieceElements<'_> {
    #[inline]
    fn next_back(&mut self) -> Option<Self::Item> {
        match self {
            Self::Resident(elements) => elements.next_back().map(Cow::Borrowed),
            Self::Cold(elements) => elements.pop(true).map(Cow::Owned),
        }
    }
}

//! A chunk of a list: one block of elements that can be scanned from both ends.
//!
//! ```text
//! block:   [ element ][ element ] ...
//! element: [ length | bytes | length, backwards ]        lengths as in `block`
//! ```

use std::ops::Range;

use crate::structures::block;
use crate::text::integer::parse_integer;

/// The size of an empty Redis listpack, in bytes.
const EMPTY_LISTPACK_BYTES: usize = 7;

/// Consecutive list elements, packed into one block of bytes.
#[derive(Clone)]
pub(super) struct Chunk {
    block: Vec<u8>,
    count: usize,
    /// The size that a Redis listpack of the same elements would have, in bytes. `list-max-listpack-size` limits this
    /// size.
    weight: usize,
}

impl Chunk {
    pub(super) fn new() -> Self {
        Self { block: Vec::new(), count: 0, weight: EMPTY_LISTPACK_BYTES }
    }

    /// Reverses [`Self::block`]. The block gets this capacity.
    pub(super) fn from_parts(mut block: Vec<u8>, capacity: usize, count: usize, weight: usize) -> Self {
        block.shrink_to(capacity);
        block.reserve_exact(capacity - block.len());
        Self { block, count, weight }
    }

    pub(super) fn block(&self) -> &[u8] {
        &self.block
    }

    pub(super) fn len(&self) -> usize {
        self.count
    }

    pub(super) fn weight(&self) -> usize {
        self.weight
    }

    pub(super) fn allocated_bytes(&self) -> usize {
        size_of::<Self>() + self.block.capacity()
    }

    pub(super) fn elements(&self) -> Elements<'_> {
        Elements { block: &self.block }
    }

    /// The elements starting at `index`, which must be at most `len()`.
    pub(super) fn elements_from(&self, index: usize) -> Elements<'_> {
        Elements { block: &self.block[self.offset(index)..] }
    }

    /// Returns the byte offset of the element at `index`, which must be at most `len()`. Scans from the nearer end.
    pub(super) fn offset(&self, index: usize) -> usize {
        let mut elements = self.elements();
        if index <= self.count / 2 {
            (0..index).for_each(|_| {
                elements.next();
            });
            self.block.len() - elements.block.len()
        } else {
            (index..self.count).for_each(|_| {
                elements.next_back();
            });
            elements.block.len()
        }
    }

    /// Puts an element before the one with this index. An index equal to the length appends it.
    pub(super) fn insert(&mut self, index: usize, element: &[u8]) {
        let at = self.offset(index);
        write(block::replace(&mut self.block, at..at, element_bytes(element)), element);
        self.count += 1;
        self.weight += listpack_bytes_of(element);
    }

    /// Adds elements at the end.
    pub(super) fn extend<T: AsRef<[u8]>>(&mut self, elements: impl IntoIterator<Item = T>) {
        elements.into_iter().for_each(|element| self.insert(self.count, element.as_ref()));
    }

    /// Replaces the element with this index.
    pub(super) fn set(&mut self, index: usize, element: &[u8]) {
        let start = self.offset(index);
        let old = self.elements_from(index).next().expect("the index is below the length");
        let end = start + element_bytes(old);
        self.weight -= listpack_bytes_of(old);
        self.weight += listpack_bytes_of(element);
        write(block::replace(&mut self.block, start..end, element_bytes(element)), element);
    }

    /// Removes the elements of a range of indexes.
    pub(super) fn remove(&mut self, range: Range<usize>) {
        if range.is_empty() {
            return;
        }
        let (start, end) = (self.offset(range.start), self.offset(range.end));
        let removed = Elements { block: &self.block[start..end] };
        self.weight -= removed.map(listpack_bytes_of).sum::<usize>();
        self.count -= range.len();
        block::replace(&mut self.block, start..end, 0);
    }

    /// Splits off the elements starting at `index`, and returns them as a new chunk.
    pub(super) fn split_off(&mut self, index: usize) -> Self {
        let upper = self.elements_from(index).block.to_vec();
        let weight = EMPTY_LISTPACK_BYTES + Elements { block: &upper }.map(listpack_bytes_of).sum::<usize>();
        let upper = Self { block: upper, count: self.count - index, weight };
        self.block.truncate(self.block.len() - upper.block.len());
        self.block.shrink_to_fit();
        self.count = index;
        self.weight -= upper.weight - EMPTY_LISTPACK_BYTES;
        upper
    }

    /// Removes at most `count_max` elements that are equal to this one, counted from an end; returns how many were
    /// removed.
    pub(super) fn remove_equal(&mut self, element: &[u8], count_max: usize, from_back: bool) -> usize {
        let equal = self.elements().filter(|found| *found == element).count();
        let removed = equal.min(count_max);
        // Which of the equal elements are removed, counted from the front.
        let gone = if from_back { equal - removed..equal } else { 0..removed };
        let mut retained = Vec::with_capacity(self.block.len() - removed * element_bytes(element));
        let mut seen = 0;
        for found in self.elements() {
            let is_equal = found == element;
            if !is_equal || !gone.contains(&seen) {
                let end = retained.len();
                write(block::replace(&mut retained, end..end, element_bytes(found)), found);
            }
            seen += usize::from(is_equal);
        }
        self.block = retained;
        self.count -= removed;
        self.weight -= removed * listpack_bytes_of(element);
        removed
    }

    /// Returns an index that divides the bytes about in half and leaves at least one element on each side. The chunk
    /// must have two or more elements.
    pub(super) fn middle(&self) -> usize {
        let mut elements = self.elements();
        let before = |elements: &Elements<'_>| self.block.len() - elements.block.len() < self.block.len() / 2;
        let mut index = 0usize;
        while before(&elements) && elements.next().is_some() {
            index += 1;
        }
        // The element that straddles the middle goes to the right half, so that a huge element ends up alone.
        index.saturating_sub(1).clamp(1, self.count - 1)
    }
}

/// The bytes that an element takes in a block.
fn element_bytes(element: &[u8]) -> usize {
    2 * block::length_bytes(element.len()) + element.len()
}

/// Writes an element into `buffer`, which has [`element_bytes`] bytes.
fn write(buffer: &mut [u8], element: &[u8]) {
    let head = block::write_length(buffer, element.len());
    let end = head + element.len();
    buffer[head..end].copy_from_slice(element);
    block::write_length(&mut buffer[end..], element.len());
    buffer[end..].reverse();
}

/// The bytes that an element takes in a Redis listpack: the encoded integer or the string with its length, plus the
/// back length.
fn listpack_bytes_of(element: &[u8]) -> usize {
    let content = match parse_integer(element) {
        Some(0..=127) => 1,
        Some(-4096..=4095) => 2,
        Some(-0x8000..=0x7fff) => 3,
        Some(-0x80_0000..=0x7f_ffff) => 4,
        Some(-0x8000_0000..=0x7fff_ffff) => 5,
        Some(_) => 9,
        None => {
            element.len()
                + match element.len() {
                    0..64 => 1,
                    64..4096 => 2,
                    _ => 5,
                }
        }
    };
    content + block::length_bytes(content)
}

/// Iterates over the elements of a block, from both ends.
#[derive(Clone)]
pub(super) struct Elements<'a> {
    block: &'a [u8],
}

impl<'a> Elements<'a> {
    /// `block` must consist of whole elements.
    pub(super) const fn of(block: &'a [u8]) -> Self {
        Self { block }
    }

    /// The length of the elements that are left.
    pub(super) const fn bytes(&self) -> usize {
        self.block.len()
    }
}

impl<'a> Iterator for Elements<'a> {
    type Item = &'a [u8];

    fn next(&mut self) -> Option<&'a [u8]> {
        if self.block.is_empty() {
            return None;
        }
        let (length, head) = block::read_length(self.block.iter());
        let element = &self.block[head..head + length];
        self.block = &self.block[head + length + head..];
        Some(element)
    }
}

impl DoubleEndedIterator for Elements<'_> {
    fn next_back(&mut self) -> Option<Self::Item> {
        if self.block.is_empty() {
            return None;
        }
        let (length, head) = block::read_length(self.block.iter().rev());
        let start = self.block.len() - 2 * head - length;
        let element = &self.block[start + head..start + head + length];
        self.block = &self.block[..start];
        Some(element)
    }
}

//! The packed form of neighbouring elements, in ascending order.
//!
//! ```text
//! block:   [ index - base | length | bytes ] ...        the numbers are varints
//! ```

use std::ops::Range;

use numbers::varint;

/// An index and its value.
pub(crate) type Element<'a> = (u64, &'a [u8]);

/// An iterator over the elements of a block.
pub(crate) struct Elements<'a> {
    base: u64,
    rest: &'a [u8],
}

impl<'a> Elements<'a> {
    pub(crate) fn new(base: u64, block: &'a [u8]) -> Self {
        Self { base, rest: block }
    }
}

impl<'a> Iterator for Elements<'a> {
    type Item = Element<'a>;

    fn next(&mut self) -> Option<Element<'a>> {
        let (offset, length) = (varint::take(&mut self.rest)?, varint::take(&mut self.rest)?);
        Some((self.base + offset, self.rest.split_off(..length as usize)?))
    }
}

/// The bytes that hold the element with this index. If there is none, the empty range at which it belongs.
pub(crate) fn locate(base: u64, block: &[u8], index: u64) -> Range<usize> {
    let (mut elements, mut start) = (Elements::new(base, block), 0);
    while let Some((found, _)) = elements.next().filter(|(found, _)| *found <= index) {
        let end = block.len() - elements.rest.len();
        if found == index {
            return start..end;
        }
        start = end;
    }
    start..start
}

/// Appends an element to a block.
pub(crate) fn push(block: &mut Vec<u8>, base: u64, (index, value): Element<'_>) {
    for number in [index - base, value.len() as u64] {
        varint::encode(number, |byte| block.push(byte));
    }
    block.extend_from_slice(value);
}

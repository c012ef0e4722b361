//! The packed form of neighbouring elements, in ascending order.
//!
//! ```text
//! block:   [ index - base | length | bytes ] ...        numbers have 7 bits a byte, the lowest first
//! ```

use std::ops::Range;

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

    fn number(&mut self) -> Option<u64> {
        let (mut number, mut shift) = (0, 0);
        loop {
            let byte = *self.rest.split_off_first()?;
            number |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some(number);
            }
            shift += 7;
        }
    }
}

impl<'a> Iterator for Elements<'a> {
    type Item = Element<'a>;

    fn next(&mut self) -> Option<Element<'a>> {
        let (offset, length) = (self.number()?, self.number()?);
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
    for mut number in [index - base, value.len() as u64] {
        while number >= 0x80 {
            block.push(number as u8 | 0x80);
            number >>= 7;
        }
        block.push(number as u8);
    }
    block.extend_from_slice(value);
}

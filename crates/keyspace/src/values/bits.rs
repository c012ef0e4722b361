//! Strings as vectors of bits. Bit 0 is the highest bit of the first byte.
//!
//! ```text
//! byte      0                 1
//! bit       0 1 2 3 4 5 6 7   8 9 ...        after the end of the string all bits are 0
//! ```
//!
//! Reads of many bits go through the string's chunks, a machine word at a time. Changing one bit copies at most one
//! chunk.

mod combine;
mod field;

use std::ops::Range;

pub use combine::{BitOperation, combine_bits};
pub use field::{BitField, BitFieldWrites, Overflow};

use crate::changes::events::EventClass;
use crate::context::Context;
use crate::error::DataError;
use crate::keyspace::{Found, Keyspace};
use crate::values::strings::{STRING_BYTES_MAX, StringRef};

const BYTE_BITS: usize = 8;
const WORD_BYTES: usize = size_of::<u64>();

/// The mask of the bit at an offset, within its byte.
fn mask(bit: usize) -> u8 {
    0x80 >> (bit % BYTE_BITS)
}

impl StringRef<'_> {
    /// The byte at an offset; `None` after the end of the string.
    pub(crate) fn byte(self, at: usize) -> Option<u8> {
        self.range(at.min(self.len()), at.saturating_add(1).min(self.len()))
            .next()
            .and_then(|piece| piece.first().copied())
    }

    /// The bit at an offset.
    pub fn bit(self, bit: usize) -> bool {
        self.byte(bit / BYTE_BITS).is_some_and(|byte| byte & mask(bit) != 0)
    }

    /// Counts the set bits in this range of bit offsets. The range must end within the string.
    pub fn count_ones(self, bits: Range<usize>) -> usize {
        if bits.is_empty() {
            return 0;
        }
        let (first, end) = (bits.start / BYTE_BITS, bits.end.div_ceil(BYTE_BITS));
        let whole: usize = self.range(first, end).map(count_ones).sum();
        let byte = |at| self.byte(at).expect("the range ends within the string");
        let before = byte(first) & !(0xff >> (bits.start % BYTE_BITS));
        let behind = byte(end - 1) & (0xff_u16 >> (BYTE_BITS - (end * BYTE_BITS - bits.end))).to_le_bytes()[0];
        whole - (before.count_ones() + behind.count_ones()) as usize
    }

    /// Finds the first bit in this range that equals `is_set`. The range must end within the string.
    pub fn find_bit(self, is_set: bool, bits: Range<usize>) -> Option<usize> {
        let flip = if is_set { 0 } else { 0xff };
        let mut base = bits.start / BYTE_BITS;
        for piece in self.range(base, bits.end.div_ceil(BYTE_BITS)) {
            let mut at = 0;
            while let Some(found) = find_not(flip, &piece[at..]) {
                at += found;
                let first_bit = (base + at) * BYTE_BITS;
                // Ignores the bits of the first byte that come before the range.
                let skipped = bits.start.saturating_sub(first_bit);
                let rest = (piece[at] ^ flip) & (0xff_u16 >> skipped).to_le_bytes()[0];
                if rest != 0 {
                    let bit = first_bit + rest.leading_zeros() as usize;
                    return (bit < bits.end).then_some(bit);
                }
                at += 1;
            }
            base += piece.len();
        }
        None
    }
}

fn count_ones(bytes: &[u8]) -> usize {
    let (words, rest) = bytes.as_chunks::<WORD_BYTES>();
    let in_words: usize = words.iter().map(|word| u64::from_le_bytes(*word).count_ones() as usize).sum();
    in_words + rest.iter().map(|byte| byte.count_ones() as usize).sum::<usize>()
}

/// Finds the first byte that differs from `byte`.
fn find_not(byte: u8, bytes: &[u8]) -> Option<usize> {
    let (words, _) = bytes.as_chunks::<WORD_BYTES>();
    let same = words.iter().take_while(|word| **word == [byte; WORD_BYTES]).count() * WORD_BYTES;
    bytes[same..].iter().position(|other| *other != byte).map(|offset| same + offset)
}

impl Keyspace {
    /// Sets a bit of the string at a key, which is extended if necessary. Returns the old bit. Setting a bit to its
    /// current value is not a change.
    pub fn set_bit(&mut self, context: &Context, key: &[u8], bit: usize, is_set: bool) -> Result<bool, DataError> {
        let location = self.locate_for_write(context, key);
        let string = self.find(location, key).map(Found::string).transpose()?;
        let at = bit / BYTE_BITS;
        let byte = string.and_then(|string| string.byte(at));
        let was_set = byte.is_some_and(|byte| byte & mask(bit) != 0);
        if byte.is_none() || was_set != is_set {
            let others = byte.unwrap_or(0) & !mask(bit);
            self.write_at(location, key, at, &[if is_set { others | mask(bit) } else { others }])?;
            self.report(location, EventClass::String, "setbit", key);
        }
        Ok(was_set)
    }

    /// Extends the string at a key with zeros to at least this many bytes. Returns whether it was shorter.
    pub fn grow_string(&mut self, context: &Context, key: &[u8], length: usize) -> Result<bool, DataError> {
        let location = self.locate_for_write(context, key);
        let string = self.find(location, key).map(Found::string).transpose()?;
        if length > STRING_BYTES_MAX {
            return Err(DataError::StringTooLong);
        }
        let grows = string.map_or(0, StringRef::len) < length;
        if grows {
            self.write_at(location, key, length - 1, &[0])?;
        }
        Ok(grows)
    }
}

#[cfg(test)]
mod tests;

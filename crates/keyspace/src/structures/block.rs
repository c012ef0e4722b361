//! Blocks: the bytes of packed collections.
//!
//! A block is one vector of bytes with consecutive elements, in the order of the collection. This module encodes
//! elements, replaces parts of a block and manages its capacity. The caller knows what the elements mean.
//!
//! ```text
//! block:   [ element ][ element ] ...
//! element: [ length | bytes ]
//! length:  a varint; 0..127 take one byte
//! ```

use std::ops::Range;

use numbers::varint;

/// The allocator rounds sizes up to multiples of this.
const GRAIN_BYTES: usize = 16;
/// Above this size the allocator has four size classes for each doubling.
const GRAINS_BYTES_MAX: usize = 128;
/// Up to this size a block gets exactly the capacity that it needs, because there are many small blocks, and most of
/// them never change again.
const EXACT_BYTES_MAX: usize = 1024;

/// How many bytes the varint of this length takes.
pub(crate) fn length_bytes(length: usize) -> usize {
    varint::len(length as u64)
}

/// Writes a length as a varint at the start of `out`. Returns the number of bytes written.
pub(crate) fn write_length(out: &mut [u8], length: usize) -> usize {
    let mut at = 0;
    varint::encode(length as u64, |byte| {
        out[at] = byte;
        at += 1;
    });
    at
}

/// Reads a varint length. Returns the length, and the number of bytes read. Both are 0 without bytes.
#[expect(clippy::cast_possible_truncation, reason = "the length was a usize")]
pub(crate) fn read_length<'a>(bytes: impl Iterator<Item = &'a u8>) -> (usize, usize) {
    varint::decode(bytes).map_or((0, 0), |(length, taken)| (length as usize, taken))
}

/// How many bytes an element takes in a block, including its length prefix.
pub(crate) fn element_bytes(element: &[u8]) -> usize {
    length_bytes(element.len()) + element.len()
}

/// Writes an element with its length prefix. `buffer` must have exactly [`element_bytes`] bytes.
pub(crate) fn write_element(buffer: &mut [u8], element: &[u8]) {
    let head = write_length(buffer, element.len());
    buffer[head..].copy_from_slice(element);
}

/// Splits a non-empty block into its first element and the rest.
pub(crate) fn split_element(block: &[u8]) -> (&[u8], &[u8]) {
    let (length, head) = read_length(block.iter());
    block[head..].split_at(length)
}

/// Resizes the range to `length` bytes, and shifts the bytes after it. Returns the range for writing; its content is
/// undefined.
pub(crate) fn replace(block: &mut Vec<u8>, range: Range<usize>, length: usize) -> &mut [u8] {
    let (start, end, old_length) = (range.start, range.end, block.len());
    let new_end = start + length;
    if new_end > end {
        reserve(block, new_end - end);
        block.resize(old_length + new_end - end, 0);
    }
    block.copy_within(end..old_length, new_end);
    if new_end < end {
        block.truncate(old_length - (end - new_end));
        maybe_shrink(block);
    }
    &mut block[start..new_end]
}

/// Removes the element in this byte range. The block's last element, which is `last_bytes` long, moves into the gap.
pub(crate) fn swap_out(block: &mut Vec<u8>, range: Range<usize>, last_bytes: usize) {
    if range.end < block.len() {
        block[range.end..].rotate_right(last_bytes);
    }
    replace(block, range, 0);
}

/// Reserves capacity for `extra` more bytes. A block over `EXACT_BYTES_MAX` gets an eighth more than it needs, so that
/// adding one element at a time copies little and wastes little.
pub(crate) fn reserve(block: &mut Vec<u8>, extra: usize) {
    let needed = block.len() + extra;
    if needed > block.capacity() {
        let spare = if needed <= EXACT_BYTES_MAX { 0 } else { needed / 8 };
        block.reserve_exact(allocated(needed + spare) - block.len());
    }
}

/// Rounds a size up to the allocator's size class.
pub(crate) fn allocated(bytes: usize) -> usize {
    if bytes <= GRAINS_BYTES_MAX {
        return bytes.next_multiple_of(GRAIN_BYTES);
    }
    bytes.next_multiple_of(1 << ((bytes - 1).ilog2() - 2))
}

/// Frees capacity after a removal if more than half of it is unused.
fn maybe_shrink(block: &mut Vec<u8>) {
    if block.capacity() > 64 && block.len() < block.capacity() / 2 {
        block.shrink_to(block.len() + block.len() / 8);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lengths_read_as_written_from_both_sides() {
        for length in [0, 1, 127, 128, 16_383, 16_384, 1 << 30, usize::MAX] {
            let mut bytes = [0; 10];
            let taken = write_length(&mut bytes, length);
            assert_eq!(taken, length_bytes(length));
            assert_eq!(read_length(bytes.iter()), (length, taken));
            bytes[..taken].reverse();
            assert_eq!(read_length(bytes[..taken].iter().rev()), (length, taken));
        }
    }

    #[test]
    fn elements_of_all_lengths_come_back() {
        let lengths = [0, 1, 127, 128, 129, 16383, 16384, 100_000];
        let mut block = Vec::new();
        for length in lengths {
            let (end, element) = (block.len(), vec![b'x'; length]);
            write_element(replace(&mut block, end..end, element_bytes(&element)), &element);
        }
        let mut rest = block.as_slice();
        for length in lengths {
            let (element, behind) = split_element(rest);
            assert_eq!(element.len(), length);
            rest = behind;
        }
        assert!(rest.is_empty());
    }

    #[test]
    fn a_block_takes_what_the_allocator_gives() {
        let sizes = [1, 16, 17, 128, 129, 160, 161, 225, 256, 257, 513, 1025];
        let given = [16, 16, 32, 128, 160, 160, 192, 256, 256, 320, 640, 1280];
        assert_eq!(sizes.map(allocated), given);
    }

    #[test]
    fn replace_shifts_what_follows() {
        let mut block = b"abcdef".to_vec();
        replace(&mut block, 1..3, 4).copy_from_slice(b"WXYZ");
        assert_eq!(block, b"aWXYZdef");
        replace(&mut block, 0..5, 1).copy_from_slice(b"-");
        assert_eq!(block, b"-def");
        replace(&mut block, 4..4, 2).copy_from_slice(b"!!");
        assert_eq!(block, b"-def!!");
    }
}

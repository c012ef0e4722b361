//! BITFIELD: integers of any width, at any bit of a string.
//!
//! ```text
//! offset 7, width 10:   bytes    .......#  ########  #.......
//!                       number          9  87654321  0          the highest bit first
//! ```

use std::collections::BTreeMap;

use super::BYTE_BITS;
use crate::context::Context;
use crate::error::DataError;
use crate::keyspace::{Found, Keyspace};
use crate::values::big_string::BigString;
use crate::values::strings::StringRef;

/// A number of 64 bits that begins within a byte occupies at most this many bytes.
const WINDOW_BYTES: usize = 9;

/// The position and the type of an integer in a string.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BitField {
    /// Whether it is signed (two's complement).
    pub is_signed: bool,
    /// Its width in bits: 1 to 64, or 1 to 63 if it is unsigned.
    pub width: u32,
    /// The offset of its highest bit.
    pub offset: usize,
}

/// What happens if a number does not fit into its field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Overflow {
    /// The lowest bits are stored.
    Wrap,
    /// The nearest number that fits is stored.
    Saturate,
    /// Nothing is stored.
    Fail,
}

impl BitField {
    /// The least length of a string that contains the whole field, in bytes.
    pub fn end_bytes(self) -> usize {
        self.offset.saturating_add(self.width as usize).div_ceil(BYTE_BITS)
    }

    /// Reads the number in the field. Bits after the end of the string count as 0.
    pub fn read(self, string: Option<StringRef<'_>>) -> i64 {
        self.extend(self.bits_of(self.window(string)))
    }

    /// Applies the overflow rule: returns `number` if it fits into the field, otherwise what `overflow` makes of it.
    /// `None`: nothing is to be stored. `number` may be as large as the sum of two 64-bit numbers.
    pub fn fit(self, number: i128, overflow: Overflow) -> Option<i64> {
        let (least, most) = if self.is_signed {
            (-(1i128 << (self.width - 1)), (1i128 << (self.width - 1)) - 1)
        } else {
            (0, (1i128 << self.width) - 1)
        };
        let fitting = match overflow {
            _ if (least..=most).contains(&number) => number,
            Overflow::Fail => return None,
            Overflow::Saturate => number.clamp(least, most),
            Overflow::Wrap => {
                let low = number & ((1i128 << self.width) - 1);
                if low > most { low - (1i128 << self.width) } else { low }
            }
        };
        Some(i64::try_from(fitting).expect("a field has at most 64 bits, and 63 if it is unsigned"))
    }

    /// Reads the `WINDOW_BYTES` bytes that contain the field, as one big-endian number.
    fn window(self, string: Option<StringRef<'_>>) -> u128 {
        let start = self.offset / BYTE_BITS;
        let mut window = [0; WINDOW_BYTES];
        if let Some(string) = string.filter(|string| start < string.len()) {
            let bytes = string.range(start, string.len().min(start + WINDOW_BYTES)).flatten();
            window.iter_mut().zip(bytes).for_each(|(byte, there)| *byte = *there);
        }
        window.iter().fold(0, |bits, byte| bits << BYTE_BITS | u128::from(*byte))
    }

    /// How many bits of the number from `window` lie to the right of the field.
    fn shift(self) -> usize {
        WINDOW_BYTES * BYTE_BITS - self.offset % BYTE_BITS - self.width as usize
    }

    fn mask(self) -> u128 {
        (1 << self.width) - 1
    }

    fn bits_of(self, window: u128) -> u64 {
        u64::try_from(window >> self.shift() & self.mask()).expect("a field has at most 64 bits")
    }

    fn extend(self, bits: u64) -> i64 {
        let unused = u64::BITS - self.width;
        if self.is_signed { (bits << unused).cast_signed() >> unused } else { bits.cast_signed() }
    }
}

/// The writes of one BITFIELD. They are gathered, so that its key is looked up once however many fields it writes.
#[derive(Default)]
pub struct BitFieldWrites {
    /// The new bytes, by their offsets.
    bytes: BTreeMap<usize, u8>,
}

impl BitFieldWrites {
    /// Reads the number that the field has in `string` after the writes so far.
    pub fn read(&self, field: BitField, string: Option<StringRef<'_>>) -> i64 {
        field.extend(field.bits_of(self.window(field, string)))
    }

    /// Writes a number, which must fit, into a field of `string`. Writing the current number is not a change.
    pub fn write(&mut self, field: BitField, string: Option<StringRef<'_>>, number: i64) {
        let window = self.window(field, string);
        let bits = u128::from(number.cast_unsigned()) & field.mask();
        let changed = window & !(field.mask() << field.shift()) | bits << field.shift();
        if changed != window {
            let bytes = changed.to_be_bytes().into_iter().skip(size_of::<u128>() - WINDOW_BYTES);
            self.bytes.extend((field.offset / BYTE_BITS..field.end_bytes()).zip(bytes));
        }
    }

    fn window(&self, field: BitField, string: Option<StringRef<'_>>) -> u128 {
        let start = field.offset / BYTE_BITS;
        let mut window = field.window(string).to_be_bytes();
        for (offset, byte) in self.bytes.range(start..start + WINDOW_BYTES) {
            window[size_of::<u128>() - WINDOW_BYTES + offset - start] = *byte;
        }
        u128::from_be_bytes(window)
    }
}

impl Keyspace {
    /// Applies writes to the string at a key. The string must be long enough: see [`Keyspace::grow_string`].
    pub fn write_bit_fields(
        &mut self,
        context: &Context,
        key: &[u8],
        writes: &BitFieldWrites,
    ) -> Result<(), DataError> {
        if writes.bytes.is_empty() {
            return Ok(());
        }
        let location = self.locate_for_write(context, key);
        if let Some(StringRef::Inline(old, _)) = self.find(location, key).map(Found::string).transpose()? {
            let mut new = old.to_vec();
            writes.bytes.iter().for_each(|(offset, byte)| new[*offset] = *byte);
            self.write_at(location, key, 0, &new)?;
        } else {
            let mut big = self.edit_at::<BigString>(location, key)?;
            writes.bytes.iter().for_each(|(offset, byte)| big.write(*offset, &[*byte]));
        }
        Ok(())
    }
}

//! The library `struct`: numbers and strings as bytes, in a format that the script describes.
//!
//! ```text
//! format                meaning
//! b B  h H  l L  T      integers of 1, 2, 8 and 8 bytes; capital letters are unsigned
//! i I  in In            integers of 4 bytes, or of n bytes
//! f d                   floating-point numbers of 4 and 8 bytes
//! s                     a string that ends with a zero byte
//! cn                    n bytes of a string; c0 packs the whole string, and unpacks as many bytes as the previous
//!                       number says
//! x                     one byte of padding
//! < > !n                for the following items: little endian, big endian, aligned to at most n bytes
//! ```

pub(crate) mod arguments;
#[cfg(test)]
pub(crate) mod tests;

use mlua::{Error, Lua, LuaString, MultiValue, Result, Table, Value};

use crate::cost::Work;
use crate::encoder_checks::EncoderChecks;
use arguments::{Arguments, STACK_MAX, check_length, define, double_bits, single_bits, truncate};

/// The maximum size of a packed integer, in bytes.
const INTEGER_MAX_BYTES: usize = 32;

/// The alignment that `!` selects if no number follows it.
const DEFAULT_ALIGNMENT: usize = 8;

pub(crate) fn install(lua: &Lua) -> Result<Table> {
    let library = lua.create_table()?;
    define(lua, &library, "pack", pack)?;
    define(lua, &library, "unpack", unpack)?;
    define(lua, &library, "size", size)?;
    Ok(library)
}

/// A format string that is being parsed from left to right, with the settings so far.
struct Format<'a> {
    arguments: &'a Arguments<'a>,
    rest: &'a [u8],
    big_endian: bool,
    alignment: usize,
}

/// One letter of a format string, with the layout of its data.
struct Item {
    letter: u8,
    /// The size of the data in bytes; 0 for letters without a fixed size.
    size: usize,
    /// The number of padding bytes that align the data.
    padding: usize,
}

impl<'a> Format<'a> {
    fn new(arguments: &'a Arguments<'a>, text: &'a [u8]) -> Self {
        // As in C, a zero byte ends the text.
        let rest = text.split(|byte| *byte == 0).next().unwrap_or_default();
        Self { arguments, rest, big_endian: false, alignment: 1 }
    }

    /// Parses the next letter of the format. `position` is the offset in the packed data, and determines the padding.
    fn next(&mut self, position: usize) -> Result<Option<Item>> {
        let Some((&letter, rest)) = self.rest.split_first() else { return Ok(None) };
        self.rest = rest;
        let size = match letter {
            b'b' | b'B' | b'x' => 1,
            b'h' | b'H' => 2,
            b'f' => 4,
            b'l' | b'L' | b'T' | b'd' => 8,
            b'c' => self.count(1)?,
            b'i' | b'I' => match self.count(4)? {
                size if size > INTEGER_MAX_BYTES => {
                    let reason = format!("integral size {size} is larger than limit of {INTEGER_MAX_BYTES}");
                    return Err(Error::RuntimeError(reason));
                }
                size => size,
            },
            _ => 0,
        };
        let padding = if letter == b'c' || size == 0 {
            0
        } else {
            let last_bits = size.min(self.alignment) - 1;
            (last_bits + 1).wrapping_sub(position & last_bits) & last_bits
        };
        Ok(Some(Item { letter, size, padding }))
    }

    /// Reads the number after a letter.
    fn count(&mut self, default: usize) -> Result<usize> {
        let digits = self.rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
        let (number, rest) = self.rest.split_at(digits);
        self.rest = rest;
        if number.is_empty() {
            return Ok(default);
        }
        let count =
            number.iter().try_fold(0i32, |count, digit| count.checked_mul(10)?.checked_add(i32::from(digit - b'0')));
        count.map(|count| count.unsigned_abs() as usize).ok_or_else(|| Error::runtime("integral size overflow"))
    }

    /// Changes the byte order or the alignment, if the letter is `<`, `>` or `!`.
    fn set(&mut self, letter: u8) -> Result<()> {
        match letter {
            b' ' => {}
            b'<' => self.big_endian = false,
            b'>' => self.big_endian = true,
            b'!' => {
                let alignment = self.count(DEFAULT_ALIGNMENT)?;
                if !alignment.is_power_of_two() {
                    return Err(Error::RuntimeError(format!("alignment {alignment} is not a power of 2")));
                }
                self.alignment = alignment;
            }
            _ => {
                let reason = format!("invalid format option '{}'", char::from(letter));
                return Err(self.arguments.invalid(1, reason));
            }
        }
        Ok(())
    }

    /// Appends a value in the format's current byte order. The value is given in little endian.
    fn write(&self, packed: &mut Vec<u8>, little_endian: &[u8]) {
        packed.extend_from_slice(little_endian);
        if self.big_endian {
            let start = packed.len() - little_endian.len();
            packed[start..].reverse();
        }
    }

    /// Converts `data` from the format's current byte order to a little-endian array, padded with zeros. If there are
    /// more than `N` bytes, only the least significant are used.
    fn read<const N: usize>(&self, data: &[u8]) -> [u8; N] {
        let mut little_endian = [0; N];
        for (index, byte) in little_endian.iter_mut().enumerate().take(data.len()) {
            *byte = if self.big_endian { data[data.len() - 1 - index] } else { data[index] };
        }
        little_endian
    }
}

fn pack(arguments: &Arguments<'_>) -> Result<LuaString> {
    let text = arguments.string(1)?;
    let text = text.as_bytes();
    let mut format = Format::new(arguments, &text);
    let (mut packed, checks) = (Vec::new(), EncoderChecks::of(arguments.lua));
    let mut position = 2;
    while let Some(item) = format.next(packed.len())? {
        packed.resize(packed.len() + item.padding, 0);
        match item.letter {
            b'b' | b'B' | b'h' | b'H' | b'l' | b'L' | b'T' | b'i' | b'I' => {
                let mut bytes = [0; INTEGER_MAX_BYTES];
                bytes[..8].copy_from_slice(&integer_bits(arguments.number(position)?).to_le_bytes());
                format.write(&mut packed, &bytes[..item.size]);
            }
            b'f' => format.write(&mut packed, &single_bits(arguments.number(position)?).to_le_bytes()),
            b'd' => format.write(&mut packed, &double_bits(arguments.number(position)?).to_le_bytes()),
            b'c' | b's' => {
                let value = arguments.string(position)?;
                let value = value.as_bytes();
                let size = if item.size == 0 { value.len() } else { item.size };
                let taken = value.get(..size).ok_or_else(|| arguments.invalid(position + 1, "string too short"))?;
                check_length(packed.len() + size)?;
                checks.check_size(packed.len() + size)?;
                packed.extend_from_slice(taken);
                if item.letter == b's' {
                    packed.push(0);
                }
            }
            b'x' => {
                packed.push(0);
                continue;
            }
            letter => {
                format.set(letter)?;
                continue;
            }
        }
        position += 1;
    }
    arguments.charge([Work::CopiedBytes(packed.len())])?;
    arguments.lua.create_string(packed)
}

/// The lowest 64 bits of a number's integer part; 0 if the number needs more bits.
fn integer_bits(number: f64) -> u64 {
    if number >= 2f64.powi(64) {
        0
    } else if number >= 2f64.powi(63) {
        number as u64
    } else {
        truncate(number) as u64
    }
}

fn unpack(arguments: &Arguments<'_>) -> Result<MultiValue> {
    let text = arguments.string(1)?;
    let text = text.as_bytes();
    let data = arguments.string(2)?;
    let data = data.as_bytes();
    let start = arguments.integer_or(3, 1)?;
    if start == 0 {
        return Err(arguments.invalid(3, "offset must be 1 or greater"));
    }
    // Treat a negative offset as one beyond the end of any data.
    let mut position = usize::try_from(start.saturating_sub(1)).unwrap_or(usize::MAX / 2);
    let too_short = || arguments.invalid(2, "data string too short");
    let mut format = Format::new(arguments, &text);
    let mut values = Vec::new();
    while let Some(item) = format.next(position)? {
        position += item.padding;
        let rest = data.get(position..).ok_or_else(too_short)?;
        let bytes = rest.get(..item.size).ok_or_else(too_short)?;
        if arguments.count() + values.len() + 2 > STACK_MAX {
            return Err(Error::runtime("stack overflow (too many results)"));
        }
        position += item.size;
        let value = match item.letter {
            b'b' | b'h' | b'l' | b'i' => Value::Number(sign(u64::from_le_bytes(format.read(bytes)), item.size) as f64),
            b'B' | b'H' | b'L' | b'T' | b'I' => Value::Number(u64::from_le_bytes(format.read(bytes)) as f64),
            b'f' => Value::Number(f64::from(f32::from_le_bytes(format.read(bytes)))),
            b'd' => Value::Number(f64::from_le_bytes(format.read(bytes))),
            b'c' if item.size == 0 => {
                let size = previous_size(arguments.lua, values.pop())?;
                let bytes = rest.get(..size).ok_or_else(too_short)?;
                position += size;
                Value::String(arguments.lua.create_string(bytes)?)
            }
            b'c' => Value::String(arguments.lua.create_string(bytes)?),
            b's' => {
                let end = rest.iter().position(|byte| *byte == 0);
                let end = end.ok_or_else(|| Error::runtime("unfinished string in data"))?;
                position += end + 1;
                Value::String(arguments.lua.create_string(&rest[..end])?)
            }
            b'x' => continue,
            letter => {
                format.set(letter)?;
                continue;
            }
        };
        values.push(value);
    }
    let string_bytes = values.iter().filter_map(Value::as_string).map(|text| text.as_bytes().len()).sum();
    arguments.charge([Work::Values(values.len()), Work::CopiedBytes(string_bytes)])?;
    values.push(Value::Number((position + 1) as f64));
    Ok(MultiValue::from_vec(values))
}

/// Sign-extends an integer of fewer than eight bytes. For nine or more bytes, the result matches Redis, which uses the
/// wrong bit as the sign.
fn sign(bits: u64, size: usize) -> i64 {
    let sign_and_above = u64::MAX.wrapping_shl((size as u32 * 8).wrapping_sub(1));
    (if bits & sign_and_above == 0 { bits } else { bits | sign_and_above }) as i64
}

/// Returns the string length for a `c0` in `struct.unpack`. The length is the previously unpacked number, which is then
/// not returned to the script.
fn previous_size(lua: &Lua, previous: Option<Value>) -> Result<usize> {
    let number = match previous {
        Some(value @ (Value::Number(_) | Value::String(_))) => lua.coerce_number(value)?,
        _ => None,
    };
    let number = number.ok_or_else(|| Error::runtime("format 'c0' needs a previous size"))?;
    Ok(usize::try_from(truncate(number)).unwrap_or(usize::MAX))
}

fn size(arguments: &Arguments<'_>) -> Result<f64> {
    let text = arguments.string(1)?;
    let text = text.as_bytes();
    let mut format = Format::new(arguments, &text);
    let mut position = 0;
    while let Some(item) = format.next(position)? {
        match item.letter {
            b's' => return Err(arguments.invalid(1, "option 's' has no fixed size")),
            b'c' if item.size == 0 => return Err(arguments.invalid(1, "option 'c0' has no fixed size")),
            letter if !letter.is_ascii_alphanumeric() => format.set(letter)?,
            _ => {}
        }
        position += item.padding + item.size;
    }
    Ok(position as f64)
}

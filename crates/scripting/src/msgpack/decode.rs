//! Reads values from MessagePack.
//!
//! Incomplete tables are stored on an explicit stack, the innermost last. So no input can overflow the thread's stack.
//! A table grows as its values are read; its declared length reserves no memory.

use mlua::{Error, Lua, Result, Table, Value};

use crate::pack::arguments::STACK_MAX;

pub(super) struct Decoder<'a> {
    lua: &'a Lua,
    rest: &'a [u8],
    value_count: usize,
}

/// What a MessagePack format byte begins: a complete value, or an array or a map of this length.
enum Start {
    Value(Value),
    Array(u64),
    Map(u64),
}

/// A table that is not complete yet.
struct OpenTable {
    table: Table,
    destination: Destination,
    /// How many values are still to come. For a map, keys and values both count.
    left: u64,
}

/// Where the next value goes in its table: at an array index, as a map key, or under the key that was just read.
enum Destination {
    Index(u64),
    Key,
    Under(Value),
}

impl OpenTable {
    fn add(&mut self, value: Value) -> Result<()> {
        self.left -= 1;
        self.destination = match std::mem::replace(&mut self.destination, Destination::Key) {
            Destination::Index(index) => {
                self.table.raw_set(index, value)?;
                Destination::Index(index + 1)
            }
            Destination::Key => Destination::Under(value),
            Destination::Under(key) => {
                self.table.raw_set(key, value)?;
                Destination::Key
            }
        };
        Ok(())
    }
}

impl<'a> Decoder<'a> {
    pub(super) fn new(lua: &'a Lua, rest: &'a [u8]) -> Self {
        Self { lua, rest, value_count: 0 }
    }

    /// How many values were read so far, nested ones included.
    pub(super) fn value_count(&self) -> usize {
        self.value_count
    }

    pub(super) fn is_at_end(&self) -> bool {
        self.rest.is_empty()
    }

    /// How many bytes were not read yet.
    pub(super) fn left(&self) -> usize {
        self.rest.len()
    }

    /// Reads one value, including its nested values. `results` is the number of values that the Lua call has already
    /// collected.
    pub(super) fn read_value(&mut self, results: usize) -> Result<Value> {
        let mut open: Vec<OpenTable> = Vec::new();
        loop {
            // Emulate Redis's limit: there the argument, the results and two values for each open table share one Lua
            // stack.
            if 1 + results + 2 * open.len() >= STACK_MAX {
                let advice = "too many return values at once; use unpack_one or unpack_limit instead.";
                return Err(Error::RuntimeError(format!("stack overflow ({advice})")));
            }
            self.value_count += 1;
            let (destination, left) = match self.read_start()? {
                Start::Value(value) => {
                    if let Some(value) = complete(&mut open, value)? {
                        return Ok(value);
                    }
                    continue;
                }
                Start::Array(count) => (Destination::Index(1), count),
                Start::Map(count) => (Destination::Key, 2 * count),
            };
            let table = self.lua.create_table()?;
            if left > 0 {
                open.push(OpenTable { table, destination, left });
            } else if let Some(value) = complete(&mut open, Value::Table(table))? {
                return Ok(value);
            }
        }
    }

    fn read_start(&mut self) -> Result<Start> {
        let mark = self.take(1)?[0];
        Ok(Start::Value(match mark {
            0x00..=0x7f => Value::Integer(i64::from(mark)),
            0x80..=0x8f => return Ok(Start::Map(u64::from(mark & 0x0f))),
            0x90..=0x9f => return Ok(Start::Array(u64::from(mark & 0x0f))),
            0xa0..=0xbf => self.read_string(u64::from(mark & 0x1f))?,
            0xc0 => Value::Nil,
            0xc2 => Value::Boolean(false),
            0xc3 => Value::Boolean(true),
            0xca => Value::Number(f64::from(f32::from_bits(self.read_unsigned(4)? as u32))),
            0xcb => Value::Number(f64::from_bits(self.read_unsigned(8)?)),
            // A number >= 2^63 becomes negative, as in Redis.
            0xcc..=0xcf => Value::Number(self.read_unsigned(1 << (mark - 0xcc))? as i64 as f64),
            0xd0 => Value::Integer(i64::from(self.read_unsigned(1)? as i8)),
            0xd1 => Value::Integer(i64::from(self.read_unsigned(2)? as i16)),
            0xd2 => Value::Integer(i64::from(self.read_unsigned(4)? as i32)),
            0xd3 => Value::Number(self.read_unsigned(8)? as i64 as f64),
            0xd9..=0xdb => {
                let length = self.read_unsigned(1 << (mark - 0xd9))?;
                self.read_string(length)?
            }
            0xdc | 0xdd => return Ok(Start::Array(self.read_unsigned(2 << (mark - 0xdc))?)),
            0xde | 0xdf => return Ok(Start::Map(self.read_unsigned(2 << (mark - 0xde))?)),
            0xe0..=0xff => Value::Integer(i64::from(mark as i8)),
            0xc1 | 0xc4..=0xc9 | 0xd4..=0xd8 => return Err(Error::runtime("Bad data format in input.")),
        }))
    }

    fn read_string(&mut self, length: u64) -> Result<Value> {
        let bytes = self.take(length)?;
        self.lua.create_string(bytes).map(Value::String)
    }

    fn read_unsigned(&mut self, size: u64) -> Result<u64> {
        Ok(self.take(size)?.iter().fold(0, |number, byte| (number << 8) | u64::from(*byte)))
    }

    fn take(&mut self, length: u64) -> Result<&'a [u8]> {
        let taken = usize::try_from(length).ok().and_then(|length| self.rest.split_at_checked(length));
        let (bytes, rest) = taken.ok_or_else(|| Error::runtime("Missing bytes in input."))?;
        self.rest = rest;
        Ok(bytes)
    }
}

/// Puts a value into the innermost open table. Each table that becomes complete is put into its parent. Returns the
/// outermost value once it is complete.
fn complete(open: &mut Vec<OpenTable>, mut value: Value) -> Result<Option<Value>> {
    while let Some(mut innermost) = open.pop() {
        innermost.add(value)?;
        if innermost.left > 0 {
            open.push(innermost);
            return Ok(None);
        }
        value = Value::Table(innermost.table);
    }
    Ok(Some(value))
}

//! Writes values as JSON.
//!
//! Incomplete tables are stored on an explicit stack, the innermost last. So no table can overflow the thread's stack.
//! A table that contains itself fails when the stack reaches the allowed depth.

use mlua::{Error, Function, Result, Table, Value};

use super::options::{InvalidNumbers, Options};
use crate::encoder_checks::EncoderChecks;
use crate::pack::arguments::{STACK_MAX, check_length, type_name, write_number};

/// The maximum nesting depth, even if `encode_max_depth` allows more. Redis has about the same limit.
const DEPTH_MAX: usize = STACK_MAX - 3;

/// A table with a larger index is encoded as an object.
const INDEX_MAX: i64 = i32::MAX as i64;

struct Encoder<'a> {
    options: Options,
    /// Lua's own `next`, which returns the entry after a key.
    next: &'a Function,
    checks: EncoderChecks,
    text: Vec<u8>,
    open: Vec<OpenTable>,
    value_count: usize,
}

/// A table that is not completely written yet.
struct OpenTable {
    table: Table,
    last_written: LastWritten,
}

/// The array element, or the key of the object member, that was written last.
enum LastWritten {
    Element { index: i32, length: i32 },
    Entry(Value),
}

/// Returns the text, and how many values it has.
pub(super) fn encode(
    value: &Value,
    options: Options,
    next: &Function,
    checks: EncoderChecks,
) -> Result<(Vec<u8>, usize)> {
    let mut encoder = Encoder { options, next, checks, text: Vec::new(), open: Vec::new(), value_count: 0 };
    encoder.write_value(value)?;
    while let Some(open) = encoder.open.pop() {
        encoder.write_next(open)?;
        check_length(encoder.text.len())?;
        encoder.checks.check_progress(encoder.text.len())?;
    }
    Ok((encoder.text, encoder.value_count))
}

impl Encoder<'_> {
    /// Writes a value. For a table it writes only the opening bracket; `write_next` writes the rest.
    fn write_value(&mut self, value: &Value) -> Result<()> {
        self.value_count += 1;
        match value {
            Value::Nil => self.text.extend_from_slice(b"null"),
            Value::Boolean(true) => self.text.extend_from_slice(b"true"),
            Value::Boolean(false) => self.text.extend_from_slice(b"false"),
            Value::Integer(number) => self.write_number(*number as f64)?,
            Value::Number(number) => self.write_number(*number)?,
            Value::String(text) => self.write_string(&text.as_bytes())?,
            Value::Table(table) => self.open_table(table)?,
            _ if value.is_null() => self.text.extend_from_slice(b"null"),
            _ => return Err(refuse(type_name(value), "type not supported")),
        }
        Ok(())
    }

    fn open_table(&mut self, table: &Table) -> Result<()> {
        let depth = self.open.len() + 1;
        if depth > DEPTH_MAX.min(self.options.encode_depth_max as usize) {
            return Err(Error::RuntimeError(format!("Cannot serialise, excessive nesting ({depth})")));
        }
        let last_written = match self.array_length(table)? {
            Some(length) => {
                self.text.push(b'[');
                LastWritten::Element { index: 0, length }
            }
            None => {
                self.checks.check_order(table)?;
                self.text.push(b'{');
                LastWritten::Entry(Value::Nil)
            }
        };
        self.open.push(OpenTable { table: table.clone(), last_written });
        Ok(())
    }

    /// The length of the array that a table becomes; `None` for an object.
    ///
    /// Refuses invalid keys before any part of the table is written. Replicas iterate in different orders over keys
    /// that are tables, so otherwise they could report different errors.
    fn array_length(&self, table: &Table) -> Result<Option<i32>> {
        let (mut length, mut count, mut is_array, mut wrong_key) = (0, 0i64, true, None);
        table.for_each(|key: Value, _: bool| {
            match key {
                Value::Integer(index @ 1..=INDEX_MAX) => length = length.max(index as i32),
                Value::Integer(_) | Value::Number(_) | Value::String(_) => is_array = false,
                _ => wrong_key = wrong_key.max(Some(type_name(&key))),
            }
            count += 1;
            Ok(())
        })?;
        if let Some(type_name) = wrong_key {
            return Err(refuse(type_name, "table key must be a number or string"));
        }
        let Options { sparse_to_object, sparse_ratio, sparse_safe, .. } = self.options;
        let is_sparse = sparse_ratio > 0 && i64::from(length) > count * i64::from(sparse_ratio) && length > sparse_safe;
        if is_array && is_sparse && !sparse_to_object {
            return Err(refuse("table", "excessively sparse array"));
        }
        Ok((is_array && length > 0 && !is_sparse).then_some(length))
    }

    /// Writes the next value of the innermost open table, or its closing bracket.
    fn write_next(&mut self, mut open: OpenTable) -> Result<()> {
        let value = match &mut open.last_written {
            LastWritten::Element { index, length } if index == length => {
                self.text.push(b']');
                return Ok(());
            }
            LastWritten::Element { index, .. } => {
                self.write_comma(*index > 0);
                *index += 1;
                open.table.raw_get(*index)?
            }
            LastWritten::Entry(last) => {
                let (key, value): (Value, Value) = self.next.call((&open.table, &*last))?;
                if key.is_nil() {
                    self.text.push(b'}');
                    return Ok(());
                }
                self.write_comma(!last.is_nil());
                self.write_key(&key)?;
                *last = key;
                value
            }
        };
        self.open.push(open);
        self.write_value(&value)
    }

    fn write_comma(&mut self, is_needed: bool) {
        if is_needed {
            self.text.push(b',');
        }
    }

    /// Writes a key, which is a string or a number.
    fn write_key(&mut self, key: &Value) -> Result<()> {
        if let Value::String(text) = key {
            self.write_string(&text.as_bytes())?;
        } else {
            self.text.push(b'"');
            self.write_value(key)?;
            self.text.push(b'"');
        }
        self.text.push(b':');
        Ok(())
    }

    fn write_number(&mut self, number: f64) -> Result<()> {
        match self.options.encode_invalid_numbers {
            _ if number.is_finite() => write_number(&mut self.text, number, self.options.digits as usize),
            InvalidNumbers::Refuse => return Err(refuse("number", "must not be NaN or Inf")),
            InvalidNumbers::WriteNull => self.text.extend_from_slice(b"null"),
            InvalidNumbers::Write if number.is_nan() => self.text.extend_from_slice(b"nan"),
            InvalidNumbers::Write => write_number(&mut self.text, number, self.options.digits as usize),
        }
        Ok(())
    }

    fn write_string(&mut self, string: &[u8]) -> Result<()> {
        check_length(self.text.len() + string.len())?;
        self.text.push(b'"');
        for &byte in string {
            match byte {
                b'"' | b'\\' | b'/' => self.text.extend_from_slice(&[b'\\', byte]),
                b'\x08' => self.text.extend_from_slice(b"\\b"),
                b'\t' => self.text.extend_from_slice(b"\\t"),
                b'\n' => self.text.extend_from_slice(b"\\n"),
                b'\x0c' => self.text.extend_from_slice(b"\\f"),
                b'\r' => self.text.extend_from_slice(b"\\r"),
                0..0x20 | 0x7f => {
                    self.checks.check_size(self.text.len())?;
                    self.text.extend_from_slice(format!("\\u{byte:04x}").as_bytes());
                }
                _ => self.text.push(byte),
            }
        }
        self.text.push(b'"');
        Ok(())
    }
}

fn refuse(type_name: &str, reason: &str) -> Error {
    Error::RuntimeError(format!("Cannot serialise {type_name}: {reason}"))
}

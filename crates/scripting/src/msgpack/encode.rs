//! Writes values as MessagePack.

use mlua::{Error, Result, Table, Value};

use crate::encoder_checks::EncoderChecks;
use crate::pack::arguments::{check_length, double_bits, single_bits, truncate};

/// A table that is nested this deep becomes nil. That also stops tables that contain themselves.
const NESTING_MAX: usize = 16;

/// Returns how many values it has written, nested ones included.
pub(super) fn write_value(
    packed: &mut Vec<u8>,
    value: &Value,
    nesting: usize,
    checks: &EncoderChecks,
) -> Result<usize> {
    check_length(packed.len())?;
    checks.check_progress(packed.len())?;
    let mut nested_count = 0;
    match value {
        Value::Boolean(value) => packed.push(if *value { 0xc3 } else { 0xc2 }),
        Value::Integer(number) => write_number(packed, *number as f64),
        Value::Number(number) => write_number(packed, *number),
        Value::String(text) => write_string(packed, &text.as_bytes())?,
        Value::Table(table) if nesting < NESTING_MAX => nested_count = write_table(packed, table, nesting, checks)?,
        _ => packed.push(0xc0),
    }
    Ok(1 + nested_count)
}

fn write_number(packed: &mut Vec<u8>, number: f64) {
    let integer = truncate(number);
    if integer as f64 == number {
        write_integer(packed, integer);
    } else if f64::from(number as f32) == number {
        packed.push(0xca);
        packed.extend_from_slice(&single_bits(number).to_be_bytes());
    } else {
        packed.push(0xcb);
        packed.extend_from_slice(&double_bits(number).to_be_bytes());
    }
}

fn write_integer(packed: &mut Vec<u8>, number: i64) {
    let (mark, size) = match number {
        -32..=0x7f => return packed.push(number as u8),
        0x80..=0xff => (0xcc, 1),
        0x100..=0xffff => (0xcd, 2),
        0x1_0000..=0xffff_ffff => (0xce, 4),
        0x1_0000_0000.. => (0xcf, 8),
        -0x80..=-33 => (0xd0, 1),
        -0x8000..=-0x81 => (0xd1, 2),
        -0x8000_0000..=-0x8001 => (0xd2, 4),
        _ => (0xd3, 8),
    };
    packed.push(mark);
    packed.extend_from_slice(&number.to_be_bytes()[8 - size..]);
}

fn write_string(packed: &mut Vec<u8>, text: &[u8]) -> Result<()> {
    check_length(packed.len() + text.len())?;
    let length = (text.len() as u32).to_be_bytes();
    match text.len() {
        0..=31 => packed.push(0xa0 | length[3]),
        32..=0xff => packed.extend_from_slice(&[0xd9, length[3]]),
        0x100..=0xffff => packed.extend_from_slice(&[0xda, length[2], length[3]]),
        _ => {
            packed.push(0xdb);
            packed.extend_from_slice(&length);
        }
    }
    packed.extend_from_slice(text);
    Ok(())
}

fn write_table(packed: &mut Vec<u8>, table: &Table, nesting: usize, checks: &EncoderChecks) -> Result<usize> {
    let (count, is_array) = measure(table, checks)?;
    let mut value_count = 0;
    if is_array {
        write_count(packed, 0x90, 0xdc, count);
        for index in 1..=count {
            value_count += write_value(packed, &table.raw_get(index)?, nesting + 1, checks)?;
        }
        return Ok(value_count);
    }
    checks.check_order(table)?;
    write_count(packed, 0x80, 0xde, count);
    table.for_each(|key: Value, value: Value| {
        value_count += write_value(packed, &key, nesting + 1, checks)?;
        value_count += write_value(packed, &value, nesting + 1, checks)?;
        Ok(())
    })?;
    Ok(value_count)
}

/// Counts the entries of a table. Also returns whether the table is an array, which means that its keys are exactly the
/// integers from 1 to that count.
///
/// A key that is a table or a function is refused unless it is the only key, because replicas do not agree on the order
/// of such keys. Dialect V3 allows it.
fn measure(table: &Table, checks: &EncoderChecks) -> Result<(u32, bool)> {
    let (mut count, mut largest, mut only_indexes, mut is_ordered) = (0u32, 0, true, true);
    table.for_each(|key: Value, _: bool| {
        count += 1;
        match key {
            Value::Integer(index @ 1..) => largest = largest.max(index),
            Value::Integer(_) | Value::Number(_) | Value::String(_) | Value::Boolean(_) => only_indexes = false,
            _ => {
                only_indexes = false;
                is_ordered &= key.is_null();
            }
        }
        Ok(())
    })?;
    if !is_ordered && count > 1 && !checks.allows_any_order() {
        return Err(Error::runtime("a table with a table or a function as a key, and with other keys, has no order"));
    }
    Ok((count, only_indexes && largest == i64::from(count)))
}

/// Writes the header of an array or a map. `short` is the format byte that holds a count below 16. `long` is the format
/// byte for a 16-bit count, and `long + 1` is the one for a 32-bit count.
fn write_count(packed: &mut Vec<u8>, short: u8, long: u8, count: u32) {
    let bytes = count.to_be_bytes();
    match count {
        0..=15 => packed.push(short | bytes[3]),
        16..=0xffff => packed.extend_from_slice(&[long, bytes[2], bytes[3]]),
        _ => {
            packed.push(long + 1);
            packed.extend_from_slice(&bytes);
        }
    }
}

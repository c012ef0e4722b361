//! The packed form of a value: one block of bytes. It exists only in memory, so no format depends on it.
//!
//! ```text
//! 0x00..=0x7f | bytes       a string of that length        0xc6 | u64               an integer above i64::MAX
//! 0x80..=0xbf               the integers 0 to 63           0xc7 | f32   0xc8 | f64  a float; f32 if that is exact
//! 0xc0  0xc1  0xc2          null, false, true              0xc9 | u32 | bytes       a longer string
//! 0xc3 | i16   0xc4 | i32   0xc5 | i64                     0xca, 0xcb | u16 | run   an array, an object
//! ```
//!
//! A *run* is a sequence of items. An array's item is a value, and an object's item is a string and a value.

use super::{Items, Kind, Number, Value};

/// The longest packed container, with its head. Runs are merged up to the same length.
pub(crate) const BYTES_MAX: usize = 1024;
pub(crate) const CONTAINER_HEAD_BYTES: usize = 3;

const SMALL: u8 = 0x80;
const NULL: u8 = 0xc0;
const FALSE: u8 = 0xc1;
const TRUE: u8 = 0xc2;
const I16: u8 = 0xc3;
const I32: u8 = 0xc4;
const I64: u8 = 0xc5;
const U64: u8 = 0xc6;
const F32: u8 = 0xc7;
const F64: u8 = 0xc8;
const LONG_STRING: u8 = 0xc9;
const ARRAY: u8 = 0xca;
const OBJECT: u8 = 0xcb;

/// Appends a value, which must not be a large container.
pub(crate) fn write(out: &mut Vec<u8>, value: Value<'_>) {
    encode(value, |head, rest| {
        out.push(head);
        rest.iter().for_each(|part| out.extend_from_slice(part));
    });
}

/// The packed length of a scalar.
pub(super) fn scalar_bytes(value: Value<'_>) -> usize {
    encode(value, |_, rest| 1 + rest.iter().map(|part| part.len()).sum::<usize>())
}

/// Passes the tag of a value, and the bytes that follow the tag, to `take`.
#[inline]
fn encode<T>(value: Value<'_>, take: impl FnOnce(u8, &[&[u8]]) -> T) -> T {
    match value {
        Value::Null => take(NULL, &[]),
        Value::Bool(value) => take(if value { TRUE } else { FALSE }, &[]),
        Value::Number(Number::Integer(number)) => {
            match (u8::try_from(number), i16::try_from(number), i32::try_from(number)) {
                (Ok(small @ ..64), ..) => take(SMALL + small, &[]),
                (_, Ok(number), _) => take(I16, &[&number.to_le_bytes()]),
                (.., Ok(number)) => take(I32, &[&number.to_le_bytes()]),
                _ => take(I64, &[&number.to_le_bytes()]),
            }
        }
        Value::Number(Number::Unsigned(number)) => take(U64, &[&number.to_le_bytes()]),
        Value::Number(Number::Float(number)) => match crate::precision::to_f32(number) {
            narrow if f64::from(narrow) == number => take(F32, &[&narrow.to_le_bytes()]),
            _ => take(F64, &[&number.to_le_bytes()]),
        },
        Value::String(text) => match u8::try_from(text.len()) {
            Ok(length @ ..SMALL) => take(length, &[text]),
            _ => take(LONG_STRING, &[&u32::try_from(text.len()).expect("arguments are shorter").to_le_bytes(), text]),
        },
        Value::Array(items) | Value::Object(items) => {
            let Items::Packed(kind, run) = items else { unreachable!("a large container is not packed") };
            let [tag, length @ ..] = container_head(kind, run.len());
            take(tag, &[&length, run])
        }
    }
}

pub(crate) fn container_head(kind: Kind, run_bytes: usize) -> [u8; CONTAINER_HEAD_BYTES] {
    let [low, high] = u16::try_from(run_bytes).expect("a packed container is short").to_le_bytes();
    [if kind == Kind::Array { ARRAY } else { OBJECT }, low, high]
}

fn after_tag<const N: usize>(bytes: &[u8]) -> [u8; N] {
    *bytes[1..].first_chunk().expect("the value is complete")
}

/// The length of the value at the start of `bytes`.
#[inline]
fn length(bytes: &[u8]) -> usize {
    match bytes[0] {
        short @ ..SMALL => 1 + usize::from(short),
        SMALL..=TRUE => 1,
        I16 => 3,
        I32 | F32 => 5,
        I64 | U64 | F64 => 9,
        LONG_STRING => 5 + u32::from_le_bytes(after_tag(bytes)) as usize,
        _ => CONTAINER_HEAD_BYTES + usize::from(u16::from_le_bytes(after_tag(bytes))),
    }
}

/// Splits the value at the start of `bytes` from the bytes after it.
#[inline]
pub(crate) fn read(bytes: &[u8]) -> (Value<'_>, &[u8]) {
    let (bytes, rest) = bytes.split_at(length(bytes));
    let integer = |number| Value::Number(Number::Integer(number));
    let value = match bytes[0] {
        ..SMALL => Value::String(&bytes[1..]),
        small @ SMALL..NULL => integer((small - SMALL).into()),
        NULL => Value::Null,
        FALSE => Value::Bool(false),
        TRUE => Value::Bool(true),
        I16 => integer(i16::from_le_bytes(after_tag(bytes)).into()),
        I32 => integer(i32::from_le_bytes(after_tag(bytes)).into()),
        I64 => integer(i64::from_le_bytes(after_tag(bytes))),
        U64 => Value::Number(Number::Unsigned(u64::from_le_bytes(after_tag(bytes)))),
        F32 => Value::Number(Number::Float(f32::from_le_bytes(after_tag(bytes)).into())),
        F64 => Value::Number(Number::Float(f64::from_le_bytes(after_tag(bytes)))),
        LONG_STRING => Value::String(&bytes[5..]),
        ARRAY => Value::Array(Items::Packed(Kind::Array, &bytes[CONTAINER_HEAD_BYTES..])),
        _ => Value::Object(Items::Packed(Kind::Object, &bytes[CONTAINER_HEAD_BYTES..])),
    };
    (value, rest)
}

/// Splits the key of the first item of a run from the bytes after it.
#[inline]
pub(crate) fn read_key(kind: Kind, run: &[u8]) -> (&[u8], &[u8]) {
    if kind == Kind::Array {
        return (&[], run);
    }
    let (key, rest) = run.split_at(length(run));
    (&key[if key[0] == LONG_STRING { 5 } else { 1 }..], rest)
}

fn skip_item(kind: Kind, run: &[u8]) -> &[u8] {
    let (_, value) = read_key(kind, run);
    &value[length(value)..]
}

/// Where the item at `position` begins; the end of the run if there are fewer items.
pub(super) fn offset_of(kind: Kind, run: &[u8], position: usize) -> usize {
    let mut rest = run;
    for _ in 0..position {
        if rest.is_empty() {
            break;
        }
        rest = skip_item(kind, rest);
    }
    run.len() - rest.len()
}

pub(super) fn count(kind: Kind, mut run: &[u8]) -> usize {
    let mut count = 0;
    while !run.is_empty() {
        (run, count) = (skip_item(kind, run), count + 1);
    }
    count
}

/// The position and the value of a member in the run of an object.
pub(super) fn find<'a>(mut run: &'a [u8], key: &[u8]) -> Option<(usize, Value<'a>)> {
    let mut position = 0;
    while !run.is_empty() {
        let (found, value) = read_key(Kind::Object, run);
        if found == key {
            return Some((position, read(value).0));
        }
        (run, position) = (&value[length(value)..], position + 1);
    }
    None
}

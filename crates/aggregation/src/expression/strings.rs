//! The functions on strings. They work on bytes, and take linear time.

use module_api::{Error, Outcome};

use crate::{Value, format_number};

/// The most pieces that `split` returns. Redis drops further pieces; here they are an error.
const PIECES_MAX: usize = 1024;
/// How many bytes of a string an error message quotes.
const QUOTED_BYTES_MAX: usize = 128;

/// The start of a string, for an error message. Empty for other values.
pub(super) fn excerpt(value: &Value) -> String {
    let Value::Text(text) = value else { return String::new() };
    String::from_utf8_lossy(&text[..text.len().min(QUOTED_BYTES_MAX)]).into_owned()
}

/// The argument at `at`, which must be a string.
pub(super) fn text_argument<'a>(function: &str, arguments: &'a [Value], at: usize) -> Outcome<&'a [u8]> {
    match &arguments[at] {
        Value::Text(text) => Ok(text),
        other => Err(type_error(function, other, at, "VALIDATE_ARG__STRING(v, 0)")),
    }
}

/// Redis's message names the check that failed, and the type by its internal number.
fn type_error(function: &str, value: &Value, at: usize, check: &str) -> Error {
    let code = match value {
        Value::Number(_) | Value::BigInteger(_) => 1,
        Value::Text(_) => 2,
        Value::Null => 3,
        Value::List(_) => 5,
    };
    Error::new(format!("Invalid type ({code}) for argument {at} in function '{function}'. {check} was false."))
}

pub(super) fn upper(arguments: &[Value]) -> Outcome<Value> {
    Ok(if let Value::Text(text) = &arguments[0] { Value::text(text.to_ascii_uppercase()) } else { Value::Null })
}

pub(super) fn lower(arguments: &[Value]) -> Outcome<Value> {
    Ok(if let Value::Text(text) = &arguments[0] { Value::text(text.to_ascii_lowercase()) } else { Value::Null })
}

pub(super) fn length(arguments: &[Value]) -> Outcome<Value> {
    Ok(Value::Number(text_argument("strlen", arguments, 0)?.len() as f64))
}

pub(super) fn starts_with(arguments: &[Value]) -> Outcome<Value> {
    let text = |at| text_argument("startswith", arguments, at);
    Ok(Value::boolean(text(0)?.starts_with(text(1)?)))
}

/// The number of occurrences, which may overlap.
pub(super) fn contains(arguments: &[Value]) -> Outcome<Value> {
    let text = |at| text_argument("contains", arguments, at);
    Ok(Value::Number(occurrences(text(0)?, text(1)?) as f64))
}

/// Searches with the algorithm of Knuth, Morris and Pratt.
fn occurrences(text: &[u8], pattern: &[u8]) -> usize {
    if pattern.is_empty() {
        return text.len() + 1;
    }
    // For each prefix of the pattern, the length of the longest shorter prefix that is also its suffix.
    let mut borders = vec![0; pattern.len() + 1];
    let extend = |borders: &[usize], mut matched: usize, byte: u8| {
        while matched > 0 && pattern.get(matched) != Some(&byte) {
            matched = borders[matched];
        }
        matched + usize::from(pattern[matched] == byte)
    };
    for at in 1..pattern.len() {
        borders[at + 1] = extend(&borders, borders[at], pattern[at]);
    }
    let (mut matched, mut count) = (0, 0);
    for byte in text {
        matched = extend(&borders, matched, *byte);
        count += usize::from(matched == pattern.len());
    }
    count
}

/// A negative offset counts from the end. A negative length leaves out so many bytes at the end. As in Redis, an
/// offset before the start gives the empty string.
pub(super) fn substring(arguments: &[Value]) -> Outcome<Value> {
    let integer = |at: usize| match &arguments[at] {
        Value::Number(number) => Ok(*number as i64),
        Value::BigInteger(integer) => Ok(**integer as f64 as i64),
        other => Err(type_error("substr", other, at, "VALIDATE_ARG__TYPE(v, RSValueType_Number)")),
    };
    let (offset, length) = (integer(1)?, integer(2)?);
    let Value::Text(text) = &arguments[0] else { return Err("Invalid type for substr. Expected string".into()) };
    let from_end = |count: i64, size: usize| if count < 0 { size as i64 + count } else { count };
    let start = usize::try_from(from_end(offset, text.len()));
    let rest = start.ok().and_then(|start| text.get(start..)).unwrap_or_default();
    // Redis documents -1 as the whole rest, although it drops the last byte.
    let length = if length == -1 { i64::MAX } else { length };
    Ok(Value::text(&rest[..from_end(length, rest.len()).clamp(0, rest.len() as i64) as usize]))
}

/// Replaces each `%s` with the next argument, and `%%` with `%`.
pub(super) fn format(arguments: &[Value]) -> Outcome<Value> {
    let mut template = text_argument("format", arguments, 0)?.iter();
    let (mut values, mut out) = (arguments[1..].iter(), Vec::new());
    while let Some(byte) = template.next() {
        if *byte != b'%' {
            out.push(*byte);
            continue;
        }
        let specifier = *template.next().ok_or("Bad format string!")?;
        if specifier == b'%' {
            out.push(b'%');
            continue;
        }
        match values.next().ok_or("Not enough arguments for format")? {
            _ if specifier != b's' => return Err("Unknown format specifier passed".into()),
            Value::Null => out.extend_from_slice(b"(null)"),
            Value::Number(number) => out.extend_from_slice(format_number(*number).as_bytes()),
            Value::BigInteger(integer) => out.extend_from_slice(integer.to_string().as_bytes()),
            Value::Text(text) => out.extend_from_slice(text),
            Value::List(_) => {}
        }
    }
    Ok(Value::text(out))
}

/// Splits at any byte of the second argument, strips any byte of the third, and drops empty pieces.
pub(super) fn split(arguments: &[Value]) -> Outcome<Value> {
    let byte_set = |at: usize, default: &'static [u8]| -> Outcome<[bool; 256]> {
        let bytes = if at < arguments.len() { text_argument("split", arguments, at)? } else { default };
        let mut set = [false; 256];
        bytes.iter().for_each(|byte| set[usize::from(*byte)] = true);
        Ok(set)
    };
    let (text, separators, stripped) = (text_argument("split", arguments, 0)?, byte_set(1, b",")?, byte_set(2, b" ")?);
    let is_kept = |byte: &u8| !stripped[usize::from(*byte)];
    let pieces: Vec<_> = text
        .split(|byte| separators[usize::from(*byte)])
        .filter_map(|piece| {
            Some(Value::text(&piece[piece.iter().position(is_kept)?..=piece.iter().rposition(is_kept)?]))
        })
        .take(PIECES_MAX + 1)
        .collect();
    if pieces.len() > PIECES_MAX {
        return Err(Error::new(format!("split: the string has more than {PIECES_MAX} pieces")));
    }
    Ok(Value::List(pieces.into()))
}

pub(super) fn to_text(arguments: &[Value]) -> Outcome<Value> {
    Ok(match &arguments[0] {
        Value::Number(number) => Value::text(format_number(*number)),
        Value::BigInteger(integer) => Value::text(integer.to_string()),
        text @ Value::Text(_) => text.clone(),
        Value::Null | Value::List(_) => Value::text(""),
    })
}

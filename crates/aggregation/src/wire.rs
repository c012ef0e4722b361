//! The primitives with which a shard encodes its part. Each `take_` function returns `None` for damaged input.
//!
//! ```text
//! count    a varint
//! double   8 bytes, little-endian
//! bytes    count, then the bytes
//! ```

use module_api::Outcome;
use numbers::varint;

pub(crate) fn put_count(out: &mut Vec<u8>, count: usize) {
    varint::encode(count as u64, |byte| out.push(byte));
}

pub(crate) fn take_count(input: &mut &[u8]) -> Option<usize> {
    varint::take(input)?.try_into().ok()
}

pub(crate) fn put_double(out: &mut Vec<u8>, number: f64) {
    // The bits of a computed NaN depend on the processor.
    out.extend((if number.is_nan() { f64::NAN } else { number }).to_le_bytes());
}

pub(crate) fn take_double(input: &mut &[u8]) -> Option<f64> {
    Some(f64::from_le_bytes(input.split_off(..8)?.try_into().ok()?))
}

pub(crate) fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_count(out, bytes.len());
    out.extend_from_slice(bytes);
}

pub(crate) fn take_bytes<'a>(input: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = take_count(input)?;
    input.split_off(..length)
}

/// Takes a count and that many items. The count is not trusted, so nothing is allocated in advance.
pub(crate) fn take_list<'a, T>(
    input: &mut &'a [u8],
    mut take: impl FnMut(&mut &'a [u8]) -> Option<T>,
) -> Option<Vec<T>> {
    let count = take_count(input).filter(|count| *count <= input.len())?;
    (0..count).map(|_| take(input)).collect()
}

/// Turns the `None` of a `take_` function into an error.
pub(crate) fn intact<T>(taken: Option<T>) -> Outcome<T> {
    taken.ok_or_else(|| "A shard sent a damaged part of the aggregation".into())
}

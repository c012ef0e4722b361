//! Writes a value to a snapshot. A long value can be interrupted and continued in the next chunk.

use keyspace::{
    BigString, Collection, CollectionValue as _, FrozenKey, HashValue, ListValue, SetEncoding, SetValue,
    SortedSetValue, StreamValue, StringRef, format_double, parse_integer,
};

use crate::number::write_length;
use crate::string::{WriteString, write_string};
use crate::value_type::{
    HASH, HASH_EXPIRING, HASH_EXPIRING_FROM, HASH_PACKED, LIST_PIECES, NO_EXPIRY, PIECE_PACKED, PIECE_PLAIN, SET,
    SET_INTEGERS, SET_PACKED, SORTED_SET, SORTED_SET_PACKED, STREAM_WHOLE, STRING,
};
use crate::{integers, listpack, module, stream};

/// A packed collection whose listpack or intset would be longer than this is written element by element. Its [`Shape`]
/// still records the packed encoding.
const LISTPACK_BYTES_MAX: usize = 1 << 20;
/// A list element with at least this many bytes is written as a plain quicklist node of its own.
const PLAIN_ELEMENT_BYTES_MIN: usize = 8 << 10;
/// Redis refuses a whole file in which a field expires after this time, in the year 10889.
const REDIS_LOADED_EXPIRY_MS_MAX: u64 = (1 << 48) - 1;

/// How the TTLs of hash fields are written. Redis and Valkey have different types for them, and neither loads the other's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FieldTtls {
    /// As Valkey 9 and later do.
    Valkey,
    /// As Redis 7.4 and later do.
    Redis,
    /// The TTLs are dropped: every server loads the hash, and its fields never expire there.
    Dropped,
}

/// What a snapshot stores about a value in addition to its RDB bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Shape {
    /// Whether the value is a string whose encoding is `raw` although it is short.
    pub(crate) raw: bool,
    /// Whether the value has the `listpack` encoding.
    pub(crate) packed: bool,
    /// Whether the value has the `intset` encoding.
    pub(crate) integers: bool,
}

impl Shape {
    pub(crate) fn of(key: &FrozenKey<'_>) -> Self {
        Self {
            raw: matches!(key.string(), Some(StringRef::Inline(_, true))),
            packed: match key.collection() {
                Some(Collection::List(list)) => list.is_packed(),
                Some(Collection::Set(set)) => set.set_encoding() == SetEncoding::Packed,
                Some(Collection::SortedSet(set)) => set.is_packed(),
                Some(Collection::Hash(hash)) => hash.is_packed(),
                Some(Collection::String(_) | Collection::Stream(_) | Collection::Module(_)) | None => false,
            },
            integers: match key.collection() {
                Some(Collection::Set(set)) => set.set_encoding() == SetEncoding::Integers,
                _ => false,
            },
        }
    }
}

/// The output buffer for a value, with its size limit and its options.
pub(crate) struct ValueOutput<'a> {
    pub(crate) out: &'a mut Vec<u8>,
    /// Writing pauses after the first element that brings `out` to this length.
    pub(crate) bytes_max: usize,
    /// The function that writes strings, with or without compression.
    pub(crate) string: WriteString,
    pub(crate) field_ttls: FieldTtls,
}

impl ValueOutput<'_> {
    /// Writes `elements`, the first of which has the index `from` in its value. Returns the index at which to continue,
    /// or `None` if all were written.
    pub(crate) fn elements<T>(
        &mut self,
        from: usize,
        elements: impl Iterator<Item = T>,
        mut write: impl FnMut(&mut Vec<u8>, T),
    ) -> Option<usize> {
        let mut elements = elements.enumerate().peekable();
        while let Some((at, element)) = elements.next() {
            write(self.out, element);
            if self.out.len() >= self.bytes_max && elements.peek().is_some() {
                return Some(from + at + 1);
            }
        }
        None
    }

    /// Writes the type and the element count, unless the value is being continued (`from` > 0).
    pub(crate) fn head(&mut self, from: usize, value_type: u8, count: usize) {
        if from == 0 {
            self.out.push(value_type);
            write_length(self.out, count as u64);
        }
    }

    fn whole(&mut self, value_type: u8, bytes: &[u8]) {
        self.out.push(value_type);
        write_length(self.out, bytes.len() as u64);
        self.out.extend_from_slice(bytes);
    }
}

/// Writes the type and the value of a key, starting at element `from`. Pass 0 at first, then the result of the previous
/// call. Returns `None` when everything was written.
pub(crate) fn write_value(key: &FrozenKey<'_>, from: usize, output: &mut ValueOutput<'_>) -> Option<usize> {
    if key.is_cold() && output.bytes_max < usize::MAX {
        return write_value(key, from, &mut ValueOutput { out: output.out, bytes_max: usize::MAX, ..*output });
    }
    match (key.string(), key.collection()) {
        (Some(StringRef::Inline(bytes, _)), _) => {
            output.out.push(STRING);
            write_string(output.out, bytes);
            None
        }
        (Some(StringRef::Big(big)), _) => write_big_string(big, from, output),
        (None, Some(Collection::String(big))) => write_big_string(big, from, output),
        (None, Some(Collection::List(list))) => write_list(list, from, output),
        (None, Some(Collection::Set(set))) => write_set(set, from, output),
        (None, Some(Collection::SortedSet(set))) => write_sorted_set(set, from, output),
        (None, Some(Collection::Hash(hash))) => write_hash(hash, from, output),
        (None, Some(Collection::Stream(stream))) => write_stream(stream, from, output),
        (None, Some(Collection::Module(value))) => {
            module::save(output.out, key.key, value, output.string);
            None
        }
        (None, None) => unreachable!("a value is a string or a collection"),
    }
}

fn write_big_string(big: &BigString, from: usize, output: &mut ValueOutput<'_>) -> Option<usize> {
    output.head(from, STRING, big.len());
    output.elements(from, big.pieces().skip(from), |out, piece| out.extend_from_slice(piece))
}

fn write_list(list: &ListValue, from: usize, output: &mut ValueOutput<'_>) -> Option<usize> {
    output.head(from, LIST_PIECES, list.chunks().count());
    let string = output.string;
    output.elements(from, list.chunks().skip(from), |out, elements| write_list_chunk(out, elements, string))
}

/// Writes the elements of one quicklist node.
pub(crate) fn write_list_chunk(out: &mut Vec<u8>, elements: impl Iterator<Item: AsRef<[u8]>>, string: WriteString) {
    let mut elements = elements.peekable();
    let plain = elements.next_if(|first| first.as_ref().len() >= PLAIN_ELEMENT_BYTES_MIN);
    if let Some(only) = plain.as_ref().filter(|_| elements.peek().is_none()) {
        write_length(out, PIECE_PLAIN);
        return string(out, only.as_ref());
    }
    let mut packed = listpack::Writer::new();
    plain.into_iter().chain(elements).for_each(|element| packed.push(element.as_ref()));
    write_length(out, PIECE_PACKED);
    string(out, &packed.finish());
}

fn write_set(set: &SetValue, from: usize, output: &mut ValueOutput<'_>) -> Option<usize> {
    let small = match set.set_encoding() {
        _ if from > 0 => None,
        SetEncoding::Integers => integers(set).map(|bytes| (SET_INTEGERS, bytes)),
        SetEncoding::Packed => packed(set.iter()).map(|bytes| (SET_PACKED, bytes)),
        SetEncoding::Many => None,
    };
    if let Some((value_type, bytes)) = small {
        output.whole(value_type, &bytes);
        return None;
    }
    output.head(from, SET, set.len());
    let string = output.string;
    if set.set_encoding() == SetEncoding::Many {
        output.elements(from, (from..set.len()).map(|position| set.at(position)), |out, member| string(out, &member))
    } else {
        output.elements(from, set.iter().skip(from), |out, member| string(out, &member))
    }
}

/// Encodes a set of integers as an intset; `None` if that would be too long.
pub(crate) fn integers(set: &SetValue) -> Option<Vec<u8>> {
    if set.len() * size_of::<i64>() > LISTPACK_BYTES_MAX {
        return None;
    }
    let numbers: Option<Vec<i64>> = set.iter().map(|member| parse_integer(&member)).collect();
    numbers.map(|numbers| integers::write(&numbers))
}

fn write_stream(stream: &StreamValue, from: usize, output: &mut ValueOutput<'_>) -> Option<usize> {
    output.head(from, STREAM_WHOLE, stream.chunk_count());
    output.elements(from, stream::pieces(stream, from), |out, piece| stream::write_piece(out, &piece))
}

fn write_hash(hash: &HashValue, from: usize, output: &mut ValueOutput<'_>) -> Option<usize> {
    if from == 0
        && hash.is_packed()
        && let Some(bytes) = packed(hash.fields().flat_map(|found| [found.field, found.value]))
    {
        output.whole(HASH_PACKED, &bytes);
        return None;
    }
    let first_ms = hash.next_expiry_ms();
    let ttls = if first_ms.is_some() { output.field_ttls } else { FieldTtls::Dropped };
    let first_ms = first_ms.unwrap_or(0).min(REDIS_LOADED_EXPIRY_MS_MAX);
    match ttls {
        FieldTtls::Valkey => output.head(from, HASH_EXPIRING, hash.len()),
        FieldTtls::Dropped => output.head(from, HASH, hash.len()),
        FieldTtls::Redis if from == 0 => {
            output.out.push(HASH_EXPIRING_FROM);
            write_expiry(output.out, Some(first_ms));
            write_length(output.out, hash.len() as u64);
        }
        FieldTtls::Redis => (),
    }
    let string = output.string;
    let write = |out: &mut Vec<u8>, found: keyspace::Timed<'_>| {
        if ttls == FieldTtls::Redis {
            write_length(
                out,
                found
                    .expires_at_ms
                    .map_or(0, |expires_at_ms| expires_at_ms.min(REDIS_LOADED_EXPIRY_MS_MAX) - first_ms + 1),
            );
        }
        string(out, found.field);
        string(out, found.value);
        if ttls == FieldTtls::Valkey {
            write_expiry(out, found.expires_at_ms);
        }
    };
    if hash.is_packed() {
        output.elements(from, hash.fields().skip(from), write)
    } else {
        output.elements(from, (from..hash.len()).map(|position| hash.field_at(position)), write)
    }
}

/// Writes the expiry time of a field.
pub(crate) fn write_expiry(out: &mut Vec<u8>, expires_at_ms: Option<u64>) {
    let expires_at_ms = expires_at_ms.map_or(Ok(NO_EXPIRY), i64::try_from).unwrap_or(i64::MAX);
    out.extend_from_slice(&expires_at_ms.to_le_bytes());
}

fn write_sorted_set(set: &SortedSetValue, from: usize, output: &mut ValueOutput<'_>) -> Option<usize> {
    if from == 0
        && let Some(bytes) = packed_scores(set)
    {
        output.whole(SORTED_SET_PACKED, &bytes);
        return None;
    }
    output.head(from, SORTED_SET, set.len());
    let string = output.string;
    let write = |out: &mut Vec<u8>, (member, score): (&[u8], f64)| {
        string(out, member);
        out.extend_from_slice(&score.to_le_bytes());
    };
    if set.is_packed() {
        output.elements(from, set.range(from..set.len()), write)
    } else {
        output.elements(from, (from..set.len()).map(|position| set.at(position)), write)
    }
}

/// Encodes a sorted set as a listpack; `None` if the sorted set is not packed, or the listpack would be too long.
pub(crate) fn packed_scores(set: &SortedSetValue) -> Option<Vec<u8>> {
    if !set.is_packed() {
        return None;
    }
    let pairs = set.range(0..set.len());
    packed(pairs.flat_map(|(member, score)| [member.to_vec(), format_double(score).into_bytes()]))
}

/// Encodes these elements as a listpack; `None` if that would be too long.
pub(crate) fn packed<T: AsRef<[u8]>>(elements: impl Iterator<Item = T>) -> Option<Vec<u8>> {
    let mut packed = listpack::Writer::new();
    for element in elements {
        if packed.len() + element.as_ref().len() > LISTPACK_BYTES_MAX {
            return None;
        }
        packed.push(element.as_ref());
    }
    Some(packed.finish())
}

//! Writes a whole value for DUMP and RDB files. It uses the formats of Redis 7.0, the oldest version that must be able
//! to read them.

use keyspace::{
    Collection, HashValue, ListValue, SetEncoding, SetValue, SortedSetValue, StreamValue, StringRef, Value,
};

use crate::number::write_length;
use crate::stream::{self, redis8};
use crate::string::WriteString;
use crate::value_type::{
    HASH, HASH_EXPIRING, HASH_PACKED, LIST_PIECES, SET, SET_INTEGERS, SORTED_SET, SORTED_SET_PACKED, STREAM_7,
    STREAM_8_8, STRING,
};
use crate::write::{FieldTtls, ValueOutput, integers, packed, packed_scores, write_expiry, write_list_chunk};

/// Writes the type and the value. The function `string` writes each string, with or without compression.
pub(crate) fn save_value(out: &mut Vec<u8>, value: &Value, string: WriteString) {
    match value {
        Value::String(bytes, _) => save_string(out, bytes, string),
        Value::Collection(Collection::String(big)) => save_string(out, &StringRef::Big(big).to_bytes(), string),
        Value::Collection(Collection::List(list)) => save_list(out, list, string),
        Value::Collection(Collection::Set(set)) => save_set(out, set, string),
        Value::Collection(Collection::SortedSet(set)) => save_sorted_set(out, set, string),
        Value::Collection(Collection::Stream(stream)) => save_whole_stream(out, stream, None, string),
        Value::Collection(Collection::Hash(hash)) => save_hash(out, hash, string),
        Value::Collection(Collection::Module(value)) => crate::module::save(out, b"", value, string),
    }
}

/// Like [`save_value`], but a stream gets the format of Redis 8.8 if the format of 7.0 would lose some of its state at
/// `now_ms`.
pub(crate) fn save_with_producers(out: &mut Vec<u8>, value: &Value, now_ms: u64, string: WriteString) {
    match value {
        Value::Collection(Collection::Stream(stream)) => save_whole_stream(out, stream, Some(now_ms), string),
        _ => save_value(out, value, string),
    }
}

fn save_whole_stream(out: &mut Vec<u8>, stream: &StreamValue, producers_ms: Option<u64>, string: WriteString) {
    let mut output = ValueOutput { out, bytes_max: usize::MAX, string, field_ttls: FieldTtls::Valkey };
    save_stream(stream, 0, producers_ms, &mut output);
}

/// Writes a stream for Redis, starting at the chunk `from`. Returns the chunk at which to continue. The stream gets the
/// format of Redis 8.8 if that of 7.0 would lose some of its state at the time `producers_ms`.
pub(crate) fn save_stream(
    stream: &StreamValue,
    from: usize,
    producers_ms: Option<u64>,
    output: &mut ValueOutput<'_>,
) -> Option<usize> {
    let redis8_ms = producers_ms.filter(|now_ms| redis8::needs_redis_8(stream, *now_ms));
    output.head(from, if redis8_ms.is_some() { STREAM_8_8 } else { STREAM_7 }, stream.chunk_count());
    let string = output.string;
    let next = output.elements(from, stream.chunks_at(from), |out, (first, listpack)| {
        string(out, &first.to_bytes());
        string(out, &listpack);
    });
    match redis8_ms {
        _ if next.is_some() => (),
        Some(now_ms) => redis8::save_behind_chunks(output.out, stream, now_ms),
        None => stream::save_behind_chunks(output.out, stream),
    }
    next
}

/// Removes the empty chunks of a stream, because Redis 8.8 refuses a file or a payload that has one.
pub fn without_empty_chunks(value: Value) -> Value {
    match &value {
        Value::Collection(Collection::Stream(stream)) => stream.without_empty_chunks().map_or(value, Value::of),
        _ => value,
    }
}

/// Writes a hash. One with expiring fields gets the format of Valkey, because Redis 7.0 has no field TTLs.
fn save_hash(out: &mut Vec<u8>, hash: &HashValue, string: WriteString) {
    let block =
        if hash.is_packed() { packed(hash.fields().flat_map(|found| [found.field, found.value])) } else { None };
    if let Some(block) = block {
        return save_block(out, HASH_PACKED, &block, string);
    }
    let has_expiries = hash.expiring_count() > 0;
    save_head(out, if has_expiries { HASH_EXPIRING } else { HASH }, hash.len());
    hash.fields().for_each(|found| {
        string(out, found.field);
        string(out, found.value);
        if has_expiries {
            write_expiry(out, found.expires_at_ms);
        }
    });
}

fn save_head(out: &mut Vec<u8>, value_type: u8, count: usize) {
    out.push(value_type);
    write_length(out, count as u64);
}

fn save_block(out: &mut Vec<u8>, value_type: u8, block: &[u8], string: WriteString) {
    out.push(value_type);
    string(out, block);
}

fn save_string(out: &mut Vec<u8>, bytes: &[u8], string: WriteString) {
    out.push(STRING);
    string(out, bytes);
}

fn save_list(out: &mut Vec<u8>, list: &ListValue, string: WriteString) {
    save_head(out, LIST_PIECES, list.chunks().count());
    list.chunks().for_each(|elements| write_list_chunk(out, elements, string));
}

fn save_set(out: &mut Vec<u8>, set: &SetValue, string: WriteString) {
    let block = if set.set_encoding() == SetEncoding::Integers { integers(set) } else { None };
    if let Some(block) = block {
        return save_block(out, SET_INTEGERS, &block, string);
    }
    // A `listpack` set is also written member by member, because RDB has listpack sets only since Redis 7.2.
    save_head(out, SET, set.len());
    set.iter().for_each(|member| string(out, &member));
}

fn save_sorted_set(out: &mut Vec<u8>, set: &SortedSetValue, string: WriteString) {
    if let Some(block) = packed_scores(set) {
        return save_block(out, SORTED_SET_PACKED, &block, string);
    }
    save_head(out, SORTED_SET, set.len());
    // Write the highest score first, which loads fastest into a skip list.
    set.range(0..set.len()).rev().for_each(|(member, score)| {
        string(out, member);
        out.extend_from_slice(&score.to_le_bytes());
    });
}

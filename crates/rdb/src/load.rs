//! Decodes a whole RDB value, as Redis, Valkey or Cairn writes it.
//!
//! Unlike a value in a snapshot, the value gets the encoding that the shard's settings require. As in Redis, a compact
//! encoding (`listpack`, `intset`) is preserved as long as the number of elements allows it, however long the elements
//! are.

use std::borrow::Cow;

use keyspace::{
    BigString, Collection, CollectionValue, ExpiryChange, FrozenKey, HashValue, INLINE_BYTES_MAX, ListEnd, ListValue,
    SetEncoding, SetValue, Settings, SortedSetValue, Timed, Value, format_integer, parse_double,
};

use crate::input::{Input, Read, bad};
use crate::listpack;
use crate::number::read_length;
use crate::read::read_expiry;
use crate::stream::StreamReader;
use crate::string::{WriteString, read_string, write_string};
use crate::value_type::{
    ARRAY, HASH, HASH_EXPIRING, HASH_EXPIRING_FROM, HASH_PACKED, HASH_PACKED_EXPIRING, HASH_PACKED_EXPIRING_CANDIDATE,
    HASH_ZIPLIST, HASH_ZIPMAP, LIST, LIST_PIECES, LIST_ZIPLIST, LIST_ZIPLISTS, MODULE, PIECE_PACKED, PIECE_PLAIN, SET,
    SET_INTEGERS, SET_PACKED, SORTED_SET, SORTED_SET_OLD, SORTED_SET_PACKED, SORTED_SET_ZIPLIST, STREAM, STREAM_5,
    STREAM_7, STREAM_8_6, STREAM_8_8, STRING,
};
use crate::write::{ValueOutput, write_value};
use crate::{integers, module, ziplist, zipmap};

/// A collection with more bytes than this does not keep the `listpack` encoding, however few elements it has.
const BLOCK_BYTES_MAX: usize = 1 << 20;

/// The bytes of an element. They are borrowed from the input unless they had to be decoded.
type Bytes<'a> = Cow<'a, [u8]>;

/// What the loader must know in addition to the bytes of a value.
pub(crate) struct Source<'a> {
    pub(crate) settings: &'a Settings,
    /// The time in ms since 1970. Fields that have expired by then are left out.
    pub(crate) now_ms: u64,
    /// Whether Valkey wrote the value, not Redis. The two servers use one type number for different formats.
    pub(crate) is_valkey: bool,
    /// Whether the value comes from an RDB file. A stream may then have a wrong stored length, because Redis 7.0 and
    /// Valkey load files with such streams.
    pub(crate) is_of_file: bool,
}

/// Re-encodes a key's value as saving and loading an RDB file would: it gets the encoding that the settings require.
pub fn loaded(key: &FrozenKey<'_>, settings: &Settings) -> Value {
    if let Some(Collection::Stream(_) | Collection::Module(_)) = key.collection() {
        // These have only one encoding.
        return key.to_value();
    }
    let mut bytes = Vec::new();
    let (bytes_max, string) = (usize::MAX, write_string as WriteString);
    write_value(key, 0, &mut ValueOutput { out: &mut bytes, bytes_max, string, field_ttls: crate::FieldTtls::Valkey });
    // With `now_ms` 0, expired fields stay in the value. Reads still skip them.
    let source = Source { settings, now_ms: 0, is_valkey: true, is_of_file: false };
    let value = Input::whole(&bytes, |input| load_value(input, &source));
    value.ok().flatten().expect("what is written of a value that is there is read as one")
}

/// Reads the type and the value. `None` if it is a hash whose fields have all expired.
pub(crate) fn load_value(input: &mut Input<'_>, source: &Source<'_>) -> Read<Option<Value>> {
    let (value_type, settings) = (input.byte()?, source.settings);
    let value = match value_type {
        STRING => Ok(string(read_string(input)?)),
        LIST | LIST_ZIPLIST | LIST_ZIPLISTS | LIST_PIECES => load_list(value_type, input, settings),
        SET | SET_INTEGERS | SET_PACKED => load_set(value_type, input, settings),
        SORTED_SET | SORTED_SET_OLD | SORTED_SET_PACKED | SORTED_SET_ZIPLIST => {
            load_sorted_set(value_type, input, settings)
        }
        HASH | HASH_EXPIRING | HASH_EXPIRING_FROM => return load_hash(value_type, source, input),
        HASH_PACKED_EXPIRING_CANDIDATE | HASH_PACKED_EXPIRING => {
            return load_packed_expiring(value_type, source, input);
        }
        HASH_ZIPMAP | HASH_ZIPLIST | HASH_PACKED => {
            let bytes = read_string(input)?;
            match value_type {
                HASH_ZIPMAP => load_packed_hash(&zipmap_pairs(&bytes)?, bytes.len(), settings),
                HASH_ZIPLIST => load_packed_hash(&pairs(&ziplist_elements(&bytes)?)?, bytes.len(), settings),
                _ => load_packed_hash(&pairs(&listpack_elements(&bytes)?)?, bytes.len(), settings),
            }
        }
        STREAM_5 | STREAM_7 | STREAM | STREAM_8_6 | STREAM_8_8 => {
            let mut stream = StreamReader::new(value_type, input)?;
            stream.checks_length = !source.is_of_file;
            while !stream.read(input)? {}
            Ok(Value::of(stream.finish()))
        }
        MODULE => module::load(input),
        ARRAY => crate::array::load(input),
        _ => bad("a value of an unknown type"),
    };
    value.map(Some)
}

fn string(bytes: Bytes<'_>) -> Value {
    if bytes.len() <= INLINE_BYTES_MAX {
        return Value::String(bytes.into_owned(), false);
    }
    let mut big = BigString::empty();
    big.append(&bytes);
    Value::of(big)
}

fn load_list(value_type: u8, input: &mut Input<'_>, settings: &Settings) -> Read<Value> {
    let mut list = ListValue::empty();
    list.unpack();
    if value_type == LIST_ZIPLIST {
        let bytes = read_string(input)?;
        list.load_chunk(&ziplist_elements(&bytes)?, settings);
    } else {
        for _ in 0..read_length(input)? {
            match value_type {
                LIST => list.push(ListEnd::Back, &read_string(input)?, settings),
                LIST_ZIPLISTS => list.load_chunk(&ziplist_elements(&read_string(input)?)?, settings),
                _ => load_piece(&mut list, input, settings)?,
            }
        }
    }
    list.loaded(settings);
    not_empty(list.is_empty(), Value::of(list))
}

fn load_piece(list: &mut ListValue, input: &mut Input<'_>, settings: &Settings) -> Read<()> {
    let form = read_length(input)?;
    let bytes = read_string(input)?;
    match form {
        PIECE_PLAIN => list.load_chunk(&[bytes], settings),
        PIECE_PACKED => list.load_chunk(&listpack_elements(&bytes)?, settings),
        _ => return bad("a piece of a list of an unknown form"),
    }
    Ok(())
}

fn load_set(value_type: u8, input: &mut Input<'_>, settings: &Settings) -> Read<Value> {
    let restore = |encoding, members: &[Bytes<'_>]| {
        let set = SetValue::restore(encoding, members.iter(), settings);
        set.map_or_else(|| bad("a set with a member twice"), Ok)
    };
    let set = if value_type == SET {
        let count = read_length(input)?;
        let is_big = usize::try_from(count).is_ok_and(|count| count > settings.set_integers_max);
        let mut set = restore(if is_big { SetEncoding::Many } else { SetEncoding::Integers }, &[])?;
        for _ in 0..count {
            if !set.insert(&read_string(input)?, settings) {
                return bad("a set with a member twice");
            }
        }
        set
    } else {
        let bytes = read_string(input)?;
        let is_of_integers = value_type == SET_INTEGERS;
        let members = if is_of_integers { digits(&bytes)? } else { listpack_elements(&bytes)? };
        let fits = bytes.len() <= BLOCK_BYTES_MAX;
        let encoding = match is_of_integers {
            true if fits && members.len() <= settings.set_integers_max => SetEncoding::Integers,
            false if fits && members.len() <= settings.set.entries_max => SetEncoding::Packed,
            _ => SetEncoding::Many,
        };
        restore(encoding, &members)?
    };
    not_empty(set.is_empty(), Value::of(set))
}

/// Decodes an intset into the decimal digits of each member.
fn digits(bytes: &[u8]) -> Read<Vec<Bytes<'static>>> {
    let mut members = Vec::new();
    integers::read(bytes, |number| members.push(Cow::Owned(format_integer(number).to_vec())))?;
    Ok(members)
}

fn load_sorted_set(value_type: u8, input: &mut Input<'_>, settings: &Settings) -> Read<Value> {
    let is_packed = matches!(value_type, SORTED_SET_PACKED | SORTED_SET_ZIPLIST);
    let mut set = SortedSetValue::restore(false, none(), settings).expect("no member comes twice");
    let mut insert = |member: &[u8], score: f64| {
        if score.is_nan() {
            return bad("a score that is no number");
        }
        if set.insert(member, score, settings).is_some() {
            return bad("a sorted set with a member twice");
        }
        Ok(())
    };
    let (mut longest, mut fits) = (0, true);
    if is_packed {
        let bytes = read_string(input)?;
        let is_ziplist = value_type == SORTED_SET_ZIPLIST;
        let elements = if is_ziplist { ziplist_elements(&bytes)? } else { listpack_elements(&bytes)? };
        pairs(&elements)?
            .iter()
            .try_for_each(|(member, score)| insert(member, parse_double(score).unwrap_or(f64::NAN)))?;
        fits = bytes.len() <= BLOCK_BYTES_MAX;
    } else {
        for _ in 0..read_length(input)? {
            let member = read_string(input)?;
            let is_binary = value_type == SORTED_SET;
            let score = if is_binary { f64::from_le_bytes(input.array()?) } else { read_old_score(input)? };
            insert(&member, score)?;
            longest = longest.max(member.len());
        }
    }
    // Convert to `listpack` only at the end. That encoding loses the sign of a zero score, and a sorted set that ends
    // up as a `skiplist` must keep the sign.
    let limits = settings.sorted_set;
    if fits && set.len() <= limits.entries_max && longest <= limits.value_bytes_max {
        set = SortedSetValue::restore(true, set.range(0..set.len()), settings).expect("they come in order");
    }
    not_empty(set.is_empty(), Value::of(set))
}

fn none() -> std::iter::Empty<(&'static [u8], f64)> {
    std::iter::empty()
}

/// Reads a score in the old text format: a length byte and that many digits. The length 253 stands for NaN, 254 for
/// +inf and 255 for -inf.
fn read_old_score(input: &mut Input<'_>) -> Read<f64> {
    Ok(match input.byte()? {
        255 => f64::NEG_INFINITY,
        254 => f64::INFINITY,
        253 => f64::NAN,
        count => parse_double(input.bytes(usize::from(count))?).unwrap_or(f64::NAN),
    })
}

/// Reads a hash whose fields and values are separate RDB strings, not one listpack.
fn load_hash(value_type: u8, source: &Source<'_>, input: &mut Input<'_>) -> Read<Option<Value>> {
    let from_ms = if value_type == HASH_EXPIRING_FROM { i64::from_le_bytes(input.array()?) } else { 1 };
    let count = read_length(input)?;
    let mut fields = Fields::new(source);
    fields.hash.expect_fields(usize::try_from(count).unwrap_or(usize::MAX), source.settings);
    for _ in 0..count {
        let is_in_front = value_type != HASH && !(value_type == HASH_EXPIRING && source.is_valkey);
        let in_front = if is_in_front { expiry_from(read_length(input)?, from_ms)? } else { ExpiryChange::Clear };
        let (field, value) = (read_string(input)?, read_string(input)?);
        let is_behind = value_type != HASH && !is_in_front;
        let expiry = if is_behind { read_expiry(input)? } else { in_front };
        fields.insert(&field, &value, expiry)?;
    }
    fields.into_value()
}

/// Decodes a field's expiry time in the format of Redis 7.4: `count` is 0 for no TTL, otherwise 1 plus the ms since
/// `from_ms`.
fn expiry_from(count: u64, from_ms: i64) -> Read<ExpiryChange> {
    if count == 0 {
        return Ok(ExpiryChange::Clear);
    }
    let expires_at_ms = i64::try_from(count - 1).ok().and_then(|after_ms| from_ms.checked_add(after_ms));
    match expires_at_ms.map(u64::try_from) {
        Some(Ok(expires_at_ms)) => Ok(ExpiryChange::At(expires_at_ms)),
        _ => bad("a field that expires before 1970, or never"),
    }
}

/// Reads a listpack hash with field TTLs, in the format of Redis 7.4.
fn load_packed_expiring(value_type: u8, source: &Source<'_>, input: &mut Input<'_>) -> Read<Option<Value>> {
    if value_type == HASH_PACKED_EXPIRING {
        // Skip the earliest expiry time, which the listpack contains too.
        input.bytes(8)?;
    }
    let bytes = read_string(input)?;
    let mut elements = listpack::Reader::new(&bytes)?;
    let mut fields = Fields::new(source);
    while let Some(field) = elements.next()? {
        let (value, expiry) = (elements.bytes()?, elements.integer()?);
        let Ok(count) = u64::try_from(expiry) else { return bad("a field that expires before 1970") };
        fields.insert(&listpack::into_bytes(field), &value, expiry_from(count, 1)?)?;
    }
    fields.into_value()
}

/// Collects the fields of a hash that have not expired.
struct Fields<'a> {
    source: &'a Source<'a>,
    hash: HashValue,
    expired_count: usize,
}

impl<'a> Fields<'a> {
    fn new(source: &'a Source<'a>) -> Self {
        Self { source, hash: HashValue::empty(), expired_count: 0 }
    }

    fn insert(&mut self, field: &[u8], value: &[u8], expiry: ExpiryChange) -> Read<()> {
        if matches!(expiry, ExpiryChange::At(expires_at_ms) if expires_at_ms <= self.source.now_ms) {
            self.expired_count += 1;
            return Ok(());
        }
        let is_new = self.hash.insert(field, value, expiry, self.source.settings);
        if is_new { Ok(()) } else { bad("a hash with a field twice") }
    }

    /// Returns the hash; `None` if there were fields, and all of them have expired.
    fn into_value(self) -> Read<Option<Value>> {
        if self.hash.is_empty() && self.expired_count > 0 {
            return Ok(None);
        }
        not_empty(self.hash.is_empty(), Value::of(self.hash)).map(Some)
    }
}

/// Builds a hash from pairs that were stored in one listpack, ziplist or zipmap of `bytes` bytes.
fn load_packed_hash(pairs: &[(&[u8], &[u8])], bytes: usize, settings: &Settings) -> Read<Value> {
    let is_small = pairs.len() <= settings.hash.entries_max && bytes <= BLOCK_BYTES_MAX;
    let fields = pairs.iter().map(|&(field, value)| Timed { field, value, expires_at_ms: None });
    match HashValue::restore(is_small, fields, settings) {
        Some(hash) => not_empty(hash.is_empty(), Value::of(hash)),
        None => bad("a hash with a field twice"),
    }
}

fn listpack_elements(bytes: &[u8]) -> Read<Vec<Bytes<'_>>> {
    let mut elements = Vec::new();
    listpack::read(bytes, |element| {
        elements.push(element);
        Ok(())
    })?;
    Ok(elements)
}

fn ziplist_elements(bytes: &[u8]) -> Read<Vec<Bytes<'_>>> {
    let mut elements = Vec::new();
    ziplist::read(bytes, |element| {
        elements.push(listpack::into_bytes(element));
        Ok(())
    })?;
    Ok(elements)
}

fn zipmap_pairs(bytes: &[u8]) -> Read<Vec<(&[u8], &[u8])>> {
    let mut pairs = Vec::new();
    zipmap::read(bytes, |field, value| {
        pairs.push((field, value));
        Ok(())
    })?;
    Ok(pairs)
}

/// Groups the elements into pairs. An odd number of elements is an error.
fn pairs<'a>(elements: &'a [Bytes<'_>]) -> Read<Vec<(&'a [u8], &'a [u8])>> {
    let (pairs, rest) = elements.as_chunks();
    if !rest.is_empty() {
        return bad("half a pair at the end of a collection of pairs");
    }
    Ok(pairs.iter().map(|[first, second]| (&**first, &**second)).collect())
}

fn not_empty(is_empty: bool, value: Value) -> Read<Value> {
    if is_empty { bad("a collection without elements") } else { Ok(value) }
}

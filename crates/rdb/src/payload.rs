//! The payloads with which values and libraries are moved between servers: DUMP and FUNCTION DUMP create them, RESTORE
//! and FUNCTION RESTORE read them.
//!
//! ```text
//! value:      type and value as in RDB | version u16 | CRC-64
//! libraries:  245 | code | 245 | code ... | version u16 | CRC-64
//! definitions: 250 | command ... | 245 | code ... | version u16 | CRC-64         only within a cluster
//! ```
//!
//! The version and the CRC are little-endian. The CRC covers all bytes before it.

use crc::{CRC_64_REDIS, Crc, Table};
use keyspace::{Collection, Settings, Value};

use crate::error::Error;
use crate::input::{Input, Stop, bad};
use crate::load::{Source, load_value};
use crate::module::ModuleId;
use crate::save::{save_value, save_with_producers};
use crate::string::{read_string, write_compressed, write_string};
use crate::value_type::{ARRAY, HASH_EXPIRING, HASH_EXPIRING_FROM, MODULE, STREAM_8_6, STREAM_8_8};

/// The version of RDB that is written: that of Redis 7.0.
const VERSION: u16 = 10;
/// The version of Redis 8.8.
pub(crate) const VERSION_8_8: u16 = 14;
/// The newest RDB version of Redis that is accepted. All accepted versions are read alike: a value of an unknown type
/// is rejected.
pub(crate) const REDIS_VERSION_MAX: u16 = 15;
/// Valkey uses RDB versions >= this one, and leaves the lower ones to Redis.
pub(crate) const VALKEY_VERSION: u16 = 80;

const FOOTER_BYTES: usize = 10;
const CHECKSUM_BYTES: usize = 8;

pub(crate) static CHECKSUM: Crc<u64, Table<16>> = Crc::<u64, Table<16>>::new(&CRC_64_REDIS);

/// Why a payload is rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PayloadError {
    /// The footer is wrong: the payload is too short, has an unknown version, or was damaged.
    Footer,
    /// The footer is right, but the bytes are not a value.
    Value(Error),
}

/// Serializes a value as a DUMP payload. Every replica writes the same bytes. A hash with expiring fields gets the
/// format of Valkey 9, because Redis 7.0 has no field TTLs.
pub fn dump(value: &Value) -> Vec<u8> {
    let mut out = Vec::new();
    save_value(&mut out, value, write_compressed);
    let is_expiring = matches!(value, Value::Collection(Collection::Hash(hash)) if hash.expiring_count() > 0);
    let version = if out[0] == ARRAY { VERSION_8_8 } else { VERSION };
    finished(out, if is_expiring { VALKEY_VERSION } else { version })
}

/// Like [`dump`], but a stream keeps its IDMP limits, the entries that XNACK has released, and the idempotent ids that
/// have not expired by `now_ms`. If a stream has any of those, only Redis 8.8 and Cairn can read the payload.
pub fn dump_with_producers(value: &Value, now_ms: u64) -> Vec<u8> {
    if !matches!(value, Value::Collection(Collection::Stream(_))) {
        return dump(value);
    }
    let mut out = Vec::new();
    save_with_producers(&mut out, value, now_ms, write_compressed);
    let version = if is_redis_8_stream(&out) { VERSION_8_8 } else { VERSION };
    finished(out, version)
}

/// Whether a payload begins with the stream type of Redis 8.6 or later.
pub fn is_redis_8_stream(payload: &[u8]) -> bool {
    matches!(payload.first(), Some(&(STREAM_8_6 | STREAM_8_8)))
}

/// Whether a payload begins with the RDB type of a hash that has TTLs of fields, and is not one listpack.
pub fn is_expiring_hash(payload: &[u8]) -> bool {
    matches!(payload.first(), Some(&(HASH_EXPIRING | HASH_EXPIRING_FROM)))
}

/// Whether a payload begins with the RDB type of module values or of arrays.
pub fn is_module_value(payload: &[u8]) -> bool {
    matches!(payload.first(), Some(&(MODULE | ARRAY)))
}

/// Whether a payload has a dictionary of suggestions, which version 0.3.0 does not know.
pub fn is_suggestions(payload: &[u8]) -> bool {
    module_type_name(payload).is_some_and(|name| name == "trietype0")
}

/// The name of the module type that a payload begins with.
pub fn module_type_name(payload: &[u8]) -> Option<String> {
    ModuleId::read(&mut Input::new(payload.strip_prefix(&[MODULE])?)).ok().map(ModuleId::name)
}

/// Fills in the checksum of a payload that has zeros in its place; `None` for any other payload. Redis 8.4 and later
/// log such payloads for the keys of a slot migration.
pub fn with_checksum(payload: &[u8]) -> Option<Vec<u8>> {
    let covered = payload.strip_suffix(&[0; CHECKSUM_BYTES])?;
    Some([covered, &CHECKSUM.checksum(covered).to_le_bytes()].concat())
}

/// Appends the footer.
fn finished(mut out: Vec<u8>, version: u16) -> Vec<u8> {
    finish(&mut out, 0, version);
    out
}

/// Appends the footer of the payload that begins at `start`.
pub(crate) fn finish(out: &mut Vec<u8>, start: usize, version: u16) {
    out.extend_from_slice(&version.to_le_bytes());
    let checksum = CHECKSUM.checksum(&out[start..]);
    out.extend_from_slice(&checksum.to_le_bytes());
}

/// Validates the footer. Returns the payload without its footer, and the RDB version.
fn opened(payload: &[u8]) -> Result<(&[u8], u16), PayloadError> {
    let content_bytes = payload.len().checked_sub(FOOTER_BYTES).ok_or(PayloadError::Footer)?;
    let (covered, checksum) = payload.split_at(payload.len() - CHECKSUM_BYTES);
    let (content, version) = covered.split_at(content_bytes);
    let version = u16::from_le_bytes(version.try_into().expect("what is between content and checksum"));
    let is_known = version <= REDIS_VERSION_MAX || version == VALKEY_VERSION;
    if !is_known || CHECKSUM.checksum(covered).to_le_bytes() != checksum {
        return Err(PayloadError::Footer);
    }
    Ok((content, version))
}

/// Computes the length that a value has in a DUMP payload, without its type byte and the footer.
pub fn dumped_bytes(value: &Value) -> usize {
    let mut out = Vec::new();
    save_value(&mut out, value, write_compressed);
    out.len() - 1
}

/// An upper estimate of the memory that [`restore`] needs. It decodes nothing.
pub fn restored_bytes_estimate(payload: &[u8]) -> usize {
    // A string is decompressed and then copied. A collection also gets an index, and a snapshot copies a module's value.
    let is_string = payload.first() == Some(&crate::value_type::STRING);
    crate::string::decompressed_bytes_max(payload) * if is_string { 2 } else { 4 }
}

/// Decodes a DUMP payload. The value gets the encoding that the settings require. `None` if it is a hash whose fields
/// have all expired by `now_ms`, in ms since 1970.
///
/// # Errors
///
/// Fails if the bytes are not a valid payload. The memory needed is limited by their length.
pub fn restore(payload: &[u8], settings: &Settings, now_ms: u64) -> Result<Option<Value>, PayloadError> {
    let (value, version) = opened(payload)?;
    let source = Source { settings, now_ms, is_valkey: version == VALKEY_VERSION, is_of_file: false };
    Input::whole(value, |input| load_value(input, &source)).map_err(|stop| match stop {
        Stop::Bad(error) => PayloadError::Value(error),
        Stop::Short => unreachable!("what is short is damaged"),
    })
}

/// The opcode that precedes the code of a library.
const LIBRARY: u8 = 245;
/// The library opcode of Redis 7.0's release candidates, whose contents differ.
const LIBRARY_BEFORE_7: u8 = 246;

/// The opcode that precedes the definition of a search index. In a file it is that of an auxiliary field.
const INDEX: u8 = 250;

/// The opcode that precedes the definition of a loaded module. In a file it is that of a module's auxiliary data.
const LOADED_MODULE: u8 = 247;

/// What belongs to a whole server besides its keys.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Definitions {
    /// The source code of each library of functions.
    pub libraries: Vec<Vec<u8>>,
    /// The commands that create the search indexes and their aliases, as RESP arrays.
    pub indexes: Vec<Vec<u8>>,
    /// The loaded modules, each as `commands::StoredModule` encodes it.
    pub modules: Vec<Vec<u8>>,
}

impl Definitions {
    /// Encodes the definitions. With only libraries, the result is a FUNCTION DUMP payload.
    pub fn dump(&self) -> Vec<u8> {
        let mut out = Vec::new();
        for (opcode, texts) in [(LOADED_MODULE, &self.modules), (INDEX, &self.indexes), (LIBRARY, &self.libraries)] {
            for text in texts {
                out.push(opcode);
                write_string(&mut out, text);
            }
        }
        finished(out, VERSION)
    }

    /// Whether a result of [`Self::dump`] has modules or indexes.
    pub fn has_more_than_libraries(payload: &[u8]) -> bool {
        matches!(payload.first(), Some(&(LOADED_MODULE | INDEX)))
    }

    /// Decodes a result of [`Self::dump`]. An empty payload has no definitions.
    ///
    /// # Errors
    ///
    /// Fails if the bytes are no such payload.
    pub fn restore(payload: &[u8]) -> Result<Self, PayloadError> {
        if payload.is_empty() { Ok(Self::default()) } else { Self::read(payload, true) }
    }

    fn read(payload: &[u8], allows_all: bool) -> Result<Self, PayloadError> {
        let (content, _) = opened(payload)?;
        let (mut input, mut all) = (Input::new(content), Self::default());
        while input.left() > 0 {
            let read = match input.byte() {
                Ok(LIBRARY) => read_string(&mut input).map(|code| all.libraries.push(code.into_owned())),
                Ok(INDEX) if allows_all => read_string(&mut input).map(|raw| all.indexes.push(raw.into_owned())),
                Ok(LOADED_MODULE) if allows_all => {
                    read_string(&mut input).map(|raw| all.modules.push(raw.into_owned()))
                }
                Ok(LIBRARY_BEFORE_7) => bad("Pre-GA function format not supported"),
                _ => bad("given type is not a function"),
            };
            read.map_err(|stop| match stop {
                Stop::Bad(error) => PayloadError::Value(error),
                Stop::Short => PayloadError::Value(Error::Malformed("failed loading the given functions payload")),
            })?;
        }
        Ok(all)
    }
}

/// Builds a FUNCTION DUMP payload from the source code of each library.
pub fn dump_libraries<'a>(codes: impl Iterator<Item = &'a [u8]>) -> Vec<u8> {
    Definitions { libraries: codes.map(Vec::from).collect(), ..Definitions::default() }.dump()
}

/// Decodes a FUNCTION DUMP payload into the source code of each library.
///
/// # Errors
///
/// Fails if the bytes are not a valid FUNCTION DUMP payload.
pub fn restore_libraries(payload: &[u8]) -> Result<Vec<Vec<u8>>, PayloadError> {
    Definitions::read(payload, false).map(|all| all.libraries)
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn libraries_come_back() {
        let codes = [&b"#!lua name=a\nreturn 1"[..], b"", &[b'x'; 100_000]];
        let payload = dump_libraries(codes.into_iter());
        assert_eq!(restore_libraries(&payload).unwrap(), codes);
        assert_eq!(restore_libraries(&dump_libraries(std::iter::empty())), Ok(Vec::new()));
        assert_eq!(restore_libraries(&payload[1..]), Err(PayloadError::Footer));
        let value = dump(&Value::String(b"text".to_vec(), false));
        assert_matches!(restore_libraries(&value), Err(PayloadError::Value(_)));
    }
}

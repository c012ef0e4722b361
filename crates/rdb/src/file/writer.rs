//! Writes a keyspace as an RDB file that Redis and Valkey can load.
//!
//! The file has the RDB version and the types of Redis 7.0, which Valkey reads, too. Only a hash with expiring fields
//! does not fit that format: a keyspace with such a hash is written in the format of Valkey 9 or of Redis 7.4, as
//! [`FieldTtls`] says. The IDMP state of streams, and entries that XNACK has released, need the format of Redis 8.8:
//! see [`FileWriter::keeping_producers`].

use crc::{Digest, Table};
use keyspace::{Collection, DATABASE_COUNT, Frozen, FrozenKey, Keyspace, SetEncoding, Settings};

use super::{ABOUT, DATABASE, END, EXPIRETIME_MS, INDEX_FIELD, LIBRARY, MODULE_FIELD, SIZES};
use crate::number::write_length;
use crate::payload::{CHECKSUM, Definitions};
use crate::save::{save_stream, save_value};
use crate::stream::redis8::needs_redis_8;
use crate::string::{WriteString, write_compressed, write_string};
use crate::write::{FieldTtls, ValueOutput, write_value};

const FOR_REDIS_7: &[u8; 9] = b"REDIS0010";
const FOR_REDIS_7_4: &[u8; 9] = b"REDIS0012";
const FOR_REDIS_8_8: &[u8; 9] = b"REDIS0014";
const FOR_VALKEY_9: &[u8; 9] = b"VALKEY080";

/// A value that takes more memory than this is written incrementally, over several chunks of the file.
const BIG_BYTES: usize = 1 << 20;

/// The contents of an RDB file to be written: the state of a shard at one moment.
pub struct FileContents {
    frozen: Frozen,
    /// For each database the number of its keys, and of those that expire.
    sizes: [(usize, usize); DATABASE_COUNT],
    /// Whether any field of a hash expires.
    has_field_expiries: bool,
    definitions: Definitions,
}

/// The options for writing an RDB file.
pub struct FileOptions {
    /// `rdbcompression`.
    pub compresses: bool,
    /// `rdbchecksum`.
    pub has_checksum: bool,
    /// How the TTLs of hash fields are written, if there are any.
    pub field_ttls: FieldTtls,
    /// The auxiliary fields (AUX) that describe this server, as names and texts.
    pub about: Vec<(&'static str, String)>,
}

/// Writes an RDB file in chunks. Buffers one chunk, or one element of a value if that is longer.
pub struct FileWriter {
    contents: FileContents,
    string: WriteString,
    field_ttls: FieldTtls,
    keeps_producers: bool,
    /// The first key with a stream that needs the format of Redis 8.8.
    redis_8_stream: Option<Vec<u8>>,
    digest: Option<Digest<'static, u64, Table<16>>>,
    next: ResumePoint,
    /// The database of the key that was written last.
    database: Option<usize>,
    out: Vec<u8>,
    key_count: u64,
    is_ended: bool,
}

/// Where the next chunk continues: the indexes of a slot span, of a partition in it, and of a key in that partition.
#[derive(Clone, Copy, Default)]
struct ResumePoint {
    span: usize,
    part: usize,
    key: usize,
    /// The index of the next element in the key's value; 0 if nothing of the key was written yet.
    element: usize,
}

impl FileContents {
    /// Freezes the keyspace, and takes the result of [`Definitions::dump`]. Copies no keys or values.
    pub fn of(keyspace: &Keyspace, definitions: &[u8]) -> Self {
        let size = |database| (keyspace.key_count(database), keyspace.expiring(database).0);
        Self {
            frozen: keyspace.freeze(),
            sizes: std::array::from_fn(size),
            has_field_expiries: (0..DATABASE_COUNT).any(|database| keyspace.expiring_hash_count(database) > 0),
            definitions: Definitions::restore(definitions).expect("the shard has loaded this payload"),
        }
    }

    /// Drops all keys from the contents. Keeps the function libraries only if `has_functions` is set.
    #[must_use]
    pub fn without_keys(self, has_functions: bool) -> Self {
        let libraries = if has_functions { self.definitions.libraries } else { Vec::new() };
        Self {
            definitions: Definitions { libraries, ..Definitions::default() },
            ..Self::of(&Keyspace::new(Settings::new([0; 2])), &[])
        }
    }

    /// Whether any field of a hash has a TTL.
    pub fn has_field_ttls(&self) -> bool {
        self.has_field_expiries
    }

    /// The revision of the keyspace.
    pub fn revision(&self) -> u64 {
        self.frozen.revision
    }
}

impl FileWriter {
    /// Begins a file.
    pub fn new(contents: FileContents, options: &FileOptions) -> Self {
        let field_ttls = if contents.has_field_expiries { options.field_ttls } else { FieldTtls::Dropped };
        let mut out = match field_ttls {
            FieldTtls::Valkey => FOR_VALKEY_9.to_vec(),
            FieldTtls::Redis => FOR_REDIS_7_4.to_vec(),
            FieldTtls::Dropped => FOR_REDIS_7.to_vec(),
        };
        for (name, text) in &options.about {
            out.push(ABOUT);
            write_string(&mut out, name.as_bytes());
            write_string(&mut out, text.as_bytes());
        }
        let Definitions { modules, indexes, .. } = &contents.definitions;
        for (field, texts) in [(MODULE_FIELD, modules), (INDEX_FIELD.as_bytes(), indexes)] {
            for text in texts {
                out.push(ABOUT);
                write_string(&mut out, field);
                write_string(&mut out, text);
            }
        }
        let string = if options.compresses { write_compressed } else { write_string };
        for code in &contents.definitions.libraries {
            out.push(LIBRARY);
            string(&mut out, code);
        }
        let digest = options.has_checksum.then(|| CHECKSUM.digest());
        let (next, database, key_count, is_ended) = (ResumePoint::default(), None, 0, false);
        let frozen = &contents.frozen;
        let redis_8_stream =
            frozen.find_stream(|stream| needs_redis_8(stream, frozen.clock_ms)).map(|found| found.key.to_vec());
        Self {
            contents,
            string,
            field_ttls,
            keeps_producers: false,
            redis_8_stream,
            digest,
            next,
            database,
            out,
            key_count,
            is_ended,
        }
    }

    /// Makes the writer include the IDMP limits and idempotent ids of streams, and the entries that XNACK has released.
    /// If there are any, the whole file gets the format of Redis 8.8, which older versions and Valkey refuse. Call it
    /// before the first chunk.
    #[must_use]
    pub fn keeping_producers(mut self) -> Self {
        if self.redis_8_stream.is_some() {
            self.keeps_producers = true;
            self.out[..FOR_REDIS_8_8.len()].copy_from_slice(FOR_REDIS_8_8);
            if self.field_ttls == FieldTtls::Valkey {
                self.field_ttls = FieldTtls::Redis;
            }
        }
        self
    }

    /// The first key whose value is an array, which only Redis 8.8 loads.
    pub fn first_array(&self) -> Option<&[u8]> {
        let is_array =
            |value: &Collection| matches!(value, Collection::Module(value) if value.downcast::<array::Array>().is_ok());
        self.contents.frozen.find_collection(keyspace::ValueType::Module, is_array).map(|found| found.key)
    }

    /// The first key whose stream has state that is lost without [`Self::keeping_producers`].
    pub fn redis_8_stream(&self) -> Option<&[u8]> {
        self.redis_8_stream.as_deref()
    }

    /// The next chunk, of about `bytes_max` bytes; `None` at the end.
    pub fn next_chunk(&mut self, bytes_max: usize) -> Option<Vec<u8>> {
        if self.is_ended {
            return None;
        }
        let mut out = std::mem::take(&mut self.out);
        self.fill(&mut out, bytes_max);
        let is_last = self.next.span == self.contents.frozen.span_count();
        if is_last {
            out.push(END);
        }
        self.digest.iter_mut().for_each(|digest| digest.update(&out));
        if is_last {
            self.is_ended = true;
            let checksum: u64 = self.digest.take().map_or(0, |digest| digest.finalize());
            out.extend_from_slice(&checksum.to_le_bytes());
        }
        Some(out)
    }

    /// How many keys were written.
    pub fn key_count(&self) -> u64 {
        self.key_count
    }

    /// Writes keys until the output has this length or no keys are left.
    fn fill(&mut self, out: &mut Vec<u8>, bytes_max: usize) {
        let frozen = &mut self.contents.frozen;
        while self.next.span < frozen.span_count() {
            while self.next.part < frozen.part_count(self.next.span) {
                if self.next.key == 0 && self.next.element == 0 {
                    frozen.read_ahead(self.next.span, self.next.part);
                }
                for key in frozen.keys_of_part(self.next.span, self.next.part).skip(self.next.key) {
                    if out.len() >= bytes_max {
                        return;
                    }
                    if self.next.element == 0 {
                        if self.database != Some(key.database) {
                            self.database = Some(key.database);
                            write_database(out, key.database, self.contents.sizes[key.database]);
                        }
                        self.key_count += 1;
                    }
                    let (string, field_ttls) = (self.string, self.field_ttls);
                    let mut output = ValueOutput { out: &mut *out, bytes_max, string, field_ttls };
                    let producers_ms = self.keeps_producers.then_some(frozen.clock_ms);
                    match write_key(&mut output, &key, self.next.element, producers_ms) {
                        Some(element) => {
                            self.next.element = element;
                            return;
                        }
                        None => self.next = ResumePoint { key: self.next.key + 1, element: 0, ..self.next },
                    }
                }
                self.next = ResumePoint { span: self.next.span, part: self.next.part + 1, ..ResumePoint::default() };
            }
            frozen.release_span(self.next.span);
            self.next = ResumePoint { span: self.next.span + 1, ..ResumePoint::default() };
        }
    }
}

fn write_database(out: &mut Vec<u8>, database: usize, (keys, expiring): (usize, usize)) {
    out.push(DATABASE);
    write_length(out, database as u64);
    out.push(SIZES);
    write_length(out, keys as u64);
    write_length(out, expiring as u64);
}

/// Writes a key, starting at element `from` of its value. Returns the element to continue with, or `None` at the end.
/// `producers_ms` is the time against which idempotent ids are checked for expiry. If it is `None`, streams get the
/// format of Redis 7.0.
fn write_key(
    output: &mut ValueOutput<'_>,
    key: &FrozenKey<'_>,
    from: usize,
    producers_ms: Option<u64>,
) -> Option<usize> {
    let string = output.string;
    if from == 0
        && let Some(expires_at_ms) = key.expires_at_ms
    {
        output.out.push(EXPIRETIME_MS);
        output.out.extend_from_slice(&expires_at_ms.to_le_bytes());
    }
    // In a file, the key's name goes between the value's type byte and the rest of the value.
    let type_at = output.out.len();
    let is_of_module = matches!(key.collection(), Some(Collection::Module(_)));
    let continued = if let Some(Collection::Stream(stream)) = key.collection() {
        if key.is_cold() {
            output.bytes_max = usize::MAX;
        }
        save_stream(stream.without_empty_chunks().as_ref().unwrap_or(stream), from, producers_ms, output)
    } else if !is_of_module && !is_big(key) && (output.field_ttls == FieldTtls::Valkey || !has_field_expiries(key)) {
        save_value(output.out, &key.to_value(), string);
        None
    } else {
        write_value(key, from, output)
    };
    if from == 0 {
        insert_name(output.out, type_at, key.key, string);
    }
    continued
}

fn has_field_expiries(key: &FrozenKey<'_>) -> bool {
    matches!(key.collection(), Some(Collection::Hash(hash)) if hash.expiring_count() > 0)
}

/// Inserts the name of a key into `out`, after the type byte of its value at `type_at`.
fn insert_name(out: &mut Vec<u8>, type_at: usize, name: &[u8], string: WriteString) {
    let value_at = out.len();
    string(out, name);
    let name_bytes = out.len() - value_at;
    out[type_at + 1..].rotate_right(name_bytes);
}

/// Whether the value is large enough to be written incrementally. That uses the snapshot encoding, so it excludes
/// packed sets, whose snapshot encoding Redis 7.0 cannot read.
fn is_big(key: &FrozenKey<'_>) -> bool {
    key.collection().is_some_and(|collection| {
        let has_own_format = matches!(collection, Collection::Set(set) if set.set_encoding() == SetEncoding::Packed);
        !has_own_format && collection.allocated_bytes() > BIG_BYTES
    })
}

//! Encodes and decodes values in Redis's RDB format, and keyspace snapshots, which are built from such values.
//!
//! This crate turns bytes into values and values into bytes. It has no files and no commands. Any bytes can be read:
//! the result is a value or an [`Error`], and the memory needed is limited by the length of the bytes.
//!
//! The modules, from the smallest unit to the largest:
//!
//! - `number` encodes lengths and doubles. `string` encodes strings as bytes, as integers or compressed (`lzf`).
//! - `listpack` stores a small collection in one string, and `integers` does the same for a set of integers. `ziplist`
//!   and `zipmap` read the formats that small collections had before Redis 7.
//! - `module` encodes the values of all module types.
//! - `save` and `load` encode and decode a whole value in standard RDB. `payload` adds the footer for DUMP and RESTORE.
//! - `write` and `read` encode and decode a value of a snapshot, incrementally.
//! - `snapshot` writes and reads a whole keyspace, and `file` a whole RDB file of Redis or Valkey. Both work in chunks.
//!
//! RDB stores only the elements of a value, in order. A snapshot must store more, so that a restored replica continues
//! exactly like the others: the encoding of a collection if several are possible, the chunk boundaries of a list, and
//! whether a string's encoding is `raw`. The chunks of a list are stored as RDB's quicklist nodes. The rest is stored
//! in flags next to the value (`Shape`).

#![warn(clippy::cast_possible_truncation)]

mod array;
mod error;
mod file;
mod input;
mod integers;
mod listpack;
mod load;
mod lzf;
mod module;
mod number;
mod payload;
mod read;
mod save;
mod snapshot;
mod spill;
mod stream;
mod string;
mod value_type;
mod write;
mod ziplist;
mod zipmap;

pub use error::Error;
pub use file::{
    FileContents, FileError, FileItem, FileKey, FileOptions, FileReader, FileValue, FileWriter, MODULE_FIELD, Part,
    is_file, unsupported_type,
};
pub use load::loaded;
pub use payload::{
    Definitions, PayloadError, dump, dump_libraries, dump_with_producers, dumped_bytes, is_expiring_hash,
    is_module_value, is_redis_8_stream, is_suggestions, module_type_name, restore, restore_libraries,
    restored_bytes_estimate, with_checksum,
};
pub use save::without_empty_chunks;
pub use snapshot::{FIRST_FORMAT, FORMAT, Restored, SnapshotReader, SnapshotWriter};
pub use spill::{SpillToMemory, spill_to};
pub use stream::redis8::needs_redis_8;
pub use write::FieldTtls;

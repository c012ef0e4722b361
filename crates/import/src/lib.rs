//! Reads the RDB and append-only files of Redis and Valkey, and turns them into commands that recreate their data.
//!
//! The crate also copies data into a running server or cluster, the *target*:
//!
//! - `send` copies files, and `contents` iterates over the keys of those files.
//! - `copy` copies a running server or cluster, and `changes` finds the keys that change there meanwhile.
//! - `definitions` copies functions, scripts and users, and `users` decides which users the target gets.
//! - `indexes` follows the search indexes of a source, and `index_transfer` creates them in the target.
//! - `summary` reports how the target compares with the source.
//!
//! The modules in `files/` read the files:
//!
//! - `discovery` finds `dump.rdb`, `appendonlydir` or `appendonly.aof` in a directory.
//! - `manifest` lists the files that belong to an append-only file (AOF).
//! - `source` reads the files one after the other, and `reader` converts the bytes of one file into commands.
//! - `log` parses the commands of an AOF, and `key` converts a key of an RDB file into commands.
//! - `absolute` rewrites relative TTLs as expiry times, and `normal` rewrites command forms that only the AOFs of Redis
//!   8 have.
//! - `unsupported` refuses or skips what Cairn cannot load from an AOF.
//! - `replay` replays an AOF in memory to get the resulting keys.
//!
//! The modules in `remote/` talk to running servers:
//!
//! - `link` is a connection to one server, and `layout` knows which master owns which slot.
//! - `target` routes commands to the masters of the target, and `writer` writes keys to the target and counts them.
//! - `leftovers` removes the parts of large values that a killed copy has left in the target.
//!
//! The caller decides where the commands run. A server that loads its own files runs them through its shard's log, and
//! treats no key as expired until all of them have run ([`Source`] says why). [`send()`] sends them to another server.
//!
//! [`send()`] and [`copy()`] check the target before they write, and compare it with the source before they report success.
//!
//! Not here: the format of RDB (`rdb`), what commands do (`commands`), and when a server loads files (`server`).

mod batch;
mod changes;
mod contents;
mod copy;
mod definitions;
mod environment;
mod error;
mod files;
mod full_sync;
mod index_transfer;
mod indexes;
mod key_command;
mod module_transfer;
mod modules;
mod remote;
mod report;
mod send;
mod staging;
mod summary;
mod users;
mod values;

pub use batch::{Batch, Command};
pub use copy::{CopyOptions, copy};
pub use definitions::Definitions;
pub use environment::Environment;
pub use error::{CopyError, ImportError};
pub use files::absolute::absolute;
pub use files::discovery::{FileNames, FileSet, find_dump, find_log, fingerprint, of_path, warn_of_part};
pub use files::log::{Damage, LogCommands};
pub use files::manifest::Manifest;
pub use files::reader::{ReadStatus, Reader, ReaderOptions};
pub use files::replay::Replay;
pub use files::source::{Source, SourceOptions};
pub use indexes::Indexes;
pub use modules::LoadedModules;
pub use remote::layout::Endpoint;
pub use remote::link::{Connect, Failure, Link, Stream};
pub use remote::writer::ExistingKeyPolicy;
pub use report::{Report, SkippedKey};
/// A reply of a server.
pub use resp::Value;
pub use send::{SendOptions, send};
pub use summary::{DatabaseCounts, Summary};
pub use users::UserCopy;

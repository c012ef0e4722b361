//! Reads the files of Redis and Valkey, and turns them into commands that create what is in them.
//!
//! ```text
//! places      finds dump.rdb, appendonlydir or appendonly.aof in a directory       manifest   which files belong to a log
//! source      reads them one after the other                                       log        commands of an append-only file
//! reader      the bytes of one file, as commands                                   key        a key of an RDB file, as commands
//! absolute    commands with a time to live, as of now                              replay     a log, as the keys that it leaves behind
//! normal      forms that only the logs of Redis 8 have                             unsupported   what a log has and Cairn lacks
//! send        sends commands to a running server or cluster                        link       a connection to one server
//! copy        copies the keys of a running server or cluster                       changes    which of them change
//! ```
//!
//! Who runs the commands decides what they mean: a server that loads its own files runs them through its shard's log, and
//! sees no deadline as passed until all of them have run ([`Source`] says why); `--import` sends them to another server.
//!
//! Not here: the format of RDB (`rdb`), what commands do (`commands`), and when a server loads files (`server`).

mod absolute;
mod batch;
mod changes;
mod copy;
mod error;
mod key;
mod link;
mod log;
mod manifest;
mod normal;
mod places;
mod reader;
mod replay;
mod report;
mod send;
mod source;
mod unsupported;

pub use absolute::absolute;
pub use batch::{Batch, Command};
pub use copy::{CopyProgress, Origin, Pass, copy};
pub use error::ImportError;
pub use link::{Connect, Failure, Link, Stream};
pub use log::{Damage, LogCommands};
pub use manifest::Manifest;
pub use places::{Found, Names, find, of_path};
pub use reader::{Reader, ReaderOptions, Wants};
pub use replay::Replay;
pub use report::{Report, SkippedKey};
/// A reply of a server.
pub use resp::Value;
pub use send::{Progress, Target, send};
pub use source::{Source, SourceOptions};

//! Sentinel clients: `sentinel-port` of a node, and processes that run with `--sentinel`.
//!
//! On `sentinel-port` a node answers from its own knowledge (`port.rs`). A process with `--sentinel` (`standalone.rs`)
//! watches masters, and keeps a child process for each of them (`supervisor.rs`). That child is a vote-only node: a
//! member of the master's shard that has no clients (`voter.rs`). All file I/O is in `housekeeping.rs`.

mod housekeeping;
pub(crate) mod port;
pub(crate) mod standalone;
pub(crate) mod supervisor;
pub(crate) mod voter;

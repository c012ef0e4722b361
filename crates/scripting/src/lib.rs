//! Runs the Lua scripts of clients (EVAL, FCALL) in a sandboxed VM.
//!
//! An [`Engine`] has its own VMs for each [`Dialect`]. It runs a script against a [`Host`], which runs the script's
//! commands, and writes the script's reply. This crate knows nothing of Raft, keys or connections. No other crate uses
//! `mlua`.
//!
//! Invariants of the dialects V1 and V2, which replicas replay:
//!
//! - **The result depends on the [`Run`] and on the host's replies, and on nothing else.** Scripts see no real clock,
//!   randomness or memory addresses. The next script sees nothing that a script leaves behind.
//! - **A script's budget is in VM steps, not in time**, so every replica stops the script at the same point.
//! - **A released dialect never changes** its results, its step counts or which sources it accepts, because old log
//!   entries must replay to the same data.
//!
//! Invariants of all dialects:
//!
//! - **Only [`Run::keeps_variables`] lets a run leave something behind.**
//! - **A halted script cannot continue.** `pcall` cannot catch a [`Halt`]. The engine remains usable.

mod bits;
mod calls;
mod collector;
mod compile;
mod compiler_memory;
mod coroutine;
mod cost;
mod encoder_checks;
mod engine;
mod errors;
mod header;
mod json;
mod libraries;
mod library_cache;
mod manifest;
mod meter;
mod msgpack;
mod natives;
mod number;
mod pack;
mod random;
mod reply_reader;
mod reply_writer;
mod run;
mod sandbox;
mod state;
mod tokens;
mod translate;
mod vararg;
mod version;
mod vm;

pub use coroutine::{COROUTINE_STACK_BYTES, Coroutine, Requester, Suspension};
pub use engine::Engine;
pub use header::{Header, ScriptFlags};
pub use libraries::{Function, Libraries, Library, RestorePolicy};
pub use manifest::Manifests;
pub use run::{Code, Dialect, Halt, Host, LogLevel, Run};
pub use version::{report_version, version_number};

#[cfg(test)]
mod tests;

//! Runs modules that were written in C for Redis, and compiled to WebAssembly.
//!
//! The module API is a C library (`include/`) that is compiled into each module, and so runs inside the sandbox. It turns
//! keys, replies and data types into eight host functions (`imports.rs`). The main one runs a command on a [`Host`], as
//! `redis.call` does for a script. So this crate knows nothing of Raft, keys or connections.
//!
//! Invariants:
//!
//! - **The result depends on the [`Run`] and on the host's replies, and on nothing else.** Each command begins with the
//!   memory and the globals that `RedisModule_OnLoad` has left. A module with any other mutable state is refused.
//! - **The limits are in fuel, frames and bytes**, so every replica stops a command at the same point.
//! - **The host interface, its limits and the costs of fuel are part of the log's format.** So wasmi is pinned, and a
//!   change needs a new name for the imports. The C library may change, because each module carries its own copy.
//! - **A [`ModuleFile`] that has loaded once loads everywhere.** Checks that depend on the release, such as those of
//!   names against the built-in commands, are made only by [`Modules::with`].

mod declarations;
mod header;
mod imports;
mod instance;
mod limiter;
mod limits;
mod module;
mod modules;
mod program;
mod reply;
mod run;

pub use header::header;
pub use limits::{CODE_BYTES_MAX, FUEL_MAX};
pub use module::{Module, ModuleFile};
pub use modules::Modules;
pub use program::{HOW_TO_BUILD, check_code};
pub use run::{Halted, Host, LogLevel, Run, Stop};

#[cfg(test)]
mod tests;

//! Implements the traits that openraft requires: types, entries, log storage, state machine, responder and runtime.

pub(crate) mod entry;
pub(crate) mod log;
pub(crate) mod responder;
pub(crate) mod runtime;
pub(crate) mod snapshot;
pub(crate) mod state;
pub(crate) mod types;
mod watch;

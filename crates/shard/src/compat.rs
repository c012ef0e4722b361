//! Code that exists only for the formats of releases up to 0.3.0, whose log entries hold scripts.
//!
//! Two more parts need the private state of their parents: `state_machine/compat.rs` runs those scripts, and
//! `evaluation/compat.rs` tries them before they are logged.

pub(crate) mod local_reads;
pub(crate) mod placeholder;

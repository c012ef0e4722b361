//! What the server knows about loaded modules without running them. The crate `wasm_modules` runs them.
//!
//! - `manifest` is all that a module declares, and the form in which a module is stored.
//! - `module_table` has the modules of a shard or a node, and looks their commands up.
//!
//! `spec/definition.rs` is a command as its module declares it, and `table/registry.rs` gives each definition a row.

pub(crate) mod manifest;
pub(crate) mod module_table;

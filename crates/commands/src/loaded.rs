//! What the server knows about loaded modules without running them. The crate `wasm_modules` runs them.
//!
//! - `definition` is a command as its module declares it.
//! - `manifest` is all that a module declares, and the form in which a module is stored.
//! - `registry` gives each definition a row of the command table.
//! - `module_table` has the modules of a shard or a node, and looks their commands up.

pub(crate) mod definition;
pub(crate) mod manifest;
pub(crate) mod module_table;
pub(crate) mod registry;

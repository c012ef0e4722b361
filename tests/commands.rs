//! Commands that need real connections or several servers. `crates/commands/scripts` covers the commands on data.

pub(crate) mod blocking;
mod client;
mod dump_restore;
mod eviction;
mod himport;
mod migrate;
mod monitor;
pub(crate) mod pubsub;
pub(crate) mod tracking;
mod ttl;

//! Backup, restore and import, and the RDB and AOF files of Redis and Valkey.

mod completeness;
mod histories;
mod live_sources;
mod object_store;
mod rdb_and_aof;
pub(crate) mod recipes;
mod replicated_sources;
mod sequences;
pub(crate) mod server_flags;
pub(crate) mod tool;
mod users;

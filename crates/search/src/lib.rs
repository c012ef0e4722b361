//! Search: the `FT.*` commands of Redis 8.8, over hashes and JSON documents.
//!
//! ```text
//! FT.CREATE -> catalog -----> indexes <---- the keyspace's changes
//!              (replicated)   (derived)
//!                                |
//! FT.SEARCH -> query ------> execution -> a part from each shard -> the reply
//! ```
//!
//! The [`Catalog`] has the definitions. It belongs to the cluster, and travels with the function libraries. Each replica
//! derives its indexes from the catalog and its keys, so they are in no snapshot and no digest.
//!
//! Invariants:
//!
//! * A complete index reflects the keyspace after every command. An index that is being built answers no query,
//!   and a field that is being added none that needs it.
//! * No write depends on an index. Graphs and scores may differ between replicas.
//! * A query counts its work against a budget, and fails rather than return a part of its result.

mod analysis;
mod arguments;
mod catalog;
mod commands;
mod definition;
mod error;
mod execution;
mod index;
mod indexes;
mod query;
mod shape;
mod skipped_scans;
mod source;
mod suggestions;
mod vector;

use module_api::{DataType, Family, Module, Packaging, RedisGaps};

pub use catalog::Catalog;
pub use indexes::{
    IndexGrowth, IndexStats, IndexWork, define_indexes, idle_indexes, index_bytes, index_stats, indexing_factor,
};
pub use skipped_scans::SkippedScans;

/// The module.
pub static MODULE: Module = Module {
    name: "search",
    packaging: Packaging::Module { version: 80800, library: "redisearch.so" },
    types: &[DataType {
        module_type: &suggestions::TYPE,
        create: "FT.SUGADD KEY Wonder 1.5 PAYLOAD first",
        change: "FT.SUGADD KEY wordNUMBER NUMBER",
        read: "FT.SUGGET KEY wo WITHSCORES WITHPAYLOADS",
    }],
    families: &[Family { title: "Search", category: "@search", commands: commands::COMMANDS }],
    redis_gaps: RedisGaps::NONE,
};

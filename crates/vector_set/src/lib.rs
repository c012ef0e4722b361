//! Vector sets: the type `vectorset` and the `V*` commands of Redis 8.8.
//!
//! ```text
//! set:  elements by name --> slot --> graph: name, attributes, vector and links of each element
//! ```
//!
//! The graph depends only on the order of the commands, and is saved with the set. So all replicas give the same
//! approximate results.

mod commands;
mod filter;
mod format;
mod projection;
#[cfg(test)]
mod properties;
mod set;
mod vector;

use module_api::{DataType, Family, Module, Packaging, RedisGaps};

/// The module.
pub static MODULE: Module = Module {
    name: "vectorset",
    packaging: Packaging::Module { version: 1, library: "vset.so" },
    types: &[DataType {
        module_type: &format::TYPE,
        create: "VADD KEY REDUCE 2 VALUES 3 1 2 3 first SETATTR {\"year\":1950}",
        change: "VADD KEY REDUCE 2 VALUES 3 500 NUMBER -7 NUMBER",
        read: "VSIM KEY ELE first WITHSCORES WITHATTRIBS COUNT 100",
    }],
    families: &[Family { title: "Vector sets", category: "@vectorset", commands: commands::COMMANDS }],
    // Redis 8.8 replicates a VADD only if its element is new.
    redis_gaps: RedisGaps { has_unreplicated_writes: true, ..RedisGaps::NONE },
};

//! JSON documents: the type `ReJSON-RL` and the `JSON.*` commands of Redis 8.8.
//!
//! ```text
//! text --parse--> builder --> value (packed bytes and trees) --print--> text
//! CBOR --cbor---^               ^ path selects, commands change   `--reply--> RESP
//! ```
//!
//! A write selects its targets in the stored document, changes a copy-on-write clone, and stores the clone only if all
//! changes succeed. So a command that fails changes nothing.
//!
//! How a document is laid out in memory depends on its history. No result may depend on that layout, because a replica
//! that has loaded the document from a snapshot has another one. All limits (`limits.rs`) count layout-free quantities.

#![warn(clippy::cast_possible_truncation)]

mod builder;
mod cbor;
mod commands;
mod differences;
mod document;
mod indexing;
mod limits;
mod parse;
mod path;
mod precision;
mod print;
#[cfg(test)]
mod properties;
mod reply;
mod value;

use module_api::{DataType, Family, Module, Packaging, RedisGaps};

pub use indexing::{JsonKind, JsonPath, JsonValue};

/// The module.
pub static MODULE: Module = Module {
    name: "ReJSON",
    packaging: Packaging::Module { version: 80800, library: "rejson.so" },
    types: &[DataType {
        module_type: &document::TYPE,
        create: r#"JSON.SET KEY $ {"name":"Zoë","tags":[1,2.5,null,true],"nested":{"empty":[]}}"#,
        change: "JSON.ARRAPPEND KEY $.tags 0.1",
        read: "JSON.GET KEY",
    }],
    families: &[Family { title: "JSON", category: "@json", commands: commands::COMMANDS }],
    redis_gaps: RedisGaps {
        has_partial_failures: true,
        differs_from_redis: differences::from_redis,
        differs_on_redis: differences::on_redis,
        ..RedisGaps::NONE
    },
};

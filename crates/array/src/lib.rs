//! Sparse arrays: the type `array` and the `AR*` commands of Redis 8.8.
//!
//! Redis has arrays in its core, so MODULE LIST omits this module, and the crate `rdb` writes an [`Array`] as an RDB
//! type of its own.

mod array;
mod block;
mod commands;
#[cfg(test)]
mod properties;

use module_api::{DataType, Family, Module, Packaging, RedisGaps};

pub use crate::array::{Array, INDEX_MAX};

/// The module.
pub static MODULE: Module = Module {
    name: "array",
    packaging: Packaging::Core,
    types: &[DataType {
        module_type: &array::TYPE,
        create: "ARMSET KEY 0 first 5 1.5 18446744073709551614 last",
        change: "ARINSERT KEY NUMBER",
        read: "ARSCAN KEY 0 18446744073709551614",
    }],
    families: &[Family { title: "Arrays", category: "@array", commands: commands::COMMANDS }],
    redis_gaps: RedisGaps::NONE,
};

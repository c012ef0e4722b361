//! The probabilistic types of Redis 8.8: Bloom and cuckoo filters, count-min sketches, top-k and t-digests.
//!
//! Each type has a file with its data structure and its RDB form, and a file `commands.rs` in its folder.
//!
//! Hash functions, sizes and the order of probes are those of Redis. So a value that moves between the two servers
//! gives the same answers on both, and a replicated command has the same effect.

mod bloom;
mod count_min;
mod cuckoo;
mod dump;
mod murmur;
mod paged;
#[cfg(test)]
mod properties;
mod t_digest;
mod top_k;

use module_api::{DataType, Family, Module, Packaging, RedisGaps};

/// The largest size of a value's tables. With its header, the DUMP of such a value still fits into one argument.
const VALUE_BYTES_MAX: usize = 500 << 20;

/// The module.
pub static MODULE: Module = Module {
    name: "bf",
    packaging: Packaging::Module { version: 80800, library: "redisbloom.so" },
    types: &[
        DataType {
            module_type: &bloom::TYPE,
            create: "BF.INSERT KEY CAPACITY 2 ITEMS a b c",
            change: "BF.MADD KEY aNUMBER bNUMBER",
            read: "BF.DEBUG KEY",
        },
        DataType {
            module_type: &cuckoo::TYPE,
            create: "CF.INSERT KEY CAPACITY 4 ITEMS a b c d e",
            change: "CF.ADD KEY NUMBER",
            read: "CF.DEBUG KEY",
        },
        DataType {
            module_type: &count_min::TYPE,
            create: "CMS.INITBYDIM KEY 2000 5",
            change: "CMS.INCRBY KEY a 3",
            read: "CMS.QUERY KEY a b",
        },
        DataType {
            module_type: &top_k::TYPE,
            create: "TOPK.RESERVE KEY 3 2 2 0.9",
            change: "TOPK.INCRBY KEY a 5 b 4 c 3 d 2 NUMBER 7",
            read: "TOPK.LIST KEY WITHCOUNT",
        },
        DataType {
            module_type: &t_digest::TYPE,
            create: "TDIGEST.CREATE KEY COMPRESSION 1",
            change: "TDIGEST.ADD KEY 9 8 7 6 5 4 3 2 1 0 -1 -2 -3 -4 -5 -6 -7 0.1 NUMBER",
            read: "TDIGEST.QUANTILE KEY 0 0.3 0.5 1",
        },
    ],
    families: &[
        Family { title: "Bloom filters", category: "@bloom", commands: bloom::commands::COMMANDS },
        Family { title: "Cuckoo filters", category: "@cuckoo", commands: cuckoo::commands::COMMANDS },
        Family { title: "Count-min sketches", category: "@cms", commands: count_min::commands::COMMANDS },
        Family { title: "Top-k", category: "@topk", commands: top_k::commands::COMMANDS },
        Family { title: "t-digests", category: "@tdigest", commands: t_digest::commands::COMMANDS },
    ],
    redis_gaps: RedisGaps {
        differs_from_redis: |name, _| match name {
            "CF.LOADCHUNK" => Some("Redis replicates only the first chunk of CF.LOADCHUNK"),
            _ => random_counts(name),
        },
        differs_on_redis: |name, _| random_counts(name),
        defaults: &[
            "bf-error-rate",
            "bf-initial-size",
            "bf-expansion-factor",
            "cf-bucket-size",
            "cf-initial-size",
            "cf-max-iterations",
            "cf-expansion-factor",
        ],
        ..RedisGaps::NONE
    },
};

fn random_counts(command: &str) -> Option<&'static str> {
    matches!(command, "TOPK.ADD" | "TOPK.INCRBY").then_some("each server draws its own random numbers for a top-k")
}

/// The number of elements of a table with these dimensions; `None` if the table would exceed [`VALUE_BYTES_MAX`].
fn table_len<T>(rows: u64, columns: u64) -> Option<usize> {
    let len = usize::try_from(rows.checked_mul(columns)?).ok()?;
    (len <= VALUE_BYTES_MAX / size_of::<T>()).then_some(len)
}

//! Time series: the type `TSDB-TYPE` and the `TS.*` commands of Redis 8.8.
//!
//! ```text
//! series:  options, labels, samples, compaction rules        samples:  [ chunk ][ chunk ] ... [ open chunk ]
//! ```
//!
//! A compaction rule links two keys: its source holds the rule, and its destination names the source. The rule is in
//! force only while both agree, so deleting either key ends it.

mod aggregator;
mod chunk;
mod commands;
mod compaction;
mod filter;
mod format;
#[cfg(test)]
mod properties;
mod range;
mod relink;
mod rule;
mod samples;
mod series;
mod time_weighted;

use module_api::{DataType, Family, Module, OmittedLinks, Packaging, RedisGaps};

/// The module.
pub static MODULE: Module = Module {
    name: "timeseries",
    packaging: Packaging::Module { version: 80800, library: "redistimeseries.so" },
    types: &[DataType {
        module_type: &format::TYPE,
        create: "TS.ADD KEY 7 0.1 CHUNK_SIZE 48 DUPLICATE_POLICY SUM LABELS room hall",
        change: "TS.ADD KEY NUMBER 21.5",
        read: "TS.RANGE KEY - +",
    }],
    families: &[Family { title: "Time series", category: "@timeseries", commands: commands::COMMANDS }],
    redis_gaps: RedisGaps {
        omitted_links: Some(OmittedLinks { command: "TS.INFO", restore: relink::with_rules }),
        defaults: &[
            "ts-compaction-policy",
            "ts-duplicate-policy",
            "ts-retention-policy",
            "ts-encoding",
            "ts-chunk-size-bytes",
            "ts-ignore-max-time-diff",
            "ts-ignore-max-val-diff",
        ],
        ..RedisGaps::NONE
    },
};

/// A value and its time.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Sample {
    /// In ms, at most [`TIME_MAX`].
    time: u64,
    value: f64,
}

const TIME_MAX: u64 = i64::MAX as u64;

/// Replaces a NaN by one with fixed bits, because processors differ in the NaNs that they compute.
fn canonical(value: f64) -> f64 {
    if value.is_nan() { f64::from_bits(0x7ff8 << 48) } else { value }
}

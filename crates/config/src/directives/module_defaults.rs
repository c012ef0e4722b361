//! The directives with the options of new filters and time series.

use keyspace::{Decimal, SeriesDefaults, parse_double};

use crate::params::{DirectiveScope, Param, ParamKind};
use crate::table::integer;

pub(crate) const BF_ERROR_RATE: Param = Param::new(
    "bf-error-rate",
    DirectiveScope::Shard,
    ParamKind::Words {
        usage: "number",
        get: |s| vec![s.shard.modules.bloom.error_rate.to_string()],
        set: |s, words| {
            decimal(words, |rate| rate > 0.0 && rate < 1.0, "between 0 and 1")
                .map(|number| s.shard.modules.bloom.error_rate = number)
        },
    },
    "0.01",
    "The error rate of a Bloom filter that is created without one.",
);

pub(crate) const BF_INITIAL_SIZE: Param = Param::new(
    "bf-initial-size",
    DirectiveScope::Shard,
    integer(1, 1 << 30, |s| s.shard.modules.bloom.capacity.into(), |s, v| s.shard.modules.bloom.capacity = v as u32),
    "100",
    "The capacity of a Bloom filter that is created without one.",
);

pub(crate) const BF_EXPANSION_FACTOR: Param = Param::new(
    "bf-expansion-factor",
    DirectiveScope::Shard,
    integer(0, 32768, |s| s.shard.modules.bloom.expansion.into(), |s, v| s.shard.modules.bloom.expansion = v as u16),
    "2",
    "How many times larger each further layer of a new Bloom filter is; 0 for a filter that does not grow.",
);

pub(crate) const CF_BUCKET_SIZE: Param = Param::new(
    "cf-bucket-size",
    DirectiveScope::Shard,
    integer(1, 255, |s| s.shard.modules.cuckoo.bucket_size.into(), |s, v| s.shard.modules.cuckoo.bucket_size = v as u8),
    "2",
    "How many items a bucket of a new cuckoo filter holds.",
);

pub(crate) const CF_INITIAL_SIZE: Param = Param::new(
    "cf-initial-size",
    DirectiveScope::Shard,
    integer(4, 1 << 30, |s| s.shard.modules.cuckoo.capacity.into(), |s, v| s.shard.modules.cuckoo.capacity = v as u32),
    "1024",
    "The capacity of a cuckoo filter that is created without one.",
);

pub(crate) const CF_MAX_ITERATIONS: Param = Param::new(
    "cf-max-iterations",
    DirectiveScope::Shard,
    integer(
        1,
        65535,
        |s| s.shard.modules.cuckoo.max_iterations.into(),
        |s, v| s.shard.modules.cuckoo.max_iterations = v as u16,
    ),
    "20",
    "How many items an insertion into a new cuckoo filter displaces before the filter grows.",
);

pub(crate) const CF_EXPANSION_FACTOR: Param = Param::new(
    "cf-expansion-factor",
    DirectiveScope::Shard,
    integer(0, 32768, |s| s.shard.modules.cuckoo.expansion.into(), |s, v| s.shard.modules.cuckoo.expansion = v as u16),
    "1",
    "How many times larger each further table of a new cuckoo filter is; 0 for a filter that does not grow.",
);

pub(crate) const CF_MAX_EXPANSIONS: Param = Param::new(
    "cf-max-expansions",
    DirectiveScope::Shard,
    integer(
        1,
        65535,
        |s| s.shard.modules.cuckoo.tables_max.into(),
        |s, v| s.shard.modules.cuckoo.tables_max = v as u32,
    ),
    "32",
    "A cuckoo filter with this many tables refuses further commands that add items.",
);

pub(crate) const TS_DUPLICATE_POLICY: Param = Param::new(
    "ts-duplicate-policy",
    DirectiveScope::Shard,
    ParamKind::Choice {
        words: SeriesDefaults::DUPLICATE_POLICIES,
        get: |s| s.shard.modules.series.duplicate_policy,
        set: |s, v| s.shard.modules.series.duplicate_policy = v,
    },
    "block",
    "What a new time series does with a second sample for the same time.",
);

pub(crate) const TS_RETENTION_POLICY: Param = Param::new(
    "ts-retention-policy",
    DirectiveScope::Shard,
    integer(
        0,
        i64::MAX,
        |s| s.shard.modules.series.retention_ms.cast_signed(),
        |s, v| s.shard.modules.series.retention_ms = v.cast_unsigned(),
    ),
    "0",
    "For how many milliseconds a new time series keeps its samples; 0 for ever.",
);

pub(crate) const TS_ENCODING: Param = Param::new(
    "ts-encoding",
    DirectiveScope::Shard,
    ParamKind::Choice {
        words: SeriesDefaults::ENCODINGS,
        get: |s| s.shard.modules.series.encoding,
        set: |s, v| s.shard.modules.series.encoding = v,
    },
    "compressed",
    "The encoding that a new time series reports, and has in an RDB file.",
);

pub(crate) const TS_CHUNK_SIZE_BYTES: Param = Param {
    check: check_chunk_size,
    ..Param::new(
        "ts-chunk-size-bytes",
        DirectiveScope::Shard,
        integer(
            48,
            1 << 20,
            |s| s.shard.modules.series.chunk_bytes as i64,
            |s, v| s.shard.modules.series.chunk_bytes = v as usize,
        ),
        "4096",
        "The chunk size of a new time series, a multiple of 8.",
    )
};

pub(crate) const TS_IGNORE_MAX_TIME_DIFF: Param = Param::new(
    "ts-ignore-max-time-diff",
    DirectiveScope::Shard,
    integer(
        0,
        i64::MAX,
        |s| s.shard.modules.series.ignored_ms.cast_signed(),
        |s, v| s.shard.modules.series.ignored_ms = v.cast_unsigned(),
    ),
    "0",
    "A new time series with the policy last ignores a sample that is within this many milliseconds and within ts-ignore-max-val-diff of the last one.",
);

pub(crate) const TS_IGNORE_MAX_VAL_DIFF: Param = Param::new(
    "ts-ignore-max-val-diff",
    DirectiveScope::Shard,
    ParamKind::Words {
        usage: "number",
        get: |s| vec![s.shard.modules.series.ignored_difference.to_string()],
        set: |s, words| {
            decimal(words, |difference| (0.0..=f64::MAX).contains(&difference), "that is not negative")
                .map(|number| s.shard.modules.series.ignored_difference = number)
        },
    },
    "0",
    "The difference in value up to which ts-ignore-max-time-diff applies.",
);

fn decimal(words: &[&str], is_valid: fn(f64) -> bool, range: &str) -> Result<Decimal, String> {
    let number = if let [word] = words { parse_double(word.as_bytes()) } else { None };
    number
        .filter(|number| is_valid(*number))
        .map(Decimal::new)
        .ok_or_else(|| format!("argument must be a number {range}"))
}

fn check_chunk_size(text: &str) -> Result<(), &'static str> {
    if text.parse::<u64>().is_ok_and(|bytes| !bytes.is_multiple_of(8)) {
        Err("argument must be a multiple of 8")
    } else {
        Ok(())
    }
}

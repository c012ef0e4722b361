//! The directives about how a leader chooses the keys that it evicts, and about the values that a node spills.

use crate::params::{DirectiveScope, Param, ParamKind};
use crate::table::{INT_MAX, integer};

pub(crate) const SAMPLES: Param = Param::new(
    "maxmemory-samples",
    DirectiveScope::Node,
    integer(1, 64, |s| s.maxmemory_samples.into(), |s, v| s.maxmemory_samples = v as u32),
    "5",
    "Number of keys sampled for each eviction. More samples are more accurate, but slower.",
);

pub(crate) const TENACITY: Param = Param::new(
    "maxmemory-eviction-tenacity",
    DirectiveScope::Node,
    integer(0, 100, |s| s.maxmemory_eviction_tenacity.into(), |s, v| s.maxmemory_eviction_tenacity = v as u32),
    "10",
    "How long one round of eviction may delay writes: 0.05 ms per point up to 10, then 15 % more per point; 100 for no \
     limit.",
);

pub(crate) const RESIDENT: Param = Param::new(
    "maxmemory-resident",
    DirectiveScope::Node,
    ParamKind::Memory {
        min: 0,
        max: i64::MAX as u64,
        get: |s| s.resident_bytes_max,
        set: |s, v| s.resident_bytes_max = v,
    },
    "0",
    "How much of its data this node keeps in memory; 0 for all. It moves the least used values to a file in dir. \
     maxmemory still counts all data.",
);

pub(crate) const COLD_LOAD_TIMEOUT: Param = Param::new(
    "cold-load-timeout",
    DirectiveScope::Node,
    integer(0, INT_MAX, |s| s.cold_load_timeout_ms as i64, |s, v| s.cold_load_timeout_ms = v as u64),
    "3000",
    "Milliseconds after which a large write, transaction or script that still loads cold values is refused, because \
     its shard's other writes wait for it; 0 for no limit.",
);

//! The directives of search.

use crate::params::{DirectiveScope, Param, ParamKind};
use crate::table::integer;

pub(crate) const TIMEOUT: Param = Param::new(
    "search-timeout",
    DirectiveScope::Node,
    integer(0, i64::MAX, |s| s.search_timeout_ms.cast_signed(), |s, v| s.search_timeout_ms = v.cast_unsigned()),
    "10000",
    "How many milliseconds a search query may run, or wait for an index that is being built, before it fails. 0 means no limit.",
);

pub(crate) const MAXMEMORY_COUNTS_INDEXES: Param = Param::new(
    "maxmemory-counts-indexes",
    DirectiveScope::Shard,
    ParamKind::Flag { get: |s| s.shard.maxmemory_counts_indexes, set: |s, v| s.shard.maxmemory_counts_indexes = v },
    "no",
    "With yes, the memory of search indexes counts towards maxmemory, as in Redis.",
);

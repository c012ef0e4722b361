//! The directives that say what a client gets while its shard has no majority.

use crate::params::{DirectiveScope, Param, ParamKind};
use crate::table::integer;

pub(crate) const PROXY_TIMEOUT: Param = Param::new(
    "proxy-timeout",
    DirectiveScope::Node,
    integer(100, 3_600_000, |s| s.proxy_timeout_ms as i64, |s, v| s.proxy_timeout_ms = v as u64),
    "10000",
    "How many milliseconds a client of proxy-port waits for a shard without a master before it gets an error.",
);

pub(crate) const DISCONNECT: Param = Param::new(
    "disconnect-when-unavailable",
    DirectiveScope::Node,
    ParamKind::Flag { get: |s| s.disconnect_when_unavailable, set: |s, v| s.disconnect_when_unavailable = v },
    "no",
    "On any port, close a client's connection instead of replying UNCERTAIN, CLUSTERDOWN, NOREPLICAS or MASTERDOWN. \
     Many frameworks survive a lost connection but not these errors.",
);

//! Which directives a CONFIG SET on the proxy port changes on all nodes. These are the **shared** directives. The
//! others identify one node, hold a secret, or decide how the node's proxy behaves during an outage.

use crate::params::{DirectiveScope, Mutable, Param, params};

/// The directives that stay local, besides secrets and those that name a file.
const LOCAL_NAMES: &[&str] = &[
    "availability-zone",
    "bind-source-addr",
    "cairn-host",
    "cluster-replica-no-failover",
    "disconnect-when-unavailable",
    "masteruser",
    "proxy-timeout",
    "replica-priority",
    "requirepass",
];

/// The directives that begin with one of these stay local too.
const LOCAL_PREFIXES: &[&str] = &["cluster-announce-", "cluster-secret", "replica-announce", "tls-"];

/// Whether a CONFIG SET on the proxy port changes this directive on all nodes.
pub(crate) fn is_shared(param: &Param) -> bool {
    matches!(param.mutable, Mutable::Yes)
        && !param.secret
        && !LOCAL_NAMES.contains(&param.name)
        && !LOCAL_PREFIXES.iter().any(|prefix| param.name.starts_with(prefix))
}

/// The shared directives that no shard stores.
pub(crate) fn of_all_nodes() -> impl Iterator<Item = &'static Param> {
    params().filter(|param| is_shared(param) && param.scope == DirectiveScope::Node)
}

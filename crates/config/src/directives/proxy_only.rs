//! Which directives apply on a proxy-only node (`proxy-for`). The node refuses all others, so that nobody relies on a
//! setting that has no effect there.

/// The directives that apply.
const NAMES: &[&str] = &[
    "acl-strict",
    "acllog-max-len",
    "availability-zone",
    "bind",
    "bind-source-addr",
    "cairn-host",
    "cluster-secret",
    "cluster-secret-old",
    "daemonize",
    // The node never opens its `dir`, but packages and images set the directive.
    "dir",
    "disconnect-when-unavailable",
    "enable-debug-command",
    "enable-protected-configs",
    "http-port",
    "io-threads",
    "logfile",
    "loglevel",
    "masterauth",
    "maxclients",
    "maxmemory-clients",
    "pidfile",
    "redis-version",
    "port",
    "protected-mode",
    "proto-max-bulk-len",
    "supervised",
    "timeout",
];

/// The directives that begin with one of these apply too.
const PREFIXES: &[&str] =
    &["audit-", "client-", "commandlog-", "latency-", "proxy-", "slowlog-", "tcp-", "tls-", "unixsocket"];

/// Why a proxy-only node refuses the directive with this name; `None` if the directive applies.
pub(crate) fn refusal(name: &str) -> Option<String> {
    if NAMES.contains(&name) || PREFIXES.iter().any(|prefix| name.starts_with(prefix)) {
        return None;
    }
    let why = match name {
        "requirepass" | "aclfile" | "user" => "it takes its users and their passwords from the members",
        _ => "it holds no data and is no member, so set this on the members",
    };
    Some(format!("{name} does not apply to a proxy-only node (proxy-for): {why}"))
}

//! The proxy, HTTP, Sentinel and admin ports. Each is off by default, and has a directive that turns TLS on.

use super::tls::flag;
use crate::params::{DirectiveScope, Param, ParamKind};
use crate::settings::{PEER_PORT_OFFSET, Settings};
use crate::table::integer;
use crate::words;

pub(crate) const PROXY: Param = port(
    "proxy-port",
    |s| s.proxy_port.into(),
    |s, v| s.proxy_port = v as u16,
    "TCP port of the proxy, through which any client uses a cluster or replicated servers as one server, and \
     notices no failover; 0 for none.",
);

pub(crate) const PROXY_FOR: Param = Param::new(
    "proxy-for",
    DirectiveScope::Node,
    ParamKind::Words {
        usage: "host:port ...",
        get: |s| vec![s.proxy_for.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")],
        set: |s, w| words::members(w).map(|members| s.proxy_for = members),
    },
    "",
    "Makes this node a proxy only, without data or a vote, for the cluster or replicated server that has a node at \
     one of these client addresses. Empty for a node that holds data.",
)
.fixed();

pub(crate) const HTTP: Param = port(
    "http-port",
    |s| s.http_port.into(),
    |s, v| s.http_port = v as u16,
    "TCP port of the console and the pages /metrics, /healthz, /readyz and /startupz; 0 for none.",
);

pub(crate) const SENTINEL: Param = port(
    "sentinel-port",
    |s| s.sentinel_port.into(),
    |s, v| s.sentinel_port = v as u16,
    "TCP port on which the node answers Sentinel clients that look for the master; 0 for none.",
);

pub(crate) const ADMIN: Param = port(
    "admin-port",
    |s| s.admin_port.into(),
    |s, v| s.admin_port = v as u16,
    "TCP port of the admin API, which cairn-admin uses; 0 for none.",
);

pub(crate) const ADMIN_TLS: Param =
    flag("tls-admin", |s| s.tls.admin, |s, v| s.tls.admin = v, "no", "Clients of admin-port use TLS.").fixed();

pub(crate) const PROXY_TLS: Param =
    flag("tls-proxy", |s| s.tls.proxy, |s, v| s.tls.proxy = v, "no", "Clients of proxy-port use TLS.").fixed();

pub(crate) const HTTP_TLS: Param =
    flag("tls-http", |s| s.tls.http, |s, v| s.tls.http = v, "no", "Clients of http-port use TLS.").fixed();

pub(crate) const SENTINEL_TLS: Param =
    flag("tls-sentinel", |s| s.tls.sentinel, |s, v| s.tls.sentinel = v, "no", "Clients of sentinel-port use TLS.")
        .fixed();

const fn port(name: &'static str, get: fn(&Settings) -> i64, set: fn(&mut Settings, i64), doc: &'static str) -> Param {
    Param::new(name, DirectiveScope::Node, integer(0, 65_535, get, set), "0", doc).fixed()
}

/// Checks that a proxy-only node can connect to the addresses of `proxy-for`.
pub(crate) fn check_proxy_for(settings: &Settings) -> Result<(), (&'static str, String)> {
    for member in &settings.proxy_for {
        if member.port.checked_add(PEER_PORT_OFFSET).is_none() {
            let reason = format!("{member} is no node's client address: peers use port + {PEER_PORT_OFFSET}");
            return Err((PROXY_FOR.name, reason));
        }
        if settings.peer_secret().is_empty() && !settings.encrypts_peers() && !member.is_loopback() {
            let reason =
                format!("{member} is not on loopback: set the members' secret in cluster-secret, or tls-cluster");
            return Err((PROXY_FOR.name, reason));
        }
    }
    Ok(())
}

/// Checks that no two directives use the same port.
pub(crate) fn check(settings: &Settings) -> Result<(), (&'static str, String)> {
    let listeners = settings.listeners.iter().map(|listener| listener.port);
    let mut taken: Vec<u16> = listeners.chain([settings.port, settings.tls_port]).chain(settings.peer_port()).collect();
    let ports = [
        (ADMIN.name, settings.admin_port),
        (HTTP.name, settings.http_port),
        (SENTINEL.name, settings.sentinel_port),
        (PROXY.name, settings.proxy_port),
    ];
    for (name, port) in ports {
        if port != 0 && taken.contains(&port) {
            let reason =
                format!("port {port} is in use already: choose another one (peers use port + {PEER_PORT_OFFSET})");
            return Err((name, reason));
        }
        taken.push(port);
    }
    Ok(())
}

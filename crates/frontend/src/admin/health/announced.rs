//! Warns of an announced address that may not lead to the node. Only a client can tell: an address that is forwarded to a
//! container need not work from inside it.

use std::net::IpAddr;
use std::time::Duration;

use admin_api::Warning;
use config::{Member, Settings};

use super::warning;
use crate::service::Service;

const TRY_EVERY: Duration = Duration::from_secs(2);

pub(super) fn warnings(node: &Service) -> impl Iterator<Item = Warning> {
    let forwarded = foreign_announced_port(&node.config.current()).map(|directive| {
        let text = format!("{directive} sends clients to a port on which the node does not listen");
        warning(directive, text, "correct it, unless that port is forwarded to the node")
    });
    let unbound = announces_unbound_address(&node.config.current()).then(|| {
        let text = "replica-announce-ip sends clients to an address on which the node does not listen".to_owned();
        warning("replica-announce-ip", text, "correct it, unless that address is forwarded to the node")
    });
    let unreachable = node.replication.unreachable_announced.lock().as_ref().map(|address| {
        let text = format!("replica-announce-ip sends clients to {address}, to which the node cannot connect");
        warning("replica-announce-ip", text, "correct it, unless clients reach the node there")
    });
    forwarded.into_iter().chain(unbound.or(unreachable))
}

/// Connects to the address that Sentinel ports show for this server, until that has worked once. Separate Sentinels try
/// it themselves.
pub(crate) async fn watch(node: &Service) {
    let mut reached = None;
    while node.config.current().sentinel_port != 0 && node.control.cluster().is_none() {
        tokio::time::sleep(TRY_EVERY).await;
        let settings = node.config.current();
        let port = settings.replica_port();
        let announced = settings.replication.announced_host().map(|host| Member { host: host.to_owned(), port });
        if let Some(address) = announced.as_ref().filter(|_| announced != reached)
            && let Ok(Ok(_)) = tokio::time::timeout(TRY_EVERY, (node.process.connect)(address.to_string())).await
        {
            reached.clone_from(&announced);
        }
        *node.replication.unreachable_announced.lock() = announced.filter(|address| Some(address) != reached.as_ref());
    }
}

/// Whether a server announces an IP address that its `bind` rules out.
fn announces_unbound_address(settings: &Settings) -> bool {
    let ip = |host: &str| host.parse::<IpAddr>().ok().filter(|ip| !ip.is_unspecified());
    let announced = settings.replication.announced_host().and_then(ip).filter(|_| !settings.cluster_enabled);
    announced
        .is_some_and(|announced| settings.bind.iter().all(|bound| ip(&bound.host).is_some_and(|ip| ip != announced)))
}

/// The directive that announces a port on which the node does not listen, at the node's own address.
fn foreign_announced_port(settings: &Settings) -> Option<&'static str> {
    let (directive, port, has_other_host) = match settings.cluster_enabled {
        true => ("cluster-announce-port", settings.cluster_announce_port, !settings.cluster_announce_ip.is_empty()),
        false => (
            "replica-announce-port",
            settings.replication.announce_port,
            settings.replication.announced_host().is_some(),
        ),
    };
    (!has_other_host && ![0, settings.port, settings.tls_port, settings.proxy_port].contains(&port))
        .then_some(directive)
}

//! The addresses that nodes announce to the clients of each listener.

use std::collections::BTreeMap;
use std::sync::Arc;

use config::{Member, Settings};
use topology::NodeId;

/// The client addresses that a node announces, keyed by listener name.
pub(crate) type Announced = BTreeMap<String, Member>;

/// The announced addresses of all nodes that have been asked.
pub(crate) type AllAnnounced = Arc<BTreeMap<NodeId, Announced>>;

/// The pseudo listener name under which a node announces its `sentinel-port`, without a host. No real listener can have
/// this name.
pub(crate) const SENTINEL: &str = "(sentinel)";
/// The pseudo listener name under which a server outside of a cluster announces its `tls-port`, without a host.
pub(crate) const TLS: &str = "(tls)";

/// The addresses that this node announces.
pub(crate) fn local(settings: &Settings) -> Announced {
    let listeners = settings.listeners.iter().map(|listener| (listener.name.clone(), listener.announced.clone()));
    let has_other_port = settings.cluster_enabled || settings.replication.announce_port != 0;
    let ports = [(SENTINEL, settings.sentinel_port), (TLS, if has_other_port { 0 } else { settings.tls_port })];
    let open = ports.into_iter().filter(|(_, port)| *port != 0);
    listeners.chain(open.map(|(name, port)| (name.to_owned(), Member { host: String::new(), port }))).collect()
}

/// The last announced Sentinel address of each other node.
pub(crate) type Sentinels = BTreeMap<raft::NodeId, Member>;

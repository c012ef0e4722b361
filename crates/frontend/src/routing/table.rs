//! The routing table: what clients of this node see of the cluster, and where they are redirected. Clients of each
//! listener get the addresses of that listener.

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;

use adapters::{ClusterAdapter, DOWN, Link, PreferredEndpoint, Settings, Transport};
use config::{Config, EndpointType, Listener, Member};
use control::{Routes, TopologyObserver};
use parking_lot::RwLock;
use shard::Replica;
use slot::Slot;
use topology::{Endpoint, Mark, NodeId, View, ViewNode};

use crate::client::registry::{Client, Clients};
use crate::notifier::Notifier;

/// An immutable snapshot of the routing table. A change of the view replaces it as a whole.
#[derive(Default)]
pub(crate) struct RoutingSnapshot {
    /// The Cluster adapter, which describes the cluster in Redis's terms; `None` before the topology is known.
    pub(crate) adapter: Option<ClusterAdapter>,
    routes: Arc<Routes>,
}

impl RoutingSnapshot {
    /// Whether this node serves the shard of a slot to its clients: the shard is the node's home shard, or the node
    /// leads it.
    pub(crate) fn shows(&self, slot: Slot) -> bool {
        let route = self.adapter.as_ref().and_then(|adapter| adapter.view().route(slot));
        route.is_some_and(|route| {
            self.home() == Some(route.shard) || self.replica(route.shard).is_some_and(|replica| replica.leads())
        })
    }

    /// Whether the view names this node as the master of slots, but the replica that clients see does not lead.
    pub(crate) fn is_shown_as_master_without_leading(&self) -> bool {
        let shown = self.view().zip(self.me()).and_then(|(view, me)| view.node(me));
        shown.is_some_and(|node| !node.slots.is_empty()) && !self.served().iter().any(|replica| replica.leads())
    }
}

impl Deref for RoutingSnapshot {
    type Target = Routes;

    fn deref(&self) -> &Routes {
        &self.routes
    }
}

/// Holds the current routing snapshots, and replaces them whenever the view of the cluster changes.
pub(crate) struct RoutingTable {
    config: Config,
    clients: Arc<Clients>,
    notifier: Arc<Notifier>,
    routing_snapshot: RwLock<Arc<RoutingSnapshot>>,
    /// A snapshot for the clients of each `listener`, in the order of the directive.
    by_listener: RwLock<Vec<Arc<RoutingSnapshot>>>,
}

impl RoutingTable {
    /// Creates an empty routing table.
    pub(crate) fn new(config: Config, clients: Arc<Clients>, notifier: Arc<Notifier>) -> Self {
        Self { config, clients, notifier, routing_snapshot: RwLock::default(), by_listener: RwLock::default() }
    }

    /// The current snapshot for clients of the normal ports.
    pub(crate) fn routing_snapshot(&self) -> Arc<RoutingSnapshot> {
        Arc::clone(&self.routing_snapshot.read())
    }

    /// The current snapshot for the listener that accepted this client.
    pub(crate) fn snapshot_for(&self, client: &Client) -> Arc<RoutingSnapshot> {
        let settings = self.config.current();
        let port = hostport::port(&client.local_address);
        let accepted_it = |listener: &Listener| port == Some(listener.port);
        match settings.listeners.iter().position(accepted_it) {
            // Before the topology is known there is nothing to show.
            Some(listener) => self.by_listener.read().get(listener).cloned().unwrap_or_default(),
            None => self.routing_snapshot(),
        }
    }

    /// Whether a directive that affects the snapshots has changed since the last [`TopologyObserver::renew`].
    pub(crate) fn is_outdated(&self) -> bool {
        let routing_snapshot = self.routing_snapshot();
        routing_snapshot
            .adapter
            .as_ref()
            .is_some_and(|adapter| *adapter.settings() != self.settings(adapter.settings().myself))
    }

    fn settings(&self, myself: NodeId) -> Settings {
        let settings = self.config.current();
        let endpoint = match settings.cluster_preferred_endpoint_type {
            EndpointType::Ip => PreferredEndpoint::Ip,
            EndpointType::Hostname => PreferredEndpoint::Hostname,
            EndpointType::Unknown => PreferredEndpoint::Unknown,
        };
        Settings { myself, endpoint, full_coverage: settings.cluster_require_full_coverage }
    }
}

impl TopologyObserver for RoutingTable {
    fn renew(&self, routes: &Arc<Routes>) {
        let Some((view, me)) = routes.view().zip(routes.me()) else { return };
        let settings = self.settings(me);
        let view = match settings.endpoint {
            PreferredEndpoint::Hostname => Arc::new(without_shared_names(view)),
            _ => Arc::clone(view),
        };
        let adapter = ClusterAdapter::new(view, settings, links(routes));
        if !adapter.is_ok() {
            // As in Redis, unblock all clients while the cluster is down: what they wait for may never come.
            routes.replicas().for_each(|replica| replica.shard.unblock_all(DOWN));
        }
        // Connect the replicas to the notifier BEFORE clients are routed to them.
        let is_home = |replica: &Arc<Replica>| home_of(routes).is_some_and(|home| Arc::ptr_eq(home, replica));
        routes.replicas().for_each(|replica| self.notifier.follow(&replica.shard, is_home(replica)));
        let before = self.routing_snapshot();
        let settings = self.config.current();
        let by_listener =
            settings.listeners.iter().map(|listener| Arc::new(snapshot_for_listener(listener, &adapter, routes)));
        *self.by_listener.write() = by_listener.collect();
        *self.routing_snapshot.write() =
            Arc::new(RoutingSnapshot { adapter: Some(adapter), routes: Arc::clone(routes) });
        let has_left = |replica: &Arc<Replica>| !routes.holds(replica);
        if before.replicas().any(has_left) || home_of(&before).is_some_and(|home| !is_home(home)) {
            self.notifier.invalidate_all();
        }
    }

    fn moved(&self, slot: Slot, client: u64) -> Option<String> {
        let client = self.clients.get(client);
        let transport = client.as_ref().map_or(Transport::Plain, |client| client.transport);
        let routing_snapshot = client.map_or_else(|| self.routing_snapshot(), |client| self.snapshot_for(&client));
        routing_snapshot.adapter.as_ref()?.moved_elsewhere(slot, transport)
    }
}

/// The home replica, which clients use even while it does not lead.
fn home_of(routes: &Routes) -> Option<&Arc<Replica>> {
    routes.replica(routes.home()?)
}

/// Replaces a host name by the IP address if several nodes announce that name. With the name, clients could reach any
/// of these nodes.
fn without_shared_names(view: &View) -> View {
    let name = |node: &ViewNode| (node.endpoint.hostname.clone(), node.endpoint.client_port());
    let mut counts = BTreeMap::new();
    for node in view.nodes().iter().filter(|node| node.mark != Mark::Failed && !node.endpoint.hostname.is_empty()) {
        *counts.entry(name(node)).or_insert(0) += 1;
    }
    let is_shared = |node: &ViewNode| counts.get(&name(node)).is_some_and(|count| *count > 1);
    view.with_endpoints(|node| {
        is_shared(node).then(|| Endpoint { hostname: node.endpoint.ip.clone(), ..node.endpoint.clone() })
    })
}

fn links(routes: &Routes) -> BTreeMap<NodeId, Link> {
    let link = |(node, is_up): (&NodeId, &bool)| (*node, Link { is_up: *is_up, ..Link::default() });
    routes.links().iter().map(link).collect()
}

/// Builds the routing snapshot for the clients of `listener`. The snapshot has no adapter until the listeners of the
/// other nodes are known.
fn snapshot_for_listener(listener: &Listener, adapter: &ClusterAdapter, routes: &Arc<Routes>) -> RoutingSnapshot {
    let endpoint = |node: &ViewNode| {
        let Member { host, port } = routes.announced(node.id, &listener.name)?.clone();
        // A listener is either TLS or plain, so announce its one port as both `port` and `tls_port`.
        Some(Endpoint { ip: host, port, tls_port: port, hostname: String::new(), ..node.endpoint.clone() })
    };
    let adapter = routes.knows_listeners().then(|| {
        let settings = Settings { endpoint: PreferredEndpoint::Ip, ..*adapter.settings() };
        ClusterAdapter::new(Arc::new(adapter.view().with_endpoints(endpoint)), settings, links(routes))
    });
    RoutingSnapshot { adapter, routes: Arc::clone(routes) }
}

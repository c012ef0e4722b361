//! What clients of this node are shown of the cluster, and where they are redirected. Clients of each listener get the
//! addresses of that listener.

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;

use config::{Config, EndpointType, Listener, Member};
use faces::{DOWN, Face, Link, PreferredEndpoint, Settings, Transport};
use membership::{Guide, Routes};
use parking_lot::RwLock;
use shard::Replica;
use slot::Slot;
use topology::{Endpoint, Mark, NodeId, View, ViewNode};

use crate::clients::{Client, Clients};
use crate::not_run::ELSEWHERE;
use crate::notifier::Notifier;
use crate::replication::split_address;

/// What clients are shown at one moment. Replaced as a whole, never changed.
#[derive(Default)]
pub(crate) struct Signs {
    /// The cluster in Redis's terms; `None` before the topology is known.
    pub(crate) face: Option<Face>,
    routes: Arc<Routes>,
}

impl Signs {
    /// Whether clients of this node are shown the shard of a slot: it is the home of the node, or the node leads it.
    pub(crate) fn shows(&self, slot: Slot) -> bool {
        let route = self.face.as_ref().and_then(|face| face.view().route(slot));
        route.is_some_and(|route| {
            self.home() == Some(route.shard) || self.replica(route.shard).is_some_and(|replica| replica.leads())
        })
    }
}

impl Deref for Signs {
    type Target = Routes;

    fn deref(&self) -> &Routes {
        &self.routes
    }
}

/// See the module.
pub(crate) struct Signpost {
    config: Config,
    clients: Arc<Clients>,
    notifier: Arc<Notifier>,
    signs: RwLock<Arc<Signs>>,
    /// For the clients of each `listener`, in the order of the directive.
    by_listener: RwLock<Vec<Arc<Signs>>>,
}

impl Signpost {
    /// A signpost that shows nothing yet.
    pub(crate) fn new(config: Config, clients: Arc<Clients>, notifier: Arc<Notifier>) -> Self {
        Self { config, clients, notifier, signs: RwLock::default(), by_listener: RwLock::default() }
    }

    /// What clients are shown now.
    pub(crate) fn signs(&self) -> Arc<Signs> {
        Arc::clone(&self.signs.read())
    }

    /// What this client is shown now.
    pub(crate) fn signs_for(&self, client: &Client) -> Arc<Signs> {
        let settings = self.config.current();
        let (_, port) = split_address(&client.local_address);
        let accepted_it = |listener: &Listener| port.parse::<u16>() == Ok(listener.port);
        match settings.listeners.iter().position(accepted_it) {
            // Before the topology is known there is nothing to show.
            Some(listener) => self.by_listener.read().get(listener).cloned().unwrap_or_default(),
            None => self.signs(),
        }
    }

    /// Whether a directive about what clients are shown has changed since the last [`Guide::renew`].
    pub(crate) fn is_outdated(&self) -> bool {
        let signs = self.signs();
        signs.face.as_ref().is_some_and(|face| *face.settings() != self.settings(face.settings().myself))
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

impl Guide for Signpost {
    fn renew(&self, routes: &Arc<Routes>) {
        let Some((view, me)) = routes.view().zip(routes.me()) else { return };
        let settings = self.settings(me);
        let view = match settings.endpoint {
            PreferredEndpoint::Hostname => Arc::new(without_shared_names(view)),
            _ => Arc::clone(view),
        };
        let face = Face::new(view, settings, links(routes));
        if !face.is_ok() {
            // As in Redis: what blocked clients wait for may never come.
            routes.replicas().for_each(|replica| replica.shard.unblock_all(DOWN));
        }
        // BEFORE clients are sent to them.
        let is_home = |replica: &Arc<Replica>| home_of(routes).is_some_and(|home| Arc::ptr_eq(home, replica));
        routes.replicas().for_each(|replica| self.notifier.follow(&replica.shard, is_home(replica)));
        let before = self.signs();
        let settings = self.config.current();
        let by_listener = settings.listeners.iter().map(|listener| Arc::new(signs_of(listener, &face, routes)));
        *self.by_listener.write() = by_listener.collect();
        *self.signs.write() = Arc::new(Signs { face: Some(face), routes: Arc::clone(routes) });
        let has_left = |replica: &Arc<Replica>| !routes.holds(replica);
        if before.replicas().any(has_left) || home_of(&before).is_some_and(|home| !is_home(home)) {
            self.notifier.drop_everything();
        }
    }

    fn moved(&self, slot: Slot, client: u64) -> Option<String> {
        let client = self.clients.get(client);
        if client.as_ref().is_some_and(|client| client.guest.is_some()) {
            return Some(ELSEWHERE.to_owned());
        }
        let transport = client.as_ref().map_or(Transport::Plain, |client| client.transport);
        let signs = client.map_or_else(|| self.signs(), |client| self.signs_for(&client));
        signs.face.as_ref()?.moved_elsewhere(slot, transport)
    }
}

/// The replica that clients are shown even while it does not lead.
fn home_of(routes: &Routes) -> Option<&Arc<Replica>> {
    routes.replica(routes.home()?)
}

/// Shows IP addresses instead of host names that several nodes announce: clients would reach any one of them.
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

/// The cluster as the clients of a listener reach it. It has no face until the listeners of the other nodes are known.
fn signs_of(listener: &Listener, face: &Face, routes: &Arc<Routes>) -> Signs {
    let endpoint = |node: &ViewNode| {
        let Member { host, port } = routes.announced(node.id, &listener.name)?.clone();
        // The listener has one transport, so its clients are told one port.
        Some(Endpoint { ip: host, port, tls_port: port, hostname: String::new(), ..node.endpoint.clone() })
    };
    let face = routes.knows_listeners().then(|| {
        let settings = Settings { endpoint: PreferredEndpoint::Ip, ..*face.settings() };
        Face::new(Arc::new(face.view().with_endpoints(endpoint)), settings, links(routes))
    });
    Signs { face, routes: Arc::clone(routes) }
}

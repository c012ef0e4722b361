//! What a node knows about its cluster: the topology, which nodes are alive, who leads each shard, and the replicas on
//! this node.
//!
//! - `cluster/meta.rs` holds the topology, and commits changes to it.
//! - `cluster/routes.rs` says where each slot is served. The routes are derived again whenever any of this state
//!   changes.
//!
//! The raft thread keeps this state up to date. Only the routes may also be rebuilt on another thread, after a CONFIG
//! SET. Connections use [`Cluster::routes`] and what a [`TopologyObserver`] derives from the routes. reconciler.rs
//! reconciles this node with the topology.

mod admission;
mod availability;
mod meta;
mod routes;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use config::Config;
use parking_lot::{Mutex, RwLock};
use raft::{Class, GroupId, Transport};
use shard::Replica;
use slot::Slot;
use tokio::sync::{Notify, mpsc, oneshot, watch};
use topology::{Mark, NodeId, Overlay, ShardId, Topology, View, generation_of};

use admission::Admission;
pub use meta::{Decision, Meta, Undecided};
pub(crate) use meta::{decode_change, encode_change, stored_topology};
pub use routes::Routes;

use crate::identity::local_node::LocalNode;
use crate::migration::open_slots::OpenSlots;
use crate::not_done::NotDone;
use crate::peer::addresses::{Addresses, PeerTransport, peer};
use crate::peer::announced::{AllAnnounced, Announced};
use crate::peer::messages::{FailedNodes, Request};
use crate::recovery::state::RecoveryState;

/// The timeout of an announcement. The sender does not wait for the answer.
pub(crate) const ANNOUNCE_TIMEOUT: Duration = Duration::from_millis(500);
/// How long a node's announcement that it is stopping stays valid. A node that restarts within this time announces that
/// it is running, and retries until every other node has answered. Otherwise a hidden leader (see
/// `reconciler/leadership.rs`) would not try to transfer its leadership to that node, and would serve clients too
/// early.
pub(crate) const STOPPING_FOR_NS: u64 = 10_000_000_000;
/// The pause between two attempts to announce that this node is running again.
pub(crate) const ANNOUNCE_EVERY: Duration = Duration::from_millis(250);
/// The most CLUSTER MEET requests that may be queued.
pub(crate) const MEETS_MAX: usize = 64;

/// Is notified when the routes change, and updates the clients' routing table. Also builds the redirects for clients.
pub trait TopologyObserver: Send + Sync {
    /// Receives the new routes. Called before any other part of the node is notified of the change.
    fn renew(&self, routes: &Arc<Routes>);
    /// Builds the error that redirects `client` to the node that serves `slot`. `None` if that node is unknown, or is
    /// this node.
    fn moved(&self, slot: Slot, client: u64) -> Option<String>;
}

/// What this node knows about its cluster: the metadata group, the local replicas, the health of the nodes, and the
/// routes.
pub struct Cluster {
    local: Arc<LocalNode>,
    config: Config,
    observer: Arc<dyn TopologyObserver>,
    pub(crate) meta: RwLock<Option<Arc<Meta>>>,
    pub(crate) replicas: Mutex<BTreeMap<ShardId, Arc<Replica>>>,
    pub(crate) overlay: Mutex<Overlay>,
    /// The nodes that have announced that they are stopping, and when each announcement expires, by the monotonic
    /// clock.
    stopping: Mutex<BTreeMap<NodeId, u64>>,
    /// Whether this node has announced that it is stopping. If so, it no longer announces that it is running. The lock
    /// is held while either announcement is sent.
    pub(crate) has_announced_stopping: Mutex<bool>,
    /// The nodes without a connection to this one. `None` if the transport does not report connections.
    unlinked: Mutex<Option<BTreeSet<NodeId>>>,
    routes: RwLock<Arc<Routes>>,
    pub(crate) addresses: Arc<Addresses>,
    /// The listener addresses of all nodes (see `peer/listener_addresses.rs`); empty if this node has no listeners.
    announced: RwLock<AllAnnounced>,
    /// The version of the routes. It is incremented whenever they change.
    version: AtomicU64,
    /// Publishes the version of the routes after every change.
    routes_version: watch::Sender<u64>,
    /// Notified of every event that may change the routes or the set of replicas that this node should hold.
    pub(crate) changed: Arc<Notify>,
    meets: mpsc::Sender<WaitingMeet>,
    pub(crate) waiting_meets: Mutex<Option<mpsc::Receiver<WaitingMeet>>>,
    resets: mpsc::Sender<Reset>,
    pub(crate) waiting_resets: Mutex<Option<mpsc::Receiver<Reset>>>,
    /// Held while this node's metadata group is replaced: in the last step of a join, a reset or a recovery.
    pub(crate) moving: tokio::sync::Mutex<()>,
    /// Set while this node has asked to join another cluster and gets no decision. The join stays pending until a
    /// decision arrives, or until CLUSTER RESET.
    pub(crate) join_is_stuck: AtomicBool,
    /// The recently logged warnings about other nodes, each with the monotonic time at which it was logged.
    pub(crate) warned: Mutex<BTreeMap<String, u64>>,
    /// The slots that SETSLOT has opened on this node and that the topology does not list as open yet.
    pub(crate) open_slots: OpenSlots,
    /// How many times CLUSTER RESET has reset this node. A MEET that was requested before a reset is dropped.
    pub(crate) reset_count: AtomicU64,
    pub(crate) recovery: RecoveryState,
    /// While the cluster is being formed: the nodes in `initial-members` that do not answer.
    pub(crate) missing_members: Mutex<Vec<String>>,
    pub(crate) admission: Admission,
}

/// A CLUSTER MEET request, with the peer address of the other node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Meet {
    pub(crate) address: String,
}

impl Meet {
    /// Creates a request to meet the node at this host and peer port.
    pub fn at(host: &str, peer_port: u16) -> Self {
        Self { address: hostport::join(host, peer_port) }
    }
}

/// A queued CLUSTER MEET request, with the node's `reset_count` at the time of the request.
type WaitingMeet = (Meet, u64);

/// A CLUSTER RESET request.
pub(crate) struct Reset {
    /// The metadata group of the cluster that the node leaves.
    pub(crate) of: GroupId,
    /// Whether the node gets a new id.
    pub(crate) hard: bool,
    /// Receives the result of the reset.
    pub(crate) result_sender: oneshot::Sender<Result<(), NotDone>>,
}

impl Cluster {
    pub(crate) fn new(local: Arc<LocalNode>, config: &Config, observer: Arc<dyn TopologyObserver>) -> Self {
        let (meets, waiting_meets) = mpsc::channel(MEETS_MAX);
        let (resets, waiting_resets) = mpsc::channel(1);
        let changed = Arc::new(Notify::new());
        let again = Arc::clone(&changed);
        // The routes that clients see also depend on the configuration, so rebuild them when it changes.
        config.watch(move |_| again.notify_one());
        Self {
            local,
            config: config.clone(),
            observer,
            meta: RwLock::new(None),
            replicas: Mutex::default(),
            overlay: Mutex::default(),
            stopping: Mutex::default(),
            has_announced_stopping: Mutex::new(false),
            unlinked: Mutex::default(),
            routes: RwLock::default(),
            addresses: Arc::default(),
            announced: RwLock::default(),
            version: AtomicU64::new(0),
            routes_version: watch::Sender::new(0),
            changed,
            meets,
            waiting_meets: Mutex::new(Some(waiting_meets)),
            resets,
            waiting_resets: Mutex::new(Some(waiting_resets)),
            moving: tokio::sync::Mutex::default(),
            join_is_stuck: AtomicBool::new(false),
            warned: Mutex::default(),
            open_slots: OpenSlots::default(),
            reset_count: AtomicU64::new(0),
            recovery: RecoveryState::new(),
            missing_members: Mutex::default(),
            admission: Admission::default(),
        }
    }

    /// This node's id.
    pub fn me(&self) -> NodeId {
        NodeId(self.local.id().0)
    }

    /// This node's replica of the metadata group, once it is open.
    pub fn meta(&self) -> Option<Arc<Meta>> {
        self.meta.read().clone()
    }

    /// The topology as this node knows it.
    pub fn topology(&self) -> Option<Arc<Topology>> {
        self.meta()?.topology()
    }

    /// The topology of the cluster `of` as this node knows it, even while its metadata group is not open.
    pub(crate) fn last_topology(&self, of: GroupId) -> Option<Arc<Topology>> {
        let last = self.topology().or_else(|| self.recovery.last_topology.lock().clone());
        last.filter(|topology| topology.cluster().0 == of.0)
    }

    /// Whether `topology` dates from after this node joined the cluster. A node that has just joined first replays
    /// older log entries. A topology from that time does not list this node's replica of the metadata group, because
    /// that replica gets a new id with every join.
    pub(crate) fn is_current(&self, topology: &Topology) -> bool {
        let local = self.meta().map(|meta| meta.identity.replica.0);
        topology.node(self.me()).is_some() && topology.meta().iter().any(|replica| Some(replica.id.0) == local)
    }

    /// While the cluster is being formed: the nodes in `initial-members` that do not answer.
    pub fn missing_members(&self) -> Vec<String> {
        self.missing_members.lock().clone()
    }

    /// The current routes.
    pub(crate) fn routes(&self) -> Arc<Routes> {
        Arc::clone(&self.routes.read())
    }

    /// Builds the error that redirects `client` to the node that serves `slot`. `None` if that node is unknown, or is
    /// this node.
    pub(crate) fn moved(&self, slot: Slot, client: u64) -> Option<String> {
        self.observer.moved(slot, client)
    }

    /// The addresses that the nodes announce to the clients of their listeners.
    pub(crate) fn announced_by_all(&self) -> AllAnnounced {
        Arc::clone(&self.announced.read())
    }

    /// Replaces the announced addresses of all nodes.
    pub(crate) fn announce_all(&self, announced: BTreeMap<NodeId, Announced>) {
        if *self.announced_by_all() != announced {
            *self.announced.write() = Arc::new(announced);
            self.changed.notify_one();
        }
    }

    /// A number that rises with every change of the routes. Reading it is one atomic load.
    pub fn version(&self) -> u64 {
        self.version.load(Ordering::Acquire)
    }

    /// Subscribes to changes of the routes. The receiver gets each new version.
    pub fn watch_routes(&self) -> watch::Receiver<u64> {
        self.routes_version.subscribe()
    }

    /// This node's replica of a shard.
    pub(crate) fn replica(&self, shard: ShardId) -> Option<Arc<Replica>> {
        self.replicas.lock().get(&shard).cloned()
    }

    /// The replicas of shards that this node holds.
    pub(crate) fn replicas(&self) -> Vec<(ShardId, Arc<Replica>)> {
        self.replicas.lock().iter().map(|(&shard, replica)| (shard, Arc::clone(replica))).collect()
    }

    /// Queues a CLUSTER MEET request. Returns false if the queue is full.
    pub fn meet(&self, meet: Meet) -> bool {
        self.meets.try_send((meet, self.reset_count.load(Ordering::Relaxed))).is_ok()
    }

    /// Asks the raft thread to drop all state of the cluster `of` and to bootstrap a new cluster. If `hard` is set, the
    /// node gets a new id.
    pub(crate) async fn reinitialize(&self, of: GroupId, hard: bool) -> Result<(), NotDone> {
        let (result_sender, done) = oneshot::channel();
        let stopping = || NotDone::from("The node is stopping");
        self.resets.send(Reset { of, hard, result_sender }).await.map_err(|_| stopping())?;
        done.await.unwrap_or_else(|_| Err(stopping()))
    }

    /// Records which nodes have failed, according to the leader of the metadata group. Ignores a leader whose term is
    /// before that of this node's replica.
    pub(crate) fn record_failed(&self, report: &FailedNodes) {
        let Some(meta) = self.meta().filter(|meta| meta.identity.group == report.cluster) else { return };
        let Some(topology) = meta.topology() else { return };
        let own_term = meta.status().term;
        if report.term < own_term {
            return;
        }
        if generation_of(report.term) > generation_of(own_term) {
            self.recovery.check_now.notify_one();
        }
        let mut is_new = false;
        {
            let mut overlay = self.overlay.lock();
            for &node in topology.nodes().keys() {
                let mark = if report.failed.contains(&node) && node != self.me() { Mark::Failed } else { Mark::Live };
                if overlay.mark(node, mark) {
                    is_new = true;
                    let state = if mark == Mark::Failed { "does not answer: it has failed" } else { "answers again" };
                    tracing::info!("node {} {state}", named(&topology, node));
                }
            }
        }
        if is_new {
            self.renew();
        }
    }

    /// Records that a node has announced that it is stopping.
    pub(crate) fn record_stopping(&self, node: NodeId, now_ns: u64) {
        let mut stopping = self.stopping.lock();
        stopping.retain(|_, until_ns| *until_ns > now_ns);
        if self.topology().is_some_and(|topology| topology.node(node).is_some()) {
            stopping.insert(node, now_ns + STOPPING_FOR_NS);
        }
    }

    /// Records that a node is running, whatever it announced before.
    pub(crate) fn record_running(&self, node: NodeId) {
        self.stopping.lock().remove(&node);
        self.recovery.check_now.notify_one();
    }

    /// The nodes that have recently announced that they are stopping, in the order of their ids.
    pub(crate) fn stopping(&self, now_ns: u64) -> Vec<NodeId> {
        let stopping = self.stopping.lock();
        stopping.iter().filter(|(_, until_ns)| **until_ns > now_ns).map(|(node, _)| *node).collect()
    }

    /// Records which nodes have no connection to this one. All other nodes count as connected.
    pub(crate) fn unlinked(&self, nodes: BTreeSet<NodeId>) {
        let is_new = {
            let mut unlinked = self.unlinked.lock();
            let is_new = unlinked.as_ref().is_none_or(|known| *known != nodes);
            *unlinked = Some(nodes);
            is_new
        };
        if is_new {
            self.renew();
        }
    }

    /// The nodes that had no connection to this one at the last two checks.
    pub fn unlinked_nodes(&self) -> BTreeSet<NodeId> {
        self.unlinked.lock().clone().unwrap_or_default()
    }

    /// Records whether a node of another cluster serves at the address of this member.
    pub(crate) fn record_displaced(&self, node: NodeId, is_displaced: bool) {
        if self.overlay.lock().displace(node, is_displaced) {
            self.renew();
        }
    }

    /// The client addresses of the members at which nodes of another cluster serve.
    pub fn displaced_members(&self) -> Vec<String> {
        let Some(topology) = self.topology() else { return Vec::new() };
        self.overlay.lock().displaced().map(|node| named(&topology, node)).collect()
    }

    /// Whether each node has a connection to this one. If the transport does not report connections, every node that
    /// has not failed counts as connected.
    fn links(&self, topology: &Topology, overlay: &Overlay) -> BTreeMap<NodeId, bool> {
        let unlinked = self.unlinked.lock();
        let is_up = |node: &NodeId| match &*unlinked {
            Some(unlinked) => !unlinked.contains(node),
            None => overlay.mark_of(*node) == Mark::Live,
        };
        topology.nodes().keys().map(|node| (*node, is_up(node))).collect()
    }

    /// Counts the shards with slots that have fewer working voters than they should, as far as this node knows. For a
    /// shard that this node leads, a voter works if it answers. For other shards, the node relies on the failure
    /// reports of the metadata group's leader and on its own connections.
    pub fn underreplicated_shards(&self) -> Option<usize> {
        let (topology, replicas) = (self.topology()?, self.replicas.lock().clone());
        let (overlay, unlinked) = (self.overlay.lock(), self.unlinked.lock());
        let is_gone = |node: &NodeId| unlinked.as_ref().is_some_and(|unlinked| unlinked.contains(node));
        let participates = |shard: ShardId, voter: &topology::Replica| match replicas.get(&shard) {
            Some(local) if local.leads() => local.hears(raft::ReplicaId(voter.id.0)),
            local if voter.node == self.me() => local.is_some(),
            _ => overlay.mark_of(voter.node) == Mark::Live && !is_gone(&voter.node),
        };
        Some(topology.underreplicated_shards(participates))
    }

    /// How many shards with slots would lose a majority of their voters if one availability zone or one host failed.
    pub fn shards_in_one_failure_domain(&self) -> Option<usize> {
        let risks = self.topology()?.risks();
        Some(risks.into_iter().flat_map(|risk| risk.shards).collect::<BTreeSet<_>>().len())
    }

    /// Records which node leads a shard in this term. Rebuilds the routes if the leader or term is new.
    pub(crate) fn announced(&self, shard: ShardId, term: u64, node: NodeId) {
        if self.overlay.lock().announce(shard, term, node) {
            if let Some(topology) = self.topology() {
                tracing::info!("node {} leads shard {}, term {term}", named(&topology, node), GroupId(shard.0));
            }
            self.renew();
        }
    }

    /// In a recovered cluster: drops the announcements in `earlier` that the topology has not confirmed since. They may
    /// come from another history, whose terms can outrank those of the real leaders. Returns the unconfirmed ones that
    /// remain, for the next call.
    pub(crate) fn drop_unconfirmed_leaders(&self, earlier: &Overlay) -> Overlay {
        let in_touch = self.meta().filter(|meta| !meta.is_cut_off()).and_then(|meta| meta.topology());
        let Some(topology) = in_touch.filter(|topology| topology.is_recovered()) else {
            return Overlay::default();
        };
        if self.overlay.lock().drop_leaders(&earlier.unconfirmed(&topology)) {
            self.renew();
        }
        self.overlay.lock().unconfirmed(&topology)
    }

    /// Sends a request to every other node of the cluster, without waiting for answers. A node that misses the request
    /// gets the same information in another way.
    pub(crate) fn notify_others(&self, topology: &Topology, transport: &PeerTransport, request: &Request) {
        let message = request.encode();
        for (id, other) in topology.nodes().iter().filter(|(id, _)| **id != self.me()) {
            drop(transport.request(
                &peer(*id, &other.endpoint),
                Class::Control,
                message.clone().into(),
                ANNOUNCE_TIMEOUT,
            ));
        }
    }

    /// Derives new routes from the topology, the announced leaders and the replicas on this node.
    pub fn renew(&self) {
        // Take this lock before reading the topology, so that an older view never replaces a newer one.
        let mut overlay = self.overlay.lock();
        let Some(topology) = self.topology() else { return };
        // Adopt the topology's ACL users BEFORE clients are served with this topology. Skip a topology that predates
        // this node's join.
        let is_current = self.is_current(&topology);
        if is_current {
            let users = topology.users();
            self.config.adopt_users(topology.cluster().0, users.version, &users.payload);
        }
        self.admission.follow(&topology, is_current, &self.config);
        overlay.prune(&topology);
        // Drop the announcements of forgotten nodes, so that a node that joins again does not count as stopping.
        self.stopping.lock().retain(|node, _| topology.node(*node).is_some());
        if topology.is_recovered() {
            self.recovery.removed.follow(self.addresses.all(), &topology);
        }
        self.addresses.follow(&topology);
        let links = self.links(&topology, &overlay);
        let (view, replicas) = (View::new(&topology, &overlay), self.replicas.lock().clone());
        let routes = Arc::new(Routes::new(view, self.me(), &topology, replicas, links, self.announced_by_all()));
        self.observer.renew(&routes);
        // Increment the version while the lock is held: a session that has waited for these routes must not read the
        // old version.
        let mut current = self.routes.write();
        *current = routes;
        let version = self.version.fetch_add(1, Ordering::AcqRel) + 1;
        drop(current);
        drop(overlay);
        self.routes_version.send_replace(version);
    }
}

/// Names a node for log messages: by its client address and, if it has one, its `cluster-announce-human-nodename`. A
/// node that the topology does not list is named by its id.
pub(crate) fn named(topology: &Topology, node: NodeId) -> String {
    let Some(endpoint) = topology.node(node).map(|known| &known.endpoint) else { return node.to_string() };
    let address = hostport::join(&endpoint.ip, endpoint.client_port());
    if endpoint.nodename.is_empty() { address } else { format!("{address} ({})", endpoint.nodename) }
}

//! Defines [`ControlPlane`], the central state of a node. It has one field for each topic, such as failover or
//! quarantine.
//!
//! Each field's type is defined in the folder of its topic, and does not depend on this module. The tasks and
//! operations of a topic are functions in that folder. The methods of [`ControlPlane`] only answer the questions that all
//! topics ask.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use config::Config;
use parking_lot::RwLock;
use platform::{DynClock, DynLogStore, Random};
use raft::{Clock, GroupConfig, GroupId, Member, NodeId, PeerAddress, PeerLink, ReplicaId, Traffic, Transport};
use shard::{Fence, Replica};
use topology::{Endpoint, Mark, ShardId};

use crate::check_report::LedChecks;
use crate::clock::skew::ClockCheck;
use crate::cluster::{Cluster, Meta, TopologyObserver, named};
use crate::failover::state::FailoverState;
use crate::identity::local_node::{LocalNode, ManifestStore};
use crate::identity::local_process::LocalProcess;
use crate::identity::manifest::Peering;
use crate::identity::process_lease::ProcessLease;
use crate::lifecycle::Failure;
use crate::mode::Mode;
use crate::peer::addresses::{PeerTransport, peer};
use crate::peer::network::{Backend, Network};
use crate::propagation::state::PropagationState;
use crate::propagation::user_warnings;
use crate::proxy_only::downstream::Downstream;
use crate::proxy_only::upstream::Upstream;
use crate::pubsub::broadcast::{Broadcast, Subscribers};
use crate::quarantine::acknowledged::Notes;
use crate::quarantine::state::QuarantineState;
use crate::replicas::resources::ReplicaResources;
use crate::single_shard::conflict::Rival;
use crate::single_shard::state::{OpenPort, SingleShard};
use crate::survivors::state::Survivors;
use crate::upgrade::formats::{FormatAgreement, Formats};
use crate::zone_readers::table::ZoneReaders;

/// The dependencies and options with which the control plane is created.
pub struct ControlPlaneOptions {
    /// The node's id, for the life of its `dir`.
    pub id: NodeId,
    /// A random number that identifies this process. It is used to detect a second process with the same node id,
    /// started from a copy of the node's `dir`.
    pub run: u64,
    /// The index of this node in `initial-members`; `None` without that directive.
    pub member_index: Option<usize>,
    /// The IP address at which other nodes reach this machine. It is used if `bind` names no specific address.
    pub local_ip: Option<String>,
    /// The newest format versions that this binary can read.
    pub formats: Formats,
    /// Stores the node's id and its replica manifest.
    pub record: Box<dyn ManifestStore>,
    /// Stores the log ids that other replicas have acknowledged.
    pub notes: Box<dyn Notes>,
    /// The server's configuration.
    pub config: Config,
    /// The wall clock and the monotonic clock.
    pub clock: DynClock,
    /// The source of random numbers.
    pub random: Arc<dyn Random>,
    /// The threads, limits and callbacks that the node's replicas share.
    pub resources: ReplicaResources,
    /// Is notified when the routes change, and updates the clients' routing table.
    pub observer: Arc<dyn TopologyObserver>,
    /// Receives the Pub/Sub messages of other nodes.
    pub subscribers: Arc<dyn Subscribers>,
    /// Runs the commands that other nodes forward for their proxy clients.
    pub backend: Arc<dyn Backend>,
    /// Opens the peer port on demand, for a server that gets peers without `initial-members`.
    pub open_port: OpenPort,
    /// Set for a vote-only node: the peers that it asks to admit it to their shard.
    pub peering: Option<Peering>,
}

/// The control plane of a node: its replicas, its cluster state, and what it knows about other nodes.
pub struct ControlPlane {
    pub(crate) local: Arc<LocalNode>,
    pub(crate) process: LocalProcess,
    pub(crate) config: Config,
    pub(crate) clock: DynClock,
    pub(crate) clock_check: ClockCheck,
    /// The source of random numbers.
    pub random: Arc<dyn Random>,
    pub(crate) resources: ReplicaResources,
    pub(crate) log_store: DynLogStore,
    /// The replica of the node's home shard. It serves clients unless the routes name another replica.
    home: RwLock<Arc<Replica>>,
    pub(crate) mode: Mode,
    pub(crate) network: Network,
    pub(crate) failover: FailoverState,
    /// The replicas in this node's zone that can answer the reads of its proxy.
    pub zone_readers: ZoneReaders,
    pub(crate) checks: LedChecks,
    pub(crate) propagation: PropagationState,
    pub(crate) quarantine: QuarantineState,
    pub(crate) survivors: Survivors,
}

impl ControlPlane {
    /// Creates the control plane of a node that holds no data yet. The settings of its home shard will be applied to
    /// `log_store`.
    pub fn new(options: ControlPlaneOptions, log_store: &DynLogStore) -> io::Result<Self> {
        let ControlPlaneOptions { config, clock, resources, observer, .. } = options;
        let local = Arc::new(LocalNode::new(options.id, options.record));
        let mode = match config.current() {
            settings if settings.is_proxy_only() => Mode::ProxyOnly(Arc::default()),
            settings if settings.cluster_enabled => {
                Mode::Cluster(Box::new(Cluster::new(Arc::clone(&local), &config, observer)))
            }
            _ => Mode::SingleShard(Box::new(SingleShard::new(options.open_port, options.peering))),
        };
        let (fence, group) = match &mode {
            Mode::Cluster(_) => (Fence::closed(), Arc::default()),
            Mode::SingleShard(shard) => (Fence::All, Arc::clone(&shard.group)),
            Mode::ProxyOnly(_) => (Fence::All, Arc::default()),
        };
        let propagation = PropagationState::default();
        let home = resources.new_replica(fence, &config, &clock, log_store, group, &propagation.applied_settings)?;
        propagation.applied_settings.set_home(&home, &config);
        let lease = ProcessLease::new(clock.clone());
        Ok(Self {
            local,
            process: LocalProcess::new(options.run, lease, options.member_index, options.local_ip),
            network: Network::new(
                Broadcast::new(resources.inboxes.len(), options.subscribers),
                options.backend,
                Downstream::new(&config, options.run),
                FormatAgreement::new(options.formats),
            ),
            survivors: Survivors::new(clock.monotonic_ns()),
            config,
            clock,
            clock_check: ClockCheck::default(),
            random: options.random,
            resources,
            log_store: log_store.clone(),
            home: RwLock::new(Arc::new(home)),
            mode,
            failover: FailoverState::default(),
            zone_readers: ZoneReaders::new(options.id),
            checks: LedChecks::default(),
            propagation,
            quarantine: QuarantineState::new(options.notes),
        })
    }

    /// The server's configuration.
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// What the node knows about its cluster; `None` outside of one.
    pub fn cluster(&self) -> Option<&Cluster> {
        if let Mode::Cluster(cluster) = &self.mode { Some(cluster) } else { None }
    }

    /// What a proxy-only node knows about the cluster that it serves; `None` on any other node.
    pub fn upstream(&self) -> Option<&Upstream> {
        if let Mode::ProxyOnly(upstream) = &self.mode { Some(upstream) } else { None }
    }

    /// The state of a server with a single shard; `None` on any other node.
    pub(crate) fn single_shard(&self) -> Option<&SingleShard> {
        if let Mode::SingleShard(shard) = &self.mode { Some(shard) } else { None }
    }

    /// The same, for the tasks that only such a server starts.
    pub(crate) fn expect_single_shard(&self) -> &SingleShard {
        self.single_shard().expect("only a server with a single shard runs this")
    }

    /// Whether any replica on this node is quarantined. Such a replica may have lost acknowledged entries, and does not
    /// participate until the other voters have answered.
    pub fn is_quarantined(&self) -> bool {
        !self.quarantine.is_empty()
    }

    /// For each quarantined replica, the client addresses of the voters that it waits for. A replica's list is empty
    /// while it waits for a leader.
    pub fn quarantined(&self) -> Vec<Vec<String>> {
        self.quarantine.awaited_voters()
    }

    /// Whether this server uses peering: it finds its peers without `initial-members`.
    pub fn is_peered(&self) -> bool {
        self.local.is_peered()
    }

    /// Whether this node leads the group without serving its clients.
    pub fn is_interim_leader(&self, group: GroupId) -> bool {
        self.failover.is_interim_leader(group)
    }

    /// The server that has superseded this one, if any. A superseded server serves no data.
    pub fn superseded_by(&self) -> Option<Rival> {
        self.single_shard()?.conflicts.superseding()
    }

    /// Whether this node belongs to a cluster and has no contact with the leader of the metadata group, so its topology
    /// may be stale. A proxy-only node is cut off while no member answers it.
    pub fn is_cut_off(&self) -> bool {
        if let Some(upstream) = self.upstream() {
            return upstream.source_count() == 0;
        }
        self.cluster().is_some_and(|cluster| cluster.meta().is_none_or(|meta| meta.is_cut_off()))
    }

    /// Whether clients are shown this member of a shard's group. In a cluster, the shard must be the home of the
    /// member's node.
    pub fn is_visible(&self, group: GroupId, member: &Member) -> bool {
        let Some(topology) = self.cluster().and_then(Cluster::topology) else { return !member.is_vote_only };
        topology.node(topology::NodeId(member.node.0)).is_some_and(|node| node.home.0 == group.0)
    }

    /// The newest format versions that this node can read.
    pub fn formats(&self) -> Formats {
        self.network.formats.local()
    }

    /// The nodes that are too old to read the format that their groups write.
    pub fn outdated_nodes(&self) -> BTreeSet<NodeId> {
        self.network.formats.outdated.nodes()
    }

    /// While this node is joining a cluster: the peer address of the node that it has asked for admission.
    pub fn joining(&self) -> Option<String> {
        self.local.manifest().joining.map(|joining| joining.address)
    }

    /// Waits until clients can be served. Returns false if the node fails first: [`Self::failure`] says why.
    pub async fn becomes_ready(&self) -> bool {
        self.process.lifecycle.becomes_ready().await
    }

    /// Waits until the node has fetched the users and settings that have changed while it was down, or has failed.
    pub async fn await_missed_changes(&self) {
        self.process.lifecycle.await_missed_changes().await;
    }

    /// Waits for a fatal failure of the node.
    pub async fn failure(&self) -> Failure {
        self.process.lifecycle.failure().await
    }

    /// This node's id.
    pub fn id(&self) -> NodeId {
        self.local.id()
    }

    /// The replica of the node's home shard. It serves clients unless the routes name another replica.
    pub fn home(&self) -> Arc<Replica> {
        Arc::clone(&self.home.read())
    }

    /// Replaces the replica of the node's home shard, and starts to serve clients.
    pub(crate) fn set_home(&self, replica: Arc<Replica>) {
        self.propagation.applied_settings.set_home(&replica, &self.config);
        *self.home.write() = replica;
        self.answer_clients();
    }

    /// Serves clients from now on, even if the replica of the home shard is not open.
    pub(crate) fn answer_clients(&self) {
        if !self.is_loaded() {
            self.config.record_loaded_users();
        }
        if self.process.lifecycle.set_loaded() {
            user_warnings::log_unused(&self.config);
        }
    }

    /// All replicas of shards on this node.
    pub fn replicas(&self) -> Vec<Arc<Replica>> {
        match self.cluster() {
            Some(cluster) => cluster.replicas().into_iter().map(|(_, replica)| replica).collect(),
            None => vec![self.home()],
        }
    }

    /// The open Raft groups of this node.
    pub fn groups(&self) -> Vec<raft::Group> {
        let meta = self.cluster().and_then(Cluster::meta).and_then(|meta| meta.group().cloned());
        self.replicas().iter().filter_map(|replica| replica.group().cloned()).chain(meta).collect()
    }

    /// The replicas whose data clients see on this node. There are several if the node leads other shards besides its
    /// home shard.
    pub fn served(&self) -> Vec<Arc<Replica>> {
        let served = self.cluster().map(|cluster| cluster.routes().served()).unwrap_or_default();
        if served.is_empty() { vec![self.home()] } else { served }
    }

    /// The peer addresses of the other nodes of the cluster or, without a cluster, of the other members of the node's
    /// only group.
    pub fn other_nodes(&self) -> Vec<PeerAddress> {
        let local = self.id();
        if let Some(cluster) = self.cluster() {
            let topology = cluster.topology();
            let nodes = topology.iter().flat_map(|topology| topology.nodes());
            return nodes.filter(|(id, _)| id.0 != local.0).map(|(id, other)| peer(*id, &other.endpoint)).collect();
        }
        let status = self.home().status();
        let members = status.voters.values().chain(status.learners.values());
        members.filter(|member| member.node != local).map(Member::address).collect()
    }

    /// The group that this node shares with its peers. It is read from the manifest, because the group may not be open yet.
    pub(crate) fn shared_group(&self) -> Option<GroupId> {
        let identity =
            if self.cluster().is_some() { self.local.loaded_manifest()?.meta } else { self.local.identity() };
        identity.map(|identity| identity.group)
    }

    /// The state of Pub/Sub between this node and the others.
    pub fn broadcast(&self) -> &Arc<Broadcast> {
        &self.network.broadcast
    }

    /// Whether a proxy-only or vote-only node is connected with a former secret. CONFIG SET reaches neither.
    pub fn has_peer_with_old_secret(&self) -> bool {
        let voters = self.home().status().voters;
        let only_votes = |node| voters.values().any(|voter| voter.node == node && voter.is_vote_only);
        let links = self.transport().and_then(Transport::links).unwrap_or_default();
        links.iter().any(|link| link.has_old_secret && (link.node.is_proxy_only() || only_votes(link.node)))
    }

    /// The open connections to other nodes.
    pub fn links(&self) -> Vec<PeerLink> {
        let mut links = self.transport().and_then(Transport::links).unwrap_or_default();
        // A connection that this node has opened to its own address is no link to a peer.
        links.retain(|link| link.node != self.id() && !link.node.is_proxy_only());
        links
    }

    /// The traffic that this node has sent to other nodes, and received from them.
    pub fn traffic(&self) -> (Traffic, Traffic) {
        self.transport().map(Transport::traffic).unwrap_or_default()
    }

    /// The transport to other nodes, once the node runs.
    pub(crate) fn transport(&self) -> Option<&PeerTransport> {
        self.network.transport()
    }

    /// Whether clients can be served. Until then commands are answered with -LOADING.
    pub fn is_loaded(&self) -> bool {
        self.process.lifecycle.is_loaded()
    }

    /// Whether a replica's leader lease allows reads at this moment.
    pub fn holds_lease(&self, replica: &Replica) -> bool {
        replica.holds_lease(self.clock.monotonic_ns())
    }

    /// The time until the next multiple of `period` on the schedule of the heartbeats. Periodic tasks that pause for
    /// this time share their wake-ups, and their requests to one peer share a message.
    pub(crate) fn until_next(&self, period: Duration) -> Duration {
        let passed_ns = self.resources.ticks_from.elapsed().as_nanos() % period.as_nanos();
        period.saturating_sub(Duration::from_nanos(u64::try_from(passed_ns).unwrap_or(0)))
    }

    /// Builds the Raft configuration for opening this node's replica of a group.
    pub(crate) fn group_config(&self, group: GroupId, me: Member) -> GroupConfig {
        let election_timeout = self.config.current().election_timeout_ms;
        let mut config = GroupConfig::new(group, me, self.random.next_u64());
        config.election_timeout_ms = (election_timeout.min_ms, election_timeout.max_ms);
        config.clock_rate_ppm = self.clock.rate_ppm();
        config.ticks_from = self.resources.ticks_from;
        config.tail_bytes_max = self.resources.log_bounds.tail_bytes_max;
        config.snapshot_log_bytes = self.resources.log_bounds.snapshot_log_bytes;
        config.long_log_bytes_max = self.resources.log_bounds.long_log_bytes_max;
        config.retention_bytes = self.resources.log_bounds.retention_bytes;
        config.retention_time = Duration::from_secs(self.config.current().log_retention_seconds);
        config
    }

    /// Records a fatal failure of the node. Only the first reason is retained.
    pub fn fail(&self, why: String) {
        self.process.lifecycle.fail(Failure::Fatal(why));
    }

    /// Stops all groups on this node.
    pub async fn stop_groups(&self) {
        for replica in self.replicas() {
            replica.stop().await;
        }
        if let Some(meta) = self.cluster().and_then(Cluster::meta) {
            meta.stop().await;
        }
    }

    /// This node's replica of the metadata group, if `group` is the id of that group.
    pub(crate) fn meta_of(&self, group: GroupId) -> Option<Arc<Meta>> {
        self.cluster()?.meta().filter(|meta| meta.identity.group == group)
    }

    /// This node's replica of the shard with this group id. Without a cluster, this always returns the node's only
    /// replica.
    pub(crate) fn replica_of(&self, group: GroupId) -> Option<Arc<Replica>> {
        match self.cluster() {
            Some(cluster) => cluster.replica(ShardId(group.0)),
            None => Some(self.home()),
        }
    }

    /// Builds this node's Raft member with the given replica id. `None` unless the node uses peering.
    pub(crate) fn peering_member(&self, replica: ReplicaId) -> Option<Member> {
        let peering = self.local.manifest().peering?;
        let settings = self.config.current();
        let host = if settings.cluster_announce_ip.is_empty() { &peering.host } else { &settings.cluster_announce_ip };
        let peer_address = hostport::join(host, settings.on_demand_peer_port()?);
        let client_address = match peering.is_vote_only {
            true => peer_address.clone(),
            false => hostport::join(settings.replication.announced_host().unwrap_or(host), settings.replica_port()),
        };
        Some(Member { replica, node: self.id(), peer_address, client_address, is_vote_only: peering.is_vote_only })
    }

    /// Whether the leader of the metadata group has reported this node as failed.
    pub(crate) fn has_failed(&self, node: NodeId) -> bool {
        let Some(cluster) = self.cluster() else { return false };
        cluster.overlay.lock().mark_of(topology::NodeId(node.0)) == Mark::Failed
    }

    /// Where this node is reached, according to its configuration.
    pub(crate) fn endpoint(&self) -> Endpoint {
        self.process.endpoint(&self.config.current())
    }

    /// The peer address of this process, according to its configuration.
    pub(crate) fn local_address(&self) -> String {
        let me = self.endpoint();
        hostport::join(&me.ip, me.peer_port)
    }

    /// Names a node for log messages: by its address, if the topology has it.
    pub(crate) fn name_of(&self, id: NodeId) -> String {
        let topology = self.cluster().and_then(Cluster::topology);
        let member = || {
            let status = self.home().status();
            let mut members = status.voters.into_values().chain(status.learners.into_values());
            members.find(|member| member.node == id).map_or_else(|| id.to_string(), |member| member.client_address)
        };
        topology.map_or_else(member, |topology| named(&topology, topology::NodeId(id.0)))
    }
}

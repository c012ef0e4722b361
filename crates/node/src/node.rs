//! The node: how it starts, and how it stops.
//!
//! 1. The node starts its apply, raft and I/O threads. Connections now get -LOADING.
//! 2. The raft thread opens the node's replicas. Each loads its snapshot, and then applies its log up to the commit
//!    index.
//! 3. The node becomes ready. A standalone node is ready once it is elected, and a replicated node once a leader is
//!    known.
//! 4. To stop, the node transfers its leadership, answers the commands in flight, and closes its connections.

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use config::Config;
use control::{
    ClusterProbe, ControlPlane, ControlPlaneOptions, Failure, Formats, ManifestStore, Notes, OpenCrashMarker, OpenPort,
    Peering, Peers, ReplicaResources, Rescue,
};
use frontend::{AuditTrail, ErrorLine, Frontend, Launcher, MemoryProbe, Restart, SentinelState, Setup, System};
use platform::tasks::{self, Workers};
use platform::{DiskSpace, DynClock, DynLogStore, DynTransport, LogBounds, NodeThread, Random, Socket, Threads};
use raft::{GroupId, LogId, NodeId, Status};
use shard::Probe;
use slot::Slot;

/// How long stopping may take in total: for the leader transfer, for the commands in flight, and for closing
/// connections.
const STOP_TIMEOUT: Duration = Duration::from_secs(8);
/// The pause between two attempts to transfer leadership while a stopping node waits for its commands.
const RETIRE_AGAIN_AFTER: Duration = Duration::from_millis(200);

/// What a node is started with.
pub struct Start {
    /// The directives.
    pub config: Config,
    /// The node's id. It stays the same as long as the data directory (`dir`) exists.
    pub id: NodeId,
    /// This node's index in `initial-members`; `None` without that directive.
    pub member_index: Option<usize>,
    /// The IP address that other nodes use to reach this machine, if `bind` names no specific one.
    pub local_ip: Option<String>,
    /// The format versions that this binary reads: [`Formats::OWN`], except in tests that simulate later releases.
    pub formats: Formats,
    /// Stores the replica manifest, which identifies the node's replicas.
    pub record: Box<dyn ManifestStore>,
    /// Stores what the replicas on other nodes have acknowledged.
    pub notes: Box<dyn Notes>,
    /// Stores the Raft logs and snapshots.
    pub log_store: DynLogStore,
    /// How much of its log a replica keeps.
    pub log_bounds: LogBounds,
    /// Creates the links to other nodes, and the tasks that answer them.
    pub network: Network,
    /// The wall clock and the monotonic clock.
    pub clock: DynClock,
    /// The source of random numbers.
    pub random: Arc<dyn Random>,
    /// Provides the threads on which the node's tasks run.
    pub threads: Arc<dyn Threads>,
    /// Measures the process's memory, for INFO and MEMORY.
    pub memory: MemoryProbe,
    /// What the frontend needs from the operating system.
    pub system: System,
    /// The audit log.
    pub audit: Arc<AuditTrail>,
    /// Returns the free space on the disk that holds `dir`, if the platform can tell. Called before each batch.
    pub ask_disk_space: Box<dyn Fn() -> Option<DiskSpace> + Send + Sync>,
    /// Creates the marker that names the item in which a replica has died.
    pub open_crash_marker: OpenCrashMarker,
    /// Saves the replicas that a recovery has superseded; `None` if the platform has no files.
    pub rescue: Option<Box<dyn Rescue>>,
    /// Where values go beyond `maxmemory-resident`; `None` if the node holds no data.
    pub spill_store: Option<Arc<dyn shard::SpillStore>>,
    /// For tests: the store to which replicas spill all values after each command.
    pub spills_all_to: Option<Arc<dyn shard::SpillStore>>,
    /// Opens the peer port when this server gets peers without `initial-members`.
    pub open_port: OpenPort,
    /// For a vote-only node: the shard in which it asks to become a voter.
    pub peering: Option<Peering>,
}

/// Creates the links to other nodes, and the tasks that serve their requests. It is called on the raft thread, where
/// the tasks run as long as the node lives. [`Peers`] answers the requests.
pub type Network = Box<dyn FnOnce(Peers) -> (DynTransport, Vec<Serving>) + Send>;

/// A task that serves requests of other nodes.
pub type Serving = Pin<Box<dyn Future<Output = ()>>>;

/// A running node. Cheap to clone.
#[derive(Clone)]
pub struct Node {
    pub(crate) control: Arc<ControlPlane>,
    pub(crate) frontend: Frontend,
}

impl Node {
    /// Starts a node's threads. Returns at once; see [`Self::becomes_ready`].
    pub fn start(start: Start) -> io::Result<Self> {
        let Start { config, log_store, network, threads, memory, system, audit, .. } = start;
        shard::report_version(&config.current().redis_version);
        let setup = Setup::new(&config, threads.io_threads(), memory, audit, &start.clock);
        if let Some(store) = start.spill_store {
            setup.stats().tiering.set_store(store);
            setup.stats().tiering.set_limit(config.current().resident_bytes_max);
            setup.stats().tiering.set_load_timeout(config.current().cold_load_timeout_ms);
        }
        let workers = Workers::start(&threads)?;
        let (run, run_id) = draw_run_id(&*start.random);
        let resources = ReplicaResources {
            workers,
            inboxes: setup.inboxes(),
            stats: setup.stats(),
            log_bounds: start.log_bounds,
            ticks_from: tokio::time::Instant::now(),
            configured_settings: config.current().shard.clone(),
            disk_space: start.ask_disk_space,
            record_data_bytes: setup.record_data_bytes(),
            open_crash_marker: start.open_crash_marker,
            rescue: start.rescue,
            spills_all_to: start.spills_all_to,
        };
        let options = ControlPlaneOptions {
            id: start.id,
            run,
            member_index: start.member_index,
            local_ip: start.local_ip,
            formats: start.formats,
            record: start.record,
            notes: start.notes,
            config,
            clock: start.clock,
            random: start.random,
            resources,
            observer: setup.observer(),
            subscribers: setup.subscribers(),
            backend: setup.backend(),
            open_port: start.open_port,
            peering: start.peering,
        };
        let control = Arc::new(ControlPlane::new(options, &log_store)?);
        let frontend = Frontend::open(setup, Arc::clone(&control), &threads, run_id, system)?;
        let held = Arc::clone(&control);
        threads.start(NodeThread::Raft, Box::new(move || raft_work(held, log_store, network)))?;
        Ok(Self { control, frontend })
    }

    /// Waits until clients are served. Returns false if the node fails first: [`Self::failure`] says why.
    pub async fn becomes_ready(&self) -> bool {
        self.control.becomes_ready().await
    }

    /// Waits until a node with a data directory has fetched the users and settings that have changed while it was
    /// down. Accept no client before.
    pub async fn await_missed_changes(&self) {
        self.control.await_missed_changes().await;
    }

    /// Waits for a failure that the node cannot survive.
    pub async fn failure(&self) -> Failure {
        self.control.failure().await
    }

    /// Passes an accepted connection to an I/O thread. If there are too many clients, returns the socket and the error:
    /// the caller writes the error and closes the socket.
    pub fn connect<S: Socket>(
        &self,
        socket: S,
        address: String,
        local_address: String,
    ) -> Result<(), (S, &'static str)> {
        self.frontend.connect(socket, address, local_address)
    }

    /// Makes the edits of the users in the node's files apply on all nodes.
    ///
    /// # Errors
    /// If no majority accepts the change now.
    pub async fn share_user_edits(&self) -> Result<(), ErrorLine> {
        self.frontend.share_user_edits().await
    }

    /// Whether the node's cluster or shard has other members.
    pub fn has_other_nodes(&self) -> bool {
        !self.control.other_nodes().is_empty()
    }

    /// The client ports of the other members of this node's cluster or shard, if they must all be on this machine.
    pub fn local_member_ports(&self) -> std::collections::BTreeSet<u16> {
        control::local_member_ports(&self.control)
    }

    /// Records that another server on this machine knows a member at this node's port.
    pub fn record_expected(&self) {
        control::record_expected(&self.control);
    }

    /// Waits briefly until the node has all acknowledged changes of the users. Returns whether it has.
    pub async fn confirm_users(&self) -> bool {
        control::confirm_state(&self.control).await
    }

    /// Gives the node's shard the edits in the node's configuration. Returns true once the node's replica has applied
    /// them and has caught up.
    pub async fn share_setting_edits(&self) -> bool {
        control::share_setting_edits(&self.control).await.is_ok()
            && control::await_current_settings(&self.control, &self.control.home()).await
    }

    /// Whether clients have to log in before they may do anything.
    pub fn needs_login(&self) -> bool {
        self.frontend.needs_login()
    }

    /// Whether clients are served.
    pub fn is_serving(&self) -> bool {
        self.frontend.is_serving()
    }

    /// Checks that clients of this node get some data.
    ///
    /// # Errors
    /// What the node waits for.
    pub fn check_ready(&self) -> Result<(), ErrorLine> {
        self.frontend.check_ready()
    }

    /// On a vote-only node: records the peer address of the master that its Sentinel knows.
    pub fn record_invitation(&self, peer: String) {
        control::record_invitation(&self.control, peer);
    }

    /// Checks that this node is ready, and that no majority depends on one node. It asks all nodes.
    ///
    /// # Errors
    /// What is missing.
    pub async fn check_redundant(&self) -> Result<(), ErrorLine> {
        self.frontend.check_redundant().await
    }

    /// Returns the function that records the duration of a sync of the log, for the metrics.
    pub fn sync_recorder(&self) -> impl Fn(Duration) + Send + Sync + use<> {
        self.frontend.sync_recorder()
    }

    /// Renders the numeric INFO fields in Prometheus's text format.
    pub fn metrics(&self) -> String {
        self.frontend.metrics()
    }

    /// Answers the admin API's questions to this node, forever. This scans keys, so run it on a thread without clients.
    pub async fn serve_admin_requests(&self, launcher: Box<dyn Launcher>) {
        self.frontend.serve_admin_requests(launcher).await;
    }

    /// Like [`Self::serve_admin_requests`], but answers only the requests for the node's report.
    pub async fn serve_reports(&self) {
        self.frontend.serve_reports().await;
    }

    /// Whether `acl-strict` is set, and stops this node from serving now.
    pub fn is_stopped_by_acl_strict(&self) -> bool {
        self.frontend.is_stopped_by_acl_strict()
    }

    /// The masters that this node knows, for Sentinel clients.
    pub fn watched(&self) -> SentinelState {
        self.frontend.watched()
    }

    /// Promotes a replica of the master with this name.
    ///
    /// # Errors
    /// If there is no such master, or no replica takes over.
    pub async fn replace_master(&self, name: &str) -> Result<(), ErrorLine> {
        self.frontend.replace_master(name).await
    }

    /// Counts a connection that was closed before it was served.
    pub fn reject(&self) {
        self.frontend.reject();
    }

    /// Records that a connection could not be accepted, for lack of files or memory.
    pub fn record_failed_accept(&self) {
        self.frontend.record_failed_accept();
    }

    /// Records that the node has loaded its data, so that more of it may stay in memory.
    pub fn record_started(&self) {
        self.frontend.record_started();
    }

    /// Waits until a client sends SHUTDOWN.
    pub async fn asked_to_stop(&self) {
        self.frontend.asked_to_stop().await;
    }

    /// Why the process has to restart after it has stopped; `None` if it only exits.
    pub fn pending_restart(&self) -> Option<Restart> {
        self.frontend.pending_restart()
    }

    /// Whether this is a server on its own: without a cluster, `initial-members`, or peers from `REPLICAOF`.
    pub fn stands_alone(&self) -> bool {
        self.control.stands_alone()
    }

    /// Whether any of the node's replicas was ever written to.
    pub fn has_data(&self) -> bool {
        self.control.replicas().iter().any(|replica| replica.shard.applied.revision() > 0)
    }

    /// The node's configuration.
    pub fn config(&self) -> &Config {
        self.control.config()
    }

    /// Transfers the leadership of the home shard, if this node has it. If no other voter takes over, the node
    /// continues to lead.
    pub async fn transfer_leadership_to_any(&self) {
        self.control.home().transfer_leadership_to_any(&*self.control).await;
    }

    /// Stops the node's Raft groups without notifying any peer. This is for a node whose power was cut: its other tasks
    /// are gone, and neither its disk nor its links respond any more.
    pub async fn abort(&self) {
        self.control.stop_groups().await;
    }

    /// Stops the node: transfers leadership, answers what is in flight, and closes connections.
    pub async fn stop(&self) {
        let orderly = async {
            let replicas = self.control.replicas();
            // Give up the leadership BEFORE any command is refused, so that blocked clients are sent to the next
            // leader.
            control::retire(&self.control, &replicas).await;
            replicas.iter().for_each(|replica| replica.shard.close_with_node());
            let mut drain = std::pin::pin!(async {
                control::until_successors_are_shown(&self.control).await;
                while !replicas.iter().all(|replica| replica.shard.is_idle()) {
                    tokio::time::sleep(Duration::from_millis(2)).await;
                }
                self.frontend.close();
                self.frontend.all_closed().await;
            });
            // A closed replica refuses writes. It may still lead after a partition, or be elected again. So a slow
            // stop repeats the transfer, the last time AFTER draining: an election may be what has ended the wait.
            let mut is_drained = tokio::time::timeout(RETIRE_AGAIN_AFTER, &mut drain).await.is_ok();
            while !is_drained {
                is_drained = tokio::time::timeout(RETIRE_AGAIN_AFTER, &mut drain).await.is_ok();
                control::retire(&self.control, &replicas).await;
            }
        };
        if tokio::time::timeout(STOP_TIMEOUT, orderly).await.is_err() {
            tracing::warn!("stopping before all commands have their replies");
        }
        self.frontend.close();
        self.control.stop_groups().await;
    }
}

/// Probes for the simulator, which uses them to check whole clusters.
impl Node {
    /// The status of the home shard's group.
    pub fn status(&self) -> Status {
        self.control.home().status()
    }

    /// If the home replica leads, returns its term and whether it holds a read lease.
    pub fn leadership(&self) -> Option<(u64, bool)> {
        let home = self.control.home();
        home.leads().then(|| (home.leading_term.load(Ordering::Acquire), self.control.holds_lease(&home)))
    }

    /// Summarizes the home shard's data on this node, so that the simulator can compare replicas.
    pub fn probe(&self) -> Probe {
        self.control.home().probe()
    }

    /// The id of this node.
    pub fn id(&self) -> NodeId {
        self.control.id()
    }

    /// Whether a check has found that the home replica differs, and whether it has fenced the replica.
    pub fn check_result(&self) -> (bool, bool) {
        let home = self.control.home();
        (home.shard.checks.differs(), home.shard.checks.is_fenced())
    }

    /// The last log id that the home shard's voter on node `by` has acknowledged, as far as this node knows.
    pub fn knows_acknowledged(&self, by: NodeId) -> Option<LogId> {
        control::knows_acknowledged(&self.control, by)
    }

    /// What this node knows of its cluster, and which replicas it holds; `None` without a cluster, or before it knows
    /// one.
    pub fn cluster_probe(&self) -> Option<ClusterProbe> {
        control::cluster_probe(&self.control)
    }

    /// Reports each local replica's fence for `slot`: the replica's group, the topology version of its fence, and
    /// whether the fence includes the slot.
    pub fn fences(&self, slot: Slot) -> Vec<(GroupId, Option<u64>, bool)> {
        control::probe_fences(&self.control, slot)
    }
}

/// Builds the main task of the raft thread: it starts the network, and then runs the control plane.
fn raft_work(node: Arc<ControlPlane>, log_store: DynLogStore, network: Network) -> Serving {
    Box::pin(async move {
        let (transport, serving) = network(Peers::new(Arc::clone(&node)));
        serving.into_iter().for_each(|serving| drop(tasks::spawn(serving)));
        if let Err(why) = control::run(&node, log_store, transport).await {
            node.fail(why.to_string());
        }
    })
}

/// Draws a random number that identifies this process, and derives the run id: 40 hex digits that begin with that
/// number.
fn draw_run_id(random: &dyn Random) -> (u64, String) {
    let [run, more, rest] = std::array::from_fn(|_| random.next_u64());
    let mut id = format!("{run:016x}{more:016x}{rest:016x}");
    id.truncate(40);
    (run, id)
}

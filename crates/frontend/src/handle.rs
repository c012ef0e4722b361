//! The handle of the frontend: starts the I/O threads, passes accepted connections to them, and stops them.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use adapters::Transport;
use adapters::sentinel::SentinelState;
use config::Config;
use control::ControlPlane;
use platform::tasks::Spawner;
use platform::{Certificates, Connect, CreateFile, NodeThread, ReadFile, Socket, Threads};
use proxy::ProxyNode;
use proxy::host::BackendClient;
use proxy::message::Run;
use raft::Clock;
use resp::ErrorLine;
use shard::{Module, ReplicaHost};
use tokio::sync::mpsc;

use crate::admin::jobs::Launcher;
use crate::admin::{agent, readiness};
use crate::auth::state::AuthState;
use crate::client::pause::Pause;
use crate::info::metrics::metrics;
use crate::info::process::{CpuTimes, Process};
use crate::io_thread::{self, Accepted};
use crate::peers::Responder;
use crate::persistence::progress::Loading;
use crate::persistence::save_status::SaveState;
use crate::persistence::state::PersistenceState;
use crate::placement::Placement;
use crate::proxy_host::NodeClients;
use crate::queries::NodeQueries;
use crate::replication::state::ReplicationState;
use crate::scripts::NodeScripts;
use crate::service::Service;
use crate::setup::Setup;
use crate::shutdown::{Restart, Shutdown};

/// The capacity of the pipe to a backend connection, in each direction.
const PIPE_BYTES: usize = 64 << 10;

const TOO_MANY: &str = "ERR max number of clients reached";

/// What the frontend needs from the operating system, besides threads and clocks.
pub struct System {
    /// The CPU time of the process, for INFO.
    pub cpu_times: fn() -> Option<CpuTimes>,
    /// Creates files in `dir`, for SAVE.
    pub create_file: Arc<CreateFile>,
    /// Reads files, for MODULE LOAD.
    pub read_file: ReadFile,
    /// Connects to other servers, for MIGRATE and REPLICAOF.
    pub connect: Connect,
    /// The TLS certificates of the process, for INFO.
    pub certificates: Certificates,
    /// Reads the configuration as the next start would. The error says why that start would not serve the data.
    pub check_configuration: fn(&Config) -> io::Result<config::Settings>,
}

/// Installs the function that opens the proxy's backend connections. That function holds only weak senders to the I/O
/// threads, because the threads exit when the last sender is dropped.
fn connect_backend(service: &Arc<Service>, responder: Arc<Responder>, io: &Arc<[mpsc::Sender<Accepted>]>) {
    let io: Vec<_> = io.iter().map(mpsc::Sender::downgrade).collect();
    let weak = Arc::downgrade(service);
    let open = Box::new(move |run: &Run| {
        let service = weak.upgrade()?;
        // The scripts of a proxy client count the subscribers of all nodes.
        responder.need_counts();
        let (limit, now_ms) = (service.config.current().maxclients as usize, service.clock.wall_ms());
        let client = service.clients.admit_backend(run.address.clone(), now_ms, limit, run.client_context.clone())?;
        let (ours, theirs) = tokio::io::duplex(PIPE_BYTES);
        let io = io[thread_for(&service, run.number)].upgrade();
        let accepted = Accepted { socket: Box::new(theirs), client: Arc::clone(&client) };
        if io.is_none_or(|io| io.try_send(accepted).is_err()) {
            service.clients.remove(client.id);
            return None;
        }
        Some((ours, client as Arc<dyn BackendClient>))
    });
    service.backend.connect(&service.control, open);
}

/// The I/O thread for a connection that the registry has admitted.
fn thread_for(service: &Service, number: u64) -> usize {
    let connection_count = service.clients.len().max(service.clients.backend_connection_count());
    service.placement.thread_for(number, connection_count, service.clock.monotonic_ns())
}

/// The handle of a running frontend. Cheap to clone.
#[derive(Clone)]
pub struct Frontend {
    service: Arc<Service>,
    io: Arc<[mpsc::Sender<Accepted>]>,
}

impl Frontend {
    /// Starts the I/O threads.
    pub fn open(
        setup: Setup,
        control: Arc<ControlPlane>,
        threads: &Arc<dyn Threads>,
        run_id: String,
        system: System,
    ) -> io::Result<Self> {
        let System { cpu_times, create_file, read_file, connect, certificates, check_configuration } = system;
        let responder = Arc::clone(&setup.responder);
        responder.connect(&control);
        let Setup { config, inboxes, notifier, clients, stats, acl_log, routing_table, memory, audit, backend, .. } =
            setup;
        if control.cluster().is_none() {
            notifier.follow(&control.home().shard, true);
        }
        let saving = SaveState::new(create_file, Spawner::new(threads, NodeThread::Save));
        let persistence = PersistenceState::new(&config.current(), saving);
        let scripts = NodeScripts::new(Spawner::new(threads, NodeThread::Script), read_file);
        let host = Box::new(NodeClients {
            clients: Arc::clone(&clients),
            notifier: Arc::clone(&notifier),
            acl_log: Arc::clone(&acl_log),
        });
        let proxy = ProxyNode::new(&control, Arc::clone(&stats), host, inboxes.len(), Arc::clone(&scripts.large));
        let service = Arc::new(Service {
            auth: AuthState::new(&config, acl_log, audit),
            replication: ReplicationState::new(Spawner::new(threads, |_| NodeThread::Load)),
            persistence,
            scripts,
            queries: NodeQueries::new(Spawner::new(threads, NodeThread::Query)),
            process: Process {
                run_id,
                started_ms: control.clock().wall_ms(),
                memory,
                cpu_times,
                certificates,
                check_configuration,
                connect,
            },
            shutdown: Shutdown::default(),
            history: parking_lot::Mutex::default(),
            pause: Pause::default(),
            placement: Placement::new(&**threads),
            clock: control.clock().clone(),
            proxy: Arc::new(proxy),
            control,
            config,
            stats,
            clients,
            inboxes,
            routing_table,
            backend,
            notifier,
        });
        crate::info::sections::offer_to_scripts(&service);
        service.follow_settings();
        service.follow_users();
        service.limit_clients();
        let start = |number: usize| {
            let (sender, accepted) = mpsc::channel(io_thread::ACCEPTED_MAX);
            let service = Arc::clone(&service);
            let route = u16::try_from(number).map_err(|_| io::Error::other("io-threads is at most 65535"))?;
            threads
                .start(NodeThread::Io(number), Box::new(move || Box::pin(io_thread::run(route, service, accepted))))?;
            Ok(sender)
        };
        let io: Arc<[_]> = (0..threads.io_threads()).map(start).collect::<io::Result<_>>()?;
        connect_backend(&service, responder, &io);
        Ok(Self { service, io })
    }

    /// Loads the module of a `loadmodule` line, unless it is loaded already, or a newer version is. Returns false if
    /// this node cannot change the modules now, so that the caller has to try again.
    ///
    /// # Errors
    /// If the module conflicts with what is loaded.
    pub async fn load_configured_module(&self, module: &Arc<Module>) -> Result<bool, ErrorLine> {
        crate::modules::load_configured(&self.service, module).await
    }

    /// Passes an accepted connection to an I/O thread. If there are too many clients, returns the socket and the error:
    /// the caller writes the error and closes the socket.
    pub fn connect<S: Socket>(
        &self,
        socket: S,
        address: String,
        local_address: String,
    ) -> Result<(), (S, &'static str)> {
        let settings = self.service.config.current();
        let now_ms = self.service.clock.wall_ms();
        let limit = settings.maxclients as usize;
        let transport = if socket.is_encrypted() { Transport::Tls } else { Transport::Plain };
        let Some(client) = self.service.clients.admit(address, local_address, transport, now_ms, limit) else {
            return Err((socket, TOO_MANY));
        };
        if transport == Transport::Tls || self.service.needs_login() {
            match self.service.auth.unauthenticated.add(&client, limit) {
                Some(surplus) if surplus.id == client.id => {
                    self.service.clients.remove(client.id);
                    self.reject();
                    return Err((socket, TOO_MANY));
                }
                Some(surplus) => self.service.kill(&surplus),
                None => {}
            }
        }
        let io = &self.io[match socket.is_admin() {
            true => self.service.placement.thread_for_admin(self.service.clock.monotonic_ns()),
            false => thread_for(&self.service, client.id),
        }];
        let Ok(permit) = io.try_reserve() else {
            self.service.clients.remove(client.id);
            self.service.auth.unauthenticated.remove(client.id);
            return Err((socket, TOO_MANY));
        };
        permit.send(Accepted { socket: Box::new(socket), client });
        Ok(())
    }

    /// Whether clients have to log in before they may do anything.
    pub fn needs_login(&self) -> bool {
        self.service.needs_login()
    }

    /// Whether the node serves clients, which it does once all data is loaded.
    pub fn is_serving(&self) -> bool {
        self.service.is_serving()
    }

    /// Checks that clients of this node get some data.
    ///
    /// # Errors
    /// What the node waits for.
    pub fn check_ready(&self) -> Result<(), ErrorLine> {
        readiness::check_ready(&self.service)
    }

    /// Checks that this node is ready, and that no majority depends on one node.
    ///
    /// # Errors
    /// What is missing.
    pub async fn check_redundant(&self) -> Result<(), ErrorLine> {
        readiness::check_redundant(&self.service).await
    }

    /// Returns the function that records the duration of a sync of the log.
    pub fn sync_recorder(&self) -> impl Fn(Duration) + Send + Sync + use<> {
        let stats = Arc::clone(&self.service.stats);
        move |duration| stats.sync_latency.record(duration, 1)
    }

    /// Renders the numeric INFO fields in Prometheus's text format.
    pub fn metrics(&self) -> String {
        metrics(&self.service)
    }

    /// Answers the admin API's questions to this node, forever.
    pub async fn serve_admin_requests(&self, launcher: Box<dyn Launcher>) {
        agent::serve(Arc::clone(&self.service), launcher).await;
    }

    /// Like [`Self::serve_admin_requests`], but answers only the requests for the node's report.
    pub async fn serve_reports(&self) {
        agent::serve_reports(&self.service).await;
    }

    /// Whether `acl-strict` is set, and stops this node from serving now.
    pub fn is_stopped_by_acl_strict(&self) -> bool {
        control::is_stopped_by_acl_strict(&self.service.control)
    }

    /// The masters that this node knows, for Sentinel clients.
    pub fn watched(&self) -> SentinelState {
        self.service.watched()
    }

    /// Promotes a replica of the master with this name.
    ///
    /// # Errors
    /// Returns the error reply for the client if there is no such master or no replica takes over.
    pub async fn replace_master(&self, name: &str) -> Result<(), ErrorLine> {
        self.service.replace_master(name).await
    }

    /// Counts a connection that was closed before it was served.
    pub fn reject(&self) {
        self.service.clients.rejected.fetch_add(1, Ordering::Relaxed);
    }

    /// Records that the node has loaded its data.
    pub fn record_started(&self) {
        self.service.stats.tiering.record_started();
    }

    /// Records that a connection could not be accepted, for lack of files or memory.
    pub fn record_failed_accept(&self) {
        self.service.clients.accept_failed_ms.store(self.service.clock.wall_ms(), Ordering::Relaxed);
        self.service.control.replicas().iter().for_each(|replica| replica.record_failed_accept());
    }

    /// Whether this node replicates its data from another server.
    pub fn follows(&self) -> bool {
        self.service.follows()
    }

    /// Resumes replication at startup, from the server that `replicaof` names, or else from the source recorded in the
    /// shard's log. `left_at` is set if this server has left a shard whose master was gone. It is the time of the last
    /// write that the server got from that shard.
    pub async fn resume_following(&self, left_at: Option<String>) {
        self.service.resume_following(left_at).await;
    }

    /// The databases from `first` on that have keys, each with its number of keys.
    pub async fn key_counts_from(&self, first: u8) -> Vec<(u8, u64)> {
        let databases = first..keyspace::DATABASE_COUNT as u8;
        if databases.is_empty() {
            return Vec::new();
        }
        let home = self.service.control.home();
        let data = home.shard.data.read().await;
        let counts = databases.map(|database| (database, data.key_count(database.into()) as u64));
        counts.filter(|(_, count)| *count > 0).collect()
    }

    /// Whether the data of the home shard has ever changed.
    pub async fn has_written(&self) -> bool {
        self.service.control.home().shard.data.read().await.revision() > 0
    }

    /// Records when this server has discarded its own data to join another one, for SHARDCOPY HISTORY.
    pub fn record_discarded_data(&self, time_ms: u64) {
        self.service.stats.discarded_ms.store(time_ms, Ordering::Relaxed);
    }

    /// Runs REPLICAOF NO ONE on a server that replicates from Redis or Valkey.
    ///
    /// # Errors
    /// If the shard's log does not accept the change now.
    pub async fn stop_replicating(&self) -> Result<(), ErrorLine> {
        self.service.promote_to_master().await
    }

    /// Makes the edits of the users in the node's files apply on all nodes.
    ///
    /// # Errors
    /// If no majority accepts the change now.
    pub async fn share_user_edits(&self) -> Result<(), ErrorLine> {
        crate::session::share_user_edits(&self.service).await
    }

    /// Whenever this node leads the shard, replicates from the source recorded in the shard's log. Runs forever, except
    /// in a cluster, where it returns.
    pub async fn follow_while_leading(&self) {
        self.service.follow_while_leading().await;
    }

    /// The loading state that clients see while RDB or AOF files are loaded.
    pub fn loading(&self) -> &Arc<Loading> {
        &self.service.persistence.loading
    }

    /// Ends the loading state, so that the node serves clients. `keys` keys were loaded, and `expired` keys had
    /// expired.
    pub fn finish_loading(&self, keys: u64, expired: u64) {
        let service = &self.service;
        // The data of a file does not count as changes since the last save. That of the log does, as in Redis with an
        // append-only file, because the last RDB file may lack any of it.
        if keys > 0 {
            service.persistence.saving.count_from(service.control.home().shard.applied.revision());
        }
        service.persistence.loading.end(keys, expired);
    }

    /// Writes the RDB file before the node stops, if `save` is set and the file lacks some changes. The words
    /// `save` and `nosave` in `options` override that.
    pub async fn save_at_stop(&self, options: &str) {
        let has = |word: &str| options.split_whitespace().any(|option| option.eq_ignore_ascii_case(word));
        let is_due = !self.service.config.current().save.is_empty() && self.service.changes_since_save() > 0;
        if (has("save") || is_due) && !has("nosave") && self.service.has_data_to_save() {
            // `save_file` logs its own failure.
            drop(self.service.save_file().await);
        }
    }

    /// Writes the data of the home shard as an RDB file that `create` opens.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub async fn save_copy(&self, replica: &shard::Replica, name: String, create: Arc<CreateFile>) -> io::Result<()> {
        self.service.save_copy(replica, name, create).await
    }

    /// Why a start would not find the data that this node has in memory.
    pub fn lost_files(&self) -> Option<String> {
        crate::admin::health::lost_files(&self.service)
    }

    /// Waits until a client sends SHUTDOWN.
    pub async fn asked_to_stop(&self) {
        self.service.shutdown.requested().await;
    }

    /// Why the process has to restart after it has stopped; `None` if it only exits.
    pub fn pending_restart(&self) -> Option<Restart> {
        self.service.shutdown.pending_restart()
    }

    /// Makes connections close as soon as they have their replies.
    pub fn close(&self) {
        self.service.shutdown.close_connections();
    }

    /// Waits until all connections are closed.
    pub async fn all_closed(&self) {
        while self.service.clients.len() + self.service.clients.backend_connection_count() > 0 {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    }
}

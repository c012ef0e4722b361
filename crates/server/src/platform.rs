//! The platform of a production node: sled, gRPC, and the clocks, threads and sockets of the machine.

use std::cell::Cell;
use std::fs;
use std::io;
use std::net::{TcpListener, UdpSocket};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use node::config::{Config, Settings};
use node::{
    AuditTrail, CpuTimes, DiskSpace, DynClock, DynLogStore, DynTransport, Formats, LocalReplicas, LogBounds,
    ManifestStore, Network, Node, NodeThread, Notes, OpenCrashMarker, OpenPort, OsThreads, PeerAccess, Peering, Peers,
    Serving, Start, System,
};
use raft::NodeId;
use rpc::{PeerLinks, RpcConfig};
use storage::{Opened, Store};
use tokio::sync::mpsc;

use crate::crash_marker::CrashMarkers;
use crate::data_files;
use crate::net::{listen, stream};
use crate::no_disk::{self, NoDisk};
use crate::process::clock::SystemClock;
use crate::tls::{self, Tls};

/// The version of entries and messages that this binary uses. Peers with another one are refused.
const FEATURE_LEVEL: u32 = 1;

/// The maximum number of listening sockets of the on-demand peer port, which has one for each address of `bind`.
const ON_DEMAND_SOCKETS_MAX: usize = 64;

/// The largest message between nodes: an entry with the largest command that a node accepts.
const MESSAGE_BYTES_MAX: usize = 640 << 20;

/// Unpredictable random numbers, for ids and hash seeds. Each thread fetches 32 at a time from the system.
#[derive(Clone, Copy)]
pub(crate) struct SystemRandom;

thread_local! {
    /// This thread's buffered random numbers, and how many of them are unused.
    static BUFFERED: Cell<([u64; 32], usize)> = const { Cell::new(([0; 32], 0)) };
}

impl node::Random for SystemRandom {
    fn next_u64(&self) -> u64 {
        let (mut numbers, mut left) = BUFFERED.get();
        if left == 0 {
            let mut bytes = [0; 256];
            let drawn = rustix::rand::getrandom(&mut bytes, rustix::rand::GetRandomFlags::empty());
            assert_eq!(drawn, Ok(bytes.len()), "the system gives up to 256 random bytes at once");
            let (words, _) = bytes.as_chunks();
            numbers = std::array::from_fn(|at| u64::from_le_bytes(words[at]));
            left = numbers.len();
        }
        left -= 1;
        // Removes the number, so that it is neither used twice nor left in memory.
        let number = std::mem::take(&mut numbers[left]);
        BUFFERED.set((numbers, left));
        number
    }
}

/// Stores the node's id and its replica manifest in the file `node`.
struct NodeManifest(storage::Identity);

impl ManifestStore for NodeManifest {
    fn load(&self) -> io::Result<Vec<u8>> {
        Ok(self.0.record())
    }

    fn save(&mut self, node: NodeId, bytes: &[u8]) -> io::Result<()> {
        self.0.set(node, bytes).map_err(io::Error::other)
    }
}

/// Stores what other replicas have acknowledged, in the file `notes`.
struct NodeNotes(storage::Notes);

impl Notes for NodeNotes {
    fn load(&self) -> Vec<u8> {
        self.0.read()
    }

    fn save(&mut self, bytes: Vec<u8>) {
        self.0.write(bytes);
    }

    fn is_copy(&self) -> bool {
        self.0.is_copy()
    }

    fn mark_original(&mut self) {
        self.0.mark_original();
    }
}

/// Returns the options for the store in a data directory.
pub type StoreOptions = fn(String) -> storage::Options;

/// Opens a data directory.
pub(crate) fn open(dir: &str, store_options: StoreOptions) -> anyhow::Result<Opened> {
    crate::process::umask::restrict();
    storage::open(&store_options(dir.to_owned())).map_err(|error| match error {
        storage::Error::NotWritable { .. } => anyhow!(crate::process::systemd::BadConfiguration(error.to_string())),
        _ => anyhow!(error.to_string()),
    })
}

/// Starts the node on its data directory. `member_index` is the node's position in `initial-members`; `tls` decides who
/// may connect as a peer, and `audit` receives the lines of the audit log.
pub(crate) fn start(
    config: &Config,
    member_index: Option<usize>,
    peering: Option<Peering>,
    Opened { identity, store, .. }: Opened,
    rescue: Option<Box<dyn node::Rescue>>,
    tls: &Tls,
    audit: Arc<AuditTrail>,
) -> anyhow::Result<(Node, Store)> {
    let mut start = without_disk(config, identity.node(), tls, audit)?;
    (start.member_index, start.peering, start.local_ip) = (member_index, peering, local_ip());
    // The node reports a damaged manifest when it starts.
    let held = LocalReplicas::from_manifest(&identity.record()).unwrap_or_default();
    start.open_crash_marker = open_crash_markers(&config.current().dir, &held, store.clone())?;
    start.rescue = rescue;
    start.spill_store = Some(crate::spill::open(config));
    start.record = Box::new(NodeManifest(identity));
    start.notes = Box::new(NodeNotes(store.notes()));
    start.log_store = DynLogStore::new(store.clone());
    start.system.create_file = data_files::creator(&config.current(), &store);
    let asked = store.clone();
    start.ask_disk_space = Box::new(move || {
        let storage::FreeSpace { free_bytes, unfinished_bytes, is_full } = asked.last_free_space()?;
        Some(DiskSpace { free_bytes, unfinished_bytes, is_full })
    });
    let node = Node::start(start).context("starting the node's threads")?;
    store.on_sync(node.sync_recorder());
    let recorded = config.clone();
    store.start_watchdog(move || recorded.repair_files()).context("starting the thread that checks the disk")?;
    Ok((node, store))
}

/// Logs where the last process has died, and prepares to remember that of this one.
fn open_crash_markers(dir: &str, held: &LocalReplicas, store: Store) -> anyhow::Result<OpenCrashMarker> {
    let markers = CrashMarkers::open(dir, held).context("starting the thread for the crash marker")?;
    markers.log_last_stop(dir);
    markers.save_at_panic();
    Ok(Box::new(move |group| Some(markers.of_replica(&store, group))))
}

/// Starts a proxy-only node. It has no data directory, and a new id at each start.
pub(crate) fn start_proxy_only(config: &Config, tls: &Tls, audit: Arc<AuditTrail>) -> anyhow::Result<Node> {
    let id = NodeId::of_proxy([(); 2].map(|()| node::Random::next_u64(&SystemRandom)));
    Node::start(without_disk(config, id, tls, audit)?).context("starting the node's threads")
}

/// Gathers what every node gets from the machine. The result has no data directory.
fn without_disk(config: &Config, id: NodeId, tls: &Tls, audit: Arc<AuditTrail>) -> anyhow::Result<Start> {
    let settings = config.current();
    let cores = thread::available_parallelism().map_or(2, usize::from);
    crate::net::source_address::follow(config);
    let (network, open_port) = network(&settings, id, tls)?;
    Ok(Start {
        config: config.clone(),
        id,
        member_index: None,
        local_ip: None,
        network,
        open_port,
        peering: None,
        formats: Formats::OWN,
        record: Box::new(NoDisk),
        notes: Box::new(NoDisk),
        log_store: DynLogStore::new(NoDisk),
        log_bounds: LogBounds::default(),
        clock: DynClock::new(SystemClock),
        random: Arc::new(SystemRandom),
        threads: Arc::new(
            OsThreads::new(settings.io_threads_on(cores), set_priority).packing(settings.packed_connections_on(cores)),
        ),
        memory: crate::process::allocator::probe(crate::process::memory_limit::sample),
        system: System {
            cpu_times,
            create_file: Arc::new(|_: &str| no_disk::refuse()),
            read_file: crate::process::files::read_at_most,
            connect: stream::connect,
            certificates: tls::facts,
            check_configuration: crate::next_start::check,
        },
        audit,
        ask_disk_space: Box::new(|| None),
        open_crash_marker: Box::new(|_| None),
        rescue: None,
        spill_store: None,
        spills_all_to: None,
    })
}

/// Lowers the priority of the threads that encode snapshots and files, or run a script that may never end.
fn set_priority(thread: NodeThread) {
    if matches!(thread, NodeThread::Reclaim | NodeThread::Save(_) | NodeThread::Script(_))
        && let Err(why) = storage::lower_thread_priority()
    {
        tracing::warn!("background work runs at the same priority as everything else: {why}");
    }
}

/// Sets up the peer network. The peer port is bound here, so that startup fails if the port is taken. The Raft thread
/// serves the port.
fn network(settings: &Settings, node: NodeId, tls: &Tls) -> anyhow::Result<(Network, OpenPort)> {
    let listeners = match settings.peer_port() {
        Some(port) => listen::open(&settings.bind, "cluster-port", port, settings.tcp_backlog)?,
        None => Vec::new(),
    };
    let timeout = (settings.election_timeout_ms.min_ms, settings.election_timeout_ms.max_ms);
    let mut config = RpcConfig::new(node, settings.peer_secret(), timeout, FEATURE_LEVEL, SystemClock);
    tls.guard_peers(&config.access);
    config.source_address = crate::net::source_address::current;
    config.limits.message_bytes_max = MESSAGE_BYTES_MAX;
    let (open_port, later) = on_demand_port(settings, tls.clone());
    let network: Network = Box::new(move |peers| {
        let links = PeerLinks::new(config);
        let serving = listeners.into_iter().map(|listener| serve(links.clone(), listener, peers.clone()));
        let mut serving: Vec<Serving> = serving.collect();
        serving.push(Box::pin(serve_later(links.clone(), later, peers)));
        (DynTransport::new(links), serving)
    });
    Ok((network, open_port))
}

/// Prepares the peer port that a server opens on demand, when it gains peers at runtime. Returns the function that
/// opens the port, and a receiver of the opened sockets.
fn on_demand_port(settings: &Settings, tls: Tls) -> (OpenPort, mpsc::Receiver<TcpListener>) {
    let (opened, later) = mpsc::channel(ON_DEMAND_SOCKETS_MAX);
    let (addresses, backlog) = (settings.bind.clone(), settings.tcp_backlog);
    let known = std::sync::Mutex::new(None);
    let open = move |port: u16, access| {
        let mut known = known.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        if *known != Some(port) {
            let listeners = listen::open(&addresses, "cluster-port", port, backlog);
            for listener in listeners.map_err(|why| io::Error::other(why.to_string()))? {
                opened.try_send(listener).map_err(|_| io::Error::other("too many addresses in bind"))?;
            }
            *known = Some(port);
        }
        if access == PeerAccess::Full {
            tls.gain_peers();
        }
        Ok(())
    };
    (Box::new(open), later)
}

async fn serve_later(links: PeerLinks, mut later: mpsc::Receiver<TcpListener>, peers: Peers) {
    while let Some(listener) = later.recv().await {
        drop(node::tasks::spawn(serve(links.clone(), listener, peers.clone())));
    }
}

fn serve(links: PeerLinks, listener: TcpListener, peers: Peers) -> Serving {
    Box::pin(async move {
        match tokio::net::TcpListener::from_std(listener) {
            Ok(listener) => links.serve(listener, peers, std::future::pending()).await,
            Err(why) => tracing::error!("the peer port is not served: {why}"),
        }
    })
}

/// Finds the source IP address of this machine's outgoing packets. This only asks the system for its route; nothing is
/// sent.
fn local_ip() -> Option<String> {
    let socket = UdpSocket::bind("0.0.0.0:0").ok()?;
    // This address is reserved for documentation, so no machine has it.
    socket.connect("192.0.2.1:9").ok()?;
    let ip = socket.local_addr().ok()?.ip();
    (!ip.is_unspecified()).then(|| ip.to_string())
}

/// The unit of the CPU times in /proc (USER_HZ). It does not depend on the kernel's own timer frequency.
const TICKS_PER_SECOND: u64 = 100;

fn cpu_times() -> Option<CpuTimes> {
    let stat = fs::read_to_string("/proc/self/stat").ok()?;
    // Skip past the second field: it is the process name in parentheses, which may contain any character.
    let (_, behind_name) = stat.rsplit_once(')')?;
    let mut fields = behind_name.split_ascii_whitespace().skip(11);
    let mut time = || Some(Duration::from_millis(fields.next()?.parse::<u64>().ok()? * (1000 / TICKS_PER_SECOND)));
    Some(CpuTimes { user: time()?, system: time()?, children_user: time()?, children_system: time()? })
}

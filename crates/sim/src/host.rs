//! A simulated host: a disk, clocks and a network connection, and the node that runs on them. The node can be started
//! and stopped many times.
//!
//! All threads of a node are tasks of one `LocalSet`. A power cut first disconnects the disk and the network, and then
//! drops the `LocalSet`. Tasks of openraft that still run for a moment have no effect.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

use node::config::{self, Config, Invocation};
use node::{DynClock, DynLogStore, DynTransport, Formats, MemoryProbe, NoFile, Node, Start, System};
use raft::NodeId;
use tokio::io::DuplexStream;
use tokio::runtime::UnhandledPanic;
use tokio::task::{JoinHandle, LocalSet};

use crate::clock::SimClock;
use crate::disk::{Pace, SimDisk};
use crate::durability::DurabilityTracker;
use crate::net::Net;
use crate::platform::{LOG_BOUNDS, NoProcesses, SimManifestStore, SimNotes, SimRandom, SimThreads};
use crate::seed::Seed;
use crate::tasks;
use crate::trace::{Topic, Trace};

/// The buffer of a client's connection in each direction, in bytes.
const SOCKET_BYTES: usize = 64 * 1024;

/// A simulated machine with a disk, clocks and a network connection, on which a node can be started and stopped.
pub(crate) struct Host {
    number: usize,
    part: NodeConfig,
    seed: Seed,
    world: SharedWorld,
    pub(crate) clock: SimClock,
    pub(crate) disk: SimDisk,
    record: SimManifestStore,
    notes: SimNotes,
    id: NodeId,
    /// The formats that the host's binary can read. Another binary can be started on the same disk.
    pub(crate) formats: Formats,
    /// An older copy of the host's data directory, which [`Self::restore`] puts back.
    copy: Option<DirectoryCopy>,
    /// How often the node was started.
    starts: u64,
    /// The node was told to stop and was not started again.
    is_stopping: Cell<bool>,
    running: Option<RunningNode>,
}

/// A copy of a node's data directory.
struct DirectoryCopy {
    disk: SimDisk,
    record: SimManifestStore,
    notes: SimNotes,
    id: NodeId,
}

/// What all hosts of a simulation share: the network, the trace and the durability tracker.
#[derive(Clone)]
pub(crate) struct SharedWorld {
    pub(crate) net: Net,
    pub(crate) trace: Trace,
    pub(crate) kept: DurabilityTracker,
}

/// The configuration of a host's node.
#[derive(Clone, Debug)]
pub(crate) struct NodeConfig {
    /// The directives, as command-line flags.
    pub(crate) flags: Vec<String>,
    /// The node's position in `initial-members`, if it is listed there.
    pub(crate) member_index: Option<usize>,
}

struct RunningNode {
    node: Node,
    threads_task: JoinHandle<()>,
    syncing: JoinHandle<()>,
    watching: JoinHandle<()>,
    /// Why the node could not continue. A real process would have exited.
    failure: Rc<RefCell<Option<String>>>,
}

impl NodeConfig {
    /// Turns the proxy port on, if `is_on`.
    pub(crate) fn with_proxy_port(mut self, is_on: bool) -> Self {
        if is_on {
            self.flags.extend(["--proxy-port".to_owned(), PROXY_PORT.to_string()]);
        }
        self
    }

    /// If `is_on`: lets replicas answer only fresh reads, also those of the proxies, in three zones.
    pub(crate) fn with_fresh_replicas(mut self, is_on: bool, host: usize) -> Self {
        if is_on {
            // In a cluster, a master's replica is three hosts further, and must be in another zone.
            let zone = (host + host / 3) % 3;
            let flags = format!(
                "--replica-reads linearizable --proxy-reads own-zone --availability-zone z{zone} --leader-zone z0"
            );
            self.flags.extend(flags.split(' ').map(String::from));
        }
        self
    }
}

/// The IP address of a host.
pub(crate) fn ip(host: usize) -> String {
    format!("127.0.0.{}", host + 1)
}

/// The port for clients, the same on all hosts.
pub(crate) const CLIENT_PORT: u16 = 7000;
/// `proxy-port`, in the runs that have one.
const PROXY_PORT: u16 = 6379;

/// The address of a host for clients.
pub(crate) fn client_address(host: usize) -> String {
    format!("{}:{CLIENT_PORT}", ip(host))
}

impl Host {
    /// Creates a host that is off and has an empty disk.
    pub(crate) fn new(
        number: usize,
        part: NodeConfig,
        seed: Seed,
        world: SharedWorld,
        clock: SimClock,
        pace: Pace,
    ) -> Self {
        let disk = SimDisk::new(number, seed.of("disk", 0), pace, &world);
        let (record, id) = (SimManifestStore::default(), node_id(seed, 0));
        Self {
            number,
            part,
            seed,
            world,
            clock,
            disk,
            record,
            notes: SimNotes::default(),
            id,
            formats: Formats::OWN,
            copy: None,
            starts: 0,
            is_stopping: Cell::new(false),
            running: None,
        }
    }

    /// Removes `initial-members`, which must be the last flag, for all later starts.
    pub(crate) fn drop_initial_members(&mut self) {
        let flags = &mut self.part.flags;
        flags.truncate(flags.iter().position(|flag| flag == "--initial-members").expect("the host has the flag"));
        self.part.member_index = None;
    }

    /// The id of the node whose data is on the disk.
    pub(crate) fn id(&self) -> NodeId {
        self.id
    }

    /// The node, if it is running.
    pub(crate) fn node(&self) -> Option<&Node> {
        self.running.as_ref().map(|running| &running.node)
    }

    /// Starts the node.
    pub(crate) fn start(&mut self) -> Result<(), String> {
        assert!(self.running.is_none(), "a host that runs is not started");
        self.starts += 1;
        self.is_stopping.set(false);
        self.world.trace.record(Topic::Fault, self.number, "start", &[]);
        let (transport, inbox) = self.world.net.up(self.number, self.id, self.clock.clone());
        let (net, number, threads) = (self.world.net.clone(), self.number, SimThreads::default());
        let start = Start {
            config: self.config()?,
            id: self.id,
            member_index: self.part.member_index,
            local_ip: None,
            formats: self.formats,
            record: Box::new(self.record.clone()),
            notes: Box::new(self.notes.clone()),
            log_store: DynLogStore::new(self.disk.clone()),
            log_bounds: LOG_BOUNDS,
            open_crash_marker: Box::new(|_| None),
            rescue: None,
            spill_store: None,
            spills_all_to: self
                .world
                .trace
                .spill_store
                .clone()
                .filter(|_| number.is_multiple_of(2))
                .map(|store| store as _),
            network: Box::new(move |peers| {
                (DynTransport::new(transport), vec![Box::pin(inbox.serve(number, net, peers))])
            }),
            clock: DynClock::new(self.clock.clone()),
            random: Arc::new(SimRandom::new(self.seed.of("node", self.starts))),
            threads: Arc::new(threads.clone()),
            memory: MemoryProbe::UNKNOWN,
            system: System {
                cpu_times: || None,
                create_file: Arc::new(|_| Ok(Box::new(NoFile))),
                read_file: |_, _| Err(std::io::ErrorKind::Unsupported.into()),
                connect: |_| Box::pin(async { Err(std::io::ErrorKind::Unsupported.into()) }),
                certificates: Vec::new,
                check_configuration: |config| Ok((*config.current()).clone()),
            },
            audit: Arc::default(),
            ask_disk_space: Box::new(|| None),
            open_port: Box::new(|_, _| Err(std::io::Error::other("the simulation has no ports"))),
            peering: None,
        };
        let node = Node::start(start).map_err(|why| format!("a node did not start: {why}"))?;
        let mut local_set = LocalSet::new();
        local_set.unhandled_panic(UnhandledPanic::ShutdownRuntime);
        for main in threads.take() {
            local_set.spawn_local(async move { main().await });
        }
        if node.config().current().admin_port != 0 {
            let node = node.clone();
            local_set.spawn_local(async move { node.serve_admin_requests(Box::new(NoProcesses)).await });
        }
        let failure: Rc<RefCell<Option<String>>> = Rc::default();
        let (watched, failure_slot) = (node.clone(), Rc::clone(&failure));
        self.running = Some(RunningNode {
            node,
            threads_task: tasks::spawn(local_set),
            syncing: tasks::spawn(self.disk.clone().run()),
            watching: tasks::spawn(
                async move { *failure_slot.borrow_mut() = Some(watched.failure().await.to_string()) },
            ),
            failure,
        });
        Ok(())
    }

    /// How often the node was started. The number identifies the current incarnation.
    pub(crate) fn incarnation(&self) -> u64 {
        self.starts
    }

    /// Whether the node was told to stop and was not started again.
    pub(crate) fn is_stopping(&self) -> bool {
        self.is_stopping.get()
    }

    /// Why the node could not continue, if it could not.
    pub(crate) fn failure(&self) -> Option<String> {
        self.running.as_ref()?.failure.borrow().clone()
    }

    fn config(&self) -> Result<Config, String> {
        match config::load(&self.part.flags, &config::Disk).map_err(|why| why.to_string())? {
            Invocation::Run(loaded) => Ok(Config::new(loaded.settings, None, loaded.sets_durability)),
            _ => Err("the flags run no node".to_owned()),
        }
    }

    /// Cuts the power.
    pub(crate) fn cut_power(&mut self) {
        let Some(running) = self.running.take() else { return };
        self.world.trace.record(Topic::Fault, self.number, "power cut", &[]);
        self.world.net.down(self.number);
        running.end();
        self.disk = self.disk.cut_power();
        if self.seed.of("notes", self.starts).is_multiple_of(2) {
            self.notes.lose_newest();
        }
    }

    /// Begins to stop the node cleanly, like SIGTERM. The returned future transfers leadership and answers the clients.
    /// Call [`Self::turn_off`] afterwards.
    pub(crate) fn stop(&self) -> Option<impl Future<Output = ()> + use<>> {
        let running = self.running.as_ref()?;
        self.world.trace.record(Topic::Fault, self.number, "stop", &[]);
        self.is_stopping.set(true);
        // The node's Raft group stops with the node. That is expected here, so stop watching for failures.
        running.watching.abort();
        let node = running.node.clone();
        Some(async move { node.stop().await })
    }

    /// Powers the host off after its node has stopped cleanly. The disk loses nothing.
    pub(crate) fn turn_off(&mut self) {
        let Some(running) = self.running.take() else { return };
        self.world.trace.record(Topic::Fault, self.number, "off", &[]);
        self.world.net.down(self.number);
        running.end();
        self.disk = self.disk.close();
    }

    /// Replaces the disk by an empty one, so that the next node on this host has another id. The host must be off.
    pub(crate) fn wipe(&mut self, pace: Pace) {
        assert!(self.running.is_none(), "the disk of a host that runs stays");
        self.world.trace.record(Topic::Fault, self.number, "wiped", &[]);
        self.disk = SimDisk::new(self.number, self.seed.of("disk", self.starts), pace, &self.world);
        (self.record, self.notes, self.copy) = (SimManifestStore::default(), SimNotes::default(), None);
        self.id = node_id(self.seed, self.starts);
    }

    /// Saves a copy of the node's data directory, for [`Self::restore`].
    pub(crate) fn copy(&mut self) {
        self.world.trace.record(Topic::Fault, self.number, "copied", &[]);
        let (disk, record, notes) = (self.disk.copy(), self.record.copy(), self.notes.copy());
        self.copy = Some(DirectoryCopy { disk, record, notes, id: self.id });
    }

    /// Whether there is a copy of the directory.
    pub(crate) fn has_copy(&self) -> bool {
        self.copy.is_some()
    }

    /// Replaces the data directory by the copy that [`Self::copy`] saved. The host must be off.
    pub(crate) fn restore(&mut self) {
        assert!(self.running.is_none(), "the directory of a node that runs stays");
        let Some(DirectoryCopy { disk, record, notes, id }) = self.copy.take() else { return };
        self.world.trace.record(Topic::Fault, self.number, "restored", &[]);
        (self.disk, self.record, self.notes, self.id) = (disk, record, notes, id);
    }

    /// Connects a client, if the node runs and accepts it.
    pub(crate) fn connect(&self, client: usize) -> Option<DuplexStream> {
        self.accept(client, client_address(self.number))
    }

    /// Connects a client to the proxy port, if the node runs and accepts it.
    pub(crate) fn connect_to_proxy(&self, client: usize) -> Option<DuplexStream> {
        self.accept(client, format!("{}:{PROXY_PORT}", ip(self.number)))
    }

    fn accept(&self, client: usize, local_address: String) -> Option<DuplexStream> {
        let node = self.node()?;
        let (ours, theirs) = tokio::io::duplex(SOCKET_BYTES);
        let address = format!("127.0.0.1:{}", 10_000 + client);
        node.connect(theirs, address, local_address).ok()?;
        Some(ours)
    }
}

impl RunningNode {
    fn end(self) {
        self.threads_task.abort();
        self.syncing.abort();
        self.watching.abort();
        let node = self.node;
        drop(tasks::spawn(async move { node.abort().await }));
    }
}

fn node_id(seed: Seed, incarnation: u64) -> NodeId {
    let mut id = [0; 20];
    for (part, word) in id.chunks_mut(8).zip(0..) {
        let bytes = seed.of("node id", incarnation * 3 + word).to_le_bytes();
        part.copy_from_slice(&bytes[..part.len()]);
    }
    NodeId(id)
}

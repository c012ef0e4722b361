//! Runs one seed in one mode, in virtual time and on one thread.
//!
//! `shard/run.rs` and `cluster/run.rs` describe the phases of a run.

use std::cell::RefCell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::rc::Rc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::{Builder, RngSeed, UnhandledPanic};
use tokio::task::LocalSet;
use tokio::time::Instant;

use crate::host::Host;
use crate::hosts::{Hosts, HostsConfig, SharedHosts};
use crate::oracle::{Oracle, WaitChecker};
use crate::proxy::{ProxyClients, Tag};
use crate::seed::Seed;
use crate::trace::{Show, Trace};
use crate::{cluster, shard, tasks};

/// How often the replicas are checked.
pub(crate) const CHECK_EVERY: Duration = Duration::from_millis(20);
/// How long the hosts may take to recover after all faults are repaired, in virtual time.
pub(crate) const LIVE_WITHIN: Duration = Duration::from_secs(60);

/// The most polls of tasks at one moment of virtual time. More means that tasks wake each other endlessly.
const POLLS_PER_INSTANT_MAX: u64 = 300_000;

/// What is simulated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// One shard, with one voter or three.
    Shard,
    /// A cluster of six nodes and three shards, with its metadata group. A seventh node joins and leaves.
    Cluster,
    /// One shard of three voters that acknowledge writes before they sync them, and that lose power one at a time.
    Relaxed,
    /// One shard of three voters, whose clients spend half of their time waiting in BLPOP and similar commands.
    Waiting,
    /// One shard of three voters, whose clients send most of their commands through scripts and functions.
    Scripts,
    /// One shard of three voters at its memory limit, whose clients write more than fits.
    Memory,
    /// A cluster in which the slots of all keys migrate repeatedly.
    Moves,
    /// Clients of the proxy port, which never retry. Even seeds have three voters without a cluster, and odd seeds a
    /// cluster whose slots migrate repeatedly.
    Proxy,
    /// A cluster whose slots migrate repeatedly, while clients of the proxy port run transactions across shards.
    Transactions,
}

/// The result of a run.
#[derive(Clone, Debug)]
pub struct Report {
    /// The run's seed.
    pub seed: u64,
    /// The planned faults, one per line.
    pub plan: String,
    /// How many operations clients got replies to.
    pub completed_count: usize,
    /// The hash of everything that happened. The same seed gives the same hash.
    pub trace: u64,
    /// Why the run failed, if it did.
    pub failure: Option<String>,
}

/// The outcome of a run.
pub(crate) struct RunOutcome {
    /// How many operations of clients were answered.
    pub(crate) completed_count: usize,
    /// Why the run failed, if it did.
    pub(crate) result: Result<(), String>,
}

/// The state that every kind of simulation run has: the hosts, and the oracle with what the clients saw.
pub(crate) struct Harness {
    pub(crate) seed: Seed,
    pub(crate) hosts: SharedHosts,
    pub(crate) oracle: Rc<RefCell<Oracle>>,
}

impl Harness {
    /// Creates the hosts, which are off. `clocks_jump` says whether wall clocks jump in this run.
    pub(crate) fn new(seed: Seed, hosts_config: HostsConfig<'_>, clocks_jump: bool, trace: Trace) -> Self {
        let kept = hosts_config.kept.clone();
        let hosts = Rc::new(RefCell::new(Hosts::new(seed, hosts_config, trace)));
        let mut oracle = Oracle::default();
        oracle.copies = WaitChecker::new(kept);
        if clocks_jump {
            oracle.sets.clocks_jump();
        }
        Self { seed, hosts, oracle: Rc::new(RefCell::new(oracle)) }
    }

    /// Starts the clients of the proxy port, as [`ProxyClients::start`] describes.
    pub(crate) async fn start_proxy_clients(&self, host_count: usize, tags: &[Tag]) -> Result<ProxyClients, String> {
        ProxyClients::start(self.seed, &self.hosts, &self.oracle, host_count, tags).await
    }

    /// Starts the network and every host.
    pub(crate) fn begin(&self) -> Result<(), String> {
        drop(tasks::spawn(self.hosts.borrow().net.clone().run()));
        self.hosts.borrow_mut().all.iter_mut().try_for_each(Host::start)
    }
}

/// A simulation of one shard or of a cluster.
pub(crate) trait Scenario: Sized {
    /// The hosts and the oracle.
    fn harness(&self) -> &Harness;

    /// Runs all phases of the simulation. Every host is already on when this is called.
    ///
    /// # Errors
    /// A description of the failed check.
    async fn run_phases(&mut self) -> Result<(), String>;

    /// Describes the state of every host, for the report of a failed run.
    fn describe(&self) -> String;

    /// Runs all phases, and then checks the clients' whole history.
    async fn all(mut self) -> RunOutcome {
        let lived = async {
            self.harness().begin()?;
            self.run_phases().await?;
            self.harness().oracle.borrow().verify()
        };
        let result = lived.await.map_err(|why| format!("{why}\n{}", self.describe()));
        let completed_count = self.harness().oracle.borrow().completed_count();
        RunOutcome { completed_count, result }
    }
}

/// A closure that starts a run with this trace. It must be called inside the run's runtime.
type RunStarter = Box<dyn FnOnce(Trace) -> Pin<Box<dyn Future<Output = RunOutcome>>>>;

/// Runs one seed. `show` gets every event as a line.
pub fn run(mode: Mode, seed: u64, show: Option<Show>) -> Report {
    let root = Seed::new(seed);
    let of_shard = |plan: shard::Plan| -> (String, RunStarter) {
        (plan.to_string(), Box::new(move |trace| Box::pin(shard::Run::new(root, plan, trace).all())))
    };
    let of_cluster = |plan: cluster::Plan| -> (String, RunStarter) {
        (plan.to_string(), Box::new(move |trace| Box::pin(cluster::Run::new(root, plan, trace).all())))
    };
    let (plan, ready) = match mode {
        Mode::Shard => of_shard(shard::Plan::draw(root)),
        Mode::Relaxed => of_shard(shard::Plan::draw_relaxed(root)),
        Mode::Waiting => of_shard(shard::Plan::draw_waiting(root)),
        Mode::Scripts => of_shard(shard::Plan::draw_scripts(root)),
        Mode::Memory => of_shard(shard::Plan::draw_memory(root)),
        Mode::Cluster => of_cluster(cluster::Plan::draw(root)),
        Mode::Moves => of_cluster(cluster::Plan::draw_migrations(root)),
        Mode::Proxy if seed.is_multiple_of(2) => of_shard(shard::Plan::draw_proxied(root)),
        Mode::Proxy => of_cluster(cluster::Plan::draw_proxied(root)),
        Mode::Transactions => of_cluster(cluster::Plan::draw_transactions(root)),
    };
    let mut report = Report { seed, plan, completed_count: 0, trace: 0, failure: None };
    let ran = catch_unwind(AssertUnwindSafe(|| simulate(root, show, ready, &mut report)));
    report.failure = match ran {
        Ok(Ok(())) => None,
        Ok(Err(why)) => Some(why),
        Err(_) => Some("a panic, shown above".to_owned()),
    };
    report
}

fn simulate(seed: Seed, show: Option<Show>, ready: RunStarter, report: &mut Report) -> Result<(), String> {
    let (ended, trace) = in_virtual_time(seed, async {
        let trace = Trace::new(show);
        (ready(trace.clone()).await, trace.hash())
    })?;
    (report.completed_count, report.trace) = (ended.completed_count, trace);
    ended.result
}

/// Runs a future in virtual time on this thread, with all randomness from the seed.
///
/// # Errors
/// If the runtime cannot be created.
pub(crate) fn in_virtual_time<T>(seed: Seed, work: impl Future<Output = T>) -> Result<T, String> {
    let mut builder = Builder::new_current_thread();
    builder.enable_time().start_paused(true).unhandled_panic(UnhandledPanic::ShutdownRuntime);
    builder.rng_seed(RngSeed::from_bytes(&seed.of("tokio", 0).to_le_bytes()));
    let mut still = Standstill::default();
    let still = Mutex::new(move || still.count());
    builder.on_before_task_poll(move |_| still.lock()());
    let runtime = builder.build().map_err(|why| format!("no runtime: {why}"))?;
    let mut tasks = LocalSet::new();
    tasks.unhandled_panic(UnhandledPanic::ShutdownRuntime);
    Ok(tasks.block_on(&runtime, work))
}

/// Detects that virtual time stands still because tasks wake each other endlessly.
#[derive(Default)]
struct Standstill {
    since: Option<Instant>,
    polls: u64,
}

impl Standstill {
    fn count(&mut self) {
        let now = Instant::now();
        if self.since != Some(now) {
            *self = Self { since: Some(now), polls: 0 };
        }
        self.polls += 1;
        assert!(self.polls < POLLS_PER_INSTANT_MAX, "time stands still: tasks wake each other without end");
    }
}

//! What all kinds of runs share: the hosts, the oracle, and virtual time on one thread.
//!
//! `shard/run.rs` and `cluster/run.rs` describe the phases of a run.

use std::cell::RefCell;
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
use crate::tasks;
use crate::trace::Trace;

/// How often the replicas are checked.
pub(crate) const CHECK_EVERY: Duration = Duration::from_millis(20);
/// How long the hosts may take to recover after all faults are repaired, in virtual time.
pub(crate) const LIVE_WITHIN: Duration = Duration::from_secs(60);

/// The most polls of tasks at one moment of virtual time. More means that tasks wake each other endlessly.
const POLLS_PER_INSTANT_MAX: u64 = 300_000;

/// The outcome of a run.
pub(crate) struct RunOutcome {
    /// How many operations of clients were answered.
    pub(crate) completed_count: usize,
    /// Why the run failed, if it did.
    pub(crate) result: Result<(), String>,
    /// What the run has measured, as lines.
    pub(crate) figures: String,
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

    /// How many replies clients have got.
    fn completed_count(&self) -> usize {
        self.harness().oracle.borrow().completed_count()
    }

    /// What the run has measured, as lines.
    fn figures(&self) -> String {
        String::new()
    }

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
        RunOutcome { completed_count: self.completed_count(), result, figures: self.figures() }
    }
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

//! Runs one seed in one mode.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::Arc;

use node::SpillToMemory;

use crate::run::{RunOutcome, Scenario as _, in_virtual_time};
use crate::seed::Seed;
use crate::trace::{Show, Trace};
use crate::{cluster, large, recovery, shard};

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
    /// One shard of three voters that are compared every second, and of which one differs in the end.
    Checks,
    /// A cluster in which the slots of all keys migrate repeatedly.
    Moves,
    /// Clients of the proxy port, which never retry. Even seeds have three voters without a cluster, and odd seeds a
    /// cluster whose slots migrate repeatedly.
    Proxy,
    /// A cluster whose slots migrate repeatedly, while clients of the proxy port run transactions across shards.
    Transactions,
    /// `replica-reads linearizable`, `proxy-reads own-zone` and `leader-zone`. By the seed in turn: one shard, a cluster
    /// whose slots migrate, transactions, and proxy clients of one shard.
    ReplicaReads,
    /// A cluster that loses a majority for good, and is recovered by its operator.
    Recovery,
    /// A cluster of this many nodes, which loses a master and a zone, and then grows.
    Large(u8),
}

/// The result of a run.
#[derive(Clone, Debug)]
pub struct Report {
    /// The run's seed.
    pub seed: u64,
    /// The planned faults, one per line.
    pub plan: String,
    /// What the run has measured, as lines.
    pub figures: String,
    /// How many operations clients got replies to.
    pub completed_count: usize,
    /// How often a cold value was loaded.
    pub load_count: usize,
    /// The hash of everything that happened. The same seed gives the same hash.
    pub trace: u64,
    /// Why the run failed, if it did.
    pub failure: Option<String>,
}

/// A closure that starts a run with this trace. It must be called inside the run's runtime.
type RunStarter = Box<dyn FnOnce(Trace) -> Pin<Box<dyn Future<Output = RunOutcome>>>>;

/// In a run with this seed or a higher one, every second host spills all values after each command.
pub const FIRST_SPILLING_SEED: u64 = 1_000_000;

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
        Mode::Scripts => of_shard(shard::Plan::draw_scripts(root, seed.is_multiple_of(2))),
        Mode::Memory => of_shard(shard::Plan::draw_memory(root)),
        Mode::Checks => of_shard(shard::Plan::draw_checks(root)),
        Mode::Cluster => of_cluster(cluster::Plan::draw(root)),
        Mode::Moves => of_cluster(cluster::Plan::draw_migrations(root)),
        Mode::Proxy if seed.is_multiple_of(2) => of_shard(shard::Plan::draw_proxied(root)),
        Mode::Proxy => of_cluster(cluster::Plan::draw_proxied(root)),
        Mode::Transactions => of_cluster(cluster::Plan::draw_transactions(root)),
        Mode::ReplicaReads => match seed % 4 {
            0 => of_shard(shard::Plan::draw_replica_reads(root, if seed.is_multiple_of(8) { 3 } else { 5 })),
            1 => of_cluster(cluster::Plan::draw_migrations(root).with_fresh_replicas()),
            2 => of_cluster(cluster::Plan::draw_transactions(root).with_fresh_replicas()),
            _ => of_shard(shard::Plan::draw_proxied(root).with_fresh_replicas()),
        },
        Mode::Large(nodes) => {
            let start: RunStarter = Box::new(move |trace| Box::pin(large::Run::new(root, nodes.into(), trace).all()));
            (format!("{nodes} nodes"), start)
        }
        Mode::Recovery => {
            let plan = recovery::Plan::draw(root);
            let start: RunStarter = Box::new(move |trace| Box::pin(recovery::Run::new(root, plan, trace).all()));
            (format!("{plan:?}"), start)
        }
    };
    let mut report =
        Report { seed, plan, figures: String::new(), completed_count: 0, load_count: 0, trace: 0, failure: None };
    let ran = catch_unwind(AssertUnwindSafe(|| simulate(root, show, ready, &mut report)));
    report.failure = match ran {
        Ok(Ok(())) => None,
        Ok(Err(why)) => Some(why),
        Err(_) => Some("a panic, shown above".to_owned()),
    };
    report
}

fn simulate(seed: Seed, show: Option<Show>, ready: RunStarter, report: &mut Report) -> Result<(), String> {
    let store = (report.seed >= FIRST_SPILLING_SEED).then(Arc::<SpillToMemory>::default);
    let (ended, trace) = in_virtual_time(seed, async {
        let mut trace = Trace::new(show);
        trace.spill_store.clone_from(&store);
        (ready(trace.clone()).await, trace.hash())
    })?;
    (report.completed_count, report.trace) = (ended.completed_count, trace);
    report.load_count = store.map_or(0, |store| store.load_count());
    report.figures = ended.figures;
    ended.result
}

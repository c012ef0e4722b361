//! The simulator's binary: runs seeds until one fails.
//!
//! ```text
//! cargo run -p sim -- [MODE] --seed S
//! cargo run -p sim -- [MODE] --seeds N [--from S]
//! ```
//!
//! MODE is `--cluster`, `--moves`, `--relaxed`, `--waiting`, `--scripts`, `--memory`, `--checks`, `--proxy`,
//! `--transactions`, `--replica-reads`, `--recovery` or `--nodes N`.

#![expect(clippy::print_stdout, reason = "a command line talks on standard output")]

use std::process::ExitCode;

use clap::{ArgGroup, Parser};
use sim::Mode;

/// Runs seeds of the simulator until one fails. Without a mode, it simulates one shard.
#[derive(Parser)]
#[command(name = "sim", group = ArgGroup::new("which").required(true))]
struct Options {
    /// Mode: a whole cluster
    #[arg(long, group = "mode")]
    cluster: bool,
    /// Mode: slot migrations
    #[arg(long, group = "mode")]
    moves: bool,
    /// Mode: relaxed durability
    #[arg(long, group = "mode")]
    relaxed: bool,
    /// Mode: blocked clients
    #[arg(long, group = "mode")]
    waiting: bool,
    /// Mode: scripts
    #[arg(long, group = "mode")]
    scripts: bool,
    /// Mode: the memory limit
    #[arg(long, group = "mode")]
    memory: bool,
    /// Mode: comparisons of replicas
    #[arg(long, group = "mode")]
    checks: bool,
    /// Mode: linearizable reads on replicas
    #[arg(long, group = "mode")]
    replica_reads: bool,
    /// Mode: clients of the proxy port
    #[arg(long, group = "mode")]
    proxy: bool,
    /// Mode: transactions across shards
    #[arg(long, group = "mode")]
    transactions: bool,
    /// Mode: the recovery from a lost majority
    #[arg(long, group = "mode")]
    recovery: bool,
    /// Mode: a cluster of this many nodes, with measurements
    #[arg(long, value_name = "N", group = "mode", value_parser = clap::value_parser!(u8).range(6..=240))]
    nodes: Option<u8>,
    /// Run this seed, and print every event
    #[arg(long, value_name = "S", group = "which")]
    seed: Option<u64>,
    /// Run this many seeds
    #[arg(long, value_name = "N", group = "which")]
    seeds: Option<u64>,
    /// The first of these seeds
    #[arg(long, value_name = "S", default_value_t = 0, conflicts_with = "seed")]
    from: u64,
}

impl Options {
    fn mode(&self) -> Mode {
        let flags = [
            (self.cluster, Mode::Cluster),
            (self.moves, Mode::Moves),
            (self.relaxed, Mode::Relaxed),
            (self.waiting, Mode::Waiting),
            (self.scripts, Mode::Scripts),
            (self.memory, Mode::Memory),
            (self.checks, Mode::Checks),
            (self.replica_reads, Mode::ReplicaReads),
            (self.proxy, Mode::Proxy),
            (self.transactions, Mode::Transactions),
            (self.recovery, Mode::Recovery),
        ];
        flags
            .into_iter()
            .find_map(|(is_set, mode)| is_set.then_some(mode))
            .or_else(|| self.nodes.map(Mode::Large))
            .unwrap_or(Mode::Shard)
    }
}

fn main() -> ExitCode {
    let options = Options::parse();
    match options.seed {
        Some(seed) => one(options.mode(), seed),
        None => many(options.mode(), options.from, options.seeds.expect("clap requires --seed or --seeds")),
    }
}

/// Runs one seed and prints everything that happens.
fn one(mode: Mode, seed: u64) -> ExitCode {
    let report = sim::run(mode, seed, Some(|line| println!("{line}")));
    show(&report)
}

/// Runs one seed after the other, until one fails.
fn many(mode: Mode, from: u64, count: u64) -> ExitCode {
    let mut completed_count = 0;
    for seed in from..from.saturating_add(count) {
        let report = sim::run(mode, seed, None);
        print!("{}", report.figures);
        completed_count += report.completed_count;
        if report.failure.is_some() {
            return show(&report);
        }
    }
    println!("{count} seeds from {from} held; clients got {completed_count} replies");
    ExitCode::SUCCESS
}

fn show(report: &sim::Report) -> ExitCode {
    let sim::Report { seed, plan, completed_count, trace, failure, .. } = report;
    match failure {
        None => {
            println!("{plan}\nseed {seed} held: {completed_count} replies, trace {trace:016x}");
            ExitCode::SUCCESS
        }
        Some(why) => {
            println!("{plan}\nseed {seed} failed: {why}");
            ExitCode::FAILURE
        }
    }
}

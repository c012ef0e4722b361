//! `sim`: runs the simulator, the binary of `crates/sim`.
//!
//! The binary takes a mode (such as `--cluster`, or none), and then `--seed S` (one run, with its trace) or `--seeds N
//! --from S` (N seeds from S on, or from 0; it stops at the first that fails). It exits with 0 if every seed passed.
//! Otherwise it exits with another code, after a line that begins with `seed S failed`.

use std::process::Command;

use clap_builder::{Arg, ArgAction, ArgMatches, arg, value_parser};

use crate::mutants;
use crate::options::value;
use crate::stage::{Outcome, Stages, expect_success};
use crate::tree::Tree;

/// The flags that choose a mode.
const MODES: [(&str, &str); 11] = [
    ("cluster", "Six nodes that form a cluster"),
    ("moves", "A cluster that migrates slots all the time"),
    ("relaxed", "A shard that acknowledges before it syncs (appendfsync everysec)"),
    ("waiting", "A shard whose clients block in BLPOP and similar commands"),
    ("scripts", "A shard whose clients send their commands in scripts"),
    ("memory", "A shard at its memory limit"),
    ("checks", "A shard whose replicas are compared every second"),
    ("replica-reads", "Replicas that must never answer with stale data"),
    ("proxy", "Clients of proxy-port: three voters for even seeds, a cluster for odd seeds"),
    ("transactions", "A cluster whose proxy clients run transactions across shards"),
    ("recovery", "A cluster that loses a majority for good, and is recovered"),
];

/// From this many seeds on, the simulator is built optimised. That takes some minutes once, and makes it six times as
/// fast.
const OPTIMISED_FROM: u64 = 100;

/// The task and its options.
pub(crate) fn command() -> clap_builder::Command {
    let modes = MODES.map(|(name, help)| Arg::new(name).long(name).help(help).action(ArgAction::SetTrue).group("mode"));
    clap_builder::Command::new("sim").about("Run simulated nodes; without a mode, one shard").args(modes).args([
        arg!(--nodes <N> "A cluster of this many nodes, with measurements").group("mode"),
        arg!(--seed <S> "One run, with its trace")
            .value_parser(value_parser!(u64))
            .conflicts_with_all(["seeds", "from"]),
        arg!(--seeds <N> "How many seeds").value_parser(value_parser!(u64)).default_value("32"),
        arg!(--from <S> "The first of them").value_parser(value_parser!(u64)).default_value("0"),
        arg!(--mutants [NAME] "Check that every seeded bug of crates/sim/mutants is caught, or that one")
            .exclusive(true),
    ])
}

/// Runs what `options` ask for: seeds of one mode, or the seeded bugs.
pub(crate) fn sim(tree: &Tree, options: &ArgMatches) -> Outcome {
    if options.contains_id("mutants") {
        return mutants::replay(tree, options.get_one("mutants").map(String::as_str));
    }
    let modes = MODES.iter().filter(|(name, _)| options.get_flag(name));
    let mut arguments: Vec<String> = modes.map(|(name, _)| format!("--{name}")).collect();
    arguments.extend(options.get_one::<String>("nodes").map(|nodes| format!("--nodes={nodes}")));
    let (count, from): (u64, u64) = (value(options, "seeds"), value(options, "from"));
    match options.get_one::<u64>("seed") {
        Some(seed) => arguments.push(format!("--seed={seed}")),
        None => arguments.extend([format!("--seeds={count}"), format!("--from={from}")]),
    }
    let mut stages = Stages::new();
    let mut run = if count >= OPTIMISED_FROM || options.contains_id("nodes") {
        stages.step("build", || expect_success(&mut optimised_build(tree)))?;
        Command::new(tree.target().join("debug/sim"))
    } else {
        tree.cargo(["run", "--locked", "--quiet", "-p", "sim", "--"])
    };
    run.args(arguments);
    stages.check("sim", run);
    stages.finish()
}

/// Builds the simulator with optimisation, and with its assertions on.
pub(crate) fn optimised_build(tree: &Tree) -> Command {
    tree.cargo(["build", "--quiet", "--package", "sim", "--config", "profile.dev.opt-level=2"])
}

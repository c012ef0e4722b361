//! `sim`: runs the simulator, the binary of `crates/sim`.
//!
//! The binary takes a mode (such as `--cluster`, or none), and then `--seed S` (one run,
//! with its trace) or `--seeds N --from S` (N seeds from S on, or from 0; it stops at the first that fails). It exits with 0 if
//! every seed held. Otherwise it exits with another number, after a line that begins with `seed S failed`.

use std::fs;
use std::process::Command;

use crate::mutants;
use crate::stage::{Error, Outcome, Stages, expect_success};
use crate::tree::Tree;

/// The number of seeds, by default.
const SEEDS_DEFAULT: &str = "32";

/// From so many seeds on, the simulator is optimised. That takes some minutes once, and makes it six times as fast.
const OPTIMISED_FROM: u64 = 100;

/// Runs what `options` ask for: seeds of one mode, or the seeded bugs.
pub(crate) fn sim(tree: &Tree, options: &[&str]) -> Outcome {
    let (mode, rest): (&[&str], _) = match options {
        ["--cluster", rest @ ..] => (&["--cluster"], rest),
        ["--relaxed", rest @ ..] => (&["--relaxed"], rest),
        ["--waiting", rest @ ..] => (&["--waiting"], rest),
        ["--scripts", rest @ ..] => (&["--scripts"], rest),
        ["--memory", rest @ ..] => (&["--memory"], rest),
        ["--moves", rest @ ..] => (&["--moves"], rest),
        rest => (&[], rest),
    };
    match rest {
        [] => seeds(tree, mode, &["--seeds", SEEDS_DEFAULT]),
        [option @ ("--seed" | "--seeds"), number] if is_number(number) => seeds(tree, mode, &[option, number]),
        ["--seeds", count, "--from", first] if is_number(count) && is_number(first) => seeds(tree, mode, rest),
        ["--mutants"] if mode.is_empty() => mutants::replay(tree, None),
        ["--mutants", name] if mode.is_empty() => mutants::replay(tree, Some(name)),
        _ => Err(Error::Usage(format!("`sim` does not know `{}`", options.join(" ")))),
    }
}

fn is_number(text: &str) -> bool {
    text.parse::<u64>().is_ok()
}

fn seeds(tree: &Tree, mode: &[&str], which: &[&str]) -> Outcome {
    let mut stages = Stages::new();
    if matches!(which, ["--seeds", count, ..] if count.parse().is_ok_and(|count: u64| count >= OPTIMISED_FROM)) {
        stages.step("build", || expect_success(&mut optimised_build(tree)?))?;
        let mut run = Command::new(tree.target().join("debug/sim"));
        run.args(mode).args(which);
        stages.check("sim", run);
    } else {
        let run = ["run", "--locked", "--quiet", "-p", "sim", "--"];
        stages.check("sim", tree.cargo(run.iter().chain(mode).chain(which).copied().collect::<Vec<_>>()));
    }
    stages.finish()
}

/// Builds the simulator with our crates optimised and their assertions on. It is built as part of a test, so that Cargo takes the
/// libraries that all tests share.
pub(crate) fn optimised_build(tree: &Tree) -> Outcome<Command> {
    let mut cargo = tree.cargo(["test", "--quiet", "--workspace", "--test", "seeds", "--no-run"]);
    let manifest = fs::read_to_string(tree.root().join("Cargo.toml"));
    let manifest = manifest.map_err(|error| Error::Failed(format!("Cargo.toml: {error}")))?;
    for name in manifest.lines().filter_map(|line| line.strip_prefix("    \"crates/")?.strip_suffix("\",")) {
        cargo.arg("--config").arg(format!("profile.dev.package.{name}.opt-level=2"));
    }
    Ok(cargo)
}

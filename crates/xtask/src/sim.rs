//! `sim`: runs the simulator, the binary of `crates/sim`.
//!
//! The binary takes a mode (such as `--cluster`, or none), and then `--seed S` (one run,
//! with its trace) or `--seeds N --from S` (N seeds from S on, or from 0; it stops at the first that fails). It exits with 0 if
//! every seed held. Otherwise it exits with another number, after a line that begins with `seed S failed`.

use crate::mutants;
use crate::stage::{Error, Outcome, Stages};
use crate::tree::Tree;

/// The number of seeds, by default.
const SEEDS_DEFAULT: &str = "32";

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
    let run = ["run", "--locked", "--quiet", "-p", "sim", "--"];
    let arguments: Vec<&str> = run.iter().chain(mode).chain(which).copied().collect();
    stages.check("sim", tree.cargo(arguments));
    stages.finish()
}

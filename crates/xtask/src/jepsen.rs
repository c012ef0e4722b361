//! `jepsen`: runs the binary of `jepsen/`, which injects faults into a cluster and checks what its clients saw.
//!
//! The options and exit codes are those of that binary: 0 passed, 1 failed, 2 could not run.

use std::process::Command;

use clap_builder::{ArgMatches, arg};

use crate::stage::{Outcome, expect_success, not_started};
use crate::tree::Tree;

/// How long the run of `cargo xtask test` takes. With the 10 s of a stock Redis Cluster in jepsen's tests, CI runs two
/// minutes of faults.
const SECONDS_IN_CI: &str = "110";

/// The task, which passes all its options on.
pub(crate) fn command() -> clap_builder::Command {
    clap_builder::Command::new("jepsen")
        .about("Run six processes under faults, and check what their clients saw (see jepsen/README.md)")
        .disable_help_flag(true)
        .arg(
            arg!([options] ... "`cargo xtask jepsen --help` lists them")
                .trailing_var_arg(true)
                .allow_hyphen_values(true),
        )
}

/// Builds what the options need and runs it. Ends this process with the exit code of the run if that is not 0.
pub(crate) fn jepsen(tree: &Tree, matches: &ArgMatches) -> Outcome {
    let options: Vec<&str> = matches.get_many("options").into_iter().flatten().map(String::as_str).collect();
    build(tree, &options)?;
    let mut command = program(tree);
    let status = command.args(options).status().map_err(|error| not_started(&command, &error))?;
    if status.success() {
        return Ok(());
    }
    // The binary has printed the reason.
    std::process::exit(status.code().unwrap_or(1));
}

/// The run for CI, on the programs that the build of the tests has left.
pub(crate) fn in_ci(tree: &Tree) -> Command {
    let mut command = program(tree);
    command.args(["--seconds", SECONDS_IN_CI]);
    command
}

fn build(tree: &Tree, options: &[&str]) -> Outcome {
    // For a server other than Cairn, only the jepsen binary has to be built.
    let is_other = options.windows(2).any(|pair| pair[0] == "--server" && pair[1] != "cairn");
    let needs_no_server = ["--help", "--sum", "--containers"].iter().any(|option| options.contains(option));
    let mut build = if is_other || needs_no_server {
        tree.cargo(["build", "--locked", "--quiet", "-p", "jepsen"])
    } else {
        // Builds both binaries as part of the tests with this name, so that they use the libraries that all tests
        // share.
        tree.cargo(["test", "--locked", "--quiet", "--workspace", "--test", "main", "--no-run"])
    };
    expect_success(&mut build)
}

fn program(tree: &Tree) -> Command {
    let mut command = Command::new(tree.target().join("debug/jepsen"));
    command.arg("--out").arg(tree.target().join("jepsen"));
    command
}

//! `cargo xtask`: the tasks of this repository. `cargo xtask help` lists them.
//!
//! Every task is a list of stages (see [`stage`]): commands that are run and timed. `verify` never writes to the tree,
//! `fix` does. Everything that is built is below the target directory.
//!
//! The house rules are not here: they are tests (`tests/tidy`) and run with all others.

#![expect(clippy::print_stdout, reason = "a command line talks on standard output")]

mod apt;
mod authority;
mod bench;
mod cli;
mod cluster;
mod diff;
mod fix;
mod image;
mod jepsen;
mod mutants;
mod options;
mod release;
mod setup;
mod sim;
mod stage;
mod suite;
mod tree;
mod verify;

use std::process::ExitCode;

use stage::{Error, Outcome};
use tree::Tree;

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let words: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match run(&words) {
        Ok(()) => ExitCode::SUCCESS,
        Err(Error::Usage(message)) => {
            eprintln!("xtask: {message}");
            ExitCode::from(2)
        }
        Err(Error::Failed(message)) => {
            eprintln!("xtask: {message}");
            ExitCode::FAILURE
        }
    }
}

fn run(words: &[&str]) -> Outcome {
    let tree = Tree::of_this_crate();
    let (task, options) = cli::parse(words)?;
    match task.as_str() {
        "verify" => verify::verify(&tree, options.get_flag("fast")),
        "fix" => fix::fix(&tree),
        "proto" => fix::proto(&tree),
        "test" => suite::test(&tree, &options),
        "cluster" => cluster::cluster(&tree, &options),
        "image" => image::image(&tree, options.get_one("binary").cloned()),
        "kubernetes" => setup::kubernetes(&tree),
        "release" => release::release(&tree, &options),
        "sim" => sim::sim(&tree, &options),
        "diff" => diff::diff(&tree, &options),
        "jepsen" => jepsen::jepsen(&tree, &options),
        "bench" => bench::bench(&tree, &options),
        _ => unreachable!("clap accepts only the listed tasks"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_refused(words: &[&str]) -> bool {
        matches!(run(words), Err(Error::Usage(_)))
    }

    #[test]
    fn words_that_mean_nothing_are_refused() {
        assert!(is_refused(&[]));
        assert!(is_refused(&["verfy"]));
        assert!(is_refused(&["verify", "--slow"]));
        assert!(is_refused(&["test", "--fast"]));
        assert!(is_refused(&["cluster", "--nodes", "many"]));
        assert!(is_refused(&["image", "--base"]));
        assert!(is_refused(&["sim", "--seed"]));
        assert!(is_refused(&["sim", "--seeds", "many"]));
        assert!(is_refused(&["bench", "everything"]));
        assert!(is_refused(&["diff", "--commands"]));
        assert!(is_refused(&["diff", "--commands", "many"]));
        assert!(is_refused(&["diff", "--everything", "1"]));
    }
}

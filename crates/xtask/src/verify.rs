//! `verify`: the checks of the sources, which start no server and change no file.

pub(crate) mod python;

use std::process::Command;

use crate::setup;
use crate::stage::{Outcome, Stages};
use crate::tree::Tree;

/// Checks formatting, lints and the house rules, and the documentation unless `fast` is set.
pub(crate) fn verify(tree: &Tree, fast: bool) -> Outcome {
    let mut stages = Stages::new();
    stages.check("format", format(tree));
    stages.check("lints", lints(tree));
    match setup::tools(tree) {
        Some(tools) => stages.check_work("Python", || python::check(tree, &tools)),
        None => eprintln!("== Python is not checked until `cargo xtask test` has fetched ruff and mypy"),
    }
    stages.check("house rules", tree.cargo(["test", "--locked", "-p", "xtask", "--", "--include-ignored"]));
    if !fast {
        stages.check("documentation", documentation(tree));
    }
    stages.finish()
}

/// Checks the formatting of all Rust files.
pub(crate) fn format(tree: &Tree) -> Command {
    tree.cargo(["fmt", "--all", "--check"])
}

/// Runs clippy on all targets, which include the benchmarks and the fuzz targets.
pub(crate) fn lints(tree: &Tree) -> Command {
    tree.cargo(["clippy", "--locked", "--workspace", "--all-targets", "--", "-D", "warnings"])
}

fn documentation(tree: &Tree) -> Command {
    let mut doc = tree.cargo(["doc", "--locked", "--workspace", "--no-deps", "--document-private-items"]);
    // There are no examples. `--examples` makes Cargo check the libraries with the features of tests, as it did for
    // the lints, so it does not check them a second time.
    doc.args(["--lib", "--examples", "--bin", "cairn-server", "--bin", "xtask", "--bin", "jepsen"]);
    // The documentation contains private items too, so links to them are valid.
    doc.env("RUSTDOCFLAGS", "-D warnings -A rustdoc::private_intra_doc_links --cfg tokio_unstable");
    doc
}

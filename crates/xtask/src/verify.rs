//! `verify` and `test`: check everything that must hold for the repository. Neither writes to it.
//!
//! CI runs `test`, after a set-up that provides the other clients and servers for the black-box tests. There clippy compiles
//! the tests instead of only checking them. A check compiles all libraries once more, which takes longer than everything
//! else that CI builds; so does `cargo doc`, which is left to `verify`. The simulated seeds and the house rules are tests, so
//! the last stage runs them too (`suite.rs`), and its output ends like that of `cargo test`.

use std::process::Command;

use crate::jepsen;
use crate::setup;
use crate::stage::{Error, Outcome, Stages};
use crate::suite;
use crate::tree::Tree;

/// Checks formatting, lints, documentation and tests; with `fast` only formatting, lints and the house rules.
pub(crate) fn verify(tree: &Tree, fast: bool) -> Outcome {
    let tools = setup::tools(tree);
    if tools.is_none() && !fast {
        let message = "the tests need foreign clients and servers: run `cargo xtask test` once, it sets them up";
        return Err(Error::Failed(message.into()));
    }
    let mut stages = Stages::new();
    check_texts(tree, &mut stages, fast);
    match tools {
        Some(tools) if !fast => {
            stages.check("build of the tests", jepsen::build_tests(tree));
            stages.check_work("tests", || suite::run(tree, &tools, true, |command| command));
        }
        _ => stages.check("tests", tree.cargo(["test", "--locked", "-p", "xtask"])),
    }
    stages.finish()
}

/// Runs the set-up, then all checks.
pub(crate) fn test(tree: &Tree) -> Outcome {
    let mut stages = Stages::new();
    stages.step("components", || setup::components(tree))?;
    let tools = stages.step("set-up, and the release before", || set_up_and_build(tree))?;
    stages.check("format", tree.cargo(["fmt", "--all", "--check"]));
    // Alone on the machine, before the tests, which then have nothing left to build.
    stages.check("lints and build of the tests", linted(jepsen::build_tests(tree)));
    stages.print_times();
    stages.check_work("tests", || suite::run(tree, &tools, false, linted));
    stages.finish()
}

/// Downloads what the tests need while the previous release is built.
#[expect(clippy::disallowed_methods, reason = "one waits for the network, the other for the processors")]
fn set_up_and_build(tree: &Tree) -> Outcome<setup::Tools> {
    std::thread::scope(|scope| {
        let tools = scope.spawn(|| setup::set_up(tree));
        setup::release(tree)?;
        tools.join().expect("it only waits for commands")
    })
}

/// Has clippy compile our crates, with warnings as errors. It is a compiler that does not optimise as well.
fn linted(mut build: Command) -> Command {
    // What `cargo clippy` sets, which calls the same program to check.
    build.env("RUSTC_WORKSPACE_WRAPPER", "clippy-driver").env("CLIPPY_ARGS", "-D__CLIPPY_HACKERY__warnings");
    build
}

fn check_texts(tree: &Tree, stages: &mut Stages, fast: bool) {
    stages.check("format", tree.cargo(["fmt", "--all", "--check"]));
    let clippy = ["clippy", "--locked", "--workspace", "--all-targets", "--", "-D", "warnings"];
    stages.check("lints", tree.cargo(clippy));
    if !fast {
        let mut doc = tree.cargo(["doc", "--locked", "--workspace", "--no-deps", "--document-private-items"]);
        // There are no examples. With `--examples` Cargo checks the libraries with the features that tests need, as it
        // did for the lints, and so not a second time.
        doc.args(["--lib", "--examples", "--bin", "cairn-server", "--bin", "xtask", "--bin", "jepsen"]);
        // The documentation contains private items too, so links to them are valid.
        doc.env("RUSTDOCFLAGS", "-D warnings -A rustdoc::private_intra_doc_links --cfg tokio_unstable");
        stages.check("documentation", doc);
    }
}

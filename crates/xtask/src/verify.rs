//! The tasks `cargo xtask verify` and `cargo xtask test`. Both check formatting and lints, and run the tests. `verify`
//! also checks the documentation, and `test` first installs what the tests need. Neither task changes source files.
//!
//! CI runs `test`. That task uses clippy as the compiler of the tests, because a separate `cargo clippy` would process
//! all libraries a second time. `cargo doc` would do the same, so only `verify` runs it. The simulated seeds and the
//! house rules are tests, so `suite.rs` runs them too.

mod python;

use std::process::Command;

use crate::image;
use crate::setup::{self, Tools};
use crate::stage::{Error, Outcome, Stages, expect_success, timed};
use crate::suite::nextest::Nextest;
use crate::suite::{self, Suite};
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
    if let Some(tools) = &tools {
        stages.check_work("Python", || python::check(tree, tools));
    }
    match &tools {
        Some(tools) if !fast => {
            stages.step("build of the previous release", || setup::release(tree))?;
            let nextest = &Nextest::set_up(tree)?;
            let suite = Suite { tree, tools, nextest, with_long: true, is_ci: false, compile: |command| command };
            suite.run(&mut stages)?;
        }
        _ => stages.check("tests", tree.cargo(["test", "--locked", "-p", "xtask"])),
    }
    stages.finish()
}

/// Runs the set-up, then all checks. `with_long` adds the tests that are marked as long, and `is_ci` allows only the
/// skips that CI may have.
pub(crate) fn test(tree: &Tree, with_long: bool, is_ci: bool) -> Outcome {
    let mut stages = Stages::new();
    let (result, took) = timed(|| {
        stages.step("components", || setup::components(tree))?;
        stages.check("format", tree.cargo(["fmt", "--all", "--check"]));
        let (tools, nextest) = &set_up_and_build(tree, with_long, &mut stages)?;
        stages.check_work("Python", || python::check(tree, tools));
        Suite { tree, tools, nextest, with_long, is_ci, compile: linted }.run(&mut stages)
    });
    stages.print_times();
    eprintln!("== in all {:.0} s; some stages ran side by side", took.as_secs_f64());
    result?;
    stages.finish()
}

/// Installs what the tests need while the servers are built.
#[expect(clippy::disallowed_methods, reason = "one thread waits for the network, the other for the compiler")]
fn set_up_and_build(tree: &Tree, with_long: bool, stages: &mut Stages) -> Outcome<(Tools, Nextest)> {
    std::thread::scope(|scope| {
        let installer = scope.spawn(|| {
            let mut stages = Stages::new();
            (stages.step("set-up", || set_up(tree)), stages)
        });
        if with_long {
            stages.step("build of the previous release", || setup::release(tree))?;
        }
        stages.step("lints and build of the server", || expect_success(&mut linted(suite::build_black_box(tree))))?;
        let (installed, set_up) = installer.join().expect("the set-up only waits for commands");
        stages.merge(set_up);
        installed
    })
}

fn set_up(tree: &Tree) -> Outcome<(Tools, Nextest)> {
    let required = (setup::set_up(tree)?, Nextest::set_up(tree)?);
    // A test that needs one of these optional parts reports its absence itself.
    for result in [setup::install_optional_packages(), image::prepare_base(tree)] {
        if let Err(Error::Failed(message)) = result {
            eprintln!("== some tests will be skipped or fail: {message}");
        }
    }
    Ok(required)
}

/// Makes clippy the compiler of our crates, with warnings as errors. It optimises less well than rustc.
fn linted(mut build: Command) -> Command {
    // `cargo clippy` sets the same variables, and runs the same driver only to check.
    build.env("RUSTC_WORKSPACE_WRAPPER", "clippy-driver").env("CLIPPY_ARGS", "-D__CLIPPY_HACKERY__warnings");
    if let Some(root) = build.get_current_dir().filter(|_| std::env::var_os("RUSTC_WRAPPER").is_none()) {
        let wrapper = root.join(".cargo/unit-tests.sh");
        build.env("RUSTC_WRAPPER", wrapper);
    }
    build
}

fn check_texts(tree: &Tree, stages: &mut Stages, fast: bool) {
    stages.check("format", tree.cargo(["fmt", "--all", "--check"]));
    let clippy = ["clippy", "--locked", "--workspace", "--all-targets", "--", "-D", "warnings"];
    stages.check("lints", tree.cargo(clippy));
    if !fast {
        let mut doc = tree.cargo(["doc", "--locked", "--workspace", "--no-deps", "--document-private-items"]);
        // There are no examples. `--examples` makes Cargo check the libraries with the features of tests, as it did for
        // the lints, so it does not check them a second time.
        doc.args(["--lib", "--examples", "--bin", "cairn-server", "--bin", "xtask", "--bin", "jepsen"]);
        // The documentation contains private items too, so links to them are valid.
        doc.env("RUSTDOCFLAGS", "-D warnings -A rustdoc::private_intra_doc_links --cfg tokio_unstable");
        stages.check("documentation", doc);
    }
}

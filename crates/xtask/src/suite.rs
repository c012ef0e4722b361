//! `test`: runs `cargo test`, and then all that it leaves out.
//!
//! The second part uses cargo-nextest, in two parallel lanes:
//!
//! - The *black-box* lane runs jepsen once, and then the ignored tests that start servers. It mostly waits, and its
//!   tests have deadlines.
//! - The *background* lane runs the tests of the development tools, the other ignored tests, and the lints. It only
//!   computes, and runs at the lowest priority. CI starts it beside `cargo test`, whose tests mostly wait too.
//!
//! No failed test is retried. `skips.rs` reports the tests that could not run on this machine.

mod nextest;
mod skips;

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::fd::{AsFd, BorrowedFd};
use std::path::PathBuf;
use std::process::Command;

use clap_builder::{ArgMatches, arg};

use self::nextest::Nextest;
use self::skips::SkipLog;
use crate::setup::system::Missing;
use crate::setup::{self, Tools, previous_release};
use crate::stage::{Error, Outcome, Stages, expect_success, timed, with_lowest_priority};
use crate::tree::Tree;
use crate::{image, jepsen, verify};

/// The value of `--lane` for jepsen and the black-box tests.
const BLACK_BOX_LANE: &str = "black-box";
/// Selects the black-box tests: `tests/main.rs` and `jepsen/tests/main.rs`.
const BLACK_BOX: &str = "binary(=main)";
/// Selects the packages that are not among the workspace's `default-members`, which `cargo test` runs.
const TOOLS: &str = "package(=sim) or package(=xtask) or package(=jepsen)";

/// The task and its options.
pub(crate) fn command() -> clap_builder::Command {
    clap_builder::Command::new("test")
        .about("Run `cargo test`, the lints, and the tests that need other programs")
        .args([
            arg!(--install "Install the system packages that are missing; needs root on Debian"),
            arg!(--rest "Run only what `cargo test` leaves out"),
            arg!(--lane <LANE> "Run only one half of --rest; the other may run at the same time")
                .value_parser([BLACK_BOX_LANE, "background"]),
            arg!(--"no-run" "Only fetch and build what the tests need"),
            arg!(--long "Also run the long tests"),
            arg!(--ci "As --install, and fail on a skipped test that CI must run"),
        ])
}

/// Checks the machine, fetches what the tests need, and runs them.
pub(crate) fn test(tree: &Tree, options: &ArgMatches) -> Outcome {
    let lane = options.get_one::<String>("lane").map(String::as_str);
    let mut stages = Stages::new();
    let (result, took) = timed(|| {
        let set_up_lock = lock_set_up(tree)?;
        let may_install = options.get_flag("install") || options.get_flag("ci");
        let missing = Missing::find(tree);
        stages.step("prerequisites", || if may_install { missing.install() } else { missing.check() })?;
        let tools = stages.step("downloads", || setup::set_up(tree))?;
        let nextest = Nextest::set_up(tree)?;
        if options.get_flag("no-run") {
            return stages.step("build", || build(tree));
        }
        if lane != Some(BLACK_BOX_LANE) {
            stages.check("format", verify::format(tree));
            stages.check_work("Python", || verify::python::check(tree, &tools));
        }
        if !options.get_flag("rest") && lane.is_none() {
            stages.check("cargo test", tree.cargo(["test", "--locked", "--no-fail-fast"]));
        }
        stages.step("build", || build(tree))?;
        let name = lane.unwrap_or("all");
        let binaries = list_binaries(tree, &nextest, name)?;
        drop(set_up_lock);
        let skips = SkipLog::create(tree, name)?;
        let suite = Suite { tree, tools, nextest, binaries, skips, with_long: options.get_flag("long") };
        match lane {
            Some(BLACK_BOX_LANE) => suite.run_black_box(&mut stages),
            Some(_) => suite.run_background(&mut stages, io::stdout().as_fd())?,
            None => suite.run_both(&mut stages)?,
        }
        stages.check_work("skips", || suite.skips.report(options.get_flag("ci")));
        Ok(())
    });
    stages.print_times();
    eprintln!("== in all {:.0} s; some stages ran side by side", took.as_secs_f64());
    result?;
    stages.finish()
}

/// Waits until the process of the other lane has fetched and built everything.
fn lock_set_up(tree: &Tree) -> Outcome<File> {
    let path = tree.target().join("set-up.lock");
    File::create(&path).and_then(|file| file.lock().map(|()| file)).map_err(|error| Error::file(&path, &error))
}

/// Writes a list of the test binaries for the runner, because its own call of Cargo would wait for the lints.
fn list_binaries(tree: &Tree, nextest: &Nextest, lane: &str) -> Outcome<PathBuf> {
    let path = tree.target().join(format!("test-binaries-{lane}.json"));
    let mut list = nextest.command(tree, ["list", "--locked", "--workspace"]);
    list.args(["--list-type", "binaries-only", "--message-format", "json"]);
    expect_success(list.stdout(File::create(&path).map_err(|error| Error::file(&path, &error))?))?;
    Ok(path)
}

/// Builds all tests and the previous release, and meanwhile the base of the container image.
///
/// The compiler has the lowest priority, because CI runs `cargo test` beside it.
#[expect(clippy::disallowed_methods, reason = "one thread waits for the network, the other for the compiler")]
fn build(tree: &Tree) -> Outcome {
    std::thread::scope(|scope| {
        let base = scope.spawn(|| image::prepare_base(tree));
        expect_success(&mut with_lowest_priority(&tree.cargo(["test", "--locked", "--workspace", "--no-run"])))?;
        previous_release::build(tree)?;
        base.join().expect("the thread only waits for commands")
    })
}

/// One run of one or both lanes.
struct Suite<'a> {
    tree: &'a Tree,
    tools: Tools,
    nextest: Nextest,
    /// See [`list_binaries`].
    binaries: PathBuf,
    skips: SkipLog,
    /// Also runs the tests whose names begin with `long_`.
    with_long: bool,
}

impl Suite<'_> {
    /// Runs both lanes, and adds their results to `stages`. The output of the background lane comes last.
    #[expect(clippy::disallowed_methods, reason = "a thread waits for the commands of the second lane")]
    fn run_both(&self, stages: &mut Stages) -> Outcome {
        let log = self.tree.target().join("background-tests.log");
        let failed = |error| Error::file(&log, &error);
        let output = File::create(&log).map_err(failed)?;
        let mut background = Stages::new();
        std::thread::scope(|scope| {
            let lane = scope.spawn(|| self.run_background(&mut background, output.as_fd()));
            self.run_black_box(stages);
            lane.join().expect("the lane only waits for commands")
        })?;
        fs::read(&log).and_then(|output| io::stdout().write_all(&output)).map_err(failed)?;
        stages.merge(background);
        Ok(())
    }

    fn run_black_box(&self, stages: &mut Stages) {
        let mut jepsen = jepsen::in_ci(self.tree);
        setup::provide(self.tree, &self.tools, &mut jepsen);
        stages.check("jepsen", jepsen);
        stages.check("black-box tests", self.tests("only", BLACK_BOX, 2 * cores()));
    }

    fn run_background(&self, stages: &mut Stages, output: BorrowedFd<'_>) -> Outcome {
        let commands = [
            ("tests of the tools", self.tests("default", TOOLS, cores())),
            ("other ignored tests", self.tests("only", &format!("not {BLACK_BOX}"), cores())),
            // LAST, because clippy holds Cargo's lock, which the other lane needs for its start.
            ("lints", verify::lints(self.tree)),
        ];
        let output = || output.try_clone_to_owned().map_err(|error| Error::Failed(format!("the output: {error}")));
        for (name, command) in commands {
            let mut command = with_lowest_priority(&command);
            command.stdout(output()?).stderr(output()?);
            stages.check(name, command);
        }
        Ok(())
    }

    /// Runs the tests that `filter` selects. `run_ignored` is the value of nextest's option of that name.
    fn tests(&self, run_ignored: &str, filter: &str, threads: usize) -> Command {
        // The flag overrides NEXTEST_RETRIES.
        let mut tests = self.nextest.command(self.tree, ["run", "--retries", "0"]);
        tests
            .args(["--run-ignored", run_ignored, "--filterset", filter])
            .arg("--binaries-metadata")
            .arg(&self.binaries);
        setup::provide(self.tree, &self.tools, &mut tests);
        tests.env("CAIRN_TEST_SKIPS", &self.skips.path);
        tests.env("CAIRN_TEST_XTASK", self.tree.target().join("debug/xtask"));
        if std::env::var_os("NEXTEST_TEST_THREADS").is_none() {
            tests.args(["--test-threads", &threads.to_string()]);
        }
        if self.with_long {
            tests.args(["--profile", "long"]);
        }
        tests
    }
}

fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

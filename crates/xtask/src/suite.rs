//! All tests, in two groups side by side.
//!
//! ```text
//! black-box   a run of jepsen, then tests/main.rs      start servers and wait for them most of the time
//! others      unit tests, simulated seeds, house rules, examples    only compute, with the processor time that is left
//! ```
//!
//! Black-box tests have deadlines, which a busy machine may miss. So a few that fail get a second try alone, and the
//! output names those that passed only then.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::Path;
use std::process::{Child, Command};
use std::time::Duration;

use crate::jepsen;
use crate::setup::Tools;
use crate::stage::{Error, Outcome, expect_success, not_started};
use crate::tree::Tree;

/// The name of the black-box tests.
const BLACK_BOX: &str = "main";
/// So many of them may get a second try. If more fail, the reason is not a busy machine.
const SECOND_TRIES: usize = 4;
/// How often the output of the black-box tests is looked at.
const LOOK_EVERY: Duration = Duration::from_millis(200);

/// Runs all tests, which must be built; with `long` also those that are ignored because they take minutes. The output of the
/// run of jepsen and of the black-box tests comes last, whole.
#[expect(clippy::disallowed_methods, reason = "a thread waits for the other group of tests")]
pub(crate) fn run(tree: &Tree, tools: &Tools, long: bool, prepare: fn(Command) -> Command) -> Outcome {
    let cargo_test = |targets: &[String]| {
        let mut tests = cargo_test(tree, tools, targets);
        if long {
            tests.args(["--", "--include-ignored"]);
        }
        prepare(tests)
    };
    let black_box_test = || cargo_test(&["--test".into(), BLACK_BOX.into()]);
    let log = tree.target().join("black-box-tests.log");
    let names = others(tree.root()).map_err(|error| Error::Failed(format!("looking for tests: {error}")))?;
    let mut targets = vec!["--lib".to_owned(), "--bins".to_owned()];
    targets.extend(names.into_iter().flat_map(|name| ["--test".to_owned(), name]));
    let results = std::thread::scope(|scope| {
        let others = scope.spawn(|| {
            [&targets[..], &["--doc".into()]].map(|targets| expect_success(&mut patient(&cargo_test(targets))))
        });
        let mut faults = InBackground::start(jepsen::in_ci(tree), &tree.target().join("jepsen.log"))?;
        // `finish` reports how it has ended.
        let _ended = faults.child.wait();
        let mut black_box = InBackground::start(black_box_test(), &log)?;
        let [tests, examples] = others.join().expect("it only waits for commands");
        let faults = faults.finish("jepsen");
        let black_box = black_box.finish("black-box tests").or_else(|error| second_try(&log, error, black_box_test()));
        Ok([tests, examples, faults, black_box])
    })?;
    let failures = results.into_iter().filter_map(Result::err).map(|error| match error {
        Error::Usage(message) | Error::Failed(message) => message,
    });
    let failures: Vec<String> = failures.collect();
    if failures.is_empty() { Ok(()) } else { Err(Error::Failed(failures.join("; "))) }
}

/// Runs the tests alone that failed according to the log.
fn second_try(log: &Path, error: Error, mut black_box: Command) -> Outcome {
    let text = fs::read(log).map_err(|error| Error::Failed(format!("{}: {error}", log.display())))?;
    let text = String::from_utf8_lossy(&text);
    let failed = failed_tests(&text);
    if failed.is_empty() || failed.len() > SECOND_TRIES {
        return Err(error);
    }
    println!("== a second try, alone: {}", failed.join(", "));
    if !black_box.get_args().any(|argument| argument == "--") {
        black_box.arg("--");
    }
    black_box.args(["--exact", "--test-threads", "1"]).args(&failed);
    expect_success(&mut black_box).map_err(|_| error)?;
    println!("== passed only alone: {}", failed.join(", "));
    Ok(())
}

/// The names of the tests that the output reports as failed.
fn failed_tests(output: &str) -> Vec<&str> {
    output.lines().filter_map(|line| line.strip_prefix("test ")?.strip_suffix(" ... FAILED")).collect()
}

fn cargo_test(tree: &Tree, tools: &Tools, targets: &[String]) -> Command {
    // Always the whole workspace: with other packages libraries get other features, and are built again.
    let mut tests = tree.cargo(["test", "--locked", "--workspace", "--no-fail-fast"]);
    tests.args(targets).env("CAIRN_TEST_PYTHON", &tools.python).env("CAIRN_TEST_VALKEY", &tools.valkey);
    if std::env::var_os("RUST_TEST_THREADS").is_none() {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        tests.env("RUST_TEST_THREADS", (2 * cores).to_string());
    }
    tests
}

/// The names of all test programs of the crates.
fn others(root: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for package in fs::read_dir(root.join("crates"))? {
        let Ok(tests) = fs::read_dir(package?.path().join("tests")) else { continue };
        for entry in tests {
            let path = entry?.path();
            let is_program =
                path.extension().is_some_and(|extension| extension == "rs") || path.join("main.rs").exists();
            let name = path.file_stem().map(|name| name.to_string_lossy().into_owned());
            names.extend(name.filter(|name| is_program && name != BLACK_BOX));
        }
    }
    names.sort();
    names.dedup();
    Ok(names)
}

/// The same command, which gets only what others leave of the processors.
fn patient(command: &Command) -> Command {
    let mut nice = Command::new("nice");
    nice.args(["-n", "19"]).arg(command.get_program()).args(command.get_args());
    for (name, value) in command.get_envs() {
        match value {
            Some(value) => nice.env(name, value),
            None => nice.env_remove(name),
        };
    }
    if let Some(directory) = command.get_current_dir() {
        nice.current_dir(directory);
    }
    nice
}

/// A command whose output goes to a file, until somebody reads it.
struct InBackground {
    command: Command,
    child: Child,
    output: File,
}

impl InBackground {
    fn start(mut command: Command, log: &Path) -> Outcome<Self> {
        let failed = |error: io::Error| Error::Failed(format!("{}: {error}", log.display()));
        let writer = File::create(log).map_err(failed)?;
        let errors = writer.try_clone().map_err(failed)?;
        let output = File::open(log).map_err(failed)?;
        let child = command.stdout(writer).stderr(errors).spawn().map_err(|error| not_started(&command, &error))?;
        Ok(Self { command, child, output })
    }

    /// Shows the output until the command has ended.
    #[expect(clippy::disallowed_methods, reason = "it waits for another process")]
    fn finish(&mut self, name: &str) -> Outcome {
        loop {
            // BEFORE the output is read, so that nothing is missed at the end.
            let ended = self.child.try_wait().map_err(|error| not_started(&self.command, &error))?;
            let mut text = Vec::new();
            let shown = self.output.read_to_end(&mut text).and_then(|_| io::stdout().write_all(&text));
            shown.map_err(|error| Error::Failed(format!("the output of the tests: {error}")))?;
            match ended {
                Some(status) if status.success() => return Ok(()),
                Some(status) => return Err(Error::Failed(format!("{name}: {status}"))),
                None => std::thread::sleep(LOOK_EVERY),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_tests_are_found_in_the_output() {
        let output = "test a::b ... ok\ntest c::d ... FAILED\n\nfailures:\n    c::d\n\ntest result: FAILED. 1 passed; 1 failed\n";
        assert_eq!(failed_tests(output), ["c::d"]);
    }

    #[test]
    fn all_test_programs_are_found() {
        let names = others(Tree::of_this_crate().root()).expect("the repository can be read");
        for name in ["seeds", "tidy", "docs", "valkey"] {
            assert!(names.iter().any(|found| found == name), "{name} is not among {names:?}");
        }
        assert!(!names.iter().any(|name| name == BLACK_BOX || name == "support"), "{names:?}");
    }
}

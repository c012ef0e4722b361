//! Stages: commands that run one after the other and are timed.
//!
//! If a *check* fails, the others still run and the task fails at its end; if a *step* fails, the task ends. A stage
//! uses our standard streams, so the output of cargo is unchanged. Our own lines go to standard error and begin with
//! `==`. After the output of the last stage only its time is printed.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

/// Why a task ended early.
#[derive(Debug)]
pub(crate) enum Error {
    /// The command line is wrong: prints why and exits with 2.
    Usage(String),
    /// A stage failed or could not be started: prints which one and exits with 1.
    Failed(String),
}

impl Error {
    /// The error for a file that could not be read or written.
    pub(crate) fn file(path: &Path, error: &std::io::Error) -> Self {
        Self::Failed(format!("{}: {error}", path.display()))
    }
}

/// The result of a task or a stage.
pub(crate) type Outcome<T = ()> = Result<T, Error>;

/// Runs stages and keeps their times and failures.
pub(crate) struct Stages {
    times: Vec<(&'static str, Duration)>,
    failed: Vec<String>,
}

impl Stages {
    /// Creates an empty list of stages.
    pub(crate) fn new() -> Self {
        Self { times: Vec::new(), failed: Vec::new() }
    }

    /// Runs `command` as the stage `name`. A failure is reported by [`finish`](Self::finish), and the following stages
    /// still run, so that one run shows all problems.
    pub(crate) fn check(&mut self, name: &'static str, mut command: Command) {
        self.check_work(name, || expect_success(&mut command));
    }

    /// Like [`check`](Self::check), for a closure instead of a command.
    pub(crate) fn check_work(&mut self, name: &'static str, work: impl FnOnce() -> Outcome) {
        match self.step(name, work) {
            Ok(()) => {}
            Err(Error::Usage(message) | Error::Failed(message)) => self.failed.push(format!("{name} ({message})")),
        }
    }

    /// Runs `work` as the stage `name`, which the following stages need.
    pub(crate) fn step<T>(&mut self, name: &'static str, work: impl FnOnce() -> Outcome<T>) -> Outcome<T> {
        eprintln!("== {name}");
        let (result, took) = timed(work);
        self.times.push((name, took));
        let verdict = if result.is_ok() { "took" } else { "FAILED after" };
        eprintln!("== {name} {verdict} {:.1} s", took.as_secs_f64());
        result
    }

    /// Adds the times and failures of stages that ran in another thread.
    pub(crate) fn merge(&mut self, other: Self) {
        self.times.extend(other.times);
        self.failed.extend(other.failed);
    }

    /// Prints the times of the stages so far on one line.
    pub(crate) fn print_times(&self) {
        let times: Vec<String> =
            self.times.iter().map(|(name, took)| format!("{name} {:.0} s", took.as_secs_f64())).collect();
        eprintln!("== times: {}", times.join(", "));
    }

    /// The result of all checks.
    pub(crate) fn finish(self) -> Outcome {
        if self.failed.is_empty() { Ok(()) } else { Err(Error::Failed(format!("failed: {}", self.failed.join(", ")))) }
    }
}

/// Runs `work` and returns how long it took.
#[expect(clippy::disallowed_methods, reason = "the times of tasks are those of the machine")]
pub(crate) fn timed<T>(work: impl FnOnce() -> T) -> (T, Duration) {
    let start = Instant::now();
    let result = work();
    (result, start.elapsed())
}

/// Runs `command` to its end; anything but success is an error that shows the command.
pub(crate) fn expect_success(command: &mut Command) -> Outcome {
    let status = command.status().map_err(|error| not_started(command, &error))?;
    if status.success() { Ok(()) } else { Err(Error::Failed(format!("{status}: {}", shown(command)))) }
}

/// Runs `command`, returns its standard output and discards its standard error. `None` if it failed or is not
/// installed.
pub(crate) fn output_of(command: &mut Command) -> Option<String> {
    let output = command.output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
}

/// The error for a program that could not be started at all.
pub(crate) fn not_started(command: &Command, error: &std::io::Error) -> Error {
    Error::Failed(format!("could not start {}: {error}", shown(command)))
}

/// The command as one would type it, without quotes.
fn shown(command: &Command) -> String {
    let words = std::iter::once(command.get_program()).chain(command.get_args());
    words.map(|word| word.to_string_lossy()).collect::<Vec<_>>().join(" ")
}

/// Whether PATH has a program of this name.
pub(crate) fn is_on_path(program: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).any(|dir| dir.join(program).is_file())
}

/// The same command, which gets only the CPU time that other processes leave.
pub(crate) fn with_lowest_priority(command: &Command) -> Command {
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

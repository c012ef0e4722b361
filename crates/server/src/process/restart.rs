//! Restarts the server: replaces the process by a new one with the same flags.

use std::os::unix::fs::MetadataExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;
use std::{env, fs, io};

use anyhow::anyhow;
use node::config::{Param, params};

/// The path of the running binary, valid even after its file has been replaced.
pub(crate) const RUNNING: &str = "/proc/self/exe";

/// As the first argument: the server only reads its configuration.
pub(crate) const CHECK_FLAG: &str = "--check-config";

/// The path of the installed binary, cached at the first call. An upgrade installs the new binary there.
pub(crate) fn installed() -> &'static Path {
    static PATH: OnceLock<PathBuf> = OnceLock::new();
    PATH.get_or_init(|| env::current_exe().unwrap_or_else(|_| "cairn-server".into()))
}

/// Whether another binary has been installed since the start.
pub(crate) fn is_replaced() -> bool {
    let identity = |path: &Path| fs::metadata(path).ok().map(|file| (file.ino(), file.mtime(), file.size()));
    identity(installed()).zip(identity(Path::new(RUNNING))).is_some_and(|(installed, running)| installed != running)
}

/// Checks that the installed binary runs on this machine, and accepts the configuration as it is on disk now.
pub(crate) fn check() -> io::Result<()> {
    if env::args_os().any(|argument| argument == "-") {
        return Err(io::Error::other("it had its configuration from standard input: start it again by hand"));
    }
    let mut arguments = env::args_os();
    let name = arguments.next().unwrap_or_else(|| "cairn-server".into());
    let help = output_of(Command::new(installed()).arg("--help"))?;
    // An earlier version cannot check a configuration.
    if help.contains(CHECK_FLAG) {
        output_of(Command::new(installed()).arg0(name).arg(CHECK_FLAG).args(arguments))?;
    }
    Ok(())
}

/// Runs the installed binary. The error has the reason that it printed.
fn output_of(command: &mut Command) -> io::Result<String> {
    let why = match command.output() {
        Ok(output) if output.status.success() => return Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
        Ok(output) if output.stderr.is_empty() => output.status.to_string(),
        Ok(output) => String::from_utf8_lossy(&output.stderr).split_whitespace().collect::<Vec<_>>().join(" "),
        Err(why) => why.to_string(),
    };
    Err(io::Error::other(format!("{}: {why}", installed().display())))
}

/// The directives that the previous process has passed to [`start`].
pub(crate) fn inherited_changes() -> Vec<(&'static str, Vec<u8>)> {
    let inherited = |param: &Param| Some((param.name, from_hex(&env::var(variable_for(param.name)).ok()?)?));
    params().filter_map(inherited).collect()
}

/// The environment variable for a directive that the next process inherits. `CAIRN_` would not override a flag.
fn variable_for(directive: &str) -> String {
    format!("_CAIRN_SET_{}", directive.replace('-', "_"))
}

/// Encodes a value for the environment, which cannot hold a NUL byte.
fn to_hex(value: &[u8]) -> String {
    value.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn from_hex(text: &str) -> Option<Vec<u8>> {
    (0..text.len()).step_by(2).map(|at| u8::from_str_radix(text.get(at..at + 2)?, 16).ok()).collect()
}

/// Replaces the process by one that inherits these changes of CONFIG SET. Returns only if that fails.
pub(crate) fn start(changes: &[(&str, Vec<u8>)]) -> anyhow::Error {
    let mut arguments = env::args_os();
    let name = arguments.next().unwrap_or_else(|| "cairn-server".into());
    super::umask::restore();
    let mut command = Command::new(installed());
    for (directive, _) in inherited_changes() {
        command.env_remove(variable_for(directive));
    }
    command.envs(changes.iter().map(|(directive, value)| (variable_for(directive), to_hex(value))));
    let why = check().err().unwrap_or_else(|| command.arg0(name).args(arguments).exec());
    anyhow!("the server cannot restart: {why}")
}

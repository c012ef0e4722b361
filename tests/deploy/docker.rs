//! Runs commands of the Docker engine, and the tasks that make images.

use std::process::{Command, Stdio};

use crate::harness::lock::lock;
use crate::harness::server::CAIRN;
use crate::harness::{outside_program, skip};

/// Makes the image. Without a Docker engine it records that the test is skipped, and returns `false`.
pub(super) fn make_image_or_skip() -> bool {
    xtask_or_skip(&["image", "--binary", CAIRN])
}

/// Runs a task that needs a Docker engine. Without one it records that the test is skipped, and returns `false`.
pub(super) fn xtask_or_skip(arguments: &[&str]) -> bool {
    let mut version = outside_program("docker");
    version.args(["version", "--format", "{{.Server.Version}}"]).stdout(Stdio::null()).stderr(Stdio::null());
    if !version.status().is_ok_and(|status| status.success()) {
        skip("docker", "no Docker engine answers");
        return false;
    }
    let _only_build = lock("container-image");
    // `cargo xtask test` names its own binary, because Cargo would wait for the lints that run beside the tests.
    match std::env::var_os("CAIRN_TEST_XTASK") {
        Some(xtask) => run(outside_program(xtask).args(arguments)),
        None => run(Command::new(env!("CARGO")).arg("xtask").args(arguments)),
    };
    true
}

/// Runs a command in the repository's top folder. Returns its standard output, or all its output if it fails.
pub(super) fn attempt(command: &mut Command) -> Result<String, String> {
    let output = command.current_dir(env!("CARGO_MANIFEST_DIR")).stdin(Stdio::null()).output();
    let output = output.unwrap_or_else(|error| panic!("{command:?}: {error}"));
    let [out, errors] = [&output.stdout, &output.stderr].map(|said| String::from_utf8_lossy(said));
    if output.status.success() { Ok(out.trim().to_owned()) } else { Err(format!("{out}{errors}")) }
}

/// The same for a command that must succeed.
#[track_caller]
pub(super) fn run(command: &mut Command) -> String {
    match attempt(command) {
        Ok(said) => said,
        Err(said) => panic!("{command:?}: {said}"),
    }
}

#[track_caller]
pub(super) fn docker(arguments: &[&str]) -> String {
    run(outside_program("docker").args(arguments))
}

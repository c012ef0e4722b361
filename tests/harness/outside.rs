//! The one way to reach an outside program. Tests of other crates include this file by its path.
//!
//! Plain `cargo test` needs only Rust, a C and C++ compiler, a shell and coreutils. A test that needs more is ignored
//! there. If it lacks the attribute, it fails here, also on a machine that has the program.

use std::ffi::OsStr;
use std::process::Command;

/// A command that runs an outside program.
#[track_caller]
pub(crate) fn outside_program(program: impl AsRef<OsStr>) -> Command {
    assert_ignored(&program.as_ref().to_string_lossy());
    Command::new(program)
}

/// Fails unless this process runs ignored tests. nextest passes `--ignored` to exactly those.
#[track_caller]
pub(crate) fn assert_ignored(prerequisite: &str) {
    assert!(
        std::env::args().any(|argument| argument == "--ignored" || argument == "--include-ignored"),
        "this test needs {prerequisite}, so plain `cargo test` must not run it: add #[ignore = \"needs ...\"]"
    );
}

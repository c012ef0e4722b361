//! Finds or installs cargo-nextest, the test runner. `.config/nextest.toml` configures it.

use std::path::PathBuf;
use std::process::Command;

use crate::setup;
use crate::stage::{Outcome, expect_success, output_of};
use crate::tree::Tree;

/// The version to install if the machine has none, or one that is too old.
const VERSION: &str = "0.9.132";

/// A cargo-nextest that is new enough for the configuration.
pub(crate) struct Nextest {
    program: PathBuf,
}

impl Nextest {
    /// Uses the runner on PATH, or else installs one in `target/nextest-runner`.
    pub(crate) fn set_up(tree: &Tree) -> Outcome<Self> {
        let home = tree.target().join("nextest-runner");
        let (on_path, own) =
            (Self { program: "cargo-nextest".into() }, Self { program: home.join("bin/cargo-nextest") });
        if on_path.is_usable(tree) {
            return Ok(on_path);
        }
        // conda-forge has a binary for most platforms. Compiling one takes minutes.
        if !own.is_usable(tree) && setup::install_from_conda(&format!("cargo-nextest={VERSION}"), &home).is_err() {
            let mut install = tree.cargo(["install", "--locked", "cargo-nextest", "--version", VERSION, "--root"]);
            expect_success(install.arg(&home))?;
        }
        Ok(own)
    }

    /// A call of the runner in the root directory.
    pub(crate) fn command<'a>(&self, tree: &Tree, arguments: impl IntoIterator<Item = &'a str>) -> Command {
        let mut command = tree.command(&self.program);
        command.arg("nextest").args(arguments);
        command
    }

    fn is_usable(&self, tree: &Tree) -> bool {
        output_of(&mut self.command(tree, ["show-config", "version"])).is_some()
    }
}

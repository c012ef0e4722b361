//! The paths of the repository and of its target directory.

use std::ffi::{OsStr, OsString};
use std::fmt::Display;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::stage::{Error, Outcome, expect_success};

/// The working tree that this xtask was built from.
pub(crate) struct Tree {
    root: PathBuf,
    target: PathBuf,
}

impl Tree {
    /// Finds the repository from the path of this crate, whatever the current directory is.
    pub(crate) fn of_this_crate() -> Self {
        let crate_dir = Path::new(env!("CARGO_MANIFEST_DIR"));
        let root = crate_dir.ancestors().nth(2).expect("this crate lies in crates/xtask");
        let target = std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| root.join("target"), |dir| root.join(dir));
        Self { root: root.to_path_buf(), target }
    }

    /// The directory of the workspace's manifest.
    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    /// Cargo's target directory, for everything that is built.
    pub(crate) fn target(&self) -> &Path {
        &self.target
    }

    /// A call of the cargo that runs this program, in the root directory.
    pub(crate) fn cargo<'a>(&self, arguments: impl IntoIterator<Item = &'a str>) -> Command {
        let cargo = std::env::var_os("CARGO").unwrap_or_else(|| OsString::from("cargo"));
        let mut command = self.command(cargo);
        command.args(arguments);
        command
    }

    /// A call of a program that may start a build, in the root directory.
    pub(crate) fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new(program);
        command.current_dir(&self.root);
        // `cargo run` has set these variables for xtask. The build script of `ring` watches them, so a build that
        // inherited them would not be shared with a plain `cargo test`.
        for (name, _) in std::env::vars_os() {
            if ["CARGO_PKG_", "CARGO_MANIFEST_"].iter().any(|prefix| name.to_string_lossy().starts_with(prefix)) {
                command.env_remove(name);
            }
        }
        command
    }

    /// Builds the binaries with an optimising Cargo profile, and returns the path of the server.
    pub(crate) fn build(&self, profile: &str) -> Outcome<PathBuf> {
        eprintln!("== cargo build --profile {profile}");
        expect_success(&mut self.cargo(["build", "--locked", "--profile", profile]))?;
        Ok(self.target.join(profile).join("cairn-server"))
    }
}

/// Adds `mark` to the version of the workspace at `root`. Otherwise Cargo would confuse its crates with those of this tree
/// when both are built in one target directory.
pub(crate) fn mark_version(root: &Path, mark: &str) -> Outcome {
    let manifest = root.join("Cargo.toml");
    let failed = |why: &dyn Display| Error::Failed(format!("{}: {why}", manifest.display()));
    let text = fs::read_to_string(&manifest).map_err(|error| failed(&error))?;
    let parts = text.split_once("\nversion = \"").and_then(|(head, rest)| Some((head, rest.split_once('"')?)));
    let (head, (version, tail)) = parts.ok_or_else(|| failed(&"it has no version"))?;
    fs::write(&manifest, format!("{head}\nversion = \"{version}-{mark}\"{tail}")).map_err(|error| failed(&error))
}

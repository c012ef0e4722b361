//! Builds the server of Cairn's previous release from its commit, for the tests of upgrades.
//!
//! It keeps its own lock file, so that the tests also mix two versions of openraft. Nothing is optimised, because
//! only a few tests run it.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::stage::{Error, Outcome, expect_success, output_of, with_lowest_priority};
use crate::tree::Tree;

/// The commit of the previous release.
const COMMIT: &str = "1eae81e";

/// Builds `target/released/cairn-server`, once. Does nothing if this checkout lacks the commit.
pub(crate) fn build(tree: &Tree) -> Outcome {
    let home = tree.target().join("released");
    let server = home.join("cairn-server");
    let stamp = home.join("stamp");
    if server.exists() && fs::read_to_string(&stamp).is_ok_and(|built| built == COMMIT) {
        return Ok(());
    }
    let failed = |error| Error::file(&home, &error);
    if home.exists() {
        fs::remove_dir_all(&home).map_err(failed)?;
    }
    if output_of(git(tree).args(["cat-file", "-e", &format!("{COMMIT}^{{commit}}")])).is_none() {
        eprintln!("== this checkout lacks the commit {COMMIT}, so the tests of upgrades will be skipped");
        return Ok(());
    }
    let source = home.join("source");
    let archive = home.join("source.tar");
    fs::create_dir_all(&source).map_err(failed)?;
    expect_success(git(tree).args(["archive", "--output"]).arg(&archive).arg(COMMIT))?;
    expect_success(Command::new("tar").arg("-xf").arg(&archive).arg("-C").arg(&source))?;
    drop_optimisation(&source).map_err(failed)?;
    let mut build = tree.cargo(["build", "--locked", "--bin", "cairn-server", "--manifest-path"]);
    let target = home.join("target");
    build.arg(source.join("Cargo.toml")).env("CARGO_INCREMENTAL", "0").env("CARGO_TARGET_DIR", &target);
    build.envs(built_jemalloc(tree).map(|library| ("JEMALLOC_OVERRIDE", library)));
    expect_success(&mut with_lowest_priority(&build))?;
    fs::copy(target.join("debug/cairn-server"), &server).map_err(failed)?;
    fs::remove_dir_all(&target).map_err(failed)?;
    fs::write(&stamp, COMMIT).map_err(failed)
}

/// The jemalloc of the tests, which has the same version and features. It would take a fifth of the build.
fn built_jemalloc(tree: &Tree) -> Option<PathBuf> {
    let builds = fs::read_dir(tree.target().join("debug/build/tikv-jemalloc-sys")).ok()?;
    builds.flatten().map(|build| build.path().join("out/lib/libjemalloc_pic.a")).find(|library| library.exists())
}

fn git(tree: &Tree) -> Command {
    let mut git = Command::new("git");
    git.current_dir(tree.root());
    git
}

/// Removes all optimisation from the `dev` profile in the manifest of `source`.
fn drop_optimisation(source: &Path) -> io::Result<()> {
    let mut manifest = fs::read_to_string(source.join("Cargo.toml"))?;
    let start = |table| manifest.find(table).expect("each release has both tables");
    let profile = start("\n[profile.dev]")..start("\n[profile.release]");
    manifest.replace_range(profile, "\n[profile.dev]\ndebug = false\n");
    fs::write(source.join("Cargo.toml"), manifest)
}

//! `release`: the files of a release for this machine's architecture, with their checksums, in `target/dist`.
//!
//! The binaries and their manual pages are first collected in `target/stage`. One shell script of `release/` then packs
//! each artifact from there, so all artifacts have the same binaries. The task uploads nothing:
//! `.github/workflows/release.yml` runs it on each architecture, and publishes the files.

#[cfg(test)]
mod tests;

use std::env::consts::ARCH;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use clap_builder::{ArgMatches, arg};

use crate::options::binary;
use crate::stage::{Error, Outcome, Stages, expect_success, not_started};
use crate::tree::Tree;
use crate::{image, setup};

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The packages of conda-forge that make the wheel and the chart.
const TOOLS: &str = "python=3.13 wheel auditwheel=6.6 patchelf kubernetes-helm";

/// The command line of the task.
pub(crate) fn command() -> clap_builder::Command {
    clap_builder::Command::new("release")
        .about("Make the archive, the Debian package, the wheel, the chart and the image, in target/dist")
        .arg(binary("The server to release, with cairn-admin beside it (default: builds both)"))
        .arg(arg!(--tag <TAG> "Fail unless this Git tag names the version, and the changelog has a section for it"))
}

/// Makes all artifacts, and tries them. The checksums come last, so only a complete release has them.
pub(crate) fn release(tree: &Tree, options: &ArgMatches) -> Outcome {
    if let Some(tag) = options.get_one::<String>("tag") {
        let changelog = tree.root().join("CHANGELOG.md");
        check_tag(tag, &fs::read_to_string(&changelog).map_err(|error| Error::file(&changelog, &error))?)?;
    }
    image::require_engine()?;
    let mut stages = Stages::new();
    let scripts = stages.step("tools", || Scripts::prepare(tree, tree.target()))?;
    let server = match options.get_one::<PathBuf>("binary") {
        Some(server) => server.canonicalize().map_err(|error| Error::file(server, &error))?,
        None => tree.build("release-lto")?,
    };
    check_server(&server)?;
    stages.step("stage", || expect_success(scripts.command("stage").arg(server.with_file_name(""))))?;
    for artifact in ["archive", "debian", "wheel", "chart"] {
        stages.step(artifact, || scripts.run(artifact))?;
    }
    stages.step("image", || {
        image::image(tree, Some(scripts.stage.join("bin/cairn-server")))?;
        scripts.run("image")
    })?;
    stages.step("trial", || {
        image::prepare_host(tree)?;
        scripts.run("trial")
    })?;
    let mut checksums = Command::new("sh");
    checksums.args(["-ec", "sha256sum -- * > SHA256SUMS; ls -l \"$PWD\"/*"]).current_dir(&scripts.dist);
    stages.step("checksums", || expect_success(&mut checksums))
}

/// Runs the scripts of `release/` in the root of the repository. They get each path as a variable, such as `$STAGE`.
struct Scripts {
    root: PathBuf,
    /// The programs of [`TOOLS`].
    tools: PathBuf,
    /// The files to pack, laid out as in the archive.
    stage: PathBuf,
    /// Intermediate files.
    scratch: PathBuf,
    /// The artifacts.
    dist: PathBuf,
}

impl Scripts {
    /// Installs the tools, and creates empty directories in `output`.
    fn prepare(tree: &Tree, output: &Path) -> Outcome<Self> {
        let tools = tree.target().join("release-tools");
        setup::install_from_conda(TOOLS, &tools)?;
        Ok(Self {
            root: tree.root().to_owned(),
            tools: tools.join("bin"),
            stage: empty_directory(output.join("stage"))?,
            scratch: empty_directory(output.join("release-scratch"))?,
            dist: empty_directory(output.join("dist"))?,
        })
    }

    fn run(&self, script: &str) -> Outcome {
        expect_success(&mut self.command(script))
    }

    fn command(&self, script: &str) -> Command {
        let mut shell = Command::new("sh");
        shell.arg(format!("crates/xtask/src/release/{script}.sh")).current_dir(&self.root);
        shell.envs([("TOOLS", &self.tools), ("STAGE", &self.stage), ("SCRATCH", &self.scratch), ("DIST", &self.dist)]);
        shell.envs([("VERSION", VERSION), ("ARCH", ARCH)]);
        shell
    }
}

fn empty_directory(path: PathBuf) -> Outcome<PathBuf> {
    if path.exists() {
        fs::remove_dir_all(&path).map_err(|error| Error::file(&path, &error))?;
    }
    fs::create_dir_all(&path).map_err(|error| Error::file(&path, &error))?;
    Ok(path)
}

fn check_tag(tag: &str, changelog: &str) -> Outcome {
    if tag.strip_prefix('v') != Some(VERSION) {
        return Err(Error::Failed(format!("the tag is {tag}, but the version in Cargo.toml needs the tag v{VERSION}")));
    }
    if !changelog.lines().any(|line| line.strip_prefix("## ") == Some(VERSION)) {
        return Err(Error::Failed(format!("CHANGELOG.md has no `## {VERSION}`: move the unreleased changes there")));
    }
    Ok(())
}

/// Checks that the server has the version of this tree, and that its allocator suits all kernels of the architecture.
fn check_server(server: &Path) -> Outcome {
    let mut command = Command::new(server);
    // With this setting, jemalloc prints its statistics to standard error when the process exits.
    command.arg("--version").env("_RJEM_MALLOC_CONF", "stats_print:true");
    let output = command.output().map_err(|error| not_started(&command, &error))?;
    let version = String::from_utf8_lossy(&output.stdout);
    if !version.contains(&format!(" v={VERSION} ")) {
        let server = server.display();
        return Err(Error::Failed(format!("{server} reports `{}`: build version {VERSION}", version.trim())));
    }
    check_page_size(ARCH, &String::from_utf8_lossy(&output.stderr))
}

/// jemalloc's page size is fixed at build time, and jemalloc aborts on a kernel with larger pages. Arm kernels have pages
/// of 4, 16 or 64 KiB. jemalloc 5.3.1 chooses 64 KiB for them, unless the environment of the build overrides that. A
/// trial on a machine with small pages would not notice a wrong size.
fn check_page_size(arch: &str, statistics: &str) -> Outcome {
    let needed_bytes: u32 = if arch == "aarch64" { 64 * 1024 } else { 4 * 1024 };
    match statistics.lines().find_map(|line| line.strip_prefix("Page size: ")?.parse::<u32>().ok()) {
        Some(page_bytes) if page_bytes >= needed_bytes => Ok(()),
        Some(page_bytes) => Err(Error::Failed(format!(
            "jemalloc supports pages of {page_bytes} bytes, but {arch} kernels have up to {needed_bytes}: \
             build with JEMALLOC_SYS_WITH_LG_PAGE={}",
            needed_bytes.ilog2()
        ))),
        None => Err(Error::Failed("the server's jemalloc did not report its page size".into())),
    }
}

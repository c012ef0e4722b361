//! `image`: builds the container image `cairn` from an existing binary, without a registry.
//!
//! 1. debootstrap builds the image `cairn-base` from Debian's packages, once. It replaces `debian:bookworm-slim` in
//!    `deploy/Dockerfile`.
//! 2. The last stage of `deploy/Dockerfile` builds `cairn` on that base. The binaries come from this machine, not from
//!    the Dockerfile's build stage.
//!
//! The image `cairn-host` is made like the base. It stands in for a machine in the tests of systemd and Kubernetes.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use crate::stage::{Error, Outcome, expect_success, output_of};
use crate::tree::Tree;

const BASE: &str = "cairn-base";
const IMAGE: &str = "cairn";
const HOST: &str = "cairn-host";
/// The Debian packages of [`BASE`], and those that [`HOST`] has in addition.
const BASE_PACKAGES: &str = "redis-tools,ca-certificates";
const HOST_PACKAGES: &str =
    "systemd,dbus,procps,iproute2,containerd,runc,containernetworking-plugins,iptables,conntrack";
/// Without this file, every backup to `s3://` fails.
const CERTIFICATES: &str = "/etc/ssl/certs/ca-certificates.crt";
const DOCKERFILE: &str = "deploy/Dockerfile";
/// What the last stage of the Dockerfile takes from a registry or an earlier stage, each with its replacement.
const REPLACED: [(&str, &str); 2] = [
    ("FROM debian:bookworm-slim\n", "FROM cairn-base\n"),
    (
        "COPY --from=build /cairn/target/release-lto/cairn-server /cairn/target/release-lto/cairn-admin ",
        "COPY cairn-server cairn-admin ",
    ),
];

/// Installs Debian with the packages `$2` into the folder `$0`, and makes it the image `$1`.
/// The folder is in memory, because dpkg syncs every
/// file that it writes. Its mount vanishes with the shell.
const MAKE_BASE: &str = "\
mount --make-rprivate /
mount -t tmpfs -o mode=755 tmpfs \"$0\"
debootstrap --variant=minbase --include=\"$2\" bookworm \"$0\"
cd \"$0\"
rm -rf var/cache/apt/* var/lib/apt/lists/* usr/share/doc/* usr/share/man/* usr/share/locale/*
tar --exclude=./dev -c . | docker import - \"$1\"";

/// Makes the image of this server, or else of the newest one.
pub(crate) fn image(tree: &Tree, program: Option<PathBuf>) -> Outcome {
    require_engine()?;
    let program = match program.or_else(|| newest_program(tree)) {
        Some(program) => program,
        None => tree.build("release")?,
    };
    eprintln!("== the program is {}", program.display());
    if !has_base() {
        debootstrap(tree, BASE, BASE_PACKAGES)?;
    }
    let context = tree.target().join("image");
    let failed = |error: std::io::Error| Error::Failed(format!("{}: {error}", context.display()));
    fs::create_dir_all(context.join("deploy")).map_err(failed)?;
    for file in ["deploy/entrypoint.sh", "deploy/healthcheck.sh", "deploy/prestop.sh", "deploy/image.conf"] {
        fs::copy(tree.root().join(file), context.join(file)).map_err(failed)?;
    }
    for (name, built) in [("cairn-admin", program.with_file_name("cairn-admin")), ("cairn-server", program)] {
        expect_success(Command::new("strip").arg("-o").arg(context.join(name)).arg(built))?;
    }
    let text = fs::read_to_string(tree.root().join(DOCKERFILE)).map_err(failed)?;
    fs::write(context.join("Dockerfile"), last_stage(&text)?).map_err(failed)?;
    expect_success(Command::new("docker").args(["build", "--quiet", "--tag", IMAGE]).arg(&context))
}

/// Whether a Docker engine answers that has no base image yet.
pub(crate) fn lacks_base() -> bool {
    has_engine() && !has_base()
}

/// Makes the base image ahead of the tests, if a Docker engine answers.
pub(crate) fn prepare_base(tree: &Tree) -> Outcome {
    if lacks_base() { debootstrap(tree, BASE, BASE_PACKAGES) } else { Ok(()) }
}

/// Makes the image `cairn-host`, unless it exists.
pub(crate) fn prepare_host(tree: &Tree) -> Outcome {
    if output_of(Command::new("docker").args(["image", "inspect", HOST])).is_some() {
        return Ok(());
    }
    debootstrap(tree, HOST, &format!("{BASE_PACKAGES},{HOST_PACKAGES}"))
}

/// Fails unless a Docker engine answers.
pub(crate) fn require_engine() -> Outcome {
    if !has_engine() {
        return Err(Error::Failed("no Docker engine answers: install docker.io and start it".into()));
    }
    Ok(())
}

fn has_engine() -> bool {
    output_of(Command::new("docker").args(["version", "--format", "{{.Server.Version}}"])).is_some()
}

/// Whether the base image exists, and has the CA certificates.
fn has_base() -> bool {
    let check = ["run", "--rm", "--pull", "never", "--network", "none", BASE, "test", "-s", CERTIFICATES];
    output_of(Command::new("docker").args(check)).is_some()
}

/// The most recently built server binary, debug or release.
fn newest_program(tree: &Tree) -> Option<PathBuf> {
    let built = |profile: &str| {
        let path = tree.target().join(profile).join("cairn-server");
        Some((fs::metadata(&path).ok()?.modified().ok()?, path))
    };
    ["release-lto", "release", "debug"].into_iter().filter_map(built).max().map(|(_, path)| path)
}

/// The last stage of a Dockerfile, rewritten to use only the local base image and binary.
fn last_stage(dockerfile: &str) -> Outcome<String> {
    let start = dockerfile.rfind("\nFROM ").map_or(0, |at| at + 1);
    let mut stage = dockerfile[start..].to_owned();
    for (theirs, ours) in REPLACED {
        if !stage.contains(theirs) {
            return Err(Error::Failed(format!("{DOCKERFILE}: the last stage has no line `{}`", theirs.trim_end())));
        }
        stage = stage.replace(theirs, ours);
    }
    Ok(stage)
}

/// Makes an image from Debian's packages.
fn debootstrap(tree: &Tree, name: &str, packages: &str) -> Outcome {
    if output_of(Command::new("debootstrap").arg("--version")).is_none() {
        return Err(Error::Failed(format!("making the image {name} needs root, and `apt-get install debootstrap`")));
    }
    let root = tree.target().join("image/base");
    fs::create_dir_all(&root).map_err(|error| Error::Failed(format!("{}: {error}", root.display())))?;
    expect_success(
        Command::new("unshare").args(["--mount", "sh", "-e", "-c", MAKE_BASE]).arg(&root).args([name, packages]),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_stage_of_the_dockerfile_can_be_built_here() {
        let text = fs::read_to_string(Tree::of_this_crate().root().join(DOCKERFILE)).expect("it is in the repository");
        let stage = last_stage(&text).expect("it has the lines that are replaced");
        assert!(stage.starts_with("FROM cairn-base\n"), "{stage}");
        assert!(!stage.contains("--from="), "{stage}");
        assert!(stage.contains(CERTIFICATES) && BASE_PACKAGES.contains("ca-certificates"), "{stage}");
    }
}

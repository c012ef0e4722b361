//! `release`: the archive, the Debian package and the image, with their checksums, in `target/dist`.
//!
//! The package is tried under systemd in a container before the checksums are written (`tests/deploy/package`).

use std::path::PathBuf;
use std::process::Command;

use crate::image::{image, prepare_host};
use crate::stage::{Error, Outcome, Stages, expect_success, output_of};
use crate::tree::Tree;

/// Shell scripts that run in the root of the repository. `$BUILT` is the folder with the programs. The package takes its files
/// from `target/stage` (see `Cargo.toml`).
const STEPS: [(&str, &str); 5] = [
    (
        "files",
        r#"rm -rf target/stage target/dist
        mkdir -p target/stage/bin target/stage/man target/stage/completions target/dist
        cp -r README.md CHANGELOG.md LICENSE docs deploy target/stage
        for program in cairn-server cairn-admin; do strip -o target/stage/bin/$program "$BUILT/$program"; done
        cd target/stage
        ln -s cairn-server bin/cairn-sentinel
        bin/cairn-admin man man
        for shell in bash zsh fish; do bin/cairn-admin completions $shell > completions/$shell; done"#,
    ),
    (
        "archive",
        r#"tar -C target --owner=0 --group=0 --transform "s/^stage/$NAME/" -czf "target/dist/$NAME.tar.gz" stage"#,
    ),
    ("package", "cargo deb -p cairn --no-build --no-strip --output target/dist/"),
    ("trial of the package", "sh tests/deploy/package/run.sh target/dist/*.deb"),
    (
        "checksums",
        r#"cd target/dist
        docker save -o "$NAME-image.tar" cairn
        gzip "$NAME-image.tar"
        sha256sum -- * > SHA256SUMS
        ls -l "$PWD"/*"#,
    ),
];

/// Builds all release artifacts. `cairn-admin` must be next to `server`; without `server`, both binaries are built.
pub(crate) fn release(tree: &Tree, server: Option<PathBuf>) -> Outcome {
    let server = server.map_or_else(|| tree.build("release-lto"), Ok)?;
    let server = server.canonicalize().map_err(|why| Error::Failed(format!("{}: {why}", server.display())))?;
    let mut stages = Stages::new();
    if output_of(&mut tree.cargo(["deb", "--version"])).is_none() {
        stages.step("cargo-deb", || expect_success(&mut tree.cargo(["install", "--locked", "cargo-deb"])))?;
    }
    stages.step("image", || image(tree, Some(server.clone())))?;
    stages.step("image for the trial", || prepare_host(tree))?;
    let name = format!("cairn-{}-{}", env!("CARGO_PKG_VERSION"), std::env::consts::ARCH);
    for (step, script) in STEPS {
        let mut shell = Command::new("sh");
        shell
            .args(["-euc", script])
            .current_dir(tree.root())
            .env("NAME", &name)
            .env("BUILT", server.with_file_name(""));
        stages.step(step, || expect_success(&mut shell))?;
    }
    stages.finish()
}

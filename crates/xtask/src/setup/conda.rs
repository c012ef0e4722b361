//! Installs programs from conda-forge below the target directory. That needs no root.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::stage::{Error, Outcome, expect_success, is_on_path};

/// The program on PATH that installs packages.
pub(super) fn installer() -> Option<&'static str> {
    ["micromamba", "mamba", "conda"].into_iter().find(|program| is_on_path(program))
}

/// Installs packages of conda-forge, separated by spaces, into the directory `home`, unless they are there.
pub(crate) fn install_from_conda(package: &str, home: &Path) -> Outcome {
    let stamp = home.join("stamp");
    if fs::read_to_string(&stamp).is_ok_and(|installed| installed == package) {
        return Ok(());
    }
    let installer = installer().ok_or_else(|| {
        Error::Failed(format!("the tests need {package} of conda-forge: put micromamba, mamba or conda on PATH"))
    })?;
    let failed = |error: std::io::Error| Error::Failed(format!("{}: {error}", home.display()));
    if home.exists() {
        fs::remove_dir_all(home).map_err(failed)?;
    }
    let mut create = Command::new(installer);
    expect_success(
        create
            .args(["create", "--yes", "--quiet", "--override-channels", "--channel", "conda-forge", "--prefix"])
            .arg(home)
            .args(package.split(' ')),
    )?;
    fs::write(&stamp, package).map_err(failed)
}

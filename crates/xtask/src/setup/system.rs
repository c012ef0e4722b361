//! What the tests need from the machine itself, because it cannot be fetched into the target directory.

use std::process::Command;

use super::{conda, python};
use crate::stage::{Error, Outcome, expect_success, is_on_path, output_of};
use crate::tree::Tree;
use crate::{apt, image};

/// The programs that the build and the tests start, and their Debian packages.
const PROGRAMS: [(&str, &str); 6] = [
    ("c++", "g++"),
    ("make", "make"),
    ("git", "git"),
    ("dpkg-shlibdeps", "dpkg-dev"),
    ("ip", "iproute2"),
    ("unshare", "util-linux"),
];

/// The Debian packages that compile modules.
const WEBASSEMBLY_PACKAGES: [&str; 4] = ["clang", "lld", "wasi-libc", "libclang-rt-dev-wasm32"];

/// The Debian packages for the tests of the console, the alerts and the frameworks. Without them these tests are skipped.
const OPTIONAL_PACKAGES: [&str; 6] =
    ["chromium-driver", "prometheus", "node-redis", "php-cli", "php-redis", "ruby-sidekiq"];

/// What this machine lacks.
#[derive(Default)]
pub(crate) struct Missing {
    /// Components of Rust.
    components: Vec<&'static str>,
    packages: Vec<&'static str>,
    optional_packages: Vec<&'static str>,
    conda: bool,
    /// The base of the container image, which only root can make.
    base_image: bool,
}

impl Missing {
    /// Inspects the machine, and changes nothing.
    pub(crate) fn find(tree: &Tree) -> Self {
        let mut packages: Vec<&str> =
            PROGRAMS.iter().filter(|(program, _)| !is_on_path(program)).map(|&(_, package)| package).collect();
        if python::usable_python().is_none() {
            packages.extend(["python3", "python3-venv"]);
        }
        if !builds_webassembly() {
            packages.extend(WEBASSEMBLY_PACKAGES);
        }
        let lacks_base = image::lacks_base();
        if lacks_base && !is_on_path("debootstrap") {
            packages.push("debootstrap");
        }
        let components = [("fmt", "rustfmt"), ("clippy", "clippy")].into_iter();
        let components = components.filter(|(task, _)| output_of(&mut tree.cargo([task, "--version"])).is_none());
        Self {
            components: components.map(|(_, component)| component).collect(),
            packages,
            optional_packages: OPTIONAL_PACKAGES.into_iter().filter(|package| !apt::is_installed(package)).collect(),
            conda: conda::installer().is_none(),
            base_image: lacks_base && !apt::is_root(),
        }
    }

    /// Installs the components and the packages.
    pub(crate) fn install(&self) -> Outcome {
        Self { conda: self.conda, base_image: self.base_image, ..Self::default() }.check()?;
        if !self.components.is_empty() {
            expect_success(Command::new("rustup").args(["component", "add"]).args(&self.components))?;
        }
        let packages = [&self.packages[..], &self.optional_packages].concat();
        if packages.is_empty() { Ok(()) } else { apt::install(&packages) }
    }

    /// Fails with a list of all that is required and missing.
    pub(crate) fn check(&self) -> Outcome {
        if !self.optional_packages.is_empty() {
            eprintln!("== some tests will be skipped without Debian's {}", self.optional_packages.join(" "));
        }
        let mut lines = Vec::new();
        if !self.components.is_empty() {
            lines.push(format!("- components of Rust: rustup component add {}", self.components.join(" ")));
        }
        if !self.packages.is_empty() {
            lines.push(format!("- system packages, on Debian: apt-get install {}", self.packages.join(" ")));
        }
        if !lines.is_empty() {
            lines.push("  (as root on Debian, `cargo xtask test --install` installs these)".to_owned());
        }
        if self.conda {
            lines.push("- micromamba, mamba or conda on PATH, to fetch Redis and Helm".to_owned());
        }
        if self.base_image {
            lines.push("- the Docker image cairn-base: run `cargo xtask image` once as root".to_owned());
        }
        if lines.is_empty() {
            return Ok(());
        }
        Err(Error::Failed(format!("this machine lacks what the tests need:\n{}", lines.join("\n"))))
    }
}

/// Whether the compiler of `cairn-admin module build` can link an empty module.
fn builds_webassembly() -> bool {
    let mut clang = Command::new(std::env::var_os("CAIRNADMIN_CLANG").unwrap_or_else(|| "clang".into()));
    clang.args(["--target=wasm32-wasi", "-mexec-model=reactor", "-x", "c", "/dev/null", "-o", "/dev/null"]);
    output_of(&mut clang).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_error_names_all_that_is_required() {
        let optional = Missing { optional_packages: vec!["prometheus"], ..Missing::default() };
        assert!(optional.check().is_ok());
        let missing = Missing { components: vec!["clippy"], packages: vec!["git", "lld"], conda: true, ..optional };
        let Err(Error::Failed(message)) = missing.check() else { panic!("the check has passed") };
        for advice in ["rustup component add clippy\n", "apt-get install git lld\n", "--install", "micromamba"] {
            assert!(message.contains(advice), "{message}");
        }
    }
}

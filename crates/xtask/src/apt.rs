//! Installs Debian packages, if this user may.
//!
//! Installing a package must not start its service, now or at the next boot.
//! Debian prevents that by the file `/usr/sbin/policy-rc.d`. Ours exists only while apt-get runs, and
//! never replaces an existing one.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Stdio};

use crate::stage::{Error, Outcome, expect_success, output_of};

/// The packages that also install a service, which has the name of its package.
const SERVICES: [&str; 1] = ["prometheus"];

const POLICY: &str = "/usr/sbin/policy-rc.d";
const POLICY_TEXT: &str = "#!/bin/sh\n# Written by Cairn's `cargo xtask test` while it installs packages.\nexit 101\n";

/// Installs `packages` as root, or returns an error that says what to do.
pub(crate) fn install(packages: &[&str]) -> Outcome {
    let by_hand = format!("apt-get install {}", packages.join(" "));
    if !Path::new("/usr/bin/apt-get").exists() {
        return Err(Error::Failed(format!("the tests need what Debian packages as: {}", packages.join(" "))));
    }
    if !is_root() {
        return Err(Error::Failed(format!("the tests need packages, and only root may install them: {by_hand}")));
    }
    let _policy = Policy::hold()?;
    let offline = |error| match error {
        Error::Failed(message) => Error::Failed(format!("{message}\nIs this machine online? By hand: {by_hand}")),
        usage @ Error::Usage(_) => usage,
    };
    eprintln!("{by_hand}");
    expect_success(apt_get().args(["update", "-qq"])).map_err(offline)?;
    let mut install = apt_get();
    install.args(["install", "-y", "-qq", "--no-install-recommends"]).args(packages);
    expect_success(&mut install).map_err(offline)?;
    for service in SERVICES.into_iter().filter(|service| packages.contains(service)) {
        // The service must not start at the next boot either. A machine without systemd has nothing to disable.
        let _ = output_of(Command::new("systemctl").args(["disable", service]));
    }
    Ok(())
}

/// Whether Debian's package manager has installed `package`.
pub(crate) fn is_installed(package: &str) -> bool {
    let status = output_of(Command::new("dpkg-query").args(["--show", "--showformat=${db:Status-Status}", package]));
    status.is_some_and(|status| status == "installed")
}

/// Whether this process runs as root.
pub(crate) fn is_root() -> bool {
    output_of(Command::new("id").arg("-u")).is_some_and(|user| user.trim() == "0")
}

fn apt_get() -> Command {
    let mut command = Command::new("apt-get");
    command.env("DEBIAN_FRONTEND", "noninteractive").stdout(Stdio::null());
    command
}

/// Keeps packages from starting their services. Dropping it removes the policy file.
struct Policy {
    ours: bool,
}

impl Policy {
    fn hold() -> Outcome<Self> {
        match fs::read_to_string(POLICY) {
            // Left by a run that was killed.
            Ok(text) if text == POLICY_TEXT => return Ok(Self { ours: true }),
            Ok(_) => return Ok(Self { ours: false }),
            Err(_) => {}
        }
        let write = || {
            fs::write(POLICY, POLICY_TEXT)?;
            fs::set_permissions(POLICY, fs::Permissions::from_mode(0o755))
        };
        write().map_err(|error| Error::Failed(format!("{POLICY}: {error}")))?;
        Ok(Self { ours: true })
    }
}

impl Drop for Policy {
    fn drop(&mut self) {
        if self.ours && fs::remove_file(POLICY).is_err() {
            eprintln!("xtask: remove {POLICY} by hand: while it is there, no package starts its service");
        }
    }
}

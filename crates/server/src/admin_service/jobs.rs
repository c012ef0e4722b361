//! Runs the backups and imports of the admin API. Each job is a `cairn-server` child process that connects to this node
//! as a client.

use std::ffi::OsStr;
use std::io::{self, PipeReader, Read as _};
use std::os::unix::ffi::OsStrExt as _;
use std::process::{Child, Command, Stdio};

use node::config::{Config, Settings, param, params};
use node::{Job, JobSpec, Launcher, Node};

use crate::net::connector;
use crate::process::restart;
use crate::tools::run::{SOURCE_PASSWORD, SOURCE_USER};

/// How much of a job's output is kept.
const OUTPUT_BYTES_MAX: usize = 64 << 10;
const WARNING: &str = "WARNING: ";

/// Launches jobs as child processes of the running server binary.
pub(crate) struct InstalledBinary(pub(crate) Config, pub(crate) Node);

impl InstalledBinary {
    /// The user and the password of the configuration; `None` if a job needs no login.
    fn login(&self, settings: &Settings) -> Option<(String, Vec<u8>)> {
        let (user, password) = connector::login(settings);
        let required =
            param("requirepass").map(|row| row.value(settings)).filter(|word| user.is_empty() && !word.is_empty());
        (!user.is_empty() || self.1.needs_login()).then(|| (user, required.unwrap_or(password)))
    }

    /// Passes the login and the TLS settings to a job. Environment variables, unlike arguments, are hidden from other
    /// users.
    fn pass_login(&self, command: &mut Command, settings: &Settings) {
        for (name, _) in std::env::vars_os().filter(|(name, _)| name.as_bytes().starts_with(b"CAIRN_")) {
            command.env_remove(name);
        }
        let mut pass = |name: &str, value: &[u8]| {
            if !value.is_empty() {
                command.env(format!("CAIRN_{}", name.to_ascii_uppercase().replace('-', "_")), OsStr::from_bytes(value));
            }
        };
        if let Some((user, password)) = self.login(settings) {
            pass("masteruser", user.as_bytes());
            pass("masterauth", &password);
        }
        if uses_tls(settings) {
            pass("tls-replication", b"yes");
            let is_file = |name: &str| {
                name.starts_with("tls-") && ["-cert-", "-key-", "-crl-"].iter().any(|it| name.contains(it))
            };
            params().filter(|row| is_file(row.name)).for_each(|row| pass(row.name, &row.value(settings)));
        }
    }
}

fn uses_tls(settings: &Settings) -> bool {
    settings.tls_port != 0 && (settings.port == 0 || settings.encrypts_outgoing())
}

/// The address at which a process on this machine can connect to this node.
fn own_address(settings: &Settings) -> String {
    let port = if uses_tls(settings) { settings.tls_port } else { settings.port };
    match settings.bind.first().map_or("*", |address| &address.host) {
        "*" | "0.0.0.0" => format!("127.0.0.1:{port}"),
        "::*" | "::" => format!("[::1]:{port}"),
        host => hostport::join(host, port),
    }
}

impl Launcher for InstalledBinary {
    fn start(&self, order: &JobSpec, master: Option<String>) -> io::Result<Box<dyn Job>> {
        let settings = self.0.current();
        let server = master.unwrap_or_else(|| own_address(&settings));
        // Use the running binary, even if another version has been installed.
        let mut command = Command::new(restart::RUNNING);
        self.pass_login(&mut command, &settings);
        match order {
            JobSpec::Backup(login) => {
                if let Some(login) = login {
                    command.env("CAIRN_MASTERUSER", &login.user).env("CAIRN_MASTERAUTH", &login.password);
                }
                command.args(["--backup", &settings.backup_dir, "--from", &server]);
                if !settings.backup_store.is_empty() {
                    command.args(["--store", &settings.backup_store]);
                }
            }
            JobSpec::Import { source, replaces } => {
                command.args(["--import", &source.to_string(), "--to", &server]);
                command.args(["--replace", if *replaces { "yes" } else { "no" }]);
                command
                    .args(["--import-skip-unsupported", if settings.files.skips_unsupported { "yes" } else { "no" }]);
                command.env(SOURCE_USER, &source.user).env(SOURCE_PASSWORD, OsStr::from_bytes(&source.password));
            }
        }
        let (output, writer) = io::pipe()?;
        rustix::io::ioctl_fionbio(&output, true)?;
        let child = command.stdin(Stdio::null()).stdout(writer.try_clone()?).stderr(writer).spawn()?;
        Ok(Box::new(JobProcess { child, output, captured: Vec::new() }))
    }

    fn can_log_in(&self) -> bool {
        self.login(&self.0.current()).is_none_or(|(user, password)| {
            let user = if user.is_empty() { "default" } else { &user };
            self.0.users().log_in(user.as_bytes(), &password).is_some()
        })
    }

    fn is_replaced(&self) -> bool {
        restart::is_replaced()
    }

    fn check(&self) -> io::Result<()> {
        restart::check()
    }
}

struct JobProcess {
    child: Child,
    output: PipeReader,
    captured: Vec<u8>,
}

impl Job for JobProcess {
    fn poll(&mut self) -> (String, Option<bool>) {
        // Check for the exit BEFORE reading the output, so that the output includes the job's last lines.
        let has_succeeded = self.child.try_wait().map_or(Some(false), |ended| ended.map(|status| status.success()));
        // The read fails when no more output is available yet.
        let _ = self.output.read_to_end(&mut self.captured);
        self.captured.drain(..self.captured.len().saturating_sub(OUTPUT_BYTES_MAX));
        let captured = String::from_utf8_lossy(&self.captured);
        if has_succeeded.is_some() {
            // Log all lines, because the operation's status note keeps only the last one and the warnings.
            for line in captured.lines() {
                match line.starts_with(WARNING) {
                    true => tracing::warn!("a job has ended with: {line}"),
                    false => tracing::info!("a job has ended with: {line}"),
                }
            }
        }
        let mut lines = captured.lines();
        let last = lines.next_back().unwrap_or_default().trim_start_matches("cairn-server: ");
        let warnings = lines.filter(|line| line.starts_with(WARNING) && !last.contains(line));
        (std::iter::once(last).chain(warnings).collect::<Vec<_>>().join("; "), has_succeeded)
    }
}

impl Drop for JobProcess {
    fn drop(&mut self) {
        // The process may already have exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

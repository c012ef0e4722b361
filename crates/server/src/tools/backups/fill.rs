//! Fills a new data directory by sending the keys to a temporary server. This lets the new shards differ from those in
//! the backup.

use std::net::TcpListener;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail};
use import::{Endpoint, Environment as _};
use node::Random as _;
use node::config::{PEER_PORT_OFFSET, Settings};
use storage::SpillFile;

use crate::net::connector::local_endpoint;
use crate::platform::SystemRandom;
use crate::process::allocator;
use crate::tools::terminal::Terminal;

/// The interval between readiness polls of a starting server, and the maximum number of polls.
const ASK_EVERY: Duration = Duration::from_millis(50);
const ASKS_MAX: u32 = 1200;

/// A server process that is killed when this value is dropped. All writes that it has acknowledged are on disk.
pub(super) struct TemporaryServer {
    process: Child,
    dir: PathBuf,
    pub(super) endpoint: Endpoint,
}

impl TemporaryServer {
    /// Starts a server on a new data directory. With `slots`, the server is the master of these slots in a new cluster.
    /// `settings` are those of the node that will use the directory.
    pub(super) fn start(
        dir: &Path,
        slots: Option<&RangeInclusive<u16>>,
        settings: &Settings,
        terminal: &Terminal,
    ) -> anyhow::Result<Self> {
        let (port, password) = (free_port()?, format!("{:x}{:x}", SystemRandom.next_u64(), SystemRandom.next_u64()));
        let program = server_binary()?;
        let mut command = Command::new(&program);
        command.args(["--bind", "127.0.0.1", "--port", &port.to_string(), "--loglevel", "warning", "--dir"]).arg(dir);
        command.args(["--enable-module-command", "local"]);
        let resident_bytes_max = match settings.resident_bytes_max {
            0 => allocator::job_bytes().unwrap_or(0) / 2,
            bytes => bytes,
        };
        command.args(["--maxmemory-resident", &resident_bytes_max.to_string()]);
        if slots.is_some() {
            command.args([
                "--cluster-enabled",
                "yes",
                "--cluster-require-full-coverage",
                "no",
                "--cluster-databases",
                "16",
            ]);
        }
        command
            .env_clear()
            .env("CAIRN_REQUIREPASS", &password)
            .env("CAIRN_MASTERAUTH", &password)
            .stdout(Stdio::null());
        let process = command.spawn().with_context(|| format!("starting {}", program.display()))?;
        let mut server = Self { process, dir: dir.to_owned(), endpoint: local_endpoint(port, &password) };
        let first = slots.map_or_else(
            || "DBSIZE".to_owned(),
            |slots| format!("CLUSTER ADDSLOTSRANGE {} {}", slots.start(), slots.end()),
        );
        let (words, mut asks): (Vec<&[u8]>, _) = (first.split(' ').map(str::as_bytes).collect(), 0);
        while let Err(why) = server.endpoint.open(&server.endpoint.address).and_then(|mut link| link.call(&words)) {
            asks += 1;
            if asks > ASKS_MAX || server.process.try_wait()?.is_some() {
                bail!("no server starts in {}: {why}", dir.display());
            }
            terminal.pause(ASK_EVERY);
        }
        Ok(server)
    }

    /// Runs ACL SETUSER with these arguments.
    pub(super) fn set_user(&self, arguments: &[Vec<u8>]) -> anyhow::Result<()> {
        let words: Vec<&[u8]> =
            [&b"ACL"[..], b"SETUSER"].into_iter().chain(arguments.iter().map(Vec::as_slice)).collect();
        let set = self.endpoint.open(&self.endpoint.address).and_then(|mut link| link.call(&words));
        set.map(drop).map_err(|why| anyhow!("the user default cannot be restored: {why}"))
    }
}

impl Drop for TemporaryServer {
    fn drop(&mut self) {
        // The process may already have exited.
        let _ = self.process.kill().and_then(|()| self.process.wait());
        // The server may not have saved its last users yet. Without that file, the next start reads them from the log.
        let _ = std::fs::remove_file(self.dir.join(crate::saved_users::FILE));
        // This only frees disk space early.
        let _ = SpillFile::clear(&self.dir);
    }
}

/// The path of the server binary: this binary, or `cairn-server` in the directory of `cairn-admin`.
fn server_binary() -> anyhow::Result<PathBuf> {
    let own = std::env::current_exe()?;
    Ok(if own.ends_with("cairn-admin") { own.with_file_name("cairn-server") } else { own })
}

fn free_port() -> anyhow::Result<u16> {
    let is_free = |port: &u16| {
        [*port, port + PEER_PORT_OFFSET].iter().all(|&port| TcpListener::bind(("127.0.0.1", port)).is_ok())
    };
    let drawn = (0..100).filter_map(|_| u16::try_from(10_000 + SystemRandom.next_u64() % 10_000).ok());
    drawn.into_iter().find(is_free).context("no port is free")
}

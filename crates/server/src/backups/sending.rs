//! Restores a backup by way of a running server, so that the new shards need not be the old ones.
//!
//! ```text
//! backup -> a file of Redis for each shard (files.rs) -> a server or cluster that runs already           --into
//!                                                     -> a server that runs for this on a new `dir`      --dir, --shard
//! ```

use std::fs;
use std::net::TcpListener;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail};
use backup::Backup;
use import::{Link, SourceOptions, Target};
use node::Random as _;
use node::config::{PEER_PORT_OFFSET, Settings};
use raft::Clock as _;

use super::files;
use crate::clock::SystemClock;
use crate::connector::{Connector, login};
use crate::platform::SystemRandom;

/// How often a server that starts is asked whether it is ready, and how many times.
const ASK_EVERY: Duration = Duration::from_millis(50);
const ASKS_MAX: u32 = 1200;

/// Sends the backup to a running server or cluster. A key that is there already ends that.
pub(super) fn send_to(backup: &Backup, to_ms: Option<u64>, address: &str, settings: &Settings) -> anyhow::Result<()> {
    let ((user, password), connector) = (login(settings), Connector::start(settings.clone(), None)?);
    let connect = |address: &str| connector.connect(address);
    let target =
        Target { address: address.to_owned(), user, password, replaces: false, slots: None, connect: &connect };
    send(backup, to_ms, &target, &std::env::temp_dir())
}

/// Fills a new data directory: that of a server, or that of a cluster's master with these slots.
pub(super) fn fill(
    backup: &Backup,
    to_ms: Option<u64>,
    dir: &Path,
    slots: Option<RangeInclusive<u16>>,
) -> anyhow::Result<()> {
    let (port, password) = (free_port()?, format!("{:x}{:x}", SystemRandom.next_u64(), SystemRandom.next_u64()));
    let mut command = Command::new(std::env::current_exe()?);
    command.args(["--bind", "127.0.0.1", "--port", &port.to_string(), "--loglevel", "warning", "--dir"]).arg(dir);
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
    command.env_clear().env("CAIRN_REQUIREPASS", &password).env("CAIRN_MASTERAUTH", &password).stdout(Stdio::null());
    let mut server = Temporary(command.spawn().context("starting a server")?);
    let connector = Connector::start(Settings::defaults(), None)?;
    let connect = |address: &str| connector.connect(address);
    let (address, user, password) = (format!("127.0.0.1:{port}"), String::new(), password.into_bytes());
    let target = Target { address, user, password, replaces: false, slots, connect: &connect };
    let first = match &target.slots {
        Some(slots) => format!("CLUSTER ADDSLOTSRANGE {} {}", slots.start(), slots.end()),
        None => "DBSIZE".to_owned(),
    };
    let mut asks = 0;
    while let Err(why) = open(&target).and_then(|mut link| call(&mut link, &first)) {
        asks += 1;
        if asks > ASKS_MAX || server.0.try_wait()?.is_some() {
            bail!("no server starts in {}: {why}", dir.display());
        }
        connector.pause(ASK_EVERY);
    }
    send(backup, to_ms, &target, dir)
}

/// A server that ends with this. All that it has acknowledged is on disk.
struct Temporary(Child);

impl Drop for Temporary {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

/// A folder that is removed with this.
struct Scratch(PathBuf);

impl Drop for Scratch {
    fn drop(&mut self) {
        // It may not have been created.
        let _ = fs::remove_dir_all(&self.0);
    }
}

fn free_port() -> anyhow::Result<u16> {
    let is_free = |port: &u16| {
        [*port, port + PEER_PORT_OFFSET].iter().all(|&port| TcpListener::bind(("127.0.0.1", port)).is_ok())
    };
    let drawn = (0..100).filter_map(|_| u16::try_from(10_000 + SystemRandom.next_u64() % 10_000).ok());
    drawn.into_iter().find(is_free).context("no port is free")
}

fn open(target: &Target<'_>) -> anyhow::Result<Link> {
    Link::open(target.connect, &target.address, &target.user, &target.password).map_err(|why| anyhow!("{why}"))
}

fn call(link: &mut Link, line: &str) -> anyhow::Result<()> {
    link.call(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>()).map(drop).map_err(|why| anyhow!("{why}"))
}

/// Sends keys, functions and users. The files in between are written below `scratch`.
fn send(backup: &Backup, to_ms: Option<u64>, target: &Target<'_>, scratch: &Path) -> anyhow::Result<()> {
    // BEFORE the work: the address or the login may be wrong.
    call(&mut open(target)?, "PING")?;
    let scratch = Scratch(scratch.join(format!("cairn-restore-{:x}", SystemRandom.next_u64())));
    files::write(backup, to_ms, &scratch.0)?;
    for number in 0..backup.manifest.shards.len() {
        let options = SourceOptions {
            now_ms: SystemClock.wall_ms(),
            replaces: false,
            may_be_cut_off: false,
            skips_unsupported: false,
        };
        let found = import::of_path(&scratch.0.join(files::name(number)))?;
        import::send(&found, target, options, &mut |_| ()).map_err(|why| anyhow!(why))?;
    }
    let users = backup.users(to_ms).map(fs::read_to_string).transpose()?.unwrap_or_default();
    let users = users.lines().filter_map(|line| line.strip_prefix("user ")?.split_once(' '));
    // A backup of a server without a password must not open one that has a password.
    let mut users: Vec<_> =
        users.filter(|(name, rules)| *name != "default" || !rules.starts_with("on nopass")).collect();
    // The last one, because it may lose the right to go on.
    let own = if target.user.is_empty() { "default" } else { &target.user };
    users.sort_by_key(|(name, _)| *name == own);
    let mut link = open(target)?;
    for (name, rules) in users {
        call(&mut link, &format!("ACL SETUSER {name} reset {rules}"))
            .with_context(|| format!("restoring the user {name}"))?;
    }
    Ok(())
}

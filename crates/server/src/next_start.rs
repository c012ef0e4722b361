//! Checks whether a running process would start again with its configuration files as they are now.

use std::os::unix::fs::FileTypeExt as _;
use std::path::Path;
use std::{fs, io};

use anyhow::{anyhow, ensure};
use node::config::{Config, Disk, Invocation, Settings, WatchedMaster, load_with};
use rustix::fs::{Access, access};

use crate::net::listen;
use crate::process::{environment, files, restart};
use crate::{initial_members, tls};

/// Returns the settings of the next start. Fails if that start would fail, or would not take the place of this process.
/// The error quotes no secret.
pub(crate) fn check(config: &Config) -> io::Result<Settings> {
    read(config).and_then(|next| validate(config, next)).map_err(|why| io::Error::other(format!("{why:#}")))
}

fn validate(config: &Config, next: Option<Settings>) -> anyhow::Result<Settings> {
    let mut next = match next {
        Some(next) => compare(config, &next).map(|()| next)?,
        // Without a file, nothing can save a CONFIG SET.
        None if config.file().is_none() => {
            Settings { tls: config.initial().tls.clone(), ..Settings::clone(&config.current()) }
        }
        None => Settings::clone(&config.current()),
    };
    tls::check_trust(&config.current(), &next)?;
    check_outputs(&next)?;
    files::make_absolute(&mut next)?;
    Ok(next)
}

/// The settings of the next start; `None` if they cannot be known.
pub(crate) fn read(config: &Config) -> anyhow::Result<Option<Settings>> {
    Ok(match invocation(config)? {
        Some(Invocation::Run(loaded)) => Some(loaded.settings),
        Some(Invocation::Sentinel(call)) => Some(call.loaded.settings),
        _ => None,
    })
}

/// Settings with the users and the `requirepass` of the next start; `None` if the files cannot be read.
pub(crate) fn read_users(config: &Config) -> Option<Settings> {
    if !can_read_again(config) {
        return config.with_reread_users();
    }
    match load_with(&environment::arguments(), &environment::read().ok()?, &Disk) {
        Ok(Invocation::Run(loaded)) => Some(loaded.settings),
        _ => None,
    }
}

/// The masters that a Sentinel would not watch after its next start, or with another login.
pub(crate) fn lost_masters<'a>(config: &Config, watched: &'a [WatchedMaster]) -> Vec<&'a WatchedMaster> {
    let next = match invocation(config) {
        Ok(Some(Invocation::Sentinel(call))) => {
            validate(config, Some(call.loaded.settings)).and(Ok(call.sentinel.masters)).unwrap_or_default()
        }
        Ok(_) if validate(config, None).is_ok() => return Vec::new(),
        _ => Vec::new(),
    };
    let is_kept = |now: &WatchedMaster| {
        next.iter().any(|next| next.name == now.name && next.user == now.user && next.password == now.password)
    };
    watched.iter().filter(|master| !is_kept(master)).collect()
}

/// Whether the process has a configuration file. A pipe can be read only once.
fn can_read_again(config: &Config) -> bool {
    let is_pipe = |file: &Path| fs::metadata(file).is_ok_and(|file| file.file_type().is_fifo());
    !config.file().is_none_or(is_pipe) && !environment::arguments().iter().any(|word| word == b"-")
}

fn invocation(config: &Config) -> anyhow::Result<Option<Invocation>> {
    // A new binary may know further directives.
    if !can_read_again(config) || restart::is_replaced() {
        return Ok(None);
    }
    load_with(&environment::arguments(), &environment::read()?, &Disk).map(Some).map_err(|why| anyhow!(why.location()))
}

/// Tries only what has changed, so that the usual call is cheap.
fn compare(config: &Config, next: &Settings) -> anyhow::Result<()> {
    let now = &*config.current();
    let dir = |settings: &Settings| fs::canonicalize(&settings.dir).ok();
    ensure!(dir(next) == dir(now), "it names another dir, {}", next.dir);
    ensure!(next.cluster_enabled == now.cluster_enabled, "cluster-enabled has changed");
    ensure!(
        next.election_timeout_ms == now.election_timeout_ms,
        "election-timeout-ms has changed, which needs a restart of all nodes at once"
    );
    ensure!(
        keeps_secret(config, next),
        "its secret for peers has changed, and cluster-secret-old lacks the present one"
    );
    for (path, _) in &next.modules {
        let path = String::from_utf8_lossy(path);
        ensure!(Path::new(&*path).is_file(), "the module {path} is missing");
    }
    if next.bind != now.bind {
        listen::open(&next.bind, "bind", 0, 1)?;
        ensure!(
            initial_members::is_bound(next) || !initial_members::is_bound(now),
            "its bind lacks the address that other machines use"
        );
    }
    for (directive, port) in ports(next).into_iter().filter(|(_, port)| ports(now).iter().all(|(_, own)| own != port)) {
        listen::on(next, directive, port)?;
    }
    let has_moved = next.client_port() != now.client_port() || next.initial_members != now.initial_members;
    if has_moved && !next.initial_members.is_empty() {
        initial_members::local_index(next)?;
    }
    if next.tls != now.tls {
        tls::check_files(next)?;
        tls::check_dates(next)?;
    }
    Ok(())
}

/// Checks that the process may create or open the files that it writes outside `dir`.
fn check_outputs(settings: &Settings) -> anyhow::Result<()> {
    let may_write = |path: &Path| access(path, Access::WRITE_OK).is_ok();
    let outputs = [
        ("logfile", &*settings.logfile, "write"),
        ("audit-log-file", settings.audit.path().unwrap_or_default(), "write"),
        ("unixsocket", &*settings.unixsocket, "create"),
    ];
    for (directive, name, verb) in outputs.into_iter().filter(|(_, name, _)| !name.is_empty()) {
        let path = Path::new(name);
        let directory = path.with_file_name(".");
        ensure!(directory.is_dir(), "the directory of its {directive} is missing");
        // A start replaces the socket.
        let changed = if path.exists() && directive != "unixsocket" { path } else { &directory };
        ensure!(!path.is_dir() && may_write(changed), "it cannot {verb} its {directive}, {name}");
    }
    Ok(())
}

/// Whether the peers would accept the next process. A secret that only CONFIG SET has changed has a problem of its own.
fn keeps_secret(config: &Config, next: &Settings) -> bool {
    let now = config.current();
    let is_shared = now.has_peers() || !now.cluster_secret.is_empty() || !now.masterauth.is_empty();
    let accepts = |one: &Settings, secret: &[u8]| {
        one.peer_secret() == secret || !secret.is_empty() && one.cluster_secret_old == secret
    };
    !is_shared
        || accepts(next, now.peer_secret())
        || accepts(&now, next.peer_secret())
        || !config.unsaved_secrets().is_empty()
}

const fn ports(settings: &Settings) -> [(&'static str, u16); 6] {
    [
        ("port", settings.port),
        ("tls-port", settings.tls_port),
        ("admin-port", settings.admin_port),
        ("http-port", settings.http_port),
        ("proxy-port", settings.proxy_port),
        ("sentinel-port", settings.sentinel_port),
    ]
}

//! The voter processes of a Sentinel. A node is one process, so each master gets its own voter process, which exits
//! with the Sentinel.
//!
//! Each voter process keeps asking the master's shard to make it a voter. If the shard needs a vote-only member, it
//! admits one such process, and another when the first is lost (`control`'s single_shard/voter_set.rs). A process
//! gets the peer address of each new master as a line on its standard input.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::Write as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use adapters::sentinel::{CHANGED_SECRET, FORMER_DATA};
use node::config::{Config, PEER_PORT_OFFSET, Settings, WatchedMaster, is_for_voters, params};
use rustix::process::{Pid, Signal, kill_process};
use sentinel::Invitation;

/// How many calls of `Voters::maintain` to wait before an exited process is restarted.
const AGAIN_AFTER: u32 = 4;
/// How long the processes may take to exit.
pub(super) const ENDS_WITHIN: Duration = Duration::from_secs(9);
const POLL_EVERY: Duration = Duration::from_millis(20);

/// The voter processes of a Sentinel, by the name of their master.
pub(crate) struct Voters {
    home: PathBuf,
    config: Config,
    running: BTreeMap<String, Voter>,
}

#[derive(Default)]
struct Voter {
    child: Option<Child>,
    /// The `auth-pass` with which the process was started.
    password: String,
    /// The peer address of the master, as the process knows it.
    peer: Option<String>,
    /// How many calls of `Voters::maintain` are left until the process is restarted.
    pause: u32,
}

impl Voters {
    /// Creates the supervisor without any voter process. `home` is this Sentinel's directory.
    pub(crate) fn new(home: &Path, config: &Config) -> Self {
        Self { home: home.to_owned(), config: config.clone(), running: BTreeMap::new() }
    }

    /// Starts the missing voter processes. A new one needs the master's invitation (its reply to SHARDJOIN). One that
    /// already has a data directory here needs none, because its shard may be waiting for its vote.
    pub(crate) fn maintain(&mut self, invitations: &[(String, Invitation, WatchedMaster)], watched: &[WatchedMaster]) {
        for master in watched {
            let invitation =
                invitations.iter().find(|(name, ..)| *name == master.name).map(|(_, invitation, _)| invitation);
            let has_voted = self.home.join(&master.name).join("node").exists();
            let voter = self.running.entry(master.name.clone()).or_default();
            if let Some(child) = &mut voter.child {
                match child.try_wait() {
                    Ok(None) => {
                        invitation.iter().for_each(|invitation| voter.maybe_pass_on(invitation));
                        continue;
                    }
                    ended => {
                        let status =
                            ended.map_or_else(|why| why.to_string(), |status| status.unwrap_or_default().to_string());
                        tracing::info!(
                            "the process that votes for {} has ended, and is started again: {status}",
                            master.name
                        );
                        (voter.child, voter.pause) = (None, AGAIN_AFTER);
                    }
                }
            }
            if voter.pause > 0 {
                voter.pause -= 1;
            } else if invitation.is_some() || has_voted {
                match start(&self.home, &self.config.current(), master, invitation) {
                    Ok(child) => {
                        let peer = invitation.map(|invitation| invitation.peer.clone());
                        *voter = Voter { child: Some(child), password: master.password.clone(), peer, pause: 0 };
                    }
                    Err(why) => {
                        tracing::error!("no process votes for {}: {why}", master.name);
                        voter.pause = AGAIN_AFTER * 4;
                    }
                }
            }
        }
        // Stop the processes of masters that are no longer watched.
        let gone = self.running.extract_if(.., |name, _| watched.iter().all(|master| master.name != *name));
        gone.for_each(|(_, mut voter)| voter.end());
    }

    /// What the Sentinel has to report to its masters.
    pub(crate) fn faults(&self, watched: &[WatchedMaster]) -> Vec<(String, &'static str)> {
        let of_secrets = self.with_changed_secret(watched).into_iter().map(|name| (name, CHANGED_SECRET));
        of_secrets.chain(self.with_former_data().into_iter().map(|name| (name, FORMER_DATA))).collect()
    }

    /// The masters whose processes have set a directory aside, as `NAME.SECONDS`.
    fn with_former_data(&self) -> BTreeSet<String> {
        let master_of = |entry: fs::DirEntry| {
            let folder = entry.file_name().into_string().ok().filter(|folder| !self.running.contains_key(folder))?;
            let (name, seconds) = folder.rsplit_once('.')?;
            seconds.parse::<u64>().is_ok().then(|| name.to_owned())
        };
        fs::read_dir(&self.home).into_iter().flatten().flatten().filter_map(master_of).collect()
    }

    /// The masters whose processes use an earlier `auth-pass` as their secret for peers.
    fn with_changed_secret(&self, watched: &[WatchedMaster]) -> BTreeSet<String> {
        let has_changed = |master: &&WatchedMaster| {
            let voter = self.running.get(&master.name);
            voter.is_some_and(|voter| voter.child.is_some() && voter.password != master.password)
        };
        let is_secret = self.config.current().cluster_secret.is_empty();
        watched.iter().filter(|_| is_secret).filter(has_changed).map(|master| master.name.clone()).collect()
    }

    /// Stops all processes, and waits until they have exited.
    pub(crate) async fn stop(&mut self) {
        self.running.values_mut().for_each(Voter::end);
        let all_ended = async {
            let runs =
                |voter: &mut Voter| voter.child.as_mut().is_some_and(|child| matches!(child.try_wait(), Ok(None)));
            while self.running.values_mut().any(runs) {
                tokio::time::sleep(POLL_EVERY).await;
            }
        };
        if tokio::time::timeout(ENDS_WITHIN, all_ended).await.is_err() {
            tracing::warn!("a process that votes takes long to stop: it ends with this one");
        }
    }
}

impl Voter {
    /// Tells the process the address of a new master. If its pipe is full, the next call tries again.
    fn maybe_pass_on(&mut self, Invitation { peer, .. }: &Invitation) {
        if self.peer.as_ref() != Some(peer)
            && let Some(input) = self.child.as_mut().and_then(|child| child.stdin.as_mut())
            && rustix::io::ioctl_fionbio(&*input, true).is_ok()
            && input.write_all(format!("{peer}\n").as_bytes()).is_ok()
        {
            self.peer = Some(peer.clone());
        }
    }

    fn end(&mut self) {
        let id = self.child.as_ref().and_then(|child| Pid::from_raw(i32::try_from(child.id()).ok()?));
        if let (Some(id), Some(Ok(None))) = (id, self.child.as_mut().map(Child::try_wait)) {
            // The process may just have exited. It is not reaped yet, so its id cannot have been reused.
            let _ = kill_process(id, Signal::TERM);
        }
    }
}

fn start(
    home: &Path,
    settings: &Settings,
    master: &WatchedMaster,
    invitation: Option<&Invitation>,
) -> Result<Child, String> {
    let directory = home.join(&master.name);
    fs::create_dir_all(&directory).map_err(|why| format!("{}: {why}", directory.display()))?;
    let port = port_of(home, &master.name, settings.client_port())?;
    let program = std::env::current_exe().map_err(|why| why.to_string())?;
    let mut command = Command::new(program);
    command.arg0("cairn-voter").arg("--vote-in").arg(invitation.map_or("-", |invitation| &invitation.peer));
    command.args(["--for", &std::process::id().to_string(), "--port", "0", "--io-threads", "1"]);
    command.args(["--cluster-port", &port.to_string(), "--dir"]).arg(&directory);
    let bind =
        settings.bind.iter().map(|address| format!("{}{}", if address.optional { "-" } else { "" }, address.host));
    command.args(["--bind", &bind.collect::<Vec<_>>().join(" ")]);
    if let Some(invitation) = invitation {
        command.args(["--cluster-announce-ip", &invitation.host]);
    }
    for param in params().filter(|param| is_for_voters(param.name) && param.text(settings) != param.default_text()) {
        // Pass the directives as environment variables, because other users of the machine can read command-line flags.
        command.env(format!("CAIRN_{}", param.name.to_ascii_uppercase().replace('-', "_")), param.text(settings));
    }
    if !master.password.is_empty() {
        command.env("CAIRN_MASTERAUTH", &master.password);
    }
    command.stdin(Stdio::piped()).spawn().map_err(|why| why.to_string())
}

/// Chooses the peer port of a master's voter process: the first free port `>=` the Sentinel's port + 10000. The port is
/// stored, so it never changes.
fn port_of(home: &Path, name: &str, own: u16) -> Result<u16, String> {
    let read = |path: &Path| fs::read_to_string(path).ok()?.trim().parse::<u16>().ok();
    let path = home.join(format!("{name}.port"));
    if let Some(port) = read(&path) {
        return Ok(port);
    }
    let others = fs::read_dir(home).map_err(|why| why.to_string())?.filter_map(|entry| Some(entry.ok()?.path()));
    let taken: Vec<u16> = others
        .filter(|path| path.extension().is_some_and(|end| end == "port"))
        .filter_map(|path| read(&path))
        .collect();
    let first = own.checked_add(PEER_PORT_OFFSET).ok_or("port + 10000 exceeds 65535")?;
    let port = (first..=u16::MAX).find(|port| !taken.contains(port)).ok_or("no port is free")?;
    fs::write(&path, format!("{port}\n")).map_err(|why| format!("{}: {why}", path.display()))?;
    Ok(port)
}

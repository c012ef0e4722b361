//! Watches the masters of a process with `--sentinel`: one task polls each server, and one task per master receives the
//! hello messages of other Sentinels.
//!
//! - `follow_server` sends ROLE every 100 ms, and INFO every second or when the role has changed. If its server is the
//!   master, the task also publishes this Sentinel's hello there, and asks for an invitation to vote.
//! - `subscribe_to_hellos` subscribes to `__sentinel__:hello` on the master.
//!
//! Both tasks record what they learn in `Observations`.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::net::{IpAddr, Ipv4Addr};
use std::pin::Pin;
use std::rc::Rc;
use std::time::Duration;

use adapters::sentinel::{OTHER_DATA, SECOND_MASTER, STRAY, SentinelRequest, SentinelState, UNREACHED};
use config::{Member, Sentinel, WatchedMaster};
use keyspace::matches_glob;
use platform::{Connect, tasks};
use raft::Clock;
use resp::Value;

use crate::failover;
use crate::info_fields::Address;
use crate::link::Link;
use crate::observations::{HostNames, Observations, SecondMaster, is_host_name};
use crate::server::{RequestOutcome, Watcher};
use crate::session::HELLO;
use crate::strays;

const ROLE_EVERY: Duration = Duration::from_millis(100);
const INFO_EVERY_MS: u64 = 1_000;
const HELLO_EVERY_MS: u64 = 2_000;
const INVITATION_EVERY_MS: u64 = 2_000;
/// How often a Sentinel names its connection to a server of Cairn, which thus learns that its clients need Sentinels.
const NAME_EVERY_MS: u64 = 600_000;
/// How often a Sentinel tests whether it could log in again on a server of Cairn.
const LOGIN_EVERY: Duration = Duration::from_secs(20);
/// The pause before a broken connection is opened again.
const AGAIN_AFTER: Duration = Duration::from_millis(100);
/// The pause between two checks for new servers.
const POLL_EVERY: Duration = Duration::from_millis(100);
/// The pause between two checks whether a failover is possible. The log warns if two checks in a row fail.
const CHECK_EVERY: Duration = Duration::from_secs(10);
/// How long a DNS lookup may take.
const RESOLVED_WITHIN: Duration = Duration::from_secs(1);

/// Looks up the IP address of a host name.
pub type Resolve = fn(String) -> Pin<Box<dyn Future<Output = Option<IpAddr>>>>;

/// A master's reply to SHARDJOIN, which lets this Sentinel ask to become a voter of the master's shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Invitation {
    /// The peer address of the master.
    pub peer: String,
    /// This process's host, as the master sees it.
    pub host: String,
}

/// Polls the watched servers, and executes the requests of clients. Runs on one thread.
pub struct Watch<C: Clock> {
    clock: C,
    /// The port for clients of this Sentinel.
    port: u16,
    observations: RefCell<Observations>,
    /// The `sentinel` lines, without the masters.
    lines: RefCell<Sentinel>,
    /// The servers that already have a polling task, each with the name of its master.
    followed: RefCell<BTreeSet<(String, Address)>>,
    /// The masters that already have a task that receives the hello messages of other Sentinels.
    subscribed: RefCell<BTreeSet<String>>,
    invitations: RefCell<BTreeMap<String, Invitation>>,
    /// See [`Self::set_voter_faults`].
    voter_faults: RefCell<Vec<(String, &'static str)>>,
    /// For each master, another Sentinel that has left it but still answers clients.
    strays: RefCell<BTreeMap<String, Member>>,
    resolve: Resolve,
    stop: Box<dyn Fn()>,
    connect: Connect,
    /// Reaches a Sentinel that has no `tls-port`.
    connect_plain: Connect,
}

impl<C: Clock> Watch<C> {
    /// Creates the watch over the masters in `lines`. `port` is this Sentinel's client port. `stop` ends the process.
    pub fn new(
        mut lines: Sentinel,
        port: u16,
        clock: C,
        connect: Connect,
        connect_plain: Connect,
        resolve: Resolve,
        stop: Box<dyn Fn()>,
    ) -> Rc<Self> {
        let masters = std::mem::take(&mut lines.masters);
        let mut observations = Observations::new(lines.id.clone(), masters, clock.monotonic_ns() / 1_000_000);
        observations.host_names = host_names(&lines);
        Rc::new(Self {
            clock,
            port,
            observations: RefCell::new(observations),
            lines: RefCell::new(lines),
            followed: RefCell::default(),
            subscribed: RefCell::default(),
            invitations: RefCell::default(),
            voter_faults: RefCell::default(),
            strays: RefCell::default(),
            resolve,
            stop,
            connect,
            connect_plain,
        })
    }

    /// The time by the monotonic clock.
    fn now_ms(&self) -> u64 {
        self.clock.monotonic_ns() / 1_000_000
    }

    /// The address at which other Sentinels reach this one. An empty host stands for the host that the master sees.
    fn announced(&self) -> Member {
        let lines = self.lines.borrow();
        let setting =
            |name: &str| lines.settings.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str());
        let host = setting("announce-ip").unwrap_or_default().trim_matches('"').to_owned();
        let port = setting("announce-port").and_then(|port| port.parse().ok()).filter(|port| *port != 0);
        Member { host, port: port.unwrap_or(self.port) }
    }

    /// Runs forever, and starts the tasks for each newly discovered server and master.
    pub async fn run(self: Rc<Self>) {
        drop(tasks::spawn(Rc::clone(&self).warn_of_obstacles()));
        drop(tasks::spawn(Rc::clone(&self).find_strays()));
        loop {
            let servers = self.observations.borrow().servers();
            for (name, at) in servers {
                if self.followed.borrow_mut().insert((name.clone(), at.clone())) {
                    drop(tasks::spawn(Rc::clone(&self).follow_server(name.clone(), at)));
                }
                if self.subscribed.borrow_mut().insert(name.clone()) {
                    drop(tasks::spawn(Rc::clone(&self).subscribe_to_hellos(name)));
                }
            }
            tokio::time::sleep(POLL_EVERY).await;
        }
    }

    /// Periodically checks each master with replicas as SENTINEL CKQUORUM does. Logs a warning if a failover stays
    /// impossible.
    async fn warn_of_obstacles(self: Rc<Self>) {
        let (mut before, mut logged) = (BTreeSet::new(), BTreeSet::new());
        loop {
            tokio::time::sleep(CHECK_EVERY).await;
            let masters = self.observations.borrow().watched(self.now_ms()).masters;
            let replicated = masters.iter().filter(|master| !master.replicas.is_empty());
            let found: BTreeSet<(String, String)> =
                replicated.filter_map(|master| Some((master.name.clone(), master.failover_obstacle()?))).collect();
            let lasting: BTreeSet<_> = found.intersection(&before).cloned().collect();
            for (name, why) in lasting.difference(&logged) {
                tracing::warn!("no failover of {name} is possible: {why}");
            }
            (before, logged) = (found, lasting);
        }
    }

    async fn find_strays(self: Rc<Self>) {
        loop {
            tokio::time::sleep(Duration::from_millis(HELLO_EVERY_MS)).await;
            let masters = self.observations.borrow().watched(self.now_ms()).masters;
            self.strays.replace(strays::find(self.connect, self.connect_plain, &masters).await);
        }
    }

    /// The masters whose shards may need the vote of a Sentinel, each with its reply to SHARDJOIN and its
    /// configuration.
    pub fn invitations(&self) -> Vec<(String, Invitation, WatchedMaster)> {
        let (invitations, observations) = (self.invitations.borrow(), self.observations.borrow());
        let configured = |(name, invitation): (&String, &Invitation)| {
            Some((name.clone(), invitation.clone(), observations.configured(name)?))
        };
        invitations.iter().filter_map(configured).collect()
    }

    /// Records the faults of the voter processes: the name of a master, and the first word of the report to it.
    pub fn set_voter_faults(&self, faults: Vec<(String, &'static str)>) {
        *self.voter_faults.borrow_mut() = faults;
    }

    /// Builds the current `sentinel` lines for the configuration file.
    pub fn lines(&self) -> Sentinel {
        let observations = self.observations.borrow();
        let masters = observations.names().iter().filter_map(|name| observations.configured(name)).collect();
        Sentinel { masters, ..self.lines.borrow().clone() }
    }

    fn is_watched(&self, name: &str, at: &Address) -> bool {
        self.observations.borrow().is_watched(name, at)
    }

    async fn open(&self, name: &str, at: &Address) -> Result<Link, String> {
        let configured = self.observations.borrow().configured(name).ok_or("it is not watched any more")?;
        Link::open(self.connect, member(at).to_string(), &configured).await
    }

    /// Looks up the IP address of a server, if clients get that address instead of the host name.
    async fn resolve(&self, name: &str, at: &Address) {
        let is_wanted = self.observations.borrow().host_names == HostNames::Resolved && is_host_name(&at.0);
        if is_wanted && let Ok(Some(ip)) = tokio::time::timeout(RESOLVED_WITHIN, (self.resolve)(at.0.clone())).await {
            self.observations.borrow_mut().resolved(name, at, ip);
        }
    }

    async fn follow_server(self: Rc<Self>, name: String, at: Address) {
        let mut logged_error = String::new();
        while self.is_watched(&name, &at) {
            let followed = tokio::select! {
                biased;
                followed = self.follow_once(&name, &at, &mut logged_error) => followed,
                never = self.try_logins(&name, &at) => match never {},
            };
            if let Err(why) = followed {
                self.observations.borrow_mut().record_broken_link(&name, &at, self.now_ms());
                if why != logged_error {
                    tracing::warn!("{} of {name}: {why}", member(&at));
                    logged_error = why;
                }
            }
            tokio::time::sleep(AGAIN_AFTER).await;
        }
        self.followed.borrow_mut().remove(&(name, at));
    }

    /// Opens a second connection from time to time. The first one outlives a change of the password, which would
    /// otherwise show only when the server restarts.
    async fn try_logins(&self, name: &str, at: &Address) -> Infallible {
        self.observations.borrow_mut().record_login(name, at, false);
        loop {
            tokio::time::sleep(LOGIN_EVERY).await;
            if !self.observations.borrow().is_cairn(name) {
                continue;
            }
            let log_in = async || self.open(name, at).await?.call(&[b"ROLE"]).await;
            // One failure may come from a busy machine.
            let trial = match log_in().await {
                Err(_) => log_in().await,
                reply => reply,
            };
            self.observations.borrow_mut().record_login(name, at, trial.is_err());
            if let Err(why) = trial {
                tracing::warn!("{} of {name}: the open connection works, but a new one fails: {why}", member(at));
            }
        }
    }

    /// Polls a server over one connection. Returns when the connection breaks, the server is no longer watched, or the
    /// settings for host names change.
    async fn follow_once(&self, name: &str, at: &Address, logged_error: &mut String) -> Result<(), String> {
        let host_names = self.observations.borrow().host_names;
        self.resolve(name, at).await;
        let mut link = self.open(name, at).await?;
        let (mut last_info_ms, mut hello_ms, mut invited_ms, mut was_master) = (0, 0, 0, None);
        let mut named_ms = None;
        while self.is_watched(name, at) && self.observations.borrow().host_names == host_names {
            let role = link.call(&[b"ROLE"]).await?;
            logged_error.clear();
            let role = role.as_array().and_then(|role| role.first()?.as_bytes()).unwrap_or_default() == b"master";
            let now_ms = self.now_ms();
            let is_due = |last_ms: u64, every_ms| now_ms.saturating_sub(last_ms) >= every_ms;
            if was_master != Some(role) || is_due(last_info_ms, INFO_EVERY_MS) {
                (last_info_ms, was_master) = (now_ms, Some(role));
                let info = link.call(&[b"INFO"]).await?;
                let info = String::from_utf8_lossy(info.as_bytes().unwrap_or_default()).into_owned();
                self.observations.borrow_mut().receive(name, at, role, Some(&info), self.now_ms());
            } else {
                self.observations.borrow_mut().receive(name, at, role, None, now_ms);
            }
            let (is_master, second_master) = {
                let observations = self.observations.borrow();
                (observations.master(name) == Some(at), observations.second_master(name, at, now_ms))
            };
            let is_doubted = self.observations.borrow().is_doubted(name, at);
            if (is_master || is_doubted) && is_due(hello_ms, HELLO_EVERY_MS) {
                hello_ms = now_ms;
                let mut messages = if is_master { self.reports(name) } else { Vec::new() };
                messages.extend(is_master.then(|| self.hello(name, link.local_ip())));
                messages.extend(is_doubted.then(|| format!("{OTHER_DATA},,{}", self.lines.borrow().id)));
                for message in messages {
                    link.call(&[b"PUBLISH", HELLO.as_bytes(), message.as_bytes()]).await?;
                }
            }
            if named_ms.is_none_or(|named_ms| is_due(named_ms, NAME_EVERY_MS))
                && self.observations.borrow().is_cairn(name)
            {
                named_ms = Some(now_ms);
                let own = format!("sentinel-{:.8}-cmd", self.lines.borrow().id);
                // The Sentinel works without that permission, and the next command notices a broken connection.
                drop(link.call(&[b"CLIENT", b"SETNAME", own.as_bytes()]).await);
            }
            if is_due(invited_ms, INVITATION_EVERY_MS) && self.observations.borrow().may_need_votes(name, at) {
                invited_ms = now_ms;
                self.ask_for_invitation(name, &mut link).await;
            }
            if let Some(state) = second_master {
                self.resolve_second_master(name, at, state, &mut link).await?;
            }
            // Read during the pause, to notice at once that the server has died.
            if let Ok(unasked) = tokio::time::timeout(ROLE_EVERY, link.next()).await {
                return unasked.and_then(|_| Err("it has sent a reply to no command".to_owned()));
            }
        }
        Ok(())
    }

    /// Handles a server that claims to be the master but has a different data set. If it is empty, it becomes a
    /// replica. If it has keys, it keeps them, but its clients are disconnected so that they ask a Sentinel again.
    async fn resolve_second_master(
        &self,
        name: &str,
        at: &Address,
        state: SecondMaster,
        link: &mut Link,
    ) -> Result<(), String> {
        let master = self.observations.borrow().master(name).cloned().unwrap_or_default();
        let (second, first) = (member(at), member(&master));
        if state == SecondMaster::Empty {
            tracing::warn!("{second} of {name} has lost its data: it becomes a replica of {first}");
            return failover::demote(link, &master).await;
        }
        // Do this only once for each run id: CLIENT KILL also closes the connections of other Sentinels and of
        // operators.
        if !self.observations.borrow_mut().record_disconnection(name, at) {
            return Ok(());
        }
        tracing::warn!(
            "{second} is a SECOND MASTER of {name}, with keys that {first} does not have: its clients are disconnected. \
             Save what is needed of these keys, then send it REPLICAOF {} {}",
            master.0,
            master.1
        );
        if let Err(why) = failover::disconnect_clients(link).await {
            tracing::warn!("the clients of {second} were not disconnected: {why}");
        }
        Ok(())
    }

    /// Builds this Sentinel's hello message for a master. // redis: sentinel.c sentinelSendHello
    fn hello(&self, name: &str, local_ip: Option<IpAddr>) -> String {
        let (observations, invitations) = (self.observations.borrow(), self.invitations.borrow());
        let (host, port) = observations.master(name).cloned().unwrap_or_default();
        let watched = observations.watched(self.now_ms());
        let epoch = watched.master(name.as_bytes()).map_or(0, |master| master.epoch);
        let announced = self.announced();
        let local = local_ip.unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST)).to_string();
        let own = match announced.host.as_str() {
            "" => invitations.get(name).map_or(&local, |invitation| &invitation.host),
            host => host,
        };
        format!("{own},{},{},{},{name},{host},{port},{epoch}", announced.port, watched.id, watched.epoch)
    }

    /// Builds the messages that report faults to a master of Cairn.
    fn reports(&self, name: &str) -> Vec<String> {
        let (id, observations) = (&self.lines.borrow().id, self.observations.borrow());
        let unreached = observations.unreached_replica(name, self.now_ms());
        let second_master = observations.second_master_with_keys(name, self.now_ms());
        let reports = [
            second_master.map(|server| format!("{SECOND_MASTER},{},{id}", member(server))),
            unreached.map(|replica| format!("{UNREACHED},{},{id}", member(replica))),
            self.strays.borrow().get(name).map(|stray| format!("{STRAY},{stray},{id}")),
        ];
        let faults = self.voter_faults.borrow();
        let of_voter = faults.iter().filter(|(master, _)| master == name).map(|(_, kind)| format!("{kind},,{id}"));
        reports.into_iter().flatten().chain(of_voter).filter(|_| observations.is_cairn(name)).collect()
    }

    async fn ask_for_invitation(&self, name: &str, link: &mut Link) {
        let text = |value: &Value| value.as_bytes().map(|bytes| String::from_utf8_lossy(bytes).into_owned());
        // Ignore a refusal: `CKQUORUM` reports the missing vote.
        let Ok(answer) = link.call(&[b"SHARDJOIN"]).await else { return };
        if let Some([peer, host]) = answer.as_array()
            && let (Some(peer), Some(host)) = (text(peer), text(host))
        {
            self.invitations.borrow_mut().insert(name.to_owned(), Invitation { peer, host });
        }
    }

    /// Receives the hello messages of a master's other Sentinels, from whichever server is the master.
    async fn subscribe_to_hellos(self: Rc<Self>, name: String) {
        loop {
            let Some(at) = self.observations.borrow().master(&name).cloned() else { break };
            // Ignore the error: this loop retries, and `follow_server` logs what is wrong with the server.
            let _ = self.subscribe_once(&name, &at).await;
            tokio::time::sleep(AGAIN_AFTER).await;
        }
        self.subscribed.borrow_mut().remove(&name);
    }

    async fn subscribe_once(&self, name: &str, at: &Address) -> Result<(), String> {
        let mut link = self.open(name, at).await?;
        link.send(&[b"SUBSCRIBE", HELLO.as_bytes()]).await?;
        while self.observations.borrow().master(name) == Some(at) {
            let Ok(message) = tokio::time::timeout(Duration::from_millis(HELLO_EVERY_MS), link.next()).await else {
                continue;
            };
            if let Some([_, _, Value::Bulk(hello)]) = message?.as_array() {
                self.observations.borrow_mut().hello(&String::from_utf8_lossy(hello), self.now_ms());
            }
        }
        Ok(())
    }

    async fn fail_over(&self, name: &str) -> Result<RequestOutcome, String> {
        let (master, is_cairn, successor) = {
            let observations = self.observations.borrow();
            (
                observations.master(name).cloned().unwrap_or_default(),
                observations.is_cairn(name),
                observations.successor(name, self.now_ms()),
            )
        };
        // Promote the replica directly only if the master runs Cairn. A Redis replica would become a second master.
        if is_cairn {
            let successor = successor.ok_or("NOGOODSLAVE No suitable replica to promote")?;
            let mut link = self.open(name, &successor).await.map_err(|why| format!("ERR the replica: {why}"))?;
            match failover::promote(&mut link).await {
                Ok(()) => return Ok(RequestOutcome::Ok),
                Err(why) if failover::Refusal::of(&why) == failover::Refusal::Denied => (),
                Err(why) => return Err(format!("ERR the replica: {}", why.trim_start_matches("ERR "))),
            }
        }
        let mut link = self.open(name, &master).await.map_err(|why| format!("ERR the master: {why}"))?;
        failover::hand_over(&mut link).await.map(|()| RequestOutcome::Ok)
    }

    fn set(&self, name: &str, pairs: &[(String, String)]) -> Result<RequestOutcome, String> {
        let mut configured = self.observations.borrow().configured(name).ok_or("ERR No such master with that name")?;
        for (option, value) in pairs {
            let bad = |_| format!("ERR Unknown option or number of arguments for SENTINEL SET '{option}'");
            configured.set(&option.to_ascii_lowercase(), value).map_err(bad)?;
        }
        self.observations.borrow_mut().change(name, |known| *known = configured);
        Ok(RequestOutcome::Ok)
    }
}

fn member((host, port): &Address) -> Member {
    Member { host: host.clone(), port: *port }
}

/// Derives the host name mode from `announce-hostnames` and `resolve-hostnames`.
fn host_names(lines: &Sentinel) -> HostNames {
    let is_on = |name: &str| {
        lines
            .settings
            .iter()
            .rfind(|(known, _)| known == name)
            .is_some_and(|(_, value)| value.eq_ignore_ascii_case("yes"))
    };
    match (is_on("announce-hostnames"), is_on("resolve-hostnames")) {
        (true, _) => HostNames::Announced,
        (false, true) => HostNames::Resolved,
        (false, false) => HostNames::Unchanged,
    }
}

/// The global settings that SENTINEL CONFIG supports.
const SETTINGS: [&str; 7] = [
    "announce-ip",
    "announce-port",
    "announce-hostnames",
    "resolve-hostnames",
    "sentinel-user",
    "sentinel-pass",
    "deny-scripts-reconfig",
];

impl<C: Clock> Watcher for Rc<Watch<C>> {
    /// A Sentinel process shares its users with no other process.
    fn is_stopped_by_acl_strict(&self) -> bool {
        false
    }

    fn watched(&self) -> SentinelState {
        self.observations.borrow().watched(self.now_ms())
    }

    async fn execute(&self, request: SentinelRequest) -> Result<RequestOutcome, String> {
        match request {
            SentinelRequest::Failover(name) => return self.fail_over(&name).await,
            SentinelRequest::Monitor { name, host, port, quorum } => {
                let is_fit = name.bytes().all(|c| c.is_ascii_alphanumeric() || b".-_".contains(&c));
                if !is_fit || name.is_empty() {
                    return Err("ERR Invalid master name".to_owned());
                }
                let takes_names = self.observations.borrow().host_names != HostNames::Unchanged;
                let resolving = tokio::time::timeout(RESOLVED_WITHIN, (self.resolve)(host.clone()));
                if host.parse::<IpAddr>().is_err() && !(takes_names && matches!(resolving.await, Ok(Some(_)))) {
                    return Err("ERR Invalid IP address or hostname specified".to_owned());
                }
                let master = WatchedMaster::new(name, Member { host, port }, quorum);
                self.observations.borrow_mut().watch(master, self.now_ms());
            }
            SentinelRequest::Remove(name) => self.observations.borrow_mut().forget(&name, self.now_ms()),
            SentinelRequest::Reset(pattern) => {
                let names = self.observations.borrow().names();
                let matching = names.iter().filter(|name| matches_glob(&pattern, name.as_bytes(), false));
                return Ok(RequestOutcome::Count(
                    matching.map(|name| self.observations.borrow_mut().reset(name, self.now_ms())).count(),
                ));
            }
            SentinelRequest::Set(name, pairs) => return self.set(&name, &pairs),
            SentinelRequest::ShowSettings(names) => {
                let lines = self.lines.borrow();
                let value = |name: &str| {
                    let set = lines.settings.iter().find(|(known, _)| known == name).map(|(_, value)| value.clone());
                    set.unwrap_or_else(|| if name.ends_with("hostnames") { "no".to_owned() } else { String::new() })
                };
                let is_asked =
                    |name: &&&str| names.iter().any(|pattern| matches_glob(pattern.as_bytes(), name.as_bytes(), true));
                let shown = SETTINGS.iter().filter(is_asked).map(|name| ((*name).to_owned(), value(name)));
                return Ok(RequestOutcome::Settings(shown.collect()));
            }
            SentinelRequest::ChangeSettings(pairs) => {
                if let Some((name, _)) = pairs.iter().find(|(name, _)| !SETTINGS.contains(&name.as_str())) {
                    return Err(format!("ERR Invalid argument '{name}' to SENTINEL CONFIG SET"));
                }
                let mut lines = self.lines.borrow_mut();
                for (name, value) in pairs {
                    lines.settings.retain(|(known, _)| *known != name);
                    lines.settings.push((name, value));
                }
                self.observations.borrow_mut().host_names = host_names(&lines);
            }
            // Nothing to do: the file is written whenever something has changed.
            SentinelRequest::Flush => {}
        }
        Ok(RequestOutcome::Ok)
    }

    fn receive(&self, hello: &str) {
        self.observations.borrow_mut().hello(hello, self.now_ms());
    }

    fn stop(&self) -> Result<(), &'static str> {
        (self.stop)();
        Ok(())
    }
}

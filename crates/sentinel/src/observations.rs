//! What the watched servers have reported, and which of them is the master. This module has no clock and does no I/O.
//!
//! The master is the server that reports itself as the master. A Cairn server does so only while a majority of its
//! shard's voters follows it. If several servers claim the role, the master is the one with the previous master's data
//! set (`master_replid`) and the newest term. A server that has lost its data also reports itself as a master, but has
//! another `master_replid`. It may start at the master's address at any moment, so clients get no address from the moment
//! that the connection to the master breaks. After `cairn-admin recover` the id shows which data set it continues.
//!
//! A server may be known at several addresses, such as a host name and an IP address. Its `run_id` reveals that, and
//! clients get only one of the addresses.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use adapters::sentinel::{Instance, Master, MasterSettings, PeerSentinel, Replica, SentinelState, Votes};
use config::{Member, WatchedMaster};

use crate::info_fields::{Address, InfoFields, group_of};

/// After this time without an answer, a server no longer counts as a master.
const SILENT_MS: u64 = 400;
/// After this time without an answer, a server counts as unreachable. It is then not promoted, and any other address of
/// the same server is preferred.
const UNREACHABLE_MS: u64 = 2_000;
/// After this time without an answer from a replica, the Sentinel reports that to the master.
const REPORTED_SILENT_MS: u64 = 5_000;
/// After this time without a hello message, another Sentinel is shown as down.
const PEER_SENTINEL_DOWN_MS: u64 = 5_000;
/// How long the Sentinel waits before it demotes an empty [`SecondMaster`] to a replica.
const EMPTY_MASTER_GRACE_MS: u64 = 10_000;
/// A replica that still follows this long after the Sentinel has lost the master shows that the master runs.
const LINK_NOTICED_MS: u64 = 3_000;
/// A master that has been a replica for this long may have a successor that this Sentinel cannot reach.
const DEPOSED_MS: u64 = 2_000;
/// A master reports a voter as silent within this time.
const SILENCE_NOTICED_MS: u64 = 10_000;
/// For this long after SENTINEL REMOVE, SENTINEL MONITOR finds the replicas of the master. Later, `cairn-admin status`
/// has noticed that the Sentinel is silent.
const REMEMBERED_MS: u64 = 30_000;
/// The maximum number of servers, and of other Sentinels, that are tracked per master.
const SERVERS_MAX: usize = 64;

/// Which address clients get for a server that is known by a host name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum HostNames {
    /// The address as it was configured or reported.
    #[default]
    Unchanged,
    /// The resolved IP address: `resolve-hostnames yes` without `announce-hostnames yes`.
    Resolved,
    /// The host name, even if the server is also known by an IP address: `announce-hostnames yes`.
    Announced,
}

/// A watched server that claims to be a master, but has a different data set than the real master. It has lost its data
/// directory, or was promoted manually.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SecondMaster {
    /// The server has no keys, so it can become a replica without a loss.
    Empty,
    /// The server has keys, which only an operator may discard.
    HasKeys,
}

#[derive(Clone, Debug, Default)]
struct Server {
    fields: InfoFields,
    info: String,
    /// When the server last answered anything, and when it last answered INFO; 0: never.
    heard_ms: u64,
    last_info_ms: u64,
    role_since_ms: u64,
    known_since_ms: u64,
    /// The connection has broken since the last answer.
    is_gone: bool,
    /// SENTINEL RESET has removed this voter from all replies, until it returns with the shard's data.
    is_hidden: bool,
    /// The open connection works, but a new one fails, as after a change of the password.
    refuses_login: bool,
    /// The IP address to which the server's host name was last resolved.
    ip: Option<IpAddr>,
    /// The run id for which the server's clients were last disconnected because it was a second master.
    disconnected_run_id: Option<String>,
}

impl Server {
    fn silent_ms(&self, now_ms: u64) -> u64 {
        now_ms.saturating_sub(self.heard_ms.max(self.known_since_ms))
    }

    fn answers(&self, now_ms: u64) -> bool {
        !self.is_gone && self.last_info_ms > 0 && self.silent_ms(now_ms) < UNREACHABLE_MS
    }

    fn is_candidate(&self, now_ms: u64) -> bool {
        self.answers(now_ms) && !self.fields.is_master && self.fields.priority() > 0
    }

    /// Whether this is a Cairn master that may just have started without its directory.
    fn is_alone(&self) -> bool {
        self.fields.is_master && self.has_no_peers()
    }

    /// Whether this is a Cairn server that has neither joined a shard nor got replicas.
    fn has_no_peers(&self) -> bool {
        let fields = &self.fields;
        fields.is_cairn
            && fields.voter_count + fields.learner_count <= 1
            && fields.replicas.is_empty()
            && !fields.has_left_shard
    }

    /// Whether this Cairn server has answered as a replica for longer than a planned failover takes.
    fn is_deposed(&self) -> bool {
        self.fields.is_cairn && !self.fields.is_master && self.heard_ms.saturating_sub(self.role_since_ms) >= DEPOSED_MS
    }

    fn has_keys(&self) -> bool {
        self.info.lines().any(|line| line.starts_with("db") && line.contains(":keys="))
    }

    fn is_master(&self, now_ms: u64) -> bool {
        self.fields.is_master && !self.is_gone && self.heard_ms > 0 && self.silent_ms(now_ms) < SILENT_MS
    }
}

struct KnownSentinel {
    at: Address,
    heard_ms: u64,
}

/// The state of one watched master, with its servers and its other Sentinels.
struct ObservedMaster {
    configured: WatchedMaster,
    master: Address,
    data_id: String,
    epoch: u64,
    servers: BTreeMap<Address, Server>,
    others: BTreeMap<String, KnownSentinel>,
    /// The address at which the master was first watched.
    monitored: Address,
}

/// The state of all watched masters, as their servers and the other Sentinels have reported it.
pub(crate) struct Observations {
    id: String,
    masters: BTreeMap<String, ObservedMaster>,
    /// The masters that were healthy at a recent SENTINEL REMOVE, with their running replicas and the time.
    removed: Vec<(WatchedMaster, u64)>,
    pub(crate) host_names: HostNames,
}

impl Observations {
    pub(crate) fn new(id: String, masters: Vec<WatchedMaster>, now_ms: u64) -> Self {
        let mut observations =
            Self { id, masters: BTreeMap::new(), removed: Vec::new(), host_names: HostNames::default() };
        masters.into_iter().for_each(|master| observations.watch(master, now_ms));
        observations
    }

    /// Begins to watch a master. After a recent SENTINEL REMOVE its known replicas are watched too, because the master
    /// may die before its first INFO.
    pub(crate) fn watch(&mut self, mut configured: WatchedMaster, now_ms: u64) {
        self.removed.retain(|(_, at_ms)| now_ms.saturating_sub(*at_ms) < REMEMBERED_MS);
        let is_same =
            |(known, _): &mut (WatchedMaster, u64)| known.name == configured.name && known.at == configured.at;
        let known: Vec<_> = self.removed.extract_if(.., is_same).flat_map(|(known, _)| known.replicas).collect();
        configured.replicas.extend(known);
        let address = |member: &Member| (member.host.clone(), member.port);
        let master = address(&configured.at);
        let known = std::iter::once(master.clone()).chain(configured.replicas.iter().map(address));
        let servers = known.map(|at| (at, Server { known_since_ms: now_ms, ..Server::default() })).collect();
        let name = configured.name.clone();
        let (others, monitored) = (BTreeMap::new(), master.clone());
        self.masters.insert(
            name,
            ObservedMaster { configured, master, data_id: String::new(), epoch: 0, servers, others, monitored },
        );
    }

    /// Whether this server is to be watched.
    pub(crate) fn is_watched(&self, name: &str, at: &Address) -> bool {
        self.masters.get(name).is_some_and(|of| of.servers.contains_key(at))
    }

    pub(crate) fn forget(&mut self, name: &str, now_ms: u64) {
        self.reset(name, now_ms);
        let is_healthy = self.masters.get(name).is_some_and(|of| {
            of.servers
                .get(&of.master)
                .is_some_and(|master| master.answers(now_ms) && master.fields.data_id == of.data_id)
        });
        self.removed.retain(|(known, at_ms)| known.name != name && now_ms.saturating_sub(*at_ms) < REMEMBERED_MS);
        self.removed.extend(self.configured(name).filter(|_| is_healthy).map(|known| (known, now_ms)));
        self.masters.remove(name);
    }

    /// Forgets a master's replicas and other Sentinels. Those of a Cairn shard may win an election before they are found
    /// again. So running replicas stay, and stopped voters are only hidden.
    pub(crate) fn reset(&mut self, name: &str, now_ms: u64) {
        let Some(of) = self.masters.get_mut(name) else { return };
        of.others.clear();
        of.servers.retain(|at, server| {
            let is_of_shard = server.fields.is_cairn && server.fields.data_id == of.data_id;
            let is_running = !server.is_gone && server.silent_ms(now_ms) < UNREACHABLE_MS;
            server.is_hidden = *at != of.master && !(is_of_shard && is_running);
            !server.is_hidden || is_of_shard && server.fields.votes
        });
    }

    pub(crate) fn names(&self) -> Vec<String> {
        self.masters.keys().cloned().collect()
    }

    /// Returns a master's configuration, updated with the current addresses of the master and its replicas.
    pub(crate) fn configured(&self, name: &str) -> Option<WatchedMaster> {
        let of = self.masters.get(name)?;
        let member = |(host, port): &Address| Member { host: host.clone(), port: *port };
        let replicas = of.servers.iter().filter(|(at, server)| **at != of.master && !server.is_hidden);
        let replicas = replicas.map(|(at, _)| member(at)).collect();
        Some(WatchedMaster { at: member(&of.master), replicas, ..of.configured.clone() })
    }

    pub(crate) fn change(&mut self, name: &str, change: impl FnOnce(&mut WatchedMaster)) {
        if let Some(of) = self.masters.get_mut(name) {
            change(&mut of.configured);
        }
    }

    /// All servers that are to be watched, each with the name of its master.
    pub(crate) fn servers(&self) -> Vec<(String, Address)> {
        let of = |(name, of): (&String, &ObservedMaster)| {
            of.servers.keys().map(|at| (name.clone(), at.clone())).collect::<Vec<_>>()
        };
        self.masters.iter().flat_map(of).collect()
    }

    pub(crate) fn master(&self, name: &str) -> Option<&Address> {
        self.masters.get(name).map(|of| &of.master)
    }

    /// Whether this server is the master, runs Cairn and has replicas. Its shard may then need the votes of Sentinels.
    pub(crate) fn may_need_votes(&self, name: &str, at: &Address) -> bool {
        let Some(of) = self.masters.get(name).filter(|of| of.master == *at) else { return false };
        let takes_votes = |fields: &InfoFields| fields.is_cairn && !fields.has_initial_members;
        of.servers.get(at).is_some_and(|server| takes_votes(&server.fields) && !server.fields.replicas.is_empty())
    }

    /// Whether the master is a server of Cairn.
    pub(crate) fn is_cairn(&self, name: &str) -> bool {
        self.masters.get(name).and_then(|of| of.servers.get(&of.master)).is_some_and(|server| server.fields.is_cairn)
    }

    /// Chooses the replica that SENTINEL FAILOVER promotes. It prefers a lower priority number, then a voter, then a
    /// higher replication offset.
    pub(crate) fn successor(&self, name: &str, now_ms: u64) -> Option<Address> {
        let replicas = self.masters.get(name)?.candidates(now_ms).filter(|(_, server)| server.fields.follows);
        let best = replicas
            .min_by_key(|(_, Server { fields, .. })| (fields.priority(), !fields.votes, Reverse(fields.offset)));
        best.map(|(at, _)| at.clone())
    }

    /// A replica that the master lists, but that has not answered this Sentinel for some seconds, or refuses a new login.
    pub(crate) fn unreached_replica(&self, name: &str, now_ms: u64) -> Option<&Address> {
        let of = self.masters.get(name)?;
        let is_unreached = |server: &Server| server.refuses_login || server.silent_ms(now_ms) >= REPORTED_SILENT_MS;
        let is_silent = |at: &&Address| of.servers.get(at).is_some_and(is_unreached);
        of.servers.get(&of.master).filter(|master| master.fields.is_cairn)?.fields.replicas.iter().find(is_silent)
    }

    /// Records whether a new connection to a server has failed.
    pub(crate) fn record_login(&mut self, name: &str, at: &Address, has_failed: bool) {
        if let Some(server) = self.masters.get_mut(name).and_then(|of| of.servers.get_mut(at)) {
            server.refuses_login = has_failed;
        }
    }

    /// Records the IP address of a server that is known by a host name.
    pub(crate) fn resolved(&mut self, name: &str, at: &Address, ip: IpAddr) {
        if let Some(server) = self.masters.get_mut(name).and_then(|of| of.servers.get_mut(at)) {
            server.ip = Some(ip);
        }
    }

    /// Records a server's reply to ROLE, and its reply to INFO if `info` is set.
    pub(crate) fn receive(&mut self, name: &str, at: &Address, is_master: bool, info: Option<&str>, now_ms: u64) {
        let Some(of) = self.masters.get_mut(name) else { return };
        let Some(server) = of.servers.get_mut(at) else { return };
        (server.heard_ms, server.is_gone) = (now_ms, false);
        let parsed = info.map(InfoFields::parse);
        let is_master = is_master || parsed.as_ref().unwrap_or(&server.fields).is_superseded_master;
        if server.fields.is_master != is_master || server.role_since_ms == 0 {
            (server.fields.is_master, server.role_since_ms) = (is_master, now_ms);
        }
        let mut found = Vec::new();
        if let Some((info, parsed)) = info.zip(parsed) {
            server.fields = parsed;
            server.is_hidden &= server.fields.data_id != of.data_id;
            (server.last_info_ms, server.info) = (now_ms, info.to_owned());
            found.clone_from(&server.fields.replicas);
            found.extend(Some(server.fields.master.clone()).filter(|(host, port)| !host.is_empty() && *port > 0));
        }
        // Discover further servers from this server's INFO only if it has the master's data set (`master_replid`).
        let is_of_data = of.data_id.is_empty() || of.servers[at].fields.data_id == of.data_id;
        for other in found.into_iter().filter(|_| is_of_data) {
            if of.servers.len() < SERVERS_MAX {
                of.servers.entry(other).or_insert_with(|| Server { known_since_ms: now_ms, ..Server::default() });
            }
        }
        if info.is_some() && is_master && *at == of.master {
            of.forget_removed_voters(now_ms);
        }
        of.choose_master(self.host_names, now_ms);
    }

    /// Records that the connection to a server has broken.
    pub(crate) fn record_broken_link(&mut self, name: &str, at: &Address, now_ms: u64) {
        let Some(of) = self.masters.get_mut(name) else { return };
        of.servers.get_mut(at).into_iter().for_each(|server| server.is_gone = true);
        of.choose_master(self.host_names, now_ms);
    }

    /// Detects whether this server claims to be a master with a different data set than the current master. The result
    /// says whether it has keys.
    pub(crate) fn second_master(&self, name: &str, at: &Address, now_ms: u64) -> Option<SecondMaster> {
        let of = self.masters.get(name).filter(|of| of.master != *at)?;
        of.servers.get(&of.master).filter(|master| master.is_master(now_ms) && master.fields.is_cairn)?;
        let is_other = |server: &&Server| {
            server.fields.is_cairn && server.fields.data_id != of.data_id && server.is_master(now_ms)
        };
        let server = of.servers.get(at).filter(is_other)?;
        if server.has_keys() {
            return Some(SecondMaster::HasKeys);
        }
        (now_ms.saturating_sub(server.role_since_ms) >= EMPTY_MASTER_GRACE_MS).then_some(SecondMaster::Empty)
    }

    /// The address of a [`SecondMaster`] that has keys.
    pub(crate) fn second_master_with_keys(&self, name: &str, now_ms: u64) -> Option<&Address> {
        let mut servers = self.masters.get(name)?.servers.keys();
        servers.find(|at| self.second_master(name, at, now_ms) == Some(SecondMaster::HasKeys))
    }

    /// Whether this is a lone Cairn master to which clients are not sent, because another server may have the data.
    pub(crate) fn is_doubted(&self, name: &str, at: &Address) -> bool {
        let Some(of) = self.masters.get(name) else { return false };
        let is_other = |server: &Server| match of.master == *at || of.data_id.is_empty() {
            true => of.is_unconfirmed(),
            false => server.fields.data_id != of.data_id,
        };
        of.servers.get(at).is_some_and(|server| server.is_alone() && is_other(server))
    }

    /// Records that the clients of a server are being disconnected. Returns false if that was already done for this run
    /// id.
    pub(crate) fn record_disconnection(&mut self, name: &str, at: &Address) -> bool {
        let server = self.masters.get_mut(name).and_then(|of| of.servers.get_mut(at));
        server.is_some_and(|server| {
            server.disconnected_run_id.replace(server.fields.run_id.clone()).as_ref() != Some(&server.fields.run_id)
        })
    }

    /// Processes the hello message of another Sentinel. // redis: sentinel.c sentinelProcessHelloMessage
    pub(crate) fn hello(&mut self, message: &str, now_ms: u64) {
        let fields: Vec<&str> = message.split(',').collect();
        let [ip, port, id, _, name, ..] = fields[..] else { return };
        let (Ok(port), true) = (port.parse(), id != self.id && id.len() == 40) else { return };
        let Some(of) = self.masters.get_mut(name) else { return };
        if of.others.len() < SERVERS_MAX || of.others.contains_key(id) {
            of.others.insert(id.to_owned(), KnownSentinel { at: (ip.to_owned(), port), heard_ms: now_ms });
        }
    }

    /// A snapshot of the state, for the Sentinel adapter.
    pub(crate) fn watched(&self, now_ms: u64) -> SentinelState {
        let masters: Vec<Master> =
            self.masters.iter().map(|(name, of)| of.master(name, self.host_names, now_ms)).collect();
        let epoch = masters.iter().map(|master| master.epoch).max().unwrap_or_default();
        SentinelState { id: self.id.clone(), epoch, masters }
    }
}

impl ObservedMaster {
    /// Chooses the address that clients get for the server at `at`, which may be known at several addresses.
    fn main_address<'a>(&'a self, at: &'a Address, host_names: HostNames, now_ms: u64) -> &'a Address {
        let run_id = self.servers.get(at).map_or("", |server| server.fields.run_id.as_str());
        let same = self.servers.iter().filter(|(_, server)| !run_id.is_empty() && server.fields.run_id == run_id);
        let best = same.max_by_key(|(at, server)| {
            let is_announced = host_names == HostNames::Announced && is_host_name(&at.0);
            (server.silent_ms(now_ms) < UNREACHABLE_MS, **at == self.master, is_announced, **at == self.monitored)
        });
        best.map_or(at, |(at, _)| at)
    }

    /// The replicas that have the master's data, answer, and may be promoted.
    fn candidates(&self, now_ms: u64) -> impl Iterator<Item = (&Address, &Server)> {
        self.servers.iter().filter(move |(at, server)| {
            **at != self.master && server.fields.data_id == self.data_id && server.is_candidate(now_ms)
        })
    }

    /// Stops watching the hidden servers once the master misses no voter.
    fn forget_removed_voters(&mut self, now_ms: u64) {
        let Some(master) = self.servers.get(&self.master).filter(|master| master.fields.silent_voter_count == 0) else {
            return;
        };
        let listed = master.fields.replicas.clone();
        let is_removed = |server: &Server| {
            server.silent_ms(now_ms) >= SILENCE_NOTICED_MS
                || !server.is_gone && !server.fields.is_loading && server.fields.data_id != self.data_id
        };
        self.servers.retain(|at, server| !server.is_hidden || listed.contains(at) || !is_removed(server));
    }

    /// Whether clients would not find their data on a server: it is empty, or an unrelated master or its replica.
    fn is_foreign(&self, server: &Server) -> bool {
        let has_data = |known: &Server| known.fields.data_id == self.data_id;
        let fields = &server.fields;
        self.servers.get(&self.master).is_some_and(|master| master.fields.is_cairn && has_data(master))
            && fields.is_cairn
            && !fields.is_loading
            && !has_data(server)
            && !(fields.follows && self.servers.get(&fields.master).is_some_and(has_data))
    }

    fn votes(&self, now_ms: u64) -> Option<Votes> {
        let fields = &self.servers.get(&self.master).filter(|server| server.fields.is_cairn)?.fields;
        // A candidate gets only the votes that it reaches.
        let candidates = || {
            self.candidates(now_ms)
                .map(|(_, server)| &server.fields)
                .filter(|fields| fields.votes && !fields.would_hand_over)
        };
        let unreached_count = candidates().map(|fields| fields.unreached_follower_count).min();
        let remaining =
            fields.voter_count.saturating_sub(1 + fields.silent_voter_count.max(unreached_count.unwrap_or(0)));
        // A server may be known at several addresses.
        let answering = self.servers.values().filter(|server| server.answers(now_ms) && server.fields.follows);
        let replica_count = answering.map(|server| &server.fields.run_id).collect::<BTreeSet<_>>().len();
        let lacks_replicas = candidates().any(|fields| fields.min_replicas > replica_count.saturating_sub(1));
        Some(Votes { total: fields.voter_count, remaining, has_candidate: unreached_count.is_some(), lacks_replicas })
    }

    /// Whether the server at the master's address may lack the data, while another server has it.
    fn is_unconfirmed(&self) -> bool {
        let Some(master) = self.servers.get(&self.master) else { return false };
        if self.data_id.is_empty() && self.servers.len() > 1 {
            // After a start, any of the servers may turn out to have the data.
            let is_untried = |server: &Server| server.last_info_ms == 0 && !server.is_gone;
            let is_of_shard = |server: &Server| {
                server.fields.is_cairn && !server.is_alone() && server.fields.data_id != master.fields.data_id
            };
            // A master that kept its directory would still list the known replicas as members. One that has lost it may
            // wait for the server of an old `replicaof` line, or have taken writes since.
            let is_new = master.has_no_peers() && (master.fields.has_first_members || !master.has_keys());
            let may_have_data = |server: &Server| is_new && server.last_info_ms == 0;
            let casts_doubt = |server: &Server| is_untried(server) || is_of_shard(server) || may_have_data(server);
            return master.is_gone || self.servers.values().any(casts_doubt);
        }
        if !master.fields.is_cairn {
            return false;
        }
        // A server that has never answered, or waits for the other voters, has not shown its data set yet.
        let may_have_data = |server: &&Server| {
            server.fields.data_id == self.data_id || server.last_info_ms == 0 || server.fields.is_loading
        };
        let others = self.servers.values().filter(|server| server.fields.run_id != master.fields.run_id);
        let mut others = others.filter(may_have_data).peekable();
        if others.peek().is_none() {
            return false;
        }
        let testifies = |other: &Server| {
            let is_recent = other.last_info_ms > master.heard_ms + LINK_NOTICED_MS;
            is_recent && !other.is_gone && other.fields.follows
        };
        master.fields.data_id != self.data_id || master.is_gone && !others.any(testifies)
    }

    /// Decides which server is the master.
    fn choose_master(&mut self, host_names: HostNames, now_ms: u64) {
        // If every server has lost the known data set, choose as after a start.
        let has_other_data = |server: &Server| {
            let is_current = !server.is_gone && server.last_info_ms > 0 && server.silent_ms(now_ms) < SILENT_MS;
            is_current && server.fields.is_cairn && !server.fields.is_loading && server.fields.data_id != self.data_id
        };
        let has_peer = |server: &Server| match server.fields.is_master {
            true => server.fields.voter_count + server.fields.learner_count > 1,
            false => server.fields.follows,
        };
        if self.servers.get(&self.master).is_some_and(has_peer) && self.servers.values().all(has_other_data) {
            self.data_id.clear();
        }
        let known = &self.data_id;
        let recoveries = |server: &Server| server.fields.group()?.recoveries_since(group_of(known)?);
        let has_data =
            |server: &Server| known.is_empty() || server.fields.data_id == *known || recoveries(server).is_some();
        let is_it = |server: &Server| server.is_master(now_ms) && has_data(server);
        let newest = self.servers.iter().filter(|(_, server)| is_it(server));
        // The current master stays if no other master has a newer term.
        let newest = newest.max_by_key(|(at, server)| {
            (recoveries(server), !server.is_alone(), server.fields.term, **at == self.master)
        });
        // A Redis server gets a new `master_replid` in a failover. So accept any Redis master once the current master
        // is gone.
        let foreign = || {
            let is_gone = self.servers.get(&self.master).is_none_or(|server| !server.is_master(now_ms));
            let is_fit = |server: &Server| !server.fields.is_cairn && server.is_master(now_ms);
            self.servers.iter().find(|(_, server)| is_gone && is_fit(server))
        };
        let Some((at, server)) = newest.or_else(foreign) else { return };
        // Wait for the server's first INFO: until then its `master_replid` is unknown.
        if server.last_info_ms == 0 {
            return;
        }
        // A lone server's data set is not final while one of the known replicas may have another.
        let may_differ = |other: &Server| {
            other.last_info_ms == 0 || other.fields.data_id != server.fields.data_id && !other.is_alone()
        };
        if known.is_empty() && server.is_alone() && self.servers.values().any(may_differ) {
            return;
        }
        let at = self.main_address(at, host_names, now_ms);
        let (at, data_id, term) = (at.clone(), server.fields.data_id.clone(), server.fields.term);
        if at != self.master {
            self.epoch += 1;
        }
        (self.master, self.data_id, self.epoch) = (at, data_id, self.epoch.max(term));
    }

    fn master(&self, name: &str, host_names: HostNames, now_ms: u64) -> Master {
        let rules = MasterSettings {
            quorum: self.configured.quorum,
            down_after_ms: self.configured.down_after_ms,
            failover_timeout_ms: self.configured.failover_timeout_ms,
            parallel_syncs: self.configured.parallel_syncs,
        };
        let instance = |at: &Address, server: &Server| Instance {
            host: server
                .ip
                .filter(|_| host_names == HostNames::Resolved)
                .map_or_else(|| at.0.clone(), |ip| ip.to_string()),
            port: at.1,
            run_id: server.fields.run_id.clone(),
            silent_ms: server.silent_ms(now_ms),
            is_down: server.silent_ms(now_ms) >= rules.down_after_ms || self.is_foreign(server),
            is_disconnected: *at != self.master && !server.answers(now_ms),
            last_info_ms: now_ms.saturating_sub(server.last_info_ms),
            in_role_ms: now_ms.saturating_sub(server.role_since_ms.max(server.known_since_ms)),
            info: server.info.clone(),
        };
        let replica = |(at, server): (&Address, &Server)| Replica {
            at: instance(at, server),
            follows: server.fields.follows && server.silent_ms(now_ms) < rules.down_after_ms,
            master: server.fields.master.clone(),
            offset: server.fields.offset,
            priority: server.fields.priority(),
            is_announced: !server.fields.is_unlisted,
        };
        let is_replica = |(at, server): &(&Address, &Server)| {
            **at != self.master && !server.is_hidden && self.main_address(at, host_names, now_ms) == *at
        };
        let peer_sentinel = |(id, other): (&String, &KnownSentinel)| {
            let silent_ms = now_ms.saturating_sub(other.heard_ms);
            let (host, port) = other.at.clone();
            let is_down = silent_ms >= PEER_SENTINEL_DOWN_MS;
            let run_id = id.clone();
            PeerSentinel {
                at: Instance { host, port, run_id, silent_ms, last_info_ms: silent_ms, is_down, ..Instance::default() },
            }
        };
        let at = self.servers.get(&self.master).map(|server| instance(&self.master, server)).unwrap_or_default();
        Master {
            name: name.to_owned(),
            is_lost: at.is_down,
            at,
            is_changing: false,
            is_withheld: self.is_unconfirmed() || self.servers.get(&self.master).is_some_and(Server::is_deposed),
            epoch: self.epoch,
            replicas: self.servers.iter().filter(is_replica).map(replica).collect(),
            sentinels: self.others.iter().map(peer_sentinel).collect(),
            votes: self.votes(now_ms),
            rules,
        }
    }
}

/// Whether a host is given by name, and not as an IP address.
pub(crate) fn is_host_name(host: &str) -> bool {
    hostport::without_brackets(host).parse::<IpAddr>().is_err()
}

#[cfg(test)]
mod tests;

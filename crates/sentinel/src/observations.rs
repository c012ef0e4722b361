//! Records what the watched servers and the other Sentinels have reported. `master.rs` decides from that which server is
//! the master. These modules have no clock and do no I/O.

mod master;
mod server;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::IpAddr;

use adapters::sentinel::{Master, SentinelState};
use config::{Member, WatchedMaster};

use self::master::{KnownSentinel, ObservedMaster};
use self::server::{Server, UNREACHABLE_MS};
use crate::info_fields::{Address, InfoFields};

/// After this time without an answer from a replica, the Sentinel reports that to the master.
const REPORTED_SILENT_MS: u64 = 5_000;
/// How long the Sentinel waits before it demotes an empty [`SecondMaster`] to a replica.
const EMPTY_MASTER_GRACE_MS: u64 = 10_000;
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

/// Whether a host is given by name, and not as an IP address.
pub(crate) fn is_host_name(host: &str) -> bool {
    hostport::without_brackets(host).parse::<IpAddr>().is_err()
}

#[cfg(test)]
mod tests;

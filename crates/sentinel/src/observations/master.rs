//! Decides which of the watched servers is the master, and what clients are told.
//!
//! The master is the server that reports itself as the master. A Cairn server does so only while a majority of its
//! shard's voters follows it. If several servers claim the role, the master is the one with the previous master's data
//! set (`master_replid`) and the newest term. A server that has lost its data also reports itself as a master, but has
//! another `master_replid`. It may start at the master's address at any moment, so clients get no address from the moment
//! that the connection to the master breaks. After `cairn-admin recover` the id shows which data set it continues.
//!
//! A server may be known at several addresses, such as a host name and an IP address. Its `run_id` reveals that, and
//! clients get only one of the addresses.

use std::collections::{BTreeMap, BTreeSet};

use adapters::sentinel::{Instance, Master, MasterSettings, PeerSentinel, Replica, Votes};
use config::WatchedMaster;

use super::server::{SILENT_MS, Server, UNREACHABLE_MS};
use super::{HostNames, is_host_name};
use crate::info_fields::{Address, group_of};

/// After this time without a hello message, another Sentinel is shown as down.
pub(super) const PEER_SENTINEL_DOWN_MS: u64 = 5_000;
/// A replica that still follows this long after the Sentinel has lost the master shows that the master runs.
const LINK_NOTICED_MS: u64 = 3_000;
/// A master reports a voter as silent within this time.
const SILENCE_NOTICED_MS: u64 = 10_000;

pub(super) struct KnownSentinel {
    pub(super) at: Address,
    pub(super) heard_ms: u64,
}

/// The state of one watched master, with its servers and its other Sentinels.
pub(super) struct ObservedMaster {
    pub(super) configured: WatchedMaster,
    pub(super) master: Address,
    pub(super) data_id: String,
    pub(super) epoch: u64,
    pub(super) servers: BTreeMap<Address, Server>,
    pub(super) others: BTreeMap<String, KnownSentinel>,
    /// The address at which the master was first watched.
    pub(super) monitored: Address,
}

impl ObservedMaster {
    /// Chooses the address that clients get for the server at `at`, which may be known at several addresses.
    pub(super) fn main_address<'a>(&'a self, at: &'a Address, host_names: HostNames, now_ms: u64) -> &'a Address {
        let run_id = self.servers.get(at).map_or("", |server| server.fields.run_id.as_str());
        let same = self.servers.iter().filter(|(_, server)| !run_id.is_empty() && server.fields.run_id == run_id);
        let best = same.max_by_key(|(at, server)| {
            let is_announced = host_names == HostNames::Announced && is_host_name(&at.0);
            (server.silent_ms(now_ms) < UNREACHABLE_MS, **at == self.master, is_announced, **at == self.monitored)
        });
        best.map_or(at, |(at, _)| at)
    }

    /// The replicas that have the master's data, answer, and may be promoted.
    pub(super) fn candidates(&self, now_ms: u64) -> impl Iterator<Item = (&Address, &Server)> {
        self.servers.iter().filter(move |(at, server)| {
            **at != self.master && server.fields.data_id == self.data_id && server.is_candidate(now_ms)
        })
    }

    /// Stops watching the hidden servers once the master misses no voter.
    pub(super) fn forget_removed_voters(&mut self, now_ms: u64) {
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
    pub(super) fn is_unconfirmed(&self) -> bool {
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
    pub(super) fn choose_master(&mut self, host_names: HostNames, now_ms: u64) {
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

    pub(super) fn master(&self, name: &str, host_names: HostNames, now_ms: u64) -> Master {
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

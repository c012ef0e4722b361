//! This node's side of the Sentinel adapter: builds the state of its masters, and fails a master over on request.
//!
//! In a cluster every shard with slots is a master, named by the id that CLUSTER SHARDS shows. A server without a cluster is
//! one master, with the name of `sentinel-master-name`.

use adapters::sentinel::{Instance, Master, MasterSettings, PeerSentinel, Replica, SentinelState, Votes};
use raft::{Clock as _, GroupId};
use resp::ErrorLine;
use topology::{Mark, View, ViewNode};

use crate::not_done::error_line;
use crate::replication::roles::leads_own_data;
use crate::service::Service;

/// The channel on a master to which each of its Sentinels subscribes.
pub(crate) const SENTINEL_HELLO: &[u8] = b"__sentinel__:hello";

/// The quorum that clients are shown. Raft decides failovers, not Sentinels, so 1 is enough.
const QUORUM: usize = 1;
/// After this time without contact to a master or a majority, the other voters may have elected another master.
const OUT_OF_TOUCH_MS: u64 = 3_000;

impl Service {
    /// Builds the list of masters and their replicas as this node sees them, for Sentinel clients.
    pub(crate) fn watched(&self) -> SentinelState {
        let routing_snapshot = self.routing_table.routing_snapshot();
        let mut masters = match &routing_snapshot.adapter {
            Some(adapter) => self.masters_of(adapter.view()),
            None if self.control.cluster().is_some() => Vec::new(),
            None => vec![self.only_master()],
        };
        masters.sort_by(|one, other| one.name.cmp(&other.name));
        let epoch = masters.iter().map(|master| master.epoch).max().unwrap_or_default();
        SentinelState { id: self.control.id().to_string(), epoch, masters }
    }

    /// Promotes a replica of the master with this name.
    pub(crate) async fn replace_master(&self, name: &str) -> Result<(), ErrorLine> {
        let group = match self.control.cluster() {
            Some(_) => u128::from_str_radix(name, 16).map(GroupId).ok(),
            None => self.control.home().group().map(raft::Group::id),
        };
        control::replace_leader(&self.control, group.ok_or("ERR No such master with that name")?)
            .await
            .map_err(error_line)
    }

    /// Corrects Redis Sentinels that have the wrong master. Every two seconds each Sentinel publishes a hello message
    /// that names its master. If a message names a follower of this leader, returns a hello message that names this
    /// leader with a higher epoch. Sentinels accept the higher epoch.
    pub(crate) fn correct_sentinel(&self, channel: &[u8], message: &[u8]) -> Option<String> {
        if channel != SENTINEL_HELLO || self.control.cluster().is_some() {
            return None;
        }
        self.replication.sentinel_hellos.record(message, self.clock.monotonic_ns());
        if !leads_own_data(self) {
            return None;
        }
        // Sentinels treat the sender of a hello message as another Sentinel and contact it. So this node sends one only
        // if it has a `sentinel-port`.
        let own_port = Some(self.config.current().sentinel_port).filter(|port| *port != 0)?;
        let words: Vec<&str> = std::str::from_utf8(message).ok()?.split(',').collect();
        let [_, _, _, epoch, name, host, port, master_epoch] = words[..] else { return None };
        let Master { at, replicas, .. } = self.only_master();
        replicas.iter().find(|replica| replica.at.host == host && port.parse() == Ok(replica.at.port))?;
        let epoch = epoch.parse::<u64>().ok()?.max(master_epoch.parse().ok()?).checked_add(1)?;
        // Use one Sentinel id for the whole shard: each further id would raise the majority that the Sentinels need.
        let id = self.control.home().group()?.id().0;
        Some(format!("{0},{own_port},{id:040x},{epoch},{name},{0},{1},{epoch}", at.host, at.port))
    }

    fn rules(&self) -> MasterSettings {
        MasterSettings {
            quorum: QUORUM,
            down_after_ms: self.config.current().node_timeout_ms(),
            ..MasterSettings::default()
        }
    }

    fn votes(&self, group: GroupId, leader: Option<raft::NodeId>) -> Votes {
        let control::Votes { total, remaining, has_candidate, lacks_replicas } =
            control::count_votes(&self.control, group, leader);
        Votes { total, remaining, has_candidate, lacks_replicas }
    }

    fn peer_sentinels(&self) -> Vec<PeerSentinel> {
        let peer_sentinel = |(node, at): (raft::NodeId, config::Member)| PeerSentinel {
            at: Instance {
                host: at.host,
                port: at.port,
                run_id: node.to_string(),
                silent_ms: self.control.unanswered_ms(node),
                is_disconnected: !control::has_answered(&self.control, node),
                ..Instance::default()
            },
        };
        control::sentinel_ports(&self.control).into_iter().map(peer_sentinel).collect()
    }

    fn masters_of(&self, view: &View) -> Vec<Master> {
        let (sentinels, rules) = (self.peer_sentinels(), self.rules());
        let instance = |node: &ViewNode| self.instance(node, rules.down_after_ms);
        let master = |led: topology::ShardLeader| {
            let (at, replicas) = match led.node {
                None => (Instance { is_down: true, ..Instance::default() }, Vec::new()),
                Some(position) => {
                    let master = &view.nodes()[position];
                    let replica = |node: &ViewNode| Replica {
                        at: Instance {
                            is_disconnected: !control::has_answered(&self.control, raft::NodeId(node.id.0)),
                            ..instance(node)
                        },
                        follows: node.is_member
                            && node.mark == Mark::Live
                            && control::has_answered(&self.control, raft::NodeId(node.id.0)),
                        master: (master.endpoint.ip.clone(), master.endpoint.client_port()),
                        offset: self
                            .control
                            .replica_of_shard(led.shard)
                            .map_or(0, |own| own.matched_index(raft::NodeId(node.id.0))),
                        priority: self.control.priority(raft::NodeId(node.id.0)),
                        is_announced: self.control.profile(raft::NodeId(node.id.0)).is_announced,
                    };
                    (instance(master), view.followers(position).map(replica).collect())
                }
            };
            let leader = led.node.map(|position| raft::NodeId(view.nodes()[position].id.0));
            let votes = self.votes(GroupId(led.shard.0), leader);
            let is_confirmed = |leader| control::serves_as_master(&self.control, leader) && reaches_majority(votes);
            Master {
                votes: Some(votes),
                name: led.shard.to_string(),
                is_lost: at.is_down || !led.can_decide,
                at,
                is_changing: false,
                // A node that is cut off does not learn of a failover.
                is_withheld: self.control.is_cut_off() && leader.is_some_and(|leader| !is_confirmed(leader)),
                epoch: led.term,
                replicas,
                sentinels: sentinels.clone(),
                rules: rules.clone(),
            }
        };
        view.led().map(master).collect()
    }

    /// Describes the only master of a server without a cluster. During an election it shows the previous master, as
    /// Redis Sentinel does. That master counts as down only when the shard has had no leader for
    /// `cluster-node-timeout`.
    fn only_master(&self) -> Master {
        let (home, status) = (self.control.home(), self.control.home().status());
        let is_shown = |member: &&raft::Member| !member.is_vote_only;
        let leads = leads_own_data(self);
        // Do not show a newly elected leader before it can take writes.
        let is_ready = |leader: &&raft::Member| {
            let is_other = leader.node != self.control.id();
            is_shown(leader) && (leads || is_other && self.control.may_serve_in(leader, status.term))
        };
        let leader = self.replication.current_or_last_master(|| status.leader.as_ref().filter(is_ready).cloned());
        let rules = self.rules();
        let silent_ms = home.group().and_then(raft::Group::silent_ms).unwrap_or_default();
        // The group may have a leader that clients do not see as a master, so also check how long the master itself has
        // been silent.
        let is_silent = |leader: &raft::Member| {
            status.leader.as_ref() != Some(leader)
                && self.control.silent_ms(leader.node).is_none_or(|ms| ms >= rules.down_after_ms)
        };
        let is_down = leader.as_ref().is_none_or(is_silent) || silent_ms >= rules.down_after_ms;
        let at = |member: &raft::Member, is_down| {
            let address = self.control.client_address(member);
            let (host, port) = (hostport::host(&address).to_owned(), hostport::port(&address).unwrap_or_default());
            let silent_ms = self.control.unanswered_ms(member.node);
            Instance { host, port, run_id: member.node.to_string(), silent_ms, is_down, ..Instance::default() }
        };
        let master = leader.as_ref().map(|leader| at(leader, is_down)).unwrap_or_default();
        let others = status.voters.values().chain(status.learners.values()).filter(is_shown);
        let others = others.filter(|member| leader.as_ref().is_none_or(|leader| leader.replica != member.replica));
        let replica = |member: &raft::Member| Replica {
            at: at(
                member,
                !control::node_answers(&self.control, member) || self.control.home().shard.awaits_first_copy(),
            ),
            follows: control::node_answers(&self.control, member),
            master: (master.host.clone(), master.port),
            offset: home.matched_index(member.node),
            priority: self.control.priority(member.node),
            is_announced: self.control.profile(member.node).is_announced,
        };
        let mut replicas: Vec<Replica> = others.map(replica).collect();
        replicas.sort_by(|one, other| (&one.at.host, one.at.port).cmp(&(&other.at.host, other.at.port)));
        let group = home.group().map_or(GroupId(0), raft::Group::id);
        let votes = self.votes(group, leader.map(|leader| leader.node));
        let is_in_minority = silent_ms >= OUT_OF_TOUCH_MS || !home.leads() && !reaches_majority(votes);
        Master {
            votes: Some(votes),
            name: self.config.current().sentinel_master_name.clone(),
            is_lost: is_down,
            at: master,
            is_changing: false,
            is_withheld: self.control.superseded_by().is_some() || is_in_minority,
            epoch: status.term,
            replicas,
            sentinels: self.peer_sentinels(),
            rules,
        }
    }

    /// Without a majority the cluster marks no node as failed, so this node's own polls count too.
    fn instance(&self, node: &ViewNode, down_after_ms: u64) -> Instance {
        let silent_ms = self.control.unanswered_ms(raft::NodeId(node.id.0));
        Instance {
            host: node.endpoint.ip.clone(),
            port: node.endpoint.client_port(),
            run_id: node.id.to_string(),
            silent_ms,
            is_down: node.mark == Mark::Failed || self.control.is_cut_off() && silent_ms >= down_after_ms,
            ..Instance::default()
        }
    }
}

/// Whether the master and the other voters that answer this node are a majority.
fn reaches_majority(votes: Votes) -> bool {
    (1 + votes.remaining) * 2 > votes.total
}

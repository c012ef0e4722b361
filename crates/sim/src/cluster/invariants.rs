//! Checks the invariants of a cluster.
//!
//! At every moment:
//!
//! - Two replicas that have applied the same entries are equal.
//! - No two replicas accept commands for the same slot.
//! - A node that answers for a slot has a replica that serves the slot according to its own log.
//! - The term of a shard's leader, as a node knows it, never decreases. A node that leads its home shard does not
//!   redirect clients to the leader of an older term.
//! - A leader on a hidden replica (one that clients are not shown) is not announced at once, unless all home replicas
//!   have said that they are stopping, or are being replaced as voters.
//! - A node that has restarted and has been reachable for a while is not treated as stopping.
//!
//! At the end of a run:
//!
//! - There is one cluster with the right nodes, and no node is joining.
//! - Every shard with slots has three voters on different nodes.
//! - Every node with a replica is a member, and all replicas of a group are equal.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use node::{ClusterProbe, KnownLeader, ReplicaProbe};
use raft::{GroupId, NodeId, ReplicaId};
use slot::Slot;
use tokio::time::Instant;

use crate::host::Host;
use crate::hosts::Hosts;

/// How long a leader on a hidden replica (one that clients are not shown) must wait for a home replica to take over
/// before it is announced. This is a little less than the node's own delay, because checks may be late and clocks run
/// at different rates.
const HIDDEN_FOR: Duration = Duration::from_millis(1900);

/// Within this time, every reachable node must learn that a stopped node is running again. The announcement is repeated
/// if it is lost.
pub(crate) const HEARD_WITHIN: Duration = Duration::from_secs(4);

/// How many voters a shard with slots must have.
const VOTERS: usize = 3;
/// How many voters the metadata group has in clusters of the simulated sizes.
const META_VOTERS: usize = 5;

/// Checks the invariants of a cluster, and stores the history that these checks need.
pub(crate) struct InvariantChecker {
    /// What each node has known so far, by host.
    histories: BTreeMap<usize, NodeHistory>,
    /// The shard leaders that were announced so far, as (shard's group, term, node).
    shown: BTreeSet<(GroupId, u64, NodeId)>,
    /// When a host began to lead a shard with a hidden replica (one that clients are not shown), by (host, incarnation,
    /// group).
    hidden: BTreeMap<(usize, u64, GroupId), Instant>,
    /// For each host: its node's home shard (the shard that clients see it in) at the last check.
    homes: BTreeMap<usize, GroupId>,
    /// For each host: the home shard of every node, as that host's node knew it at the last check.
    known_homes: BTreeMap<usize, BTreeMap<NodeId, GroupId>>,
    /// The nodes that were leaving a shard at the last check; see [`leaving`].
    leaving: Leaving,
    /// For each pair (from, to) of hosts in one cluster: the incarnation of `from`, and since when it has been able to
    /// reach `to`.
    returned: BTreeMap<(usize, usize), (u64, Instant)>,
    /// True if monotonic clocks jump in this run. Then the checker cannot tell how long a leader has waited.
    clocks_jump: bool,
    /// When a command on each slot was last served.
    served: BTreeMap<Slot, Instant>,
    wrong: Option<String>,
}

/// What a node has known so far. The history is cleared when the node restarts or joins another cluster.
#[derive(Default)]
struct NodeHistory {
    /// Identifies the node that this history is about: the host's incarnation, and the node's replica in the metadata
    /// group.
    of: Option<(u64, ReplicaId)>,
    /// For each shard, the highest term of a leader that the node knew.
    terms: BTreeMap<GroupId, u64>,
}

/// The state of every node, by host; `None` if a host is off or its node does not know its cluster yet.
pub(crate) type Probes = Vec<Option<ClusterProbe>>;

/// Reads the state of every node.
pub(crate) fn probes(hosts: &Hosts) -> Probes {
    hosts.all.iter().map(|host| host.node().and_then(|node| node.cluster_probe())).collect()
}

/// Iterates over the nodes that are running and know their cluster, each with its host number.
pub(crate) fn known(probes: &Probes) -> impl Iterator<Item = (usize, &ClusterProbe)> {
    probes.iter().enumerate().filter_map(|(host, probe)| Some((host, probe.as_ref()?)))
}

fn replicas(probes: &Probes) -> impl Iterator<Item = (usize, &ReplicaProbe)> {
    known(probes).flat_map(|(host, probe)| probe.replicas.iter().map(move |replica| (host, replica)))
}

/// Which node leaves which shard, as each host with a replica of that shard knows it: (host, shard's group, node).
type Leaving = BTreeSet<(usize, GroupId, NodeId)>;

/// Finds the nodes that have announced that they are stopping, or whose voters are being replaced.
fn leaving(probes: &Probes) -> Leaving {
    let mut leaving = BTreeSet::new();
    for (host, probe) in known(probes) {
        for replica in &probe.replicas {
            leaving.extend(probe.stopping.iter().chain(&replica.demoted).map(|node| (host, replica.group, *node)));
        }
    }
    leaving
}

/// Finds the host whose replica accepts commands on a slot.
pub(crate) fn leader_of(probes: &Probes, slot: Slot) -> Option<usize> {
    let mut leaders = replicas(probes).filter(|(_, replica)| replica.accepts && replica.slots.contains(slot));
    leaders.next().map(|(host, _)| host)
}

/// Finds the host that leads the metadata group in the cluster of host `of`.
pub(crate) fn meta_leader(probes: &Probes, of: usize) -> Option<usize> {
    let cluster = probes[of].as_ref()?.cluster;
    let mut leading = known(probes).filter(|(_, probe)| probe.cluster == cluster && probe.meta.leads());
    leading.next().map(|(host, _)| host)
}

impl InvariantChecker {
    /// Creates a checker. `clocks_jump` says whether monotonic clocks jump in this run.
    pub(crate) fn new(clocks_jump: bool) -> Self {
        Self {
            histories: BTreeMap::new(),
            shown: BTreeSet::new(),
            hidden: BTreeMap::new(),
            homes: BTreeMap::new(),
            known_homes: BTreeMap::new(),
            leaving: BTreeSet::new(),
            returned: BTreeMap::new(),
            clocks_jump,
            served: BTreeMap::new(),
            wrong: None,
        }
    }

    /// Checks that a host was entitled to serve a command on this slot. `before` and `after` say whether each replica
    /// of the host owned the slot, before and after the command.
    pub(crate) fn accepted(&mut self, host: usize, slot: Slot, before: Option<&[Fence]>, after: Option<&[Fence]>) {
        self.served.insert(slot, Instant::now());
        let serves =
            |fences: Option<&[Fence]>| fences.is_some_and(|fences| fences.iter().any(|(_, _, serves)| *serves));
        // Report an error only if slot ownership did not change. Otherwise the host may have owned the slot at a moment
        // between the two samples.
        if before == after && !serves(after) {
            let why = format!("host {host} served slot {slot}, which no replica there has: {after:?}");
            self.wrong.get_or_insert(why);
        }
    }

    /// When a command on a slot was last served.
    pub(crate) fn served_at(&self, slot: Slot) -> Option<Instant> {
        self.served.get(&slot).copied()
    }

    /// Runs all checks that must hold at every moment.
    ///
    /// # Errors
    /// A description of the failed check.
    pub(crate) fn check_invariants(&mut self, hosts: &mut Hosts) -> Result<Probes, String> {
        hosts.check()?;
        let probes = probes(hosts);
        for (host, replica) in replicas(&probes) {
            hosts.compare(replica.group, host, replica.data)?;
        }
        disjoint(&probes)?;
        for (host, probe) in known(&probes) {
            self.check_terms(host, &hosts.all[host], probe)?;
        }
        if !self.clocks_jump {
            self.check_hidden_leaders(hosts, &probes)?;
            self.check_stopping(hosts, &probes)?;
        }
        self.wrong.clone().map_or(Ok(probes), Err)
    }

    fn check_terms(&mut self, host: usize, of: &Host, probe: &ClusterProbe) -> Result<(), String> {
        let (incarnation, node) = (of.incarnation(), of.id());
        let history = self.histories.entry(host).or_default();
        if history.of != Some((incarnation, probe.replica)) {
            *history = NodeHistory { of: Some((incarnation, probe.replica)), terms: BTreeMap::new() };
        }
        for leader in &probe.leaders {
            let term = history.terms.entry(leader.group).or_default();
            if leader.term < *term {
                return Err(format!("host {host} knew a leader of term {term}, and sends clients to {leader:?}"));
            }
            *term = leader.term;
        }
        // A node that leads its home shard must not redirect clients to an older leader. A node that leads with a
        // hidden replica may do so for a while.
        let at_home = probe.replicas.iter().find(|replica| replica.accepts && probe.home == Some(replica.group));
        let sent_to = at_home.and_then(|replica| probe.leaders.iter().find(|leader| leader.group == replica.group));
        match (at_home, sent_to) {
            (Some(replica), Some(leader)) if leader.node != node && leader.term < replica.status.term => {
                Err(format!("host {host} leads in term {}, and sends clients to {leader:?}", replica.status.term))
            }
            _ => Ok(()),
        }
    }

    fn check_hidden_leaders(&mut self, hosts: &Hosts, probes: &Probes) -> Result<(), String> {
        let now = Instant::now();
        for (host, probe) in known(probes) {
            let (node, incarnation) = (hosts.all[host].id(), hosts.all[host].incarnation());
            self.homes.extend(probe.home.map(|home| (host, home)));
            for replica in &probe.replicas {
                let key = (host, incarnation, replica.group);
                let other_leads = replica.status.leader.as_ref().is_some_and(|leader| leader.node != node);
                if other_leads || probe.home == Some(replica.group) {
                    self.hidden.remove(&key);
                } else if replica.status.leads() && replica.status.ready {
                    self.hidden.entry(key).or_insert(now);
                }
            }
        }
        for (by, probe) in known(probes) {
            for &KnownLeader { group, term, node } in &probe.leaders {
                let Some(host) = hosts.all.iter().position(|host| host.id() == node) else { continue };
                // A node with an old topology cannot know that another node has left its home shard.
                let homes = [Some(&probe.homes), self.known_homes.get(&by)];
                let is_behind = homes.into_iter().flatten().any(|homes| homes.get(&node) == Some(&group));
                if by != host && is_behind || !self.shown.insert((group, term, node)) {
                    continue;
                }
                let since = self.hidden.get(&(host, hosts.all[host].incarnation(), group)).copied();
                let waits_for_none = || self.has_nobody_at_home(hosts, probes, group, host);
                if let Some(since) = since.filter(|since| now - *since < HIDDEN_FOR && !waits_for_none()) {
                    let ms = (now - since).as_millis();
                    return Err(format!(
                        "{node} is hidden in {group} and was shown to lead it by host {by} after {ms} ms"
                    ));
                }
            }
        }
        self.known_homes = known(probes).map(|(host, probe)| (host, probe.homes.clone())).collect();
        self.leaving = leaving(probes);
        Ok(())
    }

    /// Whether every node whose home shard is `group` is stopping, or is leaving as far as `leader` knows, now or at the
    /// last check. A leader on a hidden replica waits only for home replicas that stay.
    fn has_nobody_at_home(&self, hosts: &Hosts, probes: &Probes, group: GroupId, leader: usize) -> bool {
        let now = leaving(probes);
        let has_left = |node: NodeId| {
            hosts.all.iter().any(|host| host.id() == node && host.is_stopping())
                || [&now, &self.leaving].iter().any(|leaving| leaving.contains(&(leader, group, node)))
        };
        self.homes.iter().all(|(host, home)| *home != group || has_left(hosts.all[*host].id()))
    }

    fn check_stopping(&mut self, hosts: &Hosts, probes: &Probes) -> Result<(), String> {
        let now = Instant::now();
        let cluster = |host: usize| probes[host].as_ref().map(|probe| probe.cluster);
        for from in 0..hosts.count() {
            for (to, probe) in known(probes).filter(|(to, _)| *to != from) {
                let (incarnation, is_back) = (hosts.all[from].incarnation(), !hosts.all[from].is_stopping());
                let is_heard = !hosts.net.is_cut(from, to) && !hosts.net.is_cut(to, from);
                if !is_back || !is_heard || cluster(from) != Some(probe.cluster) {
                    self.returned.remove(&(from, to));
                    continue;
                }
                let known = self.returned.get(&(from, to)).filter(|(known, _)| *known == incarnation);
                let since = known.map_or(now, |(_, since)| *since);
                self.returned.insert((from, to), (incarnation, since));
                if now - since > HEARD_WITHIN && probe.stopping.contains(&hosts.all[from].id()) {
                    return Err(format!(
                        "host {from} is back for {:?}, and counts as stopping on host {to}",
                        now - since
                    ));
                }
            }
        }
        Ok(())
    }
}

/// Whether one replica owns a slot according to its log, as (group, topology version, owns the slot); see
/// [`node::Node::fences`].
type Fence = (GroupId, Option<u64>, bool);

/// Checks that no slot is accepted by two replicas, of the same shard or of different ones.
fn disjoint(probes: &Probes) -> Result<(), String> {
    let accepting: Vec<_> = replicas(probes).filter(|(_, replica)| replica.accepts).collect();
    for (at, (host, replica)) in accepting.iter().enumerate() {
        for (other_host, other) in &accepting[at + 1..] {
            if replica.group == other.group {
                return Err(format!("hosts {host} and {other_host} both accept commands for {}", replica.group));
            }
            if replica.slots.overlaps(&other.slots) {
                let (one, two) = (replica.group, other.group);
                return Err(format!("a slot is served by {one} on host {host} and by {two} on host {other_host}"));
            }
        }
    }
    Ok(())
}

/// Whether all replicas must be equal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Converged {
    /// Clients have finished: all replicas of a Raft group must be equal, and every member must be reachable.
    Yes,
    /// Clients are still working and hosts may be off: each Raft group only needs to have its voters.
    No,
}

/// Checks that the cluster of these hosts is healthy.
///
/// # Errors
/// A description of what is missing.
pub(crate) fn is_healthy(
    hosts: &Hosts,
    probes: &Probes,
    members: &[usize],
    converged: Converged,
) -> Result<(), String> {
    let first = probes[members[0]].as_ref().ok_or("the first host is off")?;
    let mut meta_leads = false;
    for &host in members {
        let probe = probes[host].as_ref().ok_or_else(|| format!("host {host} is off"))?;
        if probe.cluster != first.cluster || probe.is_joining {
            return Err(format!("host {host} is of another cluster, or on its way"));
        }
        if probe.meta.leads() {
            meta_leads = true;
            let (voters, learners) = (probe.meta.voters.len(), probe.meta.learners.len());
            let is_complete = converged == Converged::No || voters + learners == members.len();
            if probe.meta.is_joint() || voters != META_VOTERS || !is_complete {
                return Err(format!("the topology's group has {voters} voters and {learners} learners"));
            }
        }
    }
    if !meta_leads {
        return Err("nobody leads the topology's group".to_owned());
    }
    let of_members = || replicas(probes).filter(|(host, _)| members.contains(host));
    let groups: BTreeSet<_> = of_members().map(|(_, replica)| replica.group).collect();
    groups.into_iter().try_for_each(|group| {
        let held: Vec<_> = of_members().filter(|(_, replica)| replica.group == group).collect();
        is_group_healthy(hosts, &held, members, converged).map_err(|why| format!("{group}: {why}"))
    })
}

fn is_group_healthy(
    hosts: &Hosts,
    held: &[(usize, &ReplicaProbe)],
    members: &[usize],
    converged: Converged,
) -> Result<(), String> {
    let leader = held.iter().find(|(_, replica)| replica.accepts).ok_or("nobody accepts commands")?.1;
    let status = &leader.status;
    let desired = if leader.slots.is_empty() { 1 } else { VOTERS };
    if status.is_joint() || !status.is_membership_committed || status.voters.len() != desired {
        return Err(format!("{} voters", status.voters.len()));
    }
    let ids: BTreeSet<NodeId> = members.iter().map(|&host| hosts.all[host].id()).collect();
    let voters: BTreeSet<_> = status.voters.values().map(|member| member.node).collect();
    let learners: BTreeSet<_> = status.learners.values().map(|member| member.node).collect();
    let holders: BTreeSet<_> = held.iter().map(|(host, _)| hosts.all[*host].id()).collect();
    if voters.len() != desired || !voters.is_subset(&ids) || !voters.is_subset(&holders) {
        return Err(format!("its voters are on {voters:?}, and replicas of it on {holders:?}"));
    }
    if converged == Converged::No {
        return Ok(());
    }
    if voters.union(&learners).ne(&holders) {
        return Err(format!("its members are on {voters:?} and {learners:?}, and replicas of it on {holders:?}"));
    }
    match held.iter().find(|(_, replica)| replica.data != leader.data) {
        Some((host, _)) => Err(format!("host {host} is behind")),
        None => Ok(()),
    }
}

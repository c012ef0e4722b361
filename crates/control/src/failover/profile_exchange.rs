//! Exchanges profiles between the members of a shard: their failover priority, and their address for clients.
//!
//! Every node polls the other members of its shards once a second. When a node is silent, its last answer is retained.
//! A node of an earlier version refuses the request, and gets the default profile. In the same round, a leader asks
//! its followers for their memory (replicas/health.rs).

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use config::PEER_PORT_OFFSET;
use raft::{Clock, Member, NodeId, PeerAddress, ReplicaId, Status};

use crate::control_plane::ControlPlane;
use crate::failover::leader_zone::LeaderZone;
use crate::failover::profile::{DEFAULT_PRIORITY, Profile};
use crate::failover::promotion::forget_ended_promotions;
use crate::failover::tls_ports;
use crate::failover::unreachable::UnreachableLeader;
use crate::peer::addresses::PeerTransport;
use crate::peer::messages::{Answer, Request};
use crate::peer::request::ask_each;
use crate::replicas::health;

/// The pause between two rounds of requests.
const ASK_EVERY: Duration = Duration::from_secs(1);
/// The pause between two rounds while it is unknown whether the leader serves clients, or if `health::poll` is urgent.
const ASK_LEADER_EVERY: Duration = Duration::from_millis(100);
/// How long a node may take to answer.
const ANSWER_WITHIN: Duration = Duration::from_millis(500);

/// Keeps the profiles of the other nodes up to date, for as long as the node lives.
pub(crate) async fn watch(node: Arc<ControlPlane>, transport: PeerTransport) {
    let mut unreachable = UnreachableLeader::default();
    let mut leader_zone = LeaderZone::default();
    loop {
        let home = node.home();
        let before = home.status();
        let asked = shard_peers(&node);
        let profiles = ask_each(&transport, &asked, &Request::Profile, ANSWER_WITHIN);
        let (answers, is_health_urgent, ()) = tokio::join!(
            profiles,
            health::poll(&node, &transport, ANSWER_WITHIN),
            tls_ports::poll(&node, &transport, &asked, ANSWER_WITHIN)
        );
        let profile_count = answers.iter().filter(|answer| matches!(answer, Some(Answer::Profile(_)))).count();
        let profile = |answer| if let Answer::Profile(profile) = answer { profile } else { Profile::default() };
        let round = asked.iter().zip(answers).map(|(other, answer)| (other.node, answer.map(profile)));
        node.failover.profiles.record(round.collect(), &node.clock);
        forget_ended_promotions(&node);
        unreachable.maybe_hand_over(&node, profile_count).await;
        leader_zone.maybe_hand_over(&node, &transport, ANSWER_WITHIN).await;
        let is_unclear = |leader: &Member| node.cluster().is_none() && !node.may_serve_in(leader, before.term);
        let is_urgent = is_health_urgent || before.leader.as_ref().is_some_and(is_unclear);
        let pause = if is_urgent { ASK_LEADER_EVERY } else { ASK_EVERY };
        let has_changed = |now: &Status| {
            now.membership_index != before.membership_index || now.leader != before.leader || now.term != before.term
        };
        let mut status = home.watch_status();
        drop(tokio::time::timeout(node.until_next(pause), status.wait_for(has_changed)).await);
    }
}

/// This node's answer to [`Request::Profile`].
pub(crate) fn answer(node: &ControlPlane) -> Answer {
    node.failover.was_asked.store(true, Ordering::Relaxed);
    Answer::Profile(node.profile(node.id()))
}

/// The nodes whose profiles this node needs: the members of its shards, or all nodes if it acts as a Sentinel for all
/// shards.
fn shard_peers(node: &ControlPlane) -> Vec<PeerAddress> {
    let mut all = node.other_nodes();
    if node.cluster().is_some() && node.config.current().sentinel_port == 0 {
        let groups: Vec<Status> = node.replicas().iter().map(|replica| replica.status()).collect();
        let members = || groups.iter().flat_map(|group| group.voters.values().chain(group.learners.values()));
        all.retain(|other| members().any(|member| member.node == other.node));
    }
    all
}

impl ControlPlane {
    /// The members of this node's shards that have not answered it for some seconds.
    pub fn unreached_nodes(&self) -> Vec<NodeId> {
        self.failover.profiles.unreached()
    }

    /// How many voters of a shard, apart from its leader, this node does not reach. It would lack their votes in an
    /// election.
    pub fn unreached_follower_count(&self, replica: &shard::Replica) -> usize {
        let status = replica.status();
        let unreached = self.unreached_nodes();
        let is_cut_off = |voter: &&Member| unreached.contains(&voter.node) && status.leader.as_ref() != Some(voter);
        status.voters.values().filter(is_cut_off).count()
    }

    /// The last reported profile of a node; the default profile if it has reported none.
    pub fn profile(&self, node: NodeId) -> Profile {
        if node != self.id() {
            return self.failover.profiles.of(node);
        }
        let (settings, home) = (self.config.current(), self.home());
        let announced = &settings.replication;
        let local = self.peering_member(ReplicaId(0));
        let (host, port) = match local.as_ref().filter(|local| !local.is_vote_only) {
            Some(local) => split(&local.client_address),
            None => (announced.announced_host().unwrap_or_default(), announced.announce_port),
        };
        Profile {
            priority: self.priority(node),
            is_announced: announced.announced && !home.is_outnumbered(),
            host: host.to_owned(),
            port,
            serving_term: if home.leads() { home.leading_term.load(Ordering::Acquire) } else { 0 },
        }
    }

    /// A node's failover priority. As in Redis, a cluster uses `cluster-replica-no-failover` instead of
    /// `replica-priority`.
    pub fn priority(&self, node: NodeId) -> u32 {
        if node != self.id() {
            return self.failover.profiles.priority(node);
        }
        let settings = self.config.current();
        match (self.cluster(), settings.replication.no_failover) {
            (None, _) => settings.replication.priority,
            (Some(_), true) => 0,
            (Some(_), false) => DEFAULT_PRIORITY,
        }
    }

    /// How many ms ago a node last answered the request for its profile; `None` if it never has.
    pub fn silent_ms(&self, node: NodeId) -> Option<u64> {
        if node == self.id() {
            return Some(0);
        }
        let heard_ns = self.failover.profiles.heard_ns(node)?;
        Some(self.clock.monotonic_ns().saturating_sub(heard_ns) / 1_000_000)
    }

    /// For how many ms a node has missed every request for its profile; 0 if it has answered the last one.
    pub fn unanswered_ms(&self, node: NodeId) -> u64 {
        let since_ns = self.failover.profiles.missed_since_ns(node);
        since_ns.map_or(0, |since_ns| self.clock.monotonic_ns().saturating_sub(since_ns) / 1_000_000)
    }

    /// Outside of a cluster: whether `leader` serves clients in `term`, or is about to. A leader that is not promotable
    /// serves only if its profile names that term.
    pub fn may_serve_in(&self, leader: &Member, term: u64) -> bool {
        let is_confirmed = self.home().shard.checks.dissent_of(leader.replica) != Some(shard::Dissent::Unconfirmed);
        self.priority(leader.node) > 0 && is_confirmed || self.profile(leader.node).serving_term == term
    }

    /// Where clients reach a member of the node's only group.
    pub fn client_address(&self, member: &Member) -> String {
        let known = self.transport().map(|links| links.addresses().client_address(member));
        let known = known.unwrap_or_else(|| member.client_address.clone());
        if self.cluster().is_some() {
            return known;
        }
        // Nothing renews the stored address of a server without peers, whose directory may come from another port.
        let is_alone = member.node == self.id() && member.peer_address.is_empty();
        let known = overridden(known, "", if is_alone { self.config.current().client_port() } else { 0 });
        let Profile { host, port, .. } = self.profile(member.node);
        overridden(known, &host, port)
    }

    /// Whether `client_address` is the member's announced client address, its TLS address, or its real one.
    pub fn is_at(&self, member: &Member, client_address: &str) -> bool {
        let (host, peer_port) = split(&member.peer_address);
        self.client_address(member) == client_address
            || tls_ports::tls_address(self, member).is_some_and(|address| address == client_address)
            || peer_port.checked_sub(PEER_PORT_OFFSET).is_some_and(|port| hostport::join(host, port) == client_address)
    }
}

/// Splits an address into the host, without brackets, and the port.
fn split(address: &str) -> (&str, u16) {
    (hostport::host(address), hostport::port(address).unwrap_or_default())
}

/// Overrides the host of an address unless `host` is empty, and its port unless `port` is 0.
fn overridden(known: String, host: &str, port: u16) -> String {
    if host.is_empty() && port == 0 {
        return known;
    }
    let (known_host, known_port) = split(&known);
    hostport::join(if host.is_empty() { known_host } else { host }, if port == 0 { known_port } else { port })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_and_port_are_announced_independently() {
        for (known, host, port, expected) in [
            ("10.0.0.1:6379", "", 0, "10.0.0.1:6379"),
            ("10.0.0.1:6379", "replica.example", 0, "replica.example:6379"),
            ("[::1]:6379", "", 7000, "[::1]:7000"),
            ("10.0.0.1:6379", "::2", 7000, "[::2]:7000"),
        ] {
            assert_eq!(overridden(known.to_owned(), host, port), expected);
        }
    }
}

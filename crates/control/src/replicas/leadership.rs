//! Follows the leadership of a replica's group: updates the state that connections see, runs a new leader's first
//! steps, and transfers leadership when the node stops.

use std::sync::Arc;
use std::time::Duration;

use config::ShardSettings;
use raft::{Clock, GroupId, Member, Status};
use shard::{Replica, ServingState};
use tokio::time::Instant;

use crate::cluster::Cluster;
use crate::control_plane::ControlPlane;
use crate::peer::messages::Request;
use crate::sole_voter;
use crate::upgrade::negotiation;

/// How long a stopping node waits for the announcement of its successor. A hidden leader announces itself after 2 s.
const SUCCESSOR_SHOWN_WITHIN: Duration = Duration::from_secs(4);
/// The wait ends earlier if the shard has no leader for this long, as when all nodes stop.
const SUCCESSOR_ELECTED_WITHIN: Duration = Duration::from_secs(1);
const CHECK_EVERY: Duration = Duration::from_millis(10);

impl ControlPlane {
    /// Proposes the shard settings from the configuration file, after this replica has become the leader. A single server
    /// does so at each start, and other nodes only for a new shard. `appendfsync` is proposed only if the file sets it, so
    /// omitting that line changes nothing. Values that were set on the proxy port replace those of the file.
    fn propose_configured_settings(&self, replica: &Replica) {
        let has_peers = self.is_peered() && !(sole_voter::is_alone(self) && self.other_nodes().is_empty());
        let is_single = self.process.member_index.is_none() && !has_peers && self.cluster().is_none();
        let is_empty = replica.shard.applied.revision() == 0;
        let stored = self.propagation.applied_settings.stored(replica);
        let defaults = ShardSettings::default().to_pairs();
        let is_new = match &stored {
            _ if self.cluster().is_none() => is_empty,
            Some(stored) => is_empty && *stored == defaults,
            None => true,
        };
        if !is_single && !is_new {
            return;
        }
        // A shard without data is not necessarily new, so a single server compares with the stored settings too.
        let stored = stored.unwrap_or_else(|| defaults.clone());
        let differs = |pair: &(&'static str, String)| {
            (pair.0 != "appendfsync" || self.config.sets_durability())
                && (is_new && !defaults.contains(pair) || is_single && !stored.contains(pair))
        };
        let pairs: Vec<_> = self.configured_shard_settings().into_iter().filter(differs).collect();
        if !pairs.is_empty() {
            replica.shard.propose_settings(&pairs, self.clock.monotonic_ns());
        }
    }

    /// Publishes the new `status` of a replica's group to client connections. `is_shown` says whether clients may be
    /// told about the group's leader.
    pub(crate) fn observe(&self, replica: &Replica, status: &Status, is_shown: bool) {
        if status.leads() && !replica.leads() {
            // Check the clock BEFORE this leader proposes its first entry.
            self.check_clock();
        }
        // Connections see an interim leader as one that is not ready yet.
        let interim = self.decide_on_serving(replica, status).then(|| Status { ready: false, ..status.clone() });
        let begins = replica.observe(interim.as_ref().unwrap_or(status), is_shown, self.clock.wall_ms());
        if begins {
            // Do this BEFORE the first batch is sealed: in an older format, the leader would log it without evaluation.
            negotiation::agree(self, replica);
            self.propose_configured_settings(replica);
        }
        // Outside of a cluster, start to serve clients once a leader is known. A cluster node starts earlier, as soon
        // as it knows where to redirect them.
        if self.cluster().is_none()
            && (replica.shard.role.serving_state() != ServingState::Leaderless || interim.is_some() && status.ready)
        {
            self.answer_clients();
        }
        if let Some(why) = &status.stopped {
            self.fail(why.clone());
        }
    }

    /// Transfers the leadership of these replicas and of the metadata group to other nodes, because this node is
    /// stopping.
    pub async fn retire(&self, replicas: &[Arc<Replica>]) {
        // Announce the stop BEFORE the transfers. Otherwise a hidden replica that gets the leadership would transfer it
        // back to this node.
        self.announce_stopping();
        self.until_voters_are_odd().await;
        for replica in replicas {
            self.transfer_by_priority(replica).await;
            replica.transfer_leadership_to_any(self).await;
        }
        if let Some(meta) = self.cluster().and_then(Cluster::meta) {
            meta.transfer_leadership_to_any().await;
        }
    }

    /// Waits, within a bound, until the routes name the successors of this node. If it stopped earlier, cluster clients
    /// would be sent to a closed port, and would use up their retries there.
    pub async fn until_successors_are_shown(&self) {
        let Some(cluster) = self.cluster() else { return };
        let began = Instant::now();
        let mut leader_known = began;
        while began.elapsed() < SUCCESSOR_SHOWN_WITHIN && leader_known.elapsed() < SUCCESSOR_ELECTED_WITHIN {
            let routes = cluster.routes();
            let shown_leader = |shard| routes.view()?.leader(shard).map(|leader| leader.node);
            let shown = cluster.replicas().into_iter().filter(|(shard, _)| shown_leader(*shard) == Some(cluster.me()));
            let given_up: Vec<Status> =
                shown.map(|(_, replica)| replica.status()).filter(|status| !status.leads()).collect();
            if given_up.is_empty() {
                return;
            }
            if given_up.iter().any(|status| status.leader.is_some()) {
                leader_known = Instant::now();
            }
            tokio::time::sleep(CHECK_EVERY).await;
        }
    }

    /// Tells the other nodes of the cluster that this one is stopping.
    fn announce_stopping(&self) {
        let (Some(cluster), Some(transport)) = (self.cluster(), self.transport()) else { return };
        let Some(topology) = cluster.topology() else { return };
        let mut has_announced_stopping = cluster.has_announced_stopping.lock();
        *has_announced_stopping = true;
        cluster.notify_others(&topology, transport, &Request::Stopping(self.id()));
    }

    /// Whether clients are shown this member of a shard's group. In a cluster, the shard must be the home of the
    /// member's node.
    pub fn is_visible(&self, group: GroupId, member: &Member) -> bool {
        let Some(topology) = self.cluster().and_then(Cluster::topology) else { return !member.is_vote_only };
        topology.node(topology::NodeId(member.node.0)).is_some_and(|node| node.home.0 == group.0)
    }
}

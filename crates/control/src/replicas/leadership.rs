//! Follows the leadership of a replica's group: updates the state that connections see, runs a new leader's first
//! steps, and transfers leadership when the node stops.

use std::sync::Arc;
use std::time::Duration;

use config::ShardSettings;
use raft::{Clock, Status};
use shard::{Replica, ServingState};
use tokio::time::Instant;

use crate::cluster::Cluster;
use crate::control_plane::ControlPlane;
use crate::failover::promotion::{decide_on_serving, transfer_by_priority};
use crate::peer::messages::Request;
use crate::propagation::settings::propose_readable;
use crate::propagation::shared_settings::member::configured_shard_settings;
use crate::single_shard::voter_set::until_voters_are_odd;
use crate::sole_voter;
use crate::upgrade::negotiation;

/// How long a stopping node waits for the announcement of its successor. A hidden leader announces itself after 2 s.
const SUCCESSOR_SHOWN_WITHIN: Duration = Duration::from_secs(4);
/// The wait ends earlier if the shard has no leader for this long, as when all nodes stop.
const SUCCESSOR_ELECTED_WITHIN: Duration = Duration::from_secs(1);
const CHECK_EVERY: Duration = Duration::from_millis(10);

/// Proposes the shard settings from the configuration file, after this replica has become the leader. A single server
/// does so at each start, and other nodes only for a new shard. `appendfsync` is proposed only if the file sets it, so
/// omitting that line changes nothing. Values that were set on the proxy port replace those of the file.
fn propose_configured_settings(node: &ControlPlane, replica: &Replica) {
    let is_single = is_single_server(node);
    let is_empty = replica.shard.applied.revision() == 0;
    let stored = node.propagation.applied_settings.stored(replica);
    let defaults = ShardSettings::default().to_pairs();
    let is_new = is_empty && !node.propagation.applied_settings.was_configured(replica);
    if !is_single && !is_new {
        return;
    }
    // A shard without data is not necessarily new, so a single server compares with the stored settings too.
    let stored = stored.unwrap_or_else(|| defaults.clone());
    let differs = |pair: &(&'static str, String)| {
        (pair.0 != "appendfsync" || node.config.sets_durability())
            && (is_new && !defaults.contains(pair) || is_single && !stored.contains(pair))
    };
    propose_readable(node, replica, configured_shard_settings(node).into_iter().filter(differs).collect());
}

fn is_single_server(node: &ControlPlane) -> bool {
    let has_peers = node.is_peered() && !(sole_voter::is_alone(node) && node.other_nodes().is_empty());
    node.process.member_index.is_none() && !has_peers && node.cluster().is_none()
}

/// Publishes the new `status` of a replica's group to client connections. `is_shown` says whether clients may be
/// told about the group's leader.
pub(crate) fn observe_status(node: &ControlPlane, replica: &Replica, status: &Status, is_shown: bool) {
    if status.leads() && !replica.leads() {
        // Check the clock BEFORE this leader proposes its first entry.
        node.check_clock();
    }
    // Connections see an interim leader as one that is not ready yet.
    let interim = decide_on_serving(node, replica, status).then(|| Status { ready: false, ..status.clone() });
    let begins = replica.observe(interim.as_ref().unwrap_or(status), is_shown, node.clock.wall_ms());
    if begins {
        // Do this BEFORE the first batch is sealed: in an older format, the leader would log it without evaluation.
        negotiation::agree(node, replica);
        propose_configured_settings(node, replica);
    }
    // Nobody proposes this node's configuration to a shard with data, except on a single server, so stop showing it.
    if replica.shard.applied.revision() > 0 && !is_single_server(node) {
        node.propagation.applied_settings.confirm_defaults(replica, &node.config);
    }
    // Outside of a cluster, start to serve clients once a leader is known. A cluster node starts earlier, as soon
    // as it knows where to redirect them.
    if node.cluster().is_none()
        && has_applied_admission(replica, status)
        && (replica.shard.role.serving_state() != ServingState::Leaderless || interim.is_some() && status.ready)
    {
        node.answer_clients();
    }
    if let Some(why) = &status.stopped {
        node.fail(why.clone());
    }
}

/// Whether a replica has the data and the users from the time when it was added to its group.
fn has_applied_admission(replica: &Replica, status: &Status) -> bool {
    let is_member = replica.group().is_some_and(|group| status.member(group.me().replica).is_some());
    status.leads() || is_member && status.applied.is_some_and(|applied| applied.index >= status.membership_index)
}

/// Transfers the leadership of these replicas and of the metadata group to other nodes, because this node is
/// stopping.
pub async fn retire(node: &ControlPlane, replicas: &[Arc<Replica>]) {
    // Announce the stop BEFORE the transfers. Otherwise a hidden replica that gets the leadership would transfer it
    // back to this node.
    announce_stopping(node);
    until_voters_are_odd(node).await;
    for replica in replicas {
        transfer_by_priority(node, replica).await;
        replica.transfer_leadership_to_any(node).await;
    }
    if let Some(meta) = node.cluster().and_then(Cluster::meta) {
        meta.transfer_leadership_to_any().await;
    }
}

/// Waits, within a bound, until the routes name the successors of this node. If it stopped earlier, cluster clients
/// would be sent to a closed port, and would use up their retries there.
pub async fn until_successors_are_shown(node: &ControlPlane) {
    let Some(cluster) = node.cluster() else { return };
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
fn announce_stopping(node: &ControlPlane) {
    let (Some(cluster), Some(transport)) = (node.cluster(), node.transport()) else { return };
    let Some(topology) = cluster.topology() else { return };
    let mut has_announced_stopping = cluster.has_announced_stopping.lock();
    *has_announced_stopping = true;
    cluster.notify_others(&topology, transport, &Request::Stopping(node.id()));
}

//! Supports the Sentinel adapter: finds the Sentinel ports of other nodes, and changes the leader of a shard.
//!
//! A node with `sentinel-port` announces that port along with its listeners, and polls all other nodes for theirs.

use std::sync::Arc;
use std::time::Duration;

use config::Member;
use raft::{GroupId, NodeId, ReplicaId};
use topology::{Mark, ShardId, Standing};

use crate::control_plane::ControlPlane;
use crate::failover::leader_zone;
use crate::failover::profile::Candidacy;
use crate::failover::promotion::{is_promotable, request_promotion};
use crate::not_done::NotDone;
use crate::peer::addresses::PeerTransport;
use crate::peer::announced::{SENTINEL, Sentinels};
use crate::peer::messages::{Answer, Request};
use crate::peer::request::{ANSWER_WITHIN, ask_each};
use crate::reconciler::ask_for_transfer;

/// The pause between two rounds of requests.
const ASK_EVERY: Duration = Duration::from_secs(2);
/// A node that has been silent for longer than this does not count for a failover. Nodes are polled at a shorter
/// interval.
const SILENT_MS: u64 = 2_500;

/// A summary of a shard's voters, which shows whether the shard can fail over if its leader fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Votes {
    /// How many voters the shard has.
    pub total: usize,
    /// How many voters answer, not counting the leader.
    pub remaining: usize,
    /// Whether one of the answering voters can be promoted.
    pub has_candidate: bool,
    /// Whether one of those would have fewer replicas than its `min-replicas-to-write`.
    pub lacks_replicas: bool,
}

/// Asks the other nodes for their Sentinel ports and their [`Candidacy`] every [`ASK_EVERY`], for as long as the node
/// lives.
pub(crate) async fn watch(node: Arc<ControlPlane>, transport: PeerTransport) {
    loop {
        let asked = node.other_nodes();
        let (answers, candidacies) = tokio::join!(
            ask_each(&transport, &asked, &Request::Listeners, ANSWER_WITHIN),
            ask_each(&transport, &asked, &Request::Candidacy, ANSWER_WITHIN)
        );
        let candidacy = |(other, answer): (&raft::PeerAddress, _)| match answer {
            Some(Answer::Candidacy(candidacy)) => Some((other.node, candidacy)),
            _ => None,
        };
        *node.failover.candidacies.lock() = asked.iter().zip(candidacies).filter_map(candidacy).collect();
        {
            let mut known = node.failover.sentinels.lock();
            known.retain(|node, _| asked.iter().any(|other| other.node == *node));
            for (other, answer) in asked.iter().zip(answers) {
                let Some(Answer::Listeners(announced)) = answer else { continue };
                match announced.get(SENTINEL) {
                    Some(said) => {
                        // The other node announces only the port, so take the host from its peer address.
                        let host = hostport::host(&other.address).to_owned();
                        known.insert(other.node, Member { host, port: said.port });
                    }
                    None => drop(known.remove(&other.node)),
                }
            }
        }
        tokio::time::sleep(ASK_EVERY).await;
    }
}

impl Votes {
    /// `answering` followers are alive. A candidate gets only the votes that it reaches, so `unreached_counts` says for
    /// each how many followers it misses.
    fn count(total: usize, answering: usize, unreached_counts: impl Iterator<Item = usize>) -> Self {
        let fewest = unreached_counts.min();
        let reached = fewest.map_or(answering, |unreached| total.saturating_sub(1 + unreached));
        Self { total, remaining: answering.min(reached), has_candidate: fewest.is_some(), lacks_replicas: false }
    }
}

/// The Sentinel addresses of other nodes.
pub fn sentinel_ports(node: &ControlPlane) -> Sentinels {
    node.failover.sentinels.lock().clone()
}

/// Counts the voters of a shard, and those that would remain if `leader` failed.
pub fn count_votes(control: &ControlPlane, group: GroupId, leader: Option<NodeId>) -> Votes {
    // For each voter: its node, whether it answers, and whether it serves clients.
    let voters: Vec<(NodeId, bool, bool)> = match control.cluster() {
        Some(cluster) => {
            let topology = cluster.topology();
            let replicas = topology.iter().flat_map(|known| known.replicas(topology::Group::Shard(ShardId(group.0))));
            let nodes = replicas.filter(|replica| replica.is == Standing::Voter).map(|voter| NodeId(voter.node.0));
            nodes.map(|node| (node, has_answered(control, node), true)).collect()
        }
        None => {
            let voter = |voter: &raft::Member| (voter.node, node_answers(control, voter), !voter.is_vote_only);
            control.home().status().voters.values().map(voter).collect()
        }
    };
    let remaining = || voters.iter().filter(|(node, answers, _)| *answers && Some(*node) != leader);
    let is_fit = |node| control.priority(node) > 0 && !candidacy(control, node).unfit_groups.contains(&group);
    let candidates = remaining().filter(|(node, _, serves)| *serves && is_fit(*node));
    let server_count = remaining().filter(|(_, _, serves)| *serves).count() + answering_learner_count(control);
    let lacks_replicas =
        candidates.clone().any(|(node, ..)| candidacy(control, *node).min_replicas >= server_count as u64);
    let unreached_counts = candidates.map(|(node, ..)| unreached_by(control, group, *node));
    Votes { lacks_replicas, ..Votes::count(voters.len(), remaining().count(), unreached_counts) }
}

/// Outside of a cluster: how many replicas answer that have no vote.
fn answering_learner_count(control: &ControlPlane) -> usize {
    if control.cluster().is_some() {
        return 0;
    }
    let learners = control.home().status().learners;
    learners.values().filter(|learner| !learner.is_vote_only && node_answers(control, learner)).count()
}

/// A node that has not reported is taken to be fit.
fn candidacy(control: &ControlPlane, node: NodeId) -> Candidacy {
    match node == control.id() {
        true => own_candidacy(control),
        false => control.failover.candidacies.lock().get(&node).cloned().unwrap_or_default(),
    }
}

/// This node's answer to [`Request::Candidacy`].
pub(crate) fn own_candidacy(control: &ControlPlane) -> Candidacy {
    let unfit = control.replicas().into_iter().filter(|replica| replica.would_hand_over());
    Candidacy {
        min_replicas: control.config.current().replication.min_replicas().unwrap_or(0) as u64,
        unfit_groups: unfit.filter_map(|replica| Some(replica.group()?.id())).collect(),
        preferred_groups: leader_zone::preferred_groups(control),
    }
}

/// On a shard's leader: how many of the other followers a voter does not reach. 0 elsewhere.
fn unreached_by(node: &ControlPlane, group: GroupId, voter: NodeId) -> usize {
    let report = node.replica_of(group).and_then(|replica| {
        let member = replica.status().voters.into_values().find(|member| member.node == voter)?;
        replica.report_of(member.replica)
    });
    report.map_or(0, |report| report.unreached_count.into())
}

/// Whether a node has answered the latest polls for its profile.
pub fn has_answered(control: &ControlPlane, node: NodeId) -> bool {
    control.silent_ms(node).is_some_and(|ms| ms < SILENT_MS)
}

/// Whether a node has just said that it leads its home shard. It may have lost its majority.
pub fn serves_as_master(control: &ControlPlane, node: NodeId) -> bool {
    has_answered(control, node) && control.profile(node).serving_term > 0
}

/// Outside of a cluster: whether a member is responsive. The leader judges by Raft heartbeats; other nodes judge by
/// their polls for the member's profile.
pub fn node_answers(node: &ControlPlane, member: &raft::Member) -> bool {
    let home = node.home();
    if home.leads() { can_acknowledge(&home, member) } else { has_answered(node, member.node) }
}

/// On the leader: whether a voter answers and, if it is the vote of a Sentinel, has a disk that takes writes.
pub fn can_acknowledge(replica: &shard::Replica, voter: &raft::Member) -> bool {
    replica.hears(voter.replica) && (!voter.is_vote_only || !replica.is_reported_unfit(voter.replica))
}

/// Makes another replica the leader of a shard: the visible replica with the best priority.
///
/// # Errors
/// The reason why the leader cannot be replaced now.
pub async fn replace_leader(node: &Arc<ControlPlane>, group: GroupId) -> Result<(), NotDone> {
    let (leader, successor) = match node.cluster() {
        Some(_) => leader_and_successor(node, ShardId(group.0)),
        None => {
            let status = node.home().status();
            let is_fit = |member: &&raft::Member| {
                status.leader.as_ref().is_some_and(|leader| leader.replica != member.replica)
                    && !member.is_vote_only
                    && is_promotable(node, group, member.node)
                    && node_answers(node, member)
            };
            let members = status.voters.values().chain(status.learners.values().filter(|_| node.is_peered()));
            let best = members.filter(is_fit).min_by_key(|member| node.priority(member.node));
            let successor = best.map(|member| member.replica);
            status.leader.as_ref().map(raft::Member::address).zip(successor)
        }
    }
    .ok_or(NotDone::NoSuccessor)?;
    ask_for_transfer(node, group, leader, successor).await
}

/// Asks the leader to transfer leadership to this replica. In a cluster, the replica must be a voter.
///
/// # Errors
/// The reason why this node cannot become the leader now.
pub async fn take_leadership(node: &Arc<ControlPlane>, replica: &shard::Replica) -> Result<(), NotDone> {
    let (group, leader) = replica.group().zip(replica.status().leader).ok_or("No master is known: ask again")?;
    request_promotion(node, group.id());
    if leader.node == node.id() {
        // This node is an interim leader, or not ready yet.
        return Ok(());
    }
    ask_for_transfer(node, group.id(), leader.address(), group.me().replica).await
}

fn leader_and_successor(node: &ControlPlane, shard: ShardId) -> Option<(raft::PeerAddress, ReplicaId)> {
    let cluster = node.cluster()?;
    let (topology, routes) = (cluster.topology()?, cluster.routes());
    let leader = routes.view()?.leader(shard)?.node;
    let is_fit = |replica: &&topology::Replica| {
        !replica.hidden
            && replica.stays_voter()
            && replica.node != leader
            && is_promotable(node, GroupId(shard.0), NodeId(replica.node.0))
            && cluster.overlay.lock().mark_of(replica.node) == Mark::Live
    };
    let successor = topology.shard(shard)?.replicas.iter().find(is_fit)?;
    let address = crate::peer::addresses::peer(leader, &topology.node(leader)?.endpoint);
    Some((address, ReplicaId(successor.id.0)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_best_connected_candidate_decides_how_many_votes_remain() {
        let remaining =
            |total, answering, unreached: &[usize]| Votes::count(total, answering, unreached.iter().copied()).remaining;
        assert_eq!(remaining(3, 2, &[0, 0]), 2);
        assert_eq!(remaining(3, 2, &[1, 1]), 1, "the followers are cut off from each other");
        assert_eq!(remaining(5, 4, &[3, 1, 1, 1]), 3);
        assert_eq!(remaining(5, 3, &[1, 1, 1]), 3, "a dead voter counts once");
    }
}

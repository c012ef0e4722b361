//! CLUSTER FAILOVER: makes this node's replica the leader of its home shard.
//!
//! Only a voter can lead. So a learner first becomes a voter, through a change of the topology. A voter that is about
//! to lose its vote makes the same change. If the shard has a single voter, the learner replaces that voter. The
//! transfer then takes these steps:
//!
//! 1. On the follower, `request_leadership` sends `Request::TransferLeader` to the leader.
//! 2. On the leader, `answer_transfer` holds back new commands, and waits until the proposed ones have their replies.
//! 3. The leader's Raft ends the lease, waits until the follower has the whole log, and tells the follower to start an
//!    election.
//! 4. On both nodes, shard_status.rs sees the new status. The new leader announces itself with `Request::Leads`.
//! 5. On all nodes, the routes now name the new leader. Clients are redirected, including those whose writes waited on
//!    the old leader.
//! 6. `request_leadership` returns, and the client gets +OK.
//!
//! The leader does not transfer while the voters change, nor to a replica that will lose its vote. The follower asks
//! the current leader repeatedly, so a change of the leader or a late answer causes no error. With FORCE the follower
//! waits longer, because a new leader may have to be elected before the transfer.
//!
//! No write is lost in any case: the new leader was elected by a majority of the shard's voters.
//!
//! Without a cluster, the FAILOVER command starts the same transfer, but on the master.

use std::sync::Arc;
use std::time::Duration;

use raft::{Group, GroupId, ReplicaId};
use shard::Replica;

use crate::cluster::Cluster;
use crate::control_plane::ControlPlane;
use crate::failover::promotion::{refuse_fenced, request_promotion};
use crate::not_done::NotDone;
use crate::peer::messages::{Answer, Request};
use crate::peer::request::ask;
use crate::propagation::topology_changes::change_topology;
use crate::single_shard::voter_set;

/// How long a failover may take while there is a leader.
const WITHIN: Duration = Duration::from_secs(3);
/// How long a failover with FORCE may take: an election, and then a transfer.
const FORCED_WITHIN: Duration = Duration::from_secs(5);
/// How long to wait for an accepted leader transfer to complete. This is longer than a transfer takes.
const ASKED_FOR: Duration = Duration::from_secs(2);
/// The pause between two attempts.
const AGAIN_AFTER: Duration = Duration::from_millis(50);

const NOT_READY: &str = "The node is not ready yet";
const STOPPING: &str = "The node is stopping";
const DEAD: &str = "Master is down or failed, please use CLUSTER FAILOVER FORCE";

/// Requests the leadership of this node's home shard, and waits until this node's replica leads.
///
/// # Errors
/// The reason why the replica does not lead. After a timeout it may still become the leader.
pub async fn request_leadership(node: &ControlPlane, is_forced: bool) -> Result<(), NotDone> {
    let within = if is_forced { FORCED_WITHIN } else { WITHIN };
    let mut refusal = None;
    match tokio::time::timeout(within, request_until_leading(node, &mut refusal)).await {
        Ok(done) => done,
        Err(_) if is_forced => Err("No majority of the shard's voters elects this replica: it may still happen".into()),
        Err(_) => {
            Err(refusal.unwrap_or_else(|| NotDone::from("Nobody handed leadership over in time: it may still happen")))
        }
    }
}

/// Asks for leadership until this node's replica leads. Stores the reason for the last failed attempt in `refusal`.
async fn request_until_leading(node: &ControlPlane, refusal: &mut Option<NotDone>) -> Result<(), NotDone> {
    let home = node.home();
    if home.leads() {
        return Err("You should send CLUSTER FAILOVER to a replica".into());
    }
    let (Some(group), Some(cluster)) = (home.group(), node.cluster()) else { return Err(NOT_READY.into()) };
    request_promotion(node, group.id());
    // A replica that has just started cannot be elected yet.
    group.eligible().await;
    let mut route_changes = cluster.watch_routes();
    while !home.leads() {
        if needs_vote(cluster, group) {
            become_voter(node, cluster, group).await?;
        }
        let asked = tokio::select! {
            biased;
            led = begins_to_lead(&home, &mut route_changes) => return led,
            asked = ask_leader(node, &home, group) => asked,
        };
        match asked {
            TransferReply::Transferred => {
                drop(tokio::time::timeout(ASKED_FOR, begins_to_lead(&home, &mut cluster.watch_routes())).await)
            }
            TransferReply::NotNow => tokio::time::sleep(AGAIN_AFTER).await,
            TransferReply::Refused(why) => {
                *refusal = Some(why);
                tokio::time::sleep(AGAIN_AFTER).await;
            }
        }
    }
    Ok(())
}

/// Whether this node's replica must become a voter first: it is not one, or the topology is about to demote it. A
/// demoted leader would have to transfer leadership again.
fn needs_vote(cluster: &Cluster, group: &Group) -> bool {
    !group.status().borrow().voters.contains_key(&group.me().replica)
        || !is_wanted_to_vote(cluster, group.id(), group.me().replica)
}

/// Whether the topology, as this node knows it, wants this shard replica to be a voter.
fn is_wanted_to_vote(cluster: &Cluster, group: GroupId, replica: ReplicaId) -> bool {
    let Some(topology) = cluster.topology() else { return false };
    let replicas = topology.replicas(topology::Group::Shard(topology::ShardId(group.0)));
    replicas.iter().any(|known| known.id.0 == replica.0 && known.wanted == topology::Standing::Voter)
}

async fn begins_to_lead(home: &Replica, route_changes: &mut tokio::sync::watch::Receiver<u64>) -> Result<(), NotDone> {
    while !home.leads() {
        route_changes.changed().await.map_err(|_| STOPPING)?;
    }
    Ok(())
}

/// The result of a request for a leader transfer. A failed request is repeated.
enum TransferReply {
    /// The leader has transferred leadership to this replica, which will notice that in a moment.
    Transferred,
    /// The leader cannot transfer leadership at this moment, for a temporary reason.
    NotNow,
    /// The request failed. The reason is shown to the operator if all later attempts fail too.
    Refused(NotDone),
}

async fn ask_leader(node: &ControlPlane, home: &Replica, group: &Group) -> TransferReply {
    let Some(transport) = node.transport() else { return TransferReply::Refused(NOT_READY.into()) };
    let Some(leader) = home.status().leader else { return TransferReply::Refused(DEAD.into()) };
    let request = Request::TransferLeader { group: group.id(), to: group.me().replica };
    match ask(transport, &leader.address(), &request).await {
        Some(Answer::Accepted(_)) => TransferReply::Transferred,
        Some(Answer::NotNow) => TransferReply::NotNow,
        Some(Answer::Refused(why)) => TransferReply::Refused(why.into()),
        _ => TransferReply::Refused(DEAD.into()),
    }
}

/// Asks the topology to make this node's replica a voter, and waits until the replica votes.
async fn become_voter(node: &ControlPlane, cluster: &Cluster, group: &Group) -> Result<(), NotDone> {
    let topology = cluster.topology().ok_or(NOT_READY)?;
    let changes = topology::promote(&topology, cluster.me());
    if !changes.is_empty() {
        match change_topology(node, changes).await {
            Ok(Ok(_)) => (),
            Ok(Err(refusal)) => return Err(refusal.to_string().into()),
            Err(_) => return Err("The cluster has no majority to let this replica vote".into()),
        }
    }
    let me = group.me().replica;
    let mut status = group.status();
    let votes = status.wait_for(|status| status.voters.contains_key(&me) && !status.is_joint()).await;
    votes.map(drop).map_err(|_| STOPPING.into())
}

/// Asks the leader of a group, which may be this node, to transfer leadership to `successor`.
pub(crate) async fn ask_for_transfer(
    node: &Arc<ControlPlane>,
    group: GroupId,
    leader: raft::PeerAddress,
    successor: ReplicaId,
) -> Result<(), NotDone> {
    let answer = if leader.node == node.id() {
        Some(answer_transfer(Arc::clone(node), group, successor).await)
    } else {
        let transport = node.transport().ok_or(NotDone::NoSuccessor)?;
        ask(transport, &leader, &Request::TransferLeader { group, to: successor }).await
    };
    match answer {
        Some(Answer::Accepted(_)) => Ok(()),
        Some(Answer::Refused(why)) => Err(why.into()),
        _ => Err("The master did not hand over in time: it may still happen".into()),
    }
}

/// On the leader: handles a leader transfer request by transferring leadership to the replica `to`.
pub(crate) async fn answer_transfer(node: Arc<ControlPlane>, group: GroupId, to: ReplicaId) -> Answer {
    let Some(replica) = node.replica_of(group).filter(|replica| replica.leads() || node.is_interim_leader(group))
    else {
        return Answer::Refused("Another node leads by now, ask again".to_owned());
    };
    if let Err(why) = refuse_fenced(&replica, to) {
        return Answer::Refused(why.to_string());
    }
    let (status, cluster) = (replica.status(), node.cluster());
    // A replica that is about to lose its vote would have to transfer leadership again.
    if status.is_joint() || cluster.is_some_and(|cluster| !is_wanted_to_vote(cluster, group, to)) {
        return Answer::NotNow;
    }
    if let Err(why) = voter_set::grant_vote(&node, &replica, to).await {
        return Answer::Refused(why.to_string());
    }
    if replica.transfer_leadership(|member| member.replica == to).await {
        Answer::Accepted(None)
    } else {
        Answer::Refused("The replica could not take over in time, ask again".to_owned())
    }
}

//! Decides which replica is promoted, according to `replica-priority`. In a cluster, `cluster-replica-no-failover`
//! means priority 0.
//!
//! Elections ignore priorities, because a voter with priority 0 may hold the only complete log. If such a voter wins,
//! it is an **interim leader**. An interim leader replicates its log and changes members, but clients do not see it as
//! the leader. It transfers its leadership as soon as another voter can take over. So does a voter that a check has
//! fenced. A voter that differs without being confirmed by another copy does so too, unless an operator has promoted it.
//!
//! A leader with priority 0 does serve clients if
//! - an operator has promoted it (`REPLICAOF NO ONE`, `FAILOVER TO`, `CLUSTER FAILOVER`);
//! - it served before this election, and has not seen another leader since;
//! - in a cluster, the topology lists it as the shard's leader; or
//! - all other voters that could serve have priority 0 as well, and none is missing. Then nothing has failed, and waiting
//!   would never end.

use std::sync::Arc;
use std::time::Duration;

use raft::{Clock, Group, GroupId, Member, NodeId, ReplicaId, Status};
use shard::{Dissent, Replica};
use topology::{ShardId, Standing};

use crate::cluster::Cluster;
use crate::control_plane::ControlPlane;
use crate::failover::profile::DEFAULT_PRIORITY;
use crate::failover::state::{Eligibility, Leadership};
use crate::failover::successor::{choose_successor, priority_in};
use crate::not_done::NotDone;
use crate::peer::messages::{Answer, Request};
use crate::peer::request::ask;
use crate::single_shard::voter_set;

/// The first version of the peer message format that has profiles and [`Request::Promote`].
pub(crate) const PROMOTION_FORMAT: u8 = 3;
/// How often an interim leader checks whether it may serve, or can transfer its leadership.
pub(crate) const CHECK_EVERY: Duration = Duration::from_millis(100);
/// A replica whose apply is held up for longer, as by a slow read, could not serve as the leader.
const HELD_UP_NS_MAX: u64 = 500_000_000;

/// Decides whether this node serves clients, given the new `status` of a replica's group. Returns true if the node
/// is an interim leader, which does not serve them.
pub(crate) fn decide_on_serving(node: &ControlPlane, replica: &Replica, status: &Status) -> bool {
    let Some(group) = replica.group().map(Group::id) else { return false };
    if !status.leads() {
        let is_replaced = status.leader.as_ref().is_some_and(|leader| leader.node != node.id());
        if is_replaced || node.is_interim_leader(group) {
            node.failover.promotions.step_down(group);
        }
        return false;
    }
    // A new leader may learn that it differs only when it applies the entries before its term.
    let is_fenced = replica.shard.checks.is_fenced() && status.voters.len() > 1;
    let is_unconfirmed = replica.shard.checks.is_unconfirmed();
    let is_decided = match node.failover.promotions.leadership(group) {
        Some(Leadership::Serving) => !is_fenced && !is_unconfirmed || replica.leads(),
        Some(Leadership::Requested) => !is_fenced || replica.leads(),
        Some(Leadership::Interim) | None => false,
    };
    if is_decided {
        return false;
    }
    let has_priority = || priority_in(node, group, node.id()) > 0 || has_no_alternative(node, group, replica, status);
    let eligibility = match is_fenced {
        true => Eligibility::Never,
        false if !is_unconfirmed && has_priority() => Eligibility::Always,
        false => Eligibility::OnRequest,
    };
    node.failover.promotions.lead(group, eligibility, &node.clock) == Leadership::Interim
}

/// Whether `node` may serve clients as the leader of a shard without an operator's request, as far as this node knows.
pub(crate) fn is_promotable(control: &ControlPlane, group: GroupId, node: NodeId) -> bool {
    priority_in(control, group, node) > 0 && !is_unconfirmed(control, group, node)
        || node == control.id() && control.failover.promotions.leadership(group).is_some_and(Leadership::serves)
}

/// Whether the last check has found that the copy on `node` differs, and no other copy confirms it.
fn is_unconfirmed(control: &ControlPlane, group: GroupId, node: NodeId) -> bool {
    control.replica_of(group).filter(|replica| replica.shard.checks.is_disputed()).is_some_and(|replica| {
        let status = replica.status();
        let mut members = status.voters.values().chain(status.learners.values()).filter(|member| member.node == node);
        members.any(|member| replica.shard.checks.dissent_of(member.replica) == Some(Dissent::Unconfirmed))
    })
}

/// On the leader: whether no other voter can ever serve, although no server of the shard is missing.
fn has_no_alternative(control: &ControlPlane, group: GroupId, replica: &Replica, status: &Status) -> bool {
    let mut servers = status.voters.values().filter(|voter| voter.node != control.id() && !voter.is_vote_only);
    let members = || status.voters.values().chain(status.learners.values());
    let answers = |node: topology::NodeId| members().any(|one| one.node.0 == node.0 && replica.hears(one.replica));
    let topology = control.cluster().and_then(Cluster::topology);
    status.voters.len() == 1
        || servers.all(|voter| priority_in(control, group, voter.node) == 0 && replica.hears(voter.replica))
            && topology.is_none_or(|topology| topology.homes(ShardId(group.0)).all(answers))
}

/// Records that an operator wants this node to lead the group, whatever its priority. A fenced replica ignores that.
pub(crate) fn request_promotion(node: &ControlPlane, group: GroupId) {
    node.failover.promotions.request(group, node.clock.monotonic_ns());
}

/// Drops the promotion state of the groups in which this node no longer has a replica.
pub(crate) fn forget_ended_promotions(node: &ControlPlane) {
    let held: Vec<GroupId> = node.replicas().iter().filter_map(|replica| replica.group().map(Group::id)).collect();
    node.failover.promotions.retain(&held);
}

/// On the leader, outside of a cluster: prepares a leader transfer to the member `to`, and makes it a voter if
/// necessary. `is_named` means that an operator has chosen the member, so it will serve regardless of its priority.
///
/// # Errors
/// If the member does not answer, must not be promoted, or cannot become a voter now.
pub async fn prepare_promotion(node: &ControlPlane, to: ReplicaId, is_named: bool) -> Result<(), NotDone> {
    let home = node.home();
    let (status, group) = (home.status(), home.group().ok_or(NotDone::NoMajority)?);
    refuse_fenced(&home, to)?;
    let (member, transport) = status.member(to).zip(node.transport()).ok_or(NotDone::NoSuccessor)?;
    if node.network.formats.may_read_messages(member.node, PROMOTION_FORMAT) {
        // The member's priority may have become 0 since the last poll.
        let request = if is_named { Request::Promote(group.id()) } else { Request::Profile };
        let answer = ask(transport, &member.address(), &request).await.ok_or(NotDone::NoSuccessor)?;
        if matches!(answer, Answer::Profile(profile) if profile.priority == 0) {
            return Err(NotDone::NoSuccessor);
        }
    }
    voter_set::grant_vote(node, &home, to).await
}

/// Refuses to promote the member `to` of this replica's group.
///
/// # Errors
/// If the last check has fenced that member.
pub fn refuse_fenced(replica: &Replica, to: ReplicaId) -> Result<(), NotDone> {
    match replica.shard.checks.dissent_of(to) == Some(Dissent::Fenced) {
        true => Err("The replica differs from its master: replace its copy with cairn-admin resync".into()),
        false => Ok(()),
    }
}

/// Before the node stops: transfers leadership to the voter with the best priority. Does nothing in a cluster, or
/// if all voters have the default priority.
pub(crate) async fn transfer_by_priority(node: &ControlPlane, replica: &Replica) {
    let status = replica.status();
    let is_set = status.voters.values().any(|voter| node.priority(voter.node) != DEFAULT_PRIORITY);
    if !is_set || node.cluster().is_some() {
        return;
    }
    if let Some(to) = choose_successor(node, replica, |member| is_voting_candidate(node, replica, &status, member)) {
        replica.transfer_leadership(|member| member.replica == to).await;
    }
}

/// Whether a member votes, may serve clients, and is neither about to lose its vote nor stopping.
pub(super) fn is_voting_candidate(node: &ControlPlane, replica: &Replica, status: &Status, member: &Member) -> bool {
    let Some(group) = replica.group().map(Group::id) else { return false };
    let stays = |cluster: &Cluster| {
        let keeps_vote = |topology: Arc<topology::Topology>| {
            let mut replicas = topology.replicas(topology::Group::Shard(ShardId(group.0))).iter();
            replicas.any(|known| known.id.0 == member.replica.0 && known.wanted == Standing::Voter)
        };
        let stopping = cluster.stopping(node.clock.monotonic_ns());
        !stopping.contains(&topology::NodeId(member.node.0)) && cluster.topology().is_some_and(keeps_vote)
    };
    status.voters.contains_key(&member.replica)
        && !member.is_vote_only
        && is_promotable(node, group, member.node)
        && node.cluster().is_none_or(stays)
}

/// Whether something that concerns only this replica keeps it from applying its log.
pub(super) fn is_held_up(node: &ControlPlane, replica: &Replica) -> bool {
    replica.shard.held_up_ns(node.clock.monotonic_ns()) >= HELD_UP_NS_MAX
}

/// Transfers a group's leadership away whenever this node is its interim leader, or was elected and is held up. Ends
/// when the group stops.
pub(crate) async fn leave_interim(node: Arc<ControlPlane>, replica: Arc<Replica>, group: Group) {
    let (mut observed, mut of_group) = (replica.watch_status(), group.status());
    loop {
        tokio::select! {
            biased;
            _ = of_group.wait_for(|status| status.stopped.is_some()) => return,
            _ = observed.wait_for(|status| status.leads() && !status.ready) => (),
        }
        let status = replica.status();
        if (node.is_interim_leader(group.id()) || is_held_up(&node, &replica))
            && !status.is_joint()
            && let Some(to) =
                choose_successor(&node, &replica, |member| is_voting_candidate(&node, &replica, &status, member))
        {
            replica.transfer_leadership(|member| member.replica == to).await;
        }
        tokio::time::sleep(CHECK_EVERY).await;
    }
}

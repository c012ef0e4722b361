//! Whether a shard takes writes after one failure, as far as this node's settings and clients decide that.

use std::sync::Arc;

use admin_api::{Problem, short_id};
use raft::{Member, NodeId};
use shard::{Replica, ReplicaHost as _};

use super::{is_paused, problem, why_no_connections};
use crate::service::Service;

/// Why a shard needs a node although it has a majority without it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::admin) enum Need {
    SuccessorIsPaused,
    SuccessorIsFull,
    SuccessorLacksReplicas,
    AllReplicas,
    NoSuccessor,
    SecondVoter,
}

impl Need {
    fn text(self) -> &'static str {
        match self {
            Self::SuccessorIsPaused => "CLIENT PAUSE there would hold back writes after a failover",
            Self::SuccessorIsFull => "clients could not connect there after a failover",
            Self::SuccessorLacksReplicas => "min-replicas-to-write there needs more replicas than a failover leaves",
            Self::AllReplicas => "min-replicas-to-write needs all of its replicas",
            Self::NoSuccessor => {
                "all of its replicas have priority 0 (in a cluster also cluster-replica-no-failover), or differ"
            }
            Self::SecondVoter => "its only replica is in initial-members, and will be its second voter",
        }
    }
}

/// The nodes without which the shard would take no writes although it kept its majority, and why, as far as the
/// settings and the clients of this node decide that.
pub(in crate::admin) fn needed_nodes(node: &Service, replica: &Arc<Replica>) -> Option<(Vec<NodeId>, Need)> {
    let (group, status) = (replica.group()?, replica.status());
    let is_other = |member: &&Member| member.node != node.control.id() && !member.is_vote_only;
    let required = node.config.current().replication.min_replicas();
    if !replica.leads() {
        let leader = status.leader.as_ref().filter(|leader| leader.node != node.control.id())?;
        let may_lead =
            status.voters.contains_key(&group.me().replica) && node.control.may_serve(group.id(), group.me());
        let others = status.voters.values().chain(status.learners.values()).filter(is_other);
        let left_count = others.filter(|member| member.node != leader.node).count();
        if may_lead && is_paused(node) {
            return Some((vec![leader.node], Need::SuccessorIsPaused));
        }
        if may_lead && why_no_connections(node).is_some() {
            return Some((vec![leader.node], Need::SuccessorIsFull));
        }
        let why = Need::SuccessorLacksReplicas;
        return required.filter(|required| may_lead && *required > left_count).map(|_| (vec![leader.node], why));
    }
    if let Some(learner) = control::future_second_voter(&node.control) {
        return Some((vec![learner], Need::SecondVoter));
    }
    if required.is_some_and(|required| node.good_replica_count(replica) == required) {
        let others = status.voters.values().chain(status.learners.values()).filter(is_other);
        let all = others.map(|member| member.node).chain([node.control.id()]);
        return Some((all.collect(), Need::AllReplicas));
    }
    let mut others = status.voters.values().filter(is_other).peekable();
    let has_no_successor = others.peek().is_some() && others.all(|member| !node.control.may_serve(group.id(), member));
    has_no_successor.then(|| (vec![node.control.id()], Need::NoSuccessor))
}

pub(super) fn of_availability(node: &Service, replica: &Arc<Replica>) -> Option<Problem> {
    let group = replica.group()?.id();
    let id = group.to_string();
    let found = if node.control.is_interim_leader(group) && replica.is_in_touch() {
        let text = format!("has won the election of shard {}, but may not serve it", short_id(&id));
        let advice = match node.control.cluster() {
            _ if replica.shard.checks.is_unconfirmed() => {
                "its copy differs from its master's, so start that master. If it is lost or wrong, choose one of the \
                 copies with `cairn-admin failover --to`"
            }
            _ if replica.shard.checks.is_fenced() => "start the other nodes, because its copy differs from theirs",
            None => "start the other nodes; if they are lost, promote it with REPLICAOF NO ONE",
            Some(_) if Arc::ptr_eq(replica, &node.control.home()) => {
                "start the other nodes; if they are lost, promote it with CLUSTER FAILOVER FORCE"
            }
            Some(_) => {
                "start the other nodes; if they are lost, send CLUSTER FAILOVER FORCE to a replica that `cairn-admin nodes` \
                 lists for that shard, not to NODE. If there is none, set cluster-replica-no-failover to no"
            }
        };
        Problem { is_outage: true, ..problem("leader", text, advice) }
    } else {
        // The node reports once that it accepts no connections, and not for each shard.
        let (_, why) = needed_nodes(node, replica)
            .filter(|(_, why)| *why != Need::SuccessorIsFull && replica.shard.applied.serves_any())?;
        let role = if replica.leads() { "leads" } else { "has a replica of" };
        let text = format!("{role} shard {}, which one failure would stop: {}", short_id(&id), why.text());
        let advice = match why {
            _ if is_paused(node) => "wait, or send CLIENT UNPAUSE",
            Need::NoSuccessor if replica.shard.checks.is_disputed() => "follow the advice for the copies that differ",
            Need::SecondVoter => "start the other initial-members with an empty dir, or add a third server",
            _ => "change that setting, or add a replica",
        };
        Problem { allows_restart: true, ..problem("member", text, advice) }
    };
    Some(Problem { shard: id, ..found })
}

//! The function libraries of the cluster: how they are changed, and how they get into the log of every shard. The
//! definitions of search indexes and the loaded modules are a part of the same payload.
//!
//! 1. `change_functions` stores the new libraries in the topology.
//! 2. On each shard's leader, the reconciler proposes the new libraries to the shard's log (`FunctionsProposer`).
//! 3. `functions_are_everywhere` polls the leaders until every shard has applied the libraries.
//!
//! So FUNCTION LOAD can reply once every shard has applied the new functions.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft::{Class, Clock, GroupId, Transport};
use shard::Replica;
use topology::{Change, Functions, ShardId};

use crate::cluster::{Cluster, Decision, Undecided};
use crate::control_plane::ControlPlane;
use crate::peer::addresses::peer;
use crate::peer::messages::{Answer, Request};
use crate::peer::request::extra_time_for;
use crate::propagation::topology_changes::change_topology;
use crate::upgrade::negotiation;

/// How long a client waits until all shards have the new functions.
const EVERYWHERE_WITHIN: Duration = Duration::from_secs(2);
/// How long a shard's leader may take to answer.
const ANSWER_WITHIN: Duration = Duration::from_millis(500);
/// The pause before the leaders are asked again.
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(10);
/// A proposal that is not applied after this time may be lost, and is repeated.
const PROPOSE_AGAIN_AFTER: Duration = Duration::from_secs(5);
/// The pause before a shard's members are asked again whether they can read the log entry format that carries
/// functions.
const AGREE_AGAIN_AFTER: Duration = Duration::from_secs(1);

/// The function libraries of the cluster, as this node knows them. `None` outside of a cluster, and until the
/// topology is known.
pub fn current_functions(node: &ControlPlane) -> Option<Functions> {
    Some(node.cluster()?.topology()?.functions().clone())
}

/// Replaces the function libraries of the cluster. Build `payload` from [`current_functions`], and pass their version
/// plus 1 as `version`. If the libraries have changed meanwhile, the refusal is
/// [`Refusal::FunctionsChanged`](topology::Refusal::FunctionsChanged): read them again and retry.
///
/// # Errors
/// [`Undecided`] if the result is not known in time.
pub async fn change_functions(node: &ControlPlane, version: u64, payload: &[u8]) -> Result<Decision, Undecided> {
    change_topology(node, vec![Change::SetFunctions { version, payload: payload.into() }]).await
}

/// Whether all other nodes can read this log entry format. Polls the nodes once more before it returns false.
pub async fn all_read_entries_of(node: &ControlPlane, format: u8) -> bool {
    // The only shard may have written the format already, under a leader that this node has never polled.
    let is_written = node.cluster().is_none() && node.home().shard.formats.written() >= format;
    if is_written && !node.config.current().hold_formats.is_first() {
        return true;
    }
    let all_read = || {
        let others = node.other_nodes().into_iter().map(|other| other.node);
        negotiation::writable(node, others).entry >= format
    };
    if !all_read() {
        negotiation::ask_now(node).await;
    }
    all_read()
}

/// Waits until the leader of every shard reports that it has applied this version of the functions, or a later one.
/// Returns false after 2 s, and logs the missing shards; they get the functions as soon as they have a leader that
/// knows the topology. Also returns false if this node does not know the topology.
pub async fn functions_are_everywhere(node: &ControlPlane, version: u64) -> bool {
    let Some(topology) = node.cluster().and_then(Cluster::topology) else { return false };
    let mut missing: Vec<ShardId> = topology.shards().keys().copied().collect();
    let asking = async {
        loop {
            missing = without_functions(node, &missing, version).await;
            if missing.is_empty() {
                return;
            }
            tokio::time::sleep(ASK_AGAIN_AFTER).await;
        }
    };
    let is_done = tokio::time::timeout(EVERYWHERE_WITHIN, asking).await.is_ok();
    if !is_done {
        let shards = missing.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ");
        tracing::warn!(version, shards, "these shards could not be reached, and run the functions from before");
    }
    is_done
}

/// Polls the leaders of `shards`. Returns the shards whose functions are older than `version`, or whose leader does
/// not answer.
async fn without_functions(control: &ControlPlane, shards: &[ShardId], version: u64) -> Vec<ShardId> {
    let Some((cluster, topology)) = control.cluster().and_then(|cluster| Some((cluster, cluster.topology()?))) else {
        return shards.to_vec();
    };
    let (routes, mut asked, mut missing) = (cluster.routes(), Vec::new(), Vec::new());
    // A shard that was removed in the meantime needs no functions.
    for &shard in shards.iter().filter(|shard| topology.shard(**shard).is_some()) {
        let leader = routes.view().and_then(|view| view.leader(shard)).map(|leader| leader.node);
        let other =
            leader.filter(|leader| *leader != cluster.me()).and_then(|leader| topology.nodes().get_key_value(&leader));
        match (other, control.transport()) {
            (Some((id, node)), Some(transport)) => {
                let request = Request::FunctionsVersion(GroupId(shard.0)).encode();
                let to = peer(*id, &node.endpoint);
                asked.push((shard, transport.request(&to, Class::Control, request.into(), ANSWER_WITHIN)));
            }
            _ if functions_version(control, GroupId(shard.0)).is_some_and(|applied| applied >= version) => (),
            _ => missing.push(shard),
        }
    }
    for (shard, answer) in asked {
        let answer = answer.await.ok().and_then(|answer| Answer::decode(&answer));
        if !matches!(answer, Some(Answer::Index(applied)) if applied >= version) {
            missing.push(shard);
        }
    }
    missing
}

/// The version of the functions that a shard has applied, if this node leads it.
pub(crate) fn functions_version(node: &ControlPlane, group: GroupId) -> Option<u64> {
    let replica = node.replica_of(group).filter(|replica| replica.leads())?;
    Some(replica.shard.applied.functions_version())
}

/// Proposes the topology's functions to the log of a shard that this node leads. It remembers its last proposal, to
/// limit retries.
#[derive(Debug, Default)]
pub(crate) struct FunctionsProposer {
    /// The Raft term and the functions version of the last proposal.
    last: (u64, u64),
    /// Until this time, the same proposal is not repeated.
    until_ns: u64,
}

impl FunctionsProposer {
    /// Proposes the functions of the topology, if they are newer than those of the shard.
    pub(crate) async fn maybe_propose(&mut self, node: &ControlPlane, replica: &Replica, functions: &Functions) {
        let (now_ns, next) = (node.clock.monotonic_ns(), (replica.status().term, functions.version));
        let has_older = || replica.shard.applied.functions_version() < functions.version;
        if !self.is_due(next, now_ns) || !has_older() {
            return;
        }
        let is_agreed = || replica.shard.formats.allows(shard::Functions::format_of(&functions.payload));
        if !is_agreed() {
            negotiation::agree_now(node, replica).await;
        }
        let pause = if is_agreed() {
            let payload = Bytes::from_owner(Arc::clone(&functions.payload));
            replica.shard.batches.propose_functions(functions.version, &payload, now_ns);
            PROPOSE_AGAIN_AFTER + extra_time_for(payload.len())
        } else {
            AGREE_AGAIN_AFTER
        };
        self.record(next, now_ns, pause);
    }

    /// Whether to propose `next`, a term and a functions version, now.
    fn is_due(&self, next: (u64, u64), now_ns: u64) -> bool {
        next.1 > 0 && (next != self.last || now_ns >= self.until_ns)
    }

    fn record(&mut self, tried: (u64, u64), now_ns: u64, pause: Duration) {
        let pause_ns = u64::try_from(pause.as_nanos()).unwrap_or(u64::MAX);
        (self.last, self.until_ns) = (tried, now_ns.saturating_add(pause_ns));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_is_proposed_again_only_after_a_while() {
        let mut proposals = FunctionsProposer::default();
        assert!(!proposals.is_due((3, 0), 9), "the cluster never had any functions");
        assert!(proposals.is_due((3, 1), 9));
        proposals.record((3, 1), 9, Duration::from_nanos(5));
        assert!(!proposals.is_due((3, 1), 13) && proposals.is_due((3, 1), 14));
        assert!(proposals.is_due((3, 2), 10), "the functions have changed again");
        assert!(proposals.is_due((4, 1), 10), "the proposal may be lost with the leadership");
    }
}

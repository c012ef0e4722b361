//! Opens the replicas that this node held before it started. If a replica is quarantined (quarantine/decision.rs) and
//! its group continues without it, the node asks the topology to replace it by a fresh replica.
//!
//! The metadata group is different. Every node has a replica of that group, and the replica keeps its id as long as the
//! node belongs to the cluster. So this replica is not replaced. It restarts with an empty log, once the group no
//! longer relies on what it had acknowledged:
//!
//! 1. A majority follows a leader without this replica; see quarantine/decision.rs.
//! 2. The node asks the topology to make the replica a learner. The node repeats this request, because the planner
//!    makes the replica a voter again whenever its node is alive.
//! 3. The leader confirms that the replica does not vote, and that this membership is committed.
//! 4. The replica drops its log, is opened, and receives everything again. After that it may vote.
//!
//! While the replica catches up, it replays old memberships. For example, the node that bootstrapped the cluster finds
//! itself to be the only voter. So the replica does not stand for election until its log is as long as the leader's log
//! was when the catch-up began. Until then, a restart quarantines the replica again.
//!
//! A metadata group with three voters drops to one voter for a moment during this procedure, because the number of
//! voters is always odd.

use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use raft::{LogChange, LogId, LogStore, PeerAddress, StoredMembers};
use topology::{Change, Replica, ReplicaId, ShardId, Standing, Topology};

use super::Reconciler;
use super::groups::{open_meta, open_replica};
use crate::cluster::encode_change;
use crate::peer::addresses::peer;
use crate::peer::messages::{Answer, Identity, LogState, ReplicaLog, Request};
use crate::peer::request::ask;
use crate::propagation::topology_changes::change_topology;
use crate::quarantine::decision::{self, QuarantineDecision};

/// The pause between two rounds of requests.
const AGAIN_AFTER: Duration = Duration::from_millis(200);
/// After this time without answers, the node starts to answer clients without its data. Its addresses for the other
/// nodes may all be wrong, and an operator must be able to correct one with CLUSTER MEET.
const ALONE_AFTER: Duration = Duration::from_secs(3);
/// How long the known voters may take to report what a replica had acknowledged. After that the topology is read again,
/// because those voters may have been replaced.
const HEARD_WITHIN: Duration = Duration::from_secs(30);
/// How long a shard replica waits for the topology at startup. This is longer than the node's replica of the metadata
/// group takes to restart. If the metadata group has no majority, shards continue without the topology.
const TOPOLOGY_WITHIN: Duration = Duration::from_secs(10);

/// The role of this node's replica of the metadata group, according to the other nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum MetaRole {
    /// The replica votes, or may still vote, as far as the leader knows.
    Voter,
    /// The replica does not vote. The value is the end of the leader's log when it answered.
    Learner(LogId),
    /// No leader has answered.
    Unknown,
}

/// Opens a shard replica. If the replica is quarantined and its group continues without it, asks the topology to
/// replace it instead.
pub(super) async fn open_or_replace(reconciler: Reconciler, identity: Identity) {
    let node = &reconciler.node;
    let shard = ShardId(identity.group.0);
    // Compare only the ids, because joining a cluster meanwhile clears the initial voters.
    let is_same = |held: &Identity| (held.group, held.replica) == (identity.group, identity.replica);
    let is_held = || node.local.manifest().shards.iter().any(|held| is_same(&held.identity));
    // The node has left its cluster, the topology has already replaced the replica, or its shard was recovered.
    let was_superseded = reconciler.cluster().recovery.marks.watch(identity.replica);
    let is_over = || !is_held() || was_superseded();
    let Some(decision) = unless(is_over, decide_quarantine(&reconciler, &identity, shard)).await else { return };
    let done = match decision {
        Ok(QuarantineDecision::Usable) if is_held() => open_replica(&reconciler, identity.clone()).await,
        Ok(QuarantineDecision::Usable) => Ok(()),
        Ok(QuarantineDecision::Superseded(_)) => {
            tracing::warn!(group = %identity.group, "the group continues without this replica: a fresh replica replaces it");
            // Repeat the request until the topology has replaced the replica and this node has removed it. The topology
            // refuses the surplus requests.
            while is_held() {
                let (old, replica) = (ReplicaId(identity.replica.0), ReplicaId(node.random.next_u64()));
                let _ = change_topology(node, vec![Change::Renew { shard, old, replica }]).await;
                tokio::time::sleep(AGAIN_AFTER).await;
            }
            Ok(())
        }
        Err(why) => Err(why),
    };
    // A replica that was removed in the meantime may fail to open, because its log is gone.
    if let Err(why) = done
        && is_held()
    {
        node.fail(why.to_string());
    }
}

/// Runs `work`, but no further step of it once `is_over` holds.
async fn unless<T>(is_over: impl Fn() -> bool, work: impl Future<Output = T>) -> Option<T> {
    let mut work = pin!(work);
    loop {
        let step = poll_fn(|context| if is_over() { Poll::Ready(None) } else { work.as_mut().poll(context).map(Some) });
        if let Ok(done) = tokio::time::timeout(AGAIN_AFTER, step).await {
            return done;
        }
    }
}

async fn decide_quarantine(
    reconciler: &Reconciler,
    identity: &Identity,
    shard: ShardId,
) -> io::Result<QuarantineDecision> {
    let (node, store, transport) = (&reconciler.node, &reconciler.log_store, &reconciler.transport);
    let is_quarantined = loop {
        let timeout = if node.is_loaded() { HEARD_WITHIN } else { ALONE_AFTER };
        let others = others(reconciler, shard, |replica| replica.is == Standing::Voter);
        let arises = decision::check(node, store, transport, identity, &others);
        if let Ok(arises) = tokio::time::timeout(timeout, arises).await {
            break arises?;
        }
        if reconciler.cluster().topology().is_some() {
            node.answer_clients();
        }
    };
    let topology = async {
        while reconciler.cluster().topology().is_none() {
            tokio::time::sleep(AGAIN_AFTER).await;
        }
    };
    // Wait for the topology: without it, a leader does not know which nodes clients may see as leaders.
    let _ = tokio::time::timeout(TOPOLOGY_WITHIN, topology).await;
    if !is_quarantined {
        return Ok(QuarantineDecision::Usable);
    }
    // Ask the nodes in the topology too: a learner's log may list no members, and an older copy lists outdated ones.
    decision::wait_for_decision(node, store, transport, identity, &others(reconciler, shard, |_| true)).await
}

/// The peer addresses of the other nodes whose replica of the shard satisfies `predicate`, according to this node's
/// topology.
fn others(reconciler: &Reconciler, shard: ShardId, predicate: fn(&Replica) -> bool) -> Vec<PeerAddress> {
    let Some(topology) = reconciler.cluster().topology() else { return Vec::new() };
    let replicas = topology.shard(shard).map(|shard| shard.replicas.as_slice()).unwrap_or_default();
    let such = replicas.iter().filter(|replica| replica.node != reconciler.cluster().me() && predicate(replica));
    such.filter_map(|replica| Some(peer(replica.node, &topology.node(replica.node)?.endpoint))).collect()
}

/// Opens the node's replica of the metadata group. The replica restarts with an empty log if it is quarantined and the
/// group continues without it.
pub(super) async fn open_or_restart_meta(reconciler: Reconciler, identity: Identity, first: Option<Topology>) {
    let opened = async {
        let (node, store, transport) = (&reconciler.node, &reconciler.log_store, &reconciler.transport);
        let is_quarantined =
            tokio::time::timeout(ALONE_AFTER, decision::check(node, store, transport, &identity, &[])).await;
        let is_heard = is_quarantined.is_ok();
        let is_quarantined = is_quarantined.unwrap_or(Ok(false))?;
        if is_quarantined
            && let QuarantineDecision::Superseded(members) =
                decision::wait_for_decision(node, store, transport, &identity, &[]).await?
        {
            tracing::warn!(group = %identity.group, "the metadata group continues without this replica: the replica restarts with an empty log");
            return restart_with_empty_log(&reconciler, identity, &members).await;
        }
        open_meta(&reconciler, identity.clone(), first, None).await?;
        // The replica was opened even if no node has answered, because only this replica can give the node the
        // addresses of the other nodes. In that case, keep asking.
        if is_heard { Ok(()) } else { ask_until_heard(&reconciler, &identity).await }
    };
    if let Err(why) = opened.await {
        reconciler.node.fail(why.to_string());
    }
}

/// Keeps asking the other nodes what the replica had acknowledged. Used when no node answered before the replica was
/// opened.
async fn ask_until_heard(reconciler: &Reconciler, identity: &Identity) -> io::Result<()> {
    let (node, store, transport) = (&reconciler.node, &reconciler.log_store, &reconciler.transport);
    // Ask all members of the metadata group, which means all nodes, because the voters may be gone for good.
    let others = elsewhere(reconciler, &StoredMembers::read(store, identity.group).await?);
    let is_current = || node.local.manifest().meta.as_ref() == Some(identity);
    let was_superseded = reconciler.cluster().recovery.marks.watch(identity.replica);
    let is_over = || !is_current() || was_superseded();
    if unless(is_over, decision::check(node, store, transport, identity, &others)).await.transpose()? == Some(true) {
        return Err(io::Error::other("the data directory is an older copy: started again, this node gets a fresh one"));
    }
    Ok(())
}

async fn restart_with_empty_log(
    reconciler: &Reconciler,
    identity: Identity,
    members: &StoredMembers,
) -> io::Result<()> {
    let node = &reconciler.node;
    let others = elsewhere(reconciler, members);
    let end = loop {
        match meta_role(reconciler, &identity, &others).await {
            MetaRole::Learner(end) => break end,
            MetaRole::Voter | MetaRole::Unknown => tokio::time::sleep(AGAIN_AFTER).await,
        }
    };
    // The other nodes must forget what the replica had acknowledged. Otherwise they would get it quarantined again at
    // its next start.
    let shortened = Request::Truncated { group: identity.group, replica: identity.replica };
    for address in &others {
        ask(&reconciler.transport, address, &shortened).await;
    }
    // Clear the initial voters BEFORE the log is dropped: with an empty log and initial voters, the group would be
    // bootstrapped again.
    let identity = Identity { initial_voters: Vec::new(), ..identity };
    node.local.change_manifest(|manifest| manifest.meta = Some(identity.clone()))?;
    reconciler.log_store.submit_and_wait(identity.group, LogChange::Forget).await?;
    reconciler.log_store.submit_and_wait(identity.group, LogChange::Quarantine).await?;
    node.quarantine.acknowledged.forget(identity.group, identity.replica);
    node.quarantine.end(identity.group);
    let group = identity.group;
    let meta = open_meta(reconciler, identity, None, Some(end)).await?;
    let open = meta.group().cloned().expect("it was opened");
    if open.caught_up().await {
        reconciler.log_store.submit_and_wait(group, LogChange::MarkComplete).await?;
    }
    Ok(())
}

fn elsewhere(reconciler: &Reconciler, members: &StoredMembers) -> Vec<PeerAddress> {
    members.members().filter(|member| member.node != reconciler.node.id()).map(raft::Member::address).collect()
}

/// Asks the leader of the metadata group for this replica's role. If the replica is a voter, asks the leader to make it
/// a learner.
async fn meta_role(reconciler: &Reconciler, identity: &Identity, others: &[PeerAddress]) -> MetaRole {
    let (group, replica) = (identity.group, identity.replica);
    for address in others {
        let answer = ask(&reconciler.transport, address, &Request::ReplicaLog { group, replica }).await;
        let Some(Answer::ReplicaLog { held: Some(ReplicaLog { replica: leader, state, counts_on_asker }), .. }) =
            answer
        else {
            continue;
        };
        if state != (LogState::Complete { leads: true }) {
            continue;
        }
        if counts_on_asker {
            let learner =
                Change::Want { group: topology::Group::Meta, replica: ReplicaId(replica.0), wanted: Standing::Learner };
            let change = encode_change(reconciler.node.random.next_u64(), &[vec![learner]]);
            ask(&reconciler.transport, address, &Request::Change(group, change.into())).await;
            return MetaRole::Voter;
        }
        // Report the truncation BEFORE the replica is opened. Otherwise the leader would still rely on the replica's
        // old log.
        if ask(&reconciler.transport, address, &Request::Truncated { group, replica }).await
            != Some(Answer::Accepted(None))
        {
            return MetaRole::Unknown;
        }
        // `IsMember` is refused if the cluster has forgotten this node. Continue anyway: the node detects that
        // separately; see reset.rs.
        let is_member = ask(&reconciler.transport, address, &Request::IsMember(group, replica)).await;
        let end = ask(&reconciler.transport, address, &Request::LastAcknowledged { group, replica: leader }).await;
        return match (is_member, end) {
            (Some(Answer::Accepted(_) | Answer::Refused(_)), Some(Answer::Acknowledged(Some(end)))) => {
                MetaRole::Learner(end)
            }
            _ => MetaRole::Unknown,
        };
    }
    MetaRole::Unknown
}

//! CLUSTER MEET: a single-node cluster joins another cluster. Every step can be repeated, also after a crash.
//!
//! 1. The node asks the other node for its cluster (`Request::Hello`). If both are in the same cluster, the MEET is
//!    done. If both clusters have several nodes, the MEET is refused. Otherwise the single-node cluster joins the other
//!    one. Of two single-node clusters, the one with the higher id joins.
//! 2. The joining node applies `Change::Joining` to its own topology, which then accepts no other change.
//! 3. The joining node sends `Request::Admit`. The other cluster adds the node, its shard and its slots to its
//!    topology. If that cluster refuses, the joining node applies `Change::UndoJoining`.
//! 4. Once admitted, the node applies `Change::Joined`, which ends its old metadata group. The node continues with its
//!    replica of the other cluster's metadata group.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use config::Users;
use platform::tasks;
use raft::{Clock, GroupId, ReplicaId, TransportError};
use topology::{Change, ClusterId, Functions, Meeting, Phase, Refusal};

use super::Reconciler;
use super::groups::{forget, open_meta};
use crate::cluster::{Cluster, MEETS_MAX, Meet, Meta, Undecided};
use crate::control_plane::ControlPlane;
use crate::identity::duplicates::{is_taken, warn_once};
use crate::identity::manifest::Joining;
use crate::identity::single_process;
use crate::peer::addresses::{any_node_at, peer};
use crate::peer::messages::{Answer, Identity, Request};
use crate::peer::request::{ask, try_ask};
use crate::propagation::functions::current_functions;
use crate::propagation::topology_changes::{change_topology, change_topology_of};
use crate::propagation::user_warnings;
use crate::upgrade::negotiation;

/// How long a MEET is tried while the other node does not answer or is joining another cluster itself.
const MEET_WITHIN: Duration = Duration::from_secs(15);
/// The pause between two attempts.
const AGAIN_AFTER: Duration = Duration::from_millis(100);

/// The result of an attempt.
enum Attempt {
    Done,
    /// Try again. The text gives the reason.
    Again(String),
    Refused(String),
}

fn busy() -> Attempt {
    Attempt::Again("the node did not answer, or is busy".to_owned())
}

/// A MEET that is not finished.
struct PendingMeet {
    address: String,
    /// The node's `reset_count` when the MEET was requested. The MEET is dropped if the node is reset again.
    reset_count: u64,
    began_ns: u64,
    /// When the last failed attempt was made.
    tried_ns: Option<u64>,
}

/// Runs the requested MEETs as long as the node runs. Tries them in turn, so a MEET that gets no answer does not delay
/// the others.
pub(super) async fn run(reconciler: Reconciler) {
    let waiting = reconciler.cluster().waiting_meets.lock().take();
    let mut meets = waiting.expect("only one task runs the MEETs of a node");
    resume(&reconciler).await;
    let mut pending: VecDeque<PendingMeet> = VecDeque::new();
    loop {
        while pending.len() < MEETS_MAX {
            let next = if pending.is_empty() { meets.recv().await } else { meets.try_recv().ok() };
            let Some((Meet { address }, reset_count)) = next else { break };
            let began_ns = reconciler.node.clock.monotonic_ns();
            pending.push_back(PendingMeet { address, reset_count, began_ns, tried_ns: None });
        }
        let Some(mut next) = pending.pop_front() else { return };
        if try_once(&reconciler, &mut next).await {
            pending.push_back(next);
        }
    }
}

/// Tries a MEET, after a pause since the last attempt. Returns whether it must be tried again.
async fn try_once(reconciler: &Reconciler, next: &mut PendingMeet) -> bool {
    let (clock, address) = (&reconciler.node.clock, next.address.as_str());
    if let Some(tried_ns) = next.tried_ns {
        let passed = Duration::from_nanos(clock.monotonic_ns().saturating_sub(tried_ns));
        tokio::time::sleep(AGAIN_AFTER.saturating_sub(passed)).await;
    }
    if reconciler.cluster().reset_count.load(Ordering::Relaxed) != next.reset_count {
        return false;
    }
    let why = match meet(reconciler, address).await {
        Attempt::Done => return false,
        Attempt::Refused(why) => {
            warn_once(&reconciler.node, format!("CLUSTER MEET of {address} was refused: {why}"));
            return false;
        }
        Attempt::Again(why) => why,
    };
    // Check the deadline only between attempts, so that no join is left unfinished.
    if is_over(reconciler, next.began_ns) {
        tracing::warn!(address, "CLUSTER MEET was given up: {why}");
        return false;
    }
    next.tried_ns = Some(clock.monotonic_ns());
    true
}

fn is_over(reconciler: &Reconciler, began_ns: u64) -> bool {
    Duration::from_nanos(reconciler.node.clock.monotonic_ns().saturating_sub(began_ns)) > MEET_WITHIN
}

async fn meet(reconciler: &Reconciler, address: &str) -> Attempt {
    if reconciler.node.local.manifest().joining.is_some() {
        // An earlier attempt has begun to join, but got no answer.
        resume(reconciler).await;
        return busy();
    }
    let other = ask(&reconciler.transport, &any_node_at(address), &Request::Hello).await;
    let Some(Answer::Cluster { node, cluster: theirs, nodes, joining }) = other else { return busy() };
    let cluster = reconciler.cluster();
    // After joining, a node first replays old log entries, from when the cluster was smaller.
    let Some(topology) = cluster.topology().filter(|topology| cluster.is_current(topology)) else { return busy() };
    match topology.meeting(ClusterId(theirs.0), usize::try_from(nodes).unwrap_or(usize::MAX)) {
        // A MEET within the same cluster is how an operator corrects the known address of a node.
        Meeting::Same => match single_process::correct_address(&reconciler.node, node, address).await {
            Ok(()) => Attempt::Done,
            Err(why) => Attempt::Refused(why.to_string()),
        },
        _ if joining || topology.phase() != Phase::Active => busy(),
        Meeting::Refused => Attempt::Refused("both nodes are of clusters with other nodes".to_owned()),
        Meeting::WeJoin => join(reconciler, theirs, address).await,
        Meeting::TheyJoin => {
            let come = Request::InviteToJoin(reconciler.node.local_address());
            // The invitation makes the other node ask for admission, and is repeated until it has done so. The other
            // node refuses if it is no longer alone; then this node joins its cluster instead.
            ask(&reconciler.transport, &any_node_at(address), &come).await;
            busy()
        }
    }
}

/// Checks in advance whether a MEET is certain to fail, and returns the reason if so.
pub async fn forbids(node: &ControlPlane, meet: &Meet) -> Option<String> {
    let (topology, transport) = (node.cluster()?.topology()?, node.transport()?);
    let other = ask(transport, &any_node_at(&meet.address), &Request::Hello).await;
    let Some(Answer::Cluster { cluster, nodes, .. }) = other else { return None };
    let count = usize::try_from(nodes).unwrap_or(usize::MAX);
    (topology.meeting(ClusterId(cluster.0), count) == Meeting::Refused).then(|| {
        "Both nodes are of clusters with other nodes, and clusters do not merge: CLUSTER RESET one of the two first"
            .to_owned()
    })
}

/// Starts to join another cluster.
async fn join(reconciler: &Reconciler, theirs: GroupId, address: &str) -> Attempt {
    let node = &reconciler.node;
    let replica = ReplicaId(node.random.next_u64());
    let joining = Joining { cluster: theirs, replica, address: address.to_owned() };
    // Store the join BEFORE the first step: after a crash the node must send the other cluster the same request.
    if node.local.change_manifest(|manifest| manifest.joining = Some(joining.clone())).is_err() {
        return busy();
    }
    continue_join(reconciler, &joining, false).await
}

/// Resumes a join that a crash interrupted, or whose first step timed out.
async fn resume(reconciler: &Reconciler) {
    while let Some(joining) = reconciler.node.local.manifest().joining {
        if !matches!(continue_join(reconciler, &joining, true).await, Attempt::Again(_)) {
            return;
        }
        tokio::time::sleep(AGAIN_AFTER).await;
    }
}

/// Continues a join from whichever step it has reached. Repeating a completed step has no effect. `was_asked` says
/// whether the other cluster may already have received an admission request.
async fn continue_join(reconciler: &Reconciler, joining: &Joining, was_asked: bool) -> Attempt {
    let cluster = ClusterId(joining.cluster.0);
    // This returns once the change is applied on this node. Until then the topology is outdated.
    match change_topology(&reconciler.node, vec![Change::Joining { cluster }]).await {
        Ok(Ok(_)) => request_admission(reconciler, joining, was_asked).await,
        Ok(Err(Refusal::Retired)) => {
            switch_cluster(reconciler, joining).await;
            Attempt::Done
        }
        // The change was refused, for example because another node has joined this cluster. The next attempt decides
        // again which cluster joins which.
        Ok(Err(why)) => give_up(reconciler, joining, Attempt::Again(why.to_string())),
        Err(_) => busy(),
    }
}

/// Asks the other cluster to admit this node, and retries until that cluster has decided.
///
/// A node that was asked and does not answer may have admitted this node, and no other node can say so. Undoing the
/// join could leave this node's slots in two clusters. So this waits indefinitely, or until CLUSTER RESET. The join is
/// abandoned only if the request certainly never arrived.
async fn request_admission(reconciler: &Reconciler, joining: &Joining, was_asked: bool) -> Attempt {
    let cluster = reconciler.cluster();
    let Some(topology) = cluster.topology() else { return busy() };
    let Some(change) = topology.join_change(topology::ReplicaId(joining.replica.0)) else { return busy() };
    let payload = Bytes::from(topology::encode_batch(&[vec![change]]));
    let request = Request::Admit(joining.cluster, payload);
    let began_ns = reconciler.node.clock.monotonic_ns();
    let (mut may_be_in, mut is_stuck) = (was_asked, false);
    loop {
        match try_ask(&reconciler.transport, &any_node_at(&joining.address), &request).await {
            _ if !is_in_progress(reconciler, joining) => return reset_meanwhile(),
            Ok(Answer::Accepted(_)) => break,
            Ok(Answer::Refused(why)) => return undo(reconciler, joining, Attempt::Refused(why)).await,
            // Since its first answer, the other node has joined another cluster, without admitting this node. The next
            // attempt meets it in that cluster.
            Ok(Answer::Cluster { cluster, .. }) if cluster != joining.cluster => {
                return undo(reconciler, joining, Attempt::Again("the node has joined another cluster".to_owned()))
                    .await;
            }
            Err(TransportError::Unreachable(why)) if !may_be_in && is_over(reconciler, began_ns) => {
                return undo(reconciler, joining, Attempt::Refused(why)).await;
            }
            Err(TransportError::Unreachable(_)) => (),
            _ => may_be_in = true,
        }
        if !is_stuck && is_over(reconciler, began_ns) {
            is_stuck = true;
            cluster.join_is_stuck.store(true, Ordering::Relaxed);
            tracing::warn!(
                address = joining.address,
                "the node does not say whether its cluster has admitted this node: asking until it does, or until CLUSTER RESET"
            );
        }
        tokio::time::sleep(AGAIN_AFTER).await;
    }
    cluster.join_is_stuck.store(false, Ordering::Relaxed);
    if !change_with_retries(reconciler, joining, Change::Joined { cluster: ClusterId(joining.cluster.0) }).await {
        return reset_meanwhile();
    }
    switch_cluster(reconciler, joining).await;
    Attempt::Done
}

/// Whether this join is still in progress, and was not ended by a reset.
fn is_in_progress(reconciler: &Reconciler, joining: &Joining) -> bool {
    reconciler.node.local.manifest().joining.as_ref() == Some(joining)
}

fn reset_meanwhile() -> Attempt {
    Attempt::Refused("the node was reset meanwhile".to_owned())
}

/// Applies a change to the topology of this single-node cluster. Retries until the change succeeds, because the node
/// can do nothing else meanwhile, and the topology never refuses the steps of a join. Returns false if a reset has
/// ended the join.
async fn change_with_retries(reconciler: &Reconciler, joining: &Joining, change: Change) -> bool {
    while is_in_progress(reconciler, joining) {
        if matches!(change_topology(&reconciler.node, vec![change.clone()]).await, Ok(Ok(_))) {
            return true;
        }
        tokio::time::sleep(AGAIN_AFTER).await;
    }
    false
}

/// Undoes the first step of a join that was refused.
async fn undo(reconciler: &Reconciler, joining: &Joining, attempt: Attempt) -> Attempt {
    reconciler.cluster().join_is_stuck.store(false, Ordering::Relaxed);
    if !change_with_retries(reconciler, joining, Change::UndoJoining { cluster: ClusterId(joining.cluster.0) }).await {
        return reset_meanwhile();
    }
    give_up(reconciler, joining, attempt)
}

fn give_up(reconciler: &Reconciler, joining: &Joining, attempt: Attempt) -> Attempt {
    if !is_in_progress(reconciler, joining) {
        return reset_meanwhile();
    }
    match reconciler.node.local.change_manifest(|manifest| manifest.joining = None) {
        Ok(()) => attempt,
        Err(_) => busy(),
    }
}

/// Switches this node to the other cluster's metadata group.
async fn switch_cluster(reconciler: &Reconciler, joining: &Joining) {
    let cluster = reconciler.cluster();
    let _alone = cluster.moving.lock().await;
    if !is_in_progress(reconciler, joining) {
        return;
    }
    cluster.recovery.add_contact(&joining.address);
    let (old, own_functions) = (cluster.meta(), current_functions(&reconciler.node).unwrap_or_default());
    let local_users = reconciler.node.config.users();
    let identity =
        Identity { group: joining.cluster, replica: joining.replica, hash_key: [0; 2], initial_voters: Vec::new() };
    let moved = reconciler.node.local.change_manifest(|manifest| {
        (manifest.meta, manifest.joining) = (Some(identity.clone()), None);
        // The shard now belongs to the other cluster, and must not be bootstrapped again.
        manifest.shards.iter_mut().for_each(|held| held.identity.initial_voters.clear());
    });
    let opened = match moved {
        Ok(()) => open_meta(reconciler, identity, None, None).await,
        Err(why) => Err(why),
    };
    let meta = match opened {
        Ok(meta) => meta,
        Err(why) => return reconciler.node.fail(why.to_string()),
    };
    if let Some(old) = old {
        old.stop().await;
        forget(reconciler, old.identity.group);
    }
    tracing::info!(cluster = %joining.cluster, "joined a cluster");
    tasks::spawn(log_replaced(reconciler.clone(), meta, own_functions, local_users));
}

/// Logs that the node's own functions, search indexes and users were replaced, unless the cluster has the same ones.
async fn log_replaced(reconciler: Reconciler, meta: Arc<Meta>, local: Functions, local_users: Arc<Users>) {
    // Wait for a current topology: the cluster's log also has topologies from before this node joined.
    let joined = meta.wait_for(|topology| reconciler.cluster().is_current(topology));
    let Ok(topology) = tokio::time::timeout(MEET_WITHIN, joined).await else { return };
    reconciler.cluster().renew();
    user_warnings::log_replaced(&reconciler.node.config, &local_users, &topology);
    if !local.payload.is_empty() && topology.functions().payload != local.payload {
        tracing::warn!(
            own_version = local.version,
            own_bytes = local.payload.len(),
            "this node had function libraries or search indexes of its own: those of the cluster have replaced them"
        );
    }
}

/// Answers requests about meeting and joining.
pub(crate) async fn answer(node: Arc<ControlPlane>, request: Request) -> Answer {
    let Some(cluster) = node.cluster() else { return Answer::Refused("the node is not one of a cluster".to_owned()) };
    let (Some(meta), Some(topology)) = (cluster.meta(), cluster.topology()) else {
        return Answer::NotNow;
    };
    let introduction = || Answer::Cluster {
        node: node.id(),
        cluster: meta.identity.group,
        nodes: topology.nodes().len() as u64,
        joining: topology.phase() != Phase::Active,
    };
    match request {
        Request::Hello => introduction(),
        Request::InviteToJoin(address) => {
            if topology.nodes().len() > 1 {
                return Answer::Refused("the node is of a cluster with other nodes".to_owned());
            }
            cluster.meet(Meet { address });
            Answer::Accepted(None)
        }
        Request::Admit(group, payload) if group == meta.identity.group => admit(&node, &meta, &payload).await,
        Request::Admit(..) => introduction(),
        _ => Answer::Refused("that is no question about meeting".to_owned()),
    }
}

/// Admits another node to the cluster whose metadata group is `meta`. The caller passes the group because this node may
/// itself join a different cluster meanwhile. That different cluster must not admit the joining node by mistake,
/// because the joining node would never learn of the admission.
async fn admit(node: &ControlPlane, meta: &Meta, payload: &[u8]) -> Answer {
    let changes = topology::decode_batch(payload).map(|commands| commands.concat());
    let is_join = |changes: &Vec<Change>| matches!(changes.as_slice(), [Change::Join(_)]);
    let Some(changes) = changes.ok().filter(is_join) else {
        return Answer::Refused("the request does not name the node to admit".to_owned());
    };
    if let ([Change::Join(joiner)], Some(topology)) = (changes.as_slice(), node.cluster().and_then(Cluster::topology)) {
        let address = peer(joiner.node, &joiner.endpoint);
        if let Some(why) = negotiation::forbids_joining(node, &topology, &address).await {
            return Answer::Refused(why);
        }
        // Skip the address check for a node that is already in the topology: a joining node that missed the answer asks
        // again.
        if topology.node(joiner.node).is_none()
            && let Some(why) = is_taken(node, &topology, joiner.node, &joiner.endpoint).await
        {
            warn_once(node, why.clone());
            return Answer::Refused(why);
        }
    }
    // A recovery renumbers the replicas, so the topology does not recognise a repeated request.
    let is_repeated_after_recovery = || match (changes.as_slice(), meta.topology()) {
        ([Change::Join(joiner)], Some(topology)) => {
            topology.generation(topology::Group::Meta) > 0
                && topology.node(joiner.node).is_some_and(|known| known.joined_from == joiner.cluster)
        }
        _ => false,
    };
    let decisions = change_topology_of(node, meta, std::slice::from_ref(&changes)).await;
    match decisions.and_then(|mut decisions| decisions.pop().ok_or(Undecided)) {
        Ok(Ok(_)) => Answer::Accepted(None),
        Ok(Err(Refusal::AlreadyMember)) if is_repeated_after_recovery() => Answer::Accepted(None),
        // These refusals are temporary, so the joining node retries. `Retired` means that this node is switching to
        // another cluster; afterwards it answers with that cluster's id.
        Ok(Err(Refusal::Joining | Refusal::Retired | Refusal::ReplicaLeaving)) | Err(_) => Answer::NotNow,
        Ok(Err(refusal)) => Answer::Refused(refusal.to_string()),
    }
}

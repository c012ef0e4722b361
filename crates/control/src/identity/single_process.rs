//! Makes sure that a node is a single process. A second process, started from a copy of the node's `dir`, would
//! otherwise count as the same voter.
//!
//! Four rules ensure this:
//!
//! - At startup, a process checks for another process with its node id before it opens any group. It checks the address
//!   in its own topology, and the addresses that other nodes know. If another process answers, the start fails with an
//!   error that names that process.
//! - After a pause, a process checks again before it sends Raft messages, because another process may have replaced it.
//! - While a process hears from no leader, it keeps announcing its address to the other nodes.
//! - When a node learns of another node's new address, it probes both the old and the new address. If two processes
//!   answer, the node refuses the new process, which then exits.
//!
//! So if the other nodes still have the address of a dead process, the restarted node corrects that address. Without a
//! cluster, the members of the node's only group take the place of the other nodes.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use platform::tasks;
use raft::{GroupId, NodeId, PeerAddress};
use shard::is_in_touch;

use crate::control_plane::ControlPlane;
use crate::identity::duplicates;
use crate::peer::addresses::{PeerTransport, any_node_at};
use crate::peer::messages::{Answer, Request};
use crate::peer::request::{ask, ask_all, ask_each};
use crate::single_shard::initial_members::InitialMembers;

/// How often the process checks that it was not paused.
const PAUSE_CHECK_EVERY: Duration = Duration::from_millis(200);
/// How long the other nodes may take to report the address that they have for this node.
const KNOWN_WITHIN: Duration = Duration::from_millis(500);
/// How long the other nodes may take to accept a new address. They first probe the processes at the old and the new
/// address.
const ACCEPTED_WITHIN: Duration = Duration::from_secs(3);
/// How often the node checks whether it is in contact with a leader.
const POLL_EVERY: Duration = Duration::from_secs(1);
/// In a large cluster the pause between checks is this long per node, so that the nodes together do not flood the
/// cluster.
const PAUSE_PER_NODE: Duration = Duration::from_millis(10);

/// Another process runs as the same node, so one of the two must exit. The text says where the other process is.
#[derive(Debug)]
pub(crate) struct DuplicateProcess(String);

impl std::fmt::Display for DuplicateProcess {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for DuplicateProcess {}

/// This node and the other nodes that it knows.
struct KnownNodes {
    /// The group that the nodes share: the cluster's metadata group or, outside of a cluster, their only group.
    of: GroupId,
    me: NodeId,
    /// The peer address of this process.
    local: String,
    others: Vec<PeerAddress>,
}

impl KnownNodes {
    /// Collects the nodes that `node` knows. `None` if it knows no other node.
    fn of(node: &ControlPlane) -> Option<Self> {
        let (of, me, addresses) = (node.shared_group()?, node.id(), node.transport()?.addresses());
        let mut others = addresses.all();
        others.retain(|other| other.node != me);
        let (local, listed) = match node.cluster() {
            Some(_) => (node.local_address(), Vec::new()),
            None => {
                let listed = InitialMembers::in_settings(&node.config.current(), node.process.member_index);
                let joined = node.peering_member(raft::ReplicaId(0)).map(|me| me.peer_address);
                let local = joined.or_else(|| Some(listed.as_ref()?.local().1.address.clone()))?;
                (local, listed.map(|listed| listed.others()).unwrap_or_default())
            }
        };
        // Add the addresses in `initial-members` that differ from those that the group knows.
        let is_new = |listed: &PeerAddress| others.iter().all(|other| other.address != listed.address);
        let added: Vec<_> = listed.into_iter().filter(is_new).collect();
        others.extend(added);
        (!others.is_empty()).then_some(Self { of, me, local, others })
    }
}

/// Starts the tasks that keep this process the only one of its node. Announces the process's address to the other nodes
/// at once.
pub(crate) fn guard(node: &Arc<ControlPlane>) {
    node.process.lease.enforce();
    let checked = Arc::clone(node);
    drop(tasks::spawn(async move {
        loop {
            tokio::time::sleep(checked.until_next(PAUSE_CHECK_EVERY)).await;
            checked.process.lease.is_valid();
        }
    }));
    let node = Arc::clone(node);
    drop(tasks::spawn(async move {
        loop {
            if let Err(why) = check(&node).await {
                return node.fail(why.to_string());
            }
            let others = node.transport().map_or(0, |transport| transport.addresses().all().len());
            let pause = POLL_EVERY.max(PAUSE_PER_NODE * u32::try_from(others).unwrap_or(u32::MAX));
            tokio::select! {
                biased;
                () = node.process.lease.lost.notified() => (),
                () = tokio::time::sleep(pause) => (),
            }
        }
    }));
}

/// Checks for a duplicate process if this process was paused. Announces this process's address if the node has no
/// contact with a leader.
async fn check(node: &ControlPlane) -> Result<(), DuplicateProcess> {
    if !node.process.lease.is_valid() {
        check_for_duplicate(node).await?;
        node.process.lease.renew();
    }
    let is_heard = match node.cluster() {
        Some(cluster) => cluster.meta().is_some_and(|meta| meta.group().is_some_and(is_in_touch)),
        None => node.home().is_in_touch(),
    };
    if !is_heard {
        find_swapped(node).await;
        announce_address(node).await?;
        if node.cluster().is_none() {
            find_others(node).await;
        }
    }
    Ok(())
}

/// If this node has moved, asks who is at each known address, its own former one included. Containers that restart
/// together often get each other's addresses.
async fn find_swapped(node: &ControlPlane) {
    let (Some(nodes), Some(transport)) = (KnownNodes::of(node), node.transport()) else { return };
    if transport.addresses().newest(nodes.me).is_none_or(|known| known == nodes.local) {
        return;
    }
    let known: Vec<_> = transport.addresses().all().iter().map(|known| any_node_at(&known.address)).collect();
    for (at, answer) in known.iter().zip(ask_each(transport, &known, &Request::Process, KNOWN_WITHIN).await) {
        if let Some(Answer::Process { node: other, .. }) = answer {
            check_address(node, nodes.of, other, &at.address).await;
        }
    }
}

/// Asks the other nodes for each other's addresses, because without a cluster there is no topology that lists them.
/// Call this AFTER announcing this process's address: if two nodes have both moved, one of them then finds the other.
async fn find_others(node: &ControlPlane) {
    let (Some(nodes), Some(transport)) = (KnownNodes::of(node), node.transport()) else { return };
    let known = transport.addresses().all().into_iter().filter(|other| other.node != nodes.me);
    for PeerAddress { node: other, address } in known {
        let question = Request::AddressOf(nodes.of, other);
        let mut answers = ask_all(transport, &nodes.others, &question, KNOWN_WITHIN);
        while let Some(answer) = answers.next().await {
            if let Some(Answer::AskAt(newer)) = answer
                && newer != address
            {
                check_address(node, nodes.of, other, &newer).await;
            }
        }
    }
}

/// Checks whether another process runs as this node.
///
/// # Errors
/// If there is such a process. The text says where it is, and what to do.
pub(crate) async fn check_for_duplicate(node: &ControlPlane) -> Result<(), DuplicateProcess> {
    let (Some(nodes), Some(transport)) = (KnownNodes::of(node), node.transport()) else { return Ok(()) };
    let KnownNodes { of, me, local, others } = nodes;
    let mut answers = ask_all(transport, &others, &Request::AddressOf(of, me), KNOWN_WITHIN);
    let mut asked = BTreeSet::from([local]);
    let mut known = transport.addresses().newest(me);
    let mut heard = 0;
    loop {
        if let Some(address) = known.take().filter(|address| asked.insert(address.clone()))
            && process_at(transport, me, &address).await.is_some_and(|run| run != Some(node.process.run))
        {
            return Err(DuplicateProcess(format!(
                "node {me} runs already, as another process at {address}: one of the two directories is a copy of the \
                 other. Stop that process first, or start this one with an empty dir"
            )));
        }
        // Answers from a majority are enough. A process that replaces this one announces its address to a majority, so
        // at least one answer would name that address.
        if heard * 2 > others.len() {
            return Ok(());
        }
        match answers.next().await {
            Some(Some(Answer::AskAt(address))) => (known, heard) = (Some(address), heard + 1),
            Some(_) => (),
            None => return Ok(()),
        }
    }
}

/// Announces the address of this process, and the addresses of moved nodes that the topology still has at their old
/// addresses. Returns once a majority has accepted this process's address, or all nodes have answered.
///
/// # Errors
/// If another process runs as this node.
pub(crate) async fn announce_address(node: &ControlPlane) -> Result<(), DuplicateProcess> {
    let (Some(nodes), Some(transport)) = (KnownNodes::of(node), node.transport()) else { return Ok(()) };
    let KnownNodes { of, me, local, others } = nodes;
    for (moved, address) in transport.addresses().moved().into_iter().filter(|(moved, _)| *moved != me) {
        drop(ask_all(transport, &others, &Request::NodeAddress(of, moved, address), ACCEPTED_WITHIN));
    }
    let mut answers = ask_all(transport, &others, &Request::NodeAddress(of, me, local), ACCEPTED_WITHIN);
    let mut accepted = 0;
    while accepted * 2 <= others.len()
        && let Some(answer) = answers.next().await
    {
        match answer {
            Some(Answer::Refused(why)) => return Err(DuplicateProcess(why)),
            Some(Answer::Accepted(_)) => accepted += 1,
            _ => (),
        }
    }
    Ok(())
}

/// Records that CLUSTER MEET has found `other`, a node of the same cluster or group, at `address`. Announces that
/// address to all other nodes.
///
/// # Errors
/// If another process runs as `other`, at a different address.
pub(crate) async fn correct_address(node: &ControlPlane, other: NodeId, address: &str) -> Result<(), DuplicateProcess> {
    let (Some(nodes), Some(transport)) = (KnownNodes::of(node), node.transport()) else { return Ok(()) };
    if let Answer::Refused(why) = check_address(node, nodes.of, other, address).await {
        return Err(DuplicateProcess(why));
    }
    // If `other` is this node, skip the address that the operator has used: this node announces only its configured
    // address.
    if other != nodes.me {
        let here = Request::NodeAddress(nodes.of, other, address.to_owned());
        drop(ask_all(transport, &nodes.others, &here, ACCEPTED_WITHIN));
    }
    announce_address(node).await
}

/// Answers requests about the addresses of nodes.
pub(crate) async fn answer(node: Arc<ControlPlane>, request: Request) -> Answer {
    match request {
        Request::NodeAddress(of, other, address) => {
            duplicates::check_address_claim(&node, other, &address);
            if let Some(cluster) = node.cluster().filter(|_| node.shared_group() == Some(of)) {
                cluster.recovery.add_contact(&address);
            }
            check_address(&node, of, other, &address).await
        }
        Request::AddressOf(of, other) if node.shared_group() == Some(of) => {
            let address = node.transport().and_then(|transport| transport.addresses().newest(other));
            address.map_or_else(|| Answer::Refused("the node is not known here".to_owned()), Answer::AskAt)
        }
        _ => Answer::Refused("it is not known here".to_owned()),
    }
}

/// Checks a report that `other` is at this address. Refuses the report if different processes answer there and at the
/// known address.
async fn check_address(node: &ControlPlane, of: GroupId, other: NodeId, address: &str) -> Answer {
    let Some(transport) = node.transport().filter(|_| node.shared_group() == Some(of) && other != node.id()) else {
        return Answer::Accepted(None);
    };
    let known = transport.addresses().newest(other).filter(|known| known != address);
    let Some(known) = known else { return Answer::Accepted(None) };
    let (there, here) = tokio::join!(process_at(transport, other, &known), process_at(transport, other, address));
    match (there, here) {
        // The new address is not reachable from here yet. The moved node will announce it again.
        (_, None) => Answer::NotNow,
        (Some(one), Some(another)) if one != another => {
            tracing::warn!("a node runs at {known}, and another process at {address} says that it is that node");
            Answer::Refused(format!(
                "node {other} runs as another process, at {known}: two processes cannot be one node, so this one exits"
            ))
        }
        _ => {
            if transport.addresses().heard(other, address) {
                tracing::info!("node {} is reached at {address} now", node.name_of(other));
            }
            Answer::Accepted(None)
        }
    }
}

/// Asks the process at `address` for the random number that identifies it. Returns `None` if `node` does not answer
/// there, and `Some(None)` for a process of version 0.1.0, which has no such number.
async fn process_at(transport: &PeerTransport, node: NodeId, address: &str) -> Option<Option<u64>> {
    match ask(transport, &any_node_at(address), &Request::Process).await? {
        Answer::Process { node: other, run } => (other == node).then_some(Some(run)),
        _ => match ask(transport, &any_node_at(address), &Request::Probe).await? {
            Answer::Node { node: other, .. } => (other == node).then_some(None),
            _ => None,
        },
    }
}

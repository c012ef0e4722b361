//! Forms a cluster from `initial-members`: the nodes find each other and divide the slots, and a node that lost its
//! `dir` gets its role back.
//!
//! A node is *alone* while it is the only node of its cluster. The next step depends on what the node finds:
//!
//! - If this node is alone and other listed nodes have a cluster, this node joins that cluster. Otherwise it joins a
//!   cluster that has a member at its address (survivors.rs).
//! - If all nodes are alone, the first node in the list meets the second. The rest then join these two.
//! - If all nodes have joined and no slot has an owner, the first node in the list assigns masters and replicas.
//! - If slots have owners already, a node without a role replaces a failed node that had the same address.
//!
//! A cluster is bootstrapped only while every listed node answers and is alone. So a first node that comes back without
//! its `dir` joins the other nodes, and does not bootstrap a second cluster. All steps can be repeated after a crash.

use std::sync::Arc;
use std::time::Duration;

use config::{Member, PEER_PORT_OFFSET};
use raft::PeerAddress;
use slot::{SLOT_COUNT, Slot, SlotRange, SlotSet};
use topology::{Change, Mark, Node, NodeId, ReplicaId, Shard, Topology, pair};

use super::Reconciler;
use super::hidden_leader::free_hidden_leader;
use crate::cluster::{Cluster, Meet};
use crate::control_plane::ControlPlane;
use crate::peer::addresses::any_node_at;
use crate::peer::messages::{Answer, Request};
use crate::peer::request::ask_each;
use crate::propagation::topology_changes::change_topology;
use crate::survivors::requests as survivors;

/// The pause between two checks.
const POLL_EVERY: Duration = Duration::from_millis(100);
/// How long the other listed nodes may take to answer.
const ANSWER_WITHIN: Duration = Duration::from_millis(500);
/// How long to wait for a MEET before it is requested again.
const MEET_AGAIN_AFTER: Duration = Duration::from_secs(2);

/// The result of asking all nodes in `initial-members` which cluster they belong to.
struct Discovery {
    /// The node ids, in the order of `initial-members`; `None` for a node that did not answer.
    ids: Vec<Option<NodeId>>,
    /// The peer address of a listed node that is already in a cluster of several nodes, or else of a survivor.
    cluster_address: Option<String>,
}

/// Brings the node into the cluster of `initial-members`. Ends when the slots have owners and no other node is listed
/// at this node's address.
pub(super) async fn run(reconciler: Reconciler) {
    let (node, cluster) = (&reconciler.node, reconciler.cluster());
    let members = node.config.current().initial_members.clone();
    let Some(local) = node.process.member_index else { return };
    let mut replaced = None;
    loop {
        tokio::time::sleep(POLL_EVERY).await;
        let Some(topology) = cluster.topology().filter(|topology| cluster.is_current(topology)) else { continue };
        let has_slots = topology.shards().values().any(|shard| !shard.slots.is_empty());
        if has_slots {
            cluster.missing_members.lock().clear();
            node.survivors.record_joined();
            let Some((duplicate, known)) = duplicate(&topology, cluster.me(), replaced) else { return };
            if cluster.overlay.lock().mark_of(duplicate) == Mark::Failed {
                replaced = Some(duplicate);
                replace(node, &topology, duplicate, known).await;
            }
            continue;
        }
        let found = discover(&reconciler, &members, local).await;
        log_silent(&members, &found, &mut cluster.missing_members.lock());
        let ids: Option<Vec<NodeId>> = found.ids.iter().copied().collect();
        let is_alone = topology.nodes().len() == 1;
        let may_bootstrap =
            async || survivors::may_bootstrap(node, &reconciler.transport, &other_peers(&members, local)).await;
        match (ids, found.cluster_address) {
            (_, Some(cluster_address)) if is_alone => meet(cluster, cluster_address).await,
            (Some(_), None) if local == 0 && is_alone && !may_bootstrap().await => (),
            (Some(ids), _) if local == 0 && ids.iter().all(|id| topology.node(*id).is_some()) => {
                let replicas = usize::from(node.config.current().cluster_replicas);
                let changes = initial_slot_assignment(&topology, &ids, replicas, || ReplicaId(node.random.next_u64()));
                if matches!(change_topology(node, changes).await, Ok(Ok(_))) {
                    tracing::info!("formed a cluster of {} nodes", ids.len());
                }
            }
            (Some(_), None) if local == 0 && is_alone => meet(cluster, peer_address(&members[1])).await,
            _ => (),
        }
    }
}

pub(super) fn peer_address(member: &Member) -> String {
    hostport::join(&member.host, member.port.saturating_add(PEER_PORT_OFFSET))
}

fn other_peers(members: &[Member], local: usize) -> Vec<PeerAddress> {
    let others = members.iter().enumerate().filter(|(at, _)| *at != local);
    others.map(|(_, member)| any_node_at(&peer_address(member))).collect()
}

/// Asks all other listed nodes at once which cluster they belong to.
async fn discover(reconciler: &Reconciler, members: &[Member], local: usize) -> Discovery {
    let others = (0..members.len()).filter(|at| *at != local);
    let peers = other_peers(members, local);
    let answers = ask_each(&reconciler.transport, &peers, &Request::Hello, ANSWER_WITHIN).await;
    let mut found = Discovery { ids: vec![None; members.len()], cluster_address: None };
    found.ids[local] = Some(reconciler.cluster().me());
    for ((at, peer), answer) in others.zip(peers).zip(answers) {
        let Some(Answer::Cluster { node, nodes, .. }) = answer else { continue };
        found.ids[at] = Some(NodeId(node.0));
        if nodes > 1 {
            found.cluster_address.get_or_insert(peer.address);
        }
    }
    if found.cluster_address.is_none() {
        let survivor = survivors::reachable(&reconciler.node, &reconciler.transport).await.pop();
        found.cluster_address = survivor.map(|survivor| survivor.address);
    }
    found
}

/// Logs which listed nodes do not answer, whenever that set changes.
fn log_silent(members: &[Member], found: &Discovery, logged: &mut Vec<String>) {
    let silent = members.iter().zip(&found.ids).filter(|(_, id)| id.is_none());
    let silent: Vec<String> = silent.map(|(member, _)| member.to_string()).collect();
    if silent != *logged {
        if !silent.is_empty() {
            tracing::info!(members = silent.join(" "), "waiting for members to answer");
        }
        *logged = silent;
    }
}

/// Requests a MEET, and waits until the cluster has a second node, for at most `MEET_AGAIN_AFTER`.
async fn meet(cluster: &Cluster, address: String) {
    cluster.meet(Meet { address });
    let mut routes = cluster.watch_routes();
    let joined = async {
        while cluster.topology().is_none_or(|topology| topology.nodes().len() == 1) && routes.changed().await.is_ok() {}
    };
    drop(tokio::time::timeout(MEET_AGAIN_AFTER, joined).await);
}

/// Builds the topology changes that assign the initial roles. The first nodes become masters with equal shares of the
/// slots. The other nodes become their replicas, in other failure domains if possible.
fn initial_slot_assignment(
    topology: &Topology,
    ids: &[NodeId],
    replicas: usize,
    draw: impl Fn() -> ReplicaId,
) -> Vec<Change> {
    let count = (ids.len() / (replicas + 1)).max(1);
    let (masters, others) = ids.split_at(count);
    let border = |at: usize| u16::try_from(at * usize::from(SLOT_COUNT) / count).expect("a share of the slots");
    let mut changes = Vec::with_capacity(ids.len());
    for (at, master) in masters.iter().enumerate() {
        let mut slots = SlotSet::new();
        let range = Slot::new(border(at)).zip(Slot::new(border(at + 1) - 1));
        slots.insert_range(
            range.and_then(|(first, last)| SlotRange::new(first, last)).expect("there are fewer masters than slots"),
        );
        changes.push(Change::AddSlots { node: *master, slots });
    }
    for (node, master) in pair(topology, masters, others) {
        let shard = topology.node(master).expect("all are there").home;
        changes.push(Change::Replicate { node, shard, replica: draw() });
    }
    changes
}

/// Finds another node that the topology lists at this node's address: with the same port, and the same IP address or
/// host name. A host name matches only while this node's home shard has no slots or keys, or for the node that this
/// node has already `replaced`. The reason is that several nodes may announce the same host name by mistake, and they
/// must not make the cluster forget each other.
fn duplicate(topology: &Topology, me: NodeId, replaced: Option<NodeId>) -> Option<(NodeId, &Node)> {
    let (local, home) = topology.node(me).map(|node| (&node.endpoint, node.home))?;
    let is_free = topology.shard(home).is_some_and(Shard::is_vacant);
    let is_same = |id: NodeId, node: &Node| {
        let other = &node.endpoint;
        let has_name = !local.hostname.is_empty() && other.hostname == local.hostname;
        other.client_port() == local.client_port()
            && (other.ip == local.ip || has_name && (is_free || replaced == Some(id)))
    };
    topology.nodes().iter().find(|(id, node)| **id != me && is_same(**id, node)).map(|(id, node)| (*id, node))
}

/// Makes this node take the place of the failed node `dead`, and then makes the cluster forget that node. The cluster
/// refuses both steps while it still depends on the failed node.
async fn replace(node: &Arc<ControlPlane>, topology: &Topology, dead: NodeId, known: &Node) {
    let me = NodeId(node.id().0);
    let home = topology.node(me).map(|local| local.home);
    let is_free = home.and_then(|home| topology.shard(home)).is_some_and(Shard::is_vacant);
    if is_free && topology.outlives_home_node(known.home) && home != Some(known.home) {
        free_hidden_leader(node, me).await;
        let change = Change::Replicate { node: me, shard: known.home, replica: ReplicaId(node.random.next_u64()) };
        if !matches!(change_topology(node, vec![change]).await, Ok(Ok(_))) {
            return;
        }
        tracing::info!("this node takes the place of the dead node that had its address");
    }
    if matches!(change_topology(node, vec![Change::Forget { node: dead }]).await, Ok(Ok(_))) {
        tracing::info!(id = %dead, "the dead node that had this address was forgotten");
    }
}

//! The readiness checks of a node, for load balancers, Kubernetes and systemd.

use raft::Clock;
use resp::ErrorLine;
use shard::Fence;
use slot::SLOT_COUNT;

use super::CallResult;
use super::health::{is_paused, why_no_connections};
use super::status::cluster_status;
use crate::error_reply::superseded;
use crate::service::Service;

/// How many slots have an owner, and how many of these cannot be served. `None` on a proxy-only node, and until the
/// node knows its cluster.
pub(crate) fn assigned_and_unavailable_slots(node: &Service) -> Option<(usize, usize)> {
    let all = usize::from(SLOT_COUNT);
    match node.control.cluster() {
        Some(cluster) => cluster.assigned_and_unavailable_slots(),
        None if node.control.upstream().is_some() => None,
        None => Some((all, if node.control.home().is_in_touch() { 0 } else { all })),
    }
}

/// How many slots have no master, or a failed one, in this node's view.
pub(super) fn failed_slots(node: &Service) -> usize {
    node.routing_table.routing_snapshot().adapter.as_ref().map_or(0, |adapter| adapter.view().coverage().failed)
}

/// Whether one slot without a master makes this node refuse all commands on data.
fn needs_all_slots(node: &Service) -> bool {
    let settings = node.config.current();
    settings.cluster_require_full_coverage && !settings.cluster_allow_reads_when_down
}

/// How many slots have a leader and a majority, but a replica on this node that makes no progress.
fn stalled_slots(node: &Service) -> usize {
    let now_ns = node.clock.monotonic_ns();
    let replicas = node.control.replicas();
    let stalled = replicas.iter().filter(|replica| replica.is_in_touch() && replica.shard.stall(now_ns).is_some());
    let slot_count = |fence: &Fence| match fence {
        Fence::All => usize::from(SLOT_COUNT),
        Fence::Slots(fenced) => fenced.slots.len(),
    };
    stalled.map(|replica| slot_count(&replica.shard.applied.summary().fence)).sum()
}

/// Whether the home replica serves no read because of the last check.
fn refuses_reads(node: &Service) -> bool {
    let (home, is_linearizable) = (node.control.home(), node.config.current().replication.has_linearizable_reads);
    !home.leads() && (home.is_outnumbered() || is_linearizable && home.shard.checks.is_suspect())
}

/// Outside of a cluster: whether a follower needs read points, and has only an interim leader.
fn lacks_read_points(node: &Service) -> bool {
    let (home, is_linearizable) = (node.control.home(), node.config.current().replication.has_linearizable_reads);
    let status = home.status();
    let is_interim =
        |leader: &raft::Member| leader.node != node.control.id() && !node.control.may_serve_in(leader, status.term);
    node.control.cluster().is_none()
        && (is_linearizable || home.shard.checks.is_disputed())
        && status.leader.as_ref().is_some_and(is_interim)
}

/// Whether the leaders of this node's shards reach it, but it reaches none of them. It can then neither confirm a read
/// nor forward a command.
fn reaches_no_leader(node: &Service) -> bool {
    let unreached = node.control.unreached_nodes();
    let replicas = node.control.replicas();
    let working = replicas.iter().filter(|replica| replica.is_in_touch());
    let leaders: Vec<_> = working.filter_map(|replica| replica.status().leader).collect();
    !leaders.is_empty() && leaders.iter().all(|leader| unreached.contains(&leader.node))
}

/// Checks that clients of this node get some data. The error says what the node waits for.
pub(crate) fn check_ready(node: &Service) -> CallResult<()> {
    let missing = node.control.cluster().map(control::Cluster::missing_members).unwrap_or_default();
    let awaited = node.control.quarantined().concat();
    let topology = node.control.cluster().and_then(control::Cluster::topology);
    let me = topology::NodeId(node.control.id().0);
    let is_drained = topology.as_ref().is_some_and(|topology| topology.is_draining(me));
    let is_member = !node.control.is_removed() && topology.is_none_or(|topology| topology.node(me).is_some());
    let home = node.control.home();
    if let Some(master) = node.control.superseded_by() {
        return Err(ErrorLine::err(superseded(&master)));
    }
    let why = match assigned_and_unavailable_slots(node) {
        // Load balancers must send clients elsewhere BEFORE the node is removed, because it then serves nobody.
        _ if is_drained => "this node is drained",
        _ if !is_member => "this node is not a member of its cluster",
        _ if let Some(survivor) = control::awaited_survivor(&node.control) => {
            &format!("waiting to join {survivor}, which has the data")
        }
        _ if !missing.is_empty() => &format!("waiting for the initial members {}", missing.join(" ")),
        _ if !node.is_serving() && !awaited.is_empty() => &format!("waiting for the voters {}", awaited.join(" ")),
        _ if !node.control.is_loaded() && node.control.has_peers() => "loading data, or waiting for other nodes",
        _ if !node.is_serving() => "the data is being loaded",
        _ if home.shard.awaits_first_copy() => "this server has no data yet from the master that replicaof names",
        _ if refuses_reads(node) => "this replica differs from its master",
        _ if lacks_read_points(node) => "this replica answers only fresh reads, and no master serves its shard",
        _ if node.control.cluster().is_none()
            && home.group().is_some_and(|group| node.control.is_interim_leader(group.id())) =>
        {
            "this replica has won an election, but is not allowed to be the master"
        }
        _ if home.is_building_indexes() && home.shard.data.is_loading_snapshot() => "a snapshot is being loaded",
        _ if home.is_building_indexes() => "the search indexes are being built",
        _ if is_paused(node) && node.pause.holds(|| false) => "CLIENT PAUSE holds all commands",
        _ if why_no_connections(node).is_some() => "this node accepts no more connections",
        _ if reaches_no_leader(node) => "this node cannot connect to the masters of its shards",
        None if node.control.is_cut_off() => "no other node of the cluster answers",
        Some((0, _)) if let Some(survivor) = control::foreign_survivor(&node.control) => {
            &format!("this node is empty, and has the address of a member in the cluster of {survivor}")
        }
        // Without `initial-members`, the operator forms the cluster from nodes that are ready.
        Some((0, _)) if !node.config.current().initial_members.is_empty() => "the cluster is being formed",
        Some((assigned, unavailable)) if assigned > 0 && unavailable == assigned => {
            "no shard has a leader and a majority that this node reaches"
        }
        Some((assigned, unavailable)) if assigned > 0 && unavailable + stalled_slots(node) >= assigned => {
            "no shard makes progress: `cairn-admin status` names the slow command"
        }
        Some((assigned, _)) if needs_all_slots(node) && (1..usize::from(SLOT_COUNT)).contains(&assigned) => {
            "a slot has no owner, so cluster-require-full-coverage stops all commands"
        }
        _ if needs_all_slots(node) && failed_slots(node) > 0 => {
            "a master has failed, so cluster-require-full-coverage stops all commands"
        }
        _ => return Ok(()),
    };
    Err(ErrorLine::err(why))
}

/// Checks that this node is ready, and that no majority depends on one node: every group has all its voters, and they are
/// up to date. Once the missing voters are overdue, the check passes without them. It asks all nodes.
///
/// Settings that need a node do not fail the check, because no wait would change them, and no pod would start.
pub(crate) async fn check_redundant(node: &Service) -> CallResult<()> {
    check_ready(node)?;
    if node.control.upstream().is_some() {
        return Ok(());
    }
    let cluster = cluster_status(node).await?;
    let topology = node.control.cluster().and_then(control::Cluster::topology);
    let overdue_ms =
        topology.map_or(node.config.current().cluster_voter_replace_after_ms, |known| known.voter_replace_after_ms());
    // Kubernetes sends no client to a pod that has not started, so waiting for a dead node would be an outage.
    let is_overdue = node.process.uptime_seconds(node.clock.wall_ms()) * 1000 > overdue_ms;
    let is_hopeless =
        is_overdue && cluster.nodes.iter().any(|other| !other.answers) && !admin_api::is_catching_up(&cluster);
    if let Some(address) = admin_api::voter_with_full_disk(&cluster).filter(|_| !is_overdue) {
        return Err(ErrorLine::err(format!("the disk of {address} is full")));
    }
    admin_api::missing_redundancy(&cluster)
        .filter(|_| !is_hopeless)
        .map_or(Ok(()), |problem| Err(ErrorLine::err(problem.text)))
}

//! The admin calls that change the topology. Each call first applies its changes to a copy of the topology, so a dry
//! run is refused for the same reasons as a real run.

use std::sync::Arc;
use std::time::Duration;

use admin_api::{Cluster, JoinRequest, MoveSlotsRequest, Node, NodeRequest, Outcome, ReplaceRequest};
use config::PEER_PORT_OFFSET;
use control::Meet;
use raft::Clock;
use resp::ErrorLine;
use slot::SlotSet;
use topology::{
    Change, MigrationResult, MigrationSide, NewMigration, NodeId, OperationKind, OperationState, ReplicaId, ShardId,
    SlotMigration, Topology,
};

use super::dispute::refuse_dispute;
use super::status::{NOT_READY, address, cluster_status};
use super::{CallResult, OVER, refused, servers, step};
use crate::not_done::error_line;
use crate::service::Service;

/// How long a node may take to join.
const JOINED_WITHIN: Duration = Duration::from_secs(20);
const POLL_EVERY: Duration = Duration::from_millis(50);

pub(super) fn topology(node: &Service) -> CallResult<Arc<Topology>> {
    let cluster =
        node.control.cluster().ok_or("ERR This needs a cluster, and this server runs without cluster-enabled")?;
    Ok(cluster.topology().ok_or(NOT_READY)?)
}

/// Looks up the id and the home shard of a node from the cluster status.
fn id_and_home_shard(topology: &Topology, shown: &Node) -> CallResult<(NodeId, ShardId)> {
    let id = NodeId::parse(shown.id.as_bytes()).expect("it was written from an id");
    Ok((id, topology.node(id).ok_or_else(|| ErrorLine::err(format!("{} has just left", shown.address)))?.home))
}

/// Applies `changes` to the topology atomically, or with `dry_run` only checks them. Returns the resulting topology.
pub(super) async fn change(node: &Service, changes: Vec<Change>, dry_run: bool) -> CallResult<Topology> {
    let mut next = Topology::clone(&*topology(node)?);
    next.apply_all(&changes).map_err(refused)?;
    if !dry_run {
        let undecided = |_| "UNCERTAIN Too few nodes answer to decide on this: it may or may not be done later";
        control::change_topology(&node.control, changes).await.map_err(undecided)?.map_err(refused)?;
        control::until_routes_are_current(&node.control).await;
    }
    Ok(next)
}

fn begin(node: &Service, kind: OperationKind, about: NodeId, force: bool) -> Change {
    Change::BeginOperation {
        id: control::new_migration_id(&node.control),
        kind,
        node: about,
        force,
        at_ms: node.clock.wall_ms(),
    }
}

pub(crate) async fn join(node: &Service, request: JoinRequest) -> CallResult {
    if node.control.cluster().is_none() {
        return servers::join(node, request).await;
    }
    let (cluster, known) = (cluster_status(node).await?, topology(node)?);
    let master = Some(&request.replica_of)
        .filter(|name| !name.is_empty())
        .map(|name| cluster.node(name))
        .transpose()
        .map_err(ErrorLine::err)?;
    refuse_dispute(&cluster)?;
    let id = admit_node(node, &request.address, request.dry_run).await?;
    let Some(master) = master else {
        return Ok(step(format!("add {} as a master; `cairn-admin rebalance` gives it slots", request.address)));
    };
    if !request.dry_run {
        change(node, vec![replicate(node, id, id_and_home_shard(&known, master)?.1)], false).await?;
    }
    Ok(step(format!("add {} as a replica of {}", request.address, master.address)))
}

fn replicate(node: &Service, id: NodeId, shard: ShardId) -> Change {
    Change::Replicate { node: id, shard, replica: ReplicaId(node.control.random.next_u64()) }
}

/// Adds the node at this address to the cluster, unless it is a member already.
async fn admit_node(node: &Service, address: &str, dry_run: bool) -> CallResult<NodeId> {
    let port = hostport::port(address).and_then(|port| port.checked_add(PEER_PORT_OFFSET));
    let port = port.ok_or_else(|| ErrorLine::err(format!("'{address}' is no address of a node: write HOST:PORT")))?;
    let meet = Meet::at(hostport::host(address), port);
    let (id, count) = control::inspect_node(&node.control, &meet).await.ok_or_else(|| {
        ErrorLine::err(format!("No node answers at {address}: start it with cluster-enabled yes and this cluster's secret, and open port {port}"))
    })?;
    let is_member = || topology(node).is_ok_and(|known| known.node(id).is_some());
    if !is_member() && count > 1 {
        return Err(ErrorLine::err(format!(
            "{address} belongs to another cluster, or was removed: start it with an empty dir"
        )));
    }
    if dry_run || is_member() {
        return Ok(id);
    }
    let until = tokio::time::Instant::now() + JOINED_WITHIN;
    if !node.control.cluster().is_some_and(|cluster| cluster.meet(meet)) {
        return Err("ERR Too many nodes are joining: ask again".into());
    }
    while !is_member() {
        if tokio::time::Instant::now() >= until {
            return Err(ErrorLine::new(format!("UNCERTAIN {address} has not joined yet: its log says why")));
        }
        tokio::time::sleep(POLL_EVERY).await;
    }
    control::until_routes_are_current(&node.control).await;
    Ok(id)
}

/// Runs the calls Drain and Remove.
pub(crate) async fn drain(node: &Service, kind: OperationKind, request: NodeRequest) -> CallResult {
    if node.control.cluster().is_none() && kind == OperationKind::Remove {
        return servers::remove(node, request).await;
    }
    let (cluster, known) = (cluster_status(node).await?, topology(node)?);
    let leaving = cluster.node(&request.node).map_err(ErrorLine::err)?;
    refuse_lost_majority(&cluster, &request.node)?;
    refuse_dispute(&cluster)?;
    let others =
        cluster.nodes.iter().filter(|other| other.id != leaving.id && other.answers && !other.is_draining).count();
    if others < known.replication_factor().into() && !request.force {
        let loss = if others < 3 { ". A cluster of fewer than three nodes keeps no hidden replicas" } else { "" };
        return Err(ErrorLine::err(format!(
            "Only {others} other nodes answer, so the next failure would cost a majority: start or add a node first, or use --force{loss}"
        )));
    }
    let id = id_and_home_shard(&known, leaving)?.0;
    let next = change(node, vec![begin(node, kind, id, request.force)], request.dry_run).await?;
    Ok(drained(&next, id, request.dry_run))
}

fn drained(next: &Topology, id: NodeId, dry_run: bool) -> Outcome {
    let (operation, address) =
        (next.drain_of(id).expect("the drain has just begun, or was already running"), address(next, id));
    let mut outcome = match next.remaining(id).to_string() {
        nothing if nothing.is_empty() => step(format!("drain {address}")),
        work => step(format!("drain {address} ({work})")),
    };
    outcome.steps.extend((operation.kind != OperationKind::Drain).then(|| format!("forget {address}")));
    outcome.operations.extend((!dry_run).then(|| operation.id.to_string()));
    outcome
}

pub(crate) async fn replace(node: &Service, request: ReplaceRequest) -> CallResult {
    if node.control.cluster().is_none() {
        return servers::replace(node, request).await;
    }
    let (cluster, known) = (cluster_status(node).await?, topology(node)?);
    refuse_lost_majority(&cluster, &request.node)?;
    let (old, home) = id_and_home_shard(&known, cluster.node(&request.node).map_err(ErrorLine::err)?)?;
    // Check the replacement BEFORE the new node joins, because afterwards the new node would count in place of the old
    // one.
    let mut changes = vec![begin(node, OperationKind::Replace, old, true)];
    change(node, changes.clone(), true).await?;
    // A new node may have the address of the failed one.
    let new = match cluster.node(&request.by).ok().filter(|member| member.answers) {
        Some(member) => id_and_home_shard(&known, member)?.0,
        None => admit_node(node, &request.by, request.dry_run).await?,
    };
    if new == old || known.node(new).is_some_and(|found| found.home != home && known.is_in_use(found.home)) {
        return Err(ErrorLine::err(format!("{} has a place already: name a new node", request.by)));
    }
    let joins_shard = known.outlives_home_node(home);
    if joins_shard && topology(node)?.node(new).is_some() {
        changes.insert(0, replicate(node, new, home));
        if request.dry_run {
            changes.splice(..0, control::hidden_leader_changes(&node.control, &known, new));
        } else {
            control::free_hidden_leader(&node.control, new).await;
        }
    }
    let mut outcome = drained(&change(node, changes, request.dry_run).await?, old, request.dry_run);
    let place = if joins_shard { "to the shard" } else { "in place" };
    outcome.steps.insert(0, format!("add {} {place} of {}", request.by, address(&known, old)));
    Ok(outcome)
}

/// Refuses if a node votes in a group without a majority, because that group cannot hand the vote to another node.
fn refuse_lost_majority(cluster: &Cluster, name: &str) -> CallResult<()> {
    let id = &cluster.node(name).map_err(ErrorLine::err)?.id;
    let mut of_node =
        cluster.groups().filter(|group| group.replicas.iter().any(|replica| replica.votes && replica.node == *id));
    of_node.find_map(|group| cluster.continuation(group)).map_or(Ok(()), |lost| {
        let (name, silent) = (lost.group.name(), cluster.silent_voters(lost.group).join(" or "));
        Err(ErrorLine::err(format!(
            "This cannot finish while {name} has no majority: start {silent}, or run `cairn-admin recover`"
        )))
    })
}

/// Refuses while a shard has no leader, or a disputed one: slots migrate only between working shards.
fn refuse_outage(cluster: &Cluster) -> CallResult<()> {
    refuse_dispute(cluster)?;
    let outage = cluster.problems.iter().find(|problem| problem.is_outage && problem.topic == "leader");
    outage.map_or(Ok(()), |problem| {
        Err(ErrorLine::err(format!("Nothing is moved while {}: {}", problem.text, problem.advice)))
    })
}

/// Fails if this node's topology may be stale, so that a call does not wrongly conclude that there is nothing to do.
pub(super) fn refuse_stale(cluster: &Cluster) -> CallResult<()> {
    cluster.check_current().map_err(|why| ErrorLine::new(format!("CLUSTERDOWN {why}")))
}

fn described(known: &Topology, slots: &SlotSet, source: MigrationSide, target: MigrationSide) -> String {
    format!("move {} slots from {} to {}", slots.len(), address(known, source.node), address(known, target.node))
}

pub(crate) async fn move_slots(node: &Service, request: MoveSlotsRequest) -> CallResult {
    let (cluster, known) = (cluster_status(node).await?, topology(node)?);
    let requested = request.slots.replace(',', " ").parse::<SlotSet>().ok().filter(|slots| !slots.is_empty());
    let requested = requested.ok_or_else(|| {
        ErrorLine::err(format!("'{}' are no slots: write them as 0-99,200, up to 16383", request.slots))
    })?;
    let to = cluster.node(&request.to).map_err(ErrorLine::err)?;
    if !to.answers || to.is_draining {
        return Err(ErrorLine::err(format!("{} does not answer, or is drained: name another node", to.address)));
    }
    refuse_outage(&cluster)?;
    if let Some(slot) = requested.iter().find(|slot| known.owner(*slot).is_none()) {
        return Err(ErrorLine::err(format!("Slot {slot} has no master: CLUSTER ADDSLOTS gives it one")));
    }
    let target = id_and_home_shard(&known, to).map(|(node, shard)| MigrationSide { shard, node })?;
    let (mut changes, mut outcome) = (Vec::new(), Outcome::default());
    for (&shard, owner) in
        known.shards().iter().filter(|(id, owner)| **id != target.shard && owner.slots.overlaps(&requested))
    {
        let (mut slots, id) = (requested.clone(), control::new_migration_id(&node.control));
        slots.intersect_with(&owner.slots);
        let source = MigrationSide { shard, node: owner.leader.ok_or("ERR A shard has no leader: ask again")?.node };
        outcome.steps.push(described(&known, &slots, source, target));
        outcome.operations.extend((!request.dry_run).then(|| id.to_string()));
        changes.push(Change::BeginMigration(Box::new(NewMigration {
            id,
            slots,
            source,
            target,
            manual: false,
            at_ms: node.clock.wall_ms(),
        })));
    }
    if changes.is_empty() {
        refuse_stale(&cluster)?;
    } else {
        control::check_migrations(&node.control, &changes).await.map_err(error_line)?;
        change(node, changes, request.dry_run).await?;
    }
    Ok(outcome)
}

pub(crate) async fn rebalance(node: &Service, dry_run: bool) -> CallResult {
    let (cluster, known) = (cluster_status(node).await?, topology(node)?);
    refuse_outage(&cluster)?;
    let migrations = topology::balance(&known);
    let steps: Vec<_> =
        migrations.iter().map(|(slots, source, target)| described(&known, slots, *source, *target)).collect();
    if steps.is_empty() {
        refuse_stale(&cluster)?;
        return Ok(Outcome::default());
    }
    let running = |topology: &Topology| {
        let found =
            topology.operations().iter().find(|known| known.kind == OperationKind::Rebalance && !known.is_over());
        found.map(|known| known.id.to_string())
    };
    // A caller that was interrupted and calls again gets the running operation.
    let id = match running(&known) {
        None => {
            for (slots, source, target) in &migrations {
                control::check_migration(&node.control, slots, source.shard, target.shard).await.map_err(error_line)?;
            }
            let beginning = begin(node, OperationKind::Rebalance, NodeId(node.control.id().0), false);
            running(&change(node, vec![beginning], dry_run).await?)
        }
        found => found,
    };
    Ok(Outcome { steps, operations: id.filter(|_| !dry_run).into_iter().collect(), ..Outcome::default() })
}

/// Cancels a slot migration, or an operation with its migrations.
pub(super) async fn cancel(node: &Service, id: &str, dry_run: bool) -> CallResult<()> {
    let (known, at_ms) = (topology(node)?, node.clock.wall_ms());
    let operation = known.operations().iter().find(|operation| operation.id.to_string() == id && !operation.is_over());
    let is_part = |migration: &SlotMigration| match operation {
        Some(operation) if operation.kind.drains() => migration.source.node == operation.node,
        Some(operation) => operation.kind == OperationKind::Rebalance && !migration.manual,
        None => migration.id.to_string() == id,
    };
    let migrations = known.migrations().iter().filter(|migration| migration.is_in_progress() && is_part(migration));
    let mut changes: Vec<_> = migrations
        .map(|migration| Change::EndMigration {
            id: migration.id,
            ending: MigrationResult::Undone(String::new()),
            at_ms,
        })
        .collect();
    changes.extend(operation.map(|operation| operation.update(OperationState::Cancelled, "", at_ms)));
    if changes.is_empty() {
        return Err(OVER.into());
    }
    change(node, changes, dry_run).await.map(drop)
}

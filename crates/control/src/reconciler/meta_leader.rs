//! What the leader of the metadata group does: it reconciles the group's members, reports failed nodes, and plans the
//! desired state of the cluster. Every replica of that group also keeps its node's endpoint and host up to date.

use std::sync::Arc;
use std::time::Duration;

use raft::{Clock, Group};
use topology::{Change, ReplicaId, Topology, generation_of, next_steps, plan};

use super::capacity::Capacity;
use super::health::Health;
use super::indirect_probe::{self, Relayed};
use super::members::{CallerAction, change_members};
use super::{CheckSchedule, Reconciler, location, report_changes};
use crate::cluster::Meta;
use crate::identity::duplicates::{is_taken, warn_once};
use crate::identity::single_process;
use crate::migration::requests::new_migration_id;
use crate::peer::messages::{FailedNodes, Request};
use crate::propagation::topology_changes::change_topology;
use crate::propagation::users;

/// On the leader of the metadata group: sends each new commit index to the other nodes at once, because the node that
/// asked for a change waits until it has applied the change.
pub(super) async fn broadcast_commits(meta: Arc<Meta>) {
    let Some(group) = meta.group() else { return };
    let mut changes = meta.changes();
    while changes.changed().await.is_ok() {
        if meta.leads() {
            group.broadcast_commit_index().await;
        }
    }
}

/// On the leader of the metadata group: reconciles the group's members with the topology, and plans the desired state
/// of the cluster. Ends when the replica stops.
pub(super) async fn reconcile_meta(reconciler: Reconciler, meta: Arc<Meta>) {
    let Some(group) = meta.group() else { return };
    let relayed = Relayed::default();
    tokio::select! {
        biased;
        () = reconcile(&reconciler, &meta, group, &relayed) => (),
        () = indirect_probe::watch(&reconciler, &meta, group, &relayed) => (),
    }
}

async fn reconcile(reconciler: &Reconciler, meta: &Meta, group: &Group, relayed: &Relayed) {
    let node = &reconciler.node;
    let mut checks = CheckSchedule::new(reconciler, group.status());
    let (mut shape, mut began_ns) = (0, node.clock.monotonic_ns());
    let (mut health, mut risks) = (Health::default(), Vec::new());
    let mut capacity = Capacity::default();
    loop {
        let before_ns = node.clock.monotonic_ns();
        if !checks.next().await {
            return;
        }
        let now_ns = node.clock.monotonic_ns();
        health.slept(Duration::from_nanos(now_ns.saturating_sub(before_ns)), now_ns);
        let Some(topology) = meta.topology() else { continue };
        if topology.shape_version() != shape {
            (shape, began_ns) = (topology.shape_version(), now_ns);
        }
        renew_endpoint(reconciler, &topology).await;
        location::report_host(reconciler, meta, &topology).await;
        maybe_forget_slots(reconciler, meta, &topology);
        if !meta.leads() {
            health = Health::default();
            continue;
        }
        if maybe_record_recovery(reconciler, meta, &topology).await {
            continue;
        }
        users::maybe_share(node, meta, &topology).await;
        health.know(&topology, now_ns);
        match change_members(group, topology::Group::Meta, &topology, &reconciler.stopping_nodes(), false).await {
            Some(CallerAction::Report(change)) => report_changes(node, vec![change]).await,
            // If this fails, the next check tries again.
            Some(CallerAction::TransferLeader { to, .. }) => drop(group.transfer_leader(to).await),
            None => (),
        }
        // Without a leader lease, this node may itself be the isolated one, so it must not report other nodes as
        // failed.
        if !group.lease().holds(node.clock.monotonic_ns()) {
            continue;
        }
        let now_ns = node.clock.monotonic_ns();
        let mut liveness = health.liveness(&topology, &group.heard_ms_ago(), reconciler.cluster().me(), now_ns);
        liveness.too_small.extend(capacity.too_small(&topology, now_ns));
        let after_ms = node.config.current().node_timeout_ms();
        let mut by_any_node = liveness.clone();
        by_any_node.silent_ms.retain(|id, _| !relayed.lock().contains(&raft::NodeId(id.0)));
        if let Some(failed) = health.due_report(&by_any_node, after_ms, now_ns) {
            let report = FailedNodes { cluster: meta.identity.group, term: meta.status().term, failed };
            reconciler.cluster().record_failed(&report);
            reconciler.cluster().notify_others(&topology, &reconciler.transport, &Request::Failed(report));
        }
        let quiet_ms = (now_ns - began_ns) / 1_000_000;
        let planned = plan(&topology, &liveness, quiet_ms, &mut || ReplicaId(node.random.next_u64()));
        if planned.is_empty() {
            location::warn(&topology, &mut risks);
        }
        for changes in planned {
            if capacity.admits(reconciler, &topology, &changes).await {
                // The topology refuses the plan if something has changed meanwhile. The next check then plans again.
                let _ = change_topology(node, changes).await;
            }
        }
        for changes in next_steps(&topology, node.clock.wall_ms(), &mut || new_migration_id(node)) {
            let _ = change_topology(node, changes).await;
        }
    }
}

/// Updates this node's endpoint in the topology if it has changed, unless another node is at the new address.
async fn renew_endpoint(reconciler: &Reconciler, topology: &Topology) {
    let (node, me) = (&reconciler.node, reconciler.cluster().me());
    let endpoint = node.endpoint();
    if !node.process.lease.is_valid() || topology.node(me).is_none_or(|known| known.endpoint == endpoint) {
        return;
    }
    if let Some(why) = is_taken(node, topology, me, &endpoint).await {
        return warn_once(node, why);
    }
    // Announce the address BEFORE the change is proposed: the leader of the metadata group must be able to reach this
    // node, and no other process may run as this node.
    match single_process::announce_address(node).await {
        Ok(()) => report_changes(node, vec![Change::NodeChanged { node: me, endpoint }]).await,
        Err(why) => node.fail(why.to_string()),
    }
}

/// Proposes the metadata group's recovery to the topology, which lists the former replicas until then. Returns true if
/// this replica was made the only voter and the topology does not record that yet.
async fn maybe_record_recovery(reconciler: &Reconciler, meta: &Meta, topology: &Topology) -> bool {
    let (status, cluster) = (meta.status(), reconciler.cluster());
    let generation = generation_of(status.term);
    let is_due = generation > topology.generation(topology::Group::Meta)
        && status.voters.len() == 1
        && !cluster.is_current(topology);
    if is_due {
        let replica = ReplicaId(meta.identity.replica.0);
        let change = Change::Recover { group: topology::Group::Meta, generation, node: cluster.me(), replica };
        // Correct the owners in the SAME entry, because the recovery makes every shard take the topology's fence.
        let missed = topology.missed_moves(&reconciler.node.local.manifest().logged_slots);
        match topology.reassign(&missed.gained, reconciler.node.clock.wall_ms()) {
            // If this fails, the next check tries again.
            Ok(moves) => drop(change_topology(&reconciler.node, [moves, vec![change]].concat()).await),
            Err(why) => warn_once(&reconciler.node, format!("the recovery cannot give slots to their owners: {why}")),
        }
    }
    is_due
}

/// Removes the shards' slots from the manifest once the topology lists the replica `meta`, which ends a recovery.
fn maybe_forget_slots(reconciler: &Reconciler, meta: &Meta, topology: &Topology) {
    let manifest = reconciler.node.local.manifest();
    let is_due = !manifest.logged_slots.is_empty()
        && manifest.meta.is_some_and(|stored| stored.replica == meta.identity.replica)
        && reconciler.cluster().is_current(topology);
    if is_due && let Err(why) = reconciler.node.local.change_manifest(|manifest| manifest.logged_slots.clear()) {
        reconciler.node.fail(why.to_string());
    }
}

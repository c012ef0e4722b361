//! The leader of a shard reconciles the group's members, the shard's fence and its functions with the topology.

use std::sync::Arc;

use raft::{Clock, Group};
use shard::{FencedSlots, Replica};
use topology::{Change, ShardId};

use super::members::{CallerAction, change_members};
use super::migration::lost_outcomes;
use super::{CheckSchedule, Reconciler, report_changes};
use crate::check::is_outvoted;
use crate::control_plane::ControlPlane;
use crate::propagation::functions::FunctionsProposer;
use crate::propagation::topology_changes::change_topology;

/// While this replica leads its shard: reconciles the members, the fence and the functions with the topology, and
/// reports the results to the topology. Ends when the replica stops.
pub(super) async fn reconcile_shard(reconciler: Reconciler, shard: ShardId, replica: Arc<Replica>, group: Group) {
    let cluster = reconciler.cluster();
    let mut checks = CheckSchedule::new(&reconciler, group.status());
    let mut functions = FunctionsProposer::default();
    // The last term in which this replica has made sure that it knows the newest topology.
    let mut caught_up_term = 0;
    while checks.next().await {
        // A follower records this too, because it admits writes as soon as it leads.
        cluster
            .topology()
            .inspect(|topology| replica.shard.limits.headroom.record_sharers(topology.shards_per_node_max(shard)));
        if reconciler.node.is_interim_leader(group.id()) {
            change_members_as_interim(&reconciler, shard, &replica, &group).await;
        }
        let Some(topology) = cluster.topology().filter(|_| replica.leads()) else { continue };
        let Some(known) = topology.shard(shard) else { continue };
        let status = replica.status();
        let mut changes = Vec::new();
        let announced = cluster.routes().view().and_then(|view| view.leader(shard));
        if announced.is_some_and(|leader| leader.node == cluster.me() && leader.term == status.term)
            && known.leader.is_none_or(|leader| leader.term < status.term)
        {
            changes.push(Change::LeaderChanged { shard, term: status.term, node: cluster.me() });
        }
        // Propose the functions BEFORE the fence, so that a new shard has them when it begins to serve slots.
        functions.maybe_propose(&reconciler.node, &replica, topology.functions()).await;
        // While the shard has migrations, `reconcile_migrations` proposes the fences, because they carry the
        // migrations' outcomes.
        let proposes = topology.migrations_of(shard).next().is_none()
            && lost_outcomes(&replica, &topology, shard).is_some_and(|lost| lost.is_empty());
        fence(&reconciler.node, &replica, known, &mut changes, shard, proposes);
        let stopping = reconciler.stopping_nodes();
        match change_members(&group, topology::Group::Shard(shard), &topology, &stopping, is_outvoted(&replica)).await {
            Some(CallerAction::Report(change)) => changes.push(change),
            // If this fails, the next check tries again.
            Some(CallerAction::TransferLeader { to, is_logged }) if is_logged || caught_up_term == status.term => {
                let _ = replica.transfer_leadership(|member| member.replica == to).await;
            }
            // The previous leader may have transferred leadership to this replica because of a newer topology, in which
            // this replica stays a voter. So catch up first: an empty change returns when all earlier changes are
            // applied here, and triggers the next check. Each empty change costs an entry, so this happens only once
            // per term.
            Some(CallerAction::TransferLeader { .. }) => {
                let is_sure = change_topology(&reconciler.node, Vec::new()).await.is_ok();
                caught_up_term = if is_sure { status.term } else { 0 };
            }
            None => (),
        }
        report_changes(&reconciler.node, changes).await;
    }
}

/// On an interim leader: reconciles the group's members, because the replica that can take over may have to become a
/// voter first.
async fn change_members_as_interim(reconciler: &Reconciler, shard: ShardId, replica: &Replica, group: &Group) {
    let Some(topology) = reconciler.cluster().topology() else { return };
    match change_members(group, topology::Group::Shard(shard), &topology, &reconciler.stopping_nodes(), false).await {
        Some(CallerAction::Report(change)) => report_changes(&reconciler.node, vec![change]).await,
        Some(CallerAction::TransferLeader { to, .. }) => {
            let _ = replica.transfer_leadership(|member| member.replica == to).await;
        }
        None => (),
    }
}

/// Proposes the topology's fence to the shard's log, if `proposes` is set. Once the fence is applied, appends reports
/// to `changes`: which slots the shard has closed, and which former slots no longer have keys. Also proposes a hash key
/// if the shard has none.
fn fence(
    node: &ControlPlane,
    replica: &Replica,
    known: &topology::Shard,
    changes: &mut Vec<Change>,
    shard: ShardId,
    proposes: bool,
) {
    let desired = known.fence();
    let (version, keyless) = {
        // If a slow command holds the data lock, leave this to the next check.
        let Some(data) = replica.shard.data.try_read() else { return };
        (data.fence.version().unwrap_or(u64::MAX), data.settings().hash_key == [0; 2])
    };
    if keyless {
        let key = [node.random.next_u64() | 1, node.random.next_u64()];
        replica.shard.batches.propose_hash_key(key, node.clock.monotonic_ns());
    }
    if version < desired.version && !proposes {
        return;
    }
    if version < desired.version {
        let fenced = FencedSlots { version: desired.version, slots: desired.slots };
        replica.shard.batches.propose_fence(&fenced, node.clock.monotonic_ns());
        return;
    }
    for closing in known.closing.iter().filter(|closing| version >= closing.number) {
        let Some(data) = replica.shard.data.try_read() else { return };
        let kept = data.keyspace.occupied_of(&closing.slots);
        changes.push(Change::SlotsClosed { shard, number: closing.number, kept });
    }
    if !known.kept.is_empty() {
        let Some(data) = replica.shard.data.try_read() else { return };
        let mut gone = known.kept.clone();
        gone.subtract(&data.keyspace.occupied_of(&known.kept));
        if !gone.is_empty() {
            changes.push(Change::KeysGone { shard, slots: gone });
        }
    }
}

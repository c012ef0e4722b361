//! Follows the status of a shard's group on every replica: updates what connections see, and announces a new leader.
//! `leadership.rs` makes the decisions.

use std::sync::Arc;
use std::time::Duration;

use raft::{Clock, Group, Status};
use shard::{Replica, ServingState};
use topology::{NodeId, Overlay, Shard, ShardId};

use super::leadership::{Announce, HiddenLeaderState, ShardView, decide, leader};
use super::{POLL_EVERY, Reconciler};
use crate::control_plane::ControlPlane;
use crate::failover::promotion;
use crate::failover::promotion::is_promotable;
use crate::peer::messages::Request;
use crate::replicas::leadership::observe_status;

/// Watches the Raft status of a replica's group: updates the state that client connections see, and announces this node
/// if it leads.
pub(super) async fn watch(reconciler: Reconciler, shard: ShardId, replica: Arc<Replica>, group: Group) {
    let (cluster, node) = (reconciler.cluster(), &reconciler.node);
    let (mut status, mut route_changes) = (group.status(), cluster.watch_routes());
    let (mut hidden, mut holds_clients) = (HiddenLeaderState::default(), false);
    // The newest term in which this node has announced its leadership to the other nodes.
    let mut announced_term = 0;
    loop {
        let now = status.borrow_and_update().clone();
        route_changes.mark_unchanged();
        if now.stopped.is_some() && cluster.replica(shard).is_none_or(|current| !Arc::ptr_eq(&current, &replica)) {
            // The node itself has removed this replica.
            replica.observe(&Status::default(), true, node.clock.wall_ms());
            return;
        }
        let led = replica.leads();
        // Put the new leader into the routes BEFORE connections see that this replica leads, or no longer does. Skip a
        // hidden leader: it announces itself if it has to serve clients.
        if let Some(shown) = leader(&now).filter(|leader| !is_hidden(&reconciler, shard, *leader)) {
            cluster.announced(shard, now.term, shown);
        }
        observe_status(
            node,
            &replica,
            &now,
            leader(&now).is_none_or(|leader| is_shown_to_lead(&reconciler, shard, leader)),
        );
        // Unpause clients only AFTER the new leader was observed. Until then they wait for this hidden leader to
        // transfer its leadership.
        if std::mem::take(&mut holds_clients) {
            replica.shard.batches.pause(false);
        }
        if replica.leads() != led {
            // Wake the connections that wait for a leader.
            cluster.renew();
        }
        let now_ns = node.clock.monotonic_ns();
        let view = ShardView {
            me: cluster.me(),
            is_ready: replica.leads(),
            homes: homes(&reconciler, shard),
            leaving: [cluster.stopping(now_ns), demoted(&reconciler, shard), with_other_data(node, &replica, &now)]
                .concat(),
        };
        let (action, hidden_next) = decide(&now, &view, hidden, now_ns);
        hidden = hidden_next;
        match action.announce {
            Announce::Nobody => (),
            Announce::OwnConnections => cluster.announced(shard, now.term, cluster.me()),
            Announce::Everybody => announce(&reconciler, shard, now.term, &mut announced_term),
        }
        if let Some(nodes) = action.transfer_to {
            let _ = replica.pause_and_transfer_leadership(|member| nodes.contains(&NodeId(member.node.0))).await;
            holds_clients = true;
        }
        let changed = async {
            match hidden.since_ns {
                Some(_) => drop(tokio::time::timeout(Duration::from_millis(100), status.changed()).await),
                None if node.is_interim_leader(group.id()) => {
                    drop(tokio::time::timeout(promotion::CHECK_EVERY, status.changed()).await);
                }
                None if watches_routes(&reconciler, &replica) => tokio::select! {
                    biased;
                    _ = status.changed() => (),
                    _ = route_changes.changed() => (),
                },
                None => drop(status.changed().await),
            }
        };
        changed.await;
        if status.has_changed().is_err() {
            return;
        }
    }
}

/// Drops the announcements of leaders that belong to another history of the cluster, for as long as the node runs.
pub(super) async fn drop_unconfirmed_leaders(reconciler: Reconciler) {
    let mut unconfirmed = Overlay::default();
    loop {
        unconfirmed = reconciler.cluster().drop_unconfirmed_leaders(&unconfirmed);
        tokio::time::sleep(reconciler.node.until_next(POLL_EVERY)).await;
    }
}

/// Whether [`watch`] must also wake when only the routes change. That happens when a hidden leader announces itself.
/// It also happens when a recovered cluster drops an announcement: the real leader must then be announced again.
fn watches_routes(reconciler: &Reconciler, replica: &Replica) -> bool {
    replica.shard.role.serving_state() == ServingState::Awaiting
        || reconciler.cluster().topology().is_some_and(|topology| topology.is_recovered())
}

/// Whether a node's replica of a shard is hidden from clients, because the node's home is another shard or the node
/// must not be promoted. Also true for a replica that is newer than the known topology.
fn is_hidden(reconciler: &Reconciler, shard: ShardId, node: NodeId) -> bool {
    !homes(reconciler, shard).contains(&node)
}

/// Whether clients may be redirected to `node`, the shard's leader: the shard is the node's home, or the node has
/// announced its leadership.
fn is_shown_to_lead(reconciler: &Reconciler, shard: ShardId, node: NodeId) -> bool {
    let shown = reconciler.cluster().routes().view().and_then(|view| view.leader(shard));
    shown.is_some_and(|leader| leader.node == node) || !is_hidden(reconciler, shard, node)
}

/// The nodes whose home is this shard, except those that must not be promoted.
fn homes(reconciler: &Reconciler, shard: ShardId) -> Vec<NodeId> {
    let is_promotable = |home: &NodeId| is_promotable(&reconciler.node, raft::GroupId(shard.0), raft::NodeId(home.0));
    reconciler
        .cluster()
        .topology()
        .map(|topology| topology.homes(shard).filter(is_promotable).collect())
        .unwrap_or_default()
}

/// The nodes whose voters in this shard are being replaced. Such a voter would transfer the leadership straight back.
fn demoted(reconciler: &Reconciler, shard: ShardId) -> Vec<NodeId> {
    let topology = reconciler.cluster().topology();
    topology.iter().flat_map(|topology| topology.shard(shard)).flat_map(Shard::demoted).collect()
}

/// The nodes whose voters differ from this replica, according to the last check. If that check is outdated,
/// all count until this replica has checked again.
fn with_other_data(node: &ControlPlane, replica: &Replica, status: &Status) -> Vec<NodeId> {
    let Some((record, group)) = replica.shard.checks.record().zip(replica.group()) else { return Vec::new() };
    let is_outdated = crate::check::is_outdated(node, replica, group.id());
    let differs = |voter: &&raft::Member| is_outdated || record.dissent_of(group.id(), voter.replica).is_some();
    status.voters.values().filter(differs).map(|voter| NodeId(voter.node.0)).collect()
}

/// Announces that this node leads a shard: in its own routes, and to every other node. `reconcile_shard` updates the
/// topology later.
fn announce(reconciler: &Reconciler, shard: ShardId, term: u64, announced_term: &mut u64) {
    let cluster = reconciler.cluster();
    cluster.announced(shard, term, cluster.me());
    if *announced_term >= term {
        return;
    }
    *announced_term = term;
    let Some(topology) = cluster.topology() else { return };
    let leads = Request::Leads { group: raft::GroupId(shard.0), term, node: reconciler.node.id() };
    cluster.notify_others(&topology, &reconciler.transport, &leads);
}

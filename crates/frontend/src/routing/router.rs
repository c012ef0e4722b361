//! In a cluster: decides whether a command runs on this node, and on which replica, or where the client is sent.
//!
//! The decision is a hint, based on the view and on the replicas of this node. Whether a slot is really served is decided
//! by the fence, which is in the log of the slot's shard.

use std::sync::Arc;

use adapters::{DOWN, DOWN_FOR_WRITES, NOT_SERVED, Transport};
use config::Settings;
use shard::{Replica, ServingState};
use slot::Slot;

use crate::routing::table::RoutingSnapshot;

/// Where a command runs.
pub(crate) enum Routed {
    /// On the replica of the home shard, because the command has no keys.
    Home,
    /// On this replica of the local node.
    Here(Arc<Replica>),
    /// On another node: the reply is this redirection.
    Moved(String),
    /// Nowhere: the reply is this error.
    Refused(String),
    /// Nowhere yet: the shard has no leader that clients can see, but may have one soon. `hidden` is set if a hidden
    /// replica leads, and is about to transfer leadership to a visible one.
    NoLeader { hidden: bool },
}

/// Decides where a command for `slot` runs. `stale` is set if a follower may answer. That is the case for a read after
/// READONLY, and for a command about a sharded channel (`is_about_channels`).
pub(crate) fn route(
    routing_snapshot: &RoutingSnapshot,
    slot: Slot,
    transport: Transport,
    settings: &Settings,
    reads: bool,
    stale: bool,
    is_about_channels: bool,
) -> Routed {
    let Some(adapter) = &routing_snapshot.adapter else { return Routed::Refused(DOWN.to_owned()) };
    let view = adapter.view();
    let Some(route) = view.route(slot) else { return Routed::Refused(NOT_SERVED.to_owned()) };
    // Refuse commands while the cluster is down. The rule is that of `cluster_state` in CLUSTER INFO, except that a
    // shard with a majority keeps serving while the metadata group has none.
    if !adapter.is_ok() {
        let is_allowed = match is_about_channels {
            true => settings.cluster_allow_pubsubshard_when_down,
            false => settings.cluster_allow_reads_when_down,
        };
        match (is_allowed, reads) {
            (true, true) => (),
            (true, false) => return Routed::Refused(DOWN_FOR_WRITES.to_owned()),
            (false, _) => return Routed::Refused(DOWN.to_owned()),
        }
    }
    let here = routing_snapshot.replica(route.shard);
    // Until its group is open, a replica has only a part of its data, and does not know whether it is fenced.
    let may_follow = |replica: &Replica| {
        stale && routing_snapshot.home() == Some(route.shard) && (is_about_channels || replica.group().is_some())
    };
    // Check the local replica BEFORE the view: a new leader knows that it leads before the view does.
    if let Some(replica) = here.filter(|replica| replica.leads() || may_follow(replica)) {
        return Routed::Here(Arc::clone(replica));
    }
    // The replica knows a newer leader than the view does, so do not redirect clients to the older one.
    if here.is_some_and(|replica| replica.shard.role.serving_state() == ServingState::Awaiting) {
        return Routed::NoLeader { hidden: true };
    }
    // If the view names this node as the leader, the view is out of date: the node does not lead yet, or no longer.
    adapter.moved_elsewhere(slot, transport).map_or(Routed::NoLeader { hidden: false }, Routed::Moved)
}

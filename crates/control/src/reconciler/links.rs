//! Which other nodes have a connection to this one, as CLUSTER NODES shows it (`link-state`).
//!
//! Raft groups open the connections that they need. For every node without a connection, this module sends a request in
//! order to open one, and ignores the answer. If there is still no connection at the next check, the node is
//! unreachable. Whether a node has failed (its flags in CLUSTER NODES) is decided for the whole cluster by the leader
//! of the metadata group; see health.rs.
//!
//! Another node may be at the address of an unreachable one. It may be empty, or belong to another cluster
//! (survivors.rs).

use std::collections::BTreeSet;
use std::time::Duration;

use platform::tasks;
use raft::{Class, GroupId, Transport};
use topology::{Endpoint, NodeId};

use super::Reconciler;
use crate::peer::addresses::{any_node_at, peer};
use crate::peer::messages::{Answer, Request};
use crate::peer::request::ask;
use crate::survivors::requests::SOUGHT_WITHIN_NS;
use crate::survivors::state::Survivor;

/// The pause between two checks. A connection opens in less time, so a node is shown as disconnected after two checks
/// without a connection.
const POLL_EVERY: Duration = Duration::from_secs(1);
const _: () = assert!(2 * POLL_EVERY.as_nanos() < SOUGHT_WITHIN_NS as u128, "an empty node must wait for two requests");
/// How long the request waits for a connection to be opened.
const ASKED_FOR: Duration = Duration::from_secs(1);

/// Checks the connections to the other nodes for as long as the node runs. Returns at once if the transport does not
/// report connections.
pub(super) async fn watch(reconciler: Reconciler) {
    let cluster = reconciler.cluster();
    let mut missing = BTreeSet::new();
    while let Some(links) = reconciler.transport.links() {
        if let Some(topology) = cluster.topology() {
            let linked: BTreeSet<NodeId> = links.iter().map(|link| NodeId(link.node.0)).collect();
            let mut gone = BTreeSet::new();
            for (&id, other) in topology.nodes().iter().filter(|(id, _)| **id != cluster.me() && !linked.contains(id)) {
                let question = Request::Hello.encode();
                drop(reconciler.transport.request(
                    &peer(id, &other.endpoint),
                    Class::Control,
                    question.into(),
                    ASKED_FOR,
                ));
                gone.insert(id);
                if cluster.is_current(&topology) {
                    tasks::spawn(seek(reconciler.clone(), GroupId(topology.cluster().0), id, other.endpoint.clone()));
                }
            }
            for &id in topology.nodes().keys().filter(|id| !gone.contains(id)) {
                cluster.record_displaced(id, false);
            }
            cluster.unlinked(gone.intersection(&missing).copied().collect());
            missing = gone;
        }
        tokio::time::sleep(POLL_EVERY).await;
    }
}

/// Tells whichever node is at the address of the member `id` that this cluster expects that member there.
async fn seek(reconciler: Reconciler, cluster: GroupId, id: NodeId, member: Endpoint) {
    let node = &reconciler.node;
    let me = node.endpoint();
    let survivor = Survivor {
        cluster: Some(cluster),
        client_address: hostport::join(&me.ip, me.client_port()),
        peer_address: node.local_address(),
        is_cut_off: node.is_cut_off(),
        member_hostname: member.hostname.clone(),
    };
    let address = any_node_at(&peer(id, &member).address);
    let answer = ask(&reconciler.transport, &address, &Request::SeekMember(survivor)).await;
    reconciler.cluster().record_displaced(id, matches!(answer, Some(Answer::SecondMaster { .. })));
}

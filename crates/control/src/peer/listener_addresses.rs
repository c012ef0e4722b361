//! Polls the other nodes for the addresses that they announce to the clients of each listener.
//!
//! Every node with listeners polls all other nodes. A node of an earlier version does not know the request and
//! announces nothing, so clients of every listener get its ordinary address. When a node does not answer, its last
//! answer is retained.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use topology::NodeId;

use crate::control_plane::ControlPlane;
use crate::peer::addresses::{PeerTransport, peer};
use crate::peer::announced::{Announced, local};
use crate::peer::messages::{Answer, Request};
use crate::peer::request::ask_each;

/// The pause between two rounds of requests, unless a new node appears.
const ASK_EVERY: Duration = Duration::from_secs(2);
/// The pause between two rounds while some node does not answer. It is short, so that clients get that node's correct
/// address soon after it has started.
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(300);
/// The pause before the round for a new node, so that nodes which appear together share one round.
const PAUSE: Duration = Duration::from_millis(50);
/// How long a node may take to answer.
const ANSWER_WITHIN: Duration = Duration::from_millis(500);

/// Keeps the announced addresses up to date, for as long as the node runs.
pub(crate) async fn watch(node: Arc<ControlPlane>, transport: PeerTransport) {
    let Some(cluster) = node.cluster() else { return };
    let mut route_changes = cluster.watch_routes();
    loop {
        let mut pause = ASK_EVERY;
        route_changes.mark_unchanged();
        if let Some(topology) = cluster.topology() {
            let others = topology.nodes().iter().filter(|(id, _)| **id != cluster.me());
            let others: Vec<_> = others.map(|(id, other)| peer(*id, &other.endpoint)).collect();
            let answers = ask_each(&transport, &others, &Request::Listeners, ANSWER_WITHIN).await;
            let mut known = BTreeMap::from([(cluster.me(), local(&node.config.current()))]);
            let before = cluster.announced_by_all();
            for (id, answer) in others.iter().map(|other| NodeId(other.node.0)).zip(answers) {
                let said = match answer {
                    Some(Answer::Listeners(announced)) => announced,
                    Some(_) => Announced::new(),
                    None => {
                        pause = ASK_AGAIN_AFTER;
                        before.get(&id).cloned().unwrap_or_default()
                    }
                };
                known.insert(id, said);
            }
            cluster.announce_all(known);
        }
        let has_new_nodes = async {
            while route_changes.changed().await.is_ok() {
                let known = cluster.announced_by_all();
                if cluster.topology().is_some_and(|now| now.nodes().keys().any(|node| !known.contains_key(node))) {
                    return;
                }
            }
        };
        if tokio::time::timeout(node.until_next(pause), has_new_nodes).await.is_ok() {
            tokio::time::sleep(PAUSE).await;
        }
    }
}

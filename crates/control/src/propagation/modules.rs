//! Which loaded modules a node knows. Modules are stored and changed with the function libraries (`functions.rs`). But
//! every node has to know their commands, to route them and to check them against ACL rules.

use std::sync::Arc;
use std::time::Duration;

use shard::{Functions, ModuleTable};

use crate::cluster::Cluster;
use crate::control_plane::ControlPlane;
use crate::peer::messages::{Answer, Request};
use crate::peer::request::ask_each;

/// How long a client waits until all nodes know the new modules.
const EVERYWHERE_WITHIN: Duration = Duration::from_secs(2);
/// How long a node may take to answer.
const ANSWER_WITHIN: Duration = Duration::from_millis(500);
/// The pause before the nodes are asked again.
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(5);

/// The loaded modules of the cluster, or of the only shard.
pub fn loaded_modules(node: &ControlPlane) -> ModuleTable {
    versioned_modules(node).1
}

/// The version of the functions that this node knows, and their modules.
pub(crate) fn versioned_modules(node: &ControlPlane) -> (u64, ModuleTable) {
    if let Some(upstream) = node.upstream() {
        return upstream.modules.read().clone();
    }
    let Some(topology) = node.cluster().and_then(Cluster::topology) else {
        return node.home().shard.applied.modules();
    };
    let (functions, mut parsed) = (topology.functions(), node.propagation.parsed_modules.lock());
    if !Arc::ptr_eq(&parsed.0, &functions.payload) {
        let modules = Functions::modules_of(&functions.payload).expect("a node has loaded this payload");
        *parsed = (Arc::clone(&functions.payload), modules);
    }
    (functions.version, parsed.1.clone())
}

/// The oldest version of the functions on this node, its home replica, and the proxy-only nodes that poll it. Wakes
/// the polls of those that are behind.
pub(crate) fn oldest_modules_version(node: &ControlPlane) -> u64 {
    let own = versioned_modules(node).0;
    node.network.downstream.update_modules(own).min(node.home().shard.applied.modules().0)
}

/// Waits until every node knows the modules of this version of the functions. Gives up after 2 s, and does not wait
/// for a failed node: such nodes get the modules from their logs.
pub async fn modules_are_everywhere(control: &ControlPlane, version: u64) {
    let mut missing = control.other_nodes();
    let asking = async {
        while let Some(transport) = control.transport() {
            missing.retain(|node| !control.has_failed(node.node));
            let mut answers = ask_each(transport, &missing, &Request::ModulesVersion, ANSWER_WITHIN).await.into_iter();
            missing.retain(|_| !matches!(answers.next(), Some(Some(Answer::Index(known))) if known >= version));
            if oldest_modules_version(control) >= version && missing.is_empty() {
                return;
            }
            tokio::time::sleep(ASK_AGAIN_AFTER).await;
        }
    };
    if tokio::time::timeout(EVERYWHERE_WITHIN, asking).await.is_err() && !missing.is_empty() {
        let nodes = missing.iter().map(|node| control.name_of(node.node)).collect::<Vec<_>>().join(" ");
        tracing::warn!(version, nodes, "these nodes have not confirmed the new modules yet");
    }
}

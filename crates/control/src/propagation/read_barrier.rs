//! Linearizable reads of the topology (Raft thesis 6.4).
//!
//! A node's copy of the topology may lack a change that another node has acknowledged. If the leader of the metadata
//! group dies right after a commit, all other copies lack the change until the election ends. So a node passes this
//! read barrier before it lists the cluster's operations for an operator.
//!
//! The node sends [`Request::ReadIndex`] to the leader of the metadata group. The leader confirms its leadership with a
//! majority and answers with its topology version. The node then waits until its routes have that version.

use std::time::Duration;

use crate::cluster::{Cluster, Meta};
use crate::control_plane::ControlPlane;
use crate::peer::messages::{Answer, Request};
use crate::peer::request::ask;
use crate::propagation::topology_changes::change_topology;

/// The pause before a retry, for example during an election.
const RETRY_AFTER: Duration = Duration::from_millis(20);

impl Meta {
    /// On the leader: a topology version that includes every acknowledged change. `None` if no majority confirms that
    /// this node leads.
    pub(crate) async fn confirmed_version(&self) -> Option<u64> {
        self.group()?.read_barrier().await.ok()?;
        Some(self.topology()?.version())
    }
}

/// Waits until this node's routes include every topology change that any node acknowledged before this call.
/// Returns false if that takes longer than `timeout`. Outside of a cluster there is nothing to wait for.
pub async fn topology_read_barrier(node: &ControlPlane, timeout: Duration) -> bool {
    let Some(cluster) = node.cluster() else { return true };
    let catching_up = async {
        let version = loop {
            match ask_topology_version(node, cluster).await {
                Some(version) => break version,
                None => tokio::time::sleep(RETRY_AFTER).await,
            }
        };
        let mut route_changes = cluster.watch_routes();
        while cluster.routes().view().is_none_or(|view| view.version() < version) {
            // This fails only if the node has shut down.
            drop(route_changes.changed().await);
        }
    };
    tokio::time::timeout(timeout, catching_up).await.is_ok()
}

/// Makes one attempt to get [`Meta::confirmed_version`] from the leader.
async fn ask_topology_version(node: &ControlPlane, cluster: &Cluster) -> Option<u64> {
    let meta = cluster.meta()?;
    let status = meta.status();
    if status.leads() {
        return meta.confirmed_version().await;
    }
    match ask(node.transport()?, &status.leader?.address(), &Request::ReadIndex(meta.id())).await? {
        Answer::Index(version) => Some(version),
        // An earlier release answers this request only for shards. An empty change is a barrier too, but costs a
        // log entry.
        Answer::Refused(_) => {
            change_topology(node, Vec::new()).await.ok()?.ok()?;
            Some(meta.topology()?.version())
        }
        _ => None,
    }
}

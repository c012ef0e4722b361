//! Starts a node of a cluster: from the state in its `dir`, or as a new single-node cluster.

use std::io;
use std::sync::Arc;

use platform::{DynLogStore, tasks};

use super::placement::reconcile_node;
use super::{Reconciler, bootstrap, held, links, meet, other_history, recover_meta, reset, shard_status, superseded};
use crate::cluster::stored_topology;
use crate::control_plane::ControlPlane;
use crate::identity::single_process;
use crate::peer::addresses::PeerTransport;
use crate::propagation::missed_changes;

/// Runs a node of a cluster, until it stops.
pub(crate) async fn run(node: Arc<ControlPlane>, log_store: DynLogStore, transport: PeerTransport) -> io::Result<()> {
    let reconciler = Reconciler { node, log_store, transport };
    let node = &reconciler.node;
    let manifest = node.local.load_manifest()?;
    match &manifest.meta {
        None if !manifest.shards.is_empty() => return Err(not_a_cluster()),
        None => {
            node.process.lifecycle.set_fetched_changes();
            held::bootstrap(&reconciler).await?;
        }
        Some(meta) => {
            // Check for a duplicate process BEFORE any group is opened or any other request is sent: a copy of a
            // running node's directory must not count as that node.
            if let Some(topology) = stored_topology(&reconciler.log_store, meta.group).await {
                reconciler.cluster().addresses.follow(&topology);
                *reconciler.cluster().recovery.last_topology.lock() = Some(Arc::new(topology));
            }
            single_process::check_for_duplicate(node).await.map_err(io::Error::other)?;
            let mut others = reconciler.cluster().addresses.all();
            others.retain(|other| other.node != node.id());
            missed_changes::fetch(node, meta.group, &others).await;
            node.process.lifecycle.set_fetched_changes();
            superseded::check(&reconciler).await?;
            held::open_held(&reconciler).await?;
        }
    }
    single_process::guard(node);
    tasks::spawn(meet::run(reconciler.clone()));
    tasks::spawn(reset::run(reconciler.clone()));
    tasks::spawn(reset::notice_forgotten(reconciler.clone()));
    tasks::spawn(links::watch(reconciler.clone()));
    tasks::spawn(superseded::watch(reconciler.clone()));
    tasks::spawn(shard_status::drop_unconfirmed_leaders(reconciler.clone()));
    tasks::spawn(other_history::watch(reconciler.clone()));
    recover_meta::start(&reconciler);
    if node.process.member_index.is_some() {
        tasks::spawn(bootstrap::run(reconciler.clone()));
    }
    reconcile_node(reconciler.clone()).await
}

/// Builds the error for a directory that belongs to a node outside of a cluster.
fn not_a_cluster() -> io::Error {
    io::Error::other("the directory holds a server that is no cluster: set cluster-enabled no, or another dir")
}

//! The reconciler: brings this node into the state that the topology specifies. The reconciler opens the replicas that
//! the topology has placed here. For each shard that this node leads, it changes the members and the fence, and
//! announces the leadership. On the leader of the metadata group it also plans the desired state.
//!
//! These modules work for the node as a whole:
//!
//! - `start` starts the tasks of a node of a cluster.
//! - `placement` is the main loop, which decides which replicas the node holds.
//! - `held` and `reopen` open the replicas in the manifest, or ask for quarantined ones to be replaced.
//! - `groups` opens or removes one replica.
//! - `links` tracks which nodes have a connection to this one.
//!
//! These modules work for each shard:
//!
//! - `shard_status` follows the shard's group and announces a new leader, as `leadership` decides.
//! - `shard_leader` runs on the leader, and updates the fence, the functions and the members.
//! - `migration` runs on the leader, and copies migrating slots at the pace that `throttle` sets.
//! - `members` changes the members of a group to the desired ones.
//!
//! These modules work for the metadata group:
//!
//! - `meta_leader` plans the desired state of the cluster.
//! - `health` detects failed nodes, and `indirect_probe` tells them from broken links.
//! - `location` reports this node's host, and warns if a failure domain has too many voters.
//!
//! These modules carry out the requests of operators:
//!
//! - `bootstrap` forms a cluster from the nodes in `initial-members`.
//! - `meet` makes a single-node cluster join another cluster (CLUSTER MEET).
//! - `reset` makes a node leave its cluster (CLUSTER RESET).
//! - `leader_transfer` makes a replica the leader (CLUSTER FAILOVER).
//! - `hidden_leader` takes shards away from a node that is about to replace a lost one.
//! - `recover_shard`, `missed_migrations` and `recover_meta` continue a group that has lost its majority, and `superseded`
//!   takes its former replicas out of service. `lost_writes` saves them, and `superseded_meta` replaces that of the
//!   metadata group. `other_history` looks for lost nodes that have continued on their own.

mod bootstrap;
mod capacity;
mod groups;
mod health;
mod held;
mod hidden_leader;
mod indirect_probe;
mod leader_transfer;
mod leadership;
mod links;
mod location;
mod lost_writes;
mod meet;
mod members;
mod meta_leader;
mod migration;
mod missed_migrations;
mod other_history;
mod placement;
mod recover_meta;
mod recover_shard;
mod reopen;
mod reset;
mod shard_leader;
mod shard_status;
mod start;
mod superseded;
mod superseded_meta;
mod throttle;

use std::sync::Arc;
use std::time::Duration;

use platform::DynLogStore;
use raft::{Clock as _, Status};
use tokio::sync::watch;
use topology::Change;

pub use hidden_leader::{free_hidden_leader, hidden_leader_changes};
pub(crate) use indirect_probe::answer as answer_probe;
pub use leader_transfer::request_leadership;
pub(crate) use leader_transfer::{answer_transfer, ask_for_transfer};
pub(crate) use meet::answer as answer_joiner;
pub use meet::forbids as forbids_meeting;
pub(crate) use other_history::answer as answer_other_history;
pub use other_history::other_history;
pub(crate) use reset::is_member;
pub use reset::reset;
pub(crate) use start::run;

use crate::cluster::Cluster;
use crate::control_plane::ControlPlane;
use crate::peer::addresses::PeerTransport;
use crate::propagation::topology_changes::change_topology;

/// How often the reconciler runs a check even if it was notified of no change.
const POLL_EVERY: Duration = Duration::from_secs(1);
/// The minimum pause between two checks.
const PAUSE: Duration = Duration::from_millis(20);

/// The reconciler of a node: the control plane, and the log store and transport with which it opens groups. Lives on
/// the raft thread.
#[derive(Clone)]
struct Reconciler {
    node: Arc<ControlPlane>,
    log_store: DynLogStore,
    transport: PeerTransport,
}

impl Reconciler {
    fn cluster(&self) -> &Cluster {
        self.node.cluster().expect("the node is one of a cluster")
    }

    /// The nodes that have announced that they are stopping.
    fn stopping_nodes(&self) -> Vec<topology::NodeId> {
        self.cluster().stopping(self.node.clock.monotonic_ns())
    }
}

/// Reports completed steps by proposing them as topology changes. If a report is lost, the next check repeats it.
async fn report_changes(node: &ControlPlane, changes: Vec<Change>) {
    for change in changes {
        match change_topology(node, vec![change]).await {
            Ok(Ok(_)) | Err(_) => (),
            Ok(Err(refusal)) => tracing::debug!(%refusal, "the topology refuses a reported change"),
        }
    }
}

/// Schedules the checks of a group: when the routes or the group have changed, and at regular intervals.
struct CheckSchedule {
    routes: watch::Receiver<u64>,
    status: watch::Receiver<Status>,
}

impl CheckSchedule {
    fn new(reconciler: &Reconciler, status: watch::Receiver<Status>) -> Self {
        Self { routes: reconciler.cluster().watch_routes(), status }
    }

    /// Waits until the next check is due. Returns false once the group has stopped.
    async fn next(&mut self) -> bool {
        tokio::time::sleep(PAUSE).await;
        tokio::select! {
            biased;
            routes = self.routes.changed() => if routes.is_err() { return false },
            status = self.status.changed() => if status.is_err() { return false },
            () = tokio::time::sleep(POLL_EVERY) => (),
        }
        self.status.borrow_and_update().stopped.is_none()
    }
}

//! Opens all replicas in the node's manifest. A node without replicas first bootstraps a single-node cluster.

use std::io;

use platform::{Random, tasks};
use raft::{GroupId, GroupLog, LogStore, ReplicaId};
use topology::{Change, ClusterId, InitialNode, Setting, ShardId, Topology};

use super::groups::{open_meta, open_replica};
use super::members::member_at;
use super::{Reconciler, reopen};
use crate::control_plane::ControlPlane;
use crate::identity::manifest::ManifestEntry;
use crate::peer::messages::Identity;

/// Bootstraps a single-node cluster. Call it only on a node without replicas.
pub(super) async fn bootstrap(reconciler: &Reconciler) -> io::Result<()> {
    let node = &reconciler.node;
    let (meta, shard) = (draw(node.as_ref(), &*node.random), draw(node.as_ref(), &*node.random));
    // Save the manifest BEFORE the groups are opened, so that the node continues with the same ids after a crash.
    node.local.change_manifest(|manifest| (manifest.meta, manifest.shards) = (Some(meta), vec![shard.into()]))?;
    open_held(reconciler).await
}

/// Opens all replicas that the node holds.
pub(super) async fn open_held(reconciler: &Reconciler) -> io::Result<()> {
    let manifest = reconciler.node.local.manifest();
    let meta = manifest.meta.expect("a node of a cluster holds a replica of the meta group");
    let first = first_topology(reconciler, &meta, &manifest.shards);
    if reconciler.cluster().meta().is_some_and(|open| open.identity == meta) {
        // The check for recoveries has opened a new replica.
    } else if is_new(reconciler, &meta)? {
        open_meta(reconciler, meta, first, None).await?;
    } else {
        tasks::spawn(reopen::open_or_restart_meta(reconciler.clone(), meta, first));
    }
    for ManifestEntry { identity, .. } in manifest.shards {
        if is_new(reconciler, &identity)? {
            open_replica(reconciler, identity).await?;
        } else {
            tasks::spawn(reopen::open_or_replace(reconciler.clone(), identity));
        }
    }
    Ok(())
}

/// Whether a group was bootstrapped here and has never been opened. Then no other node knows it.
fn is_new(reconciler: &Reconciler, identity: &Identity) -> io::Result<bool> {
    Ok(!identity.initial_voters.is_empty() && reconciler.log_store.load(identity.group)? == GroupLog::default())
}

/// Generates the identity of a new group whose only voter is this node.
fn draw(node: &ControlPlane, random: &dyn Random) -> Identity {
    let replica = ReplicaId(random.next_u64());
    let me = member_at(replica, node.id(), &node.endpoint());
    let group = GroupId(u128::from(random.next_u64()) << 64 | u128::from(random.next_u64()));
    Identity { group, replica, hash_key: [0; 2], initial_voters: vec![me] }
}

/// Builds the initial topology of the single-node cluster that this node bootstrapped. `None` if the node did not
/// bootstrap its cluster.
fn first_topology(reconciler: &Reconciler, meta: &Identity, shards: &[ManifestEntry]) -> Option<Topology> {
    let home = shards.iter().map(|held| &held.identity).find(|identity| !identity.initial_voters.is_empty())?;
    if meta.initial_voters.is_empty() {
        return None;
    }
    let settings = reconciler.node.config.current();
    let mut topology = Topology::single(InitialNode {
        cluster: ClusterId(meta.group.0),
        node: reconciler.cluster().me(),
        endpoint: reconciler.node.endpoint(),
        meta_replica: topology::ReplicaId(meta.replica.0),
        shard: ShardId(home.group.0),
        replica: topology::ReplicaId(home.replica.0),
    });
    let configured = [
        Setting::ReplicationFactor(settings.cluster_replication_factor),
        Setting::VoterReplaceAfterMs(settings.cluster_voter_replace_after_ms),
    ];
    for setting in configured {
        topology.apply(&Change::Set(setting)).expect("the configuration was checked");
    }
    Some(topology)
}

//! Supports a node that an operator has made the only voter of its shard: its data comes from a backup, or is the last
//! copy of a shard that has lost its majority. The tools that prepare such a data directory write the node's manifest
//! through this module.
//!
//! The node's group is new, so no other node knows more about the group. Until other nodes have joined, the node skips
//! the startup check for an older copy of its directory, because the nodes in `initial-members` may be gone for good.

use std::collections::BTreeSet;
use std::io;

use platform::DynLogStore;
use raft::{GroupId, LogStore, PeerAddress, Status, StoredMembers};
use topology::{ShardId, Topology};

use crate::cluster::stored_topology;
use crate::control_plane::ControlPlane;
use crate::identity::local_replicas::LocalReplica;
use crate::identity::manifest::{ManifestEntry, Peering, ReplicaManifest};
use crate::peer::messages::Identity;
use crate::single_shard::initial_members::InitialMembers;

/// A marker for `ManifestEntry::since`, which holds a topology version only in a cluster. It means that no other node
/// has joined this sole voter yet.
const ALONE: u64 = u64::MAX;
/// The marker that follows [`ALONE`] for as long as [`former_members`] lists an address.
const REGROWN: u64 = u64::MAX - 1;

impl LocalReplica {
    /// Encodes the manifest of a node that holds only this replica, as the only voter of its group.
    pub fn record(&self) -> Vec<u8> {
        self.manifest().encode()
    }

    /// As [`Self::record`], for a node that had the manifest `former`. The node keeps its peer port open, so that the
    /// voters that it has given up learn of that. It will look for other survivors at the peer addresses `given_up`.
    pub fn record_after(&self, former: &[u8], given_up: Vec<String>) -> Vec<u8> {
        let peering = ReplicaManifest::decode(former).ok().and_then(|former| former.peering);
        let alone = |known| Peering { is_vote_only: false, join_addresses: given_up, abandoned: None, ..known };
        ReplicaManifest { peering: peering.map(alone), ..self.manifest() }.encode()
    }

    fn manifest(&self) -> ReplicaManifest {
        let Self { group, replica, hash_key } = *self;
        let identity = Identity { group, replica, hash_key, initial_voters: Vec::new() };
        ReplicaManifest { shards: vec![ManifestEntry { identity, since: ALONE }], ..ReplicaManifest::default() }
    }
}

/// The cluster metadata in the data directory of a stopped node.
pub struct StoredCluster {
    /// The cluster's ACL users, in the stored format of `acl::Users`; empty if there are none.
    pub users: Vec<u8>,
    topology: Topology,
}

impl StoredCluster {
    /// Reads the stored topology from the log of the metadata group. `None` if that log cannot be read.
    pub async fn read<L: LogStore>(store: &L, meta: GroupId) -> Option<Self> {
        let topology = stored_topology(store, meta).await?;
        Some(Self { users: topology.users().payload.to_vec(), topology })
    }

    /// The slots of a shard as readable text; empty if the shard has none.
    pub fn slots_of(&self, group: GroupId) -> Option<String> {
        Some(self.topology.shard(ShardId(group.0))?.slots.to_string().replace(' ', ","))
    }
}

/// Whether an operator has made this node the only voter, and no other voter has joined since.
pub(crate) fn is_alone(node: &ControlPlane) -> bool {
    marker(node) == Some(ALONE)
}

/// The members in the log of a replica that is the only voter; `None` for any other replica.
pub(crate) async fn stored_members(
    node: &ControlPlane,
    store: &DynLogStore,
    identity: &Identity,
) -> Option<StoredMembers> {
    // If the notes name other voters, stale_directory.rs asks those.
    if node.quarantine.acknowledged.voters(identity.group).len() > 1 {
        return None;
    }
    // Ignore a damaged log here: opening the group reports the damage.
    let members = StoredMembers::read(store, identity.group).await.ok()?;
    members.voters().map(|voter| voter.replica).eq([identity.replica]).then_some(members)
}

/// The nodes that the startup quarantine check asks about this node's replica, in addition to the members in its log.
/// Empty for a sole voter, because the other listed servers may have been removed. `outdated_sole_voter.rs` checks it.
pub(crate) fn others(node: &ControlPlane, listed: Option<&InitialMembers>, is_sole_voter: bool) -> Vec<PeerAddress> {
    if is_sole_voter || is_alone(node) {
        return Vec::new();
    }
    listed.map_or_else(Vec::new, InitialMembers::others)
}

/// The peer addresses of the members that this node has continued without, and that have not joined again.
pub(crate) fn former_members(node: &ControlPlane, status: &Status) -> BTreeSet<String> {
    if marker(node).is_none() {
        return BTreeSet::new();
    }
    let listed = InitialMembers::in_settings(&node.config.current(), node.process.member_index);
    let listed = listed.into_iter().flat_map(|listed| listed.others()).map(|peer| peer.address);
    listed.chain(stored_former_members(node)).filter(|address| !is_member(status, address)).collect()
}

/// Whether [`forget_former_member`] would remove this address. A sole voter still waits for its `initial-members`.
pub(crate) fn can_forget(node: &ControlPlane, peer_address: &str) -> bool {
    !is_alone(node) || stored_former_members(node).iter().any(|stored| stored == peer_address)
}

/// Removes an address from the [`former_members`]. The manifest does not list those in `initial-members`, so they are
/// all removed at once.
pub(crate) fn forget_former_member(node: &ControlPlane, peer_address: &str) -> io::Result<()> {
    node.local.change_manifest(|manifest| {
        manifest.peering.iter_mut().for_each(|peering| peering.join_addresses.retain(|former| former != peer_address));
        if manifest.peering.as_ref().is_none_or(|peering| peering.join_addresses.is_empty()) {
            manifest.shards.iter_mut().filter(|held| held.since == REGROWN).for_each(|held| held.since = 0);
        }
    })
}

/// Records who has joined. Once the group has other voters, those can detect an older copy of the directory.
pub(crate) fn follow(node: &ControlPlane, status: &Status) -> io::Result<()> {
    let Some(marker) = marker(node) else { return Ok(()) };
    for returned in stored_former_members(node).iter().filter(|address| is_member(status, address)) {
        forget_former_member(node, returned)?;
    }
    let since = if former_members(node, status).is_empty() { 0 } else { REGROWN };
    if since == marker || marker == ALONE && status.voters.len() < 2 {
        return Ok(());
    }
    node.local.change_manifest(|manifest| manifest.shards.iter_mut().for_each(|held| held.since = since))
}

/// [`ALONE`], [`REGROWN`], or `None` on any other node.
fn marker(node: &ControlPlane) -> Option<u64> {
    node.local.manifest().shards.iter().map(|held| held.since).find(|since| matches!(*since, ALONE | REGROWN))
}

/// With a [`marker`], the manifest has the former members in place of the addresses to join.
fn stored_former_members(node: &ControlPlane) -> Vec<String> {
    node.local.manifest().peering.map_or_else(Vec::new, |peering| peering.join_addresses)
}

fn is_member(status: &Status, peer_address: &str) -> bool {
    status.voters.values().chain(status.learners.values()).any(|member| member.peer_address == peer_address)
}

#[cfg(test)]
mod tests {
    use raft::ReplicaId;

    use super::*;
    use crate::identity::local_replicas::LocalReplicas;

    #[test]
    fn a_record_names_what_it_was_written_for() {
        let held = LocalReplica { group: GroupId(3), replica: ReplicaId(4), hash_key: [5, 6] };
        assert_eq!(
            LocalReplicas::from_manifest(&held.record()),
            Ok(LocalReplicas { cluster: None, shards: vec![held] })
        );
        assert_eq!(LocalReplicas::from_manifest(b""), Ok(LocalReplicas::default()));
        assert!(LocalReplicas::from_manifest(&held.record()[1..]).is_err());
    }
}

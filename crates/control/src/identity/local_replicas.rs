//! A node's manifest as the tools see it that work on its files.

use raft::{GroupId, ReplicaId};

use crate::identity::manifest::ReplicaManifest;
use crate::peer::messages::Identity;

/// A replica of a shard, as listed in a node's manifest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LocalReplica {
    /// Its group.
    pub group: GroupId,
    /// Its id.
    pub replica: ReplicaId,
    /// The hash key (seed) for the shard's hash tables.
    pub hash_key: [u64; 2],
}

impl From<&Identity> for LocalReplica {
    fn from(identity: &Identity) -> Self {
        Self { group: identity.group, replica: identity.replica, hash_key: identity.hash_key }
    }
}

/// The replicas in a node's manifest.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LocalReplicas {
    /// The metadata group, if the node belongs to a cluster.
    pub cluster: Option<GroupId>,
    /// The replicas of shards.
    pub shards: Vec<LocalReplica>,
}

impl LocalReplicas {
    /// Decodes a node's manifest.
    ///
    /// # Errors
    /// If the manifest is damaged, or a newer version has written it.
    pub fn from_manifest(record: &[u8]) -> Result<Self, &'static str> {
        let manifest = ReplicaManifest::decode(record)?;
        Ok(Self {
            cluster: manifest.meta.as_ref().map(|identity| identity.group),
            shards: manifest.shards.iter().map(|held| LocalReplica::from(&held.identity)).collect(),
        })
    }
}

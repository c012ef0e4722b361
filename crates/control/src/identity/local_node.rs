//! The local node's id and its replica manifest. Both are stored durably and atomically.
//!
//! The id stays the same for the life of the node's `dir`, until CLUSTER RESET HARD replaces it.

use std::io;

use parking_lot::{Mutex, RwLock};
use raft::NodeId;

use crate::identity::manifest::ReplicaManifest;
use crate::peer::messages::Identity;

/// Durable storage for the node's id and its replica manifest.
pub trait ManifestStore: Send {
    /// The manifest that was saved last; empty at first.
    fn load(&self) -> io::Result<Vec<u8>>;
    /// Replaces the id and the manifest atomically; both are durable when this returns. The id changes only in a hard
    /// reset, and the node must use the new id at its next start.
    fn save(&mut self, node: NodeId, bytes: &[u8]) -> io::Result<()>;
}

/// The local node's id and its replica manifest, cached in memory and backed by a [`ManifestStore`].
pub(crate) struct LocalNode {
    id: RwLock<NodeId>,
    record: Mutex<Box<dyn ManifestStore>>,
    /// `None` until the manifest is loaded.
    manifest: Mutex<Option<ReplicaManifest>>,
}

impl LocalNode {
    pub(crate) fn new(id: NodeId, record: Box<dyn ManifestStore>) -> Self {
        Self { id: RwLock::new(id), record: Mutex::new(record), manifest: Mutex::default() }
    }

    /// This node's id.
    pub(crate) fn id(&self) -> NodeId {
        *self.id.read()
    }

    /// Loads the manifest.
    pub(crate) fn load_manifest(&self) -> io::Result<ReplicaManifest> {
        let manifest = ReplicaManifest::decode(&self.record.lock().load()?).map_err(io::Error::other)?;
        *self.manifest.lock() = Some(manifest.clone());
        Ok(manifest)
    }

    /// Applies `change` to the manifest, and saves the result durably.
    pub(crate) fn change_manifest(&self, change: impl FnOnce(&mut ReplicaManifest)) -> io::Result<()> {
        let mut manifest = self.manifest.lock();
        let mut next = manifest.clone().unwrap_or_default();
        change(&mut next);
        self.record.lock().save(self.id(), &next.encode())?;
        *manifest = Some(next);
        Ok(())
    }

    /// Empties the manifest and gives the node this id. Both changes are saved durably.
    pub(crate) fn reinitialize(&self, id: NodeId) -> io::Result<()> {
        let mut manifest = self.manifest.lock();
        let next = ReplicaManifest::default();
        self.record.lock().save(id, &next.encode())?;
        *manifest = Some(next);
        // Use the new id only AFTER the manifest was saved with it.
        *self.id.write() = id;
        Ok(())
    }

    /// The replicas that the node holds; none if the manifest is not loaded yet.
    pub(crate) fn manifest(&self) -> ReplicaManifest {
        self.loaded_manifest().unwrap_or_default()
    }

    /// Whether the manifest records a peering. Each commit asks, so this copies nothing.
    pub(crate) fn is_peered(&self) -> bool {
        self.manifest.lock().as_ref().is_some_and(|manifest| manifest.peering.is_some())
    }

    /// The replicas that the node holds; `None` if the manifest is not loaded yet.
    pub(crate) fn loaded_manifest(&self) -> Option<ReplicaManifest> {
        self.manifest.lock().clone()
    }

    /// Saves `identity` durably as the node's only shard replica.
    pub(crate) fn save_identity(&self, identity: &Identity) -> io::Result<()> {
        self.change_manifest(|manifest| manifest.shards = vec![identity.clone().into()])
    }

    /// Outside of a cluster: the node's replica.
    pub(crate) fn identity(&self) -> Option<Identity> {
        self.manifest.lock().as_ref()?.shards.first().map(|held| held.identity.clone())
    }
}

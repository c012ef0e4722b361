//! The node's interface for loading data at its first start, and for saving it at a stop.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use frontend::{ErrorLine, Loader, Loading};
use platform::CreateFile;
use shard::{ImportStopped, Module, ModuleTable, Replica};

use crate::node::Node;

/// How long the last save waits for the writes in flight, and how often it looks.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
const DRAIN_POLL_EVERY: Duration = Duration::from_millis(2);

impl Node {
    /// The loading state that clients see while data is loaded.
    pub fn loading(&self) -> &Loading {
        self.frontend.loading()
    }

    /// Ends the loading state, so that the node serves clients. `keys` keys were loaded, and `expired` keys had
    /// expired.
    pub fn finish_loading(&self, keys: u64, expired: u64) {
        self.frontend.finish_loading(keys, expired);
    }

    /// Whether a load into the shard has begun but not finished, so that its data is incomplete.
    pub fn has_incomplete_data(&self) -> bool {
        self.control.home().shard.applied.import.is_incomplete.load(Ordering::Relaxed)
    }

    /// The databases from `first` on that have keys, each with its number of keys.
    pub async fn key_counts_from(&self, first: u8) -> Vec<(u8, u64)> {
        self.frontend.key_counts_from(first).await
    }

    /// Whether the data of the home shard has ever changed.
    pub async fn has_written(&self) -> bool {
        self.frontend.has_written().await
    }

    /// Records when this server has discarded its own data to join another one, in ms since 1970. Backups ask for it.
    pub fn record_discarded_data(&self, time_ms: u64) {
        self.frontend.record_discarded_data(time_ms);
    }

    /// Whether this node replicates its data from another server (REPLICAOF).
    pub fn follows(&self) -> bool {
        self.frontend.follows()
    }

    /// Resumes replication at startup, from the server that `replicaof` names, or else from the source recorded in the
    /// shard's log. `left_at` is set if this server has left a shard whose master was gone. It is the time of the last
    /// write that the server got from that shard.
    pub async fn resume_following(&self, left_at: Option<String>) {
        self.frontend.resume_following(left_at).await;
    }

    /// Runs REPLICAOF NO ONE on a server that replicates from Redis or Valkey.
    ///
    /// # Errors
    /// If the shard's log does not accept the change now.
    pub async fn stop_replicating(&self) -> Result<(), ErrorLine> {
        self.frontend.stop_replicating().await
    }

    /// Whenever this node leads the shard, replicates from the source recorded in the shard's log. Runs forever, except
    /// in a cluster, where it returns.
    pub async fn follow_while_leading(&self) {
        self.frontend.follow_while_leading().await;
    }

    /// Deletes the shard's current data and begins a load. `source` names where the data comes from.
    ///
    /// # Errors
    /// If the shard cannot begin an import now.
    pub async fn load(&self, source: String) -> Result<Loader, ImportStopped> {
        Loader::begin(Arc::clone(&self.control), source).await
    }

    /// The loaded modules.
    pub fn modules(&self) -> ModuleTable {
        control::loaded_modules(&self.control)
    }

    /// See [`frontend::Frontend::load_configured_module`].
    ///
    /// # Errors
    /// If the module conflicts with what is loaded.
    pub async fn load_module(&self, module: &Arc<Module>) -> Result<bool, ErrorLine> {
        self.frontend.load_configured_module(module).await
    }

    /// The id of the node's cluster, once it is known. It changes when the node joins another cluster.
    pub fn cluster_id(&self) -> Option<u128> {
        Some(self.control.cluster()?.topology()?.cluster().0)
    }

    /// The replicas that have applied any write, and whose keys can be read.
    pub fn replicas_with_data(&self) -> Vec<Arc<Replica>> {
        let mut replicas = self.control.replicas().to_vec();
        replicas.retain(|replica| replica.shard.applied.revision() > 0 && !replica.shard.data.is_loading_snapshot());
        replicas
    }

    /// Why a start would not find the data that this node has in memory.
    pub fn lost_files(&self) -> Option<String> {
        self.frontend.lost_files()
    }

    /// Refuses further writes, and saves all acknowledged ones as an RDB file that `create` opens.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub async fn close_and_save(&self, replica: &Replica, name: String, create: Arc<CreateFile>) -> io::Result<()> {
        let shard = &replica.shard;
        shard.close_with_node();
        let drain = async {
            while !shard.is_idle() {
                tokio::time::sleep(DRAIN_POLL_EVERY).await;
            }
        };
        // A script that never ends must not cost the file.
        drop(tokio::time::timeout(DRAIN_TIMEOUT, drain).await);
        self.frontend.save_copy(replica, name, create).await
    }

    /// Writes the RDB file before the node stops, if `save` or these options of `shutdown-on-sigterm` ask for it.
    pub async fn save_at_stop(&self, options: &str) {
        self.frontend.save_at_stop(options).await;
    }
}

//! Ends replication from Redis or Valkey once `replicaof` has left the configuration, as a restart of Redis does.
//!
//! The shard's log records the source, so that replication which the command REPLICAOF has begun survives a restart. The
//! empty file `dir/cairn-replicaof` records that the last start had the directive.

use std::fs::{self, File};
use std::path::Path;

use anyhow::{Context as _, anyhow};
use node::Node;
use node::config::Settings;

const FILE: &str = "cairn-replicaof";

/// Compares the directive with that of the last start. Called before clients are admitted.
pub(crate) async fn at_start(node: &Node, settings: &Settings) -> anyhow::Result<()> {
    if settings.has_peers() || node.is_peered() {
        return Ok(());
    }
    let path = Path::new(&settings.dir).join(FILE);
    let had_directive = path.exists();
    if settings.replicaof.is_some() {
        let create = || File::create(&path)?.sync_all().and_then(|()| File::open(&settings.dir)?.sync_all());
        // A full disk must not prevent the start.
        if !had_directive && let Err(why) = create() {
            tracing::warn!("{} was not written, so only REPLICAOF NO ONE ends replication: {why}", path.display());
        }
        return Ok(());
    }
    if node.follows() && (had_directive || settings.replicates_no_one) {
        node.stop_replicating().await.map_err(|why| anyhow!("replication cannot be ended: {why}"))?;
    } else if node.follows() {
        tracing::warn!("this server still replicates from its earlier master, until it gets REPLICAOF NO ONE");
    }
    if had_directive { fs::remove_file(&path).with_context(|| path.display().to_string()) } else { Ok(()) }
}

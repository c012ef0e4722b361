//! Decides at a start between the directive `replicaof` and what the command REPLICAOF has done since the last start.
//!
//! The shard's log records the source, so that replication which the command has begun survives a restart. The file
//! `dir/cairn-replicaof` records that the last start had the directive:
//!
//! - If the directive is gone, replication ends, as after a restart of Redis.
//! - The file holds the directive's address, followed by [`FOLLOWING`]. A promotion cuts that word off, which needs no
//!   free space. The directive then has no effect, because a full sync would erase the writes since the promotion.
//!
//! Between a restore and the first start, the file holds [`RESTORED`]. A start with the directive is then refused: to obey
//! would erase the restored data, and to ignore it might make a second master.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::sync::Once;

use anyhow::{Context as _, anyhow, bail};
use node::Node;
use node::config::{Config, Member, Settings};

const FILE: &str = "cairn-replicaof";
const FOLLOWING: &str = " following";
const RESTORED: &[u8] = b"restored";

/// Records that the data in `dir` comes from a backup.
pub(crate) fn mark_restored(dir: &Path) -> anyhow::Result<()> {
    Ok(storage::replace_file(&dir.join(FILE), RESTORED)?)
}

/// Fails if the directive would erase data that has just been restored.
pub(crate) fn refuse_after_restore(settings: &Settings) -> anyhow::Result<()> {
    if let Some(source) = &settings.replicaof
        && storage::read_if_present(&Path::new(&settings.dir).join(FILE))?.as_deref() == Some(RESTORED)
    {
        bail!(
            "replicaof would replace the restored data in {} with that of {source}. To serve the restored data, remove \
             replicaof, and make any other server a replica of this one. To copy {source}, empty that directory",
            settings.dir
        );
    }
    Ok(())
}

/// Compares the directive with that of the last start. Called before clients are admitted.
pub(crate) async fn at_start(node: &Node, config: &Config) -> anyhow::Result<()> {
    let settings = config.current();
    if !node.stands_alone() {
        return Ok(());
    }
    let path = Path::new(&settings.dir).join(FILE);
    let recorded = storage::read_if_present(&path)?;
    if let Some(source) = &settings.replicaof {
        return apply_directive(config, source, path, recorded.as_deref());
    }
    let had_directive = recorded.is_some();
    if node.follows() && (had_directive || settings.replicates_no_one) {
        node.stop_replicating().await.map_err(|why| anyhow!("replication cannot be ended: {why}"))?;
    } else if node.follows() {
        tracing::warn!("this server still replicates from its earlier master, until it gets REPLICAOF NO ONE");
    }
    if had_directive { fs::remove_file(&path).with_context(|| path.display().to_string()) } else { Ok(()) }
}

/// Drops the directive if the server was promoted. Otherwise records the directive now, and a promotion when it happens.
fn apply_directive(config: &Config, source: &Member, path: PathBuf, recorded: Option<&[u8]>) -> anyhow::Result<()> {
    let address = source.to_string();
    if recorded == Some(address.as_bytes()) {
        tracing::warn!(
            "replicaof has no effect, because this server was promoted: remove it. To replace the data with that of \
             {address}, send REPLICAOF {} {}",
            source.host,
            source.port
        );
        config.adopt_source(None);
        return Ok(());
    }
    let following = format!("{address}{FOLLOWING}");
    if recorded != Some(following.as_bytes()) {
        storage::replace_file(&path, following.as_bytes())?;
    }
    let file = File::options().write(true).open(&path).with_context(|| path.display().to_string())?;
    let promoted = Once::new();
    let record_promotion = move || {
        if let Err(why) = file.set_len(address.len() as u64).and_then(|()| file.sync_all()) {
            tracing::error!("{}: {why}. Remove replicaof, or the next start erases all new writes", path.display());
        }
    };
    config.watch(move |settings| {
        if settings.replicaof.is_none() {
            promoted.call_once(&record_promotion);
        }
    });
    Ok(())
}

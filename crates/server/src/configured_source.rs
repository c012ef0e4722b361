//! Decides at a start between the directive `replicaof` and what the command REPLICAOF has done since the last start.
//!
//! The shard's log records the source, so that replication which the command has begun survives a restart. The file
//! `dir/cairn-replicaof` records that the last start had the directive:
//!
//! - If the directive is gone, replication ends, as after a restart of Redis.
//! - If the file holds the directive's address, the server was promoted. The directive then has no effect, because a full
//!   sync would erase the writes since the promotion.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Once;

use anyhow::{Context as _, anyhow};
use node::Node;
use node::config::{Config, Member};

const FILE: &str = "cairn-replicaof";

/// Compares the directive with that of the last start. Called before clients are admitted.
pub(crate) async fn at_start(node: &Node, config: &Config) -> anyhow::Result<()> {
    let settings = config.current();
    if settings.has_peers() || node.is_peered() {
        return Ok(());
    }
    let path = Path::new(&settings.dir).join(FILE);
    let recorded = match fs::read(&path) {
        Err(why) if why.kind() == io::ErrorKind::NotFound => None,
        read => Some(read.with_context(|| path.display().to_string())?),
    };
    if let Some(source) = &settings.replicaof {
        apply_directive(config, source, path, recorded.as_deref());
        return Ok(());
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
fn apply_directive(config: &Config, source: &Member, path: PathBuf, recorded: Option<&[u8]>) {
    let address = source.to_string();
    if recorded == Some(address.as_bytes()) {
        tracing::warn!(
            "replicaof has no effect, because this server was promoted: remove it. To replace the data with that of \
             {address}, send REPLICAOF {} {}",
            source.host,
            source.port
        );
        return config.adopt_source(None);
    }
    // A full disk must not prevent the start.
    if recorded != Some(b"")
        && let Err(why) = write(&path, "")
    {
        tracing::warn!("{} was not written, so only REPLICAOF NO ONE ends replication: {why}", path.display());
    }
    let promoted = Once::new();
    let record_promotion = move || {
        if let Err(why) = write(&path, &address) {
            tracing::error!("{}: {why}. Remove replicaof, or the next start erases all new writes", path.display());
        }
    };
    config.watch(move |settings| {
        if settings.replicaof.is_none() {
            promoted.call_once(&record_promotion);
        }
    });
}

fn write(path: &Path, text: &str) -> io::Result<()> {
    let mut file = File::create(path)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    File::open(path.parent().expect("the file lies in dir"))?.sync_all()
}

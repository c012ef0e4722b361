//! The empty file `outdated` marks a data directory as an older copy that must not serve. It keeps a supervisor from
//! starting the node again, which would take writes until the other nodes reach it.

use std::fs::File;
use std::path::Path;

use anyhow::bail;
use node::Failure;

const FILE: &str = "outdated";

/// Creates the file. The node is failing anyway, so an error is only logged.
pub(crate) fn mark(dir: &str) {
    let path = Path::new(dir).join(FILE);
    if let Err(error) = File::create(&path).and_then(|_| File::open(dir)?.sync_all()) {
        tracing::warn!("creating {}: {error}", path.display());
    }
}

/// Fails if the directory is marked.
pub(crate) fn refuse(dir: &str) -> anyhow::Result<()> {
    let path = Path::new(dir).join(FILE);
    if path.exists() {
        bail!("{}: {}", path.display(), Failure::OutdatedDirectory);
    }
    Ok(())
}

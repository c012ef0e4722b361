//! Saves the keys of a lone server that stops after its files were moved or deleted.
//!
//! `mv` to another disk copies the files and then deletes them. The writes in between are only in memory.

use std::fs::File;
use std::io;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::sync::Arc;

use anyhow::bail;
use node::{NewFile, Node};
use raft::Clock as _;
use storage::Store;

use super::unfinished::UnfinishedFile;
use crate::process::clock::SystemClock;

/// Writes an RDB file into `dir`, or else into the folder above, or else into the working directory. Does nothing if
/// the files are in place, or if another voter has the data.
pub(crate) async fn maybe_rescue(node: &Node, store: Option<&Store>, dir: &str) -> anyhow::Result<()> {
    let Some(lost) = store.filter(|_| node.has_only_copy()).and_then(Store::moved_file) else { return Ok(()) };
    let lost = lost.display();
    let name = format!("rescued-{}.rdb", SystemClock.wall_ms());
    let folders = Path::new(dir).ancestors().take(2).map(Path::to_path_buf).chain(std::env::current_dir());
    for folder in folders.filter(|folder| folder.is_dir()) {
        let path = folder.join(&name).display().to_string();
        match node.close_and_save(path.clone(), Arc::new(create)).await {
            Ok(()) => {
                tracing::error!(
                    "{lost} was moved, replaced or deleted, and a copy of it may lack the last writes. All keys are \
                     saved in {path}: to serve them, start on an empty dir that has this file as dump.rdb"
                );
                return Ok(());
            }
            Err(why) => tracing::warn!("{path} was not written: {why}"),
        }
    }
    bail!("{lost} was moved, replaced or deleted, and the keys could not be saved: a copy may LACK the last writes")
}

fn create(path: &str) -> io::Result<Box<dyn NewFile>> {
    let temporary = Path::new(path).with_added_extension("tmp");
    let file = File::options().write(true).create_new(true).mode(0o600).open(&temporary)?;
    Ok(Box::new(UnfinishedFile { file, temporary, path: path.into() }))
}

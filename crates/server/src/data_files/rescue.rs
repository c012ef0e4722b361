//! Saves the keys of a node that stops with the last copy, after its files were moved, deleted or damaged.
//!
//! `mv` to another disk copies the files and then deletes them. The writes in between are only in memory.

use std::fs::File;
use std::io;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::sync::Arc;

use anyhow::ensure;
use node::{NewFile, Node};
use raft::Clock as _;
use storage::Store;

use super::unfinished::UnfinishedFile;
use crate::process::clock::SystemClock;

/// Writes an RDB file for each shard into `dir`, or else into the folder above, or else into the working directory. Does
/// nothing if the files are sound, or if a majority has the data.
pub(crate) async fn maybe_rescue(node: &Node, store: Option<&Store>, dir: &str) -> anyhow::Result<()> {
    // The watchdog's last result may be some seconds old.
    let moved =
        store.and_then(Store::moved_file).map(|path| format!("{} was moved, replaced or deleted", path.display()));
    let Some(cause) = moved.or_else(|| node.lost_files()) else { return Ok(()) };
    let folders = Path::new(dir).ancestors().take(2).map(Path::to_path_buf).chain(std::env::current_dir());
    let folders = Vec::from_iter(folders.filter(|folder| folder.is_dir()));
    let (copies, now_ms) = (node.last_copies(), SystemClock.wall_ms());
    let mut unsaved_count = copies.len();
    for (number, replica) in (1..).zip(&copies) {
        let name = match copies.len() {
            1 => format!("rescued-{now_ms}.rdb"),
            _ => format!("rescued-{now_ms}-{number}.rdb"),
        };
        for folder in &folders {
            let path = folder.join(&name).display().to_string();
            if let Err(why) = node.close_and_save(replica, path.clone(), Arc::new(create)).await {
                tracing::warn!("{path} was not written: {why}");
                continue;
            }
            tracing::error!(
                "{cause}, and a copy of it may lack the last writes. The keys of its shard are saved in {path}: to serve \
                 them, start on an empty dir that has this file as dump.rdb, or import it"
            );
            unsaved_count -= 1;
            break;
        }
    }
    ensure!(unsaved_count == 0, "{cause}, and the keys could not be saved: a copy may LACK the last writes");
    Ok(())
}

fn create(path: &str) -> io::Result<Box<dyn NewFile>> {
    let temporary = Path::new(path).with_added_extension("tmp");
    let file = File::options().write(true).create_new(true).mode(0o600).open(&temporary)?;
    Ok(Box::new(UnfinishedFile { file, temporary, path: path.into() }))
}

//! Saves the keys of a node that stops after its files were moved, deleted or damaged.
//!
//! `mv` to another disk copies the files and then deletes them. The writes in between are only in memory.

use std::fs::File;
use std::io;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::ensure;
use node::{NewFile, Node, Replica};
use raft::Clock as _;
use storage::Store;

use super::unfinished::UnfinishedFile;
use crate::process::clock::SystemClock;

/// The rescue of one node. It writes an RDB file for each shard into `dir`, or else into the folder above, or else into
/// the working directory.
pub(crate) struct Rescue<'a> {
    node: &'a Node,
    cause: String,
    folders: Vec<PathBuf>,
    /// The replicas that are not saved yet, each with the name of its file.
    copies: Vec<(Arc<Replica>, String)>,
}

impl<'a> Rescue<'a> {
    /// `None` if the node's files are sound.
    pub(crate) fn if_needed(node: &'a Node, store: Option<&Store>, dir: &str) -> Option<Self> {
        // The watchdog's last result may be some seconds old.
        let moved =
            store.and_then(Store::moved_file).map(|path| format!("{} was moved, replaced or deleted", path.display()));
        let cause = moved.or_else(|| node.lost_files())?;
        let folders = Path::new(dir).ancestors().take(2).map(Path::to_path_buf).chain(std::env::current_dir());
        let folders = folders.filter(|folder| folder.is_dir()).collect();
        let replicas = node.replicas_with_data();
        // Nodes that stop together may write into the same folder.
        let stem = format!("rescued-{}-{:.8}", SystemClock.wall_ms(), node.id().to_string());
        let name = |number: usize| match replicas.len() {
            1 => format!("{stem}.rdb"),
            _ => format!("{stem}-{number}.rdb"),
        };
        let copies = replicas.iter().cloned().zip((1..).map(name)).collect();
        Some(Self { node, cause, folders, copies })
    }

    /// Saves the shards that have no other voter, or reach no majority. Call it before the node stops.
    pub(crate) async fn save_last_copies(&mut self) -> anyhow::Result<()> {
        let is_alone = |(replica, _): &mut (Arc<Replica>, _)| replica.status().leads_alone() || !replica.is_in_touch();
        let mut is_saved = true;
        for (replica, name) in self.copies.extract_if(.., is_alone).collect::<Vec<_>>() {
            is_saved &= self.save(&replica, &name).await;
        }
        ensure!(is_saved, "{}, and the keys could not be saved: a copy may LACK the last writes", self.cause);
        Ok(())
    }

    /// Saves the other shards, because their other voters may have lost their files too. Call it after the node has
    /// stopped, so that no client waits for it.
    pub(crate) async fn save_other_copies(self) {
        for (replica, name) in &self.copies {
            self.save(replica, name).await;
        }
    }

    /// Returns whether a file was written.
    async fn save(&self, replica: &Replica, name: &str) -> bool {
        for path in self.folders.iter().map(|folder| folder.join(name).display().to_string()) {
            if let Err(why) = self.node.close_and_save(replica, path.clone(), Arc::new(create)).await {
                tracing::warn!("{path} was not written: {why}");
                continue;
            }
            tracing::error!(
                "{}, and a copy of it may lack the last writes. The keys of its shard are saved in {path}. If no other \
                 node has them, start on an empty dir that has this file as dump.rdb, or import it",
                self.cause
            );
            return true;
        }
        false
    }
}

fn create(path: &str) -> io::Result<Box<dyn NewFile>> {
    let temporary = Path::new(path).with_added_extension("tmp");
    let file = File::options().write(true).create_new(true).mode(0o600).open(&temporary)?;
    Ok(Box::new(UnfinishedFile { file, temporary, path: path.into() }))
}

//! Saves the replicas that a recovery has superseded as a backup in `dir/superseded-TIME`.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use node::tasks::LocalFuture;
use node::{LocalReplicas, Rescue};
use raft::Clock as _;
use storage::Store;
use tokio::sync::oneshot;

use crate::process::clock::SystemClock;
use crate::tools::backups::rescue_closed;

const PREFIX: &str = "superseded-";
/// The folder of a backup until it is complete.
const STAGING: &str = "superseded.new";

/// The backups of superseded replicas in a data directory.
pub(crate) struct SupersededCopies {
    dir: PathBuf,
    store: Store,
}

impl SupersededCopies {
    pub(crate) fn new(dir: &str, store: &Store) -> Self {
        Self { dir: dir.into(), store: store.clone() }
    }
}

impl Rescue for SupersededCopies {
    #[expect(clippy::disallowed_methods, reason = "the disk may block, and the Raft thread must not")]
    fn save(&self, replicas: LocalReplicas) -> LocalFuture<'static, io::Result<String>> {
        let (dir, store) = (self.dir.clone(), self.store.clone());
        let (sender, saved) = oneshot::channel();
        let thread = std::thread::Builder::new().name("rescue".to_owned());
        let started = thread.spawn(move || drop(sender.send(write(&dir, &store, &replicas))));
        Box::pin(async move {
            started?;
            saved.await.map_err(io::Error::other)?.map_err(|why| io::Error::other(format!("{why:#}")))
        })
    }

    fn list(&self) -> Vec<String> {
        let entries = fs::read_dir(&self.dir).into_iter().flatten().flatten();
        let folders =
            entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(PREFIX) && entry.path().is_dir());
        let mut paths: Vec<String> = folders.map(|entry| entry.path().display().to_string()).collect();
        paths.sort();
        paths
    }
}

fn write(dir: &Path, store: &Store, replicas: &LocalReplicas) -> anyhow::Result<String> {
    let (staging, path) = (dir.join(STAGING), dir.join(format!("{PREFIX}{}", SystemClock.wall_ms())));
    // A crash may have left a part.
    drop(fs::remove_dir_all(&staging));
    rescue_closed(store, replicas, &staging).inspect_err(|_| drop(fs::remove_dir_all(&staging)))?;
    let renamed = fs::rename(&staging, &path).and_then(|()| File::open(dir)?.sync_all());
    renamed.with_context(|| path.display().to_string())?;
    Ok(path.display().to_string())
}

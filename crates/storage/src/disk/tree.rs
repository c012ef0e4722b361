//! Shares sled's tree with readers, and opens it again after a write has found the disk full.
//!
//! sled is unusable after its first failed write. But the journal has every record since the last checkpoint. So the log
//! thread closes sled, waits for free space, and replays the journal as a start does.

use std::fs::File;
use std::io;
use std::sync::{Arc, Weak};

use parking_lot::RwLock;

use super::{Disk, recovery};
use crate::sled_thread::{SledThread, UnappliedRecords};
use crate::{attempt, files};

/// `None` while sled is closed.
pub(super) type SharedTree = Arc<RwLock<Option<sled::Db>>>;

/// Reads sled's tree from other threads. It does not keep sled open, whose file stays locked as long as a handle exists.
#[derive(Clone)]
pub(crate) struct TreeReader(Weak<RwLock<Option<sled::Db>>>);

impl TreeReader {
    /// Calls `read`. While sled waits to be opened again, the error is that of a full disk.
    pub(crate) fn read<T>(&self, read: impl FnOnce(&sled::Tree) -> io::Result<T>) -> io::Result<T> {
        let tree = self.0.upgrade().ok_or_else(crate::store::stopping)?;
        let tree = tree.read();
        read(tree.as_ref().ok_or(io::ErrorKind::StorageFull)?)
    }
}

impl Disk {
    pub(crate) fn reader(&self) -> TreeReader {
        TreeReader(Arc::downgrade(&self.tree))
    }

    /// Returns a handle of the tree. It must be dropped before the next change of the disk.
    pub(crate) fn tree(&self) -> sled::Db {
        self.tree.read().clone().expect("the store has failed if sled has not opened again")
    }

    /// Lists the keys with this prefix, after all that was written.
    pub(crate) fn keys_with_prefix(&mut self, prefix: &[u8]) -> io::Result<Vec<sled::IVec>> {
        loop {
            self.make_readable()?;
            let keys: sled::Result<_> = self.tree().scan_prefix(prefix).keys().collect();
            match keys {
                Ok(keys) => return Ok(keys),
                Err(error) => self.reopen_sled(error.into())?,
            }
        }
    }

    /// Opens sled again if one of its own threads has found the disk full.
    pub(crate) fn check_sled(&mut self) -> io::Result<()> {
        let flushed = self.tree().flush();
        flushed.map(drop).or_else(|error| self.reopen_sled(error.into()))
    }

    /// Calls the thread `sled`. If that has found the disk full, this waits for space and makes a checkpoint of all
    /// records instead, which leaves nothing for any call to do.
    pub(super) fn call_sled(&mut self, call: impl FnOnce(&SledThread) -> io::Result<()>) -> io::Result<()> {
        call(&self.sled).or_else(|error| self.reopen_sled(error))
    }

    /// Returns every `error` other than a lack of space.
    fn reopen_sled(&mut self, error: io::Error) -> io::Result<()> {
        if !files::lacks_space(&error) {
            return Err(error);
        }
        tracing::error!(%error, "a write to {} has failed; it is opened again", self.path.display());
        self.sync_journal()?;
        self.sled.stop();
        self.reserve.release_claims();
        let last = self.journal.last();
        let (db, file) = self.reserve.retry(|| {
            // sled panics if its sync fails while it closes.
            File::open(self.path.join("db"))?.sync_all()?;
            self.tree.write().take();
            let (path, journal_dir) = (self.path.clone(), self.journal.dir().to_path_buf());
            let cache_bytes = self.cache_bytes;
            Ok(attempt::run(&self.path, move || recovery::reopen(&path, &journal_dir, cache_bytes, last))?)
        })?;
        self.sled.restart(db.clone(), file, self.start, Arc::clone(&self.reserve))?;
        *self.tree.write() = Some(db);
        self.unapplied = UnappliedRecords::default();
        // `await_checkpoint` takes note that this checkpoint is complete.
        (self.checkpoint, self.is_checkpoint_running, self.dirty_since) = (last, true, None);
        Ok(())
    }
}

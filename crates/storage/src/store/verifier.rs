//! Runs the trials of sled's file (trial.rs) that checks ask for. All groups share that file, so the requests that
//! arrive during a trial share the next one.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::Mutex;
use raft::{IndexVerdict, OnIndexVerdict};

use super::{spawn, stopping};
use crate::queue::Work;
use crate::reserve::Reserve;
use crate::trial::{self, Copied, CopyRequest};
use crate::watchdog::Watchdog;
use crate::writer::Shared;
use crate::{attempt, disk};

/// The queue of the trials. Its thread does not keep the store open.
pub(super) struct SledVerifier {
    shared: Arc<Shared>,
    raft: PathBuf,
    reserve: Arc<Reserve>,
    /// The callers that wait for the next trial; `None` while no trial runs.
    waiters: Mutex<Option<Vec<OnIndexVerdict>>>,
}

impl SledVerifier {
    pub(super) fn new(shared: Arc<Shared>, raft: PathBuf, reserve: Arc<Reserve>) -> Arc<Self> {
        Arc::new(Self { shared, raft, reserve, waiters: Mutex::default() })
    }

    /// Calls `done` with the result of a trial that begins after this call.
    pub(super) fn request(self: &Arc<Self>, done: OnIndexVerdict) {
        let mut waiters = self.waiters.lock();
        if let Some(waiters) = &mut *waiters {
            return waiters.push(done);
        }
        *waiters = Some(vec![done]);
        drop(waiters);
        let verifier = Arc::clone(self);
        if let Err(error) = spawn("trial", move || verifier.serve()) {
            self.waiters
                .lock()
                .take()
                .into_iter()
                .flatten()
                .for_each(|done| done(IndexVerdict::Failed(error.to_string())));
        }
    }

    fn serve(&self) {
        loop {
            let mut waiters = self.waiters.lock();
            let Some(batch) = waiters.take().filter(|batch| !batch.is_empty()) else { return };
            *waiters = Some(Vec::new());
            drop(waiters);
            let suspicion = &self.shared.health.sled_suspicion;
            let is_suspect = suspicion.lock().begin_trial();
            let verdict = self.verify(is_suspect).unwrap_or_else(|error| IndexVerdict::Failed(error.to_string()));
            if is_suspect {
                suspicion.lock().end_trial(&verdict);
            }
            batch.into_iter().for_each(|done| done(verdict.clone()));
        }
    }

    /// Runs a trial, and records its result.
    fn verify(&self, is_suspect: bool) -> io::Result<IndexVerdict> {
        // The watchdog's last result may be some seconds old.
        if let Some(path) = self.shared.watchdog.get().and_then(Watchdog::moved_file) {
            self.shared.health.record_moved(&path);
            return Ok(IndexVerdict::Damaged(format!("{} was moved, replaced or deleted", path.display())));
        }
        if let Some(watchdog) = self.shared.watchdog.get() {
            watchdog.check_permissions().and_then(|()| watchdog.repair_small_files())?;
        }
        let path = self.raft.join("db");
        let bytes = std::fs::metadata(&path)?.len();
        if !is_suspect && bytes > trial::FILE_BYTES_MAX {
            let why = format!("the file has more than {} MB", trial::FILE_BYTES_MAX >> 20);
            return Ok(IndexVerdict::Skipped(why));
        }
        if !self.reserve.may_journal_grow(bytes) {
            return Ok(IndexVerdict::Skipped("the disk has no space for a copy".to_owned()));
        }
        let make_copy = || {
            let (answer, answered) = std::sync::mpsc::sync_channel(1);
            let request = CopyRequest { raft: self.raft.clone(), answer };
            self.shared.queue.push(Work::CopySled(request)).map_err(|_| stopping())?;
            answered.recv().map_err(|_| stopping())?
        };
        let read = |copy: PathBuf, copied: Copied| {
            attempt::run_beside_pool(&copy.clone(), move || copied.verify(&disk::open_copy(&copy)?, &copy))
        };
        let damage =
            trial::run(&self.raft, make_copy, read)?.map(|why| format!("{} is damaged: {why}", path.display()));
        self.shared.health.sled_damage.lock().clone_from(&damage);
        Ok(damage.map_or(IndexVerdict::Opens, IndexVerdict::Damaged))
    }
}

//! Uploads committed backups to the object store, and removes older ones there.
//!
//! An upload runs on a thread of its own, so a store that hangs does not stop the local copy. After an error the backup
//! stays in the directory, and is sent with the next attempt. A job also sends what earlier jobs have left unsent.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::thread::JoinHandle;

use backup::{Backup, Catalog, Manifest, RetentionPolicy, Store, Writer, format_timestamp};
use import::Environment as _;

use crate::tools::terminal::Terminal;

/// An upload that takes longer than this is reported.
const SLOW_MS: u64 = 15_000;
/// The pause before the backups of earlier jobs are tried again after an error.
const BACKFILL_AGAIN_MS: u64 = 300_000;

/// How often the store is searched for lost pieces of the running backup.
const RECHECK_EVERY_MS: u64 = 300_000;

/// The uploads of one `backup` job. At most one runs at a time.
pub(super) struct Uploads<'a> {
    terminal: &'a Terminal,
    /// `None` while an upload runs.
    idle: Option<Uploader>,
    /// The running upload, and when it began.
    running: Option<(JoinHandle<(Uploader, Uploaded)>, u64)>,
    /// The backups that have changed since the last upload began, by their folders.
    changed: BTreeMap<PathBuf, Manifest>,
}

type Uploaded = Result<(), backup::Error>;

impl<'a> Uploads<'a> {
    /// `first` is the first backup of the job.
    pub(super) fn new(store: Store, keep: Option<RetentionPolicy>, first: &Backup, terminal: &'a Terminal) -> Self {
        let uploader = Uploader {
            store,
            keep,
            pending: BTreeMap::new(),
            reaches_ms: 0,
            pruned_for: None,
            directory: first.path.parent().expect("a backup lies in a directory").to_owned(),
            begun_ms: first.manifest.begun_ms,
            backfill_at_ms: Some(0),
            recheck_at_ms: 0,
            warnings: Vec::new(),
        };
        Self { terminal, idle: Some(uploader), running: None, changed: BTreeMap::new() }
    }

    /// Begins to upload whatever the store lacks of `saved` and of earlier backups, unless an upload is running.
    /// `saved` must match its manifest on disk.
    #[expect(clippy::disallowed_methods, reason = "the calls to the store block; `wait` joins the thread")]
    pub(super) fn send(&mut self, saved: &Backup) {
        self.changed.insert(saved.path.clone(), saved.manifest.clone());
        let Some(mut uploader) = self.idle.take() else { return };
        uploader.pending.append(&mut self.changed);
        let now_ms = self.terminal.now_ms();
        let upload = move || {
            let uploaded = uploader.upload(now_ms);
            (uploader, uploaded)
        };
        self.running = Some((std::thread::spawn(upload), now_ms));
    }

    /// As [`Self::wait`], but does not block. An upload that is slow counts as an error.
    pub(super) fn poll(&mut self) -> Option<Result<u64, String>> {
        let (thread, begun_ms) = self.running.as_ref()?;
        if thread.is_finished() {
            return self.wait().map(|uploaded| uploaded.map_err(|why| format!("{why}: trying again")));
        }
        (self.terminal.now_ms() > begun_ms + SLOW_MS).then(|| {
            let since = format_timestamp(*begun_ms);
            Err(format!("the store is slow or hangs: an upload has run since {since}. The local copy continues"))
        })
    }

    /// Uploads `saved`, and waits for that.
    pub(super) fn finish(&mut self, saved: &Backup) -> Result<(), backup::Error> {
        // The last upload repeats whatever this one has failed to send.
        drop(self.wait());
        self.idle.iter_mut().for_each(|uploader| uploader.recheck_at_ms = 0);
        self.send(saved);
        self.wait().expect("an upload has begun").map(drop)
    }

    /// Waits for the running upload, if there is one. Returns the time up to which the store has all writes.
    fn wait(&mut self) -> Option<Result<u64, backup::Error>> {
        let (thread, _) = self.running.take()?;
        let (mut uploader, uploaded) = thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        uploader.warnings.drain(..).for_each(|warning| self.terminal.print_status(&warning));
        let reaches_ms = self.idle.insert(uploader).reaches_ms;
        Some(uploaded.map(|()| reaches_ms))
    }
}

/// The state that moves to the thread of an upload.
struct Uploader {
    store: Store,
    keep: Option<RetentionPolicy>,
    /// The backups that are not completely uploaded, by their folders.
    pending: BTreeMap<PathBuf, Manifest>,
    reaches_ms: u64,
    /// The newest backup when `keep` was last applied.
    pruned_for: Option<PathBuf>,
    directory: PathBuf,
    /// When the first backup of this job began.
    begun_ms: u64,
    /// When the backups of earlier jobs are compared with the store; `None` once that is done.
    backfill_at_ms: Option<u64>,
    /// When the store is next searched for lost pieces.
    recheck_at_ms: u64,
    /// What the operator has not been told yet. Older backups never fail an upload.
    warnings: Vec<String>,
}

impl Uploader {
    fn upload(&mut self, now_ms: u64) -> Uploaded {
        let newest = self.pending.keys().next_back().cloned();
        // `--keep` may have removed an older backup from the directory.
        self.pending.retain(|folder, _| Some(folder) == newest.as_ref() || folder.exists());
        self.maybe_recheck(now_ms);
        // Upload the newest backup first: it matters most, and an unreadable older one must not block it.
        while let Some(next) = self.pending.last_entry() {
            self.store.upload(next.key(), next.get())?;
            self.reaches_ms = self.reaches_ms.max(next.remove().reaches_ms);
        }
        // Backfill BEFORE pruning, because the end of a backup may be what retains it.
        if self.backfill_at_ms.take_if(|at_ms| *at_ms <= now_ms).is_some()
            && let Err(why) = self.backfill()
        {
            self.warnings.push(format!("WARNING: the store may lack earlier backups of this directory: {why}"));
            self.backfill_at_ms = Some(now_ms + BACKFILL_AGAIN_MS);
        }
        let Some(keep) = self.keep.as_ref().filter(|_| self.pruned_for != newest) else { return Ok(()) };
        let unread = self.store.keep(keep, now_ms)?;
        self.warnings.extend(unread.iter().map(|why| format!("--keep leaves a backup that it cannot read: {why}")));
        self.pruned_for = newest;
        Ok(())
    }

    fn maybe_recheck(&mut self, now_ms: u64) {
        if now_ms < self.recheck_at_ms {
            return;
        }
        self.recheck_at_ms = now_ms + RECHECK_EVERY_MS;
        for (folder, manifest) in &self.pending {
            let name = folder.display();
            match self.store.find_lost_pieces(folder, manifest) {
                Ok(false) => (),
                Ok(true) => {
                    self.warnings.push(format!("WARNING: the store has lost a part of {name}: sending it again"))
                }
                Err(why) => self.warnings.push(format!("WARNING: the copy of {name} cannot be checked: {why}")),
            }
        }
    }

    /// Uploads what the store lacks of the backups of earlier jobs, the oldest first. A retention policy leaves a later
    /// backup in place of one that it removes, so a backup that is absent before a later one is only reported.
    fn backfill(&mut self) -> Uploaded {
        let begun_ms = self.begun_ms;
        let mut earlier = Catalog::open(&self.directory)?.backups;
        earlier.retain(|backup| backup.manifest.begun_ms < begun_ms);
        if earlier.is_empty() {
            return Ok(());
        }
        let stored = self.store.catalog(&self.directory)?;
        let last_ms = stored.backups.iter().map(|copy| copy.manifest.begun_ms).filter(|ms| *ms < begun_ms).max();
        let (mut absent, mut outcome) = (Vec::new(), Ok(()));
        for backup in &earlier {
            let copy = stored.backups.iter().find(|copy| copy.path == backup.path);
            let is_begun = copy.is_some() || stored.unfinished.iter().any(|(path, _)| *path == backup.path);
            if is_begun || Some(backup.manifest.begun_ms) > last_ms {
                let completed = self.complete(&backup.path, copy);
                outcome = outcome.and(completed);
            } else {
                absent.push(backup.name());
            }
        }
        if let Some(last) = absent.last() {
            self.warnings.push(format!(
                "WARNING: the store lacks {} of the earlier backups in {}, up to {last}. They are not uploaded, \
                 because the store may have pruned them",
                absent.len(),
                self.directory.display()
            ));
        }
        outcome
    }

    /// Uploads the rest of an earlier backup, of which the store has `copy`.
    fn complete(&mut self, folder: &Path, copy: Option<&Backup>) -> Uploaded {
        // Two jobs that upload a growing file would overwrite each other's pieces.
        if Writer::is_writing(folder) {
            return Ok(());
        }
        // Read the manifest AFTER the lock is free, so that it is the final one.
        let Some(backup) = Catalog::open(folder)?.backups.pop() else { return Ok(()) };
        let end = |backup: &Backup| (backup.manifest.size_bytes(), backup.manifest.reaches_ms);
        let is_stored = match copy {
            Some(copy) => end(copy) >= end(&backup) && copy.has_all_files(Some(&self.store))?,
            None => false,
        };
        // A job of Cairn 0.3.0 takes no lock, but its backup reaches past the start of this job.
        if is_stored || backup.manifest.reaches_ms > self.begun_ms {
            return Ok(());
        }
        if let Err(why) = backup::verify(&backup, &mut drop) {
            self.warnings.push(format!("WARNING: the store lacks some or all of {}: {why}", backup.name()));
            return Ok(());
        }
        copy.into_iter().try_for_each(|copy| self.store.resume(copy))?;
        self.store.upload(folder, &backup.manifest)
    }
}

//! Uploads committed backups to the object store, and removes older ones there.
//!
//! An upload runs on a thread of its own, so a store that hangs does not stop the local copy. After an error the backup
//! stays in the directory, and is sent with the next attempt.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::thread::JoinHandle;

use backup::{Backup, Manifest, RetentionPolicy, Store, format_timestamp};
use import::Environment as _;

use crate::tools::terminal::Terminal;

/// An upload that takes longer than this is reported.
const SLOW_MS: u64 = 15_000;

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

/// The errors of old backups that `--keep` could not read, if the upload has succeeded.
type Uploaded = Result<Vec<backup::Error>, backup::Error>;

impl<'a> Uploads<'a> {
    pub(super) fn new(store: Store, keep: Option<RetentionPolicy>, terminal: &'a Terminal) -> Self {
        let uploader = Uploader { store, keep, pending: BTreeMap::new(), reaches_ms: 0, pruned_for: None };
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
        self.send(saved);
        self.wait().expect("an upload has begun").map(drop)
    }

    /// Waits for the running upload, if there is one. Returns the time up to which the store has all writes.
    fn wait(&mut self) -> Option<Result<u64, backup::Error>> {
        let (thread, _) = self.running.take()?;
        let (uploader, uploaded) = thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        for why in uploaded.iter().flatten() {
            self.terminal.print_status(&format!("--keep leaves a backup that it cannot read: {why}"));
        }
        let reaches_ms = self.idle.insert(uploader).reaches_ms;
        Some(uploaded.map(|_| reaches_ms))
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
}

impl Uploader {
    fn upload(&mut self, now_ms: u64) -> Uploaded {
        let newest = self.pending.keys().next_back().cloned();
        // `--keep` may have removed an older backup from the directory.
        self.pending.retain(|folder, _| Some(folder) == newest.as_ref() || folder.exists());
        // Upload the newest backup first: it matters most, and an unreadable older one must not block it.
        while let Some(next) = self.pending.last_entry() {
            self.store.upload(next.key(), next.get())?;
            self.reaches_ms = self.reaches_ms.max(next.remove().reaches_ms);
        }
        let Some(keep) = self.keep.as_ref().filter(|_| self.pruned_for != newest) else { return Ok(Vec::new()) };
        let unread = self.store.keep(keep, now_ms)?;
        self.pruned_for = newest;
        Ok(unread)
    }
}

//! `backup`: takes a backup, and with `--follow` keeps it up to date.
//!
//! With `--follow`, the job copies the new entries of each log and saves the manifest twice a second. It begins another
//! backup after a day, or when the log has grown much larger than the initial backup. The two backups overlap.

use std::path::Path;
use std::time::Duration;

use admin::cli::BackupArguments;
use anyhow::{Context as _, bail, ensure};
use backup::{Backup, Catalog, RetentionPolicy, format_timestamp};
use import::{Endpoint, Environment as _};

use super::source::{CopyError, Source};
use super::staging::check_writable;
use super::upload::Uploads;
use super::write::OpenBackup;
use super::{open_store, refuse_url, short_id};
use crate::tools::terminal::Terminal;

/// How much a process that takes a backup adds to its nice value; see nice(2).
const NICENESS: i32 = 10;
/// How long a shard may be without a leader that answers, unless `--timeout` says otherwise.
const TIMEOUT_SECONDS: u32 = 30;
/// How often `--follow` copies the new log entries.
const FOLLOW_EVERY: Duration = Duration::from_millis(500);
/// The pause before a failed backup is retried.
const BEGIN_AGAIN_AFTER: Duration = Duration::from_secs(5);
/// `--follow` exits when it has not copied a shard that takes writes for this long.
const UNCOPIED_MS_MAX: u64 = 20_000;
/// The number of `--follow` rounds between two uploads to the object store.
const UPLOAD_EVERY_ROUNDS: u32 = 10;

/// Takes a backup. With `--follow` it returns only after Ctrl-C or a fatal error.
pub(crate) fn take(arguments: &BackupArguments, from: Endpoint, terminal: &Terminal) -> anyhow::Result<Vec<String>> {
    let directory = arguments.directory.as_deref().expect("a backup on this machine has a directory");
    refuse_url(directory)?;
    // Set the umask so that only this user may read the files, including those of a `file://` store.
    crate::process::umask::restrict();
    let parse =
        |text| RetentionPolicy::parse(text).context("--keep takes numbers from 1 to 9999 with h, d, w or m, as 7d,8w");
    let keep = arguments.keep.as_deref().map(parse).transpose()?;
    let store = open_store(arguments.store.as_deref())?;
    let mut source = Source::new(from, arguments.timeout.unwrap_or(TIMEOUT_SECONDS), terminal);
    if terminal.is_dry_run {
        check_writable(&std::path::absolute(directory)?)?;
        store.iter().try_for_each(|store| store.catalog(directory).map(drop))?;
        return check(&mut source, directory);
    }
    // Lower the priority: the server may run on the same machine, and its clients come first. If this fails, the backup
    // still works.
    let _lowered = rustix::process::nice(NICENESS);
    let mut running = OpenBackup::begin_with_retries(&mut source, directory)
        .map_err(|why| why.into_error().context("the backup was not finished"))?;
    let uploads = store.map(|store| Uploads::new(store, keep.clone(), &running.saved, terminal));
    let mut job = BackupJob {
        source,
        uploads,
        of_source: ErrorReporter::default(),
        of_store: ErrorReporter::default(),
        of_master: ErrorReporter::default(),
    };
    job.check_master();
    loop {
        warn_of_unrelated_source(&running.saved, &Catalog::open(directory)?, terminal);
        if let Some(keep) = &keep {
            match keep.apply(&Catalog::open(directory)?, terminal.now_ms())? {
                0 => (),
                count => terminal.print_status(&format!("old backups that --keep has removed: {count}")),
            }
        }
        if !arguments.follow {
            break;
        }
        running.describe()?.iter().for_each(|line| terminal.print_status(line));
        match job.follow(&mut running, directory) {
            Ok(Some(next)) => running = next,
            Ok(None) => break,
            Err(why) if !running.saved.path.exists() => bail!("{why:#}. {} is gone", running.saved.path.display()),
            Err(why) => {
                // The store should get the last seconds too, but the first error is the one to report.
                if let Err(unsent) = job.finish(&running.saved) {
                    terminal.print_status(&format!("{unsent:#}"));
                }
                bail!("{why:#}. The backup was written up to {}", format_timestamp(running.saved.manifest.reaches_ms))
            }
        }
    }
    job.finish(&running.saved)?;
    running.describe()
}

/// Warns if a new backup does not continue the one before it.
fn warn_of_unrelated_source(new: &Backup, catalog: &Catalog, terminal: &Terminal) {
    let previous = catalog.live().into_iter().rfind(|backup| backup.name() != new.name());
    let is_other = |previous: &&Backup| {
        !new.manifest.is_related_to(&previous.manifest) || new.manifest.is_clone_of(&previous.manifest, u64::MAX)
    };
    if let Some(previous) = previous.filter(is_other) {
        terminal.print_status(&format!(
            "WARNING: the data does not continue that of the backup {}: the source was made anew, or is another \
             server or cluster. Check --from",
            previous.name()
        ));
    }
}

/// A `backup` job that has committed its first backup.
struct BackupJob<'a> {
    source: Source<'a>,
    uploads: Option<Uploads<'a>>,
    of_source: ErrorReporter,
    of_store: ErrorReporter,
    /// For the Redis that the source follows.
    of_master: ErrorReporter,
}

impl BackupJob<'_> {
    /// Keeps copying until another backup has to begin, and returns that one; `None` after Ctrl-C.
    fn follow(&mut self, running: &mut OpenBackup, directory: &Path) -> anyhow::Result<Option<OpenBackup>> {
        let terminal = self.source.terminal;
        let mut round = 0;
        let reason = loop {
            self.check_upload();
            if round == 0 {
                self.publish(&running.saved);
            }
            round = (round + 1) % UPLOAD_EVERY_ROUNDS;
            terminal.pause(FOLLOW_EVERY);
            let is_last = terminal.is_interrupted();
            match running.catch_up(&mut self.source) {
                Ok(()) => {
                    self.of_source.record(None, terminal);
                    if round == 0 {
                        self.check_master();
                    }
                }
                Err(CopyError::Outdated(why)) => break why,
                Err(why) => self.retry_after(why)?,
            }
            if is_last {
                return Ok(None);
            }
            if let Some(why) = running.is_old() {
                break why.to_owned();
            }
        };
        terminal.print_status(&format!("{reason}: another backup begins"));
        let mut uncopied_since_ms = None;
        loop {
            self.check_upload();
            self.publish(&running.saved);
            terminal.check_interrupt()?;
            match OpenBackup::begin_with_retries(&mut self.source, directory) {
                Ok(next) => return Ok(Some(next)),
                Err(CopyError::NoLeader(why)) if self.source.has_any_leader() => {
                    let why = format!("NO shard is copied, because a new backup needs all of them, and {why}");
                    let since_ms = *uncopied_since_ms.get_or_insert_with(|| terminal.now_ms());
                    ensure!(terminal.now_ms().saturating_sub(since_ms) < UNCOPIED_MS_MAX, why);
                    self.of_source.record(Some(why), terminal);
                }
                Err(why) => self.retry_after(why)?,
            }
            terminal.pause(BEGIN_AGAIN_AFTER);
        }
    }

    /// Reports an error of the source. Fails if the error is permanent.
    fn retry_after(&mut self, error: CopyError) -> anyhow::Result<()> {
        if let CopyError::Failed(_) | CopyError::WrongSource(_) = error {
            return Err(error.into_error());
        }
        self.of_source.record(Some(format!("{}: trying again", error.into_error())), self.source.terminal);
        Ok(())
    }

    /// Begins an upload. Without a store the backup is complete already.
    fn publish(&mut self, saved: &Backup) {
        match &mut self.uploads {
            Some(uploads) => uploads.send(saved),
            None => self.source.report_complete(saved.manifest.reaches_ms),
        }
    }

    fn check_master(&mut self) {
        self.of_master.record(self.source.stale_follower(), self.source.terminal);
    }

    fn check_upload(&mut self) {
        let Some(uploaded) = self.uploads.as_mut().and_then(Uploads::poll) else { return };
        if let Ok(reaches_ms) = uploaded {
            self.source.report_complete(reaches_ms);
        }
        self.of_store.record(uploaded.err(), self.source.terminal);
    }

    fn finish(&mut self, saved: &Backup) -> anyhow::Result<()> {
        if let Some(uploads) = &mut self.uploads {
            let folder = saved.path.display();
            self.source.terminal.print_status(&format!("{folder} is complete: sending it to the store"));
            let uploaded = uploads.finish(saved);
            uploaded.with_context(|| format!("the backup is complete in {folder}, but the store is not up to date"))?;
        }
        self.source.report_complete(saved.manifest.reaches_ms);
        Ok(())
    }
}

/// Performs a dry run: asks the leader of each shard for its key counts.
fn check(source: &mut Source<'_>, directory: &Path) -> anyhow::Result<Vec<String>> {
    let mut lines = Vec::new();
    for shard in source.list().map_err(CopyError::into_error)?.shards {
        let counts = source.count(&shard).map_err(CopyError::into_error)?;
        let keys = counts.map_or_else(|| "unknown".to_owned(), |(counts, _)| import::Report::show_keys(counts.keys));
        lines.push(format!(
            "can copy shard {} to {}: slots {}, keys: {keys}",
            short_id(&shard.id),
            directory.display(),
            shard.slots
        ));
    }
    Ok(lines)
}

/// Reports errors to the operator, without repeating the same error.
#[derive(Default)]
struct ErrorReporter {
    last: Option<String>,
}

impl ErrorReporter {
    fn record(&mut self, error: Option<String>, terminal: &Terminal) {
        if error != self.last {
            terminal.print_status(error.as_deref().unwrap_or("it works again"));
            self.last = error;
        }
    }
}

//! `backup`: takes a backup, and with `--follow` keeps it up to date.
//!
//! With `--follow`, the job copies the new entries of each log and saves the manifest twice a second. It begins another
//! backup after a day, or when the log has grown much larger than the initial backup. The two backups overlap.

use std::path::Path;
use std::time::Duration;

use admin::cli::BackupArguments;
use anyhow::{Context as _, bail};
use backup::{RetentionPolicy, format_timestamp};
use import::{Endpoint, Environment as _};
use rustix::fs::Mode;

use super::source::{CopyError, Source};
use super::staging::check_writable;
use super::upload::Retention;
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
/// The number of `--follow` rounds between two uploads to the object store.
const UPLOAD_EVERY_ROUNDS: u32 = 10;

/// Takes a backup. With `--follow` it returns only after Ctrl-C or a fatal error.
pub(crate) fn take(arguments: &BackupArguments, from: Endpoint, terminal: &Terminal) -> anyhow::Result<Vec<String>> {
    let directory = arguments.directory.as_deref().expect("a backup on this machine has a directory");
    refuse_url(directory)?;
    // Set the umask so that only this user may read the files, including those of a `file://` store.
    rustix::process::umask(Mode::RWXG | Mode::RWXO);
    let parse = |text| RetentionPolicy::parse(text).context("--keep takes numbers with h, d, w or m, as 7d,8w");
    let keep = arguments.keep.as_deref().map(parse).transpose()?;
    let mut retention = Retention::new(directory, open_store(arguments.store.as_deref())?, keep);
    let mut source = Source::new(from, arguments.timeout.unwrap_or(TIMEOUT_SECONDS), terminal);
    if terminal.is_dry_run {
        check_writable(&std::path::absolute(directory)?)?;
        retention.check()?;
        return check(&mut source, directory);
    }
    // Lower the priority: the server may run on the same machine, and its clients come first. If this fails, the backup
    // still works.
    let _lowered = rustix::process::nice(NICENESS);
    let mut running = OpenBackup::begin_with_retries(&mut source, directory)
        .map_err(|why| why.into_error().context("the backup was not finished"))?;
    let mut errors = ErrorReporter { terminal, last: String::new() };
    loop {
        retention.prune(terminal.now_ms())?;
        if !arguments.follow {
            break;
        }
        running.describe()?.iter().for_each(|line| terminal.print_status(line));
        let Some(why) = follow(&mut running, &mut source, &mut retention, &mut errors)? else { break };
        errors.record(retention.upload(&running.saved, terminal.now_ms()).map_err(|why| why.to_string()));
        terminal.print_status(&format!("{why}: another backup begins"));
        running = begin_again(&mut source, directory, &mut errors)?;
    }
    if arguments.store.is_some() {
        terminal.print_status(&format!("{} is complete: sending it to the store", running.saved.path.display()));
    }
    let uploaded = retention.upload(&running.saved, terminal.now_ms());
    uploaded.with_context(|| {
        format!("the backup is complete in {}, but the store is not up to date", running.saved.path.display())
    })?;
    source.report_complete(running.saved.manifest.reaches_ms);
    running.describe()
}

/// Keeps copying until another backup should begin, and returns the reason; `None` after Ctrl-C.
fn follow(
    running: &mut OpenBackup,
    source: &mut Source<'_>,
    retention: &mut Retention<'_>,
    of_store: &mut ErrorReporter<'_>,
) -> anyhow::Result<Option<String>> {
    let terminal = source.terminal;
    let mut of_source = ErrorReporter { terminal, last: String::new() };
    for round in 0_u32.. {
        if round % UPLOAD_EVERY_ROUNDS == 0 {
            let uploaded = retention.upload(&running.saved, terminal.now_ms());
            if uploaded.is_ok() {
                source.report_complete(running.saved.manifest.reaches_ms);
            }
            of_store.record(uploaded.map_err(|why| why.to_string()));
        }
        terminal.pause(FOLLOW_EVERY);
        let is_last = terminal.is_interrupted();
        match running.catch_up(source) {
            Ok(()) => of_source.record(Ok(())),
            Err(CopyError::Lost(why) | CopyError::NoLeader(why)) => of_source.record(Err(why)),
            Err(CopyError::Outdated(why)) => return Ok(Some(why)),
            Err(CopyError::Failed(why)) => {
                bail!("{why:#}. The backup reaches up to {}", format_timestamp(running.saved.manifest.reaches_ms))
            }
        }
        if is_last {
            return Ok(None);
        }
        if let Some(why) = running.is_old() {
            return Ok(Some(why.to_owned()));
        }
    }
    unreachable!("a process does not run for seventy years")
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

/// Begins another backup, as soon as the source can be copied.
fn begin_again(
    source: &mut Source<'_>,
    directory: &Path,
    errors: &mut ErrorReporter<'_>,
) -> anyhow::Result<OpenBackup> {
    loop {
        match OpenBackup::begin_with_retries(source, directory) {
            Ok(running) => return Ok(running),
            Err(CopyError::Failed(why)) => return Err(why),
            Err(stopped) => errors.record(Err(stopped.into_error().to_string())),
        }
        source.terminal.pause(BEGIN_AGAIN_AFTER);
    }
}

/// Reports errors to the operator, without repeating the same error.
struct ErrorReporter<'a> {
    terminal: &'a Terminal,
    last: String,
}

impl ErrorReporter<'_> {
    fn record(&mut self, outcome: Result<(), String>) {
        match outcome {
            Err(why) if why != self.last => {
                self.terminal.print_status(&format!("{why}: trying again"));
                self.last = why;
            }
            Ok(()) if !std::mem::take(&mut self.last).is_empty() => self.terminal.print_status("it works again"),
            _ => (),
        }
    }
}

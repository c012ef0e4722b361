//! `verify`: reads every backup completely. Backups in a store are downloaded temporarily, one at a time.

use admin::cli::VerifyArguments;
use anyhow::bail;
use backup::{Backup, Catalog, KeyCounts, Selection, Store};
use import::{Environment as _, Report};

use super::rebuild::{Rebuild, comparable_digest};
use super::{open_store, refuse_url, show_coverage};
use crate::tools::scratch::Scratch;
use crate::tools::terminal::Terminal;

/// Returns a line for each backup. Fails if one is damaged, or if there is none.
pub(crate) fn verify(arguments: &VerifyArguments, terminal: &Terminal) -> anyhow::Result<Vec<String>> {
    let (store, scratch) = (open_store(arguments.store.as_deref())?, Scratch::temporary());
    let directory = arguments.directory.as_deref().unwrap_or_else(|| scratch.path());
    refuse_url(directory)?;
    let catalog = store.as_ref().map_or_else(|| Catalog::open(directory), |store| store.catalog(directory))?;
    let (mut lines, mut damage) = (Vec::new(), catalog.damaged.iter().map(ToString::to_string).collect::<Vec<_>>());
    for backup in &catalog.backups {
        let checked = match &store {
            Some(store) => store.download(backup).map_err(anyhow::Error::from).and_then(|()| {
                let checked = check(backup, arguments.replay, terminal);
                backup.remove()?;
                checked
            }),
            None => check(backup, arguments.replay, terminal),
        };
        terminal.check_interrupt()?;
        let name = match (&arguments.store, backup.path.file_name()) {
            (Some(url), Some(folder)) => format!("{}/{}", url.trim_end_matches('/'), folder.display()),
            _ => backup.path.display().to_string(),
        };
        match checked {
            Ok(line) => lines.push(format!("{name}: {line}")),
            Err(why) => damage.push(format!("{why:#}")),
        }
    }
    lines
        .extend(catalog.unfinished.iter().map(|(path, _)| format!("{}: not finished, does not count", path.display())));
    if !damage.is_empty() {
        lines.iter().for_each(|line| terminal.print_status(line));
        bail!(damage.join("\n"));
    }
    // This call only produces the error if there is no backup. The error says what the directory has instead.
    catalog.choose(None)?;
    Ok(lines)
}

/// Reads every file of a backup up to its committed length.
pub(super) fn read_all(backup: &Backup, terminal: &Terminal) -> anyhow::Result<()> {
    let (stage, total) = (format!("reading {}", backup.path.display()), backup.manifest.size_bytes());
    Ok(backup::verify(backup, &mut |done| terminal.progress(&stage, done, total))?)
}

fn check(backup: &Backup, replays: bool, terminal: &Terminal) -> anyhow::Result<String> {
    read_all(backup, terminal)?;
    let selection = Selection::of(backup);
    let (missing, keys) = if replays {
        let rebuilt = Rebuild {
            selection: &selection,
            to_ms: None,
            folder: None,
            server: None,
            allows_partial: false,
            compares_digests: true,
            terminal,
        }
        .run()?;
        let digests = selection.shards.iter().map(|shard| comparable_digest(*shard));
        let agreeing = digests.collect::<anyhow::Result<Vec<_>>>()?.iter().flatten().count();
        let digests = match selection.shards.len() - agreeing {
            0 => "the digests agree".to_owned(),
            without => format!("shards without a digest to compare: {without}"),
        };
        let keys = Report::show_keys(rebuilt.key_counts());
        (rebuilt.missing, format!("; keys after a replay: {keys}; {digests}"))
    } else {
        (selection.missing_slots(), counted_keys(backup, None)?.map_or_else(String::new, |keys| format!("; {keys}")))
    };
    let state = if missing.is_empty() { "whole" } else { "undamaged, but PARTIAL" };
    Ok(format!("{state}, {}; {}{keys}", backup.show_periods(), show_coverage(&missing)))
}

/// Formats the key counts that the servers reported for the backup. `None` unless every shard has a count.
pub(super) fn first_counts(backup: &Backup, store: Option<&Store>) -> anyhow::Result<Option<String>> {
    Ok(KeyCounts::sum(backup, store)?.map(|sums| format!("keys: {}", Report::show_keys(sums))))
}

/// Like [`first_counts`], and says so if the backup has later entries.
pub(super) fn counted_keys(backup: &Backup, store: Option<&Store>) -> anyhow::Result<Option<String>> {
    let when = if KeyCounts::are_outdated(backup, store) { " when its first copy ended" } else { "" };
    Ok(first_counts(backup, store)?.map(|keys| keys + when))
}

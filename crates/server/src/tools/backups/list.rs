//! `backups`: lists the moments that can be restored. It reads only manifests and key counts.

use std::path::Path;

use admin::cli::ListArguments;
use backup::{Backup, Catalog, Selection, ShardCopy};

use super::verify::counted_keys;
use super::{open_store, refuse_url, show_coverage};

/// Returns a line for each backup, the oldest first. Fails if there is none.
pub(crate) fn list(arguments: &ListArguments) -> anyhow::Result<Vec<String>> {
    let store = open_store(arguments.store.as_deref())?;
    let directory = arguments.directory.as_deref().unwrap_or_else(|| Path::new(""));
    refuse_url(directory)?;
    let catalog = store.as_ref().map_or_else(|| Catalog::open(directory), |store| store.catalog(directory))?;
    if catalog.backups.is_empty() {
        catalog.choose(None)?;
    }
    let line = |backup: &Backup| {
        match backup.has_all_files(store.as_ref()) {
            Ok(true) => (),
            Ok(false) => {
                return format!(
                    "{}: cannot be used: a file is missing or cut off, which `verify` names",
                    backup.name()
                );
            }
            Err(why) => return format!("{}: its files cannot be checked: {why}", backup.name()),
        }
        let keys = counted_keys(backup, store.as_ref()).unwrap_or_else(|why| Some(format!("keys unknown: {why}")));
        let keys = keys.unwrap_or_else(|| "keys: not counted".to_owned());
        let coverage = show_coverage(&Selection::of(backup).missing_slots());
        format!("{}: {}; {coverage}; {keys}", backup.name(), backup.show_periods())
    };
    let mut lines = Vec::new();
    let mut previous: Option<&Backup> = None;
    for backup in catalog.live() {
        let previous = previous.replace(backup);
        if previous.is_some_and(|previous| previous.manifest.ends_before(&backup.manifest)) {
            lines.push("-- another history: the data was recovered, restored or made anew".to_owned());
        }
        if previous.is_some_and(|previous| has_lost_shard(previous, backup)) {
            lines.push("-- a shard was removed".to_owned());
        }
        lines.push(line(backup));
    }
    let rescued = catalog.backups.iter().filter(|backup| backup.is_rescued());
    lines.extend(rescued.map(|backup| format!("{}; from a stopped node", line(backup))));
    lines.extend(catalog.damaged.iter().map(|why| format!("cannot be used: {why}")));
    Ok(lines)
}

/// Whether a later backup of the same cluster lacks a shard.
fn has_lost_shard(earlier: &Backup, later: &Backup) -> bool {
    let remains = |shard: &ShardCopy| later.manifest.shards.iter().any(|other| other.id == shard.id);
    earlier.manifest.shards.iter().any(remains) && !earlier.manifest.shards.iter().all(remains)
}

//! `--backup`, `--verify`, `--restore` and `--recover`: programs beside the server, for disasters and before them.
//!
//! ```text
//! --backup    source     asks the leader of each shard      taking      writes what it says, and follows the log
//! --restore   restoring  a data directory                   files       files of Redis, for `--import` into a cluster
//!             sending    the same for other shards, or into a running server
//! --recover   recovering makes a node the only voter        rescuing    writes what a node has as a backup
//! founding    the data directory of a node that stands alone
//! ```
//! The crate `backup` has the format on disk, and `--verify`.

mod files;
mod founding;
mod recovering;
mod rescuing;
mod restoring;
mod sending;
mod source;
mod taking;

use std::io::{self, Write as _};
use std::path::Path;

use anyhow::{Context as _, bail};
use backup::{Keep, Shelf, Store, show_moment, verify};
use node::config::{BackupCall, BackupTask};

use crate::platform::StoreOptions;
pub(crate) use recovering::go_on_alone;

/// How much a process that takes a backup adds to its nice value; see nice(2).
const NICENESS: i32 = 10;

/// Does what the command line asks for. Returns what to print.
pub(crate) fn run(call: BackupCall, store_options: StoreOptions) -> anyhow::Result<String> {
    let BackupCall { task, store, settings } = call;
    crate::tls::set_default_ciphers();
    let store = store.as_deref().map(Store::open).transpose()?;
    match task {
        BackupTask::Take { directory, from, follows, keep } => {
            let parse = |text: &String| Keep::parse(text).context("--keep takes numbers with h, d, w or m, as 7d,8w");
            let keep = keep.as_ref().map(parse).transpose()?;
            // The server may run on the same machine, and its clients come first. If that is refused, the backup works all the same.
            let _lowered = rustix::process::nice(NICENESS);
            taking::take(&directory, &from, follows, keep.as_ref(), store, settings)
        }
        BackupTask::Verify(directory) => verify_all(&directory, store.as_ref()),
        BackupTask::Restore { directory, to, result } => {
            restoring::restore(&directory, store.as_ref(), to.as_deref(), result, &settings, store_options)
        }
        BackupTask::Recover { is_confirmed, into } => {
            recovering::recover(is_confirmed, into.as_deref(), &settings, store_options)
        }
    }
}

/// The backups of the store, if there is one; otherwise those of the directory.
fn shelf_of(directory: &Path, store: Option<&Store>) -> Result<Shelf, backup::Error> {
    store.map_or_else(|| Shelf::open(directory), |store| store.shelf(directory))
}

/// Reads all of every backup. Those of a store are in the directory meanwhile, one at a time.
fn verify_all(directory: &Path, store: Option<&Store>) -> anyhow::Result<String> {
    let shelf = shelf_of(directory, store)?;
    let mut text = String::new();
    let mut damage: Vec<String> = shelf.damaged.iter().map(ToString::to_string).collect();
    for backup in &shelf.backups {
        let (from_ms, to_ms) = (backup.manifest.earliest_ms(), backup.manifest.reaches_ms);
        let verified = match store {
            Some(store) => store.download(backup).and_then(|()| {
                let verified = verify(backup);
                backup.remove().and(verified)
            }),
            None => verify(backup),
        };
        match verified {
            Ok(()) => {
                let range = format!("{} to {}", show_moment(from_ms), show_moment(to_ms));
                text.push_str(&format!("{}: whole, {range}\n", backup.path.display()));
            }
            Err(why) => damage.push(why.to_string()),
        }
    }
    for (path, _) in &shelf.unfinished {
        text.push_str(&format!("{}: not finished, does not count\n", path.display()));
    }
    if !damage.is_empty() {
        tell(text.trim_end());
        bail!(damage.join("\n"));
    }
    if shelf.backups.is_empty() {
        // Says what there is instead.
        shelf.choose(None)?;
    }
    Ok(text)
}

/// Tells the operator something while the work goes on. Nobody may be listening.
fn tell(text: &str) {
    if !text.is_empty() {
        let _ = writeln!(io::stderr(), "{text}");
    }
}

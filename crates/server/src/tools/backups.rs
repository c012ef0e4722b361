//! The backup and disaster recovery jobs: `backup`, `backups`, `verify`, `restore`, `recover` and `log`.
//!
//! Each job has a main module and some helpers:
//!
//! - `take` runs the `backup` job, including `--follow`. `source` sends requests to the leader of each shard, `write`
//!   writes one backup, and `upload` sends it to the object store and applies `--keep`. `listing` parses the source's
//!   description of itself.
//! - `list` lists backups, and `verify` reads and checks them.
//! - `restore` chooses and checks a backup. `rebuild` replays each shard's log and writes an RDB file. `fill` fills a
//!   data directory whose shards differ from those of the backup, and `staging` makes filling a directory atomic.
//!   `histories` refuses a moment that a recovery has made uncertain, and `removed_shards` marks the moments
//!   that lack slots.
//! - `recover` makes a node the only voter of its shard, and `rescue` writes a node's data as a backup.
//! - `log_show` lists the items of a node's log, and `log_skip` continues a shard without some of them.
//! - `stopped_node` opens a node's directory for these jobs, and `bootstrap` writes the directory of a single voter.
//!
//! A backup is a client like any other. It sends SHARDCOPY to the leader of each shard, and gets the newest snapshot
//! and the committed entries after it, piece by piece. Entries belong to the backup once its manifest is replaced. The
//! crate `backup` has the format on disk.
//!
//! A restore chooses a copy of each shard, and replays its entries in this process. For a server it then bootstraps a
//! new group from the snapshot and the entries, as `recover` does from the last copy of a shard. For a cluster it
//! writes RDB files, and imports them.

mod bootstrap;
mod consistent_cut;
mod fill;
mod histories;
mod list;
mod listing;
mod log_items;
mod log_show;
mod log_skip;
mod rebuild;
mod recover;
mod removals;
mod removed_shards;
mod rescue;
mod restore;
mod source;
mod staging;
mod stopped_node;
mod take;
mod upload;
mod verify;
mod write;

use std::path::Path;

use anyhow::{Context as _, bail};
use backup::Store;
use slot::{SLOT_COUNT, SlotSet};
use tokio::runtime::Runtime;

pub(crate) use list::list;
pub(crate) use log_show::show_log;
pub(crate) use log_skip::skip_items;
pub(crate) use recover::{continue_alone, recover};
pub(crate) use rescue::rescue_closed;
pub(crate) use restore::{Destination, restore};
pub(crate) use staging::refuse_unfinished_restore;
pub(crate) use take::take;
pub(crate) use verify::verify;

fn open_store(url: Option<&str>) -> anyhow::Result<Option<Store>> {
    crate::tls::set_default_ciphers();
    Ok(url.map(Store::open).transpose()?)
}

/// Fails if a URL is given where a directory is expected. The error does not repeat the URL, because it may contain a
/// password.
fn refuse_url(directory: &Path) -> anyhow::Result<()> {
    if directory.to_string_lossy().contains("://") {
        bail!("a URL stands in place of the directory: name a server with --from or --into, and a store with --store");
    }
    Ok(())
}

/// Creates a Tokio runtime for the steps of a job that await a node's log store.
fn runtime() -> anyhow::Result<Runtime> {
    tokio::runtime::Builder::new_current_thread().enable_all().build().context("starting a runtime")
}

/// Describes which slots a backup covers.
fn show_coverage(missing: &SlotSet) -> String {
    match missing.len() {
        0 => format!("slots: all {SLOT_COUNT}"),
        count => format!("slots: {} of {SLOT_COUNT}, MISSING {missing}", usize::from(SLOT_COUNT) - count),
    }
}

/// Abbreviates a shard's id for messages to operators.
fn short_id(id: &str) -> &str {
    id.get(..8).unwrap_or(id)
}

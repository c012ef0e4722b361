//! The data directory of a stopped node, for the jobs that work offline.

use std::io::{self, BufRead as _};
use std::ops::Range;
use std::path::Path;

use anyhow::{Context as _, anyhow, bail};
use import::Environment as _;
use node::config::Settings;
use node::{LocalReplica, LocalReplicas};
use raft::{GroupId, LogStore as _, StoredEntry};
use storage::{Opened, Store};

use super::staging::{Owner, refuse_unfinished_restore};
use crate::platform;
use crate::tools::terminal::Terminal;

/// The bytes of the log that are read at once.
const READ_BYTES: usize = 1 << 20;

/// The open data directory of a node that does not run.
pub(super) struct StoppedNode {
    /// The absolute path.
    pub(super) dir: String,
    pub(super) opened: Opened,
    pub(super) held: LocalReplicas,
}

impl StoppedNode {
    /// Opens the directory of the node with these settings, runs `job`, and closes the directory.
    pub(super) fn run<T>(settings: &Settings, job: impl FnOnce(&Self) -> anyhow::Result<T>) -> anyhow::Result<T> {
        let dir = crate::process::files::absolute(&settings.dir)?;
        if !Path::new(&dir).join("node").is_file() {
            bail!("{dir} has no data of a node: name its data directory with --dir, or its configuration file");
        }
        refuse_unfinished_restore(&dir)?;
        let opened = platform::open(&dir, storage::Options::new)?;
        let held = LocalReplicas::from_manifest(&opened.identity.record()).map_err(|why| anyhow!("{dir}: {why}"))?;
        let node = Self { dir, opened, held };
        let done = job(&node);
        node.opened.store.close();
        // Opening the directory as root may have created root-owned files, so give them to the service's user.
        let dir = Path::new(&node.dir);
        if let Some(owner) = Owner::of(dir, None) {
            owner.take(&dir.canonicalize()?).with_context(|| format!("giving {} back to its owner", node.dir))?;
        }
        done
    }
}

/// Reads a range of a replica's log, batch by batch.
pub(super) struct StoredLog<'a> {
    store: &'a Store,
    group: GroupId,
    unread: Range<u64>,
}

impl<'a> StoredLog<'a> {
    pub(super) fn new(store: &'a Store, group: GroupId, indexes: Range<u64>) -> Self {
        Self { store, group, unread: indexes }
    }

    /// Reads the next entries; `None` at the end of the range.
    pub(super) async fn read(&mut self) -> anyhow::Result<Option<Vec<StoredEntry>>> {
        if self.unread.is_empty() {
            return Ok(None);
        }
        let entries = self.store.read(self.group, self.unread.start, self.unread.end, READ_BYTES).await?;
        if entries.is_empty() {
            bail!("entry {} is missing in the log of shard {}", self.unread.start, self.group);
        }
        self.unread.start += entries.len() as u64;
        Ok(Some(entries))
    }
}

/// A warning for the operator if the last check has found that this replica differs from its master, or may be wrong.
pub(super) async fn warning_if_differs(
    store: &Store,
    replica: &LocalReplica,
    last_index: u64,
) -> anyhow::Result<Option<String>> {
    let (mut record, first_index) = match store.newest_snapshot(replica.group)? {
        Some((meta, chunks)) => (node::snapshot_check(chunks).await?, meta.last.index + 1),
        None => (None, 0),
    };
    let mut log = StoredLog::new(store, replica.group, first_index..last_index + 1);
    while let Some(entries) = log.read().await? {
        record = entries.iter().rev().find_map(|entry| node::entry_check(&entry.bytes)).or(record);
    }
    let Some(record) = record else { return Ok(None) };
    let shard = super::short_id(&replica.group.to_string()).to_owned();
    Ok(match record.dissent_of(replica.group, replica.replica) {
        Some(_) => Some(format!(
            "WARNING: the last check has found that this copy of shard {shard} DIFFERS from its master. Prefer another copy, or a backup"
        )),
        None => record.disputing(replica.group).next().map(|_| {
            format!("WARNING: the last check has found that another copy of shard {shard} DIFFERS from this one, which may be the wrong one")
        }),
    })
}

/// Asks the operator, and fails unless the answer is yes.
pub(super) fn confirm(terminal: &Terminal) -> anyhow::Result<()> {
    terminal.print_status("Type yes to go on:");
    let mut answer = String::new();
    io::stdin().lock().read_line(&mut answer).context("reading the confirmation")?;
    if answer.trim() != "yes" || terminal.is_interrupted() {
        bail!("nothing was changed");
    }
    Ok(())
}

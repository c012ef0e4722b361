//! Reads the items in the log of a stopped node, for `log show` and `log skip`.

use std::ops::Range;

use admin::cli::StoppedNodeArguments;
use anyhow::bail;
use backup::format_timestamp;
use bytes::Bytes;
use node::{LocalReplica, LogItem, LogItems};
use raft::{LogId, LogStore as _, StoredEntry};
use storage::Store;

use super::short_id;
use super::stopped_node::{StoppedNode, StoredLog};
use crate::tools::terminal::Terminal;

/// The node's replicas; with `--shard`, only that one.
pub(super) fn chosen_shards<'a>(
    node: &'a StoppedNode,
    arguments: &StoppedNodeArguments,
) -> anyhow::Result<Vec<&'a LocalReplica>> {
    let prefix = arguments.shard.as_deref().unwrap_or_default().to_ascii_lowercase();
    let all = &node.held.shards;
    let chosen: Vec<_> = all.iter().filter(|replica| replica.group.to_string().starts_with(&prefix)).collect();
    match all.len() {
        0 => bail!("{} has no shard", node.dir),
        _ if chosen.is_empty() => bail!("{} has no shard {prefix}, but {}", node.dir, shard_names(all)),
        _ => Ok(chosen),
    }
}

pub(super) fn shard_names(replicas: &[LocalReplica]) -> String {
    replicas.iter().map(|replica| short_id(&replica.group.to_string()).to_owned()).collect::<Vec<_>>().join(", ")
}

/// The indexes of the entries that a start applies: all after the snapshot.
pub(super) fn replayed_indexes(store: &Store, replica: &LocalReplica) -> anyhow::Result<Range<u64>> {
    let first = store.newest_snapshot(replica.group)?.map_or(0, |(meta, _)| meta.last.index + 1);
    Ok(first..store.load(replica.group)?.last.map_or(0, |last| last.index + 1).max(first))
}

/// The payload of an entry; empty for Raft's internal entries.
fn payload_of(entry: &StoredEntry) -> Bytes {
    if node::entry_time_ms(&entry.bytes).is_some() { entry.bytes.clone() } else { Bytes::new() }
}

/// Calls `visit` for each item after the snapshot.
pub(super) async fn visit_items(
    store: &Store,
    replica: &LocalReplica,
    terminal: &Terminal,
    mut visit: impl FnMut(LogItem),
) -> anyhow::Result<()> {
    let mut items = LogItems::default();
    visit_entries(store, replica, (terminal, "reading the log"), async |entries| {
        entries.iter().flat_map(|(id, payload)| items.of_entry(id.index, payload)).for_each(&mut visit);
        Ok(())
    })
    .await
}

/// Calls `visit` with the ids and payloads of the entries after the snapshot, and shows the progress under a title.
pub(super) async fn visit_entries(
    store: &Store,
    replica: &LocalReplica,
    (terminal, title): (&Terminal, &str),
    mut visit: impl AsyncFnMut(Vec<(LogId, Bytes)>) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let indexes = replayed_indexes(store, replica)?;
    let mut log = StoredLog::new(store, replica.group, indexes.clone());
    while let Some(entries) = log.read().await? {
        terminal.step(title, entries[0].id.index - indexes.start, indexes.end - indexes.start)?;
        visit(entries.iter().map(|entry| (entry.id, payload_of(entry))).collect()).await?;
    }
    Ok(())
}

pub(super) fn show_item(item: &LogItem) -> String {
    format!("{:>12}  {}  {}", item.id.to_string(), format_timestamp(item.time_ms), item.describe())
}

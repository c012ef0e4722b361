//! `log show`: lists the items in the log of a stopped node.

use std::collections::VecDeque;
use std::ops::Range;

use admin::cli::{LogShowArguments, StoppedNodeArguments};
use anyhow::bail;
use backup::format_timestamp;
use bytes::Bytes;
use node::config::Settings;
use node::{ItemId, LocalReplica, LogItem, LogItems};
use raft::{LogStore as _, StoredEntry};
use storage::Store;

use super::stopped_node::{StoppedNode, StoredLog};
use super::{runtime, short_id};
use crate::crash_marker::CrashMarkers;
use crate::tools::terminal::Terminal;

/// Returns the lines that describe the log of each shard.
pub(crate) fn show_log(
    settings: &Settings,
    arguments: &LogShowArguments,
    terminal: &Terminal,
) -> anyhow::Result<Vec<String>> {
    StoppedNode::run(settings, |node| {
        let stopped_in = CrashMarkers::open(&node.dir, &node.held)?.items();
        let mut lines = Vec::new();
        for replica in chosen_shards(node, &arguments.node)? {
            let shown = show_shard(node, replica, stopped_in.get(&replica.group).copied(), arguments, terminal);
            lines.extend(runtime()?.block_on(shown)?);
        }
        Ok(lines)
    })
}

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
pub(super) fn payload_of(entry: &StoredEntry) -> Bytes {
    if node::entry_time_ms(&entry.bytes).is_some() { entry.bytes.clone() } else { Bytes::new() }
}

/// Calls `visit` for each item after the snapshot.
pub(super) async fn visit_items(
    store: &Store,
    replica: &LocalReplica,
    terminal: &Terminal,
    mut visit: impl FnMut(LogItem),
) -> anyhow::Result<()> {
    let indexes = replayed_indexes(store, replica)?;
    let mut log = StoredLog::new(store, replica.group, indexes.clone());
    let mut items = LogItems::default();
    while let Some(entries) = log.read().await? {
        terminal.step("reading the log", entries[0].id.index - indexes.start, indexes.end - indexes.start)?;
        entries.iter().flat_map(|entry| items.of_entry(entry.id.index, &payload_of(entry))).for_each(&mut visit);
    }
    Ok(())
}

pub(super) fn show_item(item: &LogItem) -> String {
    format!("{:>12}  {}  {}", item.id.to_string(), format_timestamp(item.time_ms), item.describe())
}

async fn show_shard(
    node: &StoppedNode,
    replica: &LocalReplica,
    stopped_in: Option<ItemId>,
    arguments: &LogShowArguments,
    terminal: &Terminal,
) -> anyhow::Result<Vec<String>> {
    let (store, id) = (&node.opened.store, replica.group.to_string());
    let indexes = replayed_indexes(store, replica)?;
    let stopped_in = stopped_in.filter(|item| indexes.contains(&item.index));
    let from = arguments.from.map(|index| ItemId { index, number: 0 });
    let from = from.or_else(|| stopped_in.filter(|_| arguments.command.is_none()));
    let (mut shown, mut matching, mut can_be_skipped) = (VecDeque::new(), 0_usize, false);
    let visit = |item: LogItem| {
        can_be_skipped |= Some(item.id) == stopped_in && item.can_be_skipped();
        if from.is_some_and(|from| item.id < from)
            || arguments.command.as_ref().is_some_and(|name| !item.has_command(name))
        {
            return;
        }
        matching += 1;
        shown.push_back(item);
        if shown.len() > arguments.count {
            drop(if from.is_some() { shown.pop_back() } else { shown.pop_front() });
        }
    };
    visit_items(store, replica, terminal, visit).await?;
    let snapshot = match indexes.start {
        0 => "no snapshot".to_owned(),
        first => format!("a snapshot up to entry {}", first - 1),
    };
    let entries = indexes.end - indexes.start;
    let mut lines = vec![format!("shard {}: {snapshot}, and {entries} entries", short_id(&id))];
    lines.extend(shown.iter().map(show_item));
    if matching > shown.len() {
        let side = if from.is_some() { "later" } else { "earlier" };
        lines.push(format!("{} {side} items are not shown: see --from and --count", matching - shown.len()));
    }
    lines.extend(stopped_in.map(|item| match can_be_skipped {
        true => format!(
            "The node has stopped in item {item}. To continue without it: cairn-admin log skip {item} --shard {} --dir {}",
            short_id(&id),
            node.dir
        ),
        false => format!(
            "The node has stopped in item {item}, which cannot be skipped. To get the data from before it: cairn-admin \
             recover --dir {} --output rescued, and then cairn-admin restore rescued --at MOMENT",
            node.dir
        ),
    }));
    Ok(lines)
}

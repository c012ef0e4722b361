//! `log show`: lists the items in the log of a stopped node.

use std::collections::VecDeque;

use admin::cli::LogShowArguments;
use anyhow::Context as _;
use node::config::Settings;
use node::{ItemId, LocalReplica, LogItem};

use super::log_items::{chosen_shards, replayed_indexes, show_item, visit_items};
use super::stopped_node::StoppedNode;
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

fn parse_start(text: &str) -> anyhow::Result<ItemId> {
    let item = text.parse().ok().or_else(|| Some(ItemId { index: text.parse().ok()?, number: 0 }));
    item.with_context(|| format!("--from '{text}' names no item: write 57.3, or 57 for the first item of that entry"))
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
    let from = arguments.from.as_deref().map(parse_start).transpose()?;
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

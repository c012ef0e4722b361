//! `log skip`: continues a shard without some items of its log, because they end every start.
//!
//! The job replays the log in this process with those items failing, and writes the result as a snapshot. Nothing changes
//! before that snapshot is complete. The result differs from the data of a voter that applies the items, so the two must
//! never be in one group:
//!
//! - Without a cluster, the snapshot begins a new group with this node as its only voter, as in `recover`.
//! - In a cluster, the replica is withdrawn ([`raft::withdraw`]) until a recovery continues the shard from it.
//!
//! The snapshot ends one index after the log. So a backup that follows the log finds a gap, and begins anew.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;

use admin::cli::LogSkipArguments;
use anyhow::{Context as _, anyhow, bail};
use import::Environment as _;
use node::config::Settings;
use node::{ItemId, LocalReplica, LogItem, OsThreads, Replay, Threads};
use raft::{LogId, LogStore as _, StoredMembers};

use super::bootstrap::NewGroup;
use super::log_items::{chosen_shards, replayed_indexes, shard_names, show_item, visit_entries, visit_items};
use super::stopped_node::{StoppedNode, confirm};
use super::{runtime, short_id};
use crate::crash_marker::CrashMarkers;
use crate::process::clock::SystemClock;
use crate::tools::terminal::Terminal;

/// How many lines a list of items has at most.
const LISTED_MAX: usize = 20;

/// Skips items in the log of a stopped node. Returns the lines of the result.
pub(crate) fn skip_items(
    settings: &Settings,
    arguments: &LogSkipArguments,
    is_confirmed: bool,
    terminal: &Terminal,
) -> anyhow::Result<Vec<String>> {
    let ranges = arguments.items.iter().map(|text| parse_range(text)).collect::<anyhow::Result<Vec<_>>>()?;
    StoppedNode::run(settings, |node| {
        let [replica] = chosen_shards(node, &arguments.node)?[..] else {
            bail!("{} has the shards {}: choose one with --shard", node.dir, shard_names(&node.held.shards))
        };
        let (skip, runtime) = (Skip { node, replica, terminal }, runtime()?);
        let plan = runtime.block_on(skip.plan(&ranges))?;
        terminal.print_status(&runtime.block_on(skip.describe(&plan))?.join("\n"));
        let count = plan.ids.len();
        if terminal.is_dry_run {
            return Ok(vec![format!("can skip {count} items")]);
        }
        if !is_confirmed {
            confirm(terminal)?;
        }
        let mut replay = runtime.block_on(skip.replay(plan.ids)).context("nothing was changed")?;
        runtime.block_on(Box::pin(skip.save(&mut replay, settings)))?;
        let keys: u64 = replay.with_data(|data| data.key_counts().values().sum());
        let next = match node.held.cluster {
            Some(_) => "Do the same on each node that does not start, start all nodes, and run `cairn-admin recover`",
            None => "Start this node as before",
        };
        Ok(vec![format!("skipped items: {count}; keys of the shard: {keys}. {next}. Then take a new backup")])
    })
}

/// Reads `57.3` or `57.3-58.9`.
fn parse_range(text: &str) -> anyhow::Result<RangeInclusive<ItemId>> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let range =
        first.parse().and_then(|first: ItemId| Ok(first..=last.parse()?)).ok().filter(|range| !range.is_empty());
    range.with_context(|| format!("'{text}' names no items: write 57.3, or 57.3-58.9, as `log show` lists them"))
}

/// The first lines of a list of items, and its length.
#[derive(Default)]
struct Listing {
    lines: Vec<String>,
    count: usize,
}

impl Listing {
    fn add(&mut self, item: &LogItem) {
        self.count += 1;
        if self.lines.len() < LISTED_MAX {
            self.lines.push(show_item(item));
        }
    }

    fn under(&self, heading: &str) -> Vec<String> {
        let heading = (self.count > 0).then(|| heading.to_owned());
        let rest = (self.count > self.lines.len()).then(|| format!("and {} more", self.count - self.lines.len()));
        heading.into_iter().chain(self.lines.iter().cloned()).chain(rest).collect()
    }
}

/// What a skip affects.
#[derive(Default)]
struct Plan {
    ids: BTreeSet<ItemId>,
    skipped: Listing,
    /// The later items that the leader has computed from data with the skipped ones.
    dependent: Listing,
}

struct Skip<'a> {
    node: &'a StoppedNode,
    replica: &'a LocalReplica,
    terminal: &'a Terminal,
}

impl Skip<'_> {
    async fn plan(&self, ranges: &[RangeInclusive<ItemId>]) -> anyhow::Result<Plan> {
        let store = &self.node.opened.store;
        let (mut plan, mut refused) = (Plan::default(), None);
        let visit = |item: LogItem| {
            if !ranges.iter().any(|range| range.contains(&item.id)) {
                if !plan.ids.is_empty() && item.depends_on_earlier_items() {
                    plan.dependent.add(&item);
                }
            } else if item.can_be_skipped() {
                plan.ids.insert(item.id);
                plan.skipped.add(&item);
            } else {
                refused.get_or_insert(item);
            }
        };
        visit_items(store, self.replica, self.terminal, visit).await?;
        if let Some(item) = refused {
            bail!(
                "item {} cannot be skipped, because it is {}. `cairn-admin recover --output` and `restore --at` get the \
                 data from before it",
                item.id,
                item.describe()
            );
        }
        let indexes = replayed_indexes(store, self.replica)?;
        match ranges.iter().flat_map(|range| [range.start(), range.end()]).find(|id| !plan.ids.contains(id)) {
            None => Ok(plan),
            Some(id) if id.index < indexes.start => Err(anyhow!(
                "this node has applied item {id}, and its snapshot holds the result: only a backup goes back further"
            )),
            Some(id) => Err(anyhow!("the log has no item {id}: `cairn-admin log show` lists the items")),
        }
    }

    async fn describe(&self, plan: &Plan) -> anyhow::Result<Vec<String>> {
        let id = self.replica.group.to_string();
        let mut lines = plan.skipped.under(&format!("Shard {} will continue without:", short_id(&id)));
        lines.extend(plan.dependent.under(
            "These later items were computed with the skipped ones. Their writes stay as they are, but a MULTI after WATCH may now fail:",
        ));
        lines.push(
            "All other items stay. The log becomes a snapshot, so `recover --output` first if you want to keep it."
                .to_owned(),
        );
        let members = StoredMembers::read(&self.node.opened.store, self.replica.group).await?;
        let others = members.voters().filter(|voter| voter.replica != self.replica.replica);
        let others = others.map(|voter| &*voter.client_address).collect::<Vec<_>>().join(" ");
        if others.is_empty() {
            return Ok(lines);
        }
        lines.push(format!("The other voters are {others}. If one of them has applied these items, it is the better source: do not skip."));
        if self.node.held.cluster.is_none() {
            let last = self.last()?;
            lines.push(format!(
                "This log ends at index {} of term {}. Skip on the voter with the highest term, and then the highest index.\n\
                 That node becomes the only voter. NEVER start the others with the data that they have: empty their data directories first.",
                last.index, last.term
            ));
        }
        Ok(lines)
    }

    fn last(&self) -> anyhow::Result<LogId> {
        self.node.opened.store.load(self.replica.group)?.last.context("this replica has no data")
    }

    /// Applies the whole log, with the entries that are not known to be committed: clients may have their replies.
    async fn replay(&self, skipped: BTreeSet<ItemId>) -> anyhow::Result<Replay> {
        let (StoppedNode { dir, opened, held }, group) = (self.node, self.replica.group);
        let threads: Arc<dyn Threads> = Arc::new(OsThreads::new(1, |_| ()));
        let mut replay = Replay::begin(self.replica.hash_key, held.cluster.is_some(), SystemClock, &threads)?;
        crate::spill::limit_memory(&replay);
        self.terminal
            .print_status("Replaying the log. If this stops or hangs too, `log show` names the next item to skip.");
        let markers = CrashMarkers::open(dir, held)?;
        markers.save_at_panic();
        replay.skip(skipped, markers.of_replica(&opened.store, group));
        if let Some((meta, chunks)) = opened.store.newest_snapshot(group)? {
            replay.install(meta.last, chunks).await?;
        }
        let apply = async |entries| Ok(replay.apply(entries).await?);
        visit_entries(&opened.store, self.replica, (self.terminal, "replaying the log"), apply).await?;
        markers.write();
        Ok(replay)
    }

    async fn save(&self, replay: &mut Replay, settings: &Settings) -> anyhow::Result<()> {
        let (store, identity) = (&self.node.opened.store, &self.node.opened.identity);
        let last = self.last()?;
        let (end, chunks) = (LogId { index: last.index + 1, ..last }, replay.snapshot().await);
        if self.node.held.cluster.is_some() {
            return Ok(raft::withdraw(store, self.replica.group, end, chunks).await?);
        }
        let mut new_group = NewGroup::succeeding(store, self.replica, settings, identity, true).await?;
        new_group.snapshot(end, chunks).await?;
        new_group.replace(store, self.replica, identity).await
    }
}

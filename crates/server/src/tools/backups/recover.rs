//! `recover`: makes a node the only voter of its shard, because the others are lost for good.
//!
//! The node's data moves into a new Raft group. So if a lost node comes back after all, it cannot change this node's
//! data. It would serve its own old data, and has to be emptied.
//!
//! A node of a cluster cannot continue alone, because the metadata group has lost its majority too. Its data is written
//! as a backup instead (rescue.rs).

use std::path::Path;

use anyhow::{Context as _, anyhow, bail};
use backup::format_timestamp;
use import::Environment as _;
use node::config::Settings;
use node::{LocalReplica, LocalReplicas};
use raft::{LogId, LogStore as _, StoredMembers};
use storage::{Opened, Store};

use super::bootstrap::NewGroup;
use super::stopped_node::{StoppedNode, StoredLog, confirm, warning_if_differs};
use super::{rescue, runtime};
use crate::tools::terminal::Terminal;

/// Recovers the stopped node with these settings; with `output`, writes its shards there as a backup. Returns the lines of
/// the result.
pub(crate) fn recover(
    settings: &Settings,
    output: Option<&Path>,
    is_confirmed: bool,
    terminal: &Terminal,
) -> anyhow::Result<Vec<String>> {
    StoppedNode::run(settings, |StoppedNode { dir, opened, held }| match output {
        Some(output) => runtime()?.block_on(rescue::rescue(&opened.store, held, output, Some(terminal))),
        None => make_only_voter(settings, opened, held, is_confirmed, terminal).with_context(|| dir.clone()),
    })
}

fn make_only_voter(
    settings: &Settings,
    opened: &Opened,
    held: &LocalReplicas,
    is_confirmed: bool,
    terminal: &Terminal,
) -> anyhow::Result<Vec<String>> {
    let (store, runtime) = (&opened.store, runtime()?);
    if held.cluster.is_some() {
        bail!(
            "it belongs to a node of a cluster: cairn-admin recover --output DIR (--into DIR for cairn-server) writes its shards as a backup, for a new cluster"
        );
    }
    let [replica] = held.shards[..] else { bail!("it has no shard yet: there is nothing to recover") };
    let members = runtime.block_on(StoredMembers::read(store, replica.group))?;
    let is_own = |id| id == replica.replica;
    let lost: Vec<String> =
        members.voters().filter(|voter| !is_own(voter.replica)).map(|voter| voter.client_address.clone()).collect();
    if lost.is_empty() {
        bail!("it is the data of the only voter of its shard: start the server, there is nothing to recover");
    }
    let log = store.load(replica.group)?;
    let last = log.last.context("this replica has no data: recover another one")?;
    let time_ms = runtime.block_on(node::newest_entry_time_ms(store, replica.group))?;
    let until = time_ms.map_or_else(|| "an unknown time".to_owned(), format_timestamp);
    terminal.print_status(&format!(
        "This copy of the shard ends at index {} of its log, term {}, written at {until}.\n\
         Writes that were acknowledged after that may be MISSING. If another voter has survived, do a dry run there,\n\
         too: the one with the higher term, or with the same term and the higher index, has more.\n\
         From now on this node decides alone. These voters are given up: {}.\n\
         NEVER start them again with the data that they have: empty their data directories first.\n\
         Unless they have initial-members, also set their replicaof to this node.",
        last.index,
        last.term,
        lost.join(" ")
    ));
    runtime
        .block_on(warning_if_differs(store, &replica, last.index))?
        .inspect(|warning| terminal.print_status(warning));
    if terminal.is_dry_run {
        return Ok(vec![format!("this node can go on alone: term {}, index {}, up to {until}", last.term, last.index)]);
    }
    if !is_confirmed {
        confirm(terminal)?;
    }
    runtime.block_on(continue_alone(settings, opened, true))?;
    Ok(vec![format!("this node is the only voter now, with everything up to {until}. Start it as before")])
}

/// Copies the data of a non-cluster node into a new Raft group whose only voter is this node. Returns the time of the
/// last write. See [`NewGroup::succeeding`] for `is_final`.
pub(crate) async fn continue_alone(
    settings: &Settings,
    Opened { identity, store, .. }: &Opened,
    is_final: bool,
) -> anyhow::Result<String> {
    let held = LocalReplicas::from_manifest(&identity.record()).map_err(|why| anyhow!(why))?;
    let replica = held.shards.first().context("this node has no shard")?;
    let last = store.load(replica.group)?.last.context("this replica has no data")?;
    let time_ms = node::newest_entry_time_ms(store, replica.group).await?;
    let new_group = NewGroup::succeeding(store, replica, settings, identity, is_final).await?;
    copy(store, replica, last, new_group).await?.replace(store, replica, identity).await?;
    Ok(time_ms.map_or_else(|| "unknown".to_owned(), format_timestamp))
}

/// Copies a replica's snapshot and its whole log. That includes entries not known to be committed, because clients may
/// have had them acknowledged.
async fn copy(store: &Store, replica: &LocalReplica, last: LogId, mut new_group: NewGroup) -> anyhow::Result<NewGroup> {
    let mut next = 0;
    if let Some((meta, chunks)) = store.newest_snapshot(replica.group)? {
        next = meta.last.index + 1;
        new_group.snapshot(meta.last, chunks).await?;
    }
    let mut log = StoredLog::new(store, replica.group, next..last.index + 1);
    while let Some(entries) = log.read().await? {
        for entry in entries {
            new_group.push(entry.id, entry.bytes).await?;
        }
    }
    Ok(new_group)
}

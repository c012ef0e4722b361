//! `recover --output DIR`: writes the shards of a stopped node as a backup. This recovers a cluster that has lost its
//! majority: a restore merges the backups of all surviving nodes. The node's data is not changed.

use std::path::Path;

use anyhow::{Context as _, bail};
use backup::{
    Backup, Catalog, Manifest, Record, Selection, ShardCopy, SnapshotPosition, Writer, cluster_file, format_timestamp,
    users_file,
};
use import::Environment as _;
use node::config::Users;
use node::{LocalReplica, LocalReplicas, StoredCluster};
use raft::{Clock as _, LogId, LogStore as _, SnapshotReader as _, StoredEntry};
use storage::Store;

use super::histories::record_forks;
use super::stopped_node::{StoredLog, warning_if_differs};
use super::{runtime, short_id, show_coverage};
use crate::process::clock::SystemClock;
use crate::tools::terminal::Terminal;

/// Writes a backup of replicas that a running node has closed.
pub(crate) fn rescue_closed(store: &Store, closed: &LocalReplicas, output: &Path) -> anyhow::Result<()> {
    runtime()?.block_on(rescue(store, closed, output, None)).map(drop)
}

/// Writes the backup. Returns the lines of the result.
pub(super) async fn rescue(
    store: &Store,
    held: &LocalReplicas,
    output: &Path,
    terminal: Option<&Terminal>,
) -> anyhow::Result<Vec<String>> {
    let cluster = match held.cluster {
        Some(group) => Some(StoredCluster::read(store, group).await.context("the cluster's metadata cannot be read")?),
        None => None,
    };
    let users = cluster
        .as_ref()
        .map(|cluster| Users::stored(&cluster.users))
        .transpose()
        .context("the users cannot be read")?;
    let mut shards = Vec::new();
    for replica in &held.shards {
        let slots = cluster.as_ref().map_or_else(|| Some("all".to_owned()), |cluster| cluster.slots_of(replica.group));
        // Include shards without slots: a shard's log may be ahead of the metadata on this node.
        shards.extend(store.load(replica.group)?.last.map(|last| (replica, slots.unwrap_or_default(), last)));
    }
    if shards.is_empty() {
        bail!("this node has no data of any shard");
    }
    let line = |(replica, slots, last): &(&LocalReplica, String, LogId)| {
        let (id, slots) = (replica.group.to_string(), if slots.is_empty() { "none" } else { slots });
        format!("shard {}: slots {slots}, log up to index {} of term {}", short_id(&id), last.index, last.term)
    };
    let mut lines: Vec<String> = shards.iter().map(line).collect();
    if let Some(terminal) = terminal {
        for (replica, _, last) in &shards {
            warning_if_differs(store, replica, last.index).await?.inspect(|warning| terminal.print_status(warning));
        }
        if terminal.is_dry_run {
            return Ok(lines);
        }
    }
    let now_ms = SystemClock.wall_ms();
    let mut writer = Writer::begin(output, now_ms)?;
    let server = env!("CARGO_PKG_VERSION").to_owned();
    let mut manifest = Manifest { server, begun_ms: now_ms, is_cluster: held.cluster.is_some(), ..Manifest::default() };
    for (done, (replica, slots, last)) in shards.into_iter().enumerate() {
        terminal.map_or(Ok(()), |terminal| terminal.step("copying shards", done as u64, lines.len() as u64))?;
        let copy = copy(store, replica, slots, last, &mut writer).await?;
        let newest_ms = node::newest_entry_time_ms(store, replica.group).await?;
        manifest.reaches_ms = manifest.reaches_ms.max(newest_ms.unwrap_or(now_ms)).max(copy.since_ms);
        manifest.shards.push(copy);
    }
    if let Some(users) = users.filter(|users| users.defined().next().is_some()) {
        let name = users_file(now_ms);
        writer.create(&name)?;
        writer.append(&name, &users.file())?;
    }
    if let Some(group) = held.cluster {
        writer.create(&cluster_file(&group.to_string()))?;
    }
    record_forks(&mut writer, &mut manifest)?;
    writer.save(&mut manifest)?;
    let (written, all) = (Backup { path: writer.folder().to_owned(), manifest }, Catalog::open(output)?);
    let coverage = show_coverage(&Selection::of(&written).missing_slots());
    lines.push(format!(
        "{}: what this node has, up to {}, back to {}; {coverage}",
        written.path.display(),
        format_timestamp(written.manifest.reaches_ms),
        format_timestamp(written.manifest.earliest_ms())
    ));
    lines.push(format!(
        "all backups in {} together: {}",
        output.display(),
        show_coverage(&Selection::merged(&all, None)?.missing_slots())
    ));
    Ok(lines)
}

/// Copies a shard with its whole log, which ends with `last`.
async fn copy(
    store: &Store,
    replica: &LocalReplica,
    slots: String,
    last: LogId,
    writer: &mut Writer,
) -> anyhow::Result<ShardCopy> {
    let (id, hash_key) = (replica.group.to_string(), replica.hash_key);
    let mut copy = ShardCopy { id, slots, hash_key, ..ShardCopy::default() };
    if let Some((meta, mut chunks)) = store.newest_snapshot(replica.group)? {
        copy.snapshot = Some(SnapshotPosition { term: meta.last.term, index: meta.last.index });
        let name = format!("{}/snapshot", copy.id);
        writer.create(&name)?;
        while let Some(chunk) = chunks.read().await? {
            if copy.since_ms == 0 {
                // If the snapshot's clock cannot be read, use the current time as an upper bound.
                copy.since_ms = node::snapshot_time_ms(&chunk).unwrap_or_else(|| SystemClock.wall_ms()).max(1);
            }
            writer.append(&name, &chunk)?;
        }
    }
    copy.next = copy.first();
    let name = format!("{}/log", copy.id);
    writer.create(&name)?;
    let mut log = StoredLog::new(store, replica.group, copy.next..last.index + 1);
    while let Some(entries) = log.read().await? {
        let records: Vec<Record> = entries.iter().map(record).collect();
        copy.add_records(&records);
        writer.append_records(&name, &records)?;
    }
    Ok(copy)
}

fn record(entry: &StoredEntry) -> Record {
    let term = entry.id.term;
    match node::entry_time_ms(&entry.bytes) {
        Some(time_ms) => Record { term, time_ms, payload: entry.bytes.to_vec() },
        None => Record { term, ..Record::default() },
    }
}

//! Keeps [`DiskGauge`](crate::limits::disk::DiskGauge) up to date, and acts when the disk gets full.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use platform::tasks;
use raft::Group;

use crate::replica::Replica;
use crate::replica::host::ReplicaHost;
use crate::shard::Shard;

fn data_bytes(shard: &Shard) -> u64 {
    shard.data_bytes.load(Ordering::Relaxed)
}

/// Measures the free space, and limits the length of the log accordingly. Called before each batch, because fast writes
/// fill a small disk within a second.
pub(super) fn measure(node: &impl ReplicaHost, shard: &Shard, group: &Group) {
    if let Some(disk) = node.disk_space() {
        shard.disk.measure(disk, data_bytes(shard));
        group.limit_log(shard.disk.log_bytes_max());
    }
}

/// Warns if the disk is nearly full, requests snapshots that make space, and transfers leadership if the disk is full.
/// Called every second.
pub(super) fn handle_low_space<H: ReplicaHost>(node: &Arc<H>, replica: &Arc<Replica>, group: &Group) {
    let Some(disk) = node.disk_space() else { return };
    let (shard, gauge) = (&replica.shard, &replica.shard.disk);
    let (attempts, log_bytes) = (group.snapshot_attempts(), replica.status().log_bytes);
    gauge.record_snapshot(attempts.newest, attempts.newest_bytes, data_bytes(shard), log_bytes);
    gauge.record_log_length(log_bytes);
    let next = |shard: &Shard| shard.disk.next_snapshot_bytes(data_bytes(shard));
    let all_bytes: u64 = node.replicas().iter().map(|replica| next(&replica.shard)).sum();
    gauge.others_bytes.store(all_bytes.saturating_sub(next(shard)), Ordering::Relaxed);
    gauge.measure(disk, data_bytes(shard));

    let is_low = !gauge.has_space(0);
    match (gauge.was_low.swap(is_low, Ordering::Relaxed), is_low) {
        (false, true) => tracing::warn!(
            free_bytes = disk.free_bytes,
            next_snapshot_bytes = all_bytes,
            "the disk of the data directory is nearly full: commands that add data are refused"
        ),
        (true, false) => tracing::info!("the disk of the data directory has free space again"),
        _ => (),
    }
    // If most of the data was deleted, a new snapshot is much smaller than the old one.
    let is_snapshot_old = is_low && next(shard) < attempts.newest_bytes / 2;
    if is_snapshot_old || is_low && gauge.is_estimate() {
        group.request_snapshot_soon();
    }
    group.decline_leadership(gauge.is_full());
    let was_full = gauge.was_full.swap(gauge.is_full(), Ordering::Relaxed);
    if gauge.is_full() && replica.leads() && !replica.is_transferring_leadership() && replica.status().voters.len() > 1
    {
        if !was_full {
            tracing::warn!("transferring leadership: the disk of the data directory is full");
        }
        let (node, replica) = (Arc::clone(node), Arc::clone(replica));
        drop(tasks::spawn(async move { replica.transfer_leadership_to_any(&*node).await }));
    }
}

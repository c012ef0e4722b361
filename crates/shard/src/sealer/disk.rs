//! Keeps [`DiskGauge`](crate::limits::disk::DiskGauge) up to date, and acts when the disk gets full or fails,
//! or when the file descriptors run out.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use platform::tasks;
use raft::{DiskFault, Group};

use crate::replica::Replica;
use crate::replica::host::ReplicaHost;
use crate::shard::Shard;

/// A leader hands over once its node has failed to accept connections in this many checks in a row.
const FAILED_ACCEPTS_MAX: u32 = 3;

fn data_bytes(shard: &Shard) -> u64 {
    shard.applied.data_bytes()
}

/// Measures the free space, and limits the length of the log accordingly. Called before each batch, because fast writes
/// fill a small disk within a second.
pub(super) fn measure(node: &impl ReplicaHost, shard: &Shard, group: &Group) {
    if let Some(disk) = node.disk_space() {
        shard.limits.disk.measure(disk, data_bytes(shard));
        group.limit_log(shard.limits.disk.log_bytes_max());
        shard.limits.disk.record_spill(shard.limits.residency.node.is_stuck());
    }
}

/// Warns if the disk is nearly full, and requests snapshots that make space. Called every second.
pub(super) fn handle_low_space<H: ReplicaHost>(node: &Arc<H>, replica: &Arc<Replica>, group: &Group) {
    let Some(disk) = node.disk_space() else { return };
    let (shard, gauge) = (&replica.shard, &replica.shard.limits.disk);
    let (attempts, log_bytes) = (group.snapshot_attempts(), replica.status().log_bytes);
    gauge.record_snapshot(attempts.newest, attempts.newest_bytes, data_bytes(shard), log_bytes);
    gauge.record_log_length(log_bytes);
    let next = |shard: &Shard| shard.limits.disk.next_snapshot_bytes(data_bytes(shard));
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
    if is_snapshot_old || is_low && gauge.is_estimate() || replica.has_failed_snapshot() {
        group.request_snapshot_soon();
    }
}

/// What the checks have seen of a replica's ability to serve.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Fitness {
    /// It has not been able to serve since its start, so it may have handed over before.
    #[default]
    Unproven,
    /// It has been able to serve, and has not handed over since.
    Proven,
    /// It has given up its leadership because it could not serve, and has not recovered since.
    HandedOver,
}

/// Reacts to the faults of a replica's disk.
#[derive(Default)]
pub(super) struct FaultHandler {
    fault: Option<DiskFault>,
    fitness: Fitness,
    is_damaged: bool,
    failed_accept_count: u32,
}

impl FaultHandler {
    /// Keeps the leadership away from a replica that starts on a full disk, until the first check.
    pub(super) fn start(node: &impl ReplicaHost, replica: &Replica, group: &Group) -> Self {
        measure(node, &replica.shard, group);
        if !replica.can_serve() {
            group.decline_leadership(true);
        }
        Self::default()
    }

    /// Logs what has changed, and keeps the leadership away from a replica that cannot serve or is fenced.
    /// Called every second.
    pub(super) fn check<H: ReplicaHost>(&mut self, node: &Arc<H>, replica: &Arc<Replica>, group: &Group) {
        let (fault, damage) = (group.disk_fault(), group.damage());
        match (&fault, fault == self.fault) {
            (None, _) | (_, true) => (),
            (Some(DiskFault::Stalled), _) => tracing::error!("the disk of the data directory does not answer"),
            (Some(DiskFault::Unwritable(why)), _) => tracing::error!("the data directory cannot be written: {why}"),
            (Some(DiskFault::Damaged(why)), _) => {
                tracing::error!("{why}; do not stop this node before its data is safe elsewhere");
            }
            (Some(DiskFault::Unverified(why)), _) => {
                tracing::error!("raft/db may be damaged, and is unverified: {why}")
            }
            (Some(DiskFault::Moved(path)), _) => {
                tracing::error!(
                    "{path} was moved, replaced or deleted: do not stop this node before you have put it back or its data is safe elsewhere"
                );
            }
        }
        if std::mem::replace(&mut self.is_damaged, damage.is_some()) && damage.is_none() {
            tracing::info!(group = %group.id(), "a new snapshot has replaced the damaged files");
        }
        replica
            .shard
            .limits
            .disk
            .is_directory_moved
            .store(matches!(fault, Some(DiskFault::Moved(_) | DiskFault::Damaged(_))), Ordering::Relaxed);
        self.fault = fault;
        let health = &replica.shard.health;
        let has_failed = health.has_failed_accept.swap(false, Ordering::Relaxed);
        self.failed_accept_count = if has_failed { self.failed_accept_count.saturating_add(1) } else { 0 };
        health.refuses_connections.store(self.failed_accept_count >= FAILED_ACCEPTS_MAX, Ordering::Relaxed);
        self.hand_over(node, replica, group);
    }

    fn hand_over<H: ReplicaHost>(&mut self, node: &Arc<H>, replica: &Arc<Replica>, group: &Group) {
        let is_fenced = replica.shard.checks.is_fenced();
        group.withhold_snapshot(replica.has_doubtful_data());
        if replica.can_serve() {
            self.fitness = Fitness::Proven;
            return group.decline_leadership(is_fenced);
        }
        let (status, is_full) = (replica.status(), replica.shard.limits.disk.is_full());
        let may_transfer = replica.leads() && !replica.is_transferring_leadership() && status.voters.len() > 1;
        let transfers = may_transfer && (is_full || replica.has_fit_successor(&**node));
        if transfers && std::mem::replace(&mut self.fitness, Fitness::HandedOver) != Fitness::HandedOver {
            match replica.can_write() {
                true => tracing::warn!("transferring leadership: this node cannot accept connections"),
                false => tracing::warn!("transferring leadership: the disk of the data directory is full or fails"),
            }
        }
        // Replicas with equal disks get nearly full together, and one of them must still lead, for reads and deletions.
        // So such a replica declines only after it has found a better one, and never an offer of a leader that serves nobody.
        let is_served = || status.leader.as_ref().is_none_or(|leader| node.may_serve(group.id(), leader));
        let cannot_append = is_full || self.fault == Some(DiskFault::Stalled);
        let is_replaced = self.fault.is_some() || self.fitness != Fitness::Proven;
        group.decline_leadership(is_fenced || cannot_append || is_replaced && is_served());
        if transfers {
            let (node, replica) = (Arc::clone(node), Arc::clone(replica));
            drop(tasks::spawn(async move { replica.transfer_leadership_to_any(&*node).await }));
        }
    }
}

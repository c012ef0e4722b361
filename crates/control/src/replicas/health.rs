//! A leader asks the other voters whether they could lead, how large its shard may become on their nodes, and how fast
//! it may write; see `shard::Headroom` and `shard::WriteQuota`.
//!
//! The requests go out with each round of failover/profile_exchange.rs. A voter sets no limit if it is unreachable, or
//! if it runs an earlier version, which refuses the request.

use std::time::Duration;

use raft::{Clock, GroupId, Member};
use shard::{Replica, VoterReport};

use crate::control_plane::ControlPlane;
use crate::peer::addresses::PeerTransport;
use crate::peer::messages::{Answer, Request};
use crate::peer::request::{ConcurrentRequests, ask_each};

/// Writes can use up this much headroom between two ordinary rounds.
const TIGHT_BYTES: u64 = 256 << 20;

/// So much of a follower's backlog always counts against its memory.
const RESIDENT_BACKLOG_BYTES: u64 = 8 << 20;

/// This node's answer to [`Request::Health`].
pub(crate) fn answer(node: &ControlPlane, group: GroupId) -> Answer {
    let replica = node.replica_of(group).filter(|replica| replica.group().is_some_and(|open| open.id() == group));
    replica.map_or(Answer::NotNow, |replica| {
        if replica.shard.limits.headroom.local_free_bytes() < TIGHT_BYTES {
            node.resources.stats.memory.measure();
        }
        let (limits, sets_limits) = (&replica.shard.limits, !replica.cannot_spill());
        Answer::Health {
            capacity_bytes: if sets_limits { limits.headroom.local_capacity_bytes() } else { u64::MAX },
            data_bytes: replica.shard.applied.data_bytes(),
            load_bytes_max: limits.load_bytes_max_as_follower().filter(|_| sets_limits),
            quota: replica.write_quota(node.clock.monotonic_ns()),
            report: VoterReport {
                is_fit: replica.is_fit_to_lead(),
                unreached_count: node.unreached_follower_count(&replica).try_into().unwrap_or(u8::MAX),
            },
        }
    })
}

/// This node's answer to [`Request::FreeMemory`]: how much more data it can hold.
pub(crate) fn free_memory(node: &ControlPlane) -> Answer {
    let (stats, disk) = (&node.resources.stats, (node.resources.disk_space)());
    let free_bytes = stats.memory.free_bytes();
    match disk.filter(|_| stats.tiering.memory_for(u64::MAX) < free_bytes) {
        // Cold values are in the spill file, which is up to twice their size, and in two snapshots.
        Some(disk) => Answer::Index(free_bytes.max(disk.free_bytes / 4)),
        None => Answer::Index(free_bytes),
    }
}

/// Updates the headroom of all shards. Returns whether the next round is urgent: a shard with little headroom is
/// taking writes, or a follower spills values.
pub(crate) async fn poll(node: &ControlPlane, transport: &PeerTransport, timeout: Duration) -> bool {
    let replicas = node.replicas();
    let mut polls =
        ConcurrentRequests::new(replicas.iter().map(|replica| poll_voters(node, replica, transport, timeout)));
    let mut is_urgent = false;
    while let Some(is_tight) = polls.next().await {
        is_urgent |= is_tight;
    }
    is_urgent
}

async fn poll_voters(node: &ControlPlane, replica: &Replica, transport: &PeerTransport, timeout: Duration) -> bool {
    let headroom = &replica.shard.limits.headroom;
    let status = replica.status();
    let is_needed = || headroom.local_free_bytes() != u64::MAX || !replica.can_serve();
    let Some(group) = replica.group().filter(|_| status.leads() && is_needed()) else {
        replica.record_reports([]);
        headroom.record_followers(u64::MAX);
        headroom.record_follower_loads(u64::MAX);
        return false;
    };
    // The memory of a snapshot that is being loaded does not count as data yet, so the capacity would be too low.
    let needs_snapshot = |voter: &Member| status.matched.get(&voter.replica).copied().flatten() < status.purged;
    let counts = |voter: &&Member| voter.replica != group.me().replica && !needs_snapshot(voter);
    let voters: Vec<&Member> = status.voters.values().filter(counts).collect();
    let addresses: Vec<_> = voters.iter().copied().map(Member::address).collect();
    let answers = ask_each(transport, &addresses, &Request::Health(group.id()), timeout).await;
    replica.record_reports(voters.iter().zip(&answers).filter_map(|(voter, answer)| match answer {
        Some(Answer::Health { report, .. }) => Some((voter.replica, *report)),
        _ => None,
    }));
    let has_quotas = record_quotas(replica, voters.iter().copied().zip(&answers), node.clock.monotonic_ns());
    let limits = voters.iter().zip(answers).filter_map(|(voter, answer)| match answer {
        Some(Answer::Health { capacity_bytes, data_bytes, load_bytes_max, quota, .. }) => {
            let leader_bytes = replica.shard.applied.data_bytes();
            let spilled_bytes = quota.map_or(0, |_| spilled_backlog_bytes(capacity_bytes, data_bytes, leader_bytes));
            Some((capacity_bytes.saturating_add(spilled_bytes), load_bytes_max.unwrap_or(u64::MAX)))
        }
        // The voter is only slow, and still gets entries.
        None if replica.hears(voter.replica) => {
            Some((headroom.follower_capacity_bytes(), headroom.follower_load_bytes_max()))
        }
        _ => None,
    });
    let (capacities, loads): (Vec<u64>, Vec<u64>) = limits.unzip();
    headroom.record_followers(capacities.into_iter().min().unwrap_or(u64::MAX));
    headroom.record_follower_loads(loads.into_iter().min().unwrap_or(u64::MAX));
    has_quotas || headroom.free_bytes() < TIGHT_BYTES && !replica.shard.is_idle()
}

/// How much of the data that a follower with `maxmemory-resident` still has to apply is expected to go to its disk.
/// The backlog counts against at most half of the follower's free memory, so its lag alone makes no write fail.
fn spilled_backlog_bytes(capacity_bytes: u64, data_bytes: u64, leader_bytes: u64) -> u64 {
    let free_bytes = capacity_bytes.saturating_sub(data_bytes);
    leader_bytes.saturating_sub(data_bytes).saturating_sub(RESIDENT_BACKLOG_BYTES.max(free_bytes / 2))
}

/// Returns whether any voter has answered with a quota.
fn record_quotas<'a>(
    replica: &Replica,
    answers: impl Iterator<Item = (&'a Member, &'a Option<Answer>)>,
    now_ns: u64,
) -> bool {
    let mut has_quotas = false;
    for (voter, answer) in answers {
        let Some(Answer::Health { quota: Some(quota), .. }) = answer else { continue };
        has_quotas = true;
        if replica.shard.batches.record_quota(voter.replica, *quota, now_ns) {
            tracing::warn!(
                replica = voter.client_address,
                "flow control slows writes down, because a replica with cold values falls behind: raise its \
                 maxmemory-resident if that lasts"
            );
        }
    }
    has_quotas
}

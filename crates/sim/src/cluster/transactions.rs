//! The plan of a `--transactions` run, and its check that no transaction stays unfinished.

use std::time::Duration;

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::invariants::{Probes, known, leader_of};
use super::plan::{Event, FaultTarget, Plan, RunKind};
use super::{MEMBERS, MIGRATING, SHARDS, STEADY, steady_slot};
use crate::host_fault::HostFault;
use crate::net::ProxyFault;
use crate::proxy::Tag;
use crate::seed::Seed;

/// The hash tags of the clients' keys: two whose slots migrate, and one on each shard.
pub(super) const TAGS: [Tag; 5] = [
    Tag { name: MIGRATING[0], migrates: true },
    Tag { name: MIGRATING[1], migrates: true },
    Tag { name: STEADY[0], migrates: false },
    Tag { name: STEADY[1], migrates: false },
    Tag { name: STEADY[2], migrates: false },
];

/// This long after all faults are repaired, the clients have their last replies and every transaction is finished. The
/// time includes elections, the lease of a lock, and the delay before a commit is forgotten.
pub(super) const FINISHED_WITHIN: Duration = Duration::from_secs(8);

/// Faults that begin within this time count as one.
const TOGETHER_WITHIN: Duration = Duration::from_millis(60);

impl Plan {
    /// Draws the plan of a run with transactions across shards: that of `--proxy`, with faults of coordinators.
    pub(crate) fn draw_transactions(seed: Seed) -> Self {
        let seed = seed.part("transactions", 0);
        let random = &mut SmallRng::seed_from_u64(seed.of("faults of coordinators", 0));
        let mut plan = Self { kind: RunKind::Transactions, ..Self::draw_proxied(seed) };
        plan.space_faults(Duration::from_millis([0, 1000, 2000, 2000, 2000][random.random_range(0..5)]));
        let mut at_ms = random.random_range(300..2000);
        while at_ms < plan.length_ms() {
            plan.draw_coordinator_fault(random, at_ms);
            at_ms += random.random_range(1500..5000);
        }
        plan.events.sort_by_key(|(at, _)| *at);
        plan
    }

    /// Drops the faults that begin less than `gap` after another, unless both begin at almost the same time. A transaction
    /// needs several shards at once, so hardly any would commit between dense faults.
    fn space_faults(&mut self, gap: Duration) {
        let mut last_at = None;
        self.events.retain(|(at, event)| match (event, last_at) {
            (Event::Job(_), _) => true,
            (_, Some(last_at)) if *at < last_at + gap => *at < last_at + TOGETHER_WITHIN,
            _ => {
                last_at = Some(*at);
                true
            }
        });
    }

    /// Adds a fault that interrupts the transactions of one proxy, often for longer than the lease of their locks.
    fn draw_coordinator_fault(&mut self, random: &mut SmallRng, at_ms: u64) {
        let whom = match random.random_range(0..2) {
            0 => FaultTarget::Follower(random.random_range(0..SHARDS)),
            _ => FaultTarget::Host(random.random_range(0..MEMBERS)),
        };
        let (ms, late) = (random.random_range(100..3000), ProxyFault::DelayRequests(random.random_range(1500..3000)));
        let mut add = |after_ms, fault| self.add(at_ms + after_ms, Event::Fault(fault));
        match random.random_range(0..4) {
            0 => add(0, HostFault::PowerCut(whom, ms)),
            1 => add(0, HostFault::ProxyLink(whom, ProxyFault::LoseAnswers, ms)),
            2 => add(0, HostFault::ProxyLink(whom, late, ms)),
            // A step arrives after its coordinator has died, and after its transaction was recovered.
            _ => {
                add(0, HostFault::ProxyLink(whom, late, 100));
                add(80, HostFault::PowerCut(whom, ms));
            }
        }
    }
}

/// Checks that every shard has a leader, and that no leader has a lock or a commit that it has not forgotten.
///
/// # Errors
/// A description of what is left.
pub(super) fn all_finished(probes: &Probes) -> Result<(), String> {
    if let Some(shard) = (0..SHARDS).find(|shard| leader_of(probes, steady_slot(*shard)).is_none()) {
        return Err(format!("shard {shard} has no leader"));
    }
    for (host, probe) in known(probes) {
        for replica in probe.replicas.iter().filter(|replica| replica.accepts) {
            let node::Probe { prepared, queued_locks, commits, .. } = replica.data;
            if prepared + queued_locks + commits > 0 {
                let left =
                    format!("{prepared} prepared transactions, {queued_locks} queued locks and {commits} commits");
                return Err(format!("{} on host {host} has {left}", replica.group));
            }
        }
    }
    Ok(())
}

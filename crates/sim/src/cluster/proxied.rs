//! The plan of a `--proxy` run with a cluster: two slots migrate again and again, during all kinds of faults.

use std::time::Duration;

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use slot::Slot;

use super::migrations::Method;
use super::plan::{Event, FaultTarget, Job, Plan, RunKind};
use super::{MEMBERS, MIGRATING, SHARDS, STEADY};
use crate::host_fault::HostFault;
use crate::net::{Links, ProxyFault};
use crate::proxy::Tag;
use crate::proxy::faults::{LONG_OUTAGE_MS, draw_link_fault, draw_long_outage};
use crate::seed::Seed;

/// The hash tags of the clients' keys.
pub(super) const TAGS: [Tag; 3] = [
    Tag { name: MIGRATING[0], migrates: true },
    Tag { name: MIGRATING[1], migrates: true },
    Tag { name: STEADY[0], migrates: false },
];

impl Plan {
    /// Draws the plan of a run whose clients use the proxy port.
    pub(crate) fn draw_proxied(seed: Seed) -> Self {
        let random = &mut SmallRng::seed_from_u64(seed.of("plan of a cluster with proxy clients", 0));
        let usual = Self::draw_migrations(seed);
        let links = Links { lost_ppm: [0, 0, 1000, 10_000][random.random_range(0..4)], ..usual.links };
        let mut plan = Self { kind: RunKind::Proxied, clients: 0, links, moves: Vec::new(), ..usual };
        plan.draw_events(random);
        let mut at_ms = random.random_range(0..500);
        while at_ms < plan.length_ms() {
            plan.draw_migration(random, at_ms);
            at_ms += random.random_range(300..1500);
        }
        let shard = random.random_range(0..SHARDS);
        let outage = draw_long_outage(random, FaultTarget::Leader(shard), FaultTarget::Follower(shard));
        if !outage.is_empty() {
            let at_ms = plan.length_ms() + 2000;
            outage.into_iter().for_each(|fault| plan.add(at_ms, Event::Fault(fault)));
            plan.draw_migration(random, at_ms);
            plan.length = Duration::from_millis(at_ms + LONG_OUTAGE_MS);
        }
        plan.events.sort_by_key(|(at, _)| *at);
        plan
    }

    /// Adds a migration. Often some proxy loses its answers just before, and so learns the outcome of its commands only
    /// after their slot has moved.
    fn draw_migration(&mut self, random: &mut SmallRng, at_ms: u64) {
        let slot = Slot::of_key(MIGRATING[random.random_range(0..MIGRATING.len())].as_bytes());
        let method = if random.random_range(0..4) == 0 { Method::ByHand } else { Method::Atomic };
        let job = Job::Carry { slot, shard: random.random_range(0..SHARDS), method };
        self.add(at_ms + random.random_range(0..100), Event::Job(job));
        let whom = match random.random_range(0..2) {
            0 => FaultTarget::Leader(random.random_range(0..SHARDS)),
            _ => FaultTarget::Host(random.random_range(0..MEMBERS)),
        };
        match random.random_range(0..3) {
            0 => self.add(at_ms, Event::Fault(HostFault::ProxyLink(whom, ProxyFault::LoseAnswers, 200))),
            1 => self.add(at_ms, Event::Fault(draw_link_fault(random, whom))),
            _ => (),
        }
    }

    pub(super) fn add(&mut self, at_ms: u64, event: Event) {
        self.events.push((Duration::from_millis(at_ms), event));
    }
}

//! The plan of a `--proxy` run with three voters and no cluster.

use std::time::Duration;

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::plan::{Fault, FaultTarget, Plan};
use crate::host_fault::HostFault;
use crate::net::ProxyFault;
use crate::proxy::Tag;
use crate::proxy::faults::{LONG_OUTAGE_MS, draw_link_fault, draw_long_outage};
use crate::seed::Seed;

/// The hash tags of the clients' keys.
pub(super) const TAGS: [Tag; 2] = [Tag { name: "t0", migrates: false }, Tag { name: "t1", migrates: false }];

/// The slowest sync of a disk, in ms. With slower disks, a pipeline may need longer than `proxy-timeout`.
const SYNC_MS_MAX: u64 = 300;

impl Plan {
    /// Draws the plan of a run with three voters whose clients use the proxy port.
    pub(crate) fn draw_proxied(seed: Seed) -> Self {
        let plan = Self::draw_for(3, SmallRng::seed_from_u64(seed.of("plan of a shard with proxy clients", 0)));
        let mut plan = Self { proxied: true, clients: 0, ..plan };
        for (_, fault) in &mut plan.faults {
            if let Fault::Host(HostFault::SlowDisk(_, sync_ms_max, _)) = fault {
                *sync_ms_max = SYNC_MS_MAX.min(*sync_ms_max);
            }
        }
        let random = &mut SmallRng::seed_from_u64(seed.of("faults of the proxy", 0));
        match random.random_range(0..2) {
            0 => plan.draw_lost_leaders(random),
            _ => plan.draw_late_requests(random),
        }
        for _ in 0..random.random_range(1..=4) {
            let (at_ms, whom) = (random.random_range(0..plan.length_ms()), plan.draw_whom(random));
            plan.add(at_ms, Fault::Host(draw_link_fault(random, whom)));
        }
        if random.random_range(0..2) == 0 {
            plan.draw_leader_from_snapshot(random);
        }
        let outage = draw_long_outage(random, FaultTarget::Leader, FaultTarget::Follower);
        if !outage.is_empty() {
            let at_ms = plan.length_ms() + 2000;
            outage.into_iter().for_each(|fault| plan.add(at_ms, Fault::Host(fault)));
            plan.length = Duration::from_millis(at_ms + LONG_OUTAGE_MS);
        }
        plan.faults.sort_by_key(|(at, _)| *at);
        plan
    }

    /// Delays requests until just after their proxies have repeated them, so that they often reach the same leader.
    fn draw_late_requests(&mut self, random: &mut SmallRng) {
        for _ in 0..4 {
            let (at_ms, late_ms) = (random.random_range(0..self.length_ms()), random.random_range(1100..1500));
            let fault = HostFault::ProxyLink(FaultTarget::Leader, ProxyFault::DelayRequests(late_ms), 100);
            self.add(at_ms, Fault::Host(fault));
        }
    }

    /// While one proxy gets no answers, another host falls behind, catches up from a snapshot, and may then lead. The
    /// replies that the proxy waits for reach that host only in the snapshot.
    fn draw_leader_from_snapshot(&mut self, random: &mut SmallRng) {
        let (at_ms, proxy) = (random.random_range(1000..self.length_ms() - 4000), random.random_range(0..3));
        let behind = FaultTarget::Host((proxy + random.random_range(1..3)) % 3);
        self.add(at_ms, Fault::Host(HostFault::PowerCut(behind, 2500)));
        self.add(at_ms, Fault::Host(HostFault::ProxyLink(FaultTarget::Host(proxy), ProxyFault::LoseAnswers, 4000)));
        self.add(at_ms + random.random_range(3000..3800), Fault::TransferLeader(FaultTarget::Leader));
    }

    fn add(&mut self, at_ms: u64, fault: Fault) {
        self.faults.push((Duration::from_millis(at_ms), fault));
    }
}

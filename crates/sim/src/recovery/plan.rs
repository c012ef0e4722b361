//! What happens in a run of a recovery.

use std::collections::BTreeSet;

use super::fork::Fork;
use crate::disk::Pace;
use crate::durability::DurabilityTracker;
use crate::host::{CLIENT_PORT, NodeConfig, client_address, ip};
use crate::hosts::HostsConfig;
use crate::net::Links;
use crate::run::Harness;
use crate::seed::Seed;
use crate::trace::Trace;

/// The longest latency of a link in any run.
pub(super) const LATENCY_MS_MAX: u64 = 8;

/// The faults of a run, drawn from its seed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Plan {
    /// Three masters, alone or with a replica each.
    pub(super) hosts: usize,
    /// How many hosts are lost.
    lost: usize,
    /// The lost hosts keep running behind a partition.
    pub(super) is_partition: bool,
    /// The shard's surviving voter misses the last writes.
    lags: bool,
    /// Slots migrate after the last writes.
    pub(super) migrates: bool,
    /// The survivors restart before the recovery, so they cannot open the lost shards.
    pub(super) restarts_survivors: bool,
    /// A survivor loses power this many ms after the operator's call. The second number picks the survivor.
    pub(super) power_cut: Option<(u64, usize)>,
    /// The cluster is recovered twice, and no host is lost.
    pub(super) fork: Option<Fork>,
}

impl Plan {
    pub(crate) fn draw(seed: Seed) -> Self {
        let below =
            |purpose, end: usize| usize::try_from(seed.of(purpose, 0) % end as u64).expect("it is below a usize");
        let hosts = [3, 6, 6][below("hosts", 3)];
        Self {
            hosts,
            lost: if hosts == 3 { 2 } else { 2 + below("lost", 3) },
            is_partition: below("partition", 4) == 0,
            lags: below("lags", 3) > 0,
            migrates: below("migrates", 2) == 0,
            restarts_survivors: below("restarts", 3) == 0,
            power_cut: (below("power cut", 2) == 0).then(|| (below("after", 5000) as u64, below("survivor", 12))),
            fork: (below("fork", 3) == 0).then(|| Fork::draw(seed, hosts)),
        }
    }

    /// Chooses the lost hosts, among them two of a shard's `voters`, and the host that lags.
    pub(super) fn cast(&self, seed: Seed, mut voters: Vec<usize>) -> (BTreeSet<usize>, Option<usize>) {
        voters.sort_by_key(|host| seed.of("voter", *host as u64));
        let lagging = voters.get(2).copied().filter(|_| self.lags);
        let is_other = |host: &usize| !voters[..2].contains(host) && Some(*host) != lagging;
        let mut others: Vec<usize> = (0..self.hosts).filter(is_other).collect();
        others.sort_by_key(|host| seed.of("other", *host as u64));
        (voters[..2].iter().copied().chain(others).take(self.lost).collect(), lagging)
    }

    /// Creates the hosts, which form their cluster from `initial-members`.
    pub(super) fn harness(&self, seed: Seed, trace: Trace) -> Harness {
        let members: Vec<String> = (0..self.hosts).map(client_address).collect();
        let node_config = |host| {
            let flags = format!(
                "--port {CLIENT_PORT} --bind {} --admin-port 7379 --cluster-enabled yes --cluster-require-full-coverage no \
                 --cluster-node-timeout 2000 --cluster-voter-replace-after-ms 300000 --cluster-replicas {} --initial-members {}",
                ip(host),
                self.hosts / 3 - 1,
                members.join(" ")
            );
            NodeConfig { flags: flags.split(' ').map(str::to_owned).collect(), member_index: Some(host) }
        };
        let hosts_config = HostsConfig {
            links: Links { latency_ms_max: 1 + seed.of("latency", 0) % LATENCY_MS_MAX, lost_ppm: 0 },
            pace: Pace { sync_ms_max: 1 + seed.of("sync", 0) % 40, snapshot_ms_max: seed.of("snapshot", 0) % 100 },
            clocks: &vec![(0, 0); self.hosts],
            node_configs: (0..self.hosts).map(node_config).collect(),
            kept: DurabilityTracker::default(),
        };
        Harness::new(seed, hosts_config, false, trace)
    }
}

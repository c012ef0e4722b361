//! The phases of a shard's run:
//!
//! 1. **Start.** The hosts start, and the clients begin at once, while the group is still being formed.
//! 2. **Safety.** The faults of the plan are injected, and the replicas are compared every [`CHECK_EVERY`]. In a run
//!    without faults, the leader must not change and no client may get an error, however slow the disks are.
//! 3. **Heal.** The network and the disks are repaired, and every host is switched on.
//! 4. **Liveness.** Within [`LIVE_WITHIN`], a write must be acknowledged, and all replicas must be voters and equal.
//! 5. **Verify.** The oracle checks the clients' whole history.
//!
//! Some runs have further phases before the last one:
//!
//! - Data directories may be replaced by older copies. No acknowledged write may be lost (`stale_restore.rs`).
//! - With `--checks`, a follower gets another value than the others, and must be fenced (`divergence.rs`).
//! - With `--replica-reads`, a follower gets a wrong clock and is cut off, and must not lack a write (`fresh_reads.rs`).
//! - With `--waiting` and `--scripts`, leaders are cut off while they serve the pops of blocked clients (`lost_pop.rs`).
//! - With `--relaxed`, all hosts lose power at once. A value that WAITAOF counted on two disks must survive.
//! - With `--relaxed`, random hosts then lose power repeatedly. In the end all replicas must be voters and equal
//!   (`storm.rs`).

use std::rc::Rc;
use std::time::Duration;

use raft::{GroupId, Role};
use tokio::task::JoinHandle;
use tokio::time::{self, Instant};

use super::plan::{Fault, FaultTarget, Plan, STABLE_AFTER};
use super::proxied::TAGS;
use super::shard_client::ShardClient;
use super::stale_restore::PendingRestore;
use crate::durability::DurabilityTracker;
use crate::host::{Host, NodeConfig, client_address};
use crate::host_fault::{HostFault, Injector};
use crate::hosts::HostsConfig;
use crate::proxy::ProxyClients;
use crate::run::{CHECK_EVERY, Harness, LIVE_WITHIN, Scenario};
use crate::seed::Seed;
use crate::tasks;
use crate::trace::{Topic, Trace};
use crate::workload::{Client, Tags};

/// The id of the simulated shard's Raft group.
const GROUP: GroupId = GroupId(0);

/// How long a leader transfer may take until another node stands for election.
const TRANSFERRED_WITHIN_MS: u32 = 1000;
/// How many times [`Run::black_out`] cuts the power of all hosts at once.
const BLACKOUTS: usize = 3;

/// `maxmemory` for runs in which clients fill the memory. An empty shard takes 80 KB of it, and in a long run the keys
/// without a TTL take as much again.
const MEMORY_LIMIT: &str = "200kb";

/// The state of one simulated run of a single shard.
pub(crate) struct Run {
    pub(super) plan: Plan,
    pub(super) harness: Harness,
    pub(super) injector: Injector,
    /// A fault that is postponed until every node is a voter.
    postponed: Option<Fault>,
    /// The pending restore of an older copy of a data directory, if there is one.
    pub(super) older: Option<PendingRestore>,
    /// The term of the first leader.
    first_term: Option<u64>,
    /// How many commands had failed before the shard had formed.
    unavailable_early: Option<usize>,
}

impl Run {
    pub(crate) fn new(seed: Seed, plan: Plan, trace: Trace) -> Self {
        let node_configs = (0..plan.voters).map(|number| node_config(number, &plan)).collect();
        let kept = if plan.relaxed || plan.waiting { DurabilityTracker::new() } else { DurabilityTracker::default() };
        let hosts_config = HostsConfig { links: plan.links, pace: plan.pace, clocks: &plan.clocks, node_configs, kept };
        // Treat eviction like a clock jump, because both remove a key before its expiry time.
        let harness = Harness::new(seed, hosts_config, plan.jumps_clocks() || plan.fills, trace);
        harness.oracle.borrow_mut().has_fresh_replicas = plan.has_fresh_replicas;
        let injector = Injector::new(Rc::clone(&harness.hosts), plan.pace);
        Self { plan, harness, injector, postponed: None, older: None, first_term: None, unavailable_early: None }
    }

    pub(super) fn client(&self, number: usize) -> Client<ShardClient> {
        let seed = self.harness.seed.of("client", number as u64);
        let router = ShardClient::new(number, Rc::clone(&self.harness.hosts), Rc::clone(&self.harness.oracle));
        let router = if self.plan.scripts { router.by_scripts() } else { router };
        let start = self.harness.hosts.borrow().start();
        let client = Client::new(number, router, Rc::clone(&self.harness.oracle), start, Tags::default(), seed);
        let client = if self.plan.fills { client.with_memory_pressure() } else { client };
        match (self.plan.waiting, self.plan.relaxed) {
            (true, _) => client.with_blocking_pops().with_durability_checks(),
            (false, true) => client.with_durability_checks(),
            (false, false) => client,
        }
    }

    /// Injects the faults of the plan.
    async fn follow_plan(&mut self) -> Result<(), String> {
        let start = Instant::now();
        let mut faults = self.plan.faults.clone().into_iter().peekable();
        while start.elapsed() < self.plan.length {
            time::sleep(CHECK_EVERY).await;
            self.check_invariants()?;
            self.check_leader()?;
            if start.elapsed() >= STABLE_AFTER {
                self.check_availability()?;
            }
            self.inject_postponed();
            self.restore_if_known();
            while let Some((_, fault)) = faults.next_if(|(at, _)| *at <= start.elapsed()) {
                self.inject(fault);
            }
        }
        Ok(())
    }

    pub(super) fn check_invariants(&self) -> Result<(), String> {
        self.harness.oracle.borrow().check()?;
        let probes: Vec<_> =
            self.harness.hosts.borrow().all.iter().map(|host| host.node().map(|node| node.probe())).collect();
        let mut hosts = self.harness.hosts.borrow_mut();
        for (number, probe) in probes.into_iter().enumerate() {
            if let Some(probe) = probe {
                hosts.compare(GROUP, number, probe)?;
            }
        }
        if let Some(host) = hosts.all.iter().position(|host| host.node().is_some_and(|node| node.check_result().0)) {
            return Err(format!("a check has found that host {host} differs, although all replicas are equal"));
        }
        let leaderships = || hosts.all.iter().filter_map(|host| host.node()?.leadership());
        let newest = leaderships().map(|(term, _)| term).max().unwrap_or(0);
        if let Some((term, _)) = leaderships().find(|&(term, holds_lease)| holds_lease && term < newest) {
            return Err(format!("the leader of term {term} holds a lease while that of term {newest} takes writes"));
        }
        hosts.check()
    }

    /// Checks, in a run without faults, that the first leader leads to the end. So no heartbeat may be late, even while
    /// a node writes a snapshot to a slow disk.
    fn check_leader(&mut self) -> Result<(), String> {
        let Some((term, _)) = self.leader() else { return Ok(()) };
        let first = *self.first_term.get_or_insert(term);
        if self.plan.is_calm() && term != first {
            return Err(format!(
                "nothing went wrong, and yet there is a leader of term {term} after one of term {first}"
            ));
        }
        Ok(())
    }

    /// Checks, in a run without faults, that every command succeeds, even if slowly.
    fn check_availability(&mut self) -> Result<(), String> {
        let unavailable = self.harness.oracle.borrow().unavailable;
        let early = *self.unavailable_early.get_or_insert(unavailable);
        if self.plan.is_calm() && unavailable > early {
            return Err("nothing went wrong, and yet a client was told that its command could not be done".to_owned());
        }
        Ok(())
    }

    /// Finds the ready leader with the highest term. Returns its term and its host.
    fn leader(&self) -> Option<(u64, usize)> {
        let hosts = self.harness.hosts.borrow();
        let leading = hosts.all.iter().enumerate().filter_map(|(number, host)| {
            let status = host.node()?.status();
            (status.leads() && status.ready).then_some((status.term, number))
        });
        leading.max()
    }

    /// The newest term that any node knows.
    fn newest_term(&self) -> u64 {
        let hosts = self.harness.hosts.borrow();
        hosts.all.iter().filter_map(|host| Some(host.node()?.status().term)).max().unwrap_or(0)
    }

    /// The host that leads in the newest term.
    pub(super) fn newest_leader(&self) -> Option<usize> {
        self.leader().filter(|(term, _)| self.newest_term() == *term).map(|(_, host)| host)
    }

    pub(super) fn whom(&self, whom: FaultTarget) -> usize {
        let leader = self.leader().map_or(0, |(_, host)| host);
        match whom {
            FaultTarget::Leader => leader,
            FaultTarget::Follower => (leader + 1) % self.plan.voters,
            FaultTarget::Host(number) => number,
        }
    }

    fn inject(&mut self, fault: Fault) {
        match fault {
            Fault::Host(fault) => {
                let fault = fault.aim(|whom| self.whom(whom));
                self.injector.inject(fault);
            }
            Fault::Wipe(..) | Fault::Forget(..) | Fault::ForgetOthers(_) => self.postponed = Some(fault),
            Fault::Restore(whom, down_ms) => self.older = Some(PendingRestore::new(whom, down_ms)),
            Fault::TransferLeader(whom) => self.transfer_leader(self.whom(whom)),
            Fault::DeafTransfer(whom, ms) => {
                let host = self.whom(whom);
                self.transfer_leader(host);
                self.injector.deafen_from(self.later_term(), host, ms);
            }
            Fault::SplitOffLeader(ms) => {
                let pair = 1 << self.whom(FaultTarget::Leader) | 1 << self.whom(FaultTarget::Follower);
                self.injector.inject(HostFault::Split(pair, !pair, ms));
            }
        }
    }

    fn transfer_leader(&self, host: usize) {
        let hosts = self.harness.hosts.borrow();
        hosts.trace().record(Topic::Fault, host, "hand over", &[]);
        let node = hosts.all[host].node().cloned();
        drop(tasks::spawn(async move {
            if let Some(node) = node {
                node.transfer_leadership_to_any().await;
            }
        }));
    }

    /// Waits, with a timeout, until some node knows a term later than the current newest term.
    fn later_term(&self) -> impl Future<Output = ()> + use<> {
        let (hosts, term) = (Rc::clone(&self.harness.hosts), self.newest_term());
        let is_later = move |host: &Host| host.node().is_some_and(|node| node.status().term > term);
        async move {
            for _ in 0..TRANSFERRED_WITHIN_MS {
                if hosts.borrow().all.iter().any(is_later) {
                    return;
                }
                time::sleep(Duration::from_millis(1)).await;
            }
        }
    }

    /// Whether every node is running and is a voter.
    pub(super) fn all_vote(&self) -> bool {
        let hosts = self.harness.hosts.borrow();
        let votes = |host: &Host| {
            let status = host.node().map(|node| node.status());
            status.is_some_and(|status| status.role != Role::Learner && status.voters.len() == hosts.count())
        };
        hosts.all.iter().all(votes)
    }

    /// Injects the postponed fault, if every node is now a voter.
    fn inject_postponed(&mut self) {
        let Some(postponed) = self.postponed else { return };
        if !self.all_vote() {
            return;
        }
        let newest = self.newest_leader();
        if newest.is_none() && matches!(postponed, Fault::ForgetOthers(_)) {
            return;
        }
        self.postponed = None;
        match postponed {
            Fault::Wipe(whom, down_ms) => self.injector.wipe(self.whom(whom), down_ms),
            Fault::Forget(whom, down_ms) => self.injector.inject(HostFault::PowerCut(self.whom(whom), down_ms)),
            Fault::ForgetOthers(down_ms) => {
                let others = (0..self.plan.voters).filter(|host| newest.is_some_and(|leader| leader != *host));
                others.for_each(|host| self.injector.inject(HostFault::PowerCut(host, down_ms)));
            }
            _ => unreachable!("the other faults happen at once"),
        }
    }

    async fn live(&self, clients: Vec<JoinHandle<()>>, proxied: Option<ProxyClients>) -> Result<(), String> {
        for client in clients {
            client.await.map_err(|why| format!("a client: {why}"))?;
        }
        match proxied {
            Some(proxied) => proxied.finish().await?,
            None => self.client(self.plan.clients).read_everything().await,
        }
        loop {
            self.check_invariants()?;
            if self.is_converged() {
                return Ok(());
            }
            time::sleep(CHECK_EVERY).await;
        }
    }

    /// Cuts the power of all hosts just after WAITAOF has reported a write as synced, and checks that the write
    /// survives. In the first round one disk is enough, because all replicas are voters and the longest log has to win.
    /// In later rounds the write must be on two disks.
    async fn black_out(&mut self) -> Result<(), String> {
        for round in 0..BLACKOUTS {
            let mut client = self.client(self.plan.clients + 1 + round);
            let disks = if round == 0 { 1 } else { 2 };
            let key = client.write_to_disks(disks).await;
            let down_ms = self.harness.seed.of("blackout", round as u64) % 300 + 1;
            self.injector.inject(HostFault::Blackout(down_ms));
            self.injector.returning().all_on().await?;
            if !client.finds(&key).await {
                return Err(format!("{key} was on {disks} of the disks, and it is gone after all lost their power"));
            }
            self.check_invariants()?;
        }
        Ok(())
    }

    /// Whether all nodes are running, are voters of one Raft group, and have applied the same entries.
    pub(super) fn is_converged(&self) -> bool {
        let mut probes = Vec::new();
        let hosts = self.harness.hosts.borrow();
        for host in &hosts.all {
            let Some(node) = host.node() else { return false };
            let status = node.status();
            // A power cut can undo a membership that is not committed, and the one before it may count on a lost disk.
            let is_settled = status.is_membership_committed && !status.is_joint();
            if status.voters.len() != hosts.count() || !is_settled || !status.learners.is_empty() {
                return false;
            }
            probes.push(node.probe());
        }
        probes.windows(2).all(|pair| pair[0] == pair[1])
    }
}

impl Scenario for Run {
    fn harness(&self) -> &Harness {
        &self.harness
    }

    async fn run_phases(&mut self) -> Result<(), String> {
        let length = self.plan.length;
        let begin = |number| {
            let client = self.client(number);
            let mut end = None;
            tasks::spawn(client.work(move || Instant::now() < *end.get_or_insert_with(|| Instant::now() + length)))
        };
        let clients = (0..self.plan.clients).map(begin).collect();
        let proxied = match self.plan.proxied {
            true => Some(self.harness.start_proxy_clients(self.plan.voters, &TAGS).await?),
            false => None,
        };
        self.follow_plan().await?;
        self.injector.repair();
        self.injector.returning().all_on().await?;
        let live = time::timeout(LIVE_WITHIN, self.live(clients, proxied)).await;
        let not_well = |_| format!("all was mended, and not all was well {} s later", LIVE_WITHIN.as_secs());
        live.map_err(not_well)??;
        if self.restores_in_the_end() {
            time::timeout(LIVE_WITHIN, self.restore_older()).await.map_err(not_well)??;
        }
        if self.plan.has_fresh_replicas {
            self.read_on_troubled_follower().await?;
        }
        if self.plan.compares {
            time::timeout(LIVE_WITHIN, self.diverge()).await.map_err(not_well)??;
        }
        if self.plan.waiting || self.plan.scripts && !self.plan.logs_scripts {
            time::timeout(LIVE_WITHIN, self.lose_pops()).await.map_err(not_well)??;
        }
        if self.plan.relaxed {
            time::timeout(LIVE_WITHIN, self.black_out()).await.map_err(not_well)??;
            self.run_storm().await?;
            time::timeout(LIVE_WITHIN, self.wait_for_recovery()).await.map_err(not_well)??;
        }
        Ok(())
    }

    fn describe(&self) -> String {
        let describe = |(number, host): (usize, &Host)| match host.node() {
            None => format!("host {number}: off"),
            Some(node) => {
                let (status, probe) = (node.status(), node.probe());
                format!(
                    "host {number}: {:?} term {} of {} voters, {} learners, applied {:?}, {probe:?}, {:?}",
                    status.role,
                    status.term,
                    status.voters.len(),
                    status.learners.len(),
                    status.applied,
                    status.stopped
                )
            }
        };
        self.harness.hosts.borrow().all.iter().enumerate().map(describe).collect::<Vec<_>>().join("\n")
    }
}

/// Builds the configuration of the node on a host.
fn node_config(number: usize, plan: &Plan) -> NodeConfig {
    let mut flags: Vec<String> = vec!["--port".into(), "7000".into()];
    if plan.relaxed {
        flags.extend(["--appendonly", "yes", "--appendfsync", "everysec"].map(String::from));
    }
    if plan.scripts {
        flags.extend(["--enable-module-command", "yes"].map(String::from));
    }
    if plan.logs_scripts {
        flags.extend(["--hold-formats", "0.3.0"].map(String::from));
    }
    if plan.compares {
        flags.extend(["--replica-check-seconds", "1", "--enable-debug-command", "yes"].map(String::from));
    }
    if plan.fills {
        flags.extend(["--maxmemory", MEMORY_LIMIT, "--maxmemory-policy", "volatile-lru"].map(String::from));
    }
    if plan.voters > 1 {
        flags.push("--initial-members".into());
        flags.extend((0..plan.voters).map(client_address));
    }
    let config = NodeConfig { flags, member_index: (plan.voters > 1).then_some(number) };
    config.with_proxy_port(plan.proxied).with_fresh_replicas(plan.has_fresh_replicas, number)
}

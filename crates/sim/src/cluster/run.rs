//! The phases of a cluster's run:
//!
//! 1. **Form.** The hosts start, and the clients begin at once. Some runs have faults from the beginning, others only
//!    after the cluster is formed.
//! 2. **Safety.** The events of the plan happen, and all invariants are checked every [`CHECK_EVERY`]. In a run without
//!    faults, no shard may change its leader.
//! 3. **Heal.** Links and disks are repaired, and every host is switched on.
//! 4. **Liveness.** Within [`LIVE_WITHIN`], the operator's jobs must finish and the cluster must become healthy. All
//!    acknowledged writes must be there, and all nodes must describe the cluster in the same way.
//! 5. **Verify.** The oracle checks the clients' whole history.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use raft::GroupId;
use slot::Slot;
use tokio::task::JoinHandle;
use tokio::time::{self, Instant};

use super::cluster_client::ClusterClient;
use super::fresh_reads;
use super::invariants::{self, Converged, HEARD_WITHIN, InvariantChecker, Probes, is_healthy, leader_of, meta_leader};
use super::migrations::{Party, PlannedMove};
use super::operator::Operator;
use super::plan::{ABSENCE_MS, Event, FaultTarget, Job, Plan, RunKind, SILENCE_MS};
use super::proxied::TAGS;
use super::transactions::{self, FINISHED_WITHIN};
use super::{HOSTS, MEMBERS, MIGRATING, SHARDS, STEADY, VOTER_REPLACE_AFTER_MS, steady_slot};
use crate::durability::DurabilityTracker;
use crate::host::{CLIENT_PORT, NodeConfig, ip};
use crate::host_fault::{HostFault, Injector};
use crate::hosts::HostsConfig;
use crate::proxy::{ProxyClients, TransactionClients};
use crate::run::{CHECK_EVERY, Harness, LIVE_WITHIN, Scenario};
use crate::seed::Seed;
use crate::tasks;
use crate::trace::{Topic, Trace};
use crate::workload::{Client, Tags};

/// The longest time for forming the cluster without faults, in virtual time.
const FORMED_WITHIN: Duration = Duration::from_secs(40);
/// How old the copy of a data directory is when it is restored over the original.
const RESTORED_AFTER: Duration = Duration::from_secs(6);
/// How long one node is kept from learning that another node has restarted.
const UNHEARD_FOR: Duration = Duration::from_secs(2);
/// How long a shard may be unavailable while its leader is gone and the metadata group receives nothing.
const GAP_MAX: Duration = Duration::from_millis(2500);
/// How often to poll for a change of members, in order to interrupt it. Some changes take no longer than two messages
/// and a sync.
const MEMBER_CHANGE_POLL_EVERY: Duration = Duration::from_millis(1);
/// How often to check whether the cluster is healthy.
const HEALTH_CHECK_EVERY: Duration = Duration::from_millis(250);

/// The state of one simulated run of a cluster.
pub(crate) struct Run {
    plan: Plan,
    harness: Harness,
    injector: Rc<RefCell<Injector>>,
    watch: Rc<RefCell<InvariantChecker>>,
    operator: Operator,
    /// Set when the clients must finish.
    is_over: Rc<Cell<bool>>,
    /// The changes of voters that were already interrupted, as (Raft group, log index of the membership entry).
    undercut: BTreeSet<(GroupId, u64)>,
    /// In a run without faults, the term of each shard's first leader.
    first_terms: BTreeMap<GroupId, u64>,
    /// The result of the last failed check, for the report.
    disagreement: RefCell<String>,
}

impl Run {
    pub(crate) fn new(seed: Seed, plan: Plan, trace: Trace) -> Self {
        let has_proxy = matches!(plan.kind, RunKind::Proxied | RunKind::Transactions);
        let node_configs = (0..HOSTS)
            .map(|host| node_config(host).with_proxy_port(has_proxy).with_fresh_replicas(plan.has_fresh_replicas, host))
            .collect();
        let hosts_config = HostsConfig {
            links: plan.links,
            pace: plan.pace,
            clocks: &plan.clocks,
            node_configs,
            kept: DurabilityTracker::default(),
        };
        let harness = Harness::new(seed, hosts_config, plan.jumps_clocks(), trace);
        harness.oracle.borrow_mut().has_fresh_replicas = plan.has_fresh_replicas;
        let hosts = || Rc::clone(&harness.hosts);
        let injector = Rc::new(RefCell::new(Injector::new(hosts(), plan.pace)));
        let watch = Rc::new(RefCell::new(InvariantChecker::new(plan.suspends())));
        let operator = Operator::new(hosts(), Rc::clone(&injector), plan.clients + 1, plan.clone());
        Self {
            plan,
            harness,
            injector,
            watch,
            operator,
            is_over: Rc::default(),
            undercut: BTreeSet::new(),
            first_terms: BTreeMap::new(),
            disagreement: RefCell::default(),
        }
    }

    fn router(&self, number: usize, readonly: bool) -> ClusterClient {
        let Harness { hosts, oracle, .. } = &self.harness;
        ClusterClient::new(number, Rc::clone(hosts), Rc::clone(oracle), Rc::clone(&self.watch), readonly)
    }

    fn client(&self, number: usize, readonly: bool) -> Client<ClusterClient> {
        let Harness { seed, hosts, oracle } = &self.harness;
        let router = self.router(number, readonly);
        let start = hosts.borrow().start();
        let wandering: &[&str] = if self.plan.migrates_slots() { &MIGRATING } else { &[] };
        let all = |tags: &[&str]| tags.iter().map(|&tag| tag.to_owned()).collect();
        let client =
            |tags| Client::new(number, router, Rc::clone(oracle), start, tags, seed.of("client", number as u64));
        match self.plan.kind {
            RunKind::Moves => client(Tags { lasting: all(&MIGRATING), expiring: all(&MIGRATING) }).with_old_key_reads(),
            _ => client(Tags { lasting: all(&STEADY), expiring: all(wandering) }),
        }
    }

    fn begin_client(&self, number: usize) -> JoinHandle<()> {
        let is_drawn = self.harness.seed.of("readonly", number as u64).is_multiple_of(4);
        let readonly = number > 0 && (is_drawn || self.plan.has_fresh_replicas);
        let (client, is_over) = (self.client(number, readonly), Rc::clone(&self.is_over));
        tasks::spawn(client.work(move || !is_over.get()))
    }

    /// Waits until the operator has formed the cluster, in a run without faults.
    async fn form(&mut self) -> Result<(), String> {
        let start = Instant::now();
        while !self.operator.is_formed() {
            if start.elapsed() > FORMED_WITHIN {
                return Err(format!("not formed {} s after the start", FORMED_WITHIN.as_secs()));
            }
            time::sleep(CHECK_EVERY).await;
            self.check_invariants()?;
        }
        Ok(())
    }

    /// Waits until every shard has its three voters.
    async fn wait_until_stable(&self) -> Result<(), String> {
        self.wait_until_healthy(&(0..MEMBERS).collect::<Vec<_>>(), Converged::No).await
    }

    /// Lets the simulation run for `length`, and checks the invariants meanwhile.
    async fn run_for(&mut self, length: Duration) -> Result<(), String> {
        let end = Instant::now() + length;
        while Instant::now() < end {
            time::sleep(CHECK_EVERY).await;
            let probes = self.check_invariants()?;
            self.check_leaders(&probes)?;
        }
        Ok(())
    }

    fn check_invariants(&self) -> Result<Probes, String> {
        self.operator.check()?;
        self.harness.oracle.borrow().check()?;
        self.watch.borrow_mut().check_invariants(&mut self.harness.hosts.borrow_mut())
    }

    /// Checks, in a run without faults, that each shard keeps its first leader.
    fn check_leaders(&mut self, probes: &Probes) -> Result<(), String> {
        if !self.plan.is_calm() {
            return Ok(());
        }
        for replica in probes.iter().flatten().flat_map(|probe| &probe.replicas).filter(|replica| replica.accepts) {
            let (group, term) = (replica.group, replica.status.term);
            let first = *self.first_terms.entry(group).or_insert(term);
            if term != first {
                let leader = replica.status.leader.as_ref().map(|leader| &leader.client_address);
                return Err(format!(
                    "nothing went wrong, and yet {leader:?} leads {group} in term {term} after {first}"
                ));
            }
        }
        Ok(())
    }

    /// Injects the events of the plan.
    async fn follow_plan(&mut self) -> Result<(), String> {
        let start = Instant::now();
        let mut events = self.plan.events.clone().into_iter().peekable();
        let every = self.plan.member_change_outage_ms.map_or(CHECK_EVERY, |_| MEMBER_CHANGE_POLL_EVERY);
        while start.elapsed() < self.plan.length {
            time::sleep(every).await;
            let probes = self.check_invariants()?;
            self.undercut(&probes);
            while let Some((_, event)) = events.next_if(|(at, _)| *at <= start.elapsed()) {
                self.inject_event(event, &probes);
            }
        }
        Ok(())
    }

    fn inject_event(&self, event: Event, probes: &Probes) {
        match event {
            Event::Fault(fault) => self.inject(fault.aim(|whom| resolve_target(probes, whom))),
            Event::LoseMeta(ms) => {
                let Some(leader) = meta_leader(probes, 0) else { return };
                let voters = probes[leader].as_ref().map_or(0, |probe| probe.meta.voters.len());
                let is_voter = |host: &usize| {
                    let id = self.harness.hosts.borrow().all[*host].id();
                    let probe = probes[leader].as_ref();
                    probe.is_some_and(|probe| probe.meta.voters.values().any(|voter| voter.node == id))
                };
                let others = (0..HOSTS).filter(|&host| host != leader).filter(is_voter);
                let lost: Vec<usize> = std::iter::once(leader).chain(others).take(voters / 2 + 1).collect();
                lost.into_iter().for_each(|host| self.inject(HostFault::PowerCut(host, ms)));
            }
            Event::Mislead { tag, shard, ms } => self.mislead(probes, tag, shard, ms),
            Event::FailOver(whom) => self.operator.fail_over(resolve_target(probes, whom)),
            Event::Job(job) => self.operator.submit(job),
        }
    }

    /// If the plan says so, cuts the power of a leader in the middle of a change of members, once per change.
    fn undercut(&mut self, probes: &Probes) {
        let Some(ms) = self.plan.member_change_outage_ms else { return };
        for (host, probe) in invariants::known(probes) {
            let meta = std::iter::once((probe.cluster, &probe.meta));
            let groups = meta.chain(probe.replicas.iter().map(|replica| (replica.group, &replica.status)));
            let changing =
                groups.filter(|(_, status)| status.leads() && (status.is_joint() || !status.is_membership_committed));
            let news =
                changing.filter(|(group, status)| self.undercut.insert((*group, status.membership_index))).count();
            if news > 0 {
                self.inject(HostFault::PowerCut(host, ms));
            }
        }
    }

    fn mislead(&self, probes: &Probes, tag: usize, shard: usize, ms: u64) {
        let slot = Slot::of_key(MIGRATING[tag].as_bytes());
        self.operator.submit(Job::Move { tag, shard });
        let Some(leader) = leader_of(probes, slot) else { return };
        let (Some(host), Some(probe)) = (follower_of(probes, slot, leader), probes[leader].as_ref()) else { return };
        let (net, operator) = (self.harness.hosts.borrow().net.clone(), self.operator.clone());
        net.silence(probe.cluster, Some(host));
        drop(tasks::spawn(async move {
            time::sleep(Duration::from_millis(ms / 3)).await;
            operator.fail_over(host);
            time::sleep(Duration::from_millis(ms - ms / 3)).await;
            net.end_silence();
        }));
    }

    fn inject(&self, fault: HostFault<usize>) {
        self.injector.borrow_mut().inject(fault);
    }

    /// Runs the migrations of the plan, one after the other.
    async fn moves(&mut self) -> Result<(), String> {
        self.wait_until_stable().await?;
        for PlannedMove { tag, shard, method, fault } in self.plan.moves.clone() {
            let (slot, probes, start) =
                (Slot::of_key(MIGRATING[tag].as_bytes()), self.check_invariants()?, Instant::now());
            let source = leader_of(&probes, slot).unwrap_or(shard);
            let is_there = resolve_target(&probes, FaultTarget::Leader(shard)) == source;
            let shard = if is_there { (shard + 1) % SHARDS } else { shard };
            self.operator.submit(Job::Carry { slot, shard, method });
            if let Some((after_ms, fault)) = fault {
                time::sleep(Duration::from_millis(after_ms)).await;
                self.inject(fault.aim(|party| match party {
                    Party::Source => source,
                    Party::Target => resolve_target(&probes, FaultTarget::Leader(shard)),
                    Party::Meta => resolve_target(&probes, FaultTarget::MetaLeader),
                }));
            }
            while !self.operator.is_idle() {
                if start.elapsed() > LIVE_WITHIN {
                    return Err(format!("a slot migration does not finish: the operator {}", self.operator.activity()));
                }
                self.run_for(CHECK_EVERY).await?;
            }
        }
        Ok(())
    }

    /// Turns a host off for a long time, and checks that other hosts have replaced its voters by the end.
    async fn absence(&mut self, host: usize) -> Result<(), String> {
        self.wait_until_stable().await?;
        self.inject(HostFault::PowerCut(host, ABSENCE_MS));
        self.run_for(Duration::from_millis(ABSENCE_MS - 100)).await?;
        let probes = self.check_invariants()?;
        let others: Vec<usize> = (0..MEMBERS).filter(|&other| other != host).collect();
        is_healthy(&self.harness.hosts.borrow(), &probes, &others, Converged::No)
            .map_err(|why| format!("host {host} is away for {ABSENCE_MS} ms, and not replaced: {why}"))
    }

    /// Replaces a host's data directory by a copy that is some seconds old. All Raft groups, including the metadata
    /// group, have advanced since the copy was made.
    async fn restored(&mut self, host: usize) -> Result<(), String> {
        self.wait_until_stable().await?;
        self.harness.hosts.borrow_mut().all[host].copy();
        for shard in 0..SHARDS {
            let follower = resolve_target(&self.check_invariants()?, FaultTarget::Follower(shard));
            self.operator.fail_over(follower);
            self.run_for(RESTORED_AFTER / 3).await?;
        }
        self.injector.borrow_mut().restore(host, 300);
        self.run_for(self.plan.length).await
    }

    /// Restarts a node while it cannot reach one other node. Soon after the network is repaired, that other node must
    /// learn of the restart.
    async fn unheard_return(&mut self, host: usize) -> Result<(), String> {
        self.wait_until_stable().await?;
        self.inject(HostFault::Restart(host, 200));
        while self.harness.hosts.borrow().all[host].node().is_some() {
            self.run_for(CHECK_EVERY).await?;
        }
        // `Separate` cuts off host `pair` from host `pair + 1`. Clamp `pair`, so that both are members of the cluster.
        let pair = host.min(MEMBERS - 2);
        self.inject(HostFault::Separate(pair, u64::try_from(UNHEARD_FOR.as_millis()).expect("it is short")));
        self.run_for(UNHEARD_FOR + HEARD_WITHIN + Duration::from_secs(1)).await
    }

    /// Drops all messages of the metadata group, cuts the power of a shard's leader, and checks that every shard
    /// continues to serve its clients.
    async fn silence(&mut self, shard: usize) -> Result<(), String> {
        self.wait_until_stable().await?;
        let probes = self.check_invariants()?;
        let group = probes[0].as_ref().ok_or("the first host is off")?.cluster;
        self.harness.hosts.borrow().trace().record(Topic::Fault, 0, "silence", &[]);
        self.harness.hosts.borrow().net.silence(group, None);
        self.run_for(Duration::from_millis(500)).await?;
        let leader = resolve_target(&self.check_invariants()?, FaultTarget::Leader(shard));
        self.inject(HostFault::PowerCut(leader, SILENCE_MS));
        self.run_for(Duration::from_millis(SILENCE_MS - 500)).await?;
        for tag in STEADY {
            let slot = Slot::of_key(tag.as_bytes());
            let served = self.watch.borrow().served_at(slot);
            if served.is_none_or(|at| at.elapsed() > GAP_MAX) {
                return Err(format!("slot {slot} is not served while the metadata group is silent"));
            }
        }
        self.harness.hosts.borrow().net.end_silence();
        Ok(())
    }

    /// Runs transactions across shards during the events of the plan, and checks their results after the repair.
    async fn transactions(&mut self) -> Result<(), String> {
        self.wait_until_stable().await?;
        let normal_port = |number| self.router(number, false);
        let run = (self.harness.seed, &self.harness.hosts, &self.harness.oracle);
        let clients = TransactionClients::start(run, MEMBERS, &transactions::TAGS, normal_port).await?;
        self.follow_plan().await?;
        self.heal().await?;
        clients.stop();
        self.wait_until_finished(&clients).await?;
        self.live(Vec::new(), None).await?;
        // A delayed request may have locked keys since.
        self.wait_until_finished(&clients).await?;
        if self.plan.has_fresh_replicas {
            fresh_reads::read_during_transactions(&self.harness, self.router(fresh_reads::CLIENT, true)).await?;
        }
        time::timeout(LIVE_WITHIN, clients.audit()).await.map_err(|_| "the last reads get no replies")?
    }

    /// Waits until the clients have stopped, and no transaction across shards is unfinished.
    async fn wait_until_finished(&self, clients: &TransactionClients) -> Result<(), String> {
        let start = Instant::now();
        loop {
            let why = match transactions::all_finished(&self.check_invariants()?) {
                Ok(()) if clients.have_stopped() => return Ok(()),
                Ok(()) => "a client has no reply".to_owned(),
                Err(why) => why,
            };
            if start.elapsed() > FINISHED_WITHIN {
                return Err(format!("all was mended, and {} s later {why}", FINISHED_WITHIN.as_secs()));
            }
            time::sleep(CHECK_EVERY).await;
        }
    }

    /// Repairs the links and disks, and waits until every host is on.
    async fn heal(&self) -> Result<(), String> {
        self.injector.borrow().repair();
        let returning = self.injector.borrow_mut().returning();
        let mut all_on = pin!(returning.all_on());
        loop {
            match time::timeout(CHECK_EVERY, &mut all_on).await {
                Ok(started) => return started,
                Err(_) => drop(self.check_invariants()?),
            }
        }
    }

    /// Waits until the cluster is healthy and all jobs are done.
    async fn live(&self, clients: Vec<JoinHandle<()>>, proxied: Option<ProxyClients>) -> Result<(), String> {
        let operator = self.operator.clone();
        let done = async {
            while !operator.is_idle() {
                time::sleep(CHECK_EVERY).await;
                self.check_invariants()?;
            }
            for client in clients {
                client.await.map_err(|why| format!("a client: {why}"))?;
            }
            match proxied {
                Some(proxied) => proxied.finish().await?,
                None if self.plan.kind == RunKind::Transactions => (),
                None => self.client(self.plan.clients, false).read_everything().await,
            }
            let members = self.operator.members();
            loop {
                self.wait_until_healthy(&members, Converged::Yes).await?;
                match self.operator.agreement(&members).await {
                    Ok(()) => return Ok(()),
                    Err(why) => *self.disagreement.borrow_mut() = why,
                }
                time::sleep(HEALTH_CHECK_EVERY).await;
            }
        };
        let ended = time::timeout(LIVE_WITHIN, done).await;
        ended.map_err(|_| {
            let (seconds, activity, why) =
                (LIVE_WITHIN.as_secs(), self.operator.activity(), self.disagreement.borrow());
            format!("all was mended, and not all was well {seconds} s later: the operator {activity}; {why}")
        })?
    }

    /// Waits until the cluster of these hosts is healthy.
    async fn wait_until_healthy(&self, members: &[usize], converged: Converged) -> Result<(), String> {
        let start = Instant::now();
        loop {
            let probes = self.check_invariants()?;
            match is_healthy(&self.harness.hosts.borrow(), &probes, members, converged) {
                Ok(()) => return Ok(()),
                Err(why) if start.elapsed() > LIVE_WITHIN => return Err(format!("the cluster is not whole: {why}")),
                Err(why) => *self.disagreement.borrow_mut() = why,
            }
            time::sleep(CHECK_EVERY).await;
        }
    }
}

impl Scenario for Run {
    fn harness(&self) -> &Harness {
        &self.harness
    }

    async fn run_phases(&mut self) -> Result<(), String> {
        drop(tasks::spawn(self.operator.clone().work()));
        let clients: Vec<_> = (0..self.plan.clients).map(|number| self.begin_client(number)).collect();
        if self.plan.kind != RunKind::Early {
            self.form().await?;
        }
        let mut proxied = None;
        match self.plan.kind {
            RunKind::Calm => self.run_for(self.plan.length).await?,
            RunKind::Early | RunKind::Ordinary { stable: false } => self.follow_plan().await?,
            RunKind::Ordinary { stable: true } => {
                self.wait_until_stable().await?;
                self.follow_plan().await?;
            }
            RunKind::Proxied => {
                self.wait_until_stable().await?;
                proxied = Some(self.harness.start_proxy_clients(MEMBERS, &TAGS).await?);
                self.follow_plan().await?;
            }
            RunKind::Transactions => return self.transactions().await,
            RunKind::Moves => self.moves().await?,
            RunKind::Absence { host } => self.absence(host).await?,
            RunKind::Silence { shard } => self.silence(shard).await?,
            RunKind::Restored { host } => self.restored(host).await?,
            RunKind::Return { host } => self.unheard_return(host).await?,
        }
        self.heal().await?;
        self.is_over.set(true);
        self.live(clients, proxied).await
    }

    fn describe(&self) -> String {
        let probes = invariants::probes(&self.harness.hosts.borrow());
        let describe = |(host, probe): (usize, &Option<node::ClusterProbe>)| {
            let Some(probe) = probe else { return format!("host {host}: off") };
            let id = self.harness.hosts.borrow().all[host].id();
            let meta = (probe.meta.role, probe.meta.term, probe.meta.voters.len(), probe.meta.learners.len());
            let mut text = format!("host {host} {id}: cluster {}, meta {meta:?}", probe.cluster);
            if probe.is_joining {
                text.push_str(", joining");
            }
            for replica in &probe.replicas {
                let (group, status, data) = (replica.group, &replica.status, replica.data);
                let hosts = self.harness.hosts.borrow();
                let at = |member: &raft::Member| hosts.all.iter().position(|host| host.id() == member.node);
                let voters: Vec<_> = status.voters.values().map(at).collect();
                let learners: Vec<_> = status.learners.values().map(at).collect();
                let home = if probe.home == Some(group) { " home" } else { "" };
                text.push_str(&format!(
                    "\n  {group}{home} {:?} term {} voters {voters:?} learners {learners:?} joint {} applied {:?} \
                     {} slots, {data:?}",
                    status.role,
                    status.term,
                    status.is_joint(),
                    status.applied,
                    replica.slots.len()
                ));
            }
            text
        };
        probes.iter().enumerate().map(describe).collect::<Vec<_>>().join("\n")
    }
}

/// Builds the configuration of the node on a host.
pub(super) fn node_config(host: usize) -> NodeConfig {
    let replace_after_ms = VOTER_REPLACE_AFTER_MS.to_string();
    let pairs = [
        ("--port", CLIENT_PORT.to_string()),
        ("--bind", ip(host)),
        ("--cluster-enabled", "yes".to_owned()),
        // With full coverage required, a migrating slot would make all other slots unavailable.
        ("--cluster-require-full-coverage", "no".to_owned()),
        ("--cluster-node-timeout", "2000".to_owned()),
        ("--cluster-voter-replace-after-ms", replace_after_ms),
    ];
    NodeConfig {
        flags: pairs.into_iter().flat_map(|(name, value)| [name.to_owned(), value]).collect(),
        member_index: None,
    }
}

/// Resolves the target of a fault to a host number. Falls back to a fixed host if there is no leader.
fn resolve_target(probes: &Probes, whom: FaultTarget) -> usize {
    match whom {
        FaultTarget::Leader(shard) => leader_of(probes, steady_slot(shard)).unwrap_or(shard),
        FaultTarget::Follower(shard) => {
            let leader = leader_of(probes, steady_slot(shard)).unwrap_or(shard);
            follower_of(probes, steady_slot(shard), leader).unwrap_or(shard + SHARDS)
        }
        FaultTarget::MetaLeader => meta_leader(probes, 0).unwrap_or(0),
        FaultTarget::Host(host) => host,
    }
}

/// Finds the first host, other than `leader`, whose home shard owns the slot.
fn follower_of(probes: &Probes, slot: Slot, leader: usize) -> Option<usize> {
    let follows = |host: &usize| {
        probes[*host].as_ref().is_some_and(|probe| {
            let home = probe.replicas.iter().find(|replica| Some(replica.group) == probe.home);
            *host != leader && home.is_some_and(|replica| replica.slots.contains(slot))
        })
    };
    (0..HOSTS).find(follows)
}

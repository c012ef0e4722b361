//! Simulates an operator's mistake: two parts of a partitioned cluster are recovered, each on its own.
//!
//! 1. The network splits into two sides and single bystanders. Each side is recovered, and writes its own value.
//!    A bystander may meet the second side for a while, and that side may then be lost.
//! 2. The links return one by one, while a supervisor restarts the nodes that exit.
//! 3. If one side has kept the majority of the metadata group, and has recovered only shards, the other side wins, and
//!    all nodes must run. Otherwise either side wins, and the nodes of the other one must refuse to start.
//! 4. Every node that runs must be in touch with the metadata group, and lead its clients to the winner's values.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::{self, Instant};

use super::{KEYS, RECOVERED_TERM, Run, key, text_of};
use crate::client::command;
use crate::host::client_address;
use crate::run::CHECK_EVERY;
use crate::seed::Seed;

/// The value that each side writes.
const VALUES: [&str; 2] = ["left", "right"];
/// The pause before the supervisor restarts a node.
const RESTART_AFTER: Duration = Duration::from_secs(3);
/// How much later than the others some links return.
const LATE_BY_MS: u64 = 5000;
/// How long the two histories may take to settle after the last link has returned.
const SETTLED_WITHIN: Duration = Duration::from_secs(30);
/// What the error of a node says if the other history continues.
const GIVES_WAY: &str = "the cluster would have two masters";

/// The faults of a run with two recoveries.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Fork {
    /// How many hosts each side has.
    sizes: [usize; 2],
    /// The links return within this time.
    heals_within_ms: u64,
    /// The second side restarts while the others can hear it, so they learn of leaders with higher terms.
    announces: bool,
    visit: Option<Visit>,
    /// The second side is off for good when the links return.
    loses_second: bool,
}

/// How long a bystander is connected to the second side, before the other links return.
#[derive(Clone, Copy, Debug)]
enum Visit {
    /// Until it has heard the leader of the metadata group.
    Brief,
    /// As `Brief`. Then it restarts without `initial-members`, and has too little of the log to know any other node.
    Interrupted,
    /// Until it is a member like any other.
    Long,
}

impl Fork {
    pub(super) fn draw(seed: Seed, hosts: usize) -> Self {
        let size = |side| 1 + usize::from(hosts > 3 && seed.of("side size", side).is_multiple_of(2));
        let (sizes, is_large) = match seed.of("large side", 0) % 8 {
            0 if hosts > 3 => ([3, 3], true),
            1 if hosts > 3 => ([3, 2], true),
            2 if hosts > 3 => ([1, 4], true),
            _ => ([size(0), size(1)], false),
        };
        Self {
            sizes,
            heals_within_ms: 1 << (seed.of("healing", 0) % 12),
            announces: seed.of("announces", 0).is_multiple_of(2),
            visit: match seed.of("visit", 0) % 3 {
                _ if sizes[0] + sizes[1] == hosts => None,
                0 => None,
                1 if seed.of("interrupted", 0).is_multiple_of(2) => Some(Visit::Interrupted),
                1 => Some(Visit::Brief),
                _ => Some(Visit::Long),
            },
            loses_second: !is_large && seed.of("loses second", 0).is_multiple_of(4),
        }
    }
}

/// Restarts the nodes that exit, like systemd.
#[derive(Default)]
struct Supervisor {
    /// The hosts of both sides.
    recovered: BTreeSet<usize>,
    /// When each host that is off starts again.
    restarts: BTreeMap<usize, Instant>,
    /// The hosts that have given way to the other history, and have not served since.
    given_way: BTreeSet<usize>,
}

impl Supervisor {
    async fn watch(&mut self, run: &Run, length: Duration) -> Result<(), String> {
        let end = Instant::now() + length;
        while Instant::now() < end {
            (0..run.plan.hosts).try_for_each(|host| self.check(run, host))?;
            time::sleep_until(end.min(Instant::now() + CHECK_EVERY)).await;
        }
        Ok(())
    }

    fn check(&mut self, run: &Run, number: usize) -> Result<(), String> {
        if let Some(probe) = run.probe(number) {
            if probe.has_reinstated && self.recovered.contains(&number) {
                return Err(format!("host {number} has closed a replica for a recovery of the other side"));
            }
            self.given_way.remove(&number);
        }
        let host = &mut run.harness.hosts.borrow_mut().all[number];
        if let Some(why) = host.failure() {
            if !why.contains(GIVES_WAY) {
                return Err(format!("host {number} failed: {why}"));
            }
            self.given_way.insert(number);
            if self.recovered.is_subset(&self.given_way) {
                return Err("both sides have given way".to_owned());
            }
            host.cut_power();
            self.restarts.insert(number, Instant::now() + RESTART_AFTER);
        } else if self.restarts.get(&number).is_some_and(|at| *at <= Instant::now()) {
            self.restarts.remove(&number);
            host.start()?;
        }
        Ok(())
    }
}

impl Run {
    pub(super) async fn run_fork(&mut self, fork: Fork) -> Result<(), String> {
        let mut hosts: Vec<usize> = (0..self.plan.hosts).collect();
        hosts.sort_by_key(|host| self.harness.seed.of("side", *host as u64));
        let mut unassigned = hosts.into_iter();
        let sides: [BTreeSet<usize>; 2] = fork.sizes.map(|size| unassigned.by_ref().take(size).collect());
        sides.iter().for_each(|side| self.separate(side));
        let bystanders: Vec<usize> = unassigned.collect();
        bystanders.iter().for_each(|bystander| self.separate(&[*bystander].into()));
        for (side, value) in sides.iter().zip(VALUES) {
            self.avoided = (0..self.plan.hosts).filter(|host| !side.contains(host)).collect();
            self.recover().await?;
            self.write_all(value).await?;
        }
        let has_recovered = |host: &usize| self.probe(*host).is_some_and(|probe| probe.meta.term >= RECOVERED_TERM);
        let with_majority = sides.iter().position(|side| !side.iter().any(has_recovered));
        if fork.announces {
            self.announce_leaders(&sides[1]).await?;
        }
        if let Some(visit) = fork.visit {
            self.visit(bystanders[0], &sides[1], visit).await?;
        }
        let mut supervisor = Supervisor { recovered: &sides[0] | &sides[1], ..Supervisor::default() };
        if fork.loses_second {
            sides[1].iter().for_each(|host| self.harness.hosts.borrow_mut().all[*host].cut_power());
            supervisor.given_way.extend(&sides[1]);
        }
        // After a visit, all links of the bystanders return late, except those between the visitor and the first side.
        let is_late = |one, other| {
            fork.visit.is_some() && bystanders.contains(&one) && (one != bystanders[0] || !sides[0].contains(&other))
        };
        self.reunite(fork, is_late, &mut supervisor).await?;
        self.avoided = supervisor.given_way;
        self.avoided.iter().for_each(|host| self.harness.hosts.borrow_mut().all[*host].cut_power());
        let winner = match (with_majority, sides.each_ref().map(|side| side.is_disjoint(&self.avoided))) {
            (Some(loser), _) if self.avoided.is_empty() => 1 - loser,
            (None, [true, false]) if sides[1].is_subset(&self.avoided) => 0,
            (None, [false, true]) if sides[0].is_subset(&self.avoided) => 1,
            _ => return Err(format!("of the sides {sides:?}, the hosts {:?} have given way", self.avoided)),
        };
        for host in self.usable_hosts() {
            self.check_follows_winner(host, VALUES[winner]).await?;
        }
        if self.avoided.is_empty() {
            self.write_all("new").await?;
            self.check_end().await?;
        }
        Ok(())
    }

    /// Lets the other hosts hear this side, and restarts it. Its leaders then announce new terms.
    async fn announce_leaders(&self, side: &BTreeSet<usize>) -> Result<(), String> {
        let net = self.harness.hosts.borrow().net.clone();
        for host in side {
            (0..self.plan.hosts).for_each(|other| net.repair(*host, other));
            self.restart(*host)?;
        }
        time::sleep(Duration::from_secs(15)).await;
        Ok(())
    }

    async fn visit(&self, bystander: usize, side: &BTreeSet<usize>, visit: Visit) -> Result<(), String> {
        let net = self.harness.hosts.borrow().net.clone();
        for host in side {
            net.repair(bystander, *host);
            net.repair(*host, bystander);
        }
        let has_heard = || self.probe(bystander).is_some_and(|probe| probe.meta.term >= RECOVERED_TERM);
        let end = Instant::now() + Duration::from_secs(10);
        while Instant::now() < end && (matches!(visit, Visit::Long) || !has_heard()) {
            time::sleep(Duration::from_millis(1)).await;
        }
        self.separate(&[bystander].into());
        if matches!(visit, Visit::Interrupted) {
            self.harness.hosts.borrow_mut().all[bystander].drop_initial_members();
            self.restart(bystander)?;
        }
        Ok(())
    }

    /// Repairs the links one by one, and waits until the histories have settled. While a link is late, the sides
    /// count different numbers of nodes.
    async fn reunite(
        &self,
        fork: Fork,
        is_late: impl Fn(usize, usize) -> bool,
        supervisor: &mut Supervisor,
    ) -> Result<(), String> {
        let (count, seed) = (self.plan.hosts, self.harness.seed);
        let at_ms = |(one, other): (usize, usize)| {
            let delay_ms = if is_late(one, other) || is_late(other, one) { LATE_BY_MS } else { 0 };
            delay_ms + seed.of("link", (one * count + other) as u64) % fork.heals_within_ms
        };
        let mut links: Vec<_> = (0..count).flat_map(|one| (0..one).map(move |other| (one, other))).collect();
        links.sort_by_key(|link| at_ms(*link));
        let net = self.harness.hosts.borrow().net.clone();
        supervisor.watch(self, Duration::from_millis(seed.of("pause", 0) % 1000)).await?;
        let start = Instant::now();
        for (one, other) in links {
            let pause = Duration::from_millis(at_ms((one, other))).saturating_sub(start.elapsed());
            supervisor.watch(self, pause).await?;
            net.repair(one, other);
            net.repair(other, one);
        }
        supervisor.watch(self, SETTLED_WITHIN).await
    }

    /// Checks that a host follows the recovered metadata group, and has opened its voters. It must also have each key,
    /// or name a master that has it.
    async fn check_follows_winner(&self, host: usize, value: &str) -> Result<(), String> {
        let probe = self.probe(host).ok_or_else(|| format!("host {host} has no topology"))?;
        if probe.meta.leader.is_none() || probe.meta.term < RECOVERED_TERM {
            return Err(format!("host {host} does not follow the recovered metadata group"));
        }
        let leaders = self.usable_hosts().into_iter().flat_map(|other| self.replicas(other));
        let id = self.harness.hosts.borrow().all[host].id();
        for led in leaders.filter(|replica| replica.status.leads()) {
            let is_voter = led.status.voters.values().any(|voter| voter.node == id);
            if is_voter && !probe.replicas.iter().any(|replica| replica.group == led.group) {
                return Err(format!("host {host} votes in {}, but has closed its replica", led.group));
            }
        }
        for number in 0..KEYS {
            let mut found = self.get(host, number).await;
            let is_named = |master: &usize| found.ends_with(&format!(" {}", client_address(*master)));
            if let Some(master) = self.usable_hosts().into_iter().find(is_named) {
                found = self.get(master, number).await;
            }
            if found != value {
                return Err(format!("through host {host}, {} is {found:?} instead of {value:?}", key(number)));
            }
        }
        Ok(())
    }

    /// The value of a key on a host, or the error.
    async fn get(&self, host: usize, number: usize) -> String {
        let reply = self.ask(host, &command(["GET", &key(number)]), SETTLED_WITHIN).await;
        reply.as_ref().map(text_of).unwrap_or_default()
    }
}

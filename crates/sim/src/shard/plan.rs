//! The faults of a run and their times, drawn from the seed before the run begins, so that they can be printed.

use std::fmt;
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::disk::Pace;
use crate::host_fault::HostFault;
use crate::net::Links;
use crate::seed::Seed;

/// The time by which, without faults, the shard has formed and every node knows the leader.
pub(super) const STABLE_AFTER: Duration = Duration::from_secs(2);

/// One fault. All times are in ms.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// A fault of hosts, disks, clocks or the network.
    Host(HostFault<FaultTarget>),
    /// A host loses its power and its disk, and starts with an empty disk after this time. The fault waits until every
    /// node is a voter, because a Raft group survives the loss of one disk but not of two.
    Wipe(FaultTarget, u64),
    /// A host loses its power, and with it everything that it acknowledged but did not sync. It starts again after this
    /// time. The fault waits until every node is a voter, because a Raft group that acknowledges before it syncs
    /// survives this for only one host at a time.
    Forget(FaultTarget, u64),
    /// Like `Forget`, for all hosts except the leader, which has everything that was acknowledged. The fault waits
    /// until every node is a voter and none knows of a later term.
    ForgetOthers(u64),
    /// A host loses its power, and starts after this time with a copy of its data directory that is some seconds old.
    /// The copy is made as soon as every node is a voter. It is restored once all other nodes have durably recorded
    /// that this node acknowledged entries beyond the copy.
    Restore(FaultTarget, u64),
    /// A node transfers its leadership and continues to run.
    TransferLeader(FaultTarget),
    /// A leader transfer during which the old leader receives nothing for this time, starting when another node stands
    /// for election. So the old leader does not learn that the other node leads.
    DeafTransfer(FaultTarget, u64),
    /// The leader and one follower reach only each other for this time.
    SplitOffLeader(u64),
}

/// Which host a fault hits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FaultTarget {
    /// The current leader; host 0 if there is none.
    Leader,
    /// The host whose number follows the leader's.
    Follower,
    /// This host.
    Host(usize),
}

/// The parameters and faults of one single-shard simulation, drawn from its seed.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub(crate) voters: usize,
    /// The voters acknowledge writes before they sync them: `appendfsync everysec`.
    pub(crate) relaxed: bool,
    /// The clients spend half of their time in blocking list pops.
    pub(crate) waiting: bool,
    /// The clients send most of their commands through scripts.
    pub(crate) scripts: bool,
    /// The nodes hold the formats of 0.3.0, so the log gets the scripts themselves.
    pub(crate) logs_scripts: bool,
    /// The clients write more keys with a TTL than fit into the shard, so such keys are evicted.
    pub(crate) fills: bool,
    /// The leader compares the replicas every second.
    pub(crate) compares: bool,
    /// The nodes have `replica-reads linearizable`.
    pub(crate) has_fresh_replicas: bool,
    /// The clients use the proxy port (`proxy.rs`).
    pub(crate) proxied: bool,
    /// How many clients use the normal port.
    pub(crate) clients: usize,
    /// How long clients work and faults are injected.
    pub(crate) length: Duration,
    pub(crate) links: Links,
    /// The speed of the disks without faults.
    pub(crate) pace: Pace,
    /// For each host: how much faster its clocks run, in parts per million, and the error of its wall clock, in ms.
    pub(crate) clocks: Vec<(i32, i64)>,
    /// The faults with their start times, ordered by time.
    pub(crate) faults: Vec<(Duration, Fault)>,
}

impl Plan {
    /// Draws the plan of a run.
    pub(crate) fn draw(seed: Seed) -> Self {
        let mut random = SmallRng::seed_from_u64(seed.of("plan", 0));
        let voters = if random.random_range(0..4) == 0 { 1 } else { 3 };
        let mut plan = Self::draw_for(voters, random);
        if voters > 1 && !plan.is_calm() {
            plan.draw_restored(&mut SmallRng::seed_from_u64(seed.of("older copies", 0)));
            plan.draw_deaf_transfers(&mut SmallRng::seed_from_u64(seed.of("deaf transfers", 0)));
        }
        plan
    }

    /// In one run out of four, adds leader transfers in which the old leader does not learn that the other node was
    /// elected.
    fn draw_deaf_transfers(&mut self, random: &mut SmallRng) {
        if random.random_range(0..4) == 0 {
            for _ in 0..random.random_range(1..=4) {
                let at = Duration::from_millis(random.random_range(2000..self.length_ms()));
                let deaf = Fault::DeafTransfer(FaultTarget::Leader, random.random_range(100..800));
                self.faults.push((at, deaf));
            }
            self.faults.sort_by_key(|(at, _)| *at);
        }
    }

    /// In one run out of three, adds a fault that replaces a data directory by an older copy. The fault begins early,
    /// because it takes some seconds.
    fn draw_restored(&mut self, random: &mut SmallRng) {
        if random.random_range(0..3) == 0 {
            let at = Duration::from_millis(random.random_range(0..3000));
            let restore = Fault::Restore(self.draw_whom(random), random.random_range(1..1000));
            self.faults.insert(self.faults.partition_point(|(known, _)| *known <= at), (at, restore));
        }
    }

    /// Draws the plan of a run with three voters that acknowledge before they sync. While the history is checked, at
    /// least one voter that has all acknowledged writes keeps its power.
    pub(crate) fn draw_relaxed(seed: Seed) -> Self {
        let mut plan = Self::draw_for(3, SmallRng::seed_from_u64(seed.of("plan of a relaxed shard", 0)));
        for (_, fault) in &mut plan.faults {
            *fault = match *fault {
                Fault::Host(HostFault::PowerCut(whom, ms)) => Fault::Forget(whom, ms),
                Fault::Host(HostFault::Blackout(ms)) => Fault::ForgetOthers(ms),
                other => other,
            };
        }
        Self { relaxed: true, ..plan }
    }

    /// Draws the plan of a run with three voters whose clients use blocking pops.
    pub(crate) fn draw_waiting(seed: Seed) -> Self {
        let mut plan = Self::draw_for(3, SmallRng::seed_from_u64(seed.of("plan of a shard that is waited on", 0)));
        if !plan.is_calm() {
            plan.draw_lost_leaders(&mut SmallRng::seed_from_u64(seed.of("leaders that are lost", 0)));
        }
        Self { waiting: true, ..plan }
    }

    /// Draws the plan of a run with three voters whose clients use scripts.
    pub(crate) fn draw_scripts(seed: Seed, logs_scripts: bool) -> Self {
        let plan = Self::draw_for(3, SmallRng::seed_from_u64(seed.of("plan of a shard with scripts", 0)));
        Self { scripts: true, logs_scripts, ..plan }
    }

    /// Draws the plan of a run with three voters that are at their memory limit.
    pub(crate) fn draw_memory(seed: Seed) -> Self {
        let plan = Self::draw_for(3, SmallRng::seed_from_u64(seed.of("plan of a shard at its memory limit", 0)));
        Self { fills: true, ..plan }
    }

    /// Draws the plan of a run with three voters that are compared all the time.
    pub(crate) fn draw_checks(seed: Seed) -> Self {
        let plan = Self::draw_for(3, SmallRng::seed_from_u64(seed.of("plan of a shard with checks", 0)));
        Self { compares: true, ..plan }
    }

    /// Draws the plan of a run whose followers must never answer with stale data. Only with five voters can a deposed
    /// leader keep a follower, because with three that follower has elected the next leader.
    pub(crate) fn draw_replica_reads(seed: Seed, voters: usize) -> Self {
        let random = SmallRng::seed_from_u64(seed.of("plan of a shard with fresh replicas", 0));
        let mut plan = Self::draw_for(voters, random);
        if !plan.is_calm() {
            plan.draw_deaf_transfers(&mut SmallRng::seed_from_u64(seed.of("deaf transfers", 0)));
            plan.draw_split_off_leaders(&mut SmallRng::seed_from_u64(seed.of("leaders that are split off", 0)));
        }
        plan.with_fresh_replicas()
    }

    fn draw_split_off_leaders(&mut self, random: &mut SmallRng) {
        for _ in 0..random.random_range(1..=3) {
            let at = Duration::from_millis(random.random_range(2000..self.length_ms()));
            self.faults.push((at, Fault::SplitOffLeader(random.random_range(1000..2500))));
        }
        self.faults.sort_by_key(|(at, _)| *at);
    }

    pub(crate) fn with_fresh_replicas(self) -> Self {
        Self { has_fresh_replicas: true, ..self }
    }

    /// Adds faults in which the leader first stops receiving and later stops sending too. Its last entries are
    /// replicated, but it does not learn that. So it cannot know the outcome of those commands when another leader is
    /// elected.
    pub(super) fn draw_lost_leaders(&mut self, random: &mut SmallRng) {
        for _ in 0..random.random_range(1..=3) {
            let (at_ms, ms) = (random.random_range(0..self.length_ms()), random.random_range(1000..2500));
            let faults = [
                (0, HostFault::Deafen(FaultTarget::Leader, ms)),
                (random.random_range(20..400), HostFault::Mute(FaultTarget::Leader, ms)),
            ];
            let faults = faults.map(|(later_ms, fault)| (Duration::from_millis(at_ms + later_ms), Fault::Host(fault)));
            self.faults.extend(faults);
        }
        self.faults.sort_by_key(|(at, _)| *at);
    }

    pub(super) fn draw_for(voters: usize, mut random: SmallRng) -> Self {
        let length_ms: u64 = random.random_range(6000..12_000);
        let links = Links {
            latency_ms_max: [1, 2, 5, 15][random.random_range(0..4)],
            lost_ppm: [0, 0, 1000, 20_000][random.random_range(0..4)],
        };
        let clocks = (0..voters).map(|_| (random.random_range(-500..=500), random.random_range(-200..=200))).collect();
        let mut plan = Self {
            voters,
            relaxed: false,
            waiting: false,
            scripts: false,
            logs_scripts: false,
            fills: false,
            compares: false,
            has_fresh_replicas: false,
            proxied: false,
            clients: random.random_range(3..=6),
            length: Duration::from_millis(length_ms),
            links,
            pace: Pace {
                sync_ms_max: [1, 3, 10, 30][random.random_range(0..4)],
                snapshot_ms_max: [0, 5, 50, 1000][random.random_range(0..4)],
            },
            clocks,
            faults: Vec::new(),
        };
        // Some runs have no faults other than slow disks. In them, a snapshot must cause no client error, however slow
        // it is, and a slow disk may only make writes slow.
        if random.random_range(0..10) == 0 {
            plan.links.lost_ppm = 0;
            if random.random_range(0..2) == 0 {
                let sync_ms_max = [300, 1500, 4000][random.random_range(0..3)];
                let slow = |host| Fault::Host(HostFault::SlowDisk(FaultTarget::Host(host), sync_ms_max, length_ms));
                plan.faults.extend((0..voters).map(|host| (STABLE_AFTER, slow(host))));
            }
            return plan;
        }
        // Vary the pause between faults: in some runs faults are rare, in others one is always active.
        let pause_ms = [150, 400, 1000, 2500][random.random_range(0..4)];
        let mut at_ms: u64 = random.random_range(0..2 * pause_ms);
        while at_ms < length_ms {
            let fault = plan.draw_fault(&mut random);
            plan.faults.push((Duration::from_millis(at_ms), fault));
            // Sometimes inject faults in quick succession, because untested combinations of faults find the most bugs.
            let pause_ms = if random.random_range(0..3) == 0 { 30 } else { pause_ms };
            at_ms += random.random_range(1..2 * pause_ms);
        }
        if voters > 1 && random.random_range(0..3) == 0 {
            let (at_ms, whom) = (random.random_range(0..length_ms), plan.draw_whom(&mut random));
            let wipe = (Duration::from_millis(at_ms), Fault::Wipe(whom, random.random_range(1..1000)));
            let position = plan.faults.partition_point(|(at, _)| *at <= wipe.0);
            plan.faults.insert(position, wipe);
        }
        plan
    }

    pub(super) fn length_ms(&self) -> u64 {
        u64::try_from(self.length.as_millis()).expect("a run is short")
    }

    /// Whether the run loses no messages, and its only faults are slow disks that begin after the first election.
    pub(crate) fn is_calm(&self) -> bool {
        let is_slow_disk = |(at, fault): &(Duration, Fault)| {
            *at >= STABLE_AFTER && matches!(fault, Fault::Host(HostFault::SlowDisk(..)))
        };
        self.faults.iter().all(is_slow_disk) && self.links.lost_ppm == 0
    }

    /// Whether wall clocks jump in this run.
    pub(crate) fn jumps_clocks(&self) -> bool {
        self.faults.iter().any(|(_, fault)| matches!(fault, Fault::Host(HostFault::ClockJump(..))))
    }

    pub(super) fn draw_whom(&self, random: &mut SmallRng) -> FaultTarget {
        match random.random_range(0..4) {
            0 | 1 => FaultTarget::Leader,
            2 => FaultTarget::Follower,
            _ => FaultTarget::Host(random.random_range(0..self.voters)),
        }
    }

    fn draw_fault(&self, random: &mut SmallRng) -> Fault {
        let whom = self.draw_whom(random);
        let ms =
            if random.random_range(0..4) == 0 { random.random_range(1..3000) } else { random.random_range(1..600) };
        let kinds = if self.voters == 1 { 10 } else { 23 };
        Fault::Host(match random.random_range(0..kinds) {
            0..3 => HostFault::PowerCut(whom, ms),
            3 => HostFault::Blackout(ms),
            4 | 5 => HostFault::Restart(whom, random.random_range(1..500)),
            6 | 7 => HostFault::SlowDisk(whom, [40, 100, 300][random.random_range(0..3)], 2 * ms),
            8 => HostFault::ClockJump(whom, random.random_range(-3000..3000)),
            9 => HostFault::Suspend(whom, ms),
            10 | 11 => HostFault::Isolate(whom, ms),
            12 | 13 => HostFault::Mute(whom, ms),
            14 | 15 => HostFault::Deafen(whom, ms),
            16 | 17 => HostFault::Separate(whom, ms),
            18 => return Fault::TransferLeader(FaultTarget::Leader),
            // Isolate the leader long enough that it loses its lease, but often too briefly for an election.
            19 | 20 => HostFault::Isolate(FaultTarget::Leader, random.random_range(450..900)),
            _ => HostFault::DeafRestart(FaultTarget::Leader, random.random_range(1..40), ms),
        })
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "{} voters{}, {} clients{}, {} ms; {:?}; {:?}; clocks {:?}",
            self.voters,
            if self.relaxed { " that acknowledge before they sync" } else { "" },
            self.clients,
            match (self.waiting, self.scripts, self.fills) {
                (true, ..) => " that wait",
                (_, true, _) if self.logs_scripts => " whose scripts go into the log",
                (_, true, _) => " that use scripts",
                (.., true) => " that fill the memory",
                _ if self.proxied => " besides those of the proxy port",
                _ => "",
            },
            self.length.as_millis(),
            self.links,
            self.pace,
            self.clocks
        )?;
        self.faults.iter().try_for_each(|(at, fault)| writeln!(f, "{:>7} ms {fault:?}", at.as_millis()))
    }
}

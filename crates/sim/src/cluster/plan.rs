//! The plan of a cluster simulation: its faults and the operator's jobs, drawn from the seed before the run begins.

use std::fmt;
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use slot::Slot;

use super::migrations::{Method, PlannedMove};
use super::{HOSTS, MEMBERS, MIGRATING, SHARDS, SPARE};
use crate::disk::Pace;
use crate::host_fault::HostFault;
use crate::net::Links;
use crate::seed::Seed;

/// One event of a run. All times are in ms.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Event {
    /// A fault of hosts, disks, clocks or the network.
    Fault(HostFault<FaultTarget>),
    /// A majority of the metadata group's voters, including its leader, loses power at once for this time, in ms.
    LoseMeta(u64),
    /// Reassigns the slot of hash tag `tag` to `shard`. One replica of the old shard is kept from learning this for
    /// `ms`, and is asked to lead.
    Mislead { tag: usize, shard: usize, ms: u64 },
    /// A client sends CLUSTER FAILOVER to a node.
    FailOver(FaultTarget),
    /// Submits a job to the operator.
    Job(Job),
}

/// A job of the operator. Jobs are done one after the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Job {
    /// Adds the spare host: host `via` sends it CLUSTER MEET. If `shard` is set, the spare becomes a replica of that
    /// shard.
    Add { via: usize, shard: Option<usize> },
    /// Removes the spare host.
    Remove,
    /// Moves the slot of hash tag `tag` (an index into `MIGRATING`) to `shard`.
    Move { tag: usize, shard: usize },
    /// Migrates a slot with its keys.
    Carry { slot: Slot, shard: usize, method: Method },
}

/// Which host a fault hits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FaultTarget {
    /// The current leader of this shard.
    Leader(usize),
    /// Another host with a replica of this shard.
    Follower(usize),
    /// The leader of the metadata group.
    MetaLeader,
    /// This host.
    Host(usize),
}

/// The scenarios of a cluster simulation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RunKind {
    /// No faults: the operator sends each command once, and no shard may change its leader.
    Calm,
    /// Faults begin once the cluster is formed. If `stable` is set, they begin only when every shard has its three
    /// voters.
    Ordinary { stable: bool },
    /// Faults begin at once, and joining nodes lose power while they join.
    Early,
    /// A host is away for so long that its voters are replaced on other hosts.
    Absence { host: usize },
    /// A host's data directory is replaced by an older copy.
    Restored { host: usize },
    /// A node stops cleanly and restarts. One other node at first misses the announcement that it is running again.
    Return { host: usize },
    /// No messages of the metadata group arrive. The shards must keep serving, although `shard` loses its leader
    /// meanwhile.
    Silence { shard: usize },
    /// The slots that clients use migrate all the time, and faults hit the participating leaders.
    Moves,
    /// The clients use the proxy port. Slots migrate all the time, during all kinds of faults.
    Proxied,
    /// As [`Self::Proxied`], but the clients run transactions across shards, and some use the normal port.
    Transactions,
}

/// How long the host is away in [`RunKind::Absence`].
pub(crate) const ABSENCE_MS: u64 = 16_000;
/// How long the metadata group receives nothing in [`RunKind::Silence`].
pub(crate) const SILENCE_MS: u64 = 6000;

/// How many migrations a run of [`RunKind::Moves`] has.
const MIGRATION_COUNT: usize = 6;

/// The parameters, faults and operator jobs of one cluster simulation, drawn from its seed.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub(crate) kind: RunKind,
    pub(crate) clients: usize,
    /// How long faults are injected.
    pub(crate) length: Duration,
    pub(crate) links: Links,
    /// The speed of the disks without faults.
    pub(crate) pace: Pace,
    /// For each host: how much faster its clocks run, in parts per million, and the error of its wall clock, in ms.
    pub(crate) clocks: Vec<(i32, i64)>,
    /// The hosts that both send and receive a CLUSTER MEET while the cluster is being formed.
    pub(crate) crossing: Vec<usize>,
    /// Hosts that lose power while they join: the host, the delay after its MEET, and how long it is off, in ms.
    pub(crate) cut_joiners: Vec<(usize, u64, u64)>,
    /// If set, the leader loses power for this many ms during every change of members.
    pub(crate) member_change_outage_ms: Option<u64>,
    /// If set, the spare host is asked to lead its shard this many ms after the operator has begun to remove it.
    pub(crate) last_failover_ms: Option<u64>,
    /// The spare host is forgotten just as it stands for election in its shard.
    pub(crate) forgets_candidate: bool,
    /// Whether slots migrate with their keys. Otherwise the operator reassigns a slot only once it has no keys.
    pub(crate) migrates_keys: bool,
    /// The nodes have `replica-reads linearizable`, and most clients read from replicas.
    pub(crate) has_fresh_replicas: bool,
    /// The events with their start times, ordered by time.
    pub(crate) events: Vec<(Duration, Event)>,
    /// The slot migrations of a [`RunKind::Moves`] run, in order.
    pub(crate) moves: Vec<PlannedMove>,
}

impl Plan {
    /// Draws the plan of a run.
    pub(crate) fn draw(seed: Seed) -> Self {
        let mut random = SmallRng::seed_from_u64(seed.of("plan", 0));
        let kind = match random.random_range(0..16) {
            0 => RunKind::Calm,
            1 | 2 => RunKind::Absence { host: random.random_range(0..MEMBERS) },
            3 => RunKind::Silence { shard: random.random_range(0..SHARDS) },
            4..9 => RunKind::Early,
            _ => RunKind::Ordinary { stable: random.random_range(0..4) > 0 },
        };
        let kind = match kind {
            RunKind::Ordinary { stable: true } if seed.of("older copy", 0).is_multiple_of(4) => {
                RunKind::Restored { host: random.random_range(0..MEMBERS) }
            }
            RunKind::Absence { host } if seed.of("return", 0).is_multiple_of(4) => RunKind::Return { host },
            other => other,
        };
        let is_rough = matches!(kind, RunKind::Early | RunKind::Ordinary { .. });
        let lost_ppm = [0, 0, 1000, 10_000][random.random_range(0..4)];
        let clocks = (0..HOSTS).map(|_| (random.random_range(-500..=500), random.random_range(-200..=200))).collect();
        let mut plan = Self {
            kind,
            clients: random.random_range(2..=4),
            length: Duration::from_millis(random.random_range(4000..9000)),
            links: Links {
                latency_ms_max: [1, 2, 5, 15][random.random_range(0..4)],
                lost_ppm: if is_rough { lost_ppm } else { 0 },
            },
            pace: Pace {
                sync_ms_max: [1, 3, 10, 30][random.random_range(0..4)],
                snapshot_ms_max: [0, 5, 50, 300][random.random_range(0..if is_rough { 4 } else { 3 })],
            },
            clocks,
            crossing: (1..MEMBERS).filter(|_| random.random_range(0..3) == 0).collect(),
            cut_joiners: Vec::new(),
            member_change_outage_ms: Some(seed.of("undercut", 0))
                .filter(|&drawn| is_rough && drawn.is_multiple_of(4))
                .map(|drawn| 1 + drawn / 4 % 2000),
            last_failover_ms: Some(seed.of("last failover", 0))
                .filter(|&drawn| is_rough && drawn.is_multiple_of(2))
                .map(|drawn| drawn / 2 % 100),
            forgets_candidate: is_rough && seed.of("last failover", 0) % 4 == 1,
            has_fresh_replicas: false,
            migrates_keys: !seed.of("carried slots", 0).is_multiple_of(3),
            events: Vec::new(),
            moves: Vec::new(),
        };
        if is_rough {
            plan.draw_events(&mut random);
            plan.draw_jobs(&mut random);
            plan.events.sort_by_key(|(at, _)| *at);
        }
        if kind == RunKind::Early {
            let is_cut = |_: &usize| random.random_range(0..2) == 0;
            let hosts: Vec<usize> = (0..MEMBERS).filter(is_cut).collect();
            let times = hosts.into_iter().map(|host| (host, random.random_range(0..250), random.random_range(1..2000)));
            plan.cut_joiners = times.collect();
        }
        plan
    }

    /// Draws the plan of a run in which slots migrate all the time.
    pub(crate) fn draw_migrations(seed: Seed) -> Self {
        let mut random = SmallRng::seed_from_u64(seed.of("moves", 0));
        Self {
            kind: RunKind::Moves,
            cut_joiners: Vec::new(),
            member_change_outage_ms: None,
            last_failover_ms: None,
            forgets_candidate: false,
            events: Vec::new(),
            moves: (0..MIGRATION_COUNT).map(|_| PlannedMove::draw(&mut random)).collect(),
            ..Self::draw(seed)
        }
    }

    pub(crate) fn with_fresh_replicas(self) -> Self {
        Self { has_fresh_replicas: true, ..self }
    }

    /// Whether the run has no faults.
    pub(crate) fn is_calm(&self) -> bool {
        self.kind == RunKind::Calm
    }

    /// Whether wall clocks jump in this run.
    pub(crate) fn jumps_clocks(&self) -> bool {
        self.events.iter().any(|(_, event)| matches!(event, Event::Fault(HostFault::ClockJump(..))))
    }

    /// Whether monotonic clocks jump in this run.
    pub(crate) fn suspends(&self) -> bool {
        self.events.iter().any(|(_, event)| matches!(event, Event::Fault(HostFault::Suspend(..))))
    }

    /// Whether slots migrate in this run.
    pub(crate) fn migrates_slots(&self) -> bool {
        self.events.iter().any(|(_, event)| matches!(event, Event::Job(Job::Move { .. }) | Event::Mislead { .. }))
    }

    pub(super) fn length_ms(&self) -> u64 {
        u64::try_from(self.length.as_millis()).expect("a run is short")
    }

    pub(super) fn draw_events(&mut self, random: &mut SmallRng) {
        let pause_ms = [300, 600, 1500, 3000][random.random_range(0..4)];
        let mut at_ms: u64 = random.random_range(0..2 * pause_ms);
        while at_ms < self.length_ms() {
            self.events.push((Duration::from_millis(at_ms), draw_event(random)));
            // Sometimes inject faults in quick succession, because untested combinations of faults find the most bugs.
            let pause_ms = if random.random_range(0..3) == 0 { 30 } else { pause_ms };
            at_ms += random.random_range(1..2 * pause_ms);
        }
    }

    fn draw_jobs(&mut self, random: &mut SmallRng) {
        let mut at = |upto: u64| Duration::from_millis(random.random_range(0..upto));
        let (length_ms, moves_at) = (self.length_ms(), at(3000));
        let moments = [at(length_ms), at(length_ms), at(length_ms)];
        let mut push = |at, job| self.events.push((at, Event::Job(job)));
        if random.random_range(0..2) == 0 {
            for (round, moment) in moments.into_iter().enumerate() {
                let shard = random.random_range(0..SHARDS + 1);
                let add = Job::Add { via: random.random_range(0..MEMBERS), shard: (shard < SHARDS).then_some(shard) };
                push(moment, if round % 2 == 0 { add } else { Job::Remove });
                if random.random_range(0..3) == 0 {
                    break;
                }
            }
        }
        if random.random_range(0..3) == 0 {
            for round in 0..random.random_range(1..4) {
                let (tag, shard) = (random.random_range(0..MIGRATING.len()), random.random_range(0..SHARDS));
                let event = match random.random_range(0..2) {
                    0 => Event::Job(Job::Move { tag, shard }),
                    _ => Event::Mislead { tag, shard, ms: random.random_range(1000..4000) },
                };
                self.events.push((moves_at + Duration::from_millis(1500) * round, event));
            }
        }
    }
}

fn draw_whom(random: &mut SmallRng) -> FaultTarget {
    match random.random_range(0..9) {
        0..3 => FaultTarget::Leader(random.random_range(0..SHARDS)),
        3 | 4 => FaultTarget::Follower(random.random_range(0..SHARDS)),
        5 => FaultTarget::MetaLeader,
        6 => FaultTarget::Host(SPARE),
        _ => FaultTarget::Host(random.random_range(0..MEMBERS)),
    }
}

fn draw_event(random: &mut SmallRng) -> Event {
    let whom = draw_whom(random);
    let ms = if random.random_range(0..4) == 0 { random.random_range(1..4000) } else { random.random_range(1..800) };
    let leader = FaultTarget::Leader(random.random_range(0..SHARDS));
    Event::Fault(match random.random_range(0..30) {
        0..5 => HostFault::PowerCut(whom, ms),
        5 => HostFault::Blackout(ms),
        6 | 7 => HostFault::Restart(whom, random.random_range(1..500)),
        8 | 9 => HostFault::SlowDisk(whom, [40, 100, 300][random.random_range(0..3)], 2 * ms),
        10 => HostFault::ClockJump(whom, random.random_range(-3000..3000)),
        11 => HostFault::Suspend(whom, ms),
        12 | 13 => HostFault::Isolate(whom, ms),
        14 | 15 => HostFault::Mute(whom, ms),
        16 | 17 => HostFault::Deafen(whom, ms),
        18 | 19 => HostFault::Separate(whom, ms),
        20..23 => {
            let one = random.random_range(1..(1 << HOSTS) - 1);
            HostFault::Split(one, ((1 << HOSTS) - 1) & !one, ms)
        }
        23 => HostFault::DeafRestart(leader, random.random_range(1..40), ms),
        // Isolate the leader long enough that it loses its lease, but often too briefly for an election.
        24 => HostFault::Isolate(leader, random.random_range(450..900)),
        25 | 26 => return Event::LoseMeta(ms),
        _ => return Event::FailOver(FaultTarget::Host(random.random_range(0..HOSTS))),
    })
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (length_ms, clients) = (self.length.as_millis(), self.clients);
        writeln!(f, "{:?}, {clients} clients, {length_ms} ms; {:?}; {:?}", self.kind, self.links, self.pace)?;
        writeln!(f, "clocks {:?}; met from both sides: {:?}", self.clocks, self.crossing)?;
        if !self.cut_joiners.is_empty() {
            writeln!(f, "joiners that lose power (after, for): {:?}", self.cut_joiners)?;
        }
        if let Some(ms) = self.member_change_outage_ms {
            writeln!(f, "leaders lose power in the middle of a change of members, for {ms} ms")?;
        }
        if let Some(ms) = self.last_failover_ms {
            writeln!(f, "the spare host is asked to lead {ms} ms after its removal has begun")?;
        }
        if self.forgets_candidate {
            writeln!(f, "the spare host is forgotten as it stands for election")?;
        }
        self.moves.iter().try_for_each(|planned| writeln!(f, "{planned:?}"))?;
        self.events.iter().try_for_each(|(at, event)| writeln!(f, "{:>7} ms {event:?}", at.as_millis()))
    }
}

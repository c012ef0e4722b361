//! The operator: forms and changes the cluster with the commands of `redis-cli --cluster`, over ordinary connections.
//!
//! During faults a command may get no reply or have no effect, so the operator repeats it until the nodes show the
//! result. Without faults one MEET and one REPLICATE per node must be enough, because redis-cli sends no more.

mod slots;

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

use raft::Role;
use resp::Value;
use slot::Slot;
use tokio::sync::Notify;
use tokio::time::{self, Instant};

use super::cluster_client::{host_at, slots};
use super::migrations::Method;
use super::plan::{Job, Plan};
use super::{MEMBERS, MIGRATING, SHARDS, SPARE, steady_slot};
use crate::client::{Command, Connection, command};
use crate::host::{CLIENT_PORT, ip};
use crate::host_fault::{HostFault, Injector};
use crate::hosts::SharedHosts;
use crate::tasks;
use crate::trace::Topic;

/// The timeout for a reply. Some commands take several seconds.
const TIMEOUT: Duration = Duration::from_secs(12);
/// How long to wait before checking the result again.
const CHECK_EVERY: Duration = Duration::from_millis(100);
/// A command without an effect is repeated after this time.
const RETRY_AFTER: Duration = Duration::from_millis(2500);

/// The initial slot range of each shard.
const RANGES: [(u16, u16); SHARDS] = [(0, 5460), (5461, 10_922), (10_923, 16_383)];

/// The simulated operator, which forms the cluster and runs the queued jobs. Clones share their state.
#[derive(Clone)]
pub(crate) struct Operator(Rc<Inner>);

struct Inner {
    hosts: SharedHosts,
    injector: Rc<RefCell<Injector>>,
    /// The simulated client id that the operator uses for its connections.
    number: usize,
    plan: Plan,
    jobs: RefCell<VecDeque<Job>>,
    given: Notify,
    is_formed: Cell<bool>,
    is_idle: Cell<bool>,
    /// Whether the spare host belongs to the cluster.
    has_spare: Cell<bool>,
    /// What the operator is doing, for the report of a failed run.
    activity: RefCell<String>,
    /// The first incorrect behaviour of the cluster that the operator has seen.
    violation: RefCell<Option<String>>,
}

/// A line of CLUSTER NODES.
struct Line {
    host: usize,
    text: String,
}

impl Operator {
    pub(crate) fn new(hosts: SharedHosts, injector: Rc<RefCell<Injector>>, number: usize, plan: Plan) -> Self {
        Self(Rc::new(Inner {
            hosts,
            injector,
            number,
            plan,
            jobs: RefCell::default(),
            given: Notify::new(),
            is_formed: Cell::new(false),
            is_idle: Cell::new(false),
            has_spare: Cell::new(false),
            activity: RefCell::default(),
            violation: RefCell::default(),
        }))
    }

    /// Forms the cluster, and then runs the submitted jobs until the run ends.
    pub(crate) async fn work(self) {
        self.form().await;
        self.0.is_formed.set(true);
        loop {
            let job = self.0.jobs.borrow_mut().pop_front();
            match job {
                Some(Job::Add { via, shard }) => self.add(via, shard).await,
                Some(Job::Remove) => self.remove().await,
                Some(Job::Move { tag, shard }) if self.0.plan.migrates_keys => {
                    self.migrate_slot(Slot::of_key(MIGRATING[tag].as_bytes()), shard, Method::Atomic).await;
                }
                Some(Job::Carry { slot, shard, method }) => {
                    self.migrate_slot(slot, shard, method).await;
                    if matches!(method, Method::ByHand | Method::Abandoned) {
                        self.fix(slot).await;
                    }
                }
                Some(Job::Move { tag, shard }) => {
                    self.reassign_slot(Slot::of_key(MIGRATING[tag].as_bytes()), shard).await
                }
                None => {
                    self.0.is_idle.set(true);
                    self.0.given.notified().await;
                }
            }
        }
    }

    /// Queues a job.
    pub(crate) fn submit(&self, job: Job) {
        self.0.is_idle.set(false);
        self.0.jobs.borrow_mut().push_back(job);
        self.0.given.notify_one();
    }

    /// Whether the cluster is formed.
    pub(crate) fn is_formed(&self) -> bool {
        self.0.is_formed.get()
    }

    /// Whether all jobs are done.
    pub(crate) fn is_idle(&self) -> bool {
        self.0.is_idle.get()
    }

    /// The hosts of the cluster. Correct only while the operator is idle.
    pub(crate) fn members(&self) -> Vec<usize> {
        (0..MEMBERS).chain(self.0.has_spare.get().then_some(SPARE)).collect()
    }

    /// What the operator is doing.
    pub(crate) fn activity(&self) -> String {
        self.0.activity.borrow().clone()
    }

    /// Fails if the operator has seen something wrong.
    pub(crate) fn check(&self) -> Result<(), String> {
        self.0.violation.borrow().clone().map_or(Ok(()), Err)
    }

    /// Sends CLUSTER FAILOVER to a host, without waiting for the result.
    pub(crate) fn fail_over(&self, host: usize) {
        let operator = self.clone();
        drop(tasks::spawn(async move { operator.ask(host, command(["CLUSTER", "FAILOVER"])).await }));
    }

    fn begin(&self, activity: String) {
        self.0.hosts.borrow().trace().record(Topic::Client, self.0.number, &activity, &[]);
        *self.0.activity.borrow_mut() = activity;
    }

    /// Sends one command over a new connection. Returns `None` if no reply arrives.
    async fn ask(&self, host: usize, command: Command) -> Option<Value> {
        let stream = self.0.hosts.borrow().connect(host, self.0.number)?;
        let trace = |what: &str, bytes: &[u8]| {
            self.0.hosts.borrow().trace().record(Topic::Client, self.0.number, what, bytes);
        };
        trace(&format!("asks host {host}"), &command.join(&b' '));
        let mut connection = Connection::new(stream);
        let mut replies = Vec::new();
        let answered = connection.call(&[command], TIMEOUT, &mut replies).await;
        trace(if answered.is_ok() { "hears" } else { "hears nothing" }, connection.heard());
        replies.pop()
    }

    async fn text(&self, host: usize, command: Command) -> Option<String> {
        let value = self.ask(host, command).await?;
        Some(String::from_utf8_lossy(value.as_bytes()?).into_owned())
    }

    /// Repeats a command until `is_done` returns true. In a run without faults, a command that was accepted is not
    /// repeated.
    async fn until(&self, host: usize, command: Command, is_done: impl AsyncFn(&Self) -> bool) {
        let may_repeat = !self.0.plan.is_calm();
        let mut given: Option<Instant> = None;
        while !is_done(self).await {
            if given.is_none_or(|at| may_repeat && at.elapsed() > RETRY_AFTER) {
                let answer = self.ask(host, command.clone()).await;
                let is_refused = answer.is_none_or(|answer| answer.as_error().is_some());
                // A command that was refused is repeated even without faults, as redis-cli does with REPLICATE.
                given = (!is_refused).then(Instant::now);
            }
            time::sleep(CHECK_EVERY).await;
        }
    }

    /// Sends CLUSTER NODES to a host, and parses the lines of the reply.
    async fn lines(&self, host: usize) -> Vec<Line> {
        let text = self.text(host, command(["CLUSTER", "NODES"])).await.unwrap_or_default();
        let line = |line: &str| {
            Some(Line { host: host_at(line.split(' ').nth(1)?.split_once(':')?.0)?, text: line.to_owned() })
        };
        text.lines().filter_map(line).collect()
    }

    /// Whether a host's node knows exactly these members.
    async fn knows(&self, host: usize, members: &[usize]) -> bool {
        let mut known: Vec<usize> = self.lines(host).await.into_iter().map(|line| line.host).collect();
        known.sort_unstable();
        known == members
    }

    async fn owner(&self, slot: Slot) -> Owner {
        let Some(reply) = self.ask(0, command(["CLUSTER", "SLOTS"])).await else { return Owner::Unknown };
        let is_in = |(first, last, _): &&(u16, u16, Vec<usize>)| (*first..=*last).contains(&slot.number());
        match slots(&reply).iter().find(is_in) {
            Some((_, _, nodes)) => nodes.first().map_or(Owner::Unknown, |&host| Owner::Host(host)),
            None => Owner::Nobody,
        }
    }

    /// Asks a host for the id of its shard, with CLUSTER MYSHARDID.
    async fn shard_of(&self, host: usize) -> Option<String> {
        self.text(host, command(["CLUSTER", "MYSHARDID"])).await
    }

    fn id(&self, host: usize) -> String {
        self.0.hosts.borrow().all[host].id().to_string()
    }

    async fn form(&self) {
        for (host, (first, last)) in RANGES.into_iter().enumerate() {
            self.begin(format!("gives slots to host {host}"));
            let range = format!("{first}-{last}");
            let add_slots = command(["CLUSTER", "ADDSLOTSRANGE", &first.to_string(), &last.to_string()]);
            self.until(host, add_slots, async |operator| {
                let lines = operator.lines(host).await;
                lines.iter().any(|line| line.host == host && line.text.ends_with(&range))
            })
            .await;
        }
        for host in 0..MEMBERS {
            let epoch = (host + 1).to_string();
            self.ask(host, command(["CLUSTER", "SET-CONFIG-EPOCH", &epoch])).await;
        }
        self.begin("lets all meet the first".to_owned());
        for host in 1..MEMBERS {
            self.ask(host, meet(0)).await;
            self.cut_power_of_joiner(host);
        }
        for &host in &self.0.plan.crossing {
            self.ask(0, meet(host)).await;
        }
        self.cut_power_of_joiner(0);
        self.wait_until_met().await;
        for replica in SHARDS..MEMBERS {
            self.replicate(replica, replica - SHARDS).await;
        }
        self.begin("has formed the cluster".to_owned());
    }

    /// Waits until all nodes know each other. During faults a MEET may be lost, so it is repeated.
    async fn wait_until_met(&self) {
        self.begin("waits until all know all".to_owned());
        let all: Vec<usize> = (0..MEMBERS).collect();
        let mut last_meet = Instant::now();
        loop {
            let mut missing = Vec::new();
            for host in 0..MEMBERS {
                if !self.knows(host, &all).await {
                    missing.push(host);
                }
            }
            if missing.is_empty() {
                return;
            }
            if !self.0.plan.is_calm() && last_meet.elapsed() > RETRY_AFTER {
                for host in missing.into_iter().filter(|host| *host > 0) {
                    self.ask(host, meet(0)).await;
                }
                last_meet = Instant::now();
            }
            time::sleep(CHECK_EVERY).await;
        }
    }

    /// If the plan says so, cuts the power of a host soon after it was told to meet the first host.
    fn cut_power_of_joiner(&self, host: usize) {
        let planned = self.0.plan.cut_joiners.iter().find(|(joiner, ..)| *joiner == host).copied();
        let Some((_, after_ms, down_ms)) = planned else { return };
        let injector = Rc::clone(&self.0.injector);
        drop(tasks::spawn(async move {
            time::sleep(Duration::from_millis(after_ms)).await;
            injector.borrow_mut().inject(HostFault::PowerCut(host, down_ms));
        }));
    }

    /// Makes a host a replica of a shard, by sending CLUSTER REPLICATE with the id of the shard's current leader.
    async fn replicate(&self, host: usize, shard: usize) {
        self.begin(format!("makes host {host} a replica of shard {shard}"));
        let is_done = async || {
            let (one, other) = (self.shard_of(host).await, self.shard_of(shard).await);
            one.is_some() && one == other
        };
        while !is_done().await {
            if let Owner::Host(master) = self.owner(steady_slot(shard)).await {
                self.ask(host, command(["CLUSTER", "REPLICATE", &self.id(master)])).await;
            }
            self.transfer_leadership_from(host).await;
            time::sleep(CHECK_EVERY).await;
        }
    }

    /// If host `of` leads a shard with slots, makes a follower take over with CLUSTER FAILOVER. Such a leader can
    /// neither leave the cluster nor join another shard.
    async fn transfer_leadership_from(&self, of: usize) {
        let leads = |line: &Line| line.host == of && line.text.contains("master") && line.text.split(' ').count() > 8;
        if !self.lines(0).await.iter().any(leads) {
            return;
        }
        let shard = self.shard_of(of).await;
        for host in (0..MEMBERS).filter(|&host| host != of) {
            if shard.is_some() && self.shard_of(host).await == shard {
                self.ask(host, command(["CLUSTER", "FAILOVER"])).await;
            }
        }
    }

    async fn add(&self, via: usize, shard: Option<usize>) {
        self.begin(format!("takes the spare host in, by host {via}"));
        let all: Vec<usize> = (0..MEMBERS + 1).collect();
        let is_in = async |operator: &Self| operator.knows(SPARE, &all).await && operator.knows(0, &all).await;
        self.until(SPARE, meet(via), is_in).await;
        if let Some(shard) = shard {
            self.replicate(SPARE, shard).await;
        }
        self.0.has_spare.set(true);
    }

    /// Removes the spare host as `redis-cli del-node` does: CLUSTER FORGET on the other nodes, then CLUSTER RESET on
    /// the spare.
    async fn remove(&self) {
        if !self.0.has_spare.get() {
            return;
        }
        self.begin("lets the spare host go".to_owned());
        if let Some(ms) = self.0.plan.last_failover_ms {
            let operator = self.clone();
            drop(tasks::spawn(async move {
                time::sleep(Duration::from_millis(ms)).await;
                operator.fail_over(SPARE);
            }));
        }
        let (id, members): (String, Vec<usize>) = (self.id(SPARE), (0..MEMBERS).collect());
        if self.0.plan.forgets_candidate {
            self.forget_as_candidate(&id).await;
        }
        while !self.knows(0, &members).await {
            for host in 0..MEMBERS {
                self.ask(host, command(["CLUSTER", "FORGET", &id])).await;
            }
            self.transfer_leadership_from(SPARE).await;
            time::sleep(CHECK_EVERY).await;
        }
        self.until(SPARE, command(["CLUSTER", "RESET", "SOFT"]), async |operator| {
            operator.knows(SPARE, &[SPARE]).await
        })
        .await;
        self.0.has_spare.set(false);
    }

    /// Has the spare host take over its shard, and forgets it before the other nodes hear that it leads. Once it leads, it
    /// receives nothing for a moment, so that it misses that change.
    async fn forget_as_candidate(&self, id: &str) {
        const POLL_EVERY: Duration = Duration::from_millis(2);
        const POLLS_PER_TRY: usize = 200;
        let replicas = || {
            let probe = self.0.hosts.borrow().all[SPARE].node().and_then(|node| node.cluster_probe());
            probe.into_iter().flat_map(|probe| probe.replicas).map(|replica| replica.status)
        };
        let stands = || replicas().any(|status| status.role == Role::Candidate || status.leads());
        for poll in (0..10 * POLLS_PER_TRY).take_while(|_| replicas().next().is_some() && !stands()) {
            if poll % POLLS_PER_TRY == 0 {
                self.fail_over(SPARE);
            }
            time::sleep(POLL_EVERY).await;
        }
        for host in 0..MEMBERS {
            let (operator, forget) = (self.clone(), command(["CLUSTER", "FORGET", id]));
            drop(tasks::spawn(async move { operator.ask(host, forget).await }));
        }
        for _ in (0..POLLS_PER_TRY).take_while(|_| stands()) {
            if replicas().any(|status| status.leads()) {
                return self.0.injector.borrow_mut().inject(HostFault::Deafen(SPARE, 300));
            }
            time::sleep(POLL_EVERY).await;
        }
    }

    /// Checks that these nodes give the same description of the cluster, and report no problem.
    ///
    /// # Errors
    /// A description of the difference.
    pub(crate) async fn agreement(&self, members: &[usize]) -> Result<(), String> {
        let mut first: Option<(Value, String)> = None;
        for &host in members {
            let slots = self.ask(host, command(["CLUSTER", "SLOTS"])).await.ok_or("no answer")?;
            let nodes = self.text(host, command(["CLUSTER", "NODES"])).await.ok_or("no answer")?;
            let nodes = nodes.replace("myself,", "");
            let info = self.text(host, command(["CLUSTER", "INFO"])).await.unwrap_or_default();
            if !info.contains("cluster_state:ok") || !info.contains("cluster_slots_assigned:16384") {
                return Err(format!("host {host}: {info}"));
            }
            if nodes.lines().count() != members.len() || nodes.contains("fail") || nodes.contains("noaddr") {
                return Err(format!("host {host} knows\n{nodes}"));
            }
            let (known, of_first) = first.get_or_insert_with(|| (slots.clone(), nodes.clone()));
            if *known != slots || *of_first != nodes {
                return Err(format!("host {host} knows\n{nodes}\nthe first\n{of_first}"));
            }
        }
        Ok(())
    }
}

/// Which host serves a slot, according to CLUSTER SLOTS.
enum Owner {
    /// The host whose node leads the owning shard.
    Host(usize),
    Nobody,
    /// No node answers, or the leader is not known.
    Unknown,
}

fn meet(host: usize) -> Command {
    command(["CLUSTER", "MEET", &ip(host), &CLIENT_PORT.to_string()])
}

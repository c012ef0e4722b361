//! Simulates the recovery of a cluster that has lost a majority for good: `cairn-admin recover`.
//!
//! 1. All keys get the value `old`, on all replicas. Then they get `recent`, perhaps while one survivor is cut off and
//!    slots migrate.
//! 2. The majority of a shard is lost, and perhaps more hosts.
//! 3. The operator recovers the cluster, and repeats the call while survivors lose power.
//! 4. Each key must have the value of the best surviving copy. Then all keys get the value `new`.
//! 5. The lost hosts return. They must never open their old replicas, and the cluster must become healthy.
//!
//! Some runs instead recover the cluster twice, on two sides of a partition ([`fork`]).

mod fork;
mod plan;

use std::cell::Cell;
use std::collections::BTreeSet;
use std::time::Duration;

use node::{ClusterProbe, ReplicaProbe};
use raft::{GroupId, Status};
use resp::Value;
use slot::Slot;
use tokio::time::{self, Instant};

use crate::client::{Command, Connection, command};
use crate::host::client_address;
use crate::run::{CHECK_EVERY, Harness, LIVE_WITHIN, Scenario};
use crate::seed::Seed;
use crate::trace::Trace;
pub(crate) use plan::Plan;

const KEYS: usize = 24;
/// The slots of this many keys migrate.
const MIGRATING_KEYS: usize = 8;
/// The first Raft term of a recovered group.
const RECOVERED_TERM: u64 = 1_000_000_000;
/// After this time without faults, all replicas have a write.
const REPLICATED_WITHIN: Duration = Duration::from_secs(2);
/// After this time, each message in flight has arrived or is lost.
const DELIVERED_WITHIN: Duration = Duration::from_millis(plan::LATENCY_MS_MAX + 1);
/// How long the hosts behind a healed partition may take to learn of the recovery.
const NOTICED_WITHIN: Duration = Duration::from_secs(4);
/// How long the returned hosts are watched.
const WATCHED_FOR: Duration = Duration::from_secs(6);

/// The values that a key may have after the recovery.
type Allowed = Vec<Option<&'static str>>;

/// The state of one run.
pub(crate) struct Run {
    plan: Plan,
    harness: Harness,
    /// The hosts that clients and the operator do not use at the moment.
    avoided: BTreeSet<usize>,
    reply_count: Cell<usize>,
}

fn key(number: usize) -> String {
    format!("key:{number}")
}

/// The text of an error or of a string.
fn text_of(reply: &Value) -> String {
    String::from_utf8_lossy(reply.as_error().or(reply.as_bytes()).unwrap_or_default()).into_owned()
}

impl Run {
    pub(crate) fn new(seed: Seed, plan: Plan, trace: Trace) -> Self {
        Self { harness: plan.harness(seed, trace), plan, avoided: BTreeSet::new(), reply_count: Cell::new(0) }
    }

    fn probe(&self, host: usize) -> Option<ClusterProbe> {
        self.harness.hosts.borrow().all[host].node()?.cluster_probe()
    }

    fn replicas(&self, host: usize) -> Vec<ReplicaProbe> {
        self.probe(host).map(|probe| probe.replicas).unwrap_or_default()
    }

    fn usable_hosts(&self) -> Vec<usize> {
        (0..self.plan.hosts).filter(|host| !self.avoided.contains(host)).collect()
    }

    async fn ask(&self, host: usize, command: &Command, timeout: Duration) -> Option<Value> {
        let (stream, mut replies) = (self.harness.hosts.borrow().connect(host, 0)?, Vec::new());
        Connection::new(stream).call(std::slice::from_ref(command), timeout, &mut replies).await.ok()?;
        self.reply_count.set(self.reply_count.get() + 1);
        replies.pop()
    }

    /// Sends a command to one host after the other, until `is_done` accepts the text of a reply. Returns that reply.
    async fn repeat(&self, command: Command, is_done: impl Fn(&Value, &str) -> bool) -> Result<Value, String> {
        let (start, mut last) = (Instant::now(), String::new());
        while start.elapsed() < 2 * LIVE_WITHIN {
            for host in self.usable_hosts() {
                let Some(reply) = self.ask(host, &command, Duration::from_secs(20)).await else { continue };
                last = text_of(&reply);
                if is_done(&reply, &last) {
                    return Ok(reply);
                }
            }
            self.harness.hosts.borrow().check()?;
            time::sleep(Duration::from_millis(200)).await;
        }
        Err(format!("{} does not succeed: {last}", String::from_utf8_lossy(&command.join(&b' '))))
    }

    async fn call(&self, command: Command) -> Result<Value, String> {
        self.repeat(command, |reply, _| reply.as_error().is_none()).await
    }

    /// Waits for a status that `holds` accepts, as JSON.
    async fn await_status(&self, holds: impl Fn(&str) -> bool) -> Result<Value, String> {
        self.repeat(command(["ADMIN", "STATUS"]), |reply, text| reply.as_error().is_none() && holds(text)).await
    }

    async fn await_healthy(&self) -> Result<Value, String> {
        self.await_status(|status| status.contains(r#""problems":[]"#)).await
    }

    async fn write_all(&self, value: &str) -> Result<(), String> {
        for number in 0..KEYS {
            self.call(command(["SET", &key(number), value])).await?;
        }
        time::sleep(REPLICATED_WITHIN).await;
        Ok(())
    }

    async fn read_all(&self, allowed: &[Allowed]) -> Result<(), String> {
        for (number, allowed) in allowed.iter().enumerate() {
            let reply = self.call(command(["GET", &key(number)])).await?;
            let found = reply.as_bytes().map(String::from_utf8_lossy);
            if !allowed.contains(&found.as_deref()) {
                return Err(format!("{} is {found:?}, but must be one of {allowed:?}", key(number)));
            }
        }
        Ok(())
    }

    /// Cuts all links between these hosts and the others.
    fn separate(&self, hosts: &BTreeSet<usize>) {
        let net = self.harness.hosts.borrow().net.clone();
        for (one, other) in hosts.iter().flat_map(|one| (0..self.plan.hosts).map(move |other| (*one, other))) {
            if !hosts.contains(&other) {
                net.cut(one, other);
                net.cut(other, one);
            }
        }
    }

    async fn migrate(&self) -> Result<(), String> {
        let hosts = self.usable_hosts();
        for (number, to) in (0..MIGRATING_KEYS).zip(hosts.iter().cycle()) {
            let slot = Slot::of_key(key(number).as_bytes());
            let request = format!(r#"{{"slots":"{slot}","to":"{}"}}"#, client_address(*to));
            self.call(command(["ADMIN", "MOVESLOTS", &request])).await?;
        }
        self.await_status(|status| !status.contains(r#""state":"running""#)).await.map(drop)
    }

    /// The values that each key may have once the hosts in `lost` are gone.
    fn allowed_values(&self, lost: &BTreeSet<usize>) -> Result<Vec<Allowed>, String> {
        let replicas: Vec<_> = (0..self.plan.hosts).map(|host| self.replicas(host)).collect();
        let allowed = |number: usize| {
            let slot = Slot::of_key(key(number).as_bytes());
            let mut current = self.usable_hosts().into_iter().flat_map(|host| &replicas[host]);
            let group = current.find(|replica| replica.slots.contains(slot)).ok_or("a slot has no shard")?.group;
            let has_copy = |host: &usize| !lost.contains(host) && replicas[*host].iter().any(|of| of.group == group);
            let copies: BTreeSet<usize> = (0..self.plan.hosts).filter(has_copy).collect();
            Ok(match () {
                () if copies.is_empty() => vec![None],
                () if !copies.is_subset(&self.avoided) => vec![Some("recent")],
                // The only copy has missed the migration that brought the key.
                () if self.plan.migrates && number < MIGRATING_KEYS => vec![Some("old"), None],
                () => vec![Some("old")],
            })
        };
        (0..KEYS).map(allowed).collect()
    }

    /// Cuts these hosts off or cuts their power, and then reconnects the lagging host to the other survivors.
    async fn lose(&self, lost: &BTreeSet<usize>) {
        match self.plan.is_partition {
            true => self.separate(lost),
            false => lost.iter().for_each(|host| self.harness.hosts.borrow_mut().all[*host].cut_power()),
        }
        // A message that is still in flight would bring the lagging host the writes that it must miss.
        time::sleep(DELIVERED_WITHIN).await;
        self.harness.hosts.borrow().net.heal();
        if self.plan.is_partition {
            self.separate(lost);
        }
    }

    fn restart(&self, host: usize) -> Result<(), String> {
        let host = &mut self.harness.hosts.borrow_mut().all[host];
        host.cut_power();
        host.start()
    }

    /// Repeats the operator's call until nothing is left to recover, while a survivor may lose power.
    async fn recover(&self) -> Result<(), String> {
        let survivors = self.usable_hosts();
        if self.plan.restarts_survivors {
            survivors.iter().try_for_each(|host| self.restart(*host))?;
        }
        // The operator notices the outage, and sees that all survivors answer.
        time::sleep(Duration::from_secs(15)).await;
        let request = command(["ADMIN", "RECOVER", r#"{"force":true,"allow_empty":true}"#]);
        let fault = async {
            let Some((after_ms, pick)) = self.plan.power_cut else { return Ok(()) };
            time::sleep(Duration::from_millis(after_ms)).await;
            self.restart(survivors[pick % survivors.len()])?;
            time::sleep(Duration::from_secs(15)).await;
            Ok::<_, String>(())
        };
        let (_, injected) = tokio::join!(self.ask(survivors[0], &request, LIVE_WITHIN), fault);
        injected?;
        self.repeat(request, |_, text| text.contains("nothing to recover")).await.map(drop)
    }

    /// Checks for a while that no host has an open replica of a recovered group with a log from before the recovery.
    async fn watch_for_old_replicas(&self) -> Result<(), String> {
        let groups = |probe: ClusterProbe| -> Vec<(GroupId, Status)> {
            let shards = probe.replicas.into_iter().map(|replica| (replica.group, replica.status));
            shards.chain([(probe.cluster, probe.meta)]).collect()
        };
        let all = || {
            (0..self.plan.hosts)
                .flat_map(|host| self.probe(host).into_iter().flat_map(groups).map(move |of| (host, of)))
        };
        let recovered: BTreeSet<GroupId> =
            all().filter(|(_, (_, status))| status.term >= RECOVERED_TERM).map(|(_, (group, _))| group).collect();
        if recovered.is_empty() && self.plan.power_cut.is_none() {
            return Err("no group was recovered".to_owned());
        }
        let end = Instant::now() + WATCHED_FOR;
        while Instant::now() < end {
            let is_old = |status: &Status| status.last.is_some() && status.term < RECOVERED_TERM;
            if let Some((host, (group, _))) =
                all().find(|(_, (group, status))| recovered.contains(group) && is_old(status))
            {
                return Err(format!("host {host} has opened its replica of {group} from before the recovery"));
            }
            self.harness.hosts.borrow().check()?;
            time::sleep(CHECK_EVERY).await;
        }
        Ok(())
    }

    /// Checks that all replicas are equal, and that no shard has a key too many.
    async fn check_end(&self) -> Result<(), String> {
        let status = self.await_healthy().await?;
        let status = String::from_utf8_lossy(status.as_bytes().unwrap_or_default());
        let count = |text: &str| text.split(',').next()?.parse::<usize>().ok();
        let keys: usize = status.split(r#""keys":"#).skip(1).filter_map(count).sum();
        if keys != KEYS {
            return Err(format!("the shards have {keys} keys instead of {KEYS}"));
        }
        for (host, replica) in
            (0..self.plan.hosts).flat_map(|host| self.replicas(host).into_iter().map(move |of| (host, of)))
        {
            self.harness.hosts.borrow_mut().compare(replica.group, host, replica.data)?;
        }
        self.read_all(&vec![vec![Some("new")]; KEYS]).await
    }
}

impl Scenario for Run {
    fn harness(&self) -> &Harness {
        &self.harness
    }

    fn completed_count(&self) -> usize {
        self.reply_count.get()
    }

    async fn run_phases(&mut self) -> Result<(), String> {
        self.await_healthy().await?;
        self.write_all("old").await?;
        if let Some(fork) = self.plan.fork {
            return self.run_fork(fork).await;
        }
        let group = self.replicas(0).first().ok_or("the first host has no replica")?.group;
        let holds = |host: &usize| self.replicas(*host).iter().any(|replica| replica.group == group);
        let (lost, lagging) = self.plan.cast(self.harness.seed, (0..self.plan.hosts).filter(holds).collect());
        self.avoided.extend(lagging);
        self.separate(&self.avoided);
        self.write_all("recent").await?;
        if self.plan.migrates {
            self.migrate().await?;
            time::sleep(REPLICATED_WITHIN).await;
        }
        let allowed = self.allowed_values(&lost)?;
        self.lose(&lost).await;
        self.avoided = lost;
        self.recover().await?;
        self.read_all(&allowed).await?;
        self.write_all("new").await?;
        if self.plan.is_partition {
            self.harness.hosts.borrow().net.heal();
            time::sleep(NOTICED_WITHIN).await;
        } else {
            self.avoided.iter().try_for_each(|host| self.harness.hosts.borrow_mut().all[*host].start())?;
        }
        self.avoided.clear();
        self.watch_for_old_replicas().await?;
        self.check_end().await
    }

    fn describe(&self) -> String {
        let brief = |status: &Status| {
            format!("{:?} in term {} at {:?}", status.role, status.term, status.last.map(|last| last.index))
        };
        let describe = |host| {
            let Some(probe) = self.probe(host) else { return format!("host {host}: off, or without a topology") };
            let shards = probe
                .replicas
                .iter()
                .map(|replica| format!("{:.8}: {}", replica.group.to_string(), brief(&replica.status)));
            format!("host {host}: metadata: {}; {}", brief(&probe.meta), shards.collect::<Vec<_>>().join("; "))
        };
        (0..self.plan.hosts).map(describe).collect::<Vec<_>>().join("\n")
    }
}

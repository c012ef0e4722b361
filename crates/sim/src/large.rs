//! Simulates a large cluster in three zones, and measures the time and the messages of each change.
//!
//! Even hosts begin as masters, and the next host is the replica of each. The cluster forms, idles, and loses a master and
//! then a zone. At last ten nodes join, and the slots are rebalanced. A client writes meanwhile, and must lose nothing.

mod client;

use std::cell::RefCell;
use std::ops::Range;
use std::time::Duration;

use slot::{SLOT_COUNT, Slot};
use tokio::time::{self, Instant};

use crate::client::command;
use crate::disk::Pace;
use crate::durability::DurabilityTracker;
use crate::host::{CLIENT_PORT, NodeConfig, ip};
use crate::hosts::HostsConfig;
use crate::net::Links;
use crate::run::{Harness, Scenario};
use crate::seed::Seed;
use crate::trace::Trace;
use client::Client;

const ZONES: usize = 3;
const ADDED_NODES: usize = 10;
/// The host that the operator and the client ask. It is never lost.
const ENTRY: usize = 1;
const IDLE_FOR: Duration = Duration::from_secs(10);
/// A new leader of the metadata group reports to all nodes for twice `cluster-node-timeout`.
const QUIET_AFTER: Duration = Duration::from_secs(30);
/// An idle node's share of the messages in a second, whatever the size of the cluster.
const IDLE_MESSAGES_MAX: u64 = 50;

/// The state of one run.
pub(crate) struct Run {
    /// The size of the cluster before it grows.
    nodes: usize,
    harness: Harness,
    client: Client,
    figures: RefCell<Vec<String>>,
}

impl Run {
    /// An odd number of nodes is rounded up.
    pub(crate) fn new(seed: Seed, nodes: usize, trace: Trace) -> Self {
        let nodes = nodes.next_multiple_of(2);
        let node_config = |host| {
            let (ip, zone) = (ip(host), host % ZONES);
            let flags = format!(
                "--port {CLIENT_PORT} --bind {ip} --admin-port 7379 --cluster-enabled yes --availability-zone z{zone}"
            );
            NodeConfig { flags: flags.split(' ').map(str::to_owned).collect(), member_index: None }
        };
        let hosts_config = HostsConfig {
            links: Links { latency_ms_max: 2, lost_ppm: 0 },
            pace: Pace { sync_ms_max: 4, snapshot_ms_max: 20 },
            clocks: &vec![(0, 0); nodes + ADDED_NODES],
            node_configs: (0..nodes + ADDED_NODES).map(node_config).collect(),
            kept: DurabilityTracker::default(),
        };
        let harness = Harness::new(seed, hosts_config, false, trace);
        Self { nodes, client: Client::new(harness.hosts.clone()), harness, figures: RefCell::default() }
    }

    /// Runs a step, and records its figures. Returns the number of its messages.
    async fn measure(&self, name: &str, step: impl Future<Output = Result<(), String>>) -> Result<u64, String> {
        let traffic = || self.harness.hosts.borrow().net.traffic();
        let (start, before) = (Instant::now(), traffic());
        step.await.map_err(|why| format!("{name}: {why}"))?;
        let (seconds, messages, kib) =
            (start.elapsed().as_secs_f64(), traffic().0 - before.0, (traffic().1 - before.1) >> 10);
        self.figures.borrow_mut().push(format!("{name:<24} {seconds:>8.2} s {messages:>9} messages {kib:>8} KiB\n"));
        Ok(messages)
    }

    /// The slots that a shard begins with.
    fn slots_of(&self, shard: usize) -> Range<usize> {
        let border = |shard| shard * usize::from(SLOT_COUNT) / (self.nodes / 2);
        border(shard)..border(shard + 1)
    }

    async fn await_healthy(&self) -> Result<(), String> {
        let is_healthy = |status: &str| status.contains(r#""problems":[]"#) && !status.contains(r#""state":"running""#);
        self.client.repeat(ENTRY, command(["ADMIN", "STATUS"]), Duration::from_secs(1), is_healthy).await.map(drop)
    }

    /// Sends the commands of `redis-cli --cluster create`.
    async fn form(&self) -> Result<(), String> {
        for shard in 0..self.nodes / 2 {
            let Range { start, end } = self.slots_of(shard);
            self.client.call(2 * shard, &format!("CLUSTER ADDSLOTSRANGE {start} {}", end - 1)).await?;
        }
        self.join(1..self.nodes).await
    }

    async fn join(&self, hosts: Range<usize>) -> Result<(), String> {
        for host in hosts.clone() {
            self.client.call(host, &format!("CLUSTER MEET {} {CLIENT_PORT}", ip(0))).await?;
        }
        for host in 0..hosts.end {
            self.client.await_nodes(host, hosts.end).await?;
        }
        for replica in hosts.filter(|host| host % 2 == 1) {
            let master = self.client.call(replica - 1, "CLUSTER MYID").await?;
            self.client.call(replica, &format!("CLUSTER REPLICATE {master}")).await?;
        }
        self.await_healthy().await
    }

    async fn idle(&self) -> Result<(), String> {
        time::sleep(QUIET_AFTER).await;
        let sleep = async {
            time::sleep(IDLE_FOR).await;
            Ok(())
        };
        match self.measure("idle", sleep).await? / IDLE_FOR.as_secs() / self.nodes as u64 {
            ..=IDLE_MESSAGES_MAX => Ok(()),
            rate => Err(format!("an idle node sends {rate} messages a second")),
        }
    }

    /// Cuts the power of some hosts, waits until each of their shards takes a write, and starts them again.
    async fn lose(&self, name: &str, hosts: &[usize]) -> Result<(), String> {
        hosts.iter().for_each(|host| self.harness.hosts.borrow_mut().all[*host].cut_power());
        let write_to_shards = async {
            for slots in hosts.iter().map(|host| self.slots_of(host / 2)) {
                let is_inside = |key: &String| slots.contains(&Slot::of_key(key.as_bytes()).index());
                let key = (0..u32::MAX).map(|number| number.to_string()).find(is_inside).expect("each slot has keys");
                self.client.call(ENTRY, &format!("INCR {key}")).await?;
            }
            Ok(())
        };
        self.measure(&format!("loss of {name}"), write_to_shards).await?;
        self.client.read_all(ENTRY).await?;
        hosts.iter().try_for_each(|host| self.harness.hosts.borrow_mut().all[*host].start())?;
        self.measure(&format!("return of {name}"), self.await_healthy()).await.map(drop)
    }

    async fn rebalance(&self) -> Result<(), String> {
        self.client.call(ENTRY, "ADMIN REBALANCE {}").await?;
        self.await_healthy().await?;
        let (info, shards) = (self.client.call(ENTRY, "CLUSTER INFO").await?, (self.nodes + ADDED_NODES) / 2);
        info.contains(&format!("cluster_size:{shards}\r")).then_some(()).ok_or(info)
    }

    async fn change(&self) -> Result<(), String> {
        self.measure("a new user", async { self.client.call(ENTRY, "ACL SETUSER ann").await.map(drop) }).await?;
        self.lose("a master", &[2]).await?;
        self.lose("a zone", &Vec::from_iter((0..self.nodes).step_by(ZONES))).await?;
        self.measure("ten more nodes", self.join(self.nodes..self.nodes + ADDED_NODES)).await?;
        self.measure("rebalancing", self.rebalance()).await.map(drop)
    }
}

impl Scenario for Run {
    fn harness(&self) -> &Harness {
        &self.harness
    }

    fn completed_count(&self) -> usize {
        self.client.written.get()
    }

    fn figures(&self) -> String {
        self.figures.borrow().concat()
    }

    async fn run_phases(&mut self) -> Result<(), String> {
        self.measure("forming", self.form()).await?;
        self.idle().await?;
        tokio::select! {
            biased;
            changed = self.change() => changed?,
            failed = self.client.keep_writing(ENTRY) => failed?,
        }
        self.client.read_all(ENTRY).await
    }

    fn describe(&self) -> String {
        let hosts = self.harness.hosts.borrow();
        let probe = hosts.all[ENTRY].node().and_then(node::Node::cluster_probe);
        format!(
            "the metadata group on host {ENTRY}: {:?}",
            probe.map(|probe| (probe.meta.role, probe.meta.term, probe.meta.last))
        )
    }
}

//! Tests with a few hosts: CLUSTER MEET with a fault at each moment of the handshake, and misconfigured hosts.

mod clocks;
mod names;

use std::time::Duration;

use node::ClusterProbe;
use resp::Value;
use tokio::time;

use super::invariants::probes;
use super::run::node_config;
use crate::client::{Command, Connection, command};
use crate::disk::Pace;
use crate::durability::DurabilityTracker;
use crate::host::{CLIENT_PORT, NodeConfig, client_address, ip};
use crate::hosts::HostsConfig;
use crate::net::Links;
use crate::run::{Harness, in_virtual_time};
use crate::seed::Seed;
use crate::trace::Trace;

/// After this time, every MEET has either succeeded or been given up.
const DECIDED_WITHIN: Duration = Duration::from_secs(20);
/// How long nodes need to create their own clusters, or to join one, without faults.
const SOON: Duration = Duration::from_secs(4);

/// Hosts that each begin as a cluster of one.
struct SmallCluster {
    harness: Harness,
    /// The hosts ordered by the ids of their clusters. Of two clusters, the one with the higher id joins the other.
    by_id: Vec<usize>,
}

impl SmallCluster {
    async fn new<const N: usize>(seed: Seed, sync_ms_max: u64) -> Self {
        Self::of(seed, sync_ms_max, (0..N).map(node_config).collect()).await
    }

    async fn of(seed: Seed, sync_ms_max: u64, node_configs: Vec<NodeConfig>) -> Self {
        let pace = Pace { sync_ms_max, snapshot_ms_max: 0 };
        let links = Links { latency_ms_max: 2, lost_ppm: 0 };
        let count = node_configs.len();
        let hosts_config =
            HostsConfig { links, pace, clocks: &vec![(0, 0); count], node_configs, kept: DurabilityTracker::default() };
        let harness = Harness::new(seed, hosts_config, false, Trace::new(None));
        harness.begin().unwrap();
        time::sleep(SOON).await;
        let mut by_id: Vec<usize> = (0..count).collect();
        by_id.sort_by_key(|&host| probes(&harness.hosts.borrow())[host].as_ref().unwrap().cluster);
        Self { harness, by_id }
    }

    async fn ask(&self, host: usize, command: Command) -> Value {
        let stream = self.harness.hosts.borrow().connect(host, 0).expect("the host is on");
        let mut replies = Vec::new();
        Connection::new(stream).call(&[command], Duration::from_secs(60), &mut replies).await.expect("an answer");
        replies.remove(0)
    }

    /// Starts hosts that form a cluster by themselves from `--initial-members`. Every host also gets `flags`.
    async fn gathered(seed: Seed, count: usize, replicas: usize, flags: &[&str]) -> Self {
        let members = (0..count).map(client_address);
        let mut all = vec!["--cluster-replicas".to_owned(), replicas.to_string(), "--initial-members".to_owned()];
        all.extend(members.chain(flags.iter().map(ToString::to_string)));
        let node_config = |host| {
            let NodeConfig { flags, .. } = node_config(host);
            NodeConfig { flags: [flags, all.clone()].concat(), member_index: Some(host) }
        };
        let small_cluster = Self::of(seed, 5, (0..count).map(node_config).collect()).await;
        time::sleep(DECIDED_WITHIN).await;
        small_cluster
    }

    /// Sends a command to a host, and returns the reply as text.
    async fn text<const N: usize>(&self, host: usize, words: [&str; N]) -> String {
        let reply = self.ask(host, command(words)).await;
        let text = reply.as_bytes().unwrap_or_else(|| panic!("{words:?}: {reply:?}"));
        String::from_utf8(text.to_vec()).unwrap()
    }

    async fn meet(&self, asked: usize, other: usize) {
        let meet = command(["CLUSTER", "MEET", &ip(other), &CLIENT_PORT.to_string()]);
        assert_eq!(self.ask(asked, meet).await, Value::Simple(b"OK".to_vec()));
    }

    /// How many nodes the host's cluster has, and whether the host is joining another cluster. The count is 0 if the
    /// host has no topology of the joined cluster yet.
    fn join_state(&self, host: usize) -> (usize, bool) {
        let probes = probes(&self.harness.hosts.borrow());
        let join_state = |probe: &ClusterProbe| (probe.meta.voters.len() + probe.meta.learners.len(), probe.is_joining);
        probes[host].as_ref().map_or((0, false), join_state)
    }

    /// The address of the node through which a host is trying to join a cluster, according to INFO.
    async fn joining(&self, host: usize) -> Option<String> {
        let info = self.text(host, ["INFO", "raft"]).await;
        let address = info.lines().find_map(|line| line.strip_prefix("cairn_joining:")).expect("INFO has it");
        (!address.is_empty()).then(|| address.to_owned())
    }
}

/// A node announces that it is stopping and restarts soon, but at first cannot announce that it is back. It must
/// announce that as soon as it can. Otherwise a leader on a hidden replica would not wait for this node to take over.
#[test]
fn a_node_that_is_back_is_heard_of() {
    let seed = Seed::new(714);
    let run = async {
        let small_cluster = SmallCluster::new::<2>(seed, 5).await;
        let (one, other) = (small_cluster.by_id[0], small_cluster.by_id[1]);
        small_cluster.meet(other, one).await;
        time::sleep(SOON).await;
        let counts_as_stopping = || {
            let hosts = small_cluster.harness.hosts.borrow();
            probes(&hosts)[other].as_ref().unwrap().stopping.contains(&hosts.all[one].id())
        };
        assert!(!counts_as_stopping());
        let stopping = small_cluster.harness.hosts.borrow().all[one].stop().expect("it runs");
        stopping.await;
        small_cluster.harness.hosts.borrow_mut().all[one].turn_off();
        // Wait until the node's announcement that it is stopping has arrived.
        time::sleep(Duration::from_millis(50)).await;
        small_cluster.harness.hosts.borrow().net.cut(one, other);
        small_cluster.harness.hosts.borrow_mut().all[one].start().unwrap();
        time::sleep(SOON).await;
        assert!(counts_as_stopping(), "nothing that it says arrives");
        small_cluster.harness.hosts.borrow().net.repair(one, other);
        time::sleep(Duration::from_secs(1)).await;
        assert!(!counts_as_stopping());
    };
    in_virtual_time(seed, run).unwrap();
}

/// What happens to a node that loses power while another node joins it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fate {
    /// The node stays off.
    Gone,
    /// The node stays off, and the joining node is restarted.
    GoneForOneThatRestarts,
    /// The node starts again.
    Returns,
}

/// The state of the joining node once a failed MEET would have timed out.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Joiner {
    /// The node is in a cluster, perhaps its own.
    Somewhere,
    /// The node is still trying to join.
    Asking,
    /// The node has joined a cluster, but has none of its metadata.
    Nowhere,
}

/// A node joins another one, which loses power `after_ms` after the MEET.
async fn meets_a_node_that_loses_power(small_cluster: SmallCluster, after_ms: u64, fate: Fate) -> Joiner {
    let (joined, joiner) = (small_cluster.by_id[0], small_cluster.by_id[1]);
    small_cluster.meet(joiner, joined).await;
    time::sleep(Duration::from_millis(after_ms)).await;
    small_cluster.harness.hosts.borrow_mut().all[joined].cut_power();
    time::sleep(DECIDED_WITHIN).await;
    let (known, was_asking) = small_cluster.join_state(joiner);
    assert_eq!(small_cluster.joining(joiner).await.is_some(), was_asking, "after {after_ms} ms: INFO says the same");
    if fate == Fate::Returns {
        small_cluster.harness.hosts.borrow_mut().all[joined].start().unwrap();
        time::sleep(SOON).await;
        // If the first MEET was given up, this one starts again; otherwise the nodes have joined by now.
        small_cluster.meet(joiner, joined).await;
        time::sleep(SOON).await;
        assert_eq!(
            [small_cluster.join_state(joiner), small_cluster.join_state(joined)],
            [(2, false); 2],
            "after {after_ms} ms"
        );
    } else if was_asking || known == 0 {
        if fate == Fate::GoneForOneThatRestarts {
            small_cluster.harness.hosts.borrow_mut().all[joiner].cut_power();
            small_cluster.harness.hosts.borrow_mut().all[joiner].start().unwrap();
            time::sleep(DECIDED_WITHIN).await;
        }
        assert_eq!(small_cluster.ask(joiner, command(["CLUSTER", "RESET"])).await, Value::Simple(b"OK".to_vec()));
        assert_eq!(
            (small_cluster.join_state(joiner), small_cluster.joining(joiner).await),
            ((1, false), None),
            "after {after_ms} ms"
        );
    }
    small_cluster.harness.hosts.borrow().check().unwrap();
    match known {
        _ if was_asking => Joiner::Asking,
        0 => Joiner::Nowhere,
        _ => Joiner::Somewhere,
    }
}

#[test]
fn a_join_continues_only_where_it_may_have_been_decided() {
    let was_asking = |after_ms: &u64| {
        let seed = Seed::new(*after_ms);
        let run = async {
            meets_a_node_that_loses_power(SmallCluster::new::<2>(seed, 5).await, *after_ms, Fate::Gone).await
                == Joiner::Asking
        };
        in_virtual_time(seed, run).unwrap()
    };
    let asking = (0..60).step_by(4).filter(was_asking).count();
    assert!((1..15).contains(&asking), "{asking} of 15 were asked and did not answer: the moments are not those");
}

/// The node may have joined the lost cluster before it received any of that cluster's metadata. Then it knows no
/// topology at all.
#[test]
#[ignore = "slow"]
fn a_node_whose_cluster_is_lost_starts_over_after_a_restart() {
    let meets = |after_ms: u64| {
        let (seed, fate) = (Seed::new(after_ms), Fate::GoneForOneThatRestarts);
        let run = async { meets_a_node_that_loses_power(SmallCluster::new::<2>(seed, 5).await, after_ms, fate).await };
        in_virtual_time(seed, run).unwrap()
    };
    let found: Vec<Joiner> = (0..60).step_by(2).map(meets).collect();
    assert!(found.contains(&Joiner::Asking) && found.contains(&Joiner::Nowhere), "the moments are not those");
}

#[test]
fn a_join_is_completed_when_the_other_returns() {
    let was_asking = |after_ms: &u64| {
        let seed = Seed::new(*after_ms);
        let run = async {
            meets_a_node_that_loses_power(SmallCluster::new::<2>(seed, 5).await, *after_ms, Fate::Returns).await
                == Joiner::Asking
        };
        in_virtual_time(seed, run).unwrap()
    };
    let asking = (0..60).step_by(4).filter(was_asking).count();
    assert!(asking > 0, "none was asked that did not answer: the moments are not those");
}

/// A third node sends one MEET to a node that is joining another cluster. No matter when the MEET arrives, all nodes
/// must end up in one cluster.
#[test]
fn a_node_is_met_while_it_joins_another_cluster() {
    for after_ms in (0..180).step_by(18) {
        for last in 0..3 {
            let seed = Seed::new(after_ms);
            let run = async {
                let small_cluster = SmallCluster::new::<3>(seed, 30).await;
                let (mut pair, third) = (small_cluster.by_id.clone(), small_cluster.by_id[last]);
                pair.remove(last);
                small_cluster.meet(pair[1], pair[0]).await;
                time::sleep(Duration::from_millis(after_ms)).await;
                small_cluster.meet(third, pair[1]).await;
                time::sleep(SOON).await;
                let standings = [0, 1, 2].map(|host| small_cluster.join_state(host));
                assert_eq!(standings, [(3, false); 3], "{third} met {} after {after_ms} ms", pair[1]);
            };
            in_virtual_time(seed, run).unwrap();
        }
    }
}

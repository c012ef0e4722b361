//! Nodes in several availability zones: the voters of each shard are in different ones, so any zone can be lost.

use crate::harness::nodes::Nodes;
use crate::harness::{Client, Server, Value, wait_for, wire};

/// A key of each of three shards.
const KEYS: [&str; 3] = ["foo", "hello", "b"];

#[test]
fn a_zone_of_three_can_be_lost() {
    let mut nodes = zones();
    lose(&mut nodes, 0);
    shown(&nodes);
}

#[test]
#[ignore = "slow"]
fn any_zone_of_three_can_be_lost() {
    let mut nodes = zones();
    for zone in 0..3 {
        let lost = lose(&mut nodes, zone);
        lost.iter().for_each(|&at| nodes.list[at].restart());
        await_spread(&nodes);
    }
    moved(&mut nodes);
}

/// Two nodes in each of three zones.
fn zones() -> Nodes {
    let nodes = Nodes::launch(6);
    for at in 0..6 {
        put(&nodes, at, ["zone-a", "zone-b", "zone-c"][at % 3], &format!("host-{at}"));
    }
    nodes.form(1);
    await_spread(&nodes);
    nodes
}

/// Kills all nodes of a zone; returns their indexes. Every shard still takes writes.
fn lose(nodes: &mut Nodes, zone: usize) -> [usize; 2] {
    let lost = [zone, zone + 3];
    lost.iter().for_each(|&at| nodes.list[at].kill());
    for key in KEYS {
        wait_for("a write without the zone", || {
            (0..6).filter(|at| !lost.contains(at)).find(|&at| writes(nodes, at, key))
        });
    }
    lost
}

/// Sets the zone and host of a node, also for its next start.
fn put(nodes: &Nodes, at: usize, zone: &str, host: &str) {
    let mut client = nodes.client(at);
    assert_eq!(client.run(&format!("CONFIG SET availability-zone {zone} cairn-host {host}")), Value::ok());
    assert_eq!(client.run("CONFIG REWRITE"), Value::ok());
}

fn writes(nodes: &Nodes, at: usize, key: &str) -> bool {
    let client = Client::try_connect(wire::local(nodes.list[at].port), std::time::Duration::from_secs(3));
    client
        .and_then(|mut client| client.try_call(&[b"SET", key.as_bytes(), b"value"]))
        .is_ok_and(|said| said == Value::ok())
}

/// Waits until the cluster is healthy, and each shard survives the loss of any failure domain.
fn await_spread(nodes: &Nodes) {
    nodes.await_whole();
    wait_for("voters in three zones", || (nodes.list[0].info("cairn_shards_in_one_place") == "0").then_some(()));
}

/// INFO, HELLO and CLUSTER SHARDS name the zone as Valkey does.
fn shown(nodes: &Nodes) {
    assert_eq!(nodes.list[1].info("availability_zone"), "zone-b");
    assert_eq!(nodes.list[1].info("cairn_host"), "host-1");
    let hello = nodes.client(1).run("HELLO 3").elements();
    assert_eq!(hello[hello.len() - 2..], [Value::bulk("availability_zone"), Value::bulk("zone-b")]);
    let shards = nodes.client(2).run("CLUSTER SHARDS");
    let named: Vec<usize> = ["zone-a", "zone-b", "zone-c"]
        .iter()
        .map(|zone| format!("{shards:?}").matches(&format!("{:?}", Value::bulk(zone))).count())
        .collect();
    assert_eq!(named, [2, 2, 2]);
}

/// With two zones, one of them has a majority of each shard's voters. The log and INFO say so.
fn moved(nodes: &mut Nodes) {
    for at in [2, 5] {
        put(nodes, at, "zone-a", "host-2");
        nodes.list[at].kill();
        nodes.list[at].restart();
    }
    wait_for("shards with most voters in one zone", || {
        (nodes.list[0].info("cairn_shards_in_one_place") == "3").then_some(())
    });
    wait_for("a warning", || {
        let warns = |node: &mut Server| node.process().output().contains("the loss of availability zone zone-a");
        nodes.list.iter_mut().any(warns).then_some(())
    });
}

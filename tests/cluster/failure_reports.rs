//! While nodes are down, the reports of the others become accurate within seconds.

use rustix::process::Signal;

use crate::harness::nodes::{FREE_PORT, Nodes};
use crate::harness::{Value, wait_for};
use crate::operations::admin_cli::port_of;
use crate::operations::metrics::page;
use crate::sentinel::promotion::wipe;

#[test]
fn who_is_left_without_a_majority_says_so() {
    let mut nodes = Nodes::create_with(3, 0, &["cluster-node-timeout 2000"]);
    assert_eq!(nodes.list[0].info("cairn_underreplicated_shards"), "0");
    (1..3).for_each(|at| nodes.list[at].kill());
    let told = |line: &str| nodes.ask(0, line).map(|reply| reply.text()).unwrap_or_default();
    wait_for("three shards that lack voters", || {
        told("INFO raft").contains("cairn_underreplicated_shards:3\r\n").then_some(())
    });
    wait_for("a cluster that is down", || told("CLUSTER INFO").contains("cluster_state:fail\r\n").then_some(()));
    wait_for("no links", || (told("CLUSTER NODES").matches(" disconnected").count() == 2).then_some(()));
    assert!(nodes.client(0).run("CLUSTER LINKS").elements().is_empty());
    let shards = told("CLUSTER SHARDS");
    let count = |health: &str| shards.matches(&format!("{:?}", health.as_bytes())).count();
    assert_eq!((count("online"), count("fail")), (1, 2), "{shards}");
    (1..3).for_each(|at| nodes.list[at].restart());
    nodes.await_whole();
}

#[test]
fn a_node_that_refuses_all_commands_is_not_ready() {
    let http = format!("http-port {FREE_PORT}");
    let mut nodes = Nodes::launch_with(3, &["cluster-node-timeout 0", "cluster-replication-factor 1", &http]);
    nodes.form(0);
    wait_for("three metadata voters", || nodes.votes_in_meta(&[0, 1, 2]).then_some(()));
    let says =
        |nodes: &Nodes, text| page(port_of(&nodes.list[0], "http-port"), "/readyz").1.contains(text).then_some(());
    wait_for("readiness", || says(&nodes, "ok"));
    for (command, expected) in [("DELSLOTS", "a slot has no owner"), ("ADDSLOTS", "ok")] {
        assert_eq!(nodes.client(0).run(&format!("CLUSTER {command} 0")), Value::ok());
        wait_for(expected, || says(&nodes, expected));
    }
    nodes.list[2].kill();
    wait_for("the reason", || says(&nodes, "cluster-require-full-coverage"));
    assert_eq!(nodes.client(0).run("CONFIG SET cluster-require-full-coverage no"), Value::ok());
    wait_for("readiness", || says(&nodes, "ok"));
}

#[test]
fn a_member_that_returns_empty_is_not_ready() {
    let mut nodes = Nodes::create_with(3, 0, &[&format!("http-port {FREE_PORT}")]);
    wipe(&mut nodes.list[2]);
    nodes.list[2].restart();
    let http_port = port_of(&nodes.list[2], "http-port");
    wait_for("the reason", || page(http_port, "/readyz").1.contains("has the address of a member").then_some(()));
}

#[test]
fn a_node_timeout_of_zero_fails_only_a_node_that_is_down() {
    let mut nodes = Nodes::create_with(3, 0, &["cluster-node-timeout 0"]);
    let dead = nodes.id(2);
    nodes.list[2].kill();
    wait_for("one failed node", || {
        let shown = nodes.client(0).run("CLUSTER NODES").text();
        shown.lines().all(|line| line.contains(",fail ") == line.starts_with(&dead)).then_some(())
    });
}

#[test]
fn a_replica_that_is_not_heard_is_not_shown_as_one() {
    let mut nodes = Nodes::create(6, 1);
    let master = nodes.master_of(0, "foo");
    let replica = nodes.replica_of(master);
    let lines = |nodes: &Nodes, at: usize| nodes.client(at).run("INFO replication").text();
    wait_for("its replica", || lines(&nodes, master).contains("connected_slaves:1\r\n").then_some(()));
    nodes.list[replica].process().stop();
    wait_for("a master without replicas", || {
        let role = nodes.client(master).run("ROLE").elements();
        (lines(&nodes, master).contains("connected_slaves:0\r\n") && role[2].elements().is_empty()).then_some(())
    });
    wait_for("a shard that lacks a voter", || {
        (nodes.list[master].info("cairn_underreplicated_shards") != "0").then_some(())
    });
    nodes.list[replica].process().signal(Signal::CONT);
    wait_for("its replica again", || lines(&nodes, master).contains("connected_slaves:1\r\n").then_some(()));
    wait_for("its master", || lines(&nodes, replica).contains("master_link_status:up\r\n").then_some(()));
    nodes.await_whole();
}

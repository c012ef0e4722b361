//! A cluster of the previous release is upgraded node by node under load. One node is downgraded once in between.

use rustix::process::Signal;

use super::failover::Load;
use crate::harness::nodes::Nodes;
use crate::harness::server::CAIRN;
use crate::harness::tools::released;
use crate::harness::{Value, skip, wait_for};

#[test]
#[ignore = "needs Python and the previous release"]
fn a_cluster_is_upgraded_node_by_node() {
    let Some(release) = released() else {
        skip("previous-release", "its server was not built, because this checkout lacks its commit");
        return;
    };
    let mut nodes = Nodes::create_of(release, 6, 1);
    upgrade(&mut nodes, &[0, 1, 2, 3]);
    // The previous release must be able to read everything that is written while both releases run in one cluster, and
    // afterwards as long as hold-formats is set. It replies -LOADING while it starts, so requests may fail.
    let load = Load::start(&nodes, "bare");
    replace(&mut nodes, 1, release);
    assert!(nodes.list[0].info("cairn_outdated_nodes").is_empty());
    let said = load.finish();
    assert!(said.contains(" twice 0 "), "{said}");
    upgrade(&mut nodes, &[1, 4, 5]);
}

/// An upgrade ends with this switch if the release has new formats. `hold-formats` keeps the first formats until then.
#[test]
#[ignore = "needs Python"]
fn a_cluster_switches_to_new_formats_without_a_failed_request() {
    let nodes = Nodes::create_with(3, 0, &["hold-formats yes"]);
    let load = Load::start(&nodes, "defaults");
    // JSON needs newer formats than the first. The keys a, b and c are on three shards.
    let write_json = |key: &str| nodes.client(nodes.master_of(0, key)).run(&format!("JSON.SET {{{key}}}json $ 1"));
    for node in &nodes.list {
        let refusal = write_json("a");
        assert!(refusal.text().contains("hold-formats"), "{refusal:?}");
        assert_eq!(node.client().run("CONFIG SET hold-formats no"), Value::ok());
    }
    for key in ["a", "b", "c"] {
        wait_for("the new formats", || (write_json(key) == Value::ok()).then_some(()));
    }
    let said = load.finish();
    assert!(said.contains(" failed 0 "), "{said}");
}

/// Upgrades these nodes under load, without a failed request.
fn upgrade(nodes: &mut Nodes, places: &[usize]) {
    let load = Load::start(nodes, "defaults");
    places.iter().for_each(|&at| replace(nodes, at, CAIRN));
    let said = load.finish();
    assert!(said.contains(" failed 0 "), "{said}");
}

/// Stops a node cleanly and starts another binary on its data.
fn replace(nodes: &mut Nodes, at: usize, program: &'static str) {
    nodes.list[at].process().signal(Signal::TERM);
    assert!(nodes.list[at].process().end().success());
    nodes.list[at].restart_as(program);
    nodes.await_whole();
}

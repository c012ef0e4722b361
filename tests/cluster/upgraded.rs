//! A cluster of the previous release is upgraded node by node under load; one node goes back once on the way.

use rustix::process::Signal;

use super::failover::Load;
use crate::harness::nodes::Nodes;
use crate::harness::server::CAIRN;
use crate::harness::tools::released;

#[test]
fn a_cluster_is_upgraded_node_by_node() {
    let Some(release) = released() else {
        eprintln!("skipped: the release's server was not built, as its commit is not in this checkout");
        return;
    };
    let mut nodes = Nodes::create_of(release, 6, 1);
    let load = Load::start(&nodes, "defaults");
    for at in 0..4 {
        replace(&mut nodes, at, CAIRN);
    }
    // The previous release must be able to read everything that is written while both run in one cluster, and
    // afterwards as long as hold-formats is set.
    replace(&mut nodes, 1, release);
    assert!(nodes.list[0].info("cairn_outdated_nodes").is_empty());
    for at in [1, 4, 5] {
        replace(&mut nodes, at, CAIRN);
    }
    let said = load.finish();
    assert!(said.contains(" failed 0 ") && said.contains(" twice 0 "), "{said}");
}

/// Stops a node cleanly and starts another program on its data.
fn replace(nodes: &mut Nodes, at: usize, program: &'static str) {
    nodes.list[at].process().signal(Signal::TERM);
    assert!(nodes.list[at].process().end().success());
    nodes.list[at].restart_as(program);
    nodes.await_whole();
}

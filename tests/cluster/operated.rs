//! The tasks of an operator, by `cairn-admin` on six nodes under load.

use super::failover::Load;
use crate::admin::Admin;
use crate::harness::Directory;
use crate::harness::nodes::{Nodes, address};

fn cluster(further: &str) -> (Nodes, Admin) {
    let nodes = Nodes::create_with(6, 1, &["admin-port FREE-PORT", further]);
    let admin = Admin::of(&nodes.list);
    admin.await_well();
    (nodes, admin)
}

/// Starts a node that belongs to no cluster, and returns its address.
fn new_node(nodes: &mut Nodes) -> String {
    nodes.add();
    nodes.await_answers();
    address(nodes.list.last().expect("it was added").port)
}

fn slot_counts(admin: &Admin) -> Vec<u64> {
    admin.json("shards").as_array().into_iter().flatten().filter_map(|shard| shard["slot_count"].as_u64()).collect()
}

#[test]
fn a_cluster_grows_and_shrinks_without_a_failed_request() {
    let (mut nodes, admin) = cluster("");
    let (load, new) = (Load::start(&nodes, "defaults"), new_node(&mut nodes));
    admin.says("drain nobody", 1, "`cairn-admin nodes`");
    admin.says(&format!("move 99999 {new}"), 1, "up to 16383");
    admin.does(&format!("join {new}"));
    admin.says("rebalance --dry-run", 0, "would move");
    assert_eq!(slot_counts(&admin).len(), 3);
    // The caller goes away, and another one follows.
    let begun = admin.json("rebalance --no-wait");
    admin.does(&format!("follow {}", begun["operations"][0].as_str().expect("an id")));
    assert_eq!(slot_counts(&admin), [4096; 4]);
    admin.does(&format!("move 16000-16009,8000 {new}"));
    admin.does(&format!("remove {new}"));
    admin.await_status(0, "6 of 6 nodes answer; shards: 3");
    let said = load.finish();
    assert!(said.contains(" failed 0 ") && said.contains(" twice 0 "), "{said}");
}

#[test]
#[ignore = "long: `cargo xtask verify` runs it"]
fn masters_change_and_nodes_restart_without_a_failed_request() {
    let backups = Directory::new();
    let (nodes, admin) = cluster(&format!("backup-dir {}", backups.path().display()));
    let load = Load::start(&nodes, "defaults");
    assert!(admin.json("hot-keys --seconds 2")["keys"][0]["amount"].is_u64());
    admin.does("backup");
    admin.does("set slowlog-max-len 7");
    assert_eq!(nodes.client(5).run("CONFIG GET slowlog-max-len").elements()[1].text(), "7");
    let replica = nodes.replica_of(nodes.masters(0)[0]);
    admin.does(&format!("failover {}", address(nodes.list[replica].port)));
    assert_eq!(nodes.list[replica].info("role"), "master");
    admin.await_well();
    admin.says("upgrade", 0, "nothing to do");
    let before: Vec<String> = nodes.list.iter().map(|node| node.info("run_id")).collect();
    admin.does("upgrade --all --timeout 60");
    assert!(nodes.list.iter().all(|node| !before.contains(&node.info("run_id"))));
    let said = load.finish();
    assert!(said.contains(" failed 0 "), "{said}");
}

#[test]
#[ignore = "long: `cargo xtask verify` runs it"]
fn a_dead_master_is_replaced() {
    let (mut nodes, admin) = cluster("");
    let load = Load::start(&nodes, "bare");
    let (new, dead) = (new_node(&mut nodes), nodes.masters(0)[0]);
    nodes.list[dead].kill();
    admin.await_status(5, "`cairn-admin replace");
    admin.says("upgrade --all", 1, "No node is restarted");
    admin.does(&format!("replace {} {new}", address(nodes.list[dead].port)));
    admin.await_status(0, "6 of 6 nodes answer; shards: 3");
    assert!(load.finish().contains(" twice 0 "));
}

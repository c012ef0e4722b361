//! A drained node can leave without any loss of data or service.

use std::collections::BTreeSet;

use crate::harness::nodes::{Nodes, address, redis_cli_cluster};
use crate::harness::{Value, wait_for};
use crate::operations::admin_cli::Admin;

const KEYS: usize = 300;

/// Runs a command on the master of its key.
fn ask(nodes: &Nodes, line: &str) -> Value {
    let mut at = 0;
    for _ in 0..9 {
        let reply = nodes.client(at).run(line);
        if !reply.is_error("MOVED ") {
            return reply;
        }
        let port = reply.text().rsplit(':').next().and_then(|port| port.parse().ok());
        at = nodes.place(port.expect("a redirection ends with a port"));
    }
    panic!("redirected without an end")
}

/// All keys of the cluster.
fn scan(nodes: &Nodes) -> BTreeSet<String> {
    let (mut cursor, mut found) = ("0".to_owned(), BTreeSet::new());
    loop {
        let page = ask(nodes, &format!("CLUSTERSCAN {cursor} COUNT 20"));
        let elements = page.elements();
        let [next, keys] = &elements[..] else { panic!("{elements:?}") };
        found.extend(keys.elements().iter().map(Value::text));
        cursor = next.text();
        if cursor == "0" {
            return found;
        }
    }
}

#[test]
#[ignore = "needs redis-cli"]
fn a_master_without_replicas_is_drained_and_leaves() {
    let nodes = Nodes::create(4, 0);
    for number in 0..KEYS {
        assert_eq!(ask(&nodes, &format!("SET key-{number} {number}")), Value::ok());
    }
    let leaving = nodes.id(3);
    let too_many = format!("CLUSTER DRAIN {}", nodes.id(2));
    assert_eq!(nodes.client(0).run(&format!("CLUSTER DRAIN {leaving}")), Value::ok());
    let refusal = nodes.client(0).run(&too_many);
    assert!(refusal.is_error("ERR Only 2 other nodes would be left"), "{refusal:?}");
    assert_eq!(scan(&nodes).len(), KEYS, "each key is found while slots move");
    wait_for("the end of the drain", || {
        let operations = nodes.client(1).run("CLUSTER OPERATIONS");
        let is_drain = |known: &&Value| known.elements()[3] == Value::bulk("drain");
        let drain = operations.elements().iter().find(is_drain)?.elements();
        (drain[7] == Value::bulk("done")).then_some(())
    });
    let (succeeded, said) = redis_cli_cluster(&["del-node", &address(nodes.list[0].port), &leaving]);
    assert!(succeeded, "{said}");
    assert_eq!(scan(&nodes).len(), KEYS);
}

#[test]
#[ignore = "slow"]
fn a_dead_master_without_slots_is_replaced() {
    let mut nodes = Nodes::create_with(3, 0, &["admin-port FREE-PORT", "cluster-node-timeout 2000"]);
    let admin = Admin::of(&nodes.list[..1]);
    (0..2).for_each(|_| nodes.add());
    nodes.await_answers();
    let [old, new] = [3, 4].map(|at| address(nodes.list[at].port));
    wait_for("the fourth node", || (admin.run(&format!("join {old}")).0 == 0).then_some(()));
    admin.await_well();
    let replace = format!("replace {old} {new}");
    wait_for("a possible replacement", || (admin.run(&format!("{replace} --dry-run")).0 == 0).then_some(()));
    nodes.list[3].kill();
    wait_for("its start", || (admin.run(&format!("{replace} --no-wait")).0 == 0).then_some(()));
    admin.await_well();
}

#[test]
fn a_cluster_of_two_nodes_is_at_risk_until_a_third_one_joins() {
    let mut nodes = Nodes::create_with(3, 0, &["admin-port FREE-PORT"]);
    let admin = Admin::of(&nodes.list[..2]);
    admin.await_well();
    let remove = format!("remove {}", address(nodes.list[2].port));
    admin.says(&remove, 1, "keeps no hidden replicas");
    admin.does(&format!("{remove} --force"));
    admin.await_status(5, "is one of only two nodes");
    nodes.add();
    nodes.await_answers();
    let join = format!("join {}", address(nodes.list[3].port));
    wait_for("the third node", || (admin.run(&join).0 == 0).then_some(()));
    admin.await_well();
}

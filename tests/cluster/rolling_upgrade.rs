//! A cluster of the previous release is upgraded node by node under load. One node is downgraded once in between.

use rustix::process::Signal;

use super::failover::Load;
use crate::harness::nodes::Nodes;
use crate::harness::server::{CAIRN, FILE};
use crate::harness::tools::released;
use crate::harness::{Value, skip, wait_for};

const INCREMENT: &str = "return redis.call('INCR', KEYS[1])";
/// The formats of 0.3.0 allow no write after MEMORY USAGE.
const MEASURE_AND_INCREMENT: &str = "redis.call('MEMORY', 'USAGE', KEYS[1]) return redis.call('INCR', KEYS[1])";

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

#[test]
#[ignore = "needs the previous release"]
fn a_cluster_that_holds_the_formats_of_0_3_runs_scripts_and_goes_back() {
    let Some(release) = released() else {
        return skip("previous-release", "its server was not built, because this checkout lacks its commit");
    };
    let mut nodes = Nodes::create_of(release, 3, 0);
    let file = nodes.list[0].directory().join(FILE);
    let original = std::fs::read_to_string(&file).unwrap();
    std::fs::write(&file, format!("{original}\nhold-formats 0.3.0\n")).unwrap();
    let mut count = 0;
    for program in [CAIRN, release] {
        for at in 0..3 {
            replace(&mut nodes, at, program);
            // Version 0.3.0 has to read a snapshot, and the entries after it.
            wait_for("a snapshot", || (nodes.client(at).run("SAVE") == Value::ok()).then_some(()));
            count += 1;
            for key in ["a", "b", "c"] {
                assert_eq!(eval(&nodes, key, INCREMENT), Value::Integer(count));
            }
        }
        assert_eq!(on_master(&nodes, "a", &[b"JSON.SET", b"{a}json", b"$", b"1"]), Value::ok());
        std::fs::write(&file, &original).unwrap();
    }
}

#[test]
fn one_node_holds_the_formats_of_0_3_for_all_shards() {
    let mut nodes = Nodes::create_with(3, 0, &["hold-formats 0.3.0"]);
    for at in [1, 2] {
        assert_eq!(nodes.client(at).run("CONFIG SET hold-formats no"), Value::ok());
        assert_eq!(nodes.client(at).run("CONFIG REWRITE"), Value::ok());
    }
    // A restarted node has to learn of the hold again.
    replace(&mut nodes, 1, CAIRN);
    for key in ["a", "b", "c"] {
        assert_eq!(eval(&nodes, key, INCREMENT), Value::Integer(1));
        assert!(eval(&nodes, key, MEASURE_AND_INCREMENT).is_error("ERR"));
    }
    assert_eq!(nodes.client(0).run("CONFIG SET hold-formats no"), Value::ok());
    for key in ["a", "b", "c"] {
        wait_for("the new formats", || (eval(&nodes, key, MEASURE_AND_INCREMENT) == Value::Integer(2)).then_some(()));
    }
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

/// Runs a command on the master of `key`. A restarted node takes its shard back, so the master may just have changed.
fn on_master(nodes: &Nodes, key: &str, words: &[&[u8]]) -> Value {
    wait_for("the master of a key", || {
        Some(nodes.client(nodes.master_of(0, key)).call(words)).filter(|reply| !reply.is_error("MOVED"))
    })
}

fn eval(nodes: &Nodes, key: &str, script: &str) -> Value {
    on_master(nodes, key, &[b"EVAL", script.as_bytes(), b"1", key.as_bytes()])
}

/// Upgrades these nodes under load, without a failed request.
fn upgrade(nodes: &mut Nodes, places: &[usize]) {
    let load = Load::start(nodes, "defaults");
    for &at in places {
        // Version 0.3.0 can exit before its successor is announced, so the manual says to fail over first.
        if nodes.masters(at).contains(&at) {
            let replica = nodes.replica_of(at);
            wait_for("a failover", || (nodes.client(replica).run("CLUSTER FAILOVER") == Value::ok()).then_some(()));
            nodes.await_whole();
        }
        replace(nodes, at, CAIRN);
    }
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

//! BullMQ, redis-py's Lock and a Django cache, which rely on scripts: on one server, and on a cluster that loses its
//! leader meanwhile.

use crate::harness::nodes::Nodes;
use crate::harness::tools::{end_working, run_python, start_working};
use crate::harness::{Directory, Server, Value, wait_for};

/// Scripts of `tests/python`. `work.py` says how they are told to end.
const SCRIPTS: [&str; 3] = ["bullmq_jobs.py", "locks.py", "django_cache.py"];

/// A key in the slot that all of them use.
const KEY: &str = "{shop}";

#[test]
#[ignore = "needs Python"]
fn queues_locks_and_caches_work() {
    for script in SCRIPTS {
        let server = Server::start(&[]);
        run_python(script, server.port, &[]);
    }
}

#[test]
#[ignore = "needs Python"]
fn they_work_on_while_leaders_are_killed() {
    let mut nodes = Nodes::create_with(6, 1, &["cluster-node-timeout 2000"]);
    let library = b"#!lua name=known\nredis.register_function('known', function() return 'everywhere' end)";
    assert_eq!(nodes.client(nodes.masters(0)[0]).call(&[b"FUNCTION", b"LOAD", library]), Value::bulk("known"));
    assert_known_everywhere(&nodes);
    let directory = Directory::new();
    let working = start_working(&SCRIPTS, nodes.list.iter().map(|node| node.port), &directory);
    for _ in 0..2 {
        let leader = nodes.master_of(0, KEY);
        nodes.list[leader].kill();
        let other = usize::from(leader == 0);
        wait_for("another leader", || (nodes.master_of(other, KEY) != leader).then_some(()));
        nodes.list[leader].restart();
        nodes.await_whole();
    }
    end_working(working);
    assert_known_everywhere(&nodes);
}

/// A library that one node has loaded is known on all.
fn assert_known_everywhere(nodes: &Nodes) {
    for master in nodes.masters(0) {
        assert_eq!(nodes.client(master).run("FCALL known 0"), Value::bulk("everywhere"));
    }
}

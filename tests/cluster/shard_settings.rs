//! `CONFIG SET` of a shard's directives on the normal port, where every node also holds hidden replicas of other shards.

use crate::harness::nodes::Nodes;
use crate::harness::{Value, wait_for};

#[test]
fn each_shard_has_its_own_settings_and_keeps_them_after_a_failover() {
    let nodes = Nodes::create(6, 1);
    let limit_of = |at: usize| nodes.client(at).run("CONFIG GET maxmemory").elements()[1].text();
    let masters = nodes.masters(0);
    for (done, &master) in masters.iter().enumerate() {
        assert!(masters[done..].iter().all(|&at| limit_of(at) == "0"), "another shard's value is shown");
        assert_eq!(nodes.client(master).run("CONFIG SET maxmemory 1"), Value::ok());
    }
    let refuses_writes = |key: &str| {
        let reply = nodes.client(nodes.master_of(0, key)).run(&format!("SET {key} 1"));
        // The first key of a shard still fits.
        reply.is_error("OOM ").then_some(())
    };
    for key in ["a", "b", "c"] {
        wait_for("the memory limit of each shard", || refuses_writes(key));
    }

    let replica = nodes.replica_of(nodes.master_of(0, "a"));
    assert_eq!(nodes.client(replica).run("CLUSTER FAILOVER"), Value::ok());
    // A new master proposes the settings of its file before its first write.
    wait_for("the new master", || (nodes.client(replica).run("PERSIST a") == Value::Integer(0)).then_some(()));
    assert_eq!(limit_of(replica), "1");
}

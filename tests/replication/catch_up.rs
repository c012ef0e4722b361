//! A replica that was away gets the log if the master has kept it, and otherwise a snapshot.

use std::time::Duration;

use crate::harness::trio::Trio;
use crate::harness::{Client, TIMEOUT, Value, wait_for, wait_within, wire};

/// Stops a follower while the master writes more than it keeps in memory, and takes a snapshot. Returns whether the
/// follower has needed that snapshot.
fn needs_snapshot(retention_seconds: &str, purge_timeout: Duration) -> bool {
    let mut trio =
        Trio::start(&["--log-retention-seconds", retention_seconds, "--election-timeout-ms", "1500", "3000"]);
    let leader = trio.leader();
    let away = trio.others(leader)[0];
    let mut client = trio.nodes[leader].client();
    assert_eq!(client.run("SET state old"), Value::ok());
    trio.level();
    trio.nodes[away].kill();
    let first_missed = trio.nodes[leader].info("raft_applied_index").parse::<u64>().expect("an index") + 1;
    for _ in 0..24 {
        assert_eq!(client.call(&[b"SET", b"traffic", &[b'x'; 512 << 10]]), Value::ok());
    }
    for line in ["SET state new", "SAVE"] {
        assert_eq!(client.run(line), Value::ok());
    }
    let shard = client.run("SHARDCOPY LIST").elements()[3].elements()[0].text();
    let is_purged = || client.run(&format!("SHARDCOPY LOG {shard} {first_missed}")).is_error("LOGGAP").then_some(());
    // A purge waits until the appends to the dead follower have failed.
    wait_within(purge_timeout, is_purged);
    trio.nodes[away].relaunch();
    wait_for("the new state", || {
        let mut reader = Client::try_connect(wire::local(trio.nodes[away].port), TIMEOUT).ok()?;
        let state = reader.run("GET state");
        assert!(state.is_error("LOADING") || ["old", "new"].map(Value::bulk).contains(&state), "{state:?}");
        (state == Value::bulk("new")).then_some(())
    });
    trio.nodes[away].process().output().contains("loading the leader's snapshot")
}

#[test]
#[ignore = "slow"]
fn a_replica_gets_the_log_within_the_retention_time() {
    assert!(!needs_snapshot("300", Duration::from_secs(5)));
    assert!(needs_snapshot("0", TIMEOUT));
}

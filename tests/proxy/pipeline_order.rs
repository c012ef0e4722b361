//! `proxy-pipeline-order`.

use std::time::Duration;

use super::{KEYS, block, check, cluster_with_sidecar, counter, receive, send};
use crate::harness::{Value, wait_for, wait_within};

/// The first shard is paused, so a command that does not wait for it shows on the second.
#[test]
fn a_command_overtakes_a_write_on_another_shard_only_as_configured() {
    let (nodes, sidecar) = cluster_with_sidecar(&[]);
    let [payload, queue, _] = KEYS;
    let (client, observer) = (&mut sidecar.client(), &mut nodes.client(1));
    for (order, command, overtakes) in [
        ("queues", "LPUSH # 1", false),
        ("queues", "ZADD # 1 a", false),
        ("queues", "XADD # 1 a b", false),
        ("queues", r#"EVAL "return redis.call('incr', KEYS[1])" 1 #"#, false),
        ("queues", "INCR #", true),
        ("shard", "LPUSH # 1", true),
        ("strict", "INCR #", false),
    ] {
        check(client, &[format!("CONFIG SET proxy-pipeline-order {order} => OK")]);
        check(&mut nodes.client(0), &["CLIENT PAUSE 60000 WRITE => OK"]);
        send(client, &[format!("SET {payload} 1"), command.replace('#', queue), format!("EXISTS {queue}")]);
        let has_run = || (observer.run(&format!("EXISTS {queue}")) == Value::Integer(1)).then_some(());
        match overtakes {
            true => wait_for("a command that goes ahead", has_run),
            false => assert_eq!(wait_within(Duration::from_millis(300), has_run), None, "{order}: {command}"),
        }
        check(&mut nodes.client(0), &["CLIENT UNPAUSE => OK"]);
        let replies = [(); 3].map(|()| receive(client));
        assert_eq!([&replies[0], &replies[2]], ["OK", "1"]);
        check(client, &[format!("DEL {queue} => 1")]);
    }
}

#[test]
fn a_long_pipeline_commits_together_and_keeps_its_replies() {
    let (nodes, sidecar) = cluster_with_sidecar(&[]);
    let [a, b, c] = KEYS;
    let client = &mut sidecar.client();
    let round = |n: u32| {
        [
            format!("RPUSH {a} {n} => {n}"),
            format!("RPUSH {b} {n} => {n}"),
            format!("LRANGE {a} -1 -1 => [{n}]"),
            format!("INCR {b} => -WRONGTYPE Operation against a key holding the wrong kind of value"),
            format!("MSET {a}last {n} {c}last {n} => OK"),
        ]
    };
    let mut waiter = block(&nodes.list[0], &nodes.list[2], &format!("BLPOP {c} 0"));
    let last = [format!("RPUSH {c} job => 1"), format!("DEL {c} => 0")];
    let before = counter(&nodes.list[0], "raft_commit_index");
    check(client, &(1..=100).flat_map(round).chain(last).collect::<Vec<_>>());
    let entries = counter(&nodes.list[0], "raft_commit_index") - before;
    assert!(entries < 40, "{entries} entries");
    assert_eq!(receive(&mut waiter), format!("[{c} job]"));

    // The transaction is refused as a whole, but the pops must still run.
    check(client, &["CONFIG SET maxmemory 1 => OK"]);
    let full = "-OOM command not allowed when used memory > 'maxmemory'.";
    let round =
        |n: u32| [format!("LPOP {a} => {n}"), format!("RPUSH {b} x => {full}"), format!("RPUSH {c} x => {full}")];
    check(client, &(1..=10).flat_map(round).collect::<Vec<_>>());
}

//! `leader-zone`: the masters move to that zone, and return there after a failure.

use crate::harness::nodes::Nodes;
use crate::harness::trio::Trio;
use crate::harness::{Value, wait_for};

#[test]
fn the_master_returns_to_its_zone_after_a_failure() {
    let mut trio = Trio::start(&["--leader-zone", "home"]);
    wait_for("three voters", || trio.all_vote().then_some(()));
    let preferred = trio.others(trio.leader())[0];
    assert_eq!(trio.nodes[preferred].client().run("CONFIG SET availability-zone home"), Value::ok());
    wait_for("a master in the zone", || (trio.leader() == preferred).then_some(()));

    trio.nodes[preferred].kill();
    trio.write_somewhere(&trio.others(preferred), &[b"SET", b"key", b"1"]);
    trio.nodes[preferred].restart();
    assert_eq!(trio.nodes[preferred].client().run("CONFIG SET availability-zone home"), Value::ok());
    wait_for("a master in the zone", || (trio.leader() == preferred).then_some(()));
    assert_eq!(trio.nodes[preferred].client().run("GET key"), Value::bulk("1"));
}

#[test]
#[ignore = "slow"]
fn the_master_stays_while_the_replica_in_its_zone_is_held_up() {
    let trio = Trio::start(&["--leader-zone", "home", "--enable-debug-command", "yes"]);
    wait_for("three voters", || trio.all_vote().then_some(()));
    let leader = trio.leader();
    let preferred = trio.others(leader)[0];
    let mut held_up = trio.nodes[preferred].client();
    assert_eq!(held_up.run("CONFIG SET availability-zone home"), Value::ok());
    held_up.send(b"DEBUG SLEEP 17\r\n").expect("the connection is open");
    let mut master = trio.nodes[leader].client();
    assert_eq!(master.run("BLPOP never 14"), Value::Null);
    assert_eq!(master.run("SET key 1"), Value::ok());
}

#[test]
fn a_replica_that_is_elected_while_it_is_held_up_hands_over() {
    let trio = Trio::start(&["--enable-debug-command", "yes"]);
    wait_for("three voters", || trio.all_vote().then_some(()));
    let leader = trio.leader();
    let slow = trio.others(leader)[0];
    let mut held_up = trio.nodes[slow].client();
    held_up.send(b"DEBUG SLEEP 600\r\n").expect("the connection is open");
    let mut master = trio.nodes[leader].client();
    let term = || trio.nodes[leader].info("raft_term");
    let before = term();
    assert_eq!(master.run(&format!("FAILOVER TO 127.0.0.1 {}", trio.nodes[slow].port)), Value::ok());
    wait_for("an election", || (term() != before).then_some(()));
    trio.write_somewhere(&trio.others(slow), &[b"SET", b"key", b"1"]);
}

#[test]
fn only_a_visible_replica_becomes_the_master_of_a_shard() {
    let nodes = Nodes::create_with(6, 1, &["leader-zone home"]);
    nodes.await_whole();
    let mut masters = nodes.masters(0);
    let preferred = nodes.replica_of(masters[0]);
    assert_eq!(nodes.client(preferred).run("CONFIG SET availability-zone home"), Value::ok());
    masters[0] = preferred;
    masters.sort_unstable();
    wait_for("a master in the zone, and the others where they were", || {
        let mut now = nodes.masters(0);
        now.sort_unstable();
        (now == masters).then_some(())
    });
}

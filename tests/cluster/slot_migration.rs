//! Slot migration while clients write: no write is lost or duplicated, whichever node dies meanwhile.

use std::assert_matches;
use std::collections::BTreeMap;
use std::time::Duration;

use crate::harness::load::Load;
use crate::harness::nodes::{Nodes, address, redis_cli_cluster};
use crate::harness::wire::encode;
use crate::harness::{Client, Dice, Value, wait_for, wait_within};

/// Sends a command to the master of its keys. Like a cluster client, it starts at `at` and follows redirections.
fn ask(nodes: &Nodes, at: &mut usize, line: &str) -> Value {
    for _ in 0..16 {
        let reply = nodes.client(*at).run(line);
        if !reply.is_error("MOVED ") {
            return reply;
        }
        let port = reply.text().rsplit(':').next().and_then(|port| port.parse().ok());
        *at = nodes.place(port.expect("a redirection ends with a port"));
    }
    panic!("redirected without an end")
}

/// Increments the counter on its master, and returns that master's index.
fn count(nodes: &Nodes, mut at: usize, counted: &mut i64) -> usize {
    *counted += 1;
    assert_eq!(ask(nodes, &mut at, "INCR {a}counter"), Value::Integer(*counted));
    at
}

fn tool(arguments: &[&str]) {
    let (succeeded, said) = redis_cli_cluster(arguments);
    assert!(succeeded && !said.contains("[ERR]"), "{arguments:?}: {said}");
}

#[test]
#[ignore = "needs redis-cli"]
fn slots_move_under_load_and_whoever_dies() {
    let mut nodes = Nodes::create(6, 1);
    let ports: Vec<u16> = nodes.list.iter().map(|node| node.port).collect();
    let (mut source, target) = (nodes.master_of(0, "{a}"), nodes.master_of(0, "{b}"));
    assert_ne!(source, target);
    // A key of each type, and one with a TTL.
    for line in ["SET {a}string 1 EX 1000", "HSET {a}hash f v", "RPUSH {a}list 1 2", "XADD {a}stream 1-1 f v"] {
        let reply = ask(&nodes, &mut source, line);
        assert!(!reply.is_error(""), "{line}: {reply:?}");
    }
    let mut blocked = nodes.client(source);
    blocked.send(&encode(&[b"BLPOP", b"{a}nothing", b"0"])).expect("it is connected");
    let load = Load::start("{a}load", &ports, 2);

    let mut counted = 0;
    at_once(&nodes, source, target, &mut counted);
    assert!(blocked.reply().expect("a reply").is_error("MOVED "), "a blocked client is sent to the new master");
    let mut client = nodes.client(target);
    assert_eq!(client.run("HGET {a}hash f"), Value::bulk("v"));
    assert_eq!(client.run("XLEN {a}stream"), Value::Integer(1));
    assert_matches!(client.run("TTL {a}string"), Value::Integer(1..=1000));
    let has_none = || nodes.client(source).run("KEYS {a}*").elements().is_empty();
    wait_for("the old master without the keys", || has_none().then_some(()));

    // Slot by slot, as redis-cli does it with any server. It begins only if all nodes show the same slots.
    nodes.await_whole();
    let (first, from, to) = (address(ports[0]), nodes.id(target), nodes.id(source));
    let reshard = ["reshard", &first, "--cluster-from", &from, "--cluster-to", &to, "--cluster-slots", "3"];
    tool(&[&reshard[..], &["--cluster-yes"]].concat());
    let shown = nodes.client(source).run("CLUSTER NODES").text();
    assert!(!shown.contains("-<-"), "no slot stays open: {shown}");
    nodes.await_whole();
    tool(&["rebalance", &first, "--cluster-threshold", "0"]);
    count(&nodes, source, &mut counted);

    // The source master dies during the migration. Its replica continues.
    let now = count(&nodes, target, &mut counted);
    let other = if now == target { source } else { target };
    let slot = nodes.client(0).run("CLUSTER KEYSLOT {a}").text();
    let line = format!("CLUSTER MIGRATESLOTS SLOTSRANGE {slot} {slot} NODE {}", nodes.id(other));
    let earlier = migration_states(&nodes.client(now).run("CLUSTER OPERATIONS"));
    assert_eq!(nodes.client(now).run(&line), Value::ok());
    nodes.list[now].kill();
    await_new_migration(&nodes, other, &earlier);
    assert_eq!(nodes.client(other).run("GET {a}counter"), Value::bulk(&counted.to_string()));
    let book = load.finish();
    assert!(book.acknowledged.len() > 100, "{} writes", book.acknowledged.len());
    book.check(&mut nodes.client(other));
    nodes.list[now].restart();
    nodes.await_whole();
}

#[test]
fn lifting_the_rate_limit_ends_the_pause_of_a_migration() {
    let nodes = Nodes::create(3, 0);
    let target = nodes.master_of(0, "{b}");
    let mut source = nodes.client(nodes.master_of(0, "{a}"));
    let mut dice = Dice(1);
    let noise: Vec<u8> = (0..1 << 15).flat_map(|_| dice.bits().to_le_bytes()).collect();
    assert_eq!(source.call(&[b"SET", b"{a}key", &noise]), Value::ok());
    assert_eq!(source.run("CONFIG SET cluster-move-bytes-per-second 1"), Value::ok());
    let used = || nodes.list[target].info("used_memory_dataset").parse::<usize>().expect("a number");
    let before = used();
    let slot = source.run("CLUSTER KEYSLOT {a}").text();
    let migrate = format!("CLUSTER MIGRATESLOTS SLOTSRANGE {slot} {slot} NODE {}", nodes.id(target));
    assert_eq!(source.run(&migrate), Value::ok());
    wait_for("the key at the target", || (used() >= before + noise.len()).then_some(()));
    let has_migrated = |source: &mut Client| source.run("EXISTS {a}key").is_error("MOVED ").then_some(());
    assert_eq!(wait_within(Duration::from_millis(500), || has_migrated(&mut source)), None);
    assert_eq!(source.run("CONFIG SET cluster-move-bytes-per-second 0"), Value::ok());
    wait_for("the end of the migration", || has_migrated(&mut source));
}

#[test]
fn a_target_without_room_gets_nothing() {
    let mut nodes = Nodes::create(3, 0);
    let (source, target) = (nodes.master_of(0, "{a}"), nodes.master_of(0, "{b}"));
    let mut client = nodes.client(source);
    let mut dice = Dice(1);
    let noise: Vec<u8> = (0..1 << 18).flat_map(|_| dice.bits().to_le_bytes()).collect();
    assert_eq!(client.call(&[b"SET", b"{a}big", &noise]), Value::ok());
    assert_eq!(nodes.client(target).run("CONFIG SET maxmemory 1mb"), Value::ok());
    let slot = client.run("CLUSTER KEYSLOT {a}").text();
    let line = format!("CLUSTER MIGRATESLOTS SLOTSRANGE {slot} {slot} NODE {}", nodes.id(target));
    let refusal = client.run(&line);
    assert!(refusal.is_error("ERR The slots stay") && refusal.text().contains("maxmemory"), "{refusal:?}");
    assert!(texts(&client.run("CLUSTER OPERATIONS")).is_empty());
    let by_hand = nodes.client(target).run(&format!("CLUSTER SETSLOT {slot} NODE {}", nodes.id(target)));
    assert!(by_hand.is_error("ERR The slots stay"), "{by_hand:?}");

    // The target runs out of memory during the migration.
    assert_eq!(client.call(&[b"SET", b"{a}other", &noise]), Value::ok());
    assert_eq!(client.run("CONFIG SET cluster-move-bytes-per-second 1000000"), Value::ok());
    assert_eq!(nodes.client(target).run("CONFIG SET maxmemory 0"), Value::ok());
    assert_eq!(client.run(&line), Value::ok());
    assert_eq!(nodes.client(target).run("CONFIG SET maxmemory 1mb"), Value::ok());
    let shown = wait_for("the end of the move", || {
        Some(format!("{:?}", texts(&client.run("CLUSTER OPERATIONS")))).filter(|shown| !shown.contains("running"))
    });
    assert!(shown.contains("failed") && shown.contains("maxmemory"), "{shown}");
    assert_eq!(client.run("STRLEN {a}big"), Value::Integer(2 << 20));
    assert_eq!(nodes.client(target).run("DBSIZE"), Value::Integer(0));

    // Two of three nodes are gone.
    (0..3).filter(|at| *at != source).for_each(|at| nodes.list[at].kill());
    let refusal = client.run(&line);
    assert!(refusal.is_error("ERR "), "{refusal:?}");
    // CLUSTER OPERATIONS needs a majority. The status shows the node's own copy of the topology.
    let status: serde_json::Value = serde_json::from_str(&client.run("ADMIN STATUS").text()).expect("it is JSON");
    let operations = status["operations"].as_array().expect("a list");
    assert!(operations.iter().map(|operation| &operation["state"]).eq(["failed"]), "{operations:?}");
}

/// Waits until the node at `at` reports the one migration that is not among `earlier` as done. A successful GET would
/// prove nothing: the target may also vote in the source's shard, and serves the slot while it is the interim leader.
fn await_new_migration(nodes: &Nodes, at: usize, earlier: &BTreeMap<String, String>) {
    wait_for("the end of the migration", || {
        let reply = Some(nodes.client(at).run("CLUSTER OPERATIONS")).filter(|reply| !reply.is_error("CLUSTERDOWN "))?;
        let mut states = migration_states(&reply);
        states.retain(|id, _| !earlier.contains_key(id));
        match states.values().map(String::as_str).collect::<Vec<_>>()[..] {
            ["running"] => None,
            ["done"] => Some(()),
            _ => panic!("the accepted migration is neither running nor done: {states:?}"),
        }
    });
}

/// The states in a reply to CLUSTER OPERATIONS, by id.
fn migration_states(operations: &Value) -> BTreeMap<String, String> {
    let fields = texts(operations);
    let values = |name: &'static str| fields.chunks(2).filter(move |pair| pair[0] == name).map(|pair| pair[1].clone());
    values("id").zip(values("state")).collect()
}

/// The fields of all operations. An error is not an empty list.
fn texts(operations: &Value) -> Vec<String> {
    assert_matches!(operations, Value::Array(_));
    operations.elements().iter().flat_map(Value::elements).map(|field| field.text()).collect()
}

/// Migrates many slots at once: with Valkey's command, back with that of Redis, and forth again.
fn at_once(nodes: &Nodes, source: usize, target: usize, counted: &mut i64) {
    let slot: u16 = nodes.client(0).run("CLUSTER KEYSLOT {a}").text().parse().expect("a slot");
    let of_source = nodes.known(0).into_iter().find(|node| node.port == nodes.list[source].port).expect("it is shown");
    let begin = of_source.slots[0].split('-').next().and_then(|begin| begin.parse().ok()).expect("a slot");
    let first = slot.saturating_sub(6).max(begin);
    let there = format!("CLUSTER MIGRATESLOTS SLOTSRANGE {first} {slot} NODE {}", nodes.id(target));
    let back = format!("CLUSTER MIGRATION IMPORT {first} {slot}");
    for (line, to) in [(&there, target), (&back, source), (&there, target)] {
        let reply = nodes.client(source).run(line);
        assert!(!reply.is_error(""), "{line}: {reply:?}");
        wait_for("the slots at their new master", || (count(nodes, source, counted) == to).then_some(()));
        let shown = texts(&nodes.client(source).run("CLUSTER GETSLOTMIGRATIONS"));
        assert!(!shown.contains(&"failed".to_owned()), "{shown:?}");
    }
}

#[test]
fn a_client_that_follows_ask_takes_an_open_slot_to_its_new_master() {
    let nodes = Nodes::create(3, 0);
    let (from, to) = (nodes.master_of(0, "{a}"), nodes.master_of(0, "{b}"));
    let (mut source, mut target) = (nodes.client(from), nodes.client(to));
    assert_eq!(source.run("SET {a}old 1"), Value::ok());
    let slot = source.run("CLUSTER KEYSLOT {a}").text();
    let open = |source: &mut Client, target: &mut Client| {
        assert_eq!(target.run(&format!("CLUSTER SETSLOT {slot} IMPORTING {}", nodes.id(from))), Value::ok());
        assert_eq!(source.run(&format!("CLUSTER SETSLOT {slot} MIGRATING {}", nodes.id(to))), Value::ok());
    };
    let ask = format!("ASK {slot} {}", address(nodes.list[to].port));
    open(&mut source, &mut target);
    assert_eq!(source.run("GET {a}new").text(), ask);
    assert!(source.run("CLUSTER NODES").text().contains(&format!("[{slot}->-")));
    assert_eq!(source.run("SET {a}new 2").text(), ask, "also once the cluster knows of the slot");
    assert_eq!(source.run("INCR {a}old"), Value::Integer(2));
    assert_eq!(source.run("EXISTS {a}old {a}new"), Value::Integer(1));
    assert!(target.run("GET {a}new").is_error("MOVED "));
    assert_eq!((target.run("ASKING"), target.run("PING").text()), (Value::ok(), "PONG".to_owned()));
    assert!(target.run("GET {a}new").is_error("MOVED "), "ASKING counts for one command");
    for client in [&mut source, &mut target] {
        assert_eq!(client.run(&format!("CLUSTER SETSLOT {slot} STABLE")), Value::ok());
    }
    assert_eq!(source.run("GET {a}new"), Value::Null);

    open(&mut source, &mut target);
    assert_eq!(target.run("ASKING"), Value::ok());
    assert_eq!(target.run("SET {a}new 2"), Value::ok());
    assert_eq!(target.run("MGET {a}old {a}new").elements(), [Value::bulk("2"), Value::bulk("2")]);
    wait_for("a redirection", || source.run("GET {a}old").is_error("MOVED ").then_some(()));
    // The tool that had opened the slot continues.
    assert_eq!(source.run(&format!("MIGRATE 127.0.0.1 {} {{a}}old 0 1000", nodes.list[to].port)).text(), "NOKEY");
    assert_eq!(source.run(&format!("CLUSTER SETSLOT {slot} NODE {}", nodes.id(to))), Value::ok());

    // The migration back is throttled, so that copying the keys takes too long.
    assert_eq!(target.run("CONFIG SET cluster-move-bytes-per-second 1"), Value::ok());
    assert_eq!(source.run(&format!("CLUSTER SETSLOT {slot} IMPORTING {}", nodes.id(to))), Value::ok());
    assert_eq!(source.run("ASKING"), Value::ok());
    let reply = source.run("SET {a}third 3");
    assert!(reply.is_error("TRYAGAIN "), "{reply:?}");
    assert_eq!(target.run("GET {a}third"), Value::Null, "the old master serves the slot meanwhile");
    let id = texts(&source.run("CLUSTER OPERATIONS")).swap_remove(1);
    assert_eq!(source.run(&format!("CLUSTER OPERATIONS CANCEL {id}")), Value::ok());
    assert_eq!(target.run("GET {a}new"), Value::bulk("2"));
}

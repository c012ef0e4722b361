//! `maxmemory-resident`: more data than memory.

mod field_expiry;
mod flow_control;
mod long_loads;
mod memory_cap;
mod pops;
mod without_limit;

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;

use super::admin_cli::Admin;
use super::health::snapshot;
use crate::harness::nodes::{FREE_PORT, Nodes, address};
use crate::harness::trio::Trio;
use crate::harness::{Client, Server, TIMEOUT, Value, wait_for, wire};

const LIMIT: [&str; 2] = ["--maxmemory-resident", "2mb"];
const LIMIT_BYTES: u64 = 2 << 20;
/// So many values of each kind are six times the limit.
const COUNT: usize = 750;

fn value(kind: &str, number: usize) -> String {
    format!("{kind}{number:07}").repeat(512)
}

fn number(server: &Server, field: &str) -> u64 {
    server.info(field).parse().expect("it is a number")
}

fn spill_file(server: &Server) -> PathBuf {
    server.directory().join("data/cairn-spill")
}

/// All keys have this hash tag.
fn fill(client: &mut Client) {
    for n in 0..COUNT {
        let [string, hash, list, stream] = ["s", "h", "l", "x"].map(|kind| value(kind, n));
        let lines = [
            format!("SET {{t}}s{n} {string}"),
            format!("HSET {{t}}h{n} body {hash}"),
            format!("RPUSH {{t}}list {list}"),
            format!("XADD {{t}}stream {n}-1 body {stream}"),
        ];
        lines.iter().for_each(|line| assert!(!client.run(line).is_error("")));
    }
}

fn read_all(client: &mut Client) {
    let (list, stream) = (client.run("LRANGE {t}list 0 -1"), client.run("XRANGE {t}stream - +"));
    for n in 0..COUNT {
        let of_stream = stream.elements()[n].elements()[1].elements()[1].clone();
        let of_keys = [format!("GET {{t}}s{n}"), format!("HGET {{t}}h{n} body")].map(|line| client.run(&line));
        let found = [&of_keys[0], &of_keys[1], &list.elements()[n], &of_stream].map(Value::text);
        assert!(found == ["s", "h", "l", "x"].map(|kind| value(kind, n)), "value {n}");
    }
}

fn contains(reply: &Value, text: &str) -> bool {
    match reply {
        Value::Array(elements) => elements.iter().any(|element| contains(element, text)),
        _ => *reply == Value::bulk(text),
    }
}

fn await_limit(server: &Server) {
    wait_for("the limit", || (number(server, "cairn_resident_bytes") <= LIMIT_BYTES).then_some(()));
    assert!(number(server, "cairn_cold_bytes") > 4 * LIMIT_BYTES);
}

/// Sends commands as one pipeline, and returns their replies.
fn pipeline(client: &mut Client, lines: &[String]) -> Vec<Value> {
    let encoded = |line: &String| wire::encode(&Vec::from_iter(line.split(' ').map(str::as_bytes)));
    client.send(&Vec::from_iter(lines.iter().flat_map(encoded))).expect("it is connected");
    lines.iter().map(|_| client.reply().expect("the connection stays open")).collect()
}

#[test]
fn a_server_holds_more_than_its_limit_also_after_a_restart() {
    let mut server = Server::start(&LIMIT);
    let mut client = server.client();
    fill(&mut client);
    await_limit(&server);
    assert!(number(&server, "cairn_shard_bytes") > 5 * LIMIT_BYTES, "maxmemory counts all data");
    read_all(&mut client);
    await_limit(&server);

    assert!(client.run("BGREWRITEAOF").text().contains("started"));
    wait_for("a snapshot", || (server.info("aof_rewrite_in_progress") == "0").then_some(()));
    snapshot(&server);
    server.kill();
    server.restart();
    await_limit(&server);
    let mut client = server.client();
    read_all(&mut client);

    assert_eq!(client.run("FLUSHALL"), Value::ok());
    wait_for("an empty file", || (fs::metadata(spill_file(&server)).ok()?.len() == 0).then_some(()));
    assert_eq!(number(&server, "cairn_cold_bytes"), 0);
}

#[test]
#[ignore = "slow"]
fn a_log_of_writes_to_more_than_the_limit_is_replayed_in_memory() {
    const HASH_COUNT: usize = 40;
    const WRITE_COUNT: i64 = 100_000;
    let mut server = Server::start(&[LIMIT[0], "0"]);
    let mut client = server.client();
    let fields: String = (0..1000).map(|field| format!(" field{field} {}", "v".repeat(1000))).collect();
    (0..HASH_COUNT).for_each(|hash| assert!(!client.run(&format!("HSET h{hash}{fields}")).is_error("")));
    // A replay that loads a hash for each of these writes takes many minutes.
    let script = format!("for i = 1, 1000 do redis.call('HINCRBY', 'h' .. i % {HASH_COUNT}, 'count', 1) end");
    for _ in 0..WRITE_COUNT / 1000 {
        assert!(!client.call(&[b"EVAL", script.as_bytes(), b"0"]).is_error(""));
    }
    server.kill();
    server.replace_argument("0", LIMIT[1]);
    server.restart();
    assert_eq!(server.client().run("HGET h0 count").text(), (WRITE_COUNT / HASH_COUNT as i64).to_string());
    await_limit(&server);
}

#[test]
fn hot_keys_stay_in_memory_and_a_cold_key_becomes_hot() {
    let server = Server::start(&[]);
    let mut client = server.client();
    fill(&mut client);
    assert_eq!(client.run("CONFIG SET maxmemory-resident 2mb"), Value::ok());
    await_limit(&server);
    // With its cold chunks and the new keys, what cannot be spilled would leave the hot keys no room.
    assert_eq!(client.run("DEL {t}stream"), Value::Integer(1));
    let mut read_hot = || (0..20).for_each(|n| assert_eq!(client.run(&format!("GET {{t}}s{n}")).text(), value("s", n)));
    read_hot();
    let loads = number(&server, "cairn_cold_loads");
    let mut writer = server.client();
    for n in 0..2 * COUNT {
        assert_eq!(writer.run(&format!("SET new{n} {}", value("n", n))), Value::ok());
        if n % 10 == 0 {
            read_hot();
        }
    }
    for line in ["EXISTS {t}s99", "TTL {t}s99", "EXPIRE {t}s99 999", "SET {t}s98 x", "DEL {t}h99", "LLEN {t}list"] {
        assert!(!writer.run(line).is_error(""), "{line}");
    }
    let hits = number(&server, "cairn_cold_hits");
    let all_loads = number(&server, "cairn_cold_loads");
    assert!(loads >= 10 && all_loads <= loads + 20, "{loads}, then {all_loads}");
    // LLEN finds a cold list, and may load nothing.
    assert!((10..=all_loads + 1).contains(&hits), "{hits} of {all_loads}");
}

#[test]
fn every_way_to_a_value_finds_a_cold_one() {
    let server = Server::start(&LIMIT);
    let mut client = server.client();
    fill(&mut client);
    await_limit(&server);
    let has = |reply: Value, kind: &str, n| assert!(contains(&reply, &value(kind, n)), "{kind} {n}");
    has(client.run("MGET {t}s1 {t}s2 {t}s3"), "s", 3);
    has(client.run("EVAL_RO return(redis.call('get',KEYS[1])) 1 {t}s4"), "s", 4);
    has(client.run("EVAL return(redis.call('getset',KEYS[1],1)) 1 {t}s5"), "s", 5);
    has(client.run("XREAD COUNT 1 BLOCK 0 STREAMS {t}stream 300-1"), "x", 301);
    has(client.run("LINDEX {t}list 300"), "l", 300);
    for line in ["MULTI", "GET {t}s6"] {
        assert!(!client.run(line).is_error(""));
    }
    has(client.run("EXEC"), "s", 6);
    assert_eq!(client.run("APPEND {t}s7 !"), Value::Integer(4097));
    assert_eq!(client.run("XREAD BLOCK 50 STREAMS {t}stream $"), Value::Null);
    assert_eq!(client.run(&format!("LREM {{t}}list 0 {}", value("l", 400))), Value::Integer(1));
    assert_eq!(client.run("XGROUP CREATE {t}stream g 0"), Value::ok());
    for n in 0..COUNT {
        has(client.run("XREADGROUP GROUP g c COUNT 1 STREAMS {t}stream >"), "x", n);
        if n != 400 {
            has(client.run("BLPOP {t}list 0"), "l", n);
        }
    }
}

#[test]
fn a_search_in_a_cold_queue_loads_little_more_than_its_match() {
    let server = Server::start(&LIMIT);
    let mut client = server.client();
    fill(&mut client);
    await_limit(&server);
    (0..COUNT).for_each(|n| assert!(!client.run(&format!("RPUSH {{t}}list {}", value("m", n))).is_error("")));
    await_limit(&server);
    let before = number(&server, "cairn_cold_loads");
    let length = 2 * COUNT as i64;
    for (line, reply) in
        [("LINSERT {t}list AFTER * new", length + 1), ("LREM {t}list 0 *", 1), ("LREM {t}list -1 *", 0)]
    {
        assert_eq!(client.run(&line.replace('*', &value("m", 100))), Value::Integer(reply), "{line}");
    }
    assert_eq!(client.run("XGROUP CREATE {t}stream g 0"), Value::ok());
    (0..5).for_each(|_| assert_eq!(client.run("XTRIM {t}stream MAXLEN 1 ACKED"), Value::Integer(0)));
    assert!(number(&server, "cairn_cold_loads") < before + 30);
    assert_eq!(client.run(&format!("LINDEX {{t}}list {}", COUNT + 100)).text(), "new");
}

#[test]
fn a_damaged_spill_file_never_becomes_a_reply() {
    let server = Server::start(&LIMIT);
    fill(&mut server.client());
    await_limit(&server);
    let (file, run_id) = (File::options().write(true).open(spill_file(&server)).unwrap(), server.info("run_id"));
    (0..file.metadata().unwrap().len()).step_by(1000).for_each(|at| file.write_all_at(b"!", at).unwrap());
    for n in 0..COUNT {
        let key = format!("{{t}}s{n}");
        let get =
            || Client::try_connect(wire::local(server.port), TIMEOUT).ok()?.try_call(&[b"GET", key.as_bytes()]).ok();
        assert_eq!(wait_for("a reply", || get().filter(|reply| !reply.is_error("LOADING"))).text(), value("s", n));
    }
    assert_ne!(server.info("run_id"), run_id);
    read_all(&mut server.client());
}

#[test]
fn a_truncated_spill_file_is_noticed_before_a_client_needs_it() {
    let mut server = Server::start(&LIMIT);
    let mut client = server.client();
    (0..COUNT).for_each(|n| assert_eq!(client.run(&format!("SET s{n} {}", value("s", n))), Value::ok()));
    wait_for("the limit", || (number(&server, "cairn_resident_bytes") <= LIMIT_BYTES).then_some(()));
    File::create(spill_file(&server)).unwrap();
    wait_for("a restart", || (server.process().output().matches("Ready to accept").count() == 2).then_some(()));
    let mut client = server.client();
    (0..COUNT).for_each(|n| assert_eq!(client.run(&format!("GET s{n}")).text(), value("s", n)));
}

#[test]
fn data_does_not_grow_while_the_spill_file_cannot_be_written() {
    let server = Server::start(&LIMIT);
    fs::create_dir(spill_file(&server)).unwrap();
    let mut client = server.client();
    let set = |client: &mut Client, n| client.run(&format!("SET s{n} {}", value("s", n)));
    let count = (0..10_000).find(|n| set(&mut client, *n).is_error("MISCONF")).expect("a refusal");
    (0..count).for_each(|n| assert_eq!(client.run(&format!("GET s{n}")).text(), value("s", n)));
    fs::remove_dir(spill_file(&server)).unwrap();
    wait_for("writes", || (set(&mut client, count) == Value::ok()).then_some(()));
}

#[test]
#[ignore = "slow"]
fn replicas_with_different_limits_stay_equal_and_catch_up() {
    let mut trio = Trio::start(&["--admin-port", FREE_PORT, LIMIT[0], LIMIT[1]]);
    let admin = Admin::of(&trio.nodes);
    admin.await_well();
    let leader = trio.leader();
    let [unlimited, wiped] = trio.others(leader)[..] else { panic!("three nodes") };
    assert_eq!(trio.nodes[unlimited].client().run("CONFIG SET maxmemory-resident 0"), Value::ok());
    fill(&mut trio.nodes[leader].client());
    assert!(trio.nodes[leader].client().run("BGREWRITEAOF").text().contains("started"));
    snapshot(&trio.nodes[leader]);
    trio.nodes[wiped].kill();
    fs::remove_dir_all(trio.nodes[wiped].directory().join("data")).unwrap();
    trio.nodes[wiped].restart();
    admin.await_well();
    admin.says("check", 0, "copies: 3");
    admin.does(&format!("failover --to {}", address(trio.nodes[wiped].port)));
    read_all(&mut trio.nodes[wiped].client());
    await_limit(&trio.nodes[wiped]);
}

#[test]
#[ignore = "slow"]
fn cold_values_move_with_their_slot() {
    let nodes = Nodes::create_with(3, 0, &["admin-port FREE-PORT", "maxmemory-resident 2mb"]);
    let admin = Admin::of(&nodes.list);
    admin.await_well();
    let from = nodes.master_of(0, "t");
    let to = (from + 1) % 3;
    fill(&mut nodes.client(from));
    let Value::Integer(slot) = nodes.client(from).run("CLUSTER KEYSLOT t") else { panic!("no slot") };
    admin.does(&format!("move {slot} {}", address(nodes.list[to].port)));
    read_all(&mut nodes.client(to));
    nodes.list.iter().for_each(await_limit);
    admin.says("check", 0, "all copies are equal");
}

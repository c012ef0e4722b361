//! The files and payloads of Redis 8.8: streams keep all their state, and what Cairn lacks is refused by name.

use std::fs;

use super::contents::{contents, differences};
use super::loading::{DEBUG, fill, load, refusal, rewrite_log};
use crate::harness::nodes::Nodes;
use crate::harness::tools::Valkey;
use crate::harness::wire::encode;
use crate::harness::{Client, Directory, Server, Value, wait_for};

const LOGGING: [&str; 6] = ["--appendonly", "yes", "--appendfsync", "no", "--hz", "500"];
const SKIP: [&str; 2] = ["--import-skip-unsupported", "yes"];

/// A stream with two groups, released entries and limits of its own.
const STREAM: [&str; 10] = [
    "XADD s 1-1 a 1",
    "XADD s 2-1 a 2",
    "XADD s 3-1 a 3",
    "XGROUP CREATE s first 0",
    "XGROUP CREATE s second 0",
    "XREADGROUP GROUP first anna STREAMS s >",
    "XREADGROUP GROUP second bert COUNT 1 STREAMS s >",
    "XNACK s first FAIL IDS 2 3-1 1-1",
    "XCFGSET s IDMP-DURATION 5000 IDMP-MAXSIZE 7",
    "XADD plain 1-1 a 1",
];
/// Each adds an entry only once.
const IDEMPOTENT: [&str; 2] = ["XADD s IDMP till 17 * sum 5", "XADD s IDMPAUTO sensor * place kitchen degrees 21"];

fn assert_equal(expected: &mut Client, found: &mut Client) {
    let found = differences(&contents(expected), &contents(found));
    assert!(found.is_empty(), "{}", found.join("\n"));
}

/// Retries get the first ids, and released entries are claimed in the order of their release.
fn assert_continues(client: &mut Client, ids: &[Value; 2]) {
    assert_eq!(IDEMPOTENT.map(|line| client.run(line)), *ids);
    let claimed = client.run("XREADGROUP GROUP first carl COUNT 1 CLAIM 100000 STREAMS s >");
    assert_eq!(claimed.elements()[0].elements()[1].elements()[0].elements()[0], Value::bulk("3-1"));
}

fn carry(from: &mut Client, to: &mut Client, key: &str) -> Value {
    let Value::Bulk(payload) = from.run(&format!("DUMP {key}")) else { panic!("{key} is absent") };
    to.call(&[b"RESTORE", key.as_bytes(), b"0", &payload, b"REPLACE"])
}

#[test]
#[ignore = "needs Redis 7 and Redis 8"]
fn a_stream_keeps_its_state_in_files_and_payloads() {
    let redis = Valkey::start_redis_8(&[&DEBUG[..], &LOGGING].concat());
    let mut there = redis.client();
    fill(&mut there, &STREAM);
    let ids = IDEMPOTENT.map(|line| there.run(line));
    let log = redis.directory().join("appendonlydir");
    let logged = load(&log, &[]);
    rewrite_log(&mut there, false);
    fill(&mut there, &["SAVE"]);
    let (rewritten, dumped) = (load(&log, &[]), load(&redis.directory().join("dump.rdb"), &[]));
    for cairn in [logged, rewritten] {
        assert_equal(&mut there, &mut cairn.client());
        assert_continues(&mut cairn.client(), &ids);
    }
    let mut here = dumped.client();
    assert_equal(&mut there, &mut here);
    assert_eq!((carry(&mut here, &mut there, "s"), carry(&mut there, &mut here, "s")), (Value::ok(), Value::ok()));
    assert_equal(&mut there, &mut here);
    assert_continues(&mut there, &ids);
    assert_continues(&mut here, &ids);

    // An older server takes a stream without producers, and refuses one that it would hold only in part.
    let older = Valkey::start_redis(&[]);
    assert_eq!(carry(&mut here, &mut older.client(), "plain"), Value::ok());
    assert!(carry(&mut here, &mut older.client(), "s").is_error("ERR DUMP payload version"));
}

/// The trim leaves a chunk without entries, which Redis 8.8 would refuse.
#[test]
#[ignore = "needs Redis 8"]
fn redis_8_loads_a_stream_that_was_deleted_and_trimmed() {
    let cairn = Server::start(&[]);
    let mut here = cairn.client();
    fill(&mut here, &["XADD s 1 f v", "XADD s 2 f v", "XDEL s 2", "XTRIM s MINID 2", "SAVE"]);
    let directory = here.run("CONFIG GET dir").elements()[1].text();
    let redis = Valkey::start_redis_8(&["--dir", &directory, "--save", ""]);
    let mut there = redis.client();
    assert_eq!((there.run("TYPE s").text(), there.run("XLEN s")), ("stream".to_owned(), Value::Integer(0)));
    assert_eq!(carry(&mut here, &mut there, "s"), Value::ok());
    assert_eq!(there.run("XADD s 2-* f v"), Value::bulk("2-1"));
}

#[test]
fn a_stream_keeps_its_producers_when_its_slot_migrates() {
    let nodes = Nodes::create(3, 0);
    let (from, mut owner) = (nodes.master_of(0, "s"), nodes.client(nodes.master_of(0, "s")));
    let ids = IDEMPOTENT.map(|line| owner.run(line));
    let (to, slot) = ((from + 1) % 3, owner.run("CLUSTER KEYSLOT s").text());
    fill(&mut owner, &[&format!("CLUSTER MIGRATESLOTS SLOTSRANGE {slot} {slot} NODE {}", nodes.id(to))]);
    let mut target = nodes.client(to);
    wait_for("the stream on its new master", || (target.run("XLEN s") == Value::Integer(2)).then_some(()));
    assert_eq!(IDEMPOTENT.map(|line| target.run(line)), ids);
}

#[test]
#[ignore = "needs Redis 8"]
fn a_type_that_cairn_lacks_is_refused_by_key_or_listed() {
    let redis = Valkey::start_with_foreign_module(&LOGGING);
    let mut there = redis.client();
    fill(&mut there, &["SET kept 1", "SELECT 2", "FOREIGN.SET cells", "SAVE"]);
    let (dump, log) = (redis.directory().join("dump.rdb"), redis.directory().join("appendonlydir"));
    let said = refusal(&dump);
    for part in
        ["key \"cells\" in database 2", "module type foreign00", "--skip-unsupported", "import-skip-unsupported yes"]
    {
        assert!(said.contains(part), "{said}");
    }
    assert!(refusal(&log).contains("key \"cells\" in database 2: the command FOREIGN.SET"));
    fill(&mut there, &["DEL cells", "FOREIGN.SET vectors", "SAVE"]);
    assert!(refusal(&dump).contains("key \"vectors\" in database 2: its module type foreign00"));

    fill(&mut there, &["FOREIGN.SET sparse", "RENAME sparse renamed", "SET also 2", "SAVE"]);
    for file in [dump, log] {
        let mut cairn = load(&file, &SKIP);
        assert_eq!(contents(&mut cairn.client()).keys().collect::<Vec<_>>(), ["0 kept", "2 also"]);
        let listed = |said: &str| ["vectors", "renamed", "cells"].map(|key| said.contains(&format!("key \"{key}\"")));
        wait_for("the list of skipped keys", || {
            (listed(&cairn.process().output()) == [true, true, false]).then_some(())
        });
    }
}

#[test]
#[ignore = "needs Redis 7, Redis 8 and Valkey"]
fn an_approximate_trim_with_a_limit_is_loaded() {
    for start in [Valkey::start_redis_8, Valkey::start, Valkey::start_redis] {
        let source = start(&[&DEBUG[..], &LOGGING, &["--stream-node-max-entries", "2"]].concat());
        let mut there = source.client();
        fill(&mut there, &["XADD s * a 1"; 9]);
        fill(&mut there, &["XADD s MAXLEN ~ 1 LIMIT 2 * a 1", "XTRIM s MAXLEN ~ 1 LIMIT 2"]);
        assert_eq!(there.run("XLEN s"), Value::Integer(6));
        assert_equal(&mut there, &mut load(&source.directory().join("appendonlydir"), &[]).client());
    }
}

#[test]
#[ignore = "needs Redis 7"]
fn a_sort_that_only_redis_7_accepts_is_loaded() {
    let source = Valkey::start_redis(&[&DEBUG[..], &LOGGING].concat());
    let mut there = source.client();
    assert_eq!(there.call(&[b"RPUSH", b"list", b" 2", b"1", b"", b"-1"]), Value::Integer(4));
    fill(&mut there, &["SORT list STORE sorted"]);
    assert_equal(&mut there, &mut load(&source.directory().join("appendonlydir"), &[]).client());
}

/// Redis 8.4 and later log these forms on the two sides of a slot migration.
#[test]
#[ignore = "needs Redis 8"]
fn the_log_of_a_slot_migration_is_loaded() {
    let redis = Valkey::start_redis_8(&[]);
    fill(&mut redis.client(), &["RPUSH list a b"]);
    let Value::Bulk(mut payload) = redis.client().run("DUMP list") else { panic!("the list is absent") };
    payload.last_chunk_mut::<8>().expect("it has a checksum").fill(0);
    let commands: [&[&[u8]]; 5] = [
        &[b"RESTORE", b"arrived", b"0", &payload, b"ABSTTL"],
        // In slots 3300 and 15495.
        &[b"MSET", b"b", b"1", b"{b}2", b"1", b"a", b"1"],
        &[b"CLUSTER", b"SYNCSLOTS", b"CONF", b"ASM-TASK", b"a task"],
        &[b"TRIMSLOTS", b"RANGES", b"2", b"1", b"1", b"3300", b"3301"],
        &[b"RPUSH", b"arrived", b"c"],
    ];
    let directory = Directory::new();
    fs::write(directory.join("appendonly.aof"), commands.map(encode).concat()).expect("the directory is writable");
    let cairn = load(&directory.join("appendonly.aof"), &[]);
    assert_eq!(contents(&mut cairn.client()).keys().collect::<Vec<_>>(), ["0 a", "0 arrived"]);
    assert_eq!(cairn.client().run("LLEN arrived"), Value::Integer(3));
}

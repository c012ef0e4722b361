//! A replica that is restored from a snapshot must continue like one that has run every command.

#![allow(clippy::unwrap_used, reason = "tests may fail by panicking")]

mod quoting;
mod support;

use keyspace::{Keyspace, Settings};
use quoting::words;
use rdb::{SnapshotReader, SnapshotWriter};
use resp::Value;
use support::Client;

fn through_snapshot(keyspace: &Keyspace) -> Keyspace {
    let (mut writer, mut reader) =
        (SnapshotWriter::new(keyspace.freeze_all(), &[], rdb::FORMAT), SnapshotReader::new());
    while let Some(chunk) = writer.next_chunk(1 << 16) {
        reader.push(&chunk).unwrap();
    }
    reader.finish().unwrap().keyspace
}

/// Runs commands, which `;` separates, on two replicas. One of them is restored after each command. Returns the last
/// reply, which is the only one that may be an error.
fn run(commands: &str) -> Value {
    let [mut live, mut restored] = [(); 2].map(|()| Client::new(Settings::new([7, 11])));
    let mut reply = Value::Null;
    for line in commands.split(';').map(str::trim) {
        assert!(!matches!(reply, Value::Error(_)), "before {line}: {reply:?}");
        reply = live.call(&words(line));
        assert_eq!(restored.call(&words(line)), reply, "{line}");
        restored.keyspace = through_snapshot(&restored.keyspace);
        assert_eq!(restored.keyspace.digest(), live.keyspace.digest(), "{line}");
    }
    reply
}

#[test]
fn a_collection_that_has_shrunk_is_scanned_alike() {
    let list = |from, form: &str| (from..600).map(|n: u32| form.replace('#', &n.to_string())).collect::<String>();
    for (add, form, remove, scan) in
        [("SADD", " m#", "SREM", "SSCAN"), ("HSET", " m# v", "HDEL", "HSCAN"), ("ZADD", " # m#", "ZREM", "ZSCAN")]
    {
        for left in [8, 9, 16, 17] {
            run(&format!("{add} key{}; {remove} key{}; {scan} key 0 COUNT 3", list(0, form), list(left, " m#")));
        }
    }
}

#[test]
fn a_stream_continues_below_a_deleted_entry() {
    let deleted = "XADD s 1 f v; XADD s 5 f v; XADD s 6 other v; XDEL s 5 6; XSETID s 6 MAXDELETEDID 0-1";
    assert_eq!(run(&format!("{deleted}; XSETID s 1; XADD s 2 f v; XDEL s 2")), Value::Integer(1));
}

#[test]
fn the_distance_to_an_antipode_is_a_number() {
    let search = "FROMLONLAT -169.99999791 -57.370520007801865 BYRADIUS 21000 km STOREDIST";
    let stored = format!("GEOADD g 10 57.370520057433765 m; GEOSEARCHSTORE d g {search}; ZCOUNT d 20000 20100");
    assert_eq!(run(&stored), Value::Integer(1));
}

/// Quotes bytes as an argument.
fn quoted(bytes: &[u8]) -> String {
    format!("\"{}\"", bytes.iter().map(|byte| format!("\\x{byte:02x}")).collect::<String>())
}

#[test]
#[ignore = "slow"]
fn a_dead_compaction_rule_does_not_exceed_the_limit() {
    let linked = |from, to| format!("TS.CREATE a; TS.CREATE b; TS.CREATERULE {from} {to} AGGREGATION sum 10");
    let payload = quoted(run(&format!("{}; DUMP b", linked("b", "a"))).as_bytes().unwrap());
    let rules: String =
        (0..256).map(|n| format!("; TS.CREATE d{n}; TS.CREATERULE a d{n} AGGREGATION sum 10")).collect();
    assert_eq!(run(&format!("{}; RESTORE b 0 {payload} REPLACE{rules}", linked("a", "b"))), Value::Simple("OK".into()));
}

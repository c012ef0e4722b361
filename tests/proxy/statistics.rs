//! SLOWLOG, INFO commandstats, MONITOR and the search for hot keys cover the commands of proxy clients.

use std::assert_matches;

use super::{KEYS, check, cluster_with_sidecar, proxied, receive, roles, send, trio};
use crate::harness::{Client, Server, Value, wait_for};
use crate::operations::admin_cli::Admin;

const SCRIPT: &str =
    r#"EVAL "redis.call('hset', KEYS[1], 'f', 1) redis.pcall('hincrby', KEYS[2], 'f', 'x')" 2 {a}h {b}h"#;

/// The calls and the failed calls of a command.
fn calls(client: &mut Client, name: &str) -> [u32; 2] {
    let info = client.run("INFO commandstats").text();
    let line = info.lines().find_map(|line| line.strip_prefix(&format!("cmdstat_{name}:"))).unwrap_or_default();
    let field = |name| line.split(',').find_map(|field| field.strip_prefix(name)?.parse().ok()).unwrap_or(0);
    [field("calls="), field("failed_calls=")]
}

/// The commands in the slow log that begin with these words, in alphabetical order.
fn logged(client: &mut Client, start: &str) -> Vec<String> {
    let words = |entry: Value| entry.elements()[3].elements().iter().map(Value::text).collect::<Vec<_>>().join(" ");
    let mut lines: Vec<String> = client.run("SLOWLOG GET -1").elements().into_iter().map(words).collect();
    lines.retain(|line| line.starts_with(start));
    lines.sort();
    lines
}

#[test]
fn the_statistics_of_a_cluster_are_those_of_one_server() {
    let (nodes, sidecar) = cluster_with_sidecar(&["slowlog-log-slower-than 0"]);
    let mut through_sidecar = sidecar.client();
    check(&mut through_sidecar, &["CONFIG SET slowlog-log-slower-than 0 => OK"]);
    for client in [&mut proxied(&nodes.list[0]), &mut through_sidecar] {
        // The first call begins on one shard, which counts the commands up to the first key of another.
        check(client, &[format!("{SCRIPT} => (nil)")]);
        check(client, &["FLUSHALL => OK", "CONFIG RESETSTAT => OK", "SLOWLOG RESET => OK"]);
        assert_eq!(logged(client, "SET"), [""; 0]);
        check(client, &KEYS.map(|key| format!("SET {key} 1 => OK")));
        check(client, &["MSET {a} 2 {b} 2 => OK", &format!("{SCRIPT} => (nil)")]);
        for (other, replies) in [("{a}2", "[1 1]"), ("{b}2", "[2 1]")] {
            let incr = format!("INCR {other} => QUEUED");
            check(client, &["MULTI => OK", "INCR {a}1 => QUEUED", &incr, &format!("EXEC => {replies}")]);
        }
        let counted =
            ["set", "mset", "eval", "hset", "hincrby", "multi", "incr", "exec"].map(|name| calls(client, name));
        assert_eq!(counted, [[3, 0], [1, 0], [1, 0], [1, 0], [1, 1], [2, 0], [4, 0], [2, 0]]);

        assert_eq!(logged(client, "SET"), ["SET {a} 1", "SET {b} 1", "SET {c} 1"]);
        assert_eq!(logged(client, "MSET"), ["MSET {a} 2 {b} 2"]);
        assert_eq!(client.run("SLOWLOG GET 2").elements().len(), 2);
        let count = client.run("SLOWLOG GET -1").elements().len();
        check(client, &[format!("SLOWLOG LEN => {count}"), format!("COMMANDLOG LEN slow => {count}")]);
        assert!(
            client.run("SLOWLOG GET -2").is_error("ERR count") && client.run("COMMANDLOG LEN no").is_error("ERR type")
        );
    }
}

#[test]
fn the_statistics_of_replicated_servers_count_each_command_once() {
    let trio = trio();
    for at in roles(&trio) {
        let client = &mut proxied(&trio.nodes[at]);
        check(client, &["CONFIG RESETSTAT => OK", "SET key 1 => OK"]);
        assert_eq!(calls(client, "set"), [1, 0]);
    }
}

#[test]
fn a_node_counts_each_error_that_its_proxy_sends_once() {
    let (nodes, sidecar) = cluster_with_sidecar(&[]);
    for client in [&mut proxied(&nodes.list[0]), &mut sidecar.client()] {
        check(client, &["FLUSHALL => OK", "MSET {a} x {b} x {c} x => OK", "CONFIG RESETSTAT => OK"]);
        for key in KEYS {
            assert!(client.run(&format!("LLEN {key}")).is_error("WRONGTYPE"));
            assert!(client.run(&format!("LPUSH {key} 1")).is_error("WRONGTYPE"));
            check(client, &["MULTI => OK", &format!("LPUSH {key} 1 => QUEUED")]);
            assert!(client.run("EXEC").elements()[0].is_error("WRONGTYPE"));
        }
        assert!(client.run("LMOVE {a} {b} LEFT LEFT").is_error("WRONGTYPE"));
        assert!(client.run("SUNION {a} {b} {c}").is_error("WRONGTYPE"));
        check(client, &["MULTI => OK", "LPUSH {b} 1 => QUEUED", "LPUSH {c} 1 => QUEUED"]);
        assert_eq!(client.run("EXEC").elements().len(), 2);
        assert_eq!(client.run("INFO errorstats").text().trim_end(), "# Errorstats\r\nerrorstat_WRONGTYPE:count=13");
    }
}

#[test]
fn the_slow_log_answers_while_a_shard_has_no_master() {
    let mut trio = trio();
    let client = &mut proxied(&trio.nodes[0]);
    check(client, &["CONFIG SET slowlog-log-slower-than 0 => OK", "ECHO before => before"]);
    trio.nodes[1..].iter_mut().for_each(Server::kill);
    wait_for("no master", || (trio.nodes[0].info("role") != "master").then_some(()));
    assert_eq!(logged(client, "ECHO"), ["ECHO before"]);
    assert_matches!(client.run("COMMANDLOG LEN slow"), Value::Integer(1..));
    check(client, &["SLOWLOG RESET => OK"]);
    assert_eq!(logged(client, "ECHO"), [""; 0]);
}

#[test]
fn a_monitor_sees_the_commands_of_a_script_across_shards_once() {
    let (nodes, _sidecar) = cluster_with_sidecar(&[]);
    let mut monitor = proxied(&nodes.list[0]);
    check(&mut monitor, &["MONITOR => OK"]);
    check(&mut proxied(&nodes.list[0]), &[&format!("{SCRIPT} => (nil)"), "ECHO end => end"]);
    let lines = std::iter::repeat_with(|| receive(&mut monitor)).take_while(|line| !line.contains("ECHO"));
    let called: Vec<String> = lines.filter_map(|line| Some(line.split_once(" lua] ")?.1.to_owned())).collect();
    assert_eq!(called, [r#""hset" "{a}h" "f" "1""#, r#""hincrby" "{b}h" "f" "x""#]);
}

#[test]
fn hot_keys_names_the_prefixes_that_cross_shards() {
    let (nodes, _sidecar) = cluster_with_sidecar(&["admin-port FREE-PORT"]);
    let admin = Admin::of(&nodes.list);
    let client = &mut proxied(&nodes.list[1]);
    let mut search = || {
        std::thread::scope(|scope| {
            let searching = scope.spawn(|| admin.run("hot-keys --seconds 1").1);
            for number in (0..).take_while(|_| !searching.is_finished()) {
                send(
                    client,
                    &[format!("MSET user:{number}:name a user:{number}:cart b"), "MSET {t}a 1 {t}b 1".to_owned()],
                );
                assert_eq!([receive(client), receive(client)], ["OK"; 2]);
            }
            searching.join().expect("cairn-admin has run")
        })
    };
    let shown = wait_for("keys that cross shards", || Some(search().split_once("WITH-HASH-TAG")?.1.to_owned()));
    assert_eq!(shown.split_whitespace().skip(1).collect::<Vec<_>>(), ["user:*:", "{user:*}:"]);
}

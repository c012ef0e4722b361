//! Without `maxmemory`, a shard refuses data that one of its voters has no memory for.

use std::fs;

use crate::harness::trio::Trio;
use crate::harness::{Client, Server, Value, wait_for};

const MIB: u64 = 1 << 20;
const NODE_OOM: &str = "OOM command not allowed when a node of the shard";

fn number(server: &Server, field: &str) -> u64 {
    server.info(field).parse().expect(field)
}

/// Caps the memory of a server a little above what it has mapped, plus the safety margin. Returns the cap.
fn cap_tightly(server: &mut Server) -> u64 {
    let status = fs::read_to_string(format!("/proc/{}/status", server.process().id())).expect("it runs");
    let kib = |line: &str| line.strip_prefix("VmData:")?.strip_suffix("kB")?.trim().parse::<u64>().ok();
    let cap_bytes = ((status.lines().find_map(kib).expect("Linux reports it") << 10) + 48 * MIB) * 5 / 4;
    server.cap_memory(cap_bytes);
    cap_bytes
}

/// Adds values until one is refused, which must happen below the cap.
fn fill(client: &mut Client, value: &[u8], cap_bytes: u64) {
    let keys = 0..cap_bytes / value.len() as u64;
    let replies = keys.map(|key| client.call(&[b"SET", key.to_string().as_bytes(), value]));
    let (accepted, refusal) = replies.enumerate().find(|(_, reply)| reply.is_error("")).expect("a refusal");
    assert!(refusal.is_error(NODE_OOM) && accepted >= 16, "{refusal:?} after {accepted} values");
}

#[test]
fn a_command_whose_memory_depends_on_stored_values_is_refused_before_it_is_logged() {
    let mut server = Server::start(&[]);
    let client = &mut server.client();
    let list = format!("RPUSH list {}", "a ".repeat(500));
    for line in [&list, "SETRANGE weight:a 1000000 x", "BF.RESERVE f 0.01 4000 EXPANSION 32768"] {
        assert!(!client.run(line).is_error(""), "{line}");
    }
    cap_tightly(&mut server);
    wait_for("the limit", || (server.info("cairn_node_memory_limit_source") == "rlimit-data").then_some(()));

    ["MULTI", "INCR count", "SORT_RO list BY weight:* ALPHA"].into_iter().for_each(|line| drop(client.run(line)));
    let aborted = client.run("EXEC");
    assert!(aborted.is_error("EXECABORT") && aborted.text().contains(NODE_OOM), "{aborted:?}");
    let items = |count: u32| (0..count).map(|item| item.to_string()).collect::<Vec<_>>().join(" ");
    assert!(!client.run(&format!("BF.MADD f {}", items(3900))).is_error(""));
    assert!(client.run(&format!("BF.MADD f {}", items(4500))).is_error(NODE_OOM));
    let library = "#!lua name=l\nlocal s='x' for i=1,28 do s=s..s end redis.register_function('f',function() end)";
    assert!(client.call(&[b"FUNCTION", b"LOAD", library.as_bytes()]).text().contains("not enough memory"));
    assert_eq!(client.run("EXISTS count"), Value::Integer(0));
}

#[test]
fn a_read_of_small_values_does_not_outgrow_the_memory() {
    let mut server = Server::start(&[]);
    let client = &mut server.client();
    let array = format!("JSON.SET j $ [{}0]", "0,".repeat(1000));
    for line in ["SETRANGE a 9000 x", "SETRANGE b 9000 y", &array] {
        assert!(!client.run(line).is_error(""), "{line}");
    }
    cap_tightly(&mut server);
    wait_for("the limit", || (server.info("cairn_node_memory_limit_source") == "rlimit-data").then_some(()));

    assert_eq!(client.run("LCS a b LEN"), Value::Integer(9000));
    let indented = client.call(&[b"JSON.GET", b"j", b"INDENT", &vec![b' '; 1 << 20]]);
    assert!(indented.is_error("ERR the result would be too large"), "{indented:?}");
}

#[test]
fn the_voter_with_the_least_memory_limits_the_shard() {
    let mut trio = Trio::start(&["--election-timeout-ms", "1500", "3000"]);
    let leader = trio.leader();
    let small = trio.others(leader)[0];
    let cap_bytes = cap_tightly(&mut trio.nodes[small]);
    assert_eq!(number(&trio.nodes[small], "cairn_node_memory_limit_bytes"), cap_bytes);
    assert_eq!(trio.nodes[small].info("cairn_node_memory_limit_source"), "rlimit-data");
    let is_limited = |trio: &Trio| number(&trio.nodes[leader], "cairn_shard_headroom_bytes") < cap_bytes;
    wait_for("the follower's report", || is_limited(&trio).then_some(()));

    let client = &mut trio.nodes[leader].client();
    let value = vec![b'x'; 512 << 10];
    fill(client, &value, cap_bytes);
    let huge = "SETRANGE huge 500000000 x";
    assert!(client.run(huge).is_error(NODE_OOM));
    assert!(client.run("GET 0") == Value::Bulk(value.clone()));
    assert_eq!(client.run("DEL 0 1 2 3 4 5 6 7"), Value::Integer(8));
    assert_eq!(client.run("FLUSHALL").text(), "OK");
    wait_for("writes to resume", || (!client.call(&[b"SET", b"again", &value]).is_error("")).then_some(()));
    let follower = &mut trio.nodes[small].client();
    wait_for("the follower to apply all", || (follower.run("EXISTS again") == Value::Integer(1)).then_some(()));

    trio.nodes[small].kill();
    wait_for("the dead follower's limit to end", || (!is_limited(&trio)).then_some(()));
}

//! A slow command delays only its own shard, and the node says which command it is.

use std::assert_matches;
use std::fs;

use crate::harness::nodes::{FREE_PORT, Nodes};
use crate::harness::server::{free_port, info};
use crate::harness::{Client, Server, Value, wait_for, wire};
use crate::operations::admin_cli::{Admin, port_of};
use crate::operations::metrics::{metric, page};

const STALLED: &str = "cairn_shard_stalled_seconds{";

fn create_key(client: &mut Client) {
    let members: Vec<String> = (0..50_000).map(|member| format!("1 {member}")).collect();
    assert_eq!(client.run(&format!("ZADD {{b}}secret {}", members.join(" "))), Value::Integer(50_000));
}

/// Sends a command that needs little memory and takes longer than any test. `start` has the words before the key count.
fn send_slow_command(client: &mut Client, start: &str) {
    send_repeating(client, start, 100_000);
}

fn send_repeating(client: &mut Client, start: &str, count: usize) {
    let line = format!("{start} {count}{}", " {b}secret".repeat(count));
    client.send(&wire::encode(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>())).expect("a send");
}

fn stalled_count(http_port: u16) -> usize {
    page(http_port, "/metrics").1.lines().filter(|line| line.starts_with(STALLED) && !line.ends_with(" 0")).count()
}

#[test]
fn a_slow_write_delays_only_its_shard_and_is_named() {
    let [proxy, http, admin] = ["proxy", "http", "admin"].map(|name| format!("{name}-port {FREE_PORT}"));
    let mut nodes = Nodes::create_with(3, 0, &[&proxy, &http, &admin, "io-threads 1"]);
    let at = nodes.master_of(0, "{b}");
    let http_port = port_of(&nodes.list[at], "http-port");
    let mut slow = nodes.client(at);
    let Value::Integer(id) = slow.run("CLIENT ID") else { panic!("an id is a number") };
    let term = info(&mut slow, "raft_term");
    create_key(&mut slow);
    // The command stays just below the limit for repeated keys, and holds the write lock on all three nodes.
    let Value::Integer(bytes) = slow.run("MEMORY USAGE {b}secret SAMPLES 0") else { panic!("a size is a number") };
    send_repeating(&mut slow, "ZINTERSTORE {b}total", usize::try_from((15 << 30) / bytes).unwrap());
    wait_for("the stall", || (stalled_count(http_port) == 1).then_some(()));

    // These may wait, but must not block the only I/O thread.
    let waiting = ["GET {b}x", "CLUSTER COUNTKEYSINSLOT 1", "MULTI\r\nSCRIPT EXISTS 0\r\nEXEC", "SHARDCOPY SCRIPTS"];
    let _waiting = waiting.map(|line| {
        let mut client = nodes.client(at);
        client.send(format!("{line}\r\n").as_bytes()).expect("a send");
        client
    });
    let (code, status, _) = Admin::of([&nodes.list[at]]).run("status");
    assert!(code != 0 && status.contains(&format!("ZINTERSTORE of client id={id} addr=127.")), "{status}");
    assert_eq!(Client::connect(nodes.proxy_port(at)).run("SET {c} 1"), Value::ok());
    assert_eq!(page(http_port, "/readyz").1, "ok\n");
    assert!(nodes.list[at].info("db0").starts_with("keys=1,"));
    assert_eq!(nodes.list[at].info("raft_term"), term);
    let process = nodes.list[at].process();
    let log = wait_for("the log", || Some(process.output()).filter(|log| log.contains("makes no progress")));
    assert!(log.contains("ZINTERSTORE") && log.contains(&format!("id={id} addr=")), "{log}");
    assert!(!log.contains("{b}secret") && !status.contains("{b}secret"));
}

#[test]
fn a_write_behind_a_slow_read_is_a_stall() {
    let port = free_port();
    // With these formats, a transaction that only reads holds the read lock on its I/O thread.
    let server = Server::start(&["--http-port", &port.to_string(), "--hold-formats", "0.3.0"]);
    let mut slow = server.client();
    // The expiry of these keys needs entries while the read runs.
    for seconds in 1..30 {
        assert_eq!(slow.run(&format!("SET {seconds} v EX {seconds}")), Value::ok());
    }
    create_key(&mut slow);
    assert_eq!(slow.run("MULTI"), Value::ok());
    send_slow_command(&mut slow, "ZINTER");
    slow.send(b"EXEC\r\n").expect("a send");
    wait_for("the stall", || (stalled_count(port) == 1).then_some(()));
    assert!(page(port, "/readyz").1.contains("no shard makes progress"));
    assert_eq!(page(port, "/healthz").1, "ok\n");
    assert!(metric(port, "redis_db_keys{db=\"db0\"}") >= Some(1.0));
}

#[test]
fn a_slow_read_delays_no_other_client() {
    let port = free_port();
    let mut server = Server::start(&["--io-threads", "1", "--http-port", &port.to_string()]);
    let mut other = server.client();
    create_key(&mut other);
    let script = "local keys = {} for i = 1, 7000 do keys[i] = ARGV[1] end redis.call('ZINTER', #keys, unpack(keys))";
    let mut slow = [(); 3].map(|()| server.client());
    send_slow_command(&mut slow[0], "ZINTER");
    slow[1].send(&wire::encode(&[b"EVAL_RO", script.as_bytes(), b"0", b"{b}secret"])).expect("a send");
    let tasks = format!("/proc/{}/task", server.process().id());
    let has_thread = |prefix: &str| {
        let mut threads = fs::read_dir(&tasks).expect("the server runs").flatten();
        threads.any(|thread| fs::read_to_string(thread.path().join("comm")).is_ok_and(|name| name.starts_with(prefix)))
    };
    wait_for("the reads", || (has_thread("query-") && has_thread("script-")).then_some(()));
    assert_eq!(other.run("ZADD {b}secret 0 new"), Value::Integer(1));
    assert_eq!(other.run("ZINTERCARD 2 {b}secret {b}secret"), Value::Integer(50_001));

    // A transaction runs on the shard's apply thread, so only writes wait for it.
    assert_eq!(slow[2].run("MULTI"), Value::ok());
    send_slow_command(&mut slow[2], "ZINTERCARD");
    slow[2].send(b"EXEC\r\n").expect("a send");
    wait_for("the transaction", || (stalled_count(port) == 1).then_some(()));
    assert_eq!(other.run("ZCARD {b}secret"), Value::Integer(50_001));
}

#[test]
fn a_script_across_shards_delays_no_other_client_of_its_proxy() {
    let nodes =
        Nodes::create_with(3, 0, &[&format!("proxy-port {FREE_PORT}"), "io-threads 1", "busy-reply-threshold 1"]);
    let [mut slow, mut other] = [(); 2].map(|()| Client::connect(nodes.proxy_port(0)));
    slow.send(&wire::encode(&[b"EVAL", b"while true do end", b"2", b"{a}", b"{b}"])).expect("a send");
    // The script would hold the only I/O thread until it ends by itself, with another error.
    wait_for("the kill", || (other.run("SCRIPT KILL") == Value::ok()).then_some(()));
    let reply = slow.reply().expect("a reply");
    assert!(reply.text().contains("killed"), "{reply:?}");
}

#[test]
fn readers_wait_for_slow_writes_without_an_error() {
    let server = Server::start(&["--busy-reply-threshold", "1"]);
    let mut writer = server.client();
    let mut reader = server.client();
    let members: Vec<String> = (0..5000).map(|member| format!("1 {member}")).collect();
    assert_eq!(writer.run(&format!("ZADD z {}", members.join(" "))), Value::Integer(5000));
    let round = format!("ZUNIONSTORE z 30{}\r\n", " z".repeat(30));
    writer.send(format!("{}ZADD z 0 last\r\n", round.repeat(5)).as_bytes()).expect("a send");
    wait_for("the last write", || {
        assert!(info(&mut reader, "db0").starts_with("keys=1,"));
        assert_eq!(info(&mut reader, "number_of_cached_scripts"), "0");
        assert_eq!(reader.run("FUNCTION LIST"), Value::Array(Vec::new()));
        let count = reader.run("ZCARD z");
        assert_matches!(count, Value::Integer(5000 | 5001));
        (count == Value::Integer(5001)).then_some(())
    });
}

//! Writes copy the data that a slow read or a snapshot holds, and the node has no memory for a second copy.

use super::headroom::NODE_OOM;
use crate::harness::server::UNDER_SMALL_RLIMIT;
use crate::harness::wire::encode;
use crate::harness::{Client, Server, TIMEOUT, Value, relay, wait_for};

/// A server that is nearly full of bitmaps, and their number.
fn full_server() -> (Server, usize) {
    let server = Server::start_program(UNDER_SMALL_RLIMIT, &[]);
    let mut client = server.client();
    let replies = (0..).map(|key| client.run(&format!("SETBIT {key} 239999 1")));
    let (count, refusal) = replies.enumerate().find(|(_, reply)| reply.is_error("")).expect("a refusal");
    assert!(refusal.is_error(NODE_OOM) && count > 1000, "{refusal:?} after {count} keys");
    let count = count * 7 / 8;
    (count..2 * count).for_each(|key| drop(client.run(&format!("DEL {key}"))));
    wait_for("room for writes", || (client.run("SET x 1") == Value::ok()).then_some(()));
    (server, count)
}

/// Sends the first command, and in the same pipeline a transaction that changes each bitmap.
fn change_all(client: &mut Client, first: &str, count: usize) {
    let changes = (0..count).map(|key| format!("SETBIT {key} 7 1"));
    let lines: Vec<String> = [first.into(), "MULTI".into()].into_iter().chain(changes).chain(["EXEC".into()]).collect();
    let command = |line: &String| encode(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>());
    client.send(&lines.iter().flat_map(command).collect::<Vec<_>>()).expect("it is connected");
    client.set_timeout(3 * TIMEOUT);
    let last = lines.iter().map(|_| client.reply().expect("the server lives")).last();
    assert_eq!(last.expect("a reply").elements(), vec![Value::Integer(0); count]);
}

#[test]
fn a_runaway_read_is_stopped_before_the_copies_end_the_node() {
    let (server, count) = full_server();
    let mut reader = server.client();
    let script = b"#!lua name=l\nredis.register_function{function_name='f', flags={'no-writes'}, \
        callback=function() redis.call('exists', 'x') while true do end end}";
    assert_eq!(reader.call(&[b"FUNCTION", b"LOAD", script]), Value::bulk("l"));
    reader.send(b"FCALL_RO f 0\r\n").expect("it is connected");
    let mut client = server.client();
    wait_for("the run", || matches!(client.run("FUNCTION STATS").elements()[1], Value::Array(_)).then_some(()));
    change_all(&mut client, "PING", count);
    assert!(reader.reply().expect("a reply").is_error("ERR the script needs more memory"));
}

#[test]
#[ignore = "slow"]
fn writes_wait_for_a_snapshot_whose_copies_do_not_fit() {
    for save in ["BGREWRITEAOF", "BGSAVE"] {
        let (server, count) = full_server();
        change_all(&mut server.client(), save, count);
    }
}

#[test]
fn a_full_copy_that_nobody_reads_is_closed_before_the_copies_end_the_node() {
    let (server, count) = full_server();
    let mut client = server.client();
    assert_eq!(client.run("CONFIG SET rdbcompression no"), Value::ok());
    let mut replica = server.client();
    assert_eq!(replica.run("REPLCONF capa eof"), Value::ok());
    replica.send(b"PSYNC ? -1\r\n").expect("it is connected");
    assert!(replica.reply().expect("a reply").text().starts_with("FULLRESYNC"));
    change_all(&mut client, "PING", count);
    let sent = replica.until_closed().expect("the server closes it");
    let mark = &sent[relay::find(&sent, "$EOF:").expect("a head") + 5..][..40];
    assert!(!sent.ends_with(mark), "a part of the file must not look complete");
}

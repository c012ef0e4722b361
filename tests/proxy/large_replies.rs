//! Replies that exceed a client's limits, on the normal port and on a proxy port. They would not fit in any node.

use std::assert_matches;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;

use super::{check, counter, proxied, roles, send, trio_of};
use crate::harness::server::UNDER_LARGE_RLIMIT;
use crate::harness::{Client, Server, TIMEOUT, Value, wait_for, wire};

const PAGE_BYTES: usize = 1 << 20;
const CAP_BYTES: u64 = 1 << 30;
const PAGE_COUNT: usize = 900;

/// Sends a pipeline whose client must be closed without an error.
fn expect_closed(mut client: Client, lines: &[&str]) {
    send(&mut client, lines);
    while let Ok(reply) = client.reply() {
        assert_matches!(reply, Value::Simple(_) | Value::Integer(_), "{:.200}", reply.text());
    }
}

fn set_output_limit(node: &Server, limit: &str) {
    check(&mut node.client(), &[format!(r#"CONFIG SET client-output-buffer-limit "normal {limit} 0 0" => OK"#)]);
}

#[test]
fn the_client_is_closed_and_its_writes_happen_once() {
    let mut trio = trio_of(UNDER_LARGE_RLIMIT);
    trio.nodes.iter_mut().for_each(|node| node.cap_memory(CAP_BYTES));
    let [master, entry, _] = roles(&trio).map(|at| &trio.nodes[at]);
    assert_eq!(master.client().call(&[b"SET", b"page", &vec![b'x'; PAGE_BYTES]]), Value::ok());
    let read = &*format!("MGET{}", " page".repeat(PAGE_COUNT));
    let mut subscriber = master.client();
    check(&mut subscriber, &["SUBSCRIBE news => [subscribe news 1]"]);
    set_output_limit(master, "2mb");
    for (node, port) in [(master, master.port), (entry, entry.proxy_port())] {
        let closed = || counter(node, "client_output_buffer_limit_disconnections") + counter(node, "evicted_clients");
        let transaction = ["MULTI", "INCR visits", read, "INCR visits", "PUBLISH news ran", "EXEC"];
        for lines in [&[read][..], &["MULTI", read, "EXEC"], &["INCR visits", read], &transaction] {
            expect_closed(Client::connect(port), lines);
        }
        assert_eq!(closed(), 4);
        assert_eq!(subscriber.reply().expect("a message").elements()[2].text(), "ran");
        let muted = &mut Client::connect(port);
        send(muted, &["CLIENT REPLY OFF", read, "INCR visits", read, "INCR visits"]);
        check(muted, &["CLIENT REPLY ON => OK", "GETDEL visits => 5"]);
    }
    set_output_limit(master, "0");
    check(&mut master.client(), &["CONFIG SET maxmemory-clients 8mb => OK"]);
    expect_closed(master.client(), &["INCR visits", read]);
    assert_eq!(counter(master, "evicted_clients"), 1);
    expect_closed(proxied(entry), &["MULTI", read, "INCR visits", "EXEC"]);
    for node in &trio.nodes {
        wait_for("both writes", || (node.client().run("GET visits").text() == "2").then_some(()));
    }
}

#[test]
fn the_change_feed_does_not_depend_on_a_limit() {
    let server = Server::start(&[]);
    assert_eq!(
        server.client().call(&[b"RPUSH", b"list", &vec![b'x'; PAGE_BYTES], b"a", b"b", b"c"]),
        Value::Integer(4)
    );
    let mut stream = TcpStream::connect(wire::local(server.port)).expect("the server listens");
    stream.set_read_timeout(Some(TIMEOUT)).expect("a positive time");
    stream.write_all(b"SYNC\r\n").expect("the server reads");
    let lines = BufReader::new(stream).split(b'\n');
    let mut words = lines.map(|line| String::from_utf8_lossy(&line.expect("the feed")).trim_end().to_owned());
    assert!(words.any(|word| word.starts_with('$')), "the copy begins");
    set_output_limit(&server, "100kb");
    expect_closed(server.client(), &["MULTI", "LMPOP 1 list LEFT COUNT 2", "BRPOP list 0", "SET end 1", "EXEC"]);
    let words = words.skip_while(|word| word != "MULTI" && word != "end").filter(|word| !word.starts_with(['*', '$']));
    let words: Vec<String> = words.take_while(|word| word != "end").collect();
    assert!(words.join(" ").contains("LPOP list 2 RPOP list 1"), "{words:?}");
}

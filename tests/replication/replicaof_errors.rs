//! REPLICAOF with a master that sends something that Cairn cannot apply: nothing after that point is acknowledged.

use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};

use crate::harness::server::{Server, answers, info};
use crate::harness::tools::Valkey;
use crate::harness::trio::Trio;
use crate::harness::{Client, TIMEOUT, Value, wait_for};
use crate::replication::replicaof::{DEBUG, SOURCE, await_equal, fill};

/// A source with databases that Cairn does not have.
fn source() -> Valkey {
    Valkey::start(&[&SOURCE[..], &["--databases", "32"]].concat())
}

/// Waits until replication has halted on the node that has the link.
fn await_halt(here: &mut Client, cause: &str) {
    wait_for(&format!("a halt because of {cause}"), || {
        let is_linked = info(here, "role") == "slave" && info(here, "master_link_status") == "down";
        (is_linked && info(here, "cairn_replication_error").contains(cause)).then_some(())
    });
    assert_eq!([info(here, "cairn_replication_halted"), info(here, "slave_priority")], ["1", "0"]);
}

/// Checks that the source has no acknowledgement of the last write of `there`, and cannot hand over.
fn assert_not_acknowledged(here: &mut Client, there: &mut Client) {
    assert_eq!(there.run("WAIT 1 200"), Value::Integer(0));
    let [ours, theirs] = [&mut *here, &mut *there].map(|client| info(client, "master_repl_offset").parse::<u64>());
    assert!(ours.expect("a number") < theirs.clone().expect("a number"));
    let hand_over = format!("PSYNC {} {} FAILOVER", info(there, "master_replid"), theirs.expect("a number") + 1);
    let refusal = here.run(&hand_over);
    assert!(refusal.is_error("ERR PSYNC FAILOVER is refused, because replication has halted"), "{refusal:?}");
    assert!(here.run("SET mine 1").is_error("READONLY "));
}

#[test]
#[ignore = "needs Redis 8"]
fn an_unknown_command_halts_replication_until_the_operator_acts() {
    let (source, mut server) = (Valkey::start_with_foreign_module(&SOURCE), Server::start(&DEBUG));
    let (mut here, mut there) = (server.client(), source.client());
    let follow = format!("REPLICAOF 127.0.0.1 {}", source.port);
    fill(&mut there, &["SET before 1"]);
    fill(&mut here, &[&follow]);
    await_equal(&mut here, &mut there);
    assert!(server.process().output().contains("as many keys as its file: 1 in database 0"));
    fill(&mut there, &["MULTI", "SET beside 1", "FOREIGN.SET seats", "EXEC", "SET after 1"]);
    await_halt(&mut here, "FOREIGN.SET");
    assert_not_acknowledged(&mut here, &mut there);
    assert_eq!(here.run("KEYS *").elements(), [Value::bulk("before")]);
    wait_for("the log line", || server.process().output().contains("has halted").then_some(()));

    fill(&mut there, &["DEL seats"]);
    assert_eq!(here.run(&follow), Value::ok());
    await_equal(&mut here, &mut there);
    assert_eq!([info(&mut here, "cairn_replication_halted"), info(&mut there, "sync_full")], ["0", "2"]);

    fill(&mut there, &["FOREIGN.SET seats"]);
    await_halt(&mut here, "FOREIGN.SET");
    fill(&mut here, &["REPLICAOF NO ONE", "SET mine 1"]);
    assert_eq!(info(&mut here, "cairn_replication_halted"), "0");
    assert!(server.process().output().contains("LACKS writes of the source"));
}

#[test]
#[ignore = "needs Valkey"]
fn a_failed_command_stays_unacknowledged_after_a_failover_and_a_restart() {
    let (source, mut trio) = (source(), Trio::start(&DEBUG));
    let (first, mut there) = (trio.leader(), source.client());
    let mut here = trio.nodes[first].client();
    fill(&mut there, &["SET key 1"]);
    fill(&mut here, &[&format!("REPLICAOF 127.0.0.1 {}", source.port)]);
    await_equal(&mut here, &mut there);
    fill(&mut there, &["MOVE key 20", "SET after 1"]);
    await_halt(&mut here, "MOVE key");
    assert_not_acknowledged(&mut here, &mut there);
    let await_leader = |trio: &Trio, among: &[usize]| {
        let has_link = |at: &usize| {
            let shown = trio.nodes[*at].client().run("INFO replication").text();
            shown.contains(&format!("master_port:{}\r\n", source.port))
        };
        trio.nodes[wait_for("a leader that follows the source", || among.iter().copied().find(has_link))].client()
    };

    trio.nodes[first].kill();
    let others = trio.others(first);
    let mut here = await_leader(&trio, &others);
    await_halt(&mut here, "MOVE key");
    assert_not_acknowledged(&mut here, &mut there);

    // The halt is part of a snapshot, too.
    for &at in &others {
        assert_eq!(trio.nodes[at].client().run("SAVE"), Value::ok());
    }
    others.iter().for_each(|&at| trio.nodes[at].kill());
    others.iter().for_each(|&at| trio.nodes[at].relaunch());
    others.iter().for_each(|&at| wait_for("a node", || answers(trio.nodes[at].port).then_some(())));
    let mut here = await_leader(&trio, &others);
    await_halt(&mut here, "MOVE key");
    assert_not_acknowledged(&mut here, &mut there);
    assert_eq!([info(&mut there, "sync_full"), info(&mut there, "sync_partial_ok")], ["1", "0"]);
}

#[test]
#[ignore = "needs Valkey"]
fn a_copy_that_cannot_be_loaded_is_not_asked_for_again() {
    let (source, server) = (source(), Server::start(&DEBUG));
    let (mut here, mut there) = (server.client(), source.client());
    let follow = format!("REPLICAOF 127.0.0.1 {}", source.port);
    fill(&mut there, &["SET key 1", "SELECT 20", "SET far 1"]);
    fill(&mut here, &["SET old 1", &follow]);
    await_halt(&mut here, "keys of database 20");
    fill(&mut there, &["DEL far"]);
    // A new attempt would succeed within this time.
    assert_eq!(there.run("WAIT 1 1500"), Value::Integer(0));
    assert_eq!((info(&mut there, "sync_full"), here.run("KEYS *").elements()), ("1".into(), vec![Value::bulk("old")]));
    fill(&mut here, &[&follow]);
    await_equal(&mut here, &mut there);
}

/// Acts as Redis 6.2 for the next replica, and sends it a file with these keys. Returns the link.
fn begin_copy(listener: &TcpListener, keys: &[u8]) -> TcpStream {
    let (mut link, _) = listener.accept().expect("a replica");
    link.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
    loop {
        let mut block = [0; 1000];
        let count = link.read(&mut block).expect("a command");
        let reply = match String::from_utf8_lossy(&block[..count]).split("\r\n").nth(2).expect("its name") {
            "PSYNC" => break,
            "SHARDJOIN" => "-ERR unknown command\r\n",
            "HELLO" => "*4\r\n$7\r\nversion\r\n$5\r\n6.2.6\r\n$7\r\nmodules\r\n*0\r\n",
            _ => "+OK\r\n",
        };
        link.write_all(reply.as_bytes()).expect("it reads");
    }
    let file = [b"REDIS0010\xfe\x00", keys, b"\xff\0\0\0\0\0\0\0\0"].concat();
    let head = format!("+FULLRESYNC {} 77\r\n${}\r\n", "a".repeat(40), file.len());
    link.write_all(&[head.as_bytes(), &file].concat()).expect("it reads");
    link
}

/// Plays a source that sends a file with these keys, and returns what the replica sends after the file.
fn send_copy(listener: &TcpListener, keys: &[u8]) -> Vec<u8> {
    let mut said = Vec::new();
    begin_copy(listener, keys).read_to_end(&mut said).expect("it closes the link");
    said
}

#[test]
fn a_copy_with_a_missing_key_replaces_nothing() {
    let (listener, server) = (TcpListener::bind("127.0.0.1:0").expect("a port"), Server::start(&DEBUG));
    let follow = format!("REPLICAOF 127.0.0.1 {}", listener.local_addr().expect("an address").port());
    let mut here = server.client();
    fill(&mut here, &["SET old 1"]);
    let twice: &[u8] = b"\x00\x01k\x011\x00\x01k\x012";
    // The last key is a hash whose listpack is nonsense.
    let damaged: &[u8] = b"\x00\x01k\x011\x10\x01h\x08nonsense";
    for (keys, cause) in [(twice, "are 2 in database 0, but 1 in database 0"), (damaged, "cannot be loaded")] {
        fill(&mut here, &[&follow]);
        assert_eq!(send_copy(&listener, keys).trim_ascii(), b"");
        await_halt(&mut here, cause);
        assert_eq!(here.run("KEYS *").elements(), [Value::bulk("old")]);
    }
}

#[test]
#[ignore = "needs Valkey"]
fn the_stream_of_a_replica_begins_in_the_database_that_its_copy_names() {
    let (master, middle, server) = (source(), source(), Server::start(&DEBUG));
    let (mut top, mut there, mut here) = (master.client(), middle.client(), server.client());
    fill(&mut there, &[&format!("REPLICAOF 127.0.0.1 {}", master.port)]);
    await_equal(&mut there, &mut top);
    fill(&mut top, &["SELECT 3", "SET first 1"]);
    await_equal(&mut there, &mut top);
    fill(&mut here, &[&format!("REPLICAOF 127.0.0.1 {}", middle.port)]);
    await_equal(&mut here, &mut there);
    // The master has selected this database already, so the stream has no SELECT.
    fill(&mut top, &["SELECT 3", "SET second 2"]);
    await_equal(&mut here, &mut top);

    // The same in a database that Cairn does not have.
    fill(&mut top, &["SELECT 20", "SET far 1", "DEL far"]);
    await_halt(&mut here, "no database 20");
    assert_eq!(top.run("WAIT 1 0"), Value::Integer(1));
    fill(&mut here, &[&format!("REPLICAOF 127.0.0.1 {}", middle.port)]);
    await_equal(&mut here, &mut there);
    fill(&mut top, &["SET far 2"]);
    await_halt(&mut here, "SET far");
}

#[test]
#[ignore = "needs Valkey"]
fn a_source_that_cannot_follow_afterwards_does_not_hand_over() {
    let (listener, server) = (TcpListener::bind("127.0.0.1:0").expect("a port"), Server::start(&DEBUG));
    let mut here = server.client();
    let assert_refused = |here: &mut Client, id: &str, why: &str| {
        wait_for("a link", || (info(here, "master_link_status") == "up").then_some(()));
        assert!(here.run(&format!("PSYNC {id} 1 FAILOVER")).is_error(&format!("ERR PSYNC FAILOVER is refused: {why}")));
        assert!(here.run("SET mine 1").is_error("READONLY "));
    };
    fill(&mut here, &[&format!("REPLICAOF 127.0.0.1 {}", listener.local_addr().expect("an address").port())]);
    let _link = begin_copy(&listener, b"");
    assert_refused(&mut here, &"a".repeat(40), "Redis before 7.0");

    // Like Redis 7.4, this client does not say that it knows the TTLs of hash fields.
    let source = source();
    fill(&mut source.client(), &["HSETEX h EX 1000 FIELDS 1 f v"]);
    fill(&mut here, &[&format!("REPLICAOF 127.0.0.1 {}", source.port)]);
    wait_for("the copy", || (here.run("EXISTS h") == Value::Integer(1)).then_some(()));
    assert_refused(&mut here, &info(&mut source.client(), "master_replid"), "a hash field has a TTL");
}

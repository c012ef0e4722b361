//! Cairn as the master of stock servers: full syncs, changes, partial resyncs, redis-cli, and feed consumers that do
//! not read.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;

use crate::durability::stale_directory::copy_tree;
use crate::harness::load::Load;
use crate::harness::server::{POWER_CUT, info};
use crate::harness::tools::Valkey;
use crate::harness::trio::Trio;
use crate::harness::{Client, Directory, Server, TIMEOUT, Value, outside_program, wait_for, wire};
use crate::replication::replicaof::contents;

const DEBUG: [&str; 2] = ["--enable-debug-command", "yes"];

fn fill(client: &mut Client, lines: &[&str]) {
    for line in lines {
        let reply = client.run(line);
        assert!(!reply.is_error(""), "{line}: {reply:?}");
    }
}

/// Waits until a replica has the same data.
fn await_equal(here: &mut Client, replica: &mut Client) {
    wait_for("the same data", || {
        let is_up = info(replica, "master_link_status") == "up";
        (is_up && contents(here) == contents(replica)).then_some(())
    });
}

fn leads(replica: &Valkey) {
    let server = Server::start(&DEBUG);
    let (mut here, mut there) = (server.client(), replica.client());
    fill(&mut here, &["SET text some", "RPUSH list a b c", "ZADD scores 1 a 2 b", "SET lasting 1 PX 1000000"]);
    fill(&mut here, &["XADD stream 1-1 f v", "XGROUP CREATE stream g 0", "HSET hash f 1 g 2", "SADD set a b c"]);
    fill(&mut here, &["SELECT 3", "SET other 1", "SELECT 0"]);
    fill(&mut there, &["SET old 1"]);
    assert_eq!(there.run(&format!("REPLICAOF 127.0.0.1 {}", server.port)), Value::ok());
    await_equal(&mut here, &mut there);
    // Includes commands that depend on time or randomness.
    fill(&mut here, &["SELECT 3", "INCR other", "SELECT 0", "SET short 1 PX 50", "SPOP set", "BLPOP list 0"]);
    fill(&mut here, &["MULTI", "INCR a", "SELECT 3", "INCR b", "EXEC", "SELECT 0", "XADD stream * f v"]);
    fill(
        &mut here,
        &["XREADGROUP GROUP g c STREAMS stream >", "EVAL redis.call('set',KEYS[1],1)redis.call('incr',KEYS[1]) 1 s"],
    );
    await_equal(&mut here, &mut there);
    let listed = here.run("CLIENT LIST TYPE replica").text();
    assert!(listed.contains("flags=S"), "{listed}");
    let shown = here.run("INFO replication").text();
    assert!(shown.contains("connected_slaves:1") && shown.contains(&format!("port={}", replica.port)), "{shown}");
    assert_eq!(here.run("ROLE").elements()[2].elements().len(), 1);
    // After a broken link a partial resync sends only the missing part.
    for _ in 0..3 {
        assert_eq!(here.run("CLIENT KILL TYPE replica"), Value::Integer(1));
        fill(&mut here, &["INCR a", "RPUSH list d"]);
        await_equal(&mut here, &mut there);
    }
    assert_eq!((info(&mut here, "sync_full"), info(&mut here, "sync_partial_ok")), ("1".into(), "3".into()));
    wait_for("a key that has expired there", || (there.run("EXISTS short") == Value::Integer(0)).then_some(()));
}

#[test]
#[ignore = "needs Redis 7"]
fn a_redis_server_is_a_replica() {
    leads(&Valkey::start_redis(&DEBUG));
}

#[test]
#[ignore = "needs Redis 8"]
fn a_redis_8_server_is_a_replica() {
    leads(&Valkey::start_redis_8(&DEBUG));
}

#[test]
#[ignore = "needs Valkey"]
fn a_valkey_server_is_a_replica() {
    leads(&Valkey::start(&DEBUG));
}

#[test]
#[ignore = "needs Valkey"]
fn a_replica_goes_on_at_the_next_leader() {
    let mut trio = Trio::start(&DEBUG);
    let replica = Valkey::start(&DEBUG);
    let mut there = replica.client();
    let leader = trio.leader();
    assert_eq!(there.run(&format!("REPLICAOF 127.0.0.1 {}", trio.nodes[leader].port)), Value::ok());
    let ports: Vec<u16> = trio.nodes.iter().map(|node| node.port).collect();
    let load = Load::start("feed", &ports, 2);
    wait_for("a replica with some data", || {
        (info(&mut there, "master_link_status") == "up" && load.acknowledged() > 300).then_some(())
    });
    trio.nodes[leader].kill();
    let others = trio.others(leader);
    let (next, _) = trio.write_somewhere(&others, &[b"SET", b"next", b"1"]);
    assert_eq!(there.run(&format!("REPLICAOF 127.0.0.1 {}", trio.nodes[next].port)), Value::ok());
    let before = load.acknowledged();
    wait_for("more writes", || (load.acknowledged() > before + 300).then_some(()));
    load.finish();
    let mut here = trio.nodes[next].client();
    await_equal(&mut here, &mut there);
    assert_eq!((info(&mut here, "sync_full"), info(&mut here, "sync_partial_ok")), ("0".into(), "1".into()));
    // A follower serves feed consumers too, and continues where the leader stopped.
    let follower = others.into_iter().find(|at| *at != next).expect("two are left");
    assert_eq!(there.run(&format!("REPLICAOF 127.0.0.1 {}", trio.nodes[follower].port)), Value::ok());
    fill(&mut here, &["SET last 1"]);
    await_equal(&mut here, &mut there);
    assert_eq!(trio.nodes[follower].info("sync_full"), "0");
    // Every node has made the same stream.
    wait_for("streams of equal length", || {
        let ends =
            [next, follower].map(|at| ["cairn_feed_id", "cairn_feed_offset"].map(|name| trio.nodes[at].info(name)));
        (ends[0] == ends[1]).then_some(())
    });
}

#[test]
#[ignore = "needs Redis 7 and redis-cli"]
fn redis_cli_copies_the_data_to_a_file() {
    let server = Server::start(&DEBUG);
    let mut here = server.client();
    fill(&mut here, &["SET text some", "RPUSH list a b c", "SET lasting 1 PX 1000000", "SELECT 3", "SET other 1"]);
    let directory = Directory::new();
    let file = directory.join("dump.rdb");
    let file = file.to_str().expect("a path of text");
    let done = outside_program("redis-cli").args(["-p", &server.port.to_string(), "--rdb", file]).output();
    let done = done.expect("redis-cli is installed");
    assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
    let dir = directory.path().to_str().expect("a path of text");
    let loaded = Valkey::start_redis(&[&DEBUG[..], &["--dir", dir]].concat());
    assert_eq!(contents(&mut loaded.client()), contents(&mut here));
    assert_eq!(info(&mut here, "repl_backlog_active"), "0");
}

#[test]
fn a_reader_that_does_not_read_is_cut_and_delays_nobody() {
    let server = Server::start(&["--client-output-buffer-limit", "replica 2mb 0 0", "--repl-backlog-size", "1mb"]);
    let mut reader = server.client();
    reader.send(b"PSYNC ? -1\r\n").expect("a send");
    let mut client = server.client();
    wait_for("a reader", || (info(&mut client, "repl_backlog_active") == "1").then_some(()));
    wait_for("a reader that has the copy", || {
        client.run("INFO replication").text().contains("state=online").then_some(())
    });
    let value = vec![b'x'; 1 << 20];
    wait_for("a reader that is cut", || {
        assert_eq!(client.call(&[b"SET", b"k", &value]), Value::ok());
        (info(&mut client, "connected_slaves") == "0").then_some(())
    });
    let kept: u64 = info(&mut client, "repl_backlog_histlen").parse().expect("a number");
    assert!(kept < 4 << 20, "{kept}");
}

#[test]
#[ignore = "needs Valkey"]
fn a_replica_that_has_more_than_the_shard_gets_a_full_copy() {
    let arguments = ["--enable-debug-command", "yes", "--appendonly", "yes", "--appendfsync", "no"];
    let mut server = Server::start_program(POWER_CUT, &arguments);
    let replica = Valkey::start(&DEBUG);
    let (mut here, mut there) = (server.client(), replica.client());
    assert_eq!(there.run(&format!("REPLICAOF 127.0.0.1 {}", server.port)), Value::ok());
    fill(&mut here, &["SET kept 1", "SAVE"]);
    await_equal(&mut here, &mut there);
    fill(&mut here, &["SET lost 1", "RPUSH lost-list a b c"]);
    await_equal(&mut here, &mut there);
    server.kill();
    server.restart();
    let mut here = server.client();
    fill(&mut here, &["SET other 1", "RPUSH other-list a b c d e f"]);
    await_equal(&mut here, &mut there);
    assert_eq!((there.run("EXISTS lost"), info(&mut here, "sync_partial_ok")), (here.run("EXISTS lost"), "0".into()));
}

/// Sends PSYNC as a consumer that has read this feed up to this offset. Returns the words of the answer.
fn resume(server: &Server, [id, offset]: &[String; 2]) -> Vec<String> {
    let mut consumer = TcpStream::connect(wire::local(server.port)).expect("the server listens");
    consumer.set_read_timeout(Some(TIMEOUT)).expect("a positive time");
    let next = offset.parse::<u64>().expect("a number") + 1;
    write!(consumer, "REPLCONF capa psync2\r\nPSYNC {id} {next}\r\n").expect("the server reads");
    let mut lines = BufReader::new(consumer).lines().map(|line| line.expect("an answer"));
    // An empty line is a keepalive.
    let answer = lines.find(|line| !line.is_empty() && line != "+OK").expect("an answer");
    answer.trim_start_matches('+').split(' ').map(str::to_owned).collect()
}

#[test]
fn a_consumer_resumes_after_a_restart_but_not_in_another_history() {
    let mut server = Server::start(&["--repl-ping-replica-period", "3600"]);
    let position = |server: &Server| ["cairn_feed_id", "cairn_feed_offset"].map(|name| server.info(name));
    let write = |server: &Server, line| (0..20).for_each(|_| fill(&mut server.client(), &[line]));
    let restart = |server: &mut Server| {
        let former = server.info("cairn_feed_id");
        server.kill();
        server.restart();
        wait_for("another id", || (server.info("cairn_feed_id") != former).then_some(()));
    };
    assert_eq!(resume(&server, &["?".into(), "0".into()])[0], "FULLRESYNC");
    write(&server, "INCR early");
    let early = position(&server);
    // The node cannot tell this copy from its original, as with the snapshot of a volume.
    server.process().stop();
    let (data, copy) = (server.directory().join("data"), server.directory().join("copy"));
    copy_tree(&data, &copy);
    std::fs::remove_file(copy.join("origin")).expect("the node has written it");
    server.process().signal(rustix::process::Signal::CONT);
    write(&server, "INCR lost");
    let lost = position(&server);

    restart(&mut server);
    assert_eq!(resume(&server, &lost), ["CONTINUE".to_owned(), server.info("cairn_feed_id")]);

    server.kill();
    std::fs::remove_dir_all(&data).and_then(|()| std::fs::rename(copy, data)).expect("they are the test's");
    server.restart();
    ["INCR fork", "INCR more"].into_iter().for_each(|line| write(&server, line));
    assert_eq!(resume(&server, &lost)[0], "FULLRESYNC");
    assert_eq!(resume(&server, &early)[0], "CONTINUE");
}

#[test]
#[ignore = "needs Valkey"]
fn a_server_that_follows_another_passes_its_writes_on() {
    let (source, mut server, replica) = (Valkey::start(&DEBUG), Server::start(&DEBUG), Valkey::start(&DEBUG));
    let (mut first, mut last) = (source.client(), replica.client());
    fill(&mut first, &["SET old 1"]);
    fill(&mut server.client(), &[&format!("REPLICAOF 127.0.0.1 {}", source.port)]);
    await_equal(&mut first, &mut server.client());
    fill(&mut last, &[&format!("REPLICAOF 127.0.0.1 {}", server.port)]);
    await_equal(&mut first, &mut last);
    for lines in [&["INCR count"][..], &["DEL old"], &["MULTI", "INCR count", "RPUSH list a", "EXEC"]] {
        fill(&mut first, lines);
        await_equal(&mut first, &mut last);
    }
    fill(&mut server.client(), &["REPLICAOF NO ONE", "INCR own"]);
    await_equal(&mut server.client(), &mut last);
    // A start applies many entries at once, and must arrive at the same offset.
    server.kill();
    server.restart();
    fill(&mut server.client(), &["INCR own"]);
    await_equal(&mut server.client(), &mut last);
    assert_eq!(server.info("sync_full"), "0");
}

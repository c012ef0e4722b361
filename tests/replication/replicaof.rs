//! REPLICAOF with a real redis-server and valkey-server as the master: the full sync, later changes, broken links, and
//! the cut-over.

use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::harness::nodes::{Nodes, address};
use crate::harness::server::{CAIRN, FILE, Process, Server, free_port, info};
use crate::harness::tools::Valkey;
use crate::harness::trio::Trio;
use crate::harness::{Client, Directory, TIMEOUT, Value, wait_for, wire};
use crate::operations::admin_cli::Admin;
use crate::security::tls::Authority;

pub(crate) const DEBUG: [&str; 2] = ["--enable-debug-command", "yes"];
/// A source that starts a full sync at once.
pub(crate) const SOURCE: [&str; 4] = ["--enable-debug-command", "yes", "--repl-diskless-sync-delay", "0"];

pub(crate) fn fill(client: &mut Client, lines: &[&str]) {
    for line in lines {
        let reply = client.run(line);
        assert!(!reply.is_error(""), "{line}: {reply:?}");
    }
}

/// For each key its expiry time and digest.
pub(crate) fn contents(client: &mut Client) -> Vec<String> {
    let mut found = Vec::new();
    for database in [3, 0] {
        assert_eq!(client.run(&format!("SELECT {database}")), Value::ok());
        for key in client.run("KEYS *").elements() {
            let told = ["PEXPIRETIME", "DEBUG DIGEST-VALUE"].map(|ask| client.run(&format!("{ask} {}", key.text())));
            found.push(format!("{database} {} {told:?}", key.text()));
        }
    }
    found.sort();
    found
}

/// Waits until the replica `here` has its link, and the same data as `there`.
pub(crate) fn await_equal(here: &mut Client, there: &mut Client) {
    wait_for("the same data", || {
        let is_up = info(here, "master_link_status") == "up";
        (is_up && contents(here) == contents(there)).then_some(())
    });
}

#[test]
#[ignore = "needs Valkey"]
fn a_server_that_is_restored_from_the_backup_of_a_replica_is_its_own_master() {
    let replica = Server::start(&[&DEBUG[..], &["--admin-port", &free_port().to_string()]].concat());
    let (source, home) = (Valkey::start(&SOURCE), Directory::new());
    let (mut there, mut here) = (source.client(), replica.client());
    fill(&mut there, &["SET a 1"]);
    fill(&mut here, &[&format!("REPLICAOF 127.0.0.1 {}", source.port)]);
    await_equal(&mut here, &mut there);
    Admin::of([&replica]).await_status(5, "so clients cannot write");
    for line in [&format!("backup backups --from {}", address(replica.port)), "restore backups --dir data"] {
        let mut admin = Command::new(env!("CARGO_BIN_EXE_cairn-admin"));
        let output = admin.args(line.split(' ')).current_dir(home.path()).output().expect("it starts");
        assert!(output.status.success(), "{output:?}");
    }
    fill(&mut there, &["FLUSHALL"]);
    let restored = Server::launch(CAIRN, free_port(), home, Vec::new());
    wait_for("the start", || crate::harness::server::answers(restored.port).then_some(()));
    wait_for("a master", || (restored.client().run("SET b 2") == Value::ok()).then_some(()));
    assert_eq!(restored.client().run("GET a"), Value::bulk("1"));
}

fn follows(source: &Valkey, further: &[&str]) {
    let mut there = source.client();
    fill(&mut there, &["SET text some", "RPUSH list a b c", "ZADD scores 1 a 2 b", "SET lasting 1 PX 1000000"]);
    fill(&mut there, &["XADD stream 1-1 f v", "XGROUP CREATE stream g 0", "SELECT 3", "SET other 1"]);
    fill(&mut there, further);
    let mut server = Server::start(&DEBUG);
    let mut here = server.client();
    assert_eq!(here.run("SET mine 1"), Value::ok());
    assert_eq!(here.run(&format!("REPLICAOF 127.0.0.1 {}", source.port)), Value::ok());
    await_equal(&mut here, &mut there);
    assert!(here.run("SET mine 1").is_error("READONLY "));
    assert_eq!(here.run("ROLE").elements()[0], Value::bulk("slave"));

    // Changes are replicated as they happen, including those from scripts, transactions and expiry.
    fill(
        &mut there,
        &["SELECT 3", "INCR other", "SELECT 0", "SET short 1 PX 300", "SPOP none", "LPOP list", "APPEND text !"],
    );
    fill(&mut there, &["MULTI", "INCR a", "SELECT 3", "INCR b", "EXEC", "SELECT 0"]);
    fill(&mut there, &["XREADGROUP GROUP g c STREAMS stream >", "EVAL redis.call('set','s',1) 0"]);
    await_equal(&mut here, &mut there);

    // After a broken link a partial resync sends only the missing part.
    for _ in 0..3 {
        assert_eq!(there.run("CLIENT KILL TYPE replica"), Value::Integer(1));
        fill(&mut there, &["INCR a", "RPUSH list d"]);
        await_equal(&mut here, &mut there);
    }
    server.kill();
    fill(&mut there, &["INCR a"]);
    server.restart();
    let mut here = server.client();
    await_equal(&mut here, &mut there);
    assert_eq!(info(&mut there, "sync_full"), "1");

    // The cut-over.
    assert_eq!(here.run("REPLICAOF NO ONE"), Value::ok());
    assert_eq!((here.run("INCR a"), there.run("GET a")), (Value::Integer(6), Value::bulk("5")));
    assert_eq!(info(&mut here, "role"), "master");
    wait_for("a key that expires here", || (here.run("EXISTS short") == Value::Integer(0)).then_some(()));
}

#[test]
#[ignore = "needs Redis 7"]
fn a_redis_server_is_followed() {
    follows(&Valkey::start_redis(&SOURCE), &["SELECT 0"]);
}

#[test]
#[ignore = "needs Redis 8"]
fn a_redis_8_server_is_followed() {
    follows(&Valkey::start_redis_8(&SOURCE), &["SELECT 0"]);
}

#[test]
#[ignore = "needs Valkey"]
fn a_valkey_server_is_followed() {
    let deadline = ["SELECT 0", "HSET fields f 1 g 2", "HPEXPIREAT fields 4000000000123 FIELDS 1 f"];
    follows(&Valkey::start(&SOURCE), &deadline);
}

/// Writes about 5,000 times a second, in ways that show a write which is lost or done twice, until the server refuses or
/// `stop` is set.
fn write_to(mut client: Client, stop: &AtomicBool) {
    for round in 0.. {
        let lines = (0..25)
            .flat_map(|key| [format!("INCR counter-{key}"), format!("MSET one-{key} {round} two-{key} {round}")]);
        client.send(lines.map(|line| line + "\r\n").collect::<String>().as_bytes()).expect("it is connected");
        if (0..50).any(|_| !client.reply().is_ok_and(|reply| !reply.is_error(""))) || stop.load(Ordering::Relaxed) {
            return;
        }
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// Does something while [`write_to`] writes.
fn under_writes<T>(source: &Valkey, work: impl FnOnce() -> T) -> T {
    let (stop, client) = (Arc::new(AtomicBool::new(false)), source.client());
    let writer = std::thread::spawn({
        let stop = Arc::clone(&stop);
        move || write_to(client, &stop)
    });
    let result = work();
    stop.store(true, Ordering::Relaxed);
    writer.join().expect("the writer does not panic");
    result
}

/// Cuts the link to the replica three times, and waits until it is back each time.
fn cut_three_times(there: &mut Client) {
    for _ in 0..3 {
        let before = info(there, "sync_partial_ok");
        there.run("CLIENT KILL TYPE replica");
        wait_for("a link that is resumed", || (info(there, "sync_partial_ok") != before).then_some(()));
    }
}

#[test]
#[ignore = "needs Valkey"]
fn a_replicated_server_follows_across_its_own_failover_and_takes_over() {
    let source = Valkey::start(&[&SOURCE[..], &["--repl-backlog-size", "64mb"]].concat());
    let (mut trio, mut there) = (Trio::start(&DEBUG), source.client());
    let first = trio.leader();
    let line = format!("REPLICAOF 127.0.0.1 {}", source.port);
    assert!(trio.nodes[trio.others(first)[0]].client().run(&line).text().contains("send REPLICAOF to its master"));
    let next = under_writes(&source, || {
        assert_eq!(trio.nodes[first].client().run(&line), Value::ok());
        wait_for("the copy", || (trio.nodes[first].info("master_link_status") == "up").then_some(()));
        cut_three_times(&mut there);
        trio.nodes[first].kill();
        let next = wait_for("the next leader at the source", || {
            let shown = there.run("INFO replication").text();
            trio.others(first)
                .into_iter()
                .find(|&at| shown.contains(&format!("port={},state=online", trio.nodes[at].port)))
        });
        assert_eq!(info(&mut there, "sync_full"), "1");
        next
    });
    // The old server becomes a replica afterwards, so its data must be recorded first.
    let expected = contents(&mut there);
    let mut here = trio.nodes[next].client();
    assert!(here.run("PSYNC 0123 1 FAILOVER").is_error("ERR PSYNC FAILOVER replid"));
    assert_eq!(there.run(&format!("FAILOVER TO 127.0.0.1 {}", trio.nodes[next].port)), Value::ok());
    wait_for("the cut-over", || (info(&mut here, "role") == "master").then_some(()));
    assert_eq!(contents(&mut here), expected);
    assert_eq!(here.run("SET way back"), Value::ok());
    await_equal(&mut there, &mut here);
}

#[test]
#[ignore = "needs Valkey"]
fn the_old_data_stays_until_the_copy_is_complete() {
    let source = Valkey::start(&[&SOURCE[..], &["--rdb-key-save-delay", "20000", "--rdbcompression", "no"]].concat());
    let server = Server::start(&DEBUG);
    let (mut here, mut there) = (server.client(), source.client());
    fill(&mut there, &["DEBUG POPULATE 1000 key 100000"]);
    fill(&mut here, &["SET mine 1", &format!("REPLICAOF 127.0.0.1 {}", source.port)]);
    wait_for("a part of the copy", || {
        let shown = here.run("INFO replication").text();
        let read = shown.lines().find_map(|line| line.strip_prefix("master_sync_read_bytes:")?.parse::<u64>().ok());
        read.filter(|bytes| *bytes > 5_000_000)
    });
    assert_eq!(here.run("KEYS *").elements(), [Value::bulk("mine")]);
    fill(&mut here, &["REPLICAOF NO ONE", "INCR mine"]);
    assert_eq!((here.run("GET mine"), here.run("DBSIZE")), (Value::bulk("2"), Value::Integer(1)));
}

#[test]
#[ignore = "needs Valkey"]
fn a_transaction_of_100_mb_arrives_as_a_whole() {
    let (source, server) = (Valkey::start(&SOURCE), Server::start(&DEBUG));
    let (mut here, mut there) = (server.client(), source.client());
    fill(&mut here, &[&format!("REPLICAOF 127.0.0.1 {}", source.port)]);
    await_equal(&mut here, &mut there);
    fill(&mut there, &["MULTI"]);
    for number in 0..1000 {
        there.call(&[b"SET", format!("key-{number}").as_bytes(), &vec![b'v'; 100_000]]);
    }
    fill(&mut there, &["EXEC"]);
    let seen = wait_for("the transaction", || Some(here.run("DBSIZE")).filter(|count| *count != Value::Integer(0)));
    assert_eq!(seen, Value::Integer(1000));
}

#[test]
#[ignore = "needs OpenSSL and Redis 7"]
fn a_server_is_followed_over_tls() {
    let (authority, port) = (Authority::new(), free_port().to_string());
    let [certificate, key, ca] = ["server.crt", "server.key", "ca.crt"].map(|file| authority.path(file));
    let tls = ["--tls-port", &port, "--tls-cert-file", &certificate, "--tls-key-file", &key, "--tls-ca-cert-file", &ca];
    let source = Valkey::start_redis(&[&SOURCE[..], &tls].concat());
    fill(&mut source.client(), &["SET a 1", "ACL SETUSER reader on >secret +psync +replconf +ping"]);
    let flags = [
        "--tls-replication",
        "yes",
        "--masteruser",
        "reader",
        "--masterauth",
        "secret",
        "--replicaof",
        "127.0.0.1",
        &port,
    ];
    let server = authority.server_with(&[&DEBUG[..], &flags].concat());
    await_equal(&mut server.client(), &mut source.client());
}

#[test]
#[ignore = "needs Valkey"]
fn a_cluster_gets_the_changes_of_a_server_by_its_stream() {
    let source = Valkey::start(&[&SOURCE[..], &["--repl-backlog-size", "64mb"]].concat());
    let nodes = Nodes::create_with(3, 0, &["enable-debug-command yes", "cluster-databases 4"]);
    let (mut there, directory) = (source.client(), Directory::new());
    fill(&mut there, &["DEBUG POPULATE 500", "RPUSH list a b", "SELECT 3", "SET flushed 1", "SELECT 0"]);
    let mut copying = under_writes(&source, || {
        let mut command = Command::new(CAIRN);
        command.args(["--import", &format!("redis://{}", address(source.port)), "--to", &address(nodes.list[0].port)]);
        let mut copying = Process::start(command, &directory.join("log"));
        wait_for("the first copy", || {
            assert!(copying.ended().is_none(), "{}", copying.output());
            copying.output().contains("changes follow").then_some(())
        });
        fill(&mut there, &["SELECT 3", "FLUSHDB", "SELECT 0"]);
        cut_three_times(&mut there);
        fill(&mut there, &["RENAME list renamed", "DEL key:1 key:2", "MOVE key:3 3", "EXPIRE key:4 1000"]);
        copying
    });
    assert!(copying.end().success() && !copying.output().contains("SCAN"), "{}", copying.output());
    let mut copied: Vec<String> = (0..3).flat_map(|at| contents(&mut nodes.client(at))).collect();
    copied.sort();
    assert_eq!(copied, contents(&mut there));
}

#[test]
fn a_replica_whose_master_is_gone_goes_on_alone() {
    let mut master = Server::start(&[]);
    assert_eq!(master.client().run("SET a 1"), Value::ok());
    let flags = ["--replicaof", "127.0.0.1", &master.port.to_string()].map(str::to_owned).to_vec();
    let mut replica = Server::launch(CAIRN, free_port(), Directory::new(), flags);
    let ask = |port, words: &[&[u8]]| Client::try_connect(wire::local(port), TIMEOUT).ok()?.try_call(words).ok();
    wait_for("a replica", || ask(replica.port, &[b"GET", b"a"]).filter(|found| *found == Value::bulk("1")));
    master.kill();
    assert_eq!(replica.client().run("REPLICAOF NO ONE"), Value::ok());
    wait_for("a master", || ask(replica.port, &[b"SET", b"b", b"2"]).filter(|reply| *reply == Value::ok()));
    let until = replica.info("cairn_master_data_until");
    assert!(until.ends_with('Z') && replica.process().output().contains(&until), "{until}");
    master.relaunch();
    wait_for("a superseded master", || ask(master.port, &[b"GET", b"a"]).filter(|reply| reply.is_error("MASTERDOWN")));
    // The flag that names the old master no longer applies.
    replica.kill();
    replica.restart();
    assert_eq!(replica.client().run("INCRBY b 1"), Value::Integer(3));
    assert_eq!(replica.client().run("GET a"), Value::bulk("1"));
}

#[test]
#[ignore = "needs Redis 8"]
fn replication_ends_with_its_line_in_the_configuration() {
    let source = Valkey::start_redis_8(&SOURCE);
    fill(&mut source.client(), &["SET a 1"]);
    let line = format!("replicaof 127.0.0.1 {}", source.port);
    let mut server = Server::start(&[]);
    let file = server.directory().join(FILE);
    let restart_with = |server: &mut Server, text: &str| {
        server.kill();
        std::fs::write(&file, text).expect("the test's directory is writable");
        server.restart();
    };
    let await_link = |server: &Server| {
        wait_for("the link", || server.client().run("INFO").text().contains("master_link_status:up").then_some(()));
    };
    let await_write = |server: &Server| {
        wait_for("a write", || (server.client().run("INCR a") == Value::Integer(2)).then_some(()));
    };
    restart_with(&mut server, &line);
    await_link(&server);
    restart_with(&mut server, "");
    await_write(&server);

    fill(&mut server.client(), &[&line]);
    await_link(&server);
    restart_with(&mut server, "");
    await_link(&server);
    restart_with(&mut server, "replicaof no one");
    await_write(&server);

    restart_with(&mut server, &line);
    await_link(&server);
    fill(&mut server.client(), &["REPLICAOF NO ONE", "CONFIG REWRITE"]);
    let rewritten = std::fs::read_to_string(&file).expect("it was written");
    assert!(!rewritten.contains(&line), "{rewritten}");
    restart_with(&mut server, &rewritten);
    await_write(&server);

    // A line that stays after the promotion does not erase the new writes.
    restart_with(&mut server, &line);
    await_link(&server);
    fill(&mut server.client(), &["REPLICAOF NO ONE", "SET new 1"]);
    for count in 2..4 {
        restart_with(&mut server, &line);
        wait_for("a write", || (server.client().run("INCR new") == Value::Integer(count)).then_some(()));
        assert!(server.process().output().contains("replicaof has no effect"));
    }
    fill(&mut server.client(), &[&line]);
    await_link(&server);
    restart_with(&mut server, &line);
    await_link(&server);
}

#[test]
#[ignore = "needs Valkey"]
fn a_late_swap_of_databases_keeps_a_key_whose_ttl_was_removed() {
    assert_eq!(swap_late(&[]), (Value::bulk("v"), "0".to_owned()));
    assert_eq!(swap_late(&["--hold-formats", "0.3.0"]).1, "1");
}

/// Returns the key's value on the server that follows, and its count of inexact keys.
fn swap_late(arguments: &[&str]) -> (Value, String) {
    let (source, mut server) = (Valkey::start(&SOURCE), Server::start(&[&DEBUG, arguments].concat()));
    let (mut here, mut there) = (server.client(), source.client());
    fill(&mut here, &[&format!("REPLICAOF 127.0.0.1 {}", source.port)]);
    await_equal(&mut here, &mut there);
    server.process().stop();
    fill(
        &mut there,
        &["MULTI", "SET kept v PX 100", "SWAPDB 0 3", "SELECT 3", "PERSIST kept", "SET clock v PX 200", "EXEC"],
    );
    wait_for("the first TTL to pass", || (there.run("EXISTS clock") == Value::Integer(0)).then_some(()));
    fill(&mut there, &["SET last v"]);
    server.process().signal(rustix::process::Signal::CONT);
    fill(&mut here, &["SELECT 3"]);
    wait_for("the last write", || (here.run("EXISTS last") == Value::Integer(1)).then_some(()));
    (here.run("GET kept"), server.info("cairn_inexact_keys"))
}

#[test]
fn a_link_that_stays_down_shows_its_age_and_a_backup_warns_of_it() {
    let backups = Directory::new();
    let server =
        Server::start(&["--admin-port", &free_port().to_string(), "--backup-dir", backups.path().to_str().unwrap()]);
    let warns = || {
        let (code, out, err) =
            Admin::offline().run(&format!("backup {} --from {}", backups.path().display(), address(server.port)));
        assert_eq!(code, 0, "{out}{err}");
        (out + &err).contains("is a replica without a link to its master")
    };
    assert!(!warns());
    fill(&mut server.client(), &[&format!("REPLICAOF 127.0.0.1 {}", free_port())]);
    wait_for("several attempts", || {
        server.info("master_link_down_since_seconds").parse().ok().filter(|age: &i64| *age >= 3)
    });
    assert!(warns());
    Admin::of([&server]).says("backup", 0, "is a replica without a link to its master");
}

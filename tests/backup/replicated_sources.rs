//! Imports from a Redis that has a master or a replica.

use std::sync::Arc;

use rustix::process::Signal;

use super::live_sources::import;
use crate::backup::tool::Tool;
use crate::harness::server::{Process, free_port, info};
use crate::harness::tools::Valkey;
use crate::harness::{Client, Server, Value, outside_program, relay, wait_for};
use crate::replication::replicaof::fill;

fn start_redis() -> Valkey {
    Valkey::start_redis_8(&["--repl-diskless-sync-delay", "0"])
}

fn replicate(replica: &Valkey, port: u16) {
    fill(&mut replica.client(), &[&format!("REPLICAOF 127.0.0.1 {port}")]);
    wait_for("the link", || (info(&mut replica.client(), "master_link_status") == "up").then_some(()));
}

/// Starts `import --follow`, and waits for the first copy.
fn follow(tool: &Tool, source: &Valkey, target: &Server) -> Process {
    let running = Process::start(tool.command(&(import(source.port, target) + " --follow")), &tool.0.join("log"));
    wait_for("the first copy", || running.output().contains("stop the programs").then_some(()));
    running
}

#[test]
#[ignore = "needs Redis 8"]
fn an_import_from_a_lagging_replica_waits_for_the_last_write() {
    // With a password on the master, the import cannot ask for its offset.
    for last_line in ["PING", "CONFIG SET requirepass secret"] {
        let [master, source] = [(); 2].map(|()| start_redis());
        let stall = Arc::new(std::sync::RwLock::new(()));
        let of_relay = Arc::clone(&stall);
        let link =
            relay::start(master.port, move |piece| relay::find(piece, "delayed").is_none() || of_relay.read().is_ok());
        replicate(&source, link);
        let stalled = stall.write().expect("nobody has panicked");
        fill(&mut master.client(), &["SET delayed 1", last_line]);
        let tool = Tool::new();
        let target = Server::start(&[]);
        let mut running = Process::start(tool.command(&import(source.port, &target)), &tool.0.join("log"));
        wait_for("a decision", || {
            (running.output().contains("waiting until") || running.ended().is_some()).then_some(())
        });
        drop(stalled);
        assert!(running.end().success(), "{}", running.output());
        assert_eq!(target.client().run("GET delayed"), Value::bulk("1"));
        assert_eq!(running.output().contains("does not confirm its offset"), last_line != "PING");
    }
}

#[test]
#[ignore = "needs Redis 8"]
fn the_target_keeps_its_keys_when_the_source_copies_an_empty_master() {
    let [master, empty, source] = [(); 3].map(|()| start_redis());
    fill(&mut master.client(), &["SET a 1"]);
    replicate(&source, master.port);
    let tool = Tool::new();
    let target = Server::start(&[]);
    let mut running = follow(&tool, &source, &target);
    // The import must not depend on seeing the link go down.
    running.stop();
    replicate(&source, empty.port);
    running.signal(Signal::CONT);
    running.signal(Signal::INT);
    assert!(!running.end().success(), "{}", running.output());
    assert_eq!(target.client().run("GET a"), Value::bulk("1"));
}

#[test]
#[ignore = "needs Redis 8"]
fn an_import_fails_if_a_replica_is_promoted() {
    for source in 0..3 {
        let servers = [(); 3].map(|()| start_redis());
        servers[1..].iter().for_each(|replica| replicate(replica, servers[0].port));
        let tool = Tool::new();
        let target = Server::start(&[]);
        let mut running = follow(&tool, &servers[source], &target);
        fill(&mut servers[1].client(), &["REPLICAOF NO ONE"]);
        running.signal(Signal::INT);
        assert!(!running.end().success() && running.output().contains("has had a failover"), "{}", running.output());
    }
}

#[test]
#[ignore = "needs Redis 8"]
fn a_sentinel_does_not_take_the_import_for_a_replica() {
    let source = start_redis();
    let tool = Tool::new();
    let port = free_port();
    let lines = format!("bind 127.0.0.1\nport {port}\nsentinel monitor m 127.0.0.1 {} 1\n", source.port);
    std::fs::write(tool.0.join("sentinel.conf"), lines).expect("it is the test's");
    let mut command = outside_program("redis-server");
    command.args(["sentinel.conf", "--sentinel"]).current_dir(tool.0.path());
    let _sentinel = Process::start(command, &tool.0.join("sentinel.log"));
    wait_for("the Sentinel", || (info(&mut source.client(), "pubsub_channels") == "1").then_some(()));
    let target = Server::start(&[]);
    let _running = follow(&tool, &source, &target);
    // The INFO in which the Sentinel finds this replica also lists the import.
    let replica = start_redis();
    replicate(&replica, source.port);
    assert_eq!(info(&mut source.client(), "connected_slaves"), "2");
    let mut client = Client::connect(port);
    assert_eq!(client.run("SENTINEL RESET m"), Value::Integer(1));
    let known =
        wait_for("the replica", || Some(client.run("SENTINEL REPLICAS m").elements().len()).filter(|count| *count > 0));
    assert_eq!(known, 1);
}

#[test]
#[ignore = "needs Redis 8"]
fn a_failover_that_waits_for_the_import_is_aborted() {
    let (tool, source, target) = (Tool::new(), start_redis(), Server::start(&[]));
    let mut running = follow(&tool, &source, &target);
    fill(&mut source.client(), &["SET a 1", "FAILOVER", "SET a 2"]);
    wait_for("the notice", || running.output().contains("FAILOVER was aborted").then_some(()));
    running.signal(Signal::INT);
    assert!(running.end().success(), "{}", running.output());
    assert_eq!(target.client().run("GET a"), Value::bulk("2"));
}

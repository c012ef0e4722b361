//! `replica-reads linearizable`: a replica answers with every acknowledged write, or with an error.

use std::time::{Duration, Instant};

use rustix::process::Signal;

use crate::harness::nodes::{FREE_PORT, Nodes};
use crate::harness::trio::Trio;
use crate::harness::{Client, Server, Value, wait_for, wire};

const FLAGS: [&str; 2] = ["--replica-reads", "linearizable"];
const START_WITHIN: Duration = Duration::from_secs(60);

/// Three voters, the place of the master, and that of a replica.
fn trio() -> (Trio, usize, usize) {
    let trio = Trio::start(&FLAGS);
    wait_for("three voters", || trio.all_vote().then_some(()));
    let master = trio.leader();
    let replica = trio.others(master)[0];
    (trio, master, replica)
}

fn in_transaction(client: &mut Client, line: &str) -> Value {
    assert_eq!([client.run("MULTI").text(), client.run(line).text()], ["OK", "QUEUED"]);
    client.run("EXEC").elements()[0].clone()
}

#[test]
fn every_kind_of_read_sees_the_writes_that_a_paused_replica_has_missed() {
    let (mut trio, master, replica) = trio();
    let (mut writer, mut reader) = (trio.nodes[master].client(), trio.nodes[replica].client());
    assert_eq!(writer.run("FT.CREATE all PREFIX 1 doc: SCHEMA n NUMERIC"), Value::ok());
    let reads: [fn(&mut Client) -> Value; 4] = [
        |client| client.run("GET count"),
        |client| in_transaction(client, "GET count"),
        |client| client.call(&[b"EVAL_RO", b"return redis.call('GET', 'count')", b"0"]),
        |client| client.run("FT.SEARCH all * LIMIT 0 0").elements()[0].clone(),
    ];
    for (count, read) in (1..=20).zip(reads.iter().cycle()) {
        trio.nodes[replica].process().stop();
        (0..10).for_each(|_| assert_eq!(writer.call(&[b"SET", b"ballast", &[0; 100_000]]), Value::ok()));
        assert_eq!(writer.run(&format!("HSET doc:{count} n 1")), Value::Integer(1));
        assert_eq!(writer.run("INCR count"), Value::Integer(count));
        trio.nodes[replica].process().signal(Signal::CONT);
        assert_eq!(read(&mut reader).text(), count.to_string());
    }
    assert!(!writer.run("INFO commandstats").text().contains("cmdstat_get:"));
}

#[test]
fn a_replica_without_a_master_refuses_reads_until_it_may_be_stale() {
    let (mut trio, master, replica) = trio();
    assert_eq!(trio.nodes[master].client().run("SET key 1"), Value::ok());
    let mut reader = trio.nodes[replica].client();
    assert_eq!(reader.run("GET key"), Value::bulk("1"));
    trio.others(replica).into_iter().for_each(|other| trio.nodes[other].process().stop());
    reader.send("GET key\r\nFUNCTION LIST\r\n".repeat(100).as_bytes()).expect("it reads");
    let started = Instant::now();
    (0..200).for_each(|_| assert!(reader.reply().expect("a reply").is_error("MASTERDOWN")));
    assert!(started.elapsed() < Duration::from_secs(200), "each read has waited on its own");
    assert_eq!(reader.run("CONFIG SET replica-reads stale"), Value::ok());
    assert_eq!(reader.run("GET key"), Value::bulk("1"));
}

#[test]
fn a_replica_without_a_master_invalidates_caches_and_ends_blocked_reads() {
    let (mut trio, master, replica) = trio();
    assert_eq!(trio.nodes[master].client().run("SET key 1"), Value::ok());
    let [mut cache, mut consumer] = [(); 2].map(|()| trio.nodes[replica].client());
    cache.run("HELLO 3");
    assert_eq!([cache.run("CLIENT TRACKING ON"), cache.run("GET key")], [Value::ok(), Value::bulk("1")]);
    consumer.send(b"XREAD BLOCK 0 STREAMS s 0\r\n").expect("it reads");
    wait_for("a blocked client", || (trio.nodes[replica].info("blocked_clients") == "1").then_some(()));
    trio.others(replica).into_iter().for_each(|other| trio.nodes[other].process().stop());
    assert_eq!(cache.reply().expect("a push").elements(), [Value::bulk("invalidate"), Value::Null]);
    assert!(consumer.reply().expect("a reply").is_error("MASTERDOWN"));
}

#[test]
fn a_former_master_that_opens_its_replica_answers_with_no_old_data() {
    let mut nodes = Nodes::create_with(3, 0, &[&format!("proxy-port {FREE_PORT}"), "replica-reads linearizable"]);
    let master = nodes.master_of(0, "key");
    let (port, mut writer) = (nodes.list[master].port, Client::connect(nodes.proxy_port((master + 1) % 3)));
    for round in 1..=4 {
        // The next start replays these entries, and many reads arrive meanwhile.
        (0..300).for_each(|_| assert_eq!(writer.run("SET key old"), Value::ok()));
        nodes.list[master].kill();
        assert_eq!(writer.run(&format!("SET key {round}")), Value::ok());
        nodes.list[master].relaunch();
        let mut reader = wait_for("a connection", || Client::try_connect(wire::local(port), START_WITHIN).ok());
        let started = Instant::now();
        let value = loop {
            assert!(started.elapsed() < START_WITHIN, "the replica does not serve");
            reader.run("READONLY");
            match reader.run("GET key") {
                Value::Error(_) => (),
                value => break value,
            }
        };
        assert_eq!(value.text(), round.to_string());
        nodes.await_whole();
    }
}

#[test]
fn a_key_that_is_gone_on_a_replica_is_gone_on_the_master() {
    let (trio, master, replica) = trio();
    let (mut writer, mut reader) = (trio.nodes[master].client(), trio.nodes[replica].client());
    for _ in 0..20 {
        assert_eq!(writer.run("SET key 1 PX 20"), Value::ok());
        while reader.run("GET key") == Value::bulk("1") {}
        // A transaction goes by the log clock alone.
        assert_eq!(in_transaction(&mut writer, "GET key"), Value::Null);
    }
}

#[test]
fn a_replica_waits_for_a_transaction_across_shards() {
    let nodes = Nodes::create_with(6, 1, &[&format!("proxy-port {FREE_PORT}"), "replica-reads linearizable"]);
    nodes.await_whole();
    assert_ne!(nodes.master_of(0, "{a}"), nodes.master_of(0, "{b}"));
    let mut writer = Client::connect(nodes.proxy_port(0));
    let mut readers = ["{a}", "{b}"].map(|key| (key, nodes.client(nodes.replica_of(nodes.master_of(0, key)))));
    readers.iter_mut().for_each(|(_, reader)| assert_eq!(reader.run("READONLY"), Value::ok()));
    for count in 0..200 {
        assert_eq!(writer.run(&format!("MSET {{a}} {count} {{b}} {count}")), Value::ok());
        let (key, reader) = &mut readers[count % 2];
        assert_eq!(reader.run(&format!("GET {key}")).text(), count.to_string());
    }
}

#[test]
fn a_single_server_reads_as_usual() {
    let server = Server::start(&FLAGS);
    let mut client = server.client();
    assert_eq!([client.run("SET key 1"), client.run("GET key")], [Value::ok(), Value::bulk("1")]);
}

#[test]
fn a_replica_refuses_reads_until_it_has_joined_its_master() {
    let mut master = Server::start(&FLAGS);
    assert_eq!(master.client().run("SET key new"), Value::ok());
    master.process().stop();
    let replica = Server::start(&[&FLAGS[..], &["--replicaof", &format!("127.0.0.1 {}", master.port)]].concat());
    assert!(replica.client().run("GET key").is_error("MASTERDOWN"));
    master.process().signal(Signal::CONT);
    let read = || Client::try_connect(wire::local(replica.port), START_WITHIN)?.try_call(&[b"GET", b"key"]);
    assert_eq!(wait_for("a reply", || read().ok().filter(|reply| !reply.is_error(""))), Value::bulk("new"));
}

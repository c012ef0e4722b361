//! `proxy-reads own-zone`: the proxy reads on a follower in its zone, and on the leader if that fails.

use rustix::process::Signal;

use crate::cluster::proxy_only;
use crate::harness::nodes::{FREE_PORT, Nodes};
use crate::harness::server::info;
use crate::harness::trio::Trio;
use crate::harness::{Client, Value, wait_for};

fn zone_reads(client: &mut Client) -> u64 {
    info(client, "proxy_zone_reads").parse().expect("a number")
}

/// Reads a key until a follower answers.
fn await_zone_read(client: &mut Client, key: &str) {
    let before = zone_reads(client);
    wait_for("a read in the zone", || {
        assert!(!client.run(&format!("GET {key}")).is_error(""));
        (zone_reads(client) > before).then_some(())
    });
}

/// Three servers, of which one follower is in the zone `near`. Returns the master's place and that follower's.
fn trio() -> (Trio, usize, usize) {
    let trio = Trio::start(&["--availability-zone", "far"]);
    wait_for("three voters", || trio.all_vote().then_some(()));
    let master = trio.leader();
    let near = trio.others(master)[0];
    assert_eq!(trio.nodes[near].client().run("CONFIG SET availability-zone near"), Value::ok());
    (trio, master, near)
}

#[test]
fn a_sidecar_reads_every_acknowledged_write_while_its_replica_stalls_and_dies() {
    let (mut trio, master, near) = trio();
    let sidecar =
        proxy_only::start(&[trio.nodes[master].port], &["--availability-zone", "near", "--proxy-reads", "own-zone"]);
    let (mut writer, mut reader) = (trio.nodes[master].client(), sidecar.client());
    await_zone_read(&mut reader, "count");
    assert!(trio.nodes[near].client().run("INFO commandstats").text().contains("cmdstat_get:"));
    for count in 1..=10 {
        trio.nodes[near].process().stop();
        (0..10).for_each(|_| assert_eq!(writer.call(&[b"SET", b"ballast", &[0; 100_000]]), Value::ok()));
        assert_eq!(writer.run("INCR count"), Value::Integer(count));
        trio.nodes[near].process().signal(Signal::CONT);
        assert_eq!(reader.run("GET count").text(), count.to_string());
    }

    await_zone_read(&mut reader, "count");
    trio.nodes[near].process().stop();
    assert_eq!([reader.run("INCR count").text(), reader.run("GET count").text()], ["11", "11"]);
    trio.nodes[near].process().signal(Signal::CONT);
    await_zone_read(&mut reader, "count");
    trio.nodes[near].kill();
    assert_eq!([reader.run("INCR count").text(), reader.run("GET count").text()], ["12", "12"]);
}

#[test]
fn a_client_keeps_its_database_and_its_watch_on_a_replica() {
    let (trio, master, _) = trio();
    let sidecar =
        proxy_only::start(&[trio.nodes[master].port], &["--availability-zone", "near", "--proxy-reads", "own-zone"]);
    let (mut client, mut other) = (sidecar.client(), sidecar.client());
    for line in ["SELECT 3", "SET key 3", "WATCH key"] {
        assert_eq!(client.run(line), Value::ok());
    }
    await_zone_read(&mut client, "key");
    assert_eq!([client.run("GET key"), other.run("GET key")], [Value::bulk("3"), Value::Null]);
    assert_eq!([client.run("MULTI").text(), client.run("INCR key").text()], ["OK", "QUEUED"]);
    assert_eq!(client.run("EXEC").elements(), [Value::Integer(4)]);

    // Subscribers get misses only from the master.
    assert_eq!(other.run("CONFIG SET notify-keyspace-events Em"), Value::ok());
    assert_eq!(other.run("SUBSCRIBE __keyevent@3__:keymiss").elements()[0].text(), "subscribe");
    assert_eq!(client.run("GET missing"), Value::Null);
    assert_eq!(other.reply().expect("an event").elements()[2].text(), "missing");
}

#[test]
fn a_node_reads_on_its_hidden_replicas() {
    let nodes = Nodes::create_with(3, 0, &[&format!("proxy-port {FREE_PORT}"), "proxy-reads own-zone"]);
    nodes.await_whole();
    for at in 0..3 {
        assert_eq!(nodes.client(at).run(&format!("CONFIG SET availability-zone zone-{at}")), Value::ok());
    }
    let keys = ["{a}", "{b}", "{c}"];
    let mut writer = Client::connect(nodes.proxy_port(1));
    let mut reader = Client::connect(nodes.proxy_port(0));
    let foreign = keys.iter().filter(|key| nodes.master_of(0, key) != 0);
    foreign.for_each(|key| await_zone_read(&mut reader, key));
    for count in 0..100 {
        assert_eq!(writer.run(&format!("MSET {{a}} {count} {{b}} {count} {{c}} {count}")), Value::ok());
        assert_eq!(reader.run(&format!("GET {}", keys[count % 3])).text(), count.to_string());
    }
}

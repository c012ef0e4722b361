//! Reads on a replica: they see what WAIT has counted, and every committed write that the replica holds.

use rustix::process::Signal;

use crate::harness::nodes::Nodes;
use crate::harness::room::Room;
use crate::harness::server::{CAIRN, free_port};
use crate::harness::trio::Trio;
use crate::harness::{Client, Directory, Server, TIMEOUT, Value, wait_for, wire};

/// Starts a server with `replicaof`, and waits until it has the data.
pub(crate) fn start_replica_of(master: u16) -> Server {
    let arguments = vec!["--replicaof".to_owned(), format!("127.0.0.1 {master}")];
    let replica = Server::launch(CAIRN, free_port(), Directory::new(), arguments);
    await_link(&replica);
    replica
}

/// Waits for the link to the master. A server that joins one of Cairn restarts, and closes its connections.
pub(crate) fn await_link(replica: &Server) {
    wait_for("a link to the master", || {
        let mut client = Client::try_connect(wire::local(replica.port), TIMEOUT).ok()?;
        let is_up = client.try_call(&[b"INFO", b"replication"]).ok()?.text().contains("master_link_status:up");
        (is_up && !client.try_call(&[b"DBSIZE"]).ok()?.is_error("")).then_some(())
    });
}

/// Writes on the master and reads on the replica at once: with GET, with scripts and with a transaction in turn.
fn reads_follow_writes(master: &mut Client, replica: &mut Client, waits: bool) {
    for number in 0..40 {
        assert_eq!(master.run(&format!("SET key {number}")), Value::ok());
        if waits {
            assert_eq!(master.run("WAIT 1 0"), Value::Integer(1));
        }
        let script = b"return redis.call('GET', KEYS[1])";
        let read = match number % 4 {
            0 => replica.run("GET key"),
            1 => replica.call(&[b"EVAL_RO", script, b"1", b"key"]),
            2 => replica.call(&[b"EVAL", &[b"#!lua flags=no-writes\n", &script[..]].concat(), b"1", b"key"]),
            _ => ["MULTI", "GET key", "EXEC"].map(|line| replica.run(line))[2].elements()[0].clone(),
        };
        assert_eq!(read, Value::bulk(&number.to_string()));
    }
}

/// For a cluster that another test has started.
pub(crate) fn a_readonly_client_reads_what_wait_has_counted(nodes: &Nodes) {
    let master = nodes.master_of(0, "key");
    let (mut writer, mut reader) = (nodes.client(master), nodes.client(nodes.replica_of(master)));
    assert_eq!(reader.run("READONLY"), Value::ok());
    reads_follow_writes(&mut writer, &mut reader, true);
    assert_eq!(writer.run("DEL key"), Value::Integer(1));
}

#[test]
fn after_wait_a_replica_has_the_write_even_without_its_master() {
    let _room = Room::take(2);
    let mut master = Server::start(&[]);
    let replica = start_replica_of(master.port);
    let (mut writer, mut reader) = (master.client(), replica.client());
    reads_follow_writes(&mut writer, &mut reader, true);
    assert_eq!(["SET key last", "WAIT 1 0"].map(|line| writer.run(line)), [Value::ok(), Value::Integer(1)]);
    master.kill();
    assert_eq!(reader.run("GET key"), Value::bulk("last"));
}

#[test]
fn a_follower_shows_the_committed_writes_that_it_holds_and_no_others() {
    let mut trio = Trio::start(&[]);
    let leader = trio.leader();
    let [follower, other] = trio.others(leader)[..] else { panic!("three nodes") };
    trio.level();
    // From now on the follower holds every write that is acknowledged.
    trio.nodes[other].kill();
    let (mut writer, mut reader) = (trio.nodes[leader].client(), trio.nodes[follower].client());
    reads_follow_writes(&mut writer, &mut reader, false);
    // The follower gets a write, but the leader never gets its acknowledgement.
    let before = trio.nodes[leader].info("raft_entries");
    trio.nodes[follower].process().stop();
    writer.send(b"SET key uncommitted\r\n").expect("the server reads");
    wait_for("the write in the leader's log", || (trio.nodes[leader].info("raft_entries") != before).then_some(()));
    trio.nodes[leader].process().stop();
    trio.nodes[follower].process().signal(Signal::CONT);
    // Only the first read waits for the leader. If each one did, they would exceed the timeout.
    let mut reads = 0;
    wait_for("reads without a leader", || {
        (0..100).for_each(|_| assert_eq!(reader.run("GET key"), Value::bulk("39")));
        reads += 100;
        (reads == 2000).then_some(())
    });
}

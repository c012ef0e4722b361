//! The older copy is from when the node was the only voter. The node would be a second master, so it stops for good.

use std::fs;

use super::{OLDER, RENEWED, copy, restore};
use crate::harness::nodes::Nodes;
use crate::harness::room::Room;
use crate::harness::server::{CAIRN, free_port};
use crate::harness::{Directory, Server, Value, wait_for};
use crate::sentinel::promotion::{ask, await_increment, await_reply, await_value};

fn start_single() -> (Room, Server) {
    let (room, server) = (Room::take(3), Server::start(&[]));
    assert_eq!(await_increment(server.port), 1);
    let notes = server.directory().join("data/notes");
    wait_for("the notes", || fs::read(&notes).ok().filter(|notes| !notes.is_empty()));
    (room, server)
}

fn start_replica(master: &Server) -> Server {
    let follow = vec!["--replicaof".to_owned(), format!("127.0.0.1 {}", master.port)];
    let replica = Server::launch(CAIRN, free_port(), Directory::new(), follow);
    await_reply(replica.port, "INFO replication", "master_link_status:up");
    replica
}

/// Restores the copy like the snapshot of a volume, which a node cannot tell from its original directory.
fn restore_volume(node: &mut Server) {
    restore(node);
    fs::remove_file(node.directory().join("data/origin")).expect("the node has written it");
}

/// Starts the node twice, as a supervisor would. Returns whether it has served clients.
fn assert_stops(node: &mut Server) -> bool {
    let ready_count = |node: &mut Server| node.process().output().matches("Ready to accept").count();
    let mut ready_counts = vec![ready_count(node)];
    for count in [1, 2] {
        node.relaunch();
        assert!(!node.process().end().success());
        assert_eq!(node.process().output().matches(OLDER).count(), count);
        ready_counts.push(ready_count(node));
    }
    assert_eq!(ready_counts[1], ready_counts[2], "the second start has served");
    ready_counts[0] != ready_counts[1]
}

/// Returns whether the copy has served clients.
fn outgrow_and_restore(restore: fn(&mut Server)) -> bool {
    let (_room, mut first) = start_single();
    copy(&mut first);
    let others = [(); 2].map(|()| start_replica(&first));
    others.iter().for_each(|other| await_reply(other.port, "INFO raft", "raft_voters:3"));
    // The second write follows the entry that ends the change of voters.
    for _ in 0..2 {
        let count = await_increment(first.port);
        others.iter().for_each(|other| await_value(other.port, &count.to_string()));
    }
    restore(&mut first);
    let write = |server: &Server| ask(server.port, "SET key late").filter(|reply| *reply == Value::ok());
    wait_for("another master", || others.iter().find_map(write));
    let has_served = assert_stops(&mut first);
    others.iter().for_each(|other| await_value(other.port, "late"));
    has_served
}

#[test]
fn a_known_copy_does_not_start() {
    assert!(!outgrow_and_restore(restore));
}

#[test]
fn the_snapshot_of_a_volume_stops_when_the_others_reach_it() {
    outgrow_and_restore(restore_volume);
}

#[test]
fn the_former_master_of_a_pair_asks_its_replica() {
    let (_room, mut first) = start_single();
    let second = start_replica(&first);
    copy(&mut first);
    await_value(second.port, &await_increment(first.port).to_string());
    wait_for("a failover", || ask(second.port, "REPLICAOF NO ONE").filter(|reply| *reply == Value::ok()));
    let count = await_increment(second.port);
    await_value(first.port, &count.to_string());
    restore_volume(&mut first);
    assert_stops(&mut first);
    assert_eq!(await_increment(second.port), count + 1);
}

/// Starts a pair, and makes a copy of the master's directory that lacks one write of the master's next start.
fn pair_with_copy() -> (Room, Server, Server) {
    let (room, mut master) = start_single();
    let replica = start_replica(&master);
    await_value(replica.port, &await_increment(master.port).to_string());
    copy(&mut master);
    // The replica stores the commit index with the next entry.
    (0..2).for_each(|_| await_value(replica.port, &await_increment(master.port).to_string()));
    (room, master, replica)
}

#[test]
fn the_master_of_a_pair_does_not_start_behind_its_replica() {
    let (_room, mut master, _replica) = pair_with_copy();
    restore_volume(&mut master);
    assert!(!assert_stops(&mut master));
}

#[test]
fn a_replica_that_was_down_reports_the_writes_that_its_master_has_lost() {
    let (_room, mut master, mut replica) = pair_with_copy();
    replica.kill();
    restore_volume(&mut master);
    master.restart();
    (0..20).for_each(|_| _ = await_increment(master.port));
    replica.relaunch();
    wait_for("the report", || replica.process().output().contains("the master has LOST writes").then_some(()));
}

#[test]
fn a_replica_keeps_its_data_although_the_copy_does_not_know_it() {
    let (_room, mut master) = start_single();
    let first = start_replica(&master);
    copy(&mut master);
    await_reply(first.port, "INFO replication", "master_link_status:up");
    let mut others = [first, start_replica(&master)];
    others.iter().for_each(|other| await_reply(other.port, "INFO raft", "raft_voters:3"));
    let mut count = String::new();
    for _ in 0..3 {
        count = await_increment(master.port).to_string();
        others.iter().for_each(|other| await_value(other.port, &count));
    }
    others.iter_mut().for_each(Server::kill);
    restore_volume(&mut master);
    master.restart();
    others[1].relaunch();
    assert!(!master.process().end().success());
    others[0].relaunch();
    others.iter().for_each(|other| await_value(other.port, &count));
    wait_for("another master", || others.iter().find(|other| ask(other.port, "SET late 1") == Some(Value::ok())));
    assert!(!others.iter_mut().any(|other| other.process().output().contains(RENEWED)));
}

#[test]
fn the_first_node_of_a_cluster_stops_when_the_others_reach_it() {
    let mut nodes = Nodes::launch(3);
    assert_eq!(nodes.client(0).run("CLUSTER ADDSLOTSRANGE 0 16383"), Value::ok());
    assert_eq!(await_increment(nodes.list[0].port), 1);
    copy(&mut nodes.list[0]);
    nodes.await_answers();
    let (meet, replicate) = (format!("CLUSTER MEET 127.0.0.1 {}", nodes.list[0].port), nodes.id(0));
    let replicate = format!("CLUSTER REPLICATE {replicate}");
    for at in [1, 2] {
        assert_eq!(nodes.client(at).run(&meet), Value::ok());
        wait_for("a replica", || nodes.ask(at, &replicate).filter(|reply| *reply == Value::ok()));
    }
    nodes.await_whole();
    restore_volume(&mut nodes.list[0]);
    let master = wait_for("another master", || {
        [1, 2].into_iter().find(|at| nodes.ask(*at, "SET key late") == Some(Value::ok()))
    });
    assert_stops(&mut nodes.list[0]);
    await_value(nodes.list[master].port, "late");
}

#[test]
fn the_replica_in_a_cluster_of_two_reports_the_writes_that_its_master_has_lost() {
    let mut nodes = Nodes::launch(2);
    nodes.await_answers();
    let id = nodes.id(0);
    let [master, replica] = &mut nodes.list[..] else { panic!("two nodes") };
    await_reply(master.port, "CLUSTER ADDSLOTSRANGE 0 16383", "OK");
    await_reply(replica.port, &format!("CLUSTER MEET 127.0.0.1 {}", master.port), "OK");
    await_reply(replica.port, &format!("CLUSTER REPLICATE {id}"), "OK");
    let mut key_count = 0;
    let mut add_key = |master: &Server| {
        key_count += 1;
        await_reply(master.port, &format!("SET {key_count} 1"), "OK");
        wait_for("its copy", || ask(replica.port, "DBSIZE").filter(|count| *count == Value::Integer(key_count)));
    };
    add_key(master);
    copy(master);
    // The replica stores the commit index with the next entry.
    (0..3).for_each(|_| add_key(master));
    wait_for("the next second", || (master.info("uptime_in_seconds").parse::<u64>().ok()? > 1).then_some(()));
    replica.kill();
    restore_volume(master);
    master.restart();
    (0..20).for_each(|_| _ = await_increment(master.port));
    replica.relaunch();
    wait_for("the report", || replica.process().output().contains("the master has LOST writes").then_some(()));
}

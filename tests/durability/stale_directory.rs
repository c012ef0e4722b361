//! A node's directory is replaced by an older copy. The node has then lost entries that it acknowledged. It must not
//! vote, reports the problem, and gets a fresh replica.

mod sole_voter;

use std::assert_matches;
use std::fs;
use std::path::Path;

use crate::harness::nodes::{FREE_PORT, Nodes};
use crate::harness::trio::Trio;
use crate::harness::{Client, Server, TIMEOUT, Value, wait_for, wire};
use crate::operations::admin_cli::Admin;

/// How many writes are acknowledged after the copy was made.
const WRITES: usize = 200;

/// What a node logs if its directory is older than the entries that it acknowledged.
const OLDER: &str = "the data directory is an older copy";
/// What it logs when its replica is replaced.
const RENEWED: &str = "a fresh replica replaces it";

pub(crate) fn copy_tree(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("the test's directory is writable");
    for entry in fs::read_dir(from).expect("a directory").map(|entry| entry.expect("a file of it")) {
        let target = to.join(entry.file_name());
        match entry.file_type().expect("it is there").is_dir() {
            true => copy_tree(&entry.path(), &target),
            false => drop(fs::copy(entry.path(), target).expect("the test's directory is writable")),
        }
    }
}

/// Stops a node, copies its data, and starts it again.
fn copy(node: &mut Server) {
    node.kill();
    copy_tree(&node.directory().join("data"), &node.directory().join("older"));
    node.relaunch();
}

/// Stops a node and puts the copy in place of its data.
fn restore(node: &mut Server) {
    node.kill();
    let data = node.directory().join("data");
    fs::remove_dir_all(&data).expect("the node's data");
    fs::rename(node.directory().join("older"), data).expect("it was copied");
}

fn write_all(client: &mut Client) {
    for number in 0..WRITES {
        assert_eq!(client.run(&format!("SET key-{number} {number}")), Value::ok());
    }
}

fn check_all(client: &mut Client) {
    let lost = (0..WRITES).filter(|number| client.run(&format!("GET key-{number}")).text() != number.to_string());
    assert_eq!(lost.count(), 0, "acknowledged writes are gone");
}

/// Waits until a follower has stored something that it learned from the others after this call.
fn await_told(trio: &Trio, leader: usize, follower: usize) {
    let notes = trio.nodes[follower].directory().join("data").join("notes");
    let read = || fs::read(&notes).unwrap_or_default();
    // The first change may have been learned before the call.
    for number in 0..2 {
        let before = read();
        assert_eq!(trio.nodes[leader].client().run(&format!("SET told {number}")), Value::ok());
        wait_for("a follower that writes down what it is told", || (read() != before).then_some(()));
    }
}

#[test]
fn the_status_is_ok_only_once_a_restored_node_votes_again() {
    let mut trio = Trio::start(&["--admin-port", FREE_PORT]);
    Admin::of(&trio.nodes).await_well();
    let leader = trio.leader();
    let (restored, third) = (trio.others(leader)[0], trio.others(leader)[1]);
    let admin = Admin::of([&trio.nodes[third]]);
    copy(&mut trio.nodes[restored]);
    admin.await_well();
    await_told(&trio, leader, third);
    restore(&mut trio.nodes[restored]);
    trio.nodes[restored].relaunch();
    admin.await_well();
    trio.nodes[leader].kill();
    trio.write_somewhere(&[restored, third], &[b"SET", b"key", b"1"]);
}

#[test]
fn a_restored_voter_does_not_elect_a_leader_without_what_it_acknowledged() {
    let mut trio = Trio::start(&[]);
    let leader = trio.leader();
    let (restored, third) = (trio.others(leader)[0], trio.others(leader)[1]);
    copy(&mut trio.nodes[restored]);
    wait_for("three voters", || trio.all_vote().then_some(()));
    let leader_now = trio.leader();
    assert_eq!(leader_now, leader, "nothing happened to it");
    // The third node has none of the writes: only the leader and the node to be restored acknowledge them.
    trio.nodes[third].process().stop();
    write_all(&mut trio.nodes[leader].client());
    trio.nodes[third].process().signal(rustix::process::Signal::CONT);
    trio.level();
    await_told(&trio, leader, third);
    restore(&mut trio.nodes[restored]);
    trio.nodes[leader].kill();
    trio.nodes[restored].relaunch();
    wait_for("a node that says that it was restored", || {
        let said = trio.nodes[restored].process().output();
        (said.contains(OLDER) && said.contains("waiting for voters to answer")).then_some(())
    });
    // The two remaining nodes are a majority, but must not elect a leader, because one of them does not know what it
    // acknowledged.
    for at in [restored, third] {
        let reply = Client::try_connect(wire::local(trio.nodes[at].port), TIMEOUT)
            .and_then(|mut client| client.try_call(&[b"SET", b"k", b"v"]));
        assert_matches!(reply, Ok(Value::Error(_)), "node {at} took a write: {reply:?}");
    }
    trio.nodes[leader].relaunch();
    let (at, _) = trio.write_somewhere(&[0, 1, 2], &[b"SET", b"k", b"v"]);
    check_all(&mut trio.nodes[at].client());
    wait_for("a fresh replica", || trio.nodes[restored].process().output().contains(RENEWED).then_some(()));
    wait_for("three voters", || trio.all_vote().then_some(()));
    trio.level();
    check_all(&mut trio.nodes[restored].client());
}

/// Only the dead leader knows what the restored voter had acknowledged.
#[test]
fn a_restored_voter_waits_for_a_leader_that_alone_knows_its_writes() {
    let mut trio = Trio::start(&[]);
    let leader = trio.leader();
    let (restored, third) = (trio.others(leader)[0], trio.others(leader)[1]);
    copy(&mut trio.nodes[restored]);
    wait_for("three voters", || trio.all_vote().then_some(()));
    trio.level();
    trio.nodes[third].kill();
    let (writer, _) = trio.write_somewhere(&[leader, restored], &[b"SET", b"k", b"v"]);
    write_all(&mut trio.nodes[writer].client());
    trio.nodes[leader].kill();
    restore(&mut trio.nodes[restored]);
    trio.nodes[third].relaunch();
    trio.nodes[restored].relaunch();
    wait_for("a node that waits", || {
        trio.nodes[restored].process().output().contains("waiting for voters to answer").then_some(())
    });
    trio.nodes[leader].relaunch();
    let (at, _) = trio.write_somewhere(&[0, 1, 2], &[b"SET", b"k", b"v"]);
    check_all(&mut trio.nodes[at].client());
}

/// Nothing tells the snapshot of a volume from a directory whose node was only off.
#[test]
fn a_voter_keeps_and_reports_the_writes_that_the_snapshot_of_a_volume_has_undone() {
    let mut trio = Trio::start(&["--admin-port", FREE_PORT]);
    let leader = trio.leader();
    let (restored, third) = (trio.others(leader)[0], trio.others(leader)[1]);
    trio.level();
    trio.nodes[third].kill();
    trio.nodes[restored].process().stop();
    let older = trio.nodes[restored].directory().join("older");
    copy_tree(&trio.nodes[restored].directory().join("data"), &older);
    drop(fs::remove_file(older.join("origin")));
    trio.nodes[restored].process().signal(rustix::process::Signal::CONT);
    let (writer, _) = trio.write_somewhere(&[leader, restored], &[b"SET", b"k", b"v"]);
    write_all(&mut trio.nodes[writer].client());
    trio.nodes[leader].kill();
    restore(&mut trio.nodes[restored]);
    trio.nodes[third].relaunch();
    trio.nodes[restored].relaunch();
    for _ in 0..2 * WRITES {
        trio.write_somewhere(&[restored, third], &[b"INCR", b"later"]);
    }
    trio.nodes[leader].relaunch();
    Admin::of([&trio.nodes[third]]).await_status(5, "has writes that its master has lost");
}

/// The original of a moved directory looks like no copy, and no client has written since the move.
#[test]
fn the_original_of_a_moved_directory_is_outdated() {
    let mut trio = Trio::start(&[]);
    let leader = trio.leader();
    let (moved, third) = (trio.others(leader)[0], trio.others(leader)[1]);
    await_told(&trio, leader, third);
    trio.level();
    let [data, original] = ["data", "older"].map(|name| trio.nodes[moved].directory().join(name));
    let log_end = |node: &Server| node.info("raft_commit_index");
    let before = log_end(&trio.nodes[leader]);
    trio.nodes[moved].kill();
    fs::rename(&data, &original).expect("the node's data");
    copy_tree(&original, &data);
    trio.nodes[moved].restart();
    wait_for("an acknowledged entry beyond the original", || {
        let after = log_end(&trio.nodes[leader]);
        let acknowledged = format!("port={},state=online,offset={after},", trio.nodes[moved].port);
        let replicas = trio.nodes[leader].client().run("INFO replication").text();
        (after != before && replicas.contains(&acknowledged)).then_some(())
    });
    restore(&mut trio.nodes[moved]);
    trio.nodes[moved].relaunch();
    wait_for("a fresh replica", || trio.nodes[moved].process().output().contains(OLDER).then_some(()));
}

/// A directory that was moved by copying it is an original once all voters have answered.
#[test]
fn a_moved_directory_is_used_as_it_is() {
    let mut trio = Trio::start(&[]);
    let leader = trio.leader();
    let (moved, third) = (trio.others(leader)[0], trio.others(leader)[1]);
    write_all(&mut trio.nodes[leader].client());
    trio.level();
    trio.nodes[moved].process().stop();
    let data = trio.nodes[moved].directory().join("data");
    copy_tree(&data, &trio.nodes[moved].directory().join("older"));
    restore(&mut trio.nodes[moved]);
    let origin = || fs::read(data.join("origin")).expect("the node has written it");
    let copied = origin();
    trio.nodes[moved].relaunch();
    wait_for("an original", || (origin() != copied).then_some(()));
    wait_for("three voters", || trio.all_vote().then_some(()));
    trio.nodes[third].kill();
    trio.nodes[moved].kill();
    trio.nodes[moved].relaunch();
    let (at, _) = trio.write_somewhere(&[leader, moved], &[b"SET", b"k", b"v"]);
    check_all(&mut trio.nodes[at].client());
}

/// If a directory predates the replacement of its replica, the group expects a different replica than the directory
/// contains.
#[test]
fn a_copy_from_before_a_fresh_replica_is_replaced_too() {
    let mut trio = Trio::start(&[]);
    let leader = trio.leader();
    let restored = trio.others(leader)[0];
    write_all(&mut trio.nodes[leader].client());
    copy(&mut trio.nodes[restored]);
    wait_for("three voters", || trio.all_vote().then_some(()));
    trio.nodes[restored].kill();
    fs::remove_dir_all(trio.nodes[restored].directory().join("data")).expect("the node's data");
    trio.nodes[restored].relaunch();
    wait_for("the leader's word that a fresh replica votes", || {
        trio.nodes[leader].process().output().contains("a fresh replica votes").then_some(())
    });
    restore(&mut trio.nodes[restored]);
    trio.nodes[restored].relaunch();
    wait_for("a fresh replica", || trio.nodes[restored].process().output().contains(RENEWED).then_some(()));
    wait_for("three voters", || trio.all_vote().then_some(()));
    trio.level();
    check_all(&mut trio.nodes[restored].client());
}

/// A restarted voter asks the others, but does not wait for a dead one.
#[test]
fn a_shard_starts_while_one_voter_is_dead() {
    let mut trio = Trio::start(&[]);
    write_all(&mut trio.nodes[trio.leader()].client());
    trio.level();
    trio.nodes.iter_mut().for_each(Server::kill);
    trio.nodes[0].relaunch();
    trio.nodes[1].relaunch();
    let (at, took) = trio.write_somewhere(&[0, 1], &[b"SET", b"k", b"v"]);
    eprintln!("two of three wrote {} ms after their start", took.as_millis());
    check_all(&mut trio.nodes[at].client());
    let said: String = trio.nodes.iter_mut().map(|node| node.process().output()).collect();
    assert!(!said.contains(OLDER), "{said}");
}

/// The node's shard replicas are replaced, and its replica of the metadata group starts from scratch.
#[test]
fn a_restored_node_of_a_cluster_comes_back_by_itself() {
    let mut nodes = Nodes::create(3, 0);
    copy(&mut nodes.list[1]);
    nodes.await_whole();
    for key in 0..WRITES {
        let key = format!("key-{key}");
        // The restarted node may still take its shard back.
        wait_for("an acknowledged write", || {
            let master = nodes.master_of(0, &key);
            (nodes.client(master).run(&format!("SET {key} value")) == Value::ok()).then_some(())
        });
    }
    restore(&mut nodes.list[1]);
    nodes.list[1].relaunch();
    wait_for("a node that says that it was restored", || {
        nodes.list[1].process().output().contains(OLDER).then_some(())
    });
    nodes.await_whole();
    wait_for("fresh replicas", || nodes.list[1].process().output().contains(RENEWED).then_some(()));
    nodes.await_whole();
    for key in 0..WRITES {
        let key = format!("key-{key}");
        // The leadership may still be returning to the master.
        wait_for("what was written before", || {
            let master = nodes.master_of(1, &key);
            (nodes.ask(master, &format!("GET {key}")) == Some(Value::bulk("value"))).then_some(())
        });
    }
}

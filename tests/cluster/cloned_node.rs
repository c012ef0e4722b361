//! A node's directory is cloned: of two processes with one identity, only one is ever accepted as the node.

use std::process::Command;

use rustix::process::Signal;

use crate::harness::nodes::Nodes;
use crate::harness::server::{CAIRN, FILE, free_port};
use crate::harness::{Directory, Server, Value, wait_for};

#[test]
#[ignore = "slow"]
fn a_copy_of_a_node_takes_nobodys_place() {
    let mut nodes = Nodes::create(6, 1);
    let master = nodes.master_of(0, "foo");
    assert_eq!(nodes.client(master).run("SET foo bar"), Value::ok());
    for victim in [master, nodes.replica_of(master)] {
        refused_beside_the_node(&mut nodes, victim);
    }
    taken_over_while_the_node_stands_still(&mut nodes);
}

/// A copy of a node's directory, taken while the node was stopped for a moment.
fn copy_of(nodes: &mut Nodes, at: usize) -> Directory {
    nodes.list[at].kill();
    let (from, to) = (nodes.list[at].directory(), Directory::new());
    for name in [FILE, "data"] {
        let copied = Command::new("cp").arg("-r").arg(from.join(name)).arg(to.path()).status().expect("cp");
        assert!(copied.success());
    }
    nodes.list[at].restart();
    nodes.await_whole();
    to
}

fn refused_beside_the_node(nodes: &mut Nodes, victim: usize) {
    let (id, port) = (nodes.id(victim), nodes.list[victim].port);
    let directory = copy_of(nodes, victim);
    let mut copy = Server::launch(CAIRN, free_port(), directory, Vec::new());
    assert!(!copy.process().end().success());
    let said = copy.process().output();
    for part in [format!("node {id} runs already"), format!("at 127.0.0.1:{}", port + 10_000), "an empty dir".into()] {
        assert!(said.contains(&part), "{part}: {said}");
    }
    // No other node has ever mistaken the clone for the node.
    for at in 0..6 {
        let said = nodes.list[at].process().output();
        assert!(!said.contains(&format!("127.0.0.1:{}", copy.port + 10_000)), "{said}");
        assert!(nodes.known(at).iter().any(|known| known.id == id && known.port == port));
    }
    nodes.await_whole();
    wait_for("what was written before", || {
        (nodes.ask(nodes.master_of(0, "foo"), "GET foo") == Some(Value::bulk("bar"))).then_some(())
    });
}

/// The process that the other nodes talk to becomes the node. The paused process learns that when it resumes, and
/// exits.
fn taken_over_while_the_node_stands_still(nodes: &mut Nodes) {
    // The victim leads no group, so the clone is as up to date as the other nodes expect.
    let all: Vec<usize> = (0..6).collect();
    let (masters, meta) = (nodes.masters(0), nodes.meta_leader(&all));
    let leads_nothing = |at: &usize| !masters.contains(at) && Some(*at) != meta;
    let victim =
        all.into_iter().find(leads_nothing).expect("three replicas, of which one may lead the topology's group");
    let id = nodes.id(victim);
    let directory = copy_of(nodes, victim);
    nodes.list[victim].process().stop();
    let mut copy = Server::launch(CAIRN, free_port(), directory, Vec::new());
    wait_for("the copy in the place of the node", || {
        assert!(copy.process().ended().is_none(), "{}", copy.process().output());
        let known = |at| nodes.known(at).iter().any(|known| known.id == id && known.port == copy.port);
        (0..6).filter(|&at| at != victim).all(known).then_some(())
    });
    nodes.list[victim].process().signal(Signal::CONT);
    assert!(!nodes.list[victim].process().end().success());
    let said = nodes.list[victim].process().output();
    // The process finds out by asking the others, or they tell it.
    let is_named = said.contains("another process") && said.contains(&format!("at 127.0.0.1:{}", copy.port + 10_000));
    assert!(is_named, "{said}");
    assert!(copy.process().ended().is_none(), "{}", copy.process().output());
}

//! Nodes that return at another address, or without their data.

use crate::harness::nodes::{Nodes, address, parse, redis_cli_cluster};
use crate::harness::server::{FILE, Server, free_port};
use crate::harness::wait_for;
use crate::harness::wire::Value;
use rustix::process::Signal;

#[test]
#[ignore = "needs redis-cli"]
fn nodes_come_back_elsewhere_or_empty() {
    let mut nodes = Nodes::create_with(6, 1, &["cluster-voter-replace-after-ms 2000", "cluster-node-timeout 2000"]);
    let master = nodes.master_of(0, "foo");
    assert_eq!(nodes.client(master).run("SET foo bar"), Value::ok());
    one_at_another_address(&mut nodes);
    // BEFORE the MEETs below: a MEET that is still being retried would add the new node by itself.
    wiped(&mut nodes);
    all_at_other_addresses(&mut nodes);
    announced_elsewhere(&nodes);
}

#[test]
fn nodes_that_get_each_others_addresses_find_each_other() {
    let mut nodes = Nodes::create(3, 0);
    assert_eq!(nodes.client(nodes.master_of(0, "foo")).run("SET foo bar"), Value::ok());
    for order in [[1, 0, 2], [1, 2, 0]] {
        let ports = order.map(|at| nodes.list[at].port);
        nodes.list.iter_mut().for_each(Server::kill);
        for (node, port) in nodes.list.iter_mut().zip(ports) {
            node.port = port;
            node.relaunch();
        }
        nodes.await_answers();
        wait_for("the new addresses on all nodes", || {
            let shows = |at: usize| {
                let known = parse(&nodes.ask(at, "CLUSTER NODES")?)?;
                let is_there = |id: &str, port| nodes.ask(nodes.place(port), "CLUSTER MYID") == Some(Value::bulk(id));
                known.iter().all(|node| is_there(&node.id, node.port)).then_some(())
            };
            (0..3).try_for_each(shows)
        });
        nodes.await_whole();
        assert_data(&nodes);
    }
}

fn assert_data(nodes: &Nodes) {
    // Looks up the master each time: a master that was briefly away may still be shown until another one is elected.
    wait_for("what was written before", || {
        (nodes.ask(nodes.master_of(0, "foo"), "GET foo") == Some(Value::bulk("bar"))).then_some(())
    });
}

/// Moves a replica, then a master. The cluster finds the new address by itself.
fn one_at_another_address(nodes: &mut Nodes) {
    for moves_master in [false, true] {
        let master = nodes.master_of(0, "foo");
        let victim = if moves_master { master } else { nodes.replica_of(master) };
        let (id, before) = (nodes.id(victim), nodes.list[victim].port);
        let file = nodes.list[victim].directory().join(FILE);
        let text =
            std::fs::read_to_string(&file).expect("its configuration file") + "cluster-announce-human-nodename anna\n";
        std::fs::write(&file, text).expect("its configuration file");
        nodes.list[victim].kill();
        nodes.list[victim].move_away();
        wait_for("the new address on all nodes", || {
            let port = nodes.list[victim].port;
            let shows = |at: usize| {
                let known = parse(&nodes.ask(at, "CLUSTER NODES")?)?;
                let shown = known.iter().find(|node| node.id == id)?;
                (shown.port == port && known.iter().all(|node| node.port != before)).then_some(())
            };
            (0..6).all(|at| shows(at).is_some()).then_some(())
        });
        nodes.await_whole();
        assert_data(nodes);
        // Logs use the node's human-readable name.
        nodes.list[victim].kill();
        let named = format!("node 127.0.0.1:{} (anna) does not answer", nodes.list[victim].port);
        wait_for("its name in a log", || {
            let mut others = (0..6).filter(|&at| at != victim);
            others.any(|at| nodes.list[at].process().output().contains(&named)).then_some(())
        });
        nodes.list[victim].restart();
        nodes.await_whole();
    }
}

/// All nodes get other addresses at once, as when all containers of a host are restarted. No node finds another until
/// CLUSTER MEET tells one of them an address, as in Redis Cluster.
fn all_at_other_addresses(nodes: &mut Nodes) {
    for node in &mut nodes.list {
        node.process().signal(Signal::KILL);
    }
    for node in &mut nodes.list {
        node.process().end();
        node.port = free_port();
        node.relaunch();
    }
    nodes.await_answers();
    for at in 1..6 {
        let port = nodes.list[at].port;
        assert_eq!(nodes.client(0).run(&format!("CLUSTER MEET 127.0.0.1 {port}")), Value::ok());
    }
    nodes.await_whole();
    assert_data(nodes);
}

/// Changes of `cluster-announce-port` and of the name while the node runs reach all nodes. Then both are changed back.
fn announced_elsewhere(nodes: &Nodes) {
    let (id, port) = (nodes.id(3), nodes.list[3].port);
    // A port that no other node announces.
    for (announced, name) in [(free_port(), "elsewhere.example"), (0, "")] {
        let mut client = nodes.client(3);
        assert_eq!(client.run(&format!("CONFIG SET cluster-announce-port {announced}")), Value::ok());
        assert_eq!(client.call(&[b"CONFIG", b"SET", b"cluster-announce-hostname", name.as_bytes()]), Value::ok());
        let shown = format!("{id} 127.0.0.1:{}@", if announced == 0 { port } else { announced });
        wait_for("the announced address on all nodes", || {
            let shows = |at: usize| {
                let lines = nodes.ask(at, "CLUSTER NODES").map(|lines| lines.text()).unwrap_or_default();
                let line = lines.lines().find(|line| line.starts_with(&shown)).map(str::to_owned);
                line.is_some_and(|line| {
                    line.contains(&format!(",{name} ")) || name.is_empty() && !line.contains(".example")
                })
            };
            (0..6).all(shows).then_some(())
        });
    }
}

/// A node loses its directory and returns with a new id. Its old votes are replaced, its old id is forgotten, and it is
/// added like any new node.
fn wiped(nodes: &mut Nodes) {
    let master = nodes.master_of(0, "foo");
    let victim = nodes.replica_of(master);
    let (old, master_id) = (nodes.id(victim), nodes.id(master));
    nodes.list[victim].kill();
    std::fs::remove_dir_all(nodes.list[victim].directory().join("data")).expect("its data");
    nodes.list[victim].restart();
    let new = nodes.id(victim);
    assert_ne!(old, new, "a new node: what the old one voted for is not known any more");
    assert_eq!(nodes.known(victim).len(), 1);
    wait_for("the old node to be forgotten", || {
        (nodes.client(master).run(&format!("CLUSTER FORGET {old}")) == Value::ok()).then_some(())
    });
    let (own, other) = (address(nodes.list[victim].port), address(nodes.list[master].port));
    let arguments = ["add-node", &own, &other, "--cluster-slave", "--cluster-master-id", &master_id];
    let (succeeded, said) = redis_cli_cluster(&arguments);
    assert!(succeeded && said.contains("[OK] New node added correctly."), "{said}");
    nodes.await_whole();
    assert!(nodes.known(0).iter().all(|node| node.id != old));
    let mut client = nodes.client(victim);
    assert_eq!(client.run("READONLY"), Value::ok());
    wait_for("its data", || (client.run("GET foo") == Value::bulk("bar")).then_some(()));
    // The new node votes wherever the old one did, so any other node may be lost now, even its master.
    nodes.list[master].kill();
    for key in ["foo", "hello", "a"] {
        wait_for("a write after a loss", || {
            let takes_it = |at: usize| nodes.ask(at, &format!("SET {key} bar")) == Some(Value::ok());
            (0..6).any(|at| at != master && takes_it(at)).then_some(())
        });
    }
    nodes.list[master].restart();
    nodes.await_whole();
}

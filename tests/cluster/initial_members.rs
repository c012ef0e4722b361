//! Clusters that form by `initial-members`.

use crate::harness::nodes::address;
use crate::harness::room::Room;
use crate::harness::server::{CAIRN, FILE, answers, free_port};
use crate::harness::{Directory, Server, wait_for};
use crate::operations::admin_cli::Admin;

/// A restarted node joins while it still reopens its shard. That is a race, so the test has several rounds.
#[test]
fn nodes_that_restart_before_the_cluster_has_formed_serve_their_slots() {
    let _room = Room::take(3);
    for _ in 0..4 {
        let ports = [(); 3].map(|()| free_port());
        let launch = |port| {
            let directory = Directory::new();
            let text = format!("cluster-enabled yes\ninitial-members {}\n", ports.map(address).join(" "));
            std::fs::write(directory.join(FILE), text).expect("it is the test's");
            Server::launch(CAIRN, port, directory, Vec::new())
        };
        let mut early = [launch(ports[0]), launch(ports[2])];
        wait_for("two nodes", || early.iter().all(|node| answers(node.port)).then_some(()));
        early.iter_mut().for_each(Server::kill);
        let late = launch(ports[1]);
        wait_for("the third node", || answers(late.port).then_some(()));
        early.iter_mut().for_each(Server::relaunch);
        for node in early.iter().chain([&late]) {
            let serves = |key: &&str| !node.client().run(&format!("SET {key} 1")).is_error("");
            wait_for("a write", || (answers(node.port) && ["a", "b", "c"].iter().any(serves)).then_some(()));
        }
    }
}

#[test]
#[ignore = "slow"]
fn a_drained_node_that_returns_empty_replaces_its_former_self() {
    let _room = Room::take(4);
    let ports = [(); 4].map(|()| free_port());
    let members = ports.map(address).join(" ");
    let mut nodes = ports.map(|port| {
        let flags = format!(
            "--cluster-enabled yes --cluster-replicas 0 --cluster-node-timeout 2000 --admin-port {}",
            free_port()
        );
        let flags = format!("{flags} --initial-members {members}");
        Server::launch(CAIRN, port, Directory::new(), flags.split(' ').map(str::to_owned).collect())
    });
    wait_for("four nodes", || ports.into_iter().all(answers).then_some(()));
    let admin = Admin::of(&nodes[..1]);
    admin.await_well();
    let (code, said, errors) = admin.run(&format!("drain {}", address(ports[3])));
    assert_eq!(code, 0, "{said}{errors}");
    wait_for("an empty shard with one voter", || (nodes[3].info("raft_voters") == "1").then_some(()));
    // The topology drops the other replicas of that shard a little later, which no command shows.
    std::thread::sleep(std::time::Duration::from_secs(4));
    let former = nodes[3].client().run("CLUSTER MYID").text();
    nodes[3].kill();
    std::fs::remove_dir_all(nodes[3].directory().join("data")).expect("it is the test's");
    nodes[3].restart();
    wait_for("the replacement", || (!nodes[0].client().run("CLUSTER NODES").text().contains(&former)).then_some(()));
    admin.await_well();
}

#[test]
fn a_node_changes_no_user_before_it_has_joined() {
    let _room = Room::take(3);
    let ports = [(); 3].map(|()| free_port());
    let launch = |port| {
        let flags = format!("--cluster-enabled yes --initial-members {}", ports.map(address).join(" "));
        Server::launch(CAIRN, port, Directory::new(), flags.split(' ').map(str::to_owned).collect())
    };
    let early = launch(ports[1]);
    wait_for("a node", || answers(early.port).then_some(()));
    assert!(early.client().run("ACL SETUSER ann on").is_error("CLUSTERDOWN"));
    let others = [ports[0], ports[2]].map(launch);
    wait_for("a cluster", || early.client().run("CLUSTER INFO").text().contains("cluster_state:ok").then_some(()));
    wait_for("a new user", || (early.client().run("ACL SETUSER ann on nopass").text() == "OK").then_some(()));
    for node in &others {
        wait_for("a login", || (node.client().run("AUTH ann any").text() == "OK").then_some(()));
    }
}

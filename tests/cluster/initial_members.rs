//! Clusters that form by `initial-members`.

use crate::harness::nodes::address;
use crate::harness::room::Room;
use crate::harness::server::{CAIRN, FILE, answers, free_port};
use crate::harness::{Directory, Server, wait_for};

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

//! Replicated servers get other members, at any address.

use crate::harness::nodes::{FREE_PORT, address};
use crate::harness::trio::Trio;
use crate::harness::{Server, Value, wait_for};
use crate::operations::admin_cli::Admin;

fn trio() -> (Trio, Admin) {
    let trio = Trio::start(&["--admin-port", FREE_PORT]);
    let admin = Admin::of(&trio.nodes);
    admin.await_well();
    assert_eq!(trio.nodes[trio.leader()].client().run("SET key 1"), Value::ok());
    (trio, admin)
}

#[test]
fn a_lost_server_is_replaced_at_another_address() {
    let (mut trio, admin) = trio();
    let leader = trio.leader();
    let (lost, successor) = (trio.others(leader)[0], Server::start(&[]));
    let replace = format!("replace {} {}", address(trio.nodes[lost].port), address(successor.port));
    admin.says(&replace, 1, "still runs");
    trio.nodes[lost].kill();
    admin.says(&format!("remove {}", address(trio.nodes[lost].port)), 1, "the only voter");
    assert_eq!(successor.client().run("SET own 1"), Value::ok());
    admin.says(&replace, 1, "it has keys");
    assert_eq!(successor.client().run("FLUSHALL"), Value::ok());
    admin.does(&replace);
    admin.await_well();

    trio.nodes[lost] = successor;
    trio.nodes[leader].kill();
    let (next, _) = trio.write_somewhere(&trio.others(leader), &[b"SET", b"late", b"1"]);
    assert_eq!(trio.nodes[next].client().run("GET key").text(), "1");
    trio.nodes[leader].restart();
    admin.await_well();
}

#[test]
fn three_servers_grow_to_five_and_shrink_again() {
    let (trio, admin) = trio();
    let mut further = [(); 2].map(|()| Server::start(&[]));
    further.iter().for_each(|server| admin.does(&format!("join {}", address(server.port))));
    wait_for("five voters", || (trio.nodes[0].info("raft_voters") == "5").then_some(()));
    for server in &mut further {
        server.kill();
        admin.does(&format!("remove {}", address(server.port)));
    }
    admin.await_status(0, "3 of 3 nodes answer");
    assert!(trio.all_vote());
}

#[test]
fn replicaof_makes_the_named_member_the_master_or_fails() {
    let (trio, _) = trio();
    let leader = trio.leader();
    let [next, other] = trio.others(leader)[..] else { panic!("three nodes") };
    let follow = format!("REPLICAOF 127.0.0.1 {}", trio.nodes[next].port);
    assert!(trio.nodes[other].client().run(&follow).text().contains("is not the master of this shard"));
    for node in [leader, next] {
        let by_name = trio.nodes[leader].client().run(&format!("REPLICAOF localhost {}", trio.nodes[node].port));
        assert!(by_name.text().contains("a member of its shard"), "{by_name:?}");
    }
    assert_eq!(trio.nodes[leader].client().run(&follow), Value::ok());
    assert_eq!(trio.leader(), next);
    assert_eq!(trio.nodes[other].client().run(&follow), Value::ok());
}

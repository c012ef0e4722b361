//! Replicated servers get other members, at any address.

use crate::harness::nodes::{FREE_PORT, address};
use crate::harness::room::Room;
use crate::harness::server::{CAIRN, FILE, answers, free_port};
use crate::harness::trio::Trio;
use crate::harness::{Directory, Server, Value, wait_for};
use crate::operations::admin_cli::Admin;
use crate::sentinel::promotion::wipe;

fn trio() -> (Trio, Admin) {
    let trio = Trio::start(&["--admin-port", FREE_PORT]);
    let admin = Admin::of(&trio.nodes);
    admin.await_well();
    assert_eq!(trio.nodes[trio.leader()].client().run("SET key 1"), Value::ok());
    (trio, admin)
}

#[test]
fn a_single_server_becomes_one_of_the_initial_members() {
    let _room = Room::take(3);
    let mut first = Server::start(&["--admin-port", &free_port().to_string()]);
    assert_eq!(first.client().run("SET key 1"), Value::ok());
    first.kill();
    let ports = [free_port(), free_port()];
    let members = format!("initial-members {} {} {}\n", address(ports[0]), address(first.port), address(ports[1]));
    let others = ports.map(|port| {
        let directory = Directory::new();
        std::fs::write(directory.join(FILE), &members).expect("it is the test's");
        Server::launch(CAIRN, port, directory, Vec::new())
    });
    std::fs::write(first.directory().join(FILE), &members).expect("it is the test's");
    first.restart();
    let admin = Admin::of([&first]);
    wait_for("three voters", || (first.info("raft_voters") == "3").then_some(()));
    admin.await_well();
    first.kill();
    let increments = |server: &Server| server.client().run("INCR key") == Value::Integer(2);
    wait_for("a new master", || others.iter().any(increments).then_some(()));
    first.restart();
    admin.await_well();
    wait_for("the new value", || (first.client().run("GET key") == Value::bulk("2")).then_some(()));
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
    let by_member = format!("replace {} {}", address(trio.nodes[lost].port), address(trio.nodes[leader].port));
    admin.says(&by_member, 1, "is a member already");
    assert_eq!(successor.client().run("SET own 1"), Value::ok());
    admin.says(&replace, 1, "it has keys");
    assert_eq!(successor.client().run("FLUSHALL"), Value::ok());
    admin.does(&replace);
    admin.await_well();

    // The replaced server returns while a server that it does not know is the master.
    assert_eq!(successor.client().run("REPLICAOF NO ONE"), Value::ok());
    assert_eq!(successor.client().run("SET key 2"), Value::ok());
    trio.nodes[lost].restart();
    wait_for("the new value", || (trio.nodes[lost].client().run("GET key") == Value::bulk("2")).then_some(()));
    trio.nodes[lost].kill();
    wait_for("a removal", || (admin.run(&format!("remove {}", address(trio.nodes[lost].port))).0 == 0).then_some(()));
    assert_eq!(trio.nodes[leader].client().run("REPLICAOF NO ONE"), Value::ok());
    admin.await_well();

    trio.nodes[lost] = successor;
    trio.nodes[leader].kill();
    let (next, _) = trio.write_somewhere(&trio.others(leader), &[b"SET", b"late", b"1"]);
    assert_eq!(trio.nodes[next].client().run("GET key").text(), "2");
    trio.nodes[leader].restart();
    admin.await_well();
}

#[test]
fn a_new_member_shows_the_settings_of_the_shard_instead_of_its_own() {
    let (_trio, admin) = trio();
    let newcomer = Server::start(&["--maxmemory", "10mb"]);
    admin.does(&format!("join {}", address(newcomer.port)));
    wait_for("the shard's value", || (newcomer.info("maxmemory") == "0").then_some(()));
}

#[test]
fn a_member_that_joined_later_may_get_initial_members_and_lose_them() {
    let (mut trio, admin) = trio();
    let (lost, directory) = (trio.others(trio.leader())[0], Directory::new());
    let file = directory.join(FILE);
    std::fs::write(&file, "").expect("it is the test's");
    let successor = Server::launch(CAIRN, free_port(), directory, Vec::new());
    wait_for("the new server", || answers(successor.port).then_some(()));
    trio.nodes[lost].kill();
    admin.does(&format!("replace {} {}", address(trio.nodes[lost].port), address(successor.port)));
    trio.nodes[lost] = successor;
    let members: Vec<String> = trio.nodes.iter().map(|server| address(server.port)).collect();
    std::fs::write(&file, format!("initial-members {}\n", members.join(" "))).expect("it is the test's");
    admin.await_status(0, "the next start changes initial-members");
    trio.nodes[lost].kill();
    trio.nodes[lost].relaunch();
    admin.await_well();
    assert_eq!(trio.nodes[lost].client().run("REPLICAOF NO ONE"), Value::ok());
    assert_eq!(trio.nodes[lost].client().run("INCR key"), Value::Integer(2));

    std::fs::write(&file, "").expect("it is the test's");
    admin.await_status(0, "the next start changes initial-members");
    trio.nodes[lost].kill();
    trio.nodes[lost].relaunch();
    admin.await_well();
}

#[test]
fn a_founding_voter_needs_its_initial_members() {
    let _room = Room::take(3);
    let ports = [(); 3].map(|()| free_port());
    let servers = ports.map(|port| {
        let directory = Directory::new();
        let text = format!("initial-members {}\n", ports.map(address).join(" "));
        std::fs::write(directory.join(FILE), text).expect("it is the test's");
        Server::launch(CAIRN, port, directory, vec!["--admin-port".to_owned(), free_port().to_string()])
    });
    wait_for("three servers", || ports.into_iter().all(answers).then_some(()));
    let admin = Admin::of(&servers);
    admin.await_well();
    std::fs::write(servers[1].directory().join(FILE), format!("replicaof 127.0.0.1 {}\n", ports[0]))
        .expect("it is the test's");
    admin.await_status(5, "it lacks initial-members");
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

/// Grows three servers to five, and wipes the first three.
fn later_members_only() -> (Trio, Admin, [Server; 2]) {
    let (mut trio, admin) = trio();
    let further = [(); 2].map(|()| Server::start(&["--admin-port", &free_port().to_string()]));
    further.iter().for_each(|server| admin.does(&format!("join {}", address(server.port))));
    wait_for("five voters", || further.iter().all(|server| server.info("raft_voters") == "5").then_some(()));
    trio.nodes.iter_mut().for_each(wipe);
    (trio, admin, further)
}

#[test]
fn initial_members_that_all_return_empty_wait_for_the_later_members() {
    let (mut trio, admin, further) = later_members_only();
    trio.nodes.iter_mut().for_each(Server::relaunch);
    wait_for("a refusal", || admin.run("status").2.contains("This server is empty, and waits to join").then_some(()));
    assert!(trio.nodes.iter().all(|server| server.client().run("SET key 2").is_error("LOADING")));

    let survivor = Admin::of(&further[..1]);
    survivor.await_status(6, "has lost its majority");
    survivor.does(&format!("recover {} --force", address(further[0].port)));
    for server in &trio.nodes {
        wait_for("the data", || (server.client().run("GET key") == Value::bulk("1")).then_some(()));
    }
}

#[test]
fn later_members_do_not_join_the_shard_that_initial_members_have_formed_out_of_their_reach() {
    let (mut trio, admin, mut further) = later_members_only();
    further.iter_mut().for_each(|server| server.process().stop());
    trio.nodes.iter_mut().for_each(Server::relaunch);
    admin.await_well();
    further.iter_mut().for_each(|server| server.process().signal(rustix::process::Signal::CONT));
    admin.await_status(5, "stop all servers of its shard, start them with an empty dir");
    // A member without a master asks for admission every two seconds.
    std::thread::sleep(std::time::Duration::from_secs(5));
    admin.says("status", 5, "3 of 3 nodes answer");
}

#[test]
fn servers_that_have_moved_one_by_one_find_each_other_after_a_restart() {
    let (mut trio, admin) = trio();
    for at in 0..3 {
        let (server, port) = (&mut trio.nodes[at], free_port());
        server.kill();
        // Only its own entry changes.
        server.replace_argument(&address(server.port), &address(port));
        server.port = port;
        server.restart();
        admin.await_well();
        let knows_it = |server: &Server| Admin::of([server]).run("nodes").1.contains(&address(port));
        wait_for("the new address", || trio.nodes.iter().all(knows_it).then_some(()));
    }
    trio.level();
    trio.nodes.iter_mut().for_each(Server::kill);
    trio.nodes.iter_mut().for_each(Server::relaunch);
    admin.await_well();
    let wiped = trio.others(trio.leader())[0];
    wipe(&mut trio.nodes[wiped]);
    // Its list has only former addresses of the others, so their master has to find it.
    trio.nodes[wiped].restart();
    admin.await_status(0, "3 of 3 nodes answer");
    assert_eq!(trio.nodes[wiped].client().run("GET key"), Value::bulk("1"));
}

#[test]
fn a_server_that_was_down_learns_where_the_others_have_moved() {
    let (mut trio, admin) = trio();
    trio.level();
    trio.nodes[0].kill();
    for at in 1..3 {
        let (server, port) = (&mut trio.nodes[at], free_port());
        server.kill();
        server.replace_argument(&address(server.port), &address(port));
        server.port = port;
        server.relaunch();
        let stored = format!("storing the new address of a server member=\"{}\"", address(port));
        wait_for("the new address", || {
            trio.nodes.iter_mut().any(|node| node.process().output().contains(&stored)).then_some(())
        });
        admin.await_status(5, "2 of 3 nodes answer");
        trio.write_somewhere(&[1, 2], &[b"SET", b"key", b"2"]);
    }
    trio.nodes[0].relaunch();
    admin.await_well();
}

#[test]
fn a_master_starts_after_all_other_initial_members_were_removed() {
    let (mut trio, _) = trio();
    let master = trio.leader();
    let [replaced, removed] = trio.others(master)[..] else { panic!("two followers") };
    let (admin, successor) = (Admin::of([&trio.nodes[master]]), Server::start(&[]));
    trio.nodes[replaced].kill();
    admin.does(&format!("replace {} {}", address(trio.nodes[replaced].port), address(successor.port)));
    admin.await_well();
    trio.nodes[removed].kill();
    admin.does(&format!("remove {} --force", address(trio.nodes[removed].port)));
    assert_eq!(trio.nodes[master].info("raft_voters"), "1");
    // The node notes its voters once a second.
    std::thread::sleep(std::time::Duration::from_secs(3));

    trio.nodes[master].process().signal(rustix::process::Signal::TERM);
    trio.nodes[master].process().end();
    trio.nodes[master].restart();
    let increments = |server: &Server| server.client().run("INCR key") == Value::Integer(2);
    wait_for("a master", || [&trio.nodes[master], &successor].into_iter().any(increments).then_some(()));
}

#[test]
fn two_initial_members_that_remain_both_vote() {
    let (mut trio, admin) = trio();
    let master = trio.leader();
    let [removed, staying] = trio.others(master)[..] else { panic!("two followers") };
    trio.nodes[removed].kill();
    wait_for("a silent voter", || (!trio.nodes[master].info("raft_silent_voters").is_empty()).then_some(()));
    let remove = format!("remove {}", address(trio.nodes[removed].port));
    admin.says(&remove, 1, "unless both are in initial-members");
    admin.does(&format!("{remove} --force"));
    assert_eq!(trio.nodes[master].info("raft_voters"), "2", "the replica keeps its vote throughout");
    admin.says(&format!("ok-to-stop {}", address(trio.nodes[staying].port)), 5, "too few other voters");
    admin.await_status(5, "2 of 2 nodes answer");
}

#[test]
fn a_replica_must_not_stop_while_it_becomes_the_second_voter() {
    let (mut trio, _) = trio();
    let master = trio.leader();
    // The replica does not vote while it copies this.
    assert_eq!(trio.nodes[master].client().run("SETRANGE large 20000000 x"), Value::Integer(20_000_001));
    let [replica, third] = trio.others(master)[..] else { panic!("two followers") };
    trio.nodes[master].kill();
    trio.nodes[third].kill();
    wipe(&mut trio.nodes[replica]);
    Admin::offline().does(&format!("recover --dir {} --force", trio.nodes[master].directory().join("data").display()));
    trio.nodes[master].restart();
    trio.nodes[replica].relaunch();
    let (admin, question) =
        (Admin::of([&trio.nodes[master]]), format!("ok-to-stop {}", address(trio.nodes[replica].port)));
    wait_for("the second voter", || {
        let (code, answer, _) = admin.run(&question);
        assert_ne!(code, 0, "{answer}");
        answer.contains("too few other voters").then_some(())
    });
}

#[test]
fn the_next_host_answers_for_the_removal_of_the_first() {
    let (trio, admin) = trio();
    let leaving = Server::start(&["--admin-port", &free_port().to_string()]);
    admin.does(&format!("join {}", address(leaving.port)));
    admin.await_status(0, "4 of 4 nodes answer");
    let remove = format!("remove {}", address(leaving.port));
    let alone = Admin::of([&leaving]);
    alone.await_status(0, "4 of 4 nodes answer");
    alone.says(&remove, 1, "ask another one with --host");
    Admin::of([&leaving, &trio.nodes[0]]).says(&remove, 1, "stop it first");
}

#[test]
fn a_removal_that_waits_for_a_stopped_learner_names_it() {
    let (mut trio, admin) = trio();
    let mut learner = Server::start(&[]);
    admin.does(&format!("join {}", address(learner.port)));
    let leader = trio.leader();
    let voter = trio.others(leader)[0];
    learner.kill();
    // The learner counts as caught up until it has missed an entry for the length of a lease.
    assert_eq!(trio.nodes[leader].client().run("SET key 2"), Value::ok());
    trio.nodes[voter].kill();
    wait_for("a silent voter", || (!trio.nodes[leader].info("raft_silent_voters").is_empty()).then_some(()));
    let remove = |port| format!("remove {} --force", address(port));
    admin.says(&remove(trio.nodes[voter].port), 3, &format!("start or remove {} first", address(learner.port)));
    admin.does(&remove(learner.port));
    wait_for("the removal of both", || admin.run("status").1.contains("2 of 2 nodes answer").then_some(()));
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

#[test]
fn two_survivors_that_were_both_recovered_report_each_other() {
    let (mut trio, _) = trio();
    trio.level();
    trio.nodes.iter_mut().for_each(Server::kill);
    for server in &mut trio.nodes[..2] {
        Admin::offline().does(&format!("recover --dir {} --force", server.directory().join("data").display()));
        server.restart();
    }
    for server in &trio.nodes[..2] {
        Admin::of([server]).await_status(5, "are both masters");
    }
    trio.nodes[1].kill();
    for server in &mut trio.nodes[1..] {
        std::fs::remove_dir_all(server.directory().join("data")).expect("the server has created it");
        server.restart();
    }
    Admin::of(&trio.nodes).await_status(0, "3 of 3 nodes answer");
}

#[test]
fn a_recovered_server_finds_a_master_that_has_joined_after_it_was_replaced() {
    let (mut trio, _) = trio();
    trio.level();
    let leader = trio.leader();
    let (lost, admin) = (trio.others(leader)[0], Admin::of([&trio.nodes[leader]]));
    trio.nodes[lost].kill();
    Admin::offline().does(&format!("recover --dir {} --force", trio.nodes[lost].directory().join("data").display()));
    let successor = Server::start(&[]);
    admin.does(&format!("replace {} {}", address(trio.nodes[lost].port), address(successor.port)));
    admin.await_well();
    admin.does(&format!("failover --to {}", address(successor.port)));
    admin.await_well();
    trio.nodes[lost].restart();
    admin.await_status(5, "are both masters");
    Admin::of([&trio.nodes[lost]]).await_status(5, &format!("and {} are both masters", address(successor.port)));
}

#[test]
fn a_recovered_server_warns_of_its_former_members_until_an_operator_confirms_their_loss() {
    let (mut trio, _) = trio();
    trio.level();
    trio.nodes.iter_mut().for_each(Server::kill);
    let [survivor, lost, _] = &mut trio.nodes[..] else { panic!("three servers") };
    Admin::offline().does(&format!("recover --dir {} --force", survivor.directory().join("data").display()));
    survivor.restart();
    let admin = Admin::of([&*survivor]);
    admin.await_status(5, "they may have a master of their own");
    admin.says(&format!("remove {}", address(lost.port)), 1, "");
    let follows = ["--replicaof", "127.0.0.1", &survivor.port.to_string()];
    let _successors = [(); 2].map(|()| Server::start(&follows));
    admin.await_status(0, "If they have kept running, there is a second master");

    survivor.kill();
    survivor.restart();
    admin.await_status(0, &address(lost.port));
    admin.does(&format!("remove {}", address(lost.port)));
    admin.await_well();
}

#[test]
fn a_server_is_resynced_after_all_other_initial_members_were_replaced() {
    let mut trio = Trio::start(&["--admin-port", FREE_PORT, "--enable-debug-command", "yes"]);
    let first = trio.leader();
    let admin = Admin::of([&trio.nodes[first]]);
    admin.await_well();
    assert_eq!(trio.nodes[first].client().run("SET key 1"), Value::ok());
    let successors = [(); 2].map(|()| Server::start(&[]));
    for (lost, successor) in trio.others(first).into_iter().zip(&successors) {
        trio.nodes[lost].kill();
        admin.does(&format!("replace {} {}", address(trio.nodes[lost].port), address(successor.port)));
        admin.await_well();
    }
    admin.does(&format!("failover --to {}", address(successors[0].port)));
    admin.await_well();
    assert_eq!(trio.nodes[first].client().run("DEBUG SET-LOCAL key other"), Value::ok());
    admin.says("check", 5, "differs");
    admin.does(&format!("resync {}", address(trio.nodes[first].port)));
    admin.await_well();
    assert_eq!(trio.nodes[first].client().run("GET key"), Value::bulk("1"));
}

//! Clusters that form by `initial-members`.

use crate::harness::nodes::{address, parse};
use crate::harness::room::Room;
use crate::harness::server::{CAIRN, FILE, answers, free_port};
use crate::harness::wire::encode;
use crate::harness::{Client, Directory, Server, Value, wait_for};
use crate::operations::admin_cli::Admin;
use crate::sentinel::promotion::wipe;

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

/// Three listed masters with a key, and two nodes that have joined later. `admin` asks only those two.
struct Grown {
    listed: [Server; 3],
    later: [Server; 2],
    admin: Admin,
    _room: Room,
}

impl Grown {
    fn start(directives: &str) -> Self {
        let room = Room::take(5);
        let launch = |port, more: &str| {
            let flags = format!("--cluster-enabled yes --cluster-node-timeout 2000 --admin-port {}", free_port());
            let flags = format!("{flags} --proxy-port {} {directives} {more}", free_port());
            Server::launch(CAIRN, port, Directory::new(), flags.split_whitespace().map(str::to_owned).collect())
        };
        let ports = [(); 3].map(|()| free_port());
        let listed = ports.map(|port| launch(port, &format!("--initial-members {}", ports.map(address).join(" "))));
        let later = [(); 2].map(|()| launch(free_port(), ""));
        wait_for("five nodes", || listed.iter().chain(&later).all(|node| answers(node.port)).then_some(()));
        let first = Admin::of(&listed);
        first.await_well();
        later.iter().for_each(|node| first.does(&format!("join {}", address(node.port))));
        let admin = Admin::of(&later);
        admin.await_status(0, "5 of 5 nodes answer");
        assert_eq!(Client::connect(listed[0].proxy_port()).run("SET key 1"), Value::ok());
        Self { listed, later, admin, _room: room }
    }
}

/// With a secret the nodes cannot know whether there are others, and wait in any case.
#[test]
fn initial_members_that_all_return_empty_wait_for_the_later_nodes() {
    let Grown { mut listed, later: _later, admin, _room } = Grown::start("--cluster-secret 0123456789abcdef");
    listed.iter_mut().for_each(wipe);
    listed.iter_mut().for_each(Server::restart);
    Admin::of(&listed).await_status(6, "is empty, and waits to join");
    assert!(listed.iter().all(|node| node.client().run("SET key 2").is_error("CLUSTERDOWN")));

    wait_for("a recovery", || (admin.run("recover --force --allow-empty").0 == 0).then_some(()));
    Admin::of(&listed).await_status(0, "5 of 5 nodes answer");
}

/// The shard has no other home node to which its hidden leader could hand over.
#[test]
#[ignore = "slow"]
fn the_hidden_leader_of_a_shard_can_replace_its_lost_master() {
    let Grown { mut listed, later, admin, _room } = Grown::start("");
    let lost = listed[2].client().run("CLUSTER MYID").text();
    listed.iter_mut().for_each(wipe);
    wait_for("a recovery", || (admin.run("recover --force --allow-empty").0 == 0).then_some(()));
    listed[..2].iter_mut().for_each(Server::restart);
    admin.await_status(5, "4 of 5 nodes answer");
    let leader = wait_for("one hidden leader", || {
        let nodes = parse(&later[0].client().run("CLUSTER NODES"))?;
        let serves = |server: &Server| nodes.iter().any(|node| node.port == server.port && !node.slots.is_empty());
        later.iter().find(|server| serves(server)).filter(|_| listed[..2].iter().all(serves))
    });
    let replace = format!("replace {lost} {}", address(leader.port));
    wait_for("a second voter", || admin.run(&format!("{replace} --dry-run")).1.contains("to the shard").then_some(()));
    admin.does(&replace);
    admin.await_status(0, "4 of 4 nodes answer");
}

#[test]
#[ignore = "slow"]
fn an_empty_node_rejoins_after_the_other_initial_members_were_removed() {
    let Grown { mut listed, later: _later, admin, _room } = Grown::start("");
    for node in &mut listed[1..] {
        admin.does(&format!("remove {}", address(node.port)));
        wipe(node);
    }
    admin.await_status(0, "3 of 3 nodes answer");
    wipe(&mut listed[0]);
    listed.iter_mut().for_each(Server::restart);
    admin.await_status(0, "5 of 5 nodes answer");
    assert_eq!(Client::connect(listed[0].proxy_port()).run("GET key"), Value::bulk("1"));
}

#[test]
#[ignore = "slow"]
fn a_cluster_that_has_formed_out_of_reach_of_the_later_nodes_gets_none_of_their_clients() {
    let Grown { mut listed, mut later, admin, _room } = Grown::start("");
    later.iter_mut().for_each(|node| node.process().stop());
    listed.iter_mut().for_each(wipe);
    listed.iter_mut().for_each(Server::restart);
    let second = Admin::of(&listed);
    second.await_well();
    later.iter_mut().for_each(|node| node.process().signal(rustix::process::Signal::CONT));
    second.await_status(5, "is also a member in the cluster of");
    wait_for("a report", || admin.run("status").1.contains("to another cluster, so clients").then_some(()));
    let is_sent_there = |node: &Server| {
        let reply = node.client().run("GET key").text();
        listed.iter().any(|other| reply.ends_with(&address(other.port)))
    };
    wait_for("no redirection", || (!later.iter().any(is_sent_there)).then_some(()));
}

#[test]
fn changes_for_all_nodes_wait_until_a_node_has_joined() {
    const CHANGES: [&[&[u8]]; 4] = [
        &[b"ACL", b"SETUSER", b"ann", b"on", b"nopass"],
        &[b"CONFIG", b"SET", b"slowlog-max-len", b"77"],
        &[b"FUNCTION", b"LOAD", b"#!lua name=early\nredis.register_function('f', function() return 1 end)"],
        &[b"FT.CREATE", b"early", b"SCHEMA", b"title", b"TEXT"],
    ];
    let _room = Room::take(3);
    let ports = [(); 3].map(|()| free_port());
    let proxy_port = free_port();
    let launch = |port, more: &str| {
        let flags = format!("--cluster-enabled yes --initial-members {} {more}", ports.map(address).join(" "));
        Server::launch(CAIRN, port, Directory::new(), flags.split_whitespace().map(str::to_owned).collect())
    };
    let early = launch(ports[2], &format!("--proxy-port {proxy_port} --proxy-timeout 100"));
    wait_for("a node", || answers(early.port).then_some(()));
    for change in CHANGES {
        assert!(Client::connect(proxy_port).call(change).is_error("CLUSTERDOWN"));
    }
    assert!(early.client().run("CONFIG SET maxmemory 77mb").is_error("CLUSTERDOWN"));
    assert_eq!(Client::connect(proxy_port).run("CONFIG SET proxy-timeout 60000"), Value::ok());
    let mut clients = CHANGES.map(|change| {
        let mut client = Client::connect(proxy_port);
        client.send(&encode(change)).expect("it is connected");
        client
    });
    let others = [ports[0], ports[1]].map(|port| launch(port, ""));
    for client in &mut clients {
        let reply = client.reply().expect("a reply");
        assert!(!reply.is_error(""), "{reply:?}");
    }
    for node in &others {
        for (line, expected) in [
            ("ACL USERS", "ann"),
            ("CONFIG GET slowlog-max-len", "77"),
            ("FUNCTION LIST", "early"),
            ("FT._LIST", "early"),
        ] {
            let has_it = |reply: Value| reply.text().contains(expected);
            let flat =
                |reply: Value| reply.elements().into_iter().flat_map(|part| [part.elements(), vec![part]].concat());
            wait_for(line, || flat(node.client().run(line)).any(has_it).then_some(()));
        }
    }
}

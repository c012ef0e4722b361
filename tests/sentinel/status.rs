//! `cairn-admin status` reports the Sentinels that would fail their clients.

use std::time::{Duration, Instant};

use super::NAME;
use super::promotion::{USERS, ask, await_reply, start};
use crate::harness::nodes::FREE_PORT;
use crate::harness::room::Room;
use crate::harness::server::{FILE, free_port};
use crate::harness::trio::Trio;
use crate::harness::{Client, Server, Value, wait_for};
use crate::operations::admin_cli::Admin;

#[test]
fn the_status_reports_servers_that_differ_in_their_users_or_their_master_name() {
    let _room = Room::take(2);
    let ports = || format!("{USERS}admin-port {}\nsentinel-port {}\n", free_port(), free_port());
    let first = start(&format!("{}user app on >pw\nsentinel-master-name orders\n", ports()), &[]);
    let _second = start(&format!("{}replicaof 127.0.0.1 {}\n", ports(), first.port), &[]);
    for text in ["differ in users", "differ in sentinel-master-name"] {
        Admin::of([&first]).await_status(5, text);
    }
}

#[test]
fn a_sentinel_gets_the_vote_after_its_first_master_was_removed() {
    let _room = Room::take(4);
    let mut first = start(USERS, &[]);
    let replicas = [(); 2]
        .map(|()| start(&format!("{USERS}admin-port {}\nreplicaof 127.0.0.1 {}\n", free_port(), first.port), &[]));
    await_reply(first.port, "INFO raft", "raft_voters:3");
    let lines = format!("sentinel monitor {NAME} 127.0.0.1 {} 1\ncluster-secret first-secret\n", first.port);
    let mut sentinel = start(&lines, &["--sentinel"]);
    wait_for("its voter", || sentinel.process().output().contains("waiting to be admitted").then_some(()));
    let admin = Admin::of(&replicas);
    admin.await_status(5, "has only one Sentinel");
    first.kill();
    let remove = format!("remove 127.0.0.1:{} --force", first.port);
    wait_for("the removal", || (admin.run(&remove).0 == 0).then_some(()));
    wait_for("its vote", || (!replicas[0].info("raft_hidden_voters").is_empty()).then_some(()));
}

#[test]
fn the_status_reports_the_last_sentinel() {
    let _room = Room::take(4);
    let first = start(&format!("{USERS}admin-port {}\n", free_port()), &[]);
    let _second = start(&format!("{USERS}replicaof 127.0.0.1 {}\n", first.port), &[]);
    let lines = format!("sentinel monitor {NAME} 127.0.0.1 {} 1\ncluster-secret first-secret\n", first.port);
    let (voter, admin) = (start(&lines, &["--sentinel"]), Admin::of([&first]));
    await_reply(voter.port, &format!("SENTINEL CKQUORUM {NAME}"), "OK ");
    admin.await_status(5, "has only one Sentinel");
    let stop = format!("ok-to-stop {}", first.info("raft_hidden_voters"));
    admin.says(&stop, 5, "NO");
    let other = start(&lines, &["--sentinel"]);
    admin.await_well();
    assert_eq!(admin.run(&stop).0, 0);
    drop((voter, other));
    admin.await_status(6, "has no Sentinel left");
}

#[test]
fn the_status_reports_the_last_sentinel_also_beside_a_sentinel_port() {
    let trio = Trio::start(&["--sentinel-port", FREE_PORT, "--admin-port", FREE_PORT]);
    let admin = Admin::of(&trio.nodes);
    admin.await_well();
    let lines = format!("sentinel monitor {NAME} 127.0.0.1 {} 1\n", trio.nodes[0].port);
    let sentinel = start(&lines, &["--sentinel"]);
    admin.await_status(5, "has only one Sentinel");
    drop(sentinel);
    admin.await_well();
}

#[test]
fn a_master_without_a_majority_sends_its_clients_to_another_sentinel() {
    let mut trio = Trio::start(&["--sentinel-port", FREE_PORT]);
    wait_for("three voters", || trio.all_vote().then_some(()));
    let master = trio.leader();
    let mut sentinel = sentinel_port_of(&trio.nodes[master]);
    let mut named = || sentinel.run("SENTINEL GET-MASTER-ADDR-BY-NAME mymaster");
    let (others, mut client) = (trio.others(master), trio.nodes[master].client());
    others.iter().for_each(|node| trio.nodes[*node].kill());
    assert_eq!(client.until_closed().expect("the server closes it"), b"");
    assert!(named().is_error("IDONTKNOW"));
    trio.nodes[others[0]].relaunch();
    wait_for("a master", || (!named().is_error("")).then_some(()));
}

#[test]
#[ignore = "slow"]
fn the_status_reports_connections_that_could_not_be_opened_again() {
    let _room = Room::take(4);
    let first = start(&format!("{USERS}admin-port {}\n", free_port()), &[]);
    let second = start(&format!("{USERS}replicaof 127.0.0.1 {}\n", first.port), &[]);
    let lines = format!("sentinel monitor {NAME} 127.0.0.1 {} 1\ncluster-secret first-secret\n", first.port);
    let sentinels = [(); 2].map(|()| start(&lines, &["--sentinel"]));
    let admin = Admin::of([&first]);
    // The replica restarts when it joins, and until then the master is a healthy single server.
    sentinels.iter().for_each(|sentinel| await_reply(sentinel.port, &format!("SENTINEL CKQUORUM {NAME}"), "OK "));
    admin.await_well();
    let mut client = second.client();
    assert_eq!(client.run("CONFIG SET requirepass new"), Value::ok());
    admin.await_status(5, &format!("cannot reach the replica 127.0.0.1:{}", second.port));
}

#[test]
fn the_status_reports_a_sentinel_that_would_restart_with_another_secret_or_not_at_all() {
    let _room = Room::take(4);
    let users = USERS.replace(">second-secret", ">first-secret >second-secret");
    let first = start(&format!("{users}admin-port {}\n", free_port()), &[]);
    let _second = start(&format!("{users}replicaof 127.0.0.1 {}\n", first.port), &[]);
    let login = format!("sentinel auth-user {NAME} watcher\nsentinel auth-pass {NAME} first-secret\n");
    let lines = format!("sentinel monitor {NAME} 127.0.0.1 {} 1\n{login}", first.port);
    let sentinels = [(); 2].map(|()| start(&lines, &["--sentinel"]));
    let admin = Admin::of([&first]);
    await_reply(sentinels[0].port, &format!("SENTINEL CKQUORUM {NAME}"), "OK ");
    admin.await_well();
    // The other Sentinel may have got the vote before this one has started its process with the old secret.
    let voter = sentinels[0].directory().join(&format!("data/cairn-sentinel-{}/{NAME}", sentinels[0].port));
    wait_for("the directory of its voter", || voter.exists().then_some(()));
    assert_eq!(sentinels[0].client().run(&format!("SENTINEL SET {NAME} auth-pass second-secret")), Value::ok());
    admin.await_status(5, "auth-pass has changed");
    for sentinel in sentinels.iter().rev() {
        let file = sentinel.directory().join(FILE);
        std::fs::write(file, format!("{lines}no-such-directive 1\n")).expect("it is the test's");
        admin.await_status(5, &format!("{}, which could not start again with its file", sentinel.port));
    }
    admin.says("status", 5, &format!("{}, which could not start again", sentinels[1].port));
}

#[test]
fn the_status_reports_sentinels_that_cannot_reach_the_replica() {
    let _room = Room::take(4);
    let first = start(&format!("{USERS}admin-port {}\n", free_port()), &[]);
    let closed = free_port();
    let second = start(&format!("{USERS}replicaof 127.0.0.1 {}\nreplica-announce-port {closed}\n", first.port), &[]);
    let lines = format!("sentinel monitor {NAME} 127.0.0.1 {} 1\ncluster-secret first-secret\n", first.port);
    let _sentinels = [(); 2].map(|()| start(&lines, &["--sentinel"]));
    let admin = Admin::of([&first]);
    admin.await_status(5, &format!("cannot reach the replica 127.0.0.1:{closed}"));
    admin.says("ok-to-stop", 5, "NO");
    assert_eq!(second.client().run("CONFIG SET replica-announce-port 0"), Value::ok());
    admin.await_well();
}

#[test]
fn the_status_reports_a_sentinel_that_watches_another_server_under_the_same_name() {
    let _room = Room::take(4);
    let [master, other] = [(); 2].map(|()| start(&format!("admin-port {}\n", free_port()), &[]));
    let lines = format!("sentinel monitor {NAME} 127.0.0.1 {} 1\n", master.port);
    let [first, second] = [(); 2].map(|()| start(&lines, &["--sentinel"]));
    let (admin, peers) = (Admin::of([&master]), format!("SENTINEL SENTINELS {NAME}"));
    wait_for("the other Sentinel", || (ask(first.port, &peers)?.elements().len() == 1).then_some(()));
    let watch = |server: &Server| {
        assert_eq!(second.client().run(&format!("SENTINEL REMOVE {NAME}")), Value::ok());
        assert_eq!(second.client().run(&format!("SENTINEL MONITOR {NAME} 127.0.0.1 {} 1", server.port)), Value::ok());
    };
    watch(&other);
    admin.await_status(5, &format!("is not watched by the Sentinel 127.0.0.1:{}", second.port));
    watch(&master);
    admin.await_status(0, "OK");
}

#[test]
fn the_status_reports_sentinels_with_an_emptied_file_or_the_former_secret() {
    let _room = Room::take(4);
    let first = start(&format!("{USERS}admin-port {}\n", free_port()), &[]);
    let _second = start(&format!("{USERS}replicaof 127.0.0.1 {}\n", first.port), &[]);
    let lines = format!("sentinel monitor {NAME} 127.0.0.1 {} 1\ncluster-secret first-secret\n", first.port);
    let sentinels = [(); 2].map(|()| start(&lines, &["--sentinel"]));
    let admin = Admin::of([&first]);
    await_reply(sentinels[0].port, &format!("SENTINEL CKQUORUM {NAME}"), "OK ");
    admin.await_well();
    let file = sentinels[1].directory().join(FILE);
    std::fs::write(file, "cluster-secret first-secret\n").expect("it is the test's");
    admin.await_status(5, "would lose this master");
    admin.says("set requirepass next --dry-run", 0, "auth-pass");
    admin.does("set cluster-secret next");
    admin.await_status(5, "Sentinel with the former secret");
}

#[test]
fn the_next_master_reports_lost_sentinels_too() {
    let trio = Trio::start(&["--admin-port", FREE_PORT]);
    let (leader, admin) = (trio.leader(), Admin::of(&trio.nodes));
    let next = &trio.nodes[trio.others(leader)[0]];
    let sentinel =
        start(&format!("sentinel monitor {NAME} 127.0.0.1 {} 1\n", trio.nodes[leader].port), &["--sentinel"]);
    wait_for("the Sentinel", || next.client().run("CLIENT LIST").text().contains("name=sentinel-").then_some(()));
    drop(sentinel);
    wait_for("the failover", || (next.client().run("REPLICAOF NO ONE") == Value::ok()).then_some(()));
    admin.await_status(6, &format!("{} has no Sentinel left", next.port));
}

#[test]
fn ckquorum_says_if_the_next_master_would_refuse_writes() {
    let _room = Room::take(4);
    let own_port = free_port();
    let first = start(&format!("{USERS}sentinel-port {own_port}\nsentinel-master-name {NAME}\n"), &[]);
    let second = start(&format!("{USERS}replicaof 127.0.0.1 {}\n", first.port), &[]);
    let lines = format!("sentinel monitor {NAME} 127.0.0.1 {} 1\ncluster-secret first-secret\n", first.port);
    let (sentinel, check) = (start(&lines, &["--sentinel"]), format!("SENTINEL CKQUORUM {NAME}"));
    await_reply(sentinel.port, &check, "OK ");
    for (required, ending) in [(1, "min-replicas-to-write"), (0, "can be reached")] {
        assert_eq!(second.client().run(&format!("CONFIG SET min-replicas-to-write {required}")), Value::ok());
        for port in [sentinel.port, own_port] {
            let says = || Client::connect(port).run(&check).text();
            wait_for(ending, || Some(says()).filter(|reply| reply.starts_with("OK ") && reply.ends_with(ending)));
        }
    }
}

#[test]
fn a_sentinel_port_counts_no_fenced_replica_as_a_successor() {
    let trio = Trio::start(&["--sentinel-port", FREE_PORT, "--admin-port", FREE_PORT, "--enable-debug-command", "yes"]);
    let admin = Admin::of(&trio.nodes);
    admin.await_well();
    let followers = trio.others(trio.leader());
    let [fenced, unpromotable] = [0, 1].map(|at| &trio.nodes[followers[at]]);
    let await_quorum = |start: &str| {
        for node in &trio.nodes {
            let says = || sentinel_port_of(node).run("SENTINEL CKQUORUM mymaster").text();
            wait_for(start, || says().starts_with(start).then_some(()));
        }
    };
    assert_eq!(unpromotable.client().run("CONFIG SET replica-priority 0"), Value::ok());
    await_quorum("OK");
    assert_eq!(fenced.client().run("DEBUG SET-LOCAL key other"), Value::ok());
    admin.says("check", 5, "differs");
    await_quorum("NOQUORUM");
}

#[test]
fn the_master_that_a_sentinel_port_names_during_a_planned_failover_does_not_lack_replicas() {
    let trio = Trio::start(&["--sentinel-port", FREE_PORT]);
    wait_for("three voters", || trio.all_vote().then_some(()));
    let mut sentinels: Vec<Client> = trio.nodes.iter().map(sentinel_port_of).collect();
    let mut servers: Vec<Client> = trio.nodes.iter().map(Server::client).collect();
    // A server that has just started has yet to hear of the other votes.
    for sentinel in &mut sentinels {
        wait_for("a quorum", || sentinel.run("SENTINEL CKQUORUM mymaster").text().starts_with("OK 3").then_some(()));
    }
    for _ in 0..6 {
        let old = trio.leader();
        sentinel_port_of(&trio.nodes[old]).send(b"SENTINEL FAILOVER mymaster\r\n").expect("it reads");
        let deadline = Instant::now() + Duration::from_secs(30);
        for asked in (0..3).cycle() {
            assert!(Instant::now() < deadline, "no failover");
            let address = sentinels[asked].run("SENTINEL GET-MASTER-ADDR-BY-NAME mymaster");
            assert_eq!(address.elements().len(), 2, "{address:?}");
            let is_named = |at: &usize| *at != old && trio.nodes[*at].port.to_string() == address.elements()[1].text();
            let Some(new) = (0..3).find(is_named) else { continue };
            let reply = servers[new].run("SET key value");
            assert!(!reply.is_error("NOREPLICAS"), "{reply:?}");
            if reply == Value::ok() {
                break;
            }
        }
        servers[old] = trio.nodes[old].client();
    }
}

fn sentinel_port_of(node: &Server) -> Client {
    Client::connect(node.client().run("CONFIG GET sentinel-port").elements()[1].text().parse().expect("a port"))
}

#[test]
fn a_sentinel_whose_disk_hangs_still_answers_and_is_reported() {
    let _room = Room::take(4);
    let first = start(&format!("{USERS}admin-port {}\n", free_port()), &[]);
    let _second = start(&format!("{USERS}replicaof 127.0.0.1 {}\n", first.port), &[]);
    let lines = format!("sentinel monitor {NAME} 127.0.0.1 {} 1\ncluster-secret first-secret\n", first.port);
    let (voter, admin) = (start(&lines, &["--sentinel"]), Admin::of([&first]));
    await_reply(voter.port, &format!("SENTINEL CKQUORUM {NAME}"), "OK ");
    let other = start(&lines, &["--sentinel"]);
    admin.await_well();
    // The next rewrite of the file waits for a reader of this pipe.
    let aside = other.directory().join(&format!("{FILE}.rewriting"));
    let make_pipe = || rustix::fs::mkfifoat(rustix::fs::CWD, &aside, rustix::fs::Mode::RWXU).ok();
    wait_for("the end of a rewrite", make_pipe);
    assert_eq!(other.client().run(&format!("SENTINEL SET {NAME} down-after-milliseconds 9000")), Value::ok());
    admin.await_status(5, &format!("{}, whose dir hangs", other.port));
    let named = other.client().run(&format!("SENTINEL GET-MASTER-ADDR-BY-NAME {NAME}"));
    assert_eq!(named.elements()[1].text(), first.port.to_string());
    let _reader = std::fs::File::open(&aside).expect("it is the test's");
    admin.await_well();
}

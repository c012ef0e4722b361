//! Which server becomes the master: by command, by priority, and with the users that Redis's documentation describes.

use rustix::process::Signal;

use super::{NAME, await_answer, told_master};
use crate::harness::nodes::Nodes;
use crate::harness::room::Room;
use crate::harness::server::{CAIRN, FILE, free_port};
use crate::harness::trio::Trio;
use crate::harness::{Client, Directory, Server, TIMEOUT, Value, wait_for, wire};
use crate::operations::admin_cli::Admin;

/// The users for replicas and Sentinels, with the rights that Redis's documentation lists.
pub(super) const USERS: &str = "\
user default on nopass ~* &* +@all
user copier on >first-secret +psync +replconf +ping
user watcher on >second-secret allchannels +multi +slaveof +ping +exec +subscribe +config|rewrite +role +publish +info \
+client|setname +client|kill +script|kill
masteruser copier
masterauth first-secret
";

pub(super) fn start(file: &str, arguments: &[&str]) -> Server {
    let directory = Directory::new();
    std::fs::write(directory.join(FILE), file).expect("the test's directory is writable");
    let mut server = Server::launch(CAIRN, free_port(), directory, arguments.iter().map(ToString::to_string).collect());
    await_answer(&mut server);
    server
}

/// The reply; `None` if the server restarts or disconnects its clients at this moment.
pub(crate) fn ask(port: u16, line: &str) -> Option<Value> {
    let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
    Client::try_connect(wire::local(port), TIMEOUT).ok()?.try_call(&words).ok()
}

/// Waits until the reply to a command contains a text.
pub(crate) fn await_reply(port: u16, line: &str, part: &str) {
    let has = |reply: &Value| match reply {
        Value::Array(elements) => elements.iter().any(|one| matches!(one, Value::Bulk(_)) && one.text() == part),
        other => other.text().contains(part),
    };
    wait_for(&format!("{part} in the reply to {line}"), || ask(port, line).filter(has));
}

/// Waits until a server takes a write, and returns the new value of the key.
pub(crate) fn await_increment(port: u16) -> i64 {
    wait_for("a write", || if let Value::Integer(value) = ask(port, "INCR key")? { Some(value) } else { None })
}

fn pair(of_replica: &str) -> (Server, Server) {
    let master = start(USERS, &[]);
    let replica = start(&format!("{USERS}replicaof 127.0.0.1 {}\n{of_replica}", master.port), &[]);
    await_reply(replica.port, "INFO replication", "master_link_status:up");
    (master, replica)
}

#[test]
fn the_replica_of_a_pair_is_promoted_by_command() {
    let _room = Room::take(2);
    let (mut first, second) =
        pair("replica-announce-ip replica.example\nreplica-announce-port 7\nreplica-priority 0\n");
    await_reply(first.port, "INFO replication", "slave0:ip=replica.example,port=7,");
    let mut client = first.client();
    assert_eq!(client.run("SET key 1"), Value::ok());
    assert_eq!(second.info("slave_priority"), "0");
    assert_eq!(client.run("FAILOVER TO replica.example 7"), Value::ok());
    await_reply(first.port, "INFO replication", "master_host:replica.example\r\nmaster_port:7\r\n");
    assert_eq!(await_increment(second.port), 2);
    assert_eq!(second.client().run("FAILOVER"), Value::ok());
    await_reply(second.port, "INFO replication", "master_failover_state:no-failover");
    await_reply(first.port, "ROLE", "master");
    assert!(client.run("FAILOVER").is_error("ERR FAILOVER requires a"), "the only replica has priority 0");
    assert_eq!(client.run("INCR key"), Value::Integer(3), "without Sentinels a client stays connected");

    assert_eq!(client.run("ACL SETUSER copier +@all -shardjoin"), Value::ok());
    assert_eq!(client.run("ACL SETUSER reader on nopass +@read"), Value::ok());
    for login in ["AUTH copier first-secret", "AUTH reader any"] {
        assert_eq!(client.run(login), Value::ok());
        assert!(client.run("SHARDJOIN").is_error("NOPERM"), "{login}");
    }

    // The vote has already moved when the reply arrives.
    assert_eq!(second.client().run("REPLICAOF NO ONE"), Value::ok());
    first.kill();
    assert_eq!(second.client().run("INCR key"), Value::Integer(4));
}

#[test]
fn the_old_master_follows_the_replica_that_went_on_alone() {
    let _room = Room::take(2);
    let (mut first, mut second) = pair("maxmemory 1000000000\n");
    let follow = format!("REPLICAOF 127.0.0.1 {}", second.port);
    assert_eq!(await_increment(first.port), 1);
    await_reply(second.port, "GET key", "1");
    first.kill();
    assert_eq!(second.client().run("REPLICAOF NO ONE"), Value::ok());
    assert_eq!(await_increment(second.port), 2);
    // A lone server follows its own file.
    await_reply(second.port, "CONFIG GET maxmemory", "1000000000");

    second.kill();
    first.restart();
    await_reply(first.port, &follow, "ERR This server stays the master");
    second.restart();
    assert_eq!(await_increment(second.port), 3);
    await_reply(first.port, "GET key", &superseded_by(second.port));

    // The old master remembers that without the new one.
    second.kill();
    first.kill();
    first.relaunch();
    await_reply(first.port, "GET key", "MASTERDOWN another server is the master");
    await_reply(first.port, &follow, "ERR This server keeps its data");
    second.restart();
    assert_eq!(await_increment(second.port), 4);
    assert_eq!(first.client().run(&follow), Value::ok());
    await_value(first.port, "4");
    assert!(first.client().run("INCR key").is_error("READONLY"));
}

fn superseded_by(port: u16) -> String {
    format!("MASTERDOWN 127.0.0.1:{port} is the master")
}

pub(crate) fn await_value(port: u16, value: &str) {
    wait_for("the value", || ask(port, "GET key").filter(|reply| *reply == Value::bulk(value)));
}

/// Waits until a master has asked its members for their group, which it does every two seconds.
fn await_round(master: &Server) {
    let uptime = || master.info("uptime_in_seconds").parse::<u64>().expect("a number");
    let before = uptime();
    wait_for("a round", || (uptime() > before + 3).then_some(()));
}

pub(crate) fn wipe(server: &mut Server) {
    server.kill();
    std::fs::remove_dir_all(server.directory().join("data")).expect("the server has created it");
}

#[test]
fn the_replica_of_a_pair_stops_a_master_that_has_returned_empty() {
    let _room = Room::take(2);
    let admin_port = || format!("admin-port {}\n", free_port());
    let mut first = start(&format!("{USERS}{}", admin_port()), &[]);
    let second = start(&format!("{USERS}{}replicaof 127.0.0.1 {}\n", admin_port(), first.port), &[]);
    assert_eq!(await_increment(first.port), 1);
    await_value(second.port, "1");
    // The replica may get the data before the entry that makes it a member.
    wait_for("two members", || Admin::of([&second]).run("status").1.contains("2 of 2 nodes").then_some(()));
    wipe(&mut first);
    first.relaunch();
    await_reply(first.port, "GET key", &format!("MASTERDOWN the replica 127.0.0.1:{} has the data", second.port));
    Admin::of([&first]).await_status(6, "serves no data");
    Admin::of([&second]).await_status(6, "has returned without the data");
    assert_eq!(second.client().run("REPLICAOF NO ONE"), Value::ok());
    assert_eq!(await_increment(second.port), 2);
    assert_eq!(first.client().run(&format!("REPLICAOF 127.0.0.1 {}", second.port)), Value::ok());
    await_value(first.port, "2");
}

#[test]
fn a_sentinel_keeps_the_last_copy() {
    let _room = Room::take(4);
    let mut first = start(&format!("{USERS}admin-port {}\n", free_port()), &[]);
    let mut second = start(&format!("{USERS}replicaof 127.0.0.1 {}\n", first.port), &[]);
    let lines = format!("sentinel monitor {NAME} 127.0.0.1 {} 1\ncluster-secret first-secret\n", first.port);
    let (mut sentinel, check) = (start(&lines, &["--sentinel"]), format!("SENTINEL CKQUORUM {NAME}"));
    await_reply(sentinel.port, &check, "OK ");
    // With the replica gone, the write needs the Sentinel's copy.
    wipe(&mut second);
    assert_eq!(await_increment(first.port), 1);
    wipe(&mut first);
    first.relaunch();
    // A shard of three servers needs no vote.
    let _replicas = [(); 2].map(|()| start(&format!("{USERS}replicaof 127.0.0.1 {}\n", first.port), &[]));
    let command = wait_for("the advice", || {
        Some(sentinel.process().output().split_once("`cairn-admin recover ")?.1.split_once(" --output")?.0.to_owned())
    });
    let backup = sentinel.directory().join("backup");
    Admin::offline().does(&format!("recover {command} --output {}", backup.display()));
    Admin::offline().says(&format!("verify {} --replay", backup.display()), 0, "1 in database 0");
    Admin::of([&first]).await_status(5, &format!("the Sentinel 127.0.0.1:{} keeps a copy", sentinel.port));
    std::fs::remove_dir_all(command.strip_prefix("--dir ").expect("a directory")).expect("it is the test's");
    wait_for("the end of the report", || (!Admin::of([&first]).run("status").1.contains("keeps a copy")).then_some(()));
}

#[test]
fn the_vote_of_a_sentinel_does_not_bring_back_a_replaced_master() {
    let _room = Room::take(4);
    let (mut first, second) = pair("");
    let lines = format!("sentinel monitor {NAME} 127.0.0.1 {} 1\ncluster-secret first-secret\n", first.port);
    let (mut sentinel, check) = (start(&lines, &["--sentinel"]), format!("SENTINEL CKQUORUM {NAME}"));
    await_reply(sentinel.port, &check, "OK ");
    assert_eq!(await_increment(first.port), 1);
    await_value(second.port, "1");
    let known = format!("known-replica {NAME} 127.0.0.1 {}", second.port);
    wait_for("a rewritten file", || {
        std::fs::read_to_string(sentinel.directory().join(FILE)).ok().filter(|file| file.contains(&known))
    });
    sentinel.kill();
    first.kill();
    assert_eq!(second.client().run("REPLICAOF NO ONE"), Value::ok());
    assert_eq!(await_increment(second.port), 2);

    sentinel.relaunch();
    first.relaunch();
    let reply = wait_for("a decision", || ask(first.port, "INCR key").filter(|reply| !reply.is_error("LOADING")));
    assert!(reply.is_error(&superseded_by(second.port)), "{reply:?}");
    await_answer(&mut sentinel);
    wait_for("the new master", || (told_master(sentinel.port) == Some(second.port)).then_some(()));
    assert_eq!(first.client().run(&format!("REPLICAOF 127.0.0.1 {}", second.port)), Value::ok());
    await_value(first.port, "2");
    // The Sentinel votes in the new shard.
    await_reply(sentinel.port, &check, "OK ");
}

#[test]
fn a_master_that_was_paused_yields_to_a_promotion_until_an_operator_decides() {
    let _room = Room::take(2);
    let (mut first, second) = pair("");
    assert_eq!(await_increment(first.port), 1);
    await_value(second.port, "1");
    let shard = first.client().run("SHARDCOPY LIST").elements()[3].elements()[0].text();
    let mut waiting =
        ["INCR key", "GET key", &format!("SHARDCOPY LOG {shard} 0")].map(|line| (line.to_owned(), first.client()));
    await_round(&first);
    first.process().stop();
    await_reply(second.port, "INFO replication", "master_link_status:down");
    assert_eq!(second.client().run("REPLICAOF NO ONE"), Value::ok());
    assert_eq!(await_increment(second.port), 2);
    for (line, client) in &mut waiting {
        client.send(format!("{line}\r\n").as_bytes()).expect("the socket has room");
    }
    first.process().signal(Signal::CONT);
    for (line, client) in &mut waiting {
        let reply = client.reply().ok();
        assert!(reply.as_ref().is_none_or(|reply| reply.is_error("")), "the old master has served {line}: {reply:?}");
    }
    await_reply(first.port, "GET key", &superseded_by(second.port));
    assert_eq!(first.client().run("REPLICAOF NO ONE"), Value::ok());
    assert_eq!(await_increment(first.port), 2);
    assert_eq!(await_increment(second.port), 3);
}

#[test]
fn a_promotion_does_not_stop_a_master_that_has_kept_running() {
    let _room = Room::take(2);
    let admin_port = || format!("admin-port {}\n", free_port());
    let mut first = start(&format!("{USERS}{}", admin_port()), &[]);
    let mut second = start(&format!("{USERS}{}replicaof 127.0.0.1 {}\n", admin_port(), first.port), &[]);
    assert_eq!(await_increment(first.port), 1);
    await_value(second.port, "1");
    await_round(&first);
    second.kill();
    // REPLICAOF NO ONE leaves this file on a replica that is cut off.
    std::fs::write(second.directory().join("data/left-shard"), "").expect("the directory is writable");
    second.restart();
    for server in [&first, &second] {
        Admin::of([server]).await_status(5, "are both masters");
        assert_eq!(await_increment(server.port), 2);
    }
    first.kill();
    first.restart();
    assert_eq!(await_increment(first.port), 3);
    Admin::of([&second]).await_status(5, "are both masters");
}

#[test]
fn a_replaced_replica_can_take_over_and_a_second_master_is_reported() {
    let _room = Room::take(4);
    let (mut first, mut second) = pair("");
    let lines = format!("sentinel monitor {NAME} 127.0.0.1 {} 1\ncluster-secret first-secret\n", first.port);
    let (mut sentinel, check) = (start(&lines, &["--sentinel"]), format!("SENTINEL CKQUORUM {NAME}"));
    await_reply(sentinel.port, &check, "OK ");
    second.kill();
    let third = start(&format!("{USERS}replicaof 127.0.0.1 {}\n", first.port), &[]);
    await_reply(third.port, "INFO raft", "raft_role:follower");
    // While the voters change, there are four, and the old ones need the master for their majority.
    await_reply(third.port, "INFO raft", "raft_voters:3");
    assert_eq!(await_increment(first.port), 1);
    assert_ne!(first.info("raft_hidden_voters"), "", "the Sentinel keeps its vote");
    let is_known = |replicas: &Value| {
        replicas.elements().iter().any(|one| one.elements().contains(&Value::bulk(&third.port.to_string())))
    };
    wait_for("the new replica", || ask(sentinel.port, &format!("SENTINEL REPLICAS {NAME}")).filter(is_known));

    first.kill();
    assert_eq!(await_increment(third.port), 2);
    // A write arrives before the master has found the server.
    let mut empty = start(&format!("{USERS}admin-port {}\n", free_port()), &[]);
    await_increment(empty.port);
    // Ask for the admin port now: the Sentinel disconnects the clients of a second master.
    let admin = Admin::of([&empty]);
    empty.kill();
    empty.port = first.port;
    empty.relaunch();
    await_reply(empty.port, "GET key", &superseded_by(third.port));
    admin.await_status(6, "serves no data");
    let wrong_way = third.client().run(&format!("REPLICAOF 127.0.0.1 {}", empty.port));
    assert!(wrong_way.is_error("ERR This server stays the master"), "{wrong_way:?}");
    wait_for("a warning", || sentinel.process().output().contains("is a SECOND MASTER").then_some(()));
    assert_eq!(told_master(sentinel.port), Some(third.port));
    await_reply(empty.port, "REPLICAOF NO ONE", "OK");
    await_value(empty.port, "1");
}

#[test]
fn a_sentinel_with_its_own_user_changes_the_master() {
    let _room = Room::take(4);
    let (mut first, second) = pair("");
    let lines = format!(
        "sentinel monitor {NAME} 127.0.0.1 {} 1\nsentinel auth-user {NAME} watcher\nsentinel auth-pass {NAME} second-secret\n",
        first.port
    );
    let (check, fail_over) = (format!("SENTINEL CKQUORUM {NAME}"), format!("SENTINEL FAILOVER {NAME}"));
    let without_vote = start(&lines, &["--sentinel"]);
    await_reply(without_vote.port, &check, "NOQUORUM 1 usable Sentinels. The master is the only voter");
    drop(without_vote);
    let sentinel = start(&format!("{lines}cluster-secret first-secret\n"), &["--sentinel"]);
    await_reply(sentinel.port, &check, "OK ");

    let (mut writer, mut subscriber) = (first.client(), first.client());
    assert_eq!(writer.run("SET key 1"), Value::ok());
    subscriber.run("SUBSCRIBE news");
    assert_eq!(sentinel.client().run(&fail_over), Value::ok());
    assert_eq!(second.client().run("INCR key"), Value::Integer(2));
    for mut client in [writer, subscriber] {
        assert_eq!(client.until_closed().expect("the old master closes the connection"), b"");
    }
    wait_for("the new master", || (told_master(sentinel.port) == Some(second.port)).then_some(()));
    assert_eq!(second.client().run("ACL LOG"), Value::Array(Vec::new()));
    assert_eq!(first.client().run("ACL LOG"), Value::Array(Vec::new()));

    // The voter in the Sentinel is never the target of a transfer, so the leadership moves only once.
    let term: u64 = second.info("raft_term").parse().expect("a number");
    let mut operator = second.client();
    assert_eq!(operator.run("CONFIG SET replica-priority 0"), Value::ok());
    assert_eq!(operator.run("FAILOVER"), Value::ok());
    operator.until_closed().expect("the old master closes the connection");
    wait_for("the next master", || (first.info("role") == "master").then_some(()));
    assert_eq!(first.info("raft_term"), (term + 1).to_string());

    await_reply(sentinel.port, &check, "replica-priority");
    assert!(sentinel.client().run(&fail_over).is_error("NOGOODSLAVE"));
    first.kill();
    await_reply(second.port, "INFO raft", "raft_role:leader");
    assert!(second.client().run("INCR key").is_error("NOREPLICAS"));
    assert_eq!((second.info("role"), told_master(sentinel.port)), ("slave".to_owned(), None));
    first.restart();
    assert_eq!(await_increment(first.port), 3);
}

/// The master acknowledges a write that only it and the third server have, and fails. Only the third can win the election.
fn lose_master_while_successor_is_behind(servers: &mut [Server], master: usize, successor: usize) {
    servers[successor].kill();
    assert_eq!(servers[master].client().run("SET key acknowledged"), Value::ok());
    servers[master].kill();
    servers[successor].relaunch();
    await_reply(servers[successor].port, "ROLE", "master");
    await_reply(servers[successor].port, "GET key", "acknowledged");
}

#[test]
fn priorities_choose_the_master_and_lose_no_write() {
    let mut trio = Trio::start(&[]);
    let old = trio.leader();
    let [best, other] = trio.others(old)[..] else { unreachable!("there are three") };
    let set = |server: &Server, priority| {
        assert_eq!(server.client().run(&format!("CONFIG SET replica-priority {priority}")), Value::ok());
    };
    set(&trio.nodes[best], 10);
    set(&trio.nodes[other], 50);
    // A node sends its priority together with its address.
    for server in [&trio.nodes[best], &trio.nodes[other]] {
        assert_eq!(server.client().run("CONFIG SET replica-announce-ip localhost"), Value::ok());
        await_reply(trio.nodes[old].port, "INFO replication", &format!("ip=localhost,port={}", server.port));
    }
    trio.level();
    assert_eq!(trio.nodes[old].client().run("FAILOVER"), Value::ok());
    await_reply(trio.nodes[best].port, "ROLE", "master");

    set(&trio.nodes[other], 0);
    lose_master_while_successor_is_behind(&mut trio.nodes, best, old);
    assert_eq!(trio.nodes[other].client().run("REPLICAOF NO ONE"), Value::ok());
    assert_eq!(trio.nodes[other].client().run("SET key promoted"), Value::ok());
}

#[test]
fn a_replica_of_a_cluster_with_no_failover_is_promoted_only_by_command() {
    let mut nodes = Nodes::launch(3);
    assert_eq!(nodes.client(0).run("CLUSTER ADDSLOTSRANGE 0 16383"), Value::ok());
    assert_eq!(nodes.client(2).run("CONFIG SET cluster-replica-no-failover yes"), Value::ok());
    for at in [1, 2] {
        assert_eq!(nodes.client(0).run(&format!("CLUSTER MEET 127.0.0.1 {}", nodes.list[at].port)), Value::ok());
        await_reply(nodes.list[at].port, &format!("CLUSTER REPLICATE {}", nodes.id(0)), "OK");
    }
    nodes.await_whole();
    lose_master_while_successor_is_behind(&mut nodes.list, 0, 1);
    await_reply(nodes.list[2].port, "SET key refused", &format!("MOVED 12539 127.0.0.1:{}", nodes.list[1].port));
    assert_eq!(nodes.client(2).run("CLUSTER FAILOVER"), Value::ok());
    assert_eq!(nodes.client(2).run("GET key"), Value::bulk("acknowledged"));
    await_reply(nodes.list[1].port, "SET key refused", &format!("MOVED 12539 127.0.0.1:{}", nodes.list[2].port));
}

#[test]
fn a_replica_of_a_cluster_shows_its_configured_priority() {
    let nodes = Nodes::launch(2);
    assert_eq!(nodes.client(0).run("CLUSTER ADDSLOTSRANGE 0 16383"), Value::ok());
    assert_eq!(nodes.client(0).run(&format!("CLUSTER MEET 127.0.0.1 {}", nodes.list[1].port)), Value::ok());
    await_reply(nodes.list[1].port, &format!("CLUSTER REPLICATE {}", nodes.id(0)), "OK");
    wait_for("the node to be a replica", || (nodes.list[1].info("role") == "slave").then_some(()));
    let shown = || ["slave_priority", "replica_announced"].map(|field| nodes.list[1].info(field));
    assert_eq!(shown(), ["100", "1"]);
    let directives = "replica-priority 7 replica-announced no cluster-replica-no-failover yes";
    assert_eq!(nodes.client(1).run(&format!("CONFIG SET {directives}")), Value::ok());
    assert_eq!(shown(), ["7", "0"]);
}

#[test]
fn a_sentinel_follows_rename_command() {
    let sentinel = start("rename-command SHUTDOWN \"\"\nrename-command ROLE PART\n", &["--sentinel"]);
    await_reply(sentinel.port, "PING", "PONG");
    let mut client = sentinel.client();
    assert!(["SHUTDOWN", "ROLE"].iter().all(|name| client.run(name).is_error("ERR unknown command")));
    assert_eq!(client.run("PART").elements()[0].text(), "sentinel");
}

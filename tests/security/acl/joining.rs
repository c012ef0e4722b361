//! Clients of a node whose files allow more than the shared users that it is about to get.

use std::fs;

use rustix::process::Signal;

use crate::harness::nodes::address;
use crate::harness::room::Room;
use crate::harness::server::{CAIRN, FILE, answers, free_port};
use crate::harness::wire::{encode, local};
use crate::harness::{Client, Directory, Server, TIMEOUT, Value, wait_for};

const USERS: &str = "user ann on >revoked ~* +@all\nuser bob on >kept ~* +@all\n";

fn launch(port: u16, lines: &str) -> Server {
    let directory = Directory::new();
    fs::write(directory.join(FILE), lines).expect("it is the test's");
    Server::launch(CAIRN, port, directory, Vec::new())
}

fn log_in(port: u16, login: &str) -> Client {
    let mut client = wait_for("a connection", || Client::try_connect(local(port), TIMEOUT).ok());
    assert_eq!(client.run(&format!("AUTH {login}")), Value::ok());
    client
}

fn await_ok(port: u16, line: &str) {
    wait_for(line, || (Client::try_connect(local(port), TIMEOUT).ok()?.run(line) == Value::ok()).then_some(()));
}

/// Lets clients log in to the last of three nodes and send commands, while it restarts and the others are paused.
fn restart_last_node(mode: &str, is_wiped: bool) {
    let _room = Room::take(3);
    let ports = [(); 3].map(|()| (free_port(), free_port()));
    let members = ports.map(|(port, _)| address(port)).join(" ");
    let lines = |proxy| format!("{USERS}{mode}\ninitial-members {members}\nproxy-port {proxy}\nproxy-timeout 60000\n");
    let mut nodes = ports.map(|(port, proxy)| launch(port, &lines(proxy)));
    let (first, last) = (ports[0].1, ports[2].1);
    // This key is on the first shard.
    [first, last].into_iter().for_each(|port| await_ok(port, "SET b secret"));
    nodes[2].kill();
    await_ok(first, "ACL SETUSER ann resetpass >new");
    await_ok(first, "ACL SETUSER bob resetkeys");
    if is_wiped {
        fs::remove_dir_all(nodes[2].directory().join("data")).expect("it is the test's");
    }
    nodes[..2].iter_mut().for_each(|node| node.process().stop());
    nodes[2].relaunch();
    let mut ann = log_in(last, "ann revoked");
    let mut bob = log_in(last, "bob kept");
    if is_wiped {
        bob.send(&encode(&[b"GET", b"b"])).expect("it is connected");
    }
    nodes[..2].iter_mut().for_each(|node| node.process().signal(Signal::CONT));
    if is_wiped {
        let reply = bob.reply().expect("a reply");
        assert!(reply.is_error("NOPERM"), "{reply:?}");
        assert!(ann.try_call(&[b"PING"]).is_err());
    }
    wait_for("the end of the login", || ann.try_call(&[b"PING"]).err());
    assert_eq!(bob.run("PING").text(), "PONG");
}

#[test]
fn an_empty_replicated_server_runs_no_command_with_the_users_of_its_files() {
    restart_last_node("", true);
}

#[test]
fn an_empty_cluster_node_runs_no_command_with_the_users_of_its_files() {
    restart_last_node("cluster-enabled yes\ncluster-replicas 0", true);
}

#[test]
fn a_restarted_server_ends_a_login_that_was_revoked_while_it_was_down() {
    restart_last_node("", false);
}

#[test]
fn new_servers_change_users_although_one_has_died_right_after_the_first_write() {
    let _room = Room::take(3);
    let ports = [(); 3].map(|()| free_port());
    let lines = format!("initial-members {}\n", ports.map(address).join(" "));
    let mut nodes = ports.map(|port| launch(port, &lines));
    // The first server leads within milliseconds, so look more often than `wait_for` does.
    let has_begun = |node: &mut Server| (0..1000).any(|_| node.process().output().contains("serving_state=Leading"));
    wait_for("a master", || nodes.iter_mut().any(has_begun).then_some(()));
    nodes[2].kill();
    let changes = |port| {
        Client::try_connect(local(port), TIMEOUT).is_ok_and(|mut client| client.run("ACL SETUSER ann") == Value::ok())
    };
    wait_for("a change of the users", || ports[..2].iter().copied().any(changes).then_some(()));
}

#[test]
fn a_meet_ends_only_the_logins_that_the_cluster_refuses() {
    let _room = Room::take(3);
    let nodes = [(); 3].map(|()| launch(free_port(), &format!("{USERS}cluster-enabled yes\ncluster-secret shared\n")));
    nodes.iter().for_each(|node| wait_for("a node", || answers(node.port).then_some(())));
    let has_nodes = |client: &mut Client, count| client.run("CLUSTER NODES").text().lines().count() == count;
    let mut founders = [0, 1].map(|at| nodes[at].client());
    assert_eq!(founders[0].run(&format!("CLUSTER MEET 127.0.0.1 {}", nodes[1].port)), Value::ok());
    for node in &nodes[..2] {
        wait_for("two nodes", || has_nodes(&mut node.client(), 2).then_some(()));
    }
    await_ok(nodes[0].port, "ACL SETUSER ann resetpass >new");
    await_ok(nodes[0].port, "ACL SETUSER default >closed");
    founders.iter_mut().for_each(|client| assert_eq!(client.run("PING").text(), "PONG"));

    let [mut ann, mut bob] = ["ann revoked", "bob kept"].map(|login| log_in(nodes[2].port, login));
    let [mut anonymous, mut monitor] = [(); 2].map(|()| nodes[2].client());
    assert_eq!(anonymous.run("PING").text(), "PONG");
    assert_eq!(monitor.run("MONITOR"), Value::ok());
    assert_eq!(founders[0].run(&format!("CLUSTER MEET 127.0.0.1 {}", nodes[2].port)), Value::ok());
    wait_for("the end of the login", || ann.try_call(&[b"PING"]).err());
    assert!(anonymous.run("PING").is_error("NOAUTH"));
    monitor.until_closed().expect("the node closes it");
    assert_eq!(bob.run("ACL SETUSER bob resetpass >next"), Value::ok());
    assert_eq!(bob.run("PING").text(), "PONG");
}

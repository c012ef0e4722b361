//! Commands that have waited in the sockets of a paused node while their user was deleted.

use rustix::process::Signal;

use crate::harness::nodes::{FREE_PORT, Nodes};
use crate::harness::wire::encode;
use crate::harness::{Client, Value, wait_for};

/// Returns the nodes, and the reply to `line` if there is one.
fn send_as_deleted_user(directive: &str, line: &str) -> (Nodes, Option<Value>) {
    let mut nodes = Nodes::create_with(3, 0, &[&format!("proxy-port {FREE_PORT}"), directive]);
    let mut admin = nodes.client(0);
    wait_for("a user", || (admin.run("ACL SETUSER ann on nopass ~* +@all") == Value::ok()).then_some(()));
    let mut ann = Client::connect(nodes.proxy_port(2));
    wait_for("a login", || (ann.run("AUTH ann any") == Value::ok()).then_some(()));
    nodes.list[2].process().stop();
    wait_for("the deletion", || (admin.run("ACL DELUSER ann") == Value::Integer(0)).then_some(()));
    ann.send(&encode(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>())).expect("it is connected");
    nodes.list[2].process().signal(Signal::CONT);
    let reply = ann.reply().ok();
    (nodes, reply)
}

#[test]
fn a_deleted_user_cannot_create_itself_again() {
    let (nodes, reply) = send_as_deleted_user("acl-strict no", "ACL SETUSER ann on nopass ~* +@all");
    assert!(reply.as_ref().is_none_or(|reply| reply.is_error("")), "{reply:?}");
    assert_eq!(nodes.client(0).run("ACL USERS").elements(), [Value::bulk("default")]);
}

#[test]
fn a_strict_node_serves_nobody_until_it_has_caught_up() {
    let (nodes, reply) = send_as_deleted_user("acl-strict yes", "CONFIG SET loglevel debug");
    assert!(reply.as_ref().is_none_or(|reply| reply.is_error("CLUSTERDOWN")), "{reply:?}");
    // The node closes the connections that have logged in under its outdated users.
    wait_for("a node that serves", || nodes.ask(2, "PING").filter(|reply| reply.text() == "PONG"));
}

#[test]
fn a_strict_proxy_pops_nothing_until_it_has_caught_up() {
    revoke_while_the_proxy_is_paused("acl-strict yes", "BLPOP jobs 0");
}

#[test]
fn the_master_refuses_a_pop_of_a_proxy_that_has_missed_a_revocation() {
    // The last list is on another shard.
    for pop in ["BLPOP jobs 0", "BLMOVE jobs {a} LEFT LEFT 0"] {
        revoke_while_the_proxy_is_paused("acl-strict no", pop);
    }
}

fn revoke_while_the_proxy_is_paused(directive: &str, pop: &str) {
    let mut nodes = Nodes::create_with(3, 0, &[&format!("proxy-port {FREE_PORT}"), directive]);
    let master = nodes.master_of(0, "jobs");
    let (mut admin, proxy) = (nodes.client(master), (master + 1) % 3);
    wait_for("a user", || (admin.run("ACL SETUSER ann on nopass ~* +@all") == Value::ok()).then_some(()));
    let mut ann = Client::connect(nodes.proxy_port(proxy));
    wait_for("a login", || (ann.run("AUTH ann any") == Value::ok()).then_some(()));
    ann.send(&encode(&Vec::from_iter(pop.split(' ').map(str::as_bytes)))).expect("it is connected");
    wait_for("a blocked client", || (nodes.list[master].info("total_blocking_keys") == "1").then_some(()));
    nodes.list[proxy].process().stop();
    wait_for("the change", || (admin.run("ACL SETUSER ann resetkeys") == Value::ok()).then_some(()));
    wait_for("a job", || (admin.run("RPUSH jobs x") == Value::Integer(1)).then_some(()));
    nodes.list[proxy].process().signal(Signal::CONT);
    let reply = ann.reply().expect("it is answered");
    assert!(reply.is_error("CLUSTERDOWN") || reply.is_error("NOPERM"), "{reply:?}");
    wait_for("the job to be left", || (admin.run("LLEN jobs") == Value::Integer(1)).then_some(()));
}

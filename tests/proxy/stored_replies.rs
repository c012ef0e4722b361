//! The replies that a shard stores for the proxy: they outlive the master, they are freed, and their text is never taken
//! for a refusal.

use std::time::Duration;

use rustix::process::Signal;

use super::{check, counter, proxied, roles, send, trio, trio_of};
use crate::harness::server::UNDER_LARGE_RLIMIT;
use crate::harness::trio::Trio;
use crate::harness::{Client, Server, Value, wait_for, wait_within};

/// More than the sockets between two nodes can hold, and less than the limit of a request's stored replies.
const LARGE_BYTES: usize = 12 << 20;

/// Above that limit.
const TOO_LARGE_BYTES: usize = 17 << 20;

/// The memory of a node in the tests of the limits.
const CAP_BYTES: u64 = 2 << 30;

/// Errors with which a node refuses a command, or says that its outcome is unknown.
const OWN_ERRORS: [&str; 10] = [
    "READONLY You can't write against a read only replica.",
    "NOREPLICAS Not enough good replicas to write.",
    "CLUSTERDOWN The cluster is down",
    "CLUSTERDOWN Hash slot not served",
    "MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'.",
    "MOVED to another leader",
    "MOVED 15495 127.0.0.1:1",
    "NOPERM the host does not know the user yet",
    "LOADING Redis is loading the dataset in memory",
    "UNCERTAIN the write may or may not have been applied",
];

/// A script that writes and then returns one of the server's own errors runs once, and its client gets that error.
/// The error does not close the connection either, because the client would send the script again.
pub(super) fn a_script_cannot_imitate_a_refusal(node: &Server, master: &Server) {
    let script = r#"EVAL "redis.call('incr', KEYS[1]) return {err = ARGV[1]}" 1 runs"#;
    for (server, mut client) in [(node, proxied(node)), (master, master.client())] {
        check(&mut server.client(), &["CONFIG SET disconnect-when-unavailable yes => OK"]);
        for error in OWN_ERRORS {
            let call = format!(r#"{script} "{error}""#);
            check(&mut client, &[format!("{call} => -{error}"), "INCR runs => 2".to_owned()]);
            check(&mut client, &["MULTI => OK", &format!("{call} => QUEUED"), &format!("EXEC => [-{error}]")]);
            check(&mut client, &["GETDEL runs => 3"]);
        }
        check(&mut server.client(), &["CONFIG SET disconnect-when-unavailable no => OK"]);
    }
    assert_eq!(counter(node, "proxy_uncertain_replies"), 0);
}

/// The master pops an element, and dies before the reply has reached the proxy. It stays down.
pub(super) fn a_reply_outlives_its_master(trio: &mut Trio, master: usize, entry: usize) {
    let recovered = counter(&trio.nodes[entry], "proxy_recovered_requests");
    let element = vec![b'x'; LARGE_BYTES];
    let mut client = lose_reply(trio, master, entry, &element);
    let reply = client.reply().expect("a reply");
    assert!(reply == Value::Array(vec![Value::bulk("large"), Value::Bulk(element)]), "{:.200}", reply.text());
    check(&mut client, &["LPOP large 9 => [second]"]);
    assert!(counter(&trio.nodes[entry], "proxy_recovered_requests") > recovered, "the reply was not lost");
}

#[test]
#[ignore = "slow"]
fn a_reply_that_is_too_large_to_store_is_uncertain_only_if_it_is_lost() {
    let mut trio = trio_of(UNDER_LARGE_RLIMIT);
    trio.nodes.iter_mut().for_each(|node| node.cap_memory(CAP_BYTES));
    let [master, entry, _] = roles(&trio);
    let (element, mut client) = (vec![b'x'; TOO_LARGE_BYTES], proxied(&trio.nodes[entry]));
    assert_eq!(client.call(&[b"RPUSH", b"large", &element]), Value::Integer(1));
    let reply = client.run("LPOP large");
    assert!(reply == Value::Bulk(element.clone()), "{:.200}", reply.text());

    let mut client = lose_reply(&mut trio, master, entry, &element);
    let reply = client.reply().expect("a reply");
    assert!(reply.is_error("UNCERTAIN "), "{:.200}", reply.text());
    check(&mut client, &["LPOP large 9 => [second]"]);
    assert_eq!(counter(&trio.nodes[entry], "proxy_uncertain_replies"), 1);
}

#[test]
#[ignore = "slow"]
fn replies_that_are_too_large_together_are_uncertain_and_no_command_runs_twice() {
    let mut trio = trio_of(UNDER_LARGE_RLIMIT);
    trio.nodes.iter_mut().for_each(|node| node.cap_memory(CAP_BYTES));
    let [master, entry, _] = roles(&trio);
    // Six replies have 72 MiB.
    let (element, mut direct) = (vec![b'x'; LARGE_BYTES], trio.nodes[master].client());
    let keys: Vec<String> = (0..6).map(|number| format!("list{number}")).collect();
    for key in &keys {
        assert_eq!(direct.call(&[b"RPUSH", key.as_bytes(), &element, b"second"]), Value::Integer(2));
    }
    let mut clients = pop_for_stopped_node(&mut trio, master, entry, &keys);
    assert!(counter(&trio.nodes[master], "proxy_stored_reply_bytes") <= 64 << 20);
    trio.nodes[master].kill();
    trio.nodes[entry].process().signal(Signal::CONT);

    let mut uncertain = 0;
    for (key, client) in keys.iter().zip(&mut clients) {
        let reply = client.reply().expect("a reply");
        let is_popped = reply == Value::Array(vec![Value::bulk(key), Value::Bulk(element.clone())]);
        assert!(is_popped || reply.is_error("UNCERTAIN "), "{:.200}", reply.text());
        uncertain += usize::from(!is_popped);
        check(client, &[format!("LPOP {key} 9 => [second]")]);
    }
    assert!((1..keys.len()).contains(&uncertain), "{uncertain}");
}

#[test]
#[ignore = "slow"]
fn replies_are_freed_when_their_clients_are_idle_or_gone() {
    let trio = trio();
    let [master, entry, _] = roles(&trio);
    let on_all_nodes = |field: &str| [0, 1, 2].map(|at| counter(&trio.nodes[at], field));
    check(&mut trio.nodes[master].client(), &["INCR normal => 1"]);
    assert_eq!(on_all_nodes("proxy_stored_sessions"), [0; 3], "the normal port stores nothing");

    let mut clients: Vec<Client> = (0..20).map(|_| proxied(&trio.nodes[entry])).collect();
    wait_for("stored replies on all nodes", || {
        clients.iter_mut().for_each(|client| check(client, &["SET key value => OK"]));
        (!on_all_nodes("proxy_stored_reply_bytes").contains(&0)).then_some(())
    });
    assert!(!on_all_nodes("proxy_stored_sessions").contains(&0));
    clients.truncate(10);
    for (field, seconds) in [("proxy_stored_reply_bytes", 20), ("proxy_stored_sessions", 120)] {
        let freed = wait_within(Duration::from_secs(seconds), || (on_all_nodes(field) == [0; 3]).then_some(()));
        assert!(freed.is_some(), "{field} after {seconds} s: {:?}", on_all_nodes(field));
    }
    // The shard has forgotten the idle clients, and they can still write.
    for (number, client) in (1..).zip(&mut clients) {
        check(client, &[format!("INCR counter => {number}")]);
    }
}

/// Returns a client whose BLPOP has taken `element` on a master that is now dead. The client's node was paused meanwhile,
/// so it has received only a part of the reply.
fn lose_reply(trio: &mut Trio, master: usize, entry: usize, element: &[u8]) -> Client {
    assert_eq!(trio.nodes[master].client().call(&[b"RPUSH", b"large", element, b"second"]), Value::Integer(2));
    let client = pop_for_stopped_node(trio, master, entry, &["large".to_owned()]).remove(0);
    trio.nodes[master].kill();
    trio.nodes[entry].process().signal(Signal::CONT);
    client
}

/// Returns a client for each of these lists of two elements, whose BLPOP has run after the client's node was stopped. A
/// master pops nothing for the blocked clients of a silent node, so an endless script holds the commands instead.
fn pop_for_stopped_node(trio: &mut Trio, master: usize, entry: usize, keys: &[String]) -> Vec<Client> {
    let mut direct = trio.nodes[master].client();
    check(&mut direct, &["CONFIG SET busy-reply-threshold 60000 => OK"]);
    let mut script = trio.nodes[master].client();
    // In a transaction the script has no trial run as a read.
    send(&mut script, &["MULTI", "INCR held", "EVAL while(true)do(redis.call)([[ping]])end 0", "EXEC"]);
    wait_for("a running script", || (direct.run("FUNCTION STATS").elements()[1] != Value::Null).then_some(()));
    // This key shows in the master's count of input bytes when the command has arrived.
    let long_key = "k".repeat(1 << 20);
    let input_bytes = || counter(&trio.nodes[master], "total_net_input_bytes");
    let pop = |key| {
        let (before, mut client) = (input_bytes(), proxied(&trio.nodes[entry]));
        send(&mut client, &[format!("BLPOP {key} {long_key} 0")]);
        wait_for("a forwarded command", || (input_bytes() - before > long_key.len() as u64).then_some(()));
        client
    };
    let clients = keys.iter().map(pop).collect();
    trio.nodes[entry].process().stop();
    check(&mut direct, &["SCRIPT KILL => OK"]);
    for key in keys {
        wait_for("the pop", || (direct.run(&format!("LLEN {key}")) == Value::Integer(1)).then_some(()));
    }
    clients
}

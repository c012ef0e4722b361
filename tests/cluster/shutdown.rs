//! Masters that are stopped with SIGTERM hand over their shards first. Their clients get replies or redirections to the
//! next master; none is told that the cluster is down.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use rustix::process::Signal;

use crate::harness::nodes::Nodes;
use crate::harness::{Client, Value, wait_for, wire};

/// The clients of one node. Every second one reads.
const CLIENTS: usize = 6;
/// How many replies all clients together must have before the test continues.
const ANSWERS: usize = 100;
/// How long a reply may take: longer than the longest wait for a master.
const REPLY_WITHIN: Duration = Duration::from_secs(20);

#[test]
fn clients_of_a_master_that_stops_are_sent_to_the_next() {
    let mut nodes = Nodes::create(6, 1);
    stopped_beside_its_replica(&mut nodes);
    stopped_while_its_replica_stands_still(&mut nodes);
}

/// If a master has no replica, a hidden voter takes over and announces itself at once.
#[test]
fn the_slots_of_a_master_without_replicas_are_served_by_another_master() {
    let mut nodes = Nodes::create_with(3, 0, &["cluster-config-file nodes.conf"]);
    let master = nodes.master_of(0, "counted");
    let others: Vec<u16> =
        nodes.list.iter().map(|node| node.port).filter(|port| *port != nodes.list[master].port).collect();
    let asking = Asking::start(nodes.list[master].port);
    asking.await_answers();
    let process = nodes.list[master].process();
    process.signal(Signal::TERM);
    assert!(process.end().success());
    let counted = asking.end(&others);
    let heir = nodes.master_of((master + 1) % 3, "counted");
    assert_ne!(heir, master);
    assert_eq!(nodes.client(heir).run("GET counted"), Value::bulk(&counted.to_string()));
    nodes.list[master].restart();
    nodes.await_whole();
    wait_for("the slots at home again", || (nodes.master_of(heir, "counted") == master).then_some(()));
}

/// With the replica paused, a hidden voter takes over and announces itself only after a while.
#[test]
fn a_master_stops_only_when_clients_can_find_its_successor() {
    let mut nodes = Nodes::create(6, 1);
    let master = nodes.master_of(0, "counted");
    let replica = nodes.replica_of(master);
    nodes.list[replica].process().stop();
    // The paused replica is behind from now on.
    assert_eq!(nodes.client(master).run("SET counted 0"), Value::ok());
    let process = nodes.list[master].process();
    process.signal(Signal::TERM);
    assert!(process.end().success());
    let mut running = (0..6).filter(|at| ![master, replica].contains(at));
    assert!(running.any(|at| nodes.master_of(at, "counted") != master));
}

/// The master's replica takes over.
fn stopped_beside_its_replica(nodes: &mut Nodes) {
    let master = nodes.master_of(0, "counted");
    let replica = nodes.replica_of(master);
    // In a new cluster, the replica takes over the vote of another master only after a moment.
    let raft = |node: usize| nodes.client(node).run("INFO raft").text();
    wait_for("a replica that votes", || {
        (raft(replica).contains("raft_role:follower") && raft(master).contains("raft_voters:3")).then_some(())
    });
    // The key must exist even if the master stops before it has counted anything.
    assert_eq!(nodes.client(master).run("SET counted 0"), Value::ok());
    let asking = Asking::start(nodes.list[master].port);
    asking.await_answers();
    let process = nodes.list[master].process();
    process.signal(Signal::TERM);
    assert!(process.end().success());
    let counted = asking.end(&[nodes.list[replica].port]);
    assert_eq!(nodes.client(replica).run("GET counted"), Value::bulk(&counted.to_string()));
    nodes.list[master].restart();
    nodes.await_whole();
    assert_eq!(nodes.client(replica).run("DEL counted"), Value::Integer(1));
}

/// The replica is paused, so only a hidden voter can take over, and clients do not see that voter. They wait until it
/// has made the replica the master, and are redirected there, whether they asked the old master or the replica.
fn stopped_while_its_replica_stands_still(nodes: &mut Nodes) {
    let master = nodes.master_of(0, "counted");
    let replica = nodes.replica_of(master);
    let ports: Vec<u16> = nodes.list.iter().map(|node| node.port).collect();
    nodes.list[replica].process().stop();
    let of_master = Asking::start(ports[master]);
    // The paused replica misses all writes from now on.
    of_master.await_answers();
    let of_replica = Asking::start(ports[replica]);
    let awaited = |nodes: &mut Nodes| nodes.list[master].process().output().matches("serving_state=Awaiting").count();
    let before = awaited(nodes);
    nodes.list[master].process().signal(Signal::TERM);
    wait_for("a leader that is hidden", || (awaited(nodes) > before).then_some(()));
    nodes.list[replica].process().signal(Signal::CONT);
    of_replica.await_answers();
    assert!(nodes.list[master].process().end().success());
    assert_eq!(nodes.master_of(replica, "counted"), replica);
    // If the replica had not heard from the hidden voter, it would eventually have announced itself, which is not an
    // error either.
    let counted = of_master.end(&ports) + of_replica.end(&ports);
    assert_eq!(nodes.client(replica).run("GET counted"), Value::bulk(&counted.to_string()));
}

/// Clients that send commands to one node until the test ends them or the node closes the connection.
struct Asking {
    over: Arc<AtomicBool>,
    answers: Arc<AtomicUsize>,
    clients: Vec<JoinHandle<BTreeMap<String, usize>>>,
}

impl Asking {
    fn start(port: u16) -> Self {
        let (over, answers) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicUsize::new(0)));
        let client = |number: usize| {
            let (over, answers) = (Arc::clone(&over), Arc::clone(&answers));
            let words: &[&[u8]] = if number.is_multiple_of(2) { &[b"INCR", b"counted"] } else { &[b"GET", b"counted"] };
            // A thread may start only after the node has stopped, so connect here.
            let mut client = Client::try_connect(wire::local(port), REPLY_WITHIN).expect("a node that listens");
            std::thread::spawn(move || {
                let mut heard = BTreeMap::new();
                while !over.load(Ordering::Relaxed) {
                    let reply = match client.try_call(words) {
                        Ok(reply) => reply,
                        Err(why) if why.kind() == std::io::ErrorKind::WouldBlock => {
                            *heard.entry("no answer".to_owned()).or_default() += 1;
                            break;
                        }
                        Err(_) => break,
                    };
                    let what = match reply {
                        Value::Error(text) => text,
                        Value::Integer(_) => "counted".to_owned(),
                        _ => "read".to_owned(),
                    };
                    if !what.starts_with("MOVED ") {
                        answers.fetch_add(1, Ordering::Relaxed);
                    }
                    *heard.entry(what).or_default() += 1;
                }
                heard
            })
        };
        let clients = (0..CLIENTS).map(client).collect();
        Self { over, answers, clients }
    }

    /// Waits until there are enough replies other than redirections.
    fn await_answers(&self) {
        wait_for("answers", || (self.answers.load(Ordering::Relaxed) >= ANSWERS).then_some(()));
    }

    /// Stops the clients. Fails if one of them got anything but replies and redirections to these ports. Returns the
    /// number of their increments.
    fn end(self, ports: &[u16]) -> usize {
        self.over.store(true, Ordering::Relaxed);
        let mut counted = 0;
        for client in self.clients {
            for (what, times) in client.join().expect("a client that ends") {
                let sent_on =
                    || ports.iter().any(|port| what.starts_with("MOVED ") && what.ends_with(&format!(":{port}")));
                assert!(what == "counted" || what == "read" || sent_on(), "{what}, {times} times");
                counted += if what == "counted" { times } else { 0 };
            }
        }
        counted
    }
}

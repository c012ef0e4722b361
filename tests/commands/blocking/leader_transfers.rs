//! Blocked clients in a cluster whose masters change: they are redirected to the new master, and no element is lost or
//! popped twice.

use std::assert_matches;
use std::collections::BTreeMap;
use std::io::Read as _;
use std::process::{Child, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::JoinHandle;

use rustix::process::Signal;

use super::{pair, waiting, waiting_clients};
use crate::harness::nodes::Nodes;
use crate::harness::{Client, Value, outside_program, wait_for, wire};

/// Blocking commands on keys in the slot of `queue`.
const CALLS: [&str; 8] = [
    "BLPOP queue 0",
    "BRPOP {queue}other queue 0",
    "BLMOVE queue {queue}done LEFT RIGHT 0",
    "BLMPOP 0 1 queue LEFT",
    "BZPOPMIN {queue}set 0",
    "BZMPOP 0 1 {queue}set MAX",
    "XREAD BLOCK 0 STREAMS {queue}stream $",
    "XREADGROUP GROUP group consumer BLOCK 0 STREAMS {queue}stream >",
];

fn words(line: &str) -> Vec<&[u8]> {
    line.split(' ').map(str::as_bytes).collect()
}

fn all_waiting(port: u16) -> Vec<Client> {
    CALLS.iter().map(|line| waiting(port, &words(line))).collect()
}

/// Checks that all of them are redirected to one of these ports.
fn assert_sent_on(waiters: &mut [Client], ports: &[u16]) {
    for (waiter, line) in waiters.iter_mut().zip(CALLS) {
        let told = waiter.reply().expect("it is answered").text();
        assert!(ports.iter().any(|port| told == format!("MOVED 13011 127.0.0.1:{port}")), "{line}: {told}");
    }
}

/// `redis-cli -c`, which follows a redirection by itself.
fn redis_cli(port: u16) -> Child {
    let mut command = outside_program("redis-cli");
    command.args(["-c", "-p", &port.to_string(), "BLPOP", "queue", "0"]);
    command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().expect("a redis-cli")
}

#[test]
#[ignore = "needs redis-cli"]
fn who_waits_is_sent_to_the_next_master() {
    // The test expects certain masters, so a machine that stalls for a second must cause no election.
    let mut nodes = Nodes::create_with(6, 1, &["election-timeout-ms 750 1500"]);
    let old = nodes.master_of(0, "queue");
    let new = nodes.replica_of(old);
    let [old_port, new_port] = [old, new].map(|at| nodes.list[at].port);
    let created = nodes.client(old).run("XGROUP CREATE {queue}stream group $ MKSTREAM");
    assert_eq!(created, Value::ok());
    handed_over(&nodes, old, new);

    // Stops the present master with SIGTERM.
    let mut waiters = all_waiting(new_port);
    let process = nodes.list[new].process();
    process.signal(Signal::TERM);
    assert_sent_on(&mut waiters, &[old_port]);
    assert!(process.end().success());
    nodes.list[new].restart();
    nodes.await_whole();

    // Pauses the master until it is replaced.
    let master = nodes.master_of(0, "queue");
    let others: Vec<usize> = (0..6).filter(|at| *at != master).collect();
    let mut waiters = all_waiting(nodes.list[master].port);
    nodes.list[master].process().stop();
    wait_for("another master", || {
        others.iter().find(|at| nodes.ask(**at, "SET {queue}elected yes") == Some(Value::ok())).map(drop)
    });
    nodes.list[master].process().signal(Signal::CONT);
    let ports: Vec<u16> = others.iter().map(|at| nodes.list[*at].port).collect();
    assert_sent_on(&mut waiters, &ports);
}

/// Uses CLUSTER FAILOVER. Clients that wait for a stream on a replica continue to wait.
fn handed_over(nodes: &Nodes, old: usize, new: usize) {
    let [old_port, new_port] = [old, new].map(|at| nodes.list[at].port);
    let mut cli = redis_cli(old_port);
    wait_for("a client that waits", || (waiting_clients(&mut nodes.client(old)) == 1).then_some(()));
    let mut waiters = all_waiting(old_port);
    let mut reader = nodes.client(old);
    assert_eq!(reader.run("READONLY"), Value::ok());
    reader.send(&wire::encode(&words("XREAD BLOCK 0 STREAMS {queue}log $"))).expect("it is connected");
    let all = CALLS.len() as u64 + 2;
    wait_for("a reader that waits", || (waiting_clients(&mut nodes.client(old)) == all).then_some(()));
    assert_eq!(nodes.client(new).run("CLUSTER FAILOVER"), Value::ok());
    assert_sent_on(&mut waiters, &[new_port]);

    let mut next = waiting(new_port, &words("BLPOP queue 0"));
    wait_for("redis-cli at the new master", || (waiting_clients(&mut nodes.client(new)) == 2).then_some(()));
    assert_eq!(nodes.client(new).run("RPUSH queue one two"), Value::Integer(2));
    let mut said = String::new();
    cli.stdout.take().expect("it is piped").read_to_string(&mut said).expect("it prints text");
    assert!(cli.wait().expect("it is our child").success());
    let other = if said.contains("one") { "two" } else { "one" };
    assert_eq!(next.reply().expect("it is served"), pair("queue", other), "beside {said}");

    assert_eq!(waiting_clients(&mut nodes.client(old)), 1, "the reader");
    assert_eq!(nodes.client(new).run("XADD {queue}log 1-1 field value").text(), "1-1");
    assert_eq!(reader.reply().expect("it is served").elements().len(), 1);
}

/// A client that follows its redirections.
struct Following {
    port: u16,
    client: Client,
}

impl Following {
    fn new(port: u16) -> Self {
        Self { port, client: Client::connect(port) }
    }

    /// The reply of the node that serves the key.
    fn call(&mut self, line: &str) -> Value {
        loop {
            let reply = self.client.call(&words(line));
            if !reply.is_error("MOVED ") {
                return reply;
            }
            let told = reply.text();
            self.port = told.rsplit_once(':').and_then(|(_, port)| port.parse().ok()).expect("a port");
            self.client = Client::connect(self.port);
        }
    }
}

/// Takes elements until it finds the last one; returns how often it took each.
fn consumer(port: u16) -> JoinHandle<BTreeMap<String, usize>> {
    std::thread::spawn(move || {
        let (mut client, mut taken) = (Following::new(port), BTreeMap::new());
        loop {
            let reply = client.call("BLPOP queue 0");
            assert!(!reply.is_error(""), "{reply:?}");
            let element = reply.elements()[1].text();
            if element == "last" {
                return taken;
            }
            *taken.entry(element).or_default() += 1;
        }
    })
}

/// Masters are replaced by CLUSTER FAILOVER again and again while one client pushes and others wait.
#[test]
fn no_element_is_lost_or_taken_twice() {
    const CONSUMERS: usize = 4;
    const PUSHES_PER_MASTER: usize = 50;
    let nodes = Nodes::create(6, 1);
    let first = nodes.master_of(0, "queue");
    let second = nodes.replica_of(first);
    let port = nodes.list[first].port;
    let consumers: Vec<_> = (0..CONSUMERS).map(|_| consumer(port)).collect();
    let (over, pushed) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicUsize::new(0)));
    let pushing = {
        let (over, pushed) = (Arc::clone(&over), Arc::clone(&pushed));
        std::thread::spawn(move || {
            let mut client = Following::new(port);
            while !over.load(Ordering::Relaxed) {
                let reply = client.call(&format!("RPUSH queue {}", pushed.load(Ordering::Relaxed)));
                assert_matches!(reply, Value::Integer(_));
                pushed.fetch_add(1, Ordering::Relaxed);
            }
            for _ in 0..CONSUMERS {
                assert_matches!(client.call("RPUSH queue last"), Value::Integer(_));
            }
        })
    };
    for (round, (old, new)) in [(first, second), (second, first)].into_iter().cycle().take(12).enumerate() {
        wait_for("more elements", || (pushed.load(Ordering::Relaxed) > round * PUSHES_PER_MASTER).then_some(()));
        assert_eq!(nodes.client(new).run("CLUSTER FAILOVER"), Value::ok());
        wait_for("a replica that was a master", || {
            let role = nodes.client(old).run("ROLE").elements()[0].text();
            (role == "slave" && nodes.masters(old).contains(&new)).then_some(())
        });
        nodes.await_whole();
    }
    over.store(true, Ordering::Relaxed);
    pushing.join().expect("a client that pushes");
    let mut taken = BTreeMap::new();
    for consumer in consumers {
        for (element, times) in consumer.join().expect("a client that waits") {
            *taken.entry(element).or_default() += times;
        }
    }
    assert_eq!(taken.len(), pushed.load(Ordering::Relaxed), "elements were lost");
    assert!(taken.values().all(|times: &usize| *times == 1), "elements were taken twice");
}

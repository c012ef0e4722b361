//! Nodes die, pause and hand over their shards while redis-py writes without retries: no acknowledged write is lost,
//! and none happens twice. `cargo xtask bench cluster` measures how long a failover takes.

use std::io::{BufRead, BufReader, Read};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::Duration;

use rustix::process::Signal;

use crate::harness::nodes::Nodes;
use crate::harness::tools::python_script;
use crate::harness::{Client, Value, wait_for, wire};

/// Keys of all three shards.
const KEYS: [&str; 6] = ["foo", "hello", "a", "b", "c", "d"];

#[test]
fn keys_survive_a_kill_of_their_master_and_of_all_nodes() {
    let mut nodes = Nodes::create_with(6, 1, &["cluster-node-timeout 2000"]);
    // Errors, such as redirections, are retried. A wrong value is never read again.
    let run = |nodes: &Nodes, key: &str, line: String| {
        wait_for(&line, || nodes.ask(nodes.master_of(0, key), &line).filter(|reply| !reply.is_error("")))
    };
    let write = |nodes: &Nodes, name: &str| {
        for key in KEYS {
            assert_eq!(run(nodes, key, format!("SET {{{key}}}{name} {name}")), Value::ok());
        }
    };
    write(&nodes, "first");
    let master = nodes.master_of(0, KEYS[0]);
    kill_one(&mut nodes, master);
    write(&nodes, "second");
    kill_all(&mut nodes);
    for key in KEYS {
        let values = run(&nodes, key, format!("MGET {{{key}}}first {{{key}}}second"));
        assert_eq!(values.elements(), ["first", "second"].map(Value::bulk), "{key}");
    }
}

#[test]
#[ignore = "needs Python"]
fn nothing_acknowledged_is_lost() {
    let mut nodes = Nodes::create_with(6, 1, &["cluster-node-timeout 2000"]);
    let load = Load::start(&nodes, "bare");
    stop_meta_leaders(&mut nodes);
    hand_over(&nodes);
    kill_all(&mut nodes);
    let said = load.finish();
    assert!(said.contains(" twice 0 "), "{said}");
    no_error_is_shown(&mut nodes);
}

/// redis-py with its defaults sees no error during CLUSTER FAILOVER. A command that it repeats after a node died may be
/// run twice.
fn no_error_is_shown(nodes: &mut Nodes) {
    let load = Load::start(nodes, "defaults");
    for _ in 0..5 {
        hand_over(nodes);
    }
    let said = load.finish();
    assert!(said.contains(" failed 0 ") && said.contains(" twice 0 "), "{said}");
    let load = Load::start(nodes, "defaults");
    let master = nodes.master_of(0, KEYS[0]);
    kill_one(nodes, master);
    load.finish();
    forced(nodes);
}

/// CLUSTER FAILOVER FORCE on the replica of a dead master replies OK once the replica leads. TAKEOVER, which in Redis
/// needs no majority, is an error and changes nothing.
fn forced(nodes: &mut Nodes) {
    let master = nodes.master_of(0, KEYS[0]);
    let replica = nodes.replica_of(master);
    assert!(nodes.client(replica).run("CLUSTER FAILOVER TAKEOVER").is_error("ERR "));
    assert_eq!(nodes.replica_of(master), replica);
    nodes.list[master].kill();
    assert_eq!(nodes.client(replica).run("CLUSTER FAILOVER FORCE"), Value::ok());
    assert_eq!(nodes.client(replica).run(&format!("SET {} forced", KEYS[0])), Value::ok());
    nodes.list[master].restart();
    nodes.await_whole();
    // If the master is alive, FORCE does the same as FAILOVER.
    assert_eq!(nodes.client(master).run("CLUSTER FAILOVER FORCE"), Value::ok());
    assert_eq!(nodes.client(master).run(&format!("GET {}", KEYS[0])), Value::bulk("forced"));
    nodes.await_whole();
}

/// In a shard with two nodes only the master votes. Its replica is a learner, and becomes the voter when it takes over.
#[test]
fn a_replica_that_only_learns_takes_over() {
    let nodes = Nodes::launch(2);
    let port = nodes.list[1].port;
    assert_eq!(nodes.client(0).run("CLUSTER ADDSLOTSRANGE 0 16383"), Value::ok());
    assert_eq!(nodes.client(0).run(&format!("CLUSTER MEET 127.0.0.1 {port}")), Value::ok());
    wait_for("two nodes that know each other", || (nodes.known(1).len() == 2).then_some(()));
    let master = nodes.id(0);
    wait_for("a replica", || {
        (nodes.client(1).run(&format!("CLUSTER REPLICATE {master}")) == Value::ok()).then_some(())
    });
    for number in 0..100 {
        let set = || (nodes.client(0).run(&format!("SET key-{number} value")) == Value::ok()).then_some(());
        wait_for("a slot that is served", set);
    }
    for (old, new) in [(0, 1), (1, 0), (0, 1)] {
        wait_for("a replica that has caught up", || {
            (nodes.client(new).run("CLUSTER FAILOVER") == Value::ok()).then_some(())
        });
        assert_eq!(nodes.client(new).run("ROLE").elements()[0], Value::bulk("master"));
        assert_eq!(nodes.client(new).run("DBSIZE"), Value::Integer(100));
        assert_eq!(nodes.client(new).run("SET key-0 value"), Value::ok());
        wait_for("the old master to be a replica", || {
            let role = nodes.client(old).run("ROLE").elements()[0].text();
            (role == "slave" && nodes.masters(old) == [new]).then_some(())
        });
    }
    // No pause between the commands: the voter change of one FAILOVER is still running when the next one arrives.
    for new in [0, 1, 0, 1, 0, 1, 0, 1] {
        let taken_over = || (nodes.client(new).run("CLUSTER FAILOVER") == Value::ok()).then_some(());
        wait_for("a master that has heard of its successor", taken_over);
        assert_eq!(nodes.client(new).run("SET key-0 value"), Value::ok());
    }
    wait_for("a replica", || (nodes.masters(0) == [1] && nodes.masters(1) == [1]).then_some(()));
    assert_eq!(nodes.client(1).run("DBSIZE"), Value::Integer(100));
}

/// The load of `tests/python/cluster_load.py`.
pub(super) struct Load {
    child: Child,
    output: BufReader<ChildStdout>,
}

impl Load {
    pub(super) fn start(nodes: &Nodes, retries: &str) -> Self {
        let mut command: Command = python_script("cluster_load.py");
        command.arg(retries).args(nodes.list.iter().map(|node| node.port.to_string()));
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("a Python that starts");
        let mut output = BufReader::new(child.stdout.take().expect("it is piped"));
        let mut line = String::new();
        output.read_line(&mut line).expect("it prints text");
        assert_eq!(line, "writing\n");
        Self { child, output }
    }

    /// Ends the load. Fails unless every acknowledged write exists, and (without retries) exists once. Returns the
    /// load's report.
    pub(super) fn finish(mut self) -> String {
        drop(self.child.stdin.take());
        let mut said = String::new();
        self.output.read_to_string(&mut said).expect("it prints text");
        assert!(self.child.wait().expect("it is our child").success(), "{said}");
        assert!(said.contains(" lost 0 stale 0 "), "{said}");
        said
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Stops the leader of the metadata group five times, while it also leads a shard: by SIGKILL and SIGSTOP in turn.
fn stop_meta_leaders(nodes: &mut Nodes) {
    let all = [0, 1, 2, 3, 4, 5];
    for round in 0..5 {
        let victim = wait_for("a master that leads the group of the topology", || {
            let leader = nodes.meta_leader(&all)?;
            if nodes.masters(leader).contains(&leader) {
                return Some(leader);
            }
            let _ = nodes.ask(leader, "CLUSTER FAILOVER");
            None
        });
        if round % 2 == 0 { kill_one(nodes, victim) } else { stop_one(nodes, victim) }
    }
}

/// The index of the first node that is not down.
fn survivor(nodes: &Nodes, down: &[usize]) -> usize {
    (0..nodes.list.len()).find(|at| !down.contains(at)).expect("not all are down")
}

/// Waits until every key can be written while these nodes are down.
fn await_writes(nodes: &Nodes, down: &[usize]) {
    for key in KEYS {
        wait_for("a write after a failure", || {
            let takes_it = |at: usize| {
                let client = Client::try_connect(wire::local(nodes.list[at].port), Duration::from_secs(3));
                let reply = client.and_then(|mut client| client.try_call(&[b"SET", key.as_bytes(), b"probe"]));
                reply.is_ok_and(|reply| reply == Value::ok())
            };
            (0..nodes.list.len()).any(|at| !down.contains(&at) && takes_it(at)).then_some(())
        });
    }
}

/// kill -9. The others serve all slots and show another master. Restarted, the node is a replica of that master.
fn kill_one(nodes: &mut Nodes, victim: usize) {
    let id = nodes.id(victim);
    nodes.list[victim].kill();
    await_writes(nodes, &[victim]);
    let seen_from = survivor(nodes, &[victim]);
    wait_for("the dead node to be marked", || {
        let known = nodes.known(seen_from);
        let dead = known.iter().find(|node| node.id == id)?;
        (dead.is("fail") && dead.slots.is_empty()).then_some(())
    });
    // Each node judges that by its own connections.
    wait_for("no connection with the dead node", || {
        let lines = |at: usize| nodes.client(at).run("CLUSTER NODES").text();
        let is_gone = |lines: String| lines.lines().all(|line| line.contains("disconnected") == line.starts_with(&id));
        (0..nodes.list.len()).filter(|&at| at != victim).all(|at| is_gone(lines(at))).then_some(())
    });
    nodes.list[victim].restart();
    nodes.await_whole();
    let known = nodes.known(victim);
    let myself = known.iter().find(|node| node.is("myself")).expect("it shows itself");
    assert!(myself.id == id && myself.is("slave"), "{myself:?}");
}

/// Pauses a master until its lease has ended, writes elsewhere, and resumes it: its next reply must include that write.
fn stop_one(nodes: &mut Nodes, victim: usize) {
    // The other nodes may not know yet that it has just taken over.
    let key = KEYS.into_iter().find(|key| nodes.master_of(victim, key) == victim).expect("a key of each master");
    let mut before = nodes.client(victim);
    assert_eq!(before.run(&format!("SET {key} old")), Value::ok());
    nodes.list[victim].process().stop();
    let seen_from = survivor(nodes, &[victim]);
    wait_for("a write elsewhere", || {
        (0..nodes.list.len()).filter(|&at| at != victim).find_map(|at| {
            let reply = nodes.ask(at, &format!("SET {key} new"))?;
            (reply == Value::ok()).then_some(())
        })
    });
    await_writes(nodes, &[victim]);
    assert!(nodes.known(seen_from).len() == 6);
    nodes.list[victim].process().signal(Signal::CONT);
    let read = before.run(&format!("GET {key}"));
    assert!(read != Value::bulk("old"), "a stale read after a stop");
    nodes.await_whole();
}

/// CLUSTER FAILOVER, on each replica in turn.
fn hand_over(nodes: &Nodes) {
    for master in nodes.masters(0) {
        let replica = nodes.replica_of(master);
        let reply = nodes.client(replica).run("CLUSTER FAILOVER");
        assert_eq!(reply, Value::ok());
        wait_for("the roles to change", || {
            let role = nodes.client(replica).run("ROLE").elements()[0].text();
            (role == "master" && nodes.masters(master).contains(&replica)).then_some(())
        });
        nodes.await_whole();
        assert_eq!(nodes.replica_of(replica), master);
    }
}

/// Kills all six at once, as when the power fails.
fn kill_all(nodes: &mut Nodes) {
    for node in &mut nodes.list {
        node.process().signal(Signal::KILL);
    }
    for node in &mut nodes.list {
        node.process().end();
        node.relaunch();
    }
    await_writes(nodes, &[]);
    nodes.await_whole();
}

#[test]
fn a_restarted_master_counts_no_keys_until_it_leads() {
    let mut nodes = Nodes::create(3, 0);
    let master = nodes.master_of(0, KEYS[0]);
    assert_eq!(nodes.client(master).run(&format!("SET {} 1", KEYS[0])), Value::ok());
    nodes.list.iter_mut().for_each(crate::harness::Server::kill);
    nodes.list[master].restart();
    let mut client = nodes.client(master);
    wait_for("the stored role", || (client.run("ROLE").elements()[0] == Value::bulk("master")).then_some(()));
    // The replica does not know whether its last entries are committed.
    for line in ["DBSIZE", "SCAN 0"] {
        let reply = client.run(line);
        assert!(reply.is_error("CLUSTERDOWN"), "{line}: {reply:?}");
    }
    nodes.list[(master + 1) % 3].relaunch();
    wait_for("an answer", || (!client.run("DBSIZE").is_error("")).then_some(()));
}

//! Sentinel's protocol: on `sentinel-port` of servers, and of processes with `--sentinel` and the usual files.

pub(crate) mod promotion;
mod second_master;
mod status;

use std::io::{BufRead, BufReader, Read};
use std::process::{Child, ChildStdout, Stdio};

use redis::sentinel::{Sentinel, SentinelServerType};

use crate::harness::nodes::{FREE_PORT, Nodes};
use crate::harness::room::Room;
use crate::harness::server::{CAIRN, FILE, answers, free_port};
use crate::harness::tools::{python_script, redis_cli};
use crate::harness::trio::Trio;
use crate::harness::{Directory, Server, Value, wait_for};
use crate::operations::admin_cli::Admin;

const NAME: &str = "mymaster";

/// The load of `tests/python/sentinel.py`.
struct Load {
    child: Child,
    output: BufReader<ChildStdout>,
}

impl Load {
    fn start(sentinels: &[u16]) -> Self {
        let ports: Vec<String> = sentinels.iter().map(u16::to_string).collect();
        let mut command = python_script("sentinel.py");
        command.args([&ports[0], NAME]).args(&ports[1..]);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("a Python that starts");
        let mut output = BufReader::new(child.stdout.take().expect("it is piped"));
        let mut line = String::new();
        output.read_line(&mut line).expect("it prints text");
        assert_eq!(line, "writing\n");
        Self { child, output }
    }

    /// Fails unless every acknowledged write is there.
    fn finish(mut self) {
        drop(self.child.stdin.take());
        let mut said = String::new();
        self.output.read_to_string(&mut said).expect("it prints text");
        assert!(self.child.wait().expect("it is our child").success(), "{said}");
        eprintln!("{said}");
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn launch(port: u16, arguments: &[&str]) -> Server {
    let arguments = arguments.iter().map(ToString::to_string).collect();
    Server::launch(CAIRN, port, Directory::new(), arguments)
}

fn await_answer(server: &mut Server) {
    wait_for("a server that answers", || {
        assert!(server.process().ended().is_none(), "it ended:\n{}", server.process().output());
        answers(server.port).then_some(())
    });
}

/// The port of the master, according to a Sentinel.
fn told_master(sentinel: u16) -> Option<u16> {
    let said = crate::harness::Client::connect(sentinel).run(&format!("SENTINEL GET-MASTER-ADDR-BY-NAME {NAME}"));
    matches!(said, Value::Array(_)).then(|| said.elements()[1].text().parse().expect("a port"))
}

/// Waits until a Sentinel's list has no healthy entry with the dead port, and one with another.
fn await_disconnected(sentinel: u16, list: &str, dead: u16) {
    wait_for("a dead node that clients skip", || {
        let reply = crate::harness::Client::connect(sentinel).run(&format!("SENTINEL {list} {NAME}"));
        let rows = reply.elements().into_iter().map(|row| row.elements().iter().map(Value::text).collect::<Vec<_>>());
        let healthy: Vec<_> = rows.filter(|row| !row.iter().any(|word| word.ends_with(",disconnected"))).collect();
        matches!(&healthy[..], [only] if !only.contains(&dead.to_string())).then_some(())
    });
}

#[test]
#[ignore = "needs Python and redis-cli"]
fn clients_find_the_leader_of_a_replicated_server() {
    let _room = Room::take(3);
    let (ports, sentinels): (Vec<u16>, Vec<u16>) = (0..3).map(|_| (free_port(), free_port())).unzip();
    let members: Vec<String> = ports.iter().map(|port| format!("127.0.0.1:{port}")).collect();
    let start = |(port, sentinel): (&u16, &u16)| {
        let sentinel = sentinel.to_string();
        let mut arguments = vec!["--sentinel-port", &sentinel, "--initial-members"];
        arguments.extend(members.iter().map(String::as_str));
        launch(*port, &arguments)
    };
    let mut nodes: Vec<Server> = ports.iter().zip(&sentinels).map(start).collect();
    nodes.iter_mut().for_each(await_answer);
    let leader = wait_for("the same master everywhere", || {
        let told: Vec<_> = sentinels.iter().map(|port| told_master(*port)).collect();
        told[0].filter(|_| told.iter().all(|port| *port == told[0]))
    });
    let said = redis_cli(sentinels[0], &[], "SENTINEL GET-MASTER-ADDR-BY-NAME mymaster\nROLE\n");
    assert_eq!(said, format!("1) \"127.0.0.1\"\n2) \"{leader}\"\n1) \"sentinel\"\n2) 1) \"mymaster\"\n"));
    wait_for("Sentinels that know each other", || {
        let known = crate::harness::Client::connect(sentinels[0]).run("SENTINEL SENTINELS mymaster");
        (known.elements().len() == 2).then_some(())
    });
    with_redis_rs(&sentinels, leader);
    let load = Load::start(&sentinels);
    let at = ports.iter().position(|port| *port == leader).expect("one of these");
    nodes[at].kill();
    // The load's first Sentinel may be the one that has gone.
    let other = sentinels[(at + 1) % 3];
    wait_for("another master", || told_master(other).filter(|port| *port != leader));
    for sentinel in [other, sentinels[(at + 2) % 3]] {
        await_disconnected(sentinel, "REPLICAS", leader);
        await_disconnected(sentinel, "SENTINELS", sentinels[at]);
    }
    nodes[at].restart();
    load.finish();
    // The node that has come back may still be behind.
    wait_for("a replica that takes over", || {
        let reply = crate::harness::Client::connect(other).run("SENTINEL FAILOVER mymaster");
        (reply == Value::ok()).then_some(())
    });
}

#[test]
fn a_sentinel_announces_the_address_that_it_connects_from() {
    let master = Server::start(&[]);
    let mut listener = master.client();
    listener.run("SUBSCRIBE __sentinel__:hello");
    let directory = Directory::new();
    let text = format!("bind-source-addr 127.0.0.7\nsentinel monitor {NAME} 127.0.0.1 {} 1\n", master.port);
    std::fs::write(directory.join(FILE), text).expect("the test's directory is writable");
    let sentinel = Server::launch(CAIRN, free_port(), directory, vec!["--sentinel".to_owned()]);
    let hello = listener.reply().expect("a message").elements()[2].text();
    assert!(hello.starts_with(&format!("127.0.0.7,{},", sentinel.port)), "{hello}");
}

/// redis-rs finds the master and a replica.
fn with_redis_rs(sentinels: &[u16], leader: u16) {
    let urls: Vec<String> = sentinels.iter().map(|port| format!("redis://127.0.0.1:{port}")).collect();
    let mut sentinel = Sentinel::build(urls).expect("addresses");
    let master = sentinel.master_for(NAME, None).expect("a master");
    let mut connection = master.get_connection().expect("it answers");
    let role: (String, i64, redis::Value) = redis::cmd("ROLE").query(&mut connection).expect("a role");
    assert_eq!(role.0, "master");
    assert!(format!("{master:?}").contains(&leader.to_string()), "{master:?}");
    let replica = sentinel.replica_for(NAME, None).expect("a replica");
    assert!(!format!("{replica:?}").contains(&leader.to_string()));
    let client = redis::sentinel::SentinelClient::build(
        sentinels.iter().map(|port| format!("redis://127.0.0.1:{port}")).collect(),
        NAME,
        None,
        SentinelServerType::Master,
    );
    let written: String = redis::cmd("SET")
        .arg("key")
        .arg("value")
        .query(&mut client.expect("addresses").get_connection().expect("it answers"))
        .expect("a write");
    assert_eq!(written, "OK");
}

/// One master, one replica and three Sentinels with their usual files.
struct Classic {
    servers: Vec<Server>,
    sentinels: Vec<Server>,
    _room: Room,
}

impl Classic {
    fn start() -> Self {
        let _room = Room::take_all();
        let server = |flags: &[&str]| {
            let admin_port = free_port().to_string();
            launch(free_port(), &[&["--admin-port", &admin_port, "--enable-debug-command", "yes"], flags].concat())
        };
        let mut master = server(&[]);
        await_answer(&mut master);
        let port = master.port;
        let mut replica = server(&["--replicaof", &format!("127.0.0.1 {port}")]);
        await_answer(&mut replica);
        let sentinel = |_| {
            let directory = Directory::new();
            let text = format!(
                "sentinel monitor {NAME} 127.0.0.1 {port} 2\nsentinel down-after-milliseconds {NAME} 1000\n\
                 sentinel failover-timeout {NAME} 10000\n"
            );
            std::fs::write(directory.join(FILE), text).expect("the test's directory is writable");
            let mut sentinel = Server::launch(CAIRN, free_port(), directory, vec!["--sentinel".to_owned()]);
            await_answer(&mut sentinel);
            sentinel
        };
        let sentinels = (0..3).map(sentinel).collect();
        let mut classic = Self { servers: vec![master, replica], sentinels, _room };
        classic.await_votes();
        classic
    }

    fn ports(&self) -> Vec<u16> {
        self.sentinels.iter().map(|sentinel| sentinel.port).collect()
    }

    /// Waits until any one process can be lost. Returns the index of the Sentinel that has a vote.
    fn await_votes(&mut self) -> usize {
        let Self { servers, sentinels, .. } = self;
        wait_for("three voters that answer", || {
            let leads =
                |server: &&Server| answers(server.port) && server.client().run("ROLE").elements()[0].text() == "master";
            let master = servers.iter().find(leads)?;
            let voter = master.info("raft_hidden_voters");
            let has_vote = |sentinel: &mut Server| {
                voter == format!("127.0.0.1:{}", sentinel.port + 10_000) && sentinel.process().ended().is_none()
            };
            let place = sentinels.iter_mut().position(has_vote)?;
            let is_whole = master.info("raft_voters") == "3" && master.info("raft_silent_voters").is_empty();
            is_whole.then_some(place)
        })
    }
}

#[test]
#[ignore = "needs Python"]
fn the_classic_set_up_survives_the_loss_of_its_master() {
    lose_master(&mut Classic::start());
}

#[test]
fn the_status_and_ckquorum_see_a_failing_vote_and_a_fenced_replica() {
    let mut all = Classic::start();
    let (admin, voting) = (Admin::of(&all.servers), all.await_votes());
    let sentinel = all.sentinels[(voting + 1) % 3].port;
    let await_quorum = |is_ok: bool| {
        let says = || crate::harness::Client::connect(sentinel).run(&format!("SENTINEL CKQUORUM {NAME}"));
        wait_for("the reply to CKQUORUM", || (says().is_error("NOQUORUM") != is_ok).then_some(()));
    };
    admin.await_well();
    await_quorum(true);
    let home = all.sentinels[voting].directory().join(&format!("data/cairn-sentinel-{}", all.sentinels[voting].port));
    let (marks, aside) = (home.join(NAME).join("marks"), home.join("aside"));
    std::fs::rename(&marks, &aside).expect("the vote has that file");
    admin.await_status(5, "which was moved, replaced or deleted");
    await_quorum(false);
    std::fs::rename(&aside, &marks).expect("it was moved");
    admin.await_well();
    await_quorum(true);

    assert_eq!(all.servers[0].client().run("SET order paid"), Value::ok());
    admin.says("check", 0, "copies: 3");
    assert_eq!(all.servers[1].client().run("DEBUG SET-LOCAL order open"), Value::ok());
    admin.says("check", 5, "differs");
    await_quorum(false);
    all.servers[0].kill();
    admin.await_status(6, "has no master");

    // Only the voting Sentinel has the right data now.
    let fenced = format!("127.0.0.1:{}", all.servers[1].port);
    admin.await_status(6, &format!("start an empty one with `replicaof` set to {fenced}"));
    admin.says(&format!("resync {fenced} --force"), 1, "needs a master first");
    std::fs::remove_dir_all(all.servers[0].directory().join("data")).expect("the server has created it");
    let replica = format!("replicaof 127.0.0.1 {}\n", all.servers[1].port);
    std::fs::write(all.servers[0].directory().join(FILE), replica).expect("the test's directory is writable");
    all.servers[0].relaunch();
    assert_eq!(promotion::await_increment(all.servers[0].port), 1);
    assert_eq!(all.servers[0].client().run("GET order"), Value::bulk("paid"));

    wait_for("a resync", || (admin.run(&format!("resync {fenced}")).0 == 0).then_some(()));
    let removal = wait_for("the advice", || {
        let status = admin.run("status").1;
        Some(status.split_once("to do: run `cairn-admin ")?.1.split_once('`')?.0.to_owned())
    });
    admin.does(&removal);
    admin.await_status(0, "3 of 3 nodes answer");
}

fn lose_master(all: &mut Classic) {
    let load = Load::start(&all.ports());
    let replica = all.servers[1].port;
    all.servers[0].kill();
    wait_for("the replica to be the master", || (told_master(all.sentinels[0].port) == Some(replica)).then_some(()));
    load.finish();
}

#[test]
#[ignore = "needs Python"]
fn the_classic_set_up_survives_the_loss_of_any_one() {
    let mut all = Classic::start();
    lose_master(&mut all);
    all.servers[0].restart();
    let voting = all.await_votes();
    assert_eq!(all.servers[0].client().run("ROLE").elements()[0].text(), "slave");
    // Another Sentinel takes over the vote, and then forms a majority with the master.
    all.sentinels[voting].kill();
    all.await_votes();
    all.servers[0].kill();
    assert_eq!(all.servers[1].client().run("SET key value"), Value::ok());
}

/// In a cluster every shard is a master, named by its id.
#[test]
fn each_shard_of_a_cluster_is_a_master() {
    let port = free_port();
    let nodes = Nodes::launch(1);
    let mut asked = launch(free_port(), &["--cluster-enabled", "yes", "--sentinel-port", &port.to_string()]);
    await_answer(&mut asked);
    assert_eq!(nodes.client(0).run("CLUSTER ADDSLOTSRANGE 0 8191"), Value::ok());
    assert_eq!(asked.client().run("CLUSTER ADDSLOTSRANGE 8192 16383"), Value::ok());
    assert_eq!(asked.client().run(&format!("CLUSTER MEET 127.0.0.1 {}", nodes.list[0].port)), Value::ok());
    wait_for("two masters", || {
        let masters = crate::harness::Client::connect(port).run("SENTINEL MASTERS").elements();
        let ports: Vec<String> = masters.iter().map(|master| master.elements()[5].text()).collect();
        let all = [asked.port, nodes.list[0].port].map(|port| port.to_string());
        (ports.len() == 2 && all.iter().all(|port| ports.contains(port))).then_some(())
    });
    let shards = format!("{:?}", asked.client().run("CLUSTER SHARDS"));
    let name = crate::harness::Client::connect(port).run("SENTINEL MASTERS").elements()[0].elements()[1].text();
    assert!(shards.contains(&format!("{:?}", Value::bulk(&name))), "{name} in {shards}");
}

#[test]
fn dead_masters_are_down_also_for_a_cluster_without_its_majority() {
    let sentinel_port = format!("sentinel-port {FREE_PORT}");
    let mut nodes = Nodes::create_with(3, 0, &[&sentinel_port]);
    let port = nodes.client(0).run("CONFIG GET sentinel-port").elements()[1].text().parse().expect("a port");
    assert_eq!(nodes.client(0).run("CONFIG SET cluster-node-timeout 3000"), Value::ok());
    nodes.list[1..].iter_mut().for_each(Server::kill);
    wait_for("two masters that are down", || {
        let masters = crate::harness::Client::connect(port).run("SENTINEL MASTERS").elements();
        let is_down = |master: &&Value| master.elements()[9].text().starts_with("s_down,");
        let down: Vec<String> = masters.iter().filter(is_down).map(|master| master.elements()[5].text()).collect();
        nodes.list[1..].iter().all(|dead| down.contains(&dead.port.to_string())).then_some(())
    });
    // The third master has lost its majority.
    for master in crate::harness::Client::connect(port).run("SENTINEL MASTERS").elements() {
        let name = master.elements()[1].text();
        promotion::await_reply(port, &format!("SENTINEL GET-MASTER-ADDR-BY-NAME {name}"), "IDONTKNOW");
    }
}

#[test]
fn a_planned_failover_only_disconnects_a_blocked_client() {
    for flags in [["--sentinel-port", FREE_PORT], ["--disconnect-when-unavailable", "yes"]] {
        let trio = Trio::start(&flags);
        wait_for("three voters", || trio.all_vote().then_some(()));
        let master = &trio.nodes[trio.leader()];
        let mut worker = master.client();
        worker.send(b"BRPOP jobs 0\r\n").expect("the server reads");
        wait_for("a blocked client", || (master.info("blocked_clients") == "1").then_some(()));
        assert_eq!(master.client().run("FAILOVER"), Value::ok());
        assert_eq!(worker.until_closed().expect("the server closes it"), b"", "{flags:?}");
    }
}

//! Links between the nodes of a cluster are broken in both directions, while clients reach all nodes.

use crate::harness::namespace::Namespace;
use crate::harness::room::Room;
use crate::harness::server::{CAIRN, Process, command};
use crate::harness::{Directory, wait_for};

const HOSTS: [&str; 3] = ["127.0.1.1", "127.0.1.2", "127.0.1.3"];
const NODE_TIMEOUT_MS: u64 = 4000;

/// Three masters in a network of their own.
struct Scene {
    nodes: [(Process, Directory); 3],
    network: Namespace,
    _room: Room,
}

impl Scene {
    fn start() -> Self {
        let room = Room::take(3);
        // Rules that drop packets must come before the table of local addresses.
        let network =
            Namespace::with_network("ip link set lo up\nip rule add pref 100 lookup local\nip rule del pref 0");
        let members = HOSTS.map(|host| format!("{host}:7000")).join(" ");
        let nodes = HOSTS.map(|host| {
            let flags = format!(
                "--bind {host} --bind-source-addr {host} --admin-port 7100 --cluster-enabled yes \
                 --cluster-node-timeout {NODE_TIMEOUT_MS} --initial-members {members}"
            );
            let directory = Directory::new();
            let arguments: Vec<String> = flags.split(' ').map(str::to_owned).collect();
            let call = network.call(&command(CAIRN, 7000, &directory, &arguments));
            (Process::start(call, &directory.join("log")), directory)
        });
        let scene = Self { nodes, network, _room: room };
        wait_for("a cluster", || scene.status(0).contains("all is well").then_some(()));
        scene
    }

    fn output(&self, program: &str, line: &str) -> String {
        let output = self.network.command(program).args(line.split(' ')).output().expect("it is installed");
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    fn status(&self, at: usize) -> String {
        self.output(env!("CARGO_BIN_EXE_cairn-admin"), &format!("--host {}:7100 status", HOSTS[at]))
    }

    fn run(&self, at: usize, line: &str) -> String {
        self.output("redis-cli", &format!("-c -h {} -p 7000 {line}", HOSTS[at]))
    }

    fn leads_metadata(&self, at: usize) -> bool {
        self.run(at, "INFO raft").contains("cairn_meta_role:leader")
    }

    /// Adds or deletes the rules that drop the packets between two nodes.
    fn change_rules(&self, verb: &str, one: usize, other: usize) {
        for (from, to) in [(HOSTS[one], HOSTS[other]), (HOSTS[other], HOSTS[one])] {
            self.network.run(&format!("ip rule {verb} pref 10 from {from} to {to} ipproto tcp dport 17000 blackhole"));
        }
    }
}

#[test]
#[ignore = "needs namespaces"]
fn a_node_that_is_cut_off_is_not_recovered_while_another_host_has_the_majority() {
    let scene = Scene::start();
    (1..3).for_each(|other| scene.change_rules("add", 0, other));
    wait_for("a minority", || scene.status(0).contains("lost its majority").then_some(()));
    wait_for("a majority", || scene.status(1).starts_with("AT RISK").then_some(()));
    let admin = |line: &str| {
        let hosts = HOSTS.map(|host| format!("{host}:7100")).join(",");
        let mut call = scene.network.command(env!("CARGO_BIN_EXE_cairn-admin"));
        let output = call.args(["--host", &hosts]).args(line.split(' ')).output().expect("it is built");
        (output.status.code(), String::from_utf8_lossy(&output.stderr).into_owned())
    };
    let (code, errors) = admin("recover --force");
    assert!(code == Some(1) && errors.contains("127.0.1.1:7000 is only cut off"), "{code:?} {errors}");
    wait_for("the status of the majority", || (admin("status").0 == Some(5)).then_some(()));
}

#[test]
#[ignore = "needs namespaces and redis-cli"]
fn a_master_that_only_the_metadata_leader_cannot_reach_has_not_failed() {
    let scene = Scene::start();
    let leader = wait_for("a metadata leader", || (0..3).find(|at| scene.leads_metadata(*at)));
    let (master, third) = ((leader + 1) % 3, (leader + 2) % 3);
    scene.change_rules("add", leader, master);
    wait_for("a leader that reaches both", || scene.leads_metadata(third).then_some(()));
    wait_for("a report", || scene.status(third).contains("does not reach").then_some(()));
    for (at, (process, _)) in scene.nodes.iter().enumerate() {
        let writes = |key: &&str| scene.run(at, &format!("SET {key} 1")) == "OK\n";
        wait_for("a write to each shard", || ["a", "b", "c"].iter().all(writes).then_some(()));
        assert!(!process.output().contains("it has failed"), "{}", process.output());
    }
    scene.change_rules("del", leader, master);
    wait_for("a whole cluster", || scene.status(third).contains("all is well").then_some(()));
}

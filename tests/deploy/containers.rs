//! The container image and the Compose files, as they are in `deploy/`, with a real Docker engine. Without one these
//! tests are skipped.

use std::io::{BufRead, BufReader, Read};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use super::docker::{docker, make_image_or_skip, run};
use crate::harness::room::Room;
use crate::harness::tools::{python, python_script};
use crate::harness::{Directory, outside_program, wait_within};

const CLUSTER: &str = "deploy/docker-compose.yml";
/// Where clients on this machine find the nodes of [`CLUSTER`].
const PORTS: [u16; 6] = [7000, 7001, 7002, 7003, 7004, 7005];
/// The proxy ports of the nodes, for clients without cluster support.
const PLAIN_PORTS: [u16; 6] = [6379, 6380, 6381, 6382, 6383, 6384];
/// How long writers write between two events.
const BETWEEN: Duration = Duration::from_secs(2);
/// How long the nodes may take until every shard has its voters again. On a busy machine the containers together get
/// little CPU time.
const WHOLE_WITHIN: Duration = Duration::from_secs(240);
/// The name of this test's containers, networks and volumes, distinct from a user's.
const PROJECT: &str = "cairn-test";

/// Containers of these Compose files. They are removed when it is dropped, with their volumes.
struct Compose(&'static [&'static str]);

impl Compose {
    fn up(files: &'static [&'static str]) -> Self {
        let compose = Self(files);
        compose.call(&["up", "-d"]);
        compose
    }

    fn call(&self, arguments: &[&str]) -> String {
        run(self.command().args(arguments))
    }

    fn command(&self) -> Command {
        let is_old = outside_program("docker-compose").arg("version").output().is_ok();
        let mut command = outside_program(if is_old { "docker-compose" } else { "docker" });
        command.args(if is_old { &[][..] } else { &["compose"] }).args(["-p", PROJECT]);
        command.args(self.0.iter().flat_map(|file| ["-f", file]));
        command
    }

    fn container(&self, service: &str) -> String {
        self.call(&["ps", "-q", service])
    }
}

impl Drop for Compose {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let logs = self.command().args(["logs", "--no-color"]).current_dir(env!("CARGO_MANIFEST_DIR")).output();
            eprintln!("{}", logs.map(|logs| String::from_utf8_lossy(&logs.stdout).into_owned()).unwrap_or_default());
        }
        let down = self.command().args(["down", "-v", "-t", "5"]).current_dir(env!("CARGO_MANIFEST_DIR")).output();
        assert!(std::thread::panicking() || down.is_ok_and(|down| down.status.success()), "containers are left");
    }
}

/// A script that writes until its input ends, and then verifies the acknowledged writes.
struct Writers(Child);

impl Writers {
    fn start(mut command: Command, nodes: impl IntoIterator<Item = String>) -> Self {
        command.arg("defaults").args(nodes).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut script = command.spawn().expect("a Python that starts");
        let mut said = String::new();
        BufReader::new(script.stdout.as_mut().expect("it is piped")).read_line(&mut said).expect("its output is text");
        assert_eq!(said, "writing\n");
        Self(script)
    }

    fn finish(mut self) {
        drop(self.0.stdin.take());
        let mut said = String::new();
        self.0.stdout.take().expect("it is piped").read_to_string(&mut said).expect("its output is text");
        assert!(self.0.wait().expect("it was started").success(), "{said}");
    }
}

/// A Python with redis-py in a container on the cluster's network. The image has no Python, so the container uses this
/// machine's.
fn python_in_container() -> Command {
    let home = run(Command::new(python()).args(["-c", "import sys; print(sys.base_prefix)"]));
    let environment = python().parent().and_then(Path::parent).expect("an environment").display().to_string();
    let tests = concat!(env!("CARGO_MANIFEST_DIR"), "/tests");
    let mut command = outside_program("docker");
    command.args(["run", "--rm", "-i", "--user", "0", "--network", &format!("{PROJECT}_default"), "--entrypoint", ""]);
    for path in ["/usr", &home, &environment, tests] {
        if path == "/usr" || !path.starts_with("/usr/") {
            command.args(["-v", &format!("{path}:{path}:ro")]);
        }
    }
    let script = python_script("cluster_load.py");
    command.arg("cairn").arg(script.get_program()).args(script.get_args());
    command
}

/// Whether this node reports a master for every slot, and all voters for every shard.
fn is_whole(port: u16) -> bool {
    let ask = |words: &[&str]| {
        let output = outside_program("redis-cli").args(["-p", &port.to_string()]).args(words).output();
        output.map(|output| String::from_utf8_lossy(&output.stdout).into_owned()).unwrap_or_default()
    };
    let nodes = ask(&["cluster", "nodes"]);
    ask(&["cluster", "info"]).contains("cluster_state:ok")
        && ask(&["info", "raft"]).contains("cairn_underreplicated_shards:0")
        && nodes.lines().count() == PORTS.len()
        && !nodes.contains("fail")
        && !nodes.contains("disconnected")
}

fn await_whole() {
    let whole = wait_within(WHOLE_WITHIN, || PORTS.iter().all(|port| is_whole(*port)).then_some(()));
    assert!(whole.is_some(), "no cluster that may lose any node after {WHOLE_WITHIN:?}");
}

#[test]
#[ignore = "needs Docker, Python and redis-cli"]
fn a_cluster_in_containers_keeps_what_it_acknowledged() {
    if !make_image_or_skip() {
        return;
    }
    let _room = Room::take_all();
    let cluster = Compose::up(&[CLUSTER]);
    await_whole();
    for port in PLAIN_PORTS.map(|port| port.to_string()) {
        assert_eq!(
            run(outside_program("redis-cli").args(["-p", &port, "MSET", "a", &port, "b", &port, "c", &port])),
            "OK"
        );
        assert_eq!(
            run(outside_program("redis-cli").args(["-p", &port, "MGET", "a", "b", "c"])),
            [&port; 3].map(String::as_str).join("\n")
        );
    }
    let outside = Writers::start(python_script("cluster_load.py"), PORTS.map(|port| port.to_string()));
    let inside = Writers::start(python_in_container(), (0..6).map(|node| format!("node-{node}:6379")));
    // A killed node comes back with its volume.
    let victim = cluster.container("node-0");
    docker(&["kill", &victim]);
    std::thread::sleep(BETWEEN);
    docker(&["start", &victim]);
    await_whole();
    // Another node loses its volume, and an unrelated container takes its address.
    let victim = cluster.container("node-1");
    let address = "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}";
    let before = docker(&["inspect", "-f", address, &victim]);
    docker(&["kill", &victim]);
    docker(&["rm", &victim]);
    docker(&["volume", "rm", &format!("{PROJECT}_node-1")]);
    let network = format!("{PROJECT}_default");
    // That container takes the first free address.
    let stranger = docker(&["run", "-d", "--rm", "--network", &network, "cairn", "sleep", "600"]);
    cluster.call(&["up", "-d"]);
    assert_ne!(docker(&["inspect", "-f", address, &cluster.container("node-1")]), before);
    await_whole();
    docker(&["kill", &stranger]);
    // On `docker stop` the node first hands over its shards.
    cluster.call(&["restart", "node-2"]);
    await_whole();
    outside.finish();
    inside.finish();
    // A backup works from this machine, and from within a container.
    let directory = Directory::new();
    let mut backup = Command::new(env!("CARGO_BIN_EXE_cairn-admin"));
    let from_outside =
        run(backup.arg("backup").arg(directory.path()).args(["--from", &format!("127.0.0.1:{}", PORTS[0])]));
    let from_inside = docker(&["exec", &cluster.container("node-0"), "cairn-admin", "backup", "/data/backups"]);
    assert!([from_outside, from_inside].iter().all(|said| said.contains("3 shards") && said.contains("slots: all")));
}

#[test]
#[ignore = "needs Docker and redis-cli"]
fn an_application_with_a_sidecar_counts_on_when_the_master_is_killed() {
    if !make_image_or_skip() {
        return;
    }
    let _room = Room::take_all();
    let compose = Compose::up(&["deploy/replicated.yml", "deploy/sidecar.yml"]);
    let app = compose.container("app");
    let await_lines = |count: usize| {
        let lines = || docker(&["logs", &app]).lines().map(str::to_owned).collect::<Vec<_>>();
        wait_within(WHOLE_WITHIN, || Some(lines()).filter(|lines| lines.len() >= count)).expect("it counts")
    };
    let before = await_lines(1).len();
    let is_master = |at: &u16| {
        run(outside_program("redis-cli").args(["-p", &(6379 + at).to_string(), "ROLE"])).starts_with("master")
    };
    let master = (0..3).find(is_master).expect("a write was acknowledged");
    docker(&["kill", &compose.container(&format!("voter-{master}"))]);
    let lines = await_lines(before + 5);
    assert_eq!(lines, (1..=lines.len()).map(|count| count.to_string()).collect::<Vec<_>>());
}

/// The last output line of a container that fails to start.
fn last_words(arguments: &[&str]) -> String {
    let mut command = outside_program("docker");
    let output = command.args(["run", "--rm"]).args(arguments).output().expect("docker was there a moment ago");
    assert!(!output.status.success(), "{arguments:?} runs");
    let said = [output.stdout, output.stderr].concat();
    String::from_utf8_lossy(&said).trim().lines().last().unwrap_or_default().to_owned()
}

#[test]
#[ignore = "needs Docker"]
fn a_container_that_cannot_run_says_what_to_do() {
    if !make_image_or_skip() {
        return;
    }
    let said = last_words(&["-e", "CAIRN_MAXMEMRY=1gb", "cairn"]);
    assert!(said.contains("correct the name of CAIRN_MAXMEMRY, or unset it"), "{said}");
    let said = last_words(&["--tmpfs", "/data:mode=755,uid=0", "cairn"]);
    assert!(said.contains("cannot write /data") && said.contains("write access"), "{said}");
    // Two containers with one volume.
    let volume = format!("{PROJECT}-shared");
    let first = docker(&["run", "-d", "-v", &format!("{volume}:/data"), "cairn"]);
    let answers = || outside_program("docker").args(["exec", &first, "redis-cli", "ping"]).output().ok();
    let pong = wait_within(Duration::from_secs(60), || answers().filter(|said| said.stdout.starts_with(b"PONG")));
    let said = last_words(&["-v", &format!("{volume}:/data"), "cairn"]);
    // Does not use `--rm`, which removes the container only after `docker stop` has returned, so the volume would still
    // be in use.
    docker(&["rm", "--force", &first]);
    docker(&["volume", "rm", &volume]);
    assert!(pong.is_some(), "the first did not answer");
    assert!(said.contains("another process holds the data directory /data"), "{said}");
}

#[test]
#[ignore = "needs Docker"]
fn the_command_of_a_redis_image_runs_and_an_outage_is_unhealthy() {
    if !make_image_or_skip() {
        return;
    }
    let is_healthy = |container: &str| {
        let check = ["exec", container, "sh", "/usr/local/lib/cairn/healthcheck.sh"];
        outside_program("docker").args(check).output().is_ok_and(|output| output.status.success())
    };
    let becomes = |container: &str, wanted: bool| {
        wait_within(Duration::from_secs(60), || (is_healthy(container) == wanted).then_some(())).is_some()
    };
    let start = |line: &str| docker(&["run -d --network none cairn", line].join(" ").split(' ').collect::<Vec<_>>());
    let members = "--bind 127.0.0.1 --initial-members 127.0.0.1:7001 127.0.0.1:7002 127.0.0.1:7003";
    let first = start(&format!("redis-server --appendonly yes --requirepass sesame --port 7001 {members}"));
    // The other two voters run in the same container, so that they can be stopped without its first process.
    for port in [7002, 7003] {
        let line =
            format!("exec redis-server --requirepass sesame --port {port} --dir {port} --pidfile {port}.pid {members}");
        docker(&["exec", "-d", &first, "sh", "-c", &line]);
    }
    let was_healthy = becomes(&first, true);
    let kill = ["exec", &first, "sh", "-c", "kill -9 $(cat 7002.pid 7003.pid)"];
    let has_noticed =
        outside_program("docker").args(kill).status().is_ok_and(|status| status.success()) && becomes(&first, false);
    let version = docker(&["exec", &first, "redis-sentinel", "--version"]);
    docker(&["rm", "--force", "--volumes", &first]);
    assert!(was_healthy && has_noticed && version.starts_with("Cairn"), "{was_healthy} {has_noticed} {version}");
}

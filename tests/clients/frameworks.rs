//! Clients and a task queue from Debian's packages: node-redis, php-redis with its sessions, and Sidekiq.
//!
//! A test whose package is missing is skipped.

use std::path::Path;
use std::process::{Command, Stdio};

use crate::harness::nodes::Nodes;
use crate::harness::server::Process;
use crate::harness::tools::{await_work, end_working, python_script};
use crate::harness::trio::Trio;
use crate::harness::{Directory, Server, outside_program, skip, wait_for};

/// Where Debian has modules for Node.js.
const MODULES: (&str, &str) = ("NODE_PATH", "/usr/share/nodejs");

/// Whether a library is installed, that is, whether `program` can load it. If not, records that the test is skipped.
fn has_or_skip(package: &str, program: &str, arguments: &[&str]) -> bool {
    let mut command = outside_program(program);
    command.args(arguments).env(MODULES.0, MODULES.1).stdout(Stdio::null()).stderr(Stdio::null());
    let has = command.status().is_ok_and(|status| status.success());
    if !has {
        skip("debian-package", &format!("{package} is not installed"));
    }
    has
}

/// The command that runs a script of `tests/clients/frameworks`.
fn script(program: &str, name: &str) -> Command {
    let mut command = outside_program(program);
    command.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/clients/frameworks").join(name));
    command.env(MODULES.0, MODULES.1).stdin(Stdio::null());
    command
}

/// Runs a script with a single server, and with a cluster.
fn run_on_both(program: &str, name: &str) {
    let (server, nodes) = (Server::start(&[]), Nodes::create(6, 1));
    for ports in [vec![server.port], nodes.list.iter().map(|node| node.port).collect()] {
        let mut command = script(program, name);
        let output = command.args(ports.iter().map(u16::to_string)).output().expect("it runs: it was tried");
        let said = [output.stdout, output.stderr].concat();
        assert!(output.status.success(), "{name} {ports:?}: {}", String::from_utf8_lossy(&said));
    }
}

#[test]
#[ignore = "needs Node.js"]
fn node_redis_works() {
    if has_or_skip("node-redis", "node", &["-e", "require('redis')"]) {
        run_on_both("node", "client.js");
    }
}

#[test]
#[ignore = "needs PHP"]
fn php_keeps_its_sessions() {
    if has_or_skip("php-redis", "php", &["-r", "exit(extension_loaded('redis') ? 0 : 1);"]) {
        run_on_both("php", "sessions.php");
    }
}

#[test]
#[ignore = "needs Python and Sidekiq"]
fn sidekiq_works_on_while_a_leader_is_killed() {
    if !has_or_skip("ruby-sidekiq", "ruby", &["-e", "require 'sidekiq'"]) {
        return;
    }
    let (mut trio, directory) = (Trio::start(&[]), Directory::new());
    let mut door = python_script("leader.py");
    door.args(trio.nodes.iter().map(|node| node.port.to_string()));
    let door = Process::start(door, &directory.join("door"));
    let port = wait_for("a port that leads to the leader", || door.output().trim().parse::<u16>().ok());
    let start = |mut command: Command, log: &str| {
        command.env("REDIS_URL", format!("redis://127.0.0.1:{port}/0"));
        Process::start(command, &directory.join(log))
    };
    let mut sidekiq = outside_program("sidekiq");
    sidekiq.args(["--concurrency", "4", "--require"]).args(script("ruby", "sidekiq_jobs.rb").get_args());
    let _worker = start(sidekiq, "sidekiq");
    let mut adding = start(script("ruby", "sidekiq_jobs.rb"), "adding");
    await_work(&mut adding);
    let leader = trio.leader();
    trio.nodes[leader].kill();
    trio.write_somewhere(&trio.others(leader), &[b"SET", b"key", b"value"]);
    end_working(vec![adding]);
}

//! Runs the reference documents about Redis: their code and their redis-cli transcripts run unchanged on Cairn, and
//! must give the same output as on a real server.
//!
//! The documents are no part of the repository. They are in the directory that `CAIRN_TEST_SEEDS` names, or else in
//! `../shared/seeds` beside the repository. Without them the test is skipped.
//!
//! The documents use port 6379 and addresses of a private network. So each server runs in its own isolated network
//! namespace, where these are free.
//!
//! `tests/clients/notebooks/run.py` says what a cell is and how it runs. `compare.py` has the lists of cells that need later work,
//! and of places where a document is wrong.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::harness::namespace::Namespace;
use crate::harness::server::{CAIRN, Process};
use crate::harness::tools::{python, valkey_binary};
use crate::harness::{Directory, skip, wait_for};

/// The port of all documents.
const PORT: &str = "6379";

/// The addresses that the documents give to servers.
const ADDRESSES: [&str; 3] = ["192.168.1.100", "192.168.1.101", "192.168.1.102"];

fn documents() -> Option<PathBuf> {
    let told = std::env::var_os("CAIRN_TEST_SEEDS").map(PathBuf::from);
    if let Some(told) = &told {
        assert!(told.is_dir(), "CAIRN_TEST_SEEDS: {} is no directory", told.display());
    }
    let beside = || Path::new(env!("CARGO_MANIFEST_DIR")).parent().map(|parent| parent.join("shared/seeds"));
    told.or_else(beside).filter(|directory| directory.is_dir())
}

/// A Python that runs a script of `tests/clients/notebooks`.
fn script(name: &str) -> Command {
    let mut command = Command::new(python());
    command.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/clients/notebooks").join(name));
    command
}

/// The nodes of a cluster. The first one has its `proxy-port` on the documents' port.
const NODES: [&str; 3] = ["7200", "7201", "7202"];

/// A server with its default configuration, or a cluster, and the cells that run on it.
struct Run {
    cells: Process,
    _servers: Vec<Process>,
    _namespace: Namespace,
}

impl Run {
    fn start(program: &Path, is_cluster: bool, documents: &Path, directory: &Directory) -> Self {
        let name = name_of(program, is_cluster);
        let addresses = ADDRESSES.map(|address| format!("ip address add {address}/32 dev lo\n")).concat();
        let namespace = Namespace::with_network(&format!("ip link set lo up\n{addresses}"));
        let home = directory.join(&name);
        let servers = if is_cluster {
            NODES.map(|port| (port, node_arguments(port))).to_vec()
        } else {
            vec![("server", Vec::new())]
        };
        let start = |(of, arguments): &(&str, Vec<&str>)| {
            let own = home.join(of);
            std::fs::create_dir_all(&own).expect("the test's directory is writable");
            let mut command = namespace.command(program);
            command.args(arguments).current_dir(&own);
            Process::start(command, &own.join("log"))
        };
        let mut servers: Vec<Process> = servers.iter().map(start).collect();
        wait_for("a server on the port of Redis", || {
            for server in &mut servers {
                assert!(server.ended().is_none(), "{name} ended:\n{}", server.output());
            }
            let set =
                namespace.command("redis-cli").args(["-p", PORT, "SET", "key", "value"]).output().expect("redis-cli");
            set.stdout.starts_with(b"OK").then_some(())
        });
        let result = directory.join(&format!("{name}.json"));
        let mut cells = namespace.call(script("run.py").arg(documents).arg(program).arg(result));
        // Some cells hash strings with Python's own function.
        cells.env("PYTHONHASHSEED", "0").current_dir(&home);
        Self { cells: Process::start(cells, &home.join("cells")), _servers: servers, _namespace: namespace }
    }
}

/// The name under which the results of a run are stored.
fn name_of(program: &Path, is_cluster: bool) -> String {
    let name = program.file_name().expect("a program").to_string_lossy();
    if is_cluster { format!("{name}-cluster") } else { name.into_owned() }
}

fn node_arguments(port: &'static str) -> Vec<&'static str> {
    let mut arguments = vec!["--port", port, "--cluster-enabled", "yes", "--initial-members"];
    arguments.extend(["127.0.0.1:7200", "127.0.0.1:7201", "127.0.0.1:7202"]);
    if port == NODES[0] {
        arguments.extend(["--proxy-port", PORT]);
    }
    arguments
}

/// Prints a line that is also seen when the test passes.
fn say(line: &str) {
    writeln!(std::io::stderr(), "documents about Redis: {line}").expect("an open standard error");
}

#[test]
#[ignore = "needs namespaces, Python, redis-cli, the notebooks and Valkey"]
fn documents_about_redis_run_as_they_stand() {
    let Some(documents) = documents() else {
        skip("notebooks", "the documents are missing; CAIRN_TEST_SEEDS may name their directory");
        return;
    };
    let directory = Directory::new();
    let runs = [(PathBuf::from(CAIRN), false), (PathBuf::from(CAIRN), true), (valkey_binary(), false)];
    let start = |(program, is_cluster): &(PathBuf, bool)| Run::start(program, *is_cluster, &documents, &directory);
    for mut run in runs.each_ref().map(start) {
        assert!(run.cells.end().success(), "{}", run.cells.output());
    }
    let [alone, cluster, real] =
        runs.map(|(program, is_cluster)| directory.join(&format!("{}.json", name_of(&program, is_cluster))));
    for (results, kind) in [(alone, "alone"), (cluster, "cluster")] {
        let compared = script("compare.py").args([&results, &real]).arg(kind).output().expect("a Python that starts");
        assert!(compared.status.success(), "{kind}: {}", String::from_utf8_lossy(&compared.stderr));
        say(&format!("{kind}: {}", String::from_utf8_lossy(&compared.stdout).trim()));
    }
}

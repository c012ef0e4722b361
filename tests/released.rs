//! The current server opens all data of earlier releases, and still offers everything that they offered: see
//! `tests/released`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::process::Signal;

use crate::harness::namespace::Namespace;
use crate::harness::server::{CAIRN, Process};
use crate::harness::tools::python_script;
use crate::harness::{Directory, outside_program, wait_for};

const STANDALONE: u16 = 24_400;
const CLUSTER: std::ops::RangeInclusive<u16> = 24_300..=24_305;
/// The ports of the servers that get the two backups, and of the metrics.
const RESTORED: [u16; 2] = [24_401, 24_402];
const HTTP: &str = "24500";
/// The proxy port of a node of the cluster is its port plus this.
const PROXY_OFFSET: u16 = 300;
/// The releases that had `cairn-admin`, its API, metrics and backups.
const WITH_TOOLS: [&str; 2] = ["773ccbd", "1eae81e"];
/// The releases that had the types of Redis 8, search and loaded modules, and so have `replies.txt`.
const WITH_MODULES: [&str; 1] = ["1eae81e"];

fn folder(release: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released").join(release)
}

/// Starts a node on its port, with its data.
fn start(namespace: &Namespace, directory: &Directory, port: u16, arguments: &[&str]) -> Process {
    let mut command = Command::new(CAIRN);
    command.args(["--enable-debug-command", "yes", "--port", &port.to_string(), "--dir"]);
    command.arg(directory.join(&port.to_string())).args(arguments);
    Process::start(namespace.call(&command), &directory.join(&format!("{port}.log")))
}

/// Runs a program to its end, which must be a success. Returns its output.
fn succeed(command: &mut Command) -> String {
    let output = command.output().expect("a program that starts");
    let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success(), "{command:?}: {said}");
    said
}

fn opens_whole(release: &str) {
    // The data contains the ports of the nodes, which may be taken on this machine. Their peer ports are in the
    // default range of source ports.
    let namespace =
        Namespace::with_network("ip link set lo up\necho 40000 60999 > /proc/sys/net/ipv4/ip_local_port_range");
    let directory = Directory::new();
    succeed(outside_program("tar").arg("xJf").arg(folder(release).join("data.tar.xz")).arg("-C").arg(directory.path()));
    let python = |script: &str, words: &[&str], ports: &[u16]| {
        let mut call = python_script(script);
        call.arg(folder(release)).args(words).args(ports.iter().map(ToString::to_string));
        succeed(&mut namespace.call(&call));
    };
    let standalone = start(&namespace, &directory, STANDALONE, &["--http-port", HTTP]);
    python("released.py", &[], &[STANDALONE]);
    let cluster: Vec<u16> = CLUSTER.collect();
    let start_node = |port: u16| {
        let proxy_port = (port + PROXY_OFFSET).to_string();
        start(&namespace, &directory, port, &["--cluster-enabled", "yes", "--proxy-port", &proxy_port])
    };
    let _nodes: Vec<Process> = CLUSTER.map(start_node).collect();
    python("released.py", &[], &cluster);
    if !WITH_TOOLS.contains(&release) {
        return survives_the_new_layout(&namespace, &directory, standalone);
    }
    python("released_state.py", &["metrics", HTTP], &[]);
    python("released_state.py", &["state"], &[&[STANDALONE], &cluster[..]].concat());
    let compare_replies = |port: u16| {
        if WITH_MODULES.contains(&release) {
            python("released_replies.py", &[], &[port]);
        }
    };
    compare_replies(STANDALONE);
    compare_replies(cluster[0] + PROXY_OFFSET);
    for (kind, port) in ["standalone", "cluster"].into_iter().zip(RESTORED) {
        let backup = directory.join(&format!("backup-{kind}"));
        succeed(Command::new(CAIRN).arg("--verify").arg(&backup));
        succeed(Command::new(CAIRN).arg("--restore").arg(&backup).arg("--dir").arg(directory.join(&port.to_string())));
        let _restored = start(&namespace, &directory, port, &[]);
        python("released_state.py", &["restored", &format!("{kind}.digest")], &[port]);
        compare_replies(port);
    }
    survives_the_new_layout(&namespace, &directory, standalone);
}

/// Writes large values until the directory has the layout with pointers, and kills the server.
fn survives_the_new_layout(namespace: &Namespace, directory: &Directory, mut server: Process) {
    let cli = |words: &[&str]| {
        let mut cli = outside_program("redis-cli");
        cli.args(["-p", &STANDALONE.to_string()]).args(words);
        String::from_utf8(namespace.call(&cli).output().expect("redis-cli").stdout).expect("it prints text")
    };
    wait_for("the new layout", || {
        assert_eq!(cli(&["SET", "large", &"v".repeat(20_000)]), "OK\n");
        directory.join(&format!("{STANDALONE}/journal/2")).exists().then_some(())
    });
    let digest = cli(&["DEBUG", "DIGEST"]);
    server.signal(Signal::KILL);
    server.end();
    let _again = start(namespace, directory, STANDALONE, &[]);
    wait_for("the large value", || (cli(&["STRLEN", "large"]) == "20000\n").then_some(()));
    assert_eq!((digest.trim().len(), &cli(&["DEBUG", "DIGEST"])), (40, &digest));
}

#[test]
#[ignore = "needs Python, redis-cli, xz, ip and network namespaces"]
fn data_of_5789144_opens_whole() {
    opens_whole("5789144");
}

#[test]
#[ignore = "needs Python, redis-cli, xz, ip and network namespaces"]
fn data_and_backups_of_773ccbd_open_whole() {
    opens_whole("773ccbd");
}

#[test]
#[ignore = "needs Python, redis-cli, xz, ip and network namespaces"]
fn data_and_backups_of_1eae81e_open_whole() {
    opens_whole("1eae81e");
}

fn list(release: &str, name: &str) -> String {
    fs::read_to_string(folder(release).join(name)).expect("the release has this list")
}

/// The long options that a help text names.
fn flags(help: &str) -> BTreeSet<&str> {
    let words = help.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '-');
    words.filter(|word| word.len() > 2 && word.starts_with("--")).collect()
}

#[test]
fn released_flags_are_still_offered() {
    for release in WITH_TOOLS {
        let (released, help) = (list(release, "help.txt"), succeed(Command::new(CAIRN).arg("--help")));
        let mut gone: Vec<String> = flags(&released).difference(&flags(&help)).map(ToString::to_string).collect();
        let mut helps = BTreeMap::new();
        for line in list(release, "admin-flags.txt").lines() {
            let (command, flag) = line.split_once(' ').expect("a command and a flag");
            let ask = || succeed(Command::new(env!("CARGO_BIN_EXE_cairn-admin")).args([command, "--help"]));
            if !flags(helps.entry(command.to_owned()).or_insert_with(ask)).contains(flag) {
                gone.push(format!("cairn-admin {line}"));
            }
        }
        assert!(gone.is_empty(), "gone since {release}: {gone:?}");
    }
}

/// The calls, fields and values of a proto file, each prefixed with its enclosing blocks.
fn declarations(proto: &str) -> BTreeSet<String> {
    let code: String =
        proto.lines().map(|line| line.split("//").next().unwrap_or_default()).collect::<Vec<_>>().join(" ");
    let (mut found, mut blocks) = (BTreeSet::new(), Vec::new());
    for piece in code.split_inclusive(['{', '}', ';']) {
        let text = piece.split_whitespace().collect::<Vec<_>>().join(" ");
        found.insert(format!("{} {text}", blocks.join(" ")));
        if text.ends_with('{') {
            blocks.push(text);
        } else if text.ends_with('}') {
            blocks.pop();
        }
    }
    found
}

#[test]
fn the_admin_api_only_grows() {
    let today = declarations(include_str!("../proto/admin.proto"));
    for release in WITH_TOOLS {
        let released = declarations(&list(release, "admin.proto"));
        assert!(released.contains("message Cluster { string mode = 1;"), "{released:?}");
        let gone: Vec<&String> = released.difference(&today).collect();
        assert!(gone.is_empty(), "gone or changed since {release}: {gone:?}");
    }
}

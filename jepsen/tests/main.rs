//! Runs the binary as a user does. It must find the writes that a stock Redis Cluster loses, refuse unsupported
//! options, and leave nothing behind.

#[path = "../../tests/harness/outside.rs"]
mod outside;
#[path = "../../tests/harness/skip.rs"]
mod skip;

use std::fs;
use std::net::{Ipv4Addr, TcpListener};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Output;

use serde_json::Value;

/// An empty directory below the target directory.
fn directory(name: &str) -> PathBuf {
    let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join("jepsen").join(name);
    // The directory is missing on the first run.
    let _ = fs::remove_dir_all(&directory);
    fs::create_dir_all(&directory).expect("a directory");
    directory
}

/// Runs the binary, which needs redis-cli.
fn jepsen(out: &Path, options: &[&str]) -> Output {
    outside::outside_program(env!("CARGO_BIN_EXE_jepsen"))
        .arg("--out")
        .arg(out)
        .args(options)
        .output()
        .expect("the program starts")
}

/// The one-line error that the binary prints when it cannot run.
fn refusal(out: &Path, options: &[&str]) -> String {
    let output = jepsen(out, options);
    let errors = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(2), "{options:?}: {errors}");
    assert_eq!(errors.lines().count(), 1, "{options:?}: {errors}");
    errors
}

/// An occupied port, and the `--port` value that makes a run need it.
fn taken_port() -> (TcpListener, u16, String) {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a free port");
    let port = listener.local_addr().expect("it is bound").port();
    // The first port is at most 55000. A run reaches a higher port as a peer port.
    (listener, port, if port > 55_000 { port - 10_000 } else { port }.to_string())
}

/// A fake server that runs these shell lines.
fn script(directory: &Path, lines: &str) -> String {
    let path = directory.join("server");
    fs::write(&path, format!("#!/bin/sh\n{lines}\n")).expect("a file");
    fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).expect("a mode");
    path.display().to_string()
}

/// The command lines of all processes that name this directory.
fn processes_in(directory: &Path) -> Vec<String> {
    let processes = fs::read_dir("/proc").expect("Linux").flatten();
    let lines = processes.filter_map(|process| fs::read_to_string(process.path().join("cmdline")).ok());
    lines.filter(|line| line.contains(&directory.display().to_string())).collect()
}

/// An isolated master keeps accepting writes for a second. Those writes are lost when its replica takes over.
#[test]
#[ignore = "needs namespaces, Redis 7 and redis-cli"]
fn the_lost_writes_of_a_stock_redis_cluster_are_found() {
    let (out, plan) = (directory("redis"), concat!(env!("CARGO_MANIFEST_DIR"), "/plans/stock_redis.json"));
    let output = jepsen(&out, &["--server", "redis", "--plan", plan]);
    let said = String::from_utf8_lossy(&output.stdout);
    let errors = String::from_utf8_lossy(&output.stderr);
    if errors.contains("takes namespaces") {
        skip::skip("namespaces", &errors);
        return;
    }
    assert_eq!(output.status.code(), Some(1), "{said}{errors}");
    assert!(said.contains("have no right order"), "{said}{errors}");
    let page = said.lines().find_map(|line| line.strip_prefix("page ")).expect("it names the page");
    assert!(fs::read_to_string(page.trim()).unwrap().contains("not-linearizable in registers"));
    let total: Value = serde_json::from_slice(&jepsen(&out, &["--sum", out.to_str().unwrap()]).stdout).unwrap();
    assert!(total["anomalies"]["not-linearizable"].as_u64() > Some(0), "{total}");
    assert_eq!([&total["runs_failed"], &total["faults"]["cut"]], [1, 1], "{total}");
}

#[test]
#[ignore = "needs strace and redis-cli"]
fn a_node_can_be_killed_while_its_disk_hangs() {
    let plan = concat!(env!("CARGO_MANIFEST_DIR"), "/plans/kill_on_hanging_disk.json");
    let output = jepsen(&directory("hanging"), &["--plan", plan]);
    let said = String::from_utf8_lossy(&output.stdout);
    assert_eq!(output.status.code(), Some(0), "{said}{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
#[ignore = "needs Redis 7 and redis-cli"]
fn what_cannot_run_is_refused_in_one_line() {
    let out = directory("refused");
    let refusal = |options: &[&str]| refusal(&out, options);
    assert!(refusal(&["--fast"]).contains("there is no option `--fast`"));
    assert!(refusal(&["--server", "no/such/server"]).contains("there is no such server"));
    assert!(refusal(&["--server", "redis", "--plan", "no-such-plan"]).contains("no-such-plan"));
    assert!(refusal(&["--server", "redis", "--workload", "horses"]).contains("there is no workload `horses`"));
    assert!(refusal(&["--server", "redis", "--faults", "kill,flood"]).contains("there is no fault `flood`"));
    assert!(refusal(&["--server", "redis", "--faults", "power-cut"]).contains("`power-cut` cannot be made here"));
    assert!(refusal(&["--sum", out.to_str().unwrap()]).contains("has found no run"));
    assert_eq!(fs::read_dir(&out).unwrap().count(), 0);
}

#[test]
#[ignore = "needs Redis 7 and redis-cli"]
fn a_port_that_is_taken_is_named() {
    let (_listener, port, first) = taken_port();
    let said = refusal(&directory("port"), &["--server", "redis", "--loopback", "--port", &first]);
    assert!(said.contains(&format!("port {port} cannot be used")), "{said}");
}

#[test]
#[ignore = "needs redis-cli"]
fn a_server_that_never_answers_is_named_and_ended() {
    let out = directory("silent");
    let server = script(&out, "exec tail -f \"$0\"");
    let said = refusal(&out, &["--server", &server, "--faults", "none", "--timeout", "1", "--port", "7310"]);
    assert!(said.contains("the nodes do not answer after 1 s"), "{said}");
    assert_eq!(processes_in(&out), [""; 0]);
}

#[test]
#[ignore = "needs redis-cli"]
fn an_interrupted_run_leaves_no_process_and_no_data() {
    let out = directory("interrupted");
    let server = script(&out, "kill -INT $PPID; exec tail -f \"$0\"");
    let said = refusal(&out, &["--server", &server, "--faults", "none", "--port", "7320"]);
    assert!(said.contains("interrupted"), "{said}");
    assert_eq!(processes_in(&out), [""; 0]);
    let run = fs::read_dir(&out).unwrap().flatten().find(|entry| entry.path().is_dir()).expect("a run").path();
    assert!(run.join("node-0.log").exists() && !run.join("node-0").exists());
}

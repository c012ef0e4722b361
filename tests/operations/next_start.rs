//! `cairn-admin status` reports the files that would stop a node's next start.

use std::fs;
use std::net::TcpListener;
use std::process::Command;

use super::admin_cli::Admin;
use super::health::alone;
use crate::harness::nodes::{FREE_PORT, Nodes};
use crate::harness::server::{CAIRN, FILE, free_port};
use crate::harness::{Directory, Value};

#[test]
fn an_aclfile_that_would_stop_the_next_start_is_a_problem() {
    let files = Directory::new();
    let path = files.join("users.acl");
    fs::write(&path, "user ann on +get\n").unwrap();
    let (server, admin) = alone(&format!("--aclfile {}", path.display()));
    admin.says("status", 0, "OK");
    fs::write(&path, "user ann on +nosuch\n").unwrap();
    admin.says("status", 5, "its aclfile does not load");
    assert_eq!(server.client().run("ACL SAVE"), Value::ok());
    admin.says("status", 0, "OK");
}

#[test]
fn a_missing_directory_that_would_stop_the_next_start_is_a_problem() {
    let logs = Directory::new();
    let (_server, admin) = alone(&format!("--logfile {}", logs.join("cairn.log").display()));
    admin.says("status", 0, "OK");
    fs::remove_dir_all(logs.path()).unwrap();
    admin.says("status", 5, "the directory of its logfile is missing");
    fs::create_dir(logs.path()).unwrap();
    admin.says("status", 0, "OK");
}

#[test]
fn a_configuration_file_that_would_stop_the_next_start_is_a_problem() {
    let (mut server, admin) = alone("");
    let file = server.directory().join(FILE);
    fs::write(&file, "timeout 100\n").unwrap();
    server.kill();
    server.restart();
    admin.await_status(0, "OK");
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = taken.local_addr().unwrap().port();
    for (line, text) in [
        ("maxclients many", ", line 2"),
        ("cluster-enabled yes", "cluster-enabled has changed"),
        ("logfile missing/cairn.log", "the directory of its logfile"),
        ("logfile /", "it cannot write its logfile"),
        ("unixsocket /", "it cannot create its unixsocket"),
        ("election-timeout-ms 1000 2000", "election-timeout-ms has changed"),
        ("loadmodule missing.wasm", "the module missing.wasm"),
        ("initial-members 127.0.0.1:1 127.0.0.1:2", "initial-members does not list this node"),
        (&format!("proxy-port {port}"), "is taken"),
    ] {
        fs::write(&file, format!("timeout 100\n{line}\n")).unwrap();
        admin.says("status", 5, text);
    }
    fs::remove_file(&file).unwrap();
    admin.says("status", 5, "could not start again, because of its configuration");
    fs::write(&file, "timeout 200\n").unwrap();
    admin.says("status", 0, "OK");
}

#[test]
fn an_announced_address_without_a_listener_gets_a_warning() {
    let (server, admin) = alone("--bind 127.0.0.1");
    assert!(!server.client().run("CONFIG SET replica-announce-ip 127.0.0.9").is_error(""));
    admin.await_status(0, "an address on which the node does not listen");
}

#[test]
fn an_edit_is_named_before_the_restart_and_is_a_problem_if_it_would_stop_writes() {
    let (mut server, admin) = alone("");
    let file = server.directory().join(FILE);
    fs::write(&file, "logfile cairn.log\n").unwrap();
    server.kill();
    server.restart();
    admin.await_status(0, "OK");
    let mut client = server.client();
    assert_eq!(client.call(&[b"SET", b"key", &[1; 9000]]), Value::ok());
    for (line, code, text) in [
        ("maxmemory 5000", 5, "set maxmemory below the size"),
        ("user default on nopass ~* +@all -@write", 5, "leave no user that may write"),
        ("min-replicas-to-write 1", 5, "above the number of replicas"),
        ("maxmemory 1gb", 0, "the next start changes maxmemory"),
        ("databases 2", 0, "the next start changes databases"),
        ("requirepass secret", 0, "the next start changes requirepass"),
        ("user ann on", 0, "the next start changes users"),
    ] {
        fs::write(&file, format!("logfile cairn.log\n{line}\n")).unwrap();
        admin.says("status", code, text);
        assert_eq!(admin.run("ok-to-stop").1.contains("would take no writes"), code == 5, "{line}");
    }
    for line in
        ["CONFIG SET maxmemory 5000", "ACL SETUSER bob", "CONFIG REWRITE", "CONFIG SET maxmemory 0", "ACL DELUSER bob"]
    {
        assert!(!client.run(line).is_error(""));
    }
    admin.await_status(0, "OK");
    assert!(!admin.run("status").1.contains("were edited"));
}

#[test]
fn it_is_an_outage_if_no_user_may_write() {
    let (server, admin) = alone("");
    for (rules, code) in [("default -@write", 6), ("ann off +set ~a", 6), ("ann on", 0), ("ann resetkeys %R~*", 6)] {
        assert_eq!(server.client().run(&format!("ACL SETUSER {rules}")), Value::ok());
        admin.says("status", code, if code == 0 { "OK" } else { "has no user that may write" });
    }
}

#[test]
fn a_server_with_a_sentinel_port_tries_its_announced_address() {
    let [sentinel, closed] = [free_port(), free_port()];
    let (_server, admin) =
        alone(&format!("--sentinel-port {sentinel} --replica-announce-ip 127.0.0.1 --replica-announce-port {closed}"));
    admin.await_status(0, "to which the node cannot connect");
}

#[test]
fn check_config_may_follow_the_file() {
    let files = Directory::new();
    for (line, is_valid) in [("timeout 5", true), ("timeout soon", false)] {
        fs::write(files.join(FILE), line).unwrap();
        let checked = Command::new(CAIRN).args([FILE, "--check-config"]).current_dir(files.path()).output().unwrap();
        assert_eq!(checked.status.success(), is_valid, "{checked:?}");
    }
}

#[test]
fn a_node_at_maxclients_still_reports_its_files() {
    let nodes = Nodes::create_with(3, 0, &[&format!("admin-port {FREE_PORT}")]);
    let mut client = nodes.client(0);
    assert_eq!(client.run("CONFIG SET maxclients 1"), Value::ok());
    fs::write(nodes.list[0].directory().join(FILE), "no-such-directive 1\n").unwrap();
    Admin::of([&nodes.list[1]]).await_status(6, "could not start again");
}

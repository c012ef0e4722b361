//! `masterauth` changes while a server runs: as the login at a master, and as the secret of peers.

use crate::cluster::proxy_only;
use crate::harness::nodes::{FREE_PORT, address};
use crate::harness::room::Room;
use crate::harness::trio::Trio;
use crate::harness::{Server, Value, wait_for};
use crate::operations::admin_cli::Admin;

#[test]
fn a_replica_logs_in_with_the_password_that_was_set_before_replicaof() {
    let _room = Room::take(2);
    let master = Server::start_with_password("secret", &[]);
    let mut writer = master.client();
    assert_eq!([writer.run("AUTH secret"), writer.run("SET key 1")], [Value::ok(), Value::ok()]);
    let replica = Server::start(&[]);
    let mut operator = replica.client();
    assert_eq!(operator.run("CONFIG SET masterauth secret requirepass own\0 timeout 777"), Value::ok());
    assert_eq!(operator.run(&format!("REPLICAOF 127.0.0.1 {}", master.port)), Value::ok());
    wait_for("the replica", || {
        let replication = writer.try_call(&[b"INFO", b"replication"]).expect("the master answers").text();
        replication.contains("state=online").then_some(())
    });
    // The replica has restarted to join the shard.
    let mut operator = replica.client();
    assert!(operator.run("GET key").is_error("NOAUTH"));
    assert_eq!(operator.run("AUTH own\0"), Value::ok());
    assert_eq!(operator.run("CONFIG GET timeout").elements()[1], Value::bulk("777"));
}

#[test]
fn peers_accept_a_node_that_restarts_with_the_rotated_secret() {
    let mut trio = Trio::start(&["--masterauth", "first"]);
    wait_for("three voters", || trio.all_vote().then_some(()));
    for node in &trio.nodes {
        assert_eq!(node.client().run("CONFIG SET masterauth second"), Value::ok());
    }
    trio.nodes[0].kill();
    trio.nodes[0].replace_argument("first", "second");
    trio.nodes[0].restart();
    trio.write_somewhere(&[0, 1, 2], &[b"SET", b"key", b"1"]);
    trio.level();
    // The next write needs the vote of the restarted node.
    trio.nodes[1].kill();
    trio.write_somewhere(&[0, 2], &[b"SET", b"key", b"2"]);
}

/// These nodes have their secret in a flag, so a restart would bring the first one back.
fn await_only_unsaved_secret(admin: &Admin) {
    wait_for("no other problem", || {
        let status: serde_json::Value = serde_json::from_str(&admin.run("--json status").1).ok()?;
        let problems = status["problems"].as_array()?;
        let is_unsaved = |problem: &serde_json::Value| problem.to_string().contains("with its former cluster-secret");
        (problems.len() == 3 && problems.iter().all(is_unsaved)).then_some(())
    });
}

#[test]
fn no_member_may_stop_while_a_sidecar_has_the_former_secret() {
    let trio = Trio::start(&["--cluster-secret", "first", "--admin-port", FREE_PORT]);
    let admin = Admin::of(&trio.nodes);
    let mut sidecar = proxy_only::start(&[trio.nodes[0].port], &["--cluster-secret", "first"]);
    wait_for("all sources", || (sidecar.info("proxy_sources") == "3").then_some(()));
    admin.await_well();
    admin.does("set cluster-secret second");
    admin.says("status", 5, "has a sidecar or Sentinel with the former secret");
    admin.says("ok-to-stop", 5, "NO");
    sidecar.kill();
    let _sidecar = proxy_only::start(&[trio.nodes[0].port], &["--cluster-secret", "second"]);
    await_only_unsaved_secret(&admin);
}

#[test]
fn the_status_reports_a_secret_that_only_one_node_has() {
    let trio = Trio::start(&["--admin-port", FREE_PORT, "--cluster-secret", "first-secret"]);
    let admin = Admin::of(&trio.nodes);
    admin.await_well();
    let change = |server: &Server| assert_eq!(server.client().run("CONFIG SET cluster-secret new-secret"), Value::ok());
    change(&trio.nodes[0]);
    admin.await_status(5, "has a secret that other nodes lack");
    admin.says(&format!("ok-to-stop {}", address(trio.nodes[0].port)), 5, "NO");
    trio.nodes[1..].iter().for_each(change);
    await_only_unsaved_secret(&admin);
}

//! The proxy port of a cluster has the databases, the configuration, the SCAN and the loaded scripts of one server.

mod config;

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::process::Command;

use super::{PATIENT_MS, check, proxied};
use crate::harness::nodes::{FREE_PORT, Nodes, address};
use crate::harness::server::{CAIRN, info};
use crate::harness::{Client, Directory, Server, Value, wait_for};

/// The slot of the hash tag `{b}`. It belongs to the first master.
const SLOT: u16 = 3300;

fn cluster() -> Nodes {
    Nodes::create_with(3, 0, &[&format!("proxy-port {FREE_PORT}"), &format!("proxy-timeout {PATIENT_MS}")])
}

/// Migrates [`SLOT`], and waits until the target serves it.
fn migrate(nodes: &Nodes, from: usize, to: usize) {
    let line = format!("CLUSTER MIGRATESLOTS SLOTSRANGE {SLOT} {SLOT} NODE {}", nodes.id(to));
    wait_for("a migration", || (nodes.client(from).run(&line) == Value::ok()).then_some(()));
    wait_for("a migrated slot", || (!nodes.client(to).run("EXISTS {b}").is_error("")).then_some(()));
}

/// Scans from `cursor` on, with the precision of a client that keeps the cursor in a double. Returns the next cursor.
fn scan_page(client: &mut Client, cursor: f64, found: &mut Vec<String>) -> f64 {
    let page = client.run(&format!("SCAN {cursor:.0} COUNT 20")).elements();
    found.extend(page[1].elements().iter().map(Value::text));
    page[0].text().parse().expect("a cursor is a number")
}

#[test]
fn a_scan_misses_no_key_while_the_slot_under_its_cursor_migrates() {
    let nodes = cluster();
    let mut clients: Vec<Client> = nodes.list.iter().map(proxied).collect();
    let keys: BTreeSet<String> = (0..400).flat_map(|n| [format!("{{b}}{n}"), format!("key:{n}")]).collect();
    check(&mut clients[0], &keys.iter().map(|key| format!("SET {key} 1 => OK")).collect::<Vec<_>>());
    for migrates in [false, true] {
        let (mut cursor, mut found, mut has_migrated) = (0.0, Vec::new(), false);
        for page in 0.. {
            assert!(page < keys.len(), "the scan does not end");
            cursor = scan_page(&mut clients[page % 3], cursor, &mut found);
            if migrates && !has_migrated && found.iter().filter(|key| key.starts_with("{b}")).count() >= 200 {
                migrate(&nodes, 0, 2);
                has_migrated = true;
            }
            if cursor == 0.0 {
                break;
            }
        }
        assert!(migrates || found.len() == keys.len(), "a key has come twice");
        assert_eq!(keys.difference(&found.into_iter().collect()).count(), 0, "keys are missing");
    }
    // A SCAN in a pipeline sees the writes before it, and none after it.
    let steps = ["SELECT 1 => OK", "SET {c} 1 => OK", "SET {b} 1 => OK"];
    check(&mut clients[0], &steps);
    super::send(&mut clients[0], &["SET {f} 1", "SCAN 0", "DEL {f}"]);
    let replies = [(); 3].map(|()| super::receive(&mut clients[0]));
    assert!(replies[1].ends_with(" [{f}]]") && replies[2] == "1", "{replies:?}");
}

#[test]
#[ignore = "slow"]
fn databases_and_scripts_outlive_changes_of_the_cluster() {
    let mut nodes = cluster();
    let client = &mut proxied(&nodes.list[1]);
    check(client, &["SELECT 16 => -ERR DB index is out of range", "SELECT 5 => OK", "MSET {a} 1 {b} 2 {c} 3 => OK"]);
    check(client, &["COPY {b} {b}copy DB 15 => 1", "MOVE {c} 15 => 1", "DBSIZE => 2"]);
    check(client, &["MULTI => OK", "GET {b} => QUEUED", "SELECT 15 => QUEUED", "INCR {b}copy => QUEUED"]);
    check(client, &["EXEC => [2 OK 3]", "SELECT 0 => OK", "DBSIZE => 0"]);
    check(client, &["CONFIG GET databases cluster-enabled => [databases 16 cluster-enabled no]"]);
    assert!(["db5", "db15"].iter().all(|database| info(client, database).starts_with("keys=2,")));
    let normal = ["SELECT 5 => -ERR SELECT is not allowed in cluster mode"];
    check(&mut nodes.client(1), &[normal[0], "CONFIG GET cluster-enabled => [cluster-enabled yes]"]);

    let hash = client.call(&[b"SCRIPT", b"LOAD", b"return 7"]).text();
    check(client, &["CONFIG SET maxmemory-policy allkeys-lfu => OK"]);
    nodes.add();
    nodes.await_answers();
    check(&mut nodes.client(3), &[format!("CLUSTER MEET 127.0.0.1 {} => OK", nodes.list[0].port)]);
    wait_for("four nodes", || (0..4).all(|at| nodes.known(at).len() == 4).then_some(()));
    migrate(&nodes, 0, 3);
    check(&mut nodes.client(3), &[format!("SCRIPT EXISTS {hash} => [1]"), format!("EVALSHA {hash} 1 {{b}} => 7")]);
    wait_for("the setting", || (nodes.list[3].info("maxmemory_policy") == "allkeys-lfu").then_some(()));
    assert_databases(client);

    copies_have_all_databases(&nodes, client);
    nodes.await_whole();
    nodes.list[3].kill();
    assert_databases(client);
    check(client, &[format!("EVALSHA {hash} 1 {{b}} => 7")]);
}

#[track_caller]
fn assert_databases(client: &mut Client) {
    check(client, &["SELECT 5 => OK", "MGET {a} {b} => [1 2]", "SELECT 15 => OK", "MGET {b}copy {c} => [3 3]"]);
}

/// Copies the keys out of the cluster and back into it, through the normal port and through the proxy port.
fn copies_have_all_databases(nodes: &Nodes, client: &mut Client) {
    let run = |task: &str, what: &dyn AsRef<OsStr>, option: &str, port: u16| {
        let done = Command::new(CAIRN).arg(task).arg(what).args([option, &address(port)]).output().expect("it starts");
        assert!(done.status.success(), "{task} {option}: {}", String::from_utf8_lossy(&done.stderr));
    };
    let (backup, single) = (Directory::new(), Server::start(&[]));
    run("--backup", &backup.path(), "--from", nodes.list[0].port);
    for port in [nodes.list[0].port, nodes.proxy_port(0)] {
        check(&mut single.client(), &["FLUSHALL => OK"]);
        run("--import", &format!("redis://{}", address(port)), "--to", single.port);
        assert_databases(&mut single.client());
        check(client, &["FLUSHALL => OK"]);
        run("--import", &format!("redis://{}", address(single.port)), "--to", port);
        assert_databases(client);
        check(client, &["FLUSHALL => OK"]);
        run("--restore", &backup.path(), "--into", port);
        assert_databases(client);
    }
}

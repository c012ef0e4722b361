//! The pages of `http-port`.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking, also in its helpers")]

use std::collections::BTreeSet;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::process::Command;

use crate::harness::namespace::Namespace;
use crate::harness::room::Room;
use crate::harness::server::{CAIRN, FILE, answers, free_port};
use crate::harness::tools::run_python;
use crate::harness::{Directory, Server, Value, outside_program, skip, wait_for};
use crate::operations::admin_cli::Admin;

/// The headers and the body of a response.
pub(crate) fn ask(port: u16, request: &str) -> (String, String) {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    stream.write_all(request.as_bytes()).unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    let (head, content) = response.split_once("\r\n\r\n").unwrap();
    (head.to_owned(), content.to_owned())
}

/// The status line and the body of a page.
pub(crate) fn page(port: u16, path: &str) -> (String, String) {
    let (head, content) = ask(port, &format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n"));
    (head.lines().next().unwrap().to_owned(), content)
}

/// The value of a metric, whose name includes its labels.
pub(crate) fn metric(port: u16, name: &str) -> Option<f64> {
    page(port, "/metrics").1.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
}

#[test]
fn silent_connections_do_not_delay_a_health_check() {
    let port = free_port();
    let _server = Server::start(&["--http-port", &port.to_string()]);
    let mut silent: Vec<TcpStream> = (0..100).map(|_| TcpStream::connect(("127.0.0.1", port)).unwrap()).collect();
    assert_eq!(page(port, "/healthz").1, "ok\n");
    // The port has closed the oldest connections for newer ones, and not all of them after their timeout.
    assert_eq!(silent[0].read(&mut [0]).unwrap(), 0);
    silent[99].write_all(b"GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n").unwrap();
    let mut response = String::new();
    silent[99].read_to_string(&mut response).unwrap();
    assert!(response.starts_with("HTTP/1.1 200"), "{response}");
}

#[test]
fn a_node_says_which_initial_members_it_waits_for() {
    let ([port, missing, http], directory) = ([(); 3].map(|()| free_port()), Directory::new());
    let members = format!("127.0.0.1:{port} 127.0.0.1:{missing} 127.0.0.1:{}", free_port());
    let text = format!("cluster-enabled yes\nhttp-port {http}\nadmin-port {}\ninitial-members {members}", free_port());
    std::fs::write(directory.join(FILE), text).unwrap();
    let server = Server::launch(CAIRN, port, directory, Vec::new());
    wait_for("the server", || answers(port).then_some(()));
    Admin::of([&server]).await_status(6, &format!("start 127.0.0.1:{missing} and"));
    let (status, why) = page(http, "/readyz");
    assert!(status.contains("503") && why.contains(&format!("initial members 127.0.0.1:{missing}")), "{status}: {why}");
}

#[test]
fn the_pages_say_how_a_node_is() {
    let port = free_port();
    let server = Server::start(&["--http-port", &port.to_string()]);
    let mut client = server.client();
    assert_eq!(client.run("SET a 1"), Value::ok());
    assert_eq!(client.run("GET a"), Value::bulk("1"));
    for path in ["/healthz", "/readyz", "/startupz"] {
        assert_eq!(page(port, path), ("HTTP/1.1 200 OK".to_owned(), "ok\n".to_owned()));
    }
    assert_eq!(page(port, "/other").0, "HTTP/1.1 404 Not Found");
    assert!(ask(port, "POST /metrics HTTP/1.1\r\n\r\n").0.starts_with("HTTP/1.1 400"));
    let (head, content) = ask(port, "HEAD /metrics HTTP/1.1\r\n\r\n");
    assert!(head.contains("Content-Type: text/plain; version=0.0.4") && content.is_empty(), "{head}");

    let (_, metrics) = page(port, "/metrics");
    for line in [
        "cairn_up 1",
        "redis_up 1",
        "cairn_keys{db=\"db0\"} 1",
        "redis_db_keys{db=\"db0\"} 1",
        "cairn_command_calls_total{cmd=\"set\"} 1",
        "cairn_key_hits_total 1",
        "cairn_leads 1",
        "cairn_slots_unavailable 0",
        "cairn_leader_changes_total 1",
    ] {
        assert!(metrics.lines().any(|own| own == line), "{line}: {metrics}");
    }
    for histogram in ["client", "commit", "sync"] {
        let count = metric(port, &format!("cairn_{histogram}_latency_seconds_bucket{{le=\"+Inf\"}}"));
        assert!(count.is_some_and(|count| count >= 1.0), "{histogram}: {metrics}");
    }
    // Each metric family has its type once, before its samples.
    let mut families = BTreeSet::new();
    let mut family = String::new();
    for line in metrics.lines() {
        if let Some(rest) = line.strip_prefix("# TYPE ") {
            family = rest.split(' ').next().unwrap().to_owned();
            assert!(families.insert(family.clone()), "{family} twice");
        } else if !line.starts_with('#') {
            let (name, value) = line.rsplit_once(' ').unwrap();
            let suffix = name.split('{').next().unwrap().strip_prefix(&family);
            let is_histogram = family.ends_with("_latency_seconds");
            assert!(
                suffix.is_some_and(|suffix| is_histogram == ["_bucket", "_sum", "_count"].contains(&suffix)),
                "{line}"
            );
            assert!(is_histogram || suffix == Some(""), "{line}");
            assert!(value.parse::<f64>().is_ok(), "{line}");
        }
    }
}

#[test]
#[ignore = "needs Prometheus and Python"]
fn alerts_and_dashboard_find_what_they_ask_for() {
    if outside_program("prometheus").arg("--version").output().is_err() {
        skip("debian-package", "prometheus is not installed");
        return;
    }
    let port = free_port();
    let server = Server::start(&["--cluster-enabled", "yes", "--maxmemory", "1gb", "--http-port", &port.to_string()]);
    let mut client = server.client();
    assert_eq!(client.run("CLUSTER ADDSLOTSRANGE 0 16383"), Value::ok());
    wait_for("a cluster", || (client.run("SET a 1") == Value::ok()).then_some(()));
    assert_eq!(client.run("GET a"), Value::bulk("1"));
    let backups = Directory::new();
    let backup = format!("backup {} --from 127.0.0.1:{}", backups.path().display(), server.port);
    assert!(Command::new(env!("CARGO_BIN_EXE_cairn-admin")).args(backup.split(' ')).output().unwrap().status.success());
    let (deploy, home) = (concat!(env!("CARGO_MANIFEST_DIR"), "/deploy"), Directory::new());
    let home = home.path().to_str().expect("a path of text");
    run_python("monitoring.py", port, &[deploy, &free_port().to_string(), home]);
}

#[test]
#[ignore = "needs namespaces, Prometheus and Python"]
fn alerts_fire_when_nodes_die() {
    provoke_alerts("kills");
}

#[test]
#[ignore = "long"]
fn long_each_alert_fires_for_its_fault() {
    provoke_alerts("all");
}

fn provoke_alerts(faults: &str) {
    if outside_program("prometheus").arg("--version").output().is_err() {
        skip("debian-package", "prometheus is not installed");
        return;
    }
    if !Namespace::may_mount_or_skip() {
        return;
    }
    let (_room, home) = (Room::take(3), Directory::new());
    let ports = [(); 9].map(|()| free_port().to_string());
    let mut arguments =
        vec![faults, CAIRN, concat!(env!("CARGO_MANIFEST_DIR"), "/deploy"), home.path().to_str().unwrap()];
    arguments.extend(ports.iter().map(String::as_str));
    run_python("alerts.py", free_port(), &arguments);
}

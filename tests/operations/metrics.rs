//! The pages of `http-port`.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking, also in its helpers")]

use std::collections::BTreeSet;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::process::Command;

use crate::harness::server::free_port;
use crate::harness::tools::run_python;
use crate::harness::{Directory, Server, Value, skip, wait_for};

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

#[test]
fn the_pages_say_how_a_node_is() {
    let port = free_port();
    let server = Server::start(&["--http-port", &port.to_string()]);
    let mut client = server.client();
    assert_eq!(client.run("SET a 1"), Value::ok());
    assert_eq!(client.run("GET a"), Value::bulk("1"));
    for path in ["/healthz", "/readyz"] {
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
    ] {
        assert!(metrics.lines().any(|own| own == line), "{line}: {metrics}");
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
            assert_eq!(name.split('{').next().unwrap(), family);
            assert!(value.parse::<f64>().is_ok(), "{line}");
        }
    }
}

#[test]
fn alerts_and_dashboard_find_what_they_ask_for() {
    if Command::new("prometheus").arg("--version").output().is_err() {
        skip("debian-package", "prometheus is not installed");
        return;
    }
    let port = free_port();
    let server = Server::start(&["--cluster-enabled", "yes", "--maxmemory", "1gb", "--http-port", &port.to_string()]);
    let mut client = server.client();
    assert_eq!(client.run("CLUSTER ADDSLOTSRANGE 0 16383"), Value::ok());
    wait_for("a cluster", || (client.run("SET a 1") == Value::ok()).then_some(()));
    assert_eq!(client.run("GET a"), Value::bulk("1"));
    let (deploy, home) = (concat!(env!("CARGO_MANIFEST_DIR"), "/deploy"), Directory::new());
    let home = home.path().to_str().expect("a path of text");
    run_python("monitoring.py", port, &[deploy, &free_port().to_string(), home]);
}

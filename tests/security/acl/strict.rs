//! `acl-strict` on replicated servers and their Sentinel ports.

use crate::harness::nodes::FREE_PORT;
use crate::harness::trio::Trio;
use crate::harness::{Client, Server, TIMEOUT, Value, wait_for, wire};

/// The replies to PING on the server's own port and on its Sentinel port.
fn pings(server: &Server) -> Option<[Value; 2]> {
    let arguments = server.arguments();
    let sentinel_port = &arguments[arguments.iter().position(|word| word == "--sentinel-port")? + 1];
    let ping = |port| Client::try_connect(wire::local(port), TIMEOUT).ok()?.try_call(&[b"PING"]).ok();
    Some([ping(server.port)?, ping(sentinel_port.parse().ok()?)?])
}

fn is_refusal([own, sentinel]: &[Value; 2]) -> bool {
    own.is_error("CLUSTERDOWN") && sentinel.is_error("LOADING") && sentinel.text().contains("acl-strict")
}

fn await_service(server: &Server) {
    wait_for("a server that serves", || pings(server).filter(|all| all.iter().all(|reply| reply.text() == "PONG")));
}

#[test]
fn a_server_without_a_majority_serves_nobody_not_even_after_a_restart() {
    let mut trio = Trio::start(&["--acl-strict", "yes", "--sentinel-port", FREE_PORT]);
    trio.nodes.iter().for_each(await_service);
    assert_eq!(trio.nodes[trio.leader()].client().run("ACL SETUSER ann on nopass ~* +@all"), Value::ok());
    trio.nodes[1..].iter_mut().for_each(Server::kill);
    wait_for("a refusal", || pings(&trio.nodes[0]).filter(is_refusal));

    trio.nodes[0].kill();
    trio.nodes[0].relaunch();
    let first = wait_for("a reply", || pings(&trio.nodes[0]));
    assert!(is_refusal(&first), "{first:?}");

    trio.nodes[1].relaunch();
    trio.nodes[..2].iter().for_each(await_service);
}

#[test]
fn a_server_without_replicas_always_serves() {
    let mut server = Server::start(&["--acl-strict", "yes"]);
    let mut client = server.client();
    server.process().stop();
    client.send(b"PING\r\n").expect("it is connected");
    // The lease ends meanwhile.
    std::thread::sleep(std::time::Duration::from_secs(2));
    server.process().signal(rustix::process::Signal::CONT);
    assert_eq!(client.reply().expect("a reply").text(), "PONG");
}

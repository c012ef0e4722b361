//! `acl-strict` on replicated servers and their Sentinel ports.

use rustix::process::Signal;

use crate::cluster::proxy_only;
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
    is_cut_off(Some(own)) && sentinel.is_error("LOADING") && sentinel.text().contains("acl-strict")
}

fn is_cut_off(reply: Option<&Value>) -> bool {
    reply.is_some_and(|reply| reply.is_error("CLUSTERDOWN"))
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
fn no_login_under_outdated_users_outlasts_the_cut() {
    let mut trio = Trio::start(&["--acl-strict", "yes", "--sentinel-port", FREE_PORT]);
    let sidecar = proxy_only::start(&[trio.nodes[0].port], &["--acl-strict", "yes"]);
    trio.nodes.iter().for_each(await_service);
    let (leader, others) = (trio.leader(), trio.others(trio.leader()));
    let mut admin = trio.nodes[leader].client();
    assert_eq!(admin.run("ACL SETUSER ann on >old ~* +@all"), Value::ok());
    trio.nodes[others[0]].process().stop();
    assert_eq!(admin.run("ACL SETUSER ann resetpass >new"), Value::ok());
    assert_eq!(admin.run("ACL SETUSER default resetpass >secret"), Value::ok());
    // A node that restarts alone cannot learn of these changes.
    trio.nodes.iter_mut().for_each(Server::kill);
    trio.nodes[others[0]].relaunch();
    wait_for("a refusal", || pings(&trio.nodes[others[0]]).filter(is_refusal));
    let mut early = Client::connect(trio.nodes[others[0]].port);
    assert!(early.run("AUTH ann old").is_error("CLUSTERDOWN"));
    wait_for("a sidecar that refuses", || sidecar.client().run("AUTH ann new").is_error("CLUSTERDOWN").then_some(()));

    trio.nodes[leader].relaunch();
    let after =
        wait_for("contact", || Some(early.try_call(&[b"PING"]).ok()).filter(|reply| !is_cut_off(reply.as_ref())));
    assert!(after.as_ref().is_none_or(|reply| reply.is_error("NOAUTH")), "{after:?}");
}

#[test]
fn a_sidecar_whose_member_has_no_majority_serves_nobody() {
    let mut trio = Trio::start(&[]);
    let sidecar = proxy_only::start(&[trio.nodes[0].port], &["--acl-strict", "yes"]);
    let mut client = sidecar.client();
    trio.nodes[1..].iter_mut().for_each(Server::kill);
    wait_for("a refusal", || is_cut_off(Some(&client.run("PING"))).then_some(()));
    trio.nodes[1].relaunch();
    wait_for("a sidecar that serves", || (client.run("PING").text() == "PONG").then_some(()));
}

#[test]
fn a_paused_sidecar_serves_no_user_whose_deletion_was_acknowledged() {
    let trio = Trio::start(&["--acl-strict", "yes"]);
    let server = &trio.nodes[trio.leader()];
    let mut sidecar = proxy_only::start(&[server.port], &["--acl-strict", "yes"]);
    let mut admin = server.client();
    assert_eq!(admin.run("ACL SETUSER ann on nopass ~* &* +@all"), Value::ok());
    let [mut ann, mut subscriber] = [sidecar.client(), sidecar.client()];
    assert_eq!([ann.run("AUTH ann any"), subscriber.run("AUTH ann any")], [Value::ok(), Value::ok()]);
    subscriber.run("SUBSCRIBE news");
    sidecar.process().stop();
    assert_eq!(admin.run("ACL DELUSER ann"), Value::Integer(1));
    admin.run("PUBLISH news secret");
    ann.send(b"PING\r\n").expect("it is connected");
    sidecar.process().signal(Signal::CONT);
    let reply = ann.reply().ok();
    assert!(reply.is_none() || is_cut_off(reply.as_ref()), "{reply:?}");
    assert_eq!(subscriber.until_closed().expect("a close"), b"");
}

#[test]
fn a_server_without_replicas_always_serves() {
    let mut server = Server::start(&["--acl-strict", "yes"]);
    let mut client = server.client();
    server.process().stop();
    client.send(b"PING\r\n").expect("it is connected");
    // The lease ends meanwhile.
    std::thread::sleep(std::time::Duration::from_secs(2));
    server.process().signal(Signal::CONT);
    assert_eq!(client.reply().expect("a reply").text(), "PONG");
}

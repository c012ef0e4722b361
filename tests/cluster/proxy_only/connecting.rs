//! How a proxy-only node finds its cluster, and what it says when it cannot.

use std::process::Command;

use super::{assert_error, launch, next_message, start, subscriber};
use crate::harness::nodes::address;
use crate::harness::server::{CAIRN, answers, free_port};
use crate::harness::tools::released;
use crate::harness::trio::Trio;
use crate::harness::{Client, Directory, Server, Value, skip, wait_for};
use crate::operations::metrics::page;
use crate::security::tls::Authority;

/// Starts a replicated server with one member on this port, without waiting for it.
fn lone_member(program: &'static str, port: u16, further: &[&str]) -> Server {
    let own = ["--initial-members".to_owned(), address(port)];
    Server::launch(program, port, Directory::new(), further.iter().map(ToString::to_string).chain(own).collect())
}

/// Waits until the proxy gives this reason, both to clients and in its log.
fn await_reason(proxy: &mut Server, reason: &str) {
    let reply = wait_for(reason, || Some(proxy.client().run("PING")).filter(|reply| reply.text().contains(reason)));
    assert!(reply.is_error("LOADING"), "{reply:?}");
    assert!(proxy.process().output().contains(reason));
}

#[test]
fn a_proxy_is_closed_until_it_knows_the_users_and_stays_with_its_cluster() {
    let (port, http_port) = (free_port(), free_port());
    let mut proxy = launch(&[port], &["--cluster-secret", "shared", "--http-port", &http_port.to_string()]);
    await_reason(&mut proxy, "Connection refused");
    let mut early = proxy.client();
    for line in ["SUBSCRIBE news", "CONFIG SET timeout 1", "INFO", "AUTH x", "SHUTDOWN", "GET a"] {
        assert!(early.run(line).is_error("LOADING"), "{line}");
    }
    assert_eq!(page(http_port, "/healthz").0, "HTTP/1.1 200 OK");
    assert_eq!(page(http_port, "/readyz").0, "HTTP/1.1 503 Service Unavailable");

    let mut member = lone_member(CAIRN, port, &["--cluster-secret", "shared", "--requirepass", "pw"]);
    let first = wait_for("the users", || Some(early.run("GET a")).filter(|reply| !reply.is_error("LOADING")));
    assert!(first.is_error("NOAUTH"), "{first:?}");
    assert!(early.run("AUTH wrong").is_error("WRONGPASS"));
    assert_eq!((early.run("AUTH pw"), early.run("SET a 1")), (Value::ok(), Value::ok()));
    await_reason(
        &mut launch(&[port], &["--cluster-secret", "wrong"]),
        "the secret (cluster-secret, or masterauth) differs",
    );

    // Another server with the same secret, and without a password, takes the address.
    member.kill();
    let stranger = lone_member(CAIRN, port, &["--cluster-secret", "shared"]);
    wait_for("the reason in the log", || proxy.process().output().contains("belongs to another cluster").then_some(()));
    assert!(proxy.client().run("PING").is_error("NOAUTH"));
    assert_eq!(early.run("CONFIG SET proxy-timeout 100"), Value::ok());
    assert!(early.run("SET a 2").is_error(""));
    assert_eq!(stranger.client().run("DBSIZE"), Value::Integer(0));
}

#[test]
fn a_proxy_says_that_an_address_is_no_cairn_node() {
    // The peer port that the proxy derives is the port of a server for clients.
    let port = free_port();
    let _other = Server::launch(CAIRN, port + 10_000, Directory::new(), Vec::new());
    await_reason(&mut launch(&[port], &[]), "no Cairn node");
}

#[test]
fn directives_that_do_not_apply_stop_the_start() {
    for flags in ["--requirepass pw", "--user ann on", "--maxmemory 1gb", "--cluster-enabled yes", "--admin-port 7"] {
        let mut command = Command::new(CAIRN);
        command.args(["--port", "0", "--proxy-for", &address(free_port())]).args(flags.split(' '));
        let said = String::from_utf8(command.output().expect("it is built").stderr).expect("it prints text");
        let name = flags.split(' ').next().and_then(|flag| flag.strip_prefix("--")).expect("a flag");
        assert!(said.contains(&format!("{name} does not apply to a proxy-only node")), "{flags}: {said}");
    }
}

#[test]
#[ignore = "needs the previous release"]
fn a_proxy_serves_a_member_of_the_previous_release() {
    let Some(release) = released() else {
        return skip("previous-release", "its server was not built, because this checkout lacks its commit");
    };
    let member = lone_member(release, free_port(), &[]);
    let proxy = start(&[member.port], &[]);
    assert_eq!(proxy.client().run("INCR count"), Value::Integer(1));
    assert_eq!(member.client().run("GET count"), Value::bulk("1"));
}

#[test]
fn a_proxy_serves_servers_that_replicaof_has_joined() {
    let mut servers = [(); 3].map(|()| Server::start(&[]));
    // The first server opens its peer port only when it gets a replica.
    let proxy = launch(&[servers[0].port], &[]);
    for replica in &servers[1..] {
        assert_eq!(replica.client().run(&format!("REPLICAOF 127.0.0.1 {}", servers[0].port)), Value::ok());
    }
    wait_for("three voters", || (servers[0].info("raft_voters") == "3").then_some(()));
    wait_for("three members", || (answers(proxy.port) && proxy.info("proxy_members") == "3").then_some(()));
    let (mut client, mut listening) = (proxy.client(), subscriber(proxy.port));
    assert_eq!(client.run("INCR count"), Value::Integer(1));
    servers[0].kill();
    assert_eq!(client.run("INCR count"), Value::Integer(2));
    assert_eq!(Client::connect(servers[2].port).run("PUBLISH news joined"), Value::Integer(0));
    assert_eq!(next_message(&mut listening), "joined");
}

#[test]
#[ignore = "needs OpenSSL"]
fn a_proxy_uses_tls_between_nodes_and_obeys_acl_strict() {
    let authority = Authority::new();
    let [certificate, key, ca] = ["server.crt", "server.key", "ca.crt"].map(|file| authority.path(file));
    let tls =
        ["--tls-cluster", "yes", "--tls-cert-file", &certificate, "--tls-key-file", &key, "--tls-ca-cert-file", &ca];
    let mut trio = Trio::start(&tls);
    await_reason(&mut launch(&[trio.nodes[0].port], &[]), "TLS only");
    let proxy = start(&[trio.nodes[0].port], &[&tls[..], &["--acl-strict", "yes"]].concat());
    let mut client = proxy.client();
    assert_eq!(client.run("INCR count"), Value::Integer(1));
    trio.nodes.iter_mut().for_each(Server::kill);
    let refusal = wait_for("a refusal", || Some(client.run("PING")).filter(|reply| reply.is_error("")));
    assert_error(&refusal, "acl-strict");
    trio.nodes.iter_mut().for_each(Server::relaunch);
    wait_for("the members again", || answers(proxy.port).then_some(()));
    assert_eq!(client.run("INCR count"), Value::Integer(2));
}

#[test]
fn a_proxy_warns_if_only_the_members_have_an_audit_log() {
    let member = lone_member(CAIRN, free_port(), &["--audit-log-file", "stdout"]);
    let mut proxy = start(&[member.port], &[]);
    wait_for("the warning", || proxy.process().output().contains("set audit-log-file here too").then_some(()));
}

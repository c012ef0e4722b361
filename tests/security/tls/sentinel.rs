//! Masters, replicas and Sentinels that connect to each other with TLS.

use super::Authority;
use crate::harness::room::Room;
use crate::harness::server::{CAIRN, FILE, free_port};
use crate::harness::{Directory, Server, Value, wait_for};
use crate::operations::admin_cli::Admin;
use crate::sentinel::promotion::{await_reply, wipe};

/// Starts a process with these ports and these further lines in its file.
fn launch(authority: &Authority, [port, tls_port]: [u16; 2], lines: &str, arguments: &[&str]) -> Server {
    let [certificate, key, ca] = ["server.crt", "server.key", "ca.crt"].map(|file| authority.path(file));
    let files = format!("tls-cert-file {certificate}\ntls-key-file {key}\ntls-ca-cert-file {ca}");
    let directory = Directory::new();
    std::fs::write(directory.join(FILE), format!("{files}\ntls-port {tls_port}\ntls-replication yes\n{lines}\n"))
        .unwrap();
    let mut server = Server::launch(CAIRN, port, directory, arguments.iter().map(ToString::to_string).collect());
    wait_for("the start", || server.process().output().contains("Ready to accept connections").then_some(()));
    server
}

#[test]
#[ignore = "needs OpenSSL"]
fn a_sentinel_announces_its_tls_port() {
    let authority = Authority::new();
    for plain_port in [free_port(), 0] {
        let [master_port, sentinel_port] = [free_port(), free_port()];
        let master = launch(&authority, [free_port(), master_port], "", &[]);
        let mut listener = master.client();
        listener.run("SUBSCRIBE __sentinel__:hello");
        let monitor = format!("sentinel monitor shop 127.0.0.1 {master_port} 1");
        let _sentinel = launch(&authority, [plain_port, sentinel_port], &monitor, &["--sentinel"]);
        let hello = listener.reply().unwrap().elements()[2].text();
        assert!(hello.starts_with(&format!("127.0.0.1,{sentinel_port},")), "{hello}");
    }
}

#[test]
#[ignore = "needs OpenSSL"]
fn the_only_port_of_a_server_with_a_replica_cannot_change() {
    let (authority, port) = (Authority::new(), free_port());
    let _master = launch(&authority, [0, port], "", &[]);
    let replica = launch(&authority, [free_port(), free_port()], &format!("replicaof 127.0.0.1 {port}"), &[]);
    await_reply(replica.port, "INFO replication", "master_link_status:up");
    let change = redis::cmd("CONFIG").arg("SET").arg("tls-port").arg(free_port()).exec(&mut authority.redis_rs(port));
    assert!(change.unwrap_err().to_string().contains("the other nodes know this one by it"));
}

#[test]
#[ignore = "needs OpenSSL"]
fn a_stray_sentinel_without_a_tls_port_is_reported() {
    let (authority, port) = (Authority::new(), free_port());
    let master = launch(&authority, [free_port(), port], &format!("admin-port {}", free_port()), &[]);
    let monitor = format!("sentinel monitor shop 127.0.0.1 {port} 1");
    let [first, second] = [(); 2].map(|()| launch(&authority, [free_port(), 0], &monitor, &["--sentinel"]));
    wait_for("the other Sentinel", || first.client().run("SENTINEL SENTINELS shop").elements().pop());
    for line in ["SENTINEL REMOVE shop".to_owned(), format!("SENTINEL MONITOR shop 127.0.0.1 {} 1", free_port())] {
        assert!(!second.client().run(&line).is_error(""), "{line}");
    }
    Admin::of([&master]).await_status(5, &format!("is not watched by the Sentinel 127.0.0.1:{}", second.port));
}

#[test]
#[ignore = "needs OpenSSL"]
fn a_sentinel_finds_the_tls_port_of_a_server_that_has_both_ports() {
    let _room = Room::take(3);
    let authority = Authority::new();
    let [first, second] = [(); 2].map(|()| [free_port(), free_port()]);
    let mut master = launch(&authority, first, "", &[]);
    let _replica = launch(&authority, second, &format!("replicaof 127.0.0.1 {}", first[1]), &[]);
    let monitor = format!("sentinel monitor shop 127.0.0.1 {} 1", first[1]);
    let sentinel = launch(&authority, [free_port(), free_port()], &monitor, &["--sentinel"]);
    await_reply(sentinel.port, "SENTINEL CKQUORUM shop", "OK ");
    await_reply(master.port, "INFO replication", &format!("port={},", second[0]));

    wipe(&mut master);
    master.relaunch();
    let port_of_master = || sentinel.client().run("SENTINEL GET-MASTER-ADDR-BY-NAME shop");
    let expected = Value::Array(vec![Value::bulk("127.0.0.1"), Value::bulk(&second[1].to_string())]);
    wait_for("the new master", || (port_of_master() == expected).then_some(()));
    assert_eq!(sentinel.client().run("SENTINEL REPLICAS shop").elements().len(), 1);
}

//! The certificates and keys that OpenSSL generates by default, in every role. The tests of `pki` cover the invalid
//! cases.

use super::{Authority, s_client};
use crate::harness::nodes::Nodes;
use crate::harness::server::{CAIRN, free_port};
use crate::harness::tools::Valkey;
use crate::harness::{Directory, Server, Value, outside_program, wait_for};
use crate::replication::replicaof::{SOURCE, fill};

/// `ca` is self-signed with a P-521 key; `locked.key` holds that key encrypted with 3DES. `ca` has signed `client`,
/// which has version 1 before OpenSSL 3.2; `old.key` holds its RSA key in the traditional PEM encryption. `twin` has
/// the same name as `ca`.
fn files() -> Authority {
    let files = Authority(Directory::new(), "");
    let root = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-521 -subj /CN=localhost";
    for line in [
        &format!("{root} -passout pass:secret -keyout locked.key -out ca.crt"),
        &format!("{root} -nodes -keyout twin.key -out twin.crt"),
        "pkey -in locked.key -passin pass:secret -out ca.key",
        "req -newkey rsa:2048 -nodes -subj /CN=localhost/O=shop -keyout client.key -out client.csr",
        "x509 -req -in client.csr -CA ca.crt -CAkey ca.key -out client.crt",
        "rsa -traditional -des3 -in client.key -passout pass:secret -out old.key",
    ] {
        files.openssl(&line.split(' ').collect::<Vec<_>>());
    }
    files
}

/// The directives of a node that shows this certificate, each with this prefix.
fn directives(files: &Authority, prefix: &str, certificate: &str, key: &str) -> Vec<String> {
    let named = [("cert-file", certificate), ("key-file", key), ("ca-cert-file", "ca.crt")];
    let named = named.map(|(directive, file)| format!("{prefix}tls-{directive} {}", files.path(file)));
    named.into_iter().chain([format!("{prefix}tls-key-file-pass secret")]).collect()
}

fn flags(files: &Authority, certificate: &str, key: &str, more: &str) -> String {
    format!("{} {more}", directives(files, "--", certificate, key).join(" "))
}

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// Runs a program. Returns its output if it fails.
fn run(program: &str, line: &str) -> Result<(), String> {
    let output = outside_program(program).args(words(line)).output().expect("it starts");
    if output.status.success() { Ok(()) } else { Err(String::from_utf8_lossy(&output.stderr).into_owned()) }
}

#[test]
#[ignore = "needs OpenSSL, Redis 7 and redis-cli"]
fn the_defaults_of_openssl_work_in_every_role() {
    let files = files();
    as_a_server(&files);
    as_a_client(&files, ["ca.crt", "ca.key"], ["client.crt", "old.key"], "TLSv1.3");
    as_a_client(&files, ["client.crt", "client.key"], ["ca.crt", "locked.key"], "TLSv1.2");
    as_a_client(&files, ["ca.crt", "ca.key"], ["client.crt", "old.key"], "TLSv1.2");
    between_nodes(&files);
}

fn as_a_server(files: &Authority) {
    let [port, admin_port] = [(); 2].map(|()| free_port());
    let more = format!("--tls-port {port} --admin-port {admin_port} --tls-admin yes");
    let server = Server::start(&words(&flags(files, "ca.crt", "locked.key", &more)));
    for version in ["TLSv1.2", "TLSv1.3"] {
        fill(&mut server.client(), &[&format!("CONFIG SET tls-protocols {version}")]);
        for (name, is_accepted) in [("ca", true), ("client", true), ("twin", false)] {
            let ping = run("redis-cli", &format!("-e -p {port} {} PING", files.flags(name).join(" ")));
            assert_eq!(ping.is_ok(), is_accepted, "{name} with {version}: {ping:?}");
        }
    }
    let input = "PING\r\nQUIT\r\n";
    assert_eq!(s_client(files, port, "-curves=P-521", input), "+PONG\r\n+OK\r\n", "a key exchange on that curve");
    let status = |host: &str, authority: &str| {
        let [ca, certificate, key] = [authority, "client.crt", "client.key"].map(|file| files.path(file));
        let line = format!("--host {host}:{admin_port} --cacert {ca} --cert {certificate} --key {key} status");
        run(env!("CARGO_BIN_EXE_cairn-admin"), &line)
    };
    assert_eq!(status("localhost", "ca.crt"), Ok(()));
    assert!(status("127.0.0.1", "ca.crt").unwrap_err().contains("not valid for name"));
    assert!(status("localhost", "twin.crt").unwrap_err().contains("certificate: a signature is wrong"));
}

/// REPLICAOF, MIGRATE and an import connect to a real redis-server, which wants a certificate, too.
fn as_a_client(files: &Authority, theirs: [&str; 2], ours: [&str; 2], version: &str) {
    let port = free_port();
    let more = format!("--tls-port {port} --tls-protocols {version}");
    let source = Valkey::start_redis(&[&SOURCE[..], &words(&flags(files, theirs[0], theirs[1], &more))].concat());
    fill(&mut source.client(), &["SET followed 1"]);
    let server = Server::start(&words(&flags(files, ours[0], ours[1], "--tls-replication yes")));
    let mut client = server.client();
    fill(&mut client, &["SET migrated 1", &format!("MIGRATE 127.0.0.1 {port} migrated 0 10000")]);
    assert_eq!(source.client().run("GET migrated"), Value::bulk("1"));
    fill(&mut client, &[&format!("REPLICAOF 127.0.0.1 {port}")]);
    wait_for("a copy", || (client.run("GET followed") == Value::bulk("1")).then_some(()));

    let target = Server::start(&[]);
    let import = format!("--import rediss://localhost:{port} --to 127.0.0.1:{}", target.port);
    assert_eq!(run(CAIRN, &format!("{import} {}", directives(files, "--", ours[0], ours[1]).join(" "))), Ok(()));
    assert_eq!(target.client().run("GET followed"), Value::bulk("1"));
}

fn between_nodes(files: &Authority) {
    let mut lines = directives(files, "", "client.crt", "old.key");
    lines.push("tls-cluster yes".to_owned());
    let nodes = Nodes::launch_with(2, &lines.iter().map(String::as_str).collect::<Vec<_>>());
    let other = format!("CONFIG SET {}", directives(files, "", "ca.crt", "locked.key").join(" "));
    fill(&mut nodes.client(1), &[&other, &format!("CLUSTER MEET 127.0.0.1 {}", nodes.list[0].port)]);
    wait_for("a cluster", || (nodes.known(0).len() == 2 && nodes.known(1).len() == 2).then_some(()));
}

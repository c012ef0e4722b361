//! CAs that do not vouch for a certificate that they have signed. The tests of `pki` have all their limits.

use std::fs;
use std::process::Command;

use super::{Authority, open_tls};
use crate::backup::tool::Tool;
use crate::harness::nodes::address;
use crate::harness::server::{CAIRN, answers, free_port};
use crate::harness::{Directory, Server, Value, outside_program, wait_for};

/// Sets up `openssl ca`, and returns a function that runs it.
fn revoking_ca(authority: &Authority) -> impl Fn(&[&str]) {
    fs::write(authority.path("ca.cnf"), "[ca]\ndefault_ca=x\n[x]\ndatabase=index\ndefault_md=sha256\n").unwrap();
    fs::write(authority.path("index"), "").unwrap();
    |arguments| {
        authority.openssl(&[&["ca", "-config", "ca.cnf", "-cert", "ca.crt", "-keyfile", "ca.key"], arguments].concat());
    }
}

#[test]
#[ignore = "needs OpenSSL"]
fn a_node_closes_its_links_to_a_revoked_sidecar() {
    let authority = Authority::new();
    authority.sign("other", "other", &[]);
    let [certificate, key, ca] = ["server.crt", "server.key", "ca.crt"].map(|file| authority.path(file));
    let port = free_port();
    let flags = format!(
        "--tls-cluster yes --tls-ca-cert-file {ca} --tls-cert-file {certificate} --tls-key-file {key} --initial-members {}",
        address(port)
    );
    let server = Server::launch(CAIRN, port, Directory::new(), flags.split(' ').map(str::to_owned).collect());
    wait_for("a server", || answers(port).then_some(()));
    let [certificate, key, ca] = ["other.crt", "other.key", "ca.crt"].map(|file| authority.path(file));
    let tls =
        ["--tls-cluster", "yes", "--tls-cert-file", &certificate, "--tls-key-file", &key, "--tls-ca-cert-file", &ca];
    let sidecar =
        Server::start(&[&tls[..], &["--proxy-timeout", "1000", "--proxy-for", &address(server.port)]].concat());
    let mut client = sidecar.client();
    wait_for("a write", || (client.run("SET key 1") == Value::ok()).then_some(()));
    let ca = revoking_ca(&authority);
    ca(&["-revoke", "other.crt"]);
    ca(&["-gencrl", "-crldays", "1", "-out", "ca.crl"]);
    assert_eq!(server.client().run(&format!("CONFIG SET tls-crl-file {}", authority.path("ca.crl"))), Value::ok());
    assert!(client.run("SET key 2").is_error(""));
    assert_eq!(server.client().run("GET key").text(), "1");
}

#[test]
#[ignore = "needs OpenSSL and redis-cli"]
fn a_client_is_refused_once_the_revocation_list_has_its_certificate() {
    let authority = Authority::new();
    authority.sign("other", "other", &[]);
    let ca = revoking_ca(&authority);
    let publish = || ca(&["-gencrl", "-crldays", "1", "-out", "ca.crl"]);
    publish();
    let mut server = authority.server_with(&["--tls-crl-file", &authority.path("ca.crl")]);
    let mut client = server.client();
    let port = open_tls(&mut client);
    let is_admitted = |name: &str| {
        let mut ping = outside_program("redis-cli");
        ping.args(authority.flags(name)).args(["-p", &port.to_string(), "PING"]);
        ping.output().unwrap().stdout == b"PONG\n"
    };
    assert!(is_admitted("client"));

    // Another file that does not load holds back no revocation.
    fs::rename(authority.path("server.key"), authority.path("moved.key")).unwrap();
    ca(&["-revoke", "client.crt"]);
    publish();
    wait_for("the refusal", || (!is_admitted("client")).then_some(()));
    fs::rename(authority.path("moved.key"), authority.path("server.key")).unwrap();
    assert!(is_admitted("other"));
    wait_for("the reason", || server.process().output().contains("it is in tls-crl-file").then_some(()));

    let reply = client.run(&format!("CONFIG SET tls-crl-file {}", authority.path("ca.crt")));
    assert!(reply.text().contains("there is no revocation list in it"), "{reply:?}");
    assert!(!is_admitted("client"));
    assert_eq!(client.call(&[b"CONFIG", b"SET", b"tls-crl-file", b""]), Value::ok());
    assert!(is_admitted("client"));

    let [cacert, crl, cert, key] = ["ca.crt", "ca.crl", "other.crt", "other.key"].map(|file| authority.path(file));
    let backup = format!("backup b --from 127.0.0.1:{port} --cacert {cacert} --crl {crl} --cert {cert} --key {key}");
    Tool::new().does(&backup, &[]);
    ca(&["-revoke", "server.crt"]);
    publish();
    Tool::new().fails(&backup, &["revoked"]);
}

#[test]
#[ignore = "needs OpenSSL"]
fn the_check_of_a_configuration_names_a_ca_that_would_cut_peers_off() {
    let authority = Authority::new();
    let renewed = ["req", "-x509", "-key", "ca.key", "-subj", "/CN=ca", "-addext", "extendedKeyUsage=clientAuth"];
    authority.openssl(&[&renewed[..], &["-out", "apps.crt"]].concat());
    let check = |ca: &str, encrypts_peers: &str| {
        let [certificate, key, ca] = ["server.crt", "server.key", ca].map(|file| authority.path(file));
        let mut command = Command::new(CAIRN);
        command.args(["--check-config", "--tls-cluster", encrypts_peers, "--tls-ca-cert-file", &ca]);
        let output = command.args(["--tls-cert-file", &certificate, "--tls-key-file", &key]).output().unwrap();
        (output.status.success(), String::from_utf8(output.stderr).unwrap())
    };
    assert_eq!(check("ca.crt", "yes"), (true, String::new()));
    let (passes, said) = check("apps.crt", "no");
    assert!(passes && said.contains("apps.crt, line 1") && said.contains("lacks serverAuth"), "{said}");
    let (passes, said) = check("client.crt", "no");
    assert!(passes && said.contains("client.crt, line 1") && said.contains("lacks CA:TRUE"), "{said}");
    assert!(!check("server.crt", "no").1.contains("may be refused"));
    let (passes, said) = check("apps.crt", "yes");
    assert!(!passes && said.contains("other nodes will refuse") && said.contains("lacks serverAuth"), "{said}");
}

#[test]
#[ignore = "needs OpenSSL"]
fn a_session_is_not_resumed_after_its_certificate_has_expired() {
    let authority = Authority::new();
    let server = authority.server();
    let port = open_tls(&mut server.client());
    let configuration = "[ca]\ndefault_ca=x\n[x]\ndatabase=index\ndefault_md=sha256\nserial=s\npolicy=p\nx509_extensions=e\n\
        [p]\ncommonName=supplied\n[e]\nbasicConstraints=CA:FALSE\n";
    for (file, text) in [("ca.cnf", configuration), ("index", ""), ("input", "PING\r\nQUIT\r\n")] {
        fs::write(authority.path(file), text).unwrap();
    }
    authority.request("brief", &["-out", "brief.csr"]);
    let end = outside_program("date").args(["-u", "-d", "8 seconds", "+%y%m%d%H%M%SZ"]).output().unwrap().stdout;
    let sign =
        "ca -batch -config ca.cnf -cert ca.crt -keyfile ca.key -rand_serial -outdir . -in brief.csr -out brief.crt";
    let sign = format!("{sign} -enddate {}", String::from_utf8_lossy(&end));
    authority.openssl(&sign.split_whitespace().collect::<Vec<_>>());
    let is_admitted = |options: &str| {
        let mut client = outside_program("openssl");
        client.args(format!("s_client -quiet -connect 127.0.0.1:{port} {options}").split(' '));
        client.current_dir(authority.path("")).stdin(fs::File::open(authority.path("input")).unwrap());
        client.output().unwrap().stdout.starts_with(b"+PONG")
    };
    assert!(is_admitted("-cert brief.crt -key brief.key -sess_out session"));
    assert!(is_admitted("-sess_in session"));
    wait_for("an expired certificate", || (!is_admitted("-cert brief.crt -key brief.key")).then_some(()));
    assert!(!is_admitted("-sess_in session"));
}

//! `cairn-admin status` reports the TLS settings with which a restart would cut a node off from the others.

use std::fs;

use super::Authority;
use crate::harness::Value;
use crate::harness::nodes::{FREE_PORT, Nodes};
use crate::harness::server::FILE;
use crate::harness::trio::Trio;
use crate::operations::admin_cli::Admin;

const LACKS_CERTIFICATE: &str = "would restart without the certificate";

fn load_files(authority: &Authority) -> String {
    let [certificate, key, ca] = ["server.crt", "server.key", "ca.crt"].map(|file| authority.path(file));
    format!("CONFIG SET tls-cert-file {certificate} tls-key-file {key} tls-ca-cert-file {ca}")
}

#[test]
#[ignore = "needs OpenSSL"]
fn certificates_that_a_restart_would_lose_or_change_are_problems() {
    let (authority, foreign) = (Authority::new(), Authority::new());
    let nodes = Nodes::create_with(3, 0, &[&format!("admin-port {FREE_PORT}")]);
    let admin = Admin::of(&nodes.list);
    let file = nodes.list[1].directory().join(FILE);
    let says_with = |lines: &str, text: &str| {
        let saved = fs::read_to_string(&file).unwrap();
        fs::write(&file, format!("{saved}\n{lines}\n")).unwrap();
        admin.await_status(5, text);
        fs::write(&file, saved).unwrap();
    };
    let [certificate, key, ca] = ["server.crt", "server.key", "ca.crt"].map(|file| foreign.path(file));
    let (identity, trust) =
        (format!("tls-cert-file {certificate}\ntls-key-file {key}"), format!("tls-ca-cert-file {ca}"));
    says_with(&format!("{identity}\n{trust}\ntls-cluster yes"), "which the other nodes may lack");

    (0..3).for_each(|at| assert_eq!(nodes.client(at).run(&load_files(&authority)), Value::ok()));
    admin.await_well();
    for line in ["CONFIG SET tls-cluster yes", "CONFIG REWRITE"] {
        assert_eq!(nodes.client(0).run(line), Value::ok());
    }
    admin.await_status(5, LACKS_CERTIFICATE);
    admin.does("set tls-cluster yes --save");
    admin.await_well();
    says_with(&identity, "refuse the certificate of its tls-cert-file");
    says_with(&trust, "refuse the certificates that the nodes use now");
    admin.await_well();
}

#[test]
#[ignore = "needs OpenSSL"]
fn a_server_without_a_file_would_lose_the_certificates_of_config_set() {
    let authority = Authority::new();
    let trio = Trio::start(&["--admin-port", FREE_PORT]);
    let admin = Admin::of(&trio.nodes);
    admin.await_well();
    trio.nodes.iter().for_each(|node| assert_eq!(node.client().run(&load_files(&authority)), Value::ok()));
    admin.does("set tls-cluster yes");
    admin.await_status(5, LACKS_CERTIFICATE);
}

//! The users and passwords that a restore brings back.

use std::fs;

use super::histories::{moment, wipe};
use crate::backup::tool::Tool;
use crate::harness::nodes::{Nodes, address};
use crate::harness::server::FILE;
use crate::harness::{Client, Server, TIMEOUT, Value, wait_for, wire};
use crate::replication::replicaof::fill;

#[test]
fn a_directory_that_is_restored_from_a_cluster_keeps_the_password_of_default() {
    let (tool, nodes, mut server) = (Tool::new(), Nodes::create(3, 0), Server::start(&[]));
    fill(&mut nodes.client(nodes.master_of(0, "a")), &["SET a 1", "ACL SETUSER default >secret -flushall"]);
    tool.does(&format!("backup backups --from redis://:secret@{}", address(nodes.list[0].port)), &[]);
    tool.does(&format!("restore backups --dir {}", wipe(&mut server)), &[]);
    server.relaunch();
    let mut client = wait_for("a connection", || Client::try_connect(wire::local(server.port), TIMEOUT).ok());
    let refusal = client.run("GET a");
    assert!(refusal.is_error("NOAUTH"), "{refusal:?}");
    assert_eq!(client.run("AUTH secret"), Value::ok());
    wait_for("the key", || (client.run("GET a") == Value::bulk("1")).then_some(()));
    assert!(client.run("FLUSHALL").is_error("NOPERM"));
}

#[test]
fn a_moment_has_its_own_users_or_a_warning() {
    let (tool, nodes) = (Tool::new(), Nodes::create(3, 0));
    let backup = |into: &str| drop(tool.does(&format!("backup {into} --from {}", address(nodes.list[0].port)), &[]));
    let restore = |from: &str, at: &str| {
        let said = tool.does(&format!("restore {from} --at {at} --files out"), &[]);
        let users = fs::read_to_string(tool.0.join("out/users.acl")).expect("it is restored");
        fs::remove_dir_all(tool.0.join("out")).expect("it is the test's");
        (users.contains("user early"), users.contains("user late"), said.contains("no backup has seen the users"))
    };
    fill(&mut nodes.client(nodes.master_of(0, "a")), &["ACL SETUSER early on >secret", "SET a 1"]);
    let unchanged = moment();
    backup("both");
    assert_eq!(restore("both", &unchanged), (true, false, false));
    let at = moment();
    fill(&mut nodes.client(0), &["ACL SETUSER late on nopass", "ACL DELUSER early"]);
    ["both", "last"].into_iter().for_each(backup);
    assert_eq!(restore("both", &at), (true, false, true));
    assert_eq!(restore("last", &at), (false, true, true));
    let target = Server::start(&[]);
    let into = format!("restore last --at {at} --into {}", address(target.port));
    tool.fails(&into, &["no backup has seen the users", "Nothing was changed"]);
    tool.does(&format!("{into} --skip-users"), &[]);
    assert_eq!(target.client().run("ACL USERS").elements(), [Value::bulk("default")]);
}

#[test]
fn a_backup_without_a_password_does_not_open_a_server_that_its_files_protect() {
    check_that_file_protects("user default on >secret ~* +@all\n", &[]);
    check_that_file_protects("requirepass secret\n", &["ACL SETUSER default >old", "ACL SETUSER default nopass"]);
}

fn check_that_file_protects(file: &str, changes: &[&str]) {
    let (tool, mut server) = (Tool::new(), Server::start(&[]));
    fill(&mut server.client(), &[&["SET a 1", "ACL SETUSER ann on >hers ~* +get"], changes].concat());
    tool.does(&format!("backup backups --from {}", address(server.port)), &[]);
    tool.does(&format!("restore backups --dir {}", wipe(&mut server)), &[]);
    fs::write(server.directory().join(FILE), file).expect("it is the test's");
    for login in ["AUTH secret", "AUTH ann hers"] {
        server.relaunch();
        let mut client = wait_for("a connection", || Client::try_connect(wire::local(server.port), TIMEOUT).ok());
        assert!(client.run("GET a").is_error("NOAUTH"));
        wait_for("the login", || (client.run(login) == Value::ok()).then_some(()));
        wait_for("the key", || (client.run("GET a") == Value::bulk("1")).then_some(()));
        assert!(server.client().run("GET a").is_error("NOAUTH"));
        server.kill();
    }
}

#[test]
fn a_restore_without_users_leaves_a_changed_password_to_the_files() {
    let (tool, mut server) = (Tool::new(), Server::start(&[]));
    fill(&mut server.client(), &["SET a 1", "ACL SETUSER ann on >hers ~* +get", "ACL SETUSER default >old"]);
    tool.does(&format!("backup backups --from redis://:old@{}", address(server.port)), &[]);
    tool.does("restore backups --dir other", &["restore with --skip-users"]);
    tool.does(&format!("restore backups --skip-users --dir {}", wipe(&mut server)), &[]);
    fs::write(server.directory().join(FILE), "requirepass new\n").expect("it is the test's");
    server.relaunch();
    let mut client = wait_for("a connection", || Client::try_connect(wire::local(server.port), TIMEOUT).ok());
    assert_eq!(client.run("AUTH new"), Value::ok());
    wait_for("the key", || (client.run("GET a") == Value::bulk("1")).then_some(()));
    for login in ["AUTH old", "AUTH ann hers"] {
        assert!(client.run(login).is_error("WRONGPASS"), "{login}");
    }
}

#[test]
fn a_restore_names_or_deletes_a_user_that_the_target_still_has() {
    let (tool, server, target) = (Tool::new(), Server::start(&[]), Server::start(&[]));
    fill(&mut server.client(), &["SET a 1", "ACL SETUSER fired on >his", "ACL DELUSER fired"]);
    fill(&mut target.client(), &["ACL SETUSER fired on >his ~* +get"]);
    tool.does(&format!("backup backups --from {}", address(server.port)), &[]);
    tool.does(&format!("restore backups --into {}", address(target.port)), &["can still log in to the target: fired"]);
    assert_eq!(target.client().run("AUTH fired his"), Value::ok());
    let mirror = format!("restore backups --into {} --replace --mirror-users", address(target.port));
    tool.does(&mirror, &["deletes these users of the target: fired"]);
    assert!(target.client().run("AUTH fired his").is_error("WRONGPASS"));
}

#[test]
fn the_requirepass_of_the_named_node_is_backed_up_although_others_have_none() {
    let (tool, nodes) = (Tool::new(), Nodes::create(3, 0));
    for (at, node) in nodes.list.iter().enumerate() {
        let mut client = node.client();
        fill(&mut client, &["CONFIG SET requirepass secret", "AUTH secret"]);
        tool.does(&format!("backup backups{at} --from redis://default:secret@{}", address(node.port)), &[]);
        tool.does(&format!("restore backups{at} --files out{at}"), &[]);
        let users = fs::read_to_string(tool.0.join(&format!("out{at}/users.acl"))).expect("it is restored");
        assert!(!users.contains("nopass"), "{users}");
        assert_eq!(client.call(&[b"CONFIG", b"SET", b"requirepass", b""]), Value::ok());
    }
}

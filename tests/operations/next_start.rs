//! `cairn-admin status` reports the files that would stop a node's next start.

use std::fs;

use super::health::alone;
use crate::harness::server::FILE;
use crate::harness::{Directory, Value};

#[test]
fn an_aclfile_that_would_stop_the_next_start_is_a_problem() {
    let files = Directory::new();
    let path = files.join("users.acl");
    fs::write(&path, "user ann on +get\n").unwrap();
    let (server, admin) = alone(&format!("--aclfile {}", path.display()));
    admin.says("status", 0, "OK");
    fs::write(&path, "user ann on +nosuch\n").unwrap();
    admin.says("status", 5, "its aclfile does not load");
    assert_eq!(server.client().run("ACL SAVE"), Value::ok());
    admin.says("status", 0, "OK");
}

#[test]
fn a_missing_directory_that_would_stop_the_next_start_is_a_problem() {
    let logs = Directory::new();
    let (_server, admin) = alone(&format!("--logfile {}", logs.join("cairn.log").display()));
    admin.says("status", 0, "OK");
    fs::remove_dir_all(logs.path()).unwrap();
    admin.says("status", 5, "the directory of its logfile is missing");
    fs::create_dir(logs.path()).unwrap();
    admin.says("status", 0, "OK");
}

#[test]
fn a_configuration_file_that_would_stop_the_next_start_is_a_problem() {
    let (mut server, admin) = alone("");
    let file = server.directory().join(FILE);
    fs::write(&file, "timeout 100\n").unwrap();
    server.kill();
    server.restart();
    admin.await_status(0, "OK");
    fs::write(&file, "timeout 100\nmaxclients many\n").unwrap();
    admin.says("status", 5, ", line 2");
    fs::remove_file(&file).unwrap();
    admin.says("status", 5, "could not start again, because of its configuration");
    fs::write(&file, "timeout 200\n").unwrap();
    admin.says("status", 0, "OK");
}

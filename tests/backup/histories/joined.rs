//! Backups of a server that has joined another one. Its log is that of the other server, also for the time before.

use super::moment;
use crate::backup::tool::Tool;
use crate::harness::nodes::address;
use crate::harness::{Server, Value, wait_for};
use crate::replication::replicaof::fill;
use crate::sentinel::promotion::ask;

/// Waits until a server, which may be restarting, has the keys of the master.
fn await_keys(server: &Server) {
    wait_for("the master's keys", || ask(server.port, "EXISTS a b").filter(|count| *count == Value::Integer(2)));
}

/// Joins `server` to `master`. Returns a time before that.
fn join(server: &Server, master: &Server) -> String {
    fill(&mut master.client(), &["SET a 1", "SET b 2"]);
    let before = moment();
    assert_eq!(server.client().run(&format!("REPLICAOF 127.0.0.1 {}", master.port)), Value::ok());
    await_keys(server);
    before
}

#[test]
fn a_time_at_which_the_server_had_its_own_data_is_refused() {
    let (tool, mut server, master) = (Tool::new(), Server::start(&[]), Server::start(&[]));
    fill(&mut server.client(), &["SET own 1", "DEL own"]);
    let before = join(&server, &master);
    let after = moment();
    server.kill();
    server.restart();
    await_keys(&server);
    tool.does(&format!("backup backups --from {}", address(server.port)), &[]);

    let restore = format!("restore backups --files out --dry-run --at {before}");
    let refusal = tool.fails(&restore, &["had data of its own"]);
    let name = refusal.split("--backup ").nth(1).and_then(|rest| rest.split(". ").next()).expect("a way out");
    tool.does(&format!("{restore} --backup {name}"), &["WARNING: the server had data of its own"]);
    tool.does(&format!("restore backups --files out --at {after}"), &["backup: 2 in database 0"]);
    let listed = tool.does("backups backups", &[]);
    assert!(listed.split(' ').nth(1).is_some_and(|first| first > before.as_str()), "{listed}");
}

#[test]
fn a_replica_that_began_empty_has_the_earlier_times_of_its_master() {
    let (tool, server, master) = (Tool::new(), Server::start(&[]), Server::start(&[]));
    let before = join(&server, &master);
    tool.does(&format!("backup backups --from {}", address(server.port)), &[]);
    tool.does(&format!("restore backups --files out --at {before}"), &["backup: 2 in database 0"]);
}

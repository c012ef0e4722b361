//! A continuous backup whose `--from` server is lost.

use rustix::process::Signal;

use super::{Follower, moment, wipe};
use crate::backup::tool::Tool;
use crate::harness::nodes::address;
use crate::harness::{Server, Value, wait_for};
use crate::replication::replicaof::fill;
use crate::sentinel::promotion::{await_increment, await_reply};

fn start_master() -> Server {
    let master = Server::start(&[]);
    fill(&mut master.client(), &["SET a copied"]);
    master
}

fn start_replica(master: &Server) -> Server {
    let replica = Server::start(&[]);
    assert_eq!(replica.client().run(&format!("REPLICAOF 127.0.0.1 {}", master.port)), Value::ok());
    await_reply(replica.port, "GET a", "copied");
    wait_for("its link", || (replica.info("master_link_status") == "up").then_some(()));
    replica
}

fn promote(replica: &Server) {
    assert_eq!(replica.client().run("REPLICAOF NO ONE"), Value::ok());
    await_increment(replica.port);
}

#[test]
fn it_follows_the_promoted_replica_and_not_an_empty_server_at_the_old_address() {
    let (tool, mut master) = (Tool::new(), start_master());
    let replica = start_replica(&master);
    let follower = Follower::start(&tool, master.port);
    follower.1.stop();
    wipe(&mut master);
    promote(&replica);
    master.restart();
    follower.1.signal(Signal::CONT);
    follower.await_line("another backup begins");
    follower.catch_up();
    let at = moment();
    follower.catch_up();
    tool.does(&format!("restore backups --files out --at {at}"), &["backup: 2 in database 0"]);
}

#[test]
fn it_exits_if_only_an_empty_server_at_the_old_address_answers() {
    let (tool, mut master) = (Tool::new(), start_master());
    let mut replica = start_replica(&master);
    let mut follower = Follower::start(&tool, master.port);
    replica.kill();
    wipe(&mut master);
    master.restart();
    assert!(!follower.1.end().success());
    follower.await_line("is another server or cluster now");
    assert_eq!(follower.catalog().backups.len(), 1);
}

#[test]
fn it_exits_and_names_a_new_master_that_it_has_never_known() {
    let (tool, mut master) = (Tool::new(), start_master());
    let mut follower = Follower::start(&tool, master.port);
    follower.1.stop();
    let replica = start_replica(&master);
    master.kill();
    promote(&replica);
    master.relaunch();
    follower.1.signal(Signal::CONT);
    assert!(!follower.1.end().success());
    follower.await_line(&format!("{} is the master", address(replica.port)));
}

//! What the tools tell an operator about other histories.

use super::{Follower, copy_disk, moment, roll_back};
use crate::backup::tool::Tool;
use crate::harness::nodes::{Nodes, address};
use crate::harness::server::{CAIRN, answers, free_port};
use crate::harness::{Directory, Server, Value, wait_for};
use crate::operations::admin_cli::Admin;
use crate::replication::replicaof::fill;
use crate::sentinel::promotion::await_reply;

#[test]
fn the_suggested_times_lie_outside_the_gaps_of_all_shards() {
    let tool = Tool::new();
    let mut nodes = Nodes::create_with(3, 0, &["cluster-replication-factor 1"]);
    // One key of each shard. The first shard's gap begins first and ends first.
    let masters = ["b", "c", "a"].map(|key| (key, nodes.master_of(0, key)));
    for (key, master) in masters {
        fill(&mut nodes.client(master), &[&format!("SET {key} 1")]);
        moment();
    }
    nodes.list.iter_mut().for_each(Server::kill);
    let at = moment();
    for (_, master) in masters {
        nodes.list[master].relaunch();
        moment();
    }
    nodes.await_whole();
    tool.does(&format!("backup backups --from {}", address(nodes.list[0].port)), &[]);
    let restore = |at: &str| format!("restore backups --files out --dry-run --at {at}");
    let refusal = tool.fails(&restore(&at), &[" or --at "]);
    for choice in refusal.split("--at ").skip(1) {
        tool.does(&restore(choice.split([' ', ',']).next().expect("a time")), &[]);
    }
}

#[test]
fn a_backup_of_another_server_warns_once() {
    let tool = Tool::new();
    let servers = [(); 2].map(|()| Server::start(&[]));
    let warns = |at: usize| {
        let said = tool.does(&format!("backup backups --from {}", address(servers[at].port)), &[]);
        said.contains("WARNING: the data does not continue")
    };
    assert_eq!([0, 0, 1, 1].map(warns), [false, false, true, false]);
}

#[test]
#[ignore = "slow"]
fn a_continuous_backup_exits_if_it_cannot_copy_a_shard_that_takes_writes() {
    let tool = Tool::new();
    let directives = ["admin-port FREE-PORT", "cluster-node-timeout 2000", "cluster-require-full-coverage no"];
    let mut nodes = Nodes::create_with(3, 0, &directives);
    let admin = Admin::of(&nodes.list[..1]);
    admin.await_well();
    let mut follower = Follower::start(&tool, nodes.list[0].port);
    let shard = follower.catalog().backups[0].manifest.shards[0].id.clone();
    nodes.list[1..].iter_mut().for_each(Server::kill);
    wait_for("the recovery of one shard", || (admin.run(&format!("recover {shard} --force")).0 == 0).then_some(()));
    follower.await_line("NO shard is copied");
    assert!(!follower.1.end().success());
}

#[test]
fn a_restore_asks_between_a_server_and_its_clone() {
    let tool = Tool::new();
    let [mut original, mut clone] = [(); 2].map(|()| Server::start(&[]));
    fill(&mut original.client(), &["SET a common"]);
    roll_back(&mut clone, &copy_disk(&mut original));
    fill(&mut clone.client(), &["SET a staging"]);
    fill(&mut original.client(), &["SET a production"]);
    let at = moment();
    tool.does(&format!("backup backups --from {}", address(clone.port)), &[]);
    tool.does(&format!("backup backups --from {}", address(original.port)), &["does not continue"]);
    tool.fails(&format!("restore backups --files out --at {at}"), &["two servers or clusters ran"]);
}

#[test]
fn a_replicaof_line_does_not_erase_restored_data() {
    let (tool, old) = (Tool::new(), Server::start(&[]));
    fill(&mut old.client(), &["SET a 1"]);
    tool.does(&format!("backup backups --from {}", address(old.port)), &[]);
    fill(&mut old.client(), &["FLUSHALL"]);
    let home = Directory::new();
    tool.does(&format!("restore backups --dir {}", home.join("data").display()), &[]);
    let source = format!("127.0.0.1 {}", old.port);
    let mut restored = Server::launch(CAIRN, free_port(), home, vec!["--replicaof".to_owned(), source.clone()]);
    assert!(!restored.process().end().success());
    assert!(restored.process().output().contains("replicaof would replace the restored data"));
    restored.replace_argument(&source, "no one");
    restored.relaunch();
    wait_for("the start", || answers(restored.port).then_some(()));
    assert_eq!(restored.client().run("GET a"), Value::bulk("1"));

    // After the first start, the directive is the operator's choice.
    restored.replace_argument("no one", &source);
    restored.kill();
    restored.restart();
    await_reply(restored.port, "INFO replication", "master_link_status:up");
}

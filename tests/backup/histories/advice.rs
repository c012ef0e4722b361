//! What the tools tell an operator about other histories.

use super::moment;
use crate::backup::tool::Tool;
use crate::harness::Server;
use crate::harness::nodes::{Nodes, address};
use crate::replication::replicaof::fill;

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

//! `cairn-admin recover` in a running cluster. The simulator's mode `--recovery` adds faults during the recovery.

use std::path::Path;

use crate::backup::tool::Tool;
use crate::harness::nodes::{Nodes, address};
use crate::harness::server::{CAIRN, Process, answers, free_port};
use crate::harness::{Directory, Server, Value, wait_for};
use crate::operations::admin_cli::{Admin, port_of};
use crate::operations::metrics::{metric, page};
use crate::sentinel::promotion::await_reply;

const KEYS: usize = 30;
const DIRECTIVES: [&str; 4] =
    ["admin-port FREE-PORT", "http-port FREE-PORT", "cluster-node-timeout 2000", "cluster-require-full-coverage no"];

/// Runs a command on the first of these nodes that serves its key.
fn run(nodes: &Nodes, places: &[usize], line: &str) -> Value {
    let served = |at: &usize| nodes.ask(*at, line).filter(|reply| !matches!(reply, Value::Error(_)));
    wait_for(line, || places.iter().find_map(served))
}

fn set_all(nodes: &Nodes, places: &[usize], value: &str) {
    (0..KEYS).for_each(|number| assert_eq!(run(nodes, places, &format!("SET key:{number} {value}")), Value::ok()));
}

/// How many keys have this value.
fn count(nodes: &Nodes, places: &[usize], value: &str) -> usize {
    (0..KEYS).filter(|number| run(nodes, places, &format!("GET key:{number}")) == Value::bulk(value)).count()
}

/// Waits until all replicas have all writes. Returns the slots and the nodes of the first shard.
fn first_shard(nodes: &Nodes, admin: &Admin) -> (String, Vec<usize>) {
    let shards = wait_for("replicas without a lag", || {
        let shards = admin.json("shards").as_array()?.clone();
        let mut replicas = shards.iter().flat_map(|shard| shard["replicas"].as_array().into_iter().flatten());
        replicas.all(|replica| replica["lag_entries"] == 0).then_some(shards.clone())
    });
    let place =
        |replica: &serde_json::Value| nodes.list.iter().position(|node| replica["address"] == address(node.port));
    let places = shards[0]["replicas"].as_array().into_iter().flatten().filter_map(place).collect();
    (shards[0]["slots"].as_str().expect("a text").replace(' ', ","), places)
}

/// The backups of superseded replicas that a status names.
fn saved_copies(status: &str) -> Vec<String> {
    let path = |line: &str| Some(line.split_once("which the backup ")?.1.strip_suffix(" has")?.to_owned());
    status.lines().filter_map(path).collect()
}

/// The two form a majority of the old groups, and nobody is ever reported as failed.
#[test]
#[ignore = "slow"]
fn paused_nodes_learn_of_a_recovery_although_they_elect_leaders() {
    let mut nodes = Nodes::create_with(3, 0, &["admin-port FREE-PORT", "cluster-node-timeout 600000"]);
    let admin = Admin::of(&nodes.list[2..]);
    admin.await_well();
    set_all(&nodes, &[0, 1, 2], "old");
    first_shard(&nodes, &admin);
    nodes.list[..2].iter_mut().for_each(|node| node.process().stop());
    admin.await_status(6, "`cairn-admin recover`");
    admin.does("recover --force");
    set_all(&nodes, &[2], "new");
    nodes.list[..2].iter_mut().for_each(|node| node.process().signal(rustix::process::Signal::CONT));
    for node in &mut nodes.list[..2] {
        wait_for("the news", || node.process().output().contains("the metadata group was recovered").then_some(()));
    }
    admin.await_well();
    assert_eq!(count(&nodes, &[0, 1, 2], "new"), KEYS);
}

#[test]
#[ignore = "slow"]
fn one_survivor_of_three_continues_and_the_others_return_empty() {
    let mut nodes = Nodes::create_with(3, 0, &DIRECTIVES);
    let (all, admin, http) = ([0, 1, 2], Admin::of(&nodes.list[2..]), port_of(&nodes.list[2], "http-port"));
    admin.await_well();
    set_all(&nodes, &all, "old");
    first_shard(&nodes, &admin);
    assert_eq!(page(http, "/startupz").1, "ok\n");
    admin.says("recover --force", 1, "nothing to recover");

    nodes.list[0].kill();
    wait_for("a rollout that waits", || page(http, "/startupz").1.contains("2 of 3 voters").then_some(()));
    nodes.list[1].kill();
    admin.await_status(6, "`cairn-admin recover`");
    wait_for("the metric of an outage", || (metric(http, "cairn_slots_unavailable") == Some(16384.0)).then_some(()));
    assert!(page(http, "/readyz").0.contains("503"));
    admin.says("shards", 0, "(no leader, log ends at");
    admin.says(&format!("replace {} 127.0.0.1:1 --dry-run", address(nodes.list[0].port)), 1, "cairn-admin recover");
    admin.says("recover", 1, "Confirm that with --force");
    admin.says("recover --dry-run", 0, &format!("metadata group from the copy on {}", address(nodes.list[2].port)));
    admin.does("recover --force");
    assert_eq!(count(&nodes, &[2], "old"), KEYS);
    admin.says("history", 0, "an operator has recovered the metadata group");
    set_all(&nodes, &[2], "new");
    nodes.list[2].kill();
    nodes.list[2].relaunch();
    assert_eq!(count(&nodes, &[2], "new"), KEYS);

    // Together, the lost nodes would be a majority of every former group.
    nodes.list[..2].iter_mut().for_each(Server::relaunch);
    assert_eq!(count(&nodes, &all, "new"), KEYS);
    admin.await_well();
    nodes.list[2].kill();
    assert_eq!(count(&nodes, &[0, 1], "new"), KEYS);
}

#[test]
#[ignore = "slow"]
fn lost_nodes_save_the_writes_that_they_have_taken_without_the_survivor() {
    let mut nodes = Nodes::create_with(3, 0, &DIRECTIVES);
    let admin = Admin::of(&nodes.list[2..]);
    admin.await_well();
    set_all(&nodes, &[0, 1, 2], "old");
    first_shard(&nodes, &admin);
    nodes.list[..2].iter_mut().for_each(Server::kill);
    admin.await_status(6, "`cairn-admin recover`");
    admin.does("recover --force");
    admin.await_status(5, "start it only while the survivors of the recovery run");
    nodes.list[2].kill();
    nodes.list[..2].iter_mut().for_each(Server::relaunch);
    set_all(&nodes, &[0, 1], "doomed");

    // One learns of the recovery at its start, and cannot save at first. The other one learns of it while it runs.
    nodes.list[0].kill();
    let obstacle = nodes.list[0].directory().join("data/superseded.new");
    std::fs::write(&obstacle, "").expect("it is the test's");
    nodes.list[2].restart();
    nodes.list[0].relaunch();
    wait_for("a problem", || admin.run("status").1.contains("cannot save them").then_some(()));
    std::fs::remove_file(obstacle).expect("it is the test's");
    let backups = wait_for("two backups", || {
        let (code, status, _) = admin.run("status");
        Some(saved_copies(&status)).filter(|paths| code == 0 && paths.len() == 2)
    });
    assert_eq!(count(&nodes, &[0, 1, 2], "old"), KEYS);
    for backup in backups {
        let directory = Directory::new();
        Admin::offline().does(&format!("restore {backup} --dir {}", directory.join("data").display()));
        let restored = Server::launch(CAIRN, free_port(), directory, Vec::new());
        wait_for("the restored server", || answers(restored.port).then_some(()));
        (0..KEYS).for_each(|number| assert_eq!(restored.client().run(&format!("GET key:{number}")).text(), "doomed"));
        std::fs::remove_dir_all(backup).expect("it is the test's");
    }
    admin.await_well();
}

/// Recovers a cluster of three on its last node, which takes writes and then dies too.
fn abandoned_recovery() -> Nodes {
    let mut nodes = Nodes::create_with(3, 0, &DIRECTIVES);
    let admin = Admin::of(&nodes.list[2..]);
    admin.await_well();
    nodes.list[..2].iter_mut().for_each(Server::kill);
    admin.await_status(6, "`cairn-admin recover`");
    admin.does("recover --force");
    set_all(&nodes, &[2], "abandoned");
    nodes.list[2].kill();
    nodes
}

/// Starts the survivor of the abandoned recovery, which must exit for this reason without serving.
fn assert_refuses_to_start(survivor: &mut Server, reason: &str) {
    let starts = |survivor: &mut Server| survivor.process().output().matches("holding a replica").count();
    let before = starts(survivor);
    survivor.relaunch();
    assert!(!survivor.process().end().success());
    assert!(survivor.process().output().contains(reason));
    assert_eq!(starts(survivor), before);
}

#[test]
#[ignore = "slow"]
fn the_survivor_of_a_recovery_does_not_start_beside_a_second_recovery() {
    let mut nodes = abandoned_recovery();
    nodes.list[0].relaunch();
    wait_for("a node that answers", || answers(nodes.list[0].port).then_some(()));
    let admin = Admin::of(&nodes.list[..1]);
    admin.await_status(6, "`cairn-admin recover`");
    admin.says("status", 6, "and any in shards without a master");
    wait_for("a second recovery", || (admin.run("recover --force").0 == 0).then_some(()));
    set_all(&nodes, &[0], "second");
    assert_refuses_to_start(&mut nodes.list[2], "belongs to another recovery");
    assert_eq!(count(&nodes, &[0], "second"), KEYS);
}

#[test]
#[ignore = "slow"]
fn the_survivor_of_a_recovery_does_not_start_once_the_lost_nodes_have_replaced_it() {
    let mut nodes = abandoned_recovery();
    nodes.list[..2].iter_mut().for_each(Server::relaunch);
    set_all(&nodes, &[0, 1], "continued");
    nodes.add();
    wait_for("a new node", || answers(nodes.list[3].port).then_some(()));
    let admin = Admin::of(&nodes.list[..2]);
    let replace = format!("replace {} {}", address(nodes.list[2].port), address(nodes.list[3].port));
    wait_for("the replacement", || (admin.run(&replace).0 == 0).then_some(()));
    admin.await_well();
    assert_refuses_to_start(&mut nodes.list[2], "has removed this node");
    assert_eq!(count(&nodes, &[0, 1, 3], "continued"), KEYS);
    admin.await_well();
}

#[test]
#[ignore = "slow"]
fn two_sides_of_a_recovery_that_have_replaced_each_other_report_two_masters() {
    let mut nodes = abandoned_recovery();
    let replace = |nodes: &mut Nodes, at: usize, lost: usize| {
        nodes.add();
        let (admin, new) = (Admin::of([&nodes.list[at]]), nodes.list[nodes.list.len() - 1].port);
        wait_for("a new node", || answers(new).then_some(()));
        let line = format!("replace {} {}", address(nodes.list[lost].port), address(new));
        wait_for("the replacement", || (admin.run(&line).0 == 0).then_some(()));
        wait_for("its end", || (!admin.run("nodes").1.contains(&address(nodes.list[lost].port))).then_some(()));
    };
    nodes.list[..2].iter_mut().for_each(Server::relaunch);
    set_all(&nodes, &[0, 1], "continued");
    replace(&mut nodes, 0, 2);
    let continued = Admin::of([&nodes.list[0]]);
    continued.await_well();
    [0, 1, 3].into_iter().for_each(|at| nodes.list[at].kill());
    nodes.list[2].restart();
    let recovered = Admin::of([&nodes.list[2]]);
    (0..2).for_each(|lost| replace(&mut nodes, 2, lost));
    recovered.await_well();

    [0, 1, 3].into_iter().for_each(|at| nodes.list[at].relaunch());
    for admin in [&continued, &recovered] {
        admin.await_status(5, "both are masters, with different data");
    }
    assert_eq!(count(&nodes, &[0, 1, 3], "continued"), KEYS);
    assert_eq!(count(&nodes, &[2, 4, 5], "abandoned"), KEYS);

    // An unrelated server takes the address of a removed node.
    [0, 1, 3].into_iter().for_each(|at| nodes.list[at].kill());
    let unrelated = Server::launch(CAIRN, nodes.list[0].port, Directory::new(), Vec::new());
    await_reply(unrelated.port, "SHARDJOIN LISTEN", "OK");
    recovered.await_well();
    assert_eq!(unrelated.client().run("SET key 1"), Value::ok());
}

/// The larger side keeps the metadata group, and recovers a shard. The smaller side keeps that shard.
#[test]
#[ignore = "slow"]
fn a_shard_that_was_recovered_without_the_recovered_metadata_group_is_saved_and_replaced() {
    let mut nodes = Nodes::create_with(6, 1, &DIRECTIVES);
    let (all, admin) = ([0, 1, 2, 3, 4, 5], Admin::of(&nodes.list));
    admin.await_well();
    let (slots, voters) = first_shard(&nodes, &admin);
    let (small, large): (Vec<usize>, Vec<usize>) = all.into_iter().partition(|at| voters[..2].contains(at));
    let recover_alone = |nodes: &Nodes, side: &[usize], value| {
        wait_for("a node that answers", || answers(nodes.list[side[0]].port).then_some(()));
        let admin = Admin::of([&nodes.list[side[0]]]);
        let answer = format!("{} of 6 nodes answer", side.len());
        wait_for("all nodes of the side", || admin.run("status").1.contains(&answer).then_some(()));
        wait_for("a recovery", || (admin.run("recover --force --allow-empty").0 == 0).then_some(()));
        set_all(nodes, side, value);
    };
    small.iter().for_each(|at| nodes.list[*at].kill());
    recover_alone(&nodes, &large, "large");
    large.iter().for_each(|at| nodes.list[*at].kill());
    small.iter().for_each(|at| nodes.list[*at].relaunch());
    recover_alone(&nodes, &small, "small");
    large.iter().for_each(|at| nodes.list[*at].relaunch());

    let survivor = nodes.list[voters[2]].directory().path().to_owned();
    let backup = wait_for("the backup of the recovered copy", || {
        let (code, status, _) = admin.run("status");
        saved_copies(&status).into_iter().find(|path| code == 0 && Path::new(path).starts_with(&survivor))
    });
    assert_eq!(count(&nodes, &all, "small"), KEYS);
    admin.does(&format!("restore {backup} --slots {slots} --skip-users --replace"));
    assert!((1..KEYS).contains(&count(&nodes, &all, "large")));
}

#[test]
#[ignore = "slow"]
fn a_shard_without_a_copy_comes_from_a_backup() {
    let (mut nodes, backups) = (Nodes::create_with(6, 1, &DIRECTIVES), Directory::new());
    let (all, admin) = ([0, 1, 2, 3, 4, 5], Admin::of(&nodes.list));
    admin.await_well();
    set_all(&nodes, &all, "saved");
    admin.does(&format!("backup {}", backups.path().display()));
    set_all(&nodes, &all, "later");
    let (slots, lost) = first_shard(&nodes, &admin);
    let left: Vec<usize> = all.into_iter().filter(|at| !lost.contains(at)).collect();
    let returned = Admin::of([&nodes.list[lost[0]]]);
    lost.iter().for_each(|at| nodes.list[*at].kill());
    // The masters that have lost their majority have not noticed that yet.
    admin.says("recover --force", 1, "--allow-empty");
    admin.says("recover --force --allow-empty", 0, &format!("--slots {slots}"));
    let kept = count(&nodes, &left, "later");
    assert!((1..KEYS).contains(&kept), "{kept}");
    let restore = format!("restore {} --slots {slots} --skip-users", backups.path().display());
    admin.says(&format!("{restore} --dry-run"), 0, "can restore");
    // A backup of the empty shard must not take the place of the one before the loss.
    admin.does(&format!("backup {}", backups.path().display()));
    admin.says(&restore, 1, "restarted EMPTY");
    let refusal = admin.run(&restore).2;
    let before = refusal.split("--backup ").nth(1).and_then(|rest| rest.split(' ').next()).expect("it names a backup");
    admin.does(&format!("{restore} --backup {before}"));
    assert_eq!([count(&nodes, &left, "later"), count(&nodes, &left, "saved")], [kept, KEYS - kept]);

    // A node that was replaced reports no outage when it returns.
    let gone = address(nodes.list[lost[0]].port);
    nodes.add();
    wait_for("a new node", || answers(nodes.list[6].port).then_some(()));
    admin.does(&format!("replace {gone} {}", address(nodes.list[6].port)));
    nodes.list[lost[0]].relaunch();
    // If the metadata group was recovered, too, the node's topology is superseded, and the node exits.
    wait_for("a removed node", || {
        let has_exited = nodes.list[lost[0]].process().output().contains("has removed it since");
        (has_exited || returned.run("status").2.contains("removed from its cluster")).then_some(())
    });
}

#[test]
#[ignore = "slow"]
fn metadata_that_has_missed_a_migration_takes_the_owners_from_the_shards() {
    let mut nodes = Nodes::create_with(5, 0, &DIRECTIVES);
    let (all, admin) = ([0, 1, 2, 3, 4], Admin::of(&nodes.list));
    admin.await_well();
    set_all(&nodes, &all, "moved");
    let (slots, voters) = first_shard(&nodes, &admin);
    let master = nodes.known(0).into_iter().find(|node| node.slots.join(",") == slots).expect("its master").port;
    let stale = *voters.iter().find(|at| **at != nodes.place(master)).expect("three voters");
    // The first migration of each shard needs the formats of all its nodes.
    admin.does(&format!("move 0,4000,8000,12000,16000 {}", address(master)));
    nodes.list[stale].kill();
    let running: Vec<usize> = all.into_iter().filter(|at| *at != stale).collect();
    wait_for("a migration", || {
        let (code, _, errors) = admin.run(&format!("move 0-16383 {}", address(master)));
        eprint!("{errors}");
        (code == 0).then_some(())
    });

    // With `current`, the stale node is a majority of the shard, but not of the metadata group.
    let meta_leader = wait_for("a leader", || nodes.meta_leader(&running));
    let current = *voters.iter().find(|at| ![stale, meta_leader].contains(at)).expect("three voters");
    running.iter().filter(|at| **at != current).for_each(|at| nodes.list[*at].kill());
    nodes.list[stale].relaunch();
    let own: slot::SlotSet = slots.parse().expect("a range");
    let write = format!("SET {{{}}} 1", own.iter().next().expect("a slot").tag());
    // The second write tells the follower that the first one is committed.
    (0..2).for_each(|_| assert_eq!(run(&nodes, &[current, stale], &write), Value::ok()));
    nodes.list[current].kill();
    admin.says("recover --dry-run --allow-empty", 0, "has missed their migration");

    // The survivor crashes when it has forced its log, and usually before its topology has the owners.
    let (tool, survivor) = (Tool::new(), &mut nodes.list[stale]);
    let line = format!("--host {} recover --force --allow-empty", address(port_of(survivor, "admin-port")));
    let mut recovering = Process::start(tool.command(&line), &tool.0.join("log"));
    let mut is_forced = || survivor.process().output().contains("recovered the metadata group on this node");
    wait_for("the recovery", || (0..10_000).any(|_| is_forced()).then_some(()));
    survivor.kill();
    recovering.end();
    survivor.relaunch();
    wait_for("the rest of the recovery", || {
        let (code, _, errors) = admin.run("recover --force --allow-empty");
        (code == 0 || errors.contains("nothing to recover")).then_some(())
    });
    assert_eq!(count(&nodes, &[stale], "moved"), KEYS);
}

#[test]
#[ignore = "slow"]
fn a_node_that_joins_just_after_the_loss_becomes_a_member_of_the_recovered_cluster() {
    let mut nodes = Nodes::create_with(3, 0, &DIRECTIVES);
    nodes.add();
    nodes.await_answers();
    let survivor = wait_for("a leader", || nodes.meta_leader(&[0, 1, 2]));
    let admin = Admin::of([&nodes.list[survivor]]);
    (0..3).filter(|at| *at != survivor).for_each(|at| nodes.list[at].kill());
    // The leader still logs the join, and the recovery commits it. That gives the new node's replica another id.
    assert_eq!(nodes.client(3).run(&format!("CLUSTER MEET 127.0.0.1 {}", nodes.list[survivor].port)), Value::ok());
    admin.does("recover --force");
    wait_for("a new member", || nodes.ask(3, "CLUSTER NODES").filter(|shown| shown.text().lines().count() == 4));
}

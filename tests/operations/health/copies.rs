//! Checks find the replicas whose data differs.

use std::fs::{self};

use rustix::process::Signal;

use super::files::has_rescued;
use super::{alone, data, files_in, snapshot, trio};
use crate::harness::nodes::{Nodes, address};
use crate::harness::server::free_port;
use crate::harness::trio::Trio;
use crate::harness::{Value, wait_for};
use crate::operations::admin_cli::{Admin, port_of};
use crate::operations::metrics::page;

const DIFFERS: &str = "MASTERDOWN This replica differs";

#[test]
fn a_follower_that_differs_is_named_fenced_and_replaced() {
    let (mut trio, admin) = trio();
    let leader = trio.leader();
    let [odd, healthy] = trio.others(leader)[..] else { panic!("three nodes") };
    let mut client = trio.nodes[leader].client();
    for line in ["SET order paid", "HSET h a 1 b 2", "HEXPIRE h 999 FIELDS 1 a", "XADD s * f 1", "JSON.SET j $ [1]"] {
        assert!(!client.run(line).is_error(""), "{line}");
    }
    admin.says("check", 0, "keys: 4; copies: 3");
    let name = address(trio.nodes[odd].port);
    admin.says(&format!("resync {name}"), 1, "No check has found");

    assert_eq!(trio.nodes[odd].client().run("DEBUG SET-LOCAL order open"), Value::ok());
    admin.says("check", 5, &format!("- {name} differs from its master in at least 1 key\n    order\n"));
    let promotion = trio.nodes[odd].client().run("REPLICAOF NO ONE");
    assert!(promotion.is_error("ERR The replica differs"), "{promotion:?}");
    let failover = client.run(&format!("FAILOVER TO 127.0.0.1 {}", trio.nodes[odd].port));
    assert!(failover.is_error("ERR The replica differs"), "{failover:?}");
    admin.await_status(5, &format!("`cairn-admin resync {name}`"));
    admin.says(&format!("ok-to-stop {}", address(trio.nodes[healthy].port)), 5, "NO");
    admin.says(&format!("failover {name}"), 1, "differs from its master");
    assert!(page(port_of(&trio.nodes[odd], "http-port"), "/readyz").1.contains("differs"));
    assert_eq!([odd, healthy].map(|at| trio.nodes[at].info("replica_announced")), ["0", "1"], "for Sentinels");
    assert!(trio.nodes[odd].client().run("BGREWRITEAOF").text().contains("started"));
    snapshot(&trio.nodes[odd]);
    trio.nodes[odd].kill();
    let (_, _, warnings) =
        Admin::offline().run(&format!("recover --dry-run --dir {}", data(&trio.nodes[odd]).display()));
    assert!(warnings.contains("DIFFERS from its master"), "{warnings}");
    trio.nodes[odd].restart();
    wait_for("a refusal", || trio.nodes[odd].client().run("GET order").is_error(DIFFERS).then_some(()));

    // Only the replica that differs has the whole log, so it must win the election and hand over.
    trio.nodes[healthy].kill();
    assert_eq!(client.run("SET late 1"), Value::ok());
    trio.nodes[leader].kill();
    trio.nodes[healthy].restart();
    assert!(trio.nodes[odd].client().run("REPLICAOF NO ONE").is_error("ERR"));
    assert_eq!(trio.write_somewhere(&[odd, healthy], &[b"SET", b"last", b"1"]).0, healthy);
    assert_eq!(trio.nodes[healthy].client().run("MGET order late").elements()[0].text(), "paid");
    trio.nodes[leader].restart();
    wait_for("a resync", || (admin.run(&format!("resync {name}")).0 == 0).then_some(()));
    admin.await_well();
    admin.says("check", 0, "all copies are equal");
    assert_eq!(trio.nodes[odd].client().run("GET order").text(), "paid");
    let kept = files_in(data(&trio.nodes[odd])).into_iter().find(|path| path.to_str().unwrap().contains("differs-"));
    assert!(fs::read(kept.expect("the old copy")).unwrap().windows(4).any(|bytes| bytes == b"open"));
}

#[test]
fn nobody_is_fenced_if_no_follower_agrees_with_the_leader() {
    let (mut trio, admin) = trio();
    let leader = trio.leader();
    assert_eq!(trio.nodes[leader].client().run("SET order paid"), Value::ok());
    assert_eq!(trio.nodes[leader].client().run("DEBUG SET-LOCAL order open"), Value::ok());
    admin.says("check", 5, "order");
    admin.await_status(5, "If the master is right");
    let ok_to_stop = format!("ok-to-stop {}", address(trio.nodes[leader].port));
    wait_for("a refusal", || admin.run(&ok_to_stop).1.contains("all other copies").then_some(()));
    let followers = trio.others(leader);
    assert_eq!(trio.nodes[followers[0]].client().run("GET order").text(), "paid");

    assert_eq!(trio.nodes[leader].client().run("FAILOVER"), Value::ok());
    admin.await_status(5, &format!("{} has a copy of", address(trio.nodes[leader].port)));
    let healthy = followers.into_iter().find(|node| *node != trio.leader()).expect("two followers");
    trio.nodes[healthy].kill();
    admin.says("check", 5, "was not compared: it does not answer");
}

#[test]
#[ignore = "slow"]
fn a_disputed_replica_answers_no_linearizable_read_and_gets_no_master_by_its_zone() {
    let (trio, admin) = trio();
    let leader = trio.leader();
    let [one, other] = trio.others(leader)[..] else { panic!("three nodes") };
    let mut master = trio.nodes[leader].client();
    assert_eq!(master.run("MSET order paid cart full"), Value::ok());
    admin.says("check", 0, "copies: 3");
    let mut odd = trio.nodes[one].client();
    assert_eq!(odd.run("DEBUG SET-LOCAL order open"), Value::ok());
    assert_eq!(trio.nodes[other].client().run("DEBUG SET-LOCAL cart empty"), Value::ok());
    admin.says("check", 5, "order");
    assert_eq!(odd.run("GET order").text(), "open");
    assert_eq!(odd.run("CONFIG SET replica-reads linearizable availability-zone home"), Value::ok());
    assert!(odd.run("GET order").is_error(DIFFERS));
    assert!(page(port_of(&trio.nodes[one], "http-port"), "/readyz").1.contains("differs"));

    trio.nodes.iter().for_each(|node| assert_eq!(node.client().run("CONFIG SET leader-zone home"), Value::ok()));
    // A healthy replica would take over after ten seconds.
    assert_eq!(master.run("BLPOP never 14"), Value::Null);
    assert_eq!(trio.leader(), leader);
}

#[test]
fn a_copy_that_nothing_confirms_takes_over_only_if_an_operator_names_it() {
    let (mut trio, admin) = trio();
    let leader = trio.leader();
    let others = trio.others(leader);
    assert_eq!(trio.nodes[leader].client().run("SET order paid"), Value::ok());
    for at in &others {
        assert_eq!(trio.nodes[*at].client().run(&format!("DEBUG SET-LOCAL order-{at} open")), Value::ok());
    }
    admin.says("check", 5, "order");
    admin.says(&format!("failover --from {}", address(trio.nodes[leader].port)), 1, "if its data is right");
    let survivors = Admin::of(others.iter().map(|at| &trio.nodes[*at]));

    trio.nodes[leader].process().signal(Signal::STOP);
    survivors.await_status(6, "so start that master");
    for at in &others {
        assert!(trio.nodes[*at].client().run("SET late 1").is_error(""));
        let port = port_of(&trio.nodes[*at], "http-port");
        wait_for("an unready replica", || page(port, "/readyz").1.contains("this replica").then_some(()));
    }
    trio.nodes[leader].process().signal(Signal::CONT);
    assert_eq!(trio.write_somewhere(&[0, 1, 2], &[b"SET", b"late", b"2"]).0, leader);
    assert_eq!(trio.nodes[leader].client().run("GET order").text(), "paid");

    trio.nodes[leader].kill();
    let elected = wait_for("an interim leader", || {
        let status = survivors.run("status").1;
        let has_won = |at: &usize| status.contains(&format!("{} has won the election", address(trio.nodes[*at].port)));
        others.iter().copied().find(has_won)
    });
    survivors.says(&format!("failover --from {}", address(trio.nodes[leader].port)), 1, "No master serves");
    // First the interim leader itself, and then the other copy.
    for at in [elected, others[0] + others[1] - elected] {
        let name = address(trio.nodes[at].port);
        wait_for("a failover", || (survivors.run(&format!("failover --to {name}")).0 == 0).then_some(()));
        assert_eq!(trio.write_somewhere(&others, &[b"SET", b"late", b"3"]).0, at);
    }
}

#[test]
fn an_operator_can_name_a_hidden_copy_that_nothing_confirms() {
    let nodes = Nodes::create_with(3, 0, &["admin-port FREE-PORT", "enable-debug-command yes"]);
    let admin = Admin::of(&nodes.list);
    admin.await_well();
    let odd = nodes.master_of(0, "order");
    let [right, wrong] = [1, 2].map(|step| (odd + step) % 3);
    for line in ["SET order paid", "DEBUG SET-LOCAL order open"] {
        assert_eq!(nodes.client(odd).run(line), Value::ok());
    }
    assert_eq!(nodes.client(wrong).run("DEBUG SET-LOCAL {order}x lost"), Value::ok());
    admin.says("check", 5, "order");
    admin.does(&format!("failover --to {}", address(nodes.list[right].port)));
    admin.await_status(5, &format!("{} has a copy of", address(nodes.list[odd].port)));
    let read = || nodes.ask(right, "GET order").filter(|reply| !reply.is_error(""));
    assert_eq!(wait_for("the new master", read).text(), "paid");
}

#[test]
fn a_recovery_warns_of_a_master_that_its_replicas_contradict() {
    let (mut trio, admin) = trio();
    let leader = trio.leader();
    for line in ["SET order paid", "DEBUG SET-LOCAL order open"] {
        assert_eq!(trio.nodes[leader].client().run(line), Value::ok());
    }
    admin.says("check", 5, "order");
    trio.others(leader).into_iter().for_each(|other| trio.nodes[other].kill());
    let warns = |admin: &Admin, line: &str| {
        let (_, output, errors) = admin.run(line);
        (output + &errors).contains("the wrong one")
    };
    wait_for("the warning", || warns(&Admin::of([&trio.nodes[leader]]), "recover --dry-run").then_some(()));
    trio.nodes[leader].kill();
    assert!(warns(&Admin::offline(), &format!("recover --dir {} --dry-run", data(&trio.nodes[leader]).display())));
}

#[test]
fn a_replaced_replica_checks_again_when_it_takes_over_from_a_wrong_master() {
    let (trio, admin) = trio();
    let odd = trio.leader();
    let [replaced, correct] = trio.others(odd)[..] else { panic!("three nodes") };
    let [odd_name, replaced_name] = [odd, replaced].map(|at| address(trio.nodes[at].port));
    for line in ["SET order paid", "DEBUG SET-LOCAL order open"] {
        assert_eq!(trio.nodes[odd].client().run(line), Value::ok());
    }
    admin.says("check", 5, "order");
    // The new copy replays the log, so it is right, and differs again. The command says so.
    wait_for("a resync", || {
        let (code, _, errors) = admin.run(&format!("resync {replaced_name}"));
        assert_eq!(code, 1);
        errors.contains("does not follow from its log").then_some(())
    });
    wait_for("a failover", || (admin.run(&format!("failover --to {replaced_name}")).0 == 0).then_some(()));

    wait_for("the fence", || trio.nodes[odd].client().run("GET order").is_error(DIFFERS).then_some(()));
    assert_eq!(trio.nodes[correct].client().run("GET order").text(), "paid");
    wait_for("a resync", || (admin.run(&format!("resync {odd_name}")).0 == 0).then_some(()));
    admin.await_well();
    assert_eq!(trio.nodes[odd].client().run("GET order").text(), "paid");
}

#[test]
fn writing_the_keys_again_ends_a_dispute_in_favour_of_the_master() {
    let (trio, admin) = trio();
    let mut master = trio.nodes[trio.leader()].client();
    for line in ["SET order paid", "DEBUG SET-LOCAL order open"] {
        assert_eq!(master.run(line), Value::ok());
    }
    admin.says("check", 5, "order");
    assert_eq!(master.run("SET order open"), Value::ok());
    admin.says("check", 0, "all copies are equal");
    admin.await_well();
}

/// Changes the key `order` on the master only, and gives `copy` a snapshot with that value.
fn copy_wrong_master(trio: &mut Trio, admin: &Admin, copy: usize) {
    let leader = trio.leader();
    let mut client = trio.nodes[leader].client();
    assert_eq!(client.run("DEBUG SET-LOCAL order open"), Value::ok());
    // While the leader still has its whole log, a fresh replica replays that instead.
    wait_for("a copy of the snapshot", || {
        assert!(client.run("BGREWRITEAOF").text().contains("started"));
        wait_for("a snapshot", || (trio.nodes[leader].info("aof_rewrite_in_progress") == "0").then_some(()));
        snapshot(&trio.nodes[leader]);
        trio.nodes[copy].kill();
        fs::remove_dir_all(data(&trio.nodes[copy])).unwrap();
        trio.nodes[copy].restart();
        admin.await_well();
        (trio.nodes[copy].client().run("GET order").text() == "open").then_some(())
    });
}

#[test]
fn a_copy_of_a_wrong_master_fences_nobody_not_even_after_a_restart() {
    let (mut trio, admin) = trio();
    let leader = trio.leader();
    let [copy, correct] = trio.others(leader)[..] else { panic!("three nodes") };
    let mut client = trio.nodes[leader].client();
    assert_eq!(client.run("SET order paid"), Value::ok());
    admin.says("check", 0, "copies: 3");
    copy_wrong_master(&mut trio, &admin, copy);
    trio.nodes[copy].kill();
    trio.nodes[copy].restart();
    admin.await_well();

    admin.says("check", 5, &format!("{} differs", address(trio.nodes[correct].port)));
    admin.await_status(5, "the master may be wrong");
    // It keeps its copy for a failover, but no client reads what all other nodes contradict.
    assert!(trio.nodes[correct].client().run("GET order").is_error(DIFFERS));
    assert!(page(port_of(&trio.nodes[correct], "http-port"), "/readyz").1.contains("differs"));

    // Only the disputed replica has the whole log, so it wins the election. Clients keep the data that they have seen.
    trio.nodes[copy].kill();
    assert_eq!(client.run("SET late 1"), Value::ok());
    trio.nodes[leader].kill();
    trio.nodes[copy].restart();
    assert_eq!(trio.write_somewhere(&[correct, copy], &[b"SET", b"last", b"1"]).0, copy);
    let name = address(trio.nodes[correct].port);
    wait_for("a failover", || (admin.run(&format!("failover --to {name}")).0 == 0).then_some(()));
    assert_eq!(trio.write_somewhere(&[correct, copy], &[b"SET", b"last", b"2"]).0, correct);
    assert_eq!(trio.nodes[correct].client().run("GET order").text(), "paid");
}

#[test]
fn a_copy_that_may_be_the_only_right_one_is_kept_when_its_files_are_damaged() {
    let (mut trio, admin) = trio();
    let leader = trio.leader();
    let [copy, correct] = trio.others(leader)[..] else { panic!("three nodes") };
    assert_eq!(trio.nodes[leader].client().run("SET order precious"), Value::ok());
    admin.says("check", 0, "copies: 3");
    copy_wrong_master(&mut trio, &admin, copy);
    admin.says("check", 5, "differs");
    admin.await_status(5, "the master may be wrong");
    let stop = format!("ok-to-stop {}", address(trio.nodes[correct].port));
    wait_for("the permission to restart it", || (admin.run(&stop).0 == 0).then_some(()));

    let server = &mut trio.nodes[correct];
    fs::write(data(server).join("raft/db"), "").unwrap();
    admin.await_status(5, "could not start again");
    admin.says(&stop, 5, "move its dir aside");
    server.process().signal(Signal::TERM);
    server.process().end();
    assert!(has_rescued(server, b"precious"));
}

#[test]
fn a_master_that_was_fenced_while_it_was_down_answers_no_read() {
    let (mut trio, admin) = trio();
    let odd = trio.leader();
    for line in ["SET order paid", "DEBUG SET-LOCAL order open", "BGREWRITEAOF"] {
        assert!(!trio.nodes[odd].client().run(line).is_error(""), "{line}");
    }
    wait_for("a snapshot", || (trio.nodes[odd].info("aof_rewrite_in_progress") == "0").then_some(()));
    admin.says("check", 5, "order");
    trio.nodes[odd].kill();
    trio.write_somewhere(&trio.others(odd), &[b"SET", b"late", b"1"]);
    admin.says("check", 5, "was not compared");
    trio.nodes[odd].restart();
    wait_for("the fence", || {
        let reply = trio.nodes[odd].client().run("GET order");
        assert!(reply.is_error(""), "{reply:?}");
        reply.is_error(DIFFERS).then_some(())
    });
    assert!(trio.nodes[odd].client().run("BGSAVE").is_error(DIFFERS));
}

#[test]
fn a_master_that_differed_from_all_does_not_lead_again_after_a_restart() {
    let mut nodes = Nodes::create_with(3, 0, &["admin-port FREE-PORT", "enable-debug-command yes"]);
    let admin = Admin::of(&nodes.list);
    admin.await_well();
    let odd = nodes.master_of(0, "order");
    let other = (odd + 1) % 3;
    for line in ["SET order paid", "DEBUG SET-LOCAL order open", "BGREWRITEAOF"] {
        assert!(!nodes.client(odd).run(line).is_error(""), "{line}");
    }
    // The files of other groups may be there earlier.
    wait_for("the snapshot", || (nodes.list[odd].info("aof_rewrite_in_progress") == "0").then_some(()));
    snapshot(&nodes.list[odd]);
    admin.says("check", 5, "order");
    let suspect = address(nodes.list[odd].port);
    admin.says(&format!("failover {suspect}"), 1, "name a node with the right copy");
    admin.says(&format!("join {} --replica-of {suspect}", address(free_port())), 1, "No data is copied");
    nodes.list[odd].kill();
    let read = |nodes: &Nodes| (0..3).find_map(|at| nodes.ask(at, "GET order").filter(|reply| !reply.is_error("")));
    assert_eq!(wait_for("a new master", || read(&nodes)).text(), "paid");
    nodes.list[odd].restart();
    admin.await_status(5, "differs from its master, and serves nothing");
    let master = nodes.master_of(other, "order");
    assert_ne!(master, odd);
    admin.says("check", 5, "order");
    assert_eq!(nodes.client(master).run("GET order").text(), "paid");
}

#[test]
fn a_new_replica_gets_no_data_from_a_master_that_differs_from_all() {
    let mut nodes = Nodes::create_with(3, 0, &["admin-port FREE-PORT", "enable-debug-command yes"]);
    let admin = Admin::of(&nodes.list);
    nodes.add();
    nodes.await_answers();
    admin.does(&format!("join {}", address(nodes.list[3].port)));
    admin.await_well();
    let shards = admin.run("shards").1;
    let lacks_copy = |key: &&str| {
        let master = address(nodes.list[nodes.master_of(0, key)].port);
        let row = shards.lines().find(|row| row.split_whitespace().nth(1) == Some(&master)).expect("it leads");
        !row.contains(&address(nodes.list[3].port))
    };
    let key = ["a", "b", "c"].into_iter().find(lacks_copy).expect("a shard without the new node");
    let odd = nodes.master_of(0, key);
    for line in [format!("SET {key} paid"), format!("DEBUG SET-LOCAL {key} open")] {
        assert_eq!(nodes.client(odd).run(&line), Value::ok());
    }
    admin.says("check", 5, "differs");
    assert_eq!(nodes.client(3).run(&format!("CLUSTER REPLICATE {}", nodes.id(odd))), Value::ok());
    // Each check takes longer than adding a replica would.
    (0..5).for_each(|_| admin.says("check", 5, "differs"));
    assert_eq!(nodes.list[3].info("master_link_status"), "down");
    nodes.list[odd].process().signal(Signal::TERM);
    nodes.list[odd].process().end();
    wait_for("the copy from the next master", || (nodes.client(3).run("DBSIZE") == Value::Integer(1)).then_some(()));
}

#[test]
fn a_cluster_compares_its_hidden_replicas_by_itself() {
    let directives = ["admin-port FREE-PORT", "enable-debug-command yes", "replica-check-seconds 1"];
    let nodes = Nodes::create_with(3, 0, &directives);
    let admin = Admin::of(&nodes.list);
    admin.await_well();
    let odd = (nodes.master_of(0, "order") + 1) % 3;
    assert_eq!(nodes.client(odd).run("DEBUG SET-LOCAL order open"), Value::ok());
    admin.await_status(5, "differs from its master, and serves nothing");
    wait_for("a resync", || (admin.run(&format!("resync {}", address(nodes.list[odd].port))).0 == 0).then_some(()));
    admin.await_well();
    admin.says("check", 0, "all copies are equal");
}

#[test]
fn a_lone_server_checks_its_own_replay() {
    let (mut server, admin) = alone("");
    admin.says("status", 0, "has no replicas");
    assert_eq!(server.client().run("SET order paid"), Value::ok());
    assert_eq!(server.client().run("DEBUG SET-LOCAL order open"), Value::ok());
    admin.says("check", 0, "copies: 1");
    server.kill();
    server.restart();
    admin.await_status(5, "differs from the last check");
    admin.says("check", 0, "copies: 1");
    admin.await_well();
}

//! `cairn-admin status` says OK only while the copies are equal and readable, and any one node may stop.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;

use rustix::process::{Pid, Resource, Rlimit, Signal, prlimit};

use super::admin_cli::{Admin, port_of};
use super::limits::headroom::cap_tightly;
use super::metrics::{metric, page};
use crate::harness::namespace::Namespace;
use crate::harness::nodes::{FREE_PORT, Nodes, address};
use crate::harness::room::Room;
use crate::harness::server::{CAIRN, FILE, Process, free_port};
use crate::harness::tools::python_script;
use crate::harness::trio::Trio;
use crate::harness::{Directory, Server, Value, wait_for};

const DIFFERS: &str = "MASTERDOWN This replica differs";
/// The start of a value whose log entry a test damages.
const MARK: &[u8] = b"the damaged entry";

fn trio() -> (Trio, Admin) {
    let trio = Trio::start(&["--admin-port", FREE_PORT, "--http-port", FREE_PORT, "--enable-debug-command", "yes"]);
    let admin = Admin::of(&trio.nodes);
    admin.await_well();
    (trio, admin)
}

pub(super) fn alone(flags: &str) -> (Server, Admin) {
    let flags = format!("--admin-port {} --http-port {} --enable-debug-command yes {flags}", free_port(), free_port());
    let server = Server::start(&flags.split_whitespace().collect::<Vec<_>>());
    let admin = Admin::of([&server]);
    (server, admin)
}

fn data(server: &Server) -> PathBuf {
    server.directory().join("data")
}

fn files_in(folder: PathBuf) -> Vec<PathBuf> {
    fs::read_dir(folder).into_iter().flatten().map(|entry| entry.expect("it is readable").path()).collect()
}

pub(super) fn snapshot(server: &Server) -> PathBuf {
    let files = || files_in(data(server).join("snap")).into_iter().flat_map(files_in);
    wait_for("a snapshot", || files().find(|path| path.extension().is_some_and(|end| end == "snap")))
}

pub(super) fn flip_bit(path: &PathBuf, at: u64) {
    let (file, mut byte) = (File::options().read(true).write(true).open(path).expect("the file exists"), [0]);
    file.read_exact_at(&mut byte, at).expect("the file exists");
    file.write_all_at(&[byte[0] ^ 1], at).expect("the file exists");
}

fn damage_marked_entry(server: &Server) {
    let in_journal = |path: PathBuf| {
        let at = fs::read(&path).ok()?.windows(MARK.len()).position(|bytes| bytes == MARK)?;
        Some((path, at as u64))
    };
    let (segment, at) = files_in(data(server).join("journal")).into_iter().find_map(in_journal).expect("the entry");
    flip_bit(&segment, at);
}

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
    admin.says(&format!("failover {suspect}"), 1, "stop it, so that a hidden replica takes over");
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

#[test]
fn damaged_and_deleted_files_are_written_anew() {
    let (mut server, admin) = alone("");
    let mut client = server.client();
    let value: Vec<u8> = (0..100_000_u32).map(|at| (at.wrapping_mul(at) >> 8) as u8).collect();
    assert_eq!(client.call(&[b"SET", b"early", &value]), Value::ok());
    assert!(client.run("BGREWRITEAOF").text().contains("started"));
    let is_sound = || (admin.run("check").0 == 0).then_some(());
    // The first byte is in the head, and the other one in the data.
    for at in [0, 1000] {
        flip_bit(&snapshot(&server), at);
        admin.says("check", 5, "do not stop it");
        wait_for("a new snapshot", is_sound);
    }
    fs::remove_file(snapshot(&server)).unwrap();
    snapshot(&server);

    let marked = [MARK, &value].concat();
    assert_eq!(client.call(&[b"SET", b"late", &marked]), Value::ok());
    damage_marked_entry(&server);
    admin.says("check", 5, "could not read a file");
    wait_for("a purged log", is_sound);
    admin.await_well();
    server.process().signal(Signal::TERM);
    server.process().end();
    server.restart();
    assert_eq!(server.client().run("STRLEN late"), Value::Integer(marked.len() as i64));
}

#[test]
fn truncated_files_are_noticed_without_a_check() {
    let (mut server, admin) = alone("");
    let (mut client, dir, mut count) = (server.client(), data(&server), 0);
    let mut push = || {
        count += 1;
        assert_eq!(client.call(&[b"RPUSH", b"list", &[1; 4000]]), Value::Integer(count));
    };
    wait_for("a journal that keeps large entries", || {
        push();
        dir.join("journal/2").exists().then_some(())
    });
    push();
    fs::remove_file(dir.join("journal/2")).unwrap();
    ["journal/0", "journal/1", "marks"].iter().for_each(|name| fs::write(dir.join(name), "").unwrap());
    push();
    fs::write(snapshot(&server), "").unwrap();
    wait_for("another snapshot", || (fs::metadata(snapshot(&server)).ok()?.len() > 0).then_some(()));
    admin.await_well();
    push();
    server.kill();
    server.restart();
    assert_eq!(server.client().run("LLEN list"), Value::Integer(count));
    fs::write(dir.join("raft/db"), "").unwrap();
    admin.await_status(6, "could not start again");
}

#[test]
fn an_older_copy_over_the_open_files_is_noticed_without_a_check() {
    let (server, admin) = alone("");
    let paths = ["raft/conf", "raft/db", "marks", "journal/0", "journal/1"].map(|name| data(&server).join(name));
    let older = paths.each_ref().map(|path| fs::read(path).unwrap());
    assert_eq!(server.client().run("SET order paid"), Value::ok());
    admin.says("check", 0, "keys: 1");
    paths.iter().zip(older).for_each(|(path, bytes)| fs::write(path, bytes).unwrap());
    admin.await_status(6, "could not start again");
    wait_for("a refusal", || server.client().run("SET other 1").is_error("MISCONF The files").then_some(()));
}

#[test]
fn files_that_only_a_start_reads_are_renewed() {
    let (mut server, admin) = alone("");
    assert_eq!(server.client().run("SET early 1"), Value::ok());
    for (name, at) in [("node", 20), ("raft/conf", 3), ("journal/0", 40), ("marks", 30), ("marks", (128 << 10) + 30)] {
        flip_bit(&data(&server).join(name), at);
    }
    admin.says("check", 0, "copies: 1");
    wait_for("two repairs", || (server.process().output().matches("written anew from").count() == 2).then_some(()));
    // sled syncs the damaged record two seconds after it was written.
    wait_for("a checkpoint", || (server.info("uptime_in_seconds").parse::<u64>().unwrap() > 5).then_some(()));
    assert_eq!(server.client().run("SET late 1"), Value::ok());
    admin.says("check", 0, "keys: 2");
    server.kill();
    server.restart();
    assert_eq!(server.client().run("EXISTS early late"), Value::Integer(2));
}

#[test]
fn a_server_that_could_not_open_sled_again_refuses_writes() {
    let (server, admin) = alone("");
    assert_eq!(server.client().call(&[b"SET", b"key", MARK]), Value::ok());
    admin.says("check", 0, "keys: 1");
    let path = data(&server).join("raft/db");
    let bytes = fs::read(&path).unwrap();
    let places = bytes.windows(MARK.len()).enumerate().filter(|(_, bytes)| *bytes == MARK);
    places.for_each(|(at, _)| flip_bit(&path, at as u64));
    // This damage, which the node repairs, must not hide the other.
    fs::write(data(&server).join("raft/conf"), "damaged").unwrap();
    admin.says("check", 5, "raft/db is damaged");
    admin.await_status(6, "could not start again");
    wait_for("a refusal", || server.client().run("SET other 1").is_error("MISCONF The files").then_some(()));
    let backups = Directory::new();
    admin.does(&format!("backup {}", backups.join("saved").display()));
}

#[test]
fn a_follower_gets_a_snapshot_in_place_of_a_damaged_entry() {
    let (mut trio, admin) = trio();
    let leader = trio.leader();
    let away = trio.others(leader)[0];
    let mut client = trio.nodes[leader].client();
    wait_for("a journal that keeps large entries", || {
        assert_eq!(client.call(&[b"SET", b"filler", &[1; 2000]]), Value::ok());
        data(&trio.nodes[leader]).join("journal/2").exists().then_some(())
    });
    trio.nodes[away].kill();
    assert_eq!(client.call(&[b"SET", b"marked", &[MARK, &[0; 2000]].concat()]), Value::ok());
    // The leader keeps the newest 16 MiB of its log in memory.
    for _ in 0..20 {
        assert_eq!(client.call(&[b"SET", b"filler", &vec![1; 1 << 20]]), Value::ok());
    }
    damage_marked_entry(&trio.nodes[leader]);
    // Until its next attempt, the leader may hold a message with the intact entry.
    wait_for("the damage", || trio.nodes[leader].process().output().contains("is damaged").then_some(()));
    trio.nodes[away].restart();
    wait_for("a snapshot", || {
        trio.nodes[away].process().output().contains("loading the leader's snapshot").then_some(())
    });
    admin.await_well();
    admin.says("check", 0, "keys: 2; copies: 3");
}

#[test]
fn a_master_whose_directory_has_moved_hands_over() {
    let (trio, admin) = trio();
    let leader = trio.leader();
    let (place, aside) = (data(&trio.nodes[leader]), trio.nodes[leader].directory().join("aside"));
    fs::rename(&place, &aside).unwrap();
    admin.await_status(5, "was moved, replaced or deleted");
    assert_ne!(trio.leader(), leader);
    assert_eq!(metric(port_of(&trio.nodes[leader], "http-port"), "cairn_disk_failing"), Some(1.0));
    admin.says(&format!("ok-to-stop {}", address(trio.nodes[trio.leader()].port)), 5, "NO");
    fs::rename(&aside, &place).unwrap();
    admin.await_well();
}

#[test]
fn a_lone_server_without_its_directory_refuses_writes() {
    let (server, admin) = alone("");
    assert_eq!(server.client().run("SET key 1"), Value::ok());
    fs::remove_dir_all(data(&server)).unwrap();
    admin.await_status(6, "was moved, replaced or deleted");
    wait_for("a refusal", || server.client().run("SET key 1").is_error("MISCONF The files").then_some(()));
    assert_eq!(server.client().run("GET key").text(), "1");
    assert_ne!(admin.run("check").0, 0);
}

#[test]
fn refused_writes_and_a_refused_login_are_problems() {
    let (server, admin) = alone("--maxmemory 2mb");
    assert!(!server.client().run("SETRANGE key 1500000 x").is_error(""));
    assert_eq!(server.client().run("CONFIG SET maxmemory 1mb"), Value::ok());
    admin.await_status(6, "has reached maxmemory");
    assert_eq!(server.client().run("DEL key"), Value::Integer(1));
    admin.await_well();

    assert_eq!(server.client().run("CLIENT PAUSE 600000 WRITE"), Value::ok());
    admin.await_status(6, "CLIENT UNPAUSE");
    assert_eq!(server.client().run("CLIENT UNPAUSE"), Value::ok());

    let master = Server::start_with_password("secret", &[]);
    assert_eq!(server.client().run(&format!("REPLICAOF 127.0.0.1 {}", master.port)), Value::ok());
    admin.await_status(5, &format!("cannot replicate from {}", address(master.port)));
}

#[test]
fn a_requirepass_that_differs_between_nodes_is_a_problem() {
    let (trio, _) = trio();
    let admin = Admin::of([&trio.nodes[0]]);
    let mut client = trio.nodes[1].client();
    assert_eq!(client.run("CONFIG SET requirepass other"), Value::ok());
    admin.await_status(5, "differ in requirepass");
    admin.says("status", 5, "requirepass was changed only at run time");
    assert_eq!(client.run("AUTH other"), Value::ok());
    assert_eq!(client.call(&[b"CONFIG", b"SET", b"requirepass", b""]), Value::ok());
    admin.await_well();
}

#[test]
fn files_that_would_fail_clients_after_a_failover_are_problems() {
    let (mut trio, _) = trio();
    let admin = Admin::of([&trio.nodes[0]]);
    let file = trio.nodes[1].directory().join(FILE);
    let announce = format!("replica-announce-ip 127.0.0.1\nreplica-announce-port {}", trio.nodes[2].port);
    fs::write(&file, format!("databases 1\nrename-command KEYS \"\"\n{announce}\n")).unwrap();
    trio.nodes[1].kill();
    trio.nodes[1].restart();
    for text in ["differ in databases", "differ in rename-command", "several nodes announce the address"] {
        admin.await_status(5, text);
    }
    fs::write(&file, "").unwrap();
    trio.nodes[1].kill();
    trio.nodes[1].restart();
    admin.await_well();
}

#[test]
fn settings_that_need_every_node_forbid_a_stop() {
    let (trio, admin) = trio();
    let leader = trio.leader();
    let may_stop = |node: usize| admin.run(&format!("ok-to-stop {}", address(trio.nodes[node].port))).0 == 0;
    admin.does("set min-replicas-to-write 2");
    admin.await_status(5, "min-replicas-to-write needs all of its replicas");
    assert!(!(0..3).any(may_stop));
    admin.does("set min-replicas-to-write 1");
    admin.await_well();
    let mut follower = trio.nodes[trio.others(leader)[0]].client();
    assert_eq!(follower.run("CONFIG SET min-replicas-to-write 2"), Value::ok());
    admin.await_status(5, "more replicas than a failover leaves");
    assert!(!may_stop(leader));
    assert_eq!(follower.run("CONFIG SET min-replicas-to-write 1"), Value::ok());
    assert_eq!(follower.run("CLIENT PAUSE 600000 WRITE"), Value::ok());
    admin.await_status(5, "CLIENT PAUSE there");
    assert!(!may_stop(leader));
    assert_eq!(follower.run("CLIENT UNPAUSE"), Value::ok());
    admin.does("set replica-priority 0");
    admin.await_status(5, "all of its replicas have priority 0");
    assert_eq!((0..3).filter(|node| may_stop(*node)).collect::<Vec<_>>(), trio.others(leader));
}

#[test]
fn a_check_right_after_a_deletion_reports_it_and_ends_no_node() {
    for name in ["journal", "marks"] {
        let (mut server, admin) = alone("");
        assert_eq!(server.client().run("SET key 1"), Value::ok());
        let path = data(&server).join(name);
        let doomed = if path.is_dir() { files_in(path) } else { vec![path] };
        doomed.iter().for_each(|file| fs::remove_file(file).expect("it exists"));
        admin.says("check", 5, "was moved, replaced or deleted");
        admin.await_status(6, "was moved, replaced or deleted");
        assert!(server.process().ended().is_none());
    }
}

#[test]
fn a_check_says_which_file_it_has_not_verified() {
    let (mut server, admin) = alone("");
    admin.says("check", 0, "equal and readable");
    cap_tightly(&mut server);
    // INFO makes the node measure its memory.
    server.client().run("INFO memory");
    admin.says("check", 0, "not all files were verified");
    assert_eq!(admin.json("check")["omissions"].as_array().map(Vec::len), Some(1));
    admin.await_status(0, "has not verified that raft/db opens, because the node has too little free memory");
}

#[test]
fn an_endless_read_only_script_whose_client_has_left_is_a_warning() {
    let (server, admin) = alone("");
    server.client().send(b"EVAL_RO \"while true do end\" 0\r\n").expect("the server reads");
    admin.await_status(0, "`SCRIPT KILL`");
    assert_eq!(server.client().run("SCRIPT KILL"), Value::ok());
}

#[test]
fn held_formats_are_a_warning() {
    let (_server, admin) = alone("--hold-formats 0.3.0");
    admin.says("status", 0, "no check compares");
}

#[test]
fn an_interim_leader_is_not_ready() {
    let (mut trio, admin) = trio();
    let leader = trio.leader();
    admin.does("set replica-priority 0");
    admin.await_status(5, "all of its replicas have priority 0");
    trio.nodes[leader].kill();
    let says = |node: usize| page(port_of(&trio.nodes[node], "http-port"), "/readyz").1;
    wait_for("a refusal", || {
        trio.others(leader).into_iter().find(|node| says(*node).contains("is not allowed to be the master"))
    });
}

#[test]
fn a_master_that_takes_no_new_client_is_an_outage() {
    let (mut trio, _) = trio();
    let leader = trio.leader();
    let admin = Admin::of([&trio.nodes[trio.others(leader)[0]]]);
    let http_port = port_of(&trio.nodes[leader], "http-port");
    let mut client = trio.nodes[leader].client();
    assert_eq!(client.run("CONFIG SET maxclients 1"), Value::ok());
    admin.await_status(6, "raise maxclients");
    assert!(page(http_port, "/readyz").1.contains("accepts no more connections"));
    assert_eq!(client.run("CONFIG SET maxclients 100"), Value::ok());
    admin.await_well();

    let process = Pid::from_raw(trio.nodes[leader].process().id().cast_signed());
    prlimit(process, Resource::Nofile, Rlimit { current: Some(3), maximum: Some(3) }).expect("it is a child");
    let _waiting = trio.nodes[leader].client();
    admin.await_status(6, "open files");
}

#[test]
fn voters_that_a_recovery_has_given_up_serve_nothing() {
    let (mut trio, admin) = trio();
    let survivor = trio.leader();
    let lost = trio.others(survivor);
    trio.nodes[lost[0]].kill();
    trio.nodes[lost[1]].process().stop();
    admin.await_status(6, "has lost its majority");
    Admin::of([&trio.nodes[survivor]]).does("recover --force");
    trio.write_somewhere(&[survivor], &[b"SET", b"lock", b"first"]);

    trio.nodes[lost[0]].relaunch();
    trio.nodes[lost[1]].process().signal(Signal::CONT);
    for node in lost {
        let has_noticed = |node: &mut Server| node.process().output().contains("has continued the shard without");
        wait_for("a fenced voter", || has_noticed(&mut trio.nodes[node]).then_some(()));
    }
    assert_eq!(trio.leader(), survivor);
}

#[test]
fn a_repair_places_no_replica_on_a_node_without_the_memory() {
    let mut nodes = Nodes::create_with(4, 0, &["cluster-node-timeout 1000", "cluster-voter-replace-after-ms 2000"]);
    let master = nodes.master_of(0, "key");
    assert_eq!(nodes.client(master).call(&[b"SET", b"key", &vec![1; 100_000_000]]), Value::ok());
    let holds_key = |at: &usize| nodes.list[*at].info("used_memory_rss").parse::<u64>().unwrap() > 130_000_000;
    let holders =
        wait_for("three copies", || Some((0..4).filter(holds_key).collect::<Vec<_>>()).filter(|all| all.len() == 3));
    let small = (0..4).find(|at| !holders.contains(at)).unwrap();
    cap_tightly(&mut nodes.list[small]);
    nodes.list[*holders.iter().find(|at| **at != master).unwrap()].kill();
    let has_refused = |node: &mut Server| node.process().output().contains("too little memory for a replica");
    wait_for("a refusal", || nodes.list.iter_mut().any(has_refused).then_some(()));
    assert!(nodes.list[small].process().ended().is_none());
}

/// Runs `status_promise.py`, whose rounds go through seven kinds of faults in the order of the seed.
fn play_faults(setup: &str, seed: u32, rounds: u32) {
    if !Namespace::may_mount_or_skip() {
        return;
    }
    let (_room, home, namespace) = (Room::take(3), Directory::new(), Namespace::with_mounts("true"));
    let mut command = namespace.call(&python_script("status_promise.py"));
    command.arg(free_port().to_string()).args([setup, &seed.to_string(), &rounds.to_string(), CAIRN]);
    command.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/harness/faults.c")).arg(home.path());
    let output = command.args([(); 11].map(|()| free_port().to_string())).output().expect("a Python that starts");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&[output.stdout, output.stderr].concat()));
}

#[test]
#[ignore = "needs namespaces, cc and Python"]
fn the_status_keeps_its_promise_in_a_cluster() {
    play_faults("cluster", 1, 3);
}

#[test]
#[ignore = "needs namespaces, cc and Python"]
fn the_status_keeps_its_promise_for_replicated_servers() {
    play_faults("replicated", 2, 7);
}

#[test]
#[ignore = "needs namespaces, cc and Python"]
fn the_status_keeps_its_promise_under_sentinels() {
    play_faults("sentinel", 3, 3);
}

#[test]
#[ignore = "long"]
fn long_the_status_keeps_its_promise_for_more_seeds() {
    for (seed, setup) in (4..10).zip(["cluster", "replicated", "sentinel"].into_iter().cycle()) {
        play_faults(setup, seed, 7);
    }
}

#[test]
fn an_announced_address_that_the_cluster_holds_back_is_a_problem() {
    let nodes = Nodes::create_with(3, 0, &[&format!("admin-port {FREE_PORT}")]);
    let admin = Admin::of(&nodes.list);
    let announce = |port: u16| nodes.client(0).run(&format!("CONFIG SET cluster-announce-port {port}"));
    assert_eq!(announce(nodes.list[1].port), Value::ok());
    admin.await_status(5, "is set to announce the address of");
    assert_eq!(announce(0), Value::ok());
    admin.await_well();
}

#[test]
fn a_foreign_announced_port_and_a_late_rlimit_get_warnings() {
    let (mut server, admin) = alone("--replica-announce-port 1");
    admin.says("status", 0, "replica-announce-port sends clients to a port");
    assert_eq!(server.client().run("CONFIG SET replica-announce-port 0"), Value::ok());
    server.cap_memory(2 << 30);
    admin.says("status", 0, "rlimit was set after the start");
}

#[test]
fn a_master_stays_at_risk_after_it_has_dropped_its_dead_replica() {
    let (master, admin) = alone("--cluster-voter-replace-after-ms 2000");
    let mut replica = Server::start(&["--replicaof", "127.0.0.1", &master.port.to_string()]);
    admin.await_status(5, "fewer than three voters");
    replica.kill();
    admin.await_status(5, "has lost its last replica");
}

#[test]
#[ignore = "needs strace"]
fn a_voter_whose_disk_is_too_slow_for_an_election_is_a_problem() {
    let (mut trio, admin) = trio();
    let leader = trio.leader();
    let slow = trio.others(leader)[0];
    let mut strace = crate::harness::outside_program("strace");
    strace.args("-f -e trace=fsync,fdatasync -e inject=fsync,fdatasync:delay_enter=400000 -p".split(' '));
    strace.arg(trio.nodes[slow].process().id().to_string());
    let tracer = Process::start(strace, &trio.nodes[slow].directory().join("trace"));
    admin.await_status(5, "syncs too slowly for an election");
    admin.says(&format!("ok-to-stop {}", address(trio.nodes[leader].port)), 5, "NO");
    tracer.signal(Signal::TERM);
    admin.await_well();
}

/// Makes a master announce a closed peer port, and waits until another node takes its writes.
fn hide_peer_port(leads_metadata: bool) {
    let nodes = Nodes::create_with(3, 0, &["cluster-node-timeout 1000"]);
    let meta = wait_for("the leader of the metadata", || nodes.meta_leader(&[0, 1, 2]));
    let is_meant = |key: &&str| (nodes.master_of(meta, key) == meta) == leads_metadata;
    let key = ["a", "b", "c"].into_iter().find(is_meant).expect("three masters");
    let deaf = nodes.master_of(meta, key);
    assert_eq!(nodes.client(deaf).run(&format!("CONFIG SET cluster-announce-bus-port {}", free_port())), Value::ok());
    let writes = |at: &usize| *at != deaf && nodes.ask(*at, &format!("SET {key} 1")) == Some(Value::ok());
    wait_for("another master", || (0..3).find(writes));
}

#[test]
fn a_master_to_which_no_node_can_connect_hands_over() {
    hide_peer_port(false);
}

#[test]
fn a_leader_of_the_metadata_to_which_no_node_can_connect_hands_over() {
    hide_peer_port(true);
}

//! A node notices damaged, deleted and moved files before it needs them.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::PathBuf;

use rustix::fs::{CWD, RenameFlags, renameat_with};
use rustix::process::{Pid, Resource, Rlimit, Signal, getrlimit, prlimit};

use super::{alone, data, files_in, flip_bit, snapshot, trio};
use crate::harness::nodes::address;
use crate::harness::server::free_port;
use crate::harness::{Directory, Server, Value, remove_in_use, wait_for};
use crate::operations::admin_cli::{Admin, port_of};
use crate::operations::limits::headroom::cap_tightly;
use crate::operations::metrics::metric;

/// The start of a value whose log entry a test damages.
const MARK: &[u8] = b"the damaged entry";

fn damage_marked_entry(server: &Server) {
    let in_journal = |path: PathBuf| {
        let at = fs::read(&path).ok()?.windows(MARK.len()).position(|bytes| bytes == MARK)?;
        Some((path, at as u64))
    };
    let (segment, at) = files_in(data(server).join("journal")).into_iter().find_map(in_journal).expect("the entry");
    flip_bit(&segment, at);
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
fn the_small_files_of_a_start_are_written_anew() {
    let (trio, admin) = trio();
    let leader = &trio.nodes[trio.leader()];
    assert_eq!(leader.client().run("ACL SETUSER app on >pw"), Value::ok());
    let files = [
        ("origin", "cairn-origin"),
        ("place", "cairn-place"),
        ("notes", "CAIRNOTE"),
        ("saved-users", "# Cairn users"),
        ("configured-users", "# Cairn configured users"),
        ("configured-settings", "# Cairn configured settings"),
    ];
    let is_sound = |(name, head): (&str, &str)| {
        let content = fs::read(data(leader).join(name)).unwrap_or_default();
        content.windows(head.len()).any(|bytes| bytes == head.as_bytes())
    };
    wait_for("all files", || files.into_iter().all(is_sound).then_some(()));
    for (name, _) in files {
        fs::write(data(leader).join(name), "overwritten").unwrap();
    }
    admin.says("check", 0, "all copies are equal");
    files.into_iter().for_each(|file| assert!(is_sound(file), "{file:?}"));
    for (name, _) in files {
        fs::remove_file(data(leader).join(name)).unwrap();
    }
    wait_for("all files again", || files.into_iter().all(is_sound).then_some(()));
}

#[test]
fn foreign_and_swapped_journal_files_are_noticed_without_a_check() {
    let (mut server, admin) = alone("");
    let (mut client, journal) = (server.client(), data(&server).join("journal"));
    assert_eq!(client.run("SET early 1"), Value::ok());
    fs::copy(journal.join("0"), journal.join("10")).unwrap();
    wait_for("the renamed copy", || journal.join("10.foreign").exists().then_some(()));
    let [first, second] = ["0", "1"].map(|name| journal.join(name));
    renameat_with(CWD, first, CWD, second, RenameFlags::EXCHANGE).unwrap();
    wait_for("the report", || server.process().output().contains("replaced or deleted").then_some(()));
    admin.await_well();
    assert_eq!(client.run("SET late 1"), Value::ok());
    server.kill();
    server.restart();
    assert_eq!(server.client().run("EXISTS early late"), Value::Integer(2));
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
fn a_partly_truncated_log_store_is_noticed_while_clients_write() {
    let (server, admin) = alone("");
    let (mut client, path) = (server.client(), data(&server).join("raft/db"));
    let mut push = || assert!(matches!(client.call(&[b"RPUSH", b"list", &[1; 700]]), Value::Integer(_)));
    let length = || fs::metadata(&path).unwrap().len();
    wait_for("three segments", || {
        (0..100).for_each(|_| push());
        (length() > 1_200_000).then_some(())
    });
    File::options().write(true).open(&path).unwrap().set_len(length() / 2).unwrap();
    // These writes extend the file again.
    wait_for("a refusal", || client.run("INCR count").is_error("MISCONF The files").then_some(()));
    admin.await_status(6, "could not start again");
}

#[test]
fn damage_is_noticed_in_a_log_store_that_is_too_large_for_a_check() {
    let (server, admin) = alone("");
    assert_eq!(server.client().run("SET order paid"), Value::ok());
    admin.says("check", 0, "keys: 1");
    let mut file = File::options().write(true).open(data(&server).join("raft/db")).unwrap();
    file.set_len(257 << 20).unwrap();
    file.write_all(&[0xa5; 100]).unwrap();
    admin.await_status(6, "could not start again");
}

#[test]
fn files_with_an_overwritten_head_are_noticed_without_a_check() {
    let overwrite = |path: PathBuf| File::options().write(true).open(path).unwrap().write_all(&[0xa5; 100]).unwrap();
    let (mut server, admin) = alone("");
    assert_eq!(server.client().run("SET order paid"), Value::ok());
    assert!(server.client().run("BGREWRITEAOF").text().contains("started"));
    overwrite(snapshot(&server));
    wait_for("another snapshot", || (fs::read(snapshot(&server)).ok()?[0] != 0xa5).then_some(()));
    admin.await_well();
    server.kill();
    server.restart();
    assert_eq!(server.client().run("GET order").text(), "paid");
    admin.says("check", 0, "keys: 1");
    overwrite(data(&server).join("raft/db"));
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
fn an_older_copy_inside_the_journal_files_is_noticed_without_a_check() {
    let (mut server, admin) = alone("");
    let mut client = server.client();
    assert_eq!(client.run("INCR count"), Value::Integer(1));
    let paths = ["journal/0", "journal/1"].map(|name| data(&server).join(name));
    let older = paths.each_ref().map(|path| fs::read(path).unwrap());
    (2..300).for_each(|count| assert_eq!(client.run("INCR count"), Value::Integer(count)));
    let overwrite = |(path, bytes): (_, Vec<u8>)| File::options().write(true).open(path)?.write_all(&bytes);
    paths.iter().zip(older).try_for_each(overwrite).unwrap();
    assert_eq!(client.run("INCR count"), Value::Integer(300));
    wait_for("the report", || server.process().output().contains("another program has written").then_some(()));
    admin.await_well();
    server.kill();
    server.restart();
    assert_eq!(server.client().run("GET count").text(), "300");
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
    // Damage the entry first, so that the leader reads it before a snapshot purges it.
    damage_marked_entry(&trio.nodes[leader]);
    // The leader keeps the newest 16 MiB of its log in memory.
    for number in 0..20 {
        assert_eq!(client.call(&[b"SET", &[number], &vec![1; 1 << 20]]), Value::ok());
    }
    // Until its next attempt, the leader may hold a message with the intact entry.
    wait_for("the damage", || trio.nodes[leader].process().output().contains("is damaged").then_some(()));
    trio.nodes[away].restart();
    wait_for("a snapshot", || {
        trio.nodes[away].process().output().contains("loading the leader's snapshot").then_some(())
    });
    admin.await_well();
    admin.says("check", 0, "keys: 22; copies: 3");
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
fn the_identity_of_another_node_is_noticed_without_a_check() {
    let (trio, admin) = trio();
    let [own, other] = [1, 2].map(|offset| data(&trio.nodes[(trio.leader() + offset) % 3]).join("node"));
    let original = fs::read(&own).unwrap();
    fs::copy(other, &own).unwrap();
    admin.await_status(5, "was moved, replaced or deleted");
    fs::write(own, original).unwrap();
    admin.await_well();
}

#[test]
fn a_replica_without_descriptors_is_reported_before_a_client_connects() {
    let (mut trio, admin) = trio();
    let leader = trio.leader();
    let process = Pid::from_raw(trio.nodes[(leader + 1) % 3].process().id().cast_signed());
    let own = getrlimit(Resource::Nofile);
    let before = prlimit(process, Resource::Nofile, Rlimit { current: Some(10), ..own }).expect("it is a child");
    let of_leader = Admin::of([&trio.nodes[leader]]);
    of_leader.await_status(5, "raise its limit of open files");
    of_leader.says(&format!("ok-to-stop {}", address(trio.nodes[leader].port)), 5, "NO");
    prlimit(process, Resource::Nofile, before).expect("it is a child");
    admin.await_well();
}

#[test]
fn a_lone_server_without_its_directory_refuses_writes() {
    let (server, admin) = alone("");
    assert_eq!(server.client().run("SET key 1"), Value::ok());
    remove_in_use(&data(&server));
    admin.await_status(6, "was moved, replaced or deleted");
    wait_for("a refusal", || server.client().run("SET key 1").is_error("MISCONF The files").then_some(()));
    assert_eq!(server.client().run("GET key").text(), "1");
    assert_ne!(admin.run("check").0, 0);
}

#[test]
fn no_advice_discards_a_last_copy_that_is_only_in_memory() {
    let (mut trio, _) = trio();
    let survivor = trio.leader();
    assert_eq!(trio.nodes[survivor].client().run("SET key precious"), Value::ok());
    trio.others(survivor).into_iter().for_each(|other| trio.nodes[other].kill());
    let server = &mut trio.nodes[survivor];
    let admin = Admin::of([&*server]);
    remove_in_use(&data(server).join("journal"));
    let is_refused = || admin.run("ok-to-stop").1.contains("the last copy").then_some(());
    wait_for("a refusal to stop", is_refused);
    admin.await_status(6, "has lost its majority");
    admin.says("recover --force", 1, "would have to restart");
    let is_in_touch = || admin.json("shards").to_string().contains(r#""is_in_touch":true"#);
    wait_for("the loss of contact", || (!is_in_touch()).then_some(()));
    server.process().signal(Signal::TERM);
    server.process().end();
    assert!(has_rescued(server, b"precious"));
}

pub(super) fn has_rescued(server: &Server, value: &[u8]) -> bool {
    let is_rescued =
        |path: &PathBuf| path.file_name().is_some_and(|name| name.to_string_lossy().starts_with("rescued-"));
    let rescued = files_in(data(server)).into_iter().find(is_rescued).expect("the rescued file");
    fs::read(rescued).expect("it is readable").windows(value.len()).any(|bytes| bytes == value)
}

#[test]
fn nodes_that_have_all_lost_their_files_save_their_keys_when_they_stop_together() {
    let (mut trio, _) = trio();
    let leader = trio.leader();
    assert_eq!(trio.nodes[leader].client().run("SET key precious"), Value::ok());
    let nodes = Admin::of([&trio.nodes[leader]]).json("nodes");
    let is_leader = |node: &&serde_json::Value| node["address"] == format!("127.0.0.1:{}", trio.nodes[leader].port);
    let id = nodes.as_array().expect("a list").iter().find(is_leader).and_then(|node| node["id"].as_str());
    let id = id.expect("the master's id");
    trio.nodes.iter().for_each(|server| remove_in_use(&data(server).join("journal")));
    trio.nodes.iter_mut().for_each(|server| server.process().signal(Signal::TERM));
    trio.nodes.iter_mut().for_each(|server| _ = server.process().end());
    assert!(has_rescued(&trio.nodes[leader], b"precious"));
    assert!(trio.nodes[leader].process().output().contains(&format!("-{}.rdb", &id[..8])), "the name is unique");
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
        admin.says("status", 6, "was moved, replaced or deleted");
        assert!(server.process().ended().is_none());
    }
}

#[test]
fn a_check_says_which_file_it_has_not_verified() {
    let (mut server, admin) = alone("");
    cap_tightly(&mut server);
    admin.says("check", 0, "equal and readable");
    let mut client = server.client();
    // INFO makes the node measure its memory.
    while server.info("cairn_node_headroom_bytes").parse::<u64>().unwrap() > 30 << 20 {
        assert!(!client.call(&[b"RPUSH", b"filler", &[1; 50_000]]).is_error(""));
    }
    admin.says("check", 5, "not all files were verified");
    let result: serde_json::Value = serde_json::from_str(&admin.run("--json check").1).unwrap();
    assert_eq!(result["omissions"].as_array().map(Vec::len), Some(1));
    admin.await_status(0, "has not verified that raft/db opens, because the node has too little free memory");
}

#[test]
fn a_failed_snapshot_is_a_problem_until_another_one_is_written() {
    let (server, admin) = alone("");
    let mut client = server.client();
    client.run("BGREWRITEAOF");
    let folder = snapshot(&server).parent().unwrap().to_owned();
    fs::rename(&folder, data(&server).join("aside")).unwrap();
    fs::write(&folder, "").unwrap();
    assert_eq!(client.run("SET key value"), Value::ok());
    client.run("BGREWRITEAOF");
    admin.await_status(5, "cannot write a snapshot");
    fs::remove_file(&folder).unwrap();
    admin.await_well();
}

#[test]
fn a_check_without_a_shard_fails() {
    let server = Server::start(&["--cluster-enabled", "yes", "--admin-port", &free_port().to_string()]);
    Admin::of([&server]).says("check", 1, "nothing was checked");
}

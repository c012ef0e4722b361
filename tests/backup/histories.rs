//! Backups of a server whose data was restored, made anew or changed behind its log.

mod advice;
mod joined;
mod promoted;
mod retention;

use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::MetadataExt as _;
use std::process::Command;
use std::time::SystemTime;

use backup::{Catalog, RetentionPolicy};
use rustix::process::Signal;

use crate::backup::tool::Tool;
use crate::harness::nodes::{Nodes, address};
use crate::harness::s3::{BUCKET, S3, point_at};
use crate::harness::server::Process;
use crate::harness::trio::Trio;
use crate::harness::{Client, Directory, Server, Value, relay, wait_for};
use crate::operations::admin_cli::Admin;
use crate::replication::replicaof::{DEBUG, fill};

/// A time after all earlier writes and before all later ones.
#[expect(clippy::disallowed_methods, reason = "the servers use the machine's clock")]
pub(super) fn moment() -> String {
    let now_ms = || SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).expect("after 1970").as_millis() as u64;
    let moment_ms = now_ms() + 1;
    wait_for("a later time", || (now_ms() > moment_ms).then(|| backup::format_timestamp(moment_ms)))
}

/// Runs a command that is refused while a recovered shard moves to another node.
fn run_after_recovery(admin: &Admin, line: &str) {
    let is_accepted = |(code, _, errors): &(_, String, String)| *code == 0 || !errors.contains("Nothing is moved");
    let (code, said, errors) = wait_for(line, || Some(admin.run(line)).filter(is_accepted));
    assert_eq!(code, 0, "{said}{errors}");
}

/// The option that a refused restore suggests for the data from before a loss.
fn choice_before_loss(refusal: &str) -> &str {
    let choice = refusal.split_once("Choose ").and_then(|(_, rest)| rest.split_once(" for the data from before"));
    choice.expect("it names a choice").0
}

pub(super) fn wipe(server: &mut Server) -> String {
    server.kill();
    let data = server.directory().join("data");
    fs::remove_dir_all(&data).expect("it is the test's");
    data.display().to_string()
}

/// Restarts a server. Returns a copy of its stopped disk.
fn copy_disk(server: &mut Server) -> Directory {
    let copy = Directory::new();
    server.kill();
    let copied = Command::new("cp").arg("-a").arg(server.directory().join("data")).arg(copy.path()).status();
    assert!(copied.expect("cp is there").success());
    server.restart();
    copy
}

fn roll_back(server: &mut Server, copy: &Directory) {
    fs::rename(copy.join("data"), wipe(server)).expect("it is the test's");
    server.restart();
}

/// A `backup --follow` into the directory `backups`.
struct Follower<'a>(&'a Tool, Process);

impl<'a> Follower<'a> {
    fn start(tool: &'a Tool, port: u16) -> Self {
        let command = tool.command(&format!("backup backups --follow --timeout 1 --from {}", address(port)));
        let follower = Self(tool, Process::start(command, &tool.0.join("log")));
        follower.await_line("slots: all");
        follower
    }

    fn await_line(&self, line: &str) {
        wait_for(line, || self.1.output().contains(line).then_some(()));
    }

    fn catalog(&self) -> Catalog {
        Catalog::open(&self.0.0.join("backups")).expect("it is the test's")
    }

    /// Waits until the backup has all writes so far.
    fn catch_up(&self) {
        let now_ms = backup::parse_timestamp(&moment()).expect("a time");
        wait_for("the copy", || self.catalog().backups.pop().filter(|last| last.manifest.reaches_ms > now_ms));
    }
}

#[test]
fn a_snapshot_leaves_no_hole_in_a_continuous_backup() {
    let (tool, server) = (Tool::new(), Server::start(&[]));
    let follower = Follower::start(&tool, server.port);
    for _ in 0..5 {
        fill(&mut server.client(), &["INCR a", "INCR a", "SAVE"]);
        follower.catch_up();
    }
    assert_eq!(follower.catalog().backups.len(), 1, "{}", follower.1.output());
}

#[test]
fn a_time_before_the_first_backup_of_a_replacement_gets_a_warning() {
    let (tool, old) = (Tool::new(), Server::start(&[]));
    let backup = |server: &Server| tool.does(&format!("backup backups --from {}", address(server.port)), &[]);
    fill(&mut old.client(), &["SET a 1"]);
    backup(&old);
    let new = Server::start(&[]);
    fill(&mut new.client(), &["SET probe 1"]);
    for has_doubt in [true, false] {
        let at = moment();
        backup(&new);
        let said = tool.does(&format!("restore backups --files out --dry-run --at {at}"), &[]);
        assert_eq!(said.contains("If clients still used the old one"), has_doubt, "{said}");
    }
}

#[test]
fn a_continuous_backup_exits_when_its_log_is_replaced() {
    let (tool, server) = (Tool::new(), Server::start(&[]));
    let mut follower = Follower::start(&tool, server.port);
    fill(&mut server.client(), &["SET a 1"]);
    follower.catch_up();
    let backup = follower.catalog().backups.remove(0);
    let (log, copy) = (backup.path.join(&backup.manifest.shards[0].id).join("log"), tool.0.join("copy"));
    fs::copy(&log, &copy).and_then(|_| fs::rename(&copy, &log)).expect("it is the test's");
    fill(&mut server.client(), &["SET b 1"]);
    assert!(!follower.1.end().success() && follower.1.output().contains("replaced"), "{}", follower.1.output());
    tool.does("restore backups --files out", &["backup: 1 in database 0"]);
}

#[test]
fn a_backup_of_the_new_cluster_does_not_hide_the_rescued_data() {
    let (tool, mut old) = (Tool::new(), Nodes::create(3, 0));
    let master = old.master_of(0, "a");
    tool.does(&format!("backup empty --from {}", address(old.list[0].port)), &[]);
    fill(&mut old.client(master), &["SET {a}early 1"]);
    tool.does(&format!("backup backups --from {}", address(old.list[0].port)), &[]);
    moment();
    fill(&mut old.client(master), &["SET {a}late 1"]);
    old.list.iter_mut().for_each(Server::kill);
    for node in &old.list {
        tool.does(&format!("recover --dir {} --output rescued", node.directory().join("data").display()), &[]);
    }
    drop(old);
    let new = Nodes::create(3, 0);
    for directory in ["backups", "empty", "fresh"] {
        tool.does(&format!("backup {directory} --from {}", address(new.list[0].port)), &[]);
        let restore = format!("restore rescued {directory} --into {} --dry-run", address(new.list[0].port));
        let refusal = tool.fails(&restore, &["rescued data"]);
        tool.does(&format!("{restore} {}", choice_before_loss(&refusal)), &["backup: 2 in database 0"]);
    }
}

#[test]
fn a_time_after_the_last_backup_of_one_of_two_servers_gets_a_warning() {
    let (tool, servers) = (Tool::new(), [(); 2].map(|()| Server::start(&[])));
    let backup = |server: &Server| tool.does(&format!("backup backups --from {}", address(server.port)), &[]);
    servers.iter().for_each(|server| fill(&mut server.client(), &["SET a 1"]));
    backup(&servers[0]);
    let at = moment();
    backup(&servers[1]);
    tool.does(&format!("restore backups --files out --at {at}"), &["WARNING: two servers or clusters ran"]);
}

#[test]
fn a_continuous_backup_notices_a_rollback_that_has_lost_only_elections() {
    let (tool, mut server) = (Tool::new(), Server::start(&[]));
    fill(&mut server.client(), &["SET base 1"]);
    let disk = copy_disk(&mut server);
    for _ in 0..2 {
        server.kill();
        server.restart();
    }
    let follower = Follower::start(&tool, server.port);
    follower.1.stop();
    roll_back(&mut server, &disk);
    fill(&mut server.client(), &["SET a 1", "SET b 1", "SET c 1", "SET d 1"]);
    follower.1.signal(Signal::CONT);
    follower.catch_up();
    tool.does("restore backups --files out", &["backup: 5 in database 0"]);
}

#[test]
fn a_moment_that_a_rollback_may_have_lost_is_refused() {
    for witness in ["none", "a snapshot hides the restart", "a backup", "a follower that hangs"] {
        let (tool, mut server) = (Tool::new(), Server::start(&[]));
        let backup = format!("backup backups --from {}", address(server.port));
        fill(&mut server.client(), &["SET base 1"]);
        let disk = copy_disk(&mut server);
        let follower = (witness == "a follower that hangs").then(|| Follower::start(&tool, server.port));
        follower.iter().for_each(|follower| follower.1.stop());
        fill(&mut server.client(), &["SET lost 1"]);
        if witness == "a backup" {
            tool.does(&backup, &[]);
        }
        fill(&mut server.client(), &["SET unsaved 1"]);
        let lost = moment();
        roll_back(&mut server, &disk);
        if witness == "a snapshot hides the restart" {
            fill(&mut server.client(), &["SAVE"]);
        }
        let restarted = moment();
        fill(&mut server.client(), &["SET a 1", "SET b 1", "SET c 1", "SET d 1"]);
        if let Some(follower) = &follower {
            follower.1.signal(Signal::CONT);
            follower.catch_up();
        } else {
            tool.does(&backup, &[]);
        }
        let restore = |at: &str| format!("restore backups --files out --dry-run --at {at}");
        let refusal = tool.fails(&restore(&lost), &["may be MISSING", "Nothing was changed"]);
        for choice in refusal.split("--at ").skip(1) {
            tool.does(&restore(choice.split([' ', ',']).next().expect("a time")), &[]);
        }
        tool.does(&(restore(&lost) + " --allow-partial"), &["WARNING"]);
        if witness == "a backup" {
            tool.does("backups backups", &["another history"]);
        } else {
            tool.does(&restore(&restarted), &[]);
        }
    }
}

#[test]
#[ignore = "slow"]
fn a_continuous_backup_names_a_dead_shard_and_copies_the_others() {
    let directives = ["admin-port FREE-PORT", "cluster-node-timeout 2000", "cluster-require-full-coverage no"];
    let (tool, mut nodes) = (Tool::new(), Nodes::create_with(6, 1, &directives));
    let admin = Admin::of(&nodes.list);
    admin.await_well();
    let follower = Follower::start(&tool, nodes.list[0].port);
    let shards = admin.json("shards");
    let voters = |shard: &serde_json::Value| -> Vec<usize> {
        let is_replica = |at: &usize| {
            let replicas = shard["replicas"].as_array().expect("a list");
            replicas.iter().any(|replica| replica["address"] == address(nodes.list[*at].port))
        };
        (0..6).filter(is_replica).collect()
    };
    // Two voters of the first shard die, and another shard keeps its majority.
    let (first, others) = shards.as_array().and_then(|all| all.split_first()).expect("three shards");
    let foreign =
        |other| -> Vec<usize> { voters(first).into_iter().filter(|at| !voters(other).contains(at)).collect() };
    let alive = others.iter().max_by_key(|other| foreign(other).len()).expect("three shards");
    let mut dead = voters(first);
    dead.sort_by_key(|at| voters(alive).contains(at));
    let slots: slot::SlotSet = alive["slots"].as_str().expect("a text").parse().expect("ranges");
    dead[..2].iter().for_each(|at| nodes.list[*at].kill());
    follower.await_line("no leader answers for shard");

    let write = format!("SET {{{}}} beside-a-dead-shard", slots.iter().next().expect("a slot").tag());
    wait_for("a write", || (0..6).find(|at| nodes.ask(*at, &write) == Some(Value::ok())));
    wait_for("its copy", || {
        let backup = follower.catalog().backups.pop()?;
        let mut records = backup.manifest.shards.iter().flat_map(|shard| {
            let mut log = backup.log(shard).expect("a log");
            std::iter::from_fn(move || log.read().expect("a record"))
        });
        records.any(|record| relay::find(&record.payload, "beside-a-dead-shard").is_some()).then_some(())
    });
    follower.1.stop();
    assert!(
        Command::new("cp").args(["-a", "backups", "lost"]).current_dir(tool.0.path()).status().expect("cp").success()
    );
    follower.1.signal(Signal::CONT);
    dead[..2].iter().for_each(|at| nodes.list[*at].relaunch());
    follower.catch_up();

    // Had everything been lost during the outage, the suggested restore would have that write.
    let empty = Server::start(&[]);
    tool.does(&format!("backup lost --from {}", address(empty.port)), &[]);
    let refusal = tool.fails("restore lost --files out", &["was made anew"]);
    let restore = format!("restore lost --files out {}", choice_before_loss(&refusal));
    tool.does(&restore, &["backup: 1 in database 0", "and some later writes up to"]);
}

#[test]
#[ignore = "slow"]
fn a_restore_of_the_slots_of_a_recovered_shard_asks_for_the_history() {
    let mut nodes = Nodes::create_with(3, 0, &["admin-port FREE-PORT", "cluster-node-timeout 2000"]);
    let (tool, admin, target) = (Tool::new(), Admin::of(&nodes.list), Server::start(&[]));
    admin.await_well();
    nodes.list[0].kill();
    wait_for("a write", || (1..3).find(|at| nodes.ask(*at, "SET lost 1") == Some(Value::ok())));
    tool.does(&format!("backup backups --from {}", address(nodes.list[1].port)), &[]);
    nodes.list[1..].iter_mut().for_each(Server::kill);
    nodes.list[0].relaunch();
    admin.await_status(6, "`cairn-admin recover`");
    admin.does("recover --force");
    tool.does(&format!("backup backups --from {}", address(nodes.list[0].port)), &["keys: none"]);

    let slot = nodes.client(0).run("CLUSTER KEYSLOT lost");
    let Value::Integer(slot) = slot else { panic!("{slot:?}") };
    let restore = format!("restore backups --slots {slot} --into {}", address(target.port));
    let refusal = tool.fails(&restore, &["was recovered", "Nothing was changed"]);
    tool.does(&format!("{restore} {}", choice_before_loss(&refusal)), &[]);
    assert_eq!(target.client().run("GET lost"), Value::bulk("1"));
}

#[test]
#[ignore = "slow"]
fn a_shard_that_was_emptied_and_removed_between_two_backups_ends_a_history() {
    let directives = ["admin-port FREE-PORT", "cluster-node-timeout 2000", "cluster-replication-factor 1"];
    let mut nodes = Nodes::create_with(3, 0, &directives);
    let (tool, admin, target) = (Tool::new(), Admin::of(&nodes.list), Server::start(&[]));
    let lost = nodes.master_of(0, "lost");
    let (survivor, lost_address) = (address(nodes.list[(lost + 1) % 3].port), address(nodes.list[lost].port));
    assert_eq!(nodes.client(lost).run("SET lost 1"), Value::ok());
    let Value::Integer(slot) = nodes.client(0).run("CLUSTER KEYSLOT lost") else { panic!("no slot") };
    tool.does(&format!("backup backups --from {survivor}"), &[]);
    nodes.list[lost].kill();
    admin.await_status(6, "`cairn-admin recover`");
    admin.does("recover --force --allow-empty");
    run_after_recovery(&admin, &format!("remove {lost_address} --force"));
    tool.does(&format!("backup backups --from {survivor}"), &["2 shards"]);

    tool.does("backups backups", &["another history", "a shard was removed"]);
    let catalog = Catalog::open(&tool.0.join("backups")).expect("it is whole");
    let keep = RetentionPolicy::parse("1h").expect("it is valid");
    assert_eq!(keep.apply(&catalog, u64::MAX / 2).expect("they are the test's"), 0);
    let restore = format!("restore backups --slots {slot} --into {}", address(target.port));
    let refusal = tool.fails(&restore, &["was removed", "Nothing was changed"]);
    tool.does(&format!("{restore} {}", choice_before_loss(&refusal)), &[]);
    assert_eq!(target.client().run("GET lost"), Value::bulk("1"));
}

#[test]
#[ignore = "slow"]
fn slots_that_were_on_an_emptied_shard_only_between_two_backups_are_not_restored_empty() {
    let directives = ["admin-port FREE-PORT", "cluster-node-timeout 2000", "cluster-replication-factor 1"];
    let mut nodes = Nodes::create_with(3, 0, &directives);
    let (tool, admin, target) = (Tool::new(), Admin::of(&nodes.list), Server::start(&[]));
    let first = nodes.master_of(0, "lost");
    let [from, via, to] = [0, 1, 2].map(|step| address(nodes.list[(first + step) % 3].port));
    assert_eq!(nodes.client(first).run("SET lost 1"), Value::ok());
    let Value::Integer(slot) = nodes.client(0).run("CLUSTER KEYSLOT lost") else { panic!("no slot") };
    tool.does(&format!("backup backups --from {from}"), &[]);
    admin.does(&format!("move {slot} {via}"));
    nodes.list[(first + 1) % 3].kill();
    admin.await_status(6, "`cairn-admin recover`");
    admin.does("recover --force --allow-empty");
    run_after_recovery(&admin, &format!("move {slot} {to}"));
    tool.does(&format!("backup backups --from {from}"), &["keys: none"]);

    let restore = format!("restore backups --slots {slot} --into {}", address(target.port));
    let refusal = tool.fails(&restore, &["was recovered", "Nothing was changed"]);
    tool.does(&format!("{restore} {}", choice_before_loss(&refusal)), &[]);
    assert_eq!(target.client().run("GET lost"), Value::bulk("1"));
}

#[test]
fn the_listed_times_begin_after_the_removal_of_a_shard() {
    let nodes = Nodes::create_with(3, 0, &["admin-port FREE-PORT", "cluster-replication-factor 1"]);
    let (tool, admin) = (Tool::new(), Admin::of(&nodes.list));
    let removed = nodes.master_of(0, "a");
    let survivor = address(nodes.list[(removed + 1) % 3].port);
    for key in ["a", "b", "c"] {
        assert_eq!(nodes.client(nodes.master_of(0, key)).run(&format!("SET {key} 1")), Value::ok());
    }
    let before = moment();
    admin.does(&format!("remove {} --force", address(nodes.list[removed].port)));
    tool.does(&format!("backup backups --from {survivor}"), &["2 shards"]);
    tool.fails(&format!("restore backups --at {before} --files early"), &["no backup has the slots"]);
    let listed = tool.does("backups backups", &[]);
    let first = listed.split(' ').nth(1).expect("a period");
    assert!(first > before.as_str(), "{listed}");
    tool.does(&format!("restore backups --at {first} --files first"), &["3 in database 0"]);
}

#[test]
#[ignore = "slow"]
fn a_transaction_that_a_recovery_has_cut_in_two_ends_no_log() {
    let directives =
        ["admin-port FREE-PORT", "proxy-port FREE-PORT", "cluster-node-timeout 2000", "cluster-replication-factor 1"];
    let mut nodes = Nodes::create_with(3, 0, &directives);
    let (tool, admin) = (Tool::new(), Admin::of(&nodes.list));
    let mset =
        |prefix: &str| format!("MSET {}", (0..30).map(|n| format!("{prefix}{n} 1")).collect::<Vec<_>>().join(" "));
    let mut client = Client::connect(nodes.proxy_port(1));
    assert_eq!(client.run(&mset("old")), Value::ok());
    assert_eq!(client.run("DBSIZE"), Value::Integer(30), "all shards have finished");
    nodes.list[0].kill();
    admin.await_status(6, "`cairn-admin recover`");
    admin.does("recover --force --allow-empty");
    wait_for("a write", || (client.run(&mset("new")) == Value::ok()).then_some(()));
    let Value::Integer(count) = client.run("DBSIZE") else { panic!("no count") };
    tool.does(&format!("backup backups --from {}", address(nodes.list[1].port)), &[]);
    tool.does("restore backups --files out", &[&format!("backup: {count} in database 0"), "ONLY IN PART"]);
}

#[test]
fn a_moment_comes_from_the_history_that_served_then() {
    let (tool, mut server, target) = (Tool::new(), Server::start(&[]), Server::start(&[]));
    let backup = format!("backup backups --from {}", address(server.port));
    let set = |server: &Server, value: &str| {
        fill(&mut server.client(), &[&format!("SET key {value}")]);
        moment()
    };
    let [first, second] = ["first", "second"].map(|value| set(&server, value));
    tool.does(&backup, &[]);
    let unsaved = set(&server, "unsaved");
    tool.does(&format!("restore backups --at {first} --dir {}", wipe(&mut server)), &[]);
    server.restart();
    assert_eq!(server.client().run("SHARDCOPY LIST").elements()[3].elements()[2].text(), address(server.port));
    let (restored, third) = (moment(), set(&server, "third"));
    tool.does(&backup, &[]);
    tool.does("backups backups", &["another history", "Z and 2", "keys: 1 in database 0"]);

    let restore = |at: &str| format!("restore backups --replace --into {} --at {at}", address(target.port));
    for (at, value) in [(first, "first"), (second, "second"), (restored, "first"), (third, "third")] {
        tool.does(&restore(&at), &[]);
        assert_eq!(target.client().run("GET key"), Value::bulk(value));
    }
    tool.fails(&restore(&unsaved), &["may be MISSING", "Nothing was changed"]);
    tool.does(&(restore(&unsaved) + " --allow-partial"), &["WARNING"]);
    tool.does("restore backups --files out", &["WARNING: shard", "was recovered or restored after"]);
    tool.fails(
        &format!("restore backups --slots 0-99 --into {}", address(target.port)),
        &["was recovered or restored"],
    );
}

#[test]
fn a_backup_records_that_its_log_has_removed_most_keys() {
    for (lines, is_uncertain) in [
        (["MSET a 1 b 2 c 3", "DEL a"], false),
        (["MSET a 1 b 2 c 3", "unlink a b"], true),
        (["flushall", "SET a 1"], true),
        (["RPUSH a 1", "LPOP a"], true),
    ] {
        let (tool, server) = (Tool::new(), Server::start(&[]));
        fill(&mut server.client(), &lines);
        tool.does(&format!("backup backups --from {}", address(server.port)), &[]);
        let newest = Catalog::open(&tool.0.join("backups")).expect("it is whole").backups.pop().expect("one");
        let peak = backup::Peak::read(&newest, &newest.manifest.shards[0], None).expect("it is whole");
        assert_eq!(peak.is_uncertain, is_uncertain, "{lines:?}");
    }
}

#[test]
fn a_continuous_backup_outlives_a_lost_disk_and_a_store_that_hangs() {
    let (tool, mut server) = (Tool::new(), Server::start(&[]));
    let silent = TcpListener::bind("127.0.0.1:0").expect("a free port");
    fill(&mut server.client(), &["MSET a 1 b 2"]);
    let mut follow =
        tool.command(&format!("backup backups --follow --store s3://{BUCKET} --from {}", address(server.port)));
    point_at(&mut follow, "http", silent.local_addr().expect("an address").port());
    let following = Process::start(follow, &tool.0.join("log"));
    let await_line = |line: &str| wait_for(line, || following.output().contains(line).then_some(()));
    await_line("keys: 2 in database 0");
    wipe(&mut server);
    server.restart();
    await_line("keys: none");
    await_line("the store is slow or hangs");

    let refusal = tool.fails("restore backups --files out", &["was made anew", "where it had up to 2"]);
    tool.does(&format!("restore backups --files out {}", choice_before_loss(&refusal)), &["backup: 2 in database 0"]);
}

#[test]
fn a_backup_of_a_replaced_server_does_not_hide_the_writes_of_its_successor() {
    let (tool, mut trio) = (Tool::new(), Trio::start(&[]));
    let survivor = trio.leader();
    let given_up = trio.others(survivor);
    trio.write_somewhere(&[survivor], &[b"SET", b"a", b"1"]);
    trio.nodes.iter_mut().for_each(Server::kill);
    let data = trio.nodes[survivor].directory().join("data");
    Admin::offline().does(&format!("recover --force --dir {}", data.display()));
    trio.nodes[survivor].restart();
    trio.write_somewhere(&[survivor], &[b"SET", b"b", b"1"]);
    let backup = |server: &Server| tool.does(&format!("backup backups --from {}", address(server.port)), &[]);
    backup(&trio.nodes[survivor]);
    trio.nodes[survivor].kill();
    given_up.iter().for_each(|at| trio.nodes[*at].relaunch());
    let (master, _) = trio.write_somewhere(&given_up, &[b"SET", b"a", b"2"]);
    backup(&trio.nodes[master]);
    let successor = Catalog::open(&tool.0.join("backups")).expect("it is the test's").backups[0].name();
    tool.fails("restore backups --files out", &[&format!("--backup {successor} has those")]);
    tool.does(&format!("restore backups --files out --backup {successor}"), &["backup: 2 in database 0"]);

    // The same holds for copies from the stopped nodes.
    given_up.iter().for_each(|at| trio.nodes[*at].kill());
    for node in &trio.nodes {
        tool.does(&format!("recover --output rescued --dir {}", node.directory().join("data").display()), &[]);
    }
    let refusal = tool.fails("restore rescued --files out2", &["had replaced"]);
    let choice = refusal.split_once("successor. ").and_then(|(_, rest)| rest.split_once(" has those")).expect("one").0;
    tool.does(&format!("restore rescued --files out2 {choice}"), &["backup: 2 in database 0"]);
}

#[test]
fn a_backup_sends_what_earlier_jobs_have_left_unsent_and_nothing_that_was_pruned() {
    let (tool, server) = (Tool::new(), Server::start(&[]));
    let url = format!("file://{}", tool.0.join("store").display());
    fs::create_dir(tool.0.join("store")).expect("it is the test's");
    let local = format!("backup backups --from {}", address(server.port));
    let with_store = format!("{local} --store {url}");
    let mut follower = Follower::start(&tool, server.port);
    let first = follower.catalog().backups.remove(0);
    backup::Store::open(&url)
        .and_then(|mut store| store.upload(&first.path, &first.manifest))
        .expect("it is the test's");
    fill(&mut server.client(), &["MSET a 1 b 2"]);
    follower.catch_up();
    let restore = |name: &str| format!("restore --store {url} --files out --dry-run --backup {name}");

    // A backup that still grows belongs to its own job.
    follower.1.stop();
    tool.does(&with_store, &[]);
    tool.does(&restore(&first.name()), &["backup: none"]);
    follower.1.signal(Signal::KILL);
    follower.1.end();
    tool.does(&local, &[]);
    let unsent = follower.catalog().backups.remove(2).name();
    assert!(!tool.does(&with_store, &[]).contains("WARNING"));
    for name in [&first.name(), &unsent] {
        tool.does(&restore(name), &["backup: 2 in database 0"]);
    }

    fs::remove_dir_all(tool.0.join("store").join(&unsent)).expect("it is the test's");
    tool.does(&with_store, &["WARNING: the store lacks 1 of", &unsent]);
    tool.fails(&restore(&unsent), &["there is no backup"]);
}

#[test]
fn an_old_backup_that_the_store_refuses_blocks_no_other() {
    let (tool, server, s3) = (Tool::new(), Server::start(&[]), S3::start());
    let with_store = |line: &str, succeeds| {
        let mut command = tool.command(&format!("{line} --store s3://{BUCKET}/cairn"));
        point_at(&mut command, "http", s3.port);
        Tool::check(&mut command, succeeds, &["403"]);
    };
    s3.bucket().denies = Some("-01-01T00-00-00.000Z");
    s3.bucket().objects.insert("cairn/2020-01-01T00-00-00.000Z/manifest".to_owned(), vec![1]);
    with_store(&format!("backup backups --keep 1d --from {}", address(server.port)), true);
    with_store("backups", true);
    with_store("restore --files out", true);
    s3.bucket().objects.insert("cairn/2999-01-01T00-00-00.000Z/manifest".to_owned(), vec![1]);
    with_store("restore --files newest", false);
}

#[test]
fn a_replay_finds_a_backup_that_differs_from_the_memory_of_its_master() {
    let (tool, server) = (Tool::new(), Server::start(&DEBUG));
    let lines =
        ["SET a 1 EX 1000", "SAVE", "EVAL redis.call('sadd','s','x') 0", "ACL SETUSER ann", "DEBUG SET-LOCAL a 2"];
    for (number, line) in lines.into_iter().enumerate() {
        fill(&mut server.client(), &[line]);
        tool.does(&format!("backup {number} --from {}", address(server.port)), &[]);
    }
    (0..4).for_each(|number| drop(tool.does(&format!("verify {number} --replay"), &["the digests agree"])));
    tool.fails("verify 4 --replay", &["DIFFERS"]);
    fs::write(tool.0.join("plain"), "").expect("it is the test's");
    tool.fails("restore 0 --dir plain", &["/plain is not a directory"]);
}

#[test]
fn a_node_writes_backups_after_the_password_has_changed() {
    let nodes = Nodes::create_with(3, 0, &["admin-port FREE-PORT", "backup-dir backups"]);
    let admin = Admin::of(&nodes.list);
    fill(&mut nodes.client(0), &["ACL SETUSER default resetpass >changed"]);
    admin.does("--password changed backup");
}

#[test]
fn data_files_are_private_and_the_files_for_other_programs_are_not() {
    let server = Server::start(&["--pidfile", "pid"]);
    fill(&mut server.client(), &["SET a 1", "SAVE"]);
    let mut unvisited = vec![server.directory().join("data")];
    while let Some(path) = unvisited.pop() {
        // A temporary file may be gone by now.
        let Ok(metadata) = path.metadata() else { continue };
        let others_bits = metadata.mode() & 0o077;
        assert!(others_bits == 0 || path.ends_with("pid"), "{}", path.display());
        if metadata.is_dir() {
            unvisited.extend(fs::read_dir(path).expect("it is the test's").map(|entry| entry.expect("a name").path()));
        }
    }
    let pidfile = server.client().run("CONFIG GET pidfile").elements()[1].text();
    let permissions = |name: &str| server.directory().join(name).metadata().expect("it exists").permissions();
    assert_eq!(permissions(&pidfile), permissions("log"));
}

//! The flags `--backup`, `--verify`, `--restore` and `--recover` of `cairn-server`. `recipes.rs` has those of `cairn-admin`.

use std::assert_matches;
use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::harness::load::Load;
use crate::harness::nodes::Nodes;
use crate::harness::server::{CAIRN, Process, free_port};
use crate::harness::trio::Trio;
use crate::harness::{Client, Directory, Server, Value, wait_for, wire};

/// Runs `cairn-server` as a tool, until it exits.
fn run(arguments: &[&dyn AsRef<OsStr>]) -> Output {
    let mut command = Command::new(CAIRN);
    for argument in arguments {
        command.arg(argument);
    }
    command.stdin(Stdio::null()).output().expect("it starts")
}

/// Runs it and expects success. Returns its output.
fn succeed(arguments: &[&dyn AsRef<OsStr>]) -> String {
    let output = run(arguments);
    let said = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    assert!(output.status.success(), "{}{}", said(&output.stdout), said(&output.stderr));
    said(&output.stdout)
}

/// Runs it and expects failure. Returns its error message.
fn fail(arguments: &[&dyn AsRef<OsStr>]) -> String {
    let output = run(arguments);
    assert!(!output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
    String::from_utf8_lossy(&output.stderr).into_owned()
}

fn address(port: u16) -> String {
    format!("127.0.0.1:{port}")
}

fn now_ms() -> u128 {
    SystemTime::now().duration_since(UNIX_EPOCH).expect("it is after 1970").as_millis()
}

/// A timestamp for `--to` that lies after everything before this call, and before everything after it.
pub(crate) fn moment() -> String {
    let begun_ms = now_ms();
    let middle_ms = wait_for("the next moment", || Some(now_ms()).filter(|now_ms| *now_ms > begun_ms + 2)) - 1;
    let seconds = (middle_ms / 1000).to_string();
    let date = Command::new("date").args(["-u", "-d", &format!("@{seconds}"), "+%Y-%m-%dT%H:%M:%S"]).output();
    let date = String::from_utf8(date.expect("date is there").stdout).expect("it prints text");
    format!("{}.{:03}Z", date.trim(), middle_ms % 1000)
}

/// Starts a server on a restored data directory, which is `data` in this one.
fn start_on(directory: Directory, arguments: &[&str]) -> Server {
    let arguments = arguments.iter().map(ToString::to_string).collect();
    let mut server = Server::launch(CAIRN, free_port(), directory, arguments);
    wait_for("a server on restored data", || {
        assert!(server.process().ended().is_none(), "{}", server.process().output());
        let client = Client::try_connect(wire::local(server.port), Duration::from_secs(5));
        let pong = client.and_then(|mut client| client.try_call(&[b"PING"])).ok()?;
        (!pong.is_error("LOADING")).then_some(())
    });
    server
}

/// The one backup in this directory.
fn only_backup(directory: &Path) -> PathBuf {
    let mut all = fs::read_dir(directory).expect("there are backups").map(|entry| entry.expect("it is there").path());
    let only = all.next().expect("a backup");
    assert_eq!(all.next(), None);
    only
}

#[test]
fn a_replicated_server_is_restored_to_any_moment_although_its_leader_was_killed() {
    let mut trio = Trio::start(&[]);
    let (directory, restored) = (Directory::new(), Directory::new());
    let ports: Vec<u16> = trio.nodes.iter().map(|node| node.port).collect();
    let load = Load::start("before", &ports, 3);
    let enough = |load: &Load, more: usize| {
        let goal = load.acknowledged() + more;
        wait_for("writes", || (load.acknowledged() >= goal).then_some(()));
    };
    enough(&load, 100);
    // The log then begins after a snapshot.
    assert_eq!(trio.nodes[trio.leader()].client().run("SAVE"), Value::ok());
    // The backup is given a follower's address, and finds the leader by itself.
    let leader = trio.leader();
    let mut command = Command::new(CAIRN);
    command.arg("--backup").arg(directory.join("backups")).args(["--follow", "--keep", "7d,8w", "--from"]);
    command.arg(address(ports[trio.others(leader)[0]]));
    let mut following = Process::start(command, &directory.join("log"));
    wait_for("a first backup", || {
        assert!(following.ended().is_none(), "{}", following.output());
        following.output().contains("1 shard").then_some(())
    });
    trio.nodes[leader].kill();
    enough(&load, 100);
    let before = load.finish();
    let to = moment();
    let load = Load::start("after", &ports, 3);
    enough(&load, 100);
    let after = load.finish();

    let (backups, data) = (directory.join("backups"), restored.join("data"));
    wait_for("a backup that has the moment", || {
        assert!(following.ended().is_none(), "{}", following.output());
        let output = run(&[&"--restore", &backups, &"--to", &to, &"--dir", &data]);
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success() || said.contains("no backup has"), "{said}");
        output.status.success().then_some(())
    });
    drop(following);
    // A backup contains every write that was acknowledged before it began.
    succeed(&[&"--backup", &backups, &"--from", &address(ports[trio.leader()])]);
    assert_eq!(succeed(&[&"--verify", &backups]).matches("whole").count(), 2);
    let server = start_on(restored, &[]);
    let mut client = server.client();
    before.check(&mut client);
    for key in &after.acknowledged {
        assert_eq!(client.call(&[b"EXISTS", key.as_bytes()]), Value::Integer(0), "{key} is from later");
    }
    assert_eq!(client.run("SET it works"), Value::ok());
    drop(server);

    // All nodes are lost. The first gets the newest backup, and the others join it with empty directories.
    for node in &mut trio.nodes {
        if node.process().ended().is_none() {
            node.kill();
        }
        fs::remove_dir_all(node.directory().join("data")).expect("its data");
    }
    let (port, data) = (ports[1].to_string(), trio.nodes[1].directory().join("data"));
    let mut arguments: Vec<&dyn AsRef<OsStr>> = vec![&"--restore", &backups, &"--port", &port, &"--dir", &data];
    arguments.extend(trio.nodes[1].arguments().iter().map(|argument| argument as &dyn AsRef<OsStr>));
    succeed(&arguments);
    trio.nodes[1].relaunch();
    trio.nodes[2].relaunch();
    trio.write_somewhere(&[1], &[b"SET", b"again", b"1"]);
    wait_for("another voter", || trio.nodes[1].process().output().contains("a fresh replica votes").then_some(()));
    let mut client = trio.nodes[1].client();
    before.check(&mut client);
    after.check(&mut client);
}

/// A client has sent FLUSHALL. No backup was made before, but the log still has the data.
#[test]
fn the_second_before_flushall_comes_back_with_users_functions_and_deadlines() {
    let server = Server::start(&[]);
    let mut client = server.client();
    for line in ["SET k v", "SET due v EX 1000", "RPUSH list a b c", "ACL SETUSER ann on >secret ~* +@all"] {
        assert!(!client.run(line).is_error(""), "{line}");
    }
    let library = b"#!lua name=lib\nredis.register_function('f', function() return 'here' end)";
    assert_eq!(client.call(&[b"FUNCTION", b"LOAD", library]).text(), "lib");
    assert_eq!(client.run("SAVE"), Value::ok());
    assert_eq!(client.run("APPEND k w"), Value::Integer(2));
    let to = moment();
    assert_eq!(client.run("FLUSHALL"), Value::ok());
    let directory = Directory::new();
    let (backups, data) = (directory.join("backups"), directory.join("data"));
    let said = succeed(&[&"--backup", &backups, &"--from", &address(server.port)]);
    assert!(said.contains("1 shard"), "{said}");
    succeed(&[&"--restore", &backups, &"--to", &to, &"--dir", &data]);
    assert!(fail(&[&"--restore", &backups, &"--dir", &data]).contains("is not empty"));
    assert_eq!(server.client().run("SET k newer"), Value::ok());
    let restored = start_on(directory, &[]);
    let mut client = restored.client();
    assert_eq!(client.run("AUTH ann secret"), Value::ok());
    assert_eq!(client.run("GET k").text(), "vw");
    assert_eq!(client.run("LRANGE list 0 -1").elements().len(), 3);
    assert_matches!(client.run("TTL due"), Value::Integer(900..=1000));
    assert_eq!(client.run("FCALL f 0").text(), "here");

    // The backup's keys are restored into the running server, which keeps what was written since.
    let port = server.port.to_string();
    let back =
        [&b"MIGRATE"[..], b"127.0.0.1", port.as_bytes(), b"", b"0", b"5000", b"COPY", b"KEYS", b"due", b"k", b"list"];
    assert!(client.call(&back).is_error("ERR Target instance replied with error: BUSYKEY"));
    let mut client = server.client();
    assert_eq!(client.run("GET k").text(), "newer");
    assert_eq!(client.run("EXISTS due list"), Value::Integer(2));
}

#[test]
fn damage_is_named_and_an_unfinished_backup_does_not_count() {
    let (server, directory) = (Server::start(&[]), Directory::new());
    assert_eq!(server.client().run("SET k v"), Value::ok());
    let (backups, data) = (directory.join("backups"), directory.join("data"));
    let take = || succeed(&[&"--backup", &backups, &"--from", &address(server.port)]);
    take();
    let backup = only_backup(&backups);
    let shard = fs::read_dir(&backup).expect("it is there").map(|entry| entry.expect("it is there").path());
    let log = shard.into_iter().find(|path| path.is_dir()).expect("the folder of a shard").join("log");
    let whole = fs::read(&log).expect("the log");
    let mut damaged = whole.clone();
    damaged[whole.len() / 2] ^= 1;
    fs::write(&log, &damaged).expect("it can be written");
    for action in [&[&"--verify" as &dyn AsRef<OsStr>, &backups][..], &[&"--restore", &backups, &"--dir", &data]] {
        let why = fail(action);
        assert!(why.contains(&log.display().to_string()) && why.contains("checksum"), "{why}");
    }
    fs::write(&log, &whole).expect("it can be written");
    succeed(&[&"--verify", &backups]);
    fs::remove_file(backup.join("manifest")).expect("it is there");
    assert!(fail(&[&"--restore", &backups, &"--dir", &data]).contains("was not finished"));
    assert!(!data.exists());
    take();
    assert!(succeed(&[&"--verify", &backups]).contains("not finished, does not count"));
    succeed(&[&"--restore", &backups, &"--dir", &data]);
    // Only admin users may copy all data.
    let mut client = server.client();
    assert_eq!(client.run("ACL SETUSER bob on >secret ~* +@all -@admin"), Value::ok());
    let bob = [&"--masteruser" as &dyn AsRef<OsStr>, &"bob", &"--masterauth", &"secret"];
    let from = address(server.port);
    let refused = fail(&[&[&"--backup" as &dyn AsRef<OsStr>, &backups, &"--from", &from][..], &bob].concat());
    assert!(refused.contains("NOPERM"), "{refused}");
}

#[test]
fn a_node_goes_on_alone_when_two_of_three_are_lost_and_others_join_it() {
    let mut trio = Trio::start(&[]);
    let leader = trio.leader();
    let mut client = trio.nodes[leader].client();
    for number in 0..50 {
        assert_eq!(client.run(&format!("SET key-{number} {number}")), Value::ok());
    }
    assert_eq!(client.run("WAIT 2 30000"), Value::Integer(2));
    trio.level();
    let [survivor, lost] = trio.others(leader)[..] else { panic!("three nodes") };
    assert_eq!(trio.nodes[survivor].client().run("SAVE"), Value::ok());
    (0..3).for_each(|at| trio.nodes[at].kill());
    let data = trio.nodes[survivor].directory().join("data");
    assert!(fail(&[&"--recover", &"--dir", &data]).contains("nothing was changed"), "nobody has confirmed it");
    let said = run(&[&"--recover", &"--yes", &"--dir", &data]);
    let text = String::from_utf8_lossy(&said.stderr);
    assert!(said.status.success() && text.contains("may be MISSING") && text.contains("NEVER start them"), "{text}");
    assert!(fail(&[&"--recover", &"--yes", &"--dir", &data]).contains("nothing to recover"));

    // The survivor restarts with the same configuration, although no other node of its initial-members is reachable.
    trio.nodes[survivor].relaunch();
    trio.write_somewhere(&[survivor], &[b"SET", b"alone", b"1"]);
    assert_eq!(trio.nodes[survivor].client().run("GET key-49").text(), "49");
    fs::remove_dir_all(trio.nodes[lost].directory().join("data")).expect("its data");
    trio.nodes[lost].relaunch();
    wait_for("another voter", || {
        trio.nodes[survivor].process().output().contains("a fresh replica votes").then_some(())
    });
    wait_for("all data on it", || {
        let mut client = Client::try_connect(wire::local(trio.nodes[lost].port), Duration::from_secs(5)).ok()?;
        (client.try_call(&[b"GET", b"alone"]).ok()?.text() == "1").then_some(())
    });
}

/// A cluster comes back with another number of shards: here with one.
#[test]
#[ignore = "slow"]
fn a_cluster_is_restored_into_a_server_with_keys_users_and_functions() {
    let mut cluster = Nodes::create(3, 0);
    let mut expected = Vec::new();
    for number in 0..60 {
        let key = format!("key-{number}");
        let master = cluster.master_of(0, &key);
        if number == 30 {
            assert_eq!(cluster.client(master).run("SAVE"), Value::ok());
        }
        assert_eq!(cluster.client(master).run(&format!("SET {key} {number} EX 10000")), Value::ok());
        expected.push((key, number.to_string()));
    }
    let mut client = cluster.client(0);
    assert_eq!(client.run("ACL SETUSER ann on >secret ~* +@all"), Value::ok());
    let library = b"#!lua name=lib\nredis.register_function('f', function() return 'here' end)";
    assert_eq!(client.call(&[b"FUNCTION", b"LOAD", library]).text(), "lib");
    let directory = Directory::new();
    let (backups, files) = (directory.join("backups"), directory.join("files"));
    let said = succeed(&[&"--backup", &backups, &"--from", &address(cluster.list[1].port)]);
    assert!(said.contains("3 shards"), "{said}");
    // All nodes but one are lost, and there is no backup. The survivor has a replica of every shard.
    cluster.list.iter_mut().for_each(Server::kill);
    let (rescued, data) = (directory.join("rescued"), cluster.list[0].directory().join("data"));
    assert!(fail(&[&"--recover", &"--yes", &"--dir", &data]).contains("--into"));
    assert_eq!(succeed(&[&"--recover", &"--into", &rescued, &"--dir", &data]).matches("shard ").count(), 3);
    let said = succeed(&[&"--restore", &rescued, &"--files", &directory.join("again")]);
    let keys = said.lines().filter_map(|line| line.split_once(" keys: ")?.0.parse::<u32>().ok());
    assert_eq!(keys.sum::<u32>(), 60, "{said}");
    assert!(said.contains("users.acl"), "{said}");
    drop(cluster);
    let home = Directory::new();
    succeed(&[&"--restore", &backups, &"--dir", &home.join("data")]);
    assert_eq!(start_on(home, &[]).client().run("DBSIZE"), Value::Integer(60));
    succeed(&[&"--restore", &backups, &"--files", &files]);
    let users = files.join("users.acl").display().to_string();
    let server = start_on(Directory::new(), &["--aclfile", &users]);
    for number in 1..=3 {
        let file = files.join(format!("shard-{number}.rdb"));
        succeed(&[&"--import", &file, &"--to", &address(server.port)]);
    }
    let mut client = server.client();
    assert_eq!(client.run("AUTH ann secret"), Value::ok());
    for (key, value) in expected {
        assert_eq!(client.run(&format!("GET {key}")).text(), value, "{key}");
        assert_matches!(client.run(&format!("TTL {key}")), Value::Integer(9000..=10_000), "{key}");
    }
    assert_eq!(client.run("DBSIZE"), Value::Integer(60));
    assert_eq!(client.run("FCALL f 0").text(), "here");
}

#[test]
#[ignore = "slow"]
fn a_backup_of_moving_slots_comes_back_from_a_store_with_other_shards() {
    let (directory, remote) = (Directory::new(), Directory::new());
    let store = format!("file://{}", remote.path().display());
    let cluster = Nodes::create(3, 0);
    let ports: Vec<u16> = cluster.list.iter().map(|node| node.port).collect();
    let ends = [cluster.master_of(0, "{b}"), cluster.master_of(0, "{a}")];
    assert_eq!(cluster.client(ends[0]).run("SET {b}stays 1"), Value::ok());
    assert_eq!(cluster.client(0).run("ACL SETUSER ann on >secret ~* +@all"), Value::ok());
    let slot = cluster.client(0).run("CLUSTER KEYSLOT {a}").text();
    let mut books = Vec::new();
    for (round, target) in ends.into_iter().enumerate() {
        let load = Load::start(&format!("{{a}}{round}"), &ports, 2);
        wait_for("writes", || (load.acknowledged() > 100).then_some(()));
        assert!(!cluster.client(target).run(&format!("CLUSTER MIGRATION IMPORT {slot} {slot}")).is_error(""));
        books.push(load.finish());
        succeed(&[&"--backup", &directory.join("backups"), &"--from", &address(ports[0]), &"--store", &store]);
        wait_for("the move", || ends.iter().all(|&at| cluster.master_of(at, "{a}") == target).then_some(()));
    }
    drop(cluster);
    let fetched = directory.join("fetched");
    assert_eq!(succeed(&[&"--verify", &fetched, &"--store", &store]).matches("whole").count(), 2);

    let running = Server::start(&[]);
    succeed(&[&"--restore", &fetched, &"--store", &store, &"--into", &address(running.port)]);
    books.iter().for_each(|book| book.check(&mut running.client()));

    let masters = ["1/2", "2/2"].map(|shard| {
        let home = Directory::new();
        let said = succeed(&[&"--restore", &fetched, &"--shard", &shard, &"--dir", &home.join("data")]);
        assert!(said.contains("check that all masters show the time"), "{said}");
        start_on(home, &["--cluster-enabled", "yes"])
    });
    assert_eq!(masters[0].client().run(&format!("CLUSTER MEET 127.0.0.1 {}", masters[1].port)), Value::ok());
    for master in &masters {
        wait_for("a cluster", || master.client().run("CLUSTER INFO").text().contains("state:ok").then_some(()));
        assert_eq!(master.client().run("AUTH ann secret"), Value::ok());
    }
    assert_eq!(masters[0].client().run("KEYS *").elements(), [Value::bulk("{b}stays")]);
    books.iter().for_each(|book| book.check(&mut masters[1].client()));
}

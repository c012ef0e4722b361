//! An import, a backup or a restore either completes or reports that it did not. A refused one changes nothing.

use std::fs;
use std::os::unix::fs::{MetadataExt as _, chown, symlink};
use std::process::Command;

use rustix::process::Signal;

use crate::backup::recipes::keys;
use crate::backup::tool::Tool;
use crate::harness::nodes::{FREE_PORT, Nodes, address};
use crate::harness::s3::{S3, point_at};
use crate::harness::server::{CAIRN, Process, free_port};
use crate::harness::tools::{Valkey, redis_cli};
use crate::harness::trio::Trio;
use crate::harness::{Directory, Server, Value, wait_for};
use crate::replication::replicaof::{DEBUG, SOURCE, fill};
use crate::security::tls::Authority;

fn size(server: &Server) -> Value {
    server.client().run("DBSIZE")
}

#[test]
#[ignore = "needs Redis 7"]
fn a_missing_right_refuses_the_import_by_name() {
    let (tool, source, target) = (Tool::new(), Valkey::start_redis(&SOURCE), Server::start(&DEBUG));
    let mut there = source.client();
    fill(&mut there, &["SET a 1 PXAT 4000000000000", "SELECT 3", "SET b 2"]);
    assert!(
        !there
            .call(&[b"FUNCTION", b"LOAD", b"#!lua name=l\nredis.register_function('f', function() end)"])
            .is_error("")
    );
    let import = format!("import redis://copier:word@{} --into {}", address(source.port), address(target.port));
    let mut allow =
        |rules: &str| fill(&mut there, &[&format!("ACL SETUSER copier reset on >word +@all -psync {rules}")]);
    for (rule, named) in [
        ("-info", "INFO"),
        ("-select", "SELECT"),
        ("-scan", "SCAN"),
        ("-function", "FUNCTION"),
        ("-acl", "--skip-users"),
    ] {
        allow(&format!("~* {rule}"));
        tool.fails(&import, &[named, "Nothing was changed"]);
    }
    for rules in ["~* -dump", "~* -pttl -pexpiretime", "~b"] {
        allow(rules);
        tool.fails(&format!("{import} --dry-run"), &["does not give the key \"a\" in database 0"]);
    }
    assert!(keys(target.port).is_empty());
    allow("~* -cluster -acl -type");
    tool.does(
        &format!("{import} --skip-users"),
        &["database 3: 1 keys in the source, 1 of them", "not copied: the users"],
    );
    assert_eq!(keys(target.port), keys(source.port));

    let node = Valkey::start_redis(&["--cluster-enabled", "yes"]);
    fill(&mut node.client(), &["ACL SETUSER copier on >word ~* +@all -cluster"]);
    tool.fails(
        &format!("import redis://copier:word@{} --into {}", address(node.port), address(target.port)),
        &["CLUSTER SLOTS"],
    );
}

#[test]
#[ignore = "needs Redis 8"]
fn a_type_that_cairn_lacks_refuses_the_import_or_is_listed() {
    let (tool, source, target) = (Tool::new(), Valkey::start_with_foreign_module(&SOURCE), Server::start(&DEBUG));
    fill(&mut source.client(), &["SET a 1", "FOREIGN.SET seats", "HSETEX h EX 1000 FIELDS 1 f v"]);
    let import = format!("import redis://{} --into {}", address(source.port), address(target.port));
    tool.fails(&import, &["\"seats\" in database 0", "foreign00", "--skip-unsupported", "Nothing was changed"]);
    assert_eq!(size(&target), Value::Integer(0));
    tool.does(
        &format!("{import} --skip-unsupported"),
        &["2 keys in the source, 2 of them", "not copied: key \"seats\""],
    );
    assert_eq!(target.client().run("HPEXPIRETIME h FIELDS 1 f"), source.client().run("HPEXPIRETIME h FIELDS 1 f"));
}

#[test]
#[ignore = "needs Redis 8"]
fn keys_that_only_the_target_has_are_reported_or_deleted() {
    let (tool, source, target) = (Tool::new(), Valkey::start_redis_8(&SOURCE), Server::start(&DEBUG));
    fill(&mut target.client(), &["SET deleted 1", "SELECT 3", "SET deleted 1"]);
    // Fields expire all the time, which must not be mistaken for an application's writes.
    let mut there = source.client();
    (1..300).for_each(|number| fill(&mut there, &[&format!("HSETEX h PX {} FIELDS 1 {number} v", number * 200)]));
    fill(&mut there, &["HSET h lasting v"]);
    let import = format!("import redis://{}/0 --into {}", address(source.port), address(target.port));
    tool.does(&import, &["WARNING: the target has 2 keys that the source lacks"]);
    assert!(there.run("HLEN h") > Value::Integer(1), "the import has waited for the last field");
    fill(&mut there, &["DEL h", "SET a 1"]);
    tool.does(&format!("{import} --mirror --dry-run"), &["--mirror would DELETE 3 keys"]);
    assert!(!tool.does(&format!("{import} --mirror"), &["deletes only keys"]).contains("WARNING"));
    assert_eq!(keys(target.port), keys(source.port));
    fill(&mut there, &["ACL SETUSER kept on >secret"]);
    fill(&mut target.client(), &["ACL SETUSER kept on >secret", "ACL SETUSER gone on >secret"]);
    tool.does(&format!("{import} --mirror"), &["WARNING: the source lacks these users", "to the target: gone. "]);
    fill(&mut there, &["ACL SETUSER kept resetpass >rotated"]);
    let logins = || {
        ["kept secret", "kept rotated", "gone secret"]
            .map(|login| target.client().run(&format!("AUTH {login}")) == Value::ok())
    };
    tool.does(&format!("{import} --mirror --mirror-users --dry-run"), &["deletes these users of the target: gone"]);
    assert_eq!(logins(), [true, false, true]);
    tool.does(&format!("{import} --mirror --mirror-users"), &["deletes these users of the target: gone"]);
    assert_eq!(logins(), [false, true, false]);
    fill(&mut there, &["FLUSHALL"]);
    tool.fails(&format!("{import} --mirror"), &["the source has no keys", "Nothing was changed"]);
    assert_ne!(size(&target), Value::Integer(0));
}

#[test]
#[ignore = "needs Valkey"]
fn files_that_do_not_fit_together_or_lack_a_part_are_noticed() {
    let (tool, source, target) = (Tool::new(), Valkey::start(&SOURCE), Server::start(&[]));
    let mut there = source.client();
    fill(&mut there, &["DEBUG POPULATE 1000"]);
    for key in there
        .run("KEYS *")
        .elements()
        .iter()
        .map(Value::text)
        .filter(|key| slot::Slot::of_key(key.as_bytes()).number() > 10_000)
    {
        fill(&mut there, &[&format!("DEL {key}")]);
    }
    fill(&mut there, &["SAVE"]);
    let dump = fs::read(source.directory().join("dump.rdb")).expect("it was saved");
    let files = [
        ("a.rdb", dump.clone()),
        ("b.rdb", dump.clone()),
        ("joined.rdb", dump.repeat(2)),
        ("cut.aof", b"*3\r\n$3\r\nSET\r\n$1".to_vec()),
        ("short.aof", b"*3\r\n$3\r\nSET\r\n$1".to_vec()),
    ];
    files.iter().for_each(|(name, bytes)| fs::write(tool.0.join(name), bytes).expect("it is writable"));
    let import = |names: &str| format!("import {names} --into {}", address(target.port));
    tool.fails(&import("a.rdb b.rdb --replace"), &["two of the files have the key"]);
    tool.fails(&import("joined.rdb"), &["more data follows"]);
    tool.fails(&import("cut.aof"), &["--allow-partial"]);
    assert!(!tool.fails(&import("me:word@127.0.0.1:1"), &["redis://"]).contains("word"));
    assert_eq!(size(&target), Value::Integer(0));
    tool.does(
        &import("cut.aof short.aof --allow-partial"),
        &["not copied: cut.aof ends within a command", "short.aof ends within a command"],
    );
    tool.does(&import("a.rdb"), &["WARNING: no key is in the slots", "-16383: if the files come from a cluster"]);
}

#[test]
fn a_restore_names_the_restrictions_of_a_default_user_without_a_password() {
    let (tool, source, target) = (Tool::new(), Server::start(&[]), Server::start(&[]));
    let copy = |directory: &str| {
        tool.does(&format!("backup {directory} --from {}", address(source.port)), &[]);
        tool.does(&format!("restore {directory} --into {} --replace", address(target.port)), &[])
    };
    assert_eq!(source.client().run("SET key value"), Value::ok());
    assert!(!copy("open").contains("the user default"));
    assert_eq!(source.client().run("ACL SETUSER default -flushall"), Value::ok());
    assert!(copy("restricted").contains("the restrictions of the user default"));
}

#[test]
#[ignore = "slow"]
fn a_refused_restore_changes_nothing_and_a_large_value_arrives_whole() {
    let (tool, server) = (Tool::new(), Server::start(&DEBUG));
    let mut client = server.client();
    fill(&mut client, &[&(0..300).fold("MSET".to_owned(), |line, number| format!("{line} key:{number} {number}"))]);
    // More data than fits in one part of a file, even when compressed.
    let mut dice = crate::harness::Dice(1);
    for _ in 0..6 {
        let element: Vec<u8> = (0..1 << 17).flat_map(|_| dice.bits().to_le_bytes()).collect();
        assert!(!client.call(&[b"SADD", b"large", &element]).is_error(""));
    }
    fill(&mut client, &["PEXPIREAT large 4000000000000"]);
    let (whole, restore) = (keys(server.port), format!("restore backups --into {}", address(server.port)));
    tool.does(&format!("backup backups --from {}", address(server.port)), &["keys: 301 in database 0"]);
    fill(&mut client, &["DEL key:1 key:2 large", "SET key:3 newer", "SADD large newer"]);
    let changed = keys(server.port);
    tool.fails(&restore, &["has 299 of the keys already", "Nothing was changed"]);
    tool.fails(&format!("{restore} --dry-run"), &["has 299 of the keys already"]);
    tool.fails(&format!("{restore} --replace --dry-run --at 2020-01-01T00:00:00Z"), &["no backup has 2020"]);
    tool.does(&format!("{restore} --replace --dry-run"), &["301 keys in the source, 299 of them in the target"]);
    assert_eq!(keys(server.port), changed);
    tool.does(&format!("{restore} --keep-existing"), &["301 of them in the target (299 were there already"]);
    assert_eq!(keys(server.port), whole.clone().into_iter().chain(changed).collect());
    tool.does(&format!("{restore} --replace"), &["the target has 301 keys"]);
    assert_eq!(keys(server.port), whole);
}

#[test]
#[ignore = "needs Valkey"]
fn a_target_without_enough_memory_is_no_success() {
    let (tool, source, target) = (Tool::new(), Valkey::start(&SOURCE), Server::start(&DEBUG));
    fill(&mut source.client(), &["DEBUG POPULATE 2000 key 4000", "SAVE"]);
    let file = format!("import {} --into {}", source.directory().join("dump.rdb").display(), address(target.port));
    let live = format!("import redis://{} --into {} --replace", address(source.port), address(target.port));
    fill(&mut target.client(), &["CONFIG SET maxmemory 4mb maxmemory-policy allkeys-random"]);
    for import in [&file, &live] {
        tool.fails(import, &["INCOMPLETE", "evicted"]);
    }
    fill(&mut target.client(), &["FLUSHALL", "CONFIG SET maxmemory-policy noeviction"]);
    let said = tool.fails(&file, &["INCOMPLETE", "OOM", "run the command again with --replace"]);
    assert!(said.contains(&format!("Keys written so far: {} in database 0", size(&target).text())), "{said}");
    fill(&mut target.client(), &["CONFIG SET maxmemory 0"]);
    tool.does(&format!("{file} --replace"), &["2000 of them in the target"]);
}

#[test]
fn the_advice_after_a_failed_restore_names_its_backup() {
    let (tool, server) = (Tool::new(), Server::start(&[]));
    let at = address(server.port);
    let populate = b"for i = 1, 2000 do redis.call('SET', i, string.rep('x', 2000)) end";
    assert!(!server.client().call(&[b"EVAL", populate, b"0"]).is_error(""));
    tool.does(&format!("backup backups --from {at}"), &[]);
    fill(&mut server.client(), &["FLUSHALL", "CONFIG SET maxmemory 1mb"]);
    let restore = format!("restore backups --into {at}");
    let said = tool.fails(&restore, &["INCOMPLETE"]);
    let advice = said.split_once("again with ").and_then(|(_, rest)| rest.lines().next()).expect("an advice");
    fill(&mut server.client(), &["CONFIG SET maxmemory 0"]);
    tool.does(&format!("backup backups --from {at}"), &[]);
    tool.does(&format!("{restore} {advice}"), &[]);
    assert_eq!(server.client().run("DBSIZE"), Value::Integer(2000));
}

#[test]
#[ignore = "needs Valkey"]
fn a_large_value_that_is_evicted_between_its_chunks_is_no_success() {
    let (tool, source, target) = (Tool::new(), Valkey::start(&SOURCE), Server::start(&DEBUG));
    let (mut there, mut dice) = (source.client(), crate::harness::Dice(1));
    for _ in 0..14 {
        let element: Vec<u8> = (0..1 << 17).flat_map(|_| dice.bits().to_le_bytes()).collect();
        assert!(!there.call(&[b"SADD", b"large", &element]).is_error(""));
    }
    fill(&mut there, &["SAVE"]);
    let file = format!("import {} --into {}", source.directory().join("dump.rdb").display(), address(target.port));
    let live = format!("import redis://{} --into {}", address(source.port), address(target.port));
    fill(&mut target.client(), &["CONFIG SET maxmemory 10mb maxmemory-policy allkeys-lru"]);
    for import in [&file, &live] {
        tool.fails(import, &["INCOMPLETE", "evicted"]);
        fill(&mut target.client(), &["FLUSHALL"]);
    }
    fill(&mut target.client(), &["CONFIG SET maxmemory 0"]);
    tool.does(&file, &[]);
    assert_eq!(target.client().run("SCARD large"), Value::Integer(14));

    fill(&mut target.client(), &["ACL SETUSER default -scard"]);
    for import in [&file, &live] {
        tool.fails(&format!("{import} --replace --dry-run"), &["+scard"]);
        tool.fails(&format!("{import} --replace"), &["+scard", "Nothing was changed"]);
    }
}

#[test]
fn a_data_directory_is_restored_in_place_and_never_used_by_half() {
    let (tool, server) = (Tool::new(), Server::start(&[]));
    fill(&mut server.client(), &["SET a 1"]);
    let (disk, home) = (tool.0.join("disk"), Directory::new());
    fs::create_dir_all(disk.join("lost+found")).expect("it is writable");
    symlink(&disk, home.join("data")).expect("it is writable");
    // Only root can change the owner of a file.
    let owner = if rustix::process::geteuid().is_root() { 1001 } else { rustix::process::geteuid().as_raw() };
    chown(&disk, Some(owner), None).expect("it is ours");
    // The variables of the image, as `docker exec` passes them.
    fs::write(tool.0.join("secret"), "word\n").expect("it is writable");
    let in_image = |line: &str| Tool::check(tool.command(line).env("CAIRN_MASTERAUTH_FILE", "secret"), true, &[]);
    in_image(&format!("backup disk/backups --from {}", address(server.port)));

    // A restore was killed while it moved its files into place.
    fs::create_dir(disk.join("restore.unfinished")).expect("it is writable");
    fs::write(disk.join("restore.unfinished/lock"), "marks\nnode\n").expect("it is writable");
    fs::write(disk.join("marks"), "half").expect("it is writable");
    let restore = format!("restore disk/backups --dir {}", home.join("data").display());
    let mut restored = Server::launch(CAIRN, free_port(), home, Vec::new());
    assert!(!restored.process().end().success() && restored.process().output().contains("unfinished restore"));
    in_image(&restore);
    for file in ["node", "raft/db"] {
        assert_eq!(fs::metadata(disk.join(file)).expect("it was restored").uid(), owner);
    }
    tool.fails(&restore, &["is not empty"]);
    restored.restart();
    assert_eq!(restored.client().run("GET a"), Value::bulk("1"));
}

#[test]
fn a_damaged_newest_backup_is_not_passed_over() {
    let (tool, server) = (Tool::new(), Server::start(&[]));
    let take = |key: &str| {
        fill(&mut server.client(), &[&format!("SET {key} 1")]);
        let said = tool.does(&format!("backup backups --from {}", address(server.port)), &[]);
        said.lines().find_map(|line| line.split_once(": 1 shard")).expect("the folder").0.to_owned()
    };
    let [_, newest] = ["a", "b"].map(take);
    fs::write(tool.0.join(&newest).join("manifest"), "").expect("it is writable");
    let said = tool.fails("restore backups --files files", &["the newest backup cannot be used", &newest]);
    let name = said.split("--backup ").nth(1).expect("a way out").trim();
    tool.does(&format!("restore backups --files files --backup {name}"), &["1 keys: "]);

    let intact = tool.0.join("backups").join(name);
    let shard = fs::read_dir(&intact).expect("a folder").flatten().find(|entry| entry.path().is_dir());
    fs::remove_file(shard.expect("a shard").path().join("log")).expect("it is the test's");
    tool.does("backups backups", &[&format!("{name}: cannot be used: a file is missing")]);
}

#[test]
#[ignore = "needs redis-cli"]
fn a_cluster_is_copied_whole_through_any_port_and_missing_slots_are_named() {
    let mut cluster = Nodes::create_with(
        3,
        0,
        &["cluster-replication-factor 1", &format!("proxy-port {FREE_PORT}"), "enable-debug-command yes"],
    );
    let (tool, target, proxy) = (Tool::new(), Server::start(&DEBUG), cluster.proxy_port(0));
    redis_cli(
        proxy,
        &[],
        &((0..60).map(|number| format!("SET key:{number} 1\n")).collect::<String>() + "SCRIPT LOAD return\n"),
    );
    let expected = keys(cluster.list[0].port);
    tool.does(
        &format!("import redis://{} --into {}", address(proxy), address(target.port)),
        &["60 of them in the target", "scripts: 1"],
    );
    assert_eq!(keys(target.port), expected);

    tool.fails(
        &format!("import redis://{} --into {} --replace", address(cluster.list[1].port), address(proxy)),
        &["both the source and the target"],
    );
    cluster.list[2].kill();
    let backup = format!("backup backups --from {} --timeout 3", address(cluster.list[0].port));
    tool.fails(
        &backup,
        &["waiting up to 3 s", "no leader answers", &format!("{} cannot be reached", address(cluster.list[2].port))],
    );
    assert_eq!(fs::read_dir(tool.0.join("backups")).expect("it was created").count(), 0);

    let rescue = |node: &Server, texts| {
        tool.does(&format!("recover --dir {} --output rescued", node.directory().join("data").display()), texts)
    };
    cluster.list[..2].iter_mut().for_each(Server::kill);
    cluster.list[..2].iter().for_each(|node| drop(rescue(node, &["MISSING"])));
    fill(&mut target.client(), &["FLUSHALL"]);
    let restore = format!("restore rescued --into {}", address(target.port));
    tool.fails(&restore, &["no backup has the slots 10923-16383"]);
    assert_eq!(size(&target), Value::Integer(0));
    tool.does("verify rescued", &["PARTIAL"]);
    tool.does(&format!("{restore} --allow-partial"), &["MISSING 10923-16383", "restored A PART of"]);
    rescue(&cluster.list[2], &["together: slots: all 16384"]);
    tool.does(&format!("{restore} --keep-existing"), &["60 of them in the target", "NO PASSWORDS"]);
    assert_eq!(keys(target.port), expected);
}

#[test]
fn a_backup_says_what_it_waits_for_while_a_shard_has_no_majority() {
    let (tool, mut trio) = (Tool::new(), Trio::start(&[]));
    let leader = trio.leader();
    trio.others(leader).into_iter().for_each(|at| trio.nodes[at].kill());
    tool.fails(
        &format!("backup backups --from {} --timeout 3", address(trio.nodes[leader].port)),
        &["waiting up to 3 s", "no majority"],
    );
}

#[test]
#[ignore = "needs redis-cli"]
fn a_backup_through_a_listener_is_told_the_addresses_of_that_listener() {
    let (outside, announced) = (free_port(), "outside.invalid:1");
    let server =
        Server::start(&["--cluster-enabled", "yes", "--listener", "outside", "plain", &outside.to_string(), announced]);
    fill(&mut server.client(), &["CLUSTER ADDSLOTSRANGE 0 16383"]);
    wait_for("the listener's address", || {
        redis_cli(outside, &[], "SHARDCOPY LIST\n").contains(announced).then_some(())
    });
    assert!(!redis_cli(server.port, &[], "SHARDCOPY LIST\n").contains(announced));
}

#[test]
#[ignore = "needs redis-cli"]
fn following_outlasts_a_store_that_fails_and_a_gap_in_a_log() {
    let (cluster, s3, tool) = (Nodes::create_with(3, 0, &["log-retention-seconds 0"]), S3::start(), Tool::new());
    let with_store = |line: &str| {
        let mut command = tool.command(&format!("{line} --store s3://bucket/cairn"));
        point_at(&mut command, "http", s3.port);
        command
    };
    let write = |name: &str| {
        let script: String = (0..30).map(|number| format!("SET {name}:{number} 1\n")).collect();
        assert!(!redis_cli(cluster.list[0].port, &["-c"], &script).contains("error"));
    };
    write("first");
    s3.bucket().denies = Some("cairn");
    let backup = format!("backup backups --follow --keep 1d --from {}", address(cluster.list[0].port));
    let mut following = Process::start(with_store(&backup), &tool.0.join("log"));
    let await_line = |following: &mut Process, line: &str| {
        wait_for(line, || {
            assert!(following.ended().is_none(), "{}", following.output());
            following.output().contains(line).then_some(())
        });
    };
    await_line(&mut following, "trying again");
    following.stop();
    s3.bucket().denies = None;
    write("second");
    // The shard that is copied last purges its log, after the other shards have appended more entries.
    let listed = cluster.client(0).run("SHARDCOPY LIST").elements();
    let slots = listed.last().expect("a shard").elements()[1].text();
    let last = cluster.known(0).into_iter().find(|node| node.slots.join(",") == slots).expect("its master");
    let mut master = cluster.client(cluster.place(last.port));
    let key = master.run("RANDOMKEY").text();
    let shard = listed.last().expect("a shard").elements()[0].text();
    let end = master.run(&format!("SHARDCOPY LOG {shard} 0")).elements()[0].text();
    wait_for("a purged log", || {
        assert_eq!(master.call(&[b"SET", key.as_bytes(), &vec![b'x'; 1 << 20]]), Value::ok());
        fill(&mut master, &["SAVE"]);
        master.run(&format!("SHARDCOPY LOG {shard} {end}")).is_error("LOGGAP").then_some(())
    });
    following.signal(Signal::CONT);
    await_line(&mut following, "keys: 60 in database 0");
    following.signal(Signal::INT);
    assert!(following.end().success() && following.output().contains("LOGGAP"), "{}", following.output());
    Tool::check(&mut with_store("verify --replay"), true, &["after a replay: 30 in", "after a replay: 60 in"]);
}

#[test]
fn following_does_not_join_two_histories_and_refills_a_store() {
    let (tool, mut server) = (Tool::new(), Server::start(&DEBUG));
    let (data, old, store) = (server.directory().join("data"), server.directory().join("old"), tool.0.join("store"));
    fill(&mut server.client(), &["SET base 1"]);
    server.kill();
    assert!(Command::new("cp").arg("-a").args([&data, &old]).status().expect("cp is there").success());
    server.restart();
    fill(&mut server.client(), &["SET lost 1"]);
    fs::create_dir(&store).expect("it is writable");
    let with_store = |line: &str| format!("{line} --store file://{}", store.display());
    let mut following = Process::start(
        tool.command(&with_store(&format!("backup backups --follow --from {}", address(server.port)))),
        &tool.0.join("log"),
    );
    let folders = || fs::read_dir(&store).expect("it is there").map(|entry| entry.expect("a folder").path());
    let await_manifests = |count| {
        wait_for("a backup in the store", || {
            (folders().filter(|folder| folder.join("manifest").exists()).count() == count).then_some(())
        })
    };
    await_manifests(1);
    following.stop();

    // The disk is rolled back, and the log grows beyond what was copied.
    server.kill();
    fs::remove_dir_all(&data).and_then(|()| fs::rename(&old, &data)).expect("it is ours");
    server.restart();
    fill(&mut server.client(), &["SET a 1", "SET b 1", "SET c 1", "SET d 1"]);
    following.signal(Signal::CONT);
    await_manifests(2);
    following.stop();
    folders().for_each(|folder| fs::remove_dir_all(folder).expect("it is ours"));
    [Signal::CONT, Signal::TERM].into_iter().for_each(|signal| following.signal(signal));
    assert!(following.end().success(), "{}", following.output());
    assert!(folders().all(|folder| fs::metadata(folder).expect("it is there").mode() & 0o077 == 0));
    let target = Server::start(&DEBUG);
    tool.does(&with_store(&format!("restore --into {}", address(target.port))), &[]);
    assert_eq!(keys(target.port), keys(server.port));
}

#[test]
#[ignore = "needs OpenSSL"]
fn each_side_has_its_own_login_and_tls_and_no_password_is_printed() {
    let (tool, [theirs, ours]) = (Tool::new(), [(); 2].map(|()| Authority::for_hosts("DNS:localhost")));
    let [source, target] = [(&theirs, "their-secret"), (&ours, "our-secret")].map(|(authority, password)| {
        let port = free_port().to_string();
        let server = authority.server_with(&["--tls-port", &port]);
        fill(
            &mut server.client(),
            &[&format!("SET {} 1", &password[..3]), &format!("CONFIG SET requirepass {password}")],
        );
        (server, port)
    });
    let files = |prefix: &str, authority: &Authority| {
        let [ca, cert, key] = ["ca.crt", "client.crt", "client.key"].map(|file| authority.path(file));
        format!("--{prefix}cacert {ca} --{prefix}cert {cert} --{prefix}key {key}")
    };
    let into = format!("--into rediss://localhost:{} --password our-secret {}", target.1, files("", &ours));
    let import = |url: &str, authority| format!("import {url}:{} {} {into}", source.1, files("source-", authority));
    let said = [
        tool.fails(&import("rediss://:their-secret@127.0.0.1", &theirs), &["not valid for name"]),
        tool.fails(
            &import("rediss://:their-secret@localhost", &ours),
            &["invalid peer certificate: a signature is wrong"],
        ),
        tool.fails(&import("rediss://:wrong-secret@localhost", &theirs), &["WRONGPASS"]),
        tool.fails(&import("redis://:their-secret@localhost", &theirs), &["write rediss://"]),
        tool.fails(&import("rediss:/:their-secret@localhost", &theirs), &["is written as"]),
        tool.fails("verify --store s3://key:their-secret@bucket", &["takes no login"]),
        tool.fails("verify rediss://:their-secret@localhost", &["in place of the directory"]),
        tool.fails("status rediss://:their-secret@localhost", &["unexpected argument"]),
        tool.does(
            &import("rediss://:their-secret@localhost", &theirs),
            &["1 of them in the target; the target has 2 keys"],
        ),
    ];
    assert!(said.iter().all(|said| !said.contains("-secret")), "{said:?}");
}

#[test]
fn a_restore_does_not_lock_out_its_own_login() {
    let (tool, source) = (Tool::new(), Server::start_with_password("lost", &[]));
    fill(&mut source.client(), &["AUTH lost", "SET key 1", "ACL SETUSER ann on >word ~* +@all"]);
    tool.does(&format!("backup copies --from {} --password lost", address(source.port)), &[]);
    let (guarded, open) = (Server::start_with_password("new", &[]), Server::start(&[]));
    let restore = |target: &Server| format!("restore copies --into {}", address(target.port));
    tool.does(&format!("{} --password new", restore(&guarded)), &["the user default: it is the login"]);
    fill(&mut guarded.client(), &["AUTH new", "AUTH ann word"]);
    assert!(guarded.client().run("AUTH lost").is_error("WRONGPASS"));
    tool.does(&restore(&open), &["the user default gets the password"]);
    assert!(open.client().run("GET key").is_error("NOAUTH"));
}

#[test]
fn files_for_valkey_cannot_hold_an_array() {
    let (tool, server) = (Tool::new(), Server::start(&[]));
    fill(&mut server.client(), &["SET a 1", "ARSET seats 0 x"]);
    tool.does(&format!("backup backups --from {}", address(server.port)), &[]);
    tool.fails("restore backups --files out --for valkey", &["Valkey cannot load arrays, such as \"seats\""]);
    tool.does("restore backups --files out --for redis", &[]);
}

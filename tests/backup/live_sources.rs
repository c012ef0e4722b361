//! Imports from servers that are configured as in production.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use rustix::process::Signal;

use crate::backup::recipes::keys;
use crate::backup::tool::Tool;
use crate::harness::nodes::address;
use crate::harness::server::{Process, info};
use crate::harness::tools::Valkey;
use crate::harness::{Directory, Server, Value, relay, wait_for};
use crate::replication::replicaof::{DEBUG, fill};

pub(super) fn import(source: u16, target: &Server) -> String {
    format!("import redis://{} --into {}", address(source), address(target.port))
}

#[test]
#[ignore = "needs Redis 8"]
fn a_source_without_a_disk_and_with_a_timeout_is_copied_and_keeps_taking_writes() {
    for (diskless, rule, method) in
        [("yes", "+config", "changes follow"), ("no", "+config", "SCAN"), ("no", "-config", "SCAN")]
    {
        let (gone, target) = (Directory::new(), Server::start(&[&DEBUG[..], &["--timeout", "2"]].concat()));
        let source = Valkey::start_redis_8(
            &[&DEBUG[..], &["--enable-protected-configs", "yes", "--rdbchecksum", "no"]].concat(),
        );
        let settings = format!("CONFIG SET dir {} repl-diskless-sync {diskless} timeout 2", gone.path().display());
        fill(&mut source.client(), &[&settings, "SET a 1", "BGSAVE"]);
        wait_for("a save", || (info(&mut source.client(), "rdb_bgsave_in_progress") == "0").then_some(()));
        assert_eq!(source.client().call(&[b"CONFIG", b"SET", b"save", b"3600 1"]), Value::ok());
        fill(&mut source.client(), &[&format!("ACL SETUSER default {rule}")]);
        fs::remove_dir_all(gone.path()).expect("it is there");
        Tool::new().does(&import(source.port, &target), &[method]);
        assert_eq!(keys(target.port), keys(source.port));
        assert_eq!(source.client().run("SET later 1"), Value::ok());
    }
}

#[test]
#[ignore = "needs Redis 8"]
fn a_source_without_memory_for_a_backlog_gets_none() {
    for (backlog, method, is_active) in [("64mb", "SCAN", "0"), ("1mb", "changes follow", "1")] {
        let flags = ["--maxmemory", "50mb", "--repl-backlog-size", backlog, "--repl-diskless-sync-delay", "0"];
        let (source, target) = (Valkey::start_redis_8(&flags), Server::start(&[]));
        fill(&mut source.client(), &["SET a 1"]);
        Tool::new().does(&import(source.port, &target), &[method]);
        assert_eq!(info(&mut source.client(), "repl_backlog_active"), is_active);
    }
}

#[test]
#[ignore = "needs Redis 8"]
fn a_replica_of_the_target_is_refused() {
    let (tool, source, target) = (Tool::new(), Valkey::start_redis_8(&[]), Server::start(&[]));
    fill(&mut target.client(), &["SET a 1"]);
    fill(&mut source.client(), &[&format!("REPLICAOF localhost {}", target.port)]);
    wait_for("the link", || (info(&mut source.client(), "master_link_status") == "up").then_some(()));
    let line = import(source.port, &target) + " --replace";
    tool.fails(&line, &["is a replica of the target"]);
    fill(&mut source.client(), &["REPLICAOF NO ONE"]);
    tool.does(&line, &[]);
}

#[test]
#[ignore = "needs Redis 8"]
fn a_cairn_server_at_the_end_of_a_chain_from_the_target_is_refused() {
    let [target, middle] = [(); 2].map(|()| Valkey::start_redis_8(&["--repl-diskless-sync-delay", "0"]));
    let (tool, source) = (Tool::new(), Server::start(&[]));
    fill(&mut target.client(), &["SET a 1"]);
    for (mut replica, master_port) in [(middle.client(), target.port), (source.client(), middle.port)] {
        fill(&mut replica, &[&format!("REPLICAOF 127.0.0.1 {master_port}")]);
        wait_for("the link", || (info(&mut replica, "master_link_status") == "up").then_some(()));
    }
    let line = format!("import redis://{} --into {} --replace", address(source.port), address(target.port));
    tool.fails(&line, &["is a replica of the target"]);
}

#[test]
#[ignore = "needs Redis 8"]
fn the_own_writes_of_a_writable_replica_are_copied() {
    let master = Valkey::start_redis_8(&["--repl-diskless-sync-delay", "0"]);
    let flags = ["--replica-read-only", "no", "--repl-diskless-sync-delay", "0"];
    let (tool, source, target) = (Tool::new(), Valkey::start_redis_8(&flags), Server::start(&[]));
    fill(&mut master.client(), &["SET a old"]);
    fill(&mut source.client(), &[&format!("REPLICAOF 127.0.0.1 {}", master.port)]);
    wait_for("the link", || (info(&mut source.client(), "master_link_status") == "up").then_some(()));
    let mut running = Process::start(tool.command(&(import(source.port, &target) + " --follow")), &tool.0.join("log"));
    wait_for("the first copy", || running.output().contains("stop the programs").then_some(()));
    fill(&mut source.client(), &["SET a new"]);
    running.signal(Signal::INT);
    assert!(running.end().success(), "{}", running.output());
    assert_eq!(target.client().run("GET a"), Value::bulk("new"));
}

#[test]
#[ignore = "needs Redis 8"]
fn changes_that_the_source_does_not_replicate_are_copied() {
    let (tool, target) = (Tool::new(), Server::start(&[]));
    let source = Valkey::start_redis_8(&["--repl-diskless-sync-delay", "0"]);
    let mut client = source.client();
    let read = "XREADGROUP GROUP workers ann STREAMS jobs";
    fill(&mut client, &["SET a old", "XADD jobs 1-1 f v", "XGROUP CREATE jobs workers 0", &format!("{read} >")]);
    // The last command leaves a chunk without entries, which DUMP omits on Cairn.
    fill(&mut client, &["XADD z 1-1 f v", "XADD z 2-1 f v", "XADD z 3-1 f v", "XDEL z 3-1", "XTRIM z MINID 3-0"]);
    let mut running = Process::start(tool.command(&(import(source.port, &target) + " --follow")), &tool.0.join("log"));
    wait_for("the first copy", || running.output().contains("changes follow").then_some(()));
    fill(&mut client, &[&format!("{read} 0")]);
    let script = b"redis.set_repl(redis.REPL_NONE) return redis.call('SET', 'a', 'new')";
    assert_eq!(client.call(&[b"EVAL", script, b"0"]), Value::ok());
    running.signal(Signal::INT);
    assert!(running.end().success(), "{}", running.output());
    assert_eq!(target.client().run("GET a"), Value::bulk("new"));
    let pending = target.client().run("XPENDING jobs workers - + 1").elements();
    assert_eq!(pending[0].elements()[3], Value::Integer(2));
}

#[test]
#[ignore = "needs Redis 8"]
fn a_source_that_shuts_down_does_not_wait_for_the_import() {
    let flags = ["--shutdown-timeout", "3600", "--repl-diskless-sync-delay", "0"];
    let (tool, source, target) = (Tool::new(), Valkey::start_redis_8(&flags), Server::start(&[]));
    let mut running = Process::start(tool.command(&(import(source.port, &target) + " --follow")), &tool.0.join("log"));
    wait_for("the first copy", || running.output().contains("stop the programs").then_some(()));
    let mut client = source.client();
    fill(&mut client, &["SET a 1"]);
    client.send(b"SHUTDOWN\r\n").expect("it is connected");
    assert_eq!(client.until_closed().expect("the source exits"), b"");
    assert!(!running.end().success() && running.output().contains("shuts down"), "{}", running.output());
}

#[test]
fn one_part_of_an_append_only_file_is_imported_with_a_warning() {
    let (tool, target) = (Tool::new(), Server::start(&[]));
    let write = |name: &str, text: &str| fs::write(tool.0.join(name), text).expect("it is the test's");
    let set = |key: &str| format!("*3\r\n$3\r\nSET\r\n$1\r\n{key}\r\n$1\r\n1\r\n");
    let warns = |name: &str| {
        tool.does(&format!("import {name} --replace --into {}", address(target.port)), &[]).contains("only A PART")
    };
    write("log.manifest", "file base seq 1 type b\nfile more seq 1 type i\n");
    write("base", &set("a"));
    write("more", "");
    assert!(!warns("base"));
    write("more", &set("b"));
    assert_eq!(["base", "more", "log.manifest"].map(warns), [true, true, false]);
}

#[test]
fn values_that_have_changed_in_the_target_fail_the_import() {
    let (tool, source, target) = (Tool::new(), Server::start(&[]), Server::start(&[]));
    let lines = [
        "SET same 1 EX 10000",
        "SET t1 1",
        "SET t2 1 EX 10000",
        "SET t3 1 EX 10000",
        "SET a 1",
        "RPUSH l a b",
        "SADD s a",
        "ZADD z 1 a",
        "HSET h f 1",
        "XADD x 1 f v",
        "JSON.SET j $ 1",
    ];
    fill(&mut source.client(), &lines);
    let mut running = Process::start(tool.command(&(import(source.port, &target) + " --follow")), &tool.0.join("log"));
    wait_for("the first copy", || running.output().contains("stop the programs").then_some(()));
    let lines = ["SET a 2", "RPOPLPUSH l l", "SADD s b", "ZADD z 2 a", "HSET h f 2", "XADD x 2 f v", "JSON.SET j $ 2"];
    fill(&mut target.client(), &lines);
    fill(&mut target.client(), &["EXPIRE t1 10000", "EXPIRE t2 5000", "PERSIST t3"]);
    running.signal(Signal::INT);
    assert!(!running.end().success() && running.output().contains("in 10 keys, such as \"a\""), "{}", running.output());
}

#[test]
fn an_import_that_fails_within_a_collection_leaves_no_part_of_it() {
    let (source, target) = (Server::start(&["--rdbcompression", "no"]), Server::start(&[]));
    for member in 0..100 {
        assert_eq!(source.client().call(&[b"SADD", b"large", &vec![member; 100_000]]), Value::Integer(1));
    }
    fill(&mut target.client(), &["ACL SETUSER default -sadd"]);
    Tool::new().fails(&import(source.port, &target), &["INCOMPLETE", "large"]);
    assert_eq!(target.client().run("DBSIZE"), Value::Integer(0));
    fill(&mut target.client(), &["ACL SETUSER default +sadd"]);
    Tool::new().does(&import(source.port, &target), &["the target has 1 keys"]);
    assert_eq!(target.client().run("SCARD large"), Value::Integer(100));
}

#[test]
fn a_killed_import_has_named_its_part_of_a_collection_and_the_next_one_deletes_it() {
    let (tool, source, target) = (Tool::new(), Server::start(&["--rdbcompression", "no"]), Server::start(&[]));
    for member in 0..100 {
        assert_eq!(source.client().call(&[b"SADD", b"large", &vec![member; 100_000]]), Value::Integer(1));
    }
    // The relay holds the second chunk back until the import is dead.
    let is_killed = Arc::new(AtomicBool::new(false));
    let has_ended = Arc::clone(&is_killed);
    let port = relay::start(target.port, move |piece| {
        let is_chunk = relay::find(piece, "SADD").is_some();
        wait_for("the kill", || (!is_chunk || has_ended.load(Ordering::Relaxed)).then_some(!is_chunk))
    });
    let line = format!("import redis://{} --into {}", address(source.port), address(port));
    let mut running = Process::start(tool.command(&line), &tool.0.join("log"));
    let left = wait_for("the first chunk", || target.client().run("KEYS *").elements().pop()).text();
    running.signal(Signal::KILL);
    running.end();
    is_killed.store(true, Ordering::Relaxed);
    assert!(running.output().contains(&left), "{}", running.output());

    fill(&mut source.client(), &["DEL large", "SET other 1"]);
    tool.does(&import(source.port, &target), &["deleting", &left]);
    assert_eq!(target.client().run("KEYS *").elements(), [Value::bulk("other")]);
}

/// Redis does not replicate a JSON write that fails halfway. The relay hides a write likewise.
#[test]
fn a_change_of_a_document_that_the_stream_lacks_is_copied() {
    let (tool, source, target) = (Tool::new(), Server::start(&[]), Server::start(&[]));
    fill(&mut source.client(), &["JSON.SET doc $ [1,2]", "JSON.SET same $ [3]"]);
    let port = relay::start(source.port, |piece| {
        let head = "JSON.NUMINCRBY\r\n$3\r\n";
        relay::find(piece, head).into_iter().for_each(|at| piece[at + head.len()] = b'x');
        true
    });
    let mut running = Process::start(tool.command(&(import(port, &target) + " --follow")), &tool.0.join("log"));
    wait_for("the first copy", || running.output().contains("changes follow").then_some(()));
    fill(&mut source.client(), &["JSON.NUMINCRBY doc $[0] 5", "SET later 1"]);
    wait_for("the stream", || (target.client().run("GET later") == Value::bulk("1")).then_some(()));
    assert_eq!(target.client().run("JSON.GET doc"), Value::bulk("[1,2]"));
    running.signal(Signal::INT);
    assert!(running.end().success(), "{}", running.output());
    assert_eq!(target.client().run("JSON.GET doc"), Value::bulk("[6,2]"));
}

#[test]
fn a_read_of_the_source_is_repeated_when_its_connection_breaks() {
    let (source, target) = (Server::start(&[]), Server::start(&[]));
    fill(&mut source.client(), &["SELECT 3", "SET a 1"]);
    let uncut = Arc::new(["SCAN", "TYPE", "PEXPIRETIME", "DUMP"].map(|name| (name, AtomicBool::new(true))));
    let due = Arc::clone(&uncut);
    let port = relay::start(source.port, move |piece| {
        !due.iter().any(|(name, is_due)| relay::find(piece, name).is_some() && is_due.swap(false, Ordering::Relaxed))
    });
    Tool::new().does(&import(port, &target), &["1 of them in the target"]);
    assert!(uncut.iter().all(|(_, is_due)| !is_due.load(Ordering::Relaxed)), "{uncut:?}");
}

#[test]
#[ignore = "needs Redis 8"]
fn a_value_that_would_exceed_the_maxmemory_of_the_source_is_not_dumped() {
    let source = Valkey::start_redis_8(&["--repl-diskless-sync-delay", "0", "--rdbcompression", "no"]);
    let mut client = source.client();
    assert_eq!(client.run(&format!("SETRANGE large {} x", (12 << 20) - 1)), Value::Integer(12 << 20));
    let used: u64 = info(&mut client, "used_memory").parse().expect("a number");
    fill(&mut client, &[&format!("CONFIG SET maxmemory {}", used + (4 << 20))]);
    let tool = Tool::new();
    let target = Server::start(&[]);
    let line = import(source.port, &target) + " --replace";
    tool.does(&line, &["1 large values"]);
    assert_eq!(target.client().run("STRLEN large"), Value::Integer(12 << 20));
    fill(&mut client, &["ACL SETUSER default -psync"]);
    tool.fails(&line, &["would exceed its maxmemory"]);
    assert!(!client.run("INFO commandstats").text().contains("cmdstat_dump"));
}

#[test]
#[ignore = "needs Valkey"]
fn a_mirror_with_swapped_addresses_leaves_time_for_ctrl_c() {
    let (tool, cairn, valkey) = (Tool::new(), Server::start(&[]), Valkey::start(&[]));
    fill(&mut cairn.client(), &["SET trial 1"]);
    fill(&mut valkey.client(), &["SET order 1"]);
    let line = format!("import redis://127.0.0.1:{} --into 127.0.0.1:{} --mirror", cairn.port, valkey.port);
    let mut import = Process::start(tool.command(&line), &tool.0.join("log"));
    wait_for("the warning", || import.output().contains("is no Cairn server").then_some(()));
    import.signal(Signal::INT);
    assert!(!import.end().success());
    assert_eq!(valkey.client().run("KEYS *").elements(), [Value::bulk("order")]);
    tool.does(&line, &[]);
    assert_eq!(valkey.client().run("KEYS *").elements(), [Value::bulk("trial")]);
}

//! Imports from servers that are configured as in production.

use std::fs;

use rustix::process::Signal;

use crate::backup::recipes::keys;
use crate::backup::tool::Tool;
use crate::harness::nodes::address;
use crate::harness::server::Process;
use crate::harness::tools::Valkey;
use crate::harness::{Directory, Server, Value, wait_for};
use crate::replication::replicaof::{DEBUG, fill};

fn import(source: u16, target: &Server) -> String {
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
        fill(&mut source.client(), &[&settings, "SET a 1"]);
        assert_eq!(source.client().call(&[b"CONFIG", b"SET", b"save", b"3600 1"]), Value::ok());
        fill(&mut source.client(), &[&format!("ACL SETUSER default {rule}")]);
        fs::remove_dir(gone.path()).expect("it is empty");
        Tool::new().does(&import(source.port, &target), &[method]);
        assert_eq!(keys(target.port), keys(source.port));
        assert_eq!(source.client().run("SET later 1"), Value::ok());
    }
}

#[test]
fn values_that_have_changed_in_the_target_fail_the_import() {
    let (tool, source, target) = (Tool::new(), Server::start(&[]), Server::start(&[]));
    let lines = [
        "SET same 1",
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
    running.signal(Signal::INT);
    assert!(!running.end().success() && running.output().contains("in 7 keys, such as \"a\""), "{}", running.output());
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

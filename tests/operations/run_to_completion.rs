//! Cheap writes wake few threads, and a pipeline takes few entries. The tests count, and measure no time.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking, also in its helpers")]

use std::fs;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use rustix::process::Signal;

use super::health::alone;
use crate::harness::server::Process;
use crate::harness::{Client, Server, Value, outside_program, wait_for, wire};

const ROUNDS: u64 = 40;

/// Runs each line in each round, and returns how often the apply thread has slept meanwhile.
fn apply_sleeps(server: &mut Server, lines: &[&str]) -> u64 {
    let threads = format!("/proc/{}/task", server.process().id());
    let sleeps = || -> u64 {
        let all = fs::read_dir(&threads)
            .unwrap()
            .filter_map(|thread| fs::read_to_string(thread.ok()?.path().join("status")).ok());
        let status: String = all.filter(|status| status.starts_with("Name:\tapply-")).collect();
        status.lines().find_map(|line| line.strip_prefix("voluntary_ctxt_switches:\t")).unwrap().parse().unwrap()
    };
    let before = sleeps();
    let mut client = server.client();
    for line in (0..ROUNDS).flat_map(|_| lines) {
        assert!(!matches!(client.run(line), Value::Error(_)), "{line}");
    }
    sleeps() - before
}

#[test]
fn the_commands_of_queues_and_sessions_do_not_wake_the_apply_thread() {
    let mut server = Server::start(&["--maxmemory", "1gb", "--notify-keyspace-events", "KEA"]);
    assert_eq!(server.client().run("FT.CREATE index PREFIX 1 doc: SCHEMA title TEXT"), Value::ok());
    let _waiting = ["BLPOP idle 0", "XREAD BLOCK 0 STREAMS news 9999999999999999-0", "PSUBSCRIBE __key*"].map(|line| {
        let mut client = server.client();
        client.send(format!("{line}\r\n").as_bytes()).expect("a send");
        client
    });
    wait_for("the blocked clients", || (server.info("blocked_clients") == "2").then_some(()));
    for lines in [
        &["SET session a PX 1", "SET other b", "GETEX other EX 60", "GETDEL other"][..],
        &["MULTI", "HSET job f v", "LPUSH jobs a b c", "EXEC", "BRPOP jobs 0", "LPOP jobs"],
        &["LMOVE jobs active RIGHT LEFT", "LREM active 1 b", "XADD events * f v", "ZADD due 1 a", "ZREM due a"],
    ] {
        let count = apply_sleeps(&mut server, lines);
        assert!(count < ROUNDS / 2, "{count} times for {lines:?}");
    }
    // Their work has no bound, so it must stay off the thread that sends heartbeats.
    for line in ["HSET doc:1 title text", "XADD news * f v"] {
        assert!(apply_sleeps(&mut server, &[line]) >= ROUNDS / 2, "{line}");
    }
}

#[test]
fn a_pipeline_of_large_values_fills_its_entries() {
    const COUNT: usize = 2000;
    let server = Server::start(&[]);
    let mut client = server.client();
    let value = |number: usize| format!("{number:4096}");
    let set = |number| wire::encode(&[b"SET", b"key", value(number).as_bytes()]);
    client.send(&(0..COUNT).flat_map(set).collect::<Vec<_>>()).expect("a send");
    (0..COUNT).for_each(|_| assert_eq!(client.reply().expect("a reply"), Value::ok()));
    assert_eq!(client.run("GET key").text(), value(COUNT - 1));
    let entry_count: usize = server.info("raft_commit_index").parse().unwrap();
    assert!(entry_count <= COUNT / 16, "{entry_count} entries");
}

#[test]
#[ignore = "needs strace"]
fn a_server_whose_disk_hangs_amid_writes_still_serves_new_readers_and_its_status() {
    let (mut server, admin) = alone("--io-threads 2");
    let mut writer = server.client();
    let is_writing = AtomicBool::new(false);
    #[expect(clippy::disallowed_methods, reason = "a client of the test")]
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while let Ok(Value::Integer(count @ ..100_000)) = writer.try_call(&[b"INCR", b"key"]) {
                is_writing.store(count > 100, Relaxed);
            }
        });
        wait_for("the writes", || is_writing.load(Relaxed).then_some(()));
        let mut strace = outside_program("strace");
        strace.args("-f -e trace=fdatasync -e inject=fdatasync:delay_enter=600000000 -p".split(' '));
        strace.arg(server.process().id().to_string());
        let tracer = Process::start(strace, &server.directory().join("trace"));
        wait_for("the sync", || tracer.output().contains("fdatasync(").then_some(()));
        admin.await_status(6, "disk that does not answer");
        for _ in 0..4 {
            let mut reader = Client::try_connect(wire::local(server.port), Duration::from_secs(20)).unwrap();
            assert!(reader.run("GET key").text().parse::<u64>().unwrap() > 100);
        }
        tracer.signal(Signal::KILL);
        server.kill();
    });
}

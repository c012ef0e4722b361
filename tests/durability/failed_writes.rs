//! Writes that find no space although their blocks were reserved, as on a copy-on-write file system, end no node.

use std::assert_matches;
use std::fs;
use std::time::Duration;

use rustix::process::{Pid, Resource, Rlimit, Signal, prlimit};

use crate::harness::nodes::FREE_PORT;
use crate::harness::server::{CAIRN, Process, answers, command, free_port, info};
use crate::harness::trio::Trio;
use crate::harness::wire::{encode, local};
use crate::harness::{Client, Directory, Value, outside_program, wait_for};
use crate::operations::admin_cli::{Admin, port_of};

fn append(client: &mut Client, count: usize) {
    for _ in 0..count {
        assert_matches!(client.run("RPUSH list element"), Value::Integer(_));
    }
}

#[test]
fn a_master_hands_over_and_lives_on_when_the_limit_on_the_size_of_files_is_lowered() {
    let mut trio = Trio::start(&[]);
    let first = trio.leader();
    let mut client = trio.nodes[first].client();
    append(&mut client, 300);
    let process = Pid::from_raw(trio.nodes[first].process().id().cast_signed());
    let limit = |current| prlimit(process, Resource::Fsize, Rlimit { current, maximum: None }).expect("it is a child");
    limit(Some(16 << 10));
    client.send(&encode(&[b"SET", b"other", b"value"])).expect("it is connected");
    let (second, _) = trio.write_somewhere(&trio.others(first), &[b"RPUSH", b"list", b"element"]);
    append(&mut trio.nodes[second].client(), 300);
    wait_for("a full disk", || (trio.nodes[first].info("aof_last_write_status") == "err").then_some(()));

    limit(None);
    trio.level();
    trio.nodes[first].kill();
    trio.nodes[first].restart();
    trio.level();
    assert_eq!(trio.nodes[trio.leader()].client().run("LLEN list"), Value::Integer(601));
}

#[test]
#[ignore = "needs cc"]
fn a_server_serves_reads_while_a_file_takes_no_write_and_resumes_by_itself() {
    fill_each_file("FAULT_FULL");
}

#[test]
#[ignore = "needs cc"]
fn a_server_serves_reads_while_a_file_cannot_be_synced_and_resumes_by_itself() {
    fill_each_file("FAULT_SYNC_FULL");
}

/// Applies this fault of `faults.c` to one file after the other.
fn fill_each_file(fault: &str) {
    let (directory, port) = (Directory::new(), free_port());
    let (library, switch) = (directory.join("faults.so"), directory.join("full"));
    let mut cc = outside_program("cc");
    cc.args(["-shared", "-fPIC", concat!(env!("CARGO_MANIFEST_DIR"), "/tests/harness/faults.c"), "-o"]).arg(&library);
    assert!(cc.status().expect("it starts").success());
    let start = || {
        let mut server = command(CAIRN, port, &directory, &[]);
        server.env("LD_PRELOAD", &library).env(fault, &switch).envs([("FAULT_HANG", ""), ("FAULT_CUT", "")]);
        let process = Process::start(server, &directory.join("log"));
        wait_for("a server", || answers(port).then_some(()));
        process
    };
    let mut process = start();
    let (mut length, mut refused_count) = (0, 0);
    for (file, bytes) in
        [("journal", 10), ("raft", 10), ("marks", 10), ("journal", 9_000_000), ("raft", 5000), ("", 10)]
    {
        let mut reader = Client::connect(port);
        let mut writer = Client::try_connect(local(port), Duration::from_secs(60)).expect("it listens");
        append(&mut writer, 100);
        length += 100;
        let path = directory.join("data").canonicalize().expect("it exists").join(file);
        fs::write(&switch, path.as_os_str().as_encoded_bytes()).expect("a file");
        writer.send(&encode(&[b"RPUSH", b"list", &vec![b'v'; bytes]])).expect("it is connected");
        wait_for("a full disk", || {
            assert!(process.ended().is_none(), "it ended at {file}:\n{}", process.output());
            (info(&mut reader, "aof_last_write_status") == "err").then_some(())
        });
        assert_eq!(reader.run("LINDEX list 0").text(), "element");
        assert!(reader.run("DEL list").is_error("MISCONF "));

        fs::remove_file(&switch).expect("it exists");
        // A background write may fail while the command still arrives. Then the command is refused, and has no effect.
        let reply = writer.reply().expect("a reply");
        if reply.is_error("MISCONF ") {
            refused_count += 1;
        } else {
            length += 1;
            assert_eq!(reply, Value::Integer(length));
        }
        wait_for("a write", || (reader.run("SET key value") == Value::ok()).then_some(()));
        assert_eq!(reader.run("LLEN list"), Value::Integer(length));
    }
    assert!(refused_count <= 3, "too few writes have waited for space");
    process.signal(Signal::KILL);
    process.end();
    let _process = start();
    assert_eq!(Client::connect(port).run("LLEN list"), Value::Integer(length));
}

#[test]
fn a_master_that_cannot_save_the_new_vote_names_its_successor_and_forwards_to_it() {
    let mut trio = Trio::start(&["--admin-port", FREE_PORT, "--proxy-port", FREE_PORT]);
    let first = trio.leader();
    let admin = Admin::of([&trio.nodes[first]]);
    let proxy_port = port_of(&trio.nodes[first], "proxy-port");
    let mut client = trio.nodes[first].client();
    append(&mut client, 300);
    let process = Pid::from_raw(trio.nodes[first].process().id().cast_signed());
    let limit = |current| prlimit(process, Resource::Fsize, Rlimit { current, maximum: None }).expect("it is a child");
    limit(Some(16 << 10));
    client.send(&encode(&[b"SET", b"other", b"value"])).expect("it is connected");
    let (second, _) = trio.write_somewhere(&trio.others(first), &[b"SET", b"key", b"1"]);

    admin.await_status(5, "is full");
    assert_eq!(trio.nodes[first].info("master_port"), trio.nodes[second].port.to_string());
    let mut proxy = Client::connect(proxy_port);
    assert_eq!(proxy.run("INCR key"), Value::Integer(2));
    assert_eq!(proxy.run("GET key").text(), "2");

    limit(None);
    admin.await_well();
}

//! A standalone server: what it logs when it starts, and what it replies about itself.

use std::process::Command;

use crate::harness::server::{CAIRN, Process, UNDER_FILE_LIMIT, free_port};
use crate::harness::{Client, Directory, Server, Value, wait_for};

#[test]
fn a_server_says_hello_and_when_it_is_ready() {
    let mut server = Server::start(&[]);
    let said = wait_for("the word of a ready server", || {
        let said = server.process().output();
        said.contains("Ready to accept connections").then_some(said)
    });
    let banner = said.lines().next().expect("a first line");
    let process = format!("pid {}", server.process().id());
    let directory = server.directory().join("data").display().to_string();
    for part in ["Cairn ", "standalone", &format!("127.0.0.1:{}", server.port), &directory, &process] {
        assert!(banner.contains(part), "the banner lacks {part}: {banner}");
    }
}

#[test]
fn info_is_true_and_what_tools_read_is_there() {
    let server = Server::start(&[]);
    for (field, expected) in [
        ("redis_version", "8.2.3"),
        ("server_name", "cairn"),
        ("redis_mode", "standalone"),
        ("cluster_enabled", "0"),
        ("loading", "0"),
        ("role", "master"),
        ("connected_slaves", "0"),
        ("raft_role", "leader"),
        ("tcp_port", &server.port.to_string()),
    ] {
        assert_eq!(server.info(field), expected, "{field}");
    }
    assert_eq!(server.info("run_id").len(), 40);
    assert_eq!(server.info("master_replid").len(), 40);
    let mut client = server.client();
    let role = client.run("ROLE").elements();
    assert_eq!(role[0], Value::bulk("master"));
    assert_eq!(role[2], Value::Array(Vec::new()));
}

#[test]
fn a_new_start_is_a_new_run_of_the_same_group() {
    let mut server = Server::start(&[]);
    let (run, group) = (server.info("run_id"), server.info("master_replid"));
    server.kill();
    server.restart();
    assert_ne!(server.info("run_id"), run);
    assert_eq!(server.info("master_replid"), group);
}

#[test]
fn the_applied_index_counts_a_write_as_soon_as_it_is_answered() {
    let server = Server::start(&[]);
    let (mut client, mut before) = (server.client(), 0);
    for _ in 0..20 {
        client.run("INCR counter");
        let applied: u64 = server.info("raft_applied_index").parse().expect("a number");
        assert!(applied > before, "{applied} after {before}");
        before = applied;
    }
}

#[test]
fn a_limit_on_the_size_of_files_counts_like_a_small_disk() {
    let server = Server::start_program(UNDER_FILE_LIMIT, &[]);
    let mut client = server.client();
    assert!(client.call(&[b"SET", b"huge", &vec![1; 70 << 20]]).is_error("MISCONF"));
    let mut set = |key: u32| client.call(&[b"SET", key.to_string().as_bytes(), &[1; 100_000]]);
    let refusal = (0..1000).map(&mut set).find(|reply| *reply != Value::ok());
    assert!(refusal.as_ref().is_some_and(|reply| reply.is_error("MISCONF")), "{refusal:?}");
    assert_eq!(server.client().run("FLUSHALL"), Value::ok());
    wait_for("free space", || (set(0) == Value::ok()).then_some(()));
}

#[test]
fn a_limit_on_the_size_of_files_is_named() {
    let directory = Directory::new();
    let mut command = Command::new("sh");
    command.args(["-c", "ulimit -f 64; exec \"$@\"", "sh", CAIRN, "--port", &free_port().to_string()]);
    command.current_dir(directory.path());
    let mut process = Process::start(command, &directory.join("log"));
    let (status, said) = (process.end(), process.output());
    assert!(status.code() == Some(1) && said.contains("ulimit -f"), "{status}: {said}");
}

#[test]
fn a_refused_second_start_leaves_the_pidfile() {
    let pids = Directory::new();
    let pidfile = pids.join("pid").display().to_string();
    let mut server = Server::start(&["--pidfile", &pidfile]);
    let mut second = Command::new(CAIRN);
    second.args(["--port", &free_port().to_string(), "--pidfile", &pidfile]).current_dir(server.directory().path());
    assert!(!Process::start(second, &pids.join("log")).end().success());
    assert_eq!(std::fs::read_to_string(&pidfile).expect("it stays").trim(), server.process().id().to_string());
}

#[test]
fn a_start_names_the_data_that_it_does_not_serve() {
    let mut server = Server::start(&["--databases", "16"]);
    crate::replication::replicaof::fill(&mut server.client(), &["SELECT 9", "SET a 1"]);
    server.kill();
    server.replace_argument("16", "4");
    server.restart();
    let has_said = |server: &mut Server, text| server.process().output().contains(text).then_some(());
    wait_for("a warning", || has_said(&mut server, "databases 4 hides keys from clients: 1 in database 9"));

    server.kill();
    let data = server.directory().join("data");
    for file in std::fs::read_dir(&data).expect("it is there").map(|entry| entry.expect("it is there")) {
        std::fs::rename(file.path(), server.directory().path().join(file.file_name())).expect("it is the test's");
    }
    server.restart();
    wait_for("a warning", || has_said(&mut server, "the working directory has Cairn's data"));
}

#[test]
fn damage_among_the_last_writes_before_a_kill_is_not_taken_for_a_torn_write() {
    let mut server = Server::start(&[]);
    crate::replication::replicaof::fill(&mut server.client(), &["SET a 1", "SET b damaged", "SET c 1", "SET d 1"]);
    server.kill();
    let path = server.directory().join("data/journal/0");
    let mut journal = std::fs::read(&path).expect("it is there");
    let at = crate::harness::relay::find(&journal, "damaged").expect("the write is in the first segment");
    journal[at] ^= 1;
    std::fs::write(&path, journal).expect("it is the test's");
    // A refused start must not make the next one forget the damage.
    for _ in 0..2 {
        server.relaunch();
        let has_refused = wait_for("a decision", || match server.process().ended() {
            Some(_) => Some(true),
            None => crate::harness::server::answers(server.port).then_some(false),
        });
        if !has_refused {
            // sled had the writes already.
            return assert_eq!(server.client().run("DBSIZE"), Value::Integer(4));
        }
        assert!(server.process().output().contains("is damaged"), "{}", server.process().output());
    }
}

#[test]
fn a_start_on_a_damaged_snapshot_names_the_file_first() {
    let mut server = Server::start(&[]);
    assert_eq!(server.client().call(&[b"SET", b"a", &[b'x'; 10_000]]), Value::ok());
    assert!(!server.client().run("BGREWRITEAOF").is_error(""));
    let path = super::health::snapshot(&server);
    server.kill();
    super::health::flip_bit(&path, 5000);
    server.relaunch();
    assert!(!server.process().end().success());
    let said = server.process().output();
    assert!(said.contains(&format!("cairn-server: {} is damaged", path.display())), "{said}");
}

#[test]
fn a_snapshot_does_not_go_to_the_old_path_of_a_moved_directory() {
    let mut server = Server::start(&[]);
    let (data, moved) = (server.directory().join("data"), server.directory().join("moved"));
    assert_eq!(server.client().run("SET a 1"), Value::ok());
    std::fs::rename(&data, &moved).expect("it is the test's");
    assert!(server.client().run("SAVE").is_error(""));
    server.kill();
    std::fs::rename(&moved, &data).expect("nothing has taken its place");
    server.restart();
    assert_eq!(server.client().run("GET a"), Value::bulk("1"));
}

#[test]
fn one_version_of_redis_is_reported_everywhere() {
    for (flags, version, number) in
        [(&[][..], "8.2.3", 0x08_02_03), (&["--redis-version", "7.2.4"], "7.2.4", 0x07_02_04)]
    {
        let sentinel_port = free_port();
        let server = Server::start(&[flags, &["--sentinel-port", &sentinel_port.to_string()]].concat());
        for mut client in [server.client(), Client::connect(sentinel_port)] {
            assert_eq!(client.run("HELLO").elements()[3].text(), version);
            assert!(client.run("INFO server").text().contains(&format!("redis_version:{version}\r")));
        }
        let script = b"return {redis.REDIS_VERSION, server.REDIS_VERSION_NUM}";
        assert_eq!(
            server.client().call(&[b"EVAL", script, b"0"]).elements(),
            [Value::bulk(version), Value::Integer(number)]
        );
    }
}

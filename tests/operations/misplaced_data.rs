//! A server whose data is not in its `dir`.

use std::fs;
use std::path::Path;
use std::process::Command;

use rustix::process::Signal;

use crate::harness::server::{CAIRN, Process, answers, free_port};
use crate::harness::{Client, Directory, Value, remove_in_use, wait_for};

/// Starts a server in a working directory. The error is the output of a refused start.
fn start(folder: &Path, arguments: &[&str]) -> Result<(Client, Process), String> {
    let port = free_port();
    let mut command = Command::new(CAIRN);
    command.args(arguments).args(["--port", &port.to_string()]).current_dir(folder);
    let mut process = Process::start(command, &folder.join(format!("log-{port}")));
    let serves = wait_for("a decision", || process.ended().map(|_| false).or_else(|| answers(port).then_some(true)));
    if serves { Ok((Client::connect(port), process)) } else { Err(process.output()) }
}

/// Starts a server, runs commands, and kills it. Returns the last reply.
fn run(folder: &Path, arguments: &[&str], lines: &[&str]) -> Result<Value, String> {
    let (mut client, _process) = start(folder, arguments)?;
    Ok(lines.iter().fold(Value::ok(), |_, line| client.run(line)))
}

/// The directory that a refusal names after these words.
fn advised<'a>(refusal: &'a str, words: &str) -> &'a str {
    let rest = refusal.split_once(words).expect("the advice").1;
    rest.split(". To start").next().expect("a path").trim()
}

#[test]
fn a_server_does_not_start_empty_beside_the_other_default_directory() {
    let of_redis = &["--dir", "./"][..];
    for (first, second) in [(&[][..], of_redis), (of_redis, &[])] {
        let directory = Directory::new();
        let folder = directory.path();
        assert_eq!(run(folder, first, &["SET a 1"]), Ok(Value::ok()));
        let refusal = run(folder, second, &["DBSIZE"]).expect_err("it would be empty");
        for (words, keys) in [("to serve that, use --dir ", 1), ("To start empty, use --dir ", 0)] {
            assert_eq!(run(folder, &["--dir", advised(&refusal, words)], &["DBSIZE"]), Ok(Value::Integer(keys)));
        }
    }
}

#[test]
fn the_directory_of_a_running_server_stops_no_other() {
    let directory = Directory::new();
    let _running = start(directory.path(), &[]).expect("it starts");
    assert_eq!(run(directory.path(), &["--dir", "."], &["DBSIZE"]), Ok(Value::Integer(0)));
}

#[test]
fn a_rewritten_file_does_not_start_an_empty_server_in_a_renamed_folder() {
    for line in ["", "dir ./\n", "dir var/cairn\n"] {
        let directory = Directory::new();
        let [old, new] = ["old", "new"].map(|name| directory.join(name));
        fs::create_dir(&old).and_then(|()| fs::write(old.join("a.conf"), line)).expect("it is the test's");
        assert_eq!(run(&old, &["a.conf"], &["SET a 1", "CONFIG REWRITE"]), Ok(Value::ok()));
        fs::rename(&old, &new).expect("it is the test's");
        let refusal = run(&new, &["a.conf"], &["GET a"]).expect_err("it would be empty");
        let dir = advised(&refusal, "to serve that, use --dir ");
        assert_eq!(run(&new, &["a.conf", "--dir", dir], &["GET a"]), Ok(Value::bulk("1")));
    }
}

#[test]
fn a_first_start_without_dir_loads_the_dump_of_the_working_directory() {
    let directory = Directory::new();
    let folder = directory.path();
    assert_eq!(run(folder, &["--dir", "other"], &["SET a 1", "SAVE"]), Ok(Value::ok()));
    fs::rename(folder.join("other/dump.rdb"), folder.join("dump.rdb")).expect("it is the test's");
    for count in [2, 3] {
        assert_eq!(run(folder, &[], &["INCR a"]), Ok(Value::Integer(count)));
    }
}

#[test]
fn a_lone_server_saves_its_keys_when_it_stops_without_its_files() {
    let directory = Directory::new();
    let (mut client, mut process) = start(directory.path(), &[]).expect("it starts");
    assert_eq!(client.run("INCR a"), Value::Integer(1));
    remove_in_use(&directory.join("data"));
    process.signal(Signal::TERM);
    let increment = || client.try_call(&[b"INCR", b"a"]).ok().filter(|reply| !reply.is_error(""));
    let acknowledged = 1 + std::iter::from_fn(increment).count();
    assert!(process.end().success());
    let said = process.output();
    let rescued = advised(&said, "saved in ").split(". If no other").next().expect("a path");
    let new = Directory::new();
    fs::rename(rescued, new.join("dump.rdb")).expect("it is the test's");
    let saved = run(new.path(), &["--dir", "."], &["GET a"]).expect("it starts").text();
    assert!(saved.parse::<usize>().is_ok_and(|saved| saved >= acknowledged), "{saved} of {acknowledged}");
}

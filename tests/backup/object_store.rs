//! Backups in an object store: a mock of S3 on 127.0.0.1, and a directory.

use rustix::process::Signal;
use std::fs;
use std::net::TcpListener;
use std::process::Command;

use crate::backup::tool::Tool;
use crate::harness::nodes::address;
use crate::harness::s3::{BUCKET, S3, point_at};
use crate::harness::server::{CAIRN, Process};
use crate::harness::{Directory, Server, Value, outside_program, wait_for};

const PREFIX: &str = "~ann/100% größe";
/// Where release 773ccbd has put the backups of that prefix.
const ENCODED_TWICE: &str = "%257Eann/100%2525 gr%25C3%25B6%25C3%259Fe";

/// `cairn-server` with a task, a new directory for it, and the store.
fn call(task: &str, directory: &Directory, scheme: &str, port: u16) -> Command {
    let mut command = Command::new(CAIRN);
    command.arg(task).arg(directory.join("backups")).args(["--store", &format!("s3://{BUCKET}/{PREFIX}")]);
    point_at(&mut command, scheme, port);
    // A machine without CA certificates.
    command.env("SSL_CERT_DIR", directory.path());
    command
}

/// Runs a command. Returns whether it succeeded, and its output.
fn run(command: &mut Command) -> (bool, String) {
    let output = command.output().expect("it starts");
    (output.status.success(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

fn take(s3: &S3, server: &Server) -> (bool, String) {
    let directory = Directory::new();
    run(call("--backup", &directory, "http", s3.port).args(["--from", &address(server.port), "--keep", "1d"]))
}

fn verify(s3: &S3) -> (bool, String) {
    run(&mut call("--verify", &Directory::new(), "http", s3.port))
}

#[track_caller]
fn assert_says((is_success, said): (bool, String), succeeds: bool, text: &str) {
    assert!(is_success == succeeds && said.contains(text), "{said}");
}

#[test]
fn backups_are_found_under_a_prefix_with_any_characters() {
    let (s3, server) = (S3::start(), Server::start(&[]));
    assert_eq!(server.client().run("SET kept 1"), Value::ok());
    assert_says(take(&s3, &server), true, "");
    let uploaded = std::mem::take(&mut s3.bucket().objects);
    assert!(!uploaded.is_empty() && uploaded.keys().all(|key| key.starts_with(PREFIX)), "{:?}", uploaded.keys());

    let moved = uploaded.into_iter().map(|(key, bytes)| (key.replace(PREFIX, ENCODED_TWICE), bytes));
    s3.bucket().objects = moved.collect();
    let (directory, target) = (Directory::new(), Server::start(&[]));
    assert_says(run(call("--restore", &directory, "http", s3.port).args(["--into", &address(target.port)])), true, "");
    assert_eq!(target.client().run("GET kept"), Value::bulk("1"));

    let abandoned = [PREFIX, ENCODED_TWICE].into_iter().zip(1..);
    let abandoned = abandoned.map(|(prefix, day)| (format!("{prefix}/2020-01-0{day}T00-00-00.000Z/ab/log/0"), vec![1]));
    s3.bucket().objects.extend(abandoned);
    assert_says(take(&s3, &server), true, "");
    let (is_whole, said) = verify(&s3);
    assert!(is_whole && said.matches("whole").count() == 2 && !said.contains("2020-"), "{said}");
    // A login that may list only its own prefix.
    s3.bucket().denies = Some("%257E");
    assert_says(verify(&s3), true, "whole");
}

#[test]
fn what_cannot_be_read_is_reported_and_never_taken_for_no_backup() {
    let (s3, server) = (S3::start(), Server::start(&[]));
    assert_says(verify(&s3), false, "there is no backup");
    s3.bucket().denies = Some("%257E");
    assert_says(verify(&s3), false, "403");
    s3.bucket().denies = None;
    assert_says(take(&s3, &server), true, "");
    for denied in ["list-type", "manifest"] {
        s3.bucket().denies = Some(denied);
        assert_says(verify(&s3), false, "the store answers 403 Forbidden: AccessDenied\n");
    }
    s3.bucket().denies = None;
    s3.bucket().objects.insert(format!("{PREFIX}/2020-01-01T00-00-00.000Z/manifest"), vec![0xff]);
    assert_says(verify(&s3), false, "2020-01-01T00-00-00.000Z/manifest in the store is damaged");
    assert!(take(&s3, &server).1.contains("manifest in the store is damaged"));
}

#[test]
fn a_mistyped_setting_is_named() {
    let s3 = S3::start();
    for (name, value) in [
        ("AWS_ENDPOINT", address(s3.port)),
        ("AWS_ENDPOINT", format!("http://{} ", address(s3.port))),
        ("AWS_ACCESS_KEY_ID", "dummy\r".to_owned()),
        ("AWS_ALLOW_HTTP", "false".to_owned()),
    ] {
        assert_says(run(call("--verify", &Directory::new(), "http", s3.port).env(name, value)), false, name);
    }
}

#[test]
fn missing_ca_certificates_are_named() {
    let unused = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let port = unused.local_addr().expect("an address").port();
    assert_says(
        run(&mut call("--verify", &Directory::new(), "https", port)),
        false,
        "install the package ca-certificates",
    );
}

#[test]
#[ignore = "slow"]
fn a_store_that_never_answers_is_an_error() {
    let silent = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let (directory, port) = (Directory::new(), silent.local_addr().expect("an address").port());
    assert_says(run(&mut call("--verify", &directory, "http", port)), false, "timed out");
}

#[test]
#[ignore = "needs strace"]
fn a_directory_as_a_store_is_synced_before_its_manifest_counts() {
    let (server, directory, store) = (Server::start(&[]), Directory::new(), Directory::new());
    let mut traced = outside_program("strace");
    traced.args(["-f", "-y", "-e", "trace=fsync,fdatasync", "-o"]).arg(directory.join("trace"));
    traced.args([CAIRN, "--backup"]).arg(directory.join("backups")).args(["--from", &address(server.port)]);
    assert_says(run(traced.args(["--store", &format!("file://{}", store.path().display())])), true, "");
    let trace = fs::read_to_string(directory.join("trace")).expect("strace wrote its file");
    let in_store = format!("<{}/", store.path().display());
    let synced: Vec<&str> = trace.lines().filter(|line| line.contains(&in_store)).collect();
    let [log, manifest] = ["/log/0", "/manifest"].map(|name| synced.iter().position(|line| line.contains(name)));
    assert!(log.is_some() && log < manifest, "{trace}");
}

#[test]
fn an_object_that_the_store_has_lost_is_sent_again() {
    let tool = Tool::new();
    let server = Server::start(&[]);
    let store = tool.0.join("store");
    fs::create_dir(&store).expect("it is the test's");
    let url = format!("file://{}", store.display());
    let backup = format!("backup backups --store {url} --from {}", address(server.port));
    let mut running = Process::start(tool.command(&format!("{backup} --follow")), &tool.0.join("log"));
    let first = wait_for("the backup", || backup::Catalog::open(&tool.0.join("backups")).ok()?.backups.pop());
    let object = store.join(format!("{}/{}/log/{:020}", first.name(), first.manifest.shards[0].id, 0));
    wait_for("the upload", || store.join(first.name()).join("manifest").exists().then_some(()));
    fs::remove_file(&object).expect("it is the test's");
    running.signal(Signal::INT);
    assert!(running.end().success() && running.output().contains("has lost a part"), "{}", running.output());
    tool.does(&format!("verify --store {url}"), &[]);
    fs::remove_file(&object).expect("it is the test's");
    tool.does(&backup, &[]);
    tool.does(&format!("verify --store {url}"), &[]);
}

//! Backups of a server whose data was restored, made anew or changed behind its log.

use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::MetadataExt as _;
use std::time::SystemTime;

use crate::backup::tool::Tool;
use crate::harness::nodes::{Nodes, address};
use crate::harness::s3::{BUCKET, S3, point_at};
use crate::harness::server::Process;
use crate::harness::{Server, Value, wait_for};
use crate::operations::admin_cli::Admin;
use crate::replication::replicaof::{DEBUG, fill};

/// A time after all earlier writes and before all later ones.
#[expect(clippy::disallowed_methods, reason = "the servers use the machine's clock")]
pub(super) fn moment() -> String {
    let now_ms = || SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).expect("after 1970").as_millis() as u64;
    let moment_ms = now_ms() + 1;
    wait_for("a later time", || (now_ms() > moment_ms).then(|| backup::format_timestamp(moment_ms)))
}

fn wipe(server: &mut Server) -> String {
    server.kill();
    let data = server.directory().join("data");
    fs::remove_dir_all(&data).expect("it is the test's");
    data.display().to_string()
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

    let refusal = tool.fails("restore backups --files out", &["was made anew", "where 2 were counted"]);
    let before = refusal.split("--at ").nth(1).and_then(|rest| rest.split(' ').next()).expect("it names a time");
    tool.does(&format!("restore backups --files out --at {before}"), &["backup: 2 in database 0"]);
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

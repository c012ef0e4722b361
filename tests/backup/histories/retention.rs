//! The backups that `--keep` retains after a loss of data.

use std::fs;

use backup::{Catalog, RetentionPolicy};
use rustix::process::Signal;

use super::{Follower, moment};
use crate::backup::tool::Tool;
use crate::harness::Server;
use crate::harness::nodes::{Nodes, address};
use crate::replication::replicaof::fill;

#[test]
fn a_continuous_backup_that_began_nearly_empty_is_kept_after_a_loss() {
    let (tool, server) = (Tool::new(), Server::start(&[]));
    fill(&mut server.client(), &["SET first 1"]);
    let mut follower = Follower::start(&tool, server.port);
    fill(&mut server.client(), &[&(0..100).fold("MSET".to_owned(), |line, key| format!("{line} {key} 1"))]);
    follower.catch_up();
    let before = moment();
    follower.catch_up();
    follower.1.signal(Signal::INT);
    assert!(follower.1.end().success());
    for line in ["MSET a 1 b 2 c 3", "SET a 1"] {
        fill(&mut server.client(), &["FLUSHALL", line, "SAVE"]);
        tool.does(&format!("backup backups --from {}", address(server.port)), &[]);
        RetentionPolicy::parse("1h").expect("a policy").apply(&follower.catalog(), 1 << 50).expect("it is the test's");
    }
    assert!(follower.catalog().backups[0].manifest.begun_ms < backup::parse_timestamp(&before).expect("a time"));
    tool.does(&format!("restore backups --files out --at {before}"), &["backup: 101 in database 0"]);
}

#[test]
fn a_continuous_backup_stays_if_only_it_has_a_flushed_database() {
    let (tool, server) = (Tool::new(), Server::start(&[]));
    fill(&mut server.client(), &["MSET a 1 b 1 c 1"]);
    let mut follower = Follower::start(&tool, server.port);
    fill(&mut server.client(), &["SELECT 1", "SET a 1"]);
    follower.catch_up();
    follower.1.signal(Signal::INT);
    assert!(follower.1.end().success());
    fill(&mut server.client(), &["SELECT 1", "FLUSHDB", "SAVE"]);
    tool.does(&format!("backup backups --from {}", address(server.port)), &[]);
    let removed = RetentionPolicy::parse("1h").expect("a policy").apply(&follower.catalog(), 1 << 50);
    assert_eq!(removed.expect("it is the test's"), 0);
}

#[test]
fn the_last_intact_backup_before_the_loss_of_a_database_or_a_shard_stays() {
    let nodes = Nodes::create_with(3, 0, &["cluster-databases 2"]);
    let run = |key: &str, lines: &[&str]| fill(&mut nodes.client(nodes.master_of(0, key)), lines);
    run("a", &["MSET {a}1 1 {a}2 1 {a}3 1 {a}4 1 {a}5 1", "SELECT 1", "SET a 1"]);
    run("b", &["SET b 1"]);
    for (key, loss) in [("a", &["SELECT 1", "FLUSHDB", "SAVE"][..]), ("b", &["FLUSHALL", "SAVE"])] {
        let tool = Tool::new();
        let backup = || tool.does(&format!("backup backups --from {}", address(nodes.list[0].port)), &[]);
        (0..3).for_each(|_| drop(backup()));
        run(key, loss);
        backup();
        let catalog = || Catalog::open(&tool.0.join("backups")).expect("it is the test's");
        let taken = catalog().backups;
        let largest = taken[2].manifest.files.iter().max_by_key(|file| file.length_bytes).expect("it has files");
        let path = taken[2].path.join(&largest.path);
        let mut bytes = fs::read(&path).expect("it is the test's");
        bytes[0] ^= 1;
        fs::write(&path, bytes).expect("it is the test's");
        RetentionPolicy::parse("1h").expect("a policy").apply(&catalog(), 1 << 50).expect("it is the test's");
        let names = |backups: &[backup::Backup]| backups.iter().map(backup::Backup::name).collect::<Vec<_>>();
        assert_eq!(names(&catalog().backups), names(&taken[1..]), "{loss:?}");
    }
}

#[test]
fn a_backup_with_a_missing_or_short_file_does_not_replace_an_intact_one() {
    let (tool, server) = (Tool::new(), Server::start(&[]));
    let (policy, url) =
        (RetentionPolicy::parse("1h").expect("a policy"), format!("file://{}", tool.0.join("store").display()));
    fs::create_dir(tool.0.join("store")).expect("it is the test's");
    for line in ["MSET a 1 b 2", "SET a 2", "SET a 3", "SET a 4", "FLUSHALL"] {
        fill(&mut server.client(), &[line]);
        tool.does(&format!("backup backups --store {url} --from {}", address(server.port)), &[]);
    }
    let catalog = || Catalog::open(&tool.0.join("backups")).expect("it is the test's");
    let taken = catalog().backups;
    for (place, piece) in [("backups", String::new()), ("store", format!("/{:020}", 0))] {
        let log = |at: usize| {
            tool.0.join(&format!("{place}/{}/{}/log{piece}", taken[at].name(), taken[at].manifest.shards[0].id))
        };
        fs::write(log(2), "short").and_then(|()| fs::remove_file(log(3))).expect("it is the test's");
    }
    policy.apply(&catalog(), 1 << 50).expect("it is the test's");
    backup::Store::open(&url).and_then(|store| store.keep(&policy, 1 << 50)).expect("it is the test's");
    for source in ["backups".to_owned(), format!("--store {url}")] {
        let restore = |at: usize| format!("restore {source} --files out --dry-run --backup {}", taken[at].name());
        tool.fails(&restore(0), &["there is no backup"]);
        tool.does(&restore(1), &["backup: 2 in database 0"]);
    }
}

#[test]
fn a_restore_after_a_flush_names_the_backup_with_the_keys() {
    let (tool, server) = (Tool::new(), Server::start(&[]));
    for line in ["MSET a 1 b 1", "FLUSHALL"] {
        fill(&mut server.client(), &[line]);
        tool.does(&format!("backup backups --from {}", address(server.port)), &[]);
    }
    tool.does("restore backups --files out", &["the newest state has 0 keys", "has had up to 2"]);
}

#[test]
fn a_new_backup_names_an_earlier_one_that_it_cannot_read() {
    let (tool, server) = (Tool::new(), Server::start(&[]));
    let line = format!("backup backups --from {}", address(server.port));
    fill(&mut server.client(), &["SET a 1"]);
    tool.does(&line, &[]);
    let earlier = Catalog::open(&tool.0.join("backups")).expect("it is the test's").backups.remove(0);
    fs::remove_file(earlier.path.join(&earlier.manifest.shards[0].id).join("log")).expect("it is the test's");
    tool.does(&line, &[&format!("WARNING: the backup {} cannot be read", earlier.name())]);
}

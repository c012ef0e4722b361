//! Kills real processes at random moments: everything that they had acknowledged is still there.
//!
//! The child process is this test binary, started with a filter for one test. Without the environment variables that
//! test does nothing.

use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};

use raft::LogStore;

use super::*;

const DIR: &str = "CAIRN_STORAGE_KILL_DIR";

/// If set, the child opens its store with [`Options::withhold`].
const WITHHOLD: &str = "CAIRN_STORAGE_KILL_WITHHOLD";

/// If set, the child may upgrade the format of its directory.
const UPGRADE: &str = "CAIRN_STORAGE_KILL_UPGRADE";

/// The length of an entry: every third one is large.
fn length_of(index: u64) -> usize {
    if index.is_multiple_of(3) { 1500 } else { 300 }
}

/// Appends and purges until it is killed. Prints the last index of the log after each acknowledgement.
#[test]
#[ignore = "a child process of another test"]
fn child_writes_until_it_is_killed() {
    let Some(dir) = std::env::var_os(DIR) else { return };
    let withhold = std::env::var_os(WITHHOLD).map(|_| Duration::from_millis(1));
    // The journal is so small that it switches files all the time.
    let options = Options { withhold, journal_bytes: 8 << 10, ..Options::new(dir) };
    let store = open(&options).unwrap().store;
    if std::env::var_os(UPGRADE).is_some() {
        store.allow_newest_format();
    }
    let mut next = store.load(GROUP).unwrap().last.map_or(0, |last| last.index + 1);
    loop {
        write(&store, GROUP, LogChange::Append((next..next + 3).map(|at| entry(1, at, length_of(at))).collect()));
        next += 3;
        if next.is_multiple_of(10) {
            write(&store, GROUP, LogChange::Purge(id(1, next - 10)));
        }
        writeln!(std::io::stderr(), "answered {}", next - 1).unwrap();
    }
}

#[test]
fn acknowledged_changes_survive_a_kill() {
    let dir = TestDir::new();
    let mut acknowledged = None;
    for kills in 0..12 {
        let mut command = Command::new(std::env::current_exe().unwrap());
        if kills % 2 == 0 {
            command.env(WITHHOLD, "1");
        }
        if kills >= 4 {
            command.env(UPGRADE, "1");
        }
        let mut child = command
            .args(["--exact", "tests::kill::child_writes_until_it_is_killed", "--ignored", "--nocapture"])
            .env(DIR, dir.data())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let lines = BufReader::new(child.stderr.take().unwrap()).lines();
        let answers =
            lines.map_while(Result::ok).filter_map(|line| line.strip_prefix("answered ")?.parse::<u64>().ok());
        // The child may print more while it is being killed, so the rest of its output is read after it has exited.
        let mut answers = answers.inspect(|index| acknowledged = Some(*index));
        assert!(answers.nth(10 + 23 * kills).is_some(), "the child ended by itself");
        child.kill().unwrap();
        answers.for_each(drop);
        child.wait().unwrap();
        let store = dir.open().store;
        let log = store.load(GROUP).unwrap();
        assert!(log.last.map(|last| last.index) >= acknowledged, "{log:?} but {acknowledged:?} was answered");
        let first = log.purged.map_or(0, |purged| purged.index + 1);
        let entries = read(&store, GROUP, first, u64::MAX).unwrap();
        assert!(entries.iter().zip(first..).all(|(found, index)| *found == entry(1, index, length_of(index))));
        assert_eq!(entries.last().map(|last| last.id), log.last);
    }
}

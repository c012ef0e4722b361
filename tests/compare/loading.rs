//! Starts Cairn on a copy of the files that a real server has written.

use std::fs;
use std::path::Path;

use crate::harness::server::{CAIRN, answers, free_port, info};
use crate::harness::{Client, Directory, Server, Value, wait_for};

pub(super) const DEBUG: [&str; 2] = ["--enable-debug-command", "yes"];

/// Copies a file, or a directory of files, into a directory.
pub(super) fn copy_into(from: &Path, directory: &Path) {
    let to = directory.join(from.file_name().expect("it has a name"));
    fs::create_dir_all(directory).expect("the test's directory is writable");
    if from.is_dir() {
        fs::read_dir(from).expect("it is there").for_each(|entry| copy_into(&entry.expect("it is there").path(), &to));
    } else {
        fs::copy(from, to).expect("it can be copied");
    }
}

fn launch(file: &Path, arguments: &[&str]) -> Server {
    let directory = Directory::new();
    copy_into(file, &directory.join("data"));
    Server::launch(CAIRN, free_port(), directory, DEBUG.iter().chain(arguments).map(ToString::to_string).collect())
}

/// A server that has loaded this file or directory.
pub(super) fn load(file: &Path, arguments: &[&str]) -> Server {
    let mut server = launch(file, arguments);
    wait_for("a server that has loaded its files", || {
        assert!(server.process().ended().is_none(), "{}", server.process().output());
        answers(server.port).then_some(())
    });
    server
}

/// The output of a server that refuses to load this file or directory.
pub(super) fn refusal(file: &Path) -> String {
    let mut server = launch(file, &[]);
    assert!(!server.process().end().success());
    server.process().output()
}

/// Runs commands that must succeed.
pub(super) fn fill(client: &mut Client, lines: &[&str]) {
    for line in lines {
        let reply = client.run(line);
        assert!(!reply.is_error(""), "{line}: {reply:?}");
    }
}

/// Has a real server rewrite its append-only file, with an RDB file or with commands as its base.
pub(super) fn rewrite_log(client: &mut Client, has_rdb_base: bool) {
    let preamble = if has_rdb_base { "yes" } else { "no" };
    assert_eq!(client.run(&format!("CONFIG SET aof-use-rdb-preamble {preamble}")), Value::ok());
    fill(client, &["BGREWRITEAOF"]);
    wait_for("the end of the rewrite", || {
        ["aof_rewrite_in_progress", "aof_rewrite_scheduled"]
            .iter()
            .all(|field| info(client, field) == "0")
            .then_some(())
    });
    assert_eq!(info(client, "aof_last_bgrewrite_status"), "ok");
}

//! The definitions of search indexes survive every way in which data is copied.

use std::process::Command;

use crate::harness::nodes::{Nodes, address};
use crate::harness::server::{Process, answers, free_port};
use crate::harness::wire::encode;
use crate::harness::{Client, Directory, Server, Value, wait_for};

/// Two documents on different shards, and an index with an alias and synonyms, and a dictionary.
const BOOKS: [&str; 6] = [
    "HSET book:a title rust year 2015",
    "HSET book:b title rust year 2018",
    "FT.CREATE books PREFIX 1 book: SCHEMA title TEXT",
    "FT.ALIASADD shelf books",
    "FT.SYNUPDATE books metal rust oxide",
    "FT.DICTADD jargon crate trait",
];
const RECENT: &str = "@year:[2016 2020]";

#[track_caller]
fn fill(client: &mut Client, lines: &[&str]) {
    for line in lines {
        let reply = client.run(line);
        assert!(!reply.is_error(""), "{line}: {reply:?}");
    }
}

fn library() -> Server {
    let server = Server::start(&[]);
    fill(&mut server.client(), &BOOKS);
    server
}

fn definitions(client: &mut Client) -> Vec<Value> {
    client.run("SHARDCOPY INDEXES").elements()
}

/// Waits until the copy has the definitions of the source, and finds this many books.
fn await_copy(source: &mut Client, copy: &mut Client, [index, query]: [&str; 2], count: i64) {
    wait_for("the same definitions", || (definitions(source) == definitions(copy)).then_some(()));
    let search = ["FT.SEARCH", index, query, "LIMIT", "0", "0"].map(str::as_bytes);
    wait_for("the books", || (copy.call(&search).elements() == [Value::Integer(count)]).then_some(()));
}

fn admin(line: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_cairn-admin"));
    command.args(line.split(' '));
    command
}

#[track_caller]
fn admin_says(line: &str, succeeds: bool, text: &str) {
    let output = admin(line).output().expect("it is built");
    let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success() == succeeds && said.contains(text), "{line}: {said}");
}

#[test]
fn a_saved_file_is_loaded_and_imported() {
    let (source, target) = (library(), Server::start(&[]));
    let (there, here) = (&mut source.client(), &mut target.client());
    fill(there, &["SAVE"]);
    let folder = Directory::new();
    std::fs::copy(source.directory().join("data/dump.rdb"), folder.join("dump.rdb")).unwrap();
    let loaded = Server::start(&["--dir", folder.path().to_str().unwrap()]);
    await_copy(there, &mut loaded.client(), ["shelf", "rust"], 2);

    let import = format!("import {} --into {}", folder.join("dump.rdb").display(), address(target.port));
    fill(here, &["FT.CREATE books SCHEMA other TAG"]);
    admin_says(&format!("{import} --dry-run"), false, "another definition");
    admin_says(&format!("{import} --keep-existing"), true, "not copied: the search index or alias books");
    admin_says(&format!("{import} --replace"), true, "search indexes: 1");
    await_copy(there, here, ["shelf", "rust"], 2);
}

#[test]
fn an_unsupported_index_in_an_append_only_file_is_named() {
    let (target, folder) = (Server::start(&[]), Directory::new());
    let lines = ["FT.CREATE old SCHEMA t TAG", "FLUSHALL", "_FT._CREATEIFNX maps SCHEMA area RASTER"];
    let command = |line: &&str| encode(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>());
    std::fs::write(folder.join("log.aof"), lines.iter().chain(&BOOKS).flat_map(command).collect::<Vec<_>>()).unwrap();
    let import = format!("import {} --into {}", folder.join("log.aof").display(), address(target.port));
    let reason = "the search index maps: SEARCH_PARSE_ARGS Invalid field type for field `area`";
    admin_says(&import, false, reason);
    admin_says(&format!("{import} --skip-unsupported"), true, reason);
    assert_eq!(target.client().run("FT._LIST").elements().iter().map(Value::text).collect::<Vec<_>>(), ["books"]);
}

#[test]
fn a_running_server_is_imported_into_a_cluster_whose_backup_is_restored() {
    let (source, nodes, folder) = (library(), Nodes::create(3, 0), Directory::new());
    let (there, here, target) = (&mut source.client(), &mut nodes.client(1), address(nodes.list[0].port));
    let import = format!("import redis://{} --into {target}", address(source.port));
    admin_says(&format!("{import} --dry-run"), true, "search indexes: 1");
    assert_eq!(definitions(here), []);
    let following = Process::start(admin(&format!("{import} --follow")), &folder.join("log"));
    wait_for("the first copy", || following.output().contains("changes follow").then_some(()));
    await_copy(there, here, ["shelf", "rust"], 2);
    fill(there, &["FT.ALTER books SCHEMA ADD year NUMERIC"]);
    await_copy(there, here, ["shelf", RECENT], 1);

    let (backups, restored) = (folder.join("backups"), Server::start(&[]));
    admin_says(&format!("backup {} --from {target}", backups.display()), true, "");
    admin_says(&format!("restore {} --into {}", backups.display(), address(restored.port)), true, "search indexes: 1");
    await_copy(there, &mut restored.client(), ["shelf", RECENT], 1);
}

#[test]
fn a_replica_follows_the_definitions_in_the_change_feed() {
    // A server with `initial-members` reads the change feed, and does not join the shard of its source.
    let (source, port) = (library(), free_port());
    let arguments = vec!["--initial-members".to_owned(), address(port)];
    let replica = Server::launch(env!("CARGO_BIN_EXE_cairn-server"), port, Directory::new(), arguments);
    wait_for("a master", || answers(port).then_some(()));
    let (there, here) = (&mut source.client(), &mut replica.client());
    wait_for("an index of its own", || (here.run("FT.CREATE own SCHEMA t TAG") == Value::ok()).then_some(()));
    fill(here, &[&format!("REPLICAOF 127.0.0.1 {}", source.port)]);
    await_copy(there, here, ["shelf", "rust"], 2);
    fill(
        there,
        &["FT.ALTER books SCHEMA ADD year NUMERIC", "FT.CREATE all SCHEMA title TAG", "FT.ALIASUPDATE any all"],
    );
    await_copy(there, here, ["shelf", RECENT], 1);
    fill(
        there,
        &["FT.ALIASDEL shelf", "FT.DROPINDEX all", "SELECT 1", "FLUSHDB", "SELECT 0", "HSET book:c title rust"],
    );
    await_copy(there, here, ["books", "oxide"], 3);
    fill(there, &["FLUSHALL", "FT.DICTDEL jargon crate"]);
    wait_for("only the dictionary", || {
        (definitions(here).len() == 1 && definitions(here) == definitions(there)).then_some(())
    });
    fill(there, &["FT.DICTDEL jargon trait"]);
    wait_for("no indexes", || definitions(here).is_empty().then_some(()));
    assert_eq!(replica.info("master_link_status"), "up");
}

#[test]
fn a_temporary_index_is_not_copied_to_a_server_whose_keys_it_would_delete() {
    let source = library();
    fill(&mut source.client(), &["FT.CREATE brief TEMPORARY 600 SCHEMA title TEXT", "SAVE"]);
    let file = source.client().run("CONFIG GET dir").elements()[1].text() + "/dump.rdb";
    for from in [format!("redis://{}", address(source.port)), file] {
        let target = Server::start(&[]);
        let import = format!("import {from} --into {}", address(target.port));
        admin_says(&import, true, "not copied: the search index brief: it is TEMPORARY");
        assert_eq!(target.client().run("FT._LIST").elements().iter().map(Value::text).collect::<Vec<_>>(), ["books"]);
    }
}

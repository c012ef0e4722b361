//! A module travels with the data.

use std::fs;

use super::{Built, ENABLED, admin_does, admin_refuses, greeting, run_all, tally};
use crate::harness::nodes::address;
use crate::harness::{Directory, Server, Value, wait_for};

#[test]
#[ignore = "needs clang"]
fn snapshots_backups_files_and_imports_have_the_module() {
    let (module, mut source, directory) = (Built::of("api"), Server::start(&ENABLED), Directory::new());
    run_all(&mut source.client(), &[&format!("MODULE LOAD {} 1 hello", module.path), "API.ADD 1 key", "BGREWRITEAOF"]);
    drop(module);
    wait_for("a snapshot", || {
        (source.info("aof_rewrite_in_progress") == "0" && source.info("aof_rewrites") != "0").then_some(())
    });
    run_all(&mut source.client(), &["API.ADD 1 key", "SAVE"]);
    let check = |server: &Server| {
        let client = &mut server.client();
        assert_eq!((tally(client, "key"), greeting(client).as_deref()), (2, Some("hello")));
    };
    source.kill();
    source.restart();
    check(&source);
    let [backups, restored, started] =
        ["backups", "restored", "started"].map(|name| directory.join(name).display().to_string());
    let dump = format!("{}/dump.rdb", source.client().run("CONFIG GET dir").elements()[1].text());
    admin_does(&format!("backup {backups} --from {}", address(source.port)));
    let guarded = Server::start(&[]);
    for copy in
        [format!("restore {backups}"), format!("import {dump}"), format!("import redis://{}", address(source.port))]
    {
        let target = Server::start(&ENABLED);
        admin_does(&format!("{copy} --into {}", address(target.port)));
        check(&target);
        admin_refuses(&format!("{copy} --into {} --dry-run", address(guarded.port)), "enable-module-command");
    }
    assert_eq!(guarded.client().run("DBSIZE"), Value::Integer(0));
    admin_does(&format!("restore {backups} --dir {restored}"));
    check(&Server::start(&["--dir", &restored]));
    fs::create_dir(&started).and_then(|()| fs::copy(dump, format!("{started}/dump.rdb"))).unwrap();
    check(&Server::start(&["--dir", &started]));
}

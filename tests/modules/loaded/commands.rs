//! Loading and unloading on one server, and the commands of a module among the others.

use std::assert_matches;
use std::fs;

use super::{Built, ENABLED, greeting, refuses, run_all, tally};
use crate::harness::{Directory, Server, Value};

#[test]
#[ignore = "needs clang"]
fn a_module_is_loaded_replaced_and_unloaded() {
    let (module, mut server) = (Built::of("api"), Server::start(&ENABLED));
    let (client, load) = (&mut server.client(), format!("MODULE LOAD {}", module.path));
    refuses(&mut Server::start(&[]).client(), &load, "enable-module-command");
    refuses(&mut Server::start(&[&ENABLED[..], &["--hold-formats", "yes"]].concat()).client(), &load, "hold-formats");
    refuses(client, &format!("MODULE LOAD {}", env!("CARGO_BIN_EXE_cairn-admin")), "cairn-admin module build");
    refuses(client, "MODULE LOAD /dev/zero", "not a regular file");
    run_all(
        client,
        &[&format!("{load} 1 hello"), "API.ADD 1 key", &format!("MODULE LOADEX {} ARGS 2 servus", module.path)],
    );
    refuses(client, &format!("{load} 1 hello"), "version 2 of 'api' is loaded");
    run_all(client, &["FUNCTION FLUSH", "MOVE key 9"]);
    server.kill();
    server.restart();
    let client = &mut server.client();
    assert_eq!(greeting(client).as_deref(), Some("servus"));
    assert_eq!(client.run("MODULE LIST").elements().pop().unwrap().elements()[3], Value::Integer(2));
    refuses(client, "MODULE UNLOAD api", "still has keys: SCAN with TYPE api-tally finds 1");
    run_all(client, &["SELECT 9"]);
    let Value::Bulk(payload) = client.run("DUMP key") else { panic!("no payload") };
    run_all(client, &["DEL key", "MODULE UNLOAD api"]);
    ["API.GET key", "MODULE-GETVALUE key"].iter().for_each(|line| refuses(client, line, "unknown command"));
    refuses(client, "MODULE UNLOAD api", "no such module");
    assert!(client.call(&[b"RESTORE", b"key", b"0", &payload]).is_error("ERR Bad data format"));
}

#[test]
#[ignore = "needs clang"]
fn its_commands_are_described_counted_and_run_by_transactions_and_scripts() {
    let module = Built::of("api");
    let server = Server::start(&module.flags());
    let client = &mut server.client();
    assert_eq!(client.run("COMMAND GETKEYS api.add 1 a b").elements(), ["a", "b"].map(Value::bulk));
    assert_eq!(client.run("COMMAND LIST FILTERBY MODULE api").elements().len(), 6);
    assert_eq!(client.run("COMMAND INFO api.add").elements()[0].elements()[3..6], [2, -1, 1].map(Value::Integer));
    run_all(
        client,
        &[
            "COMMAND",
            "COMMAND DOCS",
            "MULTI",
            "API.ADD 1 key",
            "EXPIRE key 1000",
            "EXEC",
            "EVAL redis.call('api.add',1,'key') 0",
        ],
    );
    refuses(client, "EVAL_RO redis.call('api.add',1,'key') 0", "read-only");
    run_all(client, &["WATCH key", "MULTI", "API.ADD 1 key"]);
    run_all(&mut server.client(), &["API.ADD 1 key"]);
    assert_eq!((client.run("EXEC"), tally(client, "key")), (Value::Null, 3));
    assert_matches!(client.run("TTL key"), Value::Integer(900..));
    assert_eq!(client.run("SCAN 0 TYPE api-tally").elements()[1].elements(), [Value::bulk("key")]);
    assert!(client.run("INFO commandstats").text().contains("cmdstat_api.add:calls=3,"));
    run_all(client, &["CONFIG SET maxmemory 1"]);
    refuses(client, "API.ADD 1 key", "OOM");
    run_all(client, &["API.KEY key delete 0 -"]);
}

#[test]
#[ignore = "needs clang"]
fn acl_rules_and_the_audit_log_apply_to_its_commands() {
    let (module, directory) = (Built::of("api"), Directory::new());
    let [users, audit] = ["users.acl", "audit.log"].map(|name| directory.join(name).display().to_string());
    fs::write(&users, "user ann on nopass ~a* +@read +eval +api.add\nuser bob on nopass ~* &* +@all -@write\n")
        .unwrap();
    let files = ["--aclfile", &users, "--audit-log-file", &audit, "--audit-log-commands", "api.add"];
    let mut server = Server::start(&[&module.flags()[..], &files].concat());
    refuses(&mut server.client(), "ACL SETUSER ann -api.typo", "Unknown command");
    run_all(
        &mut server.client(),
        &["ACL SETUSER ann -greet", "ACL SETUSER eve on nopass ~* &* +@all -api.get", "ACL SAVE"],
    );
    server.kill();
    server.restart();
    let client = &mut server.client();
    run_all(
        client,
        &["AUTH ann x", "API.ADD 1 a", "API.GET a", "EVAL redis.call('api.add',1,'a')redis.call('api.get','a') 0"],
    );
    ["API.ADD 1 a b", "API.KEY a", "GREET 1", "EVAL redis.call('api.add',1,'a')redis.call('greet',1) 0"]
        .iter()
        .for_each(|line| refuses(client, line, "o permissions"));
    run_all(client, &["AUTH bob x", "API.GET a"]);
    ["API.ADD 1 a", "API.CALL v DEL a", "EVAL redis.call('api.add',1,'a') 0"]
        .iter()
        .for_each(|line| refuses(client, line, "o permissions"));
    run_all(client, &["AUTH eve x"]);
    refuses(client, "API.GET a", "NOPERM");
    let is_recorded = |line: &str| line.contains("api.add") && !line.contains("denied");
    crate::harness::wait_for("the audit log", || {
        fs::read_to_string(&audit).ok()?.lines().any(is_recorded).then_some(())
    });
}

#[test]
#[ignore = "needs clang"]
fn a_module_calls_commands_by_the_names_that_clients_use() {
    let renames = ["--rename-command", "DEL", "", "--rename-command", "GET", "FETCH"];
    let (module, server) = (Built::of("api"), Server::start(&[&ENABLED[..], &renames].concat()));
    let client = &mut server.client();
    run_all(client, &[&format!("MODULE LOAD {}", module.path), "SET a 1"]);
    for line in ["API.CALL v DEL a", "API.CALL v GET a", "EVAL return(redis.call('api.call','v','del','a')) 0"] {
        refuses(client, line, "renamed or disabled");
    }
    assert_eq!(client.run("API.CALL v FETCH a").elements().last(), Some(&Value::bulk("1")));
}

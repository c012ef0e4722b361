//! Takes every guard through every way in: each kind of port, and each way of calling a command there.

use std::fs;
use std::time::Duration;

use crate::cluster::proxy_only;
use crate::harness::nodes::{FREE_PORT, Nodes};
use crate::harness::trio::Trio;
use crate::harness::{Client, Server, Value, wait_for, wire};
use crate::replication::replicaof::fill;

const AUDIT: [&str; 4] = ["--audit-log-file", "audit.log", "--audit-log-commands", "incr"];
const LIBRARY: &[u8] = b"#!lua name=guards
redis.register_function('run', function(keys, args) return redis.call(args[1], keys[1]) end)";

/// Each way is the commands that run COMMAND on KEY. On a proxy port, the last two span shards.
const WAYS: [&[&str]; 7] = [
    &["COMMAND KEY"],
    &["MULTI", "COMMAND KEY", "EXEC"],
    &["EVAL return(redis.call(ARGV[1],KEYS[1])) 1 KEY COMMAND"],
    &["MULTI", "EVAL return(redis.call(ARGV[1],KEYS[1])) 1 KEY COMMAND", "EXEC"],
    &["FCALL run 1 KEY COMMAND"],
    &["EVAL redis.pcall([[get]],[[b]])return(redis.call(ARGV[1],KEYS[1])) 1 KEY COMMAND"],
    &["MULTI", "COMMAND KEY", "DBSIZE", "EXEC"],
];

fn send(client: &mut Client, way: &[&str], command: &str, key: &str) {
    let line = |line: &&str| line.replace("COMMAND", command).replace(" KEY", &format!(" {key}")) + "\r\n";
    client.send(way.iter().map(line).collect::<String>().as_bytes()).expect("the server reads");
}

fn replies(client: &mut Client, way: &[&str]) -> Vec<Value> {
    way.iter().map(|_| client.reply().expect("a reply")).collect()
}

fn log_in(port: u16, user: &str) -> Client {
    let mut client = Client::connect(port);
    assert_eq!(client.run(&format!("AUTH {user} secret")), Value::ok());
    client
}

/// `master` has the keys `{a}...`, and all members have disabled DECR.
fn check_all_ways(members: &[Server], master: usize) {
    let other = &members[(master + 1) % members.len()];
    let sidecar = proxy_only::start(&[other.port], &AUDIT);
    let strict = proxy_only::start(&[other.port], &[&AUDIT[..], &["--rename-command", "DEL", ""]].concat());
    let ports = [members[master].port, other.proxy_port(), sidecar.port, strict.port];
    let mut admin = members[master].client();
    assert_eq!(admin.call(&[b"FUNCTION", b"LOAD", LIBRARY]), Value::bulk("guards"));
    fill(&mut admin, &["ACL SETUSER app on >secret ~* +@all -unlink", "ACL SETUSER default >secret", "AUTH secret"]);
    let is_audited = |event: &str, key: &str| {
        let logs = members.iter().chain([&sidecar, &strict]).map(|node| node.directory().join("audit.log"));
        let text: String = logs.filter_map(|log| fs::read_to_string(log).ok()).collect();
        let is_meant = |line: &str| [event, key, "app"].iter().all(|word| line.contains(&format!("\"{word}\"")));
        text.lines().any(is_meant).then_some(())
    };
    for (port, (number, way)) in
        ports.into_iter().flat_map(|port| WAYS.into_iter().enumerate().map(move |way| (port, way)))
    {
        let key = format!("{{a}}{port}:{number}");
        let mut expect_value = |value: &str, mut client: Client, command: &str| {
            send(&mut client, way, command, &key);
            let said = replies(&mut client, way);
            assert_eq!(admin.run(&format!("GET {key}")), Value::bulk(value), "{command} {key} of {ports:?}: {said:?}");
        };
        expect_value("1", log_in(port, "app"), "INCR");
        wait_for(&format!("the audit line of {key}"), || is_audited("incr", &key));
        expect_value("1", Client::connect(port), "INCR");
        expect_value("1", log_in(port, "app"), "UNLINK");
        wait_for(&format!("the refusal of {key}"), || is_audited("refused", &key));
        expect_value("1", log_in(port, "default"), "DECR");
        if port == strict.port {
            expect_value("1", log_in(port, "default"), "DEL");
        }
        for paused in [port, members[master].port] {
            check_pause(log_in(paused, "default"), port, way, &key);
        }
        if port != strict.port {
            check_revocation_in_pause(members[master].port, port, way, &key);
        }
    }
    fill(
        &mut admin,
        &["ACL SETUSER ann on >secret ~ann:* +@all", "FT.CREATE all SCHEMA a TAG", "FT.ALIASADD live all"],
    );
    ports.into_iter().for_each(check_indexes);
}

fn check_indexes(port: u16) {
    let mut ann = log_in(port, "ann");
    fill(
        &mut ann,
        &["FT.CREATE own PREFIX 1 ann:x SCHEMA a TAG", "FT.ALTER own SCHEMA ADD b TAG", "FT.ALIASUPDATE new own"],
    );
    for line in [
        "FT.ALTER live SCHEMA ADD b TAG",
        "FT.DROPINDEX all",
        "FT.ALIASUPDATE live own",
        "FT.ALIASADD x all",
        "FT.ALIASDEL live",
    ] {
        assert!(ann.run(line).is_error("NOPERM"), "{line}");
        ["MULTI", line, "EXEC"].into_iter().for_each(|line| drop(ann.run(line)));
        assert_eq!(ann.run("FT.INFO live").elements()[1].text(), "all", "{line}");
    }
    assert_eq!(ann.run("FT.DROPINDEX own"), Value::ok());
}

/// Nothing shows that a command is held, so give it the time to run.
fn let_commands_arrive(port: u16) {
    let mut idle = Client::try_connect(wire::local(port), Duration::from_millis(150)).expect("it listens");
    assert!(idle.reply().is_err());
}

/// Commands that the master has held do not run once their client has lost its permission or its login.
fn check_revocation_in_pause(master: u16, port: u16, way: &[&str], key: &str) {
    let (mut operator, mut local) = (log_in(master, "default"), log_in(port, "default"));
    let before = operator.run(&format!("GET {key}"));
    for revocation in ["ACL SETUSER held resetkeys", "CLIENT KILL USER held"] {
        assert_eq!(operator.run("ACL SETUSER held on >secret ~* +@all"), Value::ok());
        let mut client = log_in(port, "held");
        assert_eq!(operator.run("CLIENT PAUSE 60000 WRITE"), Value::ok());
        send(&mut client, way, "INCR", key);
        let_commands_arrive(port);
        assert!(!local.run(revocation).is_error(""));
        assert_eq!(operator.run("CLIENT UNPAUSE"), Value::ok());
        let said: Vec<Value> = way.iter().map_while(|_| client.reply().ok()).collect();
        assert_eq!(operator.run(&format!("GET {key}")), before, "{key} after {revocation}: {said:?}");
    }
}

fn check_pause(mut operator: Client, port: u16, way: &[&str], key: &str) {
    let before = operator.run(&format!("GET {key}"));
    let mut client = log_in(port, "app");
    assert_eq!(operator.run("CLIENT PAUSE 60000 WRITE"), Value::ok());
    send(&mut client, way, "INCR", key);
    let_commands_arrive(port);
    assert_eq!(operator.run(&format!("GET {key}")), before, "{key} during a pause");
    assert_eq!(operator.run("CLIENT UNPAUSE"), Value::ok());
    let said = replies(&mut client, way);
    assert_ne!(operator.run(&format!("GET {key}")), before, "{key} after a pause: {said:?}");
}

#[test]
fn every_guard_holds_on_every_way_into_a_cluster() {
    let proxy_port = format!("proxy-port {FREE_PORT}");
    let directives = [&proxy_port, "rename-command DECR \"\"", "audit-log-file audit.log", "audit-log-commands incr"];
    let nodes = Nodes::create_with(3, 0, &directives);
    check_all_ways(&nodes.list, nodes.master_of(0, "a"));
}

#[test]
fn every_guard_holds_on_every_way_into_replicated_servers() {
    let trio = Trio::start(&[&AUDIT[..], &["--proxy-port", FREE_PORT, "--rename-command", "DECR", ""]].concat());
    check_all_ways(&trio.nodes, trio.leader());
}

//! The audit log, and the defences against intruders: the login throttle, limits on unauthenticated connections,
//! protected directives.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking, also in its helpers")]

use std::fs;
use std::path::Path;
use std::time::Instant;

use rustix::process::Signal;
use serde_json::Value as Json;

use crate::harness::tools::Valkey;
use crate::harness::{Client, Server, Value, wait_for};

/// No line may have any of these.
const SECRETS: [&str; 3] = ["sesame", "hush", "471147114711"];

/// The lines of a file.
pub(super) fn lines(path: &Path) -> Vec<Json> {
    let text = fs::read_to_string(path).unwrap_or_default();
    let complete = text.rsplit_once('\n').map_or("", |(complete, _)| complete);
    complete.lines().map(|line| serde_json::from_str(line).unwrap_or_else(|why| panic!("{why}: {line}"))).collect()
}

/// What a line says, without times and addresses.
pub(super) fn short(line: &Json) -> String {
    let words =
        ["event", "command", "user", "keys", "names", "arguments", "result", "error"].map(|name| match &line[name] {
            Json::Array(values) => values.iter().map(|value| value.as_str().unwrap()).collect::<Vec<_>>().join(","),
            value => value.as_str().unwrap_or_default().to_owned(),
        });
    words.into_iter().filter(|word| !word.is_empty()).collect::<Vec<_>>().join(" ")
}

/// Runs commands on a connection of its own, and returns the lines about it.
fn noted(server: &Server, commands: &[&str]) -> Vec<String> {
    let path = server.directory().join("audit.log");
    let mut client = server.client();
    client.send(commands.iter().map(|line| format!("{line}\r\n")).collect::<String>().as_bytes()).unwrap();
    commands.iter().for_each(|_| drop(client.reply().unwrap()));
    let Value::Integer(id) = client.run("CLIENT ID") else { panic!("no id") };
    drop(client);
    let about = wait_for("the lines about a client", || {
        let about: Vec<Json> = lines(&path).into_iter().filter(|line| line["client"] == id).collect();
        about.iter().any(|line| line["event"] == "disconnect").then_some(about)
    });
    assert!(about.iter().all(|line| line["address"].as_str().unwrap().starts_with("127.0.0.1:")));
    about.iter().map(short).collect()
}

#[test]
fn the_trail_says_who_did_what() {
    let rules = "@write ~pay:* (@read ~card:*)";
    let server =
        Server::start_with_password("sesame", &["--audit-log-file", "audit.log", "--audit-log-commands", rules]);
    let told = noted(
        &server,
        &[
            "GET pay:1",
            "GET pay:1",
            "AUTH sesame hush",
            "HELLO 2 AUTH default sesame",
            "GET pay:1",
            "GET card:1",
            "SET other 471147114711",
            "SET pay:1 471147114711",
            "INCR pay:1",
            "LPUSH pay:1 hush",
            "MSET a 471147114711 pay:2 471147114711",
            "GET card:2",
            "MULTI",
            "SET pay:3 hush",
            "PING",
            "LPOP pay:1",
            "CONFIG SET masteruser hush",
            "EXEC",
            "EVAL \"return redis.call('SET', KEYS[1], 'hush')\" 1 pay:4",
            "EVAL \"return redis.error_reply('471147114711 is wrong')\" 1 pay:5",
            "BLPOP pay:none 0.01",
            "CONFIG SET tls-key-file-pass hush timeout hush",
            "FLUSHALL ASYNC",
            "CONFIG SET requirepass sesame",
        ],
    );
    let expected = [
        "connect ok",
        "refused get pay:1 denied NOAUTH",
        "login denied",
        "login default ok",
        "command get default card:1 ok",
        "command set default pay:1 ok",
        "command incr default pay:1 ok",
        "command lpush default pay:1 error WRONGTYPE",
        "command mset default a,pay:2 ok",
        "command get default card:2 ok",
        "command set default pay:3 ok",
        "command lpop default pay:1 error WRONGTYPE",
        "config config|set default masteruser ok",
        "command set default pay:4 called",
        "command eval default pay:4 ok",
        "command eval default pay:5 error ERR",
        "command blpop default pay:none ok",
        "config config|set default tls-key-file-pass,timeout error ERR",
        "flush flushall default ASYNC ok",
        "config config|set default requirepass ok",
        "disconnect default",
    ];
    assert_eq!(told, expected);
    let text = fs::read_to_string(server.directory().join("audit.log")).unwrap();
    assert!(SECRETS.iter().all(|secret| !text.contains(secret)), "{text}");
}

#[test]
fn the_trail_survives_its_file() {
    let arguments =
        ["--audit-log-file", "/dev/full", "--audit-log-commands", "mset", "--enable-protected-configs", "local"];
    let mut server = Server::start(&arguments);
    let mut client = server.client();
    // A full disk delays no client. The queue is bounded, and dropped lines are counted.
    wait_for("the reason in the log", || {
        server.process().output().contains("free some space on its disk").then_some(())
    });
    assert_eq!(server.info("cairn_audit_status"), "err");
    let keys: String = (0..2).map(|number| format!(" {number}{} v", "k".repeat(240))).collect();
    let many = format!("MSET{keys}\r\n").repeat(500);
    wait_for("more lines than may wait", || {
        client.send(many.as_bytes()).unwrap();
        (0..500).for_each(|_| assert_eq!(client.reply().unwrap(), Value::ok()));
        (server.info("cairn_audit_dropped_lines") != "0").then_some(())
    });

    // Once the file is writable again, it gets all other lines, and reports the dropped ones.
    let path = server.directory().join("trail/audit.log");
    let change = format!("CONFIG SET audit-log-file {}", path.display());
    let refused = client.run(&change);
    assert!(refused.is_error("ERR CONFIG SET failed") && refused.text().contains("No such file"), "{refused:?}");
    fs::create_dir(path.parent().unwrap()).unwrap();
    assert_eq!(client.run(&change), Value::ok());
    let dropped = wait_for("what is missing", || {
        lines(&path).iter().find(|line| line["event"] == "dropped").map(|line| line["lines"].as_u64().unwrap())
    });
    assert_eq!(server.info("cairn_audit_dropped_lines"), dropped.to_string());
    assert_eq!(server.info("cairn_audit_status"), "ok");
    assert_eq!(short(&lines(&path)[0]), "start");
    wait_for("the end of the failure in the log", || {
        server.process().output().contains("the audit log is written again").then_some(())
    });
    rotated(&mut server, &mut client, &path);
}

/// The file is moved, deleted, full, and gone with its directory.
fn rotated(server: &mut Server, client: &mut Client, path: &Path) {
    let mut note = |key: &str, path: &Path| {
        assert_eq!(client.run(&format!("MSET {key} v")), Value::ok());
        wait_for(key, || lines(path).last().filter(|line| line["keys"][0] == key).map(drop));
    };
    let moved = path.with_extension("moved");
    fs::rename(path, &moved).unwrap();
    server.process().signal(Signal::HUP);
    wait_for("a new file after SIGHUP", || path.exists().then_some(()));
    note("moved", path);
    fs::remove_file(path).unwrap();
    note("deleted", path);
    let directory = path.parent().unwrap();
    fs::remove_dir_all(directory).unwrap();
    let mut other = server.client();
    assert_eq!(other.run("MSET homeless v"), Value::ok());
    wait_for("the reason in the log", || server.process().output().contains("create its directory").then_some(()));
    fs::create_dir(directory).unwrap();
    wait_for("the line that waited", || lines(path).iter().any(|line| line["keys"][0] == "homeless").then_some(()));

    assert_eq!(other.run("CONFIG SET audit-log-max-size 300 audit-log-max-files 2"), Value::ok());
    for number in 0..10 {
        assert_eq!(other.run(&format!("MSET full{number} v")), Value::ok());
    }
    let numbered = |number: u32| path.with_extension(format!("log.{number}"));
    wait_for("full files", || {
        let all: Vec<Json> = [&*numbered(2), &numbered(1), path].into_iter().flat_map(lines).collect();
        all.last().filter(|line| line["keys"][0] == "full9").map(drop)
    });
    assert!(numbered(1).exists() && numbered(2).exists() && !numbered(3).exists());
}

#[test]
fn wrong_logins_wait_and_others_do_not() {
    let server = Server::start_with_password("secret", &[]);
    let (mut guesses, begin) = (server.client(), Instant::now());
    guesses.send("AUTH wrong\r\n".repeat(15).as_bytes()).unwrap();
    for _ in 0..15 {
        assert_eq!(server.client().run("AUTH secret"), Value::ok());
    }
    let others = begin.elapsed();
    (0..15).for_each(|_| assert!(guesses.reply().unwrap().is_error("WRONGPASS")));
    assert!(begin.elapsed().as_millis() >= 250, "{:?}", begin.elapsed());
    assert!(others < begin.elapsed(), "{others:?}");
}

#[test]
fn who_does_not_log_in_keeps_nobody_out() {
    let server = Server::start_with_password("secret", &["--maxclients", "10"]);
    let mut own = server.client();
    assert_eq!(own.run("AUTH secret"), Value::ok());
    wait_for("the ends of earlier connections", || (server_clients(&mut own) == 1).then_some(()));
    let mut strangers: Vec<Client> = (0..5).map(|_| server.client()).collect();
    assert!(strangers[4].run("PING").is_error("NOAUTH"));
    let refused = server.client().reply().unwrap();
    assert!(refused.is_error("ERR max number of clients reached"), "{refused:?}");
    // A client that has logged in no longer counts as unauthenticated.
    assert_eq!(strangers[0].run("AUTH secret"), Value::ok());
    assert!(server.client().run("PING").is_error("NOAUTH"));
}

fn server_clients(client: &mut Client) -> usize {
    client.run("CLIENT LIST").text().lines().count()
}

#[test]
#[ignore = "needs Valkey"]
fn what_is_protected_is_refused_in_valkeys_words() {
    const COMMANDS: [&str; 6] = [
        "CONFIG SET dbfilename a.rdb",
        "CONFIG SET enable-protected-configs yes",
        "CONFIG SET enable-debug-command yes",
        "CONFIG GET enable-protected-configs",
        "DEBUG SLEEP 0",
        "MODULE LOAD nothing",
    ];
    for allowed in ["no", "local"] {
        let arguments = ["--enable-protected-configs", allowed, "--enable-debug-command", allowed];
        let (valkey, server) = (Valkey::start(&arguments), Server::start(&arguments));
        let (mut theirs, mut ours) = (valkey.client(), server.client());
        for command in COMMANDS {
            assert_eq!(ours.run(command), theirs.run(command), "{allowed}: {command}");
        }
        let refused = ours.run("CONFIG SET dir elsewhere").text();
        let why =
            if allowed == "no" { "can't set protected config" } else { "the data cannot move while the node runs" };
        assert!(refused.contains(why), "{refused}");
    }
}

#[test]
fn logins_and_changes_on_the_sentinel_port_are_recorded() {
    let port = crate::harness::server::free_port();
    let server = Server::start(&["--audit-log-file", "audit.log", "--sentinel-port", &port.to_string()]);
    assert_eq!(server.client().run("ACL SETUSER app on >sesame"), Value::ok());
    let mut client = Client::connect(port);
    for line in ["SENTINEL RESET *", "SHUTDOWN", "AUTH hush app", "AUTH app sesame", "PING", "SENTINEL RESET *"] {
        client.run(line);
    }
    let recorded = wait_for("the last line", || {
        let all = lines(&server.directory().join("audit.log"));
        let recorded: Vec<String> = all.iter().filter(|line| line["port"] == "sentinel").map(short).collect();
        recorded.last()?.starts_with("refused").then_some(recorded)
    });
    assert_eq!(
        recorded,
        [
            "cluster sentinel|reset default ok",
            "shutdown shutdown default error ERR",
            "login denied",
            "login app ok",
            "refused sentinel|reset app denied"
        ]
    );
}

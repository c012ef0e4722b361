//! MONITOR, compared with a real valkey-server.

use crate::harness::server::info;
use crate::harness::tools::Valkey;
use crate::harness::{Client, Server, Value, wait_for};

/// The line of MONITOR for the command that ends a test.
const END: &str = "\"ECHO\" \"end\"";

/// A line without its time and the client's address; `None` for a reply.
fn line(value: &Value) -> Option<String> {
    let Value::Simple(text) = value else { return None };
    let (time, rest) = text.split_once(" [")?;
    assert!(time.parse::<f64>().is_ok_and(|seconds| seconds > 1e9), "{text}");
    let (origin, command) = rest.split_once("] ")?;
    Some(format!("[{}] {command}", origin.split(' ').next()?))
}

/// Reads lines until the one that ends a test.
fn lines(monitor: &mut Client) -> Vec<String> {
    let mut lines = Vec::new();
    while lines.last().is_none_or(|line: &String| !line.ends_with(END)) {
        let value = monitor.reply().expect("a line");
        lines.push(line(&value).unwrap_or_else(|| panic!("not a line: {value:?}")));
    }
    lines
}

/// A word may be empty: the words are separated by single spaces.
const COMMANDS: [&str; 62] = [
    "SET a 1",
    "get a",
    "GET",
    "NOSUCH x",
    "PING",
    "CONFIG GET port",
    "CONFIG SET requirepass secret",
    "AUTH wrong",
    "AUTH default secret",
    "HELLO 2 AUTH default secret SETNAME me",
    "HELLO 3 SETNAME AUTH",
    "HELLO 2 AUTH",
    "HELLO 2",
    "CONFIG SET requirepass ",
    "MULTI",
    "SET b 2",
    "GET b",
    "CONFIG GET port",
    "PING",
    "SELECT 3",
    "GET b",
    "EXEC",
    "SELECT 0",
    "MULTI",
    "GET a",
    "GET b",
    "EXEC",
    "MULTI",
    "NOSUCH",
    "EXEC",
    "MULTI",
    "GET a",
    "DISCARD",
    "WATCH w",
    "SET w 1",
    "MULTI",
    "SET w 2",
    "EXEC",
    "EXEC",
    "CLIENT SETNAME foo",
    "CLIENT LIST ID 999999",
    "CLIENT ID",
    "INFO server",
    "COMMAND COUNT",
    "LATENCY LATEST",
    "LATENCY HELP",
    "SLOWLOG LEN",
    "DEBUG SLEEP 0",
    "MIGRATE 127.0.0.1 1 none 0 10 AUTH secret",
    "MIGRATE 127.0.0.1 1 none 0 10 COPY AUTH2 user secret",
    "BLPOP none 0.01",
    "INCR a b",
    "HSET a b c",
    "OBJECT ENCODING a",
    "OBJECT HELP",
    "WAIT 0 1",
    "WATCH a",
    "MULTI",
    "EXEC",
    "SCRIPT EXISTS a",
    "TIME",
    "ECHO end",
];

#[test]
#[ignore = "needs Valkey"]
fn a_monitor_sees_what_runs_and_no_secrets() {
    let debug = ["--enable-debug-command", "yes"];
    let (valkey, cairn) = (Valkey::start(&debug), Server::start(&debug));
    let seen = |mut monitor: Client, mut client: Client| {
        assert_eq!(monitor.run("MONITOR"), Value::ok());
        for command in COMMANDS {
            client.run(command);
        }
        // Bytes that are not text.
        client.call(&[b"SET", b"\x00\xff \"\\\r\n\t\x07\x08", b""]);
        client.run("ECHO end");
        [lines(&mut monitor), lines(&mut monitor)].concat()
    };
    let ours = seen(cairn.client(), cairn.client());
    assert_eq!(ours, seen(valkey.client(), valkey.client()));
    assert!(ours.iter().all(|line| !line.contains("secret")), "{ours:?}");
}

#[test]
#[ignore = "needs Valkey"]
fn a_monitor_may_ask_but_not_for_keys() {
    let (valkey, cairn) = (Valkey::start(&[]), Server::start(&[]));
    let replies = |mut monitor: Client, mut other: Client| {
        let mut replies = Vec::new();
        for command in [
            "MULTI",
            "MONITOR",
            "EXEC",
            "MONITOR",
            "PING",
            "GET a",
            "SET a 1",
            "DBSIZE",
            "WATCH x",
            "CONFIG GET maxclients",
            "MULTI",
            "GET a",
            "EXEC",
            "SELECT 2",
            "CLIENT KILL ID 99999",
            "RESET",
            "GET a",
        ] {
            monitor.send(format!("{command}\r\n").as_bytes()).expect("a send");
            let reply =
                std::iter::repeat_with(|| monitor.reply().expect("a reply")).find(|reply| line(reply).is_none());
            replies.push((command, reply));
            if command == "MONITOR" {
                let flags = other.run("CLIENT LIST FLAGS O").text().lines().count();
                replies.push(("flags", Some(Value::Integer(i64::try_from(flags).expect("few clients")))));
            }
        }
        other.run("PING");
        // After RESET it sees nothing more.
        replies.push(("ECHO end", Some(monitor.run("ECHO end"))));
        replies
    };
    assert_eq!(replies(cairn.client(), cairn.client()), replies(valkey.client(), valkey.client()));
}

#[test]
fn a_monitor_that_does_not_read_is_closed_and_holds_up_nobody() {
    let server = Server::start(&["--client-output-buffer-limit", "pubsub", "1mb", "0", "0"]);
    let (mut deaf, mut client, mut control) = (server.client(), server.client(), server.client());
    assert_eq!(deaf.run("MONITOR"), Value::ok());
    let word = "x".repeat(100_000);
    wait_for("the monitor to be closed", || {
        assert_eq!(client.run(&format!("ECHO {word}")).text().len(), word.len());
        control.run("CLIENT LIST FLAGS O").text().is_empty().then_some(())
    });
    assert_eq!(info(&mut control, "client_output_buffer_limit_disconnections"), "1");
    assert_eq!(client.run("PING"), Value::Simple("PONG".into()));
}

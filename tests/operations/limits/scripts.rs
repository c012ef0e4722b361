//! The limits of scripts and functions that need several clients. The servers have capped memory.

use std::assert_matches;
use std::time::Duration;

use super::stated::{GIB, capped, send};
use crate::harness::server::UNDER_SMALL_RLIMIT;
use crate::harness::{Client, Server, Value, wait_for, wire};

/// With these formats an entry carries the counts of subscribers.
const SCRIPTS_IN_THE_LOG: [&str; 2] = ["--hold-formats", "0.3.0"];
const PUBLISH_AFTER_A_WRITE: &str = "EVAL redis.call('del','none')redis.call('publish','channel','message') 0";

/// Sends a command that subscribes to these names, and reads the confirmations.
fn subscribe(client: &mut Client, command: &str, names: &[String]) {
    let words: Vec<&[u8]> = [command.as_bytes()].into_iter().chain(names.iter().map(String::as_bytes)).collect();
    client.send(&wire::encode(&words)).expect("the server reads");
    names.iter().for_each(|_| assert_matches!(client.reply().expect("a reply"), Value::Array(_)));
}

/// Checks that the subscription to `last` is the first that a script cannot count, and only as long as it lasts.
fn one_more_is_too_many(server: &Server, command: &str, last: String) {
    let (client, mut subscriber) = (&mut server.client(), server.client());
    assert_eq!(send(client, PUBLISH_AFTER_A_WRITE), None);
    subscribe(&mut subscriber, command, &[last]);
    let error = send(client, PUBLISH_AFTER_A_WRITE);
    assert!(error.as_ref().is_some_and(|why| why.contains("2.5 million channels, or 32mb of patterns")), "{error:?}");
    drop(subscriber);
    wait_for("a script that publishes", || send(client, PUBLISH_AFTER_A_WRITE).is_none().then_some(()));
}

#[test]
fn patterns_that_a_script_counts() {
    let server = capped(&SCRIPTS_IN_THE_LOG, GIB);
    let (mut subscriber, pattern) = (server.client(), |number| format!("{number}{}", "x".repeat(1 << 20)));
    (0..31).for_each(|number| subscribe(&mut subscriber, "PSUBSCRIBE", &[pattern(number)]));
    one_more_is_too_many(&server, "PSUBSCRIBE", pattern(31));
}

#[test]
#[ignore = "long"]
fn long_channels_that_a_script_counts() {
    /// Each takes 13 bytes of 32 MiB.
    const CHANNELS_MAX: usize = 2_581_110;
    let server = capped(&SCRIPTS_IN_THE_LOG, 4 * GIB);
    let mut subscribers: Vec<Client> = (0..10).map(|_| server.client()).collect();
    let names: Vec<String> = (0..CHANNELS_MAX).map(|number| number.to_string()).collect();
    for (at, names) in names.chunks(10_000).enumerate() {
        subscribe(&mut subscribers[at % 10], "SUBSCRIBE", names);
    }
    one_more_is_too_many(&server, "SUBSCRIBE", "last".to_owned());
}

#[test]
fn one_string_that_is_passed_many_times() {
    for flags in [&[][..], &SCRIPTS_IN_THE_LOG] {
        let server = Server::start_program(UNDER_SMALL_RLIMIT, flags);
        let mut client = server.client();
        let calls = [
            "redis.call('rpush', 'list'",
            "redis.pcall('exists'",
            "redis.acl_check_cmd('exists'",
            "redis.log(0",
            "struct.pack(('s'):rep(500)",
            "cmsgpack.pack(0",
        ];
        for call in calls {
            let script = format!("local s, t = ('x'):rep(1e6), {{}} for i = 1, 500 do t[i] = s end {call}, unpack(t))");
            let reply = client.call(&[b"EVAL", script.as_bytes(), b"0"]);
            assert!(reply.is_error("") && reply.text().contains("memory"), "{call}: {reply:?}");
        }
        wait_for("the freed memory", || (client.run("RPUSH list 1") == Value::Integer(1)).then_some(()));
    }
}

#[test]
fn slow_scripts_at_the_same_time() {
    let server = capped(&[], 2 * GIB);
    let mut clients: Vec<Client> = (0..17).map(|_| server.client()).collect();
    for client in &mut clients {
        client.set_timeout(Duration::from_millis(1));
        client.send(&wire::encode(&[b"EVAL_RO", b"while true do end", b"0"])).expect("the server reads");
    }
    let mut next_reply = || wait_for("a reply", || clients.iter_mut().find_map(|client| client.reply().ok()));
    let refused = next_reply();
    assert!(refused.is_error("BUSY "), "{refused:?}");
    assert_eq!(server.client().run("SCRIPT KILL"), Value::ok());
    (0..16).for_each(|_| assert!(next_reply().is_error("ERR Script killed")));
}

#[test]
fn libraries_that_loop_delay_no_other_client() {
    let server = Server::start(&["--io-threads", "1"]);
    let (mut other, mut loaders) = (server.client(), Vec::from([(); 64].map(|()| server.client())));
    for loader in &mut loaders {
        loader.set_timeout(Duration::from_millis(1));
        let code = b"#!lua name=endless\nwhile true do end";
        loader.send(&wire::encode(&[b"FUNCTION", b"LOAD", code])).expect("the server reads");
    }
    let first = |(at, loader): (usize, &mut Client)| Some((at, loader.reply().ok()?));
    let (at, refusal) = wait_for("a reply", || loaders.iter_mut().enumerate().find_map(first));
    assert!(refusal.text().ends_with("FUNCTION LOAD timeout"), "{refusal:?}");
    loaders.remove(at);
    assert_eq!(other.run("PING").text(), "PONG");
    assert!(loaders.iter_mut().any(|loader| loader.reply().is_err()), "PING has waited for all libraries");
}

/// Past this limit the script runs on, and only its records are missing.
#[test]
fn commands_of_a_script_that_are_recorded() {
    let server = capped(&["--client-output-buffer-limit", "pubsub", "0", "0", "0"], GIB);
    let (client, mut monitor) = (&mut server.client(), server.client());
    let calls = "local·key=string.rep('x',2^20)for·i=1,32·do·redis.call('exists',key)end";
    // Without this, the first run would be an entry of the log, whose commands are all counted.
    assert_eq!(send(client, &format!("SCRIPT LOAD {calls}")), None);
    assert_eq!(send(client, &format!("EVAL_RO {calls} 0")), None);
    let statistics = client.run("INFO commandstats").text();
    assert!(statistics.contains("cmdstat_exists:calls=31,"), "{statistics}");

    assert_eq!(monitor.run("MONITOR"), Value::ok());
    for first in ["", "redis.call('del','none')"] {
        assert_eq!(send(client, &format!("EVAL {first}{calls} 0¶ECHO last")), None);
        let lines = std::iter::repeat_with(|| monitor.reply().expect("a line").text());
        let shown = lines.take_while(|line| !line.ends_with(r#""last""#)).filter(|line| line.len() > 1 << 20);
        assert_eq!(shown.count(), 31, "{first}");
    }
}

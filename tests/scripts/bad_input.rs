//! Scripts that never end, or use too much memory. Whatever a script does, other clients are served and the next script
//! works.
//!
//! Scripts that end with an ordinary error are in `tests/scripts/errors.txt` and `sandbox.txt`.

use std::time::Duration;

use crate::durability::bad_entry::DETECT_LOG;
use crate::harness::tools::Valkey;
use crate::harness::trio::Trio;
use crate::harness::{Client, Server, Value, wait_for, wire};

/// Clients get the reply BUSY after this many milliseconds.
const THRESHOLD: [&str; 2] = ["--busy-reply-threshold", "50"];

/// Infinite loops that write nothing.
const LOOPS: [&str; 6] = [
    "while true do end",
    "while true do pcall(function() while true do end end) end",
    "while true do redis.call('get', KEYS[1]) end",
    "while true do redis.pcall('incr', KEYS[1], 'too', 'many') end",
    "coroutine.wrap(function() while true do end end)()",
    "local t = {} while true do t[#t % 1000 + 1] = tostring(#t) end",
];

/// Pattern searches that take forever, which valkey-server cannot interrupt.
const SEARCHES: [&str; 3] = [
    "return ('a'):rep(40):find(('a*'):rep(40) .. 'b')",
    "return ('a'):rep(1000000):find('.-.-b')",
    "return ('a'):rep(1000000):gsub('a-b', '')",
];

/// Scripts that want more memory than there is.
const GREEDY: [&str; 6] = [
    "return ('x'):rep(2^40)",
    "local s = 'x' while true do s = s .. s end",
    "local t = {} while true do t[#t + 1] = ('x'):rep(1000000) .. #t end",
    "local t = {} while true do t = {t, t} end",
    "local t, s = {}, ('x'):rep(10000000) for i = 1, 1000 do t[i] = s end return table.concat(t)",
    "return ('x'):rep(100000):gsub('x', ('y'):rep(1000000))",
];

/// Sends a script with the key `k` and does not wait for its reply.
fn begin(port: u16, script: &str) -> Client {
    let mut client = Client::connect(port);
    client.send(&wire::encode(&[b"EVAL", script.as_bytes(), b"1", b"k"])).expect("the server reads");
    client
}

/// Fails unless a new client can write and run a script.
fn assert_at_ease(port: u16, after: &str) {
    let mut client = Client::connect(port);
    assert_eq!(client.run("SET k 1"), Value::ok(), "after {after}");
    let next = client.call(&[b"EVAL", b"return redis.call('incr', KEYS[1])", b"1", b"k"]);
    assert_eq!(next, Value::Integer(2), "after {after}");
}

/// Ends a running script with `kill` and checks its reply.
fn end(port: u16, running: &mut Client, script: &str, kill: &str) {
    let mut other = Client::connect(port);
    wait_for("an end of the script", || {
        // The server may not have started the script yet.
        let reply = other.run(kill);
        assert!(reply == Value::ok() || reply.is_error("NOTBUSY "), "{kill} of {script}: {reply:?}");
        (reply == Value::ok()).then_some(())
    });
    let reply = running.reply().expect("a killed script has a reply");
    assert!(reply.is_error(&format!("ERR Script killed by user with {kill}.")), "{script}: {reply:?}");
    assert_at_ease(port, script);
}

#[test]
#[ignore = "needs Valkey"]
fn a_loop_runs_until_it_is_killed() {
    let (valkey, cairn) = (Valkey::start(&THRESHOLD), Server::start(&THRESHOLD));
    let library = "#!lua name=endless\nredis.register_function('endless', function() while true do end end)";
    for port in [valkey.port, cairn.port] {
        for script in LOOPS {
            let mut running = begin(port, script);
            let reply = Client::connect(port).run("GET k");
            assert!(!reply.is_error("") || reply.is_error("BUSY "), "{script}: {reply:?}");
            end(port, &mut running, script, "SCRIPT KILL");
        }
        let mut client = Client::connect(port);
        assert_eq!(client.call(&[b"FUNCTION", b"LOAD", library.as_bytes()]), Value::bulk("endless"));
        client.send(b"FCALL endless 0\r\n").expect("the server reads");
        let name = wait_for("a function that is shown", || {
            let stats = Client::connect(port).run("FUNCTION STATS").elements();
            stats.get(1).and_then(|running| running.elements().get(1).cloned())
        });
        assert_eq!(name, Value::bulk("endless"));
        end(port, &mut client, "a function", "FUNCTION KILL");
    }
}

/// With the formats of 0.3.0 the log holds the script. Other clients are served or get the reply BUSY until it has ended.
#[test]
#[ignore = "needs Valkey"]
fn a_script_in_the_log_that_has_written_is_not_killed() {
    let valkey = Valkey::start(&THRESHOLD);
    let cairn = Server::start(&[THRESHOLD, ["--hold-formats", "0.3.0"]].concat());
    // The script is quick in the leader's dry run, where it could be killed.
    for (port, count) in [(valkey.port, "5e7"), (cairn.port, "is_logged and 5e7 or 0")] {
        let script = &format!("{DETECT_LOG} for i = 1, {count} do end return redis.call('get', KEYS[1])");
        let mut running = begin(port, script);
        let mut other = Client::connect(port);
        wait_for("a script that cannot be killed", || {
            // A kill before the script blocks reads would end its dry run.
            if other.run("GET k") == Value::Null {
                return None;
            }
            let reply = other.run("SCRIPT KILL");
            if reply == Value::ok() || reply.is_error("NOTBUSY ") {
                // The script had not reached its write yet, or has ended.
                running.reply().expect("it ends");
                assert!(!other.run("DEL k").is_error(""));
                running = begin(port, script);
                return None;
            }
            assert!(reply.is_error("UNKILLABLE "), "{reply:?}");
            Some(())
        });
        let reply = other.run("GET k");
        assert!(reply.is_error("BUSY ") || reply == Value::bulk("written"), "{reply:?}");
        assert_eq!(running.reply().expect("it ends"), Value::bulk("written"));
        assert_at_ease(port, script);
    }
}

#[test]
fn an_endless_script_is_killed_before_it_is_logged_in_the_formats_of_0_3() {
    let cairn = Server::start(&[THRESHOLD, ["--hold-formats", "0.3.0"]].concat());
    let script = "redis.call('set', KEYS[1], 'written') while true do end";
    end(cairn.port, &mut begin(cairn.port, script), script, "SCRIPT KILL");
    assert_ne!(cairn.client().run("GET k"), Value::bulk("written"));
}

/// Either the server ends the search, or SCRIPT KILL does.
#[test]
fn a_search_without_an_end_is_ended() {
    let cairn = Server::start(&THRESHOLD);
    for script in SEARCHES {
        let mut running = begin(cairn.port, script);
        running.set_timeout(Duration::from_millis(100));
        let mut other = cairn.client();
        let reply = wait_for("an end of the search", || {
            let reply = other.run("SCRIPT KILL");
            assert!(reply == Value::ok() || reply.is_error("NOTBUSY "), "{script}: {reply:?}");
            running.reply().ok()
        });
        assert!(reply.is_error("ERR "), "{script}: {reply:?}");
        assert_at_ease(cairn.port, script);
    }
}

#[test]
#[ignore = "slow"]
fn a_script_that_wants_too_much_memory_gets_an_error() {
    let cairn = Server::start(&[]);
    // The last script writes before it runs out of memory.
    let written = format!("redis.call('set', KEYS[1], 1) {}", GREEDY[1]);
    for script in GREEDY.into_iter().chain([written.as_str()]) {
        let mut running = begin(cairn.port, script);
        // On a busy machine, a debug build needs more than the usual timeout to fill a gigabyte with small tables.
        running.set_timeout(Duration::from_secs(300));
        let reply = running.reply().expect("the server lives");
        let is_error = reply.is_error("ERR ");
        assert!(is_error, "{script}: a reply of {} bytes", reply.text().len());
        assert_at_ease(cairn.port, script);
    }
}

/// The reply is an array in an array in an array, until an error ends it.
#[test]
#[ignore = "needs Valkey"]
fn a_reply_that_contains_itself_ends() {
    let (valkey, cairn) = (Valkey::start(&[]), Server::start(&[]));
    for port in [valkey.port, cairn.port] {
        let mut client = begin(port, "local t = {} t[1] = t return t");
        client.send(b"QUIT\r\n").expect("the server reads");
        let bytes = client.until_closed().expect("a reply with an end");
        let ending = "-ERR reached lua stack limit\r\n+OK\r\n";
        assert!(bytes.ends_with(ending.as_bytes()), "{}", bytes[bytes.len().saturating_sub(100)..].escape_ascii());
        assert_at_ease(port, "a reply that contains itself");
    }
}

/// The leader stays, even if the script writes and takes seconds.
#[test]
fn a_long_script_changes_no_leader() {
    let trio = Trio::start(&[]);
    let (leader, terms) = (trio.leader(), trio.terms());
    let port = trio.nodes[leader].port;
    let script = "redis.call('set', KEYS[1], 'long') for i = 1, 1e8 do end return 'ended'";
    let mut running = begin(port, script);
    assert_eq!(running.reply().expect("it ends"), Value::bulk("ended"));
    assert_eq!((trio.leader(), trio.terms()), (leader, terms));
    assert_at_ease(port, script);
}

#[test]
fn the_libraries_of_a_single_server_have_a_limit() {
    let server = Server::start(&[]);
    let mut client = server.client();
    let code = format!("#!lua name=long\nredis.register_function('f', function() end)\n--{}", "x".repeat(64 << 20));
    let refusal = client.call(&[b"FUNCTION", b"LOAD", code.as_bytes()]);
    assert!(refusal.is_error("ERR the functions have more than 64 MiB"), "{refusal:?}");
    assert!(client.run("FUNCTION LIST").elements().is_empty());
}

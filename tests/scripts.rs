//! Lua scripts and functions: more than a thousand short scripts run on a real valkey-server and on Cairn, with equal
//! replies and equal data.
//!
//! Each file of `tests/scripts` has one subject:
//!
//! ```text
//! # a comment
//! return 1 + 1                             a script, which EVAL runs without keys
//! > EVAL "return KEYS[1]" 1 k              any command, quoted as in redis-cli
//! @get                                     a longer script; its lines follow with four blanks in front
//!     return redis.call('get', KEYS[1])
//! > EVAL @get 1 k                          a command with this script
//! > EVALSHA sha@get 1 k                    a command with its SHA-1
//! ```
//!
//! Empty lines separate paragraphs. The commands of a paragraph are sent at once, and then the data is compared.
//! `CAIRN_TEST_SCRIPTS=cjson` runs only that file.
//!
//! ```text
//! differences   what may differ, and why
//! generated     thousands of programs from a grammar, compared with the same server
//! replication   what followers, new leaders and restarted servers know of scripts
//! server_state  time, random numbers, subscribers, MONITOR, SLOWLOG, CLIENT PAUSE and the log
//! bad_input     endless loops, strings of gigabytes, endless replies
//! clients       BullMQ, redis-py's Lock and Django's cache do real work, also while a leader is killed
//! ```

mod bad_input;
mod clients;
mod differences;
mod effects;
mod generated;
mod replication;
mod server_state;

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use crate::harness::tools::Valkey;
use crate::harness::{Client, Server, Value, wait_for, wire};

/// The files and their texts, without those that need a cluster.
fn files() -> Vec<(String, String)> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/scripts");
    let wanted = std::env::var("CAIRN_TEST_SCRIPTS").ok();
    let mut files = Vec::new();
    for entry in fs::read_dir(directory).expect("tests/scripts") {
        let path = entry.expect("a file").path();
        let name = path.file_stem().expect("it has a name").to_string_lossy().into_owned();
        let is_wanted = wanted.as_ref().is_none_or(|wanted| *wanted == name);
        if path.extension().is_some_and(|ending| ending == "txt") && name != "cluster" && is_wanted {
            files.push((name, fs::read_to_string(&path).expect("a text")));
        }
    }
    files.sort();
    assert!(!files.is_empty(), "no such file: {wanted:?}");
    files
}

/// A command, and the line that it comes from.
struct Step {
    line: String,
    words: Vec<Vec<u8>>,
}

#[test]
#[ignore = "needs Valkey"]
fn scripts_answer_as_on_valkey() {
    let arguments = ["--enable-debug-command", "yes"];
    let (valkey, cairn) = (Valkey::start(&arguments), Server::start(&arguments));
    let mut found = Vec::new();
    for (name, text) in files() {
        found.extend(compare(&name, &text, valkey.port, cairn.port));
    }
    assert!(found.is_empty(), "{} differences:\n{}", found.len(), found.join("\n"));
}

#[test]
#[ignore = "needs Valkey"]
fn scripts_in_a_cluster_answer_as_on_valkey() {
    let arguments = "--enable-debug-command yes --cluster-enabled yes --cluster-require-full-coverage no \
                     --cluster-databases 4";
    let arguments: Vec<&str> = arguments.split(' ').collect();
    let (valkey, cairn) = (Valkey::start(&arguments), Server::start(&arguments));
    for port in [valkey.port, cairn.port] {
        let mut client = Client::connect(port);
        // The slot of `a` is 15495.
        assert_eq!(client.run("CLUSTER ADDSLOTSRANGE 0 14000"), Value::ok());
        wait_for("a cluster that serves", || (client.run("SET b 1") == Value::ok()).then_some(()));
    }
    let found = compare("cluster", include_str!("scripts/cluster.txt"), valkey.port, cairn.port);
    assert!(found.is_empty(), "{} differences:\n{}", found.len(), found.join("\n"));
    // After such a command valkey-server 9.1.2 refuses every command of every later script.
    let mut client = cairn.client();
    let refused = client.call(&[b"EVAL", b"return redis.call('mget', 'b', 'c')", b"0"]);
    assert!(refused.is_error("ERR "), "{refused:?}");
    assert_eq!(client.call(&[b"EVAL", b"return redis.call('set', 'b', 'next')", b"0"]), Value::ok());
}

/// Runs a file on both servers with each protocol; returns the differences.
fn compare(name: &str, text: &str, valkey: u16, cairn: u16) -> Vec<String> {
    let mut different = Vec::new();
    for protocol in [2, 3] {
        let (mut valkey, mut cairn) = (Client::connect(valkey), Client::connect(cairn));
        for client in [&mut valkey, &mut cairn] {
            for line in ["FLUSHALL", "SCRIPT FLUSH", "FUNCTION FLUSH"] {
                assert_eq!(client.run(line), Value::ok(), "{line}");
            }
            assert!(!client.run(&format!("HELLO {protocol}")).is_error(""));
        }
        for paragraph in read(name, text, &mut valkey) {
            let (expected, found) = (run(&mut valkey, &paragraph), run(&mut cairn, &paragraph));
            for (step, (expected, found)) in paragraph.iter().zip(expected.iter().zip(&found)) {
                let is_equal = expected.1 == found.1 || differences::are_accepted(&step.line, &expected.0, &found.0);
                if !is_equal {
                    let (expected, found) = (expected.1.escape_ascii(), found.1.escape_ascii());
                    different.push(format!("{}, RESP{protocol}\n    valkey {expected}\n    cairn  {found}", step.line));
                }
            }
        }
    }
    different
}

/// Runs the commands in one pipeline; returns each reply and its bytes.
fn run(client: &mut Client, steps: &[Step]) -> Vec<(Value, Vec<u8>)> {
    let encode = |step: &Step| wire::encode(&step.words.iter().map(Vec::as_slice).collect::<Vec<_>>());
    let bytes: Vec<u8> = steps.iter().flat_map(encode).collect();
    client.send(&bytes).expect("the server reads");
    let reply = |step: &Step| client.raw_reply().unwrap_or_else(|error| panic!("no reply to {}: {error}", step.line));
    steps.iter().map(reply).collect()
}

/// The paragraphs of a file. Each ends with a comparison of the data. `valkey` computes the SHA-1 of scripts.
fn read(name: &str, text: &str, valkey: &mut Client) -> Vec<Vec<Step>> {
    let mut named = BTreeMap::new();
    let mut paragraphs = vec![Vec::new()];
    let mut lines = text.lines().enumerate().peekable();
    while let Some((at, line)) = lines.next() {
        if line.is_empty() {
            paragraphs.push(Vec::new());
        } else if let Some(script) = line.strip_prefix('@') {
            let mut body = Vec::new();
            while let Some((_, line)) = lines.next_if(|(_, line)| line.starts_with("    ")) {
                body.push(&line[4..]);
            }
            let body = body.join("\n").into_bytes();
            let sha1 = valkey.call(&[b"EVAL", b"return redis.sha1hex(ARGV[1])", b"0", &body]).text();
            named.insert(format!("sha@{script}").into_bytes(), sha1.into_bytes());
            named.insert(format!("@{script}").into_bytes(), body);
        } else if !line.starts_with('#') {
            let words = match line.strip_prefix("> ") {
                Some(command) => words(command),
                None => vec![b"EVAL".to_vec(), line.as_bytes().to_vec(), b"0".to_vec()],
            };
            let words = words.into_iter().map(|word| named.get(&word).cloned().unwrap_or(word)).collect();
            let line = format!("{name}:{}: {line}", at + 1);
            paragraphs.last_mut().expect("there is always one").push(Step { line, words });
        }
    }
    paragraphs.retain(|paragraph| !paragraph.is_empty());
    for paragraph in &mut paragraphs {
        let line = format!("the data after {}", paragraph[paragraph.len() - 1].line);
        paragraph.push(Step { line, words: vec![b"DEBUG".to_vec(), b"DIGEST".to_vec()] });
    }
    paragraphs
}

/// The words of a command, quoted as in redis-cli.
fn words(line: &str) -> Vec<Vec<u8>> {
    let mut bytes = line.bytes().peekable();
    let mut words = Vec::new();
    while let Some(first) = bytes.next() {
        let mut word = Vec::new();
        if first == b'"' {
            loop {
                match bytes.next().expect("a quote at the end") {
                    b'"' => break,
                    b'\\' => word.push(escaped(&mut bytes)),
                    byte => word.push(byte),
                }
            }
        } else if first != b' ' {
            word.push(first);
            while let Some(byte) = bytes.next_if(|byte| *byte != b' ') {
                word.push(byte);
            }
        } else {
            continue;
        }
        words.push(word);
    }
    words
}

/// The byte that the characters behind a backslash stand for.
fn escaped(bytes: &mut impl Iterator<Item = u8>) -> u8 {
    let mut next = || bytes.next().expect("something behind the backslash");
    match next() {
        b'n' => b'\n',
        b'r' => b'\r',
        b't' => b'\t',
        b'x' => {
            let digits = [next(), next()];
            let digits = std::str::from_utf8(&digits).expect("hexadecimal digits");
            u8::from_str_radix(digits, 16).expect("hexadecimal digits")
        }
        other => other,
    }
}

/// Libraries that one server dumps are restored by the other, with each policy.
#[test]
#[ignore = "needs Valkey"]
fn libraries_move_between_the_servers() {
    let (valkey, cairn) = (Valkey::start(&[]), Server::start(&[]));
    for (from, to) in [(valkey.port, cairn.port), (cairn.port, valkey.port), (cairn.port, cairn.port)] {
        let (mut from, mut to) = (Client::connect(from), Client::connect(to));
        let load = |client: &mut Client, library: &str, function: &str| {
            let code = format!(
                "#!lua name={library}\nredis.register_function('{function}', function() return '{library}' end)"
            );
            assert_eq!(client.run("FUNCTION FLUSH"), Value::ok());
            assert_eq!(client.call(&[b"FUNCTION", b"LOAD", code.as_bytes()]), Value::bulk(library));
        };
        load(&mut from, "moved", "f");
        let Value::Bulk(payload) = from.run("FUNCTION DUMP") else { panic!("no payload") };
        let exists = |what: &str| Value::Error(format!("ERR {what} already exists"));

        load(&mut to, "other", "g");
        assert_eq!(to.call(&[b"FUNCTION", b"RESTORE", &payload]), Value::ok());
        assert_eq!([to.run("FCALL f 0"), to.run("FCALL g 0")], ["moved", "other"].map(Value::bulk));
        assert_eq!(to.call(&[b"FUNCTION", b"RESTORE", &payload, b"APPEND"]), exists("Library moved"));
        assert_eq!(to.call(&[b"FUNCTION", b"RESTORE", &payload, b"REPLACE"]), Value::ok());
        assert_eq!(to.call(&[b"FUNCTION", b"RESTORE", &payload, b"FLUSH"]), Value::ok());
        assert_eq!(to.run("FCALL g 0"), Value::Error("ERR Function not found".into()));

        // The same function in another library.
        load(&mut to, "other", "f");
        assert_eq!(to.call(&[b"FUNCTION", b"RESTORE", &payload, b"REPLACE"]), exists("Function f"));
        assert_eq!(to.run("FCALL f 0"), Value::bulk("other"));
        let damaged = [&payload[..payload.len() - 1], b"?"].concat();
        let refused = to.call(&[b"FUNCTION", b"RESTORE", &damaged, b"FLUSH"]);
        assert_eq!(refused, Value::Error("ERR DUMP payload version or checksum are wrong".into()));
        assert_eq!(to.run("FCALL f 0"), Value::bulk("other"));
    }
}

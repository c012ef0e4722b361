//! The keyspace events of a real server.

#[path = "../../../acl/tests/valkey/server.rs"]
mod server;

use std::fs;
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;

use resp::{Value, parse_reply, write_command};

use self::server::Server;
use crate::quoting::words;
use crate::{LETTERS, Step, call, client, shown};

/// How long to wait for Valkey's background work, such as active expiry, after that work is due.
const LATE_MS: u64 = 250;
/// The comparison of a golden script stops at a step that advances the clock by more than this.
const WAIT_MOST_MS: u64 = 2000;
/// Commands of golden scripts that are skipped, because Valkey replies to them with 160 MB or replies twice.
const LEFT_OUT: [&str; 3] = ["HRANDFIELD one -16777217", "PFDEBUG SIMD ON", "PFDEBUG SIMD k"];
/// The channel of a marker message, which shows that all earlier events have arrived.
const MARKER: &str = "__keyevent@end__:end";

/// A connection to a server.
struct Connection {
    stream: UnixStream,
    received: Vec<u8>,
}

impl Connection {
    fn open(server: &Server) -> Self {
        Self { stream: server.connect(), received: Vec::new() }
    }

    fn receive(&mut self) -> Value {
        loop {
            if let Some((value, length)) = parse_reply(&self.received).unwrap() {
                self.received.drain(..length);
                return value;
            }
            let mut part = [0; 1 << 16];
            let length = self.stream.read(&mut part).unwrap();
            assert!(length > 0, "the server answers");
            self.received.extend_from_slice(&part[..length]);
        }
    }

    fn ask(&mut self, words: &[impl AsRef<[u8]>]) -> Value {
        let mut request = Vec::new();
        write_command(&mut request, words);
        self.stream.write_all(&request).unwrap();
        self.receive()
    }
}

/// A Valkey server, a client connection, and a second connection that subscribes to all events.
pub(crate) struct Valkey {
    client: Connection,
    subscriber: Connection,
    /// The time of the server at the last call.
    now_ms: u64,
    _server: Server,
}

impl Valkey {
    /// Starts a server for this test.
    pub(crate) fn start() -> Self {
        let server = Server::start();
        let mut subscriber = Connection::open(&server);
        subscriber.ask(&["PSUBSCRIBE", "__keyevent@*"]);
        Self { client: Connection::open(&server), subscriber, now_ms: 0, _server: server }
    }

    /// Flushes the server, and enables keyspace events of the classes in `letters`.
    fn begin(&mut self, letters: &str) {
        for line in ["FLUSHALL", "SELECT 0", &format!("CONFIG SET notify-keyspace-events E{letters}")] {
            assert_eq!(self.client.ask(&words(line)), Value::Simple(b"OK".to_vec()), "{line}");
        }
    }

    /// Waits for `ms`, plus `LATE_MS` for the server's background work.
    fn wait(&mut self, ms: u64) {
        let waited = format!("BLPOP nothing {}.{:03}", (ms + LATE_MS) / 1000, (ms + LATE_MS) % 1000);
        assert_eq!(self.client.ask(&words(&waited)), Value::NullArray);
    }

    /// Runs a command; returns its reply, and its events.
    fn call(&mut self, line: &str) -> (Value, Vec<String>) {
        // Wrap the command in a transaction, so that a blocking command does not wait.
        assert_eq!(self.client.ask(&["MULTI"]), Value::Simple(b"OK".to_vec()));
        // The clock stands still within a transaction, so TIME returns the time that the command sees.
        self.client.ask(&["TIME"]);
        let (queued, mut events) = (self.client.ask(&words(line)), Vec::new());
        let reply = match self.client.ask(&["EXEC"]) {
            Value::Array(mut replies) => {
                self.now_ms = time_ms(&replies[0]);
                replies.pop().unwrap()
            }
            _ => queued,
        };
        self.client.ask(&["PUBLISH", MARKER, ""]);
        loop {
            let Value::Array(parts) = self.subscriber.receive() else { panic!("messages are arrays") };
            let [channel, key] = [&parts[2], &parts[3]].map(|part| part.as_bytes().unwrap().to_vec());
            let channel = String::from_utf8(channel).unwrap();
            if channel == MARKER {
                return (reply, events);
            }
            let (database, name) = channel.strip_prefix("__keyevent@").unwrap().split_once("__:").unwrap();
            events.push(shown(database.parse().unwrap(), name, &key));
        }
    }

    /// Runs all steps that the server knows; returns the events of each.
    fn run(&mut self, letters: &str, steps: &[Step]) -> Vec<Vec<String>> {
        self.begin(letters);
        let events = steps.iter().map(|step| match step {
            Step::Flush => {
                self.begin(letters);
                Vec::new()
            }
            Step::Advance(ms) => {
                self.wait(*ms);
                Vec::new()
            }
            Step::Call { line, is_ours: false, .. } => self.call(line).1,
            Step::Call { .. } | Step::Text(_) => Vec::new(),
        });
        events.collect()
    }

    /// Generates the content of `events.txt`: these steps, with the events that the server sends for them.
    pub(crate) fn record(&mut self, steps: &[Step]) -> String {
        // An event message does not name its class. So run the steps once for each class, and see which events arrive.
        // Valkey has no arrays.
        let letters = LETTERS.iter().map(|letter| char::from(*letter)).filter(|letter| *letter != 'a');
        let mut by_class: Vec<_> = letters.map(|letter| (letter, self.run(&letter.to_string(), steps))).collect();
        let mut file = String::new();
        for (number, (step, sent)) in steps.iter().zip(self.run("Anm", steps)).enumerate() {
            let with_class = sent.iter().map(|event| {
                let is_next = |of_class: &&mut (char, Vec<Vec<String>>)| of_class.1[number].first() == Some(event);
                let (letter, events) = by_class.iter_mut().find(is_next).expect("every event has a class");
                format!("{letter} {}", events[number].remove(0))
            });
            let sent = with_class.collect::<Vec<_>>().join("; ");
            file.push_str(&match step {
                Step::Text(line) => line.clone(),
                Step::Flush => String::new(),
                Step::Advance(ms) => format!("@ advance {ms}"),
                Step::Call { line, events, is_ours } => {
                    format!("> {line}\n{}", if *is_ours { events } else { &sent }).trim_end().to_owned()
                }
            });
            file.push('\n');
        }
        file
    }

    /// Runs a golden script on Cairn and on Valkey, and returns the commands whose events differ.
    pub(crate) fn compare(&mut self, script: &Path) -> Vec<String> {
        self.begin("Anm");
        let (mut ours, mut differences) = (client(), Vec::new());
        for line in fs::read_to_string(script).unwrap().lines() {
            if let Some(ms) = line.strip_prefix("@ advance ") {
                let ms: u64 = ms.parse().unwrap();
                if ms > WAIT_MOST_MS {
                    break;
                }
                self.wait(ms);
            }
            let Some(line) = line.strip_prefix("> ").filter(|line| !LEFT_OUT.contains(line)) else { continue };
            let (reply, expected) = self.call(line);
            // Both sides use one clock. Otherwise short TTLs would expire only in Valkey on a busy machine.
            ours.now_ms = self.now_ms;
            let (our_reply, got) = call(&mut ours, line);
            match [&reply, &our_reply].map(|reply| matches!(reply, Value::Error(_))) {
                [true, true] => continue,
                [false, false] => {}
                // The command exists only in Redis, or differs on purpose. Stop here, because the data differs from now
                // on too.
                _ => break,
            }
            let got: Vec<_> = got.split("; ").filter_map(|event| Some(event.split_once(' ')?.1)).collect();
            let [got, expected] =
                [got, expected.iter().map(String::as_str).collect()].map(|events| without_expiry(&events));
            if got != expected {
                differences.push(format!("{}: {line}\n  expected {expected:?}\n  got      {got:?}", script.display()));
            }
        }
        differences
    }
}

/// Converts the reply of TIME to milliseconds.
fn time_ms(reply: &Value) -> u64 {
    let Value::Array(parts) = reply else { panic!("TIME returns an array") };
    let number = |at: usize| str::from_utf8(parts[at].as_bytes().unwrap()).unwrap().parse::<u64>().unwrap();
    number(0) * 1000 + number(1) / 1000
}

/// Removes the events of expiry, which Valkey sends at other times: `expired`, `hexpired`, and the `del` of a hash whose
/// last field has expired.
fn without_expiry<'a>(events: &[&'a str]) -> Vec<&'a str> {
    let is_expiry = |at: usize| match events[at].split_once(' ') {
        Some(("expired" | "hexpired", _)) => true,
        Some(("del", key)) => at > 0 && events[at - 1].strip_prefix("hexpired ") == Some(key),
        _ => false,
    };
    (0..events.len()).filter(|&at| !is_expiry(at)).map(|at| events[at]).collect()
}

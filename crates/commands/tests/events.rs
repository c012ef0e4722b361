//! The keyspace events of every command that writes must be those of valkey-server 9.1.
//!
//! `events.txt` has commands and the events that Valkey sends for them:
//!
//! ```text
//! # prose
//! > SMOVE from to a                   a command, quoted as in redis-cli
//! s srem from; n new to; s sadd to    its events in order: class, name, key, and `@database` unless that is 0
//! @ advance 300                       advances the clock, in ms
//! @ ours                              Valkey does not know the next command, or sends other events; the prose says why
//!                                     an empty line flushes the keyspace
//! ```
//!
//! With `BLESS` set and `--include-ignored`, the test rewrites the file with the events of a real valkey-server.
//! Another test runs all golden scripts on such a server, and compares their events.

#![allow(clippy::unwrap_used, reason = "tests may fail by panicking")]

mod quoting;
mod support;
mod valkey_events;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use commands::{Handler, Spec, families};
use keyspace::{EventClass, EventClasses, Settings};
use quoting::words;
use resp::Value;
use support::Client;
use valkey_events::Valkey;

/// The letters of all keyspace event classes, in the order of [`EventClass`].
const LETTERS: &[u8] = b"g$lshzxetnmda";

/// A line of the file, or a command with its events.
enum Step {
    /// A comment line, or `@ ours`.
    Text(String),
    Flush,
    Advance(u64),
    Call {
        line: String,
        events: String,
        is_ours: bool,
    },
}

fn path() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/events.txt")
}

fn steps(text: &str) -> Vec<Step> {
    let (mut steps, mut lines, mut is_ours) = (Vec::new(), text.lines().peekable(), false);
    while let Some(line) = lines.next() {
        steps.push(if let Some(command) = line.strip_prefix("> ") {
            let events = lines.next_if(|line| !line.is_empty() && !line.starts_with(['#', '>', '@']));
            let is_ours = std::mem::take(&mut is_ours);
            Step::Call { line: command.to_owned(), events: events.unwrap_or_default().to_owned(), is_ours }
        } else if let Some(ms) = line.strip_prefix("@ advance ") {
            Step::Advance(ms.parse().unwrap())
        } else if line.is_empty() {
            Step::Flush
        } else {
            assert!(line.starts_with('#') || line == "@ ours", "{line}: no such line");
            is_ours |= line == "@ ours";
            Step::Text(line.to_owned())
        });
    }
    steps
}

fn client() -> Client {
    let mut client = Client::new(Settings::new([7, 11]));
    client.keyspace.report_events(EventClasses::parse(b"EAnm").unwrap());
    client
}

/// Runs a command; returns its reply, and its events as the file shows them.
fn call(client: &mut Client, line: &str) -> (Value, String) {
    let reply = client.call(&words(line));
    let mut events: Vec<_> = client.keyspace.take_effects().events;
    let missed = std::mem::take(&mut client.missed).into_iter();
    let database = u8::try_from(client.database).unwrap();
    events.extend(missed.map(|key| keyspace::Event::new(EventClass::KeyMiss, "keymiss", database, key)));
    let shown = events.iter().map(|event| {
        let letter = char::from(LETTERS[event.class as usize]);
        format!("{letter} {}", shown(event.database.into(), event.name, &event.key))
    });
    (reply, shown.collect::<Vec<_>>().join("; "))
}

/// Formats an event without its class.
fn shown(database: usize, name: &str, key: &[u8]) -> String {
    let at = if database == 0 { String::new() } else { format!(" @{database}") };
    format!("{name} {}{at}", key.escape_ascii())
}

#[test]
fn commands_send_the_events_of_valkey() {
    if std::env::var_os("BLESS").is_some() {
        fs::write(path(), Valkey::start().record(&steps(&fs::read_to_string(path()).unwrap()))).unwrap();
    }
    let (mut client, mut differences) = (client(), Vec::new());
    for step in steps(&fs::read_to_string(path()).unwrap()) {
        match step {
            Step::Text(_) => {}
            Step::Flush => client = self::client(),
            Step::Advance(ms) => client.now_ms += ms,
            Step::Call { line, events, .. } => {
                let got = call(&mut client, &line).1;
                if got != events {
                    differences.push(format!("{line}\n  expected {events}\n  got      {got}"));
                }
            }
        }
    }
    assert!(differences.is_empty(), "{} differences:\n{}", differences.len(), differences.join("\n"));
}

#[test]
#[ignore = "needs Valkey"]
fn golden_scripts_send_the_events_of_valkey() {
    let mut valkey = Valkey::start();
    let list = |folder: &Path| fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect::<Vec<_>>();
    let scripts = list(&Path::new(env!("CARGO_MANIFEST_DIR")).join("scripts"));
    let scripts: BTreeSet<_> = scripts.iter().flat_map(|family| list(family)).collect();
    let mut differences = Vec::new();
    for script in &scripts {
        let first = valkey.compare(script);
        // Valkey keeps a key during the millisecond of its expiry, and Cairn does not. A busy machine may hit it once.
        let second = if first.is_empty() { Vec::new() } else { valkey.compare(script) };
        differences.extend(first.into_iter().filter(|difference| second.contains(difference)));
    }
    assert!(differences.is_empty(), "{} differences:\n{}", differences.len(), differences.join("\n"));
}

#[test]
fn every_command_that_writes_has_a_case() {
    let text = fs::read_to_string(path()).unwrap();
    let called: BTreeSet<_> = text.lines().filter_map(|line| line.strip_prefix("> ")).map(row_of).collect();
    let rows = families().iter().flat_map(|family| family.rows);
    let missing = rows.filter(|row| matches!(row.handler, Handler::Write(_)) && !called.contains(row.name));
    let missing: Vec<_> = missing.map(|row| row.name).collect();
    assert!(missing.is_empty(), "without a case in {}: {missing:?}", path().display());
}

/// Returns the name of the command table row that a command line calls.
fn row_of(line: &str) -> String {
    let words: Vec<_> = line.split(' ').map(str::to_ascii_uppercase).collect();
    let container = families().iter().flat_map(|family| family.rows).find(|row| row.name == words[0]);
    match container.is_some_and(|row: &Spec| matches!(row.handler, Handler::Container)) {
        true => words[..2].join("|"),
        false => words[0].clone(),
    }
}

//! Registers: keys that are read, written, swapped, and changed only if nobody else did.
//!
//! ```text
//! GET               GET key
//! SET new           SET key new
//! SWAP new          SET key new GET          replies with the value before
//! CAS old new       WATCH key, GET key, MULTI, SET key new, EXEC
//! ```
//!
//! Every key must be linearizable. A key is written for a few seconds and then only read, so that its history stays
//! short enough for the check; its late readers notice writes that were lost afterwards. At any time there are as many
//! such keys as [`TAGS`], spread evenly over the slots.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use redis::cmd;

use super::{Checked, Workload};
use crate::check::linear::{self, Entry, Verdict};
use crate::client::Client;
use crate::cluster::TAGS;
use crate::history::{Operation, Outcome, micros};

/// How long a key is written.
const KEY_LASTS: Duration = Duration::from_secs(4);
/// Of a hundred turns, how many read a key that is no longer written.
const LATE_READS: u64 = 15;
/// The configurations that the search may visit for a key: some 200 MB and a few seconds.
const SEARCH_LIMIT: usize = 1_000_000;
/// The same while a history is made shorter, where giving up costs nothing but length.
const SHORTEN_LIMIT: usize = 20_000;

/// See the head of the module.
pub(crate) struct Registers;

impl Workload for Registers {
    fn name(&self) -> &'static str {
        "registers"
    }

    fn turn(&self, client: &mut Client) {
        let generation = generation_at(client.now());
        let (tag, _) = *client.random.choose(TAGS);
        if generation > 0 && client.random.below(100) < LATE_READS {
            let earlier = client.random.below(generation);
            client.run(&key(earlier, tag), &["GET"], cmd("GET").arg(key(earlier, tag)));
            return;
        }
        let key = key(generation, tag);
        match client.random.below(10) {
            0..=3 => {
                client.run(&key, &["GET"], cmd("GET").arg(&key));
            }
            4..=6 => {
                let new = client.unique_value();
                client.run(&key, &["SET", &new], cmd("SET").arg(&key).arg(&new));
            }
            7..=8 => {
                let new = client.unique_value();
                client.run(&key, &["SWAP", &new], cmd("SET").arg(&key).arg(&new).arg("GET"));
            }
            _ => compare_and_set(client, &key),
        }
    }

    fn read_all(&self, client: &mut Client, end: Duration) {
        for generation in 0..=generation_at(end) {
            for (tag, _) in TAGS {
                let key = key(generation, tag);
                client.run(&key, &["GET"], cmd("GET").arg(&key));
            }
        }
    }

    fn check(&self, history: &[Operation]) -> Checked {
        let mut keys: BTreeMap<&str, Vec<&Operation>> = BTreeMap::new();
        for operation in history {
            keys.entry(&operation.key).or_default().push(operation);
        }
        let mut checked = Checked { objects: keys.len(), ..Checked::default() };
        let mut shortest: Option<Vec<&Operation>> = None;
        for (key, operations) in keys {
            match verdict(&operations, SEARCH_LIMIT) {
                Verdict::Linearizable => {}
                Verdict::Unknown => checked
                    .undecided
                    .push(format!("{key}: no verdict after {SEARCH_LIMIT} steps on {} operations", operations.len())),
                Verdict::Not => {
                    checked.wrong.push(format!("{key}: no order of its {} operations is right", operations.len()));
                    if shortest.as_ref().is_none_or(|shortest| operations.len() < shortest.len()) {
                        shortest = Some(operations);
                    }
                }
            }
        }
        checked.example = shortest.map(shortened).unwrap_or_default().into_iter().cloned().collect();
        checked
    }
}

fn key(generation: u64, tag: &str) -> String {
    format!("{generation}-{{{tag}}}")
}

fn generation_at(time: Duration) -> u64 {
    time.as_secs() / KEY_LASTS.as_secs()
}

/// Changes a key by WATCH and EXEC. The GET in between is an operation of its own.
fn compare_and_set(client: &mut Client, key: &str) {
    let watching = client.ask(key, cmd("WATCH").arg(key));
    if !watching.is_reply() {
        return;
    }
    let read = client.run(key, &["GET"], cmd("GET").arg(key));
    // On another connection nothing is watched.
    let is_watched = read.node == watching.node && read.session == watching.session;
    let Outcome::Reply(old) = &read.outcome else { return };
    if !is_watched {
        return;
    }
    let new = client.unique_value();
    let sent = client.now();
    let answer = client.exec(&read, &[cmd("SET").arg(key).arg(&new).clone()]);
    // What the key held before is in the history as the GET saw it.
    let old = old.as_deref().unwrap_or(NIL);
    client.record(key, &["CAS", old, &new], sent, &answer);
}

/// How the history of a CAS shows that there was no value.
const NIL: &str = "(nil)";

/// An operation on a register with its reply. The state is the value, `None` while there is none.
#[derive(Clone, Debug)]
enum Call<'a> {
    Read(Option<&'a str>),
    Write(&'a str),
    /// The value before and the new one.
    Swap(Option<&'a str>, &'a str),
}

impl<'a> linear::Effect for Call<'a> {
    type State = Option<&'a str>;

    fn apply(&self, state: &Self::State) -> Option<Self::State> {
        match *self {
            Self::Read(value) => (value == *state).then_some(value),
            Self::Write(new) => Some(Some(new)),
            Self::Swap(old, new) => (old == *state).then_some(Some(new)),
        }
    }

    fn is_read(&self) -> bool {
        matches!(self, Self::Read(_))
    }
}

/// What an operation did to its register. `None`: nothing.
fn entry(operation: &Operation) -> Option<Entry<Call<'_>>> {
    let words: Vec<&str> = operation.command.iter().map(String::as_str).collect();
    let reply = match &operation.outcome {
        Outcome::Reply(text) => Some(text.as_deref()),
        Outcome::Unknown(_) => None,
        Outcome::Refused(_) => return None,
    };
    let effect = match (&words[..], reply) {
        (["GET"], Some(value)) => Call::Read(value),
        (["SET", new], _) | (["SWAP", new], None) => Call::Write(new),
        (["SWAP", new], Some(old)) => Call::Swap(old, new),
        // Nil: the key had changed, so EXEC did nothing.
        (["GET"], None) | (["CAS", ..], Some(None)) => return None,
        (["CAS", old, new], _) => Call::Swap(Some(*old).filter(|&old| old != NIL), new),
        _ => panic!("registers make no such operation: {words:?}"),
    };
    Some(Entry { effect, sent: micros(operation.sent), done: reply.map(|_| micros(operation.done)) })
}

fn verdict(operations: &[&Operation], limit: usize) -> Verdict {
    let entries: Vec<Entry<Call<'_>>> = operations.iter().filter_map(|operation| entry(operation)).collect();
    let seen = seen_values(&entries);
    // An open write that nobody has seen might as well not have happened. Without these the search is short.
    let matters = |entry: &Entry<Call<'_>>| entry.done.is_some() || written(entry).is_none_or(|new| seen.contains(new));
    let entries: Vec<Entry<Call<'_>>> = entries.iter().filter(|entry| matters(entry)).cloned().collect();
    linear::search(&entries, None, limit)
}

/// The values that some operation found.
fn seen_values<'a>(entries: &[Entry<Call<'a>>]) -> BTreeSet<&'a str> {
    let found = entries.iter().filter_map(|entry| match entry.effect {
        Call::Read(value) | Call::Swap(value, _) => value,
        Call::Write(_) => None,
    });
    found.collect()
}

fn written<'a>(entry: &Entry<Call<'a>>) -> Option<&'a str> {
    match entry.effect {
        Call::Read(_) => None,
        Call::Write(new) | Call::Swap(_, new) => Some(new),
    }
}

/// Leaves out operations as long as the rest has no right order. Reads may go, and writes that nobody has seen: if the
/// whole history had an order, it would still be one without them.
fn shortened(mut operations: Vec<&Operation>) -> Vec<&Operation> {
    loop {
        let before = operations.len();
        for at in (0..before).rev() {
            let without: Vec<&Operation> = [&operations[..at], &operations[at + 1..]].concat();
            let entries: Vec<Entry<Call<'_>>> = without.iter().filter_map(|operation| entry(operation)).collect();
            let left_out = entry(operations[at]);
            let is_seen = left_out.as_ref().and_then(written).is_some_and(|new| seen_values(&entries).contains(new));
            if !is_seen && (left_out.is_none() || verdict(&without, SHORTEN_LIMIT) == Verdict::Not) {
                operations = without;
            }
        }
        if operations.len() == before {
            return operations;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An operation that took a millisecond, `sent` milliseconds after the start.
    fn operation(sent: u64, command: &[&str], outcome: Outcome) -> Operation {
        Operation {
            key: "k".to_owned(),
            client: 0,
            place: String::new(),
            command: command.iter().map(|&word| word.to_owned()).collect(),
            node: String::new(),
            sent: Duration::from_millis(sent),
            done: Duration::from_millis(sent + 1),
            outcome,
        }
    }

    fn reply(text: &str) -> Outcome {
        Outcome::Reply(Some(text.to_owned()))
    }

    #[test]
    fn a_lost_write_is_found_and_shown_without_the_rest() {
        let history = [
            operation(0, &["GET"], Outcome::Reply(None)),
            operation(10, &["SET", "a"], reply("OK")),
            operation(20, &["GET"], reply("a")),
            operation(30, &["SET", "x"], Outcome::Unknown("timeout".to_owned())),
            operation(40, &["SWAP", "b"], reply("a")),
            operation(50, &["SET", "c"], Outcome::Refused("CLUSTERDOWN".to_owned())),
            operation(60, &["GET"], reply("a")),
            operation(70, &["GET"], reply("a")),
        ];
        let checked = Registers.check(&history);
        assert_eq!((checked.objects, checked.wrong.len(), checked.undecided.len()), (1, 1, 0));
        let shown: Vec<String> = checked.example.iter().map(|operation| operation.command.join(" ")).collect();
        assert_eq!(shown, ["SET a", "SWAP b", "GET"]);
    }

    #[test]
    fn what_may_have_happened_may_be_seen_or_not() {
        let open = operation(0, &["SET", "a"], Outcome::Unknown("timeout".to_owned()));
        for seen in [Outcome::Reply(None), reply("a")] {
            let checked = Registers.check(&[open.clone(), operation(10, &["GET"], seen)]);
            assert!(checked.wrong.is_empty());
        }
    }

    #[test]
    fn what_was_refused_must_not_be_seen() {
        let refused = operation(0, &["SET", "a"], Outcome::Refused("CLUSTERDOWN".to_owned()));
        let checked = Registers.check(&[refused, operation(10, &["GET"], reply("a"))]);
        assert_eq!(checked.wrong.len(), 1);
    }

    #[test]
    fn two_transactions_cannot_both_follow_one_value() {
        let history = [
            operation(0, &["CAS", NIL, "a"], reply("[ok]")),
            operation(10, &["CAS", NIL, "b"], Outcome::Reply(None)),
            operation(20, &["CAS", "a", "c"], reply("[ok]")),
        ];
        assert!(Registers.check(&history).wrong.is_empty());
        let again = operation(30, &["CAS", "a", "d"], reply("[ok]"));
        assert_eq!(Registers.check(&[&history[..], &[again]].concat()).wrong.len(), 1);
    }
}

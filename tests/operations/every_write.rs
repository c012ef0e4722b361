//! Tests that are generated from the command table, so that a new write is covered by being added.

mod examples;
mod maxmemory;

use std::collections::BTreeSet;

use examples::{Example, Words, examples, words};

use crate::harness::nodes::FREE_PORT;
use crate::harness::server::{UNDER_MEDIUM_RLIMIT, answers};
use crate::harness::trio::Trio;
use crate::harness::{Client, Server, Value, wait_for, wire};

/// The limit of [`UNDER_MEDIUM_RLIMIT`]: less than a node and the largest value need together.
const CAP_BYTES: u64 = 512 << 20;
/// Larger values are removed after each row, so that the next row finds free memory.
const KEPT_BYTES_MAX: i64 = 16 << 10;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Way {
    Alone,
    Pipelined,
    InMulti,
    InScript,
    ThroughProxy,
}

const WAYS: [Way; 5] = [Way::Alone, Way::Pipelined, Way::InMulti, Way::InScript, Way::ThroughProxy];

fn shown(call: &Words) -> String {
    call.iter().take(14).map(|word| format!("{:.30}", word.escape_ascii().to_string())).collect::<Vec<_>>().join(" ")
}

fn send(client: &mut Client, calls: &[Words]) {
    let encode = |call: &Words| wire::encode(&call.iter().map(Vec::as_slice).collect::<Vec<_>>());
    let bytes = calls.iter().map(encode).collect::<Vec<_>>().concat();
    client.send(&bytes).expect("the server reads");
}

fn receive(client: &mut Client, calls: &[Words]) -> Vec<Value> {
    calls.iter().map(|call| client.reply().unwrap_or_else(|error| panic!("{}: {error}", shown(call)))).collect()
}

fn pipeline(client: &mut Client, calls: &[Words]) -> Vec<Value> {
    send(client, calls);
    receive(client, calls)
}

/// The call in a script, behind writes that leave nothing.
fn in_script(call: &Words) -> Words {
    let script = "redis.call('SET', 'earlier', 1) redis.call('DEL', 'earlier') return redis.pcall(unpack(ARGV))";
    [vec!["EVAL".into(), script.into(), "0".into()], call.clone()].concat()
}

/// Sends extreme calls to the leader of three voters. Each call gets keys of its own.
struct Sender {
    direct: Client,
    proxy: Client,
    call_count: usize,
    /// The keys that were named since the last cleanup.
    keys: BTreeSet<Vec<u8>>,
}

impl Sender {
    fn keys_of(&mut self, call: &Words) -> BTreeSet<Vec<u8>> {
        let reply = pipeline(&mut self.direct, &[[words("COMMAND GETKEYS"), call.clone()].concat()]).remove(0);
        let Value::Array(keys) = reply else { return BTreeSet::new() };
        keys.iter().map(|key| key.text().into_bytes()).collect()
    }

    fn with_own_keys(&mut self, call: &Words, keys: &BTreeSet<Vec<u8>>) -> Words {
        let mut call = call.clone();
        for word in call.iter_mut().skip(1).filter(|word| keys.contains(&word[..])) {
            *word = [format!("{{{}}}", self.call_count).as_bytes(), &word[..]].concat();
            self.keys.insert(word.clone());
        }
        call
    }

    fn run(&mut self, way: Way, keys: &BTreeSet<Vec<u8>>, setup: &[Words], extremes: &[&Words]) {
        let mut first = Vec::new();
        let mut calls = Vec::new();
        for call in extremes {
            self.call_count += 1;
            first.extend(setup.iter().map(|call| self.with_own_keys(call, keys)));
            calls.push(self.with_own_keys(call, keys));
        }
        let client = if way == Way::ThroughProxy { &mut self.proxy } else { &mut self.direct };
        let rounds: Vec<Vec<Words>> = match way {
            Way::Alone => [first].into_iter().chain(calls.into_iter().map(|call| vec![call])).collect(),
            Way::Pipelined | Way::ThroughProxy => vec![[first, calls].concat()],
            Way::InMulti => vec![[first, vec![words("MULTI")], calls, vec![words("EXEC")]].concat()],
            Way::InScript => vec![[first, calls.iter().map(in_script).collect()].concat()],
        };
        for round in rounds {
            for (call, reply) in round.iter().zip(pipeline(client, &round)) {
                let is_down = ["UNCERTAIN", "NOREPLICAS", "CLUSTERDOWN", "READONLY", "MOVED"]
                    .iter()
                    .any(|code| reply.is_error(code));
                assert!(!is_down, "{}: {reply:?}", shown(call));
            }
        }
    }

    fn remove_large_values(&mut self) {
        let keys = std::mem::take(&mut self.keys);
        let on = |command, key: &Vec<u8>| [words(command), vec![key.clone()]].concat();
        let sizes = pipeline(&mut self.direct, &keys.iter().map(|key| on("MEMORY USAGE", key)).collect::<Vec<_>>());
        let large = keys.iter().zip(sizes).filter(|(_, size)| matches!(size, Value::Integer(KEPT_BYTES_MAX..)));
        pipeline(&mut self.direct, &large.map(|(key, _)| on("DEL", key)).collect::<Vec<_>>());
    }
}

fn await_equal_digests(trio: &mut Trio) {
    wait_for("three nodes with equal digests", || {
        let mut digests = BTreeSet::new();
        for node in &mut trio.nodes {
            assert_eq!(node.process().ended(), None, "a node has ended");
            let mut client = answers(node.port).then(|| node.client())?;
            if client.run("GET last") != Value::bulk("write") {
                return None;
            }
            digests.insert(client.run("DEBUG DIGEST"));
        }
        (digests.len() == 1 && !digests.first()?.is_error("")).then_some(())
    });
}

/// Unless `is_thorough`, the ways share the extremes of a call among them.
fn send_extremes(is_thorough: bool, held: &str) {
    let mut trio = Trio::start_program(
        UNDER_MEDIUM_RLIMIT,
        &["--enable-debug-command", "yes", "--proxy-port", FREE_PORT, "--hold-formats", held],
    );
    let leader = trio.leader();
    wait_for("a leader that knows its limit", || {
        trio.nodes[leader]
            .info("cairn_shard_headroom_bytes")
            .parse()
            .ok()
            .filter(|bytes: &u64| (1..CAP_BYTES).contains(bytes))
    });
    let proxy = Client::connect(trio.nodes[trio.others(leader)[0]].proxy_port());
    let mut sender = Sender { direct: trio.nodes[leader].client(), proxy, call_count: 0, keys: BTreeSet::new() };
    for example in examples(&mut sender.direct) {
        let at = example.longest_call();
        let keys = sender.keys_of(&example.calls[at].words);
        let extremes = example.extremes(at, &keys);
        let setup = example.setup(at, &keys);
        for (number, way) in WAYS.into_iter().enumerate() {
            let share: Vec<_> = match is_thorough {
                true => extremes.iter().collect(),
                false => extremes.iter().skip(number % extremes.len()).step_by(WAYS.len()).collect(),
            };
            sender.run(way, &keys, &setup, &share);
        }
        sender.remove_large_values();
    }
    assert_eq!(sender.direct.run("DEBUG SET-ACTIVE-EXPIRE 1"), Value::ok());
    assert_eq!(sender.direct.run("SET last write"), Value::ok());
    assert!(sender.direct.run("DBSIZE") > Value::Integer(1000), "most calls leave a key");
    assert!(sender.direct.run("SETBIT largest 4294967295 1").is_error("OOM"), "the leader knows its limit");
    await_equal_digests(&mut trio);
    trio.nodes.iter_mut().for_each(Server::kill);
    trio.nodes.iter_mut().for_each(Server::relaunch);
    await_equal_digests(&mut trio);
    trio.write_somewhere(&[0, 1, 2], &[b"SET", b"after", b"restart"]);
}

#[test]
#[ignore = "slow"]
fn no_write_takes_a_shard_down() {
    send_extremes(false, "no");
}

#[test]
#[ignore = "slow"]
fn no_write_takes_a_shard_down_in_the_formats_of_0_3() {
    send_extremes(false, "0.3.0");
}

#[test]
#[ignore = "long"]
fn long_no_write_takes_a_shard_down() {
    send_extremes(true, "no");
}

/// Whether two runs of a call differ by the clock or by chance.
fn is_unrepeatable(call: &Words) -> bool {
    let has = |word: &str| call.iter().any(|other| other.eq_ignore_ascii_case(word.as_bytes()));
    match &call[0].to_ascii_uppercase()[..] {
        b"XADD" | b"TS.ADD" | b"TS.MADD" => has("*"),
        b"TS.INCRBY" | b"TS.DECRBY" => has("*") || !has("TIMESTAMP"),
        b"XREADGROUP" => has("CLAIM"),
        b"EXPIRE" | b"PEXPIRE" | b"HEXPIRE" | b"HPEXPIRE" => has("GT") || has("LT"),
        _ => false,
    }
}

/// A reply as it comes back from Lua, whose numbers are doubles.
fn through_lua(reply: Value) -> Value {
    match reply {
        Value::Integer(number) if number.unsigned_abs() >= 1 << 53 => Value::Integer(1 << 53),
        Value::Array(elements) => Value::Array(elements.into_iter().map(through_lua).collect()),
        // An error without a code gets one.
        Value::Error(text) => Value::Error(text.trim_start_matches("ERR ").into()),
        other => other,
    }
}

/// A script runs on copies of the keys that a row declares, so a wrong key spec gives another reply.
#[test]
fn every_write_does_the_same_in_a_script() {
    let server = Server::start(&["--enable-debug-command", "yes"]);
    let mut client = server.client();
    let mut differences = Vec::new();
    for Example { row, calls } in examples(&mut client) {
        // HIMPORT needs the state of a connection.
        let allowed =
            calls.into_iter().filter(|call| !call.row.is("noscript") && !call.row.name.starts_with("HIMPORT"));
        let mut calls: Vec<_> = allowed.map(|call| call.words).filter(|call| !is_unrepeatable(call)).collect();
        // SPOP has no choice if it takes all members.
        for call in calls.iter_mut().filter(|call| call[0].eq_ignore_ascii_case(b"SPOP")) {
            call.truncate(2);
            call.push("1000".into());
        }
        let end = vec![words("DEBUG DIGEST"), words("FLUSHALL")];
        let scripted = pipeline(&mut client, &[calls.iter().map(in_script).collect(), end.clone()].concat());
        calls.extend(end);
        for ((call, alone), scripted) in calls.iter().zip(pipeline(&mut client, &calls)).zip(scripted) {
            if through_lua(alone.clone()) != through_lua(scripted.clone()) {
                differences.push(format!("{}: {}: {alone:?} alone, {scripted:?} in a script", row.name, shown(call)));
            }
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

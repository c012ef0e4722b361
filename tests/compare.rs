//! Sends the same random commands to a real valkey-server and to Cairn, and expects the same bytes back.
//!
//! A seed decides everything. A run consists of chunks, each on empty servers with a seed of its own. A difference is
//! printed at once, with the chunk's seed, and each chunk when it is done, so that a run that is cut short has results.
//! Commands are sent in small pipelines. Replies are compared byte by byte. Where a server has a choice (the order of a
//! set, a random member, the steps of a scan), only the part is compared that must be equal. The families list the
//! remaining differences, each with its reason.
//!
//! `CAIRN_TEST_SEED=n` sets another seed, `CAIRN_TEST_COMMANDS=n` the number of commands,
//! `CAIRN_TEST_FAMILIES=lists,keys` limits the run to some families, `CAIRN_TEST_THRESHOLDS=least` runs both servers
//! without small encodings.

mod contents;
mod families;
mod feed;
mod generator;
mod loading;
mod overwrite_events;
mod proxy;
mod redis8;
mod redis8_files;
mod referees;
mod replicas;
mod rules;
mod sessions;
mod stream_state;
mod subkey_events;
mod words;

use std::collections::BTreeMap;

use crate::harness::tools::Valkey;
use crate::harness::{Client, Dice, Server, Value, wire};
use families::FAMILIES;
use generator::{Command, Generator};
use rules::Rule;

/// The number of commands with each protocol.
const COMMANDS: usize = 20_000;
/// How many commands are sent before their replies are read.
const PIPELINE: usize = 40;
/// After this many pipelines the test reads all data. After the others it compares only digests.
const INSPECT_EVERY: usize = 10;
/// The number of commands of a chunk.
const CHUNK: usize = 20_000;
/// The distance between the seeds of two chunks. It is big, so that runs with neighbouring seeds have no chunk in
/// common.
const SEED_STEP: u64 = 1000;
/// After this many pipelines both servers also write their data and read it back, which takes longer than the commands.
const RELOAD_EVERY: usize = 9;
/// Directives with which no collection has a small encoding.
const LEAST: [&str; 20] = [
    "--hash-max-listpack-entries",
    "0",
    "--hash-max-listpack-value",
    "0",
    "--list-max-listpack-size",
    "0",
    "--set-max-intset-entries",
    "0",
    "--set-max-listpack-entries",
    "0",
    "--set-max-listpack-value",
    "0",
    "--zset-max-listpack-entries",
    "0",
    "--zset-max-listpack-value",
    "0",
    "--hll-sparse-max-bytes",
    "0",
    // 0 would mean no limit.
    "--stream-node-max-entries",
    "1",
];
/// The key under which a value from the other server is restored.
const CARRIED: &str = "carried";
/// After this many differences a run ends.
const DIFFERENCES_MAX: usize = 30;

#[test]
#[ignore = "needs Valkey"]
fn random_commands_have_equal_replies_with_protocol_2() {
    run_on_one_server(2);
}

#[test]
#[ignore = "needs Valkey"]
fn random_commands_have_equal_replies_with_protocol_3() {
    run_on_one_server(3);
}

/// A number from an environment variable.
fn told(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|text| text.parse().expect("a number"))
}

fn run_on_one_server(protocol: u64) {
    // valkey-server checks only `hz` times a second whether a client has waited long enough. The default, a tenth of a
    // second, is too long for a test.
    let mut arguments = vec!["--enable-debug-command", "yes", "--hz", "500"];
    match std::env::var("CAIRN_TEST_THRESHOLDS").as_deref() {
        Ok("least") => arguments.extend(LEAST),
        Ok("usual") | Err(_) => (),
        Ok(other) => panic!("thresholds are least or usual, not {other}"),
    }
    let (valkey, cairn) = (Valkey::start(&arguments), Server::start(&arguments));
    run(protocol, COMMANDS, || Pair::connect(&valkey, cairn.client(), protocol));
}

fn run(protocol: u64, commands: usize, connect: impl Fn() -> Pair) {
    let first = told("CAIRN_TEST_SEED").unwrap_or(20_260_000 + protocol);
    let commands = told("CAIRN_TEST_COMMANDS").map_or(commands, |count| count.try_into().expect("a usize"));
    let mut differences = Vec::new();
    let mut seen = BTreeMap::<String, usize>::new();
    let mut done = 0;
    for seed in (0..).map(|number| first + number * SEED_STEP) {
        if done >= commands || differences.len() >= DIFFERENCES_MAX {
            break;
        }
        let before = differences.len();
        run_chunk(&connect, seed, CHUNK.min(commands - done), &mut seen, |difference| {
            let difference = format!("seed {seed}, RESP{protocol}: {difference}");
            eprintln!("{difference}");
            differences.push(difference);
            differences.len() < DIFFERENCES_MAX
        });
        done += CHUNK;
        let found = differences.len() - before;
        eprintln!("seed {seed}, RESP{protocol}: {found} differences; {} of {commands} commands", done.min(commands));
    }
    assert!(differences.is_empty(), "{} differences:\n{}", differences.len(), differences.join("\n"));
    eprintln!("RESP{protocol}: {} names", seen.len());
}

/// Runs the commands of one seed on empty servers, and prints each difference until there are too many.
fn run_chunk(
    connect: impl Fn() -> Pair,
    seed: u64,
    commands: usize,
    seen: &mut BTreeMap<String, usize>,
    mut tell: impl FnMut(String) -> bool,
) {
    let mut pair = connect();
    let mut generator = Generator::new(Dice(seed));
    for number in 1..=commands.div_ceil(PIPELINE) {
        let pipeline: Vec<Command> = (0..PIPELINE).map(|_| generator.command()).collect();
        for command in &pipeline {
            *seen.entry(command.name().to_owned()).or_default() += 1;
        }
        let found = pair.compare(&pipeline).or_else(|| {
            let everything = generator.inspection();
            let is_due = number.is_multiple_of(INSPECT_EVERY);
            let is_inspected = is_due || !pair.has_equal_data(number.is_multiple_of(RELOAD_EVERY));
            if !is_inspected || everything.is_empty() {
                return None;
            }
            pair.compare(&everything).or_else(|| if is_due { pair.carry() } else { None })
        });
        if let Some(difference) = found {
            if !tell(difference) {
                return;
            }
            // Starts again, so that the consequences of a difference are not reported as further differences.
            pair = connect();
        }
    }
}

/// A reply and its bytes.
type Reply = (Value, Vec<u8>);

/// A connection to each server. Both get the same commands.
struct Pair {
    valkey: Client,
    cairn: Client,
    /// Cairn has several shards. So it has no digest of all data.
    is_sharded: bool,
    /// The commands of the open transaction.
    queued: Vec<Command>,
    /// The commands since the last WATCH, for reports.
    since_watch: Vec<Command>,
}

impl Pair {
    fn connect(valkey: &Valkey, cairn: Client, protocol: u64) -> Self {
        let mut pair =
            Self { valkey: valkey.client(), cairn, is_sharded: false, queued: Vec::new(), since_watch: Vec::new() };
        for client in [&mut pair.valkey, &mut pair.cairn] {
            assert!(!client.run(&format!("HELLO {protocol}")).is_error(""));
            assert_eq!(client.run("FLUSHALL"), Value::ok());
        }
        pair
    }

    /// Whether Redis's digest proves the data equal. Within a transaction this cannot be known. With `reloads`, both
    /// servers first save and reload their data, which valkey-server treats as a change of every key.
    fn has_equal_data(&mut self, reloads: bool) -> bool {
        if self.is_sharded {
            return false;
        }
        let expected = self.valkey.run("DEBUG DIGEST");
        if expected == Value::Simple("QUEUED".into()) {
            self.cairn.run("DEBUG DIGEST");
            self.queued.push(Command::of("DEBUG DIGEST"));
            return false;
        }
        if reloads {
            for client in [&mut self.valkey, &mut self.cairn] {
                assert_eq!(client.run("UNWATCH"), Value::ok());
                assert_eq!(client.run("DEBUG RELOAD"), Value::ok());
            }
            self.since_watch.clear();
        }
        self.cairn.run("DEBUG DIGEST") == expected
    }

    /// Copies every value from each server to the other with DUMP and RESTORE. The copy must have the digest of the
    /// other server's own value.
    fn carry(&mut self) -> Option<String> {
        if !self.queued.is_empty() {
            return None;
        }
        let back =
            carry(&mut self.cairn, &mut self.valkey).map(|found| format!("from Cairn to valkey-server: {found}"));
        back.or_else(|| {
            carry(&mut self.valkey, &mut self.cairn).map(|found| format!("from valkey-server to Cairn: {found}"))
        })
    }

    /// Runs the commands on both servers; returns the first difference.
    fn compare(&mut self, commands: &[Command]) -> Option<String> {
        let bytes: Vec<u8> = commands.iter().flat_map(|command| wire::encode(&command.words())).collect();
        self.valkey.send(&bytes).expect("valkey-server reads");
        self.cairn.send(&bytes).expect("Cairn reads");
        // Reads all replies, so that no command is still to run when the data is cleared.
        let replies: Vec<_> = commands.iter().map(|_| (self.valkey.raw_reply(), self.cairn.raw_reply())).collect();
        for (command, (expected, found)) in commands.iter().zip(replies) {
            let expected = expected.expect("valkey-server answers");
            let found = match found {
                Ok(found) => found,
                Err(error) => return Some(format!("{command}: no reply: {error}")),
            };
            if command.name() == "WATCH" {
                self.since_watch.clear();
            }
            if let Some((command, expected, found)) = self.difference(command, &expected, &found) {
                let related = self.since_watch.iter().filter(|earlier| command.is_related(earlier)).rev().take(12);
                let related: Vec<String> = related.map(|earlier| format!("\n      after {earlier}")).collect();
                let related: String = related.into_iter().rev().collect();
                return Some(format!("{command}{related}\n    valkey {expected}\n    cairn  {found}"));
            }
            self.since_watch.push(command.clone());
        }
        None
    }

    /// Describes a difference: the command, or the one inside of the transaction, and the two replies.
    fn difference(&mut self, command: &Command, expected: &Reply, found: &Reply) -> Option<(Command, String, String)> {
        let queued = Value::Simple("QUEUED".into());
        if expected.0 == queued && found.0 == queued {
            self.queued.push(command.clone());
            return None;
        }
        let inside = match command.name() {
            "EXEC" | "DISCARD" | "MULTI" => std::mem::take(&mut self.queued),
            _ => Vec::new(),
        };
        if expected.1 == found.1 {
            return None;
        }
        let is_equal = |command: &Command, expected: &Value, found: &Value| {
            is_equal(command, expected, found) || self.is_sharded && proxy::is_excused(command, expected, found)
        };
        if let (Value::Array(expected), Value::Array(found)) = (&expected.0, &found.0)
            && expected.len() == inside.len()
            && found.len() == inside.len()
        {
            let mut elements = inside.into_iter().zip(expected.iter().zip(found));
            let differing = elements.find(|(command, (expected, found))| !is_equal(command, expected, found));
            return differing
                .map(|(command, (expected, found))| (command, format!("{expected:?}"), format!("{found:?}")));
        }
        let shown = |reply: &Reply| String::from_utf8_lossy(&reply.1).trim_end().replace("\r\n", " ");
        (!is_equal(command, &expected.0, &found.0)).then(|| (command.clone(), shown(expected), shown(found)))
    }
}

/// Copies every value from one server to another; returns the first key whose copy differs. A copy must have the same
/// digest, or else read as equal under its comparison rule, because a score of zero may lose its sign.
fn carry(from: &mut Client, to: &mut Client) -> Option<String> {
    let keys: Vec<_> = generator::keys().collect();
    let asked =
        keys.iter().flat_map(|(key, _)| ["DUMP", "PTTL", "TYPE"].map(|name| Command::of(&format!("{name} {key}"))));
    let told = run_all(from, &asked.collect::<Vec<_>>());
    let (mut carried, mut commands) = (Vec::new(), Vec::new());
    for ((key, sort), told) in keys.iter().zip(told.chunks(3)) {
        let Value::Bulk(payload) = &told[0] else { continue };
        let ttl = if told[1] == Value::Integer(-1) { "0" } else { "100000" };
        let words = ["RESTORE", CARRIED, ttl].map(|word| word.as_bytes().to_vec()).into_iter();
        commands.push(Command::new(words.chain([payload.clone(), b"REPLACE".to_vec()]).collect()));
        commands.push(Command::of(&format!("DEBUG DIGEST-VALUE {CARRIED} {key}")));
        let is_sorted_set = told[2] == Value::Simple("zset".into()) && !sort.is_of_sorted_sets();
        commands.extend([CARRIED, key.as_str()].map(|key| match is_sorted_set {
            true => Command::of(&format!("ZRANGE {key} 0 -1 WITHSCORES")),
            false => sort.read_of(key),
        }));
        carried.push((key, payload));
    }
    commands.push(Command::of(&format!("DEL {CARRIED}")));
    let told = run_all(to, &commands);
    for ((key, payload), (commands, told)) in carried.iter().zip(commands.chunks(4).zip(told.chunks(4))) {
        let [restored, digests, there, here] = told else { panic!("each value has four replies") };
        let is_same = matches!(digests.elements().as_slice(), [there, here] if there == here);
        let looks_same = !here.is_error("") && is_equal(&commands[3], here, there);
        if *restored != Value::ok() || !is_same && !looks_same {
            return Some(format!("{key}: {restored:?}, {there:?}, not {here:?}, of {}", payload.escape_ascii()));
        }
    }
    None
}

/// Runs commands in one pipeline.
fn run_all(client: &mut Client, commands: &[Command]) -> Vec<Value> {
    let bytes: Vec<u8> = commands.iter().flat_map(|command| wire::encode(&command.words())).collect();
    client.send(&bytes).expect("the server reads");
    commands.iter().map(|_| client.reply().expect("the server answers")).collect()
}

fn is_equal(command: &Command, expected: &Value, found: &Value) -> bool {
    Rule::of(&command.words()).is_equal(expected, found) || families::reason(command.name(), expected, found).is_some()
}

/// The names of all commands except those of modules and arrays, which valkey-server lacks. Golden scripts hold Redis's
/// replies to those.
fn core_commands(cairn: &mut Client) -> Vec<Value> {
    let mut names = cairn.run("COMMAND LIST").elements();
    let of_arrays = cairn.run("COMMAND LIST FILTERBY ACLCAT array").elements();
    names.retain(|name| !of_arrays.contains(name));
    for module in cairn.run("MODULE LIST").elements() {
        let of_module = cairn.run(&format!("COMMAND LIST FILTERBY MODULE {}", module.elements()[1].text())).elements();
        names.retain(|name| !of_module.contains(name));
    }
    names
}

#[test]
fn every_command_is_compared_or_excused() {
    let cairn = Server::start(&[]);
    let names: Vec<String> =
        core_commands(&mut cairn.client()).iter().map(|name| name.text().to_ascii_uppercase()).collect();
    assert!(names.len() > 100, "{names:?}");
    let is_covered = |name: &str| {
        FAMILIES.iter().any(|family| {
            family.templates.iter().any(|template| template.split(' ').any(|word| word == name))
                || family.without_template.iter().chain(family.ours).any(|(excused, _)| *excused == name)
        })
    };
    let missing: Vec<&String> = names.iter().filter(|name| !name.contains('|') && !is_covered(name)).collect();
    assert!(missing.is_empty(), "commands that nobody compares: {missing:?}");
}

#[test]
#[ignore = "needs Valkey"]
fn command_info_agrees() {
    let (valkey, cairn) = (Valkey::start(&[]), Server::start(&[]));
    let (mut valkey, mut cairn) = (valkey.client(), cairn.client());
    let mut differences = Vec::new();
    for name in core_commands(&mut cairn) {
        let Value::Bulk(name) = name else { panic!("{name:?}") };
        let info =
            |client: &mut Client| client.call(&[b"COMMAND", b"INFO", &name]).elements().first().map(Value::elements);
        let (expected, found) = (info(&mut valkey).unwrap_or_default(), info(&mut cairn).unwrap_or_default());
        // If valkey-server does not know a command, it does not know its subcommands.
        let container = name.split(|byte| *byte == b'|').next().unwrap_or(&name);
        let is_ours = |family: &families::Family| {
            let is_one = |ours: &str| [container, &name].iter().any(|name| ours.as_bytes().eq_ignore_ascii_case(name));
            family.ours.iter().any(|(ours, _)| is_one(ours))
        };
        // Valkey parses DEBUG's subcommands in code; in Cairn each has a row in the command table.
        if expected.is_empty() && (FAMILIES.iter().any(is_ours) || name.starts_with(b"debug|")) {
            continue;
        }
        if expected.is_empty() {
            differences.push(format!("{}: valkey-server has no such command", String::from_utf8_lossy(&name)));
            continue;
        }
        // Name, arity, flags, first key, last key, step, categories.
        for (at, what) in
            ["name", "arity", "flags", "first key", "last key", "step", "categories"].into_iter().enumerate()
        {
            let of = |info: &[Value]| match info.get(at) {
                Some(value @ (Value::Array(_) | Value::Set(_))) => {
                    let mut words: Vec<String> = value.elements().iter().map(Value::text).collect();
                    words.sort();
                    words.join(" ")
                }
                other => other.map(Value::text).unwrap_or_default(),
            };
            let (expected, found) = (of(&expected), of(&found));
            if expected != found {
                differences
                    .push(format!("{}: {what}: valkey {expected}, cairn {found}", String::from_utf8_lossy(&name)));
            }
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

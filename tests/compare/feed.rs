//! Sends random commands to Cairn while a real server of Valkey or Redis is its replica. In the end both have the same data.

use std::collections::BTreeSet;

use super::generator::{Command, Generator, keys};
use super::told;
use crate::harness::server::info;
use crate::harness::tools::Valkey;
use crate::harness::{Client, Dice, Server, Value, wait_within, wire};

/// The number of commands.
const COMMANDS: usize = 4_000;
/// At least this many commands are sent before the data is compared.
const PIPELINE: usize = 100;
/// How long the replica may take to get what was sent to it.
const EQUAL_WITHIN: std::time::Duration = std::time::Duration::from_secs(10);

const DEBUG: [&str; 2] = ["--enable-debug-command", "yes"];

/// Which server the replica is.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Replica {
    Valkey,
    /// Its digests include the TTLs of hash fields, unlike those of Cairn and Valkey.
    Redis8,
    /// It has no TTLs of hash fields, and its digests spell the scores of sorted sets with other digits.
    Redis7,
}

#[test]
#[ignore = "needs Valkey"]
fn random_commands_reach_a_replica() {
    compare(&Valkey::start(&DEBUG), Replica::Valkey);
}

#[test]
#[ignore = "needs Redis 8"]
fn random_commands_reach_redis_8() {
    compare(&Valkey::start_redis_8(&DEBUG), Replica::Redis8);
}

#[test]
#[ignore = "needs Redis 7"]
fn random_commands_reach_redis_7() {
    compare(&Valkey::start_redis(&DEBUG), Replica::Redis7);
}

fn compare(replica: &Valkey, kind: Replica) {
    let seed = told("CAIRN_TEST_SEED").unwrap_or(20_260_001);
    let commands = told("CAIRN_TEST_COMMANDS").map_or(COMMANDS, |count| count.try_into().expect("a usize"));
    let format = if kind == Replica::Redis7 { "drop" } else { "refuse" };
    let server = Server::start(&[&DEBUG[..], &["--repl-hash-ttl-format", format]].concat());
    // A command may leave the state of its connection changed.
    let (mut client, mut here, mut there) = (server.client(), server.client(), replica.client());
    assert_eq!(there.run(&format!("REPLICAOF 127.0.0.1 {}", server.port)), Value::ok());
    let mut generator = Generator::new(Dice(seed));
    let (mut done, mut differences) = (0, Vec::new());
    while done < commands && differences.len() < 20 {
        let ran = run(&mut client, &mut generator);
        done += ran.len();
        if wait_within(EQUAL_WITHIN, || is_equal(&mut here, &mut there, kind).then_some(())).is_none() {
            let lines: Vec<String> = ran.iter().map(ToString::to_string).collect();
            let found = differing(&mut here, &mut there, kind);
            let difference = format!("seed {seed}, {done} commands: {found:?} after\n  {}", lines.join("\n  "));
            eprintln!("{difference}");
            differences.push(difference);
            // Starts again, so that the consequences are not reported as further differences.
            assert_eq!(here.run("FLUSHALL"), Value::ok());
        }
    }
    assert!(differences.is_empty(), "{} differences", differences.len());
    assert_eq!(info(&mut here, "sync_full"), "1");
    // A stock replica only logs a command that fails.
    let log = std::fs::read_to_string(replica.directory().join("log")).expect("its log");
    let is_dropped = |line: &str| kind == Replica::Redis7 && line.contains("unknown command 'HP");
    let failed: Vec<&str> = log.lines().filter(|line| line.contains("CRITICAL") && !is_dropped(line)).collect();
    assert!(failed.is_empty(), "{failed:#?}");
}

/// Runs commands up to the end of a transaction.
fn run(client: &mut Client, generator: &mut Generator) -> Vec<Command> {
    let mut commands: Vec<Command> = Vec::new();
    while commands.len() < PIPELINE || !generator.is_between() {
        commands.push(generator.command());
    }
    let bytes: Vec<u8> = commands.iter().flat_map(|command| wire::encode(&command.words())).collect();
    client.send(&bytes).expect("the server reads");
    for command in &commands {
        client.reply().unwrap_or_else(|error| panic!("{command}: {error}"));
    }
    commands
}

fn is_equal(here: &mut Client, there: &mut Client, kind: Replica) -> bool {
    info(there, "master_link_status") == "up"
        && (here.run("DEBUG DIGEST") == there.run("DEBUG DIGEST")
            || kind != Replica::Valkey && differing(here, there, kind).is_empty())
        && groups(here) == groups(there)
        && (kind == Replica::Redis7
            || keys().into_iter().all(|(key, _)| fields(here, key.as_bytes()) == fields(there, key.as_bytes())))
}

/// The fields of a hash, each with its value and its expiry time; `None` for any other key.
fn fields(client: &mut Client, key: &[u8]) -> Option<BTreeSet<String>> {
    let Value::Array(words) = client.call(&[b"HGETALL", key]) else { return None };
    let mut field = |pair: &[Value]| {
        let Value::Bulk(name) = &pair[0] else { panic!("{pair:?}") };
        format!("{pair:?} {:?}", client.call(&[b"HPEXPIRETIME", key, b"FIELDS", b"1", name]))
    };
    Some(words.chunks(2).map(&mut field).collect())
}

/// The members of a sorted set, each with its score; `None` for any other key.
fn scores(client: &mut Client, key: &[u8]) -> Option<BTreeSet<String>> {
    let Value::Array(words) = client.call(&[b"ZRANGE", key, b"0", b"-1", b"WITHSCORES"]) else { return None };
    let member = |pair: &[Value]| format!("{:?} {}", pair[0], pair[1].text().parse::<f64>().expect("a score"));
    Some(words.chunks(2).map(member).collect())
}

/// The delivery state of the consumer groups of all streams. Digests do not cover it.
fn groups(client: &mut Client) -> Vec<String> {
    let mut found = Vec::new();
    for (key, _) in keys() {
        if client.run(&format!("TYPE {key}")).text() != "stream" {
            continue;
        }
        for group in client.run(&format!("XINFO GROUPS {key}")).elements() {
            let facts = group.elements();
            let of = |name: &str| facts.iter().skip_while(|fact| fact.text() != name).nth(1).map(Value::text);
            let name = of("name").unwrap_or_default();
            let words = [b"XPENDING", key.as_bytes(), name.as_bytes(), b"-", b"+", b"1000"];
            let pending = client.call(&words).elements().into_iter().map(|entry| {
                let facts = entry.elements();
                [0, 1, 3].map(|place| facts[place].text())
            });
            let pending: Vec<_> = pending.collect();
            found.push(format!("{key} {name} {:?} {:?} {pending:?}", of("last-delivered-id"), of("consumers")));
        }
    }
    found.sort();
    found
}

/// The keys whose values or expiry times differ.
fn differing(here: &mut Client, there: &mut Client, kind: Replica) -> Vec<String> {
    let mut found = Vec::new();
    for database in 0..16 {
        let select = format!("SELECT {database}");
        let mut names = Vec::new();
        for client in [&mut *here, &mut *there] {
            assert_eq!(client.run(&select), Value::ok());
            names.extend(client.run("KEYS *").elements());
        }
        names.sort_by_key(Value::text);
        names.dedup();
        let groups = [groups(here), groups(there)];
        if groups[0] != groups[1] {
            found.push(format!("{database}: {groups:?}"));
        }
        for key in names {
            let Value::Bulk(key) = key else { continue };
            let read = if kind == Replica::Redis7 { scores } else { fields };
            let (ours, theirs) = (read(here, &key), read(there, &key));
            if ours != theirs {
                found.push(format!("{database} {}: {ours:?}, {theirs:?}", key.escape_ascii()));
            }
            let has_own_digest = kind != Replica::Valkey && ours.is_some();
            let mut of = |name: &[&[u8]]| {
                let words = [name, &[&key]].concat();
                (here.call(&words), there.call(&words))
            };
            for question in
                [&[&b"DEBUG"[..], b"DIGEST-VALUE"][..], &[b"PEXPIRETIME"]].into_iter().skip(has_own_digest.into())
            {
                let (ours, theirs) = of(question);
                if ours != theirs {
                    found.push(format!("{database} {}: {ours:?}, {theirs:?}", key.escape_ascii()));
                }
            }
        }
    }
    for client in [here, there] {
        assert_eq!(client.run("SELECT 0"), Value::ok());
    }
    found
}

//! `maxmemory`: which commands are refused, which keys are evicted, and how many expired keys are still in memory.

use std::assert_matches;

use crate::harness::tools::Valkey;
use crate::harness::trio::Trio;
use crate::harness::wire::encode;
use crate::harness::{Client, Server, Value, wait_for};

const MIB: u64 = 1 << 20;

/// Sends a command for each number at once, and returns the replies.
fn pipeline(client: &mut Client, numbers: std::ops::Range<u64>, command: impl Fn(u64) -> Vec<String>) -> Vec<Value> {
    let mut bytes = Vec::new();
    for number in numbers.clone() {
        let words = command(number);
        bytes.extend(encode(&words.iter().map(String::as_bytes).collect::<Vec<_>>()));
    }
    client.send(&bytes).expect("the server reads");
    numbers.map(|_| client.reply().expect("the server answers")).collect()
}

fn set(number: u64) -> Vec<String> {
    vec!["SET".into(), format!("key:{number}"), format!("{number:0200}")]
}

fn number(server: &Server, field: &str) -> u64 {
    server.info(field).parse().expect("a number")
}

/// Commands at the memory limit, whose replies must equal Valkey's. `#` marks a second client.
const AT_THE_LIMIT: &[&str] = &[
    "SET a 1",
    "RPUSH list 1 2 3",
    "# CONFIG SET maxmemory 1",
    "SET b 2",
    "GET a",
    "LPOP list",
    "EXPIRE a 1000",
    "PERSIST a",
    "SETNX b 1",
    "APPEND a b",
    "BLMOVE list other LEFT LEFT 0.01",
    "RENAME list newer",
    "SORT newer",
    "PFCOUNT h",
    "MULTI",
    "GET a",
    "SET b 1",
    "EXEC",
    "MULTI",
    "GET a",
    "DEL b",
    "EXEC",
    "# CONFIG SET maxmemory 0",
    "MULTI",
    "SET b 1",
    "# CONFIG SET maxmemory 1",
    "EXEC",
    "GET b",
    "DEL a newer",
    "SET a 1",
    "# CONFIG SET maxmemory 0",
    "SET a 1",
];

/// The same for scripts: their texts have blanks.
const SCRIPTS_AT_THE_LIMIT: &[&str] = &[
    "return redis.call('get', KEYS[1])",
    "return redis.call('set', KEYS[1], 'x')",
    "return redis.pcall('set', KEYS[1], 'x').err",
    "redis.call('del', KEYS[1]) return redis.call('set', KEYS[1], 'x')",
    "#!lua\nreturn redis.call('get', KEYS[1])",
    "#!lua flags=no-writes\nreturn redis.call('get', KEYS[1])",
    "#!lua flags=allow-oom\nreturn redis.call('set', KEYS[1], 'y')",
];

#[test]
#[ignore = "needs Valkey"]
fn what_adds_data_is_refused_at_the_limit_as_by_valkey() {
    let (valkey, server) = (Valkey::start(&[]), Server::start(&[]));
    let mut told: Vec<Vec<Value>> = Vec::new();
    for (mut first, mut second) in [(valkey.client(), valkey.client()), (server.client(), server.client())] {
        let mut replies: Vec<Value> = AT_THE_LIMIT
            .iter()
            .map(|line| line.strip_prefix("# ").map_or_else(|| first.run(line), |line| second.run(line)))
            .collect();
        // Twice, because the second time the scripts are known.
        for _ in 0..2 {
            first.run("CONFIG SET maxmemory 1");
            replies.extend(
                SCRIPTS_AT_THE_LIMIT.iter().map(|script| first.call(&[b"EVAL", script.as_bytes(), b"1", b"a"])),
            );
            first.run("CONFIG SET maxmemory 0");
        }
        told.push(replies);
    }
    let asked = AT_THE_LIMIT.iter().chain(SCRIPTS_AT_THE_LIMIT).chain(SCRIPTS_AT_THE_LIMIT);
    for ((line, theirs), ours) in asked.zip(&told[0]).zip(&told[1]) {
        assert_eq!(ours, theirs, "{line}");
    }
}

#[test]
fn a_cache_stays_at_its_limit_while_it_is_written_to() {
    let server = Server::start(&["--maxmemory", "2mb", "--maxmemory-policy", "allkeys-lru", "--appendfsync", "no"]);
    let (mut client, mut watcher, mut subscriber) = (server.client(), server.client(), server.client());
    assert_eq!(client.run("CONFIG SET notify-keyspace-events Ee"), Value::ok());
    subscriber.run("SUBSCRIBE __keyevent@0__:evicted");
    let mut most = 0;
    for round in 0..25 {
        let replies = pipeline(&mut client, round * 1000..(round + 1) * 1000, set);
        assert!(
            replies.iter().all(|reply| *reply == Value::ok()),
            "{:?}",
            replies.iter().find(|reply| **reply != Value::ok())
        );
        let info = watcher.run("INFO memory").text();
        let used = info.lines().find_map(|line| line.strip_prefix("cairn_shard_bytes:")).expect("a field");
        most = most.max(used.parse::<u64>().expect("a number"));
        // This key is used all the time, so it is not evicted.
        assert_ne!(client.run("GET key:0"), Value::Null, "round {round}");
    }
    assert!(most > MIB && most <= 2 * MIB * 21 / 20, "{most}");
    assert!(number(&server, "evicted_keys") > 10_000);
    assert_eq!(server.info("maxmemory_policy"), "allkeys-lru");
    let event = subscriber.reply().expect("an event").elements();
    assert_eq!((event[0].text(), event[2].text().starts_with("key:")), ("message".to_owned(), true));
    // Only keys with a TTL may be evicted now, and there are none.
    assert_eq!(client.run("CONFIG SET maxmemory-policy volatile-lru maxmemory 1mb"), Value::ok());
    assert!(client.run("SET one more").is_error("OOM "));
    assert_matches!(client.run("DBSIZE"), Value::Integer(count) if count > 5000);
}

/// Ways to add data, each as a pipeline. `KEY` stands for a key of its own.
const WRITES: &[&[&[&str]]] = &[
    &[&["SET", "KEY", "VALUE"]],
    &[&["MULTI"], &["SET", "KEY", "VALUE"], &["APPEND", "KEY", "VALUE"], &["EXEC"]],
    &[&["EVAL", "return redis.call('SET', KEYS[1], ARGV[1])", "1", "KEY", "VALUE"]],
    &[&["EVAL", "#!lua\nreturn redis.call('SET', KEYS[1], ARGV[1])", "1", "KEY", "VALUE"]],
];

/// Sends all [`WRITES`] at the same time, each by its own client, and checks that none is refused.
fn all_writes_succeed(clients: &mut [Client], round: usize, value: &str) {
    for (number, (client, commands)) in clients.iter_mut().zip(WRITES).enumerate() {
        let key = format!("written:{round}:{number}");
        for command in *commands {
            let words = command.iter().map(|word| match *word {
                "KEY" => key.as_bytes(),
                "VALUE" => value.as_bytes(),
                other => other.as_bytes(),
            });
            client.send(&encode(&words.collect::<Vec<_>>())).expect("the server reads");
        }
    }
    for (client, commands) in clients.iter_mut().zip(WRITES) {
        for command in *commands {
            let reply = client.reply().expect("the server answers");
            assert!(!format!("{reply:?}").contains("Error"), "{command:?}: {reply:?}");
        }
    }
}

#[test]
fn writes_wait_for_slow_eviction_and_memory_stays_bounded() {
    let server = Server::start(&[
        "--maxmemory",
        "2mb",
        "--maxmemory-policy",
        "allkeys-lru",
        "--appendfsync",
        "no",
        "--enable-debug-command",
        "yes",
    ]);
    let (mut client, mut writers) = (server.client(), WRITES.iter().map(|_| server.client()).collect::<Vec<_>>());
    for round in 0..8 {
        pipeline(&mut client, round * 1000..(round + 1) * 1000, set);
    }
    // A short command exceeds the limit by far. Then eviction stalls, as on a busy machine.
    client.send(b"SETRANGE large 1500000 x\r\nDEBUG SLEEP 0.4\r\n").expect("the server reads");
    wait_for("the large value", || (writers[0].run("EXISTS large") == Value::Integer(1)).then_some(()));
    all_writes_succeed(&mut writers, 0, "short");
    let value = "x".repeat(200_000);
    for round in 1..8 {
        all_writes_succeed(&mut writers, round, &value);
        // The allocator rounds the values up.
        let used = number(&server, "cairn_shard_bytes");
        assert!(used <= 2 * MIB * 21 / 20 + 200_000, "{used}");
    }
}

#[test]
fn a_key_that_gets_a_ttl_can_be_evicted_at_once() {
    let server = Server::start(&["--maxmemory", "1mb", "--maxmemory-policy", "volatile-lru", "--appendfsync", "no"]);
    let mut client = server.client();
    for round in 0..20 {
        assert_eq!(client.run("SETRANGE large 2000000 x"), Value::Integer(2_000_001));
        assert!(client.run("SET key value").is_error("OOM "));
        assert_eq!(client.run("EXPIRE large 1000"), Value::Integer(1));
        assert_eq!(client.run("SET key value"), Value::ok(), "round {round}");
    }
}

#[test]
fn followers_evict_what_their_leader_does() {
    let mut trio = Trio::start(&["--appendfsync", "no"]);
    let leader = trio.leader();
    let follower = trio.others(leader)[0];
    // Tools run this on every node.
    let mut at_follower = trio.nodes[follower].client();
    for _ in 0..2 {
        assert_eq!(at_follower.run("CONFIG SET maxmemory 1mb maxmemory-policy volatile-ttl"), Value::ok());
    }
    for node in &trio.nodes {
        wait_for("the limit on every node", || (node.info("maxmemory") == MIB.to_string()).then_some(()));
    }
    let mut client = trio.nodes[leader].client();
    for round in 0..8 {
        let replies = pipeline(&mut client, round * 1000..(round + 1) * 1000, |number| {
            let mut words = set(number);
            words.extend(["EX".into(), (10_000 + number).to_string()]);
            words
        });
        assert!(replies.iter().all(|reply| *reply == Value::ok()), "{replies:?}");
    }
    trio.level();
    let digests: Vec<Value> = trio.nodes.iter().map(|node| node.client().run("DEBUG DIGEST")).collect();
    assert!(digests.windows(2).all(|pair| pair[0] == pair[1]), "{digests:?}");
    assert!(number(&trio.nodes[leader], "evicted_keys") > 3000);
    assert_eq!(trio.nodes[follower].info("evicted_keys"), "0");
    // The keys with the shortest TTLs were evicted.
    assert_eq!((client.run("EXISTS key:100"), client.run("EXISTS key:7990")), (Value::Integer(0), Value::Integer(1)));
    // Without a majority nothing is evicted. A write that waits for free memory gets the same error as any other write.
    trio.others(leader).into_iter().for_each(|at| trio.nodes[at].kill());
    let refused = client.call(&[b"SET", b"large", &vec![b'x'; 400_000]]);
    assert!(refused.is_error("NOREPLICAS "), "{refused:?}");
}

/// `benches/expiry.py` measures how fast they are removed.
#[test]
fn keys_that_expire_at_once_are_removed_without_a_write() {
    const KEYS: u64 = 10_000;
    let server = Server::start(&["--appendfsync", "no"]);
    let mut client = server.client();
    pipeline(&mut client, 0..KEYS, |number| {
        let mut words = set(number);
        words.extend(["PX".into(), "1000".into()]);
        words
    });
    // There are no more writes, so only ticks remove the expired keys.
    wait_for("the last key to expire", || (client.run("DBSIZE") == Value::Integer(0)).then_some(()));
}

#[test]
fn an_lrm_policy_evicts_by_the_last_write_however_often_a_key_is_read() {
    const KEYS: u64 = 2000;
    let trio = Trio::start(&["--maxmemory-policy", "allkeys-lrm", "--maxmemory-samples", "20"]);
    let server = &trio.nodes[trio.leader()];
    wait_for("the policy", || (server.info("maxmemory_policy") == "allkeys-lrm").then_some(()));
    let mut client = server.client();
    let command = |name: &'static str, rest: &'static [&'static str]| {
        move |number: u64| {
            [name, &format!("key:{number}")].iter().chain(rest).map(ToString::to_string).collect::<Vec<_>>()
        }
    };
    pipeline(&mut client, 0..2 * KEYS, command("RPUSH", &["element"]));
    wait_for("idle keys", || (client.run("OBJECT IDLETIME key:0") != Value::Integer(0)).then_some(()));
    pipeline(&mut client, 0..KEYS, command("LSET", &["0", "changed"]));
    pipeline(&mut client, KEYS..2 * KEYS, command("LLEN", &[]));
    let limit = number(server, "used_memory_dataset") * 3 / 4;
    assert_eq!(client.run(&format!("CONFIG SET maxmemory {limit}")), Value::ok());
    wait_for("evictions", || (number(server, "evicted_keys") > KEYS / 4).then_some(()));
    let mut missing = |keys| {
        pipeline(&mut client, keys, command("EXISTS", &[]))
            .into_iter()
            .filter(|reply| *reply == Value::Integer(0))
            .count()
    };
    let (written, read) = (missing(0..KEYS), missing(KEYS..2 * KEYS));
    assert!(read > 10 * written, "{written} written and {read} read keys were evicted");
}

#[test]
fn an_lrm_policy_is_refused_while_an_earlier_version_may_read_the_log() {
    let server = Server::start(&["--hold-formats", "0.3.0"]);
    assert!(server.client().run("CONFIG SET maxmemory-policy volatile-lrm").text().contains("hold-formats"));
    assert_eq!(server.info("maxmemory_policy"), "noeviction");
    assert_eq!(server.client().run("CONFIG SET hold-formats no"), Value::ok());
    wait_for("the policy", || {
        (server.client().run("CONFIG SET maxmemory-policy volatile-lrm") == Value::ok()).then_some(())
    });
}

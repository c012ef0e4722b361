//! Commands, MULTI and scripts whose keys are on several shards. The hash tags `{a}`, `{b}` and `{c}` are on three shards.

mod bank;
mod groups;
mod predictions;

use std::collections::BTreeSet;
use std::time::Duration;

use super::{PATIENT_MS, check, counter, proxied, receive, send};
use crate::harness::nodes::{FREE_PORT, Nodes};
use crate::harness::{Client, Value, wait_for};

fn cluster() -> Nodes {
    Nodes::create_with(3, 0, &[&format!("proxy-port {FREE_PORT}"), &format!("proxy-timeout {PATIENT_MS}")])
}

#[test]
#[ignore = "slow"]
fn a_cluster_runs_any_command_on_any_keys() {
    let nodes = cluster();
    let parts: [fn(&Nodes, &mut Client); 8] = [
        multi_and_watch,
        scripts_and_functions,
        commands_about_all_keys,
        blocking_commands,
        waiters_take_each_element_once,
        permissions_cover_every_shard,
        a_refused_transaction_changes_nothing,
        split_commands_are_no_transactions,
    ];
    for (at, part) in parts.into_iter().enumerate() {
        let client = &mut proxied(&nodes.list[at % 3]);
        check(client, &["FLUSHALL => OK"]);
        part(&nodes, client);
    }
    await_no_locks(&nodes);
}

/// Each shard applies its writes with the semantics of its workspace, also after a restart.
#[test]
fn a_transaction_has_the_corrected_results_of_json() {
    let mut nodes = cluster();
    let client = &mut proxied(&nodes.list[0]);
    check(client, &["JSON.MSET {a} $ [7,8] {b} $ [9223372036854775809] => OK"]);
    assert_eq!(exec(client, &["JSON.DEL {a} $[-5,1]", "JSON.NUMINCRBY {b} $[0] 1"]), "[1 [9223372036854775810]]");
    assert!(client.run("JSON.MSET {a} $[0] 1 {b} $.no.where 1").is_error("ERR the path of value"));
    let stored = ["JSON.MGET {a} {b} $ => [[[7]] [[9223372036854775810]]]"];
    check(client, &stored);
    nodes.list.iter_mut().for_each(|node| node.kill());
    nodes.list.iter_mut().for_each(|node| node.relaunch());
    nodes.await_answers();
    nodes.await_whole();
    check(&mut proxied(&nodes.list[0]), &stored);
}

/// A VM that has run scripts has less memory than a fresh one, and a replica may have either.
#[test]
fn a_transaction_stays_atomic_if_its_script_does_not_fit_in_a_used_vm() {
    let nodes = cluster();
    let client = &mut proxied(&nodes.list[0]);
    let greedy = "local t = {} for i = 1, 520 do t[i] = string.rep('x', 2^20 + i) end return redis.call('incr', '{b}')";
    check(client, &[r#"EVAL "return redis.call('incrby', '{a}', 0)" 1 {a} => 0"#, "SET {b} 0 => OK"]);
    let reply = exec(client, &["INCR {a}", &format!(r#"EVAL "{greedy}" 1 {{a}}"#)]);
    // The proxy's own VM may lack the memory too.
    let expected = if reply.starts_with("-ERR the script was undone") { "[0 0]" } else { "[1 1]" };
    check(client, &[format!("MGET {{a}} {{b}} => {expected}")]);
}

#[test]
#[ignore = "slow"]
fn slow_commands_delay_no_other_client_and_are_discarded() {
    let nodes = Nodes::create_with(3, 0, &[&format!("proxy-port {FREE_PORT}"), "io-threads 1"]);
    let master = nodes.master_of(0, "{a}");
    let client = &mut proxied(&nodes.list[(master + 1) % 3]);
    let push = (0..1000).fold("RPUSH {a}".to_owned(), |line, element| line + &format!(" {element}"));
    (0..500).for_each(|_| assert!(!client.run(&push).is_error("")));
    let mut other = nodes.client(master);
    // The transaction would keep an I/O thread for longer.
    other.set_timeout(Duration::from_secs(20));
    let lines = [&["INCR {b}"][..], &vec!["LREM {a} 0 missing"; 50_000]].concat();
    let reply = std::thread::scope(|scope| {
        let transaction = scope.spawn(|| exec(client, &lines));
        while !transaction.is_finished() {
            assert_eq!(other.run("LLEN {a}"), Value::Integer(500_000));
        }
        transaction.join().expect("EXEC has a reply")
    });
    assert!(reply.contains("may run for 30 seconds at most"), "{reply:.200}");
    check(client, &["INCR {b} => 1"]);
}

/// Waits until no node holds a prepared transaction.
fn await_no_locks(nodes: &Nodes) {
    let is_free = |node| counter(node, "proxy_prepared_transactions") + counter(node, "proxy_oldest_lock_ms") == 0;
    wait_for("the end of all locks", || nodes.list.iter().all(is_free).then_some(()));
}

/// Runs the commands in MULTI, and returns the reply to EXEC.
fn exec(client: &mut Client, lines: &[&str]) -> String {
    send(client, &[&["MULTI"], lines, &["EXEC"]].concat());
    assert_eq!(receive(client), "OK");
    lines.iter().for_each(|line| assert_eq!(receive(client), "QUEUED", "{line}"));
    receive(client)
}

fn multi_and_watch(nodes: &Nodes, client: &mut Client) {
    check(client, &["MSETNX {a} 1 {b} 2 => 1", "MSETNX {c} 3 {b} 9 => 0", "MGET {a} {b} {c} => [1 2 (nil)]"]);
    let wrong_type = "-WRONGTYPE Operation against a key holding the wrong kind of value";
    let lines = ["INCR {a}", "RENAME {a} {c}", "LPUSH {b} x", "SELECT 3", "MSET {a} 7 {b} 8", "SELECT 0", "GET {c}"];
    assert_eq!(exec(client, &lines), format!("[2 OK {wrong_type} OK OK OK 2]"));
    check(client, &["MGET {a} {b} {c} => [(nil) 2 2]", "SELECT 3 => OK", "MGET {a} {b} => [7 8]", "SELECT 0 => OK"]);

    // This SADD only converts the set, but the encoding decides which member is popped.
    check(client, &["SADD {a}set w x y z => 4"]);
    let replies =
        exec(client, &[&format!("SADD {{a}}set{}", " w".repeat(129)), "SREM {a}set w", "GET {b}", "SPOP {a}set"]);
    check(
        client,
        &[
            format!("SISMEMBER {{a}}set {} => 0", replies.trim_start_matches("[0 1 2 ").trim_end_matches(']')),
            "SCARD {a}set => 2".to_owned(),
        ],
    );
    check(
        client,
        &[
            "SORT {a}set STORE store ALPHA => 2",
            "LLEN store => 2",
            "COMMAND GETKEYS SORT a STORE store ALPHA => [a store]",
        ],
    );

    // The watched key is on a shard that the transaction does not write.
    let other = &mut proxied(&nodes.list[2]);
    for (change, reply) in [("GET {c} => 2", "[OK]"), ("INCR {c} => 3", "(nil)")] {
        check(client, &["WATCH {c} {b} => OK", "DISCARD => -ERR DISCARD without MULTI"]);
        check(other, &[change]);
        assert_eq!(exec(client, &[&format!("SET {{a}} {}", &change[..3])]), reply);
    }
    check(client, &["GET {a} => GET", "PEXPIREAT {a} 9000000000000 => 1", "RENAME {a} {b} => OK"]);
    check(client, &["PEXPIRETIME {b} => 9000000000000", "EXISTS {a} {b} {c} {b} => 3"]);
}

fn scripts_and_functions(_: &Nodes, client: &mut Client) {
    // The first write is on the script's own shard, and must not be applied twice.
    let script = "for _, tag in ipairs{'a', 'b', 'c'} do redis.call('incr', '{' .. tag .. '}n') end return 1";
    check(client, &[format!(r#"EVAL "{script}" 1 {{a}}n => 1"#), format!(r#"EVAL "{script}" 0 => 1"#)]);
    let hash = client.call(&[b"SCRIPT", b"LOAD", script.as_bytes()]).text();
    assert_eq!(exec(client, &["DECR {a}n", &format!("EVALSHA {hash} 1 {{a}}n")]), "[1 1]");
    check(client, &["MGET {a}n {b}n {c}n => [2 3 3]"]);
    // As on one server, an error keeps the writes before it.
    let failing = "redis.call('set', KEYS[1], 1) redis.call('set', KEYS[2], 2) return redis.error_reply('OWN no')";
    check(client, &[&format!(r#"EVAL "{failing}" 2 {{a}} {{b}} => -OWN no"#), "MGET {a} {b} => [1 2]"]);
    check(client, &[r#"EVAL_RO "return redis.call('mget', '{b}', '{a}')" 0 => [2 1]"#]);
    // A key does not expire in a script, even if the script runs longer than the TTL before it uses another shard.
    let slow = "redis.call('mget', '{a}', '{b}') local now = function() local t = redis.call('time') \
                return t[1] * 1000 + t[2] / 1000 end local began = now() \
                while now() < began + 400 do end \
                redis.call('set', '{a}t', 1, 'px', 300) redis.call('rename', '{a}t', '{c}t') return redis.call('del', '{c}t')";
    check(client, &[format!(r#"EVAL "{slow}" 0 => 1"#)]);

    let library =
        "#!lua name=moves\nredis.register_function('move', function(k, a) redis.call('rename', k[1], a[1]) end)";
    assert_eq!(client.call(&[b"FUNCTION", b"LOAD", library.as_bytes()]).text(), "moves");
    check(client, &["FCALL move 1 {a} {c} => (nil)", "MGET {a} {c} => [(nil) 1]"]);
}

fn commands_about_all_keys(_: &Nodes, client: &mut Client) {
    let fill = "MSET {a}x 1 {b}x 1 {c}x 1 kept 1 => OK";
    let by_keys = "local keys = redis.call('keys', '*x') return redis.call('del', unpack(keys))";
    let by_scan = "local at, n = '0', 0 repeat local page = redis.call('scan', at, 'match', '*x') at = page[1] \
                   for _, key in ipairs(page[2]) do n = n + redis.call('del', key) end until at == '0' return n";
    for script in [by_keys, by_scan] {
        check(client, &[fill, &format!(r#"EVAL "{script}" 0 => 3"#), "KEYS * => [kept]"]);
    }
    check(client, &[fill]);
    assert_eq!(exec(client, &["DBSIZE", "FLUSHDB", "SET {b} 1", "DBSIZE", "KEYS *"]), "[4 OK OK 1 [{b}]]");
    check(client, &[fill, r#"EVAL "redis.call('flushall') return redis.call('dbsize')" 0 => 0"#, "DBSIZE => 0"]);
}

fn blocking_commands(nodes: &Nodes, client: &mut Client) {
    let (entry, other) = (&nodes.list[0], &mut proxied(&nodes.list[1]));
    check(client, &["RPUSH {a} a => 1", "RPUSH {c} c => 1", "BLPOP {b} {c} {a} 0 => [{c} c]"]);
    check(client, &["BLMPOP 0 3 {b} {c} {a} LEFT => [{a} [a]]", "BRPOP {a} {b} 0.05 => (nil)"]);
    check(client, &["XGROUP CREATE {a}s g $ MKSTREAM => OK", "XGROUP CREATE {b}s g $ MKSTREAM => OK"]);
    // Each case has the blocking command, the write that serves it, and its reply.
    let cases: [(&str, &[&str], &str); 5] = [
        ("BRPOP {c} {b} {a} 0", &["RPUSH {a} a", "RPUSH {b} b"], "[{b} b]"),
        ("BLMOVE {b} {c} LEFT LEFT 0", &["RPUSH {b} moved"], "moved"),
        ("BZPOPMIN {a}z {b}z 0", &["ZADD {b}z 2 late 1 early"], "[{b}z early 1]"),
        ("XREADGROUP GROUP g me BLOCK 0 STREAMS {a}s {b}s > >", &["XADD {b}s 1-1 f v"], "[[{b}s [[1-1 [f v]]]]]"),
        ("XREAD BLOCK 0 STREAMS {a}s {b}s $ $", &["XADD {b}s 2-1 f w"], "[[{b}s [[2-1 [f w]]]]]"),
    ];
    for (line, writes, reply) in cases {
        let (before, mut waiter) = (counter(entry, "proxy_transactions"), proxied(entry));
        send(&mut waiter, &[line]);
        wait_for("a transaction that finds nothing", || (counter(entry, "proxy_transactions") > before).then_some(()));
        assert!(!exec(other, writes).contains("-ERR"));
        assert_eq!(receive(&mut waiter), reply, "{line}");
    }
    check(client, &["LRANGE {a} 0 -1 => [a]", "LRANGE {c} 0 -1 => [moved]", "EXISTS {b} => 0"]);
}

fn waiters_take_each_element_once(nodes: &Nodes, client: &mut Client) {
    let mut waiters: Vec<Client> = nodes.list.iter().cycle().take(12).map(proxied).collect();
    waiters.iter_mut().for_each(|waiter| send(waiter, &["BLPOP {a} {b} {c} 0"]));
    for (number, key) in ["{a}", "{b}", "{c}"].iter().cycle().take(waiters.len()).enumerate() {
        assert!(!client.run(&format!("RPUSH {key} {number}")).is_error(""));
    }
    assert_eq!(waiters.iter_mut().map(receive).collect::<BTreeSet<_>>().len(), waiters.len());
    check(client, &["DBSIZE => 0"]);
}

fn permissions_cover_every_shard(nodes: &Nodes, client: &mut Client) {
    check(client, &["ACL SETUSER limited on nopass +@all ~{a}* ~{b}* => OK"]);
    let limited = &mut proxied(&nodes.list[0]);
    wait_for("the user", || (limited.run("AUTH limited x") == Value::ok()).then_some(()));
    check(limited, &["MSET {a} 1 {b} 1 => OK"]);
    send(limited, &["MSET {a} 2 {c} 2", r#"EVAL "redis.call('get', '{b}') return redis.call('set', '{c}', 2)" 1 {a}"#]);
    for reply in [receive(limited), receive(limited)] {
        assert!(reply.starts_with('-') && reply.contains("permissions to access"), "{reply}");
    }
    check(client, &["MGET {a} {b} {c} => [1 1 (nil)]"]);
}

fn a_refused_transaction_changes_nothing(nodes: &Nodes, client: &mut Client) {
    let keys: Vec<String> = (0..=1_000_000).map(|number| number.to_string()).collect();
    let words = [&b"DEL"[..], b"{a}"].into_iter().chain(keys.iter().map(String::as_bytes));
    check(client, &["SET {a} 1 => OK"]);
    assert!(client.call(&Vec::from_iter(words)).is_error("ERR a transaction across shards may use 1000000 keys"));

    // Only the shard of `{b}` is at its memory limit.
    let full = &mut nodes.client(nodes.master_of(0, "{b}"));
    check(full, &["CONFIG SET maxmemory 1 => OK"]);
    wait_for("a full shard", || client.run("SET {b} 1").is_error("OOM ").then_some(()));
    assert!(client.run("MSET {a} 2 {b} 2 {c} 2").is_error("OOM "));
    assert!(exec(client, &["INCR {a}", "INCR {b}"]).contains("OOM "));
    let [one, two] = [b"return(1)", b"return(2)"].map(|body| client.call(&[b"SCRIPT", b"LOAD", body]).text());
    check(client, &["SCRIPT FLUSH => OK".to_owned(), format!("SCRIPT LOAD return(1) => {one}")]);
    assert!(exec(client, &["SCRIPT FLUSH", "SCRIPT LOAD return(2)", "INCR {a}", "INCR {b}"]).contains("OOM "));
    check(client, &[format!("SCRIPT EXISTS {one} {two} => [1 0]")]);
    let (old, new) = (format!("EVALSHA {one} 0"), format!("EVALSHA {two} 0"));
    let replies = exec(client, &[&old, "SCRIPT FLUSH", "SCRIPT LOAD return(2)", "MGET {a} {c}", &old, &new]);
    assert_eq!(replies, format!("[1 OK {two} [1 (nil)] -NOSCRIPT No matching script. 2]"));
    check(client, &[format!("SCRIPT EXISTS {one} {two} => [0 1]")]);
    check(client, &["RENAME {a} {b} => OK", "RENAME {b} {a} => OK"]);
    check(full, &["CONFIG SET maxmemory 0 => OK"]);
    check(client, &["MGET {a} {c} => [1 (nil)]"]);
    wait_for("free memory", || (client.run("MSET {a} 2 {b} 2") == Value::ok()).then_some(()));
}

fn split_commands_are_no_transactions(nodes: &Nodes, client: &mut Client) {
    let total = || nodes.list.iter().map(|node| counter(node, "proxy_transactions")).sum::<u64>();
    for (setting, count) in [("yes", 0), ("no", 3)] {
        check(client, &[format!("CONFIG SET proxy-split-commands {setting} => OK")]);
        let before = total();
        check(client, &["MSET {a} 1 {b} 2 => OK", "MGET {b} {a} => [2 1]", "DEL {a} {b} => 2"]);
        assert_eq!(total() - before, count, "{setting}");
    }
}

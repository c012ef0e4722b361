//! What scripts see of the server, and what the server shows of them. Each check runs on a real valkey-server, too.

use std::assert_matches;
use std::collections::BTreeSet;

use crate::harness::nodes::Nodes;
use crate::harness::server::info;
use crate::harness::tools::Valkey;
use crate::harness::trio::Trio;
use crate::harness::{Client, Server, Value, wait_for, wire};

/// This prefix makes a script write, so that it runs in a log entry.
const WRITE: &str = "redis.call('incr', 'writes') ";

fn eval(client: &mut Client, script: &str) -> Value {
    client.call(&[b"EVAL", script.as_bytes(), b"0"])
}

fn texts(reply: &Value) -> Vec<String> {
    reply.elements().iter().map(Value::text).collect()
}

fn subscriber(port: u16, command: &str) -> Client {
    let mut client = Client::connect(port);
    assert_eq!(client.run(command).elements().len(), 3, "{command}");
    client
}

#[test]
#[ignore = "needs Valkey"]
fn scripts_see_the_server_and_the_server_shows_them() {
    let (valkey, cairn) = (Valkey::start(&[]), Server::start(&[]));
    for port in [valkey.port, cairn.port] {
        for prefix in ["", WRITE] {
            calls_are_distinguishable(port, prefix);
            subscribers_are_counted(port, prefix);
            a_set_is_sorted(port, prefix);
            commands_are_shown_once(port, prefix);
        }
        a_script_that_writes_by_chance_does_so_at_its_rate(port);
        a_pause_of_writes_holds_only_scripts_that_may_write(port);
    }
}

fn calls_are_distinguishable(port: u16, prefix: &str) {
    let mut client = Client::connect(port);
    let script = format!(
        "{prefix}local a, b = redis.call('time'), redis.call('time') assert(a[1] == b[1] and a[2] == b[2]) \
         return {{a[1] * 1000000 + a[2], math.random(1000000000)}}"
    );
    let time_us = |reply: Value| {
        texts(&reply).iter().fold(0, |sum, part| sum * 1_000_000 + part.parse::<u64>().expect("a number"))
    };
    let before_us = time_us(client.run("TIME"));
    client.send(&wire::encode(&[b"EVAL", script.as_bytes(), b"0"]).repeat(200)).expect("the server reads");
    let replies: Vec<Vec<String>> = (0..200).map(|_| texts(&client.reply().expect("a reply"))).collect();
    let mut times_us = vec![before_us];
    times_us.extend(replies.iter().map(|reply| reply[0].parse::<u64>().expect("a number")));
    times_us.push(time_us(client.run("TIME")));
    assert!(times_us.is_sorted_by(|earlier, later| earlier < later), "{prefix}: {times_us:?}");
    let numbers: BTreeSet<&String> = replies.iter().map(|reply| &reply[1]).collect();
    assert!(numbers.len() > 195, "{prefix}: {} different numbers", numbers.len());
}

fn a_script_that_writes_by_chance_does_so_at_its_rate(port: u16) {
    let mut client = Client::connect(port);
    let script = b"if math.random(200) == 1 then return redis.call('incr', 'samples') end return 0";
    client.send(&wire::encode(&[b"EVAL", script, b"0"]).repeat(6000)).expect("the server reads");
    let samples = (0..6000).filter(|_| client.reply().expect("a reply") != Value::Integer(0)).count();
    assert!((5..70).contains(&samples), "{samples} samples, where about 30 are expected");
}

const COUNT_SUBSCRIBERS: &str = "return {redis.call('publish', 'news', 'x'), redis.call('publish', 'nope', 'x'), \
    redis.call('spublish', 'news', 'x'), redis.call('pubsub', 'numsub', 'news')[2], redis.call('pubsub', 'numpat')}";

fn subscribers_are_counted(port: u16, prefix: &str) {
    let mut client = Client::connect(port);
    let mut counts = || texts(&eval(&mut client, &format!("{prefix}{COUNT_SUBSCRIBERS}"))).join(" ");
    assert_eq!(counts(), "0 0 0 0 0");
    let mut all =
        ["SUBSCRIBE news", "SUBSCRIBE news", "PSUBSCRIBE n*", "SSUBSCRIBE news"].map(|line| subscriber(port, line));
    assert_eq!(counts(), "3 1 1 2 1");
    assert_eq!(texts(&all[0].reply().expect("a message")), ["message", "news", "x"]);
    all[0].run("UNSUBSCRIBE");
    assert_eq!(counts(), "2 1 1 1 1");
    drop(all);
    wait_for("the subscribers to leave", || (counts() == "0 0 0 0 0").then_some(()));
}

fn a_set_is_sorted(port: u16, prefix: &str) {
    let mut client = Client::connect(port);
    client.run("SADD letters q b z a m c");
    let sorted = eval(&mut client, &format!("{prefix}return redis.call('sort_ro', 'letters', 'by', 'nosort')"));
    assert_eq!(texts(&sorted).concat(), "abcmqz");
}

/// The first run of a script is aborted and repeated, because the script is new, or turns out to write.
fn commands_are_shown_once(port: u16, prefix: &str) {
    let (mut client, mut monitor) = (Client::connect(port), Client::connect(port));
    let script = format!("redis.call('get', 'k') {prefix}redis.call('select', 1) redis.call('echo', 'hi')");
    let writes = if prefix.is_empty() { &[][..] } else { &["incr writes"] };
    let called = [&["get k"], writes, &["select 1", "echo hi"]].concat();
    assert_eq!(client.run("CONFIG SET slowlog-log-slower-than 0"), Value::ok());
    for _ in 0..2 {
        client.run("SLOWLOG RESET");
        eval(&mut client, &script);
        let logged = client.run("SLOWLOG GET").elements();
        let logged: Vec<String> = logged.iter().rev().map(|entry| texts(&entry.elements()[3]).join(" ")).collect();
        assert_eq!(logged[1..logged.len() - 1], called, "{logged:?}");
    }
    assert_eq!(client.run("CONFIG SET slowlog-log-slower-than 10000"), Value::ok());
    assert_eq!(monitor.run("MONITOR"), Value::ok());
    for script in [&format!("{script} -- new"), &script] {
        eval(&mut client, script);
        client.run("PING end");
        let mut line = || monitor.reply().expect("a line").text().replace('"', "");
        assert!(line().contains("] EVAL "));
        for command in &called {
            let (line, database) = (line(), u8::from(matches!(*command, "select 1" | "echo hi")));
            assert!(line.ends_with(&format!(" [{database} lua] {command}")), "{line} instead of {command}");
        }
        assert!(line().ends_with("] PING end"));
    }
}

fn a_pause_of_writes_holds_only_scripts_that_may_write(port: u16) {
    let (mut client, mut held) = (Client::connect(port), Client::connect(port));
    let library = "#!lua name=reader\nredis.register_function{function_name='one', callback=function() return 1 end, \
                   flags={'no-writes'}}";
    assert_eq!(client.call(&[b"FUNCTION", b"LOAD", library.as_bytes()]).text(), "reader");
    let held_id = held.run("CLIENT ID").text();
    assert_eq!(client.run("CLIENT PAUSE 100000 WRITE"), Value::ok());
    held.send(&wire::encode(&[b"EVAL", b"return 'held'", b"0"])).expect("the server reads");
    wait_for("a blocked client", || (info(&mut client, "blocked_clients") == "1").then_some(()));
    let listed = client.run(&format!("CLIENT LIST ID {held_id}")).text();
    assert!(listed.contains(" flags=b ") && listed.contains(" cmd=eval "), "{listed}");

    let read_only = "#!lua flags=no-writes\nreturn 1";
    let hash = client.call(&[b"EVAL_RO", b"return redis.sha1hex(ARGV[1])", b"0", read_only.as_bytes()]).text();
    assert_eq!(eval(&mut client, read_only).text(), "1");
    assert_eq!(
        [format!("EVALSHA {hash} 0"), "FCALL one 0".to_owned()].map(|line| client.run(&line).text()),
        ["1", "1"]
    );
    client.run("MULTI");
    client.run("FCALL one 0");
    assert_eq!(texts(&client.run("EXEC")), ["1"]);

    assert_eq!(client.run("CLIENT UNPAUSE"), Value::ok());
    assert_eq!(held.reply().expect("a reply").text(), "held");
    assert_eq!(info(&mut client, "blocked_clients"), "0");
}

/// The script stores what it sees. So replicas that saw anything else would have other data.
#[test]
fn all_replicas_store_what_the_leader_saw_also_after_a_restart_and_a_failover() {
    const STORE: &str = "local time = redis.call('time') local count = redis.call('publish', 'news', 'x') \
        redis.call('rpush', 'seen', time[1] * 1000000 + time[2], math.random(1000000), count) return count";
    let mut trio = Trio::start(&[]);
    let first = trio.leader();
    let follower = trio.others(first)[0];
    let mut client = trio.nodes[first].client();
    let _subscribers = ["SUBSCRIBE news", "PSUBSCRIBE n*"].map(|line| subscriber(trio.nodes[first].port, line));
    assert_eq!(eval(&mut client, STORE).text(), "2");
    // After its restart the follower knows these subscribers only from its snapshot.
    trio.level();
    assert_eq!(trio.nodes[follower].client().run("SAVE"), Value::ok());
    trio.nodes[follower].kill();
    trio.nodes[follower].restart();
    assert_eq!(eval(&mut client, STORE).text(), "2");
    trio.level();
    let seen = |trio: &Trio, at: usize| texts(&trio.nodes[at].client().run("LRANGE seen 0 -1"));
    for at in trio.others(first) {
        assert_eq!((seen(&trio, at).len(), seen(&trio, at)), (6, seen(&trio, first)));
    }

    let mut on_replica = trio.nodes[follower].client();
    let loaded = on_replica.call(&[b"SCRIPT", b"LOAD", b"return 8"]).text();
    let run = eval(&mut on_replica, "return redis.sha1hex('return 9')").text();
    assert_eq!(eval(&mut on_replica, "return 9").text(), "9");
    assert_eq!([&loaded, &run].map(|hash| on_replica.run(&format!("EVALSHA {hash} 0")).text()), ["8", "9"]);
    assert_eq!(texts(&on_replica.run(&format!("SCRIPT EXISTS {loaded} {run}"))), ["1", "1"]);
    assert!(client.run(&format!("EVALSHA {loaded} 0")).is_error("NOSCRIPT"));

    trio.nodes[first].kill();
    let (second, _) = trio.write_somewhere(&trio.others(first), &[b"SET", b"k", b"v"]);
    assert_eq!(eval(&mut trio.nodes[second].client(), STORE).text(), "0", "the subscribers have gone with their node");
}

#[test]
fn a_script_cannot_forge_a_line_of_the_log() {
    let mut server = Server::start(&[]);
    eval(&mut server.client(), r"redis.log(redis.LOG_WARNING, 'hello\n1 01 Jan 2026 00:00:00.000 # forged\r\27[2J')");
    let log = server.process().output();
    let lines: Vec<&str> = log.lines().filter(|line| line.contains("forged")).collect();
    assert!(!lines.is_empty() && lines.iter().all(|line| line.contains(r"script: hello\n1 01 Jan")), "{log}");
    assert!(!log.contains(['\r', '\x1b']), "{log:?}");
}

#[test]
fn each_master_acknowledges_a_change_of_functions_or_users_once() {
    let nodes = Nodes::create(3, 0);
    let on_all = |words: &[&[u8]]| [0, 1, 2].map(|at| nodes.client(at).call(words).text());
    let at_once = |words: &[&[u8]]| {
        let mut clients = [0, 1, 2].map(|at| nodes.client(at));
        clients.iter_mut().for_each(|client| client.send(&wire::encode(words)).expect("the server reads"));
        clients.map(|mut client| client.reply().expect("a reply").text())
    };
    let library =
        |number: u8| format!("#!lua name=greeter\nredis.register_function('hello', function() return {number} end)");
    let (exists, not_found) = (["ERR Library 'greeter' already exists"; 3], ["ERR Library not found"; 3]);
    let (one, two) = (library(1), library(2));
    let (load, delete): ([&[u8]; 3], [&[u8]; 3]) =
        ([b"FUNCTION", b"LOAD", one.as_bytes()], [b"FUNCTION", b"DELETE", b"greeter"]);
    assert_eq!(on_all(&delete), not_found);
    for send in [&on_all as &dyn Fn(&[&[u8]]) -> [String; 3], &at_once] {
        assert_eq!(send(&load), ["greeter"; 3]);
        assert_eq!(send(&load), exists);
        assert_eq!(send(&delete), ["OK"; 3]);
        assert_eq!(send(&delete), not_found);
    }

    assert_eq!(nodes.client(1).call(&load).text(), "greeter");
    assert_eq!(on_all(&[b"FUNCTION", b"LOAD", two.as_bytes()]), exists, "other code is another change");
    let Value::Bulk(payload) = nodes.client(0).run("FUNCTION DUMP") else { panic!("a payload") };
    assert_eq!(on_all(&[b"FUNCTION", b"FLUSH"]), ["OK"; 3]);
    assert_eq!(on_all(&delete), not_found);
    assert_eq!(on_all(&[b"FUNCTION", b"RESTORE", &payload]), ["OK"; 3]);
    assert!(on_all(&[b"FUNCTION", b"RESTORE", &payload]).iter().all(|reply| reply.contains("already exists")));

    let acl = |line: &str| on_all(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>());
    for line in ["ACL SETUSER ann on >old >new", "ACL SETUSER ann <old (+get)"] {
        assert_eq!(acl(line), ["OK"; 3], "{line}");
    }
    assert_eq!(nodes.client(0).run("ACL LIST").elements()[0].text().matches("+get").count(), 1);
    assert!(acl("ACL SETUSER ann <old").iter().all(|reply| reply.contains("does not exist")));
    assert_eq!([acl("ACL DELUSER ann"), acl("ACL DELUSER ann")], [["1"; 3], ["0"; 3]]);
}

#[test]
fn a_transaction_with_a_script_works_right_after_the_start() {
    let server = Server::start(&[]);
    let mut client = server.client();
    client.run("MULTI");
    eval(&mut client, "return redis.call('incr', 'n')");
    assert_eq!(texts(&client.run("EXEC")), ["1"]);
}

#[test]
fn a_library_that_an_earlier_release_cannot_compile_is_refused_while_formats_are_held() {
    let server = Server::start(&[]);
    let mut client = server.client();
    assert_eq!(eval(&mut client, WRITE), Value::Null);
    let library = br"#!lua name=paths
        redis.register_function('path', function() return 'dir\users' end)";
    assert_eq!(client.run("CONFIG SET hold-formats yes"), Value::ok());
    assert!(client.call(&[b"FUNCTION", b"LOAD", library]).is_error("ERR an earlier release"));
    assert_eq!(client.run("CONFIG SET hold-formats no"), Value::ok());
    assert_eq!(client.call(&[b"FUNCTION", b"LOAD", library]).text(), "paths");
    assert_eq!(client.run("FCALL path 0").text(), "dirusers");
}

#[test]
fn a_script_in_the_log_cannot_store_what_differs_between_replicas() {
    let server = Server::start(&["--hold-formats", "0.3.0"]);
    let mut client = server.client();
    assert_eq!(client.run("SET k v"), Value::ok());
    for read in ["redis.call('memory', 'usage', 'k')", "redis.call('object', 'idletime', 'k')"] {
        // The first call of a script runs in an entry, the second as a read.
        for _ in 0..2 {
            assert_matches!(eval(&mut client, &format!("return {read}")), Value::Integer(_), "{read}");
        }
        for script in [format!("redis.call('set', 'out', {read})"), format!("{WRITE}redis.call('set', 'out', {read})")]
        {
            assert!(eval(&mut client, &script).is_error("ERR a script cannot write after"), "{script}");
        }
    }
    assert_eq!(texts(&client.run("MGET out writes")), ["(nil)", "2"]);
}
